//! The follower's half of a partition: it stores what the leader has, offset by offset.
//!
//! Each fetch names the end of the follower's log and the epoch of its last record. If the leader
//! has other records there, it answers where the logs diverge, and the follower truncates its log
//! and asks again (KIP-595). Otherwise the answer has the next batches, which are stored as they
//! are, and the offsets that the follower adopts: high watermark and log start.

use std::debug_assert_matches;

use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_storage::log::{AppendError, LogError};
use ottla_system::sys::page_cache::OnMiss;
use ottla_system::sys::removal::{Finding, Order};
use ottla_types::{LeaderEpoch, Offset};

use super::role::{PartitionState, Role};
use super::{Partition, PartitionError, Position};

/// What a leader has answered to a fetch of one partition.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// The end of the records that the leader knows to be committed.
    pub high_watermark: Offset,
    /// First offset that can be read from the leader.
    pub log_start: Offset,
    /// The logs diverge: the newest epoch that both can share, and its end in the leader's log.
    /// Nothing else of the answer counts then (KAFKA-14704).
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// Batches from the requested offset on. The last one can be incomplete.
    pub records: Bytes,
}

/// The offsets that a leader's log contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRange {
    /// The first offset.
    pub start: Offset,
    /// The offset after the last one.
    pub end: Offset,
}

impl Partition {
    /// Prepares to follow the leader of `epoch`, and returns what to fetch first.
    ///
    /// Without leader epochs, which only old record formats lack, nothing shows where the logs
    /// diverge. Then the log is truncated to the high watermark.
    pub fn begin_to_follow(&self, epoch: LeaderEpoch) -> Result<Position, PartitionError> {
        let mut state = self.state.lock();
        state.check_follows(epoch)?;
        if state.log.epochs().is_empty() && state.log.log_end_offset() > state.high_watermark {
            let high_watermark = state.high_watermark;
            state.truncate(high_watermark, Order::Uncommitted)?;
        }
        // A leader could take uncommitted records with a wrong epoch for its own, and knows no epoch
        // from the future.
        let last = Some(state.log.log_end_offset() + -1).filter(|it| *it >= state.high_watermark);
        let future = state.log.epochs().latest().filter(|latest| latest.epoch > epoch);
        for offset in last.into_iter().chain(future.map(|entry| entry.start_offset)) {
            if let Ok(Some(dispute)) = state.log.contradicted_epoch(&[offset], OnMiss::Wait) {
                state.log.examine_epochs(dispute.base)?;
            }
        }
        Ok(state.position())
    }

    /// What a follower of the leader of `epoch` fetches next.
    pub(super) fn next_position(&self, epoch: LeaderEpoch) -> Result<Position, PartitionError> {
        let state = self.state.lock();
        state.check_follows(epoch).map(|()| state.position())
    }

    /// True once this replica has had all records that a leader knew to be committed, except while
    /// some of them are being repaired.
    pub fn has_caught_up(&self) -> bool {
        let state = self.state.lock();
        state.has_caught_up && !state.log.is_under_repair()
    }

    /// Stores the answer to a fetch at `asked`, and returns what to fetch next. Waits for the disk
    /// if `flush.messages` requires it, since the next fetch acknowledges the records.
    ///
    /// # Errors
    /// [`PartitionError::NotLeaderOrFollower`] if this replica no longer follows the leader that has
    /// answered; nothing is stored then.
    pub fn replicate(
        &self,
        asked: &Position,
        fetched: &Fetched,
    ) -> Result<Position, PartitionError> {
        let mut state = self.state.lock();
        state.check_follows(asked.current_leader_epoch)?;
        if state.log.log_end_offset() != asked.fetch_offset {
            // The log is no longer as it was when the fetch was sent.
            return Ok(state.position());
        }
        if fetched.log_start == asked.fetch_offset {
            // The leader has deleted all that this log has, and the response may bring newer records.
            state.log.roll_before_next_append();
        }
        if let Some((epoch, end)) = fetched.diverging {
            // Otherwise a repair has corrected the epoch that the leader has compared.
            if state.position().last_fetched_epoch == asked.last_fetched_epoch {
                state.truncate_to_shared(epoch, end)?;
            }
            return Ok(state.position());
        }
        // A response without records must count, because a fetch session does not repeat it.
        if state.waits_for_space
            && !fetched.records.is_empty()
            && let Some(damage) = state.log.damage().next()
        {
            return Err(PartitionError::UnderRepair(state.log.error_for(damage)));
        }
        let stable = state.last_stable();
        if !fetched.records.is_empty() {
            state.note_last_gap(fetched)?;
            state.append_fetched(&fetched.records, asked.current_leader_epoch)?;
        }
        state.adopt(fetched, stable)?;
        if state.log.needs_sync() {
            drop(state);
            self.sync(asked.current_leader_epoch)?;
            state = self.state.lock();
        }
        Ok(state.position())
    }

    /// Continues within the leader's log after the leader of `epoch` has answered that the position
    /// is outside of it, and returns what to fetch next.
    ///
    /// If the leader's log ends earlier, the rest of this log is removed. If it starts later, there
    /// is a gap, and this log starts over there.
    pub fn continue_within(
        &self,
        epoch: LeaderEpoch,
        leader: LogRange,
    ) -> Result<Position, PartitionError> {
        let mut state = self.state.lock();
        state.check_follows(epoch)?;
        let end = state.log.log_end_offset();
        if leader.end < end {
            state.truncate(leader.end, Order::LeaderDiverges)?;
        } else if leader.start > end {
            tracing::info!(
                partition = %self.name, log_end = %end, leader_start = %leader.start,
                "the leader no longer has the next records; starting over at its log start"
            );
            state.log.truncate_fully_and_start_at(leader.start, Order::LogStart)?;
            state.truncated();
            state.log_start_moved();
        }
        Ok(state.position())
    }
}

/// The length of the batches that may continue a log at `next`, and whether they are in order.
///
/// No checksum covers their offsets, and a leader checks only a gap at the start of a response. So they
/// end before any other gap. In a compacted part, which begins with one, that would take a fetch for
/// each batch. There they end before a batch after a gap that no successor confirms.
pub fn until_gap(records: &[u8], mut next: Offset) -> (usize, bool) {
    let (mut len, mut is_sparse) = (0, false);
    let mut headers = batches(records).map_while(Result::ok).map(|it| *it.header()).peekable();
    while let Some(header) = headers.next() {
        if header.base_offset != next {
            let in_order = headers.peek().map(|after| after.base_offset >= header.next_offset());
            match len {
                0 if in_order == Some(false) => return (records.len(), false),
                0 => is_sparse = true,
                _ if is_sparse && in_order == Some(true) => {}
                _ => return (len, true),
            }
        }
        (next, len) = (header.next_offset(), len + header.total_len);
    }
    (records.len(), true)
}

impl PartitionState {
    fn check_follows(&self, epoch: LeaderEpoch) -> Result<(), PartitionError> {
        self.serves_in(epoch)?;
        match self.role {
            // A leader would wait for a replica that fetches, although it can store nothing.
            Role::Follower => Ok(self.log.check_online()?),
            _ => Err(PartitionError::NotLeaderOrFollower),
        }
    }

    /// What a follower fetches next.
    fn position(&self) -> Position {
        Position {
            fetch_offset: self.log.log_end_offset(),
            current_leader_epoch: self.leader_epoch,
            last_fetched_epoch: self.log.epochs().latest().map_or(LeaderEpoch::NONE, |it| it.epoch),
            log_start: self.log.log_start_offset(),
        }
    }

    /// Removes the records that the leader does not have. It has `epoch`, and later epochs only
    /// after `end`. If this log does not have `epoch`, its next older one remains, and the following
    /// fetch compares that one (KIP-279).
    fn truncate_to_shared(
        &mut self,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<(), PartitionError> {
        let to = match self.log.end_offset_for_epoch(epoch) {
            Some((own, own_end)) if own == epoch => own_end.min(end),
            Some((_, own_end)) => own_end,
            None => end,
        };
        if to < self.high_watermark {
            let own = self.log.epochs().latest();
            tracing::info!(dir = %self.log.dir().display(), %epoch, %end, ?own, "the leader's log diverges");
        }
        let last = self.log.log_end_offset() + -1;
        // No miss is returned when it waits for the disk.
        drop(self.confirm_epochs(&[to + -1, to, last], OnMiss::Wait)?);
        self.truncate(to, Order::LeaderDiverges)
    }

    fn truncate(&mut self, to: Offset, why: Order) -> Result<(), PartitionError> {
        if to < self.high_watermark {
            // Only after an unclean election, or after this replica has lost records.
            tracing::warn!(
                dir = %self.log.dir().display(), %to, high_watermark = %self.high_watermark,
                "truncating below the high watermark"
            );
        }
        // The high watermark alone does not tell: its checkpoint is seconds behind.
        let may_be_acknowledged = self.missed_unclean_election || to < self.high_watermark;
        let is_loss_accepted = self.log.config().unclean_leader_election_enable;
        let truncated = if may_be_acknowledged && !is_loss_accepted {
            self.log.set_aside_from(to, Finding::LeaderLacks)
        } else {
            self.log.truncate_to(to, why)
        };
        match truncated {
            Ok(true) => self.truncated(),
            Ok(false) => {}
            // Nothing has changed, and the follower tries again after the repair.
            Err(error @ LogError::Corrupt { .. }) if self.log.check_online().is_ok() => {
                if error.is_new_damage() {
                    self.log.suspect(to);
                }
                return Err(PartitionError::UnderRepair(error));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Readers look at the log again, and no offset is beyond its end.
    pub(super) fn truncated(&mut self) {
        let high = self.high_watermark.min(self.log.log_end_offset());
        self.high_watermark = high.max(self.log.local_start_offset());
        self.forget_remote();
        self.log.high_watermark_advanced(self.high_watermark);
        self.fail_waiters();
    }

    /// Recovery distrusts a last batch after a gap. If the committed part of a compacted log ends so, the
    /// gap is noted before this replica can count as complete.
    fn note_last_gap(&mut self, fetched: &Fetched) -> Result<(), PartitionError> {
        if !self.log.config().cleanup_policy.compact {
            return Ok(());
        }
        let mut next = self.log.log_end_offset();
        let ends_after_gap = batches(&fetched.records).map_while(Result::ok).any(|batch| {
            let before = std::mem::replace(&mut next, batch.header().next_offset());
            next == fetched.high_watermark && batch.header().base_offset > before
        });
        if ends_after_gap {
            self.log.expect_gaps_before(fetched.high_watermark)?;
        }
        Ok(())
    }

    /// Appends batches as they are. Those that do not fit into one segment together are appended
    /// one after another.
    fn append_fetched(
        &mut self,
        records: &Bytes,
        epoch: LeaderEpoch,
    ) -> Result<(), PartitionError> {
        let limit = usize::try_from(self.log.config().segment_bytes).unwrap_or(usize::MAX);
        let (len, is_in_order) = until_gap(records, self.log.log_end_offset());
        let records = &records.slice(..len);
        if records.len() <= limit || !is_in_order {
            match self.append_together(records, epoch) {
                // The next fetch then begins at the damaged batch, and shows the leader where it is.
                Err(PartitionError::Append(AppendError::Invalid(_))) if is_in_order => {}
                appended => return appended,
            }
        }
        let mut at = 0;
        for batch in batches(records) {
            // An incomplete batch at the end is ignored, any other error is that of the append.
            let len = batch.map_or(records.len() - at, |batch| batch.header().total_len);
            self.append_together(&records.slice(at..at + len), epoch)?;
            at += len;
        }
        Ok(())
    }

    fn append_together(
        &mut self,
        records: &Bytes,
        epoch: LeaderEpoch,
    ) -> Result<(), PartitionError> {
        match self.log.append_as_follower(records.clone(), epoch) {
            Err(AppendError::UnexpectedOffset { first, last, log_end })
                if self.log.log_start_offset() == log_end && last >= log_end =>
            {
                // The leader's log starts within its first batch, which this one must have, too.
                self.log.truncate_fully_and_start_at(first, Order::LogStart)?;
                self.log.append_as_follower(records.clone(), epoch)?;
            }
            appended => drop(appended?),
        }
        self.marks.appended(self.log.log_end_offset(), records.len());
        Ok(())
    }

    /// Adopts the leader's high watermark, as far as this log has the records, and its log start.
    /// `stable` is the last stable offset from before the append.
    ///
    /// A new leader can know an older high watermark than this replica, which then keeps its own:
    /// what was committed once remains so.
    fn adopt(&mut self, fetched: &Fetched, stable: Offset) -> Result<(), PartitionError> {
        debug_assert_matches!(self.role, Role::Follower, "a leader computes its high watermark");
        let before = self.high_watermark;
        let high = fetched.high_watermark.min(self.log.log_end_offset());
        self.has_caught_up |= high == fetched.high_watermark;
        if high > before {
            self.high_watermark = high;
            self.log.high_watermark_advanced(high);
        }
        self.wake_waiters(None, before, stable);
        let start = fetched.log_start.min(self.high_watermark);
        if start > self.log.log_start_offset() {
            self.log.delete_records_before(start)?;
            self.log_start_moved();
        }
        Ok(())
    }
}
