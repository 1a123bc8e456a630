//! Requests that wait for an offset to advance. Where Kafka has delayed operations in a purgatory,
//! these are futures.
//!
//! There are two kinds. Producers and DeleteRecords wait until one offset is reached
//! ([`OffsetWaiters`]). A fetch waits until enough bytes are readable in all of its partitions
//! together ([`FetchWaiter`]): a partition that changes adds its slot to the fetch's list and its
//! bytes to a counter, and the task is woken only when the counter reaches what the fetch needs. So
//! an idle fetch of a thousand partitions costs nothing, and a busy one reads only the partitions
//! that have changed.
//!
//! All functions are called with a partition's lock held. The waiter's own lock is always the inner
//! one.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_types::Offset;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::fetch_queue::FetchQueue;

/// Up to which offset a reader can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Followers: everything in the log.
    LogEnd,
    /// READ_UNCOMMITTED: up to the high watermark.
    HighWatermark,
    /// READ_COMMITTED: up to the last stable offset.
    LastStable,
}

/// A fetch that watches many partitions, each identified by a slot number that the fetch chooses.
#[derive(Debug, Default)]
pub struct FetchWaiter {
    moved: Mutex<Moved>,
    wake: Notify,
}

#[derive(Debug, Default)]
struct Moved {
    dirty: Vec<u32>,
    is_dirty: Vec<bool>,
    bytes: u64,
    needed: Option<u64>,
    interrupted: bool,
}

impl FetchWaiter {
    /// Records that offsets in `slot` have changed, and that `bytes` more are readable.
    pub fn touch(&self, slot: u32, bytes: u64) {
        let mut moved = self.moved.lock();
        moved.mark(slot);
        moved.bytes = moved.bytes.saturating_add(bytes);
        if moved.is_enough() {
            moved.needed = None;
            drop(moved);
            self.wake.notify_one();
        }
    }

    /// Records that `slot` cannot be read as before, because the leader changed or the topic was
    /// deleted. The fetch is answered at once.
    pub fn interrupt(&self, slot: u32) {
        let mut moved = self.moved.lock();
        moved.mark(slot);
        moved.interrupted = true;
        let waiting = moved.needed.take().is_some();
        drop(moved);
        if waiting {
            self.wake.notify_one();
        }
    }

    /// Returns the slots that changed since the last call, and resets the byte counter. Call it
    /// before these partitions are read.
    pub fn take_dirty(&self) -> Vec<u32> {
        let mut moved = self.moved.lock();
        moved.bytes = 0;
        moved.interrupted = false;
        let dirty = std::mem::take(&mut moved.dirty);
        for &slot in &dirty {
            moved.is_dirty[slot as usize] = false;
        }
        dirty
    }

    /// Waits until `needed` bytes were counted since [`Self::take_dirty`], or an interruption. The
    /// future can be dropped: a notification that nobody awaits ends the next wait.
    pub async fn enough(&self, needed: u64) {
        loop {
            {
                let mut moved = self.moved.lock();
                moved.needed = Some(needed);
                if moved.is_enough() {
                    moved.needed = None;
                    return;
                }
            }
            self.wake.notified().await;
        }
    }
}

impl Moved {
    fn mark(&mut self, slot: u32) {
        let index = slot as usize;
        if self.is_dirty.len() <= index {
            self.is_dirty.resize(index + 1, false);
        }
        if !std::mem::replace(&mut self.is_dirty[index], true) {
            self.dirty.push(slot);
        }
    }

    fn is_enough(&self) -> bool {
        self.needed.is_some_and(|needed| self.interrupted || self.bytes >= needed)
    }
}

/// The fetches that watch one partition.
#[derive(Debug, Default)]
pub struct Watchers {
    watching: Vec<Watcher>,
    /// One for each share group.
    queues: Vec<Arc<FetchQueue>>,
}

#[derive(Debug)]
struct Watcher {
    waiter: Arc<FetchWaiter>,
    slot: u32,
    isolation: Isolation,
}

/// The number of bytes that became readable, for each isolation; `None` if no offset changed that
/// such a reader is told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    /// For followers.
    pub log_end: Option<u64>,
    /// For READ_UNCOMMITTED.
    pub high_watermark: Option<u64>,
    /// For READ_COMMITTED.
    pub last_stable: Option<u64>,
}

impl Watchers {
    /// Registers `waiter` for changes of this partition, under the number `slot`.
    pub fn add(&mut self, waiter: Arc<FetchWaiter>, slot: u32, isolation: Isolation) {
        self.watching.push(Watcher { waiter, slot, isolation });
    }

    /// Removes the registration.
    pub fn remove(&mut self, waiter: &Arc<FetchWaiter>, slot: u32) {
        let found = self
            .watching
            .iter()
            .position(|watcher| watcher.slot == slot && Arc::ptr_eq(&watcher.waiter, waiter));
        if let Some(index) = found {
            self.watching.swap_remove(index);
        }
    }

    /// Registers a queue for new committed records.
    pub fn add_queue(&mut self, queue: Arc<FetchQueue>) {
        self.queues.push(queue);
    }

    /// Removes the registration of a queue.
    pub fn remove_queue(&mut self, queue: &Arc<FetchQueue>) {
        self.queues.retain(|other| !Arc::ptr_eq(other, queue));
    }

    /// Ends all queues, because another broker may lead or have led.
    pub fn close_queues(&mut self) {
        self.queues.drain(..).for_each(|queue| queue.close());
    }

    /// Notifies all fetches of what has changed for them.
    pub fn grew(&self, growth: Growth) {
        if growth.last_stable.is_some() {
            self.queues.iter().for_each(|queue| queue.grew());
        }
        for watcher in &self.watching {
            let bytes = match watcher.isolation {
                Isolation::LogEnd => growth.log_end,
                Isolation::HighWatermark => growth.high_watermark,
                Isolation::LastStable => growth.last_stable,
            };
            if let Some(bytes) = bytes {
                watcher.waiter.touch(watcher.slot, bytes);
            }
        }
    }

    /// Makes all fetches read again.
    pub fn interrupt(&self) {
        for watcher in &self.watching {
            watcher.waiter.interrupt(watcher.slot);
        }
    }

    /// True when there are no registrations.
    pub fn is_empty(&self) -> bool {
        self.watching.is_empty() && self.queues.is_empty()
    }
}

/// Requests that wait until an offset is reached, ordered by it.
#[derive(Debug, Default)]
pub struct OffsetWaiters {
    waiting: VecDeque<(Offset, oneshot::Sender<()>)>,
}

impl OffsetWaiters {
    /// Waits for `offset`. The receiver fails if it can no longer be reached.
    pub fn add(&mut self, offset: Offset) -> oneshot::Receiver<()> {
        if self.waiting.len() == self.waiting.capacity() {
            // Removes requests that have timed out, next after at least as many additions as remain.
            self.waiting.retain(|(_, sender)| !sender.is_closed());
            self.waiting.reserve(self.waiting.len());
        }
        let (sender, receiver) = oneshot::channel();
        // Appends come in order, so this is usually the end.
        let at = self.waiting.partition_point(|(other, _)| *other <= offset);
        self.waiting.insert(at, (offset, sender));
        receiver
    }

    /// Notifies all that wait for `reached` or less.
    pub fn reached(&mut self, reached: Offset) {
        while self.waiting.front().is_some_and(|(offset, _)| *offset <= reached) {
            if let Some((_, sender)) = self.waiting.pop_front() {
                // The receiver is gone if the request has timed out.
                let _ = sender.send(());
            }
        }
    }

    /// Fails all waits.
    pub fn fail(&mut self) {
        self.waiting.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn is_ready(future: std::pin::Pin<&mut impl Future<Output = ()>>) -> bool {
        matches!(future.poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(()))
    }

    #[test]
    fn a_fetch_wakes_when_its_partitions_together_have_min_bytes() {
        let waiter = Arc::new(FetchWaiter::default());
        let mut enough = pin!(waiter.enough(100));
        assert!(!is_ready(enough.as_mut()));
        waiter.touch(3, 60);
        waiter.touch(3, 30);
        assert!(!is_ready(enough.as_mut()));
        waiter.touch(900, 10);
        assert!(is_ready(enough.as_mut()));
        assert_eq!(waiter.take_dirty(), [3, 900]);
        assert!(waiter.take_dirty().is_empty());
    }

    #[test]
    fn bytes_that_came_before_the_wait_count() {
        let waiter = FetchWaiter::default();
        waiter.touch(0, 5);
        assert!(is_ready(pin!(waiter.enough(5))));
        assert_eq!(waiter.take_dirty(), [0]);
        assert!(!is_ready(pin!(waiter.enough(1))), "counted from zero again");
    }

    #[test]
    fn a_change_without_bytes_marks_but_does_not_wake() {
        let waiter = FetchWaiter::default();
        let mut enough = pin!(waiter.enough(1));
        assert!(!is_ready(enough.as_mut()));
        waiter.touch(7, 0);
        assert!(!is_ready(enough.as_mut()));
        waiter.interrupt(8);
        assert!(is_ready(enough.as_mut()));
        assert_eq!(waiter.take_dirty(), [7, 8]);
    }

    #[test]
    fn a_late_wake_up_of_a_cancelled_wait_is_ignored() {
        let waiter = FetchWaiter::default();
        {
            let mut abandoned = pin!(waiter.enough(1));
            assert!(!is_ready(abandoned.as_mut()));
            waiter.touch(1, 1);
        }
        waiter.take_dirty();
        assert!(!is_ready(pin!(waiter.enough(1))));
    }

    #[test]
    fn waiters_wake_only_for_records_of_their_isolation_level() {
        let (follower, consumer) = (Arc::<FetchWaiter>::default(), Arc::<FetchWaiter>::default());
        let mut watchers = Watchers::default();
        watchers.add(follower.clone(), 0, Isolation::LogEnd);
        watchers.add(consumer.clone(), 1, Isolation::HighWatermark);
        watchers.grew(Growth { log_end: Some(9), ..Growth::default() });
        assert_eq!(follower.take_dirty(), [0]);
        assert!(consumer.take_dirty().is_empty());
        watchers.remove(&follower, 0);
        watchers.grew(Growth { log_end: Some(9), high_watermark: Some(9), last_stable: None });
        assert!(follower.take_dirty().is_empty());
        assert_eq!(consumer.take_dirty(), [1]);
    }

    #[test]
    fn offsets_wake_in_order_and_fail_together() {
        let mut waiters = OffsetWaiters::default();
        let mut late = waiters.add(Offset(20));
        let mut early = waiters.add(Offset(10));
        waiters.reached(Offset(9));
        assert_eq!(early.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        waiters.reached(Offset(10));
        assert_eq!(early.try_recv(), Ok(()));
        assert_eq!(late.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        waiters.fail();
        assert_eq!(late.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }

    #[test]
    fn requests_that_have_timed_out_do_not_pile_up() {
        let mut waiters = OffsetWaiters::default();
        let mut patient = waiters.add(Offset(10));
        for _ in 0..1000 {
            drop(waiters.add(Offset(10)));
        }
        assert!(waiters.waiting.len() < 10, "{}", waiters.waiting.len());
        waiters.reached(Offset(10));
        assert_eq!(patient.try_recv(), Ok(()));
    }
}
