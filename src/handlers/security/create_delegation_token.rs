//! CreateDelegationToken: always fails. Tokens require a connection that is authenticated securely,
//! which plaintext is not.

use crate::handlers::RequestContext;
use crate::network::Principal;
use crate::protocol::ErrorCode;
use crate::protocol::messages::create_delegation_token_request::CreateDelegationTokenRequest;
use crate::protocol::messages::create_delegation_token_response::CreateDelegationTokenResponse;

/// The time in a response without a token.
pub const NO_TIME: i64 = -1;

/// Returns Kafka's error. The owner is the requester unless the request names another one.
pub async fn handle(
    context: &RequestContext<'_>,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let requester = context.connection.principal.clone();
    let named = request.owner_principal_name.filter(|name| !name.is_empty());
    let owner = named.map_or_else(
        || requester.clone(),
        |name| Principal {
            kind: request.owner_principal_type.unwrap_or_default(),
            ..Principal::user(name)
        },
    );
    CreateDelegationTokenResponse {
        error_code: ErrorCode::DelegationTokenRequestNotAllowed.code(),
        principal_type: owner.kind,
        principal_name: owner.name,
        token_requester_principal_type: requester.kind,
        token_requester_principal_name: requester.name,
        issue_timestamp_ms: NO_TIME,
        expiry_timestamp_ms: NO_TIME,
        max_timestamp_ms: NO_TIME,
        ..Default::default()
    }
}
