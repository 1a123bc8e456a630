//! ExpireDelegationToken: ends a token now or at another time, for its owner or one of its renewers.

use ottla_metadata::controller::{Hmac, TokenChange};
use ottla_protocol::messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use ottla_protocol::messages::expire_delegation_token_response::ExpireDelegationTokenResponse;

use super::tokens::{code_and_expiry, forward, requester, submit};
use crate::RequestContext;

/// Returns the token's new expiry time.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let result = match requester(context) {
        Ok(requester) => {
            if let Some(response) = forward(context, &request).await {
                return response;
            }
            let (hmac, period_ms) = (Hmac(request.hmac), request.expiry_time_period_ms);
            submit(context, requester, TokenChange::Expire { hmac, period_ms }).await
        }
        Err(error) => Err(error),
    };
    let (error_code, expiry_timestamp_ms) = code_and_expiry(result);
    ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
}
