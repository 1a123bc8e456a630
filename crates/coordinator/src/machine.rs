//! The interface of state machines that are sharded over the partitions of an internal topic. `[P]`

use std::fmt::Display;

use bytes::Bytes;
use ottla_metadata::replicated::{Machine, Now};
use ottla_protocol::EncodeError;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch_builder::BatchOptions;
use ottla_records::control::EndTransactionMarker;
use ottla_storage::log::ProducerContext;
use ottla_types::{ProducerEpoch, ProducerId};

/// A state machine whose records are in one partition of an internal topic.
pub trait ShardMachine:
    Machine<Command: Send, Record: ShardRecord, Answer: Send, Effect: Send, Error = !> + Send + 'static
{
    /// The topic with its records.
    const TOPIC: &'static str;

    /// Called when all records have been replayed. Starts sessions and timeouts, and returns
    /// effects that the previous shard may not have completed.
    fn activate(&mut self, now: Now) -> Vec<Self::Effect>;
}

/// Key and value of a record. A tombstone has no value.
pub type KeyValue = (Bytes, Option<Bytes>);

/// The producer of a transaction.
pub type Producer = (ProducerId, ProducerEpoch);

/// The encoding of a machine's records.
pub trait ShardRecord: Sized + Send + Sync + 'static {
    /// Why a record cannot be decoded.
    type Unreadable: Display;

    /// Decodes a record. `transaction` is the producer whose transaction contains it.
    fn decode(
        key: &[u8],
        value: Option<&[u8]>,
        transaction: Option<Producer>,
    ) -> Result<Self, Self::Unreadable>;

    /// The record for the end of a producer's transaction in this partition, if the machine needs
    /// it.
    fn end_of_transaction(_producer: Producer, _marker: EndTransactionMarker) -> Option<Self> {
        None
    }

    /// The type of a record that the machine ignores.
    fn ignored_type(&self) -> Option<i16>;

    /// Encodes the record; `None` if it is never written.
    fn encode(&self) -> Result<Option<KeyValue>, EncodeError>;

    /// The options of the record's batch. Records with different options are never part of the same
    /// decision.
    fn batch_options(&self) -> BatchOptions {
        BatchOptions::default()
    }

    /// How the partition checks the producer of the records.
    fn producer_context(&self) -> ProducerContext {
        ProducerContext::of(AppendOrigin::Coordinator)
    }

    /// Approximate size of the record in the log.
    fn about_len(&self) -> usize;
}
