//! Arrival times of the heartbeats of brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::controller::Controller;
use crate::types::BrokerId;

/// When this node has last accepted a heartbeat of each broker, for the detection of failures.
#[derive(Debug, Default)]
pub struct LastHeartbeats(Mutex<BTreeMap<BrokerId, Duration>>);

impl LastHeartbeats {
    /// The monotonic time of its arrival.
    pub fn get(&self, broker: BrokerId) -> Option<Duration> {
        self.0.lock().get(&broker).copied()
    }

    /// Notes a heartbeat. A broker's first one removes those that are no longer registered.
    pub fn record(&self, controller: &Controller, broker: BrokerId, received: Duration) {
        let mut times = self.0.lock();
        if times.insert(broker, received).is_none() {
            let image = controller.image();
            times.retain(|id, _| image.broker(*id).is_some());
        }
    }
}
