//! ShareGroupDescribe (77): epochs, members and assignments of share groups.

use ottla_coordinator::group::share::DescribeShareGroup;
use ottla_protocol::messages::share_group_describe_request::ShareGroupDescribeRequest;
use ottla_protocol::messages::share_group_describe_response::{
    DescribedGroup, Member, ShareGroupDescribeResponse,
};
use ottla_protocol::{ApiError, Str};
use ottla_security::acl::ResourceType;

use super::require_share_groups;
use crate::RequestContext;
use crate::answer_limit::AnswerLimit;
use crate::duplicates::Named;
use crate::groups::modern::{check_assigned_topics, describable_id};

/// Answers a ShareGroupDescribe.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let mut response = ShareGroupDescribeResponse::default();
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
    require_share_groups(context).map_err(|error| error.code)?;
    let id = describable_id(context, id)?;
    context.prepare_describe(&id).await;
    let group = context.submit_to_group(&id, DescribeShareGroup { group: id.clone() }).await??;
    let topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    check_assigned_topics(context, &mut topics.map(|topic| &topic.topic_name))?;
    let size = group.members.iter().map(estimated_size).sum();
    limit.take(size)?;
    Ok(group)
}

fn estimated_size(member: &Member) -> usize {
    let texts =
        member.subscribed_topic_names.iter().chain(&member.rack_id).chain([&member.client_id]);
    let topics = member.assignment.topic_partitions.iter();
    let topics = topics.map(|it| 24 + it.topic_name.len() + 4 * it.partitions.len());
    150 + texts.map(|text| 2 + text.as_bytes().len()).chain(topics).sum::<usize>()
}
