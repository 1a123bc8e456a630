//! SaslAuthenticate outside of a login. Those of a login are answered by their connection.

use ottla_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use ottla_protocol::{ApiError, ErrorCode};

use crate::RequestContext;

/// Returns Kafka's error.
pub async fn handle(
    _context: &RequestContext<'_>,
    _request: SaslAuthenticateRequest,
) -> SaslAuthenticateResponse {
    let message = "SaslAuthenticate request received after successful authentication";
    ApiError::new(ErrorCode::IllegalSaslState, message).into()
}
