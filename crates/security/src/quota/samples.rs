//! Recent use and throttle times. `[P]`

use std::collections::VecDeque;
use std::time::Duration;

/// `quota.window.*` or `controller.quota.window.*`.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// Number of samples.
    pub samples: u32,
    /// Length of each.
    pub sample: Duration,
}

impl Window {
    /// The length of all samples.
    pub fn total(self) -> Duration {
        self.sample.saturating_mul(self.samples)
    }

    /// The shortest time over which Kafka averages: all samples but the current one.
    pub fn complete(self) -> Duration {
        self.total().saturating_sub(self.sample).max(self.sample)
    }
}

impl Default for Window {
    fn default() -> Self {
        Self { samples: 11, sample: Duration::from_secs(1) }
    }
}

#[derive(Debug, Default)]
pub struct Sample {
    start: Duration,
    pub amount: f64,
    pub throttled: Duration,
    pub throttles: u32,
}

/// The samples of one window, oldest first.
#[derive(Debug, Default)]
pub struct Samples(VecDeque<Sample>);

impl Samples {
    /// Changes the sample that `now` belongs to.
    pub fn update(&mut self, window: Window, now: Duration, change: impl FnOnce(&mut Sample)) {
        let age = |sample: &Sample| now.saturating_sub(sample.start);
        if self.0.back().is_none_or(|last| age(last) >= window.sample) {
            self.0.retain(|sample| age(sample) < window.total());
            self.0.push_back(Sample { start: now, ..Sample::default() });
        }
        if let Some(sample) = self.0.back_mut() {
            change(sample);
        }
    }

    /// The start of the latest sample.
    pub fn last_used(&self) -> Duration {
        self.0.back().map_or(Duration::ZERO, |sample| sample.start)
    }

    /// The amount per second. As in Kafka, all samples but the current one count as complete.
    pub fn rate(&self, window: Window, now: Duration) -> f64 {
        let oldest = self.recent(window, now).next().map_or(now, |sample| sample.start);
        self.amount(window, now) / now.saturating_sub(oldest).max(window.complete()).as_secs_f64()
    }

    /// The amount of the whole window.
    pub fn amount(&self, window: Window, now: Duration) -> f64 {
        self.recent(window, now).fold(0.0, |sum, sample| sum + sample.amount)
    }

    /// The average of the throttle times that were not zero.
    pub fn throttle_time(&self, window: Window, now: Duration) -> Duration {
        let throttled: Duration = self.recent(window, now).map(|sample| sample.throttled).sum();
        let throttles = self.recent(window, now).map(|sample| sample.throttles);
        throttled.checked_div(throttles.fold(0, u32::saturating_add)).unwrap_or_default()
    }

    fn recent(&self, window: Window, now: Duration) -> impl Iterator<Item = &Sample> {
        self.0.iter().filter(move |sample| now.saturating_sub(sample.start) < window.total())
    }
}
