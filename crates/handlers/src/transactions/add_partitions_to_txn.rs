//! AddPartitionsToTxn (24): adds partitions to a transaction.
//!
//! Clients send it up to version 3. Later versions are sent by brokers: they contain several
//! transactions, and can also check whether partitions were added (KIP-890).

use ottla_coordinator::GROUP_TOPIC;
use ottla_coordinator::transaction::command::{
    AddPartitions, TransactionalProducer, VerifyPartitions,
};
use ottla_metadata::cluster::is_internal_topic;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use ottla_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopicResult,
};
use ottla_security::acl::Operation;
use ottla_types::{ProducerId, TopicPartition};

use super::gather::gather;
use super::producer;
use crate::RequestContext;

/// First version whose clients know PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;
/// First version that brokers send.
pub const FROM_BROKERS: i16 = 4;

/// Handles AddPartitionsToTxn.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let mut response = AddPartitionsToTxnResponse::default();
    if context.api_version < FROM_BROKERS {
        let who = producer(
            &request.v3_and_below_transactional_id,
            request.v3_and_below_producer_id,
            request.v3_and_below_producer_epoch,
        );
        let topics = &request.v3_and_below_topics;
        response.results_by_topic_v3_and_below = add(context, who, topics, false).await;
        return response;
    }
    let added = gather((0..request.transactions.len()).collect(), |index: usize| {
        let transaction = &request.transactions[index];
        // A group's coordinator asks because the producer's offsets have arrived there.
        if transaction.topics.iter().any(|topic| &*topic.name == GROUP_TOPIC) {
            context.broker.announced_offsets.arrive(ProducerId(transaction.producer_id));
        }
        let who = producer(
            &transaction.transactional_id,
            transaction.producer_id,
            transaction.producer_epoch,
        );
        add(context, who, &transaction.topics, transaction.verify_only)
    });
    for (topics, transaction) in added.await.into_iter().zip(&request.transactions) {
        let stalled = std::iter::repeat(ErrorCode::CoordinatorNotAvailable);
        let topics = topics.unwrap_or_else(|| results(&transaction.topics, stalled));
        response.results_by_transaction.push(AddPartitionsToTxnResult {
            transactional_id: transaction.transactional_id.clone(),
            topic_results: topics,
            ..AddPartitionsToTxnResult::default()
        });
    }
    response
}

/// Adds partitions to a transaction, or checks whether they were added.
async fn add(
    context: &RequestContext<'_>,
    who: TransactionalProducer,
    topics: &[AddPartitionsToTxnTopic],
    verify_only: bool,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let partitions = match known(context, topics) {
        Ok(partitions) => partitions,
        Err(errors) => return results(topics, errors),
    };
    let count = partitions.len();
    let transactional_id = who.transactional_id.clone();
    let client_version = if context.api_version < FROM_BROKERS { 0 } else { 2 };
    let error = if verify_only {
        let command = VerifyPartitions { producer: who, partitions };
        match context.submit_to_transaction(&transactional_id, command).await.flatten() {
            Ok(errors) => return results(topics, errors),
            Err(error) => error,
        }
    } else {
        let command = AddPartitions { producer: who, partitions, client_version };
        context
            .submit_to_transaction(&transactional_id, command)
            .await
            .unwrap_or_else(|error| error)
    };
    results(topics, vec![context.fenced_error(FENCED_FROM, error); count])
}

/// The partitions of a request. If one is denied or does not exist, none is added, and each gets an
/// error.
fn known(
    context: &RequestContext<'_>,
    topics: &[AddPartitionsToTxnTopic],
) -> Result<Vec<TopicPartition>, Vec<ErrorCode>> {
    let image = context.image();
    let named = topics.iter().flat_map(|topic| {
        // No client may add an internal topic, with or without an authorizer.
        let is_allowed = context.api_version >= FROM_BROKERS
            || (!is_internal_topic(&topic.name)
                && context.authorize_topic(Operation::Write, &topic.name).is_ok());
        let known = image.topic(&topic.name);
        topic.partitions.iter().map(move |partition| {
            if !is_allowed {
                return Err(ErrorCode::TopicAuthorizationFailed);
            }
            let known = known.filter(|topic| topic.partition(*partition).is_some());
            let known = known.ok_or(ErrorCode::UnknownTopicOrPartition)?;
            Ok(TopicPartition::new(known.name.clone(), *partition))
        })
    });
    let named: Vec<_> = named.collect();
    if named.iter().any(Result::is_err) {
        let error = |named: Result<_, _>| named.err().unwrap_or(ErrorCode::OperationNotAttempted);
        return Err(named.into_iter().map(error).collect());
    }
    Ok(named.into_iter().flatten().collect())
}

/// The response, with an error for each partition in the order of the request.
pub(super) fn results(
    topics: &[AddPartitionsToTxnTopic],
    errors: impl IntoIterator<Item = ErrorCode>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut errors = errors.into_iter();
    let topic = |topic: &AddPartitionsToTxnTopic| AddPartitionsToTxnTopicResult {
        name: topic.name.clone(),
        results_by_partition: topic
            .partitions
            .iter()
            .zip(&mut errors)
            .map(|(partition, error)| AddPartitionsToTxnPartitionResult {
                partition_index: *partition,
                partition_error_code: error.code(),
                ..AddPartitionsToTxnPartitionResult::default()
            })
            .collect(),
        ..AddPartitionsToTxnTopicResult::default()
    };
    topics.iter().map(topic).collect()
}
