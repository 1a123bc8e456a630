//! Decides which offsets an export takes, before any record is read. `[P]`

use std::ops::Range;

use crate::client::ClientError;
use crate::client::leaders::Results;
use crate::client::offsets::LogOffsets;
use crate::protocol::ErrorCode;
use crate::records::range::result_of;
use crate::types::TopicPartition;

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
                ..0 => (log.end, 0),
                offset => (offset, 0),
            },
        };
        Ok(Self { name, log, range: start..log.end, count })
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
