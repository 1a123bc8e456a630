//! The steps of a compaction that need the log's lock: taking a job, and replacing segments. Both
//! are short.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ottla_system::sys::hash::HashMap;
use ottla_system::sys::page_cache::OnMiss;
use ottla_system::sys::removal::{Finding, Order};
use ottla_types::{Offset, ProducerId, Timestamp};

use super::filter::LastOfProducer;
use super::plan::{Candidate, LogOffsets, first_too_young, is_overdue};
use crate::log::damage::Trust;
use crate::log::file_names::{FileKind, Phase, segment_file};
use crate::log::files::Folder;
use crate::log::segment::Segment;
use crate::log::{Log, LogConfig, LogError, Ticket};

/// The state of a log when its compaction begins.
#[derive(Debug)]
pub struct CleaningJob {
    /// Its directory.
    pub(super) folder: Arc<Folder>,
    /// Its settings.
    pub(super) config: Arc<LogConfig>,
    /// For no segment, because the job replaces them one group after another.
    ticket: Ticket,
    _writer: Arc<()>,
    /// What to compact.
    pub(super) candidate: Candidate,
    /// The segments before the first uncleanable offset, with file handles of their own.
    pub(super) segments: Vec<Segment>,
    /// Later segments with aborted transactions.
    pub(super) later: Vec<Segment>,
    /// Active producers.
    pub(super) producers: HashMap<ProducerId, LastOfProducer>,
    /// Its high watermark.
    pub(super) high_watermark: Offset,
    /// The time of the compaction.
    pub(super) now: Timestamp,
    /// See [`Log::horizon_time`].
    pub(super) horizon_time: Timestamp,
    /// See [`Log::expired_horizon`].
    pub(super) expired_horizon: Timestamp,
    /// The log is that of a follower.
    pub(super) follows: bool,
    /// See [`LogMarks::replicated_end`].
    pub(super) replicated_end: Offset,
}

impl CleaningJob {
    /// True if the job was taken from `log`, and that has not been truncated since.
    pub fn is_of(&self, log: &Log) -> bool {
        log.honours(&self.ticket)
    }

    /// What to compact.
    pub fn candidate(&self) -> &Candidate {
        &self.candidate
    }
}

impl Log {
    /// What a compaction would do; `None` if the log is empty.
    pub fn cleaning_candidate(&self) -> Result<Option<Candidate>, LogError> {
        self.check_online()?;
        let offsets = LogOffsets {
            log_start: self.log_start,
            log_end: self.log_end,
            last_stable: self.last_stable(),
            active_base: self.active.base(),
            checkpoint: self.marks.cleaned_to(),
        };
        self.measure(&offsets).map_err(|error| self.explain(error))
    }

    fn measure(&self, offsets: &LogOffsets) -> io::Result<Option<Candidate>> {
        let (now, config) = (self.expiry_time(), &self.config);
        let first_dirty = offsets.first_dirty();
        let dirty_base = self.closed.range(..=first_dirty).next_back();
        let dirty_base = dirty_base.map_or(first_dirty, |(base, _)| *base);
        let dirty = || self.closed.range(dirty_base..).map(|(_, segment)| &**segment);
        // Files are only opened if the settings require it.
        let mut too_young = None;
        if config.min_compaction_lag_ms > 0 {
            let times = dirty()
                .map(|segment| Ok((segment.base(), segment.largest(OnMiss::Wait)?.timestamp)));
            let times = times.collect::<io::Result<Vec<_>>>()?;
            too_young = first_too_young(times, now, config.min_compaction_lag_ms);
        }
        let mut overdue = false;
        if config.max_compaction_lag_ms < i64::MAX {
            let firsts = dirty().map(Segment::first_timestamp);
            let firsts = firsts.collect::<io::Result<Vec<_>>>()?;
            overdue = is_overdue(firsts.into_iter().flatten(), now, config.max_compaction_lag_ms);
        }
        let sizes = self.closed.values().map(|segment| segment.sizes()).collect::<Vec<_>>();
        Ok(Candidate::measure(&sizes, offsets, too_young, overdue))
    }

    fn last_stable(&self) -> Offset {
        let high_watermark = self.marks.high_watermark();
        let unstable = self.producers.get().first_unstable_offset();
        unstable.map_or(high_watermark, |unstable| unstable.min(high_watermark))
    }

    /// True if `candidate` still describes the log, and no repair is at work on it.
    pub fn may_clean(&self, candidate: &Candidate) -> bool {
        let end = candidate.first_uncleanable;
        let is_same = |now: Candidate| {
            now.first_dirty == candidate.first_dirty && now.first_uncleanable >= end
        };
        !self.marks.is_damaged()
            && !self.folder.has_writer()
            && self.segment(end).is_some()
            && self.cleaning_candidate().ok().flatten().is_some_and(is_same)
    }

    /// Takes the job for `candidate`.
    pub fn begin_cleaning(&self, candidate: Candidate) -> CleaningJob {
        let now = self.clock.wall();
        let view = |segment: &Segment| segment.view(&self.folder, now);
        let until = candidate.first_uncleanable;
        let later = self.closed.range(until..).map(|(_, segment)| &**segment).chain([&self.active]);
        let producers = self.producers().iter().map(|(producer_id, entry)| {
            let offset = entry.batches().last().map(|batch| batch.last_offset);
            (producer_id, LastOfProducer { offset, epoch: entry.epoch })
        });
        CleaningJob {
            folder: self.folder.clone(),
            config: self.config.clone(),
            ticket: self.ticket([]),
            _writer: self.folder.add_writer(),
            candidate,
            segments: self.closed.range(..until).map(|(_, segment)| view(segment)).collect(),
            later: later.filter(|segment| !segment.aborted().is_empty()).map(view).collect(),
            producers: producers.collect(),
            high_watermark: self.marks.high_watermark(),
            now,
            horizon_time: self.horizon_time(),
            expired_horizon: self.expired_horizon(),
            follows: self.following.is_some(),
            replicated_end: self.marks.replicated_end().min(until),
        }
    }

    /// Replaces the segments at `originals` by compacted ones, which are durable with their
    /// `.cleaned` names. Returns false, and removes the compacted segments, if the log has changed
    /// since the job was taken.
    pub fn replace_segments(
        &mut self,
        job: &CleaningJob,
        mut compacted: Vec<Segment>,
        originals: &[Segment],
    ) -> Result<bool, LogError> {
        let unchanged = self.honours(&job.ticket.for_segments(originals))
            && self.config.cleanup_policy.compact
            && !self.marks.is_damaged()
            && job.replicated_end <= self.marks.replicated_end();
        if !unchanged {
            // Files that remain after an error are removed at the next start.
            compacted.iter_mut().for_each(|segment| drop(segment.remove(Order::Derived)));
            return Ok(false);
        }
        compacted.iter_mut().for_each(|segment| segment.set_trust(Trust::Sparse));
        let bases = originals.first().zip(originals.last()).map(|it| it.0.base()..it.1.base() + 1);
        let replaced = self.swap(compacted, bases.unwrap_or_default(), None);
        self.publish_marks();
        replaced.map(|()| true).map_err(|error| self.explain(error))
    }

    /// Replaces the closed segments with these base offsets. Their batches are deleted, or moved to the
    /// folder `aside`. Loading relies on the order of the renames: see `loading.rs`.
    pub(in crate::log) fn swap(
        &mut self,
        mut compacted: Vec<Segment>,
        originals: Range<Offset>,
        aside: Option<&Path>,
    ) -> io::Result<()> {
        if let Err(error) = self.prepare_swap(&compacted, originals.clone()) {
            compacted.iter_mut().for_each(|segment| drop(segment.remove(Order::Derived)));
            return Err(error);
        }
        for segment in compacted.iter_mut().rev() {
            segment.rename(Phase::Swap)?;
        }
        let mut bases = Vec::new();
        for (base, segment) in self.closed.range_mut(originals) {
            let path = aside.map(|dir| dir.join(segment_file(*base, FileKind::Log)));
            path.map_or(Ok(()), |path| segment.set_aside(Some(path), Finding::Damage))?;
            segment.mark_deleted(aside.map_or(Order::Replaced, |_| Order::SetAside))?;
            bases.push(*base);
        }
        aside.map_or(Ok(()), |dir| self.folder.files.disk().sync_dir(dir))?;
        for segment in &mut compacted {
            segment.rename(Phase::Live)?;
        }
        for base in &bases {
            if let Some(old) = self.closed.remove(base) {
                self.remove_later(*old, None);
            }
        }
        self.closed.extend(compacted.into_iter().map(|segment| (segment.base(), segment.into())));
        bases.retain(|base| !self.closed.contains_key(base));
        bases.into_iter().try_for_each(|base| self.producers.forget_snapshot(base))
    }

    /// After an error, the log is as it was.
    fn prepare_swap(&self, compacted: &[Segment], originals: Range<Offset>) -> io::Result<()> {
        let new: Vec<_> = compacted.iter().map(Segment::base).collect();
        let old = self.closed.range(originals).map(|(base, _)| *base);
        self.folder.remove_abandoned(&new)?;
        self.folder.check_not_held(new.into_iter(), &[Phase::Cleaned])?;
        self.folder.check_not_held(old, &[Phase::Live, Phase::Deleted])
    }
}
