//! The replica's part in its move to another log directory (KIP-113): copying in pieces while the
//! replica is in use, and replacing the log by its copy.

use std::sync::Arc;

use bytes::Bytes;
use ottla_storage::log::damage::Trust;
use ottla_storage::log::{AppendError, Log, LogSlice, Ticket};
use ottla_storage::log_manager::{FutureLog, LogStore};
use ottla_system::sys::removal::Order;
use ottla_system::sys::tasks::between_steps;
use ottla_types::{DirectoryId, LeaderEpoch, Offset, TopicId};

use super::move_plan::{Copied, Source, Step, change, next_step, restart_at};
use super::role::{PartitionState, Role};
use super::{Partition, PartitionError};

/// The progress of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Number of bytes copied.
    pub bytes: usize,
    /// True if the copy was complete.
    pub caught_up: bool,
}

/// The result of an attempt to replace the log by its copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Finish {
    /// Number of bytes copied.
    pub bytes: usize,
    /// The copy has replaced the log. If false, copy or sync more and try again.
    pub promoted: bool,
}

/// The records that are copied next.
struct Piece {
    ticket: Ticket,
    slice: LogSlice,
    from: Offset,
    log_start: Offset,
    log_end: Offset,
    high_watermark: Offset,
    leader_epoch: LeaderEpoch,
}

impl PartitionState {
    /// Finds the next records to copy, after truncating the copy where it diverges; `None` if it is
    /// complete.
    fn next_piece(
        &self,
        copy: &mut Log,
        max_bytes: usize,
    ) -> Result<Option<Piece>, PartitionError> {
        if matches!(self.role, Role::Gone) {
            return Err(PartitionError::Gone);
        }
        self.log.check_online()?;
        let (log_start, log_end) = (self.log.log_start_offset(), self.log.log_end_offset());
        if copy.config().tiering != self.log.config().tiering {
            copy.set_config(Arc::clone(self.log.config()));
        }
        let from = loop {
            match self.next_step(copy) {
                Step::CaughtUp => break log_end,
                Step::Read(from) if self.is_offloaded(from) => {
                    copy.continue_after_remote(&self.log.state_at_local_start()?)?;
                }
                Step::Read(from) => break from,
                Step::Truncate(offset) => {
                    let before = (copy.log_end_offset(), copy.epochs().latest());
                    copy.truncate_to(offset, Order::UnusedCopy)?;
                    if before == (copy.log_end_offset(), copy.epochs().latest()) {
                        copy.truncate_fully_and_start_at(log_start, Order::UnusedCopy)?;
                    }
                }
            }
        };
        if from == log_end && copy.log_end_offset() == log_end {
            return Ok(None);
        }
        let limit = usize::try_from(copy.config().segment_bytes).unwrap_or(usize::MAX);
        let slice = self.log.read(from, log_end, max_bytes.min(limit), true)?;
        let high_watermark = self.high_watermark;
        let leader_epoch = self.log.epochs().latest().map_or(self.leader_epoch, |e| e.epoch);
        let ticket = self.log.ticket([]);
        Ok(Some(Piece { ticket, slice, from, log_start, log_end, high_watermark, leader_epoch }))
    }

    fn next_step(&self, copy: &Log) -> Step {
        let newest = copy.epochs().latest().map(|entry| entry.epoch);
        let known = self.log.epochs().latest().map(|entry| entry.epoch);
        let asked = newest.zip(known).map(|(newest, known)| newest.min(known));
        let shared = asked.and_then(|epoch| self.log.end_offset_for_epoch(epoch));
        let shared_end = shared.and_then(|(epoch, _)| copy.end_offset_for_epoch(epoch));
        let source = Source {
            log_start: self.log.log_start_offset(),
            log_end: self.log.log_end_offset(),
            shared,
        };
        next_step(&source, &copied(copy, newest, shared_end.map(|(_, end)| end)))
    }
}

fn copied(copy: &Log, epoch: Option<LeaderEpoch>, shared_end: Option<Offset>) -> Copied {
    Copied {
        log_end: copy.log_end_offset(),
        epoch,
        shared_end: shared_end.unwrap_or_else(|| copy.log_end_offset()),
    }
}

impl Piece {
    /// Appends the records to the copy.
    fn add_to(&self, copy: &mut Log, bytes: Bytes) -> Result<Progress, PartitionError> {
        let first = if bytes.is_empty() { self.from } else { self.slice.first_offset };
        if let Some(at) = restart_at(copy.log_end_offset(), self.from, first) {
            copy.truncate_fully_and_start_at(at, Order::UnusedCopy)?;
        }
        let len = bytes.len();
        copy.append_as_follower(bytes, self.leader_epoch)?;
        copy.flush_if_required()?;
        let end = copy.log_end_offset();
        let start = self.log_start.min(end);
        if start > copy.log_start_offset() {
            copy.delete_records_before(start)?;
            copy.set_following(true);
            copy.run_retention(self.high_watermark.min(end))?;
        }
        copy.remove_deleted()?;
        copy.high_watermark_advanced(self.high_watermark.min(end));
        Ok(Progress { bytes: len, caught_up: end >= self.log_end })
    }
}

impl Partition {
    /// Starts or cancels a move to the directory `wanted`. Returns the copy if a new one is needed.
    pub fn change_directory(
        &self,
        store: &LogStore,
        wanted: DirectoryId,
    ) -> Result<Option<Arc<FutureLog>>, PartitionError> {
        let state = self.state.lock();
        if matches!(state.role, Role::Gone) {
            return Err(PartitionError::Gone);
        }
        state.log.check_online()?;
        let Some(current) = store.directory_of(&self.name) else {
            return Err(PartitionError::Gone);
        };
        let future = store.future_of(&self.name);
        let change = change(current, future.as_ref().map(|f| f.directory().id()), wanted);
        let left = future.filter(|future| change.drop && store.leave_future(&self.name, future));
        let directory = store.directories().iter().find(|directory| directory.id() == wanted);
        let created = directory
            .filter(|_| change.create)
            .map(|directory| store.create_future(&self.name, &state.log, directory))
            .transpose();
        drop(state);
        if let Some(left) = left {
            store.remove_future(&self.name, &left);
        }
        Ok(created?)
    }

    /// Empties a copy from before the start if the log may have been compacted beyond it, as happens
    /// while the copy's directory is offline. It would keep records whose tombstones are gone.
    pub(super) fn restart_outdated_copy(&self, future: &FutureLog) -> Result<(), PartitionError> {
        let state = self.state.lock();
        let mut copy = future.lock();
        if copy.marks().high_watermark() < state.log.compacted_before() {
            copy.truncate_fully_and_start_at(state.log.log_start_offset(), Order::UnusedCopy)?;
        }
        Ok(())
    }

    /// Copies up to `max_bytes`, or one batch. The lock is held only to find them.
    pub fn copy_some(
        &self,
        future: &FutureLog,
        max_bytes: usize,
    ) -> Result<Progress, PartitionError> {
        let piece = {
            let state = self.state.lock();
            state.next_piece(&mut future.lock(), max_bytes)?
        };
        let Some(piece) = piece else { return Ok(Progress { bytes: 0, caught_up: true }) };
        between_steps();
        // In the copy, a missing segment would look like compaction.
        let gap = self.state.lock().log.unexplained_gap(piece.from, &piece.slice, false);
        if let Some(base) = gap {
            self.check(base, Trust::Unchecked)?;
            return Ok(Progress { bytes: 0, caught_up: false });
        }
        let bytes = piece.slice.read();
        let state = self.state.lock();
        if !state.log.honours(&piece.ticket) {
            return Ok(Progress { bytes: 0, caught_up: false });
        }
        let bytes = bytes.map_err(|error| state.log.explain(error))?;
        let mut copy = future.lock();
        drop(state);
        let added = piece.add_to(&mut copy, bytes);
        drop(copy);
        if let Err(PartitionError::Append(AppendError::Invalid(_))) = added {
            self.check_around(piece.from)?;
            if self.state.lock().log.is_under_repair() {
                return Ok(Progress { bytes: 0, caught_up: false });
            }
        }
        added
    }

    /// Replaces the log by its copy, if at most `max_bytes` are missing and the copy is synced as
    /// far as the log. This holds the lock, so it syncs only if `may_sync` is set. Call
    /// [`LogStore::finish_promotion`] afterwards.
    pub fn finish_move(
        &self,
        store: &LogStore,
        future: &Arc<FutureLog>,
        max_bytes: usize,
        may_sync: bool,
    ) -> Result<Finish, PartitionError> {
        let mut state = self.state.lock();
        let mut bytes_copied = 0;
        {
            let mut copy = future.lock();
            if let Some(piece) = state.next_piece(&mut copy, max_bytes)? {
                let bytes = piece.slice.read();
                let bytes = bytes.map_err(|e| state.log.explain(e))?;
                let progress = piece.add_to(&mut copy, bytes)?;
                bytes_copied = progress.bytes;
                if !progress.caught_up {
                    return Ok(Finish { bytes: bytes_copied, promoted: false });
                }
            }
            if copy.recovery_point() < state.log.recovery_point() {
                if !may_sync {
                    return Ok(Finish { bytes: bytes_copied, promoted: false });
                }
                let end = copy.log_end_offset();
                copy.flush(end)?;
            }
            let start = state.log.log_start_offset();
            if start > copy.log_start_offset() {
                copy.delete_records_before(start)?;
            }
        }
        let before = state.log.log_start_offset();
        state.log = store.promote(&self.name, &mut state.log, future)?;
        state.wake_tiering();
        if state.log.log_start_offset() != before {
            state.log_start_moved();
        }
        Ok(Finish { bytes: bytes_copied, promoted: true })
    }

    /// The topic id of its log; `None` if it was deleted or its directory failed.
    pub fn topic_id_if_usable(&self) -> Option<TopicId> {
        let state = self.state.lock();
        let usable = !matches!(state.role, Role::Gone) && state.log.check_online().is_ok();
        state.log.topic_id().filter(|_| usable)
    }
}
