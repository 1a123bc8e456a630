//! Decides which offsets an export takes, before any record is read. `[P]`

use std::ops::Range;

use ottla_client::ClientError;
use ottla_client::leaders::Results;
use ottla_client::offsets::LogOffsets;
use ottla_protocol::ErrorCode;
use ottla_types::TopicPartition;

use crate::records::range::result_of;

/// Which records of each partition of a topic are exported.
#[derive(Clone, Copy)]
pub enum Extent {
    /// Every record is exported.
    All,
    /// This number of records is exported from the end of the partition.
    Last(u32),
    /// The records since this time are exported. It is given in milliseconds since 1970.
    Since(i64),
}

/// The offsets that are exported from one partition.
pub struct PartitionPlan {
    /// The partition that this plan is for.
    pub name: TopicPartition,
    /// The partition's offsets at the time of the snapshot.
    pub log: LogOffsets,
    /// Every record in this range is exported, unless it is older than `since`.
    pub range: Range<i64>,
    /// The time of `--since`. Timestamps can be out of order, so older records can follow the first one.
    pub since: Option<i64>,
    /// The highest offset in the range whose record was older than that.
    pub last_too_old: Option<i64>,
    /// The number of records that `--last` asks for, or 0. If the range has fewer, the missing ones are
    /// read from before it.
    pub count: u32,
    /// The committed records that follow an open transaction, or `None` if they were not searched for.
    pub late: Option<Vec<Range<i64>>>,
}

impl PartitionPlan {
    /// Plans a partition. For [`Extent::Since`], `by_time` must have its first offset since that time.
    pub fn new(
        name: TopicPartition,
        extent: Extent,
        logs: &Results<LogOffsets>,
        by_time: &Results<i64>,
    ) -> Result<Self, ClientError> {
        let log = found(logs, &name)?;
        let (start, count) = match extent {
            Extent::All => (log.start, 0),
            Extent::Last(count) => (log.end.saturating_sub(count.into()).max(log.start), count),
            Extent::Since(_) => match found(by_time, &name)? {
                // No record is recent enough, not even one that follows an open transaction.
                ..0 => (log.end.max(log.high_watermark), 0),
                offset => (offset, 0),
            },
        };
        let since = if let Extent::Since(time) = extent { Some(time) } else { None };
        Ok(Self { name, log, range: start..log.end, since, last_too_old: None, count, late: None })
    }

    /// Adds the late records to the plan. With [`Extent::Last`] they count among the last records, so the
    /// range shrinks by as many.
    pub fn add_late(&mut self, mut late: Vec<Range<i64>>, extent: Extent) {
        debug_assert!(late.iter().all(|it| it.start >= self.log.end));
        if let Extent::Last(count) = extent {
            let mut rest = i64::from(count);
            let before = self.log.start..self.log.end;
            for part in late.iter().rev().chain([&before]) {
                self.range.start = part.start.max(part.end - rest);
                rest -= part.end - self.range.start;
                if self.range.start > part.start {
                    break;
                }
            }
        }
        for part in &mut late {
            part.start = part.start.max(self.range.start);
        }
        late.retain(|it| !it.is_empty());
        self.late = Some(late);
    }

    /// Returns the smallest range that contains all late records, or `None` if there are none.
    pub fn late_range(&self) -> Option<Range<i64>> {
        let late = self.late.as_ref()?;
        Some(late.first()?.start..late.last()?.end)
    }

    /// Returns false for a record that follows the open transaction and was not committed.
    pub fn includes(&self, offset: i64) -> bool {
        let Some(late) = &self.late else { return true };
        if offset < self.log.end {
            return true;
        }
        late.get(late.partition_point(|it| it.end <= offset)).is_some_and(|it| it.start <= offset)
    }

    /// Returns true if a consumer at `offset` would read records that the export leaves out. `taken` is the
    /// number of records that were exported from the partition.
    pub fn skips_records_from(&self, offset: i64, taken: usize) -> bool {
        // If fewer records were found than `--last` asked for, the partition has no earlier ones.
        taken >= self.count as usize && self.log.start.max(offset) < self.range.start
            || self.last_too_old.is_some_and(|it| offset <= it)
    }
}

/// Returns the result for one partition. An error concerns only that partition, which may have no leader.
fn found<T: Copy>(results: &Results<T>, name: &TopicPartition) -> Result<T, ClientError> {
    result_of(results, name)
        .map_err(|text| ClientError::refused(ErrorCode::OffsetNotAvailable, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_records_from_before_the_time_stay_out() {
        let name = TopicPartition::new("t", 0);
        let log = LogOffsets { start: 0, end: 3, high_watermark: 12 };
        let logs = [(name.clone(), Ok(log))].into_iter().collect();
        for (found, expected) in [(-1, None), (6, Some(6..10))] {
            let by_time = [(name.clone(), Ok(found))].into_iter().collect();
            let mut plan =
                PartitionPlan::new(name.clone(), Extent::Since(1), &logs, &by_time).unwrap();
            plan.add_late(vec![5..7, 9..10], Extent::Since(1));
            assert_eq!((plan.range.is_empty(), plan.late_range()), (true, expected));
        }
    }

    #[test]
    fn late_records_count_among_the_last() {
        let name = TopicPartition::new("t", 0);
        let log = LogOffsets { start: 0, end: 3, high_watermark: 12 };
        let logs = [(name.clone(), Ok(log))].into_iter().collect();
        let all = [0, 1, 2, 5, 6, 9];
        for count in 0..8 {
            let extent = Extent::Last(count);
            let mut plan =
                PartitionPlan::new(name.clone(), extent, &logs, &Results::new()).unwrap();
            plan.add_late(vec![5..7, 9..10], extent);
            let offsets = plan.range.clone().chain(plan.late_range().unwrap_or_default());
            let taken = Vec::from_iter(offsets.filter(|it| plan.includes(*it)));
            assert_eq!(taken, all[all.len().saturating_sub(count as usize)..]);
            assert_eq!(plan.skips_records_from(0, taken.len()), count < 6);
        }
    }
}
