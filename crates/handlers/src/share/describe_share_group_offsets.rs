//! DescribeShareGroupOffsets (90): start offsets and lags of share groups.

use std::sync::Arc;

use ottla_broker::share::persister::offsets::{ends, initialized_partitions, summaries_of};
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestTopic as RequestTopic,
};
use ottla_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};
use ottla_types::{Offset, TopicPartition};

use super::require_share_groups;
use super::state_change::code_and_message;
use crate::RequestContext;
use crate::answer_limit::AnswerLimit;
use crate::duplicates::merge_topics;

/// Upper estimate for a partition of the response, in memory.
const PARTITION_BYTES: usize = 200;

/// Answers a DescribeShareGroupOffsets.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut response = DescribeShareGroupOffsetsResponse::default();
    let mut limit = AnswerLimit::new();
    for group in request.groups {
        let described = describe(context, &group.group_id, group.topics, &mut limit).await;
        let mut result = ResponseGroup { group_id: group.group_id, ..Default::default() };
        match described {
            Ok(topics) => result.topics = topics,
            Err(ApiError { code, message }) => {
                (result.error_code, result.error_message) = (code.code(), message.map(Str::from));
            }
        }
        response.groups.push(result);
    }
    response
}

/// Without `topics`, all that the group has state for and the client may describe.
async fn describe(
    context: &RequestContext<'_>,
    group: &Str,
    topics: Option<Vec<RequestTopic>>,
    limit: &mut AnswerLimit,
) -> Result<Vec<ResponseTopic>, ApiError> {
    require_share_groups(context)?;
    if !context.is_allowed(Operation::Describe, ResourceType::Group, group) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    let (group, image) = (Arc::from(group), context.image());
    let may_describe =
        |name: &str| context.is_allowed(Operation::Describe, ResourceType::Topic, name);
    let (mut partitions, mut denied) = (Vec::new(), Vec::new());
    if let Some(topics) = topics {
        for topic in
            merge_topics(topics, |it| it.topic_name.clone(), |it| &mut it.partitions, |it| *it)
        {
            if may_describe(&topic.topic_name) {
                let name = Arc::<str>::from(&topic.topic_name);
                partitions.extend(
                    topic.partitions.iter().map(|at| TopicPartition::new(name.clone(), *at)),
                );
            } else {
                denied.push(refused(topic));
            }
        }
    } else {
        let all = initialized_partitions(context.broker, &image, &group).await?;
        let topics = all.chunk_by(|a, b| a.topic == b.topic);
        partitions.extend(topics.filter(|it| may_describe(&it[0].topic)).flatten().cloned());
    }
    limit
        .take(partitions.len() * PARTITION_BYTES)
        .map_err(|error| ApiError::new(error.code, error.message.unwrap_or_default()))?;
    let mut topics = look_up(context, &image, &group, &partitions).await;
    topics.extend(denied);
    Ok(topics)
}

fn refused(topic: RequestTopic) -> ResponseTopic {
    let (error_code, error_message) = code_and_message(ErrorCode::TopicAuthorizationFailed.into());
    let partitions = topic.partitions.iter().map(|index| ResponsePartition {
        partition_index: *index,
        start_offset: Offset::NONE.0,
        error_code,
        error_message: error_message.clone(),
        ..Default::default()
    });
    ResponseTopic {
        partitions: partitions.collect(),
        topic_name: topic.topic_name,
        ..Default::default()
    }
}

async fn look_up(
    context: &RequestContext<'_>,
    image: &Arc<ClusterImage>,
    group: &Arc<str>,
    partitions: &[TopicPartition],
) -> Vec<ResponseTopic> {
    // In the other order, a lag could come out negative.
    let summaries = summaries_of(context.broker, image, group, partitions).await;
    let started = summaries.iter().filter(|(_, it)| it.has_lag()).map(|(name, _)| name.clone());
    let started: Vec<_> = started.collect();
    let ends = ends(context.broker, image, started).await;
    let result = |name: &TopicPartition| {
        // As in Kafka, a partition that is missing or cannot be read looks like one without state.
        let summary = summaries.get(name).copied().unwrap_or_default();
        let mut result =
            ResponsePartition { partition_index: name.partition, ..Default::default() };
        match ends.get(name).copied().transpose() {
            Ok(end) => {
                result.start_offset = summary.shown_start_offset().0;
                result.leader_epoch = summary.leader_epoch.0;
                result.lag = end.and_then(|end| summary.lag(end)).unwrap_or(-1);
            }
            Err(error) => {
                (result.error_code, result.error_message) = code_and_message(error.into())
            }
        }
        result
    };
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|same| ResponseTopic {
        topic_name: (&same[0].topic).into(),
        topic_id: image.topic(&same[0].topic).map_or_default(|topic| topic.id),
        partitions: same.iter().map(result).collect(),
        ..Default::default()
    });
    topics.collect()
}
