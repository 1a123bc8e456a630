//! Notes which topics the clients of a seeded broker read.
//!
//! A consumer needs no group, and keeps its position while it is paused or disconnected. So a topic
//! counts as read from the first request that could give a position until it is emptied.

use std::sync::Arc;

use ottla_protocol::apis::Api;
use ottla_system::sys::hash::HashMap;
use ottla_types::{SortedSet, TopicId};
use serde::{Deserialize, Serialize};

use crate::BrokerParts;

/// Who may have read a topic since its load. A later variant rules out more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub enum Readers {
    #[default]
    None,
    Consumers,
    ShareGroups,
}

/// It has no more entries than the cluster has had topics and replicas at a time.
#[derive(Debug, Default)]
pub(crate) struct ReadTopics {
    pub(crate) requested: HashMap<TopicId, Readers>,
    /// The bytes that each replica had sent to consumers when it was emptied. A fetch that has waited
    /// since before then gets the new records without another request.
    pub(crate) sent: HashMap<(TopicId, i32), u64>,
}

/// For each topic of a client's request.
pub fn note_request(parts: &BrokerParts, api: Api, topic: Option<&str>) {
    let readers = match api {
        Api::Fetch | Api::ListOffsets | Api::OffsetFetch => Readers::Consumers,
        Api::ShareFetch => Readers::ShareGroups,
        _ => return,
    };
    let (Some(resets), Some(_), Some(name)) = (&parts.resets, parts.seed.get(), topic) else {
        return;
    };
    let requested = &mut resets.read_topics.lock().requested;
    // Under the lock, so that it has each topic that is noted and not deleted.
    let image = parts.image.borrow();
    let Some(topic) = image.topic(name) else { return };
    let known = requested.entry(topic.id).or_default();
    *known = readers.max(*known);
    if requested.len() > image.topics.len() {
        requested.retain(|id, _| image.topic_by_id(*id).is_some());
    }
}

/// After all topics but `spared` were emptied: no position is past their new starts.
pub(super) fn forget(parts: &BrokerParts, spared: &SortedSet<String>) {
    let Some(resets) = &parts.resets else { return };
    let image = Arc::clone(&parts.image.borrow());
    let is_spared = |id| image.topic_by_id(id).is_some_and(|it| spared.contains(&*it.name));
    let mut emptied = Vec::new();
    for replica in parts.partitions.online() {
        if let Some(topic) = image.topic(&replica.name().topic).filter(|it| !is_spared(it.id)) {
            let sent = replica.figures().traffic.bytes_out;
            emptied.push(((topic.id, replica.name().partition), sent));
        }
    }
    let mut read = resets.read_topics.lock();
    read.requested.retain(|id, _| is_spared(*id));
    read.sent.retain(|(id, _), _| is_spared(*id));
    read.sent.extend(emptied);
}
