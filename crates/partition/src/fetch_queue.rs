//! Fetches that compete for the same records, as those of one share group do.
//!
//! A change wakes only one fetch: of those that need the fewest bytes, the one that has waited longest.
//! If that leaves records behind, it wakes the next. So a hundred members cost no more than one.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_types::SortedMap;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A fetch that waits in the queues of one or more partitions.
#[derive(Debug, Default)]
pub struct QueuedFetch {
    /// It will read again, so further changes are for other fetches.
    is_woken: AtomicBool,
    wake: Notify,
}

impl QueuedFetch {
    /// Call it before the partitions are read. Returns whether a queue has woken the fetch.
    pub fn reset(&self) -> bool {
        self.is_woken.swap(false, Ordering::SeqCst)
    }

    /// Waits until a queue wakes the fetch.
    pub async fn woken(&self) {
        self.wake.notified().await;
    }

    /// False if it has been woken already.
    fn wake(&self) -> bool {
        let was_asleep = !self.is_woken.swap(true, Ordering::SeqCst);
        if was_asleep {
            self.wake.notify_one();
        }
        was_asleep
    }
}

/// A place in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// A fetch that needs more must not hold up one that has enough.
    min_bytes: usize,
    number: u64,
}

/// The fetches of one group that wait for one partition. Its lock is always the innermost.
#[derive(Debug, Default)]
pub struct FetchQueue {
    line: Mutex<Line>,
    /// The group could not take new records now.
    is_paused: AtomicBool,
    is_closed: AtomicBool,
    closing: Notify,
}

#[derive(Debug, Default)]
struct Line {
    waiting: SortedMap<Ticket, Arc<QueuedFetch>>,
    next_number: u64,
}

impl FetchQueue {
    /// Adds a fetch behind those that wait for at most as many bytes.
    pub fn join(&self, fetch: &Arc<QueuedFetch>, min_bytes: usize) -> Ticket {
        let mut line = self.line.lock();
        let ticket = Ticket { min_bytes: min_bytes.max(1), number: line.next_number };
        line.next_number += 1;
        line.waiting.insert(ticket, Arc::clone(fetch));
        ticket
    }

    /// Removes a fetch.
    pub fn leave(&self, ticket: Ticket) {
        self.line.lock().waiting.remove(&ticket);
    }

    /// True if no fetch waits.
    pub fn is_empty(&self) -> bool {
        self.line.lock().waiting.is_empty()
    }

    /// Wakes the first fetch that is asleep.
    pub fn wake_next(&self) {
        let _ = self.line.lock().waiting.values().any(|fetch| fetch.wake());
    }

    /// Makes all fetches read again.
    pub fn wake_all(&self) {
        for fetch in self.line.lock().waiting.values() {
            fetch.wake();
        }
    }

    /// While it is paused, new records wake nobody.
    pub fn set_paused(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Ordering::SeqCst);
    }

    /// True once the leadership in which it was registered has ended.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Waits until [`Self::is_closed`].
    pub async fn closed(&self) {
        let mut closing = pin!(self.closing.notified());
        closing.as_mut().enable();
        if !self.is_closed() {
            closing.await;
        }
    }

    pub(super) fn grew(&self) {
        if !self.is_paused.load(Ordering::SeqCst) {
            self.wake_next();
        }
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.closing.notify_waiters();
        self.wake_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_wakes_the_next_fetch_of_those_that_need_least() {
        let (queue, fetches) = (FetchQueue::default(), [(); 4].map(|()| Arc::default()));
        let tickets = [0, 1, 2, 3].map(|index| queue.join(&fetches[index], [900, 1, 20, 1][index]));
        let woken = || [0, 1, 2, 3].map(|index| fetches[index].reset());
        queue.grew();
        queue.grew();
        assert_eq!(woken(), [false, true, false, true]);
        queue.leave(tickets[3]);
        queue.leave(tickets[1]);
        queue.grew();
        assert_eq!(woken(), [false, false, true, false]);
        queue.set_paused(true);
        queue.grew();
        assert_eq!(woken(), [false; 4]);
        queue.close();
        assert_eq!(woken(), [true, false, true, false]);
    }
}
