//! Finds batches and aborted transactions, in the log or in remote segments.

use ottla_storage::log::damage::Trust;
use ottla_storage::log::{AbortSearch, AbortedTransaction, LogSlice, ReadError};
use ottla_system::sys::page_cache::{CacheMisses, OnMiss};
use ottla_types::Offset;

use super::role::PartitionState;
use super::{Partition, PartitionError};

impl Partition {
    /// Finds batches as [`ottla_storage::log::Log::read`] does. `None` if something was added to `misses`,
    /// which can be the check of a segment that the read does not trust.
    pub(super) fn find_batches(
        &self,
        state: &PartitionState,
        (from, end): (Offset, Offset),
        (max_bytes, at_least_one): (usize, bool),
        misses: &mut CacheMisses,
    ) -> Result<Option<LogSlice>, PartitionError> {
        if state.is_remote(from) {
            return self.find_remote_batches(state, (from, end), (max_bytes, at_least_one), misses);
        }
        let (log, on_miss) = (&state.log, misses.on_miss());
        let may_retry = on_miss == OnMiss::Fail;
        let miss = match log.try_read(from, end, max_bytes, at_least_one, on_miss) {
            Ok(Ok(slice)) => match log.unexplained_gap(from, &slice, may_retry) {
                None => return Ok(Some(slice)),
                Some(base) => self.check_later(base, Trust::Dense),
            },
            Ok(Err(miss)) => miss,
            Err(ReadError::Log(error)) if error.is_new_damage() && may_retry => {
                self.check_later(log.base_for(from), Trust::Sparse)
            }
            Err(error) => return Err(self.traffic.read_failed(error).into()),
        };
        misses.add(miss);
        Ok(None)
    }

    /// The aborted transactions between two offsets; `None` as for [`Self::find_batches`].
    pub(super) fn find_aborted(
        &self,
        state: &PartitionState,
        range: (Offset, Offset),
        search: AbortSearch,
        misses: &mut CacheMisses,
    ) -> Result<Option<Vec<AbortedTransaction>>, PartitionError> {
        match state.is_remote(range.0) {
            true => self.find_remote_aborted(state, range, misses),
            false => self.find_local_aborted(state, range, search, misses),
        }
    }

    /// Those whose markers are in local segments.
    pub(super) fn find_local_aborted(
        &self,
        state: &PartitionState,
        range: (Offset, Offset),
        search: AbortSearch,
        misses: &mut CacheMisses,
    ) -> Result<Option<Vec<AbortedTransaction>>, PartitionError> {
        let mut unchecked = None;
        let found = state.log.find_aborted(range, search, misses.on_miss(), &mut unchecked);
        let miss = match (found, unchecked) {
            (Err(error), _) if unchecked.is_none() || !error.is_new_damage() => {
                return Err(self.traffic.read_failed(error.into()).into());
            }
            (_, Some(base)) => self.check_later(base, Trust::Unchecked),
            (found, None) => match found? {
                Ok(aborted) => return Ok(Some(aborted)),
                Err(miss) => miss,
            },
        };
        misses.add(miss);
        Ok(None)
    }
}
