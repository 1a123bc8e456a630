//! RemoveRaftVoter: makes a voter an observer.

use ottla_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_protocol::messages::remove_raft_voter_response::RemoveRaftVoterResponse;

use super::STOPPING;
use crate::RequestContext;

/// Passes the request to the replica of the metadata log.
pub async fn handle(
    context: &RequestContext<'_>,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    match context.broker.controller.raft() {
        Some(raft) => raft.remove_raft_voter(&request).await,
        None => RemoveRaftVoterResponse { error_code: STOPPING.code(), ..Default::default() },
    }
}
