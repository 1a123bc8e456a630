//! OffsetCommit (8): stores the offsets that a group has processed.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::events::Event;
use ottla_coordinator::group::command::{Commit, PartitionCommit};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition,
};
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_security::acl::Operation;
use ottla_types::{LeaderEpoch, Offset};

use super::answers::{identity, topic_name};
use crate::RequestContext;

/// Answers an OffsetCommit.
pub async fn handle(
    context: &RequestContext<'_>,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    context.emit(|| Event::Committing { group: &request.group_id });
    let image = context.image();
    let mut response = OffsetCommitResponse::default();
    let mut offsets = Vec::new();
    // The position of each offset's result in the response.
    let mut indexes = Vec::new();
    for topic in &request.topics {
        let name = topic_name(&image, context.api_version, &topic.name, topic.topic_id);
        let known = match &name {
            Some(name) => context
                .authorize_topic(Operation::Read, name)
                .and_then(|_| image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)),
            None => Err(ErrorCode::UnknownTopicId),
        };
        let missing = known.err().unwrap_or(ErrorCode::UnknownTopicOrPartition);
        let known = known.ok();
        if known.is_some() && topic.partitions.is_empty() {
            // As in Kafka, it is left out of the response, unlike unknown topics.
            continue;
        }
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let exists =
                known.is_some_and(|topic| topic.partition(partition.partition_index).is_some());
            let error = if exists { ErrorCode::None } else { missing };
            if let (Some(topic), true) = (known, exists) {
                indexes.push((response.topics.len(), partitions.len()));
                offsets.push(translate(&topic.name, topic.id, partition));
            }
            partitions.push(OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
                ..OffsetCommitResponsePartition::default()
            });
        }
        response.topics.push(OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions,
            ..OffsetCommitResponseTopic::default()
        });
    }
    if offsets.is_empty() {
        // `reset-offsets` announces itself with such a commit.
        if may_empty_group(context, &request) {
            context.prepare_change(&Arc::from(&request.group_id)).await;
        }
        return response;
    }
    for ((topic, partition), error) in
        indexes.into_iter().zip(commit(context, &request, offsets).await)
    {
        let answer =
            response.topics.get_mut(topic).and_then(|topic| topic.partitions.get_mut(partition));
        if let Some(answer) = answer {
            answer.error_code = error.code();
        }
    }
    response
}

/// Returns true for a commit from outside the group in dev mode. Members that have disconnected must
/// not make it fail.
fn may_empty_group(context: &RequestContext<'_>, request: &OffsetCommitRequest) -> bool {
    context.broker.members.removes_dead()
        && request.generation_id_or_member_epoch < 0
        && request.member_id.is_empty()
}

fn translate(
    topic: &Arc<str>,
    topic_id: uuid::Uuid,
    partition: &OffsetCommitRequestPartition,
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

/// Commits the offsets and returns an error code for each, in order.
async fn commit(
    context: &RequestContext<'_>,
    request: &OffsetCommitRequest,
    offsets: Vec<PartitionCommit>,
) -> Vec<ErrorCode> {
    let count = offsets.len();
    let (instance, generation) =
        (request.group_instance_id.as_ref(), request.generation_id_or_member_epoch);
    let identity = identity(&request.group_id, &request.member_id, instance, generation);
    let group = identity.group.clone();
    let retention = u64::try_from(request.retention_time_ms).ok().map(Duration::from_millis);
    let mut command = Commit { identity, offsets, retention, version: context.api_version };
    // The members are looked at only after a refusal, because consumers without a subscription also
    // commit from outside, and often.
    let mut retry = may_empty_group(context, request).then(|| command.clone());
    let result = loop {
        let result = context.submit_to_group(&group, command).await;
        let has_members = result.as_ref().is_ok_and(|it| it.error == ErrorCode::UnknownMemberId);
        match retry.take() {
            Some(again) if has_members && context.prepare_change(&group).await => command = again,
            _ => break result,
        }
    };
    match result {
        Ok(errors) => errors.partitions,
        Err(error) => vec![error; count],
    }
}
