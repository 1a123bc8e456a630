//! Vote: a candidate requests a vote.

use ottla_protocol::messages::vote_request::VoteRequest;
use ottla_protocol::messages::vote_response::VoteResponse;

use super::STOPPING;
use crate::RequestContext;

/// First version with the leader's address.
const HAS_ENDPOINTS: i16 = 1;

/// Passes the request to the replica of the metadata log.
pub async fn handle(context: &RequestContext<'_>, request: VoteRequest) -> VoteResponse {
    let mut response = match context.broker.controller.raft() {
        Some(raft) => raft.vote(&request, &context.connection.listener.name).await,
        None => VoteResponse { error_code: STOPPING.code(), ..Default::default() },
    };
    if context.api_version < HAS_ENDPOINTS {
        response.node_endpoints.clear();
    }
    response
}
