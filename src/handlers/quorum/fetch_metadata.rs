//! Fetch on a controller's listener: a follower or observer copies the metadata log.

use super::STOPPING;
use crate::handlers::RequestContext;
use crate::protocol::messages::fetch_request::FetchRequest;
use crate::protocol::messages::fetch_response::FetchResponse;
use crate::types::BrokerId;

/// Passes the request to the replica of the metadata log.
pub async fn handle(context: &RequestContext<'_>, request: FetchRequest) -> FetchResponse {
    let node = BrokerId(request.replica_state.replica_id.max(request.replica_id));
    context.broker.last_heartbeats.record_fetch(node, context.connection);
    match context.broker.controller.raft() {
        Some(raft) => raft.fetch(&request, &context.connection.listener.name).await,
        None => FetchResponse { error_code: STOPPING.code(), ..Default::default() },
    }
}
