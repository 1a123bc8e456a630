//! EndQuorumEpoch: a leader resigns.

use ottla_protocol::messages::end_quorum_epoch_request::EndQuorumEpochRequest;
use ottla_protocol::messages::end_quorum_epoch_response::EndQuorumEpochResponse;

use super::STOPPING;
use crate::RequestContext;

/// Passes the request to the replica of the metadata log.
pub async fn handle(
    context: &RequestContext<'_>,
    request: EndQuorumEpochRequest,
) -> EndQuorumEpochResponse {
    match context.broker.controller.raft() {
        Some(raft) => raft.end_quorum_epoch(&request, &context.connection.listener.name).await,
        None => EndQuorumEpochResponse { error_code: STOPPING.code(), ..Default::default() },
    }
}
