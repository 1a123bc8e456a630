//! RenewDelegationToken: extends a token, for its owner or one of its renewers.

use ottla_metadata::controller::{Hmac, TokenChange};
use ottla_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use ottla_protocol::messages::renew_delegation_token_response::RenewDelegationTokenResponse;

use super::tokens::{code_and_expiry, forward, requester, submit};
use crate::RequestContext;

/// Returns the token's new expiry time.
pub async fn handle(
    context: &RequestContext<'_>,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let result = match requester(context) {
        Ok(requester) => {
            if let Some(response) = forward(context, &request).await {
                return response;
            }
            let (hmac, period_ms) = (Hmac(request.hmac), request.renew_period_ms);
            submit(context, requester, TokenChange::Renew { hmac, period_ms }).await
        }
        Err(error) => Err(error),
    };
    let (error_code, expiry_timestamp_ms) = code_and_expiry(result);
    RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
}
