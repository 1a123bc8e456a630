//! How the quorum looks from this node, for monitoring.

use ottla_types::{BrokerId, LeaderEpoch, Offset};

use super::node::Role;
use super::{ChannelTraffic, LogActivity, Raft};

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
    /// The offset of the next record.
    pub log_end: Offset,
    /// The candidate that this node has voted for in the epoch.
    pub vote: Option<BrokerId>,
    /// What has happened to its log since the start.
    pub activity: LogActivity,
    /// Its requests to other nodes since the start.
    pub channel_traffic: ChannelTraffic,
}

impl Raft {
    /// How the quorum looks from this node now.
    pub fn status(&self) -> QuorumStatus {
        let locked = self.shared.state.lock();
        let node = &locked.node;
        let is_voter = locked.membership.voters().contains(self.shared.me);
        let vote = match node.role() {
            Role::Leader(_) | Role::Candidate(_) => Some(self.shared.me.id),
            _ => node.election_state().voted.map(|candidate| candidate.id),
        };
        let has_voted = vote.is_some();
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
            log_end: locked.log.log_end_offset(),
            vote,
            activity: locked.activity.totals,
            channel_traffic: *self.shared.channel_traffic.lock(),
        }
    }
}
