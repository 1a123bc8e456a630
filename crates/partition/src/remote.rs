//! The replica's part in tiered storage: reads before its local start, and the changes that the tasks of
//! `broker/tiering/` make. Those decide without the lock, on a [`TieredView`], and a change has an effect
//! only while that view holds.

use std::sync::Arc;
use std::time::Duration;

use ottla_storage::log::epochs::Epochs;
use ottla_storage::log::tiered::{RemoteState, SegmentUpload};
use ottla_storage::log::{
    AbortSearch, AbortedTransaction, LogConfig, LogSlice, OffsetSpec, Ticket, TimestampAndOffset,
    first_record_from,
};
use ottla_system::sys::clock::within;
use ottla_system::sys::page_cache::{CacheMisses, run_blocking};
use ottla_tiering::history::LogOutline;
use ottla_tiering::plan::LocalSegment;
use ottla_tiering::read::{Download, RemoteError, RemoteLog, RemoteRead};
use ottla_types::{LeaderEpoch, Offset, Timestamp};
use parking_lot::MutexGuard;
use tokio::sync::Notify;

use super::role::{PartitionState, Role};
use super::{LookupError, OffsetQuestion, Partition, PartitionError};

/// Maximum time of a wait for remote records that has no limit of its own.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(120);

/// What a tiered replica has once its remote segments are known.
#[derive(Debug)]
pub(super) struct Tier {
    remote: Option<RemoteLog>,
    /// The leader no longer has the next records on its disk.
    is_behind: bool,
    wake_task: Arc<Notify>,
}

/// A replica at one time.
#[derive(Clone, Debug)]
pub struct TieredView {
    version: Ticket,
    pub leader_epoch: LeaderEpoch,
    pub is_leader: bool,
    /// It follows, and must continue after a remote segment.
    pub is_behind: bool,
    pub config: Arc<LogConfig>,
    pub log: LogOutline,
    pub segments: Vec<LocalSegment>,
    pub last_stable: Offset,
}

impl PartitionState {
    fn remote(&self) -> Result<&RemoteLog, RemoteError> {
        self.tier
            .as_ref()
            .and_then(|tier| tier.remote.as_ref())
            .ok_or_else(|| Download::after_metadata().into())
    }

    /// True for an offset that only remote storage has.
    pub(super) fn is_offloaded(&self, offset: Offset) -> bool {
        (self.log.log_start_offset()..self.log.local_start_offset()).contains(&offset)
    }

    /// True for an offset that is read from remote storage.
    pub(super) fn is_remote(&self, offset: Offset) -> bool {
        (self.log.log_start_offset()..self.local_reads_start()).contains(&offset)
    }

    /// The first offset that is read from the disk. After a local gap, the store serves all that it has
    /// up to the gap's end: the markers of earlier transactions can be in the gap, too.
    fn local_reads_start(&self) -> Offset {
        let local_start = self.log.local_start_offset();
        let Some(gap_end) = self.log.local_gap_end() else { return local_start };
        let copied_end = match self.remote() {
            Ok(remote) => remote.history.tiered_end.unwrap_or(local_start),
            // Reads wait until the remote segments are known, or they would skip the gap.
            Err(_) => gap_end,
        };
        gap_end.min(copied_end).max(local_start)
    }

    /// True if a follower at `offset` can skip to the end of a remote segment. Otherwise it is served
    /// like a consumer, because an unclean election has left only a part of that segment valid.
    pub(super) fn can_skip_from(&self, offset: Offset) -> bool {
        self.is_offloaded(offset)
            && self.remote().is_ok_and(|it| it.history.restorable_end > offset)
    }

    pub(super) fn wake_tiering(&self) {
        self.tier.iter().for_each(|tier| tier.wake_task.notify_one());
    }

    /// The remote segments may be those of another history now, until the task has looked again.
    pub(super) fn forget_remote(&mut self) {
        self.wake_tiering();
        self.log.forget_tiered_end();
        self.tier.iter_mut().for_each(|tier| tier.remote = None);
    }
}

impl Partition {
    /// [`Self::find_batches`] for a remote offset.
    #[cold]
    pub(super) fn find_remote_batches(
        &self,
        state: &PartitionState,
        (from, end): (Offset, Offset),
        limits: (usize, bool),
        misses: &mut CacheMisses,
    ) -> Result<Option<LogSlice>, PartitionError> {
        state.log.check_online()?;
        let local_start = state.local_reads_start();
        match state.remote()?.read((from, end), local_start, limits)? {
            RemoteRead::Batches { slice, .. } => Ok(Some(slice)),
            RemoteRead::Local => self.find_batches(state, (local_start, end), limits, misses),
        }
    }

    /// [`Self::find_aborted`] for a remote offset.
    #[cold]
    pub(super) fn find_remote_aborted(
        &self,
        state: &PartitionState,
        range: (Offset, Offset),
        misses: &mut CacheMisses,
    ) -> Result<Option<Vec<AbortedTransaction>>, PartitionError> {
        let remote = state.remote()?;
        let local_start = state.local_reads_start();
        let mut aborted = Vec::new();
        let batches = remote.read(range, local_start, (usize::MAX, true))?;
        if matches!(batches, RemoteRead::Batches { has_transactions: false, .. })
            || remote.find_aborted(range, local_start, &mut aborted)?
        {
            return Ok(Some(aborted));
        }
        let Some(local) = self.find_local_aborted(state, range, AbortSearch::Full, misses)? else {
            return Ok(None);
        };
        // The markers before a local gap are in both places.
        aborted.extend(local.into_iter().filter(|it| it.last_offset >= local_start));
        Ok(Some(aborted))
    }

    /// [`Self::offset_for`] in a tiered log.
    pub(super) async fn offset_in_tiers(
        &self,
        question: &OffsetQuestion,
    ) -> Result<Option<TimestampAndOffset>, LookupError> {
        let OffsetSpec::Timestamp(target) = question.spec else {
            return self.offset_on_disk(question).await;
        };
        let mut next = Offset::ZERO;
        loop {
            let read = || self.next_for_time(question, target, &mut next);
            let Some(mut slice) = until_downloaded(read).await? else {
                let found = self.offset_on_disk(question).await;
                // Otherwise retention has deleted local segments that were not searched.
                if self.state.lock().log.local_start_offset() <= next {
                    return found;
                }
                continue;
            };
            let from = std::mem::replace(&mut next, slice.end_offset);
            let region = slice.regions.pop().ok_or(LookupError::OffsetNotAvailable)?;
            let found = run_blocking(move || first_record_from(&region, target, from)).await;
            if let Some(found) = found.map_err(LookupError::Interrupted)? {
                return self.state.lock().if_visible(question, Some(found));
            }
        }
    }

    /// The next remote batches that can have the timestamp. Advances `next` past those that cannot.
    fn next_for_time(
        &self,
        question: &OffsetQuestion,
        target: Timestamp,
        next: &mut Offset,
    ) -> Result<Option<LogSlice>, PartitionError> {
        let state = self.state.lock();
        state.check_readable(question.current_leader_epoch, question.leader_only)?;
        *next = state.log.log_start_offset().max(*next);
        if !state.is_remote(*next) {
            return Ok(None);
        }
        let remote = state.remote()?;
        let local_start = state.local_reads_start();
        *next = remote.start_for_time(target, *next, local_start)?;
        match remote.read((*next, local_start), local_start, (usize::MAX, true))? {
            RemoteRead::Batches { slice, .. } if !slice.regions.is_empty() => Ok(Some(slice)),
            _ => {
                *next = local_start;
                Ok(None)
            }
        }
    }

    /// The settings of its log.
    pub fn log_config(&self) -> Arc<LogConfig> {
        self.config.load_full()
    }

    /// `None` unless it leads or follows.
    pub fn tiered_view(&self) -> Option<TieredView> {
        let state = self.state.lock();
        state.serves_in(state.leader_epoch).ok()?;
        let log = &state.log;
        log.check_online().ok()?;
        let segments = log.segments().map(|it| LocalSegment { base: it.base(), size: it.size() });
        Some(TieredView {
            version: log.ticket([]),
            leader_epoch: state.leader_epoch,
            is_leader: state.leader().is_ok(),
            is_behind: state.tier.as_ref().is_some_and(|tier| tier.is_behind),
            config: Arc::clone(log.config()),
            log: LogOutline {
                log_start: log.log_start_offset(),
                local_start: log.local_start_offset(),
                log_end: log.log_end_offset(),
                epochs: log.epochs().clone(),
            },
            segments: segments.collect(),
            last_stable: state.last_stable(),
        })
    }

    /// True if the replica has the same role and settings as in `view`, and has not been truncated.
    pub fn holds(&self, view: &TieredView) -> bool {
        self.lock_as_in(view).is_ok()
    }

    fn lock_as_in(
        &self,
        view: &TieredView,
    ) -> Result<MutexGuard<'_, PartitionState>, PartitionError> {
        let state = self.state.lock();
        state.serves_in(view.leader_epoch)?;
        let is_same = state.log.honours(&view.version)
            && state.leader().is_ok() == view.is_leader
            && *state.log.config() == view.config;
        if is_same { Ok(state) } else { Err(PartitionError::NotLeaderOrFollower) }
    }

    /// See [`Log::restore_first_epochs`](ottla_storage::log::Log::restore_first_epochs). Waits for the disk.
    pub fn restore_first_epochs(&self, view: &TieredView) -> Result<bool, PartitionError> {
        Ok(self.lock_as_in(view)?.log.restore_first_epochs()?)
    }

    /// Corrects the epochs of the remote part.
    pub fn set_remote_epochs(
        &self,
        view: &TieredView,
        epochs: &Epochs,
    ) -> Result<(), PartitionError> {
        let mut state = self.lock_as_in(view)?;
        if *state.log.epochs() == view.log.epochs {
            state.log.set_remote_epochs(epochs)?;
        }
        Ok(())
    }

    /// Serves remote records from `remote`, and lets retention delete the local ones that it has if it
    /// `may_delete`. Waits for the disk.
    pub fn set_remote(
        &self,
        view: &TieredView,
        remote: RemoteLog,
        may_delete: bool,
        wake_task: Arc<Notify>,
    ) -> Result<(), PartitionError> {
        let mut state = self.lock_as_in(view)?;
        let flush = state.log.set_tiered_end(remote.history.tiered_end.unwrap_or_default())?;
        let is_behind = !view.is_behind && state.tier.as_ref().is_some_and(|it| it.is_behind);
        let previous =
            state.tier.replace(Box::new(Tier { remote: Some(remote), is_behind, wake_task }));
        drop(state);
        drop(previous);
        let Some((end, flush)) = flush.filter(|_| may_delete) else { return Ok(()) };
        let mut next = Some(flush);
        while let Some(flush) = next {
            let synced = flush.run();
            let log = &mut self.lock_as_in(view)?.log;
            synced.map_err(|error| log.explain(error))?;
            next = log.finish_tiered_flush(end, flush)?;
        }
        Ok(())
    }

    /// The largest timestamp of the segment at `base`. Waits for the disk.
    pub fn largest_timestamp(&self, base: Offset) -> Result<Timestamp, PartitionError> {
        Ok(self.state.lock().log.largest_timestamp(base)?)
    }

    /// See [`Log::begin_upload`](ottla_storage::log::Log::begin_upload). Waits for the disk.
    pub fn begin_upload(
        &self,
        view: &TieredView,
        base: Offset,
    ) -> Result<Option<SegmentUpload>, PartitionError> {
        Ok(self.lock_as_in(view)?.log.begin_upload(base)?)
    }

    /// Checks the segment. True if what was uploaded is what the log has. Waits for the disk.
    pub fn finish_upload(
        &self,
        view: &TieredView,
        upload: &mut SegmentUpload,
    ) -> Result<bool, PartitionError> {
        let failure = upload.check.run().err();
        let log = &mut self.lock_as_in(view)?.log;
        match failure {
            None => Ok(log.finish_upload(upload)?),
            Some(_) if !log.is_current(&upload.check) => Ok(false),
            Some(error) => Err(log.explain(error).into()),
        }
    }

    /// Advances a leader's log start past remote records. False if the high watermark is not there yet.
    pub fn expire_before(&self, view: &TieredView, offset: Offset) -> Result<bool, PartitionError> {
        let mut state = self.lock_as_in(view)?;
        state.leader()?;
        if offset > state.high_watermark {
            return Ok(false);
        }
        state.log.delete_records_before(offset)?;
        state.log_start_moved();
        Ok(true)
    }

    /// Notes that the leader no longer has a follower's records at `offset` on its disk. Returns false
    /// if the follower has moved on since.
    pub(super) fn note_moved_to_remote(&self, offset: Offset) -> bool {
        let mut state = self.state.lock();
        let is_behind = state.log.log_end_offset() == offset;
        state.tier.iter_mut().for_each(|tier| tier.is_behind = is_behind);
        state.wake_tiering();
        is_behind
    }

    /// Replaces a follower's log by the state after a remote segment. Waits for the disk.
    pub fn continue_after_remote(
        &self,
        view: &TieredView,
        remote: &RemoteState,
    ) -> Result<(), PartitionError> {
        let mut state = self.lock_as_in(view)?;
        if !matches!(state.role, Role::Follower) || state.log.log_end_offset() >= remote.end {
            return Ok(());
        }
        state.log.continue_after_remote(remote)?;
        state.truncated();
        state.log_start_moved();
        Ok(())
    }
}

/// Repeats a read until the remote records that it needs are in memory.
async fn until_downloaded<T>(
    mut read: impl FnMut() -> Result<T, PartitionError>,
) -> Result<T, PartitionError> {
    let repeated = async {
        loop {
            match read() {
                Err(PartitionError::Remote(RemoteError::Pending(download))) => {
                    download.ended().await
                }
                result => return result,
            }
        }
    };
    let timed_out = || Err(RemoteError::from(Download::later()).into());
    within(REMOTE_TIMEOUT, repeated).await.unwrap_or_else(timed_out)
}
