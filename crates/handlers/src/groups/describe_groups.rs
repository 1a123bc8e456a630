//! DescribeGroups (15): state and members of classic groups.

use std::sync::Arc;

use ottla_coordinator::group::command::{Describe, Description, KindOf};
use ottla_groups::Kind;
use ottla_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use ottla_protocol::messages::describe_groups_response::{
    DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};

use crate::RequestContext;
use crate::answer_limit::AnswerLimit;
use crate::controller_call::code_and_text;
use crate::duplicates::Named;

/// First version in which an unknown group is an error instead of a dead group (KIP-1043).
const UNKNOWN_GROUP_FROM: i16 = 6;

/// Answers a DescribeGroups.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let mut response = DescribeGroupsResponse::default();
    let mut limit = AnswerLimit::new();
    // Each group once, because metadata of members can be long.
    for group in request.groups.into_iter().collect::<Named<_>>().distinct() {
        let mut described = describe(context, &group, &mut limit).await;
        if request.include_authorized_operations && described.error_code == 0 {
            described.authorized_operations =
                context.authorized_operations(ResourceType::Group, &group);
        }
        response.groups.push(described);
    }
    response
}

async fn describe(
    context: &RequestContext<'_>,
    group: &Str,
    limit: &mut AnswerLimit,
) -> DescribedGroup {
    let id: Arc<str> = Arc::from(group);
    let described = DescribedGroup { group_id: group.clone(), ..DescribedGroup::default() };
    if !context.is_allowed(Operation::Describe, ResourceType::Group, group) {
        let error_code = ErrorCode::GroupAuthorizationFailed.code();
        return DescribedGroup { error_code, ..described };
    }
    context.prepare_describe(&id).await;
    match context.submit_to_group(&id, Describe(id.clone())).await {
        Ok(Some(description)) => match limit.take(about_len(&description)) {
            Ok(()) => fill(described, description),
            Err(error) => {
                let (error_code, error_message) = code_and_text::<()>(&Err(error));
                DescribedGroup { error_code, error_message, ..described }
            }
        },
        Ok(None) if context.api_version >= UNKNOWN_GROUP_FROM => DescribedGroup {
            error_code: ErrorCode::GroupIdNotFound.code(),
            error_message: not_found(context, &id).await.message.map(Str::from),
            group_state: Str::from_static("Dead"),
            ..described
        },
        Ok(None) => DescribedGroup { group_state: Str::from_static("Dead"), ..described },
        Err(error) => DescribedGroup { error_code: error.code(), ..described },
    }
}

async fn not_found(context: &RequestContext<'_>, id: &Arc<str>) -> ApiError {
    let text = match context.submit_to_group(id, KindOf(id.clone())).await {
        Ok(Some(kind)) if kind != Kind::Classic => format!("Group {id} is not a classic group."),
        _ => format!("Group {id} not found."),
    };
    ApiError::new(ErrorCode::GroupIdNotFound, text)
}

/// Approximate size of the members in the response.
fn about_len(description: &Description) -> usize {
    let members = description.members.iter();
    members.map(|member| 200 + member.metadata.len() + member.assignment.len()).sum()
}

fn fill(described: DescribedGroup, description: Description) -> DescribedGroup {
    let members = description.members.into_iter().map(|member| DescribedGroupMember {
        member_id: Str::from(&member.member),
        group_instance_id: member.instance.as_ref().map(Str::from),
        client_id: Str::from(&member.client_id),
        client_host: Str::from(&member.client_host),
        member_metadata: member.metadata,
        member_assignment: member.assignment,
        ..DescribedGroupMember::default()
    });
    DescribedGroup {
        group_state: Str::from_static(description.state),
        protocol_type: Str::from(&description.protocol_type),
        protocol_data: Str::from(&description.protocol),
        members: members.collect(),
        ..described
    }
}
