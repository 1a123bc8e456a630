//! A log: record batches in the order of their offsets, stored in segments.
//!
//! Producers send records in *batches*, each with a header and a checksum. An append gives the
//! records the next *offsets*, which number them for good. The log stores batches in the format in
//! which they travel, and returns them as ranges of files, so a read decodes no record.
//!
//! # Files
//!
//! A log is a directory. Its batches are in *segments*, each named after its first offset. Only the
//! last one, the *active* segment, grows; when it is full or old, the log *rolls* to a new one.
//!
//! ```text
//!   00000000000000004200.log         the batches from offset 4200 on
//!   00000000000000004200.index       for some batches: offset ─▶ position in the .log
//!   00000000000000004200.timeindex   for some batches: timestamp ─▶ offset
//!   00000000000000004200.txnindex    aborted transactions, if there are any
//!   00000000000000004200.snapshot    the state of producers before offset 4200
//!   leader-epoch-checkpoint          the first offset of each leader epoch
//! ```
//!
//! A read finds the segment by its offset, a position near the batch in the index, and the batch by
//! the headers from there on (`read.rs`). The state of producers tells a repeated batch from a new
//! one, and which transactions are open (`producers.rs`). Leader epochs tell where two replicas
//! diverge (`epochs.rs`). Like the indexes, both can be rebuilt from the batches.
//!
//! # Crashes
//!
//! An append writes to the page cache and does not sync. The *recovery point* is the offset up to
//! which the log is known to be on disk (`flush.rs`). After a shutdown that was not clean, the
//! segments from there on are read again: a torn end is cut off, and all else is derived anew
//! (`recovery.rs`). Invalid bytes in what was synced are *damage*, which is kept for a repair from
//! other replicas (`damage/`).
//!
//! # Removal
//!
//! *Retention* deletes whole segments from the front (`retention.rs`). *Compaction* rewrites closed
//! segments with only the latest record of each key, which leaves gaps between offsets
//! (`compaction/`). *Truncation* removes the end, where a follower differs from its leader. A
//! *tiered* log deletes segments that have a remote copy, and keeps its start (`tiered.rs`).
//! The files of a deleted segment stay for a while (`deleted.rs`).
//!
//! # In this code
//!
//! The log knows neither topics nor leaders nor what is committed; its owner does. Writes need
//! `&mut self` and reads `&self`; the owner puts the log behind a lock. Nothing waits for anything
//! but the disk. Jobs that release the lock hold a ticket (`ticket.rs`).
//!
//! Invariants: log start <= log end; closed segments change only by truncation, and compaction and
//! repair replace whole segments; a batch is in indexes, epochs and producer state only after it was
//! written to the file.

mod append;
mod batch_list;
pub mod checkpoint_text;
pub mod compaction;
mod config;
pub mod damage;
mod deleted;
mod entry_file;
pub mod epochs;
mod error;
mod expiry;
pub mod file_names;
pub mod files;
pub mod flush;
mod held_files;
mod loading;
mod marks;
pub mod offset_index;
pub mod pending_jobs;
mod producer_entry;
mod producer_files;
pub mod producers;
mod read;
mod recovery;
pub mod reserve;
pub mod retention;
mod scan;
pub mod segment;
mod side_files;
pub mod snapshot;
#[cfg(test)]
pub(crate) mod tests;
mod ticket;
pub mod tiered;
pub mod time_index;
mod time_search;
mod truncation;
pub mod txn_index;
mod write_back;

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_system::sys::clock::Clock;
use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, SortedMap, Timestamp, TopicId};

pub use self::append::{AppendError, AppendInfo};
pub use self::batch_list::ListedBatch;
pub use self::config::{CleanupPolicy, LogConfig, TieringConfig};
use self::deleted::DeletedSegment;
pub(crate) use self::deleted::REMOVAL_RETRY_MS;
use self::epochs::Epochs;
pub use self::error::{DirectoryHealth, LogError, ReadError};
use self::files::{Folder, OpenFiles};
pub use self::marks::LogMarks;
use self::producer_files::ProducerFiles;
use self::producers::ProducerError;
pub use self::producers::{ProducerContext, Producers, VerificationGuard};
pub use self::read::{AbortSearch, FileSlice, LeasedSlice, LogSlice};
pub use self::recovery::RecoveryReport;
use self::segment::{IndexRules, Segment};
use self::side_files::{EpochFile, TopicIdFile};
pub use self::side_files::{copy_side_files, stored_epochs_start};
pub use self::ticket::Ticket;
pub use self::time_search::{
    OffsetFor, OffsetSpec, TimeSearch, TimestampAndOffset, first_record_from,
};
pub use self::txn_index::{AbortedSet, AbortedTransaction};

/// The type of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogKind {
    /// The log of a partition, with producers, retention and clean shutdown.
    Partition,
    /// The metadata log: without producers and retention. It is checked completely at every start.
    /// Its snapshots are not managed here.
    Metadata,
}

/// What is needed to open a log.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// Settings.
    pub config: Arc<LogConfig>,
    /// The type of the log.
    pub kind: LogKind,
    /// The topic that it must belong to. Written to `partition.metadata` if that does not exist.
    pub topic_id: Option<TopicId>,
    /// The leader epoch of its partition according to the metadata, if it belongs to this topic.
    pub leader_epoch: Option<(TopicId, LeaderEpoch)>,
    /// It was closed cleanly, so nothing must be checked.
    pub clean: bool,
    /// Up to where the log was synced, according to the checkpoint. `None` if the checkpoint does
    /// not name the log: then all segments are checked, and none is deleted because an earlier
    /// one is damaged.
    pub recovery_point: Option<Offset>,
    /// The log start offset in the checkpoint.
    pub log_start: Offset,
    /// The high watermark in the checkpoint.
    pub high_watermark: Offset,
    /// Up to where the log is compacted, according to the checkpoint.
    pub cleaned_to: Option<Offset>,
    /// `producer.id.expiration.ms`
    pub producer_expiration_ms: i64,
    /// The disk and its open files.
    pub files: Arc<OpenFiles>,
    /// The clock, for the age of segments and delayed deletion.
    pub clock: Arc<dyn Clock>,
    /// The state of the log directory.
    pub health: Arc<DirectoryHealth>,
    /// Notified when the recovery point decreases, before the next append. A recovery point that is
    /// too high would make recovery miss a torn segment, and a log start after the end of the log
    /// would make it delete all records.
    pub rewound: Option<Arc<dyn Rewound>>,
}

/// Updates the checkpoints.
pub trait Rewound: Send + Sync + std::fmt::Debug {
    /// The recovery point of a log has decreased, and possibly its start offset. When this returns,
    /// the checkpoints must contain both.
    fn recovery_point_rewound(&self) -> io::Result<()>;

    /// A log gets its second segment. When this returns, the checkpoint must have a recovery point
    /// for it: without one, recovery accepts the hole that a power failure leaves between segments.
    fn ensure_recovery_point(&self) -> io::Result<()>;

    /// Writes the start offsets of all logs in the directory, unless the checkpoint has them already.
    fn store_log_starts(&self) -> io::Result<()>;
}

/// A log; see the module.
#[derive(Debug)]
pub struct Log {
    folder: Arc<Folder>,
    config: Arc<LogConfig>,
    kind: LogKind,
    clock: Arc<dyn Clock>,
    health: Arc<DirectoryHealth>,
    rewound: Option<Arc<dyn Rewound>>,
    topic_id: Option<TopicId>,
    topic_id_file: TopicIdFile,
    /// In boxes, because an empty map of segments would still use memory for a dozen, and most logs
    /// have none.
    closed: SortedMap<Offset, Box<Segment>>,
    active: Segment,
    log_start: Offset,
    log_end: Offset,
    recovery_point: Offset,
    last_flush: Timestamp,
    write_back: write_back::Appended,
    /// How much earlier than `segment.ms` the next segment rolls.
    roll_jitter: i64,
    /// See [`Self::roll_before_next_append`].
    must_roll: bool,
    /// A truncation has set the end, which may thus be past the last batch.
    may_end_in_gap: bool,
    epochs: EpochFile,
    producers: ProducerFiles,
    deleted: Vec<DeletedSegment>,
    /// Counts changes that end all tickets.
    rewinds: u64,
    marks: Arc<LogMarks>,
    /// The directory was created for this log, and its name is not synced yet.
    dir_is_new: bool,
    /// Changes of names in the directory that are durable.
    names_synced: u64,
    /// All files are as a clean shutdown requires.
    settled: bool,
    retired: bool,
    incomplete: Option<Box<damage::rebuild::RepairMarker>>,
    gaps: damage::gaps::KnownGaps,
    /// See [`Self::suspect`]; else -1.
    suspect: Offset,
    /// The leader epoch of its partition, which no batch can exceed; the highest if it is unknown.
    leader_epoch: LeaderEpoch,
    /// `None` unless its replica follows.
    following: Option<expiry::LastSeen>,
    tiered: tiered::TieredMarks,
}

impl Log {
    /// First offset that may be read.
    pub fn log_start_offset(&self) -> Offset {
        self.log_start
    }

    /// Offset of the next record.
    pub fn log_end_offset(&self) -> Offset {
        self.log_end
    }

    /// All records before this offset are synced.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// The start offsets of leader epochs.
    pub fn epochs(&self) -> &Epochs {
        self.epochs.get()
    }

    /// The newest epoch with records here that is not above `epoch`, and its end; `None` if unknown
    /// (KIP-101, KIP-279).
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs().end_offset_for(epoch, self.log_end)
    }

    /// Adds the start of `epoch`. It is written before the first record of the epoch and not now,
    /// because a restart adds an epoch to every log.
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch, start: Offset) -> Result<(), LogError> {
        self.check_online()?;
        self.epochs.note(epoch, start);
        Ok(())
    }

    /// Notes the leader epoch of its partition.
    pub fn set_leader_epoch(&mut self, epoch: LeaderEpoch) {
        self.leader_epoch = epoch;
    }

    /// That epoch with the topic's id, as [`LogOptions`] take them.
    pub fn leader_epoch(&self) -> Option<(TopicId, LeaderEpoch)> {
        self.topic_id.map(|topic_id| (topic_id, self.leader_epoch))
    }

    /// Producer state: last sequence numbers and open transactions.
    pub fn producers(&self) -> &Producers {
        self.producers.get()
    }

    /// For a copy that replaces `source`.
    pub(crate) fn continue_verifications(&mut self, source: &Self) {
        self.producers.get_mut().continue_verifications(source.producers());
    }

    /// Begins to verify a producer's transaction; returns the guard for its first batch. See
    /// [`Producers::begin_verification`].
    pub fn begin_verification(
        &mut self,
        (id, epoch): (ProducerId, ProducerEpoch),
        sequence: i32,
        client_port: u16,
        supports_epoch_bump: bool,
    ) -> Result<VerificationGuard, ProducerError> {
        let now = self.clock.wall();
        let producers = self.producers.get_mut();
        producers.begin_verification(id, epoch, sequence, client_port, supports_epoch_bump, now)
    }

    /// Removes producers without batches for `expiration_ms`, the current
    /// `producer.id.expiration.ms`.
    pub fn remove_expired_producers(&mut self, expiration_ms: i64) {
        self.producers.remove_expired(self.expiry_time(), expiration_ms);
    }

    /// Applies a new high watermark: transactions that ended before it no longer hold back the last
    /// stable offset.
    pub fn high_watermark_advanced(&mut self, high_watermark: Offset) {
        debug_assert!(
            high_watermark <= self.log_end || self.check_online().is_err(),
            "high watermark {high_watermark}, end {}",
            self.log_end
        );
        self.producers.get_mut().on_high_watermark(high_watermark);
        self.marks.set_high_watermark(high_watermark);
    }

    /// The current settings.
    pub fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    /// Changes the settings.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        self.marks.set_flush_ms(config.flush_ms);
        self.require_syncs_for(&config);
        self.marks.set_compacted(config.cleanup_policy.compact);
        let switches_tiering = self.config.tiering.is_some() != config.tiering.is_some();
        self.config = config;
        if switches_tiering {
            self.rewinds += 1;
            self.forget_tiered_end();
            self.move_log_start(self.first_base());
            self.publish_marks();
        }
    }

    /// The id of its topic.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// Its directory.
    pub fn dir(&self) -> &Path {
        &self.folder.path
    }

    /// The state of its log directory.
    pub fn health(&self) -> &Arc<DirectoryHealth> {
        &self.health
    }

    /// Its offsets and sizes, readable without the lock.
    pub fn marks(&self) -> &Arc<LogMarks> {
        &self.marks
    }

    /// Size of all segments.
    pub fn size(&self) -> u64 {
        self.segments().map(Segment::size).sum()
    }

    /// All segments in order. The last one is active.
    pub fn segments(&self) -> impl Iterator<Item = &Segment> {
        self.closed.values().map(|segment| &**segment).chain([&self.active])
    }

    /// Ends the use of the log, because its directory will be renamed or removed. All operations
    /// fail from now on, and no file is opened again.
    pub fn retire(&mut self) {
        self.retired = true;
        self.folder.retire();
        // The sessions of clients can keep the log itself for long.
        let closed = self.closed.values_mut().map(|segment| &mut **segment);
        closed.chain([&mut self.active]).for_each(Segment::give_up_files);
        self.deleted.iter_mut().for_each(DeletedSegment::give_up_files);
    }

    fn first_base(&self) -> Offset {
        self.closed.keys().next().copied().unwrap_or_else(|| self.active.base())
    }

    fn index_rules(&self) -> IndexRules {
        IndexRules {
            interval_bytes: self.config.index_interval_bytes,
            max_bytes: self.config.segment_index_bytes,
        }
    }

    pub fn check_online(&self) -> Result<(), LogError> {
        if !self.health.is_online() {
            return Err(LogError::Offline { path: self.folder.path.clone() });
        }
        if self.retired {
            return Err(LogError::Retired { path: self.folder.path.clone() });
        }
        Ok(())
    }

    /// Converts an error of its files, as [`DirectoryHealth::explain`]. Those of a retired log can vanish
    /// under a job, which says nothing about the disk.
    pub fn explain(&self, error: io::Error) -> LogError {
        if self.folder.is_retired() {
            return LogError::Retired { path: self.folder.path.clone() };
        }
        self.health.explain(&self.folder.path, error)
    }

    /// What holds after each operation that succeeds. One that fails can leave anything, and takes the
    /// directory offline.
    #[track_caller]
    fn debug_assert_offsets(&self) {
        let Self { log_start, recovery_point, log_end, .. } = *self;
        debug_assert!(log_start <= log_end, "log start {log_start}, end {log_end}");
        debug_assert!(recovery_point <= log_end, "recovery point {recovery_point}, end {log_end}");
    }

    fn publish_marks(&self) {
        let marks = &*self.marks;
        marks.set_flush_ms(self.config.flush_ms);
        marks.set_compacted(self.config.cleanup_policy.compact);
        // If tiering is switched on again, remote segments that still await their deletion must not
        // look like the beginning of the log.
        marks.set_tiered(self.config.tiering.is_some() || self.config.remote_delete_on_disable);
        marks.set_recovery_point(self.recovery_point);
        marks.set_extent(self.log_start, self.log_end);
        marks.set_segments(self.first_base(), self.active.base(), self.size());
        marks.set_removals(!self.deleted.is_empty());
        marks.set_new(self.topic_id_file == TopicIdFile::Noted);
    }
}
