//! What the leader of a tiered partition copies and deletes. `[P]`

use std::sync::Arc;

use ottla_storage::log::{LogConfig, TieringConfig};
use ottla_system::sys::removal::Order;
use ottla_types::{Offset, Timestamp};

use crate::history::{History, LogOutline, shared_end};
use crate::record::{RemoteSegment, SegmentState};
use crate::table::SegmentTable;

/// A segment on the leader's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalSegment {
    pub base: Offset,
    pub size: u64,
}

/// The local segments with records that have no copy. The last one is active.
pub fn uncopied<'s>(
    segments: &'s [LocalSegment],
    history: &History,
    log: &LogOutline,
) -> &'s [LocalSegment] {
    let from = history.tiered_end.unwrap_or(log.local_start);
    &segments[segments.partition_point(|segment| segment.base <= from).saturating_sub(1)..]
}

/// The segment to copy next, if it is closed and all its transactions are decided.
pub fn next_copy(uncopied: &[LocalSegment], last_stable: Offset) -> Option<Offset> {
    let [first, next, ..] = uncopied else { return None };
    (next.base <= last_stable).then_some(first.base)
}

/// True if `remote.copy.lag.*` no longer hold back the first uncopied segment. As in Kafka, one from
/// the future does not wait.
pub fn is_copy_due(config: &TieringConfig, uncopied: &[LocalSegment], age_ms: i64) -> bool {
    let following: u64 = uncopied.iter().skip(1).map(|segment| segment.size).sum();
    config.copy_lag_ms >= 0 && !(0..config.copy_lag_ms).contains(&age_ms)
        || u64::try_from(config.copy_lag_bytes).is_ok_and(|lag| following >= lag)
}

/// What a leader removes. The log start moves first.
#[derive(Debug, PartialEq, Eq)]
pub struct Expiry {
    pub log_start: Offset,
    /// Their deletion has not started yet.
    pub segments: Vec<(Arc<RemoteSegment>, Order)>,
}

/// Applies retention and DeleteRecords to a tiered log, and finds abandoned copies.
pub fn expiry(
    table: &SegmentTable,
    log: &LogOutline,
    local: &[LocalSegment],
    config: &LogConfig,
    now: Timestamp,
) -> Expiry {
    let history = History::of(table, log);
    let is_old = |segment: &RemoteSegment| {
        let age = now.0.saturating_sub(segment.largest_timestamp.0);
        config.cleanup_policy.delete && (0..age).contains(&config.retention_ms)
    };
    let limit = u64::try_from(config.retention_bytes).ok();
    let limit = limit.filter(|_| config.cleanup_policy.delete);
    let log_start =
        start_after_retention(&history, history.deleted_end, log, local, limit, &is_old);
    let due = table.live().filter(|entry| !entry.is_set_aside(log.log_start)).filter_map(|entry| {
        let segment = &entry.segment;
        let shared = shared_end(segment, &log.epochs, log.log_end);
        let is_of_other_history = shared.is_none_or(|end| end <= log_start);
        // Its record "finished" may still come, and followers would then rely on it. So it stays until
        // others have the same records.
        let is_replaced = entry.state == SegmentState::CopyStarted
            && history.holes.is_empty()
            && Some(shared.unwrap_or(segment.end)) <= history.tiered_end;
        let order = match () {
            // They belong to an earlier log, to which the orders for this one do not apply.
            () if entry.is_marked && shared.is_none() => return None,
            () if segment.end <= log_start => Order::LogStart,
            () if is_replaced => Order::Replaced,
            () if is_of_other_history && history.holes.is_empty() && is_old(segment) => {
                Order::Retention
            }
            () => return None,
        };
        Some((Arc::clone(segment), order))
    });
    Expiry { log_start, segments: due.collect() }
}

fn start_after_retention(
    history: &History,
    mut log_start: Offset,
    log: &LogOutline,
    local: &[LocalSegment],
    max_bytes: Option<u64>,
    is_old: &dyn Fn(&RemoteSegment) -> bool,
) -> Offset {
    let tiered_end = history.tiered_end.unwrap_or(log.local_start);
    let extents = history.extents_from(log_start);
    let extents = &extents[..extents.partition_point(|extent| extent.offsets.end <= tiered_end)];
    // What overlaps is left out, so at least this much remains and no record counts twice.
    let sizes = extents.iter().map(|extent| {
        let segment = &extent.segment;
        if extent.offsets == (segment.start..segment.end) { segment.size } else { 0 }
    });
    let only_local = local.iter().filter(|segment| segment.base >= tiered_end);
    let mut remaining: u64 = sizes.clone().chain(only_local.map(|segment| segment.size)).sum();
    for (extent, size) in extents.iter().zip(sizes) {
        remaining -= size;
        if !is_old(&extent.segment) && max_bytes.is_none_or(|max| remaining < max) {
            break;
        }
        log_start = extent.offsets.end;
    }
    log_start
}
