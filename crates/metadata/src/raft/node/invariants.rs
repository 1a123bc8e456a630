//! What holds after each event, whatever other nodes send and whatever was stored. `[P]`

use ottla_types::{LeaderEpoch, Offset};

use super::{Node, Role};
use crate::raft::ReplicaKey;

/// What others may have heard from a node, and rely on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Promises {
    epoch: LeaderEpoch,
    voted: Option<ReplicaKey>,
    high_watermark: Offset,
}

impl Node {
    pub(super) fn promises(&self) -> Promises {
        Promises { epoch: self.epoch, voted: self.voted, high_watermark: self.high_watermark }
    }

    pub(super) fn debug_assert_kept(&self, before: Promises) {
        debug_assert!(self.epoch >= before.epoch, "epochs only grow: {before:?}, {self:?}");
        debug_assert!(
            self.high_watermark >= before.high_watermark,
            "what is committed stays so: {before:?}, {self:?}"
        );
        // A request can name the highest epoch, which all later elections then share.
        let is_same_election = self.epoch == before.epoch && self.epoch.0 < i32::MAX;
        if is_same_election && before.voted.is_some() {
            debug_assert_eq!(self.voted, before.voted, "a node has one vote in each epoch");
        }
        if self.voted.is_some() {
            let stored = &self.stored;
            let is_stored = stored.voted == self.voted || stored.leader == Some(self.me.id);
            debug_assert!(
                is_stored && stored.epoch == self.epoch,
                "a vote survives a restart: {self:?}"
            );
        }
    }

    pub(super) fn debug_assert_role(&self) {
        match self.role {
            Role::Leader(_) | Role::Resigned { .. } => debug_assert!(
                self.leader == Some(self.me.id),
                "an epoch keeps its leader, also after that has resigned: {self:?}"
            ),
            Role::Candidate(_) => debug_assert!(
                self.voted == Some(self.me) && self.leader.is_none(),
                "a candidate has its own vote, and gives up when it hears of a leader: {self:?}"
            ),
            Role::Follower(_) => debug_assert!(
                self.leader.is_some_and(|leader| leader != self.me.id),
                "a follower follows another node: {self:?}"
            ),
            Role::Unattached { .. } | Role::Prospective(_) => {}
        }
    }
}
