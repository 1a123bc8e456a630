//! Fetch on a controller's listener: a follower or observer copies the metadata log.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_types::BrokerId;

use super::STOPPING;
use crate::RequestContext;

/// First version with the leader and the epochs that a quorum needs.
const HAS_LEADER: i16 = 12;
/// First version with the leader's address.
const HAS_ENDPOINTS: i16 = 16;

/// Passes the request to the replica of the metadata log.
pub async fn handle(context: &RequestContext<'_>, request: FetchRequest) -> FetchResponse {
    if context.api_version < HAS_LEADER {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return FetchResponse { error_code, ..Default::default() };
    }
    let node = BrokerId(request.replica_state.replica_id.max(request.replica_id));
    context.broker.last_heartbeats.record_fetch(node, context.connection);
    let mut response = match context.broker.controller.raft() {
        Some(raft) => raft.fetch(&request, &context.connection.listener.name).await,
        None => FetchResponse { error_code: STOPPING.code(), ..Default::default() },
    };
    if context.api_version < HAS_ENDPOINTS {
        response.node_endpoints.clear();
    }
    response
}
