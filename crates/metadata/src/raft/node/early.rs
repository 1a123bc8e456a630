//! Elections that do not wait for a timeout. `[P]`
//!
//! Kafka's voters become candidates only when a timer expires. Here a voter also sends pre-votes when
//! it starts without a leader, when its leader has ended or says that it no longer leads, and when it
//! has refused a pre-vote because its own log is longer. That cannot unseat a leader: pre-votes
//! change nothing, and the leader and those who fetch from it refuse them. Only among voters of Kafka 3,
//! which know no pre-votes, can it cost one election.
//!
//! The same event often reaches several voters at once, and a split vote would cost a timeout after
//! all. So a voter that has granted a pre-vote to a preferred one lets it go first.

use std::time::Duration;

use ottla_types::{BrokerId, LeaderEpoch, Offset};

use super::{Node, Role, Turn, VoteRequest};

/// The state for early elections.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Early {
    /// [`super::Event::Started`] has allowed them.
    is_enabled: bool,
    /// The node has not yet found out that its stored epoch is outdated.
    is_starting: bool,
    /// The epoch in which it last let another voter go first, and until when.
    yielded: Option<(LeaderEpoch, Duration)>,
}

impl Node {
    /// A node that remembers a leader tries that first.
    pub(super) fn started(&mut self, turn: &mut Turn<'_>) {
        self.early = Early { is_enabled: true, is_starting: true, yielded: None };
        let is_one_of_several = self.is_voter(turn.log) && turn.log.voters().len() > 1;
        if !is_one_of_several || matches!(self.role, Role::Follower(_)) {
            return;
        }
        self.stand(turn);
        if let Role::Prospective(ballot) = &mut self.role {
            // A majority of empty voters must not found a quorum just because the one with the
            // cluster's log starts a moment later.
            ballot.needs_all = self.recovery.is_some();
        }
    }

    /// The process of a node has ended, or it has given up its leadership.
    pub(super) fn ended(&mut self, node: BrokerId, turn: &Turn<'_>) {
        self.leader_lost(node, turn);
        let is_observer = !self.may_stand(turn.log);
        if let (true, Role::Follower(follower)) = (is_observer, &mut self.role)
            && self.leader == Some(node)
        {
            // It is no candidate, so it need not wait for its turn.
            follower.deadline = follower.deadline.min(turn.now + self.timeouts.retry);
        }
    }

    /// The leader of this epoch does not lead. It has resigned or restarted, and either is final.
    pub(super) fn leader_resigned(&mut self, node: BrokerId, turn: &Turn<'_>) {
        if self.early.is_enabled {
            self.ended(node, turn);
        }
    }

    /// A response has shown a newer epoch. Nodes that stop together often leave one without a leader.
    pub(super) fn found_newer_epoch(&mut self, turn: &Turn<'_>) {
        if std::mem::take(&mut self.early.is_starting) && self.high_watermark == Offset::NONE {
            self.stand_soon(turn);
        }
    }

    /// Shortens the wait for a leader to the time in which one that was just elected would say so.
    pub(super) fn stand_soon(&mut self, turn: &Turn<'_>) {
        if let (true, Role::Unattached { deadline }) = (self.early.is_enabled, &mut self.role) {
            *deadline = (*deadline).min(turn.now + self.timeouts.election / 20);
        }
    }

    /// Lets the sender of a granted pre-vote go first if its log is longer, or else its id lower. It
    /// may be unable to win, so this happens only for a tenth of the time.
    pub(super) fn yield_to(&mut self, request: &VoteRequest, turn: &Turn<'_>) {
        let own = (turn.log.last_epoch(), turn.log.end());
        let is_preferred =
            (request.last_epoch, request.log_end) > own || request.candidate.id < self.me.id;
        let election = self.timeouts.election;
        if is_preferred && self.yields_until().is_none_or(|until| turn.now >= until + election) {
            self.early.yielded = Some((self.epoch, turn.now + election / 10));
        }
    }

    /// The node begins no epoch before this time.
    pub(super) fn yields_until(&self) -> Option<Duration> {
        self.early.yielded.filter(|(epoch, _)| *epoch == self.epoch).map(|(_, until)| until)
    }
}
