//! Retention, compaction and removal before their time. They block, and can run on any thread.

use ottla_types::{Timestamp, TopicPartition};

use super::LogStore;
use crate::log::compaction::cleaner::{CleanerLimits, Pace};
use crate::log::compaction::plan::Candidate;
use crate::log::{Log, LogError};

/// A compaction for which somebody waits is not throttled.
struct FullSpeed;

impl Pace for FullSpeed {
    fn moved(&mut self, _bytes: u64) -> bool {
        true
    }
}

impl LogStore {
    /// Ends the active segment of a log, and deletes segments as retention allows.
    pub fn retain_now(&self, name: &TopicPartition) -> Result<(), String> {
        let is_closed = self.maintenance.lock();
        self.roll(name, *is_closed)?;
        self.run_retention_of(name).map_err(|error| error.to_string())
    }

    /// Ends the active segment of a log, and compacts it however little is dirty. What
    /// `min.compaction.lag.ms`, an open transaction or the high watermark holds back stays.
    pub fn compact_now(&self, name: &TopicPartition, limits: &CleanerLimits) -> Result<(), String> {
        let is_closed = self.maintenance.lock();
        self.roll(name, *is_closed)?;
        if self.future_of(name).is_some() {
            return Err("it is being moved to another log directory".to_owned());
        }
        // Even without dirty records, because tombstones may have expired.
        let Some(mut candidate) = self.candidate(name)? else { return Ok(()) };
        let end = candidate.first_uncleanable;
        loop {
            let is_done = self.clean_log(name.clone(), candidate, limits, &mut FullSpeed);
            match self.candidate(name)? {
                // The keys did not fit into the map.
                Some(rest) if is_done && rest.first_dirty < end => {
                    if rest.first_dirty <= candidate.first_dirty {
                        break;
                    }
                    candidate = rest;
                }
                _ if is_done => return Ok(()),
                _ => break,
            }
        }
        Err("the broker's log output has the reason".to_owned())
    }

    /// Deletes all committed records of a log, also of a compacted one. Retention removes their files.
    pub fn empty_now(&self, name: &TopicPartition) -> Result<(), String> {
        self.try_with_log(name, |log| log.delete_records_before(log.marks().high_watermark()))
    }

    /// Writes the log starts, so that deleted records do not return after a crash.
    pub fn write_log_starts_now(&self) -> Result<(), String> {
        let is_closed = self.maintenance.lock();
        let mut directories = self.online().filter(|_| !*is_closed);
        let written = directories.try_for_each(|it| it.attempt(|| it.write_log_starts()));
        written.map_err(|error| error.to_string())
    }

    /// Removes the directories of deleted logs without waiting for `file.delete.delay.ms`.
    pub fn remove_deleted_now(&self) {
        let is_closed = self.maintenance.lock();
        if !*is_closed {
            self.remove_deleted_logs(Timestamp(i64::MAX));
        }
    }

    fn roll(&self, name: &TopicPartition, is_closed: bool) -> Result<(), String> {
        if is_closed {
            return Err("the broker is stopping".to_owned());
        }
        self.try_with_log(name, |log| {
            log.check_online()?;
            if log.segments().last().is_some_and(|active| active.size() > 0) {
                log.roll_at_end().map_err(|error| log.explain(error))?;
            }
            Ok(())
        })
    }

    fn candidate(&self, name: &TopicPartition) -> Result<Option<Candidate>, String> {
        self.try_with_log(name, |log| log.cleaning_candidate())
    }

    fn try_with_log<T>(
        &self,
        name: &TopicPartition,
        act: impl Fn(&mut Log) -> Result<T, LogError>,
    ) -> Result<T, String> {
        let mut outcome = Err("it was deleted".to_owned());
        self.with_log(name, |log| outcome = act(log).map_err(|error| error.to_string()));
        outcome
    }
}
