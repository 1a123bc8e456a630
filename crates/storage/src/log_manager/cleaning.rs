//! Selects the next log to compact, and reports the result.

use std::io;
use std::time::Duration;

use ottla_system::sys::removal::Order;
use ottla_system::sys::windows_disk::is_held;
use ottla_types::{SortedSet, TopicPartition};

use super::LogStore;
use crate::log::LogMarks;
use crate::log::compaction::cleaner::{CleanerLimits, CleaningError, CleaningReport, Pace, clean};
use crate::log::compaction::job::CleaningJob;
use crate::log::compaction::plan::Candidate;
use crate::log::damage::Trust;
use crate::log::damage::check::check_segment;
use crate::log::segment::Segment;

/// The logs whose compaction has just failed. The cleaner skips them, because a log that keeps failing
/// also stays the dirtiest one, and no other log would be compacted.
#[derive(Debug, Default)]
pub struct FailedLogs {
    names: SortedSet<TopicPartition>,
    /// The monotonic time at which the first of these logs failed.
    since: Duration,
}

impl FailedLogs {
    /// Records that the compaction of a log has failed.
    pub fn add(&mut self, name: TopicPartition, now: Duration) {
        if self.names.is_empty() {
            self.since = now;
        }
        self.names.insert(name);
    }

    /// Gives the logs another attempt if `backoff` has passed. Call it only after another log was
    /// compacted, so that logs which fail slowly cannot use up all the cleaner's time.
    pub fn retry_after(&mut self, backoff: Duration, now: Duration) {
        if now.saturating_sub(self.since) >= backoff {
            self.names.clear();
        }
    }
}

impl LogStore {
    /// Compacts the log with the largest dirty part; false if none is dirty enough.
    #[cfg(test)]
    pub fn clean_dirtiest(&self, limits: &CleanerLimits, pace: &mut dyn Pace) -> bool {
        self.dirtiest(&FailedLogs::default())
            .is_some_and(|(name, _)| self.clean(name, limits, pace))
    }

    /// Compacts a log, however little is dirty; false if that was not possible now. This can take
    /// long. The log's lock is held only to select segments and to swap them.
    pub fn clean(&self, name: TopicPartition, limits: &CleanerLimits, pace: &mut dyn Pace) -> bool {
        let _alone = self.maintenance.lock();
        let mut candidate = None;
        self.with_log(&name, |log| {
            if log.marks().can_be_cleaned() && self.future_of(&name).is_none() {
                candidate = log.cleaning_candidate().ok().flatten();
                if candidate.is_none() {
                    // Retention or a truncation has removed them.
                    log.marks().set_held_back(0);
                }
            }
        });
        candidate.is_some_and(|candidate| self.clean_log(name, candidate, limits, pace))
    }

    /// The logs whose last compaction has kept tombstones or markers for other replicas.
    pub fn holding_back(&self) -> Vec<TopicPartition> {
        self.names_where(|marks| marks.held_back() > 0)
    }

    /// Compacts one log, while `maintenance` is held; false if that was not possible now.
    pub(super) fn clean_log(
        &self,
        name: TopicPartition,
        candidate: Candidate,
        limits: &CleanerLimits,
        pace: &mut dyn Pace,
    ) -> bool {
        // Compaction believes the indexes of aborted transactions, and hides a missing segment.
        self.check_segments(&name, |it| it.trust() == Trust::Unchecked || !it.aborted().is_empty());
        // A record must be durable before it replaces another one, and so must the sequence numbers
        // of producers whose batches are removed.
        self.flush_up_to(&name, candidate.first_uncleanable);
        let mut job = None;
        self.with_log(&name, |log| {
            let is_durable = log.is_durable(candidate.first_uncleanable);
            let is_ready = is_durable
                && log.may_clean(&candidate)
                && log.expect_gaps_before(candidate.first_uncleanable).is_ok();
            job = is_ready.then(|| log.begin_cleaning(candidate));
        });
        let Some(job) = job else { return false };
        // After a crash, gaps beyond the recovery point mean that records were lost.
        let written = self.directory(&name).map(|of| of.attempt(|| of.write_recovery_points()));
        let Some(Ok(())) = written else { return false };
        tracing::info!("Cleaner 0: Beginning cleaning of log {name}");
        let mut swap = |compacted: Vec<Segment>, originals: &[Segment]| {
            let mut swapped = None;
            let mut compacted = Some(compacted);
            self.with_log(&name, |log| {
                if self.future_of(&name).is_some() {
                    // The log is being copied, and the copy must stay equal to it.
                    return;
                }
                let compacted = compacted.take().unwrap_or_default();
                swapped = Some(log.replace_segments(&job, compacted, originals));
            });
            // The log was deleted or is being moved.
            for mut segment in compacted.into_iter().flatten() {
                let _ = segment.remove(Order::Derived);
            }
            swapped.unwrap_or(Ok(false))
        };
        let done = clean(&job, limits, &*self.options.clock, pace, &mut swap);
        match done {
            Ok(report) => self.cleaned(&name, &job, &report),
            Err(error) => return self.not_cleaned(&name, &job, error),
        }
        true
    }

    /// Checks the segments of a log for which `is_due` holds.
    fn check_segments(&self, name: &TopicPartition, is_due: fn(&Segment) -> bool) {
        let mut bases = Vec::new();
        self.with_log(name, |log| bases.extend(log.segments().map(Segment::base)));
        let check = |base| check_segment(&|act| self.with_log(name, act), base, is_due);
        if let Err(error) = bases.into_iter().try_for_each(check)
            && !error.is_out_of_use()
        {
            tracing::error!(partition = %name, %error, "cannot check the log");
        }
    }

    /// Returns the log with the largest dirty part, apart from the `failed` ones, or `None` if no log
    /// is dirty enough.
    pub fn dirtiest(&self, failed: &FailedLogs) -> Option<(TopicPartition, Candidate)> {
        let mut dirtiest: Option<(TopicPartition, Candidate)> = None;
        self.for_each(LogMarks::may_need_cleaning, |name, log| {
            if failed.names.contains(name) || self.future_of(name).is_some() {
                return;
            }
            let candidate = match log.cleaning_candidate() {
                Ok(candidate) => candidate,
                Err(error) if error.is_out_of_use() => None,
                Err(error) => {
                    tracing::error!(partition = %name, %error, "cannot determine what to compact");
                    None
                }
            };
            let ratio = log.config().min_cleanable_dirty_ratio;
            let Some(candidate) = candidate.filter(|candidate| candidate.is_due(ratio)) else {
                return;
            };
            if dirtiest.as_ref().is_none_or(|(_, best)| candidate.ratio() > best.ratio()) {
                dirtiest = Some((name.clone(), candidate));
            }
        });
        dirtiest
    }

    fn cleaned(&self, name: &TopicPartition, job: &CleaningJob, report: &CleaningReport) {
        let mut is_there = false;
        self.with_log(name, |log| {
            is_there = job.is_of(log);
            if is_there {
                log.marks().set_cleaned_to(report.end);
                log.marks().set_held_back(report.records.held_back);
            }
        });
        if is_there && let Some(directory) = self.directory(name) {
            // An error takes the directory offline, which is reported.
            let _ = directory.attempt(|| directory.write_cleaned());
        }
        let from = job.candidate().first_dirty;
        tracing::info!(
            "Log cleaner thread 0 cleaned log {name} (dirty section = [{from}, {}]): {} bytes and {} records of {} and {}, in {} ms ({} ms for the offset map of {} bytes, {:.1}% of it used)",
            report.end,
            report.written_bytes,
            report.records.kept,
            report.read_bytes,
            report.records.read,
            report.took.as_millis(),
            report.mapping.as_millis(),
            report.mapped_bytes,
            report.utilization * 100.0
        );
        if let count @ 1.. = report.records.held_back {
            tracing::info!("Kept {count} tombstones and markers of {name} that a replica may lack");
        }
        if report.records.keyless > 0 {
            tracing::warn!(
                "Found {} records without key while compacting {name}",
                report.records.keyless
            );
        }
    }

    /// True if other logs can be compacted.
    fn not_cleaned(&self, name: &TopicPartition, job: &CleaningJob, error: CleaningError) -> bool {
        let mut is_there = false;
        self.with_log(name, |log| {
            is_there = job.is_of(log);
            match &error {
                // Files of a log that was deleted or truncated can be missing or shorter.
                _ if !is_there => {}
                CleaningError::Storage(source) if is_held(source) => {}
                CleaningError::Storage(source) if source.kind() != io::ErrorKind::NotFound => {
                    let source = source
                        .raw_os_error()
                        .map_or_else(|| source.kind().into(), io::Error::from_raw_os_error);
                    log.explain(source);
                }
                CleaningError::Damaged(_) => log.marks().set_uncleanable(true),
                _ => {}
            }
        });
        match error {
            CleaningError::Damaged(reason) if is_there => {
                tracing::error!(
                    "Compaction of log {name} failed and is disabled until its repair or the next start: {reason}"
                );
                self.check_segments(name, |_| true);
                true
            }
            error => {
                tracing::info!("Compaction of log {name} was cancelled: {error}");
                false
            }
        }
    }
}
