//! Reading for share groups, which divide the batches of a leader among their members.

use std::sync::Arc;

use ottla_storage::log::{AbortSearch, AbortedSet, FileSlice, ListedBatch};
use ottla_system::sys::page_cache::{CacheMiss, CacheMisses};
use ottla_types::{LeaderEpoch, Offset};

use super::fetch_queue::FetchQueue;
use super::waiters::Isolation;
use super::{Limits, Partition, PartitionError};

/// Consecutive batches of one segment.
#[derive(Debug)]
pub struct BatchList {
    /// Begins with the first of them, and can be longer.
    pub slice: FileSlice,
    /// In order, and at least one.
    pub batches: Vec<ListedBatch>,
    aborted: AbortedSet,
}

impl BatchList {
    /// True for the records of an aborted transaction, if the reader's isolation hides those.
    pub fn is_aborted(&self, batch: &ListedBatch) -> bool {
        batch.transactional.is_some_and(|it| self.aborted.contains(it, batch.last_offset))
    }
}

impl Partition {
    /// For a reader whose position is from `epoch`: where the records of later epochs and those of
    /// this leader begin, and the offset beyond which the position shows that records were lost.
    ///
    /// Without a known unclean election, the latter is the end of the log: Kafka stores positions
    /// with an older epoch than that of their records.
    ///
    /// # Errors
    /// This broker does not lead.
    pub fn epoch_end_and_limit(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<(Offset, Offset), PartitionError> {
        let state = self.state.lock();
        let own_start = state.leader()?.epoch_start();
        let end =
            state.log.end_offset_for_epoch(epoch).map_or(own_start, |(_, end)| end.min(own_start));
        Ok((end, if epoch < state.unclean_epoch { end } else { state.offsets().log_end }))
    }

    /// The present leader epoch, unless another broker can have led since [`Self::add_queue`].
    pub fn leader_epoch_for(&self, queue: &FetchQueue) -> Option<LeaderEpoch> {
        let state = self.state.lock();
        (!queue.is_closed()).then_some(state.leader_epoch)
    }

    /// Lets new records wake the queue while this broker leads. Returns the present leader epoch.
    ///
    /// # Errors
    /// This broker does not lead.
    pub fn add_queue(&self, queue: &Arc<FetchQueue>) -> Result<LeaderEpoch, PartitionError> {
        let mut state = self.state.lock();
        state.leader()?;
        state.watchers.add_queue(Arc::clone(queue));
        Ok(state.leader_epoch)
    }

    /// Ends the registration of [`Self::add_queue`].
    pub fn remove_queue(&self, queue: &Arc<FetchQueue>) {
        self.state.lock().watchers.remove_queue(queue);
    }

    /// Number of bytes that can be read from `from` on; `usize::MAX` if they continue in another
    /// segment. Zero if something was added to `misses`.
    pub fn readable_bytes(
        &self,
        from: Offset,
        isolation: Isolation,
        misses: &mut CacheMisses,
    ) -> Result<usize, PartitionError> {
        let found = self.rest_of_segment(from, isolation, misses)?;
        Ok(found.map_or(0, |(slice, is_all)| if is_all { slice.len } else { usize::MAX }))
    }

    /// The batches with the offsets `from` to `through`, as far as one segment, the isolation and
    /// the limits allow. `None` if there are none, or something was added to `misses`.
    pub fn list_batches(
        &self,
        (from, through): (Offset, Offset),
        isolation: Isolation,
        limits: Limits,
        misses: &mut CacheMisses,
    ) -> Result<Option<BatchList>, PartitionError> {
        let Some((slice, _)) = self.rest_of_segment(from, isolation, misses)? else {
            return Ok(None);
        };
        // Without the lock: there can be thousands of headers, and committed ones do not change.
        let (Limits { max_bytes, at_least_one }, on_miss) = (limits, misses.on_miss());
        let batches = match slice.list_batches((from, through), max_bytes, at_least_one, on_miss) {
            Ok(batches) => batches,
            Err(error) => {
                let missed = self.state.lock().log.or_miss::<()>(Err(error));
                note(missed.map_err(|error| self.traffic.read_failed(error.into()))?, misses);
                return Ok(None);
            }
        };
        let Some(end) = batches.last().map(|batch| batch.last_offset + 1) else { return Ok(None) };
        let mut aborted = Some(Vec::new());
        if isolation == Isolation::LastStable && batches.iter().any(|it| it.transactional.is_some())
        {
            let state = self.state.lock();
            // The index of a segment that was deleted meanwhile would hide nothing.
            if from < state.log.log_start_offset() {
                return Err(PartitionError::OffsetOutOfRange);
            }
            aborted = self.find_aborted(&state, (from, end), AbortSearch::Full, misses)?;
        }
        Ok(aborted.map(AbortedSet::new).map(|aborted| BatchList { slice, batches, aborted }))
    }

    /// The readable batches from `from` to the end of their segment, and whether no others follow.
    fn rest_of_segment(
        &self,
        from: Offset,
        isolation: Isolation,
        misses: &mut CacheMisses,
    ) -> Result<Option<(FileSlice, bool)>, PartitionError> {
        let state = self.state.lock();
        state.leader()?;
        let end = state.offsets().end_for(isolation);
        if from >= end {
            return Ok(None);
        }
        let slice = self.find_batches(&state, (from, end), (usize::MAX, true), misses)?;
        Ok(slice.and_then(|mut slice| Some((slice.regions.pop()?, slice.end_offset >= end))))
    }
}

fn note<T>(read: Result<T, CacheMiss>, misses: &mut CacheMisses) -> Option<T> {
    read.map_err(|miss| misses.add(miss)).ok()
}
