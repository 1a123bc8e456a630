//! The time by which tombstones, markers and producers of a log expire.
//!
//! A leader uses its wall clock. A follower's clock can be wrong without anybody noticing, and the
//! follower can lead later. So it believes its clock only as far as something else supports it:
//!
//! | what is timed | counts from | a follower's time is at most |
//! |---|---|---|
//! | producers, compaction lags | timestamps of records | that of its newest records, plus what has passed |
//! | tombstones, markers | their first compaction | that, or if later, its clock without the jumps since it follows |
//!
//! Records alone cannot time a delete horizon. During a backfill it would lie in the past, and end with
//! the first current record, or as soon as the follower leads.

use std::time::Duration;

use ottla_system::sys::page_cache::OnMiss;
use ottla_types::{Offset, Timestamp};

use super::Log;

/// What a follower has seen of time and of its log.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastSeen {
    /// The monotonic time at which it began to follow.
    began: Duration,
    /// The wall clock at that time.
    began_wall: Timestamp,
    /// The end of its log.
    end: Offset,
    /// The monotonic time since which the end is known to be there.
    since: Duration,
}

impl Log {
    /// Tells the log before each periodic job whether its replica follows.
    pub fn set_following(&mut self, follows: bool) {
        let end = self.log_end;
        let now = self.clock.monotonic();
        self.following = follows.then(|| match self.following {
            Some(seen) if seen.end == end => seen,
            Some(seen) => LastSeen { end, since: now, ..seen },
            None => LastSeen { began: now, began_wall: self.clock.wall(), end, since: now },
        });
    }

    /// The clock that sets delete horizons, and ends them.
    pub(super) fn horizon_time(&self) -> Timestamp {
        let now = self.clock.wall();
        let Some(seen) = self.following else { return now };
        let steady = Timestamp(seen.began_wall.0.saturating_add(self.millis_since(seen.began)));
        now.min(steady).max(self.expiry_time())
    }

    /// The latest delete horizon that is over.
    pub(super) fn expired_horizon(&self) -> Timestamp {
        match self.following {
            // Its clock may have been ahead from the beginning, and would end the horizons that another
            // clock has set. After one retention time, those are over by any clock.
            Some(seen) if self.millis_since(seen.began) < self.config.delete_retention_ms => {
                self.expiry_time()
            }
            _ => self.horizon_time(),
        }
    }

    /// The wall clock; for a follower, at most the time of its newest records plus what has passed
    /// since they arrived.
    pub(super) fn expiry_time(&self) -> Timestamp {
        let now = self.clock.wall();
        let Some(seen) = self.following else { return now };
        let closed = self.closed.values().rev().map(|segment| &**segment);
        let newest = [&self.active].into_iter().chain(closed).find(|segment| segment.size() > 0);
        let largest = match newest {
            Some(newest) => {
                Some(newest.largest(OnMiss::Wait).map_or(Timestamp::NONE, |it| it.timestamp))
            }
            // All its records can be remote.
            None => self.producers().to_snapshot().iter().map(|it| it.timestamp).max(),
        };
        let Some(largest) = largest else { return now };
        now.min(Timestamp(largest.0.saturating_add(self.millis_since(seen.since))))
    }

    fn millis_since(&self, monotonic: Duration) -> i64 {
        let passed = self.clock.monotonic().saturating_sub(monotonic);
        i64::try_from(passed.as_millis()).unwrap_or(i64::MAX)
    }
}
