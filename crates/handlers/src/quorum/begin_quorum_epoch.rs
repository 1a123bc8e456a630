//! BeginQuorumEpoch: a new leader informs the voters.

use super::STOPPING;
use crate::RequestContext;
use crate::protocol::messages::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use crate::protocol::messages::begin_quorum_epoch_response::BeginQuorumEpochResponse;

/// Passes the request to the replica of the metadata log.
pub async fn handle(
    context: &RequestContext<'_>,
    request: BeginQuorumEpochRequest,
) -> BeginQuorumEpochResponse {
    match context.broker.controller.raft() {
        Some(raft) => raft.begin_quorum_epoch(&request, &context.connection.listener.name).await,
        None => BeginQuorumEpochResponse { error_code: STOPPING.code(), ..Default::default() },
    }
}
