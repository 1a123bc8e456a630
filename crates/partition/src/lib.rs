//! One replica of a partition: its log, its role, and the requests that wait for it.
//!
//! A topic is divided into partitions, each a log of its own with replicas on one or more brokers.
//! One replica *leads*: it takes the records of producers and numbers them with offsets. The others
//! *follow*: they fetch from the leader and store the same bytes. Replicas do not vote. The controller
//! names the leader in the metadata log, each time with a higher *leader epoch*.
//!
//! # When a record is committed
//!
//! The controller also keeps the set of *in-sync replicas* (ISR). A follower's fetch tells the leader
//! that it has all records before that offset. The *high watermark* is the offset that the whole ISR
//! has reached; the records before it are committed. So any member of the ISR can lead next without
//! losing one.
//!
//! ```text
//!   log start        last stable offset        high watermark            log end
//!       ├───────────────────┼────────────────────────┼───────────────────────┤
//!       ├─ read_committed ─▶│ a transaction is open  │ not on the whole ISR  │
//!       ├─ other consumers ─────────────────────────▶│                       │
//!       ├─ followers ───────────────────────────────────────────────────────▶│
//! ```
//!
//! These offsets are always in this order, and the high watermark only rises while one leader lasts.
//! A producer with `acks=all` gets its response when the high watermark has passed its records.
//!
//! A slow follower would hold up all commits, so after `replica.lag.time.max.ms` the leader asks the
//! controller to remove it from the ISR, and to add it again when it has caught up. While fewer than
//! `min.insync.replicas` are in sync, the high watermark stands still and `acks=all` is refused.
//!
//! # When the leader changes
//!
//! A follower may then have records that the new leader has never had. Each batch carries the epoch
//! in which it was appended, and each fetch names the epoch of the follower's last record. From that
//! the leader tells where their logs diverge, and the follower truncates its own there.
//!
//! # In this code
//!
//! All connections share a partition. Its lock is held for the microseconds of an append or a
//! lookup, and never across an `await`. Under the lock, the partition checks that this broker leads
//! in the client's epoch, appends or finds batches, advances the high watermark, and wakes waiting
//! requests. Data is sent as ranges of files after the lock is released.
//!
//! On a slow disk an append holds the lock for as long as its write takes. `slow_writes.rs` then moves
//! appends off the network threads. The controller, the broker's heartbeats and `/health` never take
//! this lock.
//!
//! Handlers translate the messages of clients; only `replication/` has messages, to fetch from
//! leaders. Read this file first, then `replicas.rs` and `isr.rs` for leaders, `follower.rs` for
//! followers, `waiters.rs`, `table.rs`.

mod append;
mod byte_marks;
mod damage;
pub mod fetch_queue;
mod find;
pub mod follower;
pub mod isr;
mod move_plan;
pub mod moves;
mod moving;
mod read;
mod remote;
pub mod replicas;
mod replicated_end;
pub mod replication;
mod role;
mod shared_read;
mod slow_writes;
mod syncs;
pub mod table;
#[cfg(test)]
mod tests;
pub mod traffic;
pub mod waiters;

use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use ottla_storage::log::{AppendError, Log, LogConfig, LogError, ReadError};
use ottla_storage::log_manager::LogHolder;
use ottla_system::sys::clock::Clock;
use ottla_types::{BrokerId, Offset, TopicPartition};
use parking_lot::Mutex;

pub use self::append::{Acks, Appended, CommitError, LeaderOffset};
pub use self::read::{
    FetchingReplica, Limits, LogOffsetSnapshot, LookupError, OffsetQuestion, Position, Readable,
    Reader, until_cached,
};
pub use self::remote::TieredView;
use self::replicas::Replicas;
pub use self::replicated_end::ReplicaQuery;
pub use self::role::Leadership;
use self::role::{PartitionState, Role, min_in_sync};
pub use self::shared_read::BatchList;
pub use self::slow_writes::{WriteBudget, WriteTurn};
use self::syncs::SyncQueue;
pub use self::syncs::Syncing;
use self::traffic::{Traffic, TrafficCounter};

/// One partition's replica on this broker.
#[derive(Debug)]
pub struct Partition {
    name: TopicPartition,
    local: BrokerId,
    clock: Arc<dyn Clock>,
    /// The log's settings, readable without the lock.
    config: ArcSwap<LogConfig>,
    /// The log start with which it was opened. Unless the log was tiered then, it is the local start.
    pub loaded_start: Offset,
    state: Mutex<PartitionState>,
    traffic: TrafficCounter,
    this: Weak<Self>,
    /// Held while a segment is checked, and taken before `state`.
    checking: Mutex<()>,
    /// It is never held together with `state`.
    syncs: Mutex<SyncQueue>,
}

/// The values of a partition's metrics.
#[derive(Clone, Debug)]
pub struct PartitionFigures {
    /// Topic and index.
    pub name: TopicPartition,
    /// Its offsets.
    pub offsets: LogOffsetSnapshot,
    /// Size of its log in bytes.
    pub size: u64,
    /// Number of segments of its log.
    pub segments: usize,
    /// False if its log directory has failed.
    pub is_online: bool,
    /// True if its log has damage that is not repaired.
    pub is_damaged: bool,
    /// Tombstones and markers that its last compaction has kept for other replicas.
    pub held_back: usize,
    /// True if this broker leads it.
    pub is_leader: bool,
    /// The end of what consumers can read. `None` on a follower, and on a new leader whose high
    /// watermark may still be below that of its predecessor.
    pub committed_end: Option<Offset>,
    /// Number of assigned replicas; 0 if this broker does not lead.
    pub replicas: usize,
    /// Number of replicas in sync; 0 if this broker does not lead.
    pub in_sync: usize,
    /// Number of replicas in sync that acks=all requires; 0 if this broker does not lead.
    pub min_in_sync: usize,
    /// Its traffic since the start.
    pub traffic: Traffic,
}

/// Why an operation on a partition fails.
#[derive(Debug, thiserror::Error)]
pub enum PartitionError {
    /// This broker does not lead the partition, or has no replica that can serve the request.
    #[error("this broker is not the leader of the partition")]
    NotLeaderOrFollower,
    /// The partition was deleted during the request.
    #[error("the partition was deleted")]
    Gone,
    /// The client's leader epoch is older than the leader's.
    #[error("the request's leader epoch is older than the leader's")]
    FencedLeaderEpoch,
    /// The client's leader epoch is newer than this broker knows.
    #[error("the request's leader epoch is newer than this broker knows")]
    UnknownLeaderEpoch,
    /// Outside of the log, or negative.
    #[error("offset is out of range")]
    OffsetOutOfRange,
    /// Fewer replicas in sync than `min.insync.replicas`.
    #[error("{in_sync} replicas are in sync, but {min_in_sync} are required")]
    NotEnoughReplicas {
        /// Replicas in sync now.
        in_sync: usize,
        /// Replicas that acks=all requires.
        min_in_sync: usize,
    },
    /// Records of a compacted topic cannot be deleted by offset.
    #[error("records of a topic without delete policy cannot be deleted")]
    PolicyViolation,
    /// The records are damaged here, and another replica may have them.
    #[error(transparent)]
    UnderRepair(LogError),
    /// A follower asks for records that only remote storage has.
    #[error("the offset has moved to tiered storage")]
    MovedToRemote,
    /// The records are in remote storage, and not in memory.
    #[error(transparent)]
    Remote(#[from] ottla_tiering::read::RemoteError),
    /// The batch is invalid.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The log cannot be read or written.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl PartitionError {
    /// As [`LogError::is_temporary`].
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Append(AppendError::Log(error)) | Self::Log(error) => error.is_temporary(),
            Self::UnderRepair(_) => true,
            _ => false,
        }
    }
}

impl From<ReadError> for PartitionError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::OffsetOutOfRange { .. } => Self::OffsetOutOfRange,
            ReadError::Log(error) if error.is_under_repair() => Self::UnderRepair(error),
            ReadError::Log(error) => Self::Log(error),
        }
    }
}

impl Partition {
    /// A replica that is neither leader nor follower yet.
    pub fn new(
        name: TopicPartition,
        local: BrokerId,
        clock: Arc<dyn Clock>,
        log: Log,
    ) -> Arc<Self> {
        let config = ArcSwap::new(Arc::clone(log.config()));
        let loaded_start = log.log_start_offset();
        let state = Mutex::new(PartitionState::new(log));
        let traffic = TrafficCounter::default();
        let checking = Mutex::default();
        Arc::new_cyclic(|this| Self {
            name,
            local,
            clock,
            config,
            loaded_start,
            state,
            traffic,
            this: this.clone(),
            checking,
            syncs: Mutex::default(),
        })
    }

    /// Topic and index.
    pub fn name(&self) -> &TopicPartition {
        &self.name
    }

    /// Counts bytes that were sent to a consumer.
    pub fn sent(&self, bytes: usize) {
        self.traffic.sent(bytes as u64);
    }

    /// Counts fetches that have included this partition.
    pub fn fetched(&self, fetches: u64) {
        self.traffic.fetched(fetches);
    }

    /// The current values of its metrics.
    pub fn figures(&self) -> PartitionFigures {
        let state = self.state.lock();
        let leader = state.leader().ok();
        let of_leader = |count: fn(&Replicas) -> usize| leader.map_or(0, count);
        let min_in_sync = min_in_sync(&state.log);
        PartitionFigures {
            name: self.name.clone(),
            offsets: state.offsets(),
            size: state.log.size(),
            segments: state.log.segments().count(),
            is_online: state.log.check_online().is_ok(),
            is_damaged: state.log.marks().is_damaged(),
            held_back: state.log.marks().held_back(),
            is_leader: leader.is_some(),
            committed_end: state.committed_end(),
            replicas: of_leader(Replicas::assigned),
            in_sync: of_leader(Replicas::in_sync),
            min_in_sync: leader.map_or(0, |all| all.effective_min_in_sync(min_in_sync)),
            traffic: self.traffic.now(),
        }
    }

    /// Changes the settings of its log.
    pub fn set_config(&self, config: Arc<LogConfig>) {
        self.config.store(Arc::clone(&config));
        let mut state = self.state.lock();
        let before = Arc::clone(state.log.config());
        let start = state.log.log_start_offset();
        state.log.set_config(config);
        if before.tiering.is_some() != state.log.config().tiering.is_some() {
            state.forget_remote();
        }
        state.wake_tiering();
        if state.log.log_start_offset() != start {
            state.log_start_moved();
        }
        // A lower `min.insync.replicas` can commit records.
        let stable = state.last_stable();
        state.advance(None, stable, self.clock.monotonic());
    }
}

impl Partition {
    /// Calls `act` with the log, while holding the lock.
    pub fn in_log<T>(&self, act: impl FnOnce(&mut Log) -> T) -> T {
        let mut state = self.state.lock();
        let before = state.log.log_start_offset();
        let follows = matches!(state.role, Role::Follower);
        state.log.set_following(follows);
        state.log.marks().set_replicated_end(state.replicated_end.offset);
        let result = act(&mut state.log);
        if state.log.log_start_offset() != before {
            state.log_start_moved();
        }
        result
    }
}

impl LogHolder for Partition {
    fn with_log(&self, act: &mut dyn FnMut(&mut Log)) {
        self.in_log(act);
    }
}
