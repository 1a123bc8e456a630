//! Keys and values of `__transaction_state`, as Kafka writes them. `[P]`

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::messages::transaction_log_key::TransactionLogKey;
use ottla_protocol::messages::transaction_log_value::{PartitionsSchema, TransactionLogValue};
use ottla_protocol::{DecodeError, EncodeError, Message as _, Reader, Str};
use ottla_types::{ProducerEpoch, ProducerId, SortedMap, SortedSet, Timestamp, TopicPartition};

use super::state::{Transaction, TransactionState};
use crate::group::records::prefixed;
use crate::{KeyValue, Producer, ShardRecord};

/// The record type, the first two bytes of a key.
const TRANSACTION_LOG: i16 = 0;

/// Why a record of the log cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// Key or value is not in its format.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The status is not one that is stored.
    #[error("invalid transaction status {0}")]
    Status(i8),
}

/// A record of the transaction log.
#[derive(Clone, Debug, PartialEq)]
pub enum TransactionRecord {
    /// The state of a transactional id, or its deletion if the value is `None`.
    Transaction {
        /// The transactional id.
        transactional_id: Arc<str>,
        /// Its state.
        value: Option<Transaction>,
        /// Version of the value: 1 since `transaction.version` 1.
        version: i16,
    },
    /// A record of a type that this coordinator ignores and never writes.
    Other(i16),
}

impl ShardRecord for TransactionRecord {
    type Unreadable = RecordError;

    fn encode(&self) -> Result<Option<KeyValue>, EncodeError> {
        let Self::Transaction { transactional_id, value, version } = self else { return Ok(None) };
        let key = TransactionLogKey { transactional_id: Str::from(transactional_id) };
        let key = prefixed(TRANSACTION_LOG, &key, 0)?;
        let value =
            value.as_ref().map(|value| prefixed(*version, &message(value, *version), *version));
        Ok(Some((key, value.transpose()?)))
    }

    fn about_len(&self) -> usize {
        /// The size of a record without names and lists.
        const FRAME: usize = 80;
        let Self::Transaction { transactional_id, value, .. } = self else { return 0 };
        let partitions = value.iter().flat_map(|value| value.partitions.iter());
        // The partitions are sorted, and the record names each topic once.
        let mut previous = None;
        let bytes = partitions.map(|partition| {
            let is_first = previous.replace(&partition.topic) != Some(&partition.topic);
            4 + if is_first { partition.topic.len() } else { 0 }
        });
        FRAME + transactional_id.len() + bytes.sum::<usize>()
    }

    fn ignored_type(&self) -> Option<i16> {
        match self {
            Self::Other(kind) => Some(*kind),
            Self::Transaction { .. } => None,
        }
    }

    fn decode(
        key: &[u8],
        value: Option<&[u8]>,
        _transaction: Option<Producer>,
    ) -> Result<Self, RecordError> {
        let mut key = Reader::new(Bytes::copy_from_slice(key));
        let kind = key.i16()?;
        if kind != TRANSACTION_LOG {
            return Ok(Self::Other(kind));
        }
        let key = TransactionLogKey::decode(&mut key, 0)?;
        let transactional_id = Arc::from(&key.transactional_id);
        let Some(value) = value else {
            return Ok(Self::Transaction { transactional_id, value: None, version: 0 });
        };
        let mut reader = Reader::new(Bytes::copy_from_slice(value));
        let version = reader.i16()?;
        let value = transaction(&TransactionLogValue::decode(&mut reader, version)?)?;
        Ok(Self::Transaction { transactional_id, value: Some(value), version })
    }
}

fn message(transaction: &Transaction, version: i16) -> TransactionLogValue {
    let mut topics = SortedMap::<&Arc<str>, Vec<i32>>::new();
    for TopicPartition { topic, partition } in transaction.partitions.iter() {
        topics.entry(topic).or_default().push(*partition);
    }
    let topics = topics.into_iter().map(|(topic, partition_ids)| PartitionsSchema {
        topic: Str::from(topic),
        partition_ids,
        ..PartitionsSchema::default()
    });
    // Version 0 has no tagged fields.
    let tagged = version >= 1;
    let id = |id: ProducerId| if tagged { id.0 } else { ProducerId::NONE.0 };
    TransactionLogValue {
        producer_id: transaction.producer_id.0,
        previous_producer_id: id(transaction.previous_producer_id),
        next_producer_id: id(transaction.next_producer_id),
        producer_epoch: transaction.epoch.0,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state.id(),
        transaction_partitions: (transaction.state != TransactionState::Empty)
            .then(|| topics.collect()),
        transaction_last_update_timestamp_ms: transaction.updated.0,
        transaction_start_timestamp_ms: transaction.started.0,
        client_transaction_version: if tagged { transaction.client_version } else { 0 },
        ..TransactionLogValue::default()
    }
}

fn transaction(value: &TransactionLogValue) -> Result<Transaction, RecordError> {
    let state = TransactionState::from_id(value.transaction_status);
    let state = state.ok_or(RecordError::Status(value.transaction_status))?;
    let mut partitions = SortedSet::new();
    for topic in value.transaction_partitions.iter().flatten() {
        let name: Arc<str> = Arc::from(&topic.topic);
        let of_topic = topic.partition_ids.iter();
        partitions.extend(of_topic.map(|partition| TopicPartition::new(name.clone(), *partition)));
    }
    let transaction = Transaction {
        producer_id: ProducerId(value.producer_id),
        previous_producer_id: ProducerId(value.previous_producer_id),
        next_producer_id: ProducerId(value.next_producer_id),
        epoch: ProducerEpoch(value.producer_epoch),
        last_epoch: ProducerEpoch::NONE,
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions: Arc::new(partitions),
        started: Timestamp(value.transaction_start_timestamp_ms),
        updated: Timestamp(value.transaction_last_update_timestamp_ms),
        client_version: value.client_transaction_version,
    };
    Ok(transaction.loaded())
}
