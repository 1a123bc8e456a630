//! Elections: pre-votes and votes (KIP-595, KIP-996). `[P]`

use std::debug_assert_matches;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::{BrokerId, LeaderEpoch, SortedMap};

use super::leader::Leader;
use super::{Node, Output, Role, Turn, VoteRequest};
use crate::raft::{ReplicaKey, VoterSet};

/// The votes that were received in an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ballot {
    /// When the election ends without a result.
    pub(super) deadline: Duration,
    /// A majority is not enough.
    pub(super) needs_all: bool,
    /// It is won, but another voter goes first until then.
    postponed: Option<Duration>,
    votes: SortedMap<BrokerId, bool>,
}

impl Ballot {
    /// Contains the vote of the node itself.
    pub(super) fn new(deadline: Duration, me: BrokerId) -> Self {
        Self { deadline, needs_all: false, postponed: None, votes: SortedMap::from([(me, true)]) }
    }

    pub(super) fn next_tick(&self) -> Duration {
        self.postponed.map_or(self.deadline, |until| until.min(self.deadline))
    }

    /// Voters that have not responded yet.
    pub(super) fn open(&self, voters: &VoterSet) -> Vec<ReplicaKey> {
        let keys = voters.iter().map(|voter| voter.key);
        keys.filter(|key| !self.votes.contains_key(&key.id)).collect()
    }

    fn count(&self, voters: &VoterSet, vote: bool) -> usize {
        voters.iter().filter(|voter| self.votes.get(&voter.key.id) == Some(&vote)).count()
    }

    fn is_won(&self, voters: &VoterSet) -> bool {
        let needed = if self.needs_all { voters.len() } else { voters.len() / 2 + 1 };
        self.count(voters, true) >= needed
    }

    /// True if the missing votes cannot change the result.
    fn is_lost(&self, voters: &VoterSet) -> bool {
        voters.len() - self.count(voters, false) <= voters.len() / 2
    }
}

impl Node {
    /// Sends pre-votes: asks the others whether they would vote for this node. A new epoch begins
    /// only if a majority would, so a node that was disconnected does not disturb the others when
    /// it returns.
    pub(super) fn stand(&mut self, turn: &mut Turn<'_>) {
        if self.is_repairing() {
            return;
        }
        let deadline = turn.election_deadline(&self.timeouts);
        self.enter(Role::Prospective(Ballot::new(deadline, self.me.id)), turn);
        self.look_at_votes(turn);
    }

    /// Begins an epoch and asks for votes.
    fn become_candidate(&mut self, turn: &mut Turn<'_>) {
        debug_assert_matches!(self.role, Role::Prospective(_), "pre-votes come first");
        self.epoch = LeaderEpoch(self.epoch.0.saturating_add(1));
        (self.leader, self.voted) = (None, Some(self.me));
        self.persist(turn);
        let deadline = turn.election_deadline(&self.timeouts);
        self.enter(Role::Candidate(Ballot::new(deadline, self.me.id)), turn);
        self.look_at_votes(turn);
    }

    fn lead(&mut self, turn: &mut Turn<'_>) {
        debug_assert!(self.leader.is_none(), "an epoch has one leader");
        debug_assert!(!self.is_repairing(), "a node that may lack committed records does not lead");
        self.leader = Some(self.me.id);
        self.persist(turn);
        self.enter(Role::Leader(Leader::new(turn.log.end(), turn.now)), turn);
        turn.out.push(Output::BeginEpoch);
    }

    /// Returns to the previous leader, or waits for another.
    pub(super) fn stand_down(&mut self, turn: &mut Turn<'_>) {
        match self.leader {
            Some(leader) if leader != self.me.id => self.follow(self.epoch, leader, turn),
            _ => {
                let deadline = turn.election_deadline(&self.timeouts);
                self.enter(Role::Unattached { deadline }, turn);
            }
        }
    }

    pub(super) fn count_vote(&mut self, from: BrokerId, granted: bool, turn: &mut Turn<'_>) {
        if let Role::Prospective(ballot) | Role::Candidate(ballot) = &mut self.role {
            ballot.votes.insert(from, granted);
            self.look_at_votes(turn);
        }
    }

    pub(super) fn look_at_votes(&mut self, turn: &mut Turn<'_>) {
        let voters = turn.log.voters();
        let postponed = self.yields_until().filter(|until| turn.now < *until);
        if let Role::Prospective(ballot) = &mut self.role {
            ballot.postponed = postponed.filter(|_| ballot.is_won(voters));
        }
        match &self.role {
            Role::Prospective(ballot) if ballot.postponed.is_some() => {}
            Role::Prospective(ballot)
                if ballot.is_won(voters) && self.may_support_itself(turn.log) =>
            {
                self.become_candidate(turn)
            }
            Role::Prospective(ballot) if ballot.is_lost(voters) => self.stand_down(turn),
            // A candidate that has lost waits until its timeout. Otherwise two candidates could
            // take each other's votes forever.
            Role::Candidate(ballot) if ballot.is_won(voters) => self.lead(turn),
            _ => {}
        }
    }

    /// Whether this node votes for the sender. The sender and this node need not be voters
    /// according to its log, which may not contain the newest voters.
    pub(super) fn vote_requested(
        &mut self,
        request: &VoteRequest,
        turn: &mut Turn<'_>,
    ) -> Result<bool, ErrorCode> {
        let VoteRequest { candidate, epoch, last_epoch, log_end, pre_vote, voter } = *request;
        let is_possible = if pre_vote { last_epoch <= epoch } else { last_epoch < epoch };
        if !is_possible || log_end.0 < 0 || last_epoch.0 < 0 || candidate.id.0 < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        if self.is_mistaken_for(voter, turn.log) {
            return Err(ErrorCode::InvalidVoterKey);
        }
        if let Some(recovery) = &mut self.recovery {
            recovery.note(request);
        }
        self.hear(epoch, None, turn)?;
        if voter.id != self.me.id
            || (voter.directory.is_some() && voter.directory != self.me.directory)
        {
            return Err(ErrorCode::InvalidVoterKey);
        }
        let is_up_to_date = (last_epoch, log_end) >= (turn.log.last_epoch(), turn.log.end());
        let is_eligible = is_up_to_date && self.may_support((last_epoch, log_end), turn.log);
        if pre_vote {
            if let (false, Role::Prospective(ballot)) = (is_up_to_date, &mut self.role) {
                // It may have refused this node while it still followed the leader. Unless it is
                // asked again, neither of the two can win before their timeouts.
                ballot.votes.retain(|voter, granted| *granted || *voter != candidate.id);
            }
            let granted = is_eligible
                && match &self.role {
                    Role::Leader(_) => false,
                    // If other nodes still receive responses from the previous leader.
                    Role::Follower(follower) => !follower.has_fetched(),
                    _ => true,
                };
            if granted {
                self.yield_to(request, turn);
            } else if !is_up_to_date {
                self.stand_soon(turn);
            }
            return Ok(granted);
        }
        let may_vote = matches!(self.role, Role::Unattached { .. } | Role::Prospective(_));
        let granted = match (self.voted, self.leader) {
            (Some(voted), _) => voted == candidate,
            (None, Some(_)) => false,
            (None, None) => is_eligible,
        };
        let granted = may_vote && granted;
        if granted && self.voted.is_none() {
            self.remember_lost_records((last_epoch, log_end), turn);
            self.voted = Some(candidate);
            self.persist(turn);
            if let Role::Unattached { deadline } = &mut self.role {
                *deadline = turn.election_deadline(&self.timeouts);
            }
        }
        Ok(granted)
    }
}
