//! BrokerHeartbeat: a broker is alive, and may want to be fenced or to stop (KIP-631).

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::controller::BrokerHeartbeat;
use crate::handlers::RequestContext;
use crate::protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use crate::protocol::messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use crate::types::{BrokerId, Offset};

/// When this node has last accepted a heartbeat of each broker, for the detection of failures.
#[derive(Debug, Default)]
pub struct LastHeartbeats(Mutex<BTreeMap<BrokerId, Duration>>);

impl LastHeartbeats {
    /// The monotonic time of its arrival.
    pub fn get(&self, broker: BrokerId) -> Option<Duration> {
        self.0.lock().get(&broker).copied()
    }

    fn record(&self, context: &RequestContext<'_>, broker: BrokerId) {
        let mut times = self.0.lock();
        if times.insert(broker, context.received).is_none() {
            let image = context.broker.controller.image();
            times.retain(|id, _| image.broker(*id).is_some());
        }
    }
}

/// Passes the heartbeat to the controller.
pub async fn handle(
    context: &RequestContext<'_>,
    request: BrokerHeartbeatRequest,
) -> BrokerHeartbeatResponse {
    let heartbeat = BrokerHeartbeat {
        id: BrokerId(request.broker_id),
        epoch: request.broker_epoch,
        metadata_offset: Offset(request.current_metadata_offset),
        want_fence: request.want_fence,
        want_shut_down: request.want_shut_down,
        offline_directories: request.offline_log_dirs,
        cordoned_directories: request.cordoned_log_dirs,
    };
    let reply = context.broker.controller.broker_heartbeat(heartbeat).await;
    if reply.is_ok() {
        context.broker.last_heartbeats.record(context, BrokerId(request.broker_id));
    }
    match reply {
        Ok(reply) => BrokerHeartbeatResponse {
            is_caught_up: reply.is_caught_up,
            is_fenced: reply.is_fenced,
            should_shut_down: reply.should_shut_down,
            ..Default::default()
        },
        Err(error) => {
            BrokerHeartbeatResponse { error_code: error.code.code(), ..Default::default() }
        }
    }
}
