//! The journal of a shard: appends records to its partition, where the high watermark tells what is
//! committed. It ends with the leader epoch for which the shard was loaded.
//!
//! Each decision is a batch of its own. When the batch is written depends on what else is waiting:
//!
//! | the batch | is written |
//! |---|---|
//! | is the only one, and writes are fast | at once |
//! | belongs to a producer's transaction, or does not fit into the buffer | after the buffer, by itself |
//! | any other | with all other batches in the buffer, when it is the shard's turn |
//!
//! The machine replays a buffered batch before it is written, and cannot undo that. So everything that
//! could refuse the batch is checked first, and a write that fails temporarily is repeated. Only the
//! write itself checks a producer's state, which is why transactional batches are not buffered.
//!
//! Slow writes run on the blocking pool, several shards at a time. A shard goes on deciding while it
//! waits for its turn there, and stands still only during its own write.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::replicated::{Appended, Journal, RECORDS_PER_BATCH, Refusal};
use ottla_partition::{
    Acks, CommitError, LeaderOffset, Partition, PartitionError, WriteBudget, WriteTurn,
};
use ottla_protocol::EncodeError;
use ottla_records::append_plan::{AppendOrigin, AppendPlan};
use ottla_records::batch_builder::BatchBuilder;
use ottla_records::compression::CompressionError;
use ottla_storage::log::producers::ProducerError;
use ottla_storage::log::{AppendError, ProducerContext};
use ottla_system::sys::clock::{Clock, sleep};
use ottla_system::sys::watch;
use ottla_types::{LeaderEpoch, Offset};
use tracing::warn;

use super::machine::ShardRecord;

/// Approximate maximum size of a batch whose records need not be atomic, unless the partition
/// accepts less. It also limits the buffer.
const BYTES_PER_BATCH: usize = 256 * 1024;

/// The size of a batch without records.
const BATCH_HEADER_BYTES: usize = 61;

/// Appends are refused while about so many bytes wait for followers, because the machine keeps what
/// these records replace.
const MAX_UNCOMMITTED_BYTES: usize = 32 * 1024 * 1024;

/// The pause before a failed write of the buffer is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Writes the records of a shard.
pub struct ShardJournal<R> {
    partition: Arc<Partition>,
    /// The leader epoch. The partition rejects appends in any other.
    epoch: LeaderEpoch,
    /// The end of all records, including the buffered ones.
    next_offset: Offset,
    buffer: Option<Buffer>,
    committed: watch::Sender<Offset>,
    /// End and estimated size of each batch that may not be committed yet.
    uncommitted: VecDeque<(Offset, usize)>,
    uncommitted_bytes: usize,
    clock: Arc<dyn Clock>,
    records: PhantomData<fn(R)>,
}

/// Batches that the machine has replayed, and that are not written yet.
struct Buffer {
    plan: AppendPlan,
    /// The size of the batches in bytes.
    len: usize,
    /// Ends when the batches may be written. It is stored so that it keeps its place in the queue.
    turn: Pin<Box<dyn Future<Output = WriteTurn> + Send>>,
    /// True if a write has failed. Further appends are refused until one succeeds.
    has_failed: bool,
}

/// Why records cannot be appended.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The partition rejected the append.
    #[error(transparent)]
    Partition(#[from] PartitionError),
    /// A record cannot be encoded.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The records exceed the maximum size of a batch. This is determined before the batch is
    /// built.
    #[error("records of about {0} bytes are too large for one batch")]
    TooLarge(usize),
    /// See [`MAX_UNCOMMITTED_BYTES`].
    #[error("too many records wait for replication")]
    Backlog,
    /// The buffer could not be written.
    #[error("earlier records wait for another attempt to write them")]
    Retrying,
    /// The batch cannot be built.
    #[error(transparent)]
    Build(#[from] CompressionError),
}

impl<R: ShardRecord> ShardJournal<R> {
    /// A journal that continues at `end`, up to which the machine has replayed the partition.
    pub fn new(partition: Arc<Partition>, end: LeaderOffset, clock: Arc<dyn Clock>) -> Self {
        let LeaderOffset { epoch, offset: end } = end;
        let (committed, _) = watch::channel(partition.offsets().high_watermark.min(end));
        let next_offset = end;
        let records = PhantomData;
        let journal = Self {
            partition,
            epoch,
            next_offset,
            buffer: None,
            committed,
            uncommitted: VecDeque::new(),
            uncommitted_bytes: 0,
            clock,
            records,
        };
        journal.follow(end);
        journal
    }

    fn check_backlog(&mut self) -> Result<(), JournalError> {
        let committed = *self.committed.borrow();
        while let Some((_, bytes)) = self.uncommitted.pop_front_if(|(end, _)| *end <= committed) {
            self.uncommitted_bytes -= bytes;
        }
        if self.uncommitted_bytes >= MAX_UNCOMMITTED_BYTES {
            return Err(JournalError::Backlog);
        }
        if self.buffer.as_ref().is_some_and(|buffer| buffer.has_failed) {
            return Err(JournalError::Retrying);
        }
        Ok(())
    }

    /// Encodes records of about this many bytes as one batch.
    fn encode(&self, records: &[R], about: usize) -> Result<Bytes, JournalError> {
        // An estimate; the partition rejects batches that are slightly too large.
        if about > 2 * self.partition.largest_batch() {
            return Err(JournalError::TooLarge(about));
        }
        let now = self.clock.wall();
        let mut batch = BatchBuilder::new(records.first().map_or_default(R::batch_options));
        for record in records {
            if let Some((key, value)) = record.encode()? {
                batch.append(now, Some(&key), value.as_deref());
            }
        }
        Ok(batch.build()?)
    }

    /// Returns true if a batch may be written later, together with the others in the buffer.
    fn may_buffer(&self, plan: &AppendPlan) -> bool {
        let len = self.buffer.as_ref().map_or(0, |buffer| buffer.len) + plan.total_len();
        let is_plain = plan.batches.first().is_some_and(|it| !it.header().has_producer_id());
        is_plain && len <= BYTES_PER_BATCH.min(self.partition.largest_batch())
    }

    fn add_to_buffer(&mut self, plan: AppendPlan) -> Appended {
        let (first_offset, len) = (self.next_offset, plan.total_len());
        self.next_offset += plan.offset_count;
        if let Some(buffer) = &mut self.buffer {
            buffer.plan.extend(plan);
            buffer.len += len;
        } else {
            let turn = Box::pin(WriteTurn::wait());
            self.buffer = Some(Buffer { plan, len, turn, has_failed: false });
        }
        Appended { first_offset, last_offset: self.next_offset + -1 }
    }

    /// Records that the partition has appended about this many bytes.
    fn written(&mut self, appended: &ottla_partition::Appended, about: usize) -> Appended {
        debug_assert!(self.buffer.is_none(), "no batch overtakes the buffer");
        self.next_offset = appended.required.offset;
        // If the sync that `flush.messages` requires fails, the log goes offline and the next append
        // fails.
        if appended.committed {
            advance(&self.committed, self.next_offset);
        } else {
            self.uncommitted.push_back((self.next_offset, about));
            self.uncommitted_bytes += about;
            self.follow(self.next_offset);
        }
        Appended {
            first_offset: appended.info.first_offset,
            last_offset: appended.info.last_offset,
        }
    }

    /// Waits in the background until all records before `offset` are committed. If the leader epoch
    /// ends before, the shard and its journal are dropped.
    fn follow(&self, offset: Offset) {
        if *self.committed.borrow() >= offset {
            return;
        }
        let required = LeaderOffset { epoch: self.epoch, offset };
        let (partition, committed) = (self.partition.clone(), self.committed.clone());
        tokio::spawn(async move {
            // The records stay committed if the ISR has shrunk since then.
            if partition.committed(required).await != Err(CommitError::NotLeaderOrFollower) {
                advance(&committed, offset);
            }
        });
    }
}

fn advance(committed: &watch::Sender<Offset>, offset: Offset) {
    committed.send_if_modified(|known| {
        let moves = *known < offset;
        *known = (*known).max(offset);
        moves
    });
}

impl<R: ShardRecord> Journal for ShardJournal<R> {
    type Record = R;
    type Error = JournalError;

    async fn append(&mut self, records: &[R], has_more: bool) -> Result<Appended, JournalError> {
        self.check_backlog()?;
        let about = records.iter().map(R::about_len).sum();
        let bytes = self.encode(records, about)?;
        let context = records.first().map(R::producer_context);
        let context = context.unwrap_or_else(|| ProducerContext::of(AppendOrigin::Coordinator));
        let mut budget = WriteBudget::default();
        if !has_more && self.buffer.is_none() && budget.allows_append() {
            let appended = self.partition.append_in(self.epoch, &bytes, &context, Acks::All)?;
            budget.record(&appended);
            return Ok(self.written(&appended, about));
        }
        let plan = self.partition.plan_append(self.epoch, &bytes, context.origin)?;
        if self.may_buffer(&plan) {
            return Ok(self.add_to_buffer(plan));
        }
        self.write_buffered().await?;
        let turn = WriteTurn::wait().await;
        let appended = self.partition.append_planned(self.epoch, plan, context, turn).await?;
        Ok(self.written(&appended, about))
    }

    async fn ready_to_write(&mut self) {
        let Some(buffer) = &mut self.buffer else { return std::future::pending().await };
        let turn = buffer.turn.as_mut().await;
        buffer.turn = Box::pin(std::future::ready(turn));
    }

    async fn write_buffered(&mut self) -> Result<(), JournalError> {
        let Some(Buffer { plan, len, turn, has_failed }) = self.buffer.take() else {
            return Ok(());
        };
        let (turn, context) = (turn.await, ProducerContext::of(AppendOrigin::Coordinator));
        let error =
            match self.partition.append_planned(self.epoch, plan.clone(), context, turn).await {
                Ok(appended) => {
                    self.written(&appended, len);
                    return Ok(());
                }
                Err(error) => JournalError::from(error),
            };
        if !has_failed && self.refusal(&error).is_some() {
            warn!("A write to {} failed and will be retried: {error}", self.partition.name());
        }
        let turn = Box::pin(async {
            sleep(RETRY_PAUSE).await;
            WriteTurn::wait().await
        });
        self.buffer = Some(Buffer { plan, len, turn, has_failed: true });
        Err(error)
    }

    fn refusal(&self, error: &JournalError) -> Option<Refusal> {
        use PartitionError::{Append, NotEnoughReplicas};
        match error {
            JournalError::Encode(_) | JournalError::Build(_) | JournalError::TooLarge(_) => {
                Some(Refusal::Unwritable)
            }
            JournalError::Backlog | JournalError::Retrying => Some(Refusal::Unavailable),
            JournalError::Partition(error) => match error {
                Append(AppendError::Invalid(_) | AppendError::TooLargeForSegment { .. }) => {
                    Some(Refusal::Unwritable)
                }
                Append(AppendError::Producer(error)) => Some(match error {
                    ProducerError::InvalidProducerEpoch { .. } => Refusal::InvalidProducerEpoch,
                    ProducerError::TransactionCoordinatorFenced { .. } => {
                        Refusal::CoordinatorFenced
                    }
                    ProducerError::InvalidTxnState { .. }
                    | ProducerError::ReusedSequence { .. }
                    | ProducerError::OutOfOrderSequence { .. } => Refusal::InvalidTransaction,
                }),
                NotEnoughReplicas { .. } => Some(Refusal::Unavailable),
                error if error.is_temporary() => Some(Refusal::Unavailable),
                _ => None,
            },
        }
    }

    fn at_once(&self, records: &[R]) -> usize {
        let limit = BYTES_PER_BATCH.min(self.partition.largest_batch());
        let mut bytes = 0;
        let fits = |record: &&R| {
            bytes += record.about_len();
            bytes <= limit
        };
        records.iter().take(RECORDS_PER_BATCH).take_while(fits).count().max(1)
    }

    fn fits(&self, record: &R) -> bool {
        record.about_len() + BATCH_HEADER_BYTES <= self.partition.largest_batch()
    }

    fn next_offset(&self) -> Offset {
        self.next_offset
    }

    fn committed(&self) -> watch::Receiver<Offset> {
        self.committed.subscribe()
    }
}
