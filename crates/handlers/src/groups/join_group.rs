//! JoinGroup (11): a member joins a classic group, or joins it again for a rebalance. The response
//! is sent when the rebalance ends.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::members::MemberRequest;
use ottla_coordinator::group::command::{Join, Joined};
use ottla_protocol::messages::join_group_request::JoinGroupRequest;
use ottla_protocol::messages::join_group_response::{JoinGroupResponse, JoinGroupResponseMember};
use ottla_protocol::{ErrorCode, Str};

use super::answers::{NO_GROUP, client_host};
use crate::RequestContext;

/// First version in which a new member gets its id before it joins (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// First version in which the leader can be told to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;

/// Answers a JoinGroup.
pub async fn handle(context: &RequestContext<'_>, request: JoinGroupRequest) -> JoinGroupResponse {
    if request.group_id.is_empty() {
        return refuse(context.api_version, ErrorCode::InvalidGroupId, request.member_id);
    }
    let member = request.member_id.clone();
    let group = Arc::from(&request.group_id);
    let join = translate(context, request);
    let (session_timeout, rebalance_timeout) = (Some(join.session_timeout), join.rebalance_timeout);
    let noted = |is_waiting| MemberRequest::Join { session_timeout, rebalance_timeout, is_waiting };
    let mut id = Arc::clone(&join.member);
    if id.is_empty() {
        context.prepare_join(&group, &id).await;
        // Old clients wait in the group under this id, and learn it only after the rebalance.
        id = join.new_member_id();
    }
    context.note_member(&group, &id, noted(true));
    match context.submit_to_group(&group, join).await {
        Ok(joined) => {
            // The member may have got its id only now, and its session begins again.
            context.note_member(
                &group,
                &joined.member,
                // A join also fails when a retry takes its place.
                noted(!joined.error.is_ok()),
            );
            answer(context.api_version, joined)
        }
        Err(error) => refuse(context.api_version, error, member),
    }
}

fn translate(context: &RequestContext<'_>, request: JoinGroupRequest) -> Join {
    let millis = |millis: i32| Duration::from_millis(u64::try_from(millis).unwrap_or_default());
    // In version 0 one timeout is used for both.
    let rebalance = if context.api_version == 0 {
        request.session_timeout_ms
    } else {
        request.rebalance_timeout_ms
    };
    let copied = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    Join {
        group: Arc::from(&request.group_id),
        member: Arc::from(&request.member_id),
        fresh_id: context.broker.random.uuid(),
        instance: request.group_instance_id.as_ref().map(Arc::from),
        client_id: Arc::from(context.client_id),
        client_host: client_host(context),
        rebalance_timeout: millis(rebalance),
        session_timeout: millis(request.session_timeout_ms),
        protocol_type: Arc::from(&request.protocol_type),
        protocols: request
            .protocols
            .iter()
            .map(|protocol| (Arc::from(&protocol.name), copied(&protocol.metadata)))
            .collect(),
        member_id_required: context.api_version >= MEMBER_ID_REQUIRED_FROM,
        reason: request.reason.as_ref().map(Arc::from),
        can_skip_assignment: context.api_version >= SKIP_ASSIGNMENT_FROM,
    }
}

fn answer(version: i16, joined: Joined) -> JoinGroupResponse {
    let text = |text: Option<Arc<str>>| text.as_ref().map(Str::from);
    let members = joined.members.into_iter().map(|member| JoinGroupResponseMember {
        member_id: Str::from(&member.member),
        group_instance_id: text(member.instance),
        metadata: member.metadata,
        ..JoinGroupResponseMember::default()
    });
    JoinGroupResponse {
        error_code: joined.error.code(),
        generation_id: joined.generation,
        protocol_type: text(joined.protocol_type),
        protocol_name: text(joined.protocol)
            .filter(|name| !name.is_empty())
            .or_else(|| no_protocol(version)),
        leader: Str::from(&joined.leader),
        skip_assignment: joined.skip_assignment,
        member_id: Str::from(&joined.member),
        members: members.collect(),
        ..JoinGroupResponse::default()
    }
}

/// Since version 7 a missing protocol is null, before an empty string.
fn no_protocol(version: i16) -> Option<Str> {
    (version < 7).then(Str::default)
}

fn refuse(version: i16, error: ErrorCode, member: Str) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: error.code(),
        generation_id: NO_GROUP,
        protocol_name: no_protocol(version),
        member_id: member,
        ..JoinGroupResponse::default()
    }
}
