//! The recorder's budget, the sizes of its entries, and which of them go. `[P]`

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicIsize, AtomicU32};
use std::time::Duration;

use ottla_types::TopicPartition;

/// What an allocation costs besides its contents, with the counts of an `Arc`.
pub const OVERHEAD: usize = 32;

/// What a running test or a consumer will come back to is not idle for so long after its last event.
/// That is twice the default `max.poll.interval.ms`.
pub const IN_USE: Duration = Duration::from_secs(600);

/// Is told when an entry was last used, and its size. Returns whether it stays.
pub type Keep<'a> = &'a mut dyn FnMut(Duration, usize) -> bool;

/// The bytes that a value has on the heap. A name that is shared counts each time.
pub trait Weigh {
    fn weigh(&self) -> usize;
}

impl Weigh for () {
    fn weigh(&self) -> usize {
        0
    }
}

impl Weigh for Arc<str> {
    #[inline]
    fn weigh(&self) -> usize {
        OVERHEAD + self.len()
    }
}

impl Weigh for String {
    fn weigh(&self) -> usize {
        OVERHEAD + self.capacity()
    }
}

impl Weigh for TopicPartition {
    fn weigh(&self) -> usize {
        self.topic.weigh()
    }
}

impl<A: Weigh, B: Weigh> Weigh for (A, B) {
    fn weigh(&self) -> usize {
        self.0.weigh() + self.1.weigh()
    }
}

/// What is added must be charged. What is removed need not be, since each sweep counts anew.
#[derive(Debug)]
pub struct Budget {
    limit: isize,
    /// Signed, because a sweep and another thread can both subtract the same entry.
    used: AtomicIsize,
    sweeps: AtomicU32,
}

impl Budget {
    pub fn new(limit: usize) -> Self {
        Self { limit: limit.cast_signed(), used: 0.into(), sweeps: 0.into() }
    }

    /// For something whose size has changed.
    #[inline]
    pub fn charge(&self, before: usize, after: usize) {
        if before != after {
            self.used.fetch_add(after.wrapping_sub(before).cast_signed(), Relaxed);
        }
    }

    /// The rest is for what others add during the sweep.
    #[inline]
    pub fn needs_sweep(&self) -> bool {
        self.used.load(Relaxed) > self.limit - (self.limit >> 4)
    }

    pub fn is_used_up(&self) -> bool {
        self.used.load(Relaxed) > self.limit
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed).max(0).unsigned_abs()
    }

    pub fn after_sweep(&self) -> usize {
        self.limit.unsigned_abs() / 4 * 3
    }

    /// Ends a sweep that has begun at `charged`. What was charged meanwhile still counts.
    pub fn settle(&self, charged: usize, kept: usize) {
        self.charge(charged, kept);
        self.sweeps.fetch_add(1, Relaxed);
    }

    /// Changes when something may have been forgotten.
    #[inline]
    pub fn sweeps(&self) -> u32 {
        self.sweeps.load(Relaxed)
    }
}

/// Decides which entries stay.
#[derive(Debug)]
pub struct Eviction {
    /// Entries that were last used before this time go.
    cutoff: Duration,
    /// The room for those of just that time. One request can add very many.
    room: usize,
}

impl Eviction {
    /// Each entry has the time of its last use, and its size.
    pub fn plan(mut entries: Vec<(Duration, usize)>, mut room: usize) -> Self {
        entries.sort_unstable();
        for same_time in entries.chunk_by(|a, b| a.0 == b.0).rev() {
            match room.checked_sub(same_time.iter().map(|it| it.1).sum()) {
                Some(rest) => room = rest,
                None => return Self { cutoff: same_time[0].0, room },
            }
        }
        Self { cutoff: Duration::ZERO, room: usize::MAX }
    }

    pub fn keeps(&mut self, used: Duration, bytes: usize) -> bool {
        if used == self.cutoff && bytes <= self.room {
            self.room -= bytes;
            return true;
        }
        used > self.cutoff
    }
}
