//! FetchSnapshot: a follower copies a part of a snapshot.

use ottla_protocol::messages::fetch_snapshot_request::FetchSnapshotRequest;
use ottla_protocol::messages::fetch_snapshot_response::FetchSnapshotResponse;

use super::STOPPING;
use crate::RequestContext;

/// First version with the leader's address.
const HAS_ENDPOINTS: i16 = 1;

/// Passes the request to the replica of the metadata log.
pub async fn handle(
    context: &RequestContext<'_>,
    request: FetchSnapshotRequest,
) -> FetchSnapshotResponse {
    let mut response = match context.broker.controller.raft() {
        Some(raft) => raft.fetch_snapshot(&request, &context.connection.listener.name).await,
        None => FetchSnapshotResponse { error_code: STOPPING.code(), ..Default::default() },
    };
    if context.api_version < HAS_ENDPOINTS {
        response.node_endpoints.clear();
    }
    response
}
