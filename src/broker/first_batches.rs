//! Remembers refused first batches of producers; `handlers/produce/first_batches.rs` explains why.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::sys::hash::HashMap;

/// Batches that were in flight with a refused one arrive within this time.
const IN_FLIGHT: Duration = Duration::from_secs(10);

/// Maximum number of refusals that are remembered.
const MOST: usize = 100_000;

/// The first batches that this broker has refused recently, and that their producers will repeat.
#[derive(Debug, Default)]
pub struct RefusedFirstBatches {
    /// False while there are none, so that appends need no lock.
    has_any: AtomicBool,
    refusals: Mutex<Refusals>,
}

#[derive(Debug, Default)]
struct Refusals {
    /// When each one expires, by a hash of producer and partition.
    expiry: HashMap<u64, Duration>,
    next_sweep: Duration,
}

impl RefusedFirstBatches {
    /// False if no refusal is remembered. It takes no lock.
    #[inline]
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Notes a refusal. `key` is a hash of producer and partition.
    pub fn remember(&self, key: u64, now: Duration) {
        let mut refusals = self.refusals.lock();
        if refusals.expiry.len() < MOST {
            refusals.expiry.insert(key, now + IN_FLIGHT);
            self.has_any.store(true, Ordering::Relaxed);
        }
    }

    /// True while batches can arrive that were in flight with the refused one.
    pub fn is_refused(&self, key: u64, now: Duration) -> bool {
        let mut refusals = self.refusals.lock();
        if now >= refusals.next_sweep {
            refusals.next_sweep = now + IN_FLIGHT;
            refusals.expiry.retain(|_, expiry| now < *expiry);
            self.has_any.store(!refusals.expiry.is_empty(), Ordering::Relaxed);
        }
        refusals.expiry.get(&key).is_some_and(|expiry| now < *expiry)
    }
}
