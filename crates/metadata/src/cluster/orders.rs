//! The records with which topics were deleted, or tiering was switched. `[P]`
//!
//! An image that lacks a topic does not prove its deletion: the metadata can be an older copy. So remote
//! records are given up only for a record that this process has replayed. Snapshots have none.

use ottla_types::{Offset, TopicId};

use super::SharedMap;

/// The orders for at least so many topics are kept, and for at most twice as many.
const KEPT_TOPICS: usize = 50_000;

/// The offsets of the last such records for a topic.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicOrders {
    pub deleted: Option<Offset>,
    pub tiering_on: Option<Offset>,
    pub tiering_off: Option<Offset>,
}

/// What this process has replayed since its last snapshot was loaded.
#[derive(Clone, Debug, Default)]
pub struct SeenOrders {
    recent: SharedMap<TopicId, TopicOrders>,
    older: SharedMap<TopicId, TopicOrders>,
}

/// Images have the same metadata, whichever way has led to them.
impl PartialEq for SeenOrders {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl SeenOrders {
    pub fn of(&self, topic: TopicId) -> TopicOrders {
        self.recent.get(&topic).or_else(|| self.older.get(&topic)).copied().unwrap_or_default()
    }

    pub(super) fn note(&mut self, topic: TopicId, change: impl FnOnce(&mut TopicOrders)) {
        let mut orders = self.of(topic);
        change(&mut orders);
        if self.recent.len() >= KEPT_TOPICS {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(topic, orders);
    }
}
