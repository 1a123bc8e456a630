//! Runs periodic jobs on a thread of low priority.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_system::sys::clock::{Clock, sleep};
use ottla_system::sys::tasks::DiskTask;
use ottla_system::sys::thread::Priority;
use tokio::sync::{Notify, oneshot};

/// A periodic job.
pub struct Job {
    /// Time before the first run, and between the end of a run and the next.
    pub every: Duration,
    /// The work.
    pub work: Box<dyn FnMut() + Send>,
    /// Makes it due at once. Only one job can have this.
    pub wanted: Option<Arc<Notify>>,
}

impl Job {
    /// A job that runs `work` at intervals of `every`.
    pub fn new(every: Duration, work: impl FnMut() + Send + 'static) -> Self {
        Self { every, work: Box::new(work), wanted: None }
    }
}

/// A task on a thread of low priority.
#[derive(Debug)]
pub struct Background {
    stop: oneshot::Sender<()>,
    task: DiskTask,
}

impl Background {
    /// Starts a thread that runs `jobs`, one after another.
    pub fn start(jobs: Vec<Job>, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let working = work_off(jobs, clock, stopped);
        let task = DiskTask::start("background", Priority::Background, working)?;
        Ok(Self { stop, task })
    }

    /// Starts a thread for work that is cancelled at its next `await`.
    pub fn run(name: &str, work: impl Future<Output = ()> + Send + 'static) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let task = DiskTask::start(name, Priority::Background, async move {
            tokio::select! {
                biased;
                _ = stopped => {}
                () = work => {}
            }
        })?;
        Ok(Self { stop, task })
    }

    /// Stops the thread after the current job.
    pub fn stop(self) {
        drop(self.stop);
        let _ = self.task.join();
    }
}

async fn work_off(jobs: Vec<Job>, clock: Arc<dyn Clock>, mut stopped: oneshot::Receiver<()>) {
    let began = clock.monotonic();
    let wanted = jobs.iter().find_map(|job| job.wanted.clone()).unwrap_or_default();
    let mut due: Vec<(Duration, Job)> =
        jobs.into_iter().map(|job| (began.saturating_add(job.every), job)).collect();
    while let Some((at, job)) = due.iter_mut().min_by_key(|(at, _)| *at) {
        let pause = at.saturating_sub(clock.monotonic());
        tokio::select! {
            biased;
            _ = &mut stopped => return,
            () = wanted.notified() => {
                // Jobs that were due earlier still come first.
                let now = clock.monotonic();
                let woken = due.iter_mut().filter(|(_, job)| job.wanted.is_some());
                woken.for_each(|(at, _)| *at = now.min(*at));
            }
            () = sleep(pause) => {
                (job.work)();
                *at = clock.monotonic().saturating_add(job.every);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use ottla_system::sys::clock::SystemClock;

    use super::*;

    #[test]
    fn jobs_run_at_their_intervals_until_they_are_stopped() {
        let (sender, done) = mpsc::channel();
        let job = |name, millis| {
            let sender = sender.clone();
            let work = move || {
                let _ = sender.send(name);
            };
            Job::new(Duration::from_millis(millis), work)
        };
        let jobs = vec![job("often", 1), job("seldom", 1_000_000)];
        let background = Background::start(jobs, SystemClock::shared()).unwrap();
        drop(sender);
        for _ in 0..3 {
            assert_eq!(done.recv(), Ok("often"));
        }
        background.stop();
        assert!(done.iter().all(|name| name == "often"));
    }
}
