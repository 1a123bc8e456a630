//! SaslHandshake outside of a login. Those of a login are answered by their connection.

use ottla_broker::events::Event;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;

use crate::RequestContext;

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
