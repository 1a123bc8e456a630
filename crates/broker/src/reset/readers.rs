//! Tracks which topics the clients of a seeded broker have read, so that a reset knows which topics
//! it must load again.
//!
//! A consumer needs no group, and keeps its position while it is paused or disconnected. A topic
//! therefore counts as read from the first request that could give a consumer a position, until a
//! reset empties the topic.

use std::sync::Arc;

use ottla_protocol::apis::Api;
use ottla_system::sys::hash::HashMap;
use ottla_types::{SortedSet, TopicId};
use serde::{Deserialize, Serialize};

use crate::BrokerParts;

/// The kind of clients that may have read a topic since it was loaded. A later variant forces more
/// kinds of reset to load the topic again. Nodes exchange the names as JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub enum Readers {
    /// Nobody has read the topic.
    #[default]
    None,
    /// A consumer may have a position in the topic.
    Consumers,
    /// A share group has fetched from the topic.
    ShareGroups,
}

/// The evidence that topics have been read. Its size is limited by the largest number of topics and
/// replicas that the cluster has had at one time.
#[derive(Debug, Default)]
pub(crate) struct ReadTopics {
    /// The topics that requests have named.
    pub(crate) requested: HashMap<TopicId, Readers>,
    /// The number of bytes that each replica had sent to consumers when it was emptied. A fetch
    /// that was already waiting then receives new records without a new request, and only this
    /// number reveals it.
    pub(crate) sent: HashMap<(TopicId, i32), u64>,
}

/// Notes that a client's request names a topic. Call it once for each topic of the request.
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
    // Read the image while holding the lock. An older image could lack a topic that another thread
    // has just noted, and the clean-up below would drop that topic.
    let image = parts.image.borrow();
    let Some(topic) = image.topic(name) else { return };
    let known = requested.entry(topic.id).or_default();
    *known = readers.max(*known);
    if requested.len() > image.topics.len() {
        requested.retain(|id, _| image.topic_by_id(*id).is_some());
    }
}

/// Marks all topics except the `spared` ones as unread. The reset has just emptied them, so no
/// consumer has a position past their new log start offsets.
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
