//! Removal of records: truncation at the end of a log, deletion at its start.

use std::io;
use std::sync::Arc;

use ottla_system::sys::page_cache::{CacheMiss, OnMiss};
use ottla_system::sys::removal::{Finding, Order};
use ottla_types::{Offset, Timestamp};

use super::damage::{Damage, Trust};
use super::file_names::Phase;
use super::recovery::replay_segment;
use super::retention::{
    DeletionReason, LogPosition, RetentionPolicy, SegmentSummary, deletable, keep_uncopied,
};
use super::segment::Segment;
use super::{Log, LogError, LogKind, Rewound, TieringConfig};

impl Log {
    /// Removes all batches with offsets of `offset` or higher; false if there are none.
    pub fn truncate_to(&mut self, offset: Offset, why: Order) -> Result<bool, LogError> {
        self.check_online()?;
        // A log does not end with a hole.
        let is_before = |hole: &&Damage| hole.offsets.start < offset && offset <= hole.offsets.end;
        let holes = self.segments_from(offset + -1).take(1).flat_map(|(it, _)| it.holes());
        let hole = holes.filter(|_| offset < self.log_end).find(is_before);
        if let Some(start) = hole.map(|hole| hole.offsets.start) {
            return self.truncate_to(start, why);
        }
        // The same lookup follows below. If it fails, nothing has changed yet.
        if let Some((segment, _)) = self.segments_from(offset).next() {
            segment.find(offset, OnMiss::Wait).map_err(|error| self.explain(error))?;
        }
        let truncated =
            self.truncate_files(offset, why).and_then(|cut| self.settle_damage().map(|()| cut));
        self.publish_marks();
        truncated.map_err(|error| self.broken(error))
    }

    /// As [`Self::truncate_to`], but the batches are set aside.
    pub fn set_aside_from(&mut self, offset: Offset, why: Finding) -> Result<bool, LogError> {
        self.check_online()?;
        let first = self.segments_from(offset).next().filter(|_| offset < self.log_end);
        if let Some((first, _)) = first {
            let found = first.find(offset, OnMiss::Wait).map_err(|error| self.explain(error))?;
            let position = found.map_or_else(|| first.size(), |batch| batch.position);
            self.check_space_for_copy(first.size() - position)?;
            self.set_tail_aside(first.base(), position, why)?;
        }
        self.truncate_to(offset, Order::SetAside)
    }

    /// A copy that filled the disk would take all logs of the directory offline.
    fn check_space_for_copy(&self, bytes: u64) -> Result<(), LogError> {
        let needed = bytes.saturating_mul(2);
        let space = self.folder.files.disk().space(&self.folder.path);
        if !space.is_ok_and(|(_, free)| free < needed) {
            return Ok(());
        }
        let text = format!(
            "it needs {needed} free bytes to set aside records that the leader lacks. Free that \
             space, and restart the broker"
        );
        let source = io::Error::new(io::ErrorKind::StorageFull, text);
        Err(LogError::Storage { path: self.folder.path.clone(), source })
    }

    /// Sets aside all that follows `position` in the segment at `base`. The log must be truncated next.
    pub(super) fn set_tail_aside(
        &mut self,
        base: Offset,
        position: u64,
        why: Finding,
    ) -> Result<(), LogError> {
        // From the end, so that a crash leaves no hole.
        let tail: Vec<_> = self.segments_from(base).map(|(segment, _)| segment).collect();
        let kept = tail.iter().rev().try_for_each(|segment| match segment.base() == base {
            true => segment.copy_aside(position..segment.size(), why),
            false => segment.set_aside(None, why),
        });
        // Otherwise a power failure could keep the truncation, but not the copy.
        kept.and_then(|()| self.sync_names()).map_err(|error| self.broken(error))
    }

    fn truncate_files(&mut self, offset: Offset, why: Order) -> io::Result<bool> {
        if offset >= self.log_end {
            // Removes epochs without records, too.
            self.epochs.truncate_from_end(self.log_end);
            return Ok(false);
        }
        if offset < self.first_base() {
            // Nothing here has the producer state in the remote part of a tiered log.
            self.restart_files(offset.min(self.log_start), why)?;
            return Ok(true);
        }
        tracing::info!(dir = %self.folder.path.display(), %offset, log_end = %self.log_end, "truncating");
        self.rewind(offset)?;
        // From the end, so that a crash leaves no gap.
        while self.active.base() > offset {
            let Some((_, previous)) = self.closed.pop_last() else { break };
            let segment = std::mem::replace(&mut self.active, *previous);
            self.log_end = segment.base();
            self.delete_later(segment, why)?;
        }
        let now = self.clock.wall();
        self.active.truncate_to(offset, now, why)?;
        self.log_end = offset;
        self.may_end_in_gap = true;
        // Otherwise a power failure could bring removed batches or index entries back between later ones.
        self.active.seal_durably()?;
        self.sync_names()?;
        self.epochs.truncate_from_end(offset);
        self.rebuild_producers(offset)?;
        self.debug_assert_offsets();
        Ok(true)
    }

    /// Removes all records and continues at `offset`: for a follower whose leader's log starts
    /// later, and for the metadata log after a snapshot.
    pub fn truncate_fully_and_start_at(
        &mut self,
        offset: Offset,
        why: Order,
    ) -> Result<(), LogError> {
        self.check_online()?;
        let restarted = self.restart_files(offset, why).and_then(|()| self.settle_damage());
        self.publish_marks();
        restarted.map_err(|error| self.broken(error))
    }

    pub(super) fn restart_files(&mut self, offset: Offset, why: Order) -> io::Result<()> {
        self.rewind(offset.min(self.recovery_point))?;
        while let Some((_, previous)) = self.closed.pop_last() {
            let segment = std::mem::replace(&mut self.active, *previous);
            self.log_end = segment.base();
            self.delete_later(segment, why)?;
        }
        self.active.mark_deleted(why)?;
        let new = Segment::create(&self.folder, offset, self.clock.wall())?;
        let old = std::mem::replace(&mut self.active, new);
        self.remove_later(old, None);
        self.log_start = offset;
        self.log_end = offset;
        self.recovery_point = offset;
        self.epochs.clear();
        self.epochs.write()?;
        self.producers.restart(offset)?;
        self.debug_assert_offsets();
        self.sync_names()?;
        self.store_tiered_start()
    }

    /// Makes the names of the log's files durable, so that removed segments do not return.
    pub(super) fn sync_names(&mut self) -> io::Result<()> {
        let changes = self.folder.changes();
        self.folder.files.disk().sync_dir(&self.folder.path)?;
        self.names_synced = changes;
        Ok(())
    }

    /// Must be called before records at `offset` or later change. It invalidates syncs in progress,
    /// and updates the checkpoints, whose recovery point and log start offset must not be after the
    /// new end of the log.
    fn rewind(&mut self, offset: Offset) -> io::Result<()> {
        self.rewinds += 1;
        self.forget_tiered_end();
        self.marks.cut_at(offset);
        self.gaps.replace(&self.folder, self.gaps.before(offset))?;
        self.settled = false;
        let is_in_checkpoints = offset < self.recovery_point.max(self.log_start);
        self.log_start = self.log_start.min(offset);
        if is_in_checkpoints {
            self.recovery_point = self.recovery_point.min(offset);
            self.publish_marks();
            if let Some(rewound) = &self.rewound {
                rewound.recovery_point_rewound()?;
            }
        }
        Ok(())
    }

    /// Advances the log start offset: earlier records cannot be read any more. Retention deletes
    /// segments that are completely before it. The caller has checked that `offset` is not above
    /// the high watermark.
    pub fn delete_records_before(&mut self, offset: Offset) -> Result<(), LogError> {
        self.check_online()?;
        self.move_log_start(offset.min(self.log_end));
        Ok(())
    }

    /// Returns the checkpoints of the log's directory, so that a caller can write them without its lock.
    pub fn checkpoints(&self) -> Option<Arc<dyn Rewound>> {
        self.rewound.clone()
    }

    pub(super) fn move_log_start(&mut self, offset: Offset) {
        if offset > self.log_start {
            self.log_start = offset;
            self.settled = false;
            self.epochs.truncate_from_start(offset);
            self.producers.log_start_moved(offset);
            self.debug_assert_offsets();
            self.publish_marks();
        }
    }

    /// Deletes segments as the retention settings allow, and returns their number.
    pub fn run_retention(&mut self, high_watermark: Offset) -> Result<usize, LogError> {
        // No miss is returned when it waits for the disk.
        Ok(self.try_retention(high_watermark, usize::MAX, OnMiss::Wait)?.unwrap_or(0))
    }

    /// As [`Self::run_retention`], but deletes at most `limit` segments, and can return an error instead
    /// of waiting for the disk. The inner error is what is not in memory; nothing was deleted then.
    pub fn try_retention(
        &mut self,
        high_watermark: Offset,
        limit: usize,
        on_miss: OnMiss,
    ) -> Result<Result<usize, CacheMiss>, LogError> {
        self.check_online()?;
        let gone = self.find_deletable(high_watermark, on_miss).and_then(|(reasons, rolls)| {
            if rolls {
                self.roll_at_end()?;
            }
            let reasons = &reasons[..reasons.len().min(limit)];
            if reasons.is_empty() { Ok(0) } else { self.delete_first(reasons) }
        });
        self.publish_marks();
        self.or_miss(gone)
    }

    /// The first segment that retention would delete for its age or size, and that was not checked.
    /// Its time index may be wrong, or the segment after it may be missing.
    pub fn unchecked_deletable(
        &self,
        on_miss: OnMiss,
    ) -> Result<Result<Option<Offset>, CacheMiss>, LogError> {
        self.check_online()?;
        let found =
            self.find_deletable(self.marks.high_watermark(), on_miss).map(|(reasons, _)| {
                let mut deletable = self.segments().zip(reasons);
                let is_due = |(segment, reason): &(&Segment, DeletionReason)| {
                    segment.trust() == Trust::Unchecked && *reason != DeletionReason::LogStart
                };
                deletable.find(is_due).map(|(segment, _)| segment.base())
            });
        self.or_miss(found)
    }

    /// The settings of local retention, if it applies.
    fn offloading(&self) -> Option<TieringConfig> {
        self.config.tiering.filter(|tiering| tiering.copies)
    }

    /// Also returns whether the active segment of a tiered log must be rolled.
    fn find_deletable(
        &self,
        high_watermark: Offset,
        on_miss: OnMiss,
    ) -> io::Result<(Vec<DeletionReason>, bool)> {
        let policy = RetentionPolicy {
            // Only snapshots determine the retention of the metadata log.
            delete: self.kind == LogKind::Partition && self.config.cleanup_policy.delete,
            retention_ms: self.config.retention_ms,
            retention_bytes: self.config.retention_bytes,
        };
        let offloading = self.offloading();
        let policy = offloading.map_or(policy, |tiering| RetentionPolicy {
            delete: true,
            retention_ms: tiering.local_retention_ms,
            retention_bytes: tiering.local_retention_bytes,
        });
        let by_age = policy.delete && policy.retention_ms >= 0;
        // The missing records can be younger than the others, and followers adopt the log start.
        let pending = self.damage().find(|damage| damage.is_unreadable() && damage.is_pending());
        let high_watermark = pending.map_or(high_watermark, |it| high_watermark.min(it.base));
        let position =
            LogPosition { log_start: self.log_start, log_end: self.log_end, high_watermark };
        let mut summaries = Vec::new();
        for (segment, end) in self.segments_from(self.first_base()) {
            // Determined only if needed, because it may have to be read.
            let closed = segment.base() != self.active.base();
            // A follower's clock decides nothing: it waits until the leader's log start has passed.
            let is_harmless = end <= self.log_start || offloading.is_some();
            let by_age = by_age && (self.following.is_none() || is_harmless);
            let largest = if by_age && (closed || segment.size() > 0) {
                segment.largest_or_modified(on_miss)?
            } else {
                Timestamp(i64::MAX)
            };
            summaries.push(SegmentSummary {
                base_offset: segment.base(),
                size: segment.size(),
                largest_timestamp: largest,
            });
        }
        let mut reasons = deletable(&summaries, &policy, &position, self.clock.wall());
        if self.kind == LogKind::Metadata {
            // A snapshot at the end of the log is no reason for a new segment.
            reasons.truncate(self.closed.len());
        }
        if offloading.is_none() {
            return Ok((reasons, false));
        }
        let ends: Vec<_> = self.segments_from(self.first_base()).map(|(_, end)| end).collect();
        let copied_end = self.tiered.deletable_end.max(self.log_start);
        let rolls = keep_uncopied(&mut reasons, &ends, copied_end);
        Ok((reasons, rolls))
    }

    fn delete_first(&mut self, reasons: &[DeletionReason]) -> io::Result<usize> {
        if reasons.len() > self.closed.len() {
            self.roll_to(self.log_end)?;
        }
        let bases = self.closed.keys().take(reasons.len()).copied();
        self.folder.check_not_held(bases, &[Phase::Live, Phase::Deleted])?;
        let end = self.segments().nth(reasons.len()).map_or(self.log_start, Segment::base);
        if self.offloading().is_none() {
            self.move_log_start(end);
        } else {
            self.secure_producers_at(end)?;
        }
        if self.first_base() < self.log_start {
            self.store_tiered_start()?;
        }
        let mut gone = 0;
        for reason in reasons {
            let Some((base, segment)) = self.closed.pop_first() else { break };
            tracing::info!(dir = %self.folder.path.display(), %base, size = segment.size(), ?reason, "deleting segment");
            let why = match reason {
                DeletionReason::LogStart => Order::LogStart,
                DeletionReason::Size | DeletionReason::Age => Order::Retention,
            };
            self.delete_later(*segment, why)?;
            gone += 1;
        }
        self.epochs.write()?;
        Ok(gone)
    }

    /// Renames a segment that no longer belongs to the log. It is removed later.
    fn delete_later(&mut self, mut segment: Segment, why: Order) -> io::Result<()> {
        segment.mark_deleted(why)?;
        let snapshot = self.producers.mark_snapshot_deleted(segment.base())?;
        self.remove_later(segment, snapshot);
        Ok(())
    }

    /// Restores the producer state at `end`.
    fn rebuild_producers(&mut self, end: Offset) -> io::Result<()> {
        if !self.producers.is_tracked() {
            return Ok(());
        }
        // If there are no producers now, there were none before that matter.
        let none = self.producers.get().is_empty() && self.producers.end() >= end;
        self.producers.reload(self.local_start_offset(), end, self.clock.wall())?;
        if !none && self.producers.end() < end {
            let from = self.producers.end();
            let first = self.base_for(from);
            let closed = self.closed.range(first..).map(|(_, segment)| &**segment);
            for segment in closed.chain([&self.active]) {
                replay_segment(segment, &mut self.producers, end)?;
            }
        }
        self.producers.move_end(end);
        self.producers.take_snapshot()
    }
}
