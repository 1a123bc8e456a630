//! Offsets and sizes of a log that can be read without its lock, for checkpoints, descriptions, and
//! to see whether a periodic job has work.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_types::Offset;

use super::pending_jobs::PendingJobs;

/// The numbers; see the module. Each is correct, but two of them may belong to different times.
#[derive(Debug)]
pub struct LogMarks {
    recovery_point: AtomicI64,
    log_start: AtomicI64,
    log_end: AtomicI64,
    high_watermark: AtomicI64,
    first_base: AtomicI64,
    active_base: AtomicI64,
    size: AtomicU64,
    /// Deleted files must still be removed.
    removals: AtomicBool,
    flush_ms: AtomicI64,
    /// The topic id is not durable.
    new: AtomicBool,
    /// See `write_back.rs`.
    is_step_due: AtomicBool,
    /// -1 if the log was never compacted.
    cleaned_to: AtomicI64,
    replicated_end: AtomicI64,
    held_back: AtomicUsize,
    compacted: AtomicBool,
    tiered: AtomicBool,
    uncleanable: AtomicBool,
    damaged: AtomicBool,
    /// The flags of the log's directory, if it has one.
    pending_jobs: OnceLock<Arc<PendingJobs>>,
}

impl Default for LogMarks {
    fn default() -> Self {
        Self {
            recovery_point: AtomicI64::new(0),
            log_start: AtomicI64::new(0),
            log_end: AtomicI64::new(0),
            high_watermark: AtomicI64::new(0),
            first_base: AtomicI64::new(0),
            active_base: AtomicI64::new(0),
            size: AtomicU64::new(0),
            removals: AtomicBool::new(false),
            flush_ms: AtomicI64::new(i64::MAX),
            new: AtomicBool::new(false),
            is_step_due: AtomicBool::new(false),
            cleaned_to: AtomicI64::new(-1),
            replicated_end: AtomicI64::new(i64::MAX),
            held_back: AtomicUsize::new(0),
            compacted: AtomicBool::new(false),
            tiered: AtomicBool::new(false),
            uncleanable: AtomicBool::new(false),
            damaged: AtomicBool::new(false),
            pending_jobs: OnceLock::new(),
        }
    }
}

impl LogMarks {
    /// Notifies `pending_jobs` from now on when a number changes.
    pub fn report(&self, pending_jobs: &Arc<PendingJobs>) {
        self.pending_jobs.get_or_init(|| pending_jobs.clone()).changed();
    }

    fn changed(&self) {
        if let Some(pending_jobs) = self.pending_jobs.get() {
            pending_jobs.changed();
        }
    }

    /// Only the log sets its numbers, with its lock held.
    fn set(&self, number: &AtomicI64, value: i64) {
        if number.load(Ordering::Relaxed) != value {
            number.store(value, Ordering::Release);
            self.changed();
        }
    }

    /// All records before it are synced.
    pub fn recovery_point(&self) -> Offset {
        Offset(self.recovery_point.load(Ordering::Acquire))
    }

    /// First offset that may be read.
    pub fn log_start(&self) -> Offset {
        Offset(self.log_start.load(Ordering::Acquire))
    }

    /// Next offset to be written.
    pub fn log_end(&self) -> Offset {
        Offset(self.log_end.load(Ordering::Acquire))
    }

    /// All records before it are committed, according to the owner or the checkpoint.
    pub fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::Acquire))
    }

    /// Base offset of the first segment.
    pub fn first_base(&self) -> Offset {
        Offset(self.first_base.load(Ordering::Acquire))
    }

    /// Base offset of the active segment. Earlier segments do not change.
    pub fn active_base(&self) -> Offset {
        Offset(self.active_base.load(Ordering::Acquire))
    }

    /// Size of all segments.
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    /// False if no sync can be due, which is usual.
    pub fn may_need_flush(&self) -> bool {
        let recovery_point = self.recovery_point();
        let flush_ms = self.flush_ms.load(Ordering::Acquire);
        let may_be_asked = flush_ms < i64::MAX || self.new.load(Ordering::Acquire);
        self.active_base() > recovery_point
            || (may_be_asked && self.log_end() > recovery_point)
            || self.is_step_due.load(Ordering::Acquire)
    }

    /// False if it was requested before.
    pub(super) fn request_step(&self) -> bool {
        let is_new = !self.is_step_due.swap(true, Ordering::AcqRel);
        if is_new {
            self.changed();
        }
        is_new
    }

    pub(super) fn take_step(&self) {
        self.is_step_due.store(false, Ordering::Release);
    }

    /// All records before it are compacted, as far as is known.
    pub fn cleaned_to(&self) -> Option<Offset> {
        let offset = self.cleaned_to.load(Ordering::Acquire);
        (offset >= 0).then_some(Offset(offset))
    }

    pub fn set_cleaned_to(&self, offset: Offset) {
        self.cleaned_to.store(offset.0, Ordering::Release);
    }

    /// Records from `offset` on have changed.
    pub(super) fn cut_at(&self, offset: Offset) {
        self.cleaned_to.fetch_min(offset.0, Ordering::AcqRel);
    }

    /// No other replica lacks a record before it, so tombstones and markers there can expire. The
    /// owner of a log that has other replicas sets it, before each periodic job.
    pub fn replicated_end(&self) -> Offset {
        Offset(self.replicated_end.load(Ordering::Acquire))
    }

    pub fn set_replicated_end(&self, offset: Offset) {
        self.replicated_end.store(offset.0, Ordering::Release);
    }

    /// The tombstones and markers that the last compaction has kept for other replicas.
    pub fn held_back(&self) -> usize {
        if self.can_be_cleaned() { self.held_back.load(Ordering::Acquire) } else { 0 }
    }

    pub fn set_held_back(&self, count: usize) {
        self.held_back.store(count, Ordering::Release);
    }

    /// False because of the cleanup policy, or because the log cannot be read.
    pub fn can_be_cleaned(&self) -> bool {
        self.compacted.load(Ordering::Acquire)
            && !self.uncleanable.load(Ordering::Acquire)
            && !self.is_damaged()
    }

    /// False if there is nothing to compact.
    pub fn may_need_cleaning(&self) -> bool {
        self.can_be_cleaned() && self.cleaned_to().is_none_or(|offset| offset < self.active_base())
    }

    pub(super) fn set_compacted(&self, compacted: bool) {
        self.compacted.store(compacted, Ordering::Release);
    }

    /// The log can have remote segments, so its first local one does not show its start.
    pub fn is_tiered(&self) -> bool {
        self.tiered.load(Ordering::Acquire)
    }

    pub(super) fn set_tiered(&self, tiered: bool) {
        if self.tiered.swap(tiered, Ordering::AcqRel) != tiered {
            self.changed();
        }
    }

    pub fn set_uncleanable(&self, uncleanable: bool) {
        self.uncleanable.store(uncleanable, Ordering::Release);
    }

    /// False if the log knows of no damage.
    pub fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Acquire)
    }

    pub(super) fn set_damaged(&self, damaged: bool) {
        self.damaged.store(damaged, Ordering::Release);
    }

    pub(super) fn set_flush_ms(&self, flush_ms: i64) {
        self.set(&self.flush_ms, flush_ms);
    }

    pub(super) fn set_new(&self, new: bool) {
        if self.new.swap(new, Ordering::AcqRel) != new {
            self.changed();
        }
    }

    /// True if the log still has segments from before all of its records were deleted.
    pub(crate) fn has_emptied_segments(&self) -> bool {
        let start = self.log_start();
        start > self.first_base() && (start == self.log_end() || start == self.active_base())
    }

    /// True if deleted files must still be removed.
    pub fn has_removals(&self) -> bool {
        self.removals.load(Ordering::Acquire)
    }

    pub(super) fn set_recovery_point(&self, offset: Offset) {
        self.set(&self.recovery_point, offset.0);
    }

    pub(super) fn set_high_watermark(&self, offset: Offset) {
        self.set(&self.high_watermark, offset.0);
    }

    pub(super) fn set_removals(&self, waiting: bool) {
        if self.removals.swap(waiting, Ordering::AcqRel) != waiting {
            self.changed();
        }
    }

    pub(super) fn set_extent(&self, log_start: Offset, log_end: Offset) {
        self.set(&self.log_start, log_start.0);
        self.set(&self.log_end, log_end.0);
    }

    pub(super) fn set_segments(&self, first: Offset, active: Offset, size: u64) {
        self.set(&self.first_base, first.0);
        self.set(&self.active_base, active.0);
        self.size.store(size, Ordering::Release);
    }

    pub(super) fn appended(&self, log_end: Offset, bytes: u64) {
        self.log_end.store(log_end.0, Ordering::Release);
        self.size.fetch_add(bytes, Ordering::AcqRel);
        if self.flush_ms.load(Ordering::Relaxed) < i64::MAX || self.new.load(Ordering::Relaxed) {
            self.changed();
        }
    }
}
