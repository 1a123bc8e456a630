//! BrokerHeartbeat: a broker is alive, and may want to be fenced or to stop (KIP-631).

use ottla_metadata::controller::BrokerHeartbeat;
use ottla_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_protocol::messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use ottla_types::{BrokerId, Offset};

use crate::RequestContext;
use crate::controller_call::check_active;

/// Passes the heartbeat to the controller.
pub async fn handle(
    context: &RequestContext<'_>,
    request: BrokerHeartbeatRequest,
) -> BrokerHeartbeatResponse {
    if let Err(error) = check_active(context) {
        return error.into();
    }
    let heartbeat = BrokerHeartbeat {
        id: BrokerId(request.broker_id),
        epoch: request.broker_epoch,
        metadata_offset: Offset(request.current_metadata_offset),
        want_fence: request.want_fence,
        want_shut_down: request.want_shut_down,
        offline_directories: request.offline_log_dirs,
        cordoned_directories: request.cordoned_log_dirs,
    };
    let reply = context.broker.controller.submit(heartbeat).await;
    if reply.is_ok() {
        let (parts, id) = (context.broker, BrokerId(request.broker_id));
        parts.last_heartbeats.record(&parts.controller, id, context.received, context.connection);
    }
    match reply {
        Ok(reply) => BrokerHeartbeatResponse {
            is_caught_up: reply.is_caught_up,
            is_fenced: reply.is_fenced,
            should_shut_down: reply.should_shut_down,
            ..Default::default()
        },
        Err(error) => error.into(),
    }
}
