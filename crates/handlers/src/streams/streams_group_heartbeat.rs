//! StreamsGroupHeartbeat (88): a stream thread joins its group, reports its tasks and gets new
//! ones, or leaves.

use std::sync::Arc;

use indexmap::IndexSet;
use ottla_broker::members::MemberRequest;
use ottla_config::keys;
use ottla_coordinator::group::streams::StreamsHeartbeat;
use ottla_groups::{Kind, streams};
use ottla_metadata::cluster::is_internal_topic;
use ottla_metadata::controller::invalid_name;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, Topology,
};
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use ottla_protocol::{ApiError, ErrorCode, Str};

use super::{code_and_text, internal_topics};
use crate::RequestContext;
use crate::groups::modern::{client, may_describe_topic};
use crate::groups::require_protocol;

/// Answers a StreamsGroupHeartbeat.
pub async fn handle(
    context: &RequestContext<'_>,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    beat(context, request).await.unwrap_or_else(|error| {
        let (error_code, error_message) = code_and_text(error);
        StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
    })
}

async fn beat(
    context: &RequestContext<'_>,
    request: StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, ApiError> {
    require_protocol(context, Kind::Streams)?;
    if let Some(topology) = &request.topology {
        check_topics(context, topology)?;
    }
    streams::validate(&request)?;
    let group: Arc<str> = Arc::from(&request.group_id);
    let member = request.member_id.clone();
    if request.member_epoch == 0 {
        context.prepare_join(&group, &member).await;
    }
    let is_leave = request.member_epoch < 0;
    let version = context.api_version;
    let command =
        StreamsHeartbeat { group: group.clone(), client: client(context), version, request };
    let mut heartbeat = context.submit_to_group(&group, command).await??;
    let has_tasks = heartbeat.response.active_tasks.is_some();
    let noted = if is_leave { MemberRequest::Leave } else { MemberRequest::heartbeat(has_tasks) };
    context.note_member(&group, &member, noted);
    if let Some(missing) = heartbeat.missing_topics.take() {
        match internal_topics::unauthorized(context, &missing).as_slice() {
            [] => Box::pin(internal_topics::create(context, group, &missing)).await,
            denied => heartbeat.note_unauthorized(denied),
        }
    }
    if heartbeat.lacks_source_topics() {
        restore_interval(context, &mut heartbeat.response);
    }
    Ok(heartbeat.response)
}

/// Kafka Streams fails if a source topic is missing for two heartbeat intervals. `--dev` must not
/// shorten that time.
fn restore_interval(context: &RequestContext<'_>, response: &mut StreamsGroupHeartbeatResponse) {
    let config = context.broker.config.current();
    if let Some((short, usual)) = config.shortened_by_dev("group.streams.heartbeat.interval.ms")
        && response.heartbeat_interval_ms == short
        && usual < config.get(keys::GROUP_STREAMS_SESSION_TIMEOUT_MS)
    {
        response.heartbeat_interval_ms = usual;
    }
}

/// The topics must have valid names, and the client must have the right to describe them.
fn check_topics(context: &RequestContext<'_>, topology: &Topology) -> Result<(), ApiError> {
    let names = topology.subtopologies.iter().flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        let others = part.source_topics.iter().chain(&part.repartition_sink_topics);
        others.chain(internal.map(|topic| &topic.name))
    });
    let names: IndexSet<&str> = names.map(Str::as_str).collect();
    let list = |is_wrong: fn(&str) -> bool| {
        let wrong: Vec<&str> = names.iter().copied().filter(|name| is_wrong(name)).collect();
        (!wrong.is_empty()).then(|| wrong.join(","))
    };
    let text = if let Some(names) = list(is_internal_topic) {
        format!("Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited.")
    } else if let Some(names) = list(|name| invalid_name(name).is_some()) {
        format!("Topic names {names} are not valid topic names.")
    } else if names.iter().all(|name| may_describe_topic(context, name)) {
        return Ok(());
    } else {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    };
    Err(ApiError::new(ErrorCode::StreamsInvalidTopology, text))
}
