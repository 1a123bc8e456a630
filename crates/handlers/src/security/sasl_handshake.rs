//! SaslHandshake outside of a login. Those of a login are answered by their connection.

use crate::RequestContext;
use crate::broker::events::Event;
use crate::protocol::ErrorCode;
use crate::protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use crate::protocol::messages::sasl_handshake_response::SaslHandshakeResponse;

/// Returns Kafka's error.
pub async fn handle(
    context: &RequestContext<'_>,
    request: SaslHandshakeRequest,
) -> SaslHandshakeResponse {
    // After a lost connection, Ottla's tools ask without a mechanism whether a login was missing.
    if request.mechanism.is_empty() {
        context.expect_error(ErrorCode::IllegalSaslState);
        return ErrorCode::IllegalSaslState.into();
    }
    context.explain(ErrorCode::IllegalSaslState, &"the listener does not use SASL");
    context.emit(|| Event::UnexpectedSasl);
    ErrorCode::IllegalSaslState.into()
}
