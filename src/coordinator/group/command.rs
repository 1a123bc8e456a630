//! The commands and answers of groups. `[P]`

use std::sync::Arc;

use uuid::Uuid;

pub use super::classic::command::*;
pub use super::offsets::command::*;
use crate::coordinator::Producer;
use crate::protocol::ErrorCode;
use crate::records::control::EndTransactionMarker;

/// A command to the groups of one shard. Strings and bytes are copied, so that the request's frame
/// can be freed.
#[derive(Clone, Debug)]
pub enum Command {
    /// JoinGroup.
    Join(Join),
    /// SyncGroup.
    Sync(Sync),
    /// Heartbeat.
    Heartbeat(Identity),
    /// LeaveGroup, of one or many.
    Leave {
        /// The group.
        group: Arc<str>,
        /// The members that leave.
        members: Vec<Leaver>,
    },
    /// OffsetCommit.
    Commit(Commit),
    /// TxnOffsetCommit: the offsets count once the producer's transaction is committed.
    CommitInTransaction(Transaction, Commit),
    /// WriteTxnMarkers: the producer's transaction has ended.
    EndTransaction {
        /// The transaction's producer.
        producer: Producer,
        /// The marker that ended it.
        marker: EndTransactionMarker,
        /// `transaction.version` of the client of the coordinator.
        transaction_version: i16,
    },
    /// OffsetFetch of one group: the offsets at the high watermark, at once.
    FetchOffsets {
        /// The group.
        group: Arc<str>,
        /// The partitions; `None` for all with a committed offset.
        partitions: Option<Vec<WantedOffset>>,
    },
    /// OffsetFetch with `require_stable`: the latest offsets, when they are replicated.
    FetchStableOffsets {
        /// The group.
        group: Arc<str>,
        /// The partitions; `None` for all with a committed offset.
        partitions: Option<Vec<WantedOffset>>,
        /// It is certain that no other coordinator has taken over. Otherwise a group with members or
        /// with offsets from transactions gets [`Answer::Done`] with an error.
        is_confirmed: bool,
    },
    /// DescribeGroups, one group.
    Describe(Arc<str>),
    /// ListGroups.
    List,
    /// DeleteGroups, one group.
    Delete(Arc<str>),
    /// OffsetDelete.
    DeleteOffsets {
        /// The group.
        group: Arc<str>,
        /// The partitions.
        partitions: Vec<(Arc<str>, i32)>,
    },
    /// Topics were deleted, so the offsets committed for them are removed.
    TopicsDeleted(Vec<(Arc<str>, Uuid)>),
    /// The result of [`CheckTopics`]: offsets with exactly these names and ids are removed.
    TopicsMissing(Vec<(Arc<str>, Uuid)>),
}

/// The effect that looks up whether these topics, which have offsets, still exist. A shard misses
/// a deletion while it has no leader or cannot write.
#[derive(Clone, Debug, PartialEq)]
pub struct CheckTopics(pub Vec<(Arc<str>, Uuid)>);

impl Command {
    /// The group of the command; `None` if it concerns all groups.
    pub fn group(&self) -> Option<&Arc<str>> {
        match self {
            Self::Join(join) => Some(&join.group),
            Self::Sync(sync) => Some(&sync.identity.group),
            Self::Heartbeat(identity) => Some(&identity.group),
            Self::Commit(commit) | Self::CommitInTransaction(_, commit) => {
                Some(&commit.identity.group)
            }
            Self::Leave { group, .. }
            | Self::FetchOffsets { group, .. }
            | Self::FetchStableOffsets { group, .. }
            | Self::Describe(group)
            | Self::Delete(group)
            | Self::DeleteOffsets { group, .. } => Some(group),
            Self::List
            | Self::TopicsDeleted(_)
            | Self::TopicsMissing(_)
            | Self::EndTransaction { .. } => None,
        }
    }
}

/// A member and its generation.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The group.
    pub group: Arc<str>,
    /// The member.
    pub member: Arc<str>,
    /// Its static identity.
    pub instance: Option<Arc<str>>,
    /// The generation that the member knows; -1 for none.
    pub generation: i32,
}

/// The answers of a group.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To Join.
    Join(Joined),
    /// To Sync.
    Sync(Synced),
    /// To Heartbeat, Delete, TopicsDeleted, TopicsMissing, EndTransaction.
    Done(ErrorCode),
    /// To Leave: an error code for each member, in order.
    Left(Vec<ErrorCode>),
    /// To Commit, CommitInTransaction and DeleteOffsets: an error code for the group, and for each
    /// partition in order.
    Offsets {
        /// The group as a whole.
        error: ErrorCode,
        /// Each partition.
        partitions: Vec<ErrorCode>,
    },
    /// To FetchOffsets and FetchStableOffsets.
    Fetched(Vec<FetchedOffset>),
    /// To Describe; none when there is no such group.
    Described(Option<Description>),
    /// To List.
    Listed(Vec<Listing>),
}

/// A group in ListGroups.
#[derive(Clone, Debug, PartialEq)]
pub struct Listing {
    /// Its id.
    pub group: Arc<str>,
    /// Kafka's name for its kind, such as `classic`.
    pub group_type: &'static str,
    /// `consumer`, …; empty for a group that only commits.
    pub protocol_type: Arc<str>,
    /// `Stable`, `Empty`, …
    pub state: &'static str,
}
