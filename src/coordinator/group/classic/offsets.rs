//! The rules of classic groups for committing, deleting and expiring offsets. `[P]`

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{CONSUMER, ClassicGroup, ClassicGroupState};
use crate::coordinator::group::records::CommittedOffset;
use crate::protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use crate::protocol::{Message as _, Reader};
use crate::types::Timestamp;

/// When the retention time of an offset began; `None` if it does not expire.
pub fn offset_age_counts_from(
    group: &ClassicGroup,
    subscribed: Option<&BTreeSet<Arc<str>>>,
    topic: &str,
    offset: &CommittedOffset,
) -> Option<Timestamp> {
    let Some(protocol_type) = &group.protocol_type else { return Some(offset.commit_timestamp) };
    match group.state() {
        ClassicGroupState::Empty if group.state_since == Timestamp::NONE => {
            Some(offset.commit_timestamp)
        }
        ClassicGroupState::Empty => Some(group.state_since),
        ClassicGroupState::Stable if &**protocol_type == CONSUMER => {
            (!subscribed?.contains(topic)).then_some(offset.commit_timestamp)
        }
        _ => None,
    }
}

/// The topics that a consumer group subscribes to; `None` if they are unknown, or the metadata of a
/// member cannot be parsed.
pub fn subscribed_topics(group: &ClassicGroup) -> Option<BTreeSet<Arc<str>>> {
    let mut topics = BTreeSet::new();
    for subscription in group.subscriptions.as_ref()? {
        let mut reader = Reader::new(subscription.clone());
        // Some clients write version 0 whatever the version field says. The topics come first in
        // all versions.
        reader.i16().ok()?;
        let subscription = ConsumerProtocolSubscription::decode(&mut reader, 0).ok()?;
        topics.extend(subscription.topics.iter().map(Arc::from));
    }
    Some(topics)
}
