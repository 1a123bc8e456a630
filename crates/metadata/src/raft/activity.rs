//! Counts what a replica of the metadata log appends, fetches and commits, for monitoring. `[P]`

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use ottla_types::Offset;

/// Maximum number of uncommitted batches whose time is measured.
const MAX_TIMED_BATCHES: usize = 1024;

/// Totals since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogActivity {
    /// Records appended as leader.
    pub appended: u64,
    /// Records appended as follower or observer.
    pub fetched: u64,
    /// Batches that were appended and committed as leader.
    pub commits: u64,
    /// The sum of their times from append to commit. As in Kafka, each is divided by the number of
    /// records in the batch.
    pub commit_time: Duration,
}

/// Keeps a [`LogActivity`] up to date.
#[derive(Debug, Default)]
pub(super) struct ActivityMeter {
    pub(super) totals: LogActivity,
    /// Offsets and time of each append, oldest first.
    uncommitted: VecDeque<(Range<Offset>, Duration)>,
}

impl ActivityMeter {
    /// The leader has appended the first batch of its epoch. Batches of its earlier epochs may have
    /// been replaced.
    pub(super) fn began_epoch(&mut self, offsets: Range<Offset>) {
        self.uncommitted.clear();
        self.totals.appended += count(&offsets);
    }

    pub(super) fn appended(&mut self, offsets: Range<Offset>, now: Duration) {
        self.totals.appended += count(&offsets);
        if self.uncommitted.len() < MAX_TIMED_BATCHES {
            self.uncommitted.push_back((offsets, now));
        }
    }

    pub(super) fn fetched(&mut self, offsets: Range<Offset>) {
        self.totals.fetched += count(&offsets);
    }

    /// This node has advanced the high watermark as leader.
    pub(super) fn committed(&mut self, high_watermark: Offset, now: Duration) {
        while let Some((offsets, since)) =
            self.uncommitted.pop_front_if(|(offsets, _)| offsets.end <= high_watermark)
        {
            let records = u32::try_from(count(&offsets)).unwrap_or(u32::MAX);
            self.totals.commits += 1;
            self.totals.commit_time += now.saturating_sub(since) / records.max(1);
        }
    }
}

fn count(offsets: &Range<Offset>) -> u64 {
    u64::try_from(offsets.end.0 - offsets.start.0).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_are_timed_for_each_record_and_within_one_epoch() {
        let (mut meter, millis) = (ActivityMeter::default(), Duration::from_millis);
        meter.began_epoch(Offset(0)..Offset(1));
        meter.appended(Offset(1)..Offset(5), millis(100));
        meter.appended(Offset(5)..Offset(6), millis(110));
        meter.committed(Offset(5), millis(120));
        meter.fetched(Offset(5)..Offset(8));
        meter.began_epoch(Offset(8)..Offset(9));
        meter.committed(Offset(9), millis(9000));
        let expected = LogActivity { appended: 7, fetched: 3, commits: 1, commit_time: millis(5) };
        assert_eq!(meter.totals, expected);
    }
}
