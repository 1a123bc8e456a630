//! Lets consumers skip the records that a reset has deleted.
//!
//! A consumer can be behind when a reset happens, or resume from an old committed offset. With
//! `auto.offset.reset=latest`, `OFFSET_OUT_OF_RANGE` would send it to the end of the log, past the
//! first records of the next test. The broker therefore shows it a gap in the offsets instead, as
//! after compaction.

use std::time::Duration;

use bytes::Bytes;
use ottla_partition::Partition;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, TopicId};

use crate::BrokerParts;

/// The first version of Fetch that gets a [`gap_batch`]. kafka-python 2.0.2 sends version 4, and crashes on one.
pub const GAP_BATCH_FROM: i16 = 5;

/// The offsets that the last reset has deleted on this node.
#[derive(Debug, Default)]
pub(super) struct ResetGaps {
    /// The log start offset of each replica right after the reset.
    ends: HashMap<(TopicId, i32), Offset>,
    /// Until this time, every deleted offset counts as deleted by a reset, because consumers keep
    /// fetching while the reset runs. It is a deadline so that it also ends if the reset fails.
    in_progress_until: Duration,
}

/// Notes that a reset is about to delete records, and will end within `timeout`.
pub(super) fn begin(parts: &BrokerParts, timeout: Duration) {
    if let Some(resets) = &parts.resets {
        resets.gaps.lock().in_progress_until = parts.clock.monotonic() + timeout;
    }
}

/// Stores the new log start offsets, in place of those of the previous reset.
pub(super) fn finish(parts: &BrokerParts) {
    let Some(resets) = &parts.resets else { return };
    let replicas = parts.partitions.online();
    let ends =
        replicas.iter().filter_map(|it| Some((key(parts, it)?, it.offsets().log_start))).collect();
    *resets.gaps.lock() = ResetGaps { ends, in_progress_until: Duration::ZERO };
}

/// Returns the offset at which a consumer continues, if a reset has deleted `offset`. Returns
/// `None` once more records have been deleted in another way, because a test that deletes records
/// expects `OFFSET_OUT_OF_RANGE`.
#[cold]
pub fn gap_end(parts: &BrokerParts, partition: &Partition, offset: Offset) -> Option<Offset> {
    let resets = parts.resets.as_ref()?;
    let key = key(parts, partition)?;
    let start = partition.offsets().log_start;
    let gaps = resets.gaps.lock();
    let is_from_reset =
        parts.clock.monotonic() < gaps.in_progress_until || gaps.ends.get(&key) >= Some(&start);
    let is_deleted = (Offset::ZERO..start).contains(&offset);
    if is_deleted && is_from_reset { Some(start) } else { None }
}

/// Builds an empty batch that moves a consumer to the `end` of a gap, for the case that no record
/// follows the gap yet. Without it, a consumer that reads up to the log end offset would wait
/// forever.
pub fn gap_batch(end: Offset) -> Bytes {
    let options = BatchOptions { base_offset: end + -1, ..BatchOptions::default() };
    // Only compression can fail.
    BatchBuilder::new(options).build().unwrap_or_default()
}

fn key(parts: &BrokerParts, partition: &Partition) -> Option<(TopicId, i32)> {
    let name = partition.name();
    Some((parts.image.borrow().topic(&name.topic)?.id, name.partition))
}
