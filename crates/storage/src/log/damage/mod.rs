//! What a log knows about damage in its files.
//!
//! ```text
//!   unchecked ── check.rs ──▶ sound
//!                    │
//!                    ▼          another replica has the batches
//!                 damaged ───────────── repair.rs ─────────────▶ sound
//!                    │ none has them
//!                    ▼
//!   the files stay as they are, and reads of these offsets fail
//! ```
//! The sound batches around damage stay readable, since each replica may be damaged in another
//! place. A read never passes over damage, and nothing is deleted or hidden on the word of an index
//! or a gap that was not checked.

mod abort_check;
pub mod check;
pub(super) mod epoch_scan;
pub(super) mod gaps;
pub mod offline;
pub mod repair;
pub mod walk;

use std::fmt;
use std::io;
use std::ops::Range;

use self::check::unless_damaged;
use self::walk::DamagedRange;
use crate::log::file_names::{FileKind, segment_file};
use crate::log::segment::Segment;
use crate::log::{Log, LogError, LogSlice};
use crate::records::batch::MAGIC_V2;
use crate::sys::page_cache::OnMiss;
use crate::types::Offset;

/// What is wrong with a range of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// Bytes are not batches.
    Corrupt,
    /// The same, or records are missing, where the log was not synced before a crash. If no replica
    /// has them, the log ends there.
    Torn,
    /// No segment has the offsets. If no replica has them either, the gap is accepted.
    Gap,
    /// A batch and `leader-epoch-checkpoint` disagree about its epoch. It can be read meanwhile.
    Epoch,
}

/// Damage in a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub kind: DamageKind,
    /// The base offset of the segment.
    pub base: Offset,
    /// Empty, at the end of the file, for a gap.
    pub bytes: Range<u64>,
    pub offsets: Range<Offset>,
    /// All replicas were asked, and none has the batches.
    pub has_no_copy: bool,
}

impl Damage {
    pub(super) fn new(kind: DamageKind, base: Offset, range: DamagedRange) -> Self {
        Self { kind, base, bytes: range.bytes, offsets: range.offsets, has_no_copy: false }
    }

    /// True if reads must not pass over it.
    pub(super) fn is_unreadable(&self) -> bool {
        self.kind != DamageKind::Epoch
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = segment_file(self.base, FileKind::Log);
        let (first, last) = (self.offsets.start, self.offsets.end + -1);
        let Range { start, end } = self.bytes;
        match self.kind {
            DamageKind::Epoch => {
                write!(f, "{file}: leader-epoch-checkpoint has another epoch for offset {first}")
            }
            _ if start == end => {
                write!(f, "{file}: offsets {first} to {last} are missing after it")
            }
            _ if last < first => {
                write!(f, "{file}: bytes {start} to {end} are damaged, at offset {first}")
            }
            _ => write!(f, "{file}: bytes {start} to {end} are damaged, offsets {first} to {last}"),
        }
    }
}

/// How far a segment is known to be sound.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trust {
    /// An earlier process has written it.
    Unchecked,
    /// Written or checked by this process, and without gaps.
    Dense,
    /// The same, with gaps that are no damage.
    Sparse,
}

/// Why a read fails that has met known damage.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(Damage);

impl LogError {
    /// True if a read has met damage that another replica may still mend.
    pub fn is_under_repair(&self) -> bool {
        self.damage().is_some_and(|damage| !damage.has_no_copy)
    }

    /// True if a read has met damage that the log does not know yet.
    pub fn is_new_damage(&self) -> bool {
        matches!(self, Self::Corrupt { .. }) && self.damage().is_none()
    }

    fn damage(&self) -> Option<&Damage> {
        let Self::Corrupt { source, .. } = self else { return None };
        source.get_ref()?.downcast_ref().map(|Unreadable(damage)| damage)
    }
}

pub(super) fn unreadable(damage: &Damage) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, Unreadable(damage.clone()))
}

impl Log {
    /// The known damage after the log start, in order.
    pub fn damage(&self) -> impl Iterator<Item = &Damage> {
        let all = self.segments().flat_map(Segment::damage);
        all.filter(|damage| damage.offsets.end > self.log_start)
    }

    /// True if there is damage for which other replicas have not all been asked.
    pub fn is_under_repair(&self) -> bool {
        self.marks.is_damaged() && self.damage().any(|it| it.is_unreadable() && !it.has_no_copy)
    }

    /// The first hole that a crash has left. The end of the log is not settled while there is one.
    pub fn first_torn(&self) -> Option<&Damage> {
        self.damage().find(|damage| damage.kind == DamageKind::Torn)
    }

    /// A segment that must be checked before `slice`, which was found for `from`, is served, because
    /// it passes over offsets that are not known to be compacted. Without `doubts_checked`, only one
    /// that was never checked.
    pub fn unexplained_gap(
        &self,
        from: Offset,
        slice: &LogSlice,
        doubts_checked: bool,
    ) -> Option<Offset> {
        let until = slice.skips_to?;
        let from = from.max(self.compacted_before());
        let passed = self.segments_from(from).map(|(segment, _)| segment);
        let is_due = |it: &&Segment| {
            it.trust() == Trust::Unchecked || it.trust() == Trust::Dense && doubts_checked
        };
        passed.take_while(|it| it.base().max(from) < until).find(is_due).map(Segment::base)
    }

    /// Compares the leader epochs with the batches at these offsets, before a replica is truncated on
    /// their word: no checksum covers either. The result is known damage, or a reason for a check.
    pub fn contradicted_epoch(
        &self,
        offsets: &[Offset],
        on_miss: OnMiss,
    ) -> io::Result<Option<Damage>> {
        let local = self.local_start_offset()..self.log_end;
        // The entry for a remote offset can be that of the first local batch, too.
        let offsets = offsets.iter().filter(|it| **it >= self.log_start);
        for offset in offsets.map(|it| local.start.max(*it)).filter(|it| local.contains(it)) {
            let Some((segment, _)) = self.segments_from(offset).next() else { continue };
            let is_open =
                |it: &&Damage| it.kind == DamageKind::Epoch && it.offsets.end > self.log_start;
            if let Some(known) = segment.damage().iter().find(is_open) {
                return Ok(Some(known.clone()));
            }
            if segment.trust() != Trust::Unchecked {
                continue;
            }
            let Some(at) = unless_damaged(segment.find(offset, on_miss))?.flatten() else {
                continue;
            };
            let first = at.header.base_offset.max(self.log_start);
            let known = self.epochs().epoch_for_offset(first);
            if at.header.magic == MAGIC_V2 && known.is_some_and(|it| it != at.header.leader_epoch) {
                let bytes = at.position..at.position + at.header.total_len as u64;
                let range = DamagedRange { bytes, offsets: first..at.header.next_offset() };
                return Ok(Some(Damage::new(DamageKind::Epoch, segment.base(), range)));
            }
        }
        Ok(None)
    }

    /// The error for a request that must wait for the repair of `damage`.
    pub fn error_for(&self, damage: &Damage) -> LogError {
        self.explain(unreadable(damage))
    }

    /// True if the log lacks records. A gap in a compacted log is likely to be harmless, and counts
    /// only when another replica fills it.
    pub fn is_loss(&self, damage: &Damage) -> bool {
        damage.is_unreadable()
            && (damage.kind != DamageKind::Gap || !self.config.cleanup_policy.compact)
    }

    /// Logs and counts what was found, and wakes whoever repairs it.
    pub(super) fn report(&self, damage: &Damage) {
        if damage.offsets.end <= self.log_start {
            return;
        }
        if self.is_loss(damage) || damage.kind == DamageKind::Epoch {
            self.health.note_damage(&self.folder.path, damage);
        }
        self.marks.set_damaged(true);
        self.health.request_repair();
    }

    pub(super) fn segment(&self, base: Offset) -> Option<&Segment> {
        let active = (self.active.base() == base).then_some(&self.active);
        active.or_else(|| self.closed.get(&base).map(|segment| &**segment))
    }

    pub(super) fn segment_mut(&mut self, base: Offset) -> Option<&mut Segment> {
        match self.active.base() == base {
            true => Some(&mut self.active),
            false => self.closed.get_mut(&base).map(|segment| &mut **segment),
        }
    }

    /// The base offset of the segment that has `offset`.
    pub fn base_for(&self, offset: Offset) -> Offset {
        self.segments_from(offset).next().map_or(offset, |(segment, _)| segment.base())
    }
}
