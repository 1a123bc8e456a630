//! Which remote segments hold the records of a replica. `[P]`
//!
//! Two logs with the same leader epoch at an offset have the same records up to there. So a segment is
//! a part of a replica's history up to the last offset at which their epochs agree.

use std::ops::Range;
use std::sync::Arc;

use ottla_storage::log::epochs::Epochs;
use ottla_types::{Offset, Sort as _};

use crate::record::RemoteSegment;
use crate::table::SegmentTable;

/// The offsets and epochs of a replica.
#[derive(Clone, Debug)]
pub struct LogOutline {
    pub log_start: Offset,
    pub local_start: Offset,
    pub log_end: Offset,
    pub epochs: Epochs,
}

/// Offsets that are read from one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extent {
    pub offsets: Range<Offset>,
    pub segment: Arc<RemoteSegment>,
}

/// The remote records of a replica.
#[derive(Debug, Default)]
pub struct History {
    /// In order, without overlaps.
    pub extents: Vec<Extent>,
    /// Whole segments have all records from the local start up to here. `None` if no segment reaches
    /// the local start.
    pub tiered_end: Option<Offset>,
    /// The end of the last whole segment, after which a follower can begin.
    pub restorable_end: Offset,
    /// Offsets from the log start on that are neither remote nor local.
    pub holes: Vec<Range<Offset>>,
    /// The log start, or the end of the last hole whose records are known to be deleted.
    pub deleted_end: Offset,
}

/// The offset up to which a segment has the records of the log with these epochs; `None` if it has none.
pub fn shared_end(segment: &RemoteSegment, epochs: &Epochs, log_end: Offset) -> Option<Offset> {
    let mut segment_end = segment.end;
    segment.epochs.entries().iter().rev().find_map(|entry| {
        let end = std::mem::replace(&mut segment_end, entry.start_offset);
        let end = end.min(epochs.end_offset_for(entry.epoch, log_end)?.1);
        let agrees = epochs.epoch_for_offset(end + -1) == Some(entry.epoch);
        (agrees && end > entry.start_offset).then_some(end)
    })
}

impl History {
    pub fn of(table: &SegmentTable, log: &LogOutline) -> Self {
        let mut history = Self::default();
        let mut copies = Vec::new();
        for segment in table.finished() {
            let Some(end) = shared_end(segment, &log.epochs, log.log_end) else { continue };
            if end == segment.end {
                history.restorable_end = history.restorable_end.max(end);
                let reached = history.tiered_end.unwrap_or(log.local_start);
                if (segment.start..=end).contains(&reached) {
                    history.tiered_end = Some(end);
                }
            }
            copies.push(Extent { offsets: segment.start..end, segment: Arc::clone(segment) });
        }
        history.assign_offsets(copies, log);
        history.deleted_end = start_after_holes(table, log, &history);
        history
    }

    /// Gives each offset to the copy that ends first among those that span it, or else to a hole.
    ///
    /// A copy ends where the next local segment began. If the leader had lost segments in between, it
    /// spans offsets that it does not have, and must not hide the earlier copies that have them.
    fn assign_offsets(&mut self, mut copies: Vec<Extent>, log: &LogOutline) {
        copies.order_by_key(|copy| copy.offsets.end);
        // The offsets before `reached` that no copy has spanned so far, in order.
        let mut unassigned: Vec<Range<Offset>> = Vec::new();
        let mut reached = log.log_start;
        for Extent { offsets, segment } in copies {
            if offsets.end > reached {
                unassigned.push(reached..offsets.end);
                reached = offsets.end;
            }
            while let Some(free) = unassigned.pop_if(|free| free.end > offsets.start) {
                let start = free.start.max(offsets.start);
                self.extents
                    .push(Extent { offsets: start..free.end, segment: Arc::clone(&segment) });
                if free.start < start {
                    unassigned.push(free.start..start);
                }
            }
        }
        self.extents.order_by_key(|extent| extent.offsets.start);
        debug_assert!(self.extents.is_sorted_by(|a, b| a.offsets.end <= b.offsets.start));

        unassigned.push(reached..log.local_start);
        let not_local = unassigned.iter().map(|free| free.start..free.end.min(log.local_start));
        self.holes = not_local.filter(|hole| !hole.is_empty()).collect();
    }

    /// The extent with `offset`, or else the next one, and all after it.
    pub fn extents_from(&self, offset: Offset) -> &[Extent] {
        &self.extents[self.extents.partition_point(|extent| extent.offsets.end <= offset)..]
    }
}

/// A replica can have missed how the log start has moved. A hole counts as deleted only with evidence:
/// otherwise the metadata topic may have lost records, and the objects still exist.
///
/// No evidence counts for a hole in which a finished segment ends. The deleted segments may have been
/// those of another history, and this one may look foreign only because the log's epochs are damaged.
fn start_after_holes(table: &SegmentTable, log: &LogOutline, history: &History) -> Offset {
    let first_remote = table.finished().find(|segment| segment.end > log.log_start);
    let first_epoch = log.epochs.earliest().map(|entry| entry.start_offset);
    let traces = [first_remote.map(|segment| segment.start), first_epoch];
    let first_trace = traces.into_iter().flatten().min().unwrap_or(log.local_start);
    let holes = &history.holes;
    let occupied = table.finished().filter_map(|segment| {
        let at = holes.partition_point(|hole| hole.end < segment.end);
        holes.get(at).filter(|hole| hole.start < segment.end).map(|_| at)
    });
    let ends = holes.iter().take(occupied.min().unwrap_or(holes.len())).map(|hole| hole.end);
    let explained = ends.filter(|end| *end <= table.deleted_end().max(first_trace));
    explained.max().unwrap_or(log.log_start)
}

/// The epochs of a log with those of its remote part taken from the table.
///
/// Their file has no checksum, and a damaged one is rebuilt from the local batches alone. Without
/// this, the remote segments would then look like those of another history.
pub fn recover_epochs(table: &SegmentTable, log: &LogOutline) -> Epochs {
    let chain = chain_before_local_start(table, log);
    let first = chain.last().and_then(|(segment, _)| segment.epochs.earliest());
    let mut epochs = log.epochs.clone();
    let Some(first) = first else { return epochs };
    epochs.truncate_from_end(first.start_offset);
    let mut local = log.epochs.clone();
    if log.local_start < log.log_end {
        local.truncate_from_start(log.local_start);
    }
    let remote = chain.iter().rev().flat_map(|(segment, end)| {
        segment.epochs.entries().iter().filter(move |entry| entry.start_offset < *end)
    });
    let local = local.entries().iter().filter(|entry| entry.start_offset >= log.local_start);
    for entry in remote.chain(local) {
        epochs.assign(entry.epoch, entry.start_offset);
    }
    epochs.truncate_from_start(log.log_start);
    epochs
}

/// Walks back from the local start, and returns segments with the offset up to which each is used.
fn chain_before_local_start<'t>(
    table: &'t SegmentTable,
    log: &LogOutline,
) -> Vec<(&'t RemoteSegment, Offset)> {
    // Each with the highest end so far, at which a search for overlapping ones can stop.
    let mut reach = Offset::ZERO;
    let with_reach = table.finished().map(|segment| {
        reach = reach.max(segment.end);
        (&**segment, reach)
    });
    let mut segments: Vec<_> = with_reach.collect();
    let mut chain = Vec::new();
    let mut next = log.local_start;
    let mut next_epoch = log.epochs.epoch_for_offset(next);
    while next > log.log_start {
        segments.truncate(segments.partition_point(|(segment, _)| segment.start < next));
        let known = log.epochs.epoch_for_offset(next + -1);
        let overlapping = segments.iter().rev().take_while(|(_, reach)| *reach >= next);
        let ranked = overlapping.filter(|(it, _)| it.end >= next).filter_map(|(segment, _)| {
            let epoch = segment.epochs.epoch_for_offset(next + -1)?;
            let is_proven = segment.epochs.epoch_for_offset(next) == next_epoch;
            let is_known = known == Some(epoch);
            // If the right one may have been deleted, this one may be of another history.
            let is_possible = next_epoch.is_none_or(|next_epoch| epoch <= next_epoch)
                && (known.is_none() || table.deleted_end() < next);
            let rank = (is_proven, is_known, epoch);
            (is_proven || is_known || is_possible).then_some((rank, *segment))
        });
        let Some((_, segment)) = ranked.max_by_key(|(rank, _)| *rank) else { break };
        let Some(first) = segment.epochs.earliest() else { break };
        chain.push((segment, next));
        next = first.start_offset;
        next_epoch = Some(first.epoch);
    }
    chain
}
