//! A node that has lost records of its log to damage. `[P]`
//!
//! It may have confirmed them, so a vote by its shorter log could elect a leader that lacks
//! committed records. Until it has caught up with a leader, it does not stand, and votes only for a
//! log that is at least as good as its own was. Unlike a node that has lost all its files
//! (`recovery.rs`), it remembers its epoch and vote.

use ottla_types::Offset;

use super::follower::Follower;
use super::{Node, Position, Role, Turn};

/// What a damaged node knows about the log that it must get back.
#[derive(Clone, Copy, Debug)]
pub(super) struct Repair {
    /// Where its log ended, or a later position.
    pub(super) former: Position,
    /// The highest high watermark that a leader has sent since the damage; -1 if none has.
    pub(super) target: Offset,
}

impl Node {
    /// The log ended at `former` before it was cut.
    pub(super) fn damaged(&mut self, former: Position, turn: &mut Turn<'_>) {
        self.begin_repair(former);
        let role = match self.role {
            Role::Leader(_) => return self.resign(turn),
            Role::Resigned { .. } => return,
            Role::Follower(_) => Role::Follower(Follower::new(turn.now + self.timeouts.fetch)),
            _ => Role::Unattached { deadline: turn.election_deadline(&self.timeouts) },
        };
        self.enter(role, turn);
    }

    fn begin_repair(&mut self, former: Position) {
        let former = self.repair.map_or(former, |repair| repair.former.max(former));
        self.repair = Some(Repair { former, target: Offset::NONE });
    }

    /// True from damage until this node has caught up with a leader.
    pub fn is_repairing(&self) -> bool {
        self.repair.is_some()
    }
}
