//! The commands and answers of groups. `[P]`

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::member::Protocols;
use crate::coordinator::Producer;
use crate::log::VerificationGuard;
use crate::protocol::ErrorCode;
use crate::records::control::EndTransactionMarker;
use crate::types::{LeaderEpoch, Offset};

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

/// A request to join.
#[derive(Clone, Debug)]
pub struct Join {
    /// The group.
    pub group: Arc<str>,
    /// The member's id; empty for a new member.
    pub member: Arc<str>,
    /// The id for a new member, from the caller, because a state machine has no random numbers.
    pub fresh_id: Uuid,
    /// Its static identity.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// Maximum time to join again during a rebalance.
    pub rebalance_timeout: Duration,
    /// Maximum time between heartbeats.
    pub session_timeout: Duration,
    /// `consumer`, `connect`, …
    pub protocol_type: Arc<str>,
    /// Its assignment protocols, the preferred one first.
    pub protocols: Protocols,
    /// A new member gets its id first, and joins again with it (KIP-394).
    pub member_id_required: bool,
    /// The client supports a leader without an assignment to make (KIP-814).
    pub can_skip_assignment: bool,
    /// Why the client joins, for the log output (KIP-800).
    pub reason: Option<Arc<str>>,
}

/// A request for the assignment. That of the leader contains the assignments of all members.
#[derive(Clone, Debug)]
pub struct Sync {
    /// The member.
    pub identity: Identity,
    /// The protocol type that the member knows; `None` is not checked.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol that the member knows; `None` is not checked.
    pub protocol: Option<Arc<str>>,
    /// From the leader: the assignment of each member.
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

/// A member that leaves, identified by member id, static identity, or both.
#[derive(Clone, Debug)]
pub struct Leaver {
    /// The member id; empty if only the static identity is known.
    pub member: Arc<str>,
    /// The static identity.
    pub instance: Option<Arc<str>>,
    /// Why it leaves, for the log output (KIP-800).
    pub reason: Option<Arc<str>>,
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

/// The answer to a member that joined.
#[derive(Clone, Debug, PartialEq)]
pub struct Joined {
    /// Why the member has not joined; `None` for success.
    pub error: ErrorCode,
    /// The member's id.
    pub member: Arc<str>,
    /// The generation; -1 with an error.
    pub generation: i32,
    /// The group's type.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol of this generation.
    pub protocol: Option<Arc<str>>,
    /// The member that assigns partitions.
    pub leader: Arc<str>,
    /// The leader has nothing to assign.
    pub skip_assignment: bool,
    /// For the leader: the metadata of all members.
    pub members: Vec<JoinedMember>,
}

/// One member as the leader sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct JoinedMember {
    /// Member id.
    pub member: Arc<str>,
    /// Static identity.
    pub instance: Option<Arc<str>>,
    /// Subscription.
    pub metadata: Bytes,
}

/// The answer to a Sync.
#[derive(Clone, Debug, PartialEq)]
pub struct Synced {
    /// Why there is no assignment; `None` for success.
    pub error: ErrorCode,
    /// The group's type.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol of this generation.
    pub protocol: Option<Arc<str>>,
    /// The member's assignment.
    pub assignment: Bytes,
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

/// A group in DescribeGroups.
#[derive(Clone, Debug, PartialEq)]
pub struct Description {
    /// `Stable`, `Empty`, …
    pub state: &'static str,
    /// `consumer`, …; empty for a group that only commits.
    pub protocol_type: Arc<str>,
    /// The protocol while the group is stable, otherwise empty.
    pub protocol: Arc<str>,
    /// Its members.
    pub members: Vec<DescribedMember>,
}

/// A member in DescribeGroups.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedMember {
    /// Member id.
    pub member: Arc<str>,
    /// Static identity.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// Its metadata while the group is stable.
    pub metadata: Bytes,
    /// Its last assignment.
    pub assignment: Bytes,
}

/// A group in ListGroups.
#[derive(Clone, Debug, PartialEq)]
pub struct Listing {
    /// Its id.
    pub group: Arc<str>,
    /// `consumer`, …; empty for a group that only commits.
    pub protocol_type: Arc<str>,
    /// `Stable`, `Empty`, …
    pub state: &'static str,
}
