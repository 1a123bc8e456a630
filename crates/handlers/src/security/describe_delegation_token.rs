//! DescribeDelegationToken: the tokens that the client may see, with their passwords.

use ottla_metadata::controller::TokenSettings;
use ottla_protocol::messages::delegation_token_record::DelegationTokenRecord;
use ottla_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenRequest;
use ottla_protocol::messages::describe_delegation_token_response::{
    DescribeDelegationTokenResponse, DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};
use ottla_types::SortedSet;

use super::tokens::{REQUESTER_FROM, requester};
use crate::RequestContext;

/// Tokens whose passwords are derived before other requests get their turn.
const TOKENS_PER_TURN: usize = 256;

/// A client sees the tokens that name it, and those for which it has Describe, or DescribeTokens on
/// the owner. `owners` selects by owner, requester and renewers alike.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let client = match requester(context) {
        Ok(client) => client,
        Err(error) => return error.into(),
    };
    let settings = TokenSettings::read(&context.broker.config.current());
    if settings.secret_key.is_none() {
        return ErrorCode::DelegationTokenAuthDisabled.into();
    }
    let wanted: Option<SortedSet<_>> = request.owners.map(|owners| {
        owners.iter().map(|it| format!("{}:{}", it.principal_type, it.principal_name)).collect()
    });
    let may = |operation, kind, name: &str| context.is_allowed_quietly(operation, kind, name);
    let (image, mut tokens) = (context.image(), Vec::new());
    for (index, token) in image.security.delegation_tokens.values().enumerate() {
        let named = || [&token.owner, &token.requester].into_iter().chain(&token.renewers);
        if wanted.as_ref().is_none_or(|wanted| named().any(|name| wanted.contains(name.as_str())))
            && (named().any(|name| *name == client)
                || may(Operation::Describe, ResourceType::DelegationToken, &token.token_id)
                || may(Operation::DescribeTokens, ResourceType::User, &token.owner))
        {
            tokens.push(describe(token, &settings, context.api_version));
        }
        if (index + 1).is_multiple_of(TOKENS_PER_TURN) {
            tokio::task::yield_now().await;
        }
    }
    DescribeDelegationTokenResponse { tokens, ..Default::default() }
}

fn describe(
    token: &DelegationTokenRecord,
    settings: &TokenSettings,
    version: i16,
) -> DescribedDelegationToken {
    let renewer = |text: &Str| {
        let (principal_type, principal_name) = kind_and_name(text);
        DescribedDelegationTokenRenewer { principal_type, principal_name, ..Default::default() }
    };
    let requester = if version >= REQUESTER_FROM { &*token.requester } else { "" };
    let (owner, requester) = (kind_and_name(&token.owner), kind_and_name(requester));
    DescribedDelegationToken {
        principal_type: owner.0,
        principal_name: owner.1,
        token_requester_principal_type: requester.0,
        token_requester_principal_name: requester.1,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: settings.hmac(&token.token_id).0,
        renewers: token.renewers.iter().map(renewer).collect(),
        ..Default::default()
    }
}

fn kind_and_name(principal: &str) -> (Str, Str) {
    let (kind, name) = principal.split_once(':').unwrap_or(("", principal));
    (kind.into(), name.into())
}
