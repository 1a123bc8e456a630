//! Loads a file in order and ahead of its readers, once one of them has missed the page cache. `runs.rs`
//! decides what is loaded.

mod runs;

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};

pub use self::runs::Advice;
use self::runs::{Runs, Traffic};
use super::memory;

/// The part of the page cache that readers of old records can count on, all together.
const CACHE_BYTES: usize = 256 << 20;

static LOADED_BYTES: AtomicU64 = AtomicU64::new(0);

/// Loads bytes at a position into the page cache, and returns their number.
pub type Load<'a> = &'a dyn Fn(u64, usize) -> usize;

/// The state of one open file.
#[derive(Debug, Default)]
pub struct ReadAhead {
    /// Never held during a load, since network threads take it.
    runs: Mutex<Runs>,
    /// One thread loads at a time, because the kernel follows one reader for each descriptor.
    turn: Mutex<()>,
}

impl ReadAhead {
    /// For a read that ends at `end`, and must not wait for the disk.
    pub fn advise(&self, end: u64) -> Advice {
        self.runs.lock().advise(end, traffic())
    }

    /// Continues the run that leads to `end`, if there is one. Waits for the disk.
    pub fn catch_up(&self, end: u64, load: Load<'_>) {
        loop {
            let turn = self.turn.lock();
            let Some(step) = self.runs.lock().next_step(end) else { return };
            self.load_range(step, load);
            // A reader may be waiting for just these bytes.
            MutexGuard::unlock_fair(turn);
        }
    }

    /// Loads what a reader has missed, and returns the number of bytes. Waits for the disk.
    pub fn load_missed(&self, position: u64, len: usize, load: Load<'_>) -> usize {
        self.catch_up(position, load);
        let _turn = self.turn.lock();
        self.load_range(position..position + len as u64, load)
    }

    fn load_range(&self, bytes: Range<u64>, load: Load<'_>) -> usize {
        let count = load(bytes.start, (bytes.end - bytes.start) as usize);
        LOADED_BYTES.fetch_add(count as u64, Ordering::Relaxed);
        match bytes.start + count as u64 {
            end if end < bytes.end => self.runs.lock().stopped_at(end),
            _ => self.runs.lock().loaded(bytes, traffic()),
        }
        count
    }
}

fn traffic() -> Traffic {
    let cache = memory::budget(CACHE_BYTES) as u64;
    Traffic { total: LOADED_BYTES.load(Ordering::Relaxed), cache }
}
