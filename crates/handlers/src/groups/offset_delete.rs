//! OffsetDelete (47): deletes a group's offsets of topics that it does not subscribe to.

use std::sync::Arc;

use ottla_coordinator::group::command::{DeleteOffsets, OffsetErrors};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_delete_request::OffsetDeleteRequest;
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_security::acl::Operation;

use crate::RequestContext;

/// Answers an OffsetDelete.
pub async fn handle(
    context: &RequestContext<'_>,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    if request.group_id.is_empty() {
        return OffsetDeleteResponse::from(ErrorCode::InvalidGroupId);
    }
    let image = context.image();
    let group: Arc<str> = Arc::from(&request.group_id);
    let mut partitions = Vec::new();
    let mut response = OffsetDeleteResponse::default();
    for topic in &request.topics {
        let denied = context.authorize_topic(Operation::Read, &topic.name).err();
        let known = image.topic(&topic.name).filter(|_| denied.is_none());
        let missing = denied.unwrap_or(ErrorCode::UnknownTopicOrPartition);
        if known.is_some() && topic.partitions.is_empty() {
            // As with OffsetCommit, it is left out of the response.
            continue;
        }
        let mut answer =
            OffsetDeleteResponseTopic { name: topic.name.clone(), ..Default::default() };
        for partition in &topic.partitions {
            let exists =
                known.is_some_and(|topic| topic.partition(partition.partition_index).is_some());
            let error = if exists { ErrorCode::None } else { missing };
            if exists {
                partitions.push((Arc::from(&topic.name), partition.partition_index));
            }
            answer.partitions.push(OffsetDeleteResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
            });
        }
        response.topics.push(answer);
    }
    context.prepare_change(&group).await;
    let command = DeleteOffsets { group: group.clone(), partitions };
    match context.submit_to_group(&group, command).await {
        Ok(OffsetErrors { error: ErrorCode::None, partitions }) => fill(&mut response, partitions),
        Ok(OffsetErrors { error, .. }) | Err(error) => return OffsetDeleteResponse::from(error),
    }
    response
}

/// Sets the coordinator's error codes for the partitions that exist.
fn fill(response: &mut OffsetDeleteResponse, errors: Vec<ErrorCode>) {
    let existing = response
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions)
        .filter(|partition| partition.error_code == 0);
    for (partition, error) in existing.zip(errors) {
        partition.error_code = error.code();
    }
}
