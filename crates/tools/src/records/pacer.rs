//! `ottla produce --rate`: says when each record is due. `[P]`

use std::time::Duration;

/// Records that are late by up to this time catch up, because timers are not exact. After a longer pause
/// of the input, the stream goes on without a burst.
const MAX_CATCH_UP: Duration = Duration::from_millis(20);

/// Spaces records evenly.
#[derive(Clone, Copy, Debug)]
pub struct Pacer {
    interval: Duration,
    /// When the next record is due, on the monotonic clock.
    next: Option<Duration>,
}

impl Pacer {
    /// Reads a number of records per second.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let rate = text.parse().ok().filter(|rate| (1e-6..=1e9).contains(rate));
        let rate: f64 = rate.ok_or("expected records per second, such as 50 or 0.5")?;
        Ok(Self { interval: Duration::from_secs_f64(1.0 / rate), next: None })
    }

    /// Returns the time at which the record that is ready at `now` may be sent.
    pub fn next_turn(&mut self, now: Duration) -> Duration {
        let turn = self.next.map_or(now, |next| next.max(now.saturating_sub(MAX_CATCH_UP)));
        self.next = Some(turn + self.interval);
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_rate_and_a_pause_causes_no_burst() {
        let mut pacer = Pacer::parse("10").unwrap();
        let turns = [1000, 1000, 1105, 1310, 9000, 9000]
            .map(|now| pacer.next_turn(Duration::from_millis(now)).as_millis());
        assert_eq!(turns, [1000, 1100, 1200, 1300, 8980, 9080]);
        for text in ["0", "-1", "NaN", "inf", "1e-300", "fast", ""] {
            assert!(Pacer::parse(text).is_err(), "{text}");
        }
    }
}
