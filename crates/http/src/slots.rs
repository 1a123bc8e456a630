//! A limit on connections that slow clients cannot use up: when all slots are taken, a newcomer
//! displaces the oldest holder, once that has had its grace period. Half of them can be held for longer.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_system::sys::clock::{Clock, within};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// A fixed number of slots.
pub struct Slots {
    free: Arc<Semaphore>,
    /// For those that are held for longer.
    long: Arc<Semaphore>,
    max_long: usize,
    grace: Duration,
    clock: Arc<dyn Clock>,
    /// The end of each holder's grace period, and what closes it; oldest first.
    holders: Mutex<VecDeque<(Duration, Arc<Notify>)>>,
    /// Newcomers take turns, so that each displaces at most one holder.
    queue: tokio::sync::Mutex<()>,
}

/// Frees its slot when dropped.
pub struct Slot {
    slots: Arc<Slots>,
    close: Arc<Notify>,
    _permit: Option<OwnedSemaphorePermit>,
    long: Option<(Duration, OwnedSemaphorePermit)>,
}

impl Slots {
    pub fn new(limit: usize, grace: Duration, clock: Arc<dyn Clock>) -> Arc<Self> {
        let (holders, queue) = Default::default();
        let max_long = limit / 2;
        let long = Arc::new(Semaphore::new(max_long));
        Arc::new(Self {
            free: Arc::new(Semaphore::new(limit)),
            long,
            max_long,
            grace,
            clock,
            holders,
            queue,
        })
    }

    /// Waits for a slot. The caller must drop it when `close` is notified.
    pub async fn acquire(self: &Arc<Self>, close: &Arc<Notify>) -> Slot {
        let _turn = self.queue.lock().await;
        let free = || Arc::clone(&self.free).acquire_owned();
        let grace_ends = self.holders.lock().front().map_or(Duration::ZERO, |(ends, _)| *ends);
        let permit = match within(grace_ends.saturating_sub(self.clock.monotonic()), free()).await {
            Some(permit) => permit,
            None => {
                // The oldest of before may be held for longer now.
                if let Some((_, close)) = self.holders.lock().front() {
                    close.notify_one();
                }
                free().await
            }
        };
        self.holders.lock().push_back((self.clock.monotonic() + self.grace, Arc::clone(close)));
        Slot { slots: Arc::clone(self), close: Arc::clone(close), _permit: permit.ok(), long: None }
    }
}

impl Slot {
    /// Gives the connection so much more time, in which no newcomer displaces it. The error is the
    /// number of slots that are held so already.
    pub fn hold_for(&mut self, time: Duration) -> Result<(), usize> {
        let permit = Arc::clone(&self.slots.long).try_acquire_owned();
        self.long = Some((time, permit.map_err(|_| self.slots.max_long)?));
        self.leave_holders();
        Ok(())
    }

    pub fn extra_time(&self) -> Duration {
        self.long.as_ref().map_or(Duration::ZERO, |(time, _)| *time)
    }

    fn leave_holders(&self) {
        self.slots.holders.lock().retain(|(_, close)| !Arc::ptr_eq(close, &self.close));
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.leave_holders();
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::clock::{TimerClock, sleep};
    use ottla_types::Timestamp;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_newcomer_displaces_the_oldest_holder_after_its_grace_period() {
        let clock = TimerClock::starting_at(Timestamp(0));
        let slots = Slots::new(2, Duration::from_secs(5), clock.clone());
        let hold = async || {
            let close = Arc::new(Notify::new());
            let slot = slots.acquire(&close).await;
            tokio::spawn(async move {
                close.notified().await;
                drop(slot);
            })
            .abort_handle()
        };
        let (first, second) = (hold().await, hold().await);
        assert_eq!(clock.monotonic().as_secs(), 0);
        let third = hold().await;
        assert_eq!(clock.monotonic().as_secs(), 5);
        sleep(Duration::from_secs(60)).await;
        assert_eq!([first, second, third].map(|task| task.is_finished()), [true, false, false]);
    }
}
