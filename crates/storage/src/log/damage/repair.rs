//! Replaces damage in a log by batches of other replicas.
//!
//! A [`Rewrite`] copies a segment without the log's lock and takes fetched batches in place of the
//! damaged bytes. It replaces the segment as a compaction does, so the own copy stays until then.
//!
//! Producer state and indexes of aborted transactions that recovery has derived from a log with
//! holes are incomplete. The file `RepairMarker` says so until they are derived again.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::epoch_scan::note_epochs;
use super::walk::{DamagedRange, PAGE};
use super::{Damage, DamageKind, Trust};
use crate::log::epochs::Epochs;
use crate::log::files::Folder;
use crate::log::producer_files::ProducerFiles;
use crate::log::recovery::{Rebuild, replay_segment};
use crate::log::segment::Segment;
use crate::log::{Log, LogError, Ticket};
use crate::records::batch::{BatchView, LOG_OVERHEAD, MAGIC_V2};
use crate::sys::disk::{read_small_file, replace_file};
use crate::sys::page_cache::OnMiss;
use crate::sys::removal::{Finding, Order};
use crate::types::{LeaderEpoch, Offset, Timestamp};

/// The name of the marker's file, which Kafka ignores.
pub(in crate::log) const REPAIR_MARKER: &str = "repair-checkpoint";

/// Recovery has kept a log with holes. Its file has the two offsets, on a line each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) struct RepairMarker {
    /// The first segment with a hole. Each start checks the log from there on.
    pub(in crate::log) from: Offset,
    /// Holes from this offset on are torn, however far the log has been synced since.
    pub(in crate::log) torn_from: Offset,
    /// The log has transactions, so the holes can decide which records are committed.
    pub(in crate::log) has_transactions: bool,
}

impl RepairMarker {
    /// For holes that are not torn.
    pub(in crate::log) fn of_holes_from(from: Offset) -> Self {
        Self { from, torn_from: Offset(i64::MAX), has_transactions: false }
    }

    /// One that cannot be understood has the whole log checked.
    pub(in crate::log) fn read(folder: &Folder) -> io::Result<Self> {
        let path = folder.path.join(REPAIR_MARKER);
        let bytes = read_small_file(&**folder.files.disk(), &path, PAGE)?.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let mut offsets = text.lines().map(|line| line.parse().ok().map(Offset));
        let from = offsets.next().flatten().unwrap_or(Offset::ZERO);
        let torn_from = offsets.next().flatten().unwrap_or(Offset(i64::MAX));
        Ok(Self { from, torn_from, has_transactions: false })
    }

    pub(in crate::log) fn write(&self, folder: &Folder) -> io::Result<()> {
        let text = format!("{}\n{}\n", self.from, self.torn_from);
        replace_file(&**folder.files.disk(), &folder.path.join(REPAIR_MARKER), text.as_bytes())
    }
}

/// A copy of a segment in which damage is replaced.
#[derive(Debug)]
pub struct Rewrite {
    folder: Arc<Folder>,
    /// The last of the segments that it replaces.
    original: Segment,
    originals: Vec<Segment>,
    /// It replaces all closed segments, and copies nothing from them.
    pub is_whole: bool,
    ticket: Ticket,
    now: Timestamp,
    /// Fetched batches that would exceed it begin another segment.
    segment_bytes: u64,
    /// The epochs of the log, by which batches of another history are recognized.
    pub epochs: Epochs,
    /// The segment's damage, in order.
    pub damage: Vec<Damage>,
    /// The holes that follow its last one without a batch in between.
    next_holes: Range<Offset>,
    /// The position in the original up to which it is copied or replaced.
    copied: u64,
    written: Vec<Segment>,
    /// The number of segments and the size of the last one before the present patch.
    before_patch: (usize, u64),
    /// The damage that was replaced.
    pub replaced: Vec<Damage>,
    /// The damage whose first batches were found. Its bytes stay behind them.
    pub shortened: Vec<Damage>,
    /// The end of the last fetched batch.
    patched_to: Offset,
    /// A batch that replaces one with a wrong epoch contradicts the log's epochs, too.
    corrects_epochs: bool,
}

impl Rewrite {
    /// Takes the next fetched batch for `damage`.
    pub fn patch(&mut self, damage: &Damage, batch: &BatchView<'_>) -> io::Result<()> {
        self.copy_until(damage.bytes.start)?;
        let (header, last) = (batch.header(), self.written.last());
        let size = last.map_or(0, Segment::size);
        let is_full = size > 0 && size + header.total_len as u64 > self.segment_bytes;
        let is_far = last.is_some_and(|last| !last.fits(header.last_offset()));
        if damage.bytes.end == self.original.size() && (is_full || is_far) {
            // As in a roll, the new segment begins where the last one ends.
            let end = self.patched_to.max(damage.offsets.start).min(header.base_offset);
            let base = if is_far { header.base_offset } else { end };
            self.written.push(Segment::create_cleaned(&self.folder, base, self.now)?);
        }
        self.patched_to = header.next_offset();
        self.corrects_epochs |= damage.kind == DamageKind::Epoch
            && self.epochs.epoch_for_offset(header.base_offset) != Some(header.leader_epoch);
        self.written.last_mut().map_or(Ok(()), |last| last.append_unindexed(batch.bytes()))
    }

    /// The batches since the last patch replace `damage`.
    pub fn commit_patch(&mut self, damage: &Damage) -> io::Result<()> {
        self.copy_until(damage.bytes.start)?;
        self.copied = damage.bytes.end;
        self.replaced.push(damage.clone());
        self.note_end();
        Ok(())
    }

    /// The batches since the last patch are the first ones of `damage`.
    pub fn commit_prefix(&mut self, damage: &Damage) {
        self.shortened.push(damage.clone());
        self.note_end();
    }

    /// The offset of the first sound batch after `damage`.
    pub fn anchor(&self, damage: &Damage) -> Offset {
        let end = damage.offsets.end;
        if end == self.next_holes.start { self.next_holes.end } else { end }
    }

    /// The first of the damaged bytes, at most `limit`.
    pub fn damaged_bytes(&self, damage: &Damage, limit: usize) -> io::Result<Vec<u8>> {
        let len = usize::try_from(damage.bytes.end - damage.bytes.start).unwrap_or(limit);
        self.original.file()?.read_to_end_at(damage.bytes.start, len.min(limit))
    }

    /// The batches since the last patch are dropped, and the damaged bytes stay.
    pub fn undo_patch(&mut self) -> io::Result<()> {
        let (count, size) = self.before_patch;
        self.patched_to = Offset::ZERO;
        self.written.drain(count..).try_for_each(|mut segment| segment.remove(Order::Derived))?;
        self.written.last_mut().map_or(Ok(()), |last| last.cut(size, Order::Derived))
    }

    /// Keeps a copy of the bytes of `damage` beside the log.
    pub fn set_aside(&self, damage: &Damage) -> io::Result<()> {
        self.original.copy_aside(damage.bytes.clone(), Finding::Damage)
    }

    /// Copies the rest, and makes the new files durable.
    pub fn finish(&mut self) -> io::Result<()> {
        self.copy_until(self.original.size())?;
        let modified = self.original.file()?.modified()?;
        self.written.iter().try_for_each(|segment| {
            segment.file()?.set_modified(modified)?;
            segment.sync_batches()
        })
    }

    fn base(&self) -> Offset {
        self.originals.first().map_or_else(|| self.original.base(), Segment::base)
    }

    fn copy_until(&mut self, end: u64) -> io::Result<()> {
        if self.written.is_empty() {
            let base = self.base();
            self.written.push(Segment::create_cleaned(&self.folder, base, self.now)?);
            self.note_end();
        }
        if let Some(last) = self.written.last_mut().filter(|_| self.copied < end) {
            self.original.read_pages(self.copied..end, |page| last.append_unindexed(page))?;
            self.copied = end;
            self.note_end();
        }
        Ok(())
    }

    fn note_end(&mut self) {
        self.before_patch = (self.written.len(), self.written.last().map_or(0, Segment::size));
    }
}

impl Drop for Rewrite {
    fn drop(&mut self) {
        // Files that cannot be removed are removed at the next start.
        self.written.iter_mut().for_each(|segment| drop(segment.remove(Order::Derived)));
    }
}

impl Log {
    /// Begins to rewrite the first segment at or after `base` with damage; `None` if there is none.
    pub fn begin_rewrite(&mut self, base: Offset) -> Result<Option<Rewrite>, LogError> {
        self.check_online()?;
        let Some(base) = self.damage().map(|damage| damage.base).find(|it| *it >= base) else {
            // The log start may have passed the last hole.
            self.settle_damage().map_err(|error| self.broken(error))?;
            return Ok(None);
        };
        if base == self.active.base() {
            self.roll_to(self.log_end).map_err(|error| self.explain(error))?;
        }
        let damage = self.damage().filter(|damage| damage.base == base).cloned().collect();
        Ok(self.segment(base).map(|segment| self.rewrite_of(segment, damage)))
    }

    /// Begins to replace all closed segments. Its one damage stands for all their offsets.
    pub fn begin_whole_rewrite(&self) -> Option<Rewrite> {
        let last = self.closed.values().next_back()?;
        let (bytes, offsets) = (last.size()..last.size(), self.first_base()..self.active.base());
        let all = Damage::new(DamageKind::Corrupt, offsets.start, DamagedRange { bytes, offsets });
        let mut rewrite = self.rewrite_of(last, vec![all]);
        rewrite.originals =
            self.closed.values().map(|it| it.view(&self.folder, rewrite.now)).collect();
        rewrite.ticket = self.ticket(self.closed.values().map(|segment| &**segment));
        (rewrite.is_whole, rewrite.copied) = (true, last.size());
        Some(rewrite)
    }

    fn rewrite_of(&self, segment: &Segment, damage: Vec<Damage>) -> Rewrite {
        let now = self.clock.wall();
        let end = damage.last().map_or(Offset::NONE, |last| last.offsets.end);
        let extend =
            |end, hole: &Damage| if hole.offsets.start == end { hole.offsets.end } else { end };
        Rewrite {
            next_holes: end..self.segments().flat_map(Segment::holes).fold(end, extend),
            folder: Arc::clone(&self.folder),
            original: segment.view(&self.folder, now),
            originals: vec![segment.view(&self.folder, now)],
            is_whole: false,
            ticket: self.ticket([segment]),
            now,
            segment_bytes: self.config.segment_bytes.min(i32::MAX as u64),
            epochs: self.epochs().clone(),
            damage,
            copied: 0,
            written: Vec::new(),
            before_patch: (0, 0),
            replaced: Vec::new(),
            shortened: Vec::new(),
            patched_to: Offset::ZERO,
            corrects_epochs: false,
        }
    }

    /// True if the segments of `rewrite` are as they were when that began.
    pub fn awaits(&self, rewrite: &Rewrite) -> bool {
        self.honours(&rewrite.ticket)
    }

    /// Replaces a segment by its finished rewrite, which the log [awaits](Self::awaits).
    pub fn finish_rewrite(&mut self, rewrite: &mut Rewrite) -> Result<(), LogError> {
        let replaced = self.replace_by(rewrite);
        self.publish_marks();
        replaced.map_err(|error| self.broken(error))
    }

    fn replace_by(&mut self, rewrite: &mut Rewrite) -> io::Result<()> {
        let (first, written) = (rewrite.base(), std::mem::take(&mut rewrite.written));
        let last = written.last().map_or(first, Segment::base);
        let end = self.segments_from(rewrite.original.base()).next().map_or(last, |(_, end)| end);
        let is_left = |it: &&Damage| {
            !rewrite.is_whole && !rewrite.replaced.contains(it) && !rewrite.shortened.contains(it)
        };
        let mut left: Vec<_> =
            self.segment(first).iter().flat_map(|it| it.holes()).filter(is_left).cloned().collect();
        if rewrite.is_whole {
            // The source may have compacted less than this replica, or more.
            self.gaps.add(&self.folder, Offset::ZERO..end)?;
            self.marks.cut_at(self.log_start);
            self.rewound.iter().try_for_each(|checkpoints| checkpoints.recovery_point_rewound())?;
        }
        self.swap(written, &rewrite.originals)?;
        let open_gap = left.iter().find(|it| it.bytes.is_empty()).map(|gap| gap.offsets.start);
        self.remove_orphans(first..open_gap.unwrap_or(end), true)?;
        self.sync_names()?;
        if let Some(segment) = self.segment_mut(first) {
            // The rebuild finds the new positions of the others.
            let gaps = left.iter_mut().filter(|it| it.bytes.is_empty());
            gaps.for_each(|gap| gap.bytes = segment.size()..segment.size());
            segment.add_damage(left);
        }
        self.rebuild_indexes(first, last)?;
        if let Some(segment) =
            self.segment(last).filter(|it| it.holes().all(|hole| hole.offsets.end < end))
        {
            let reached = segment.read_next_offset()?;
            if rewrite.shortened.iter().any(|it| it.bytes.is_empty()) {
                let rest =
                    DamagedRange { bytes: segment.size()..segment.size(), offsets: reached..end };
                let rest = Damage::new(DamageKind::Gap, last, rest);
                self.segment_mut(last).map(|segment| segment.add_damage(vec![rest]));
            } else if reached < end && rewrite.replaced.iter().any(|it| it.offsets.end >= end) {
                // The other replicas have this gap, too.
                self.gaps.add(&self.folder, reached..end)?;
            } else if reached < end {
                // Nobody was asked for these offsets: the next segment may be missing.
                self.segment_mut(last).iter_mut().for_each(|it| it.set_trust(Trust::Unchecked));
            }
        }
        if rewrite.is_whole || rewrite.corrects_epochs {
            self.rebuild_epochs()?;
        }
        self.marks.set_uncleanable(false);
        self.settle_damage()
    }

    /// Applies that no replica has the batches for `damage`. A gap is accepted, wrong epochs are
    /// rebuilt from the batches, and a torn hole becomes lasting damage.
    pub fn give_up(&mut self, damage: &Damage) -> Result<(), LogError> {
        let Some(segment) = self.segment_mut(damage.base) else { return Ok(()) };
        segment.give_up(damage);
        let settled = match damage.kind {
            DamageKind::Epoch => self.settle_epoch(damage),
            DamageKind::Gap => {
                let gap = damage.offsets.clone();
                self.gaps
                    .add(&self.folder, gap.clone())
                    .and_then(|()| self.remove_orphans(gap, false))
            }
            DamageKind::Corrupt | DamageKind::Torn => Ok(()),
        };
        if damage.kind == DamageKind::Torn {
            // Otherwise the next recovery would take it for torn again, and end the log there.
            self.flush(self.log_end)?;
            let noted = self.rewound.iter().try_for_each(|it| it.recovery_point_rewound());
            noted.map_err(|error| self.explain(error))?;
        }
        settled.and_then(|()| self.settle_damage()).map_err(|error| self.broken(error))
    }

    /// Mends `damage` if only leader epochs are wrong in it; false if more is. For damage that no
    /// replica can replace: the batches get the epochs that the log has for them. `current` is the
    /// partition's leader epoch.
    pub fn restore_epochs(
        &mut self,
        damage: &Damage,
        current: LeaderEpoch,
    ) -> Result<bool, LogError> {
        let wrong = self.wrong_epochs(damage, current).map_err(|error| self.explain(error))?;
        let Some(wrong) = wrong.filter(|wrong| !wrong.is_empty()) else { return Ok(false) };
        let mut restore = || {
            for (position, offset, epoch) in &wrong {
                self.write_epoch(damage.base, *position, *offset, *epoch)?;
            }
            self.segment_mut(damage.base).iter_mut().for_each(|segment| segment.forget(damage));
            self.rebuild_indexes(damage.base, damage.base)?;
            self.settle_damage()
        };
        let restored = restore();
        self.publish_marks();
        restored.map(|()| true).map_err(|error| self.broken(error))
    }

    /// Position, base offset and right epoch of each batch in `damage` whose epoch is wrong.
    /// `None` unless batches with right checksums and offsets fill it.
    fn wrong_epochs(
        &self,
        damage: &Damage,
        current: LeaderEpoch,
    ) -> io::Result<Option<Vec<(u64, Offset, LeaderEpoch)>>> {
        let segment = self.segment(damage.base).filter(|it| it.damage().contains(damage));
        let Some(segment) = segment else { return Ok(None) };
        let (mut walk, mut wrong) = (segment.walk(None)?, Vec::new());
        let (mut position, mut next) = (damage.bytes.start, damage.offsets.start);
        while position < damage.bytes.end {
            let Some(batch) = walk.batch_at(position)? else { return Ok(None) };
            let header = batch.facts.header;
            if header.magic != MAGIC_V2 || header.base_offset < next {
                return Ok(None);
            }
            let epoch = self.epochs().epoch_for_offset(header.base_offset.max(self.log_start));
            let overrules = |known: &LeaderEpoch| match damage.kind {
                // Either could be wrong, but no leader has written an epoch that has not begun.
                DamageKind::Epoch => (*known..header.leader_epoch).contains(&current),
                _ => *known != header.leader_epoch,
            };
            wrong.extend(epoch.filter(overrules).map(|it| (position, header.base_offset, it)));
            (position, next) = (batch.end(), header.next_offset());
        }
        Ok((position == damage.bytes.end && next <= damage.offsets.end).then_some(wrong))
    }

    /// Ends the log at its first torn hole, as recovery does without other replicas. What follows is
    /// set aside. False if there is no such hole.
    pub fn cut_at_torn(&mut self) -> Result<bool, LogError> {
        let Some(torn) = self.first_torn().cloned() else { return Ok(false) };
        tracing::warn!(dir = %self.folder.path.display(), "No replica has what a crash has taken, so the log ends there: {torn}");
        // From the end, so that a crash leaves no other hole.
        let rest: Vec<_> = self.segments_from(torn.base).map(|(segment, _)| segment).collect();
        let kept = rest.iter().rev().try_for_each(|segment| match segment.base() == torn.base {
            true => segment.copy_aside(torn.bytes.start..segment.size(), Finding::AfterHole),
            false => segment.set_aside(None, Finding::AfterHole),
        });
        kept.map_err(|error| self.broken(error))?;
        self.truncate_to(torn.offsets.start, Order::SetAside)
    }

    /// Reports the holes that recovery has kept, and writes or removes the marker.
    pub(in crate::log) fn note_recovered_damage(
        &mut self,
        marker: Option<RepairMarker>,
        has_transactions: bool,
    ) -> io::Result<()> {
        self.damage().for_each(|damage| self.report(damage));
        self.incomplete = marker.map(Box::new);
        let Some(from) = self.damage().next().map(|damage| damage.base) else {
            return self.settle_damage();
        };
        self.mark_incomplete(from)?;
        self.incomplete.iter_mut().for_each(|marker| marker.has_transactions = has_transactions);
        Ok(())
    }

    /// Writes the marker for the present holes, of which one is in the segment at `base`.
    fn mark_incomplete(&mut self, base: Offset) -> io::Result<()> {
        let known = self.incomplete.as_deref();
        let marker = RepairMarker {
            from: known.map_or(base, |known| known.from.min(base)),
            torn_from: self.torn_from(),
            has_transactions: known.is_some_and(|known| known.has_transactions),
        };
        self.incomplete = Some(Box::new(marker));
        marker.write(&self.folder)
    }

    fn torn_from(&self) -> Offset {
        self.first_torn().map_or(Offset(i64::MAX), |torn| torn.offsets.start)
    }

    /// Derives again what was derived from a log with holes, once the last one is gone.
    pub(in crate::log) fn settle_damage(&mut self) -> io::Result<()> {
        let has_holes = self.damage().any(Damage::is_unreadable);
        self.marks.set_damaged(self.damage().next().is_some());
        let Some(marker) = self.incomplete.as_deref().copied() else { return Ok(()) };
        if has_holes {
            let is_current = marker.torn_from == self.torn_from();
            return if is_current { Ok(()) } else { self.mark_incomplete(marker.from) };
        }
        self.incomplete = None;
        let from = self.base_for(marker.from);
        self.producers.forget_snapshots_after(from)?;
        self.producers = self.rebuild_indexes_of(from..Offset(i64::MAX))?;
        self.producers.move_end(self.log_end);
        self.producers.get_mut().on_high_watermark(self.marks.high_watermark());
        self.rebuild_epochs()?;
        if self.damage().any(Damage::is_unreadable) {
            return self.mark_incomplete(from);
        }
        self.remove_repair_marker()
    }

    /// First syncs what was rebuilt below the recovery point, which no flush would do.
    fn remove_repair_marker(&mut self) -> io::Result<()> {
        let mut files = Vec::new();
        self.producers.files_to_sync(&mut files)?;
        self.epochs.file_to_sync(&mut files)?;
        files.iter().try_for_each(|file| file.sync())?;
        self.sync_names()?;
        let removed = self
            .folder
            .files
            .disk()
            .delete_file(&self.folder.path.join(REPAIR_MARKER), Order::Derived);
        self.folder.changed(removed)
    }

    /// Rebuilds the indexes of the segments from `first` to `last`. This reads them under the lock.
    pub(in crate::log) fn rebuild_indexes(
        &mut self,
        first: Offset,
        last: Offset,
    ) -> io::Result<()> {
        // A crash must not leave an index that is half written.
        let is_marked = self.incomplete.is_some();
        self.mark_incomplete(first)?;
        let scratch = self.rebuild_indexes_of(first..last + 1)?;
        self.producers.adopt_snapshots(scratch);
        let is_corrupt = |damage: &Damage| damage.is_unreadable() && !damage.bytes.is_empty();
        if is_marked || self.damage().any(|it| (first..=last).contains(&it.base) && is_corrupt(it))
        {
            return Ok(());
        }
        self.incomplete = None;
        self.remove_repair_marker()
    }

    /// Returns the producer state after these segments.
    fn rebuild_indexes_of(&mut self, bases: Range<Offset>) -> io::Result<ProducerFiles> {
        self.rewinds += 1;
        self.settled = false;
        let (now, rules) = (self.clock.wall(), self.index_rules());
        let mut producers = self.producers.scratch();
        producers.load_before(self.first_base(), self.log_start, bases.start, now)?;
        for (segment, _) in self.segments_from(producers.end()) {
            if segment.base() < bases.start {
                replay_segment(segment, &mut producers, bases.start)?;
            }
        }
        let ends = self.segments_from(bases.start).map(|(segment, end)| (segment.base(), end));
        for (base, end) in ends.filter(|(base, _)| bases.contains(base)).collect::<Vec<_>>() {
            let is_active = base == self.active.base();
            let epochs = self.epochs().clone();
            let Some(segment) = self.segment_mut(base) else { continue };
            let (mut walk, size) = (segment.walk(Some(end))?, segment.size());
            walk.known_epochs = epochs;
            producers.move_end(base);
            let rebuild = Rebuild { rules, stops_from: Offset(i64::MAX) };
            let has_transactions = rebuild.run(segment, &mut walk, &mut producers, |_| ())?;
            segment.finish_rebuild(size)?;
            segment.seal_durably()?;
            let corrupt = walk.damaged().iter().cloned();
            let found = corrupt.map(|range| Damage::new(DamageKind::Corrupt, base, range));
            segment.add_damage(found.collect()).iter().for_each(|damage| self.report(damage));
            if let Some(marker) = self.incomplete.as_mut().filter(|_| !walk.damaged().is_empty()) {
                marker.has_transactions |= has_transactions;
            }
            if !is_active {
                producers.move_end(end);
                producers.finish_segment(now)?;
            }
        }
        Ok(producers)
    }

    /// Makes a batch and the log's epochs agree. If its neighbours contradict the batch, it gets the
    /// log's epoch, which no checksum covers.
    fn settle_epoch(&mut self, damage: &Damage) -> io::Result<()> {
        let offset = damage.offsets.start;
        let is_stray = self.rebuild_epochs()?.contains(&offset);
        let epoch = self.epochs().epoch_for_offset(offset).filter(|_| is_stray);
        let Some((segment, epoch)) = self.segment(damage.base).zip(epoch) else { return Ok(()) };
        // The log may have changed since the damage was found.
        let batch = segment.find(offset, OnMiss::Wait)?;
        let Some(batch) = batch.filter(|it| it.header.base_offset == offset) else { return Ok(()) };
        self.write_epoch(damage.base, batch.position, offset, epoch)
    }

    fn write_epoch(
        &self,
        base: Offset,
        position: u64,
        offset: Offset,
        epoch: LeaderEpoch,
    ) -> io::Result<()> {
        let Some(segment) = self.segment(base) else { return Ok(()) };
        let file = segment.file()?;
        file.write_at(&epoch.0.to_be_bytes(), position + LOG_OVERHEAD as u64)?;
        tracing::warn!(dir = %self.dir().display(), %offset, %epoch, "corrected the leader epoch of a batch");
        file.sync()
    }

    /// Takes the leader epochs from the batches. Later ones, which have no records yet, stay. Returns
    /// the offsets of batches whose epoch has not counted.
    fn rebuild_epochs(&mut self) -> io::Result<Vec<Offset>> {
        let mut epochs = self.epochs.clone();
        match self.config.tiering {
            Some(_) => epochs.truncate_from_end(self.first_base()),
            None => epochs.clear(),
        }
        let strays = note_epochs(&mut self.segments(), self.epochs(), &mut epochs)?;
        let latest = epochs.get().latest().map(|entry| entry.epoch);
        for entry in self.epochs().entries() {
            if entry.start_offset >= self.log_end && Some(entry.epoch) > latest {
                epochs.note(entry.epoch, entry.start_offset);
            }
        }
        epochs.truncate_from_start(self.log_start);
        self.epochs = epochs;
        self.settled = false;
        self.epochs.write().map(|()| strays)
    }
}
