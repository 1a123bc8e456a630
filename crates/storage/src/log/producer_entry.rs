//! The state of one producer in one partition, and the checks of its batches (KIP-98, KIP-360,
//! KIP-890). `[P]`
//!
//! ```text
//!            data, epoch e, sequence s            marker, epoch e'
//!  unknown ──────────────────────────▶ known(e) ─────────────────▶ known(e')
//!            any s is taken               │  ▲    no cached batches
//!                                         └──┘
//!                    epoch e: s = last + 1, or one of the last five again
//!                    epoch > e: s = 0
//!                    epoch < e: fenced
//! ```
//!
//! A transaction is open from its first batch to its marker. After that, its batches cannot be
//! repeated.

use ottla_records::append_plan::{AppendOrigin, BatchFacts};
use ottla_records::batch::BatchHeader;
use ottla_records::control::EndTransactionMarker;
use ottla_types::{Offset, ProducerEpoch, ProducerId, Timestamp};

use super::snapshot::SnapshotEntry;

/// Number of recent batches whose repetition is recognised.
pub const CACHED_BATCHES: usize = 5;

/// A recent batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CachedBatch {
    /// Sequence of its last record.
    pub last_sequence: i32,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// Number of its offsets, minus one.
    pub offset_delta: i32,
    /// Its largest timestamp.
    pub timestamp: Timestamp,
}

impl CachedBatch {
    /// Sequence number of its first record. Sequence numbers wrap around.
    pub fn first_sequence(&self) -> i32 {
        let first = i64::from(self.last_sequence) - i64::from(self.offset_delta);
        let wrapped = if first < 0 { first + i64::from(i32::MAX) + 1 } else { first };
        i32::try_from(wrapped).unwrap_or(0)
    }

    /// Offset of its first record.
    pub fn first_offset(&self) -> Offset {
        self.last_offset + -i64::from(self.offset_delta)
    }
}

/// The recent batches of a producer, oldest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct RecentBatches {
    batches: [CachedBatch; CACHED_BATCHES],
    count: usize,
}

impl RecentBatches {
    fn as_slice(&self) -> &[CachedBatch] {
        self.batches.get(..self.count).unwrap_or_default()
    }

    fn push(&mut self, batch: CachedBatch) {
        if self.count == CACHED_BATCHES {
            self.batches.rotate_left(1);
            self.count -= 1;
        }
        self.batches[self.count] = batch;
        self.count += 1;
    }
}

/// The state of a producer in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    /// Its current epoch; -1 before the first.
    pub epoch: ProducerEpoch,
    /// Epoch of the coordinator that wrote the last marker, -1 for none.
    pub coordinator_epoch: i32,
    /// Largest timestamp of the last batch, or that of the last marker.
    pub last_timestamp: Timestamp,
    /// First offset of the open transaction.
    pub transaction_start: Option<Offset>,
    recent: RecentBatches,
}

impl Default for ProducerEntry {
    /// The state of an unknown producer.
    fn default() -> Self {
        Self {
            epoch: ProducerEpoch(-1),
            coordinator_epoch: -1,
            last_timestamp: Timestamp::NONE,
            transaction_start: None,
            recent: RecentBatches::default(),
        }
    }
}

impl ProducerEntry {
    /// The recent batches, oldest first; at most `CACHED_BATCHES`.
    pub fn batches(&self) -> &[CachedBatch] {
        self.recent.as_slice()
    }

    /// Sequence number of the last record; -1 if unknown.
    pub fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(-1, |batch| batch.last_sequence)
    }

    /// The recent batch that this one repeats.
    pub fn duplicate_of(&self, header: &BatchHeader) -> Option<CachedBatch> {
        let (first, last) = (header.base_sequence, header.last_sequence());
        let mut batches = self.batches().iter().copied();
        batches.find(|batch| {
            header.producer_epoch == self.epoch
                && batch.first_sequence() == first
                && batch.last_sequence == last
        })
    }

    /// Refuses a transactional batch that begins with a sequence number of an ended transaction.
    ///
    /// After an abort, librdkafka gives the numbers of unacknowledged records to new ones, in the
    /// same epoch. As duplicates, these would be committed without being stored. A true duplicate
    /// can be refused too: nobody waits for its response once its transaction has ended.
    pub(super) fn check_reuse(&self, header: &BatchHeader) -> Result<(), ProducerError> {
        let is_in_transaction =
            header.attributes.is_transactional() && !header.attributes.is_control();
        let sequence = header.base_sequence;
        if is_in_transaction && self.has_ended(header.producer_epoch, sequence) {
            return Err(ProducerError::ReusedSequence {
                producer_id: header.producer_id,
                sequence,
            });
        }
        Ok(())
    }

    /// True if the sequence number belongs to a transaction that has ended.
    fn has_ended(&self, epoch: ProducerEpoch, sequence: i32) -> bool {
        let last_ended = self
            .batches()
            .iter()
            .rfind(|batch| self.transaction_start.is_none_or(|start| batch.last_offset < start));
        // Not only exact matches: the new batch can have another size, and a snapshot has only the
        // last batch.
        epoch == self.epoch
            && last_ended.is_some_and(|it| is_at_or_before(sequence, it.last_sequence))
    }

    /// The state for a snapshot.
    pub fn to_snapshot(self, producer_id: ProducerId) -> SnapshotEntry {
        let last = self.batches().last();
        SnapshotEntry {
            producer_id,
            epoch: self.epoch,
            last_sequence: self.last_sequence(),
            last_offset: last.map_or(Offset::NONE, |batch| batch.last_offset),
            offset_delta: last.map_or(0, |batch| batch.offset_delta),
            timestamp: self.last_timestamp,
            coordinator_epoch: self.coordinator_epoch,
            transaction_start: self.transaction_start,
        }
    }

    /// The state from a snapshot.
    pub fn from_snapshot(snapshot: &SnapshotEntry) -> Self {
        let mut entry = Self {
            epoch: snapshot.epoch,
            coordinator_epoch: snapshot.coordinator_epoch,
            last_timestamp: snapshot.timestamp,
            transaction_start: snapshot.transaction_start,
            recent: RecentBatches::default(),
        };
        if snapshot.last_offset >= Offset::ZERO {
            entry.recent.push(CachedBatch {
                last_sequence: snapshot.last_sequence,
                last_offset: snapshot.last_offset,
                offset_delta: snapshot.offset_delta,
                timestamp: snapshot.timestamp,
            });
        }
        entry
    }

    /// True if it has an open transaction here, or a marker.
    pub(super) fn is_transactional(&self) -> bool {
        self.transaction_start.is_some() || self.coordinator_epoch >= 0
    }

    /// True if the last batch is older than `expiration` and no transaction is open.
    pub fn is_expired(&self, now: Timestamp, expiration_ms: i64) -> bool {
        let silence = now.0.saturating_sub(self.last_timestamp.0);
        self.transaction_start.is_none() && silence >= expiration_ms
    }

    /// Applies the changes of a [`PendingProducer`].
    pub(super) fn update(&mut self, updated: &Self) {
        self.set_epoch(updated.epoch);
        for batch in updated.batches() {
            self.recent.push(*batch);
        }
        self.coordinator_epoch = updated.coordinator_epoch;
        self.transaction_start = updated.transaction_start;
        self.last_timestamp = updated.last_timestamp;
    }

    /// A new epoch removes the recent batches of the previous one.
    fn set_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.recent = RecentBatches::default();
            self.epoch = epoch;
        }
    }
}

/// Why a producer's batch is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerError {
    /// INVALID_PRODUCER_EPOCH: there is a newer epoch.
    #[error("producer {producer_id} writes with epoch {epoch} after epoch {current}")]
    InvalidProducerEpoch {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's epoch.
        epoch: ProducerEpoch,
        /// The current epoch.
        current: ProducerEpoch,
    },
    /// OUT_OF_ORDER_SEQUENCE_NUMBER: records before the batch are missing.
    #[error("producer {producer_id} writes sequence {sequence} after {last}")]
    OutOfOrderSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The first sequence number of the batch.
        sequence: i32,
        /// The last known one; -1 for none.
        last: i32,
    },
    /// UNKNOWN_PRODUCER_ID: the batch has a sequence number of a transaction that has ended.
    #[error(
        "producer {producer_id} reuses sequence {sequence} of an ended transaction; abort, or with KafkaJS create a new producer"
    )]
    ReusedSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The first sequence number of the batch.
        sequence: i32,
    },
    /// INVALID_TXN_STATE: the batch is not part of the open transaction, or belongs to one that the
    /// coordinator does not know.
    #[error("producer {producer_id} has no transaction in a state that allows this batch")]
    InvalidTxnState {
        /// The producer.
        producer_id: ProducerId,
    },
    /// TRANSACTION_COORDINATOR_FENCED: the marker comes from a former coordinator.
    #[error("coordinator epoch {epoch} after {current} for producer {producer_id}")]
    TransactionCoordinatorFenced {
        /// Whose transaction.
        producer_id: ProducerId,
        /// The marker's coordinator epoch.
        epoch: i32,
        /// The current epoch.
        current: i32,
    },
}

/// A verification of a transaction with its coordinator (KIP-890).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verification {
    pub(super) guard: u64,
    pub(super) since: Timestamp,
    /// No batch may overtake the one with this sequence number.
    pub(super) lowest_sequence: i32,
    pub(super) epoch: ProducerEpoch,
    /// The producer gets a new epoch for every transaction (version 2).
    pub(super) supports_epoch_bump: bool,
    /// The last batch that came with a sequence number of an ended transaction.
    pub(super) reused: Option<Arrival>,
}

/// A batch whose transaction is to be verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Arrival {
    pub(super) epoch: ProducerEpoch,
    pub(super) sequence: i32,
    pub(super) client_port: u16,
}

impl Verification {
    /// Notes a batch, so that later ones cannot overtake it. `producer` is the state of its sender.
    ///
    /// A batch with a number of an ended transaction has new records, or is a late duplicate that
    /// must not disturb the next transaction. Their bytes can be equal, but a request is late only
    /// on a connection that the client has given up. So such a batch holds back only those behind it
    /// on its connection. In Kafka it holds back all.
    pub(super) fn saw(&mut self, batch: Arrival, producer: Option<&ProducerEntry>) {
        if producer.is_some_and(|it| it.has_ended(batch.epoch, batch.sequence)) {
            self.reused = Some(batch);
            return;
        }
        if let Some(reused) = self.reused
            && reused.client_port == batch.client_port
        {
            self.wait_for(reused);
        }
        self.wait_for(batch);
    }

    fn wait_for(&mut self, Arrival { epoch, sequence, .. }: Arrival) {
        if epoch > self.epoch {
            self.epoch = epoch;
            self.lowest_sequence = sequence;
        } else if epoch == self.epoch {
            self.lowest_sequence = self.lowest_sequence.min(sequence);
        }
    }
}

/// A transaction that was ended by a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of its marker.
    pub last_offset: Offset,
    /// True if it was aborted.
    pub aborted: bool,
}

/// The state of a producer after an append that is not written yet.
#[derive(Clone, Debug)]
pub(super) struct PendingProducer {
    pub(super) producer_id: ProducerId,
    origin: AppendOrigin,
    current: ProducerEntry,
    /// The new state. At first as `current`, without its batches.
    pub(super) updated: ProducerEntry,
    verification: Option<Verification>,
    /// First offsets of the transactions that begin in this append.
    pub(super) started: Vec<Offset>,
    /// The error that a replicated batch would have caused on the leader.
    pub(super) suppressed: Option<ProducerError>,
}

impl PendingProducer {
    pub(super) fn new(
        producer_id: ProducerId,
        origin: AppendOrigin,
        current: ProducerEntry,
        verification: Option<Verification>,
    ) -> Self {
        let updated = ProducerEntry { recent: RecentBatches::default(), ..current };
        let started = Vec::new();
        Self { producer_id, origin, current, updated, verification, started, suppressed: None }
    }

    /// Checks a batch and applies it. Returns the transaction that it ends.
    pub(super) fn append(
        &mut self,
        facts: &BatchFacts,
        transaction_version: i16,
    ) -> Result<Option<CompletedTransaction>, ProducerError> {
        match &facts.marker {
            Some((marker, timestamp)) => {
                let header = &facts.header;
                self.append_marker(header, *marker, *timestamp, transaction_version)
            }
            // An empty control batch, whose transaction was removed by compaction.
            None if facts.header.attributes.is_control() => Ok(None),
            None => self.append_data(&facts.header).map(|()| None),
        }
    }

    fn append_data(&mut self, header: &BatchHeader) -> Result<(), ProducerError> {
        if header.producer_epoch < self.updated.epoch {
            self.refuse(self.fenced(header.producer_epoch))?;
        }
        if self.origin == AppendOrigin::Client {
            self.check_sequence(header.producer_epoch, header.base_sequence)?;
        }
        let transactional = header.attributes.is_transactional();
        match self.updated.transaction_start {
            Some(_) if !transactional => {
                return Err(ProducerError::InvalidTxnState { producer_id: self.producer_id });
            }
            None if transactional => {
                self.updated.transaction_start = Some(header.base_offset);
                self.started.push(header.base_offset);
            }
            _ => {}
        }
        self.updated.set_epoch(header.producer_epoch);
        self.updated.recent.push(CachedBatch {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        });
        self.updated.last_timestamp = header.max_timestamp;
        Ok(())
    }

    fn check_sequence(&self, epoch: ProducerEpoch, sequence: i32) -> Result<(), ProducerError> {
        let last = if self.updated.batches().is_empty() && epoch == self.current.epoch {
            self.current.last_sequence()
        } else {
            self.updated.last_sequence()
        };
        let producer_id = self.producer_id;
        let out_of_order = ProducerError::OutOfOrderSequence { producer_id, sequence, last };
        if let Some(verification) = &self.verification {
            // Such a number counts only after a further batch on its connection, so it was reused.
            // librdkafka would queue this batch again if it were out of order, and its abort would hang.
            let lowest = verification.lowest_sequence;
            if sequence > lowest && self.current.has_ended(verification.epoch, lowest) {
                return Err(ProducerError::ReusedSequence { producer_id, sequence: lowest });
            }
            let unknown = self.current.batches().is_empty();
            let gap = verification.supports_epoch_bump && sequence != 0 && unknown;
            if gap || sequence > lowest {
                return Err(out_of_order);
            }
        }
        // If no epoch is known, because the producer is new or its records were deleted, all are
        // accepted.
        let known = self.updated.epoch != ProducerEpoch(-1);
        let in_order = if epoch != self.updated.epoch {
            sequence == 0 || !known
        } else {
            self.current.epoch == ProducerEpoch(-1) || follows(last, sequence)
        };
        in_order.ok_or(out_of_order)
    }

    fn append_marker(
        &mut self,
        header: &BatchHeader,
        marker: EndTransactionMarker,
        timestamp: Timestamp,
        transaction_version: i16,
    ) -> Result<Option<CompletedTransaction>, ProducerError> {
        if !self.accepts_marker(header.producer_epoch, transaction_version) {
            self.refuse(self.fenced(header.producer_epoch))?;
        }
        if marker.coordinator_epoch < self.updated.coordinator_epoch {
            self.refuse(ProducerError::TransactionCoordinatorFenced {
                producer_id: self.producer_id,
                epoch: marker.coordinator_epoch,
                current: self.updated.coordinator_epoch,
            })?;
        }
        let start = self.updated.transaction_start.take();
        self.updated.set_epoch(header.producer_epoch);
        self.updated.coordinator_epoch = marker.coordinator_epoch;
        self.updated.last_timestamp = timestamp;
        Ok(start.map(|first_offset| CompletedTransaction {
            producer_id: self.producer_id,
            first_offset,
            last_offset: header.base_offset,
            aborted: !marker.committed,
        }))
    }

    /// Since version 2, the coordinator increments the epoch before it writes markers. A marker
    /// with the current epoch is therefore outdated, unless no transaction is open (then it is a
    /// harmless repetition) or the epoch is the highest possible.
    fn accepts_marker(&self, epoch: ProducerEpoch, transaction_version: i16) -> bool {
        let current = self.updated.epoch;
        let repeated = self.updated.transaction_start.is_none() || epoch.0 == i16::MAX;
        epoch > current || (epoch == current && (transaction_version < 2 || repeated))
    }

    fn fenced(&self, epoch: ProducerEpoch) -> ProducerError {
        let (producer_id, current) = (self.producer_id, self.updated.epoch);
        ProducerError::InvalidProducerEpoch { producer_id, epoch, current }
    }

    /// Batches from the leader are always accepted.
    fn refuse(&mut self, error: ProducerError) -> Result<(), ProducerError> {
        if self.origin == AppendOrigin::Replication {
            self.suppressed = Some(error);
            return Ok(());
        }
        Err(error)
    }
}

/// Sequence numbers wrap around, so the half of them that ends with `last` counts as the past.
fn is_at_or_before(sequence: i32, last: i32) -> bool {
    (last.wrapping_sub(sequence) & i32::MAX) <= i32::MAX / 2
}

fn follows(last: i32, next: i32) -> bool {
    i64::from(next) == i64::from(last) + 1 || (next == 0 && last == i32::MAX)
}
