//! What the APIs of delegation tokens share: who may use them, and the way to the controller.

use std::sync::Arc;

use ottla_metadata::controller::{ChangeToken, TokenChange};
use ottla_protocol::messages::delegation_token_record::DelegationTokenRecord;
use ottla_protocol::{ErrorCode, Request, Str};
use ottla_security::Principal;
use tracing::warn;

use crate::controller_call::applied;
use crate::{RequestContext, forwarding};

/// The time in a response without a token.
pub const NO_TIME: i64 = -1;

/// First version in which the responses about tokens name the requester.
pub const REQUESTER_FROM: i16 = 3;

/// The client's principal as records have it. An anonymous client has proved nothing, and one that
/// has logged in with a token must not outlive that token by another.
pub fn requester(context: &RequestContext<'_>) -> Result<Str, ErrorCode> {
    let principal = &context.connection.principal;
    if principal.token_authenticated || *principal == Principal::ANONYMOUS {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    Ok(principal.to_string().into())
}

/// The response of the active controller, if that is on another node and can be reached.
pub async fn forward<Q: Request>(context: &RequestContext<'_>, request: &Q) -> Option<Q::Response> {
    forwarding::ask(context, request).await.ok()?
}

/// Asks the controller of this node, and waits until logins here know the result.
pub async fn submit(
    context: &RequestContext<'_>,
    requester: Str,
    change: TokenChange,
) -> Result<Arc<DelegationTokenRecord>, ErrorCode> {
    applied(context, ChangeToken { requester, change }).await.map_err(|error| {
        // The responses have no field for a message.
        if let Some(reason) = &error.message {
            warn!("Cannot change a delegation token for {}: {reason}", context.connection);
        }
        error.code
    })
}

/// The error code and the new expiry time.
pub fn code_and_expiry(result: Result<Arc<DelegationTokenRecord>, ErrorCode>) -> (i16, i64) {
    match result {
        Ok(token) => (ErrorCode::None.code(), token.expiration_timestamp),
        Err(error @ ErrorCode::DelegationTokenRequestNotAllowed) => (error.code(), NO_TIME),
        // Kafka's controller leaves the field at its default.
        Err(error) => (error.code(), 0),
    }
}
