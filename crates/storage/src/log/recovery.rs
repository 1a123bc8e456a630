//! Recovery after a shutdown that was not clean: truncates torn batches, and rebuilds indexes,
//! epochs and producer state from the others.
//!
//! A power failure can take the unsynced end of a segment and leave the next one. Without other
//! replicas the log ends at such a hole, because a leader must not serve a log in which acknowledged
//! records are missing between others. Damage in what was synced, and any hole in a log with other
//! replicas, stays for a repair.

use std::io::{self, IoSlice};
use std::ops::{ControlFlow, Range};

use ottla_records::append_plan::BatchFacts;
use ottla_records::batch::{BatchHeader, BatchView, MAGIC_V2};
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::page_cache::OnMiss;
use ottla_system::sys::removal::{Finding, Order};
use ottla_types::Offset;

use super::damage::check::unless_damaged;
use super::damage::epochs::EpochVote;
use super::damage::walk::{PAGE, SegmentWalk, WalkedBatch};
use super::damage::{Damage, DamageKind, Trust};
use super::epochs::Epochs;
use super::file_names::Phase;
use super::loading::Loader;
use super::producer_files::ProducerFiles;
use super::scan::{BatchAt, walk_whole};
use super::segment::{Appended, IndexRules, Segment};
use super::write_back::Resume;
use super::{LogKind, LogOptions};

/// What had to be done to open a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Number of segments that were checked completely.
    pub segments_checked: usize,
    /// Number of unsynced segments that were deleted because records before them are missing.
    pub segments_deleted: usize,
    /// Number of bytes that were truncated.
    pub bytes_truncated: u64,
    /// Records are damaged or missing, and later ones were kept.
    pub has_hole: bool,
    /// Files of a clean stop show that the log was longer.
    pub lacks_end: bool,
    /// The file with leader epochs was damaged and has been rebuilt.
    pub epochs_rebuilt: bool,
    /// All segments were deleted, because they ended before the log start offset.
    pub emptied: bool,
    /// A segment was created, because there was none.
    pub created: bool,
}

impl RecoveryReport {
    /// True if files have changed.
    pub fn changed_anything(&self) -> bool {
        *self != Self::default()
    }
}

impl Loader {
    /// Rebuilds the leader epochs from the headers of the batches.
    pub(super) fn rebuild_epochs(&mut self) -> io::Result<()> {
        if !self.report.epochs_rebuilt {
            return Ok(());
        }
        let mut vote = EpochVote::new(&Epochs::default(), Offset(i64::MIN), self.leader_epoch);
        self.segments.values().try_for_each(|segment| vote.see_segment(segment))?;
        self.epochs.replace(&vote.result());
        self.epochs.write()
    }

    /// Recovers the segments, and returns the end of the log.
    pub(super) fn recover(&mut self) -> io::Result<Offset> {
        let LogOptions { clean, kind, recovery_point, log_start, .. } = self.options;
        let clean = clean && kind == LogKind::Partition;
        // A clean stop also leaves a snapshot at the end.
        let closed_at = recovery_point.or_else(|| self.producers.snapshots().last());
        let recovery_point = recovery_point.unwrap_or(Offset::ZERO);
        // The segment with the recovery point is checked, unless `resume_in` leaves out its beginning.
        let unsynced = if clean {
            Offset(i64::MAX)
        } else {
            let holding = self.segments.range(..=recovery_point).next_back();
            holding.map_or(recovery_point, |(base, _)| *base)
        };
        let last = self.segments.keys().next_back().copied().unwrap_or(Offset::ZERO);
        // A log gets a recovery point before its second segment.
        let torn_from =
            if clean { Offset(i64::MAX) } else { self.options.recovery_point.unwrap_or(last) };
        let torn_from = self.marker.map_or(torn_from, |marker| marker.torn_from.min(torn_from));
        // The file with the epochs can be older or newer than the unsynced batches. No batch here has
        // those of remote records.
        let first = self.segments.keys().next().filter(|_| self.options.config.tiering.is_some());
        let from = first.map_or(unsynced, |first| unsynced.max(*first));
        let resume = self.resume_in(unsynced)?;
        let from = resume.map_or(from, |resume| resume.offset);
        let mut vote = EpochVote::new(self.epochs.get(), from, self.leader_epoch);
        let marked = self.marker.map(|marker| self.segments.range(..=marker.from).next_back());
        let marked = marked.map(|found| found.map_or(Offset::ZERO, |(base, _)| *base));
        let mut doubtful = marked.map_or(unsynced, |from| from.min(unsynced));
        let (mut next, mut known_end) = (Offset(i64::MIN), None);
        while let Some((base, segment)) = self.segments.range(next..).next() {
            let base = *base;
            next = base + 1;
            let following = self.segments.range(next..).next().map(|(base, _)| *base);
            let newest = base < doubtful && following.is_none();
            // The last sync may have ended with this segment before its indexes were complete.
            let is_last_synced = base < unsynced && following == Some(unsynced);
            let fault = if newest {
                let end = end_after_clean_stop(segment, closed_at.unwrap_or(Offset::ZERO))?;
                known_end = end.ok();
                end.err()
            } else {
                index_fault(segment, is_last_synced)?
            };
            if base < doubtful && fault.is_none() {
                continue;
            }
            if let Some(reason) = fault.filter(|_| base < doubtful) {
                tracing::warn!(dir = %self.folder.path.display(), %base, reason, "checking segment");
            }
            if self.is_unused(base) {
                self.report.segments_checked += 1;
                break;
            }
            match self.check_segment(
                base,
                resume.filter(|it| it.base == base),
                torn_from,
                &mut vote,
            )? {
                Checked::Kept => {}
                Checked::Incomplete => {
                    self.delete_after(base)?;
                    break;
                }
                Checked::Overflows => {
                    self.split(base)?;
                    // The new segments have no index of aborted transactions yet.
                    doubtful = doubtful.min(base);
                    next = base;
                }
            }
        }
        self.adopt_epochs(&vote);
        let log_end = self.drop_if_before(log_start, known_end)?;
        self.finish_producers(log_end, resume)?;
        self.epochs.write()?;
        Ok(log_end)
    }

    fn adopt_epochs(&mut self, vote: &EpochVote) {
        let mut epochs = vote.result();
        // The file may be old, but not up to an epoch that the batches have, too. Where they disagree
        // before that, one of them is damaged, and other replicas must say which.
        let known = self.epochs.get().entries();
        let current = known.iter().rposition(|it| self.has_replicas && vote.has_won(it.epoch));
        if let Some(last) = current {
            let voted = std::mem::take(&mut epochs);
            let newer = voted.entries().iter().filter(|it| it.epoch > known[last].epoch);
            for entry in known[..=last].iter().chain(newer) {
                epochs.assign(entry.epoch, entry.start_offset);
            }
        }
        self.epochs.replace(&epochs);
    }

    /// True for an empty last segment, of which there can be very many. It is left without index
    /// files.
    fn is_unused(&self, base: Offset) -> bool {
        let last = self.segments.last_key_value();
        last.is_some_and(|(last, segment)| *last == base && segment.is_blank())
    }

    /// Reads the batches of a segment, all or those after `resume`, and rebuilds its indexes.
    fn check_segment(
        &mut self,
        base: Offset,
        resume: Option<Resume>,
        torn_from: Offset,
        vote: &mut EpochVote,
    ) -> io::Result<Checked> {
        let now = self.options.clock.wall();
        let log_start = self.options.log_start;
        let from = resume.map_or(base, |resume| resume.offset);
        if self.producers.end() != from || self.report.segments_checked == 0 {
            let first = self.segments.first_key_value().map_or(base, |(first, _)| *first);
            self.producers.load_before(first, log_start, from, now)?;
            self.replay_producers(from, from)?;
        }
        let following = self.segments.range(base + 1..).next().map(|(base, _)| *base);
        let stops_from = if self.has_replicas { Offset(i64::MAX) } else { torn_from };
        let rebuild = Rebuild { rules: self.index_rules(), stops_from, resumes: resume.is_some() };
        let Some(segment) = self.segments.get_mut(&base) else { return Ok(Checked::Kept) };
        let size = segment.size();
        if overflows(&*segment.file()?, size, base, following)? {
            return Ok(Checked::Overflows);
        }
        let mut walk = segment.walk(following)?;
        walk.unsynced_from = torn_from;
        let position = resume.map_or(0, |resume| resume.position);
        walk.skip_to(position, from);
        self.bytes_checked += size.saturating_sub(position);
        if self.has_replicas && following.is_none() && self.marker.is_none() {
            // A copy of a compacted log can end after a gap.
            let LogOptions { recovery_point, high_watermark, cleaned_to, .. } = self.options;
            let reached = [recovery_point, cleaned_to].into_iter().flatten();
            walk.confirmed_end = self.gaps.cleaned_to(reached.fold(high_watermark, Ord::max));
        }
        let (mut next, mut is_disputed) = (from, false);
        let has_transactions = rebuild.run(segment, &mut walk, &mut self.producers, |header| {
            is_disputed |= vote.see(header);
            next = header.next_offset();
        })?;
        let is_partition = self.options.kind == LogKind::Partition;
        self.disputed.extend((is_disputed && is_partition).then_some(base));
        let mut holes = walk.damaged().to_vec();
        let is_cut = |hole: &Damage| {
            hole.offsets.start >= stops_from || following.is_none() && hole.bytes.end == size
        };
        let cut = holes.iter().position(is_cut).and_then(|at| holes.drain(at..).next());
        if let Some(cut) = &cut {
            self.report.bytes_truncated +=
                cut_segment(segment, size, cut, torn_from, &self.options)?;
        }
        segment.finish_rebuild(cut.as_ref().map_or(size, |cut| cut.bytes.start))?;
        let is_synced = following.is_some_and(|following| following <= torn_from);
        if cut.is_some() || self.marker.is_some() || is_synced {
            // Otherwise another power failure could bring the rest back, after other batches, or tear
            // indexes that no flush is due for.
            segment.seal_durably()?;
        }
        self.producers.finish_segment(now)?;
        self.report.segments_checked += 1;
        let reached = holes.last().map_or(next, |hole| hole.offsets.end.max(next));
        let gap = following.filter(|following| cut.is_none() && *following > reached);
        self.has_transactions |= has_transactions && (gap.is_some() || !holes.is_empty());
        let checked = self.note_holes(base, holes, gap.map(|end| reached..end), torn_from);
        if let Some(segment) = resume.and_then(|_| self.segments.get_mut(&base)) {
            segment.set_trust(Trust::Unchecked);
        }
        Ok(match checked {
            Checked::Kept if cut.is_none() => Checked::Kept,
            _ => Checked::Incomplete,
        })
    }

    /// Notes the damage that stays in a segment, and decides about a gap after it.
    fn note_holes(
        &mut self,
        base: Offset,
        mut holes: Vec<Damage>,
        gap: Option<Range<Offset>>,
        torn_from: Offset,
    ) -> Checked {
        // The check of a segment decides about any other gap, with the help of the other replicas.
        let trust = if gap.is_some() { Trust::Unchecked } else { Trust::Dense };
        let unexplained = gap.clone().filter(|gap| self.is_unexplained(base, gap));
        let missing = gap.filter(|gap| self.is_missing(base, gap.start, gap.end, torn_from));
        let Some(segment) = self.segments.get_mut(&base) else { return Checked::Kept };
        let mut checked = Checked::Kept;
        if let Some(offsets) = missing {
            tracing::warn!(dir = %self.folder.path.display(), %base, next = %offsets.start, "the end of a segment is missing");
            if offsets.start < torn_from {
                self.report.has_hole = true;
            } else if self.has_replicas {
                holes.push(Damage::gap(segment, offsets));
            } else {
                checked = Checked::Incomplete;
            }
        }
        for hole in holes.iter_mut().filter(|hole| hole.offsets.start >= torn_from) {
            hole.kind = DamageKind::Torn;
        }
        // Producer state and epochs were derived without these records, so they wait for the repair.
        let gap = unexplained.filter(|gap| holes.iter().all(|hole| hole.offsets != *gap));
        holes.extend(gap.map(|gap| Damage::gap(segment, gap)));
        self.report.has_hole |= !holes.is_empty();
        segment.add_damage(holes);
        segment.set_trust(trust);
        checked
    }

    /// True if other replicas may fill a gap after the segment at `base` that no compaction has left.
    fn is_unexplained(&self, base: Offset, gap: &Range<Offset>) -> bool {
        let LogOptions { config, log_start, cleaned_to, .. } = &self.options;
        let cleaned_to = self.gaps.cleaned_to(cleaned_to.unwrap_or(Offset::ZERO));
        let unexplained = self.gaps.unexplained(base, gap.clone(), *log_start, cleaned_to);
        self.has_replicas && !config.cleanup_policy.compact && unexplained.as_ref() == Some(gap)
    }

    /// True if a power failure has taken the unsynced end of the segment at `base`, which ends at
    /// `next` now: the `following` one began where it ended. Only compaction leaves gaps between
    /// segments, in records that were synced before, and gaps that are too large for a segment.
    fn is_missing(&self, base: Offset, next: Offset, following: Offset, torn_from: Offset) -> bool {
        let LogOptions { recovery_point, log_start, cleaned_to, .. } = self.options;
        let synced = recovery_point.map_or(Offset(i64::MAX), |synced| synced.min(torn_from));
        let known = synced.max(log_start).max(cleaned_to.unwrap_or(Offset::ZERO));
        following > next.max(known) && following - base <= i64::from(i32::MAX)
    }

    fn index_rules(&self) -> IndexRules {
        IndexRules {
            interval_bytes: self.options.config.index_interval_bytes,
            max_bytes: self.options.config.segment_index_bytes,
        }
    }

    /// Splits a segment whose offsets do not fit into its indexes, which old versions of compaction
    /// wrote (KAFKA-6264). The new segments replace it as after a compaction.
    fn split(&mut self, base: Offset) -> io::Result<()> {
        let Some(mut segment) = self.segments.remove(&base) else { return Ok(()) };
        let (now, rules) = (self.options.clock.wall(), self.index_rules());
        let mut parts = Vec::<Segment>::new();
        walk_whole::<io::Error>(&*segment.file()?, 0, segment.size(), PAGE, |batch| {
            let header = batch.header();
            if parts.last().is_none_or(|part| !part.fits(header.last_offset())) {
                let base = if parts.is_empty() { base } else { header.base_offset };
                parts.push(Segment::create_cleaned(&self.folder, base, now)?);
            }
            let Some(part) = parts.last_mut() else { return Ok(false) };
            part.append(&mut [IoSlice::new(batch.bytes())], [Appended::from(header)], &rules)?;
            Ok(true)
        })?;
        tracing::warn!(dir = %self.folder.path.display(), %base, parts = parts.len(), "split a segment whose offset range is too large");
        for part in &mut parts {
            part.seal_durably()?;
        }
        for part in parts.iter_mut().rev() {
            part.rename(Phase::Swap)?;
        }
        segment.remove(Order::Replaced)?;
        for mut part in parts {
            part.rename(Phase::Live)?;
            self.segments.insert(part.base(), part);
        }
        self.folder.files.disk().sync_dir(&self.folder.path)
    }

    fn delete_after(&mut self, base: Offset) -> io::Result<()> {
        let after = self.segments.split_off(&(base + 1));
        for (base, mut segment) in after.into_iter().rev() {
            tracing::warn!(dir = %self.folder.path.display(), %base, "deleting a segment, because records before it are missing");
            if self.options.kind == LogKind::Partition {
                segment.set_aside(None, Finding::AfterHole)?;
                segment.remove(Order::SetAside)?;
            } else {
                // `raft/damage/` has set aside all that was synced.
                segment.remove(Order::InterruptedWrite)?;
            }
            self.producers.forget_snapshot(base)?;
            self.report.segments_deleted += 1;
        }
        self.folder.files.disk().sync_dir(&self.folder.path)
    }

    /// Returns the end of the log. A log that ends before its start offset is emptied, because its
    /// files are not those that the checkpoint belongs to.
    fn drop_if_before(
        &mut self,
        log_start: Offset,
        known_end: Option<Offset>,
    ) -> io::Result<Offset> {
        let now = self.options.clock.wall();
        if let Some(last) = self.segments.values().next_back() {
            let log_end = known_end.map_or_else(|| last.read_next_offset(), Ok)?;
            if log_end >= log_start {
                return Ok(log_end);
            }
            tracing::warn!(dir = %self.folder.path.display(), %log_end, %log_start, "log ends before its start; emptying it");
            while let Some((_, mut segment)) = self.segments.pop_last() {
                segment.remove(Order::LogStart)?;
            }
            self.epochs.clear();
            self.producers.restart(log_start)?;
            self.report.emptied = true;
        }
        let first = Segment::create_first(&self.folder, log_start, now)?;
        self.segments.insert(log_start, first);
        self.report.created = true;
        Ok(log_start)
    }

    fn finish_producers(&mut self, log_end: Offset, resume: Option<Resume>) -> io::Result<()> {
        let mut needed = self.segments.keys().copied().collect::<Vec<_>>();
        // Recovery does not advance the recovery point, so the next one may have to begin there too.
        needed.extend(resume.map(|resume| resume.offset));
        self.producers.remove_strays(&needed)?;
        let now = self.options.clock.wall();
        let first = self.segments.keys().next().copied().unwrap_or(log_end);
        self.producers.reload(self.options.log_start.max(first), log_end, now)?;
        self.replay_producers(log_end, log_end)?;
        self.producers.take_snapshot()
    }

    /// Advances the producer state from its snapshot to `end`, with the batches of the segments
    /// that begin before `before`.
    fn replay_producers(&mut self, before: Offset, end: Offset) -> io::Result<()> {
        let from = self.producers.end();
        if self.producers.is_tracked() && from < end {
            let first = self.segments.range(..=from).next_back().map_or(from, |(base, _)| *base);
            for segment in self.segments.range(first..before.max(first)).map(|(_, s)| s) {
                replay_segment(segment, &mut self.producers, end)?;
            }
        }
        self.producers.move_end(end);
        Ok(())
    }
}

/// Ends a segment, whose file has `size` bytes, where `hole` begins. Returns how many it loses.
fn cut_segment(
    segment: &mut Segment,
    size: u64,
    hole: &Damage,
    torn_from: Offset,
    options: &LogOptions,
) -> io::Result<u64> {
    let dir = segment.folder().path.clone();
    let is_torn = hole.offsets.start >= torn_from;
    let is_torn_end = is_torn && hole.bytes.end == size;
    let is_kept = !is_torn_end && options.kind == LogKind::Partition;
    if is_kept && is_torn {
        // A power failure stores pages in any order, which says nothing about the disk.
        segment.copy_aside(hole.bytes.start..size, Finding::AfterHole)?;
    } else if is_kept {
        segment.copy_aside(hole.bytes.start..size, Finding::Damage)?;
        options.health.note_damage(&dir, format_args!("{hole}. The log ends there"));
    }
    let why = if is_kept { Order::SetAside } else { Order::InterruptedWrite };
    segment.cut(hole.bytes.start, why)?;
    let cut = size - hole.bytes.start;
    tracing::warn!(dir = %dir.display(), base = %hole.base, cut, next = %hole.offsets.start, "truncated a damaged segment");
    Ok(cut)
}

/// Applies the batches of a segment that are before `end` and not in the producer state yet.
pub(super) fn replay_segment(
    segment: &Segment,
    producers: &mut ProducerFiles,
    end: Offset,
) -> io::Result<()> {
    match replay_batches(segment, producers, end) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(base = %segment.base(), %error, "producer state is incomplete: cannot read a segment to its end");
            Ok(())
        }
        other => other,
    }
}

fn replay_batches(segment: &Segment, producers: &mut ProducerFiles, end: Offset) -> io::Result<()> {
    let from = producers.end().max(segment.base());
    let Some(first) = segment.find(from, OnMiss::Wait)? else { return Ok(()) };
    let file = segment.file()?;
    let mut replay = |at: &BatchAt| {
        let mut facts = BatchFacts { header: at.header, marker: None };
        if at.header.attributes.is_control() && at.header.magic == MAGIC_V2 {
            let mut bytes = vec![0; at.header.total_len];
            file.read_exact_at(&mut bytes, at.position)?;
            facts = BatchView::parse(&bytes).map_or(facts, |batch| BatchFacts::of(&batch));
        }
        producers.replay(&facts, None)
    };
    let mut replayed = Ok(());
    segment.scan(first.position, OnMiss::Wait, |at| {
        if at.header.base_offset < end {
            replayed = replay(at);
        }
        let goes_on = at.header.base_offset < end && replayed.is_ok();
        if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    replayed
}

/// Why the indexes of any other segment than the last one after a clean shutdown must be rebuilt.
fn index_fault(segment: &Segment, is_last_synced: bool) -> io::Result<Option<&'static str>> {
    match segment.index_fault(false)? {
        None if is_last_synced => segment.time_index_fault(),
        fault => Ok(fault),
    }
}

/// Returns the end of the last segment after a clean shutdown at `closed_at`, or else why the segment must
/// be checked.
fn end_after_clean_stop(
    segment: &Segment,
    closed_at: Offset,
) -> io::Result<Result<Offset, &'static str>> {
    let (sizes, [log, index, time_index, _]) = (segment.sizes(), segment.slots());
    // Nothing may be written while these are open.
    let _files = [(log, sizes.size), (index, sizes.index), (time_index, sizes.time_index)]
        .map(|(slot, len)| if len > 0 { slot.open_for_reading() } else { None });
    if let Some(fault) = segment.index_fault(true)? {
        return Ok(Err(fault));
    }
    Ok(match segment.read_next_offset() {
        Ok(next) if closed_at > Offset::ZERO && next != closed_at => {
            Err("the log does not end at its recovery point")
        }
        Ok(next) if next == segment.base() || segment.fits(next + -1) => Ok(next),
        Ok(_) => Err("the last offset does not belong into the segment"),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err("batches are damaged"),
        Err(error) => return Err(error),
    })
}

/// The result of checking a segment.
enum Checked {
    /// The log goes on after it.
    Kept,
    /// The log ends with it: its last records were truncated, or a power failure has taken them.
    Incomplete,
    /// Unchanged; it must be split.
    Overflows,
}

/// How the indexes of a segment are derived from its batches.
pub(super) struct Rebuild {
    pub(super) rules: IndexRules,
    /// Batches after damage at this offset or later are left out.
    pub(super) stops_from: Offset,
    /// The indexes have the batches that the walk leaves out.
    pub(super) resumes: bool,
}

impl Rebuild {
    /// Also advances `producers`, and passes each batch to `visit`. True if there are transactions.
    pub(super) fn run(
        &self,
        segment: &mut Segment,
        walk: &mut SegmentWalk,
        producers: &mut ProducerFiles,
        mut visit: impl FnMut(&BatchHeader),
    ) -> io::Result<bool> {
        let mut has_transactions =
            !segment.aborted().is_empty() || producers.get().first_undecided_offset().is_some();
        if !self.resumes {
            segment.start_rebuild()?;
        }
        while let Some(WalkedBatch { position, facts }) = walk.next()? {
            if walk.damaged().last().is_some_and(|hole| hole.offsets.start >= self.stops_from) {
                break;
            }
            segment.rebuild_with(position, &facts.header, &self.rules)?;
            producers.replay(&facts, Some(segment.aborted_mut()))?;
            has_transactions |= facts.header.attributes.is_transactional();
            visit(&facts.header);
        }
        Ok(has_transactions)
    }
}

/// True if the offsets of a segment increase up to the `following` segment, but are too far from
/// its base for the indexes. In the last segment such an offset counts as damaged.
fn overflows(
    file: &dyn DiskFile,
    size: u64,
    base: Offset,
    following: Option<Offset>,
) -> io::Result<bool> {
    let Some(following) = following.filter(|next| *next - base > i64::from(i32::MAX)) else {
        return Ok(false);
    };
    let (mut next, mut far, mut in_order) = (base, false, true);
    let walked = walk_whole(file, 0, size, PAGE, |batch| {
        let (first, last) = (batch.header().base_offset, batch.header().last_offset());
        far |= last - base > i64::from(i32::MAX);
        in_order = next <= first && first <= last && last < following;
        next = batch.header().next_offset();
        Ok(in_order)
    });
    Ok(unless_damaged(walked)?.is_some() && in_order && far)
}
