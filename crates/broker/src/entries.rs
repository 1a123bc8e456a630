//! Markers and verifications as entries of requests to other brokers.

use std::sync::{Arc, Once};

use ottla_coordinator::transaction::command::TransactionalProducer;
use ottla_network::client::{CallError, NodeClients};
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use ottla_protocol::messages::write_txn_markers_response::WriteTxnMarkersResponse;
use ottla_protocol::{EncodeError, ErrorCode};
use ottla_system::sys::hash::HashMap;
use ottla_types::{ProducerId, Sort as _, SortedMap, TopicPartition};
use tracing::warn;

use super::batcher::Entry;
use super::markers::Marker;

/// Upper estimate for the numbers and lengths of an entry.
const ENTRY_BYTES: usize = 20;

/// A marker for a partition that another broker leads.
#[derive(Debug)]
pub struct MarkerEntry {
    pub marker: Marker,
    pub partition: TopicPartition,
}

impl Entry for MarkerEntry {
    type Outcome = ErrorCode;
    type Key = ProducerId;

    fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    fn key(&self) -> ProducerId {
        self.marker.producer.id
    }

    fn estimated_size(&self) -> usize {
        ENTRY_BYTES + estimated_size(&self.partition)
    }

    async fn exchange(
        clients: &NodeClients,
        to: (&str, u16),
        entries: &[Self],
    ) -> Result<Vec<ErrorCode>, CallError> {
        Ok(Self::outcomes(entries, &clients.call(to, &Self::request(entries)).await?))
    }

    fn has_stalled(outcome: &ErrorCode) -> bool {
        *outcome == ErrorCode::RequestTimedOut
    }
}

impl MarkerEntry {
    fn request(entries: &[Self]) -> WriteTxnMarkersRequest {
        let mut entries: Vec<_> = entries.iter().collect();
        entries.order_by_key(|entry| entry.key());
        let markers = entries.chunk_by(|a, b| a.marker == b.marker).filter_map(|same| {
            let Marker { producer, end, transaction_version } = same.first()?.marker;
            let topics = by_topic(same.iter().map(|entry| &entry.partition)).into_iter();
            let topics = topics.map(|(name, partition_indexes)| WritableTxnMarkerTopic {
                name: name.into(),
                partition_indexes,
                ..Default::default()
            });
            Some(WritableTxnMarker {
                producer_id: producer.id.0,
                producer_epoch: producer.epoch.0,
                transaction_result: end.committed,
                topics: topics.collect(),
                coordinator_epoch: end.coordinator_epoch,
                transaction_version: i8::try_from(transaction_version).unwrap_or(0),
                ..Default::default()
            })
        });
        WriteTxnMarkersRequest { markers: markers.collect(), ..Default::default() }
    }

    fn outcomes(entries: &[Self], response: &WriteTxnMarkersResponse) -> Vec<ErrorCode> {
        let mut codes = HashMap::default();
        for marker in &response.markers {
            for topic in &marker.topics {
                for result in &topic.partitions {
                    let key = (marker.producer_id, &*topic.name, result.partition_index);
                    codes.insert(key, result.error_code);
                }
            }
        }
        let outcomes = entries.iter().map(|Self { marker, partition }| {
            error(codes.get(&(marker.producer.id.0, &*partition.topic, partition.partition)))
        });
        outcomes.collect()
    }
}

/// Partitions to verify with a coordinator on another broker, or to add to the transaction there.
#[derive(Debug)]
pub struct VerificationEntry {
    /// The coordinator's partition of `__transaction_state`.
    pub shard: TopicPartition,
    pub who: TransactionalProducer,
    pub verify_only: bool,
    pub partitions: Vec<TopicPartition>,
}

impl Entry for VerificationEntry {
    /// An error for each partition, in order.
    type Outcome = Vec<ErrorCode>;
    type Key = Arc<str>;

    fn partition(&self) -> &TopicPartition {
        &self.shard
    }

    fn key(&self) -> Arc<str> {
        Arc::clone(&self.who.transactional_id)
    }

    fn estimated_size(&self) -> usize {
        let partitions: usize = self.partitions.iter().map(estimated_size).sum();
        ENTRY_BYTES + self.who.transactional_id.len() + partitions
    }

    async fn exchange(
        clients: &NodeClients,
        to: (&str, u16),
        entries: &[Self],
    ) -> Result<Vec<Vec<ErrorCode>>, CallError> {
        static WARNED: Once = Once::new();
        match clients.call(to, &Self::request(entries)).await {
            // Kafka's brokers, too, go on without it.
            Err(CallError::Request(EncodeError::NotInVersion { .. }))
                if entries.iter().all(|entry| entry.verify_only) =>
            {
                WARNED.call_once(|| {
                    warn!("Transactions are not verified at coordinators older than Kafka 3.6");
                });
                Ok(entries.iter().map(|it| vec![ErrorCode::None; it.partitions.len()]).collect())
            }
            response => Ok(Self::outcomes(entries, &response?)),
        }
    }

    fn has_stalled(outcome: &Vec<ErrorCode>) -> bool {
        outcome.contains(&ErrorCode::CoordinatorNotAvailable)
    }
}

impl VerificationEntry {
    fn request(entries: &[Self]) -> AddPartitionsToTxnRequest {
        let transactions = entries.iter().map(|Self { who, verify_only, partitions, .. }| {
            let topics = by_topic(partitions.iter()).into_iter().map(|(name, partitions)| {
                AddPartitionsToTxnTopic { name: name.into(), partitions, ..Default::default() }
            });
            AddPartitionsToTxnTransaction {
                transactional_id: (&who.transactional_id).into(),
                producer_id: who.producer.id.0,
                producer_epoch: who.producer.epoch.0,
                verify_only: *verify_only,
                topics: topics.collect(),
                ..Default::default()
            }
        });
        AddPartitionsToTxnRequest { transactions: transactions.collect(), ..Default::default() }
    }

    fn outcomes(entries: &[Self], response: &AddPartitionsToTxnResponse) -> Vec<Vec<ErrorCode>> {
        let mut codes = HashMap::default();
        for transaction in &response.results_by_transaction {
            for topic in &transaction.topic_results {
                for result in &topic.results_by_partition {
                    let key =
                        (&*transaction.transactional_id, &*topic.name, result.partition_index);
                    codes.insert(key, result.partition_error_code);
                }
            }
        }
        let of_request = Some(&response.error_code).filter(|code| **code != 0);
        let outcomes = entries.iter().map(|Self { who, partitions, .. }| {
            let keys =
                partitions.iter().map(|it| (&*who.transactional_id, &*it.topic, it.partition));
            keys.map(|key| error(of_request.or_else(|| codes.get(&key)))).collect()
        });
        outcomes.collect()
    }
}

fn estimated_size(partition: &TopicPartition) -> usize {
    partition.topic.len() + 2 * size_of::<i32>()
}

fn by_topic<'a>(all: impl Iterator<Item = &'a TopicPartition>) -> SortedMap<&'a str, Vec<i32>> {
    let mut topics: SortedMap<&str, Vec<i32>> = SortedMap::new();
    for partition in all {
        topics.entry(&partition.topic).or_default().push(partition.partition);
    }
    topics
}

fn error(code: Option<&i16>) -> ErrorCode {
    code.copied().and_then(ErrorCode::from_code).unwrap_or(ErrorCode::UnknownServerError)
}
