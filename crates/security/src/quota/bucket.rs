//! A token bucket that can go into debt. `[P]`

use std::time::Duration;

/// The longest time that a response can state.
const MAX_DELAY: Duration = Duration::from_millis(i32::MAX as u64);

/// Tokens accrue at a fixed rate. Whoever takes more than there are waits until the debt is repaid.
#[derive(Clone, Debug)]
pub struct TokenBucket {
    /// Tokens per second.
    rate: f64,
    capacity: f64,
    tokens: f64,
    updated: Duration,
}

impl TokenBucket {
    /// A full bucket that holds the tokens of `burst`. `rate` is per second, and must be positive.
    pub fn new(rate: f64, burst: Duration, now: Duration) -> Self {
        let capacity = rate * burst.as_secs_f64();
        Self { rate, capacity, tokens: capacity, updated: now }
    }

    /// Tokens per second.
    pub fn rate(&self) -> f64 {
        self.rate
    }

    /// The tokens at this time; negative in debt.
    pub fn tokens(&self, now: Duration) -> f64 {
        let accrued = self.rate * now.saturating_sub(self.updated).as_secs_f64();
        (self.tokens + accrued).min(self.capacity)
    }

    /// True if a new bucket would be the same.
    pub fn is_full(&self, now: Duration) -> bool {
        self.tokens(now) >= self.capacity
    }

    /// Takes tokens, even if there are too few. A negative amount returns them.
    pub fn take(&mut self, amount: f64, now: Duration) {
        self.tokens = (self.tokens(now) - amount).min(self.capacity);
        // Threads read the clock before they get the lock.
        self.updated = self.updated.max(now);
    }

    /// Forgives the debt that would take longer than this to repay.
    pub fn limit_debt(&mut self, max: Duration) {
        self.tokens = self.tokens.max(-self.rate * max.as_secs_f64());
    }

    /// The time until there is no debt, rounded up to milliseconds.
    pub fn delay(&self, now: Duration) -> Duration {
        let millis = -self.tokens(now) / self.rate * 1000.0;
        // The cast saturates, and turns negative numbers into 0.
        Duration::from_millis(millis.ceil() as u64).min(MAX_DELAY)
    }
}
