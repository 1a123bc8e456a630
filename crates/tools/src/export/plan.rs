//! Decides which offsets an export takes, before any record is read. `[P]`

use std::ops::Range;

use ottla_client::ClientError;
use ottla_client::leaders::Results;
use ottla_client::offsets::LogOffsets;
use ottla_protocol::ErrorCode;
use ottla_types::TopicPartition;

use crate::records::range::result_of;

/// Which records of each partition are taken.
#[derive(Clone, Copy)]
pub enum Extent {
    All,
    Last(u32),
    /// Milliseconds since 1970.
    Since(i64),
}

/// What is taken of one partition.
pub struct PartitionPlan {
    pub name: TopicPartition,
    pub log: LogOffsets,
    /// All records in it are taken.
    pub range: Range<i64>,
    /// If the range has fewer records than this, the rest comes from before it.
    pub count: u32,
    /// The committed records behind an open transaction, if they were looked for.
    pub late: Option<Vec<Range<i64>>>,
}

impl PartitionPlan {
    /// `by_time` has the offsets for [`Extent::Since`].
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
                // Also the records behind an open transaction are older.
                ..0 => (log.end.max(log.high_watermark), 0),
                offset => (offset, 0),
            },
        };
        Ok(Self { name, log, range: start..log.end, count, late: None })
    }

    /// Takes these records too, and with [`Extent::Last`] so many fewer before them.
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
        late.iter_mut().for_each(|it| it.start = it.start.max(self.range.start));
        late.retain(|it| !it.is_empty());
        self.late = Some(late);
    }

    /// The offsets that include all late records.
    pub fn late_range(&self) -> Option<Range<i64>> {
        let late = self.late.as_ref()?;
        Some(late.first()?.start..late.last()?.end)
    }

    /// False for a record behind the open transaction that was not committed.
    pub fn includes(&self, offset: i64) -> bool {
        let Some(late) = self.late.as_ref().filter(|_| offset >= self.log.end) else { return true };
        late.get(late.partition_point(|it| it.end <= offset)).is_some_and(|it| it.start <= offset)
    }

    /// True if a reader at that offset has records ahead that the export lacks.
    pub fn skips_records_from(&self, offset: i64, taken: usize) -> bool {
        // With fewer records than were asked for, only markers and gaps come before them.
        taken >= self.count as usize && self.log.start.max(offset) < self.range.start
    }
}

/// An error is about this partition alone, such as that it has no leader.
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
