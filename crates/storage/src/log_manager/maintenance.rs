//! Periodic jobs of the log store, and its clean shutdown. They block and must be called on a
//! background thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_system::sys::disk::is_exhaustion;
use ottla_system::sys::page_cache::CacheMisses;
use ottla_system::sys::removal::Order;
use ottla_system::sys::tasks::{between_steps, spawn_scoped};
use ottla_types::{Offset, Timestamp, TopicPartition};
use parking_lot::Mutex;

use super::directory::LogDirectory;
use super::{LogStore, Owner};
use crate::log::damage::check::check_segment;
use crate::log::flush::Flush;
use crate::log::pending_jobs::PeriodicJob;
use crate::log::{Log, LogError, LogMarks, REMOVAL_RETRY_MS};

/// Up to this number, logs are synced one by one on shutdown; otherwise the whole volume is synced.
const SYNCED_ONE_BY_ONE: usize = 16;

/// Maximum number of logs that are synced at the same time on shutdown. A sync mostly waits, and a
/// disk can serve many with one flush of its cache.
const CONCURRENT_SYNCS: usize = 64;

/// About so many files of a log are open during its sync.
const FILES_PER_SYNC: usize = 8;

/// Maximum number of logs that one run syncs, since other jobs wait meanwhile. The next run continues.
const SYNCED_AT_A_LOOK: usize = 100;

/// Number of loads during retention of one log; usually there is one for each segment.
const RETENTION_RETRIES: usize = 10_000;

/// Maximum number of segments that retention renames before it lets appends have the log's lock.
pub(super) const SEGMENTS_PER_RETENTION_STEP: usize = 32;

impl LogStore {
    /// Deletes segments as retention allows, every `log.retention.check.interval.ms`. The locks of
    /// logs are not held while the age of a segment is read from the disk.
    pub fn run_retention(&self) {
        self.names_where(|_| true).iter().for_each(|name| self.run_retention_or_report(name));
    }

    fn run_retention_or_report(&self, name: &TopicPartition) {
        match self.run_retention_of(name) {
            Ok(()) => {}
            Err(error) if error.is_out_of_use() => {}
            Err(error) => tracing::error!(partition = %name, %error, "retention failed"),
        }
    }

    pub(super) fn run_retention_of(&self, name: &TopicPartition) -> Result<(), LogError> {
        let mut misses = CacheMisses::with_retries(RETENTION_RETRIES);
        let (mut outcome, mut checked, mut first_end) = (Ok(()), None, None);
        loop {
            let (mut unchecked, mut has_more) = (None, false);
            self.with_log(name, |log| {
                let high_watermark = log.marks().high_watermark();
                let end = *first_end.get_or_insert_with(|| log.log_end_offset());
                let limit = SEGMENTS_PER_RETENTION_STEP;
                let gone = match log.unchecked_deletable(misses.on_miss()) {
                    Ok(Ok(None)) => log.try_retention(high_watermark, limit, misses.on_miss()),
                    found => found.map(|found| found.map(|base| unchecked = base).map(|()| 0)),
                };
                match gone {
                    Ok(Ok(0)) => {}
                    Ok(Ok(gone)) => {
                        tracing::info!(partition = %name, gone, "retention deleted segments");
                        // Later records are left to the next run, so that a producer cannot prolong this one.
                        has_more = gone == limit && log.marks().first_base() < end;
                    }
                    Ok(Err(miss)) => misses.add(miss),
                    Err(error) => outcome = Err(error),
                }
            });
            // A check has no effect if the log was truncated meanwhile. The next run repeats it.
            if let Some(base) = unchecked.filter(|_| unchecked != checked) {
                checked = unchecked;
                check_segment(&|act| self.with_log(name, act), base, |_| true)?;
            } else if !misses.is_empty() {
                misses.load();
            } else if !has_more {
                return outcome;
            }
        }
    }

    /// Removes producers without batches for `expiration_ms`, the current
    /// `producer.id.expiration.ms`, every `producer.id.expiration.check.interval.ms`.
    pub fn run_producer_expiration(&self, expiration_ms: i64) {
        self.for_each(|_| true, |_, log| log.remove_expired_producers(expiration_ms));
    }

    /// Syncs rolled segments, logs that have grown by a step, and logs as `flush.ms` requires. The locks
    /// of logs are not held during a sync.
    pub fn run_flush(&self) {
        self.write_missing_recovery_points();
        let mut left = SYNCED_AT_A_LOOK;
        let mut needs_checkpoint = false;
        let mut names = self.changed_names(PeriodicJob::Flush, LogMarks::may_need_flush);
        // Busy logs are due again at each run, and must not keep the others from their turn.
        let first = self.flush_turn.fetch_add(SYNCED_AT_A_LOOK, Ordering::Relaxed);
        if names.len() > SYNCED_AT_A_LOOK {
            let first = first % names.len();
            names.rotate_left(first);
        }
        let mut backlogs = Vec::new();
        for name in names {
            if left == 0 || self.is_closing.load(Ordering::Relaxed) {
                break;
            }
            let flush = self.begin_flush(&name, &Log::begin_due_flush);
            // Logs that are not due yet do not count, or others would never be synced.
            let Some(flush) = flush else { continue };
            left -= 1;
            needs_checkpoint |= flush.needs_checkpoint;
            if let Some(goal) = self.run_one_flush(&name, &flush) {
                backlogs.push((name, goal));
            }
        }
        // These come last, so that a long backlog does not delay the syncs of other logs.
        for (name, goal) in backlogs {
            self.flush_up_to(&name, goal);
        }
        if needs_checkpoint {
            self.run_recovery_point_checkpoint();
        }
    }

    /// Makes a log durable up to an offset, unless the broker begins to stop between two steps. If the
    /// disk fails, the log directory goes offline.
    pub(super) fn flush_up_to(&self, name: &TopicPartition, mut up_to: Offset) {
        while let Some(flush) = self.begin_flush(name, &|log| log.begin_flush(up_to)) {
            // The first step limits the goal to the log's end, so a producer cannot prolong the sync.
            match self.run_one_flush(name, &flush) {
                Some(goal) if !self.is_closing.load(Ordering::Relaxed) => up_to = goal,
                _ => break,
            }
        }
    }

    /// Calls `begin` with a log, and logs its error.
    fn begin_flush(
        &self,
        name: &TopicPartition,
        begin: &dyn Fn(&mut Log) -> Result<Option<Flush>, LogError>,
    ) -> Option<Flush> {
        let mut flush = None;
        self.with_log(name, |log| match begin(log) {
            Ok(begun) => flush = begun,
            Err(error) if error.is_out_of_use() => {}
            Err(error) => tracing::error!(partition = %name, %error, "flush failed"),
        });
        flush
    }

    /// Runs one step of a sync. Returns the goal of the sync if the step has succeeded and more
    /// steps are needed.
    fn run_one_flush(&self, name: &TopicPartition, flush: &Flush) -> Option<Offset> {
        let synced = flush.run();
        self.with_log(name, |log| match &synced {
            _ if !flush.is_of(log) => {}
            Ok(()) => log.finish_flush(flush),
            // The next run tries again, when there may be descriptors.
            Err(error) if is_exhaustion(error) => {
                tracing::warn!(partition = %name, %error, "flush failed");
            }
            Err(error) => log.health().fail(log.dir(), error),
        });
        if synced.is_ok() { flush.unreached_goal() } else { None }
    }

    /// Here, so that the first roll of a new log seldom has to wait for it.
    fn write_missing_recovery_points(&self) {
        for directory in self.online() {
            // An error takes the directory offline, which is reported.
            let _ = directory.attempt(|| directory.write_missing_recovery_points());
        }
    }

    /// Deletes the segments of logs that were emptied, without waiting for the next retention check.
    pub fn run_retention_of_emptied(&self) {
        for name in self.changed_names(PeriodicJob::Emptied, LogMarks::has_emptied_segments) {
            self.run_retention_or_report(&name);
        }
    }

    /// Removes deleted files and directories whose delay is over, without the locks of logs.
    pub fn run_removals(&self) {
        let now = self.options.clock.wall();
        for name in self.changed_names(PeriodicJob::Removals, LogMarks::has_removals) {
            let mut removal = None;
            self.with_log(&name, |log| removal = log.begin_removal());
            if let Some(mut removal) = removal
                && let Err(error) = removal.run()
            {
                tracing::warn!(partition = %name, %error, "cannot remove old segments yet");
                self.with_log(&name, |log| log.retry_removal(&mut removal));
            }
        }
        self.remove_deleted_logs(now);
    }

    /// Removes the directories of deleted logs whose delay is over at this time.
    pub(super) fn remove_deleted_logs(&self, now: Timestamp) {
        self.retry_busy_folders();
        let due = {
            let mut deleted = self.deleted.lock();
            let (due, waiting) = std::mem::take(&mut *deleted)
                .into_iter()
                .partition::<Vec<_>, _>(|deleted| deleted.due <= now);
            *deleted = waiting;
            due
        };
        for mut deleted in due.into_iter().filter(|it| it.directory.health().is_online()) {
            match self.options.disk.delete_dir(&deleted.path, Order::Earlier) {
                // That says nothing about the disk: FUSE and NFS keep a name for each open file.
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::warn!(dir = %deleted.path.display(), %error, "cannot remove a deleted log yet");
                    deleted.due = Timestamp(self.options.clock.wall().0 + REMOVAL_RETRY_MS);
                    self.deleted.lock().push(deleted);
                }
                _ => tracing::info!(dir = %deleted.path.display(), "removed deleted log"),
            }
        }
    }

    /// Writes the recovery points, every `log.flush.offset.checkpoint.interval.ms`.
    pub fn run_recovery_point_checkpoint(&self) {
        self.checkpoint(PeriodicJob::RecoveryPoints, LogDirectory::write_recovery_points);
    }

    /// Writes the log start offsets, every `log.flush.start.offset.checkpoint.interval.ms`.
    pub fn run_log_start_checkpoint(&self) {
        self.checkpoint(PeriodicJob::LogStarts, LogDirectory::write_log_starts);
    }

    /// Writes the high watermarks, every `replica.high.watermark.checkpoint.interval.ms`.
    pub fn run_high_watermark_checkpoint(&self) {
        self.checkpoint(PeriodicJob::HighWatermarks, LogDirectory::write_high_watermarks);
    }

    fn checkpoint(&self, job: PeriodicJob, write: fn(&LogDirectory) -> io::Result<()>) {
        for directory in self.online().filter(|directory| directory.pending_jobs().take(job)) {
            // An error takes the directory offline, which is reported, unless it is temporary.
            if directory.attempt(|| write(directory)).is_err() {
                directory.pending_jobs().request(job);
            }
        }
    }

    /// Ends [`Self::run_flush`] after its current log. [`Self::close_clean`] syncs the rest faster.
    pub fn prepare_close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
    }

    /// Closes all logs, writes all checkpoints, and then the clean-shutdown markers with the
    /// broker's epoch. A directory with an error gets no marker and is checked at the next start.
    pub fn close_clean(&self, broker_epoch: i64) {
        *self.maintenance.lock() = true;
        let written = self.close_unsynced();
        self.close_futures();
        self.leave_busy_folders();
        for directory in self.online() {
            let here = written.iter().filter(|(_, of)| Arc::ptr_eq(of, directory));
            self.sync_closed(directory, &here.map(|(name, _)| name).collect::<Vec<_>>());
            // Each on its own: without the log starts, deleted records would return.
            for write in [
                LogDirectory::write_high_watermarks,
                LogDirectory::write_recovery_points,
                LogDirectory::write_log_starts,
            ] {
                if let Err(error) = directory.attempt(|| write(directory)) {
                    tracing::warn!(dir = %directory.path().display(), %error, "cannot write a checkpoint");
                    directory.not_clean();
                }
            }
            if self.loaded.get().is_some() && directory.is_clean() {
                let _ = directory.attempt(|| directory.write_clean_shutdown(broker_epoch));
            }
        }
    }

    /// In place of [`Self::close_clean`], for directories that are deleted next: ends the use of all
    /// logs, and writes nothing. A start would find them as after a kill.
    pub fn abandon(&self) {
        *self.maintenance.lock() = true;
        for name in self.names_where(|_| true) {
            self.with_log(&name, Log::retire);
        }
        let futures: Vec<_> = self.futures.lock().values().cloned().collect();
        futures.iter().for_each(|future| future.lock().retire());
    }

    /// Closes all logs on several threads. Returns those that must be synced, with their
    /// directories.
    fn close_unsynced(&self) -> Vec<(TopicPartition, Arc<LogDirectory>)> {
        let names = self.names_where(|_| true);
        let unsynced = Mutex::new(Vec::new());
        let threads = self.options.recovery_threads_per_dir * self.directories.len().max(1);
        on_threads(threads, names.len(), &|index| {
            let name = &names[index];
            let Some(directory) = self.directory(name) else { return };
            let mut closed = None;
            self.with_log(name, |log| closed = Some(log.close_unsynced()));
            match closed {
                Some(Ok(false)) => {}
                Some(Ok(true)) => unsynced.lock().push((name.clone(), directory)),
                Some(Err(error)) => not_closed(name, &directory, &error),
                None => directory.not_clean(),
            }
        });
        unsynced.into_inner()
    }

    /// Syncs closed logs: one by one if they are few, because the volume can contain much other
    /// data, or else all at once if the system can.
    fn sync_closed(&self, directory: &LogDirectory, names: &[&TopicPartition]) {
        let at_once = names.len() > SYNCED_ONE_BY_ONE && directory.can_sync_all();
        let synced = directory.attempt(|| match at_once {
            true => directory.sync_all(),
            false => Ok(()),
        });
        if let Err(error) = synced {
            tracing::error!(dir = %directory.path().display(), %error, "cannot close the logs");
            directory.not_clean();
            return;
        }
        if at_once {
            names.iter().for_each(|name| self.with_log(name, Log::closed_durably));
        } else {
            self.sync_each(directory, names);
        }
    }

    fn sync_each(&self, directory: &LogDirectory, names: &[&TopicPartition]) {
        let sync = |name| {
            let mut synced = Ok(());
            self.with_log(name, |log| synced = log.sync_closed().map(|()| log.closed_durably()));
            synced
        };
        let failed = Mutex::new(Vec::new());
        let threads = CONCURRENT_SYNCS.min(self.options.open_files / FILES_PER_SYNC);
        on_threads(threads, names.len(), &|index| {
            if let Err(error) = sync(names[index]) {
                failed.lock().push((names[index], error));
            }
        });
        for (name, error) in failed.into_inner() {
            // The other logs may have used up the descriptors. But a sync that has itself failed, even
            // for lack of memory, may have dropped its pages, and a second one would not tell.
            let lacked_descriptors = matches!(&error, LogError::Storage { source, .. }
                if is_exhaustion(source) && source.kind() != io::ErrorKind::OutOfMemory);
            let synced = if lacked_descriptors { sync(name) } else { Err(error) };
            if let Err(error) = synced {
                not_closed(name, directory, &error);
            }
        }
    }

    pub(super) fn directory(&self, name: &TopicPartition) -> Option<Arc<LogDirectory>> {
        self.hosted.lock().get(name).map(|hosted| hosted.directory.clone())
    }

    /// The names of logs that are `wanted`. Nothing is checked when none can have become so since
    /// the last time; while there are any, all are checked.
    fn changed_names(
        &self,
        job: PeriodicJob,
        wanted: impl Fn(&LogMarks) -> bool,
    ) -> Vec<TopicPartition> {
        let changed = self.online().filter(|directory| directory.pending_jobs().take(job)).count();
        let names = if changed > 0 { self.names_where(wanted) } else { Vec::new() };
        if !names.is_empty() {
            self.online().for_each(|directory| directory.pending_jobs().request(job));
        }
        names
    }

    pub(super) fn names_where(&self, wanted: impl Fn(&LogMarks) -> bool) -> Vec<TopicPartition> {
        let hosted = self.hosted.lock();
        let wanted = hosted
            .iter()
            .filter(|(_, hosted)| hosted.directory.health().is_online() && wanted(&hosted.marks));
        wanted.map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn for_each(
        &self,
        wanted: impl Fn(&LogMarks) -> bool,
        mut act: impl FnMut(&TopicPartition, &mut Log),
    ) {
        for name in self.names_where(wanted) {
            self.with_log(&name, |log| act(&name, log));
        }
    }

    /// Calls `act` with a log, whoever owns it. Does nothing if the owner is gone or unknown.
    pub fn with_log(&self, name: &TopicPartition, mut act: impl FnMut(&mut Log)) {
        between_steps();
        let (holder, loaded) = match self.hosted.lock().get(name).map(|hosted| &hosted.owner) {
            Some(Owner::Holder(holder)) => (holder.upgrade(), None),
            Some(Owner::Store(loaded)) => (None, Some(loaded.clone())),
            Some(Owner::Lent) | None => (None, None),
        };
        if let Some(holder) = holder {
            holder.with_log(&mut act);
        } else if let Some(loaded) = loaded {
            loaded.lock().iter_mut().for_each(act);
        }
        between_steps();
    }
}

/// Calls `act` with each index below `count`, on at most so many threads, including this one.
pub(super) fn on_threads(threads: usize, count: usize, act: &(dyn Fn(usize) + Sync)) {
    let next = AtomicUsize::new(0);
    let work = || {
        let indexes = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        indexes.take_while(|index| *index < count).for_each(act);
    };
    std::thread::scope(|scope| {
        (1..threads.min(count)).for_each(|_| spawn_scoped(scope, work));
        work();
    });
}

fn not_closed(name: &TopicPartition, directory: &LogDirectory, error: &LogError) {
    tracing::error!(partition = %name, %error, "cannot close the log");
    directory.not_clean();
}
