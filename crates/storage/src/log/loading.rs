//! Loads a log from its directory: removes what interrupted operations have left, finds the
//! segments, and recovers them if the last shutdown was not clean.
//!
//! The order of the steps is Kafka's and matters. A crash can interrupt compaction, deletion or
//! rolling at any point, and loading either completes or undoes each of them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_system::sys::disk::{Entry, Open};
use ottla_system::sys::page_cache::OnMiss;
use ottla_system::sys::removal::Order;
use ottla_system::sys::windows_disk::is_unlinked;
use ottla_types::{LeaderEpoch, Offset, SortedMap, TopicId};

use super::damage::gaps::{GAP_CHECKPOINT, KnownGaps};
use super::damage::rebuild::{REPAIR_MARKER, RepairMarker};
use super::file_names::{
    FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, Phase, SegmentFile,
};
use super::files::Folder;
use super::producer_files::ProducerFiles;
use super::recovery::RecoveryReport;
use super::segment::{Segment, SegmentFiles};
use super::side_files::{EpochFile, TopicIdFile, read_topic_id};
use super::{Log, LogError, LogKind, LogMarks, LogOptions};

/// A log while it is loaded.
pub(super) struct Loader {
    pub(super) folder: Arc<Folder>,
    pub(super) options: LogOptions,
    pub(super) segments: SortedMap<Offset, Segment>,
    pub(super) epochs: EpochFile,
    pub(super) producers: ProducerFiles,
    pub(super) report: RecoveryReport,
    /// Number of bytes of segments that recovery has read.
    pub(super) bytes_checked: u64,
    /// Other replicas may have what a crash has taken.
    pub(super) has_replicas: bool,
    /// The last process has left the log with holes.
    pub(super) marker: Option<RepairMarker>,
    /// A segment with a hole has transactions.
    pub(super) has_transactions: bool,
    /// See [`Log::set_leader_epoch`].
    pub(super) leader_epoch: LeaderEpoch,
    /// The segments with a batch for which the file had another epoch.
    pub(super) disputed: Vec<Offset>,
    pub(super) gaps: KnownGaps,
}

impl Log {
    /// Opens the log in `dir`, which is created if needed.
    ///
    /// # Errors
    /// The directory belongs to another topic, cannot be read or written, or its contents cannot be
    /// recovered.
    pub fn open(dir: &Path, options: LogOptions) -> Result<(Self, RecoveryReport), LogError> {
        Self::open_replica(dir, options, false)
    }

    /// As [`Self::open`]. A log that `has_replicas` keeps the records after a hole that a crash has
    /// left: see [`Self::first_torn`].
    pub fn open_replica(
        dir: &Path,
        options: LogOptions,
        has_replicas: bool,
    ) -> Result<(Self, RecoveryReport), LogError> {
        let folder = Folder::new(&options.files, dir.to_owned());
        let health = options.health.clone();
        if !health.is_online() {
            return Err(LogError::Offline { path: dir.to_owned() });
        }
        let explain = |error| health.explain(dir, error);
        let disk = folder.files.disk();
        let entries = match disk.list_with_some_lengths(dir, &|name| !is_read_whole(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                disk.create_dir_all(dir).map(|()| Vec::new())
            }
            other => other,
        };
        let entries = entries.map_err(explain)?;
        let found =
            if lists(&entries, PARTITION_METADATA) { read_topic_id(&folder) } else { Ok(None) };
        if let (Some(expected), Ok(Some(found))) = (options.topic_id, &found)
            && expected != *found
        {
            let found = *found;
            return Err(LogError::InconsistentTopicId { path: dir.to_owned(), expected, found });
        }
        Loader::load(folder, options, found, &entries, has_replicas).map_err(explain)
    }
}

impl Loader {
    fn load(
        folder: Arc<Folder>,
        options: LogOptions,
        topic_id: io::Result<Option<TopicId>>,
        entries: &[Entry],
        has_replicas: bool,
    ) -> io::Result<(Log, RecoveryReport)> {
        let files = remove_leftovers(&folder, entries)?;
        let missing = missing_segments(entries, options.kind);
        let (segments, snapshots) = sort_files(&folder, files, &missing, &options)?;
        let topic_id = match topic_id {
            // The owner of the log determines its topic.
            Err(error) if is_damage(&error) => {
                tracing::warn!(dir = %folder.path.display(), %error, "cannot read the topic id");
                None
            }
            other => other?,
        };
        let has_records = segments.values().any(|segment| segment.size() > 0);
        let epochs = load_epochs(&folder, entries, &options, has_records)?;
        let report = RecoveryReport { epochs_rebuilt: epochs.is_none(), ..Default::default() };
        let epochs = epochs.unwrap_or_else(|| EpochFile::empty(&folder));
        let reached = snapshots.iter().max().copied().filter(|_| options.clean);
        let tracked = options.kind == LogKind::Partition;
        let expiration_ms = (!has_replicas).then_some(options.producer_expiration_ms);
        let producers = ProducerFiles::new(&folder, snapshots, tracked, expiration_ms);
        let marker =
            lists(entries, REPAIR_MARKER).then(|| RepairMarker::read(&folder)).transpose()?;
        let gaps = lists(entries, GAP_CHECKPOINT).then(|| KnownGaps::read(&folder)).transpose()?;
        let gaps = gaps.unwrap_or_default();
        let leader_epoch = options.leader_epoch.filter(|it| topic_id.is_none_or(|id| id == it.0));
        let leader_epoch = leader_epoch.map_or(LeaderEpoch(i32::MAX), |(_, epoch)| epoch);
        let mut loader = Self {
            folder,
            options,
            segments,
            epochs,
            producers,
            report,
            bytes_checked: 0,
            has_replicas,
            marker,
            has_transactions: false,
            leader_epoch,
            disputed: Vec::new(),
            gaps,
        };
        loader.rebuild_epochs()?;
        let mut log_end = loader.recover()?;
        if let Some(from) =
            loader.producers.fell_back_to.filter(|_| has_replicas && marker.is_none())
            && loader
                .options
                .recovery_point
                .is_some_and(|synced| loader.options.clean || from < synced)
        {
            // Damage in the replayed segments that nobody notices would leave the state wrong for good.
            let marker = RepairMarker::of_holes_from(from);
            marker.write(&loader.folder)?;
            loader.marker = Some(marker);
            log_end = loader.recover()?;
        }
        loader.producers.expiration_ms = None;
        loader.report.lacks_end = reached > Some(log_end);
        let disputed = std::mem::take(&mut loader.disputed);
        let (mut log, report) = loader.into_log(log_end, topic_id)?;
        disputed
            .into_iter()
            .try_for_each(|base| log.examine_epochs(base))
            .map_err(io::Error::other)?;
        missing.into_iter().try_for_each(|base| log.note_missing_segment(base))?;
        log.debug_assert_offsets();
        Ok((log, report))
    }

    fn into_log(
        mut self,
        log_end: Offset,
        topic_id: Option<TopicId>,
    ) -> io::Result<(Log, RecoveryReport)> {
        let LogOptions { config, kind, clock, health, rewound, clean, .. } = self.options;
        let LogOptions { recovery_point, cleaned_to, .. } = self.options;
        let now = clock.wall();
        self.epochs.truncate_from_end(log_end);
        let Some((base, active)) = self.segments.pop_last() else {
            return Err(io::ErrorKind::NotFound.into());
        };
        let first = self.segments.keys().next().copied().unwrap_or(base);
        let local_start = self.options.log_start.max(first);
        let log_start = if config.tiering.is_some() { self.options.log_start } else { local_start };
        self.epochs.truncate_from_start(log_start);
        let was_clean = clean && kind == LogKind::Partition;
        let is_unknown = recovery_point.is_none() && kind == LogKind::Partition && !was_clean;
        let recovery_point = recovery_point.unwrap_or(Offset::ZERO);
        let checkpointed = recovery_point > Offset::ZERO;
        let recovery_point = if was_clean { log_end } else { recovery_point.min(log_end) };
        let topic_id_file = match topic_id {
            None => TopicIdFile::Missing,
            // Made durable by a sync of records, or by a clean shutdown with records.
            Some(_) if log_end > first && (was_clean || checkpointed) => TopicIdFile::Durable,
            Some(_) => TopicIdFile::Noted,
        };
        let must_roll = kind == LogKind::Partition && log_start == log_end && active.size() > 0;
        let mut log = Log {
            folder: self.folder,
            config,
            kind,
            clock,
            health,
            rewound,
            topic_id_file,
            topic_id: topic_id.or(self.options.topic_id),
            closed: self.segments.into_iter().map(|(base, closed)| (base, closed.into())).collect(),
            active,
            log_start,
            log_end,
            recovery_point: recovery_point.max(local_start),
            last_flush: now,
            write_back: Default::default(),
            roll_jitter: 0,
            must_roll,
            may_end_in_gap: false,
            epochs: self.epochs,
            producers: self.producers,
            deleted: Vec::new(),
            rewinds: 0,
            marks: Arc::new(LogMarks::default()),
            settled: was_clean && !self.report.changed_anything(),
            dir_is_new: self.report.created || topic_id_file == TopicIdFile::Noted,
            names_synced: 0,
            retired: false,
            incomplete: None,
            gaps: self.gaps,
            suspect: Offset::NONE,
            leader_epoch: self.leader_epoch,
            following: None,
            tiered: Default::default(),
        };
        log.publish_marks();
        log.require_syncs_for(&log.config);
        // Otherwise a log that grows by less than a step between kills would take ever longer to check.
        log.count_for_write_back(self.bytes_checked);
        if let Some(offset) = cleaned_to.filter(|offset| *offset <= log_end) {
            log.marks.set_cleaned_to(offset);
        }
        log.high_watermark_advanced(self.options.high_watermark.min(log_end).max(local_start));
        log.note_recovered_damage(self.marker, self.has_transactions)?;
        if is_unknown && log.active.base() > log.recovery_point {
            // Without a recovery point, recovery accepts gaps between segments. The first one that is
            // written must be behind them, or the next recovery would delete what follows.
            log.sync_in_steps(log.active.base())?;
        }
        Ok((log, self.report))
    }
}

/// `None` if the file is damaged or missing.
fn load_epochs(
    folder: &Arc<Folder>,
    entries: &[Entry],
    options: &LogOptions,
    has_records: bool,
) -> io::Result<Option<EpochFile>> {
    let loaded = if lists(entries, LEADER_EPOCH_CHECKPOINT) {
        let end = options.recovery_point.filter(|end| options.clean && *end > Offset::ZERO);
        EpochFile::load(folder, has_records).and_then(|file| file.within(end))
    } else if has_records {
        Err(io::Error::new(io::ErrorKind::InvalidData, "leader-epoch-checkpoint is missing"))
    } else {
        Ok(EpochFile::new(folder))
    };
    match loaded {
        Err(error) if is_damage(&error) => {
            tracing::warn!(dir = %folder.path.display(), %error, "rebuilding the leader epochs");
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// True for the small files, whose lengths a listing need not have.
fn is_read_whole(name: &str) -> bool {
    [PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT].contains(&name)
        || name.ends_with(FileKind::ProducerSnapshot.suffix())
}

fn is_damage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

/// Removes deleted files, and completes or undoes interrupted compactions.
fn remove_leftovers(folder: &Folder, entries: &[Entry]) -> io::Result<SortedMap<SegmentFile, u64>> {
    let mut files = segment_files(entries);
    entries
        .iter()
        .filter(|it| SegmentFile::is_numbered(&it.name) || is_unlinked(&it.name))
        .for_each(|it| remove_deleted(folder, &it.name));
    let has = |files: &SortedMap<SegmentFile, u64>, phase| files.keys().any(|f| f.phase == phase);
    if [Phase::Deleted, Phase::Cleaned, Phase::Swap].into_iter().all(|phase| !has(&files, phase)) {
        return Ok(files);
    }
    let cleaned = files.keys().filter(|file| file.phase == Phase::Cleaned);
    let unfinished = cleaned.map(|file| file.offset).min().unwrap_or(Offset(i64::MAX));
    remove(folder, &mut files, Order::Earlier, |file| match file.phase {
        Phase::Deleted | Phase::Cleaned => true,
        // The group was not written completely, so its originals still exist.
        Phase::Swap => file.offset >= unfinished,
        Phase::Live => false,
    })?;
    if let Some((from, end)) = swapped_range(folder, &files)? {
        remove(folder, &mut files, Order::Replaced, |file| {
            file.phase == Phase::Live
                && file.kind != FileKind::ProducerSnapshot
                && (from..end).contains(&file.offset)
        })?;
    }
    let swapped = files.keys().filter(|file| file.phase == Phase::Swap).copied();
    for file in swapped.collect::<Vec<_>>() {
        let live = SegmentFile { phase: Phase::Live, ..file };
        let path = |file: SegmentFile| folder.path.join(file.name());
        folder.files.disk().rename(&path(file), &path(live))?;
        if let Some(len) = files.remove(&file) {
            files.insert(live, len);
        }
    }
    Ok(files)
}

pub(super) fn segment_files(entries: &[Entry]) -> SortedMap<SegmentFile, u64> {
    let files = entries.iter().filter(|entry| !entry.is_dir);
    files.filter_map(|entry| Some((SegmentFile::parse(&entry.name)?, entry.len))).collect()
}

fn lists(entries: &[Entry], name: &str) -> bool {
    entries.iter().any(|entry| entry.name == name)
}

fn remove(
    folder: &Folder,
    files: &mut SortedMap<SegmentFile, u64>,
    why: Order,
    unwanted: impl Fn(&SegmentFile) -> bool,
) -> io::Result<()> {
    for file in files.keys().filter(|file| unwanted(file)).copied().collect::<Vec<_>>() {
        tracing::debug!(dir = %folder.path.display(), name = file.name(), "removing a file that an interrupted operation left");
        match file.phase {
            Phase::Deleted => remove_deleted(folder, &file.name()),
            _ => folder.files.disk().delete_file(&folder.path.join(file.name()), why)?,
        }
        files.remove(&file);
    }
    Ok(())
}

fn remove_deleted(folder: &Folder, name: &str) {
    if let Err(error) = folder.files.disk().delete_file(&folder.path.join(name), Order::Earlier) {
        tracing::warn!(dir = %folder.path.display(), name, %error, "cannot remove a deleted file; the next start tries again");
    }
}

/// The offset ranges of segments that replace others but have not been renamed yet.
fn swapped_range(
    folder: &Folder,
    files: &SortedMap<SegmentFile, u64>,
) -> io::Result<Option<(Offset, Offset)>> {
    let mut range: Option<(Offset, Offset)> = None;
    for (file, len) in files {
        if file.phase != Phase::Swap || file.kind != FileKind::Log {
            continue;
        }
        let opened = folder.files.disk().open(&folder.path.join(file.name()), Open::Read)?;
        let mut next = file.offset;
        let mut scan = super::scan::HeaderScan::new(&opened, OnMiss::Wait, 0, *len);
        loop {
            match scan.next() {
                Ok(Some(at)) => next = at.header.next_offset(),
                Ok(None) => break,
                // It was synced before it got this name, and damaged later. The readable part
                // counts.
                Err(error) if is_damage(&error) => {
                    tracing::warn!(dir = %folder.path.display(), name = file.name(), %error, "a compacted segment is damaged");
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        let (from, end) = range.unwrap_or((file.offset, next));
        range = Some((from.min(file.offset), end.max(next)));
    }
    Ok(range)
}

/// The segments of which only indexes are left, although no deletion or compaction was under way.
pub(super) fn missing_segments(entries: &[Entry], kind: LogKind) -> Vec<Offset> {
    let files = segment_files(entries);
    if kind != LogKind::Partition || files.keys().any(|file| file.phase == Phase::Swap) {
        return Vec::new();
    }
    let has = |offset, kind, phase| files.contains_key(&SegmentFile { offset, kind, phase });
    // A deletion renames the log file first. Files of a compacted original have the same base offset.
    let is_half_deleted = |base| {
        has(base, FileKind::Log, Phase::Deleted)
            && !has(base, FileKind::OffsetIndex, Phase::Deleted)
    };
    let indexes =
        files.keys().filter(|it| it.kind == FileKind::OffsetIndex && it.phase == Phase::Live);
    let bases = indexes.map(|index| index.offset);
    bases
        .filter(|base| !has(*base, FileKind::Log, Phase::Live) && !is_half_deleted(*base))
        .collect()
}

type Sorted = (SortedMap<Offset, Segment>, Vec<Offset>);

/// Creates the segments from their files, and returns the offsets of producer snapshots. Removes
/// indexes without a log file, except those of `missing` segments.
fn sort_files(
    folder: &Arc<Folder>,
    files: SortedMap<SegmentFile, u64>,
    missing: &[Offset],
    options: &LogOptions,
) -> io::Result<Sorted> {
    let (found, snapshots) = group_files(files);
    let now = options.clock.wall();
    let mut segments = SortedMap::new();
    for (base, (has_log, lens)) in found {
        let mut segment = Segment::open(folder, base, &lens, now);
        if has_log {
            segments.insert(base, segment);
        } else if !missing.contains(&base) {
            tracing::warn!(dir = %folder.path.display(), %base, "removing index files without a log");
            segment.remove(Order::Derived)?;
        }
    }
    Ok((segments, snapshots))
}

/// For each base offset whether it has a log file, and the sizes; and the offsets of snapshots.
pub(super) fn group_files(
    files: SortedMap<SegmentFile, u64>,
) -> (SortedMap<Offset, (bool, SegmentFiles)>, Vec<Offset>) {
    let mut found = SortedMap::<Offset, (bool, SegmentFiles)>::new();
    let mut snapshots = Vec::new();
    for (file, len) in files {
        let (has_log, lens) = match file.kind {
            FileKind::ProducerSnapshot => {
                snapshots.push(file.offset);
                continue;
            }
            _ => found.entry(file.offset).or_default(),
        };
        match file.kind {
            FileKind::Log => (*has_log, lens.log) = (true, len),
            FileKind::OffsetIndex => lens.index = Some(len),
            FileKind::TimeIndex => lens.time_index = Some(len),
            FileKind::TxnIndex => lens.txn_index = Some(len),
            FileKind::ProducerSnapshot => {}
        }
    }
    (found, snapshots)
}
