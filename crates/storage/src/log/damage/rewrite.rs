//! Replaces damage in a log by batches of other replicas.
//!
//! A [`Rewrite`] copies a segment without the log's lock and takes fetched batches in place of the
//! damaged bytes. It replaces the segment as a compaction does, so the own copy stays until then.
//! Afterwards the damaged bytes are in a `.damaged` file, and whole segments in a `-stray` folder. What a
//! crash has only torn is not kept, if its replacement is known to be complete.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_records::batch::BatchView;
use ottla_system::sys::removal::{Finding, Order};
use ottla_types::{Offset, Timestamp};
use tracing::{error, warn};

use super::check::SegmentCheck;
use super::gaps::indexes;
use super::{Damage, DamageKind, Stage, Trust};
use crate::log::file_names::{DirectoryState, PartitionDirectory};
use crate::log::files::Folder;
use crate::log::segment::Segment;
use crate::log::side_files::write_topic_id;
use crate::log::{Log, LogError, Ticket};

/// A rewrite may take one of so many parts of the free space on its disk.
const SHARE_OF_SPACE: u64 = 2;
/// Far longer than an operating system keeps written pages only in memory.
const MAX_UNSYNCED_MS: i64 = 10 * 60 * 1000;

/// A copy of segments in which damage is replaced.
#[derive(Debug)]
pub struct Rewrite {
    pub ticket: Ticket,
    /// What is fetched, in order.
    pub damage: Vec<Damage>,
    /// The damage that was replaced.
    pub replaced: Vec<Damage>,
    /// The damage whose first batches were found. Its bytes stay behind them.
    pub shortened: Vec<Damage>,
    /// Number of bytes that it has written, also in vain.
    pub cost: u64,
    /// It replaces the first segments of the log, and copies nothing from them.
    pub is_whole: bool,
    /// All its batches come from one replica that has every committed record of this log.
    pub has_complete_source: bool,
    /// Of the last of the segments that it replaces.
    pub(super) check: SegmentCheck,
    pub(super) is_compacted: bool,
    /// Other replicas can remove a tombstone before this one has synced it.
    pub has_short_lived_tombstones: bool,
    /// The holes that follow its last one without a batch in between.
    pub(super) next_holes: Range<Offset>,
    folder: Arc<Folder>,
    _writer: Arc<()>,
    /// The offsets and the size of all of them.
    offsets: Range<Offset>,
    size: u64,
    now: Timestamp,
    /// Fetched batches that would exceed it begin another segment.
    segment_bytes: u64,
    /// The position in the original up to which it is copied or replaced.
    copied: u64,
    written: Vec<Segment>,
    /// The number of segments and the size of the last one before the present patch.
    before_patch: (usize, u64),
    /// The end of the last fetched batch.
    patched_to: Offset,
    /// Some fetched batch has another leader epoch than the log has for it.
    pub(super) has_other_epochs: bool,
}

impl Rewrite {
    /// Reads the segment again, from memory and from the disk, and returns the suspect damage that is
    /// in neither.
    pub fn refuted(&mut self) -> io::Result<Vec<Damage>> {
        let mut unseen = self.damage.clone();
        unseen.retain(|damage| damage.stage == Stage::Suspect);
        for bypasses_cache in [false, true] {
            if !unseen.is_empty() {
                self.check.bypasses_cache = bypasses_cache;
                let found = self.check.run()?;
                unseen.retain(|Damage { bytes, offsets, .. }| {
                    let overlaps =
                        |it: &Damage| it.bytes.start < bytes.end && bytes.start < it.bytes.end;
                    !found.damage.iter().any(overlaps)
                        && (!bytes.is_empty() || found.end >= offsets.end)
                });
            }
        }
        Ok(unseen)
    }

    /// Takes the next fetched batch for `damage`, for which the caller has [reserved](Self::reserve) space.
    pub fn patch(&mut self, damage: &Damage, batch: &BatchView<'_>) -> io::Result<()> {
        self.copy_until(damage.bytes.start)?;
        let (header, last) = (batch.header(), self.written.last());
        let size = last.map_or(0, Segment::size);
        let is_full = size > 0 && size + header.total_len as u64 > self.segment_bytes;
        let is_far = last.is_some_and(|last| !last.fits(header.last_offset()));
        if damage.bytes.end == self.check.segment.size() && (is_full || is_far) {
            // As in a roll, the new segment begins where the last one ends.
            let end = self.patched_to.max(damage.offsets.start).min(header.base_offset);
            let base = if is_far { header.base_offset } else { end };
            self.written.push(Segment::create_cleaned(&self.folder, base, self.now)?);
        }
        self.patched_to = header.next_offset();
        self.written.last_mut().map_or(Ok(()), |last| last.append_unindexed(batch.bytes()))
    }

    /// The batches since the last patch replace `damage`, or are its first ones.
    pub fn commit_patch(&mut self, damage: &Damage, is_complete: bool) -> io::Result<()> {
        if is_complete {
            self.copy_until(damage.bytes.start)?;
            self.copied = damage.bytes.end;
        }
        (if is_complete { &mut self.replaced } else { &mut self.shortened }).push(damage.clone());
        self.note_end();
        Ok(())
    }

    /// The batches since the last patch are dropped, and the damaged bytes stay.
    pub(super) fn undo_patch(&mut self) -> io::Result<()> {
        let (count, size) = self.before_patch;
        self.patched_to = Offset::ZERO;
        self.written.drain(count..).try_for_each(|mut segment| segment.remove(Order::Derived))?;
        self.written.last_mut().map_or(Ok(()), |last| last.cut(size, Order::Derived))
    }

    /// Copies the rest, keeps the damaged bytes, and makes the new files durable.
    pub fn finish(&mut self) -> io::Result<()> {
        self.copy_until(self.check.segment.size())?;
        for Damage { kind, bytes, .. } in self.replaced.clone() {
            // The rest of an interrupted write is of no use once its batches are back.
            if kind == DamageKind::Torn {
                continue;
            }
            self.reserve(bytes.end - bytes.start)?;
            self.check.segment.copy_aside(bytes, Finding::Damage)?;
        }
        let modified = self.check.segment.file()?.modified()?;
        self.written.iter().try_for_each(|segment| {
            segment.file()?.set_modified(modified)?;
            segment.sync_batches()
        })
    }

    /// Removes its files, whose names another rewrite may need. The next start does that at the latest.
    pub fn abandon(&mut self) {
        self.written.drain(..).for_each(|mut segment| drop(segment.remove(Order::Derived)));
    }

    pub fn base(&self) -> Offset {
        self.offsets.start
    }

    /// True if the index of a missing segment shows that a gap is not one of compaction.
    pub(super) fn has_orphan(&self, gap: &Range<Offset>) -> io::Result<bool> {
        Ok(indexes(&self.folder, gap)?.iter().any(|index| index.offset != self.base()))
    }

    fn copy_until(&mut self, end: u64) -> io::Result<()> {
        if self.written.is_empty() {
            self.written.push(Segment::create_cleaned(&self.folder, self.base(), self.now)?);
            self.note_end();
        }
        if self.copied < end {
            self.reserve(end - self.copied)?;
            let (original, bytes) = (&self.check.segment, self.copied..end);
            self.written.last_mut().map_or(Ok(()), |last| last.append_from(original, bytes))?;
            self.copied = end;
            self.note_end();
        }
        Ok(())
    }

    /// Fails before it would exceed its share of the free space, which others use up, too.
    pub fn reserve(&mut self, bytes: u64) -> io::Result<()> {
        let taken: u64 = self.written.iter().map(Segment::size).sum();
        let free = taken + self.folder.files.disk().space(&self.folder.path)?.1;
        let size = self.size.max(taken + bytes);
        if size > free / SHARE_OF_SPACE {
            let needed = size.saturating_mul(SHARE_OF_SPACE);
            let reason = format!("it needs {needed} free bytes, and the disk has {free}");
            return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
        }
        self.cost += bytes;
        Ok(())
    }

    fn note_end(&mut self) {
        self.before_patch = (self.written.len(), self.written.last().map_or(0, Segment::size));
    }
}

impl Drop for Rewrite {
    fn drop(&mut self) {
        self.abandon();
    }
}

impl Log {
    /// Begins to rewrite the first segment at or after `base` with a hole; `None` if there is none, or
    /// while a compaction runs, which ends at its next swap.
    pub fn begin_rewrite(&mut self, base: Offset) -> Result<Option<Rewrite>, LogError> {
        self.check_online()?;
        let holes: Vec<_> = self.damage().filter(|it| it.is_unreadable()).cloned().collect();
        let Some(base) = holes.iter().map(|hole| hole.base).find(|it| *it >= base) else {
            // The log start may have passed the last hole.
            self.settle_damage().map_err(|error| self.broken(error))?;
            return Ok(None);
        };
        if self.folder.has_writer() {
            return Ok(None);
        }
        if base == self.active.base() {
            self.roll_to(self.log_end).map_err(|error| self.explain(error))?;
        }
        Ok(self
            .rewrite_of(base..base + 1, holes.into_iter().filter(|it| it.base == base).collect()))
    }

    /// Begins to replace the segments before `until`, and all that are compacted. Its one damage stands for
    /// all their offsets. `confirmed` is the ticket for the damage that calls for it.
    pub fn begin_whole_rewrite(&self, confirmed: &Ticket, until: Offset) -> Option<Rewrite> {
        let later = self.closed.range(until.max(self.compacted_before())..).next();
        let end = later.map_or_else(|| self.active.base(), |(base, _)| *base);
        let last = self.closed.range(..end).next_back().filter(|_| self.honours(confirmed))?;
        let gap = Damage::gap(last.1, self.first_base()..end);
        let all = Damage { kind: DamageKind::Corrupt, stage: Stage::Confirmed, ..gap };
        let mut rewrite = self.rewrite_of(all.offsets.clone(), vec![all])?;
        (rewrite.is_whole, rewrite.copied) = (true, rewrite.check.segment.size());
        Some(rewrite)
    }

    fn rewrite_of(&self, bases: Range<Offset>, damage: Vec<Damage>) -> Option<Rewrite> {
        let originals = || self.closed.range(bases.clone()).map(|(_, segment)| &**segment);
        let check = self.begin_check(originals().next_back()?.base())?;
        let end = damage.last()?.offsets.end;
        let extend =
            |end, hole: &Damage| if hole.offsets.start == end { hole.offsets.end } else { end };
        Some(Rewrite {
            ticket: self.ticket(originals()),
            damage,
            replaced: Vec::new(),
            shortened: Vec::new(),
            cost: 0,
            is_whole: false,
            has_complete_source: false,
            offsets: bases.start..check.around.end?,
            size: originals().map(Segment::size).sum(),
            check,
            is_compacted: self.may_be_compacted(),
            has_short_lived_tombstones: self.config.delete_retention_ms < MAX_UNSYNCED_MS,
            next_holes: end..self.segments().flat_map(Segment::holes).fold(end, extend),
            folder: Arc::clone(&self.folder),
            _writer: self.folder.add_writer(),
            now: self.clock.wall(),
            segment_bytes: self.config.segment_bytes.min(i32::MAX as u64),
            copied: 0,
            written: Vec::new(),
            before_patch: (0, 0),
            patched_to: Offset::ZERO,
            has_other_epochs: false,
        })
    }

    /// Applies the result of [`Rewrite::refuted`]; true if the rewrite can go on.
    pub fn confirm(&mut self, rewrite: &mut Rewrite, refuted: &[Damage]) -> Result<bool, LogError> {
        let (base, is_current) = (rewrite.base(), self.honours(&rewrite.ticket));
        let Some(segment) = self.segment_mut(base).filter(|_| is_current) else { return Ok(false) };
        for damage in rewrite.damage.iter_mut().filter(|it| it.stage == Stage::Suspect) {
            let confirmed = Damage { stage: Stage::Confirmed, ..damage.clone() };
            segment.update_damage(damage, (!refuted.contains(damage)).then_some(&confirmed));
            *damage = confirmed;
        }
        let Some(first) = refuted.first() else { return Ok(true) };
        warn!("{} reads as sound now, and is left as it is: {first}", self.dir().display());
        let rebuilt = self.rebuild_indexes(base, base).and_then(|()| self.settle_damage());
        rebuilt.map(|()| false).map_err(|error| self.broken(error))
    }

    /// Replaces segments by their finished rewrite; false if they have changed since it began.
    pub fn finish_rewrite(&mut self, rewrite: &mut Rewrite) -> Result<bool, LogError> {
        if !self.honours(&rewrite.ticket) {
            return Ok(false);
        }
        let replaced = self.replace_by(rewrite);
        self.publish_marks();
        replaced.map(|()| true).map_err(|error| self.broken(error))
    }

    /// Creates a folder beside the log that `ottla storage set-aside` can put back.
    fn stray_folder(&self) -> io::Result<PathBuf> {
        let name = self.dir().file_name().and_then(|it| PartitionDirectory::parse(it.to_str()?));
        let unique = format!("{:016x}{:016x}", self.clock.wall().0, self.folder.next_generation());
        let mut name = name.ok_or(io::ErrorKind::InvalidInput)?;
        name.state = DirectoryState::Stray(unique);
        let folder = Folder::new(&self.folder.files, self.dir().with_file_name(name.name()));
        folder.files.disk().create_dir_all(&folder.path)?;
        self.topic_id.map_or(Ok(()), |topic_id| write_topic_id(&folder, topic_id))?;
        folder.path.parent().map_or(Ok(()), |dir| folder.files.disk().sync_dir(dir))?;
        Ok(folder.path.clone())
    }

    /// A torn log that is copied from a complete one loses no more than by its own compaction. Damage is
    /// kept for the operator, and another source may have removed a value for one that is never committed.
    fn keeps_originals(&self, rewrite: &Rewrite) -> bool {
        let mut damage = self.closed.range(rewrite.offsets.clone()).flat_map(|(_, it)| it.damage());
        let is_only_torn = damage.all(|it| it.kind == DamageKind::Torn);
        rewrite.is_whole && !(is_only_torn && rewrite.has_complete_source)
    }

    fn replace_by(&mut self, rewrite: &mut Rewrite) -> io::Result<()> {
        let Range { start: first, end } = rewrite.offsets;
        let last = rewrite.written.last().map_or(first, Segment::base);
        let mut left = self.segment(first).map_or_default(|it| it.damage().to_vec());
        left.retain(|it| {
            !(rewrite.is_whole || rewrite.replaced.contains(it) || rewrite.shortened.contains(it))
        });
        let has_dispute = left.extract_if(.., |it| !it.is_unreadable()).count() > 0;
        // Recovery takes a gap in such a log for compaction, so all later state can lack these batches.
        if rewrite.is_compacted && rewrite.damage.iter().any(|it| it.bytes.is_empty()) {
            self.mark_incomplete(first)?;
        }
        let aside = self.keeps_originals(rewrite).then(|| self.stray_folder()).transpose()?;
        if rewrite.is_whole {
            // The source may have compacted less than this replica, or more.
            self.gaps.add(&self.folder, Offset::ZERO..end)?;
            self.marks.cut_at(self.log_start);
            self.rewound.iter().try_for_each(|checkpoints| checkpoints.recovery_point_rewound())?;
        }
        self.swap(std::mem::take(&mut rewrite.written), first..end, aside.as_deref())?;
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
        if let Some(segment) = self.closed.get_mut(&last)
            && segment.holes().all(|hole| hole.offsets.end < end)
        {
            let reached = segment.read_next_offset()?;
            if rewrite.shortened.iter().any(|it| it.bytes.is_empty()) {
                segment.add_damage(vec![Damage::gap(segment, reached..end)]);
            } else if reached < end && rewrite.replaced.iter().any(|it| it.offsets.end >= end) {
                // The other replicas have this gap, too.
                self.gaps.add(&self.folder, reached..end)?;
            } else if reached < end {
                // Nobody was asked for these offsets: the next segment may be missing.
                segment.set_trust(Trust::Unchecked);
            }
        }
        if rewrite.is_whole || rewrite.has_other_epochs {
            self.rebuild_epochs()?;
        }
        // Recovery would take a gap of the source's compaction for a torn end.
        if (rewrite.is_whole || rewrite.is_compacted) && self.recovery_point < end {
            self.flush_and_checkpoint(end).map_err(io::Error::other)?;
        }
        self.marks.set_uncleanable(false);
        self.settle_damage()?;
        if has_dispute { self.examine_epochs(first).map_err(io::Error::other) } else { Ok(()) }
    }

    /// Applies that no replica has the batches for a hole. A gap is accepted, and a torn hole becomes
    /// lasting damage.
    pub fn give_up(&mut self, damage: &Damage) -> Result<(), LogError> {
        let (dir, after) = (self.dir().display(), damage.offsets.end);
        match damage.kind {
            DamageKind::Gap if self.is_loss(damage) => {
                error!(
                    "No replica has what is missing in {dir}, so consumers skip it: {damage}. Only remote \
                     storage or a backup can still have the records: stop the node to put their files back"
                );
            }
            DamageKind::Gap => {
                warn!(
                    "No replica has what is missing in {dir}, so it counts as compacted: {damage}"
                );
            }
            _ => error!(
                "No replica has a sound copy of what is damaged in {dir}: {damage}. The files stay, \
                 and consumers and new replicas stop there. Restore the file, let consumers go on at \
                 offset {after}, or stop the node and run `ottla storage verify --discard-damaged --partition NAME`"
            ),
        }
        let Some(segment) = self.segment_mut(damage.base) else { return Ok(()) };
        let lasting = Damage { kind: DamageKind::Corrupt, stage: Stage::NoCopy, ..damage.clone() };
        segment.update_damage(damage, (damage.kind != DamageKind::Gap).then_some(&lasting));
        if damage.kind == DamageKind::Gap {
            segment.set_trust(Trust::Sparse);
            let noted = self.gaps.add(&self.folder, damage.offsets.clone());
            let noted = noted.and_then(|()| self.remove_orphans(damage.offsets.clone(), false));
            noted.map_err(|error| self.broken(error))?;
        } else if damage.kind == DamageKind::Torn {
            self.flush_and_checkpoint(self.log_end)?;
        }
        self.settle_damage().map_err(|error| self.broken(error))
    }

    /// Ends the log at its first torn hole, as recovery does without other replicas. What follows is
    /// set aside. False if there is no such hole.
    pub fn cut_at_torn(&mut self) -> Result<bool, LogError> {
        let Some(torn) = self.first_torn().cloned() else { return Ok(false) };
        warn!(dir = %self.folder.path.display(), "No replica has what a crash has taken, so the log ends there: {torn}");
        self.set_tail_aside(torn.base, torn.bytes.start, Finding::AfterHole)?;
        self.truncate_to(torn.offsets.start, Order::SetAside)
    }
}
