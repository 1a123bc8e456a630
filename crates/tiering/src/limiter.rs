//! Limits how many calls of the store run at a time, and their bytes per second. Both limits are dynamic
//! settings.

use std::time::Duration;

use ottla_system::sys::clock::{Clock, within};
use ottla_types::pace::MovePace;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A waiting call looks at changed limits after this time.
const RECHECK: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub calls: i32,
    pub bytes_per_second: i64,
}

#[derive(Debug, Default)]
pub struct Limiter {
    /// Calls are admitted in order.
    queue: tokio::sync::Mutex<()>,
    running: Mutex<i32>,
    pace: Mutex<MovePace>,
    ended: Notify,
}

/// The right to one call, until it is dropped.
#[derive(Debug)]
pub struct Permit<'l>(&'l Limiter);

impl Limiter {
    pub async fn admit(
        &self,
        clock: &dyn Clock,
        limits: &(dyn Fn() -> Limits + Sync),
    ) -> Permit<'_> {
        let _first = self.queue.lock().await;
        loop {
            let Limits { calls, bytes_per_second } = limits();
            let rate = (bytes_per_second < i64::MAX).then_some(bytes_per_second);
            let pause = self.pace.lock().pause(rate, clock.monotonic());
            if pause.is_none() && *self.running.lock() < calls {
                *self.running.lock() += 1;
                return Permit(self);
            }
            within(pause.unwrap_or(RECHECK).min(RECHECK), self.ended.notified()).await;
        }
    }
}

impl Permit<'_> {
    /// Delays later calls for these bytes.
    pub fn charge(&self, bytes: u64) {
        self.0.pace.lock().copied(usize::try_from(bytes).unwrap_or(usize::MAX));
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *self.0.running.lock() -= 1;
        self.0.ended.notify_one();
    }
}
