//! Fetches that compete for the same records, as those of one share group do.
//!
//! A change wakes only the fetch that has waited longest. If that leaves records behind, it wakes the
//! next. So a hundred members cost no more than one.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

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
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    lane: usize,
    number: u64,
}

/// The fetches of one group that wait for one partition. Its lock is always the innermost.
#[derive(Debug, Default)]
pub struct FetchQueue {
    lanes: Mutex<Lanes>,
    /// The group could not take new records now.
    is_paused: AtomicBool,
    is_closed: AtomicBool,
    closing: Notify,
}

#[derive(Debug, Default)]
struct Lanes {
    /// Fetches that take any record, and those that wait for more bytes and must not hold them up.
    waiting: [BTreeMap<u64, Arc<QueuedFetch>>; 2],
    next_number: u64,
}

impl FetchQueue {
    /// Adds a fetch at the end. It `accumulates` if one batch may not be enough for it.
    pub fn join(&self, fetch: &Arc<QueuedFetch>, accumulates: bool) -> Ticket {
        let mut lanes = self.lanes.lock();
        let ticket = Ticket { lane: usize::from(accumulates), number: lanes.next_number };
        lanes.next_number += 1;
        lanes.waiting[ticket.lane].insert(ticket.number, Arc::clone(fetch));
        ticket
    }

    /// Removes a fetch.
    pub fn leave(&self, ticket: Ticket) {
        self.lanes.lock().waiting[ticket.lane].remove(&ticket.number);
    }

    /// True if no fetch waits.
    pub fn is_empty(&self) -> bool {
        self.lanes.lock().waiting.iter().all(BTreeMap::is_empty)
    }

    /// Wakes the first fetch of each lane that is asleep.
    pub fn wake_next(&self) {
        for lane in &self.lanes.lock().waiting {
            let _ = lane.values().any(|fetch| fetch.wake());
        }
    }

    /// Makes all fetches read again.
    pub fn wake_all(&self) {
        for fetch in self.lanes.lock().waiting.iter().flat_map(BTreeMap::values) {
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
    fn each_change_wakes_the_next_fetch_of_each_lane() {
        let (queue, fetches) = (FetchQueue::default(), [(); 4].map(|()| Arc::default()));
        let tickets = [0, 1, 2, 3].map(|index| queue.join(&fetches[index], index == 0));
        let woken = || [0, 1, 2, 3].map(|index| fetches[index].reset());
        queue.grew();
        queue.grew();
        assert_eq!(woken(), [true, true, true, false]);
        queue.leave(tickets[0]);
        queue.leave(tickets[1]);
        queue.grew();
        assert_eq!(woken(), [false, false, true, false]);
        queue.set_paused(true);
        queue.grew();
        assert_eq!(woken(), [false; 4]);
        queue.close();
        assert_eq!(woken(), [false, false, true, true]);
    }
}
