//! A segment's part in checks and repairs.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use ottla_system::sys::page_cache::OnMiss;
use ottla_system::sys::removal::{Finding, copy_aside, damaged_name, set_aside};
use ottla_types::{Offset, Sort as _, Timestamp};

use super::{Segment, SegmentFiles};
use crate::log::damage::walk::{PAGE, SegmentWalk};
use crate::log::damage::{Damage, DamageKind, Trust};
use crate::log::files::Folder;
use crate::log::offset_index::OffsetPosition;
use crate::log::producer_files::read_snapshot;
use crate::log::time_index::TimestampOffset;

impl Segment {
    /// How far it is known to be sound.
    pub fn trust(&self) -> Trust {
        self.trust
    }

    pub fn set_trust(&mut self, trust: Trust) {
        self.trust = trust;
    }

    /// The first offset of the transactions that go on at `end`, where the next segment begins; zero
    /// if the producer snapshot there does not tell. Waits for the disk the first time.
    pub fn open_since(&self, end: Offset) -> Option<Offset> {
        *self.open_since.get_or_init(|| {
            let entries = read_snapshot(self.log.folder(), end).ok().flatten();
            // After a missing segment, the snapshot says nothing about the end of this one.
            let entries = entries.filter(|_| self.read_next_offset().is_ok_and(|next| next == end));
            let Some(entries) = entries else { return Some(Offset::ZERO) };
            entries.iter().filter_map(|entry| entry.transaction_start).min()
        })
    }

    /// Sets that when the segment is closed.
    pub fn set_open_since(&mut self, first: Option<Offset>) {
        self.open_since = OnceLock::from(first);
    }

    /// Its known damage, in order.
    pub fn damage(&self) -> &[Damage] {
        &self.damage
    }

    /// The damage that reads must not pass over.
    pub fn holes(&self) -> impl Iterator<Item = &Damage> {
        self.damage.iter().filter(|damage| damage.is_unreadable())
    }

    /// Adds the results of a check, and returns those that were unknown.
    pub fn add_damage(&mut self, found: Vec<Damage>) -> Vec<Damage> {
        let mut known = std::mem::take(&mut self.damage).into_vec();
        let mut new = Vec::new();
        for mut damage in found {
            let is_same = |it: &&mut Damage| {
                it.offsets == damage.offsets && it.is_unreadable() == damage.is_unreadable()
            };
            if let Some(same) = known.iter_mut().find(is_same) {
                same.bytes = damage.bytes;
                continue;
            }
            let Range { start, end } = damage.offsets;
            for grown in known.extract_if(.., |it| it.offsets.start < end && start < it.offsets.end)
            {
                if grown.kind == DamageKind::Torn {
                    damage.kind = DamageKind::Torn;
                }
            }
            known.push(damage.clone());
            new.push(damage);
        }
        known.order_by_key(|damage| damage.offsets.start);
        self.newest.take_if(|_| !new.is_empty());
        self.damage = known.into();
        new
    }

    /// Replaces known damage by its next stage, or forgets it.
    pub fn update_damage(&mut self, damage: &Damage, next: Option<&Damage>) {
        let all = self.damage.iter().filter_map(|it| if it == damage { next } else { Some(it) });
        self.damage = all.cloned().collect();
    }

    /// Forgets what a truncation to `offset` removes, and returns where its first hole begins.
    pub(super) fn forget_damage_from(&mut self, offset: Offset) -> Option<u64> {
        let first = self.holes().find(|it| it.offsets.start >= offset).map(|it| it.bytes.start);
        let kept = self.damage.iter().filter(|damage| damage.offsets.start < offset);
        self.damage = kept.cloned().collect();
        first
    }

    /// Applies a check, which has read the largest timestamp from the batches.
    pub fn checked(&mut self, trust: Trust, largest: Option<TimestampOffset>) {
        self.trust = trust;
        let known = self.largest(OnMiss::Wait).ok().map(|known| known.timestamp);
        if let Some(largest) = largest.filter(|it| known < Some(it.timestamp)) {
            self.largest = OnceLock::from(largest);
        }
    }

    /// A walk over its batches, whose offsets are below `following`.
    pub fn walk(&self, following: Option<Offset>) -> io::Result<SegmentWalk> {
        let mut walk = SegmentWalk::new(self.file()?, self.size, self.base, following);
        // It must see a torn hole as recovery did. Batches within one are in neither indexes nor epochs.
        if let Some(torn) = self.torn_holes().next() {
            walk.unsynced_from = torn.offsets.start;
        }
        Ok(walk)
    }

    fn torn_holes(&self) -> impl Iterator<Item = &Damage> {
        self.damage.iter().filter(|damage| damage.kind == DamageKind::Torn)
    }

    /// As [`Self::view`], without the index entries that are only in memory. The segment may grow.
    pub fn stored_view(&self, folder: &Arc<Folder>, now: Timestamp) -> Self {
        let files = SegmentFiles {
            log: self.size,
            index: Some(self.offsets.stored_size()),
            time_index: Some(self.times.stored_size()),
            txn_index: Some(self.aborted.size()),
        };
        let damage = self.torn_holes().cloned().collect();
        Self { generation: self.generation, damage, ..Self::open(folder, self.base, &files, now) }
    }

    /// The entries in the file of its offset index.
    pub fn offset_entries(&self) -> io::Result<VecDeque<OffsetPosition>> {
        self.offsets.stored()
    }

    /// The entries in the file of its time index.
    pub fn time_entries(&self) -> io::Result<VecDeque<TimestampOffset>> {
        self.times.stored()
    }

    /// Adds bytes to the file. The indexes must be rebuilt afterwards.
    pub fn append_unindexed(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file()?.write_at(bytes, self.size)?;
        self.size += bytes.len() as u64;
        Ok(())
    }

    /// Adds bytes of another segment in the same way, as far as its file has them.
    pub fn append_from(&mut self, other: &Self, bytes: Range<u64>) -> io::Result<()> {
        bytes.clone().step_by(PAGE).try_for_each(|position| {
            let left = usize::try_from(bytes.end - position).unwrap_or(PAGE);
            self.append_unindexed(&other.file()?.read_to_end_at(position, left.min(PAGE))?)
        })
    }

    /// Keeps a copy of bytes that the log gives up, as `NAME.log.POSITION.damaged`.
    pub fn copy_aside(&self, bytes: Range<u64>, why: Finding) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        let (folder, to) = (self.log.folder(), self.damaged_name(bytes.start));
        folder.changed(copy_aside(&**folder.files.disk(), &self.log.path(), bytes, &to, why))
    }

    /// Moves its batches to `path`, or else to `NAME.log.0.damaged`. Its other files must be deleted next.
    pub fn set_aside(&self, path: Option<PathBuf>, why: Finding) -> io::Result<()> {
        if self.size == 0 {
            return Ok(());
        }
        let (folder, to) = (self.log.folder(), path.unwrap_or_else(|| self.damaged_name(0)));
        folder.changed(set_aside(&**folder.files.disk(), &self.log.path(), &to, why))
    }

    fn damaged_name(&self, position: u64) -> PathBuf {
        let path = self.log.path().with_extension(format!("log.{position}"));
        damaged_name(&**self.log.folder().files.disk(), &path)
    }
}
