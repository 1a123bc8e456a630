//! UpdateRaftVoter: a voter has other listeners or supports other versions.

use ottla_protocol::messages::update_raft_voter_request::UpdateRaftVoterRequest;
use ottla_protocol::messages::update_raft_voter_response::UpdateRaftVoterResponse;

use super::STOPPING;
use crate::RequestContext;

/// Passes the request to the replica of the metadata log.
pub async fn handle(
    context: &RequestContext<'_>,
    request: UpdateRaftVoterRequest,
) -> UpdateRaftVoterResponse {
    match context.broker.controller.raft() {
        Some(raft) => raft.update_raft_voter(&request, &context.connection.listener.name),
        None => UpdateRaftVoterResponse { error_code: STOPPING.code(), ..Default::default() },
    }
}
