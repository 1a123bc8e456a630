//! ShareGroupHeartbeat (76): a member joins a share group, stays in it, or leaves.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::members::MemberRequest;
use ottla_coordinator::group::share::ShareHeartbeat;
use ottla_groups::share::Heartbeat;
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_system::sys::clock::within;
use tokio::task::JoinHandle;

use super::require_share_groups;
use super::state_change::{self, Changed};
use crate::RequestContext;
use crate::groups::modern::{client, may_describe_topic};

/// Maximum time that a response waits for the state of new partitions.
const INITIALIZATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Answers a ShareGroupHeartbeat.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    heartbeat(context, request).await.unwrap_or_else(|ApiError { code, message }| {
        let (error_code, error_message) = (code.code(), message.map(Str::from));
        ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
    })
}

async fn heartbeat(
    context: &RequestContext<'_>,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, ApiError> {
    // Kafka's response has no text. Ours helps real members, which name a group.
    require_share_groups(context)
        .map_err(|error| if request.group_id.is_empty() { error.code.into() } else { error })?;
    let may_describe = |name: &Str| may_describe_topic(context, name);
    if !request.subscribed_topic_names.iter().flatten().all(may_describe) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    let (group, heartbeat) = (Arc::from(&request.group_id), Heartbeat::new(&request)?);
    if request.member_epoch == 0 {
        context.prepare_join(&group, &request.member_id).await;
    }
    context.note_member(&group, &request.member_id, MemberRequest::Other);
    drop(request);
    let (first, initializing) = submit(context, &group, heartbeat.clone()).await?;

    // The member would get the new partitions only with its next heartbeat.
    let interval = Duration::from_millis(first.heartbeat_interval_ms.unsigned_abs().into());
    if let Some(task) = initializing
        && context.begin_wait(0)
        && within(interval.min(INITIALIZATION_TIMEOUT), task).await.is_some()
    {
        let (mut second, _) =
            submit(context, &group, heartbeat.follow_up(first.member_epoch)).await?;
        second.assignment = second.assignment.or(first.assignment);
        return Ok(second);
    }
    Ok(first)
}

/// Returns the response, and the task that initializes partitions if there are new ones.
async fn submit(
    context: &RequestContext<'_>,
    group: &Arc<str>,
    heartbeat: Heartbeat,
) -> Result<(ShareGroupHeartbeatResponse, Option<JoinHandle<Changed>>), ApiError> {
    let command = ShareHeartbeat { group: group.clone(), client: client(context), heartbeat };
    let (response, change) = context.submit_to_group(group, command).await??;
    Ok((response, change.map(|change| state_change::start(context, group.clone(), change))))
}
