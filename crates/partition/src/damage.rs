//! The replica's part in finding damage: reads that must wait for a check, and followers that do not
//! get past a batch. `log/damage/` explains the rest.

use std::io;

use ottla_storage::log::damage::Trust;
use ottla_storage::log::damage::check::{are_sound, check_segment};
use ottla_storage::log::{LogError, ReadError, Ticket};
use ottla_storage::log_manager::LogHolder;
use ottla_system::sys::page_cache::{CacheMiss, OnMiss};
use ottla_types::{BrokerId, Offset};

use super::role::{PartitionState, Role};
use super::{Partition, PartitionError};

/// Number of bytes that are examined where a follower is stuck. It asks for as many by default.
const SUSPECT_BYTES: usize = 1 << 20;

impl Partition {
    /// The check of the segment at `base`, for a read that waits for it.
    pub(super) fn check_later(&self, base: Offset, up_to: Trust) -> CacheMiss {
        let partition = self.this.clone();
        CacheMiss::Work(Box::new(move || match partition.upgrade() {
            Some(partition) => partition.check(base, up_to).map_err(io::Error::other),
            None => Ok(()),
        }))
    }

    /// Checks the segment at `base`, unless it is trusted more than `up_to`. Waits for the disk.
    pub(super) fn check(&self, base: Offset, up_to: Trust) -> Result<(), LogError> {
        // Of many readers, only the first must do it.
        let _alone = self.checking.lock();
        check_segment(&|act| self.with_log(act), base, |segment| segment.trust() <= up_to)
    }

    /// Checks the segment with `offset`, in which a reader has met damage. Waits for the disk.
    pub fn check_around(&self, offset: Offset) -> Result<(), LogError> {
        let base = self.state.lock().log.base_for(offset);
        self.check(base, Trust::Sparse)
    }

    /// True if [`Self::check_suspect`] or a repair has work here.
    pub fn needs_repair(&self) -> bool {
        self.state.lock().log.needs_repair()
    }

    /// Looks for damage where a follower has asked for the same records again and again. It cannot
    /// say that they were damaged. Waits for the disk.
    pub fn check_suspect(&self) -> Result<(), LogError> {
        let mut state = self.state.lock();
        let Some(from) = state.log.take_suspect() else { return Ok(()) };
        let (end, epochs) = (state.log.log_end_offset(), state.log.epochs().clone());
        let read = state.log.read(from, end, SUSPECT_BYTES, true);
        drop(state);
        match read {
            Ok(slice) if are_sound(&slice.read().unwrap_or_default(), from, &epochs) => Ok(()),
            // After a gap, the batches are in a later segment.
            Ok(slice) => {
                self.check_around(slice.first_offset).and_then(|()| self.check_around(from))
            }
            Err(ReadError::Log(error)) if error.is_new_damage() => self.check_around(from),
            Err(_) => Ok(()),
        }
    }

    /// While this is set, a compacted replica with damage stores no more records.
    pub fn set_waits_for_space(&self, waits: bool) {
        let mut state = self.state.lock();
        state.waits_for_space = waits && state.log.config().cleanup_policy.compact;
    }

    /// True once this replica has matched a leader's log. A hole in it is then no reason to end it.
    pub fn has_matched_leader(&self) -> bool {
        self.state.lock().has_caught_up
    }

    /// Ends the log at the first hole that a crash has left, unless the segments of `ticket` have changed
    /// or the log has matched a leader's meanwhile.
    pub fn end_at_torn(&self, ticket: &Ticket) -> Result<(), LogError> {
        let mut state = self.state.lock();
        if state.log.honours(ticket) { state.cut_at_torn() } else { Ok(()) }
    }
}

impl PartitionState {
    pub(super) fn cut_at_torn(&mut self) -> Result<(), LogError> {
        if !self.has_caught_up && self.log.marks().is_damaged() && self.log.cut_at_torn()? {
            self.truncated();
        }
        Ok(())
    }

    /// Fails until a repair if the leader epochs are wrong at one of these offsets, which decide where
    /// a follower is truncated. The inner error is what is not in memory.
    pub(super) fn confirm_epochs(
        &mut self,
        offsets: &[Offset],
        on_miss: OnMiss,
    ) -> Result<Result<(), CacheMiss>, PartitionError> {
        let damage = match self.log.or_miss(self.log.contradicted_epoch(offsets, on_miss))? {
            Ok(Some(damage)) => damage,
            other => return Ok(other.map(drop)),
        };
        if self.log.damage().all(|known| *known != damage) {
            self.log.suspect(damage.offsets.start);
        }
        Err(PartitionError::UnderRepair(self.log.error_for(&damage)))
    }

    /// Notes that a follower gets the records at `from`.
    pub(super) fn sent_to(&mut self, follower: BrokerId, from: Offset) {
        if let Role::Leader(replicas) = &mut self.role
            && replicas.sends_again(follower, from)
        {
            self.log.suspect(from);
        }
    }
}
