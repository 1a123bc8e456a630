//! ConsumerGroupDescribe (69): epochs, members and assignments of consumer groups.

use ottla_coordinator::group::consumer::DescribeConsumerGroup;
use ottla_groups::Kind;
use ottla_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use ottla_protocol::messages::consumer_group_describe_response::{
    ConsumerGroupDescribeResponse, DescribedGroup, Member, TopicPartitions,
};
use ottla_protocol::{ApiError, Str};
use ottla_security::acl::ResourceType;

use super::modern::{check_assigned_topics, describable_id};
use super::require_protocol;
use crate::RequestContext;
use crate::answer_limit::AnswerLimit;
use crate::duplicates::Named;

/// Answers a ConsumerGroupDescribe.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut response = ConsumerGroupDescribeResponse::default();
    let mut limit = AnswerLimit::new();
    // Each group once, because a description can be long.
    for group_id in request.group_ids.into_iter().collect::<Named<_>>().distinct() {
        response.groups.push(match describe(context, &group_id, &mut limit).await {
            Ok(group) if request.include_authorized_operations => DescribedGroup {
                authorized_operations: context
                    .authorized_operations(ResourceType::Group, &group_id),
                ..group
            },
            Ok(group) => group,
            Err(ApiError { code, message }) => {
                let (error_code, error_message) = (code.code(), message.map(Str::from));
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
    require_protocol(context, Kind::Consumer)?;
    let id = describable_id(context, id)?;
    context.prepare_describe(&id).await;
    let group = context.submit_to_group(&id, DescribeConsumerGroup { group: id.clone() }).await??;
    let assigned = group.members.iter().flat_map(topics);
    check_assigned_topics(context, &mut assigned.map(|topic| &topic.topic_name))?;
    let size = group.members.iter().map(estimated_size).sum();
    limit.take(size)?;
    Ok(group)
}

/// The topics of a member's current and target assignment.
fn topics(member: &Member) -> impl Iterator<Item = &TopicPartitions> {
    member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions)
}

fn estimated_size(member: &Member) -> usize {
    let optional = [&member.instance_id, &member.rack_id, &member.subscribed_topic_regex];
    let texts = optional.into_iter().flatten().chain([&member.member_id, &member.client_id]);
    let texts = texts.chain(&member.subscribed_topic_names).map(|text| 2 + text.as_bytes().len());
    let topics = topics(member).map(|it| 24 + it.topic_name.len() + 4 * it.partitions.len());
    100 + texts.chain(topics).sum::<usize>()
}
