//! The journal of a shard: appends records to its partition, where the high watermark tells what is
//! committed. It ends with the leader epoch for which the shard was loaded.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::sync::Arc;

use ottla_metadata::replicated::{Appended, Journal, RECORDS_PER_BATCH, Refusal};
use ottla_partition::{Acks, CommitError, LeaderOffset, Partition, PartitionError};
use ottla_protocol::EncodeError;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch_builder::BatchBuilder;
use ottla_records::compression::CompressionError;
use ottla_storage::log::producers::ProducerError;
use ottla_storage::log::{AppendError, ProducerContext};
use ottla_system::sys::clock::Clock;
use ottla_system::sys::watch;
use ottla_types::{LeaderEpoch, Offset};

use super::machine::ShardRecord;

/// Approximate maximum size of a batch whose records need not be atomic, unless the partition
/// accepts less.
const BYTES_PER_BATCH: usize = 256 * 1024;

/// The size of a batch without records.
const BATCH_HEADER_BYTES: usize = 61;

/// Appends are refused while about so many bytes wait for followers, because the machine keeps what
/// these records replace.
const MAX_UNCOMMITTED_BYTES: usize = 32 * 1024 * 1024;

/// Writes the records of a shard.
#[derive(Debug)]
pub struct ShardJournal<R> {
    partition: Arc<Partition>,
    /// The leader epoch. The partition rejects appends in any other.
    epoch: LeaderEpoch,
    next_offset: Offset,
    committed: watch::Sender<Offset>,
    /// End and estimated size of each batch that may not be committed yet.
    uncommitted: VecDeque<(Offset, usize)>,
    uncommitted_bytes: usize,
    clock: Arc<dyn Clock>,
    records: PhantomData<fn(R)>,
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
    /// The batch cannot be built.
    #[error(transparent)]
    Build(#[from] CompressionError),
}

impl<R: ShardRecord> ShardJournal<R> {
    /// A journal that continues at `end`, up to which the machine has replayed the partition.
    pub fn new(partition: Arc<Partition>, end: LeaderOffset, clock: Arc<dyn Clock>) -> Self {
        let LeaderOffset { epoch, offset: end } = end;
        let (committed, _) = watch::channel(partition.offsets().high_watermark);
        let next_offset = end;
        let records = PhantomData;
        let journal = Self {
            partition,
            epoch,
            next_offset,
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
        Ok(())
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

    fn append(&mut self, records: &[R]) -> Result<Appended, JournalError> {
        self.check_backlog()?;
        let now = self.clock.wall();
        let about = records.iter().map(R::about_len).sum();
        // An estimate; the partition rejects batches that are slightly too large.
        if about > 2 * self.partition.largest_batch() {
            return Err(JournalError::TooLarge(about));
        }
        let options = records.first().map(R::batch_options).unwrap_or_default();
        let context = records.first().map(R::producer_context);
        let context = context.unwrap_or_else(|| ProducerContext::of(AppendOrigin::Coordinator));
        let mut batch = BatchBuilder::new(options);
        for record in records {
            if let Some((key, value)) = record.encode()? {
                batch.append(now, Some(&key), value.as_deref());
            }
        }
        let bytes = batch.build()?;
        let appended = self.partition.append_in(self.epoch, &bytes, &context, Acks::All)?;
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
        Ok(Appended {
            first_offset: appended.info.first_offset,
            last_offset: appended.info.last_offset,
        })
    }

    fn refusal(&self, error: &JournalError) -> Option<Refusal> {
        use PartitionError::{Append, NotEnoughReplicas};
        match error {
            JournalError::Encode(_) | JournalError::Build(_) | JournalError::TooLarge(_) => {
                Some(Refusal::Unwritable)
            }
            JournalError::Backlog => Some(Refusal::Unavailable),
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
