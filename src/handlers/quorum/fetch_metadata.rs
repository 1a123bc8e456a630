//! Fetch on a controller's listener: a follower or observer copies the metadata log.

use super::STOPPING;
use crate::handlers::RequestContext;
use crate::protocol::messages::fetch_request::FetchRequest;
use crate::protocol::messages::fetch_response::FetchResponse;

/// Passes the request to the replica of the metadata log.
pub async fn handle(context: &RequestContext<'_>, request: FetchRequest) -> FetchResponse {
    match context.broker.controller.raft() {
        Some(raft) => raft.fetch(&request, &context.connection.listener.name).await,
        None => FetchResponse { error_code: STOPPING.code(), ..Default::default() },
    }
}
