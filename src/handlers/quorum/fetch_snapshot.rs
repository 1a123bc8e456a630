//! FetchSnapshot: a follower copies a part of a snapshot.

use super::STOPPING;
use crate::handlers::RequestContext;
use crate::protocol::messages::fetch_snapshot_request::FetchSnapshotRequest;
use crate::protocol::messages::fetch_snapshot_response::FetchSnapshotResponse;

/// Passes the request to the replica of the metadata log.
pub async fn handle(
    context: &RequestContext<'_>,
    request: FetchSnapshotRequest,
) -> FetchSnapshotResponse {
    match context.broker.controller.raft() {
        Some(raft) => raft.fetch_snapshot(&request, &context.connection.listener.name).await,
        None => FetchSnapshotResponse { error_code: STOPPING.code(), ..Default::default() },
    }
}
