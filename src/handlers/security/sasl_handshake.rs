//! SaslHandshake outside of a login. Those of a login are answered by their connection.

use crate::handlers::RequestContext;
use crate::protocol::ErrorCode;
use crate::protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use crate::protocol::messages::sasl_handshake_response::SaslHandshakeResponse;

/// Returns Kafka's error.
pub async fn handle(
    _context: &RequestContext<'_>,
    _request: SaslHandshakeRequest,
) -> SaslHandshakeResponse {
    ErrorCode::IllegalSaslState.into()
}
