//! The requests by which the nodes of the metadata quorum elect a leader and copy its log (KIP-595,
//! KIP-630), and those that change its voters (KIP-853). The replica of the log answers them.

pub mod add_raft_voter;
pub mod begin_quorum_epoch;
pub mod end_quorum_epoch;
pub mod fetch_metadata;
pub mod fetch_snapshot;
pub mod remove_raft_voter;
pub mod update_raft_voter;
pub mod vote;

use ottla_protocol::ErrorCode;

/// The error while this node stops.
const STOPPING: ErrorCode = ErrorCode::BrokerNotAvailable;
