//! Whether clients have used a node at all, which `ottla run` tells at its end.
//!
//! The recorder cannot tell that: it forgets, and knows little while hints are off.

use std::sync::atomic::{AtomicBool, Ordering};

use ottla_broker::BrokerParts;
use ottla_broker::events::{Event, Origin};
use serde::{Deserialize, Serialize};

use crate::Diagnostics;

/// The most that any client has done. The node's own work does not count, such as the load of a seed.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub enum Usage {
    None,
    Connected,
    /// It has written or read a record.
    Records,
}

impl Usage {
    /// Unknown if the node has no events, or clients may have used another broker of its cluster.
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

#[derive(Debug, Default)]
pub(crate) struct UsageFlags {
    has_clients: AtomicBool,
    has_records: AtomicBool,
}

impl UsageFlags {
    #[inline]
    pub fn note(&self, origin: &Origin<'_>, event: &Event<'_>) {
        // After the first record, a request costs one load, and no core writes here again.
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

    pub fn note_client(&self) {
        self.has_clients.store(true, Ordering::Relaxed);
    }
}
