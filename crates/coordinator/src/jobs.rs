//! The threads on which the jobs of all groups run.

use std::sync::Arc;

use ottla_groups::{Job, JobResult};
use ottla_system::sys::tasks;
use tokio::sync::Semaphore;

/// Limits the jobs that run at the same time. Regular expressions have threads of their own,
/// because any client can send one that takes long, and no assignment must wait for that.
#[derive(Debug)]
pub struct JobThreads {
    assignments: Arc<Semaphore>,
    expressions: Arc<Semaphore>,
}

impl JobThreads {
    /// So many threads for each of the two kinds of job.
    pub fn new(threads: usize) -> Self {
        let limit = || Arc::new(Semaphore::new(threads));
        Self { assignments: limit(), expressions: limit() }
    }

    /// Runs a job when a thread is free. `None` if it panics.
    pub async fn run(&self, job: Job) -> Option<JobResult> {
        let threads = if job.is_matching() { &self.expressions } else { &self.assignments };
        let permit = threads.clone().acquire_owned().await;
        let result = tasks::blocking(move || {
            // A job goes on when its shard ends, and keeps its thread.
            let _permit = permit;
            job.run()
        });
        result.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use ottla_system::sys::clock::within;

    use super::*;

    #[tokio::test]
    async fn an_assignment_does_not_wait_for_a_regular_expression() {
        let threads = JobThreads::new(1);
        let (finish, finished) = mpsc::channel();
        let matching = threads.run(Job::matching(move || finished.recv().is_ok()));
        let assigning = async {
            let assigned = within(Duration::from_secs(60), threads.run(Job::new(|| 7))).await;
            finish.send(()).unwrap();
            assigned
        };
        let (matched, assigned) = tokio::join!(biased; matching, assigning);
        assert_eq!(assigned.unwrap().unwrap().get(), Some(&7));
        assert_eq!(matched.unwrap().get(), Some(&true));
    }
}
