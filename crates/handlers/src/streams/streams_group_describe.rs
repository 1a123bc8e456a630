//! StreamsGroupDescribe (89): topology, members and tasks of streams groups.

use ottla_coordinator::group::streams::DescribeStreamsGroup;
use ottla_groups::Kind;
use ottla_protocol::messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use ottla_protocol::messages::streams_group_describe_response::{
    DescribedGroup, Member, StreamsGroupDescribeResponse, Subtopology, TopicInfo,
};
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_security::acl::ResourceType;

use super::code_and_text;
use crate::RequestContext;
use crate::answer_limit::AnswerLimit;
use crate::duplicates::Named;
use crate::groups::modern::{describable_id, may_describe_topic};
use crate::groups::require_protocol;

/// The status of a topology description on a broker without Kafka's plugin for them (KIP-1331).
const NOT_STORED: i8 = 1;

/// Answers a StreamsGroupDescribe.
pub async fn handle(
    context: &RequestContext<'_>,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let mut response = StreamsGroupDescribeResponse::default();
    let mut limit = AnswerLimit::new();
    // Each group once, because a description can be long.
    for group_id in request.group_ids.into_iter().collect::<Named<_>>().distinct() {
        response.groups.push(match describe(context, &group_id, &mut limit).await {
            Ok(mut group) => {
                if request.include_authorized_operations {
                    group.authorized_operations =
                        context.authorized_operations(ResourceType::Group, &group_id);
                }
                if request.include_topology_description {
                    group.topology_description_status = NOT_STORED;
                }
                group
            }
            Err(error) => {
                let (error_code, error_message) = code_and_text(error);
                DescribedGroup { error_code, error_message, group_id, ..Default::default() }
            }
        });
    }
    response
}

async fn describe(
    context: &RequestContext<'_>,
    id: &Str,
    limit: &mut AnswerLimit,
) -> Result<DescribedGroup, ApiError> {
    require_protocol(context, Kind::Streams)?;
    let id = describable_id(context, id)?;
    context.prepare_describe(&id).await;
    let group = context.submit_to_group(&id, DescribeStreamsGroup { group: id.clone() }).await??;
    if !subtopologies(&group).flat_map(topics).all(|name| may_describe_topic(context, name)) {
        let text = "The described group uses topics that the client is not authorized to describe.";
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, text));
    }
    let members = group.members.iter().map(member_size);
    let size = subtopologies(&group).map(subtopology_size).chain(members).sum();
    limit.take(size)?;
    Ok(group)
}

fn subtopologies(group: &DescribedGroup) -> impl Iterator<Item = &Subtopology> {
    group.topology.iter().flat_map(|topology| &topology.subtopologies).flatten()
}

fn internal_topics(part: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    part.repartition_source_topics.iter().chain(&part.state_changelog_topics)
}

fn topics(part: &Subtopology) -> impl Iterator<Item = &Str> {
    let others = part.source_topics.iter().chain(&part.repartition_sink_topics);
    others.chain(internal_topics(part).map(|topic| &topic.name))
}

/// An estimate of the bytes for a text and the numbers beside it.
fn text_size(text: &Str) -> usize {
    16 + text.as_bytes().len()
}

fn subtopology_size(part: &Subtopology) -> usize {
    let settings = internal_topics(part).flat_map(|topic| &topic.topic_configs);
    let texts = settings.flat_map(|it| [&it.key, &it.value]).chain([&part.subtopology_id]);
    texts.chain(topics(part)).map(text_size).sum()
}

fn member_size(member: &Member) -> usize {
    let offsets = member.task_offsets.iter().chain(&member.task_end_offsets);
    let texts = [&member.member_id, &member.client_id, &member.process_id]
        .into_iter()
        .chain([&member.instance_id, &member.rack_id].into_iter().flatten())
        .chain(member.user_endpoint.as_ref().map(|endpoint| &endpoint.host))
        .chain(member.client_tags.iter().flat_map(|tag| [&tag.key, &tag.value]))
        .chain(offsets.map(|offset| &offset.subtopology_id));
    let tasks = [&member.assignment, &member.target_assignment]
        .into_iter()
        .flat_map(|it| [&it.active_tasks, &it.standby_tasks, &it.warmup_tasks])
        .flatten()
        .map(|list| text_size(&list.subtopology_id) + 4 * list.partitions.len());
    texts.map(text_size).chain(tasks).sum()
}
