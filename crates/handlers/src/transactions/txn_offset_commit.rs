//! TxnOffsetCommit (28): commits offsets as part of a transaction (KIP-98, KIP-447).

use std::sync::Arc;

use ottla_broker::events::Event;
use ottla_coordinator::group::command::{
    Commit, CommitInTransaction, PartitionCommit, Transaction,
};
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_partition::table::Missing;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition,
};
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_security::acl::Operation;
use ottla_types::{LeaderEpoch, Offset, ProducerId};

use super::producer;
use super::verification::{Client, Target, verify};
use crate::RequestContext;
use crate::groups::answers::identity;

/// First version whose clients expect a coordinator that is loading.
const LOADING_FROM: i16 = 2;
/// First version that identifies topics by id.
const TOPIC_IDS_FROM: i16 = 6;

/// Handles TxnOffsetCommit.
pub async fn handle(
    context: &RequestContext<'_>,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    context.emit(|| Event::Committing { group: &request.group_id });
    context.broker.announced_offsets.arrive(ProducerId(request.producer_id));
    let image = context.image();
    let mut response = TxnOffsetCommitResponse::default();
    let mut offsets = Vec::new();
    // The index of each offset in the response.
    let mut indexes = Vec::new();
    for topic in &request.topics {
        let by_id = context.api_version >= TOPIC_IDS_FROM;
        let known =
            if by_id { image.topic_by_id(topic.topic_id) } else { image.topic(&topic.name) };
        let name = if by_id { known.map(|topic| &*topic.name) } else { Some(&*topic.name) };
        let name = name.ok_or(ErrorCode::UnknownTopicId);
        let refused = name.and_then(|name| context.authorize_topic(Operation::Read, name)).err();
        let known = known.filter(|_| refused.is_none());
        let missing = refused.unwrap_or(ErrorCode::UnknownTopicOrPartition);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let known = known.filter(|topic| topic.partition(index).is_some());
            if let Some(topic) = known {
                indexes.push((response.topics.len(), partitions.len()));
                offsets.push(offset(&topic.name, topic.id, partition));
            }
            let error = known.map_or(missing, |_| ErrorCode::None);
            partitions.push(TxnOffsetCommitResponsePartition {
                partition_index: index,
                error_code: error.code(),
                ..TxnOffsetCommitResponsePartition::default()
            });
        }
        response.topics.push(TxnOffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions,
            ..TxnOffsetCommitResponseTopic::default()
        });
    }
    if offsets.is_empty() {
        return response;
    }
    let errors = commit(context, &request, offsets).await;
    for ((topic, partition), error) in indexes.into_iter().zip(errors) {
        let topic = response.topics.get_mut(topic);
        if let Some(answer) = topic.and_then(|topic| topic.partitions.get_mut(partition)) {
            answer.error_code = client_error(context, error).code();
        }
    }
    response
}

fn client_error(context: &RequestContext<'_>, error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress if context.api_version < LOADING_FROM => {
            ErrorCode::CoordinatorNotAvailable
        }
        error => error,
    }
}

fn offset(
    topic: &Arc<str>,
    topic_id: uuid::Uuid,
    partition: &TxnOffsetCommitRequestPartition,
) -> PartitionCommit {
    PartitionCommit {
        topic: topic.clone(),
        topic_id,
        partition: partition.partition_index,
        offset: Offset(partition.committed_offset),
        leader_epoch: LeaderEpoch(partition.committed_leader_epoch),
        metadata: partition.committed_metadata.as_ref().map_or_default(Arc::from),
    }
}

/// Commits offsets; returns an error for each, in order.
async fn commit(
    context: &RequestContext<'_>,
    request: &TxnOffsetCommitRequest,
    offsets: Vec<PartitionCommit>,
) -> Vec<ErrorCode> {
    let count = offsets.len();
    let transaction = match verified(context, request).await {
        Ok(transaction) => transaction,
        Err(error) => return vec![error; count],
    };
    let (instance, generation) =
        (request.group_instance_id.as_ref(), request.generation_id_or_member_epoch);
    let identity = identity(&request.group_id, &request.member_id, instance, generation);
    let group = identity.group.clone();
    let commit = Commit { identity, offsets, retention: None, version: context.api_version };
    match context.submit_to_group(&group, CommitInTransaction(transaction, commit)).await {
        Ok(errors) => errors.partitions,
        Err(error) => vec![error; count],
    }
}

/// The transaction, after its coordinator has confirmed that it writes to the group's partition.
async fn verified(
    context: &RequestContext<'_>,
    request: &TxnOffsetCommitRequest,
) -> Result<Transaction, ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let count = context.image().topic(GROUP_TOPIC).map_or(0, |topic| topic.partitions.len());
    let shard = shard_of(&request.group_id, count).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let partition = context.broker.partitions.get(GROUP_TOPIC, shard);
    let partition = partition.map_err(|missing| match missing {
        Missing::Offline | Missing::NotHere => ErrorCode::NotCoordinator,
    })?;
    let who = producer(&request.transactional_id, request.producer_id, request.producer_epoch);
    let client = Client::of_txn_offset_commit(context.api_version);
    let targets = [Target { partition, sequence: -1 }];
    let guard = verify(context, &who, client, &targets).await.pop();
    let guard = guard.unwrap_or(Err(ErrorCode::UnknownServerError));
    let guard = guard.map_err(coordinator_error)?;
    Ok(Transaction { producer: (who.producer.id, who.producer.epoch), guard })
}

/// The group coordinator's error for one of the verification. Others than these end a client's
/// producer.
fn coordinator_error(error: ErrorCode) -> ErrorCode {
    match error {
        // The coordinator of the transaction cannot be reached. Clients retry after this one without
        // looking for the group's coordinator.
        ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        error => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_errors_after_which_they_retry() {
        for (error, expected) in [
            (ErrorCode::NetworkException, ErrorCode::CoordinatorLoadInProgress),
            (ErrorCode::NotEnoughReplicas, ErrorCode::CoordinatorNotAvailable),
            (ErrorCode::KafkaStorageError, ErrorCode::NotCoordinator),
            (ErrorCode::InvalidTxnState, ErrorCode::InvalidTxnState),
        ] {
            assert_eq!(coordinator_error(error), expected);
        }
    }
}
