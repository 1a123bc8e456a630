//! ListOffsets 0, which is older than timestamps in records. It lists the offsets at which segments
//! begin, and takes the time at which a file was last modified for that of its records.

use std::io;
use std::sync::Arc;

use ottla_partition::{LookupError, OffsetQuestion, Partition};
use ottla_storage::log::OffsetSpec;
use ottla_system::sys::page_cache::run_blocking;
use ottla_types::{Offset, Timestamp};

/// At most `max_count` offsets in descending order: the end of the log if the time is not before
/// `now`, and the start of each segment from the last one that was not modified after that time.
pub async fn offsets_before(
    partition: Arc<Partition>,
    question: OffsetQuestion,
    max_count: i32,
    now: Timestamp,
) -> Result<Vec<i64>, LookupError> {
    let max_count = usize::try_from(max_count).unwrap_or(0);
    let is_earliest = question.spec == OffsetSpec::Earliest;
    let spec = if is_earliest { OffsetSpec::Earliest } else { OffsetSpec::Latest };
    // This also checks that the replica may answer.
    let bound = partition.offset_for(&OffsetQuestion { spec, ..question }).await?;
    let Some(bound) = bound.map(|found| found.offset) else { return Ok(Vec::new()) };
    let before = match question.spec {
        OffsetSpec::Timestamp(time) if time < now => Some(time),
        _ => None,
    };
    let mut offsets = if before.is_none() { vec![bound] } else { Vec::new() };
    if !is_earliest && offsets.len() < max_count {
        let starts = run_blocking(move || segment_starts(&partition, before)).await;
        let starts = starts.map_err(LookupError::Interrupted)?;
        offsets.extend(starts.into_iter().rev().map(|start| start.min(bound)));
    }
    offsets.dedup();
    Ok(offsets.into_iter().take(max_count).map(|offset| offset.0).collect())
}

/// The first offsets of all segments, or of those up to the last that was not modified after
/// `before`. Waits for the disk, and releases the partition's lock after each file.
fn segment_starts(partition: &Partition, before: Option<Timestamp>) -> io::Result<Vec<Offset>> {
    let (mut bases, log_start) = partition.in_log(|log| {
        (log.segments().map(|segment| segment.base()).collect::<Vec<_>>(), log.log_start_offset())
    });
    while let (Some(before), Some(&base)) = (before, bases.last()) {
        let file =
            partition.in_log(|log| log.segments().find(|it| it.base() == base).map(|it| it.file()));
        if let Some(file) = file
            && file?.modified()? <= before.0
        {
            break;
        }
        bases.pop();
    }
    Ok(bases.into_iter().map(|base| base.max(log_start)).collect())
}
