//! ControllerRegistration: a controller reports its listeners and features (KIP-919).

use ottla_metadata::cluster::{Endpoint, SecurityProtocol, VersionRange};
use ottla_metadata::controller::RegisterController;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::controller_registration_request::{
    ControllerRegistrationRequest, Listener,
};
use ottla_protocol::messages::controller_registration_response::ControllerRegistrationResponse;
use ottla_types::BrokerId;

use crate::RequestContext;
use crate::controller_call::{check_active, code_and_text};

/// Passes the registration to the active controller.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ControllerRegistrationRequest,
) -> ControllerRegistrationResponse {
    if let Err(error) = check_active(context) {
        return error.into();
    }
    let Some(endpoints) = request.listeners.iter().map(endpoint).collect() else {
        let error_code = ErrorCode::InvalidRequest.code();
        return ControllerRegistrationResponse { error_code, ..Default::default() };
    };
    let features = request.features.iter().map(|feature| {
        let (min, max) = (feature.min_supported_version, feature.max_supported_version);
        ((&feature.name).into(), VersionRange { min, max })
    });
    let controller = RegisterController {
        id: BrokerId(request.controller_id),
        incarnation_id: request.incarnation_id,
        endpoints,
        features: features.collect(),
    };
    let registered = context.broker.controller.submit(controller).await;
    let (error_code, error_message) = code_and_text(&registered);
    // Kafka's message for success is empty, and not null.
    let error_message = error_message.or_else(|| registered.is_ok().then(Default::default));
    ControllerRegistrationResponse { error_code, error_message, ..Default::default() }
}

fn endpoint(listener: &Listener) -> Option<Endpoint> {
    Some(Endpoint {
        listener: (&listener.name).into(),
        host: (&listener.host).into(),
        port: listener.port,
        security_protocol: SecurityProtocol::from_code(listener.security_protocol)?,
    })
}
