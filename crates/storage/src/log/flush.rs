//! Flushing and closing a log.
//!
//! A sync takes milliseconds and needs no lock: [`Log::begin_flush`] collects the files,
//! [`Flush::run`] syncs them on any thread, and [`Log::finish_flush`] advances the recovery point,
//! unless the log was truncated meanwhile.
//!
//! A [`Flush`] keeps its files open, so it covers only a few segments. A longer backlog is synced in
//! steps: [`Log::continue_flush`] returns the next one.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_system::sys::disk::DiskFile;
use ottla_types::{Offset, TopicId};

use super::file_names::FileKind;
use super::files::{FileSlot, Folder};
use super::side_files::{self, TopicIdFile};
use super::{Log, LogConfig, LogError, LogKind, Ticket};

/// One [`Flush`] advances the recovery point by at most this many closed segments, and includes at
/// most this many producer snapshots. That makes about 25 open files.
const SEGMENTS_PER_FLUSH: usize = 4;

/// A sync of a log, which runs without its lock.
#[derive(Debug)]
pub struct Flush {
    folder: Arc<Folder>,
    files: Vec<Arc<dyn DiskFile>>,
    /// The directory, if names in it are not durable, and its parent.
    dirs: Vec<PathBuf>,
    /// The changes in the directory that the sync makes durable.
    changes: u64,
    /// The records before this offset are durable after the sync.
    up_to: Offset,
    /// The offset that the caller has asked for. It is beyond `up_to` if more steps are needed.
    goal: Offset,
    ticket: Ticket,
    /// The newest producer snapshot of those that are included.
    snapshot: Option<Offset>,
    /// How often the epoch file had been written.
    epochs_written: u64,
    /// The file with the topic id is included.
    topic_id: bool,
    /// The next recovery is shorter once the checkpoint has its end.
    pub needs_checkpoint: bool,
}

impl Flush {
    /// Syncs the files. Can take long.
    pub fn run(&self) -> io::Result<()> {
        for file in &self.files {
            file.sync()?;
        }
        let disk = self.folder.files.disk();
        self.dirs.iter().try_for_each(|dir| disk.sync_dir(dir))
    }

    /// Returns the offset that the caller has asked for, if this sync stops short of it.
    pub fn unreached_goal(&self) -> Option<Offset> {
        if self.up_to < self.goal { Some(self.goal) } else { None }
    }

    /// False if the log was moved to another directory meanwhile, which syncs all of it.
    pub fn is_of(&self, log: &Log) -> bool {
        self.ticket.is_of(log)
    }
}

impl Log {
    /// True if a power failure takes nothing of what is before `up_to`: neither records, nor the
    /// producer state at the ends of segments. That state is missing if a segment was rolled after
    /// its last record was synced.
    pub fn is_durable(&self, up_to: Offset) -> bool {
        up_to <= self.recovery_point && self.producers.is_synced(up_to)
    }

    /// Returns the first step of making all records before `up_to` durable, or `None` if they are.
    /// [`Self::continue_flush`] returns the other steps.
    pub fn begin_flush(&mut self, up_to: Offset) -> Result<Option<Flush>, LogError> {
        self.check_online()?;
        let up_to = up_to.min(self.log_end);
        if self.is_durable(up_to) {
            return Ok(None);
        }
        let flush = self.collect_flush(up_to);
        flush.map(Some).map_err(|error| self.explain(error))
    }

    /// Returns the step that follows a finished one, or `None` if that step has reached its goal.
    pub fn continue_flush(&mut self, finished: Flush) -> Result<Option<Flush>, LogError> {
        let goal = finished.unreached_goal();
        // This closes its files before those of the next step are opened.
        drop(finished);
        match goal {
            Some(goal) => self.begin_flush(goal),
            None => Ok(None),
        }
    }

    /// Returns the offset at which the next step towards `goal` must end to stay within its limit.
    fn end_of_step(&self, goal: Offset) -> Offset {
        let mut end = goal;
        if let Some((base, _)) = self.closed.range(self.recovery_point..).nth(SEGMENTS_PER_FLUSH) {
            end = end.min(*base);
        }
        // The recovery point must not pass a snapshot that is left for a later step.
        let mut snapshots = self.producers.unsynced().skip(SEGMENTS_PER_FLUSH - 1);
        if let (Some(last_included), Some(_left_out)) = (snapshots.next(), snapshots.next()) {
            end = end.min(last_included);
        }
        end
    }

    /// Opens the files for the next step of making all records before `goal` durable.
    pub(super) fn collect_flush(&mut self, goal: Offset) -> io::Result<Flush> {
        let mut files = Vec::new();
        let (from, up_to) = (self.recovery_point, self.end_of_step(goal));
        // If an earlier sync ended with a segment, that was still active: its indexes are not durable.
        let first = self.closed.range(..from).next_back().map_or(from, |(base, _)| *base);
        for segment in self.closed.range_mut(first..up_to.max(first)).map(|(_, segment)| segment) {
            segment.files_to_sync(true, &mut files)?;
        }
        if self.active.base() < up_to {
            // Recovery can begin at a snapshot, and then keeps the index entries before it.
            let has_snapshot = self.producers.newest_unsynced() > Some(self.active.base());
            self.active.files_to_sync(has_snapshot, &mut files)?;
        }
        let mut snapshot = None;
        for offset in self.producers.unsynced().take(SEGMENTS_PER_FLUSH) {
            // A later step syncs this snapshot, together with the indexes that it relies on.
            if up_to < goal && offset > up_to {
                break;
            }
            files.extend(self.producers.open_to_sync(offset)?);
            snapshot = Some(offset);
        }
        let mut flush = self.collect_side_files()?;
        flush.files.append(&mut files);
        Ok(Flush { up_to, goal, snapshot, ..flush })
    }

    /// Runs all steps of a sync while the lock is held, even if the records are durable already.
    pub(super) fn sync_in_steps(&mut self, goal: Offset) -> io::Result<()> {
        loop {
            let flush = self.collect_flush(goal)?;
            flush.run()?;
            self.record_flush(&flush);
            if flush.unreached_goal().is_none() {
                return Ok(());
            }
        }
    }

    /// A sync of the topic id, the leader epochs and the names of files, which stores no record.
    fn collect_side_files(&mut self) -> io::Result<Flush> {
        let mut files = Vec::new();
        self.note_topic_id()?;
        let topic_id = self.topic_id_file == TopicIdFile::Noted;
        if topic_id {
            files.extend(side_files::topic_id_file(&self.folder)?);
        }
        self.epochs.file_to_sync(&mut files)?;
        let changes = self.folder.changes();
        let (path, changed) = (&*self.folder.path, changes > self.names_synced);
        let dir = changed.then_some(path);
        // The directory's own name must be durable, too.
        let parent = path.parent().filter(|_| self.dir_is_new);
        let dirs = dir.into_iter().chain(parent).map(Path::to_owned).collect();
        Ok(Flush {
            folder: self.folder.clone(),
            files,
            dirs,
            changes,
            up_to: self.recovery_point,
            goal: self.recovery_point,
            ticket: self.ticket([]),
            snapshot: None,
            epochs_written: self.epochs.written(),
            topic_id,
            needs_checkpoint: false,
        })
    }

    /// Records that a sync is complete.
    pub fn finish_flush(&mut self, flush: &Flush) {
        if self.honours(&flush.ticket) {
            self.record_flush(flush);
        }
    }

    fn record_flush(&mut self, flush: &Flush) {
        if let Some(newest) = flush.snapshot {
            self.producers.synced(newest);
        }
        self.dir_is_new = false;
        self.names_synced = flush.changes;
        self.epochs.synced(flush.epochs_written);
        if flush.topic_id {
            self.topic_id_file = TopicIdFile::Durable;
        }
        if flush.up_to > self.recovery_point {
            self.recovery_point = flush.up_to;
            self.last_flush = self.clock.wall();
        }
        self.publish_marks();
        self.debug_assert_offsets();
    }

    /// A disk for temporary data syncs nothing until a setting asks for it.
    pub(super) fn require_syncs_for(&self, config: &LogConfig) {
        if self.kind == LogKind::Partition && config.flush_messages.min(config.flush_ms) < i64::MAX
        {
            self.folder.files.disk().require_syncs();
        }
    }

    /// True if `flush.messages` requires a sync before the last records are acknowledged.
    pub fn needs_sync(&self) -> bool {
        self.log_end - self.recovery_point >= self.config.flush_messages
    }

    /// The end of the records that can be acknowledged, as far as `flush.messages` is concerned.
    pub fn acknowledgeable_end(&self) -> Offset {
        if self.needs_sync() { self.recovery_point } else { self.log_end }
    }

    /// Records the result of a sync that `flush.messages` required.
    pub fn finish_required_flush(
        &mut self,
        flush: &Flush,
        synced: io::Result<()>,
    ) -> Result<(), LogError> {
        synced.map_err(|error| self.broken(error))?;
        self.finish_flush(flush);
        Ok(())
    }

    /// Syncs the log if `flush.messages` requires it. Waits for the disk.
    pub fn flush_if_required(&mut self) -> Result<(), LogError> {
        if !self.needs_sync() {
            return Ok(());
        }
        while let Some(flush) = self.begin_flush(self.log_end)? {
            self.finish_required_flush(&flush, flush.run())?;
        }
        Ok(())
    }

    /// Makes all records before `up_to` durable. Waits for the disk.
    pub fn flush(&mut self, up_to: Offset) -> Result<(), LogError> {
        while let Some(flush) = self.begin_flush(up_to)? {
            flush.run().map_err(|error| self.explain(error))?;
            self.finish_flush(&flush);
        }
        Ok(())
    }

    /// Afterwards recovery takes no hole or gap before `up_to` for the work of a crash.
    pub(super) fn flush_and_checkpoint(&mut self, up_to: Offset) -> Result<(), LogError> {
        self.flush(up_to)?;
        let noted = self.rewound.iter().try_for_each(|it| it.recovery_point_rewound());
        noted.map_err(|error| self.explain(error))
    }

    /// The periodic sync that Kafka would make too, if one is due: of all records once `flush.ms` has
    /// passed, of closed segments after a roll, or of the topic id alone once a new log has records.
    pub(super) fn begin_scheduled_flush(&mut self) -> Result<Option<Flush>, LogError> {
        let has_unsynced = self.log_end > self.recovery_point;
        let age = self.clock.wall().0.saturating_sub(self.last_flush.0);
        if has_unsynced && age >= self.config.flush_ms {
            self.begin_flush(self.log_end)
        } else if !self.is_durable(self.active.base()) {
            self.begin_flush(self.active.base())
        } else if has_unsynced && self.topic_id_file == TopicIdFile::Noted {
            self.check_online()?;
            self.collect_side_files().map(Some).map_err(|error| self.explain(error))
        } else {
            Ok(None)
        }
    }

    /// Writes and syncs everything that the next start needs, so that it checks nothing. The log
    /// cannot be used afterwards.
    pub fn close_clean(&mut self) -> Result<(), LogError> {
        if self.close_unsynced()? {
            self.sync_closed()?;
            self.closed_durably();
        }
        Ok(())
    }

    /// The first step of [`Self::close_clean`]: writes everything; false if nothing needs a sync.
    pub fn close_unsynced(&mut self) -> Result<bool, LogError> {
        if self.retired {
            return Ok(false);
        }
        self.check_online()?;
        let written = if self.settled { Ok(()) } else { self.write_rest() };
        self.retired = true;
        written.map_err(|error| self.explain(error))?;
        Ok(!self.settled)
    }

    fn write_rest(&mut self) -> io::Result<()> {
        self.note_topic_id()?;
        if self.never_had_a_record() {
            // Kafka logs an error if this one is missing after a clean stop. Each file slows a start.
            let index = FileSlot::new(&self.folder, Offset::ZERO, FileKind::OffsetIndex);
            return index.created().map(drop);
        }
        self.epochs.write()?;
        self.producers.take_snapshot()?;
        self.active.seal()
    }

    /// The second step, for one log. A sync of the whole volume replaces it.
    pub fn sync_closed(&mut self) -> Result<(), LogError> {
        self.sync_rest().map_err(|error| self.explain(error))
    }

    fn sync_rest(&mut self) -> io::Result<()> {
        if self.end_of_step(self.log_end) < self.log_end {
            self.sync_in_steps(self.log_end)?;
        }
        let mut files = Vec::new();
        if !self.never_had_a_record() {
            self.active.files_to_sync(true, &mut files)?;
        }
        let mut flush = self.collect_flush(self.log_end)?;
        files.retain(|file| !flush.files.iter().any(|other| Arc::ptr_eq(file, other)));
        flush.files.append(&mut files);
        flush.run()
    }

    /// The last step: everything is synced.
    pub fn closed_durably(&mut self) {
        self.recovery_point = self.log_end;
        self.settled = true;
        self.publish_marks();
    }

    /// The log's directory was renamed to that of another log: neither the name nor the records
    /// after `synced` are durable.
    pub fn renamed(&mut self, synced: Offset) {
        self.recovery_point = synced.min(self.log_end).max(self.local_start_offset());
        self.dir_is_new = true;
        self.settled = false;
        self.publish_marks();
    }

    fn never_had_a_record(&self) -> bool {
        let is_new = self.topic_id_file != TopicIdFile::Durable;
        is_new && self.rewinds == 0 && self.log_end == Offset::ZERO
    }

    /// Sets the topic that a loaded log belongs to. A missing topic id is written durably.
    pub fn adopt(&mut self, topic_id: TopicId) -> Result<(), LogError> {
        if self.topic_id.is_none() {
            tracing::warn!(dir = %self.folder.path.display(), %topic_id, "the log has no topic id and is identified by name");
            side_files::write_topic_id(&self.folder, topic_id)
                .map_err(|error| self.explain(error))?;
            self.topic_id = Some(topic_id);
            self.topic_id_file = TopicIdFile::Durable;
        }
        Ok(())
    }

    /// Writes the topic id of a new log. Without it, the log would be stray after a crash. It
    /// becomes durable with the first sync after an append, so that appends do not wait for it.
    pub fn note_topic_id(&mut self) -> io::Result<()> {
        if let (Some(topic_id), TopicIdFile::Missing) = (self.topic_id, self.topic_id_file) {
            side_files::note_topic_id(&self.folder, topic_id)?;
            self.topic_id_file = TopicIdFile::Noted;
            self.publish_marks();
        }
        Ok(())
    }
}
