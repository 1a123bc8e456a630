//! The kinds of group, and what the shard and its offsets need from each. `[P]`
//!
//! Each kind has a variant here, and a folder with its state, commands and rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::classic::{self, ClassicGroup};
use super::command::Identity;
use super::records::GroupRecord;
use super::{GroupConfig, Out};
use crate::protocol::ErrorCode;
use crate::replicated::Now;
use crate::types::{Offset, Timestamp};

/// A group of any kind. All kinds share one namespace of ids.
#[derive(Clone, Debug)]
pub enum Group {
    Classic(ClassicGroup),
}

/// How ListGroups classifies a group.
#[derive(Clone, Debug)]
pub struct GroupType {
    /// Kafka's name for the kind (KIP-848).
    pub name: &'static str,
    /// Empty for a group that only commits.
    pub protocol_type: Arc<str>,
}

/// The topics that a group reads. Their offsets neither expire nor can be deleted.
#[derive(Debug)]
pub enum SubscribedTopics {
    Known(BTreeSet<Arc<str>>),
    /// The members may read any topic.
    Unknown,
}

impl SubscribedTopics {
    pub fn may_contain(&self, topic: &str) -> bool {
        match self {
            Self::Known(topics) => topics.contains(topic),
            Self::Unknown => true,
        }
    }
}

impl Group {
    /// A group that has never had members, as an offset commit creates it. Kafka calls it simple.
    pub fn simple(id: Arc<str>, now: Timestamp) -> Self {
        Self::Classic(ClassicGroup::new(id, now))
    }

    pub fn group_type(&self) -> GroupType {
        match self {
            Self::Classic(group) => classic::group_type(group.protocol_type()),
        }
    }

    /// Kafka's name for the state that clients see at this high watermark.
    pub fn state_name(&self, high_watermark: Offset) -> &'static str {
        match self {
            Self::Classic(group) => group.visible_state(high_watermark).name(),
        }
    }

    /// True without members, including those that have only begun to join.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_empty(),
        }
    }

    /// Whether this client may commit offsets. An accepted commit can extend its session.
    pub fn validate_commit(
        &mut self,
        now: Now,
        who: &Identity,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) if is_transactional => group.validate_transactional_commit(who),
            Self::Classic(group) => group.validate_commit(now, who),
        }
    }

    /// Whether offsets outside of [`Self::subscribed_topics`] may be deleted.
    pub fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.validate_offset_delete(),
        }
    }

    pub fn subscribed_topics(&self) -> SubscribedTopics {
        match self {
            Self::Classic(group) => group.subscribed_topics(),
        }
    }

    /// When the retention time began for an offset outside of [`Self::subscribed_topics`]; `None`
    /// if it does not expire in the group's present state.
    pub fn retention_start(&self, committed_at: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Classic(group) => group.retention_start(committed_at),
        }
    }

    pub fn validate_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.validate_delete(),
        }
    }

    /// The records that delete the group. Those of its offsets must be written first.
    pub fn tombstones(&self) -> Vec<GroupRecord> {
        match self {
            Self::Classic(group) => vec![group.tombstone()],
        }
    }

    /// When [`Self::expire`] must be called next, on the monotonic clock.
    pub fn deadline(&self) -> Option<Duration> {
        match self {
            Self::Classic(group) => group.deadline(),
        }
    }

    /// Handles the timeouts that are due.
    pub fn expire(&mut self, now: Now, config: &GroupConfig, out: &mut Out) {
        match self {
            Self::Classic(group) => group.expire(now, &config.classic, out),
        }
    }
}
