//! Writing to a partition as its leader: append, wait until committed, delete records.
//!
//! An append never waits for a sync. If `flush.messages` requires one, another thread does it, and
//! the high watermark stays below the records until it is done.

use std::sync::Arc;

use bytes::Bytes;
use ottla_records::append_plan::{AppendOrigin, AppendPlan, ValidateError};
use ottla_records::validate::{AppendRules, ProducedBatch, validate};
use ottla_storage::log::{AppendError, AppendInfo, LogError, ProducerContext, VerificationGuard};
use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::role::{PartitionState, min_in_sync};
use super::slow_writes::{WriteBudget, WriteTime, WriteTurn};
use super::{Partition, PartitionError, Syncing};

/// Which replicas must have records before the producer is answered: `acks` of a Produce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// 0: none; there is no response.
    None,
    /// 1: the leader.
    Leader,
    /// -1: all in-sync replicas, and at least `min.insync.replicas`.
    All,
}

impl Acks {
    /// Reads the number in a request; `None` if it is invalid.
    pub fn from_code(code: i16) -> Option<Self> {
        match code {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

/// The result of an append.
#[derive(Debug)]
pub struct Appended {
    /// Offsets and timestamps in the log.
    pub info: AppendInfo,
    /// A produce with acks=all waits until the high watermark reaches this.
    pub required: LeaderOffset,
    /// True if the high watermark has reached it already.
    pub committed: bool,
    /// The sync that `flush.messages` requires before the records are acknowledged. It runs even if
    /// its result is not awaited.
    pub syncing: Option<Syncing>,
    /// How long the write took, for [`WriteBudget::record`].
    pub(super) write_time: WriteTime,
}

/// An offset in the log of one leader epoch. Another leader may truncate the log and write other
/// records there, so an offset alone does not identify an uncommitted record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderOffset {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The offset.
    pub offset: Offset,
}

/// Why it is unknown whether an append is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// This broker is no longer the leader, or the partition was deleted.
    #[error("leadership was lost before the records were committed")]
    NotLeaderOrFollower,
    /// The records are replicated, but fewer than `min.insync.replicas` replicas are in sync.
    #[error("too few replicas are in sync after the append")]
    NotEnoughReplicas,
}

impl PartitionState {
    fn check_may_append(&self, epoch: LeaderEpoch, acks: Acks) -> Result<(), PartitionError> {
        self.check_epoch(epoch)?;
        let replicas = self.leader()?;
        // Two leaders could write other records with the same epoch.
        if self.epoch_ahead.is_some() && replicas.assigned() > 1 {
            let source = std::io::Error::other("the cluster's metadata are older than the log");
            return Err(PartitionError::UnderRepair(LogError::Storage {
                path: self.log.dir().into(),
                source,
            }));
        }
        let in_sync = replicas.in_sync();
        let min_in_sync = replicas.effective_min_in_sync(min_in_sync(&self.log));
        if acks == Acks::All && in_sync < min_in_sync {
            return Err(PartitionError::NotEnoughReplicas { in_sync, min_in_sync });
        }
        Ok(())
    }
}

impl Partition {
    /// Appends the batch of a producer as leader. With [`Acks::All`], enough replicas must be
    /// in sync before anything is written.
    pub fn append(
        self: &Arc<Self>,
        batch: &ProducedBatch,
        context: &ProducerContext,
        acks: Acks,
    ) -> Result<Appended, PartitionError> {
        let plan = batch.validate(context.origin, &self.rules(), self.clock.wall());
        self.write_and_count(LeaderEpoch::NONE, plan, context, acks)
    }

    /// As [`Self::append`], but `budget` decides when the batch is written, and on which thread.
    pub async fn append_paced(
        self: &Arc<Self>,
        batch: &ProducedBatch,
        context: ProducerContext,
        acks: Acks,
        budget: &mut WriteBudget,
    ) -> Result<Appended, PartitionError> {
        let plan = || batch.validate(context.origin, &self.rules(), self.clock.wall());
        self.write_paced(plan, context, acks, budget).await
    }

    /// As [`Self::append_paced`], for batches that the broker has built, such as transaction markers.
    pub async fn append_own_paced(
        self: &Arc<Self>,
        records: &Bytes,
        context: ProducerContext,
        budget: &mut WriteBudget,
    ) -> Result<Appended, PartitionError> {
        let plan = || validate(records, context.origin, &self.rules(), self.clock.wall());
        self.write_paced(plan, context, Acks::All, budget).await
    }

    /// Appends batches while this broker leads in `epoch`: for writers whose state belongs to one
    /// leadership. [`LeaderEpoch::NONE`] stands for any.
    ///
    /// # Errors
    /// [`PartitionError::FencedLeaderEpoch`] once a newer epoch has begun.
    pub fn append_in(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        records: &Bytes,
        context: &ProducerContext,
        acks: Acks,
    ) -> Result<Appended, PartitionError> {
        let plan = validate(records, context.origin, &self.rules(), self.clock.wall());
        self.write_and_count(epoch, plan, context, acks)
    }

    /// Makes the checks of [`Self::append_in`] with [`Acks::All`], apart from those of a producer's
    /// state, and writes nothing. [`Self::append_planned`] writes the result, alone or with others.
    pub fn plan_append(
        &self,
        epoch: LeaderEpoch,
        records: &Bytes,
        origin: AppendOrigin,
    ) -> Result<AppendPlan, PartitionError> {
        self.state.lock().check_may_append(epoch, Acks::All)?;
        let plan = validate(records, origin, &self.rules(), self.clock.wall());
        Ok(plan.map_err(AppendError::from)?)
    }

    /// Writes batches that [`Self::plan_append`] has accepted, on the thread that `turn` stands for. If
    /// too few replicas are in sync by now, the batches are written, but not committed yet.
    pub async fn append_planned(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        plan: AppendPlan,
        context: ProducerContext,
        turn: WriteTurn,
    ) -> Result<Appended, PartitionError> {
        let partition = Arc::clone(self);
        let write = move || partition.write_and_count(epoch, Ok(plan), &context, Acks::Leader);
        let appended = turn.run(write).await?;
        WriteBudget::default().record(&appended);
        Ok(appended)
    }

    /// Appends a batch whose records another cluster has accepted, at another time and perhaps
    /// compressed. The topic's limits for producers do not apply, and the timestamps stay.
    pub fn append_copy(
        self: &Arc<Self>,
        batch: &ProducedBatch,
    ) -> Result<Appended, PartitionError> {
        let context = ProducerContext::of(AppendOrigin::Client);
        let rules = AppendRules {
            max_message_bytes: usize::MAX,
            compacted: false,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: i64::MAX,
            ..self.rules()
        };
        let plan = batch.validate(context.origin, &rules, batch.header().max_timestamp);
        // The time is not from this broker's clock, so the write must not renew it.
        let plan = plan.map(|plan| AppendPlan { log_append_time: None, ..plan });
        self.write(LeaderEpoch::NONE, plan, &context, Acks::All)
    }

    /// Makes all that this replica has durable. It blocks.
    pub fn sync_now(&self) -> Result<(), PartitionError> {
        let epoch = self.state.lock().leader_epoch;
        self.sync(epoch)
    }

    fn rules(&self) -> AppendRules {
        AppendRules::from(&**self.config.load())
    }

    /// Only the write can move to another thread. Validation stays on the caller's, so that no more
    /// batches are decompressed at once than there are cores.
    async fn write_paced(
        self: &Arc<Self>,
        plan: impl FnOnce() -> Result<AppendPlan, ValidateError>,
        context: ProducerContext,
        acks: Acks,
        budget: &mut WriteBudget,
    ) -> Result<Appended, PartitionError> {
        let prepare = || {
            let (partition, plan) = (Arc::clone(self), plan());
            move || partition.write_and_count(LeaderEpoch::NONE, plan, &context, acks)
        };
        budget.run(prepare).await
    }

    #[inline]
    fn write_and_count(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        plan: Result<AppendPlan, ValidateError>,
        context: &ProducerContext,
        acks: Acks,
    ) -> Result<Appended, PartitionError> {
        let appended = self.write(epoch, plan, context, acks);
        self.traffic.produced(&appended);
        appended
    }

    /// Writes records under the lock. The caller validates them first, without the lock, since that is
    /// most of the work. As in Kafka, an error about leadership or replicas wins over invalid records.
    pub(super) fn write(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        plan: Result<AppendPlan, ValidateError>,
        context: &ProducerContext,
        acks: Acks,
    ) -> Result<Appended, PartitionError> {
        // Waiting for the lock counts, because its holder may be waiting for the disk.
        let began = self.clock.monotonic();
        let mut state = self.state.lock();
        state.check_may_append(epoch, acks)?;
        let mut plan = plan.map_err(|error| PartitionError::Append(error.into()))?;
        if let Some(time) = plan.log_append_time {
            // Kafka reads the clock under the lock. This batch has read it earlier, so another
            // batch may have overtaken it.
            if time < state.last_append_time {
                plan.set_log_append_time(self.clock.wall());
            }
            state.last_append_time = plan.log_append_time.unwrap_or(time);
        }
        let bytes = plan.total_len();
        let epoch = state.leader_epoch;
        let of_batches = state.epoch_ahead.unwrap_or(epoch);
        let info = state.log.append_plan(plan, of_batches, context)?;
        let now = self.clock.monotonic();
        let required = LeaderOffset { epoch, offset: info.last_offset + 1 };
        if !info.duplicate {
            debug_assert!(
                info.first_offset >= state.high_watermark,
                "no record gets an offset that is committed already: {info:?}"
            );
            let records = info.last_offset.0 - info.first_offset.0 + 1;
            self.traffic.appended(records.unsigned_abs(), bytes as u64);
            let stable = state.last_stable();
            state.advance(Some(bytes), stable, now);
        }
        let needs_sync = state.log.needs_sync();
        let committed = state.high_watermark >= required.offset;
        drop(state);
        let syncing = needs_sync.then(|| self.sync_on_thread(epoch));
        let write_time = WriteTime::new(now.saturating_sub(began), bytes);
        Ok(Appended { info, required, committed, syncing, write_time })
    }

    /// Size of the largest batch that both `max.message.bytes` and the size of segments allow.
    pub fn largest_batch(&self) -> usize {
        let config = self.config.load();
        config.max_message_bytes.min(usize::try_from(config.segment_bytes).unwrap_or(usize::MAX))
    }

    /// Makes everything that was appended so far durable, as leader or follower, unless another
    /// sync has done so. Waits for the disk without holding the lock.
    pub(super) fn sync(&self, epoch: LeaderEpoch) -> Result<(), PartitionError> {
        let mut state = self.state.lock();
        state.serves_in(epoch)?;
        let end = state.log.log_end_offset();
        let mut next = state.log.begin_flush(end)?;
        while let Some(flush) = next {
            drop(state);
            let synced = flush.run();
            state = self.state.lock();
            state.serves_in(epoch)?;
            // Another sync of the same file may have reported the failure.
            state.log.check_online()?;
            if flush.is_of(&state.log) {
                state.log.finish_required_flush(&flush, synced)?;
            }
            next = state.log.continue_flush(flush)?;
        }
        let stable = state.last_stable();
        state.advance(None, stable, self.clock.monotonic());
        Ok(())
    }

    /// Waits until the high watermark reaches `required`, while its leader epoch lasts.
    pub async fn committed(&self, required: LeaderOffset) -> Result<(), CommitError> {
        let LeaderOffset { epoch, offset } = required;
        let wait = {
            let mut state = self.state.lock();
            state.leader_in(epoch).map_err(|_| CommitError::NotLeaderOrFollower)?;
            (state.high_watermark < offset).then(|| state.committed.add(offset))
        };
        if let Some(wait) = wait {
            wait.await.map_err(|_| CommitError::NotLeaderOrFollower)?;
        }
        let state = self.state.lock();
        let replicas = state.leader_in(epoch).map_err(|_| CommitError::NotLeaderOrFollower)?;
        if replicas.most_in_sync() < replicas.effective_min_in_sync(min_in_sync(&state.log)) {
            return Err(CommitError::NotEnoughReplicas);
        }
        Ok(())
    }

    /// Begins to verify the transaction of a producer that is about to write to this partition. The
    /// guard is for the [`ProducerContext`] of the append. It is [`VerificationGuard::NONE`] if the
    /// transaction is already open here.
    pub fn begin_verification(
        &self,
        producer: (ProducerId, ProducerEpoch),
        sequence: i32,
        client_port: u16,
        supports_epoch_bump: bool,
    ) -> Result<VerificationGuard, PartitionError> {
        let mut state = self.state.lock();
        state.leader()?;
        let begun =
            state.log.begin_verification(producer, sequence, client_port, supports_epoch_bump);
        begun.map_err(|error| PartitionError::Append(error.into()))
    }

    /// Deletes records below `offset`, or below the high watermark for `None` (KIP-107). Returns
    /// the offset that the log start must reach on all replicas.
    pub fn delete_records(&self, offset: Option<Offset>) -> Result<Offset, PartitionError> {
        let mut state = self.state.lock();
        state.leader()?;
        let policy = state.log.config().cleanup_policy;
        if policy.compact && !policy.delete {
            return Err(PartitionError::PolicyViolation);
        }
        let offset = offset.unwrap_or(state.high_watermark);
        if offset < Offset::ZERO || offset > state.high_watermark {
            return Err(PartitionError::OffsetOutOfRange);
        }
        if offset > state.log.log_start_offset() {
            state.log.delete_records_before(offset)?;
            state.log_start_moved();
        }
        if offset == state.log.log_end_offset() {
            state.log.roll_before_next_append();
        }
        Ok(offset)
    }

    /// Writes the log start offset to its checkpoint, so that deleted records do not return after a crash.
    /// It waits for the disk. One write covers all partitions of a log directory, so move all starts first.
    pub fn store_log_start(&self) -> std::io::Result<()> {
        let checkpoints = self.state.lock().log.checkpoints();
        checkpoints.map_or(Ok(()), |it| it.store_log_starts())
    }

    /// Waits until all replicas have deleted the records below `offset`, and returns the low
    /// watermark.
    pub async fn deleted(&self, offset: Offset) -> Result<Offset, PartitionError> {
        let wait = {
            let mut state = self.state.lock();
            let low = state.leader()?.low_watermark(state.log.log_start_offset());
            if low >= offset {
                return Ok(low);
            }
            state.deleted.add(offset)
        };
        wait.await.map_err(|_| PartitionError::NotLeaderOrFollower)?;
        let state = self.state.lock();
        Ok(state.leader()?.low_watermark(state.log.log_start_offset()))
    }
}
