//! Vote: a candidate requests a vote.

use super::STOPPING;
use crate::handlers::RequestContext;
use crate::protocol::messages::vote_request::VoteRequest;
use crate::protocol::messages::vote_response::VoteResponse;

/// Passes the request to the replica of the metadata log.
pub async fn handle(context: &RequestContext<'_>, request: VoteRequest) -> VoteResponse {
    match context.broker.controller.raft() {
        Some(raft) => raft.vote(&request, &context.connection.listener.name).await,
        None => VoteResponse { error_code: STOPPING.code(), ..Default::default() },
    }
}
