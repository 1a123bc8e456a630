//! CreateDelegationToken: a token for the client, or for another user (KIP-373).

use ottla_metadata::controller::{MAX_PRINCIPAL_BYTES, TokenChange, TokenSettings};
use ottla_protocol::messages::create_delegation_token_request::CreateDelegationTokenRequest;
use ottla_protocol::messages::create_delegation_token_response::CreateDelegationTokenResponse;
use ottla_protocol::{ErrorCode, Str};
use ottla_security::Principal;
use ottla_security::acl::{Operation, ResourceType};

use super::tokens::{NO_TIME, REQUESTER_FROM, forward, requester, submit};
use crate::RequestContext;

/// The owner is the requester unless the request names another one.
pub async fn handle(
    context: &RequestContext<'_>,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let client = &context.connection.principal;
    let owner = match request.owner_principal_name.clone().filter(|name| !name.is_empty()) {
        Some(name) => {
            let kind = request.owner_principal_type.clone().unwrap_or_default();
            Principal { kind, ..Principal::user(name) }
        }
        None => client.clone(),
    };
    let mut empty = CreateDelegationTokenResponse {
        principal_type: owner.kind.clone(),
        principal_name: owner.name.clone(),
        ..Default::default()
    };
    if context.api_version >= REQUESTER_FROM {
        empty.token_requester_principal_type = client.kind.clone();
        empty.token_requester_principal_name = client.name.clone();
    }
    let (requester, change) = match check(context, &request, &owner) {
        Ok(checked) => checked,
        Err(error) => {
            return CreateDelegationTokenResponse {
                error_code: error.code(),
                issue_timestamp_ms: NO_TIME,
                expiry_timestamp_ms: NO_TIME,
                max_timestamp_ms: NO_TIME,
                ..empty
            };
        }
    };
    if let Some(response) = forward(context, &request).await {
        return response;
    }
    match submit(context, requester, change).await {
        Ok(token) => CreateDelegationTokenResponse {
            issue_timestamp_ms: token.issue_timestamp,
            expiry_timestamp_ms: token.expiration_timestamp,
            max_timestamp_ms: token.max_timestamp,
            token_id: token.token_id.clone(),
            hmac: TokenSettings::read(&context.broker.config.current()).hmac(&token.token_id).0,
            ..empty
        },
        Err(error) => CreateDelegationTokenResponse { error_code: error.code(), ..empty },
    }
}

/// The requester and the command, if the client may create this token.
fn check(
    context: &RequestContext<'_>,
    request: &CreateDelegationTokenRequest,
    owner: &Principal,
) -> Result<(Str, TokenChange), ErrorCode> {
    let (requester, name) = (requester(context)?, Str::from(owner.to_string()));
    if name != requester && !context.is_allowed(Operation::CreateTokens, ResourceType::User, &name)
    {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    // A token logs in as the user with its owner's name, so the owner's type is checked, too.
    let mut kinds = request.renewers.iter().map(|renewer| &renewer.principal_type);
    if owner.kind != "User" || kinds.any(|kind| *kind != "User") {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let names = request.renewers.iter().map(|renewer| &renewer.principal_name);
    let length: usize = names.clone().map(|name| "User:".len() + name.len()).sum();
    if length + name.len() + requester.len() > MAX_PRINCIPAL_BYTES {
        return Err(ErrorCode::InvalidRequest);
    }
    let renewers = names.map(|name| format!("User:{name}").into()).collect();
    let max_lifetime_ms = request.max_lifetime_ms;
    Ok((requester, TokenChange::Create { owner: name, renewers, max_lifetime_ms }))
}
