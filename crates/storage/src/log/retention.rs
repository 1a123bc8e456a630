//! Decides which segments of a log are deleted: by log start offset, size and age. `[P]`
//!
//! Segments are deleted from the front. The first one that must stay keeps all later ones. A
//! segment with offsets at or above the high watermark always stays, so that the log start never
//! passes it. The active segment can be deleted, too; the caller then starts a new one first.

use ottla_types::{Offset, Timestamp};

/// The properties of a segment that determine its retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentSummary {
    /// Its base offset.
    pub base_offset: Offset,
    /// Size of its batches.
    pub size: u64,
    /// Largest timestamp of its records; without timestamps, the file's modification time.
    pub largest_timestamp: Timestamp,
}

/// The settings for retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPolicy {
    /// `cleanup.policy` contains `delete`. Otherwise only segments before the log start offset are
    /// deleted.
    pub delete: bool,
    /// `retention.ms`; negative: no limit.
    pub retention_ms: i64,
    /// `retention.bytes`; negative: no limit.
    pub retention_bytes: i64,
}

/// The offsets of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// First offset that can be read.
    pub log_start: Offset,
    /// Offset of the next record.
    pub log_end: Offset,
    /// Offset up to which records are committed.
    pub high_watermark: Offset,
}

/// Why a segment is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionReason {
    /// All of it is before the log start offset.
    LogStart,
    /// The other segments have at least `retention.bytes`.
    Size,
    /// All of its records are older than `retention.ms`.
    Age,
}

/// Of the segments that local retention would delete in a tiered log, keeps those without a copy.
/// `ends` has the offset after each segment of the log. Returns true if the active segment must be
/// rolled, so that it can be copied.
pub fn keep_uncopied(
    reasons: &mut Vec<DeletionReason>,
    ends: &[Offset],
    copied_end: Offset,
) -> bool {
    let closed = ends.len().saturating_sub(1);
    let has_active = reasons.len() > closed;
    reasons.truncate(ends[..closed].partition_point(|end| *end <= copied_end));
    has_active && reasons.len() == closed
}

/// The segments to delete, as the reason for each, from the front. `segments` are all segments of
/// the log in order, the active one last.
pub fn deletable(
    segments: &[SegmentSummary],
    policy: &RetentionPolicy,
    position: &LogPosition,
    now: Timestamp,
) -> Vec<DeletionReason> {
    let mut reasons = Vec::new();
    let walk = Walk { segments, position };
    walk.extend(&mut reasons, DeletionReason::LogStart, |_, next| {
        next.unwrap_or(position.log_end) <= position.log_start
    });
    if !policy.delete {
        return reasons;
    }
    if let Ok(wanted) = u64::try_from(policy.retention_bytes) {
        let size: u64 = segments.iter().skip(reasons.len()).map(|segment| segment.size).sum();
        let mut excess = size.checked_sub(wanted);
        walk.extend(&mut reasons, DeletionReason::Size, |segment, _| {
            excess = excess.and_then(|excess| excess.checked_sub(segment.size));
            excess.is_some()
        });
    }
    if policy.retention_ms >= 0 {
        walk.extend(&mut reasons, DeletionReason::Age, |segment, _| {
            now.0.saturating_sub(segment.largest_timestamp.0) > policy.retention_ms
        });
    }
    reasons
}

struct Walk<'a> {
    segments: &'a [SegmentSummary],
    position: &'a LogPosition,
}

impl Walk<'_> {
    /// Continues after the segments that are already deleted, while `may_go` is true for a segment
    /// and the base offset of the next one.
    fn extend(
        &self,
        reasons: &mut Vec<DeletionReason>,
        reason: DeletionReason,
        mut may_go: impl FnMut(&SegmentSummary, Option<Offset>) -> bool,
    ) {
        while let Some(segment) = self.segments.get(reasons.len()) {
            let next = self.segments.get(reasons.len() + 1).map(|next| next.base_offset);
            let upper_bound = next.unwrap_or(self.position.log_end);
            let empty_active = next.is_none() && segment.size == 0;
            let committed = self.position.high_watermark >= upper_bound;
            if empty_active || !committed || !may_go(segment, next) {
                return;
            }
            reasons.push(reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DeletionReason::{Age, LogStart, Size};
    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000);
    const KEEP: RetentionPolicy =
        RetentionPolicy { delete: true, retention_ms: -1, retention_bytes: -1 };

    /// Four segments of 100 bytes and 10 offsets, ages 400, 300, 200 and 100 ms.
    fn segments() -> Vec<SegmentSummary> {
        (0..4)
            .map(|i| SegmentSummary {
                base_offset: Offset(i * 10),
                size: 100,
                largest_timestamp: Timestamp(NOW.0 - 400 + 100 * i),
            })
            .collect()
    }

    fn at(log_start: i64, high_watermark: i64) -> LogPosition {
        LogPosition {
            log_start: Offset(log_start),
            log_end: Offset(40),
            high_watermark: Offset(high_watermark),
        }
    }

    #[test]
    fn deletable_segments_and_reasons() {
        let age = |retention_ms| RetentionPolicy { retention_ms, ..KEEP };
        let bytes = |retention_bytes| RetentionPolicy { retention_bytes, ..KEEP };
        let compact = RetentionPolicy { delete: false, retention_ms: 0, retention_bytes: 0 };
        let both = RetentionPolicy { retention_ms: 250, retention_bytes: 300, ..KEEP };
        let cases: [(&str, RetentionPolicy, LogPosition, &[DeletionReason]); 16] = [
            ("nothing asked for", KEEP, at(0, 40), &[]),
            ("start inside the first", KEEP, at(9, 40), &[]),
            ("start at the second", KEEP, at(10, 40), &[LogStart]),
            ("start at the end takes the active", KEEP, at(40, 40), &[LogStart; 4]),
            ("start just before the end", KEEP, at(39, 40), &[LogStart; 3]),
            ("compacted only by start", compact, at(20, 40), &[LogStart; 2]),
            ("age at the bound", age(300), at(0, 40), &[Age]),
            ("age over the bound", age(299), at(0, 40), &[Age; 2]),
            ("age takes the active, too", age(0), at(0, 40), &[Age; 4]),
            ("not over the high watermark", age(0), at(0, 39), &[Age; 3]),
            ("nothing is committed", age(0), at(0, 9), &[]),
            ("size below the bound", bytes(401), at(0, 40), &[]),
            ("size would fall short", bytes(301), at(0, 40), &[]),
            ("size to the byte", bytes(200), at(0, 40), &[Size; 2]),
            ("no bytes at all", bytes(0), at(0, 40), &[Size; 4]),
            ("one after the other", both, at(10, 40), &[LogStart, Age]),
        ];
        for (name, policy, position, expected) in cases {
            assert_eq!(deletable(&segments(), &policy, &position, NOW), expected, "{name}");
        }
    }

    #[test]
    fn segments_after_a_recent_one_are_kept() {
        let mut segments = segments();
        segments[0].largest_timestamp = Timestamp(NOW.0 + 5);
        let policy = RetentionPolicy { retention_ms: 50, ..KEEP };
        assert_eq!(deletable(&segments, &policy, &at(0, 40), NOW), []);
    }

    #[test]
    fn an_empty_active_segment_stays() {
        let empty = [SegmentSummary {
            base_offset: Offset(40),
            size: 0,
            largest_timestamp: Timestamp::NONE,
        }];
        let policy = RetentionPolicy { retention_ms: 0, retention_bytes: 0, ..KEEP };
        assert_eq!(deletable(&empty, &policy, &at(40, 40), NOW), []);
    }
}
