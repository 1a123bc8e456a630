//! Consensus for the metadata log (KRaft: KIP-595, KIP-630, KIP-853).
//!
//! All nodes keep a copy of one log, `__cluster_metadata-0`. A few of them are *voters*: they elect
//! a leader, which alone adds records. The others are *observers*, which only copy. A record is
//! *committed* when a majority of the voters has it on disk. Any two majorities share a voter, so
//! every later leader has that record, too.
//!
//! # Elections
//!
//! Time is divided into *epochs* (the Raft paper's terms), each with at most one leader. A voter
//! has one vote in each epoch, and writes it to disk before it tells anybody. It votes only for a log
//! that is at least as good as its own: its last record has a later epoch, or the same one and the
//! log is no shorter. A node that learns of a newer epoch changes to it, whatever its role.
//!
//! ```text
//!   Unattached ──timeout──▶ Prospective ──pre-votes──▶ Candidate ──votes──▶ Leader
//!       │                        ▲                                            │ stops, or no
//!       │ learns the leader      │ timeout                                    ▼ majority fetches
//!       └───────────────────▶ Follower                                     Resigned
//! ```
//!
//! A voter first asks for *pre-votes*, which change nothing, and begins a new epoch only if a
//! majority would vote for it. The leader and those who fetch from it refuse, so a node that was cut
//! off cannot unseat a leader when it returns.
//!
//! # Replication
//!
//! Unlike in the paper, the leader sends no records by itself: followers fetch. A fetch names the end
//! of the follower's log and the epoch of its last record, and gets one of three responses:
//!
//! - The next records. If there are none, the fetch waits for a while.
//! - Where the two logs diverge. The follower truncates its own and asks again.
//! - The id of a *snapshot* to copy first: the state up to some offset, which replaces the records
//!   before it.
//!
//! A follower fetches only when its log is on disk, so a fetch also acknowledges all records before
//! its offset. From that the leader derives the *high watermark*, the end of what is committed, and
//! sends it in its responses. As in the paper, records of earlier epochs are committed only together
//! with one of the leader's own, which is why a leader begins with a control batch.
//!
//! The voters are in the settings, or in the log itself. There they change one at a time
//! (`voter_changes.rs`).
//!
//! # Where to read
//!
//! `node/` is pure and implements elections and replication; `simulation/` tests it in quorums that
//! lose messages, disks and nodes. [`MetadataLog`] opens the files, which `damage/` has checked.
//! [`Raft`] is this node's replica: a thread of its own (`driver.rs`) passes requests, responses and
//! time to the node and carries out what it decides; `wire/` has the encoding, `peers.rs` the
//! connections.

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

use ottla_types::TopicId;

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

/// Name of the metadata topic.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Id of the metadata topic, which no other topic can have.
pub const METADATA_TOPIC_ID: TopicId = TopicId::from_u128(1);

/// Maximum size of a batch, unless a single record is longer.
pub const MAX_BATCH_BYTES: usize = 8 * 1024 * 1024;
