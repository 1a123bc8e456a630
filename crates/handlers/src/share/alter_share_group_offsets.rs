//! AlterShareGroupOffsets (91): sets the start offsets of a share group without members.

use std::sync::Arc;

use ottla_coordinator::group::share::AlterShareOffsets;
use ottla_groups::share::state::{self, Outcome, SharePartitionKey};
use ottla_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequest;
use ottla_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition as ResponsePartition,
    AlterShareGroupOffsetsResponseTopic as ResponseTopic,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::Operation;
use ottla_types::{Offset, SortedMap};

use super::require_share_groups;
use super::state_change::{self, code_and_message};
use crate::RequestContext;
use crate::duplicates::merge_topics;

/// Answers an AlterShareGroupOffsets.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let mut response = AlterShareGroupOffsetsResponse::default();
    match alter(context, request).await {
        Ok(topics) => response.responses = topics,
        Err(error) => (response.error_code, response.error_message) = code_and_message(error),
    }
    response
}

async fn alter(
    context: &RequestContext<'_>,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, ApiError> {
    require_share_groups(context)?;
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let (group, image) = (Arc::<str>::from(&request.group_id), context.image());
    let named = merge_topics(
        request.topics,
        |topic| topic.topic_name.clone(),
        |topic| &mut topic.partitions,
        |part| part.partition_index,
    );
    let (mut topics, mut offsets) = (Vec::new(), Vec::new());
    for named in named {
        let topic = context
            .authorize_topic(Operation::Read, &named.topic_name)
            .and_then(|topic| image.topic(topic.name()).ok_or(ErrorCode::UnknownTopicOrPartition));
        let mut partitions = Vec::new();
        for part in &named.partitions {
            let index = part.partition_index;
            let mut result = ResponsePartition { partition_index: index, ..Default::default() };
            match topic {
                Ok(topic) if topic.partition(index).is_some() => {
                    offsets.push((topic.id, index, Offset(part.start_offset)));
                }
                _ => {
                    let error = topic.err().unwrap_or(ErrorCode::UnknownTopicOrPartition);
                    (result.error_code, result.error_message) = code_and_message(error.into());
                }
            }
            partitions.push(result);
        }
        let topic_id = topic.map_or_default(|topic| topic.id);
        let topic_name = named.topic_name;
        topics.push(ResponseTopic { topic_name, topic_id, partitions, ..Default::default() });
    }
    context.prepare_change(&group).await;
    let alter = AlterShareOffsets { group: group.clone(), offsets };
    let change = context.submit_to_group(&group, alter).await??;
    let changed = state_change::run(context, group, change).await?;
    store_leader_epochs(context, &changed).await;
    let mut changed: SortedMap<_, _> = changed
        .into_iter()
        .map(|(key, outcome)| ((key.topic_id, key.partition), outcome))
        .collect();
    for topic in &mut topics {
        for result in topic.partitions.iter_mut().filter(|result| result.error_code == 0) {
            // The group leaves out a topic that was deleted meanwhile.
            let outcome = changed.remove(&(topic.topic_id, result.partition_index));
            if let Err(error) =
                outcome.unwrap_or_else(|| Err(ErrorCode::UnknownTopicOrPartition.into()))
            {
                result.error_code = error.code.code();
                result.error_message = Some((*error.message).into());
            }
        }
    }
    Ok(topics)
}

/// Stores in which epochs the offsets were set, as a read does. Without that, a leader takes them for
/// older than its unclean election, and delivers records again.
async fn store_leader_epochs(
    context: &RequestContext<'_>,
    changed: &[(SharePartitionKey, Outcome)],
) {
    let image = context.image();
    let reads = changed.iter().filter(|(_, outcome)| outcome.is_ok()).filter_map(|(key, _)| {
        let partition = image.topic_by_id(key.topic_id)?.partition(key.partition)?;
        Some((key.clone(), state::Operation::Read(partition.leader_epoch)))
    });
    // The offsets are set in any case, and a failure here skips no record.
    context.broker.share_state.execute_all(reads.collect()).await;
}
