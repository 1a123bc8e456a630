//! Recovery after a shutdown that was not clean: truncates torn batches, and rebuilds indexes,
//! epochs and producer state from the others.
//!
//! The result has no holes. A power failure can take the unsynced end of a segment and leave the
//! next one, which is deleted then, as all segments after a truncated one: a follower fetches the
//! records again, and a leader must not serve a log in which acknowledged records are missing
//! between others.

use std::io::{self, IoSlice};

use super::file_names::Phase;
use super::loading::Loader;
use super::scan::{HeaderScan, SoundBatch, walk_sound};
use super::segment::{Appended, IndexRules, Segment};
use super::{LogKind, LogOptions};
use crate::records::append_plan::BatchFacts;
use crate::records::batch::{BatchView, MAGIC_V2};
use crate::sys::disk::DiskFile;
use crate::sys::page_cache::OnMiss;
use crate::types::Offset;

/// What had to be done to open a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Number of segments that were checked completely.
    pub segments_checked: usize,
    /// Number of unsynced segments that were deleted because records before them are missing.
    pub segments_deleted: usize,
    /// Number of bytes that were truncated.
    pub bytes_truncated: u64,
    /// A segment has lost its end, and later ones were kept.
    pub has_hole: bool,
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
        for segment in self.segments.values() {
            let file = segment.file()?;
            let mut scan = HeaderScan::new(&file, OnMiss::Wait, 0, segment.size());
            loop {
                match scan.next() {
                    Ok(Some(at)) if at.header.magic == MAGIC_V2 => {
                        self.epochs.note(at.header.leader_epoch, at.header.base_offset);
                    }
                    Ok(Some(_)) => {}
                    Ok(None) => break,
                    // A torn batch at the end, which recovery truncates.
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => break,
                    Err(error) => return Err(error),
                }
            }
        }
        self.epochs.write()
    }

    /// Recovers the segments, and returns the end of the log.
    pub(super) fn recover(&mut self) -> io::Result<Offset> {
        let LogOptions { clean, kind, recovery_point, log_start, .. } = self.options;
        let clean = clean && kind == LogKind::Partition;
        let recovery_point = recovery_point.unwrap_or(Offset::ZERO);
        // The segment with the recovery point is checked completely.
        let unsynced = if clean {
            Offset(i64::MAX)
        } else {
            let holding = self.segments.range(..=recovery_point).next_back();
            holding.map_or(recovery_point, |(base, _)| *base)
        };
        // The file with the epochs can be older or newer than the batches that follow.
        let epochs_before = self.epochs.clone();
        self.epochs.truncate_from_end(unsynced);
        let mut doubtful = unsynced;
        let mut next = Offset(i64::MIN);
        while let Some((base, segment)) = self.segments.range(next..).next() {
            let base = *base;
            next = base + 1;
            let following = self.segments.range(next..).next().map(|(base, _)| *base);
            let newest = base < doubtful && following.is_none();
            // The last sync may have ended with this segment before its indexes were complete.
            let is_last_synced = base < unsynced && following == Some(unsynced);
            let fault = match segment.index_fault(newest)? {
                None if newest => unreadable(segment)?,
                None if is_last_synced => segment.time_index_fault()?,
                fault => fault,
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
            match self.check_segment(base)? {
                Checked::Sound => {}
                // Later segments were synced: only this one is damaged.
                Checked::Incomplete if base < unsynced || self.options.recovery_point.is_none() => {
                    self.report.has_hole |= following.is_some();
                }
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
        let log_end = self.drop_if_before(log_start)?;
        self.finish_producers(log_end)?;
        if self.epochs.get() == epochs_before.get() {
            // Nothing to write.
            self.epochs = epochs_before;
        }
        self.epochs.write()?;
        Ok(log_end)
    }

    /// True for an empty last segment, of which there can be very many. It is left without index
    /// files.
    fn is_unused(&self, base: Offset) -> bool {
        let last = self.segments.last_key_value();
        last.is_some_and(|(last, segment)| *last == base && segment.is_blank())
    }

    /// Reads all batches of a segment and rebuilds its indexes.
    fn check_segment(&mut self, base: Offset) -> io::Result<Checked> {
        let now = self.options.clock.wall();
        let log_start = self.options.log_start;
        if self.producers.end() != base || self.report.segments_checked == 0 {
            let first = self.segments.first_key_value().map_or(base, |(first, _)| *first);
            self.producers.load_before(first, log_start, base, now)?;
            self.replay_producers(base, base)?;
        }
        let rules = self.index_rules();
        let following = self.segments.range(base + 1..).next().map(|(base, _)| *base);
        let Some(segment) = self.segments.get_mut(&base) else { return Ok(Checked::Sound) };
        let size = segment.size();
        let file = segment.file()?;
        if overflows(&*file, size, base, following)? {
            return Ok(Checked::Overflows);
        }
        segment.start_rebuild()?;
        let (epochs, producers) = (&mut self.epochs, &mut self.producers);
        let mut accept = |batch: &BatchFacts| {
            let header = &batch.header;
            segment.rebuild_with(header, &rules)?;
            if header.magic == MAGIC_V2
                && epochs.get().latest().is_none_or(|l| header.leader_epoch > l.epoch)
            {
                epochs.note(header.leader_epoch, header.base_offset);
            }
            producers.replay(batch, Some(segment.aborted_mut()))
        };
        let mut order = Order::new(base, following);
        walk_sound(&*file, 0, size, |batch| {
            let judged = order.next(facts(batch));
            judged.accepted.as_ref().map_or(Ok(()), &mut accept)?;
            Ok(judged.goes_on)
        })?;
        order.last().as_ref().map_or(Ok(()), &mut accept)?;
        segment.finish_rebuild()?;
        let (end, next) = (segment.size(), order.reached);
        if end < size {
            // Otherwise another power failure could bring the rest back, after other batches.
            segment.sync_batches()?;
        }
        self.producers.finish_segment(now)?;
        self.report.segments_checked += 1;
        let cut = size - end;
        if cut > 0 {
            tracing::warn!(dir = %self.folder.path.display(), %base, cut, %next, "truncated a damaged segment");
            self.report.bytes_truncated += cut;
            return Ok(Checked::Incomplete);
        }
        if following.is_some_and(|following| self.is_missing(base, next, following)) {
            tracing::warn!(dir = %self.folder.path.display(), %base, %next, "the end of a segment is missing");
            return Ok(Checked::Incomplete);
        }
        Ok(Checked::Sound)
    }

    /// True if a power failure has taken the unsynced end of the segment at `base`, which ends at
    /// `next` now: the `following` one began where it ended. Only compaction leaves gaps between
    /// segments, in records that were synced before, and gaps that are too large for a segment.
    fn is_missing(&self, base: Offset, next: Offset, following: Offset) -> bool {
        let LogOptions { recovery_point, log_start, cleaned_to, .. } = self.options;
        let synced = recovery_point.unwrap_or(Offset(i64::MAX));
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
        walk_sound(&*segment.file()?, 0, segment.size(), |batch| {
            let header = &batch.at.header;
            if parts.last().is_none_or(|part| !part.fits(header.last_offset())) {
                let base = if parts.is_empty() { base } else { header.base_offset };
                parts.push(Segment::create_cleaned(&self.folder, base, now)?);
            }
            let mut bytes = vec![0; header.total_len];
            segment.file()?.read_exact_at(&mut bytes, batch.at.position)?;
            let Some(part) = parts.last_mut() else { return Ok(false) };
            part.append(&mut [IoSlice::new(&bytes)], [Appended::from(header)], &rules)?;
            Ok(true)
        })?;
        tracing::warn!(dir = %self.folder.path.display(), %base, parts = parts.len(), "split a segment whose offset range is too large");
        for part in &mut parts {
            part.seal_durably()?;
        }
        for part in parts.iter_mut().rev() {
            part.rename(Phase::Swap)?;
        }
        segment.remove()?;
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
            segment.remove()?;
            self.producers.forget_snapshot(base)?;
            self.report.segments_deleted += 1;
        }
        self.folder.files.disk().sync_dir(&self.folder.path)
    }

    /// Returns the end of the log. A log that ends before its start offset is emptied, because its
    /// files are not those that the checkpoint belongs to.
    fn drop_if_before(&mut self, log_start: Offset) -> io::Result<Offset> {
        let now = self.options.clock.wall();
        if let Some(last) = self.segments.values().next_back() {
            let log_end = last.read_next_offset()?;
            if log_end >= log_start {
                return Ok(log_end);
            }
            tracing::warn!(dir = %self.folder.path.display(), %log_end, %log_start, "log ends before its start; emptying it");
            while let Some((_, mut segment)) = self.segments.pop_last() {
                segment.remove()?;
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

    fn finish_producers(&mut self, log_end: Offset) -> io::Result<()> {
        let bases = self.segments.keys().copied().collect::<Vec<_>>();
        self.producers.remove_strays(&bases)?;
        let now = self.options.clock.wall();
        let first = bases.first().copied().unwrap_or(log_end);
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

/// Applies the batches of a segment that are before `end` and not in the producer state yet.
pub(super) fn replay_segment(
    segment: &Segment,
    producers: &mut super::producer_files::ProducerFiles,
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

fn replay_batches(
    segment: &Segment,
    producers: &mut super::producer_files::ProducerFiles,
    end: Offset,
) -> io::Result<()> {
    let from = producers.end().max(segment.base());
    let Some(first) = segment.find(from, OnMiss::Wait)? else { return Ok(()) };
    let file = segment.file()?;
    let mut scan = HeaderScan::new(&file, OnMiss::Wait, first.position, segment.size());
    while let Some(at) = scan.next()? {
        if at.header.base_offset >= end {
            break;
        }
        let control;
        let batch = if at.header.attributes.is_control() && at.header.magic == MAGIC_V2 {
            let mut bytes = vec![0; at.header.total_len];
            file.read_exact_at(&mut bytes, at.position)?;
            control = bytes;
            SoundBatch { at, bytes: Some(&control) }
        } else {
            SoundBatch { at, bytes: None }
        };
        producers.replay(&facts(&batch), None)?;
    }
    Ok(())
}

/// The error that prevents finding the end of a segment, if any.
fn unreadable(segment: &Segment) -> io::Result<Option<&'static str>> {
    match segment.read_next_offset() {
        Ok(next) if next == segment.base() || segment.fits(next + -1) => Ok(None),
        Ok(_) => Ok(Some("the last offset does not belong into the segment")),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(Some("batches are damaged")),
        Err(error) => Err(error),
    }
}

/// The header of a batch, and its transaction marker.
fn facts(batch: &SoundBatch<'_>) -> BatchFacts {
    match batch.bytes.filter(|_| batch.at.header.attributes.is_control()) {
        Some(bytes) => match BatchView::parse(bytes) {
            Ok(view) => BatchFacts::of(&view),
            Err(_) => BatchFacts { header: batch.at.header, marker: None },
        },
        None => BatchFacts { header: batch.at.header, marker: None },
    }
}

/// The result of checking a segment.
enum Checked {
    /// All of it is valid.
    Sound,
    /// Its last records are missing: they were truncated, or a power failure has taken them.
    Incomplete,
    /// Unchanged; it must be split.
    Overflows,
}

/// Accepts batches as long as their offsets are plausible. Base offsets are not covered by
/// checksums, so that of an otherwise valid batch can be wrong.
struct Order {
    base: Offset,
    /// First offset of the next segment.
    following: Option<Offset>,
    /// End of the last accepted batch.
    reached: Offset,
    /// Accepted unless the next batch contradicts it.
    held: Option<BatchFacts>,
}

/// A batch to apply, and whether more can follow.
struct Judged {
    accepted: Option<BatchFacts>,
    goes_on: bool,
}

impl Order {
    fn new(base: Offset, following: Option<Offset>) -> Self {
        Self { base, following, reached: base, held: None }
    }

    fn next(&mut self, batch: BatchFacts) -> Judged {
        let header = &batch.header;
        let before = self.held.as_ref().map_or(self.reached, |held| held.header.next_offset());
        if self.fits(&batch) && header.base_offset >= before {
            let accepted = self.last();
            self.held = Some(batch);
            return Judged { accepted, goes_on: true };
        }
        // The previous batch left a gap, and without it this one continues the log: so the previous
        // offset is wrong.
        if self.fits(&batch)
            && header.base_offset >= self.reached
            && self.held.as_ref().is_some_and(|held| held.header.base_offset > self.reached)
        {
            self.held = None;
        }
        Judged { accepted: None, goes_on: false }
    }

    /// The batch that was held back, since nothing contradicts it.
    fn last(&mut self) -> Option<BatchFacts> {
        let held = self.held.take();
        self.reached = held.as_ref().map_or(self.reached, |held| held.header.next_offset());
        held
    }

    fn fits(&self, batch: &BatchFacts) -> bool {
        let (first, last) = (batch.header.base_offset, batch.header.last_offset());
        (self.base..=last).contains(&first)
            && last - self.base <= i64::from(i32::MAX)
            && self.following.is_none_or(|following| last < following)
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
    let (mut next, mut far) = (base, false);
    let end = walk_sound(file, 0, size, |batch| {
        let (first, last) = (batch.at.header.base_offset, batch.at.header.last_offset());
        far |= last - base > i64::from(i32::MAX);
        let in_order = next <= first && first <= last && last < following;
        next = batch.at.header.next_offset();
        Ok(in_order)
    })?;
    Ok(far && end == size)
}
