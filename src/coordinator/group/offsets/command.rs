//! The commands and answers about committed offsets. `[P]`

use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use crate::coordinator::Producer;
use crate::coordinator::group::command::Identity;
use crate::log::VerificationGuard;
use crate::protocol::ErrorCode;
use crate::types::{LeaderEpoch, Offset};

/// A transaction in which offsets are committed.
#[derive(Clone, Copy, Debug)]
pub struct Transaction {
    /// Its producer.
    pub producer: Producer,
    /// Proof that the transaction coordinator knows that the transaction writes to this partition.
    pub guard: VerificationGuard,
}

/// A partition whose offset is requested.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WantedOffset {
    /// The topic.
    pub topic: Arc<str>,
    /// Its id, if the client knows it. Offsets of a deleted topic with the same name are ignored
    /// then.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
}

/// Offsets to commit.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The member that commits. A commit without group membership has an empty member id and
    /// generation -1.
    pub identity: Identity,
    /// The offsets.
    pub offsets: Vec<PartitionCommit>,
    /// How long to keep them, if an old client sends it.
    pub retention: Option<Duration>,
    /// The error for a group that does not exist, which depends on the request's version.
    pub unknown_group: ErrorCode,
}

/// The offset of one partition to commit.
#[derive(Clone, Debug)]
pub struct PartitionCommit {
    /// The topic.
    pub topic: Arc<str>,
    /// The topic's id; nil when unknown.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
    /// The next offset to read.
    pub offset: Offset,
    /// Leader epoch of the last record read.
    pub leader_epoch: LeaderEpoch,
    /// Any text of the client.
    pub metadata: Arc<str>,
}

/// A committed offset; -1 where there is none.
#[derive(Clone, Debug, PartialEq)]
pub struct FetchedOffset {
    /// The topic.
    pub topic: Arc<str>,
    /// The id that the topic had at the commit; nil when unknown.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
    /// The next offset to read.
    pub offset: Offset,
    /// Leader epoch of the last record read.
    pub leader_epoch: LeaderEpoch,
    /// The client's text.
    pub metadata: Arc<str>,
    /// An open transaction has committed an offset for the partition, too.
    pub pending: bool,
}

impl FetchedOffset {
    /// For a partition without an offset.
    pub fn none(topic: Arc<str>, partition: i32, pending: bool) -> Self {
        Self {
            topic,
            topic_id: Uuid::nil(),
            partition,
            offset: Offset::NONE,
            leader_epoch: LeaderEpoch::NONE,
            metadata: Arc::default(),
            pending,
        }
    }
}
