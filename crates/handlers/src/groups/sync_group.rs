//! SyncGroup (14): the leader sends the assignment, and each member receives its part.

use std::sync::Arc;

use bytes::Bytes;
use ottla_broker::members::MemberRequest;
use ottla_coordinator::group::command::{Sync, Synced};
use ottla_protocol::messages::sync_group_request::SyncGroupRequest;
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::{ErrorCode, Str};

use super::answers::identity;
use crate::RequestContext;

/// First version in which type and protocol are named and checked (KIP-559).
const PROTOCOL_NAMED_FROM: i16 = 5;

/// Answers a SyncGroup.
pub async fn handle(context: &RequestContext<'_>, request: SyncGroupRequest) -> SyncGroupResponse {
    let named = (request.protocol_type.is_some(), request.protocol_name.is_some());
    if context.api_version >= PROTOCOL_NAMED_FROM && named != (true, true) {
        return SyncGroupResponse::from(ErrorCode::InconsistentGroupProtocol);
    }
    if request.group_id.is_empty() {
        return SyncGroupResponse::from(ErrorCode::InvalidGroupId);
    }
    let instance = request.group_instance_id.as_ref();
    let identity = identity(&request.group_id, &request.member_id, instance, request.generation_id);
    let group = identity.group.clone();
    let member = identity.member.clone();
    let part = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    let sync = Sync {
        identity,
        protocol_type: request.protocol_type.as_ref().map(Arc::from),
        protocol: request.protocol_name.as_ref().map(Arc::from),
        assignments: request
            .assignments
            .iter()
            .map(|assignment| (Arc::from(&assignment.member_id), part(&assignment.assignment)))
            .collect(),
    };
    // The leader's assignment may take long; free the request meanwhile.
    drop(request);
    match context.submit_to_group(&group, sync).await {
        Ok(synced) => {
            if synced.error.is_ok() {
                context.note_member(&group, &member, MemberRequest::Assignment);
            }
            answer(synced)
        }
        Err(error) => SyncGroupResponse::from(error),
    }
}

fn answer(synced: Synced) -> SyncGroupResponse {
    SyncGroupResponse {
        error_code: synced.error.code(),
        protocol_type: synced.protocol_type.as_ref().map(Str::from),
        protocol_name: synced.protocol.as_ref().map(Str::from),
        assignment: synced.assignment,
        ..SyncGroupResponse::default()
    }
}
