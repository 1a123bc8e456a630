//! The commands and answers about committed offsets. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_records::control::EndTransactionMarker;
use ottla_storage::log::VerificationGuard;
use ottla_types::{LeaderEpoch, Offset};
use uuid::Uuid;

use crate::Producer;
use crate::group::command::Identity;

/// TxnOffsetCommit: the offsets count once the producer's transaction is committed.
#[derive(Clone, Debug)]
pub struct CommitInTransaction(pub Transaction, pub Commit);

/// WriteTxnMarkers: the producer's transaction has ended.
#[derive(Clone, Debug)]
pub struct EndTransaction {
    /// The transaction's producer.
    pub producer: Producer,
    /// The marker that ended it.
    pub marker: EndTransactionMarker,
    /// `transaction.version` of the client of the coordinator.
    pub transaction_version: i16,
}

/// Whether this member may fetch offsets (KIP-848).
#[derive(Clone, Debug)]
pub struct ValidateFetch {
    /// The group.
    pub group: Arc<str>,
    /// The member.
    pub member: Option<Arc<str>>,
    /// Its epoch.
    pub epoch: i32,
}

/// OffsetFetch of one group: the offsets at the high watermark, at once.
#[derive(Clone, Debug)]
pub struct FetchOffsets {
    /// The group.
    pub group: Arc<str>,
    /// The partitions; `None` for all with a committed offset.
    pub partitions: Option<Vec<WantedOffset>>,
}

/// OffsetFetch with `require_stable`: the latest offsets, when they are replicated.
#[derive(Clone, Debug)]
pub struct FetchStableOffsets {
    /// The group.
    pub group: Arc<str>,
    /// The partitions; `None` for all with a committed offset.
    pub partitions: Option<Vec<WantedOffset>>,
    /// It is certain that no other coordinator has taken over. Otherwise a group with members or
    /// with offsets from transactions gets an error.
    pub is_confirmed: bool,
}

/// OffsetDelete.
#[derive(Clone, Debug)]
pub struct DeleteOffsets {
    /// The group.
    pub group: Arc<str>,
    /// The partitions.
    pub partitions: Vec<(Arc<str>, i32)>,
}

/// Topics were deleted, so the offsets committed for them are removed.
#[derive(Clone, Debug)]
pub struct TopicsDeleted(pub Vec<(Arc<str>, Uuid)>);

/// The result of [`CheckTopics`]: offsets with exactly these names and ids are removed.
#[derive(Clone, Debug)]
pub struct TopicsMissing(pub Vec<(Arc<str>, Uuid)>);

/// The effect that looks up whether these topics, which have offsets, still exist. A shard misses
/// a deletion while it has no leader or cannot write.
#[derive(Clone, Debug, PartialEq)]
pub struct CheckTopics(pub Vec<(Arc<str>, Uuid)>);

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
    /// The version of the request, on which some errors depend.
    pub version: i16,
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

/// The result of committing or deleting offsets.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetErrors {
    /// For the group as a whole.
    pub error: ErrorCode,
    /// For each partition, in order.
    pub partitions: Vec<ErrorCode>,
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
