//! What the share coordinator stores and returns. `[P]`

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use ottla_protocol::{ErrorCode, messages};
use ottla_types::{LeaderEpoch, Offset, TopicId, uuid_text};

/// A partition as one share group sees it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharePartitionKey {
    /// The share group.
    pub group_id: Arc<str>,
    /// A topic that is created again has another id, and so no state.
    pub topic_id: TopicId,
    /// The index of the partition.
    pub partition: i32,
}

/// The key of FindCoordinator, whose hash selects the partition of `__share_group_state`.
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group_id, uuid_text(self.topic_id), self.partition)
    }
}

/// Consecutive records with the same state of delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    /// The first record.
    pub first_offset: Offset,
    /// The last record, which belongs to the batch.
    pub last_offset: Offset,
    /// Kafka's number for the state. The coordinator only compares it.
    pub delivery_state: i8,
    /// How often the records have been delivered.
    pub delivery_count: i16,
}

/// Each message has a struct of its own with these fields.
macro_rules! convert_batches {
    ($($module:ident)+) => {$(
        impl From<&messages::$module::StateBatch> for StateBatch {
            fn from(batch: &messages::$module::StateBatch) -> Self {
                Self {
                    first_offset: Offset(batch.first_offset),
                    last_offset: Offset(batch.last_offset),
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                }
            }
        }

        impl From<&StateBatch> for messages::$module::StateBatch {
            fn from(batch: &StateBatch) -> Self {
                Self {
                    first_offset: batch.first_offset.0,
                    last_offset: batch.last_offset.0,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                    ..Self::default()
                }
            }
        }
    )+};
}

convert_batches! {
    share_snapshot_value share_update_value
    read_share_group_state_response write_share_group_state_request
}

/// A change that the leader of a partition wants to store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    /// As the leader has read it. It rises when the state is initialized again.
    pub state_epoch: i32,
    /// The epoch of the writer's leadership.
    pub leader_epoch: LeaderEpoch,
    /// All records before it are done with.
    pub start_offset: Offset,
    /// Number of acknowledged and archived records after the start offset; -1 if unknown.
    pub delivery_complete_count: i32,
    /// The records whose state has changed.
    pub batches: Vec<StateBatch>,
}

/// The stored state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// Writes must name it.
    pub state_epoch: i32,
    /// [`Offset::NONE`] until the leader has chosen where the group starts.
    pub start_offset: Offset,
    /// Sorted, and without overlaps.
    pub batches: Vec<StateBatch>,
}

/// What the lag of a share partition is calculated from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateSummary {
    /// See [`PartitionState::state_epoch`].
    pub state_epoch: i32,
    /// The epoch of the last leader that has read the state.
    pub leader_epoch: LeaderEpoch,
    /// See [`PartitionState::start_offset`].
    pub start_offset: Offset,
    /// See [`StateWrite::delivery_complete_count`].
    pub delivery_complete_count: i32,
}

impl StateSummary {
    /// False until a leader has chosen the start offset.
    pub fn has_lag(&self) -> bool {
        self.start_offset != Offset::NONE && self.delivery_complete_count != -1
    }

    /// The start offset for clients. In Kafka a group has none until its first acknowledgement, and
    /// Kafka's tests require that of an empty partition. So a leader that has chosen offset 0 stores no
    /// count with it.
    pub fn shown_start_offset(&self) -> Offset {
        if self.start_offset == Offset::ZERO && !self.has_lag() {
            Offset::NONE
        } else {
            self.start_offset
        }
    }

    /// The number of records before `end` that the group is not done with.
    pub fn lag(&self, end: Offset) -> Option<i64> {
        let done = self.start_offset.0.saturating_add(self.delivery_complete_count.into());
        self.has_lag().then(|| end.0.saturating_sub(done))
    }
}

/// That of a share partition without state.
impl Default for StateSummary {
    fn default() -> Self {
        Self {
            state_epoch: 0,
            leader_epoch: LeaderEpoch(0),
            start_offset: Offset::NONE,
            delivery_complete_count: -1,
        }
    }
}

/// Why the state of a share partition was not read or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StateError {
    /// The error code of the response.
    pub code: ErrorCode,
    /// Its message.
    pub message: Cow<'static, str>,
}

impl StateError {
    /// An error with a message of its own.
    pub fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        Self { code, message: message.into() }
    }
}

/// With Kafka's default message.
impl From<ErrorCode> for StateError {
    fn from(code: ErrorCode) -> Self {
        let message = match code {
            ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
            ErrorCode::FencedLeaderEpoch => {
                "The leader epoch in the request is older than the epoch on the broker."
            }
            ErrorCode::FencedStateEpoch => {
                "The coordinator rejected the request because the state epoch did not match."
            }
            ErrorCode::NotCoordinator => "This is not the correct coordinator.",
            ErrorCode::CoordinatorNotAvailable => "The coordinator is not available.",
            ErrorCode::CoordinatorLoadInProgress => {
                "The coordinator is loading and hence can't process requests."
            }
            ErrorCode::NetworkException => {
                "The server disconnected before a response was received."
            }
            ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
            ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
            ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
            ErrorCode::InvalidGroupId => "The group id is invalid.",
            ErrorCode::UnknownServerError => {
                "The server experienced an unexpected error when processing the request."
            }
            other => other.name(),
        };
        Self::new(code, message)
    }
}
