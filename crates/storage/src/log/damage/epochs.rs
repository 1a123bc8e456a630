//! Leader epochs, which no checksum covers, neither in a batch nor in `leader-epoch-checkpoint`.
//!
//! One rule derives them, at the start and in a repair: **epochs never fall, and none is adopted above
//! the partition's.** Where batches contradict each other, the majority decides. A batch that loses
//! is *disputed*. It stays readable, and gets its epoch back in place.

use std::io;
use std::ops::ControlFlow;

use ottla_records::batch::{BatchHeader, LOG_OVERHEAD, MAGIC_V2};
use ottla_system::sys::page_cache::OnMiss;
use ottla_types::{LeaderEpoch, Offset};

use super::check::unless_damaged;
use super::{Damage, DamageKind, Trust};
use crate::log::epochs::{EpochEntry, Epochs};
use crate::log::scan::BatchAt;
use crate::log::segment::Segment;
use crate::log::{Log, LogError};

/// Maximum number of batches that are corrected under the lock. The next check finds the others.
const MAX_CORRECTIONS: usize = 10_000;

/// Batches with the same epoch.
#[derive(Clone, Copy, Debug)]
struct Run {
    first: EpochEntry,
    end: Offset,
    /// One for each batch, and another one if the file agrees.
    votes: u64,
}

/// Derives the epochs of a log from its batches, which it sees in order.
#[derive(Debug)]
pub(in crate::log) struct EpochVote {
    known: Epochs,
    from: Offset,
    limit: LeaderEpoch,
    runs: Vec<Run>,
    /// The last batches, if their epoch is below that of the last run.
    lower: Option<Run>,
}

impl EpochVote {
    /// `known` is the file, whose entries before `from` stand for batches that are not seen. `limit` is
    /// the partition's epoch.
    pub fn new(known: &Epochs, from: Offset, limit: LeaderEpoch) -> Self {
        let unseen = known.entries().iter().filter(|entry| entry.start_offset < from);
        let runs = unseen.map(|it| Run {
            first: *it,
            end: it.start_offset,
            votes: 1 + u64::from(it.epoch <= limit),
        });
        Self { known: known.clone(), from, limit, runs: runs.collect(), lower: None }
    }

    /// Takes the next batch; true if the file has another epoch for it.
    pub fn see(&mut self, header: &BatchHeader) -> bool {
        let first = EpochEntry { epoch: header.leader_epoch, start_offset: header.base_offset };
        let is_known = self.known.epoch_for_offset(first.start_offset) == Some(first.epoch);
        let is_possible = is_known || (LeaderEpoch(0)..=self.limit).contains(&first.epoch);
        if header.magic == MAGIC_V2 && first.start_offset >= self.from && is_possible {
            let mut run = Run { first, end: header.next_offset(), votes: 1 + u64::from(is_known) };
            let join = |run: Run, before: Run| Run {
                end: run.end,
                votes: before.votes + run.votes,
                ..before
            };
            let is_same = |it: &mut Run| it.first.epoch == first.epoch;
            run = self.lower.take().take_if(is_same).into_iter().fold(run, join);
            let kept = self.runs.partition_point(|it| it.first.epoch <= first.epoch);
            if self.runs[kept..].iter().map(|it| it.votes).sum::<u64>() > run.votes {
                self.lower = Some(run);
            } else {
                self.runs.truncate(kept);
                run = self.runs.pop_if(is_same).into_iter().fold(run, join);
                self.runs.push(run);
            }
        }
        is_disputed(&self.known, header)
    }

    /// Takes the batches of a segment, as far as their headers can be read.
    pub fn see_segment(&mut self, segment: &Segment) -> io::Result<()> {
        let scanned = segment.scan(0, OnMiss::Wait, |at| {
            self.see(&at.header);
            ControlFlow::Continue(())
        });
        unless_damaged(scanned).map(drop)
    }

    pub fn has_won(&self, epoch: LeaderEpoch) -> bool {
        self.runs.binary_search_by_key(&epoch, |run| run.first.epoch).is_ok()
    }

    /// The winners, and between them the entries of the file that none of them contradicts.
    pub fn result(&self) -> Epochs {
        let (mut epochs, mut end) = (Epochs::default(), Offset(i64::MIN));
        let mut known = self.known.entries().iter().peekable();
        let beyond = EpochEntry { epoch: self.limit, start_offset: Offset(i64::MAX) };
        for run in self.runs.iter().map(Some).chain([None]) {
            let next = run.map_or(beyond, |run| run.first);
            while let Some(entry) = known.next_if(|it| it.start_offset <= next.start_offset) {
                let is_newer = epochs.latest().is_none_or(|latest| latest.epoch < entry.epoch);
                if is_newer && entry.start_offset >= end && entry.epoch <= next.epoch {
                    epochs.assign(entry.epoch, entry.start_offset);
                }
            }
            if let Some(run) = run {
                epochs.assign(next.epoch, next.start_offset);
                end = run.end;
            }
        }
        epochs
    }
}

/// True if `epochs` have another epoch for a batch, or begin after it and its own cannot be earlier. The
/// log can start within it.
pub(super) fn is_disputed(epochs: &Epochs, header: &BatchHeader) -> bool {
    let own = header.leader_epoch;
    let is_wrong = || epochs.earliest().is_some_and(|it| it.epoch < own || own < LeaderEpoch::NONE);
    let differs = |at| epochs.epoch_for_offset(at).map_or_else(is_wrong, |it| it != own);
    header.magic == MAGIC_V2 && (differs(header.base_offset) || differs(header.last_offset()))
}

pub(super) fn dispute(base: Offset, position: u64, header: &BatchHeader) -> Damage {
    let bytes = position..position + header.total_len as u64;
    Damage::new(DamageKind::Epoch, base, bytes, header.base_offset..header.next_offset())
}

impl Log {
    /// Compares the leader epochs with the batches at these offsets, before a replica is truncated on
    /// their word. The result is known damage, or a reason for a check.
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
            if segment.trust() == Trust::Unchecked
                && let Some(at) = unless_damaged(segment.find(offset, on_miss))?.flatten()
                && is_disputed(self.epochs(), &at.header)
            {
                // Its offset can be what is wrong, and the check must find the segment.
                let mut found = dispute(segment.base(), at.position, &at.header);
                found.offsets.start = found.offsets.start.min(offset);
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The epoch of the last batch, if it is above the partition's and the file agrees. That is no
    /// damage: the cluster's metadata are older than the log.
    pub fn epoch_ahead(&self) -> Option<LeaderEpoch> {
        let latest = self.epochs().latest().filter(|it| it.epoch > self.leader_epoch)?.epoch;
        let last = self.log_end + -1;
        let batch = self.segments_from(last).next()?.0.find(last, OnMiss::Wait).ok()??;
        (batch.header.leader_epoch == latest).then_some(latest)
    }

    /// The first disputed batches of the segment at `base`, at most `limit`.
    fn disputed(&self, base: Offset, limit: usize) -> io::Result<Vec<BatchAt>> {
        let mut found = Vec::new();
        let Some(segment) = self.segment(base) else { return Ok(found) };
        unless_damaged(segment.scan(0, OnMiss::Wait, |at| {
            found.extend(is_disputed(self.epochs(), &at.header).then_some(*at));
            if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        }))?;
        Ok(found)
    }

    /// The epochs that the neighbours of a batch leave for it.
    fn possible_epochs(&self, header: &BatchHeader) -> std::ops::RangeInclusive<LeaderEpoch> {
        let at = |offset| self.epochs().epoch_for_offset(offset).filter(|_| offset < self.log_end);
        let before = at(header.base_offset + -1).unwrap_or(LeaderEpoch(0));
        before..=at(header.next_offset()).unwrap_or(self.leader_epoch)
    }

    /// Looks for disputed batches in the segment at `base`. Only a single one at the border of two
    /// epochs is left for [`Self::settle_epochs`], because other replicas must say where that is.
    pub fn examine_epochs(&mut self, base: Offset) -> Result<(), LogError> {
        let found = self.disputed(base, 2).map_err(|error| self.explain(error))?;
        let Some(BatchAt { position, header }) = found.first() else { return Ok(()) };
        self.add_damage(base, vec![dispute(base, *position, header)]);
        let possible = self.possible_epochs(header);
        let is_certain = !possible.contains(&header.leader_epoch)
            && self.epochs().epoch_for_offset(header.last_offset()) == Some(*possible.end());
        self.settle_epochs(base, &[], is_certain || found.len() > 1)
    }

    /// Decides about the disputed batches of the segment at `base`. `copies` are the batches that other
    /// replicas have in place of the first one. Unless one of them decides, it waits until `has_all`.
    pub fn settle_epochs(
        &mut self,
        base: Offset,
        copies: &[BatchHeader],
        has_all: bool,
    ) -> Result<(), LogError> {
        self.check_online()?;
        let found = self.disputed(base, 1).map_err(|error| self.explain(error))?;
        let witness = found.first().and_then(|BatchAt { position, header: own }| {
            let (known, possible) =
                (self.epochs().epoch_for_offset(own.last_offset()), self.possible_epochs(own));
            // A power failure can have taken the right epoch from the file.
            let is_original = |copy: &BatchHeader| {
                copy.crc == own.crc
                    && possible.contains(&copy.leader_epoch)
                    && !possible.contains(&own.leader_epoch)
            };
            let mut copies = copies.iter().filter(|copy| copy.base_offset == own.base_offset);
            let copy = copies.find(|it| known == Some(it.leader_epoch) || is_original(it))?;
            Some((*position, copy.leader_epoch))
        });
        if witness.is_none() && !has_all && !found.is_empty() {
            return Ok(());
        }
        let written = witness.map_or(Ok(()), |(at, epoch)| self.write_epoch(base, at, epoch));
        written.and_then(|()| self.correct_epochs(base)).map_err(|error| self.broken(error))
    }

    /// Derives the epochs anew, and gives them to the batches of the segment at `base` that have lost.
    fn correct_epochs(&mut self, base: Offset) -> io::Result<()> {
        self.rewinds += 1;
        self.rebuild_epochs()?;
        let outvoted = self.disputed(base, MAX_CORRECTIONS)?;
        for BatchAt { position, header } in &outvoted {
            let epoch = self.epochs().epoch_for_offset(header.last_offset());
            let epoch = epoch.or_else(|| Some(self.epochs().earliest()?.epoch));
            epoch.map_or(Ok(()), |epoch| self.write_epoch(base, *position, epoch))?;
        }
        tracing::warn!(dir = %self.dir().display(), %base, outvoted = outvoted.len(), "corrected leader epochs");
        let Some(segment) = self.segment_mut(base) else { return Ok(()) };
        segment.sync_batches()?;
        for damage in segment.damage().to_vec().iter().filter(|it| !it.is_unreadable()) {
            segment.update_damage(damage, None);
        }
        self.marks.set_damaged(self.damage().next().is_some());
        Ok(())
    }

    fn write_epoch(&self, base: Offset, position: u64, epoch: LeaderEpoch) -> io::Result<()> {
        let Some(segment) = self.segment(base) else { return Ok(()) };
        segment.file()?.write_at(&epoch.0.to_be_bytes(), position + LOG_OVERHEAD as u64)
    }

    pub(super) fn rebuild_epochs(&mut self) -> io::Result<()> {
        // No batch here has the epochs of remote records.
        let from = self.config.tiering.map_or(Offset(i64::MIN), |_| self.first_base());
        let mut vote = EpochVote::new(self.epochs(), from, self.leader_epoch);
        self.segments().try_for_each(|segment| vote.see_segment(segment))?;
        self.epochs.replace(&vote.result());
        self.epochs.truncate_from_start(self.log_start);
        self.settled = false;
        self.epochs.write()
    }
}
