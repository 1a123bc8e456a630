//! Lets consumers pass over the records that a reset has deleted.
//!
//! A consumer can be behind at a reset, or come back to an old commit. `OFFSET_OUT_OF_RANGE` would send
//! it to the end with `auto.offset.reset=latest`, past the first records of the next test. So it sees
//! a gap instead, as after compaction.

use std::time::Duration;

use bytes::Bytes;
use ottla_partition::Partition;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, TopicId};

use crate::BrokerParts;

/// The first version of Fetch that gets a [`gap_batch`]. kafka-python 2.0.2 sends version 4, and crashes on one.
pub const GAP_BATCH_FROM: i16 = 5;

#[derive(Debug, Default)]
pub(super) struct ResetGaps {
    /// Up to where the last reset has emptied each replica of this node.
    ends: HashMap<(TopicId, i32), Offset>,
    /// Consumers fetch while the log starts move. Until this time any gap counts, also if the reset fails.
    in_progress_until: Duration,
}

pub(super) fn begin(parts: &BrokerParts, timeout: Duration) {
    if let Some(resets) = &parts.resets {
        resets.gaps.lock().in_progress_until = parts.clock.monotonic() + timeout;
    }
}

/// Replaces what is known of the previous reset.
pub(super) fn finish(parts: &BrokerParts) {
    let Some(resets) = &parts.resets else { return };
    let replicas = parts.partitions.online();
    let ends =
        replicas.iter().filter_map(|it| Some((key(parts, it)?, it.offsets().log_start))).collect();
    *resets.gaps.lock() = ResetGaps { ends, in_progress_until: Duration::ZERO };
}

/// Where a consumer goes on, if a reset has deleted `offset`. `None` once more has been deleted in
/// another way: a test that does so wants the error.
#[cold]
pub fn gap_end(parts: &BrokerParts, partition: &Partition, offset: Offset) -> Option<Offset> {
    let resets = parts.resets.as_ref()?;
    let key = key(parts, partition)?;
    let start = partition.offsets().log_start;
    let gaps = resets.gaps.lock();
    let is_from_reset =
        parts.clock.monotonic() < gaps.in_progress_until || gaps.ends.get(&key) >= Some(&start);
    ((Offset::ZERO..start).contains(&offset) && is_from_reset).then_some(start)
}

/// A batch without records, which moves a consumer to the `end` of a gap that no record follows yet.
/// One that reads until its position is the end of the log would wait for ever without it.
pub fn gap_batch(end: Offset) -> Bytes {
    let options = BatchOptions { base_offset: end + -1, ..BatchOptions::default() };
    // Only compression can fail.
    BatchBuilder::new(options).build().unwrap_or_default()
}

fn key(parts: &BrokerParts, partition: &Partition) -> Option<(TopicId, i32)> {
    let name = partition.name();
    Some((parts.image.borrow().topic(&name.topic)?.id, name.partition))
}
