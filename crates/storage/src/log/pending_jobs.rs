//! Tells periodic jobs whether the logs of a directory have changed.
//!
//! Each job checks all logs for the few with work, which would be most of what an idle broker with
//! very many logs does. So each log notifies its directory when one of its numbers changes, and a
//! job that has run since the last change is skipped.

use std::sync::atomic::{AtomicU8, Ordering, fence};

/// The periodic jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeriodicJob {
    /// Flush logs that are due.
    Flush = 1,
    /// Remove deleted files.
    Removals = 2,
    /// Write the recovery points.
    RecoveryPoints = 4,
    /// Write the log start offsets.
    LogStarts = 8,
    /// Write the high watermarks.
    HighWatermarks = 16,
    /// Delete the segments of emptied logs.
    Emptied = 32,
}

const ALL: u8 = 63;

/// The jobs that have not run since the last change.
#[derive(Debug)]
pub struct PendingJobs(AtomicU8);

impl Default for PendingJobs {
    fn default() -> Self {
        Self(AtomicU8::new(ALL))
    }
}

impl PendingJobs {
    /// Records a change. Called for every append; writes to shared memory only if a job has run
    /// since the last change.
    pub fn changed(&self) {
        // Makes the change visible to a job that finds its flag set.
        fence(Ordering::SeqCst);
        if self.0.load(Ordering::Relaxed) != ALL {
            self.0.fetch_or(ALL, Ordering::SeqCst);
        }
    }

    /// True if there may have been a change since the last call. Call it before checking the logs.
    pub fn take(&self, job: PeriodicJob) -> bool {
        let is_pending = self.0.fetch_and(!(job as u8), Ordering::SeqCst) & job as u8 != 0;
        fence(Ordering::SeqCst);
        is_pending
    }

    /// Makes the job run again, whether or not there are changes.
    pub fn request(&self, job: PeriodicJob) {
        self.0.fetch_or(job as u8, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_job_runs_once_until_something_changes() {
        let pending_jobs = PendingJobs::default();
        let both = |pending_jobs: &PendingJobs| {
            (pending_jobs.take(PeriodicJob::Flush), pending_jobs.take(PeriodicJob::HighWatermarks))
        };
        assert_eq!((both(&pending_jobs), both(&pending_jobs)), ((true, true), (false, false)));
        pending_jobs.changed();
        assert!(pending_jobs.take(PeriodicJob::Flush));
        pending_jobs.changed();
        assert_eq!((both(&pending_jobs), both(&pending_jobs)), ((true, true), (false, false)));
        pending_jobs.request(PeriodicJob::Flush);
        assert_eq!((both(&pending_jobs), both(&pending_jobs)), ((true, false), (false, false)));
    }
}
