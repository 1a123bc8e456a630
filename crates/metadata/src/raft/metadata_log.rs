//! The files in `__cluster_metadata-0` — log, snapshots and vote — and their loading at the start.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_records::batch::{BatchError, BatchView, batches};
use ottla_records::record::RecordError;
use ottla_storage::log::file_names::{
    BOOTSTRAP_CHECKPOINT, METADATA_LOG, MetadataSnapshot, SnapshotPhase,
};
use ottla_storage::log::files::OpenFiles;
use ottla_storage::log::{
    DirectoryHealth, Log, LogConfig, LogError, LogKind, LogOptions, LogSlice, ReadError,
};
use ottla_system::sys::clock::Clock;
use ottla_system::sys::disk::{Disk, Entry};
use ottla_system::sys::removal::Order;
use ottla_types::{BrokerId, LeaderEpoch, Offset, Timestamp};

use super::control::{Control, ControlError};
use super::damage::{Examination, end_repair, repair_in_progress};
use super::membership::Membership;
use super::node::{ElectionState, Position};
use super::snapshot_file::{SnapshotControl, SnapshotError, read_snapshot};
use super::snapshots::{Retention, SnapshotId, Snapshots};
use super::sync_mark::SyncMark;
use super::voters::VoterSet;
use super::{METADATA_TOPIC_ID, vote_file};

/// Bytes per read while the log is loaded.
pub(super) const READ_BYTES: usize = 1024 * 1024;

/// The settings of the metadata log.
#[derive(Clone, Debug)]
pub struct MetadataLogOptions {
    /// `metadata.log.dir`: the log directory that contains it.
    pub directory: PathBuf,
    /// `node.id`
    pub node_id: BrokerId,
    /// The disk and its open files.
    pub files: Arc<OpenFiles>,
    /// Clock for the timestamps of batches.
    pub clock: Arc<dyn Clock>,
    /// `metadata.log.segment.bytes`
    pub segment_bytes: u64,
    /// `metadata.log.segment.ms`
    pub segment_ms: i64,
    /// `metadata.max.retention.bytes` and `.ms`
    pub retention: Retention,
    /// The voters of `controller.quorum.voters`. They are used only if neither log nor snapshots
    /// contain voters.
    pub static_voters: VoterSet,
    /// Hosts and ports of other controllers, where the node also looks for the leader.
    pub bootstrap_servers: Vec<(String, u16)>,
    /// `ottla.failure.detection.enable`: start an election at once when the process of the leader has
    /// ended.
    pub detects_failures: bool,
}

#[cfg(test)]
impl MetadataLogOptions {
    /// Kafka's defaults.
    pub fn new(directory: &Path, disk: Arc<dyn Disk>, clock: Arc<dyn Clock>) -> Self {
        Self {
            directory: directory.to_owned(),
            node_id: BrokerId(1),
            files: OpenFiles::new(disk, 64),
            clock,
            segment_bytes: 1024 * 1024 * 1024,
            segment_ms: 7 * 24 * 3600 * 1000,
            retention: Retention { bytes: 100 * 1024 * 1024, ms: 7 * 24 * 3600 * 1000 },
            static_voters: VoterSet::default(),
            bootstrap_servers: Vec::new(),
            detects_failures: true,
        }
    }
}

/// Why the metadata log cannot be opened or read.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory cannot be read or written.
    #[error("{path}: {source}")]
    Disk {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A snapshot cannot be read.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// Records of the only voter are lost.
    #[error(
        "the metadata log is damaged, and no other controller has it: {findings}. No file of it \
         was changed. {way_on}"
    )]
    Damaged {
        /// Files and offsets.
        findings: String,
        /// What the operator can do.
        way_on: String,
    },
    /// A batch is invalid.
    #[error("invalid batch at offset {offset} of the metadata log: {error}")]
    Batch {
        /// Its offset.
        offset: Offset,
        /// The error.
        error: BatchError,
    },
    /// A record is invalid.
    #[error("invalid batch at offset {offset} of the metadata log: {error}")]
    Record {
        /// First offset of its batch.
        offset: Offset,
        /// The error.
        error: RecordError,
    },
    /// A control record is invalid.
    #[error("invalid batch at offset {offset} of the metadata log: {error}")]
    Control {
        /// First offset of its batch.
        offset: Offset,
        /// The error.
        error: ControlError,
    },
    /// The consumer of the records returned an error.
    #[error("invalid record at offset {offset} of the metadata log: {error}")]
    Refused {
        /// Offset of the record; for a snapshot its end offset.
        offset: Offset,
        /// The error.
        error: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// Something that is read while committed metadata are replayed.
#[derive(Debug)]
pub enum Loaded<'a> {
    /// A record of the newest snapshot, which replaces all records before its end.
    Snapshot(SnapshotId, &'a [u8]),
    /// The end of the snapshot, with the time of the last record in it.
    SnapshotEnd(SnapshotId, Timestamp),
    /// A record of the log.
    Record {
        /// Its offset.
        offset: Offset,
        /// Epoch of the leader that appended it.
        epoch: LeaderEpoch,
        /// When it was appended.
        timestamp: Timestamp,
        /// Its value.
        value: &'a [u8],
    },
}

/// The bootstrap records that formatting wrote for the first leader.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Bootstrap {
    /// Values of the first records of an empty log.
    pub records: Vec<Vec<u8>>,
}

/// The opened files of the metadata log.
#[derive(Debug)]
pub struct MetadataLog {
    pub(super) options: MetadataLogOptions,
    pub(super) dir: PathBuf,
    pub(super) log: Log,
    pub(super) snapshots: Snapshots,
    pub(super) membership: Membership,
    pub(super) stored: ElectionState,
    /// Bytes of the log since the last snapshot.
    pub(super) loaded_bytes: u64,
    pub(super) mark: SyncMark,
    /// Where the log ended before damage, if it has not caught up since.
    pub(super) repair: Option<Position>,
    /// Number of damaged files and ranges.
    pub(super) damage_found: u64,
}

impl MetadataLog {
    /// Opens log, snapshots and vote, removes files that a crash left incomplete, and sets damaged
    /// ones aside. The whole log is checked and its indexes are rebuilt.
    pub fn open(options: MetadataLogOptions) -> Result<Self, OpenError> {
        let dir = options.directory.join(METADATA_LOG);
        let disk = Arc::clone(options.files.disk());
        let failed = |source| OpenError::Disk { path: dir.clone(), source };
        disk.create_dir_all(&dir).map_err(failed)?;
        let found = Examination::of(&*disk, &dir, Offset::ZERO).map_err(failed)?;
        found.check_repairable(&options)?;
        found.set_aside(&*disk).map_err(failed)?;
        let damage_found = found.findings.len() as u64;
        let mut snapshots = found.snapshots;
        let log = open_log(&options, &dir, &snapshots)?;
        snapshots.retain(|id, _| {
            *id == SnapshotId::BOOTSTRAP || id.end_offset >= log.log_start_offset()
        });
        let entries = disk.list(&dir).map_err(failed)?;
        remove_other_snapshots(&*disk, &dir, &entries, &snapshots).map_err(failed)?;
        let stored = vote_file::read(&*disk, &dir).map_err(failed)?;
        let membership = Membership::new(options.static_voters.clone())
            .with_bootstrap_servers(&options.bootstrap_servers);
        let mut repair = repair_in_progress(&entries);
        let reached = log.epochs().latest().map(|last| (last.epoch, log.log_end_offset()));
        // Kafka leaves the marker when it catches up.
        if repair.take_if(|former| Some(*former) < reached).is_some() {
            end_repair(&*disk, &dir).map_err(failed)?;
        }
        Ok(Self {
            options,
            dir,
            log,
            snapshots,
            membership,
            stored,
            loaded_bytes: 0,
            mark: SyncMark::find(&entries),
            repair,
            damage_found,
        })
    }

    /// Reads level and voters from snapshots and log, and returns the records of the bootstrap
    /// snapshot.
    pub fn load(&mut self) -> Result<Bootstrap, OpenError> {
        let bootstrap = self.load_bootstrap()?;
        let mut from = Offset::ZERO;
        if let Some(id) = newest_snapshot(&self.snapshots) {
            let path = self.dir.join(id.file_name());
            let disk = Arc::clone(self.options.files.disk());
            let control = read_snapshot(&*disk, &path, |_| Ok::<_, OpenError>(()))?;
            self.learn(id, &control);
            from = id.end_offset;
        }
        let Self { log, dir, membership, loaded_bytes, .. } = self;
        let read = |from| log.read(from, log.log_end_offset(), READ_BYTES, true);
        for_each_batch(from, log.log_end_offset(), dir, read, |batch| {
            *loaded_bytes += u64::try_from(batch.header().total_len).unwrap_or(0);
            learn_control(membership, batch)
        })?;
        Ok(bootstrap)
    }

    /// The records of the bootstrap snapshot. If it has none (before Kafka 4.4), those of the file
    /// that Kafka wrote beside the log.
    fn load_bootstrap(&mut self) -> Result<Bootstrap, OpenError> {
        let mut bootstrap = Bootstrap::default();
        let disk = Arc::clone(self.options.files.disk());
        let mut collect = |value: &[u8]| {
            bootstrap.records.push(value.to_vec());
            Ok::<_, OpenError>(())
        };
        if self.snapshots.contains_key(&SnapshotId::BOOTSTRAP) {
            let path = self.dir.join(SnapshotId::BOOTSTRAP.file_name());
            let control = read_snapshot(&*disk, &path, &mut collect)?;
            self.learn(SnapshotId::BOOTSTRAP, &control);
        }
        let older = self.options.directory.join(BOOTSTRAP_CHECKPOINT);
        if bootstrap.records.is_empty() && disk.exists(&older) {
            let mut collect = |value: &[u8]| {
                bootstrap.records.push(value.to_vec());
                Ok::<_, OpenError>(())
            };
            read_snapshot(&*disk, &older, &mut collect)?;
        }
        Ok(bootstrap)
    }

    fn learn(&mut self, id: SnapshotId, control: &SnapshotControl) {
        let at = id.end_offset + -1;
        self.membership.learn(at, control.kraft_version, control.voters.clone());
    }
}

/// Opens the segments, which have no damage, as the continuation of the newest snapshot.
pub(super) fn open_log(
    options: &MetadataLogOptions,
    dir: &Path,
    snapshots: &Snapshots,
) -> Result<Log, LogError> {
    let (mut log, report) = Log::open(dir, log_options(options))?;
    tracing::debug!(?report, "metadata log opened");
    let last_epoch = log.epochs().latest().map_or(LeaderEpoch(0), |entry| entry.epoch);
    if let Some(id) = newest_snapshot(snapshots)
        && (id.epoch, id.end_offset) > (last_epoch, log.log_end_offset())
    {
        tracing::info!(?id, "the metadata log ends before its newest snapshot and restarts there");
        log.truncate_fully_and_start_at(id.end_offset, Order::Replaced)?;
    }
    Ok(log)
}

/// The newest snapshot that replaces a part of the log.
pub(super) fn newest_snapshot(snapshots: &Snapshots) -> Option<SnapshotId> {
    snapshots.keys().next_back().copied().filter(|id| *id != SnapshotId::BOOTSTRAP)
}

/// Passes the batches with offsets from `from` up to `end` to `sink`. `read` finds the next ones.
pub(super) fn for_each_batch(
    mut from: Offset,
    end: Offset,
    dir: &Path,
    read: impl Fn(Offset) -> Result<LogSlice, ReadError>,
    mut sink: impl FnMut(&BatchView<'_>) -> Result<(), OpenError>,
) -> Result<(), OpenError> {
    while from < end {
        let slice = read(from)?;
        let failed = |source| OpenError::Disk { path: dir.to_owned(), source };
        let bytes = slice.read().map_err(failed)?;
        for batch in batches(&bytes) {
            let batch = batch.map_err(|error| OpenError::Batch { offset: from, error })?;
            if batch.header().last_offset() >= from {
                sink(&batch)?;
            }
        }
        // Every slice makes progress, because the log is complete up to its end.
        from = slice.end_offset.max(from + 1);
    }
    Ok(())
}

/// Adds level and voters in a batch to the membership.
pub(super) fn learn_control(
    membership: &mut Membership,
    batch: &BatchView<'_>,
) -> Result<(), OpenError> {
    let header = batch.header();
    if !header.attributes.is_control() {
        return Ok(());
    }
    let offset = header.base_offset;
    let no_record = |error| OpenError::Record { offset, error };
    for record in batch.records().map_err(no_record)? {
        let record = record.map_err(no_record)?;
        match Control::read(&record).map_err(|error| OpenError::Control { offset, error })? {
            Control::KRaftVersion(level) => membership.learn(record.offset, Some(level), None),
            Control::Voters(voters) => membership.learn(record.offset, None, Some(voters)),
            _ => {}
        }
    }
    Ok(())
}

/// Passes the records of a batch to `sink`, unless they are control records.
pub(super) fn replay_batch(batch: &BatchView<'_>, sink: &mut Sink<'_>) -> Result<(), OpenError> {
    let header = batch.header();
    if header.attributes.is_control() {
        return Ok(());
    }
    let offset = header.base_offset;
    let no_record = |error| OpenError::Record { offset, error };
    for record in batch.records().map_err(no_record)? {
        let record = record.map_err(no_record)?;
        let loaded = Loaded::Record {
            offset: record.offset,
            epoch: header.leader_epoch,
            timestamp: header.max_timestamp,
            value: record.value.unwrap_or_default(),
        };
        sink(loaded).map_err(|error| OpenError::Refused { offset: record.offset, error })?;
    }
    Ok(())
}

/// Consumes what is replayed.
pub type Sink<'a> =
    dyn FnMut(Loaded<'_>) -> Result<(), Box<dyn std::error::Error + Send + Sync>> + 'a;

fn log_options(options: &MetadataLogOptions) -> LogOptions {
    let config = LogConfig {
        segment_bytes: options.segment_bytes,
        segment_ms: options.segment_ms,
        retention_bytes: -1,
        retention_ms: -1,
        ..LogConfig::default()
    };
    LogOptions {
        config: Arc::new(config),
        kind: LogKind::Metadata,
        topic_id: Some(METADATA_TOPIC_ID),
        leader_epoch: None,
        clean: false,
        recovery_point: Some(Offset::ZERO),
        log_start: Offset::ZERO,
        high_watermark: Offset::ZERO,
        cleaned_to: None,
        producer_expiration_ms: 24 * 3600 * 1000,
        files: Arc::clone(&options.files),
        clock: Arc::clone(&options.clock),
        health: DirectoryHealth::sound(),
        rewound: None,
    }
}

/// Removes incomplete and deleted snapshots, and complete ones that are not `kept`.
fn remove_other_snapshots(
    disk: &dyn Disk,
    dir: &Path,
    entries: &[Entry],
    kept: &Snapshots,
) -> io::Result<()> {
    for entry in entries {
        let Some(snapshot) = MetadataSnapshot::parse(&entry.name) else { continue };
        let id = SnapshotId { end_offset: snapshot.end_offset, epoch: snapshot.epoch };
        if snapshot.phase != SnapshotPhase::Live || !kept.contains_key(&id) {
            disk.delete_file(&dir.join(&entry.name), Order::Replaced)?;
        }
    }
    Ok(())
}
