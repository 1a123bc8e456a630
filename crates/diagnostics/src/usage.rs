//! Tracks whether any client has used this node. `ottla run` reports that when it ends.
//!
//! The recorder cannot answer this question, because it drops old entries and records little while
//! hints are off.

use std::sync::atomic::{AtomicBool, Ordering};

use ottla_broker::BrokerParts;
use ottla_broker::events::{Event, Origin};
use serde::{Deserialize, Serialize};

use crate::Diagnostics;

/// The most that any client has done. The node's own work, such as loading a seed, does not count.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub enum Usage {
    /// No client has connected.
    None,
    /// A client has connected, but none has written or read a record.
    Connected,
    /// A client has written or read a record.
    Records,
}

impl Usage {
    /// Returns how clients have used this node. Returns `None` if that is unknown, because the node
    /// emits no events or clients may have used another broker of the cluster.
    pub fn of(broker: &BrokerParts) -> Option<Self> {
        if !broker.is_observed || broker.image.borrow().brokers.len() > 1 {
            return None;
        }
        let UsageFlags { has_clients, has_records } = &Diagnostics::of(broker).usage;
        Some(match (has_clients.load(Ordering::Relaxed), has_records.load(Ordering::Relaxed)) {
            (_, true) => Self::Records,
            (true, false) => Self::Connected,
            (false, false) => Self::None,
        })
    }
}

/// The flags from which [`Usage`] is computed. Once set, they stay set.
#[derive(Debug, Default)]
pub(crate) struct UsageFlags {
    has_clients: AtomicBool,
    has_records: AtomicBool,
}

impl UsageFlags {
    /// Updates the flags for an event, if a client has caused it.
    #[inline]
    pub fn note(&self, origin: &Origin<'_>, event: &Event<'_>) {
        // After the first record, each event costs only one atomic load and writes nothing.
        if self.has_records.load(Ordering::Relaxed) || !origin.is_of_client() {
            return;
        }
        self.note_client();
        let has_records = match event {
            Event::Appended { .. } | Event::Acquired => true,
            Event::Read { readable, .. } => readable.slice.is_some(),
            _ => false,
        };
        if has_records {
            self.has_records.store(true, Ordering::Relaxed);
        }
    }

    /// Records that a client has connected.
    pub fn note_client(&self) {
        self.has_clients.store(true, Ordering::Relaxed);
    }
}
