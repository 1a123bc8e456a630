//! DeleteShareGroupOffsets (92): deletes the state that a share group without members has for topics.

use std::sync::Arc;

use ottla_coordinator::group::share::DeleteShareOffsets;
use ottla_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest;
use ottla_protocol::messages::delete_share_group_offsets_response::{
    DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic as ResponseTopic,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::Operation;
use ottla_types::SortedMap;

use super::require_share_groups;
use super::state_change::{self, code_and_message};
use crate::RequestContext;
use crate::duplicates::Named;

/// Answers a DeleteShareGroupOffsets.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let mut response = DeleteShareGroupOffsetsResponse::default();
    match delete(context, request).await {
        Ok(topics) => response.responses = topics,
        Err(error) => (response.error_code, response.error_message) = code_and_message(error),
    }
    response
}

async fn delete(
    context: &RequestContext<'_>,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, ApiError> {
    require_share_groups(context)?;
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let (group, image) = (Arc::<str>::from(&request.group_id), context.image());
    let names: Named<_> = request.topics.into_iter().map(|topic| topic.topic_name).collect();
    let mut named = Vec::new();
    for name in names.distinct() {
        let id = context.authorize_topic(Operation::Read, &name).and_then(|topic| {
            image
                .topic(topic.name())
                .map(|topic| topic.id)
                .ok_or(ErrorCode::UnknownTopicOrPartition)
        });
        named.push((name, id));
    }
    let topics = Some(named.iter().filter_map(|(_, id)| id.ok()).collect());
    context.prepare_change(&group).await;
    let delete = DeleteShareOffsets { group: group.clone(), topics };
    let change = context.submit_to_group(&group, delete).await??;
    // The first error of each topic that had state.
    let mut errors = SortedMap::<_, Option<ErrorCode>>::new();
    for (key, outcome) in state_change::run(context, group, change).await? {
        let first = errors.entry(key.topic_id).or_default();
        *first = first.or_else(|| outcome.err().map(|error| error.code));
    }
    let results = named.into_iter().map(|(topic_name, id)| {
        let (topic_id, error) = match id.map(|id| errors.remove_entry(&id)) {
            Ok(Some((id, error))) => (Some(id), error.map(ApiError::from)),
            Ok(None) => {
                let text = "There is no offset information to delete.";
                (None, Some(ApiError::new(ErrorCode::UnknownTopicOrPartition, text)))
            }
            Err(error) => (None, Some(error.into())),
        };
        let (error_code, error_message) = error.map_or_default(code_and_message);
        let topic_id = topic_id.unwrap_or_default();
        ResponseTopic { topic_name, topic_id, error_code, error_message, ..Default::default() }
    });
    Ok(results.collect())
}
