//! Tests of tiering without a broker.

mod formats;
mod plans;
mod reads;

use ottla_storage::log::epochs::Epochs;
use ottla_types::{BrokerId, LeaderEpoch, Offset, Timestamp};
use uuid::Uuid;

use crate::history::LogOutline;
use crate::record::{Event, PartitionId, RemoteSegment, SegmentState};
use crate::table::SegmentTable;

fn epochs(starts: &[(i32, i64)]) -> Epochs {
    let mut epochs = Epochs::default();
    for (epoch, start) in starts {
        epochs.assign(LeaderEpoch(*epoch), Offset(*start));
    }
    epochs
}

/// A segment with a byte for each record, whose timestamps are its offsets.
pub fn segment(starts: &[(i32, i64)], end: i64) -> RemoteSegment {
    let (start, last_epoch) = (starts[0].1, starts[starts.len() - 1].0);
    RemoteSegment {
        id: Uuid::from_u64_pair(start as u64, (end as u64) << 8 | last_epoch as u64),
        topic: "t".into(),
        partition: PartitionId { topic_id: Uuid::from_u128(7), partition: 0 },
        start: Offset(start),
        end: Offset(end),
        largest_timestamp: Timestamp(end - 1),
        size: (end - start) as u64,
        epochs: epochs(starts),
        may_have_aborts: false,
        broker: BrokerId(1),
        created: Timestamp(0),
    }
}

fn update(table: &mut SegmentTable, segment: &RemoteSegment, state: SegmentState) {
    let value = segment.encode(state, BrokerId(1), Timestamp(0)).unwrap();
    table.apply(Event::decode(&value).unwrap().unwrap());
}

fn finished(segments: &[RemoteSegment]) -> SegmentTable {
    let mut table = SegmentTable::default();
    for segment in segments {
        update(&mut table, segment, SegmentState::CopyStarted);
        update(&mut table, segment, SegmentState::CopyFinished);
    }
    table
}

fn outline(local_start: i64, log_end: i64, starts: &[(i32, i64)]) -> LogOutline {
    LogOutline {
        log_start: Offset::ZERO,
        local_start: Offset(local_start),
        log_end: Offset(log_end),
        epochs: epochs(starts),
    }
}
