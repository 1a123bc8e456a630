//! AddRaftVoter: makes an observer of the metadata log a voter.

use ottla_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use ottla_protocol::messages::add_raft_voter_response::AddRaftVoterResponse;

use super::STOPPING;
use crate::RequestContext;

/// Passes the request to the replica of the metadata log.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AddRaftVoterRequest,
) -> AddRaftVoterResponse {
    match context.broker.controller.raft() {
        Some(raft) => raft.add_raft_voter(&request).await,
        None => AddRaftVoterResponse { error_code: STOPPING.code(), ..Default::default() },
    }
}
