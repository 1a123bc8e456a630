//! Clocks and timers.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ottla_types::Timestamp;
#[cfg(any(test, feature = "testing"))]
use parking_lot::Mutex;

/// A clock, shared by everything that needs timestamps or timeouts.
pub trait Clock: Send + Sync + Debug + 'static {
    /// The wall clock, for timestamps of records and files.
    fn wall(&self) -> Timestamp;

    /// Monotonic time since an arbitrary start, for deadlines.
    fn monotonic(&self) -> Duration;
}

/// The clock of the operating system.
#[derive(Debug)]
pub struct SystemClock {
    start: std::time::Instant,
}

impl SystemClock {
    /// The clock of the operating system. Its monotonic time starts now.
    #[expect(clippy::disallowed_methods, reason = "this is the door to the machine's clock")]
    pub fn shared() -> Arc<dyn Clock> {
        Arc::new(Self { start: std::time::Instant::now() })
    }
}

/// The operating system's wall clock, for log lines, which have no [`Clock`].
#[expect(clippy::disallowed_methods, reason = "this is the door to the machine's clock")]
pub fn wall_now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

impl Clock for SystemClock {
    fn wall(&self) -> Timestamp {
        wall_now()
    }

    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }
}

/// A clock for tests, which only [`Self::advance`] moves.
#[cfg(any(test, feature = "testing"))]
#[derive(Debug)]
pub struct ManualClock {
    now: Mutex<(Timestamp, Duration)>,
}

#[cfg(any(test, feature = "testing"))]
impl ManualClock {
    /// A clock that begins at `wall`, with a monotonic time of zero.
    pub fn starting_at(wall: Timestamp) -> Arc<Self> {
        Arc::new(Self { now: Mutex::new((wall, Duration::ZERO)) })
    }

    /// Advances both times.
    pub fn advance(&self, by: Duration) {
        let mut now = self.now.lock();
        let millis = i64::try_from(by.as_millis()).unwrap_or(i64::MAX);
        *now = (Timestamp(now.0.0.saturating_add(millis)), now.1 + by);
    }

    /// Sets the wall clock forward, as an administrator does.
    pub fn jump(&self, by: Duration) {
        let mut now = self.now.lock();
        now.0.0 = now.0.0.saturating_add(i64::try_from(by.as_millis()).unwrap_or(i64::MAX));
    }
}

#[cfg(any(test, feature = "testing"))]
impl Clock for ManualClock {
    fn wall(&self) -> Timestamp {
        self.now.lock().0
    }

    fn monotonic(&self) -> Duration {
        self.now.lock().1
    }
}

/// The clock of a simulation: it shows the time of the runtime's timer, which is paused and
/// jumps from one deadline to the next.
#[cfg(any(test, feature = "testing"))]
#[derive(Debug)]
pub struct TimerClock {
    start: tokio::time::Instant,
    /// What the wall clock showed at the start, with all that it was set forward.
    wall: Mutex<Timestamp>,
    /// What threads without a timer are told.
    last: Mutex<Duration>,
}

#[cfg(any(test, feature = "testing"))]
impl TimerClock {
    /// A clock that shows `wall` and monotonic zero.
    #[expect(clippy::disallowed_methods, reason = "this is the door to the runtime's timer")]
    pub fn starting_at(wall: Timestamp) -> Arc<Self> {
        let (wall, last) = (Mutex::new(wall), Mutex::default());
        Arc::new(Self { start: tokio::time::Instant::now(), wall, last })
    }

    /// Sets the wall clock.
    pub fn jump(&self, by: Duration) {
        self.shift(by.as_millis() as i64);
    }

    /// Sets the wall clock forward or back.
    pub fn shift(&self, millis: i64) {
        self.wall.lock().0 += millis;
    }
}

#[cfg(any(test, feature = "testing"))]
impl Clock for TimerClock {
    fn wall(&self) -> Timestamp {
        let now = self.monotonic().as_millis() as i64;
        Timestamp(self.wall.lock().0 + now)
    }

    fn monotonic(&self) -> Duration {
        let mut last = self.last.lock();
        if tokio::runtime::Handle::try_current().is_ok() {
            *last = self.start.elapsed();
        }
        *last
    }
}

/// A timeout of one task that is extended often and seldom reached. An extension only notes the time;
/// the runtime's timer is set again when it has fired too early.
#[derive(Debug, Default)]
pub struct IdleTimer {
    deadline: Option<tokio::time::Instant>,
    timer: Option<Pin<Box<tokio::time::Sleep>>>,
}

#[expect(clippy::disallowed_methods, reason = "this is the door to the runtime's timer")]
impl IdleTimer {
    /// Lets it end after `duration` from now, which must not be earlier than before.
    pub fn extend(&mut self, duration: Duration) {
        self.deadline = tokio::time::Instant::now().checked_add(duration);
    }

    /// Ready once it has ended.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(deadline) = self.deadline else { return Poll::Pending };
        match &self.timer {
            Some(timer) if !timer.is_elapsed() => Poll::Pending,
            Some(timer) if timer.deadline() >= deadline => Poll::Ready(()),
            _ => {
                let timer = self.timer.insert(Box::pin(tokio::time::sleep_until(deadline)));
                // It is polled only this once, so it must not put that off for a lack of budget.
                Pin::new(&mut tokio::task::unconstrained(timer)).poll(cx)
            }
        }
    }
}

/// Waits for `duration`.
#[expect(clippy::disallowed_methods, reason = "this is the door to the runtime's timer")]
pub async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Waits for `future`, for at most `duration`; `None` after that.
#[expect(clippy::disallowed_methods, reason = "this is the door to the runtime's timer")]
pub async fn within<F: Future>(duration: Duration, future: F) -> Option<F::Output> {
    tokio::time::timeout(duration, future).await.ok()
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_timer_ends_after_its_last_extension() {
        let (clock, mut timer) = (TimerClock::starting_at(Timestamp(0)), IdleTimer::default());
        let seconds = Duration::from_secs;
        for _ in 0..5 {
            timer.extend(seconds(10));
            assert_eq!(within(seconds(7), poll_fn(|cx| timer.poll(cx))).await, None);
        }
        poll_fn(|cx| timer.poll(cx)).await;
        assert_eq!(clock.monotonic(), seconds(38));
        timer.extend(Duration::MAX);
        assert_eq!(within(seconds(1000), poll_fn(|cx| timer.poll(cx))).await, None);
    }
}
