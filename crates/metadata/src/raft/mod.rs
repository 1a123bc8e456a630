//! Consensus for the metadata log (KRaft: KIP-595, KIP-630, KIP-853).
//!
//! One log, `__cluster_metadata-0`, is replicated by a quorum of voters. Unlike in the Raft paper,
//! followers fetch, and a fetch acknowledges all records before its offset. As in the paper, a
//! record is committed only together with one of the leader's own epoch, which is why a leader
//! begins with a control batch.
//!
//! ```text
//!   Unattached ──timeout──▶ Prospective ──pre-votes──▶ Candidate ──votes──▶ Leader
//!       ▲                        ▲                                            │
//!       └── newer epoch ──── Follower ◀── leader known                     Resigned
//! ```
//!
//! [`node`] is pure and implements the whole protocol. [`simulation`] tests it in quorums that lose
//! messages, disks and nodes. [`MetadataLog`] opens the files, which `damage/` has checked.
//! [`Raft`] is this node's replica: a thread of its own (`driver.rs`) passes requests, responses and
//! time to the node and carries out what it decides; `wire/` has the encoding, `peers.rs` the
//! connections. A node that is no voter only fetches.

mod absence;
mod activity;
mod channel_traffic;
mod control;
mod damage;
mod driver;
mod format;
mod log_view;
mod membership;
mod metadata_log;
mod node;
mod obstacles;
mod own_voter;
mod peers;
mod quorum;
mod replica;
mod rival;
#[cfg(test)]
mod simulation;
mod snapshot_file;
mod snapshots;
mod status;
mod stored;
mod sync_mark;
#[cfg(test)]
mod tests;
mod vote_file;
mod voter_changes;
mod voters;
mod wire;

pub use self::activity::LogActivity;
pub use self::channel_traffic::ChannelTraffic;
pub use self::damage::verify;
pub use self::format::{FormatRequest, format};
pub use self::metadata_log::{Bootstrap, Loaded, MetadataLog, MetadataLogOptions, OpenError};
pub use self::node::Timeouts;
pub use self::peers::PeerSettings;
pub use self::replica::{
    KRAFT_VERSIONS, QuorumView, Raft, RaftError, RaftStart, ReplicaProgress, Standing,
};
pub use self::snapshot_file::SnapshotError;
pub use self::snapshots::{Retention, SnapshotId};
pub use self::status::QuorumStatus;
pub use self::stored::read_stored;
pub use self::voters::{ReplicaKey, Voter, VoterEndpoint, VoterSet};
use crate::types::TopicId;

/// Name of the metadata topic.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Id of the metadata topic, which no other topic can have.
pub const METADATA_TOPIC_ID: TopicId = TopicId::from_u128(1);

/// Maximum size of a batch, unless a single record is longer.
pub const MAX_BATCH_BYTES: usize = 8 * 1024 * 1024;
