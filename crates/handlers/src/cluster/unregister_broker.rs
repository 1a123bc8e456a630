//! UnregisterBroker (64): removes a broker that will not return.

use crate::RequestContext;
use crate::controller::UnregisterBroker;
use crate::protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use crate::protocol::messages::unregister_broker_response::UnregisterBrokerResponse;
use crate::types::BrokerId;

/// Answers an UnregisterBroker.
pub async fn handle(
    context: &RequestContext<'_>,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    match context.broker.controller.submit(UnregisterBroker(BrokerId(request.broker_id))).await {
        Ok(()) => UnregisterBrokerResponse::default(),
        Err(error) => error.into(),
    }
}
