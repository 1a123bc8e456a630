//! Derives indexes and producer state from the batches of an open log.
//!
//! What was derived from a log with holes is incomplete. The file `RepairMarker` says so until it is
//! derived again.

use std::io;
use std::ops::Range;

use ottla_system::sys::disk::replace_file;
use ottla_types::Offset;

use super::Damage;
use super::check::unless_damaged;
use crate::log::Log;
use crate::log::files::Folder;
use crate::log::producer_files::ProducerFiles;
use crate::log::recovery::{Rebuild, replay_segment};
use crate::log::side_files::read_text;

/// The name of the marker's file, which Kafka ignores.
pub(crate) const REPAIR_MARKER: &str = "repair-checkpoint";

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
        let text = unless_damaged(read_text(folder, REPAIR_MARKER))?.flatten().unwrap_or_default();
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

impl Log {
    /// Reports the holes that recovery has kept, and writes or removes the marker.
    pub(in crate::log) fn note_recovered_damage(
        &mut self,
        marker: Option<RepairMarker>,
        has_transactions: bool,
    ) -> io::Result<()> {
        self.damage().for_each(|damage| self.report(damage));
        self.incomplete = marker.map(Box::new);
        let first = self.segments().find(|it| !it.damage().is_empty()).map(|it| it.base());
        first.map_or(Ok(()), |from| self.mark_incomplete(from))?;
        self.incomplete.iter_mut().for_each(|marker| marker.has_transactions = has_transactions);
        if self.damage().next().is_some() { Ok(()) } else { self.settle_damage() }
    }

    /// Writes the marker for the present holes, of which one is in the segment at `base`.
    pub(super) fn mark_incomplete(&mut self, base: Offset) -> io::Result<()> {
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
        // Nobody fills a hole that the log start has passed, and it can have had a producer's last batch or
        // marker. So this replica forgets the producers that have nothing after the log start, which a new
        // one would not know.
        let passed = if marker.from < self.log_start { self.log_start } else { Offset::NONE };
        let mut producers = self.rebuild_indexes_of(from..Offset(i64::MAX), passed)?;
        producers.get_mut().continue_verifications(self.producers.get());
        self.producers = producers;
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
        // There can be a snapshot for each segment, so only one is open at a time.
        for offset in self.producers.unsynced() {
            if let Some(file) = self.producers.open_to_sync(offset)? {
                file.sync()?;
            }
        }
        let mut files = Vec::new();
        self.epochs.file_to_sync(&mut files)?;
        files.iter().try_for_each(|file| file.sync())?;
        self.sync_names()?;
        self.folder.delete_derived(REPAIR_MARKER)
    }

    /// Rebuilds the indexes of the segments from `first` to `last`. This reads them under the lock.
    pub(super) fn rebuild_indexes(&mut self, first: Offset, last: Offset) -> io::Result<()> {
        // A crash must not leave an index that is half written.
        let is_marked = self.incomplete.is_some();
        self.mark_incomplete(first)?;
        let scratch = self.rebuild_indexes_of(first..last + 1, Offset::NONE)?;
        self.producers.adopt_snapshots(scratch);
        let is_corrupt = |damage: &Damage| damage.is_unreadable() && !damage.bytes.is_empty();
        if is_marked || self.damage().any(|it| (first..=last).contains(&it.base) && is_corrupt(it))
        {
            return Ok(());
        }
        self.incomplete = None;
        self.remove_repair_marker()
    }

    /// Returns the producer state after these segments, without the producers before `passed`.
    fn rebuild_indexes_of(
        &mut self,
        bases: Range<Offset>,
        passed: Offset,
    ) -> io::Result<ProducerFiles> {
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
            let Some(segment) = self.segment_mut(base) else { continue };
            let (mut walk, size) = (segment.walk(Some(end))?, segment.size());
            producers.move_end(base);
            producers.forget_before(passed)?;
            let rebuild = Rebuild { rules, stops_from: Offset(i64::MAX), resumes: false };
            let has_transactions = rebuild.run(segment, &mut walk, &mut producers, |_| ())?;
            segment.finish_rebuild(size)?;
            segment.seal_durably()?;
            self.add_damage(base, walk.damaged().to_vec());
            if let Some(marker) = self.incomplete.as_mut().filter(|_| !walk.damaged().is_empty()) {
                marker.has_transactions |= has_transactions;
            }
            if !is_active {
                producers.move_end(end);
                producers.finish_segment(now)?;
            }
        }
        producers.forget_before(passed)?;
        Ok(producers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::tests::{Bench, fill};

    #[test]
    fn the_repair_of_a_long_log_needs_few_open_files() {
        let bench = Bench::small();
        let (mut log, _) = bench.open();
        fill(&mut log, 1200);
        log.mark_incomplete(Offset::ZERO).unwrap();
        bench.disk.allow_open(30);
        log.settle_damage().unwrap();
        assert!(!bench.names().contains(&REPAIR_MARKER.to_owned()));
    }
}
