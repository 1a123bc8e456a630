//! The time by which tombstones, markers and producers of a log expire.
//!
//! A follower's clock can be wrong without anybody noticing, and the follower can lead later. So its
//! time does not run ahead of the timestamps that it gets from its leader.

use std::time::Duration;

use super::Log;
use crate::sys::page_cache::OnMiss;
use crate::types::{Offset, Timestamp};

/// The end of a follower's log, and the monotonic time since which it is known to be there.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastSeen {
    end: Offset,
    since: Duration,
}

impl Log {
    /// Tells the log before each periodic job whether its replica follows.
    pub fn set_following(&mut self, follows: bool) {
        let (end, since) = (self.log_end, self.clock.monotonic());
        let unchanged = self.following.filter(|seen| seen.end == end);
        self.following = follows.then(|| unchanged.unwrap_or(LastSeen { end, since }));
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
        let passed = self.clock.monotonic().saturating_sub(seen.since).as_millis();
        now.min(Timestamp(largest.0.saturating_add(i64::try_from(passed).unwrap_or(i64::MAX))))
    }
}
