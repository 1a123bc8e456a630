//! BeginQuorumEpoch: a new leader informs the voters.

use ottla_protocol::messages::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use ottla_protocol::messages::begin_quorum_epoch_response::BeginQuorumEpochResponse;

use super::STOPPING;
use crate::RequestContext;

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
