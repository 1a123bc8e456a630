//! How the quorum looks from this node, for monitoring.

use super::Raft;
use super::node::Role;
use crate::types::{BrokerId, LeaderEpoch, Offset};

/// What every node knows about the quorum.
#[derive(Clone, Copy, Debug)]
pub struct QuorumStatus {
    /// Kafka's name of this node's role.
    pub state: &'static str,
    /// The leader, while it answers this node. An epoch keeps its leader when that has died, and no
    /// new epoch begins without a majority.
    pub live_leader: Option<BrokerId>,
    /// The newest epoch.
    pub epoch: LeaderEpoch,
    /// All records before it are committed; -1 if unknown.
    pub high_watermark: Offset,
}

impl Raft {
    /// How the quorum looks from this node now.
    pub fn status(&self) -> QuorumStatus {
        let locked = self.shared.state.lock();
        let node = &locked.node;
        let is_voter = locked.membership.voters().contains(self.shared.me);
        let has_voted = node.election_state().voted.is_some();
        let (state, is_live) = match node.role() {
            Role::Leader(_) => ("leader", true),
            Role::Follower(follower) if is_voter => ("follower", follower.has_fetched()),
            Role::Follower(follower) => ("observer", follower.has_fetched()),
            Role::Candidate(_) => ("candidate", false),
            Role::Prospective(_) if has_voted => ("prospective-voted", false),
            Role::Prospective(_) => ("prospective", false),
            Role::Unattached { .. } if has_voted => ("unattached-voted", false),
            Role::Unattached { .. } | Role::Resigned { .. } => ("unattached", false),
        };
        QuorumStatus {
            state,
            live_leader: node.leader().filter(|_| is_live && !locked.failed),
            epoch: node.epoch(),
            high_watermark: node.high_watermark(),
        }
    }
}
