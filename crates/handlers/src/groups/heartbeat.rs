//! Heartbeat (12): keeps a member of a classic group alive, and tells it of rebalances.

use ottla_broker::members::MemberRequest;
use ottla_coordinator::group::command::Heartbeat;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::heartbeat_request::HeartbeatRequest;
use ottla_protocol::messages::heartbeat_response::HeartbeatResponse;

use super::answers::identity;
use crate::RequestContext;

/// Answers a Heartbeat.
pub async fn handle(context: &RequestContext<'_>, request: HeartbeatRequest) -> HeartbeatResponse {
    beat(context, &request).await.into()
}

async fn beat(context: &RequestContext<'_>, request: &HeartbeatRequest) -> ErrorCode {
    if request.group_id.is_empty() {
        return ErrorCode::InvalidGroupId;
    }
    let instance = request.group_instance_id.as_ref();
    let identity = identity(&request.group_id, &request.member_id, instance, request.generation_id);
    let group = identity.group.clone();
    context.note_member(&group, &identity.member, MemberRequest::Other);
    match context.submit_to_group(&group, Heartbeat(identity)).await {
        // While the coordinator loads, the member still exists and can continue.
        Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
        Ok(error) | Err(error) => error,
    }
}
