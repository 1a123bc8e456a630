//! The rules of classic groups for committing, deleting and expiring offsets. `[P]`

use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::replicated::Now;
use ottla_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_protocol::{ErrorCode, Message as _, Reader};
use ottla_types::{SortedSet, Timestamp};

use super::{CONSUMER, ClassicGroup, ClassicGroupState};
use crate::group::command::Identity;
use crate::group::kind::SubscribedTopics;

impl ClassicGroup {
    /// Whether the client can commit offsets. A commit also counts as a heartbeat.
    pub fn validate_commit(&mut self, now: Now, who: &Identity) -> Result<(), ErrorCode> {
        if who.generation < 0 && self.state == ClassicGroupState::Empty {
            return Ok(());
        }
        if is_anonymous(who) {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.validate(&who.member, who.instance.as_ref())?;
        if who.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if self.state == ClassicGroupState::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.touch(now, &who.member);
        Ok(())
    }

    /// As [`Self::validate_commit`], with the fencing of KIP-447: older producers do not send a
    /// member, and a rebalance in progress has no effect.
    pub fn validate_transactional_commit(&self, who: &Identity) -> Result<(), ErrorCode> {
        if is_anonymous(who) || who.generation < 0 && self.state == ClassicGroupState::Empty {
            return Ok(());
        }
        self.validate(&who.member, who.instance.as_ref())?;
        if who.generation == self.generation { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }

    /// Only consumers tell which offsets they use, so other groups must be empty.
    pub fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        if self.is_consumer() { Ok(()) } else { self.validate_delete() }
    }

    pub fn validate_delete(&self) -> Result<(), ErrorCode> {
        if self.state == ClassicGroupState::Empty { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }

    pub fn subscribed_topics(&self) -> SubscribedTopics<'static> {
        match self.subscriptions.as_deref().and_then(parse_topics) {
            Some(topics) => SubscribedTopics::Known(topics),
            None if self.is_consumer() => SubscribedTopics::Unknown,
            None => SubscribedTopics::Known(SortedSet::new()),
        }
    }

    /// When the retention time of an offset began; `None` if it does not expire.
    pub fn retention_start(&self, committed_at: Timestamp) -> Option<Timestamp> {
        if self.protocol_type.is_none() {
            return Some(committed_at);
        }
        match self.state {
            ClassicGroupState::Empty if self.state_since == Timestamp::NONE => Some(committed_at),
            ClassicGroupState::Empty => Some(self.state_since),
            ClassicGroupState::Stable if self.is_consumer() => Some(committed_at),
            _ => None,
        }
    }

    fn is_consumer(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }
}

fn is_anonymous(who: &Identity) -> bool {
    who.generation < 0 && who.member.is_empty() && who.instance.is_none()
}

/// The topics in the metadata of consumers; `None` if that of a member cannot be parsed.
fn parse_topics(subscriptions: &[Bytes]) -> Option<SortedSet<Arc<str>>> {
    let mut topics = SortedSet::new();
    for subscription in subscriptions {
        let mut reader = Reader::new(subscription.clone());
        // Some clients write version 0 whatever the version field says. The topics come first in
        // all versions.
        reader.i16().ok()?;
        let subscription = ConsumerProtocolSubscription::decode(&mut reader, 0).ok()?;
        topics.extend(subscription.topics.iter().map(Arc::from));
    }
    Some(topics)
}
