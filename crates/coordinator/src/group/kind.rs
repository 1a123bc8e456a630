//! The kinds of group, and what the shard and its offsets need from each. `[P]`
//!
//! Classic groups are in `classic/`. The other kinds have one interface, and share `modern/`.

use std::sync::Arc;
use std::time::Duration;

use ottla_groups::{Committer, Kind, ModernGroup};
use ottla_metadata::replicated::Now;
use ottla_protocol::ErrorCode;
use ottla_types::{Offset, SortedSet, Timestamp};

use super::classic::ClassicGroup;
use super::command::{Commit, Listing};
use super::modern::Modern;
use super::records::GroupRecord;

/// A group of any kind. All kinds share one namespace of ids.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "the other kinds are on the heap already")]
pub enum Group {
    Classic(ClassicGroup),
    Modern(Modern),
}

/// The topics that a group reads. Their offsets neither expire nor can be deleted.
#[derive(Debug)]
pub enum SubscribedTopics<'a> {
    Known(SortedSet<Arc<str>>),
    /// The members may read any topic.
    Unknown,
    /// Those that this group says.
    Of(&'a dyn ModernGroup),
}

impl SubscribedTopics<'_> {
    pub fn may_contain(&self, topic: &str) -> bool {
        match self {
            Self::Known(topics) => topics.contains(topic),
            Self::Unknown => true,
            Self::Of(group) => group.is_subscribed_to(topic),
        }
    }
}

impl Group {
    /// A group that has never had members, as an offset commit creates it. Kafka calls it simple.
    pub fn simple(id: Arc<str>, now: Timestamp) -> Self {
        Self::Classic(ClassicGroup::new(id, now))
    }

    pub fn kind(&self) -> Kind {
        match self {
            Self::Classic(_) => Kind::Classic,
            Self::Modern(group) => group.kind,
        }
    }

    pub fn as_modern(&mut self) -> Option<&mut Modern> {
        match self {
            Self::Classic(_) => None,
            Self::Modern(group) => Some(group),
        }
    }

    /// The group in ListGroups. Only the state of a classic one depends on the high watermark.
    pub fn listing(&self, id: &Arc<str>, high_watermark: Offset) -> Listing {
        let kind = self.kind();
        let (protocol_type, state, members) = match self {
            Self::Classic(it) => {
                (it.protocol_type(), it.visible_state(high_watermark).name(), it.member_count())
            }
            Self::Modern(it) => (kind.name().into(), it.rules.state_name(), it.member_count()),
        };
        Listing { group: id.clone(), kind, group_type: kind.name(), protocol_type, state, members }
    }

    /// True without members, including those that have only begun to join.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_empty(),
            Self::Modern(group) => group.rules.is_empty(),
        }
    }

    /// Whether this client may commit these offsets. An accepted commit can extend its session.
    pub fn validate_commit(
        &mut self,
        now: Now,
        commit: &Commit,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        let who = &commit.identity;
        match self {
            Self::Classic(group) if is_transactional => group.validate_transactional_commit(who),
            Self::Classic(group) => group.validate_commit(now, who),
            Self::Modern(group) => {
                let committer = Committer {
                    member: &who.member,
                    instance: who.instance.as_deref(),
                    epoch: who.generation,
                    is_transactional,
                    version: commit.version,
                };
                let offsets = commit.offsets.iter();
                let mut partitions = offsets.map(|it| (&*it.topic, it.topic_id, it.partition));
                group.rules.validate_commit(&committer, &mut partitions)
            }
        }
    }

    /// Whether offsets outside of [`Self::subscribed_topics`] may be deleted.
    pub fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.validate_offset_delete(),
            Self::Modern(group) if group.kind == Kind::Share => Err(ErrorCode::GroupIdNotFound),
            Self::Modern(_) => Ok(()),
        }
    }

    pub fn subscribed_topics(&self) -> SubscribedTopics<'_> {
        match self {
            Self::Classic(group) => group.subscribed_topics(),
            Self::Modern(group) => SubscribedTopics::Of(&*group.rules),
        }
    }

    /// When the retention time began for an offset outside of [`Self::subscribed_topics`]; `None`
    /// if it does not expire in the group's present state.
    pub fn retention_start(&self, committed_at: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Classic(group) => group.retention_start(committed_at),
            Self::Modern(_) => Some(committed_at),
        }
    }

    /// Whether the group is deleted with its last offset. A share group has its state elsewhere.
    pub fn expires(&self) -> bool {
        self.kind() != Kind::Share && self.is_empty() && self.validate_delete().is_ok()
    }

    pub fn validate_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.validate_delete(),
            Self::Modern(group) if group.rules.is_empty() => Ok(()),
            Self::Modern(_) => Err(ErrorCode::NonEmptyGroup),
        }
    }

    /// The records that delete the group. Those of its offsets must be written first.
    pub fn tombstones(&self, id: &Arc<str>) -> Vec<GroupRecord> {
        match self {
            Self::Classic(group) => vec![group.tombstone()],
            Self::Modern(group) => group.tombstones(id),
        }
    }

    /// When its next timeout may be due, on the monotonic clock.
    pub fn deadline(&self) -> Option<Duration> {
        match self {
            Self::Classic(group) => group.deadline(),
            Self::Modern(group) => group.rules.deadline(),
        }
    }
}
