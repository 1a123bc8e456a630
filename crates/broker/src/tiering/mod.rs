//! The tasks of tiered storage. The crate `ottla-tiering` explains the protocol and has its decisions.
//!
//! Each tiered replica has a worker, which runs a round every `remote.log.manager.task.interval.ms`:
//!
//! ```text
//!   read the metadata topic ─▶ tell the replica what is remote ─┬▶ leader: expire, then copy
//!        metadata_topic.rs                 worker.rs            │    expiry.rs      copy.rs
//!                                                               └▶ follower that is behind: restore.rs
//! ```
//!
//! A worker outlives its replica while objects are left to delete. `leftovers.rs` starts one for segments
//! that have no tiered replica, or sets them aside. All of it runs on one thread, and no request waits for
//! it unless it reads remote records.

mod copy;
mod expiry;
mod leader_calls;
mod leftovers;
pub mod metadata_topic;
mod restore;
mod shared_call;
mod worker;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{RuntimeConfig, keys};
use ottla_metadata::cluster::ConfigResource;
use ottla_metadata::controller::ConfigRules as _;
use ottla_metadata::controller::SettingRules;
use ottla_partition::PartitionError;
use ottla_system::sys::clock::{Clock, sleep, within};
use ottla_system::sys::object_store::ObjectStore;
use ottla_tiering::limiter::{Limiter, Limits};
use ottla_tiering::read::{DownloadSettings, Downloader, RemoteError};
use ottla_tiering::record::PartitionId;
use ottla_tiering::stats::TopicStats;
use ottla_types::{SortedMap, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tracing::warn;

use self::metadata_topic::MetadataTopic;
use self::shared_call::SharedCall;
use self::worker::Worker;
use super::BrokerParts;

/// Minimum time between two searches for new tiered replicas.
const SCAN_PAUSE: Duration = Duration::from_millis(20);

/// Maximum number of replicas that are synced at a time.
const DISK_THREADS: usize = 4;
/// Maximum number of workers that look for their objects at a time.
const PROBES: usize = 16;

/// The store in the settings.
#[derive(Clone, Debug)]
pub struct RemoteStore {
    pub objects: Arc<dyn ObjectStore>,
    /// The size of the ranges in which Kafka's plugin reads a segment.
    pub chunk_size: u32,
}

/// Why a round ends early.
#[derive(Clone, Debug, thiserror::Error)]
enum TierError {
    /// The replica has another role or other settings now, or was truncated.
    #[error("the replica has changed")]
    Outdated,
    /// Another node is not ready, as is usual for a moment after a start or an election.
    #[error("{0}")]
    Cluster(String),
    #[error("{0}")]
    Failed(String),
}

impl From<PartitionError> for TierError {
    fn from(error: PartitionError) -> Self {
        match error {
            PartitionError::NotLeaderOrFollower | PartitionError::Gone => Self::Outdated,
            error => Self::Failed(error.to_string()),
        }
    }
}

impl From<io::Error> for TierError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<RemoteError> for TierError {
    fn from(error: RemoteError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// A number of segments, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SegmentTotals {
    pub count: u64,
    pub bytes: u64,
}

impl FromIterator<u64> for SegmentTotals {
    fn from_iter<I: IntoIterator<Item = u64>>(sizes: I) -> Self {
        let add = |sum: Self, size| Self { count: sum.count + 1, bytes: sum.bytes + size };
        sizes.into_iter().fold(Self::default(), add)
    }
}

/// What a worker has found in its last round.
#[derive(Clone, Debug, Default)]
pub struct TierFigures {
    pub is_leader: bool,
    /// Size of the complete segments in the store.
    pub remote_bytes: u64,
    /// Segments in the metadata topic, in any state but the last.
    pub listed: u64,
    /// Closed segments without a copy.
    pub copy_lag: SegmentTotals,
    /// Segments whose deletion has started.
    pub delete_lag: SegmentTotals,
    /// Why the round has failed.
    pub error: Option<String>,
}

/// What others see of a worker.
#[derive(Debug)]
pub struct TieredPartition {
    pub name: TopicPartition,
    pub figures: Mutex<TierFigures>,
    pub stats: Arc<TopicStats>,
    wake: Arc<Notify>,
}

/// Tiered storage on one broker.
#[derive(Debug)]
pub struct Tiering {
    store: RemoteStore,
    pub downloader: Arc<Downloader>,
    /// Of all topics.
    pub stats: Arc<TopicStats>,
    metadata: MetadataTopic,
    /// Thousands of workers would otherwise each get a thread that waits for the disk.
    disk_work: Semaphore,
    /// See `Worker::confirm_store`.
    probes: Semaphore,
    copies: Limiter,
    deletions: Limiter,
    /// See [`Self::confirm_image`].
    confirmation: SharedCall,
    workers: Mutex<SortedMap<PartitionId, Arc<TieredPartition>>>,
    /// The remote segments that are set aside.
    pub set_aside: Mutex<SortedMap<PartitionId, (TopicPartition, SegmentTotals)>>,
}

impl Tiering {
    pub fn new(store: RemoteStore, settings: &RuntimeConfig, clock: &Arc<dyn Clock>) -> Arc<Self> {
        let (config, settings) = (settings.current(), settings.clone());
        let downloads = DownloadSettings {
            buffer_bytes: config.memory_budget(keys::OTTLA_REMOTE_READ_BUFFER_BYTES) as u32,
            max_pending: config.get(keys::REMOTE_LOG_READER_MAX_PENDING_TASKS).unsigned_abs()
                as usize,
            limits: Box::new(move || {
                let config = settings.current();
                Limits {
                    calls: config.get(keys::REMOTE_LOG_READER_THREADS),
                    bytes_per_second: config
                        .get(keys::REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND),
                }
            }),
        };
        Arc::new(Self {
            downloader: Downloader::new(Arc::clone(&store.objects), Arc::clone(clock), downloads),
            store,
            metadata: MetadataTopic::new(&config),
            stats: Arc::default(),
            disk_work: Semaphore::new(DISK_THREADS),
            probes: Semaphore::new(PROBES),
            copies: Limiter::default(),
            deletions: Limiter::default(),
            confirmation: SharedCall::default(),
            workers: Mutex::default(),
            set_aside: Mutex::default(),
        })
    }

    /// The partitions that have a worker. Those of one topic are neighbours.
    pub fn partitions(&self) -> Vec<Arc<TieredPartition>> {
        self.workers.lock().values().cloned().collect()
    }

    /// The segments of all partitions, as last read.
    #[cfg(any(test, feature = "testing"))]
    pub fn tables(&self) -> Vec<Arc<ottla_tiering::table::SegmentTable>> {
        self.metadata.tables()
    }

    /// The size of a partition's remote segments, as last read, and why its worker here has failed.
    pub fn describe(&self, id: PartitionId) -> (Option<u64>, Option<String>) {
        let table = self.metadata.last_read(id);
        let size = table.map(|table| table.finished().map(|segment| segment.size).sum());
        (size, self.workers.lock().get(&id).and_then(|it| it.figures.lock().error.clone()))
    }

    /// Does all work, until it is dropped.
    pub async fn run(self: &Arc<Self>, parts: &Arc<BrokerParts>) -> ! {
        tokio::select! {
            biased;
            never = self.downloader.run() => never,
            never = self.follow_replicas(parts) => never,
            never = self.find_leftovers(parts) => never,
        }
    }

    /// Starts a worker for each tiered replica.
    async fn follow_replicas(self: &Arc<Self>, parts: &Arc<BrokerParts>) -> ! {
        let (mut tasks, mut images) = (JoinSet::new(), parts.image.subscribe());
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            for replica in parts.partitions.online() {
                let name = replica.name();
                if replica.log_config().tiering.is_some()
                    && let Some(topic) = image.topic(&name.topic)
                {
                    let id = PartitionId { topic_id: topic.id, partition: name.partition };
                    self.ensure_worker(parts, id, name, &mut tasks);
                }
            }
            drop(image);
            sleep(SCAN_PAUSE).await;
            within(
                parts.config.current().millis(keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS),
                images.changed(),
            )
            .await;
        }
    }

    fn ensure_worker(
        self: &Arc<Self>,
        parts: &Arc<BrokerParts>,
        id: PartitionId,
        name: &TopicPartition,
        tasks: &mut JoinSet<()>,
    ) {
        let mut workers = self.workers.lock();
        if workers.contains_key(&id) {
            return;
        }
        let of_topic =
            PartitionId { partition: 0, ..id }..PartitionId { partition: i32::MAX, ..id };
        let stats = workers.range(of_topic).next().map(|(_, other)| Arc::clone(&other.stats));
        let shared = Arc::new(TieredPartition {
            name: name.clone(),
            figures: Mutex::default(),
            stats: stats.unwrap_or_else(|| {
                warn_of_conflict(parts, &name.topic);
                Arc::new(TopicStats { total: Some(Arc::clone(&self.stats)), ..Default::default() })
            }),
            wake: Arc::default(),
        });
        workers.insert(id, Arc::clone(&shared));
        drop(workers);
        while tasks.try_join_next().is_some() {}
        tasks.spawn(Worker::new(Arc::clone(parts), Arc::clone(self), id, shared).run());
    }
}

/// A broker's static defaults can break a rule that the controller has checked with its own.
fn warn_of_conflict(parts: &BrokerParts, topic: &str) {
    let resource = ConfigResource::topic(topic);
    let settings = parts.image.borrow().settings(&resource).cloned().unwrap_or_default();
    if let Err(error) = SettingRules::new(parts.config.clone()).validate(&resource, &settings) {
        warn!(
            "The settings of {topic} conflict with this broker's defaults. While it is tiered, it is not compacted: {error}"
        );
    }
}
