//! LeaveGroup (13): removes one member, or several since version 3.

use std::sync::Arc;

use ottla_broker::members::MemberRequest;
use ottla_coordinator::group::command::{Leave, Leaver};
use ottla_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_protocol::messages::leave_group_response::{LeaveGroupResponse, MemberResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::RequestContext;

/// First version with a list of members (KIP-345).
const BATCHED_FROM: i16 = 3;

/// Answers a LeaveGroup.
pub async fn handle(
    context: &RequestContext<'_>,
    request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    if request.group_id.is_empty() {
        return LeaveGroupResponse::from(ErrorCode::InvalidGroupId);
    }
    let group: Arc<str> = Arc::from(&request.group_id);
    let members = if context.api_version < BATCHED_FROM {
        vec![MemberIdentity { member_id: request.member_id, ..MemberIdentity::default() }]
    } else {
        request.members
    };
    // Only a tool removes several.
    if let [MemberIdentity { member_id: member, .. }] = &members[..] {
        context.note_member(&group, member, MemberRequest::Leave);
    }
    let leavers = members.iter().map(|member| Leaver {
        member: Arc::from(&member.member_id),
        instance: member.group_instance_id.as_ref().map(Arc::from),
        reason: member.reason.as_ref().map(Arc::from),
    });
    let command = Leave { group: group.clone(), members: leavers.collect() };
    match context.submit_to_group(&group, command).await {
        Ok(errors) => answer(context.api_version, members.into_iter().zip(errors)),
        Err(error) => LeaveGroupResponse::from(error),
    }
}

fn answer(
    version: i16,
    members: impl Iterator<Item = (MemberIdentity, ErrorCode)>,
) -> LeaveGroupResponse {
    let mut members = members.peekable();
    if version < BATCHED_FROM {
        return members.peek().map_or(ErrorCode::None, |(_, error)| *error).into();
    }
    let members = members.map(|(member, error)| MemberResponse {
        member_id: Str::from(member.member_id.as_str()),
        group_instance_id: member.group_instance_id,
        error_code: error.code(),
        ..MemberResponse::default()
    });
    LeaveGroupResponse { members: members.collect(), ..LeaveGroupResponse::default() }
}
