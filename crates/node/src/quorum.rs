//! This node's part in the metadata quorum: translates the configuration for the controller.

use std::sync::Arc;

use ottla_config::listeners::Endpoint;
use ottla_config::{Config, RuntimeConfig, keys};
use ottla_metadata::controller;
use ottla_metadata::controller::SettingRules;
use ottla_metadata::controller::{
    Controller, ControllerCloser, ControllerOptions, ControllerStart, PartitionLimits, Serving,
    SnapshotRules, TokenSettings,
};
use ottla_metadata::raft::{
    KRAFT_VERSIONS, MetadataLogOptions, PeerSettings, ReplicaKey, Retention, Timeouts, Voter,
    VoterEndpoint, VoterSet,
};
use ottla_storage::log_manager::LogStore;
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_types::BrokerId;
use tokio::runtime::Handle;
use uuid::Uuid;

use super::quorum_servers::bootstrap_servers;
use super::storage::Platform;
use super::{StartError, replication};

/// True if the configuration names no other node.
pub fn is_alone(config: &Config) -> bool {
    let node = config.node();
    node.is_broker && node.is_controller && bootstrap_servers(config).is_empty()
}

/// Opens the metadata log and takes part in its quorum. `endpoints` are the controller's listeners
/// with their real ports. `incarnation_id` is that of the node's broker. Requests to other nodes
/// run on `runtime`.
pub fn start(
    config: &RuntimeConfig,
    store: &LogStore,
    endpoints: &[Endpoint],
    incarnation_id: Uuid,
    platform: &Platform,
    runtime: Handle,
) -> Result<(Controller, Serving, ControllerCloser), StartError> {
    let settings = config.current();
    let node = settings.node();
    let me = BrokerId(node.id);
    let directory = store.metadata_directory();
    let start = ControllerStart {
        log: log_options(&settings, store, platform),
        me: ReplicaKey { id: me, directory: Some(directory.id()) },
        is_controller: node.is_controller,
        auto_join: settings.get(keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE),
        timeouts: Timeouts {
            election: settings.millis(keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS),
            fetch: settings.millis(keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS),
            retry: settings.millis(keys::CONTROLLER_QUORUM_RETRY_BACKOFF_MS),
            election_backoff: settings.millis(keys::CONTROLLER_QUORUM_ELECTION_BACKOFF_MAX_MS),
            ..Timeouts::DEFAULT
        },
        peers: PeerSettings {
            transport: platform.to_controllers(),
            runtime,
            cluster_id: store.cluster_id().into(),
            listener: node.controller_listener_names.first().cloned().unwrap_or_default(),
            endpoints: voter_endpoints(endpoints),
            timeout: settings.millis(keys::CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS),
            fetch_bytes: settings.get(keys::CONTROLLER_QUORUM_FETCH_MAX_BYTES),
            snapshot_bytes: settings.get(keys::CONTROLLER_QUORUM_FETCH_SNAPSHOT_MAX_BYTES),
        },
        forward_timeout: settings.millis(keys::CONTROLLER_SOCKET_TIMEOUT_MS),
        options: ControllerOptions {
            node_id: me,
            num_partitions: settings.get(keys::NUM_PARTITIONS),
            default_replication_factor: i16::try_from(
                settings.get(keys::DEFAULT_REPLICATION_FACTOR),
            )
            .unwrap_or(i16::MAX),
            allows_fewer_replicas: settings.get(keys::OTTLA_FEWER_REPLICAS_ENABLE),
            announced_brokers: settings.announced_brokers().unwrap_or(0),
            partition_limits: PartitionLimits::read(&settings),
            min_insync_replicas: settings.get(keys::MIN_INSYNC_REPLICAS),
            has_explicit_minimum: settings.is_set(keys::MIN_INSYNC_REPLICAS.name),
            retention: settings.retention_choice(),
            is_formatted_by_ottla: !settings.has_zookeeper_past()
                && !MetaProperties::is_formatted_by_kafka(&*platform.disk, directory.path()),
            unclean_leader_election: settings.get(keys::UNCLEAN_LEADER_ELECTION_ENABLE),
            session_timeout: settings.millis(keys::BROKER_SESSION_TIMEOUT_MS),
            max_idle_interval: settings.millis(keys::METADATA_MAX_IDLE_INTERVAL_MS),
            balance_interval: replication::balance_interval(&settings),
            unclean_interval: settings.millis(keys::UNCLEAN_LEADER_ELECTION_INTERVAL_MS),
            local_broker: node.is_broker.then_some(incarnation_id),
            tokens: TokenSettings::read(&settings),
            file_rules: platform.disk.rules(),
        },
        rules: Arc::new(SettingRules::new(config.clone())),
        snapshots: SnapshotRules {
            max_bytes: unsigned(
                settings.get(keys::METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS),
            ),
            max_interval: settings.millis(keys::METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS),
        },
        random: platform.random.clone(),
    };
    Ok(controller::start(start)?)
}

fn log_options(config: &Config, store: &LogStore, platform: &Platform) -> MetadataLogOptions {
    let node = config.node();
    let voter = |id, host: &str, port| {
        let name = node.controller_listener_names.first().cloned().unwrap_or_default();
        Voter {
            key: ReplicaKey { id: BrokerId(id), directory: None },
            endpoints: vec![VoterEndpoint { name, host: host.to_owned(), port }],
            kraft_versions: KRAFT_VERSIONS,
        }
    };
    let named = node.voters.iter().map(|known| voter(known.id, &known.host, known.port));
    MetadataLogOptions {
        directory: store.metadata_directory().path().to_owned(),
        node_id: BrokerId(node.id),
        files: store.metadata_files(),
        clock: platform.clock.clone(),
        segment_bytes: unsigned(config.get(keys::METADATA_LOG_SEGMENT_BYTES).into()),
        segment_ms: config.get(keys::METADATA_LOG_SEGMENT_MS),
        retention: Retention {
            bytes: config.get(keys::METADATA_MAX_RETENTION_BYTES),
            ms: config.get(keys::METADATA_MAX_RETENTION_MS),
        },
        static_voters: VoterSet::new(named),
        bootstrap_servers: bootstrap_servers(config),
        detects_failures: config.get(keys::OTTLA_FAILURE_DETECTION_ENABLE),
    }
}

pub(crate) fn voter_endpoints(endpoints: &[Endpoint]) -> Vec<VoterEndpoint> {
    let endpoint = |endpoint: &Endpoint| VoterEndpoint {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone().unwrap_or_default(),
        port: endpoint.port,
    };
    endpoints.iter().map(endpoint).collect()
}

fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}
