//! UnregisterController (94): removes a controller that will not return (KIP-1312).

use crate::RequestContext;
use crate::controller::UnregisterController;
use crate::controller_call::code_and_text;
use crate::protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use crate::protocol::messages::unregister_controller_response::UnregisterControllerResponse;
use crate::types::BrokerId;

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
