//! BrokerRegistration: a broker joins the cluster (KIP-631).

use ottla_metadata::cluster::{Endpoint, SecurityProtocol, VersionRange};
use ottla_metadata::controller::RegisterBroker;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::broker_registration_request::{BrokerRegistrationRequest, Listener};
use ottla_protocol::messages::broker_registration_response::BrokerRegistrationResponse;
use ottla_types::BrokerId;

use crate::RequestContext;
use crate::controller_call::check_active;

/// Passes the registration to the controller.
pub async fn handle(
    context: &RequestContext<'_>,
    request: BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    if let Err(error) = check_active(context) {
        return error.into();
    }
    if request.is_migrating_zk_broker {
        return ErrorCode::BrokerIdNotRegistered.into();
    }
    let Some(endpoints) = request.listeners.iter().map(endpoint).collect() else {
        return ErrorCode::InvalidRequest.into();
    };
    let features = request.features.iter().map(|feature| {
        let (min, max) = (feature.min_supported_version, feature.max_supported_version);
        ((&feature.name).into(), VersionRange { min, max })
    });
    let broker = RegisterBroker {
        id: BrokerId(request.broker_id),
        cluster_id: (&request.cluster_id).into(),
        incarnation_id: request.incarnation_id,
        endpoints,
        features: features.collect(),
        rack: request.rack.as_ref().map(Into::into),
        directories: request.log_dirs.clone(),
        previous_epoch: request.previous_broker_epoch,
    };
    let parts = context.broker;
    match parts.controller.submit(broker.clone()).await {
        Ok(broker_epoch) => BrokerRegistrationResponse { broker_epoch, ..Default::default() },
        Err(error) => {
            if error.code == ErrorCode::DuplicateBrokerRegistration {
                let peer = context.connection.peer.ip();
                parts.successors.note(&parts.controller.image(), &broker, peer);
            }
            error.code.into()
        }
    }
}

fn endpoint(listener: &Listener) -> Option<Endpoint> {
    Some(Endpoint {
        listener: (&listener.name).into(),
        host: (&listener.host).into(),
        port: listener.port,
        security_protocol: SecurityProtocol::from_code(listener.security_protocol)?,
    })
}
