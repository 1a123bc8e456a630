//! Transactions: those of a producer, and what coordinators and partitions know of any.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use ottla_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use ottla_protocol::messages::describe_producers_request::{
    DescribeProducersRequest, TopicRequest,
};
use ottla_protocol::messages::describe_producers_response::{
    DescribeProducersResponse, ProducerState,
};
use ottla_protocol::messages::describe_transactions_request::DescribeTransactionsRequest;
use ottla_protocol::messages::describe_transactions_response::{
    DescribeTransactionsResponse, TransactionState as Description,
};
use ottla_protocol::messages::end_txn_request::EndTxnRequest;
use ottla_protocol::messages::end_txn_response::EndTxnResponse;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_protocol::messages::list_transactions_response::{
    ListTransactionsResponse, TransactionState as Listed,
};
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use ottla_protocol::messages::write_txn_markers_response::WriteTxnMarkersResponse;
use ottla_types::{ProducerEpoch, ProducerId, SortedSet, TopicPartition};

use super::leaders::{Results, ask_leaders, by_topic};
use super::{Client, ClientError, check};

/// The newest versions with which a transaction keeps the producer's epoch.
const ADD_PARTITIONS: i16 = 3;
const END_TXN: i16 = 4;

/// The requests of a transactional producer to its coordinator.
#[derive(Debug)]
pub struct Transaction {
    id: String,
    producer_id: ProducerId,
    epoch: ProducerEpoch,
}

impl Transaction {
    /// Takes over a transactional id, which aborts the transaction of its former producer.
    pub fn init(client: &mut Client, id: &str, timeout: Duration) -> Result<Self, ClientError> {
        let request = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
            ..Default::default()
        };
        client.retry(|client| {
            let coordinator = client.transaction_coordinator(id)?;
            let response: InitProducerIdResponse = client.call_broker(coordinator, &request)?;
            check_transaction(response.error_code)?;
            Ok(Self {
                id: id.to_owned(),
                producer_id: ProducerId(response.producer_id),
                epoch: ProducerEpoch(response.producer_epoch),
            })
        })
    }

    /// The id and epoch of its batches.
    pub fn producer(&self) -> (ProducerId, ProducerEpoch) {
        (self.producer_id, self.epoch)
    }

    /// Adds a partition to the open transaction, or begins one with it.
    pub fn add(&self, client: &mut Client, topic: &str, partition: i32) -> Result<(), ClientError> {
        let (name, partitions) = (topic.into(), vec![partition]);
        let topic = AddPartitionsToTxnTopic { name, partitions, ..Default::default() };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.as_str().into(),
            v3_and_below_producer_id: self.producer_id.0,
            v3_and_below_producer_epoch: self.epoch.0,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        client.retry(|client| {
            let coordinator = client.transaction_coordinator(&self.id)?;
            let response: AddPartitionsToTxnResponse =
                client.broker(coordinator)?.call_up_to(ADD_PARTITIONS, &request)?;
            let topics = response.results_by_topic_v3_and_below.iter();
            let mut results = topics.flat_map(|topic| &topic.results_by_partition);
            results.try_for_each(|result| check_transaction(result.partition_error_code))
        })
    }

    /// Commits or aborts the open transaction.
    pub fn end(&self, client: &mut Client, committed: bool) -> Result<(), ClientError> {
        let request = EndTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: self.producer_id.0,
            producer_epoch: self.epoch.0,
            committed,
            ..Default::default()
        };
        client.retry(|client| {
            let coordinator = client.transaction_coordinator(&self.id)?;
            let response: EndTxnResponse =
                client.broker(coordinator)?.call_up_to(END_TXN, &request)?;
            check_transaction(response.error_code)
        })
    }
}

/// The transactions of all coordinators that fit the request, each with its coordinator.
pub fn list(
    client: &mut Client,
    request: &ListTransactionsRequest,
) -> Result<Vec<(i32, Listed)>, ClientError> {
    // If a broker ends, its transactions move to others, so all are asked again.
    client.retry(|client| {
        client.cluster(false)?;
        client.route.check_separate_tunnels(&client.settings)?;
        let mut all = Vec::new();
        for broker in Vec::from_iter(client.brokers().keys().copied()) {
            let answer: ListTransactionsResponse = client.call_broker(broker, request)?;
            check(answer.error_code, None)?;
            all.extend(answer.transaction_states.into_iter().map(|listed| (broker, listed)));
        }
        Ok(all)
    })
}

/// The state of a transactional id, and its coordinator.
pub fn describe(client: &mut Client, id: &str) -> Result<(i32, Description), ClientError> {
    let request =
        DescribeTransactionsRequest { transactional_ids: vec![id.into()], ..Default::default() };
    client.retry(|client| {
        let coordinator = client.transaction_coordinator(id)?;
        let mut answer: DescribeTransactionsResponse = client.call_broker(coordinator, &request)?;
        let state = answer.transaction_states.pop().ok_or(ErrorCode::TransactionalIdNotFound)?;
        match ErrorCode::from_code(state.error_code) {
            Some(code @ ErrorCode::TransactionalIdNotFound) => Err(ClientError::refused(
                code,
                format!(
                    "DescribeTransactions request for transactionalId `{id}` failed because the ID \
                     could not be found"
                ),
            )),
            _ => check(state.error_code, None).map(|()| (coordinator, state)),
        }
    })
}

/// Aborts the open transaction of a transactional id, and fences its producer.
pub fn terminate(client: &mut Client, id: &str) -> Result<(), ClientError> {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 1,
        ..Default::default()
    };
    client.retry(|client| {
        let coordinator = client.transaction_coordinator(id)?;
        let answer: InitProducerIdResponse = client.call_broker(coordinator, &request)?;
        check_transaction(answer.error_code)
    })
}

/// The active producers of partitions, from their leaders or from the given broker.
pub fn producers(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
    broker: Option<i32>,
) -> Result<Results<Vec<ProducerState>>, ClientError> {
    match broker {
        Some(broker) => {
            let names: Vec<_> = names.iter().cloned().collect();
            client.retry(|client| ask_producers(client, broker, &names))
        }
        None => ask_leaders(client, names, ask_producers),
    }
}

fn ask_producers(
    client: &mut Client,
    broker: i32,
    names: &[TopicPartition],
) -> Result<Results<Vec<ProducerState>>, ClientError> {
    let topics = by_topic(names).into_iter().map(|(name, partition_indexes)| TopicRequest {
        name: name.into(),
        partition_indexes,
        ..Default::default()
    });
    let request = DescribeProducersRequest { topics: topics.collect(), ..Default::default() };
    let answer: DescribeProducersResponse = client.call_broker(broker, &request)?;
    let results = answer.topics.into_iter().flat_map(|topic| {
        let name = topic.name;
        topic.partitions.into_iter().map(move |partition| {
            let result = check(partition.error_code, partition.error_message.as_ref());
            let name = TopicPartition::new(&*name, partition.partition_index);
            (name, result.map(|()| partition.active_producers))
        })
    });
    Ok(results.collect())
}

/// Writes an abort marker for one producer to a partition.
pub fn abort(
    client: &mut Client,
    name: &TopicPartition,
    (producer_id, producer_epoch): (i64, i16),
    coordinator_epoch: i32,
) -> Result<(), ClientError> {
    let topic = WritableTxnMarkerTopic {
        name: (&name.topic).into(),
        partition_indexes: vec![name.partition],
        ..Default::default()
    };
    let marker = WritableTxnMarker {
        producer_id,
        producer_epoch,
        transaction_result: false,
        topics: vec![topic],
        coordinator_epoch,
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
    let results = ask_leaders(client, &SortedSet::from([name.clone()]), |client, leader, _| {
        let answer: WriteTxnMarkersResponse = client.call_broker(leader, &request)?;
        let topics = answer.markers.iter().flat_map(|marker| &marker.topics);
        let results = topics.flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let name = TopicPartition::new(&*topic.name, partition.partition_index);
                (name, check(partition.error_code, None))
            })
        });
        Ok(results.collect())
    })?;
    results.into_values().collect()
}

/// The result of a request to a transaction coordinator. The request is repeated while a transaction
/// of the producer ends.
pub fn check_transaction(code: i16) -> Result<(), ClientError> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::ConcurrentTransactions) => Err(ErrorCode::CoordinatorLoadInProgress.into()),
        _ => check(code, None),
    }
}
