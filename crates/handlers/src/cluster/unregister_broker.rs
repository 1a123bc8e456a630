//! UnregisterBroker (64): removes a broker that will not return.

use ottla_metadata::controller::UnregisterBroker;
use ottla_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use ottla_protocol::messages::unregister_broker_response::UnregisterBrokerResponse;
use ottla_types::BrokerId;

use crate::RequestContext;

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
