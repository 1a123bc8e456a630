//! The local part of a tiered log.
//!
//! ```text
//!   log start          local start          tiered end              log end
//!       ├───────────────────┼────────────────────┼─────────────────────┤
//!       ├─ remote segments ─────────────────────▶│
//!                           ├─ local segments ────────────────────────▶│
//! ```
//!
//! Leader epochs reach back to the log start. The tiered end is not stored: after a start it is unknown,
//! and so no segment is deleted for local retention until the owner has set it.

use std::io;
use std::sync::Arc;

use ottla_records::batch::MAGIC_V2;
use ottla_system::sys::disk::{DiskFile, read_small_file, replace_file};
use ottla_system::sys::page_cache::OnMiss;
use ottla_system::sys::removal::Order;
use ottla_types::{Offset, Timestamp};

use super::damage::check::{SegmentCheck, unless_damaged};
use super::damage::epochs::EpochVote;
use super::epochs::Epochs;
use super::file_names::{FileKind, segment_file};
use super::files::Folder;
use super::flush::Flush;
use super::producer_files::{read_snapshot, write_spare_snapshot};
use super::recovery::replay_segment;
use super::segment::Segment;
use super::snapshot::{self, SnapshotEntry};
use super::{Log, LogError};

/// Maximum size of an index that is uploaded; the manifest has no larger numbers.
const MAX_INDEX_BYTES: usize = i32::MAX as usize;

/// What a log knows about its remote segments.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TieredMarks {
    /// All local records before it have a remote copy.
    pub(super) end: Offset,
    /// At most `end`. A power failure takes nothing that the log needs to begin here.
    pub(super) deletable_end: Offset,
}

/// The state at the end of a remote segment, with which an empty log can continue.
#[derive(Debug)]
pub struct RemoteState {
    pub log_start: Offset,
    /// The first offset of the local part.
    pub end: Offset,
    pub epochs: Epochs,
    pub producers: Vec<SnapshotEntry>,
}

/// A closed segment while it is copied. Its files are read without the log's lock.
#[derive(Debug)]
pub struct SegmentUpload {
    folder: Arc<Folder>,
    pub base: Offset,
    /// The base offset of the next segment.
    pub end: Offset,
    pub file: Arc<dyn DiskFile>,
    pub size: u64,
    pub largest_timestamp: Timestamp,
    /// From the log start up to `end`.
    pub epochs: Epochs,
    /// The producer snapshot at `end`.
    pub producers: Vec<u8>,
    /// To be run after the upload, so that it sees any damage that the upload has read.
    pub check: SegmentCheck,
}

impl SegmentUpload {
    /// The contents of an index file; empty if there is none.
    pub fn index(&self, kind: FileKind) -> io::Result<Vec<u8>> {
        let path = self.folder.path.join(segment_file(self.base, kind));
        let bytes = read_small_file(&**self.folder.files.disk(), &path, MAX_INDEX_BYTES)?;
        Ok(bytes.unwrap_or_default())
    }
}

impl Log {
    /// The first offset that can be read from the disk. Only in a tiered log is it after the log start.
    pub fn local_start_offset(&self) -> Offset {
        match self.config.tiering {
            Some(_) => self.log_start.max(self.first_base()),
            None => self.log_start,
        }
    }

    /// In a tiered log, the end of the last records that the disk has lost. The store may have them.
    pub fn local_gap_end(&self) -> Option<Offset> {
        self.config.tiering.and_then(|_| self.gaps.lost_end())
    }

    /// Notes that all local records before `end` have a committed copy. Retention may delete them after
    /// the sync that this returns, see [`Self::finish_tiered_flush`]: the log must be able to begin at
    /// the next segment, with its producer snapshot and the epochs.
    pub fn set_tiered_end(&mut self, end: Offset) -> Result<Option<(Offset, Flush)>, LogError> {
        self.check_online()?;
        self.tiered = TieredMarks { end, deletable_end: self.tiered.deletable_end.min(end) };
        let whole = self.base_for(end).min(end);
        if whole <= self.tiered.deletable_end.max(self.first_base()) {
            return Ok(None);
        }
        let noted = self.producers.sync_again(self.tiered.deletable_end + 1..=whole);
        let flush = noted.and_then(|()| self.collect_flush(whole));
        Ok(Some((whole, flush.map_err(|error| self.explain(error))?)))
    }

    /// Records a step of the sync that [`Self::set_tiered_end`] has begun, and returns the next one.
    /// After the last step, retention may delete the segments before `end`.
    pub fn finish_tiered_flush(
        &mut self,
        end: Offset,
        flush: Flush,
    ) -> Result<Option<Flush>, LogError> {
        self.finish_flush(&flush);
        let next = self.continue_flush(flush)?;
        if next.is_none() {
            self.tiered.deletable_end = end.min(self.tiered.end);
        }
        Ok(next)
    }

    /// Stops local retention until the tiered end is set again.
    pub fn forget_tiered_end(&mut self) {
        self.tiered = TieredMarks::default();
    }

    /// Takes the epochs of the first local records from their batches. A crash can set the log start back
    /// after they have left the file. True if there were any.
    pub fn restore_first_epochs(&mut self) -> Result<bool, LogError> {
        self.check_online()?;
        let known = self.epochs().clone();
        let end = known.earliest().map_or(self.log_end, |first| first.start_offset);
        let limit = known.earliest().map_or(self.leader_epoch, |first| first.epoch);
        let mut vote = EpochVote::new(&Epochs::default(), Offset(i64::MIN), limit);
        let seen = self.segments().take_while(|it| it.base() < end).try_for_each(|segment| {
            let first = unless_damaged(segment.find(segment.base(), OnMiss::Wait))?.flatten();
            // Messages of the old formats have none, and would be scanned again in each round.
            let has_epochs = first.is_some_and(|it| it.header.magic == MAGIC_V2);
            if has_epochs { vote.see_segment(segment) } else { Ok(()) }
        });
        seen.map_err(|error| self.explain(error))?;
        let mut found = vote.result();
        found.truncate_from_end(end);
        for entry in known.entries() {
            found.assign(entry.epoch, entry.start_offset);
        }
        self.set_remote_epochs(&found)?;
        Ok(*self.epochs() != known)
    }

    /// Replaces the leader epochs, of which only those before the local start may differ.
    pub fn set_remote_epochs(&mut self, epochs: &Epochs) -> Result<(), LogError> {
        self.check_online()?;
        self.epochs.replace(epochs);
        self.epochs.truncate_from_start(self.log_start);
        self.settled = false;
        self.epochs.write().map_err(|error| self.explain(error))
    }

    /// The timestamp from which the age of the segment at `base` counts.
    pub fn largest_timestamp(&self, base: Offset) -> Result<Timestamp, LogError> {
        self.check_online()?;
        let largest = self.segment(base).map(|segment| segment.largest_or_modified(OnMiss::Wait));
        largest.unwrap_or(Ok(Timestamp::NONE)).map_err(|error| self.explain(error))
    }

    /// Begins to copy the closed segment at `base`; `None` if there is none.
    ///
    /// # Errors
    /// It is damaged. Other replicas would delete their intact records for such a copy.
    pub fn begin_upload(&self, base: Offset) -> Result<Option<SegmentUpload>, LogError> {
        self.check_online()?;
        let found = self.segments_from(base).next().filter(|_| self.closed.contains_key(&base));
        let Some(((segment, end), check)) = found.zip(self.begin_check(base)) else {
            return Ok(None);
        };
        self.check_intact(base)?;
        let mut epochs = self.epochs().clone();
        epochs.truncate_from_end(end);
        let upload = || {
            Ok(SegmentUpload {
                folder: Arc::clone(&self.folder),
                base,
                end,
                file: segment.file()?,
                size: segment.size(),
                largest_timestamp: segment.largest_or_modified(OnMiss::Wait)?,
                epochs,
                producers: snapshot::encode(&self.producers_at(end)?),
                check,
            })
        };
        upload().map(Some).map_err(|error| self.explain(error))
    }

    /// Applies the check of an upload. True if what was uploaded is what the log has.
    pub fn finish_upload(&mut self, upload: &SegmentUpload) -> Result<bool, LogError> {
        self.finish_check(&upload.check)?;
        self.check_intact(upload.base)?;
        let within_segment = |epochs: &Epochs| {
            let mut epochs = epochs.clone();
            epochs.truncate_from_end(upload.end);
            epochs.truncate_from_start(upload.base.max(self.log_start));
            epochs
        };
        Ok(self.is_current(&upload.check)
            && within_segment(self.epochs()) == within_segment(&upload.epochs))
    }

    /// Fails for damage in a segment, or in records from which its indexes were derived.
    fn check_intact(&self, base: Offset) -> Result<(), LogError> {
        let is_derived = self.incomplete.is_some();
        let found = self.damage().find(|it| it.base == base || it.base < base && is_derived);
        found.map_or(Ok(()), |damage| Err(self.error_for(damage)))
    }

    /// The producer state before the segment at `base`.
    fn producers_at(&self, base: Offset) -> io::Result<Vec<SnapshotEntry>> {
        if let Some(entries) = unless_damaged(read_snapshot(&self.folder, base))?.flatten() {
            return Ok(entries);
        }
        let (mut producers, first) = (self.producers.scratch(), self.first_base());
        producers.load_before(first, first, first.max(base + -1), self.clock.wall())?;
        let segments = self.segments_from(producers.end()).map(|(segment, _)| segment);
        for segment in segments.take_while(|segment| segment.base() < base) {
            replay_segment(segment, &mut producers, base)?;
        }
        Ok(producers.get().to_snapshot())
    }

    /// Must precede the deletion of the segments before `base`, from which a damaged producer snapshot
    /// could be derived again.
    pub(super) fn secure_producers_at(&self, base: Offset) -> io::Result<()> {
        let entries = self.producers_at(base)?;
        let (disk, bytes) = (&**self.folder.files.disk(), snapshot::encode(&entries));
        let path = self.folder.path.join(segment_file(base, FileKind::ProducerSnapshot));
        if unless_damaged(read_snapshot(&self.folder, base))?.flatten().is_none() {
            replace_file(disk, &path, &bytes)?;
        }
        write_spare_snapshot(&self.folder, base, &bytes)
    }

    /// The state at the local start, for a copy in another log directory.
    pub fn state_at_local_start(&self) -> Result<RemoteState, LogError> {
        let end = self.first_base();
        let producers = self.producers_at(end).map_err(|error| self.explain(error))?;
        Ok(RemoteState { log_start: self.log_start, end, epochs: self.epochs().clone(), producers })
    }

    /// Removes all local records, and continues after remote ones.
    pub fn continue_after_remote(&mut self, state: &RemoteState) -> Result<(), LogError> {
        self.check_online()?;
        let restored = self.restore_files(state).and_then(|()| self.settle_damage());
        self.publish_marks();
        restored.map_err(|error| self.broken(error))
    }

    /// The new segment comes last. Without it, the next start finds an empty log and drops the rest.
    fn restore_files(&mut self, state: &RemoteState) -> io::Result<()> {
        self.restart_files(state.log_start, Order::Replaced)?;
        self.active.remove(Order::Derived)?;
        self.epochs.replace(&state.epochs);
        self.epochs.truncate_from_end(state.end);
        self.epochs.truncate_from_start(state.log_start);
        self.producers.restore(&state.producers, state.end, self.clock.wall())?;
        self.secure_producers_at(state.end)?;
        // The name of the topic must survive with the segment, or the log would be stray.
        self.collect_flush(state.log_start)?.run()?;
        self.active = Segment::create(&self.folder, state.end, self.clock.wall())?;
        self.log_end = state.end;
        self.recovery_point = state.end;
        self.sync_names()
    }

    /// Writes the checkpoint with the log start, which the segments of a tiered log do not show.
    pub(super) fn store_tiered_start(&self) -> io::Result<()> {
        let Some(checkpoints) = self.rewound.as_ref().filter(|_| self.config.tiering.is_some())
        else {
            return Ok(());
        };
        self.publish_marks();
        checkpoints.recovery_point_rewound()
    }
}
