//! The services and caches of a broker that outlive a request.
//!
//! `node` builds [`BrokerParts`] and runs its background tasks; `handlers` and `http` use it.

pub mod advertised;
mod announced_offsets;
pub mod authorizer;
pub mod batcher;
mod broadcast;
pub mod client_ids;
pub mod down_conversions;
pub mod ends;
pub mod entries;
pub mod error_code;
pub mod events;
pub mod failure_detection;
pub mod faults;
pub mod fetch_sessions;
mod first_batches;
mod large_requests;
pub mod log_limit;
pub mod markers;
pub mod members;
pub mod metadata_answers;
pub mod metrics;
pub mod on_demand;
mod other_brokers;
pub mod other_replicas;
mod own_produce;
mod producer_ids;
mod quotas;
pub mod reset;
pub mod seed;
pub mod share;
pub mod steps;
pub mod telemetry;
pub mod tiering;
pub mod tls;

use std::sync::{Arc, OnceLock};

use ottla_config::RuntimeConfig;
use ottla_coordinator::{GroupCoordinator, TransactionCoordinator};
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::Controller;
use ottla_partition::moves::Moves;
use ottla_partition::replication::ReplicaFetchers;
use ottla_partition::replication::isr_requests::IsrRequests;
use ottla_partition::table::PartitionTable;
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::clock::Clock;
use ottla_system::sys::random::Random;
use ottla_system::sys::watch;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use uuid::Uuid;

pub use self::announced_offsets::AnnouncedOffsets;
use self::authorizer::Authorizer;
pub use self::broadcast::Broadcast;
pub use self::down_conversions::DownConversions;
use self::events::Observer;
use self::failure_detection::{LastHeartbeats, Successors};
use self::faults::FaultState;
pub use self::fetch_sessions::FetchSessions;
pub use self::first_batches::RefusedFirstBatches;
pub use self::large_requests::LargeRequests;
use self::log_limit::LogLimit;
pub use self::markers::MarkerWriter;
pub use self::metadata_answers::MetadataAnswers;
pub use self::other_brokers::OtherBrokers;
pub use self::producer_ids::ProducerIds;
pub use self::quotas::Quotas;
use self::share::ShareManager;
use self::share::persister::Persister;
use self::telemetry::Telemetry;
use crate::metrics::RequestMetrics;
pub use ottla_client::services::SERVICES_TAG;

/// The parts of a running broker that handlers use.
#[derive(Debug)]
pub struct BrokerParts {
    /// `node.id`.
    pub node_id: BrokerId,
    /// The cluster's id, as `meta.properties` holds it.
    pub cluster_id: Arc<str>,
    /// The current settings; call `current()` once per request.
    pub config: RuntimeConfig,
    /// The cluster metadata that has been applied on this broker. Clients get this image.
    pub image: watch::Sender<Arc<ClusterImage>>,
    /// Decides about changes of metadata. Its image can be newer.
    pub controller: Controller,
    /// Without one, everything is allowed, so it must be set before a listener serves.
    pub authorizer: OnceLock<Arc<dyn Authorizer>>,
    /// The keys of the listeners; a simulated node has none.
    pub tls: OnceLock<Arc<tls::Tls>>,
    /// Where commands find the node's HTTP servers; a simulated node has none.
    pub services: OnceLock<ottla_client::services::Announcement>,
    /// The partitions that have a replica here.
    pub partitions: Arc<PartitionTable>,
    /// Fetch the partitions that other brokers lead.
    pub replica_fetchers: ReplicaFetchers,
    /// Identifies this process in the broker's registration.
    pub incarnation_id: Uuid,
    /// Partitions that may want other in-sync replicas.
    pub isr_requests: IsrRequests,
    /// Where the logs are.
    pub log_store: Arc<LogStore>,
    /// Replicas that move to other log directories.
    pub moves: Arc<Moves>,
    /// `None` unless tiered storage is on.
    pub tiering: Option<Arc<tiering::Tiering>>,
    /// The sessions of incremental fetches.
    pub fetch_sessions: FetchSessions,
    /// The sessions of share groups, and their state in the partitions that this broker leads.
    pub shares: Arc<ShareManager>,
    /// Limits the memory of fetches in old message formats.
    pub down_conversions: DownConversions,
    /// Coordinates the groups whose shards this broker leads.
    pub groups: GroupCoordinator,
    /// The connections of their members.
    pub members: Arc<members::Members>,
    /// Transactions of the shards that this broker leads.
    pub transactions: TransactionCoordinator,
    /// The share coordinator of this broker, and calls to all share coordinators.
    pub share_state: Arc<Persister>,
    /// Writes transaction markers to the partitions that this broker leads.
    pub markers: Arc<MarkerWriter>,
    /// Sends requests to other brokers.
    pub other_brokers: Arc<OtherBrokers>,
    /// When other brokers have sent heartbeats to this node, and whether they are still connected.
    pub last_heartbeats: Arc<LastHeartbeats>,
    /// Restarted brokers that this node has refused because of their previous sessions.
    pub successors: Arc<Successors>,
    /// Allocates producer ids.
    pub producer_ids: Arc<ProducerIds>,
    /// First batches of producers that later ones must not overtake.
    pub refused_first_batches: RefusedFirstBatches,
    /// Transactional producers whose offsets are about to arrive.
    pub announced_offsets: AnnouncedOffsets,
    /// Limits the memory of large requests.
    pub large_requests: LargeRequests,
    /// The quotas of clients, and their use.
    pub quotas: Quotas,
    /// The metrics that clients push.
    pub telemetry: Telemetry,
    /// Rules and recent requests; `None` unless failures on demand are on.
    pub faults: Option<Arc<FaultState>>,
    /// What the last reset has left behind. It is `None` unless resets are allowed.
    pub resets: Option<reset::ResetState>,
    /// What the last load of the seed has written.
    pub seeded: seed::SeedState,
    /// Set before a listener serves, if the broker has a seed folder.
    pub seed: OnceLock<Arc<dyn seed::Seed>>,
    /// Is told what happens, if `is_observed`.
    pub observer: Arc<dyn Observer>,
    pub is_observed: bool,
    /// Limits the lines about refused requests.
    pub refusal_log: Mutex<LogLimit>,
    /// Counts and durations of requests.
    pub requests: RequestMetrics,
    /// Cached responses to Metadata.
    pub metadata_answers: MetadataAnswers,
    /// Clock for timestamps and deadlines.
    pub clock: Arc<dyn Clock>,
    /// Random numbers, seeded in tests.
    pub random: Random,
}
