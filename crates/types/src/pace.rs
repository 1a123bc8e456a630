//! The rate limit for copies of replicas, to other log directories, brokers or remote storage. `[P]`

use std::time::Duration;

/// So much unused time can be made up for, since timers fire late and disks stall.
const MAX_CREDIT: Duration = Duration::from_millis(50);
/// After this time without use there is nothing to make up for.
const IDLE: Duration = Duration::from_secs(1);

/// Bytes that were copied faster than the limit allows; negative if slower.
#[derive(Debug, Default)]
pub struct MovePace {
    owed: f64,
    since: Duration,
}

impl MovePace {
    /// Records that so many bytes were copied.
    pub fn copied(&mut self, bytes: usize) {
        self.owed += bytes as f64;
    }

    /// Records bytes that could not be delayed. They raise the debt to at most that of one second,
    /// so that a burst does not stop the copies for long after it.
    pub fn bypassed(&mut self, bytes: usize, per_second: i64) {
        self.owed = (self.owed + bytes as f64).min(per_second as f64).max(self.owed);
    }

    /// How long to pause at a limit of so many bytes per second. A limit of zero counts as one
    /// byte; without a limit there is no pause.
    pub fn pause(&mut self, per_second: Option<i64>, now: Duration) -> Option<Duration> {
        let passed = now.saturating_sub(self.since);
        self.since += passed;
        let Some(per_second) = per_second else {
            self.owed = 0.0;
            return None;
        };
        let per_second = per_second.max(1) as f64;
        let credit = if passed < IDLE { MAX_CREDIT.as_secs_f64() * per_second } else { 0.0 };
        self.owed = (self.owed - passed.as_secs_f64() * per_second).max(-credit);
        if self.owed <= 0.0 {
            return None;
        }
        let pause = Duration::try_from_secs_f64(self.owed / per_second).unwrap_or(Duration::MAX);
        (!pause.is_zero()).then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn the_pace_follows_the_copied_bytes_without_bursts() {
        let mut pace = MovePace::default();
        assert_eq!(pace.pause(Some(100), at(10)), None);
        pace.copied(1000);
        assert_eq!(pace.pause(Some(100), at(10)), Some(at(10)));
        assert_eq!(pace.pause(Some(100), at(14)), Some(at(6)));
        // The rest at another rate.
        assert_eq!(pace.pause(Some(200), at(14)), Some(at(3)));
        assert_eq!(pace.pause(Some(200), at(60)), None);
        pace.copied(100);
        assert_eq!(pace.pause(Some(0), at(60)), Some(at(100)));
        assert_eq!(pace.pause(Some(i64::MAX), at(60)), None);
        assert_eq!(pace.pause(None, at(60)), None);
    }

    #[test]
    fn late_timers_and_syncs_do_not_lower_the_rate() {
        let (mut pace, mut now) = (MovePace::default(), at(10));
        for piece in 1..=2000 {
            while let Some(pause) = pace.pause(Some(200_000_000), now) {
                now += pause + Duration::from_millis(1);
            }
            pace.copied(1_000_000);
            now += Duration::from_millis(if piece % 16 == 0 { 40 } else { 1 });
        }
        assert!((19.9..20.1).contains(&now.as_secs_f64()), "{now:?}");
    }

    #[test]
    fn copying_without_a_limit_causes_no_later_delay() {
        let mut pace = MovePace::default();
        pace.copied(usize::MAX);
        assert_eq!(pace.pause(None, at(0)), None);
        assert_eq!(pace.pause(Some(1), at(0)), None);
    }
}
