//! Counts and durations of requests.
//!
//! Each thread has its own atomic counters, which no other thread writes to. A request costs two
//! clock readings and a few instructions, independent of the number of threads. Readers add the
//! counters of all threads.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use histogram::{AtomicHistogram, Histogram};
use ottla_protocol::apis::Api;
use ottla_types::SortedMap;
use thread_local::ThreadLocal;

/// The width of a bucket is at most an eighth of its lowest value.
const GROUPING_POWER: u8 = 3;
/// Durations from two to this power on, in microseconds, are counted as equal. This is more than an
/// hour.
const MAX_VALUE_POWER: u8 = 32;

/// Counts of requests by API.
#[derive(Default)]
pub struct RequestMetrics {
    threads: ThreadLocal<PerThread>,
}

/// One more than the largest key of an API.
const KEYS: usize = Api::ALL[Api::ALL.len() - 1] as usize + 1;

/// Who has sent a Fetch. Its handler finds out, and the request is counted for both API and sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fetcher {
    /// A client.
    Consumer,
    /// A replica of partitions.
    Follower,
    /// A replica of the metadata log.
    Quorum,
}

const FETCHERS: [Fetcher; 3] = [Fetcher::Consumer, Fetcher::Follower, Fetcher::Quorum];

/// What has counters of its own.
pub trait RequestKind: Copy + Ord {
    /// Where they are.
    fn slot(self) -> usize;
}

impl RequestKind for Api {
    fn slot(self) -> usize {
        self as usize
    }
}

impl RequestKind for Fetcher {
    fn slot(self) -> usize {
        KEYS + self as usize
    }
}

/// The counters of one thread, allocated with the first request of their kind.
struct PerThread {
    slots: [OnceLock<Box<Counts>>; KEYS + FETCHERS.len()],
}

struct Counts {
    started: AtomicU64,
    /// Microseconds from the arrival of a request to its response.
    times: AtomicHistogram,
}

/// The requests of one kind since the start.
#[derive(Clone, Debug)]
pub struct RequestTimes {
    /// Number of requests that have arrived.
    pub started: u64,
    /// Durations of the finished ones in microseconds.
    pub times: Histogram,
}

impl RequestTimes {
    /// Adds other requests.
    pub fn merge(&mut self, other: &Self) {
        self.started += other.started;
        // All histograms have the same buckets.
        let _ = self.times.checked_add_assign(&other.times);
    }

    /// Number of requests that have ended.
    pub fn finished(&self) -> u64 {
        self.times.as_slice().iter().sum()
    }

    /// Number of requests that have not.
    pub fn in_progress(&self) -> u64 {
        self.started.saturating_sub(self.finished())
    }
}

impl fmt::Debug for RequestMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestMetrics").finish_non_exhaustive()
    }
}

impl Default for PerThread {
    fn default() -> Self {
        Self { slots: [const { OnceLock::new() }; KEYS + FETCHERS.len()] }
    }
}

impl RequestMetrics {
    /// Counts a request that has arrived.
    pub fn started(&self, kind: impl RequestKind) {
        if let Some(counts) = self.counts(kind.slot()) {
            counts.started.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts a request that was answered or dropped after this time.
    pub fn finished(&self, kind: impl RequestKind, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        if let Some(counts) = self.counts(kind.slot()) {
            // It returns an error only for values beyond the last bucket.
            let _ = counts.times.increment(micros.min((1 << MAX_VALUE_POWER) - 1));
        }
    }

    fn counts(&self, slot: usize) -> Option<&Counts> {
        let slot = self.threads.get_or_default().slots.get(slot)?;
        if slot.get().is_none() {
            let times = AtomicHistogram::new(GROUPING_POWER, MAX_VALUE_POWER).ok()?;
            let _ = slot.set(Box::new(Counts { started: AtomicU64::new(0), times }));
        }
        slot.get().map(|counts| &**counts)
    }

    /// The sums of all threads by API, without APIs that were never called.
    pub fn all(&self) -> SortedMap<Api, RequestTimes> {
        self.sums(Api::ALL)
    }

    /// The fetches of all threads by sender, without senders that have sent none.
    pub fn fetches(&self) -> SortedMap<Fetcher, RequestTimes> {
        self.sums(&FETCHERS)
    }

    fn sums<K: RequestKind>(&self, kinds: &[K]) -> SortedMap<K, RequestTimes> {
        let mut all = SortedMap::<_, RequestTimes>::new();
        for thread in &self.threads {
            for kind in kinds {
                let counts = thread.slots.get(kind.slot()).and_then(OnceLock::get);
                let Some(counts) = counts else { continue };
                let started = counts.started.load(Ordering::Relaxed);
                let requests = RequestTimes { started, times: counts.times.load() };
                all.entry(*kind).and_modify(|sum| sum.merge(&requests)).or_insert(requests);
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn counts_of_all_threads_are_added() {
        let metrics = Arc::new(RequestMetrics::default());
        let threads = [10, 1_000_000_000_000].map(|micros| {
            let metrics = Arc::clone(&metrics);
            let count = move || {
                metrics.started(Api::Fetch);
                metrics.finished(Api::Fetch, Duration::from_micros(micros));
            };
            ottla_system::sys::thread::spawn(
                "count",
                ottla_system::sys::thread::Priority::Normal,
                count,
            )
            .unwrap()
        });
        for thread in threads {
            thread.join().unwrap();
        }
        metrics.started(Api::Produce);
        let all = metrics.all();
        assert_eq!(all.keys().copied().collect::<Vec<_>>(), [Api::Produce, Api::Fetch]);
        assert_eq!((all[&Api::Produce].started, all[&Api::Fetch].started), (1, 2));
        let counted: u64 = all[&Api::Fetch].times.as_slice().iter().sum();
        assert_eq!(counted, 2, "one that takes days is counted, too");
    }
}
