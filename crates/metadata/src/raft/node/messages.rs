//! The messages of the quorum, independent of their encoding. `[P]`

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::{BrokerId, LeaderEpoch, Offset};

use crate::raft::{ReplicaKey, SnapshotId};

/// A request from one node to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Vote: requests a vote or a pre-vote (KIP-996).
    Vote(VoteRequest),
    /// BeginQuorumEpoch: the sender leads.
    BeginEpoch {
        /// The sender.
        leader: BrokerId,
        /// Its epoch.
        epoch: LeaderEpoch,
        /// The voter that the request is for.
        voter: ReplicaKey,
    },
    /// EndQuorumEpoch: the sender no longer leads.
    EndEpoch {
        /// The sender.
        leader: BrokerId,
        /// Its epoch.
        epoch: LeaderEpoch,
        /// The other voters, the one with the longest log first.
        successors: Vec<ReplicaKey>,
    },
    /// Fetch: requests records, and confirms that all previous ones are durable.
    Fetch(FetchRequest),
    /// FetchSnapshot: requests the next part of a snapshot.
    FetchSnapshot {
        /// The sender.
        replica: ReplicaKey,
        /// The leader's epoch according to the sender.
        epoch: LeaderEpoch,
        /// The snapshot.
        id: SnapshotId,
        /// Number of bytes that the sender has.
        position: u64,
    },
}

/// See [`Request::Vote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoteRequest {
    /// The sender.
    pub candidate: ReplicaKey,
    /// The epoch that it wants to lead; for a pre-vote its current epoch.
    pub epoch: LeaderEpoch,
    /// Epoch of the last record in its log.
    pub last_epoch: LeaderEpoch,
    /// End of its log.
    pub log_end: Offset,
    /// True for a pre-vote.
    pub pre_vote: bool,
    /// The voter that the request is for.
    pub voter: ReplicaKey,
}

/// See [`Request::Fetch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchRequest {
    /// The sender.
    pub replica: ReplicaKey,
    /// The leader's epoch according to the sender.
    pub epoch: LeaderEpoch,
    /// First offset to fetch.
    pub offset: Offset,
    /// Epoch of the record before that offset.
    pub last_epoch: LeaderEpoch,
    /// The high watermark of the sender (KIP-1166).
    pub high_watermark: Offset,
    /// Maximum time that the leader may wait for new records.
    pub max_wait: Duration,
}

/// A response to any [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The error.
    pub error: ErrorCode,
    /// The sender's epoch.
    pub epoch: LeaderEpoch,
    /// The leader of that epoch, if the sender knows it.
    pub leader: Option<BrokerId>,
    /// The content for the type of the request.
    pub body: Body,
}

/// The part of a [`Response`] that depends on the type of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Nothing.
    Empty,
    /// Whether the vote is granted.
    Vote(bool),
    /// Nothing was sent: the voter is of Kafka 3, which knows no pre-votes.
    NoPreVotes,
    /// To Fetch.
    Fetch {
        /// The leader's high watermark; -1 until a record of its epoch is committed.
        high_watermark: Offset,
        /// The result.
        found: Found,
    },
    /// A part of a snapshot.
    Snapshot {
        /// The snapshot.
        id: SnapshotId,
        /// Position of the part in the snapshot.
        position: u64,
        /// Size of the part in bytes.
        len: u64,
        /// Size of the snapshot in bytes.
        size: u64,
    },
}

/// The result of a Fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// No new records.
    Nothing,
    /// Records from this offset on. The sender of the response adds them.
    Records(Offset),
    /// The follower's log differs from the leader's after the end of this epoch.
    Diverging {
        /// The largest epoch in the leader's log that is not above the requested one.
        epoch: LeaderEpoch,
        /// The end of that epoch in the leader's log.
        end: Offset,
    },
    /// The leader's log begins at a later offset, so the follower must copy this snapshot.
    Snapshot(SnapshotId),
}
