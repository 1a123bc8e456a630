//! Remembers refused first batches of producers; `handlers/produce/first_batches.rs` explains why.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_system::sys::hash::HashMap;
use parking_lot::Mutex;

/// Batches that were in flight with a refused one arrive within this time.
const IN_FLIGHT: Duration = Duration::from_secs(10);

/// Minimum time between two searches for refusals that have expired.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of refusals that are remembered.
const MOST: usize = 100_000;

/// The first batches that this broker has refused recently, and that their producers will repeat.
#[derive(Debug, Default)]
pub struct RefusedFirstBatches {
    /// The millisecond after which all have expired, so that appends need no lock.
    last_expiry_ms: AtomicU64,
    refusals: Mutex<Refusals>,
}

#[derive(Debug, Default)]
struct Refusals {
    /// When each one expires, by a hash of producer and partition.
    expiry: HashMap<u64, Duration>,
    next_sweep: Duration,
}

impl RefusedFirstBatches {
    /// False if all refusals have expired. It takes no lock.
    #[inline]
    pub fn has_any(&self, now: Duration) -> bool {
        now < Duration::from_millis(self.last_expiry_ms.load(Ordering::Relaxed))
    }

    /// Notes a refusal. `key` is a hash of producer and partition.
    pub fn remember(&self, key: u64, now: Duration) {
        let mut refusals = self.refusals.lock();
        if now >= refusals.next_sweep {
            refusals.next_sweep = now + SWEEP_INTERVAL;
            refusals.expiry.retain(|_, expiry| now < *expiry);
        }
        if refusals.expiry.len() < MOST {
            let expiry = now + IN_FLIGHT;
            refusals.expiry.insert(key, expiry);
            let millis = u64::try_from(expiry.as_millis() + 1).unwrap_or(u64::MAX);
            self.last_expiry_ms.fetch_max(millis, Ordering::Relaxed);
        }
    }

    /// True while batches can arrive that were in flight with the refused one. It takes a lock that
    /// all partitions share.
    pub fn is_refused(&self, key: u64, now: Duration) -> bool {
        self.refusals.lock().expiry.get(&key).is_some_and(|expiry| now < *expiry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_expire_and_make_room_for_new_ones() {
        let (refused, start) = (RefusedFirstBatches::default(), Duration::from_micros(1500));
        assert!(!refused.has_any(Duration::ZERO));
        let beyond_limit = MOST as u64;
        (0..=beyond_limit).for_each(|key| refused.remember(key, start));
        let last_moment = start + IN_FLIGHT - Duration::from_nanos(1);
        assert!(refused.has_any(last_moment) && refused.is_refused(0, last_moment));
        assert!(!refused.is_refused(beyond_limit, start));
        let later = start + IN_FLIGHT + Duration::from_millis(1);
        assert!(!refused.has_any(later) && !refused.is_refused(0, later));
        refused.remember(beyond_limit, later);
        assert!(refused.has_any(later) && refused.is_refused(beyond_limit, later));
    }
}
