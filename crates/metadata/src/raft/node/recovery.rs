//! A node that starts without an election state: it is new, or it has lost its files. `[P]`
//!
//! The others cannot tell the difference if the voters are static, or if the directory id is the
//! same as before. Such a voter may have confirmed records that it no longer has, so its vote could
//! elect a leader that lacks them. Until it has caught up with a leader, it votes only
//!
//! - for the best log of all other voters, which it learns from their pre-votes, or
//! - for an empty log while it knows of no other: the quorum is new.
//!
//! It stores no election state before it has caught up or voted, so a restart does not end this.
//! After a vote for a longer log it counts as damaged (`repair.rs`), since that leader may end, too.
//! The part of the log that it has fetched by then can end at a time with fewer voters, even with
//! this node as the only one. So it also waits for as many others as its settings name.

use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedMap};

use super::{LogView, Node, Output, Position, Turn, VoteRequest};

/// Maximum number of candidates whose logs are remembered; more than any quorum has voters.
const MAX_CANDIDATES: usize = 100;

/// What a recovering node has learned about the logs of others.
#[derive(Clone, Debug, Default)]
pub(super) struct Recovery {
    positions: SortedMap<BrokerId, Position>,
    /// A candidate with records has asked, perhaps without a pre-vote, as those of Kafka 3 do.
    was_asked: bool,
}

impl Recovery {
    /// Only pre-votes count: their sender has given up any vote that this node has forgotten.
    pub(super) fn note(&mut self, request: &VoteRequest) {
        self.was_asked |= request.log_end > Offset::ZERO;
        let id = request.candidate.id;
        let fits = self.positions.len() < MAX_CANDIDATES || self.positions.contains_key(&id);
        if request.pre_vote && fits {
            self.positions.insert(id, (request.last_epoch, request.log_end));
        }
    }

    fn knows_all(&self, me: BrokerId, log: &dyn LogView) -> bool {
        let are_lost = log.voters().len() == 0;
        let are_dynamic = log.voters().iter().any(|voter| voter.key.directory.is_some());
        let may_be_outdated = are_lost || are_dynamic && log.end() > Offset::ZERO;
        let mut ids = log.voters().iter().map(|voter| voter.key.id);
        ids.all(|id| id == me || self.positions.contains_key(&id))
            && (!may_be_outdated || self.positions.len() >= log.configured_controllers())
    }
}

impl Node {
    /// False if this node may have lost committed records that a log at `position` lacks.
    pub(super) fn may_support(&self, position: Position, log: &dyn LogView) -> bool {
        if self.repair.is_some_and(|repair| position < repair.former) {
            return false;
        }
        let Some(recovery) = &self.recovery else { return true };
        position.1 >= self.leaders_high_watermark
            && recovery.positions.values().all(|other| position >= *other)
            && (position.1 == Offset::ZERO || recovery.knows_all(self.me.id, log))
    }

    /// Before a vote for the log at `best`, which has all that this node may have confirmed and lost.
    pub(super) fn remember_lost_records(&mut self, best: Position, turn: &mut Turn<'_>) {
        if self.recovery.is_some() && best > (turn.log.last_epoch(), turn.log.end()) {
            // This also ends an election of its own, which a lagging voter could let it win.
            self.damaged(best, turn);
            turn.out.push(Output::BeginRepair(best));
        }
    }

    /// Whether this node may vote for itself. An epoch above 0 shows that the quorum is not new.
    pub(super) fn may_support_itself(&self, log: &dyn LogView) -> bool {
        // A vote ends the recovery, but the log can still end where this node was the only voter.
        let Some(recovery) = &self.recovery else {
            return log.voters().len() > 1 || log.end() >= self.leaders_high_watermark;
        };
        self.may_support((log.last_epoch(), log.end()), log)
            && (self.epoch == LeaderEpoch(0) || recovery.knows_all(self.me.id, log))
    }

    /// True if this node has refused votes because it has not heard from all voters.
    pub fn withholds_vote(&self, log: &dyn LogView) -> bool {
        self.recovery.as_ref().is_some_and(|recovery| {
            let is_waiting_alone = self.is_sole_voter(log) && log.end() > Offset::ZERO;
            (is_waiting_alone || recovery.was_asked) && !recovery.knows_all(self.me.id, log)
        })
    }
}
