//! Signs of life of other nodes: when their heartbeats have arrived, and whether their connections
//! to this controller are open.

use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_metadata::controller::Controller;
use ottla_network::{CloseHook, ConnectionInfo};
use ottla_types::{BrokerId, SortedMap};
use parking_lot::Mutex;

/// What this node has last received of each other one, for the detection of failures.
#[derive(Debug, Default)]
pub struct LastHeartbeats {
    heartbeats: Mutex<SortedMap<BrokerId, Heartbeat>>,
    /// The newest connection on which each node fetches the metadata log.
    fetches: Mutex<SortedMap<BrokerId, Link>>,
}

#[derive(Debug)]
struct Heartbeat {
    received: Duration,
    link: Link,
}

/// A connection, which this does not keep open.
#[derive(Debug)]
struct Link(Weak<CloseHook>);

impl Link {
    fn to(connection: &ConnectionInfo) -> Self {
        Self(Arc::downgrade(connection.on_close.get_or_init(|| CloseHook::new(0, || ()))))
    }

    fn is_open(&self) -> bool {
        self.0.strong_count() > 0
    }
}

impl LastHeartbeats {
    /// The monotonic time at which the last accepted heartbeat has arrived.
    pub fn get(&self, broker: BrokerId) -> Option<Duration> {
        self.heartbeats.lock().get(&broker).map(|last| last.received)
    }

    /// Notes a heartbeat. A broker's first one removes those that are no longer registered.
    pub fn record(
        &self,
        controller: &Controller,
        broker: BrokerId,
        received: Duration,
        connection: &ConnectionInfo,
    ) {
        let mut heartbeats = self.heartbeats.lock();
        if heartbeats.insert(broker, Heartbeat { received, link: Link::to(connection) }).is_none() {
            let image = controller.image();
            heartbeats.retain(|id, _| image.broker(*id).is_some());
        }
    }

    /// Notes a fetch of the metadata log. Only the first one of a connection counts, which limits the
    /// memory.
    pub fn record_fetch(&self, node: BrokerId, connection: &ConnectionInfo) {
        if node.0 >= 0 && connection.on_close.get().is_none() {
            let mut fetches = self.fetches.lock();
            fetches.retain(|_, link| link.is_open());
            fetches.insert(node, Link::to(connection));
        }
    }

    /// True if the connection of the broker's last heartbeat is open.
    pub fn is_heartbeat_connected(&self, broker: BrokerId) -> bool {
        self.heartbeats.lock().get(&broker).is_some_and(|last| last.link.is_open())
    }

    /// True if a process with this id has an open connection for the metadata log. A fetch has no
    /// broker epoch, so that need not be the registered process.
    pub fn is_fetch_connected(&self, node: BrokerId) -> bool {
        self.fetches.lock().get(&node).is_some_and(Link::is_open)
    }

    /// True if any node has one of these connections.
    pub fn is_any_connected(&self) -> bool {
        let is_fetching = self.fetches.lock().values().any(Link::is_open);
        is_fetching || self.heartbeats.lock().values().any(|last| last.link.is_open())
    }
}
