//! Damage in the files of a log: how it is found, confirmed and replaced.
//!
//! ```text
//!              check.rs             rewrite.rs            search.rs             rewrite.rs
//!   sound ──── finds it ──▶ suspect ─ finds it ─▶ confirmed ─────▶ fetching ────▶ replaced, and
//!     ▲                        │      again          ▲                │           sound again
//!     └─── reads as sound ─────┘                     └─ no response, ─┤
//!                                                       or no space   ▼ no replica has it
//!                                                                  no copy: the files stay
//! ```
//!
//! **Finding.** `walk.rs` judges the bytes of a segment, for the start, the background check,
//! `ottla storage verify` and the metadata log. `check.rs` adds gaps (`gaps.rs`), leader epochs
//! (`epochs.rs`) and indexes, which are simply rebuilt (`rebuild.rs`). From then on reads of the
//! damaged offsets fail. The batches around them stay readable, since each replica may be damaged in
//! another place. Nothing is deleted or hidden on the word of an index or a gap that was not checked.
//!
//! **Repairing.** `node/repair/` drives a `Rewrite`, which holds a ticket for its segments. It reads
//! them again before it fetches anything, takes only batches that are provably the lost ones, and sets
//! aside what it replaces. So a wrong finding costs no data.

mod abort_check;
pub mod check;
pub(super) mod epochs;
pub(crate) mod gaps;
pub mod offline;
pub(crate) mod rebuild;
pub mod rewrite;
pub mod search;
pub mod walk;

use std::ops::Range;
use std::{fmt, io};

use ottla_types::Offset;

use crate::log::file_names::{FileKind, segment_file};
use crate::log::segment::Segment;
use crate::log::{Log, LogError, LogSlice};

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

/// How far the repair of some damage has come; see the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Suspect,
    Confirmed,
    NoCopy,
}

/// Damage in a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub kind: DamageKind,
    /// The base offset of the segment.
    pub base: Offset,
    /// Empty, at the end of the file, for a gap.
    pub bytes: Range<u64>,
    /// From the end of the batch before it to the next batch or segment; empty if there is neither.
    pub offsets: Range<Offset>,
    pub stage: Stage,
}

impl Damage {
    pub(super) fn new(
        kind: DamageKind,
        base: Offset,
        bytes: Range<u64>,
        offsets: Range<Offset>,
    ) -> Self {
        Self { kind, base, bytes, offsets, stage: Stage::Suspect }
    }

    /// Offsets that are missing after a segment.
    pub(super) fn gap(segment: &Segment, offsets: Range<Offset>) -> Self {
        Self::new(DamageKind::Gap, segment.base(), segment.size()..segment.size(), offsets)
    }

    /// True unless all replicas were asked, and none has the batches.
    pub fn is_pending(&self) -> bool {
        self.stage != Stage::NoCopy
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
        self.damage().is_some_and(Damage::is_pending)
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
        self.marks.is_damaged() && self.damage().any(|it| it.is_unreadable() && it.is_pending())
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

    /// Asks for a look at the batches from `offset` on, which a reader or a follower cannot use.
    pub fn suspect(&mut self, offset: Offset) {
        self.suspect = offset;
        self.health.request_repair();
    }

    /// The last such offset, once.
    pub fn take_suspect(&mut self) -> Option<Offset> {
        Some(std::mem::replace(&mut self.suspect, Offset::NONE)).filter(|it| *it != Offset::NONE)
    }

    /// True if there is a suspicion or damage.
    pub fn needs_repair(&self) -> bool {
        self.suspect != Offset::NONE || self.marks.is_damaged()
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

    /// Notes what was found in the segment at `base`. What is new is logged and counted.
    fn add_damage(&mut self, base: Offset, found: Vec<Damage>) {
        let new = self.segment_mut(base).map(|segment| segment.add_damage(found));
        new.iter().flatten().for_each(|damage| self.report(damage));
    }

    fn report(&self, damage: &Damage) {
        if damage.offsets.end <= self.log_start {
            return;
        }
        if damage.kind == DamageKind::Torn {
            // Any power failure can do this, so it says nothing about the disk.
            tracing::warn!(dir = %self.folder.path.display(), "A crash has taken records that were not synced, which other replicas may have: {damage}");
        } else if self.is_loss(damage) || damage.kind == DamageKind::Epoch {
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
