//! The metrics that Kafka reports as averages of the last 30 to 60 seconds.
//!
//! Their sources only keep totals. These are sampled by a timer, so that the averages do not depend
//! on how often, or by how many, a node is scraped.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_metadata::raft::LogActivity;
use ottla_system::sys::clock::sleep;
use parking_lot::Mutex;

use super::Started;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Averages begin at the oldest sample, so they cover 30 to 40 seconds.
const MAX_SAMPLES: usize = 4;

/// Recent averages. One without anything to average is NaN, as in Kafka.
#[derive(Clone, Copy, Debug)]
pub struct Rates {
    /// The part of their time in which the request threads had nothing to do, from 0 to 1.
    pub idle: f64,
    /// Metadata records per second that this node has appended as leader.
    pub appended: f64,
    /// Metadata records per second that it has fetched.
    pub fetched: f64,
    /// Milliseconds from append to commit, for each record.
    pub commit_latency: f64,
}

/// The totals at one time.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    at: Duration,
    /// The average of the request threads.
    busy: Duration,
    log: LogActivity,
}

impl Sample {
    fn of(broker: &Started) -> Self {
        // Tokio measures this in any case, each time that a thread wakes up and goes to sleep.
        let threads = broker.request_threads.iter();
        let busy: Duration = threads.map(|it| it.metrics().worker_total_busy_duration(0)).sum();
        Self {
            at: broker.parts.clock.monotonic(),
            busy: busy / broker.request_threads.len().max(1) as u32,
            log: broker.quorum().map_or_default(|quorum| quorum.activity),
        }
    }

    fn since(&self, first: &Self) -> Rates {
        let seconds = self.at.saturating_sub(first.at).as_secs_f64();
        let busy = self.busy.saturating_sub(first.busy).as_secs_f64();
        let (log, before) = (&self.log, &first.log);
        let commit_time = log.commit_time.saturating_sub(before.commit_time).as_secs_f64();
        Rates {
            // Work counts when it ends, though it may have begun before the first sample.
            idle: (1.0 - busy / seconds).clamp(0.0, 1.0),
            appended: log.appended.saturating_sub(before.appended) as f64 / seconds,
            fetched: log.fetched.saturating_sub(before.fetched) as f64 / seconds,
            commit_latency: commit_time * 1000.0
                / log.commits.saturating_sub(before.commits) as f64,
        }
    }
}

/// The latest samples, oldest first.
#[derive(Debug, Default)]
pub struct Samples(Mutex<VecDeque<Sample>>);

impl Samples {
    /// Takes one sample.
    pub fn take(&self, broker: &Started) {
        self.push(Sample::of(broker));
    }

    /// Takes samples until it is dropped.
    pub async fn keep_taking(&self, broker: &Started) {
        loop {
            sleep(SAMPLE_INTERVAL).await;
            self.take(broker);
        }
    }

    /// The averages up to now.
    pub fn rates(&self, broker: &Started) -> Rates {
        self.until(&Sample::of(broker))
    }

    fn push(&self, sample: Sample) {
        let mut samples = self.0.lock();
        if samples.len() == MAX_SAMPLES {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    fn until(&self, last: &Sample) -> Rates {
        last.since(self.0.lock().front().unwrap_or(last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn averages_forget_what_is_older_than_the_samples() {
        let (samples, seconds) = (Samples::default(), Duration::from_secs);
        samples.push(Sample::default());
        let log = LogActivity { appended: 40, fetched: 10, commits: 8, commit_time: seconds(2) };
        let at = |time| Sample { at: seconds(time), busy: seconds(5), log };
        samples.push(at(10));
        let Rates { idle, appended, fetched, commit_latency } = samples.until(&at(20));
        assert_eq!([idle, appended, fetched, commit_latency], [0.75, 2.0, 0.5, 250.0]);
        for time in [20, 30, 40] {
            samples.push(at(time));
        }
        let Rates { idle, appended, fetched, commit_latency } = samples.until(&at(41));
        assert_eq!([idle, appended, fetched], [1.0, 0.0, 0.0]);
        assert!(commit_latency.is_nan());
    }
}
