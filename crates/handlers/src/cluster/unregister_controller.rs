//! UnregisterController (94): removes a controller that will not return (KIP-1312).

use ottla_metadata::controller::UnregisterController;
use ottla_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use ottla_protocol::messages::unregister_controller_response::UnregisterControllerResponse;
use ottla_types::BrokerId;

use crate::RequestContext;
use crate::controller_call::code_and_text;

/// Answers an UnregisterController.
pub async fn handle(
    context: &RequestContext<'_>,
    request: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let id = BrokerId(request.controller_id);
    let result = context.broker.controller.submit(UnregisterController(id)).await;
    let (error_code, error_message) = code_and_text(&result);
    UnregisterControllerResponse { error_code, error_message, ..Default::default() }
}
