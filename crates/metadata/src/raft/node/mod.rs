//! A node of the quorum: its epoch, its role, and its high watermark. `[P]`
//!
//! It does no I/O. It handles an [`Event`] and returns [`Output`]s, which the caller executes in
//! order: an election state must be durable before the next output begins. The log is not part of
//! the node either; it reads a [`LogView`].
//!
//! A fetch confirms all records before its offset. Therefore a follower fetches only when its log
//! is durable (KIP-595).

mod early;
mod election;
mod follower;
mod invariants;
mod leader;
mod messages;
mod recovery;
mod repair;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedMap};

use self::early::Early;
use self::election::Ballot;
use self::follower::Follower;
pub use self::leader::{Leader, Progress, VotersFixed};
pub use self::messages::{Body, FetchRequest, Found, Request, Response, VoteRequest};
use self::recovery::Recovery;
use self::repair::Repair;
use crate::raft::{ReplicaKey, SnapshotId, VoterSet};

/// The state that must survive a restart, stored in `quorum-state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectionState {
    /// The newest epoch that the node has seen.
    pub epoch: LeaderEpoch,
    /// Its leader, if known.
    pub leader: Option<BrokerId>,
    /// The candidate that the node voted for in this epoch.
    pub voted: Option<ReplicaKey>,
}

impl ElectionState {
    /// The state of a new node.
    pub const NONE: Self = Self { epoch: LeaderEpoch(0), leader: None, voted: None };
}

/// The last epoch and the end of a log. Elections prefer the greater one.
pub type Position = (LeaderEpoch, Offset);

/// The current state of the log.
pub trait LogView {
    /// First offset of the log.
    fn start(&self) -> Offset;
    /// Offset of the next record.
    fn end(&self) -> Offset;
    /// Epoch of the last record, or of the snapshot that replaces it.
    fn last_epoch(&self) -> LeaderEpoch;
    /// The largest epoch in the log that is not above `epoch`, and its end. If there is none: the
    /// epoch of the last record before the log, or 0, and the log start.
    fn end_of(&self, epoch: LeaderEpoch) -> (LeaderEpoch, Offset);
    /// The newest snapshot, if it can be copied.
    fn snapshot(&self) -> Option<SnapshotId>;
    /// The voters according to the newest record with voters, committed or not.
    fn voters(&self) -> &VoterSet;
    /// The voters according to the newest such record before `offset`.
    fn voters_before(&self, offset: Offset) -> &VoterSet;
    /// Offset of the newest such record; -1 if the voters come from elsewhere.
    fn voters_offset(&self) -> Offset;
    /// Other controllers that may know the leader, with ids that no node has.
    fn bootstrap_servers(&self) -> Vec<BrokerId> {
        Vec::new()
    }
    /// Number of other controllers in this node's settings, whether they are voters or not.
    fn configured_controllers(&self) -> usize;
}

/// `controller.quorum.*`
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// `controller.quorum.election.timeout.ms`; the actual timeout is up to twice as long.
    pub election: Duration,
    /// `controller.quorum.fetch.timeout.ms`: a follower considers the leader lost after this time
    /// without a response.
    pub fetch: Duration,
    /// `controller.quorum.retry.backoff.ms`
    pub retry: Duration,
    /// `controller.quorum.election.backoff.max.ms`
    pub election_backoff: Duration,
    /// Maximum time that a fetch waits for new records.
    pub fetch_wait: Duration,
}

impl Timeouts {
    /// Kafka's defaults.
    pub const DEFAULT: Self = Self {
        election: Duration::from_millis(1000),
        fetch: Duration::from_millis(2000),
        retry: Duration::from_millis(20),
        election_backoff: Duration::from_millis(1000),
        fetch_wait: Duration::from_millis(500),
    };

    /// After this time without fetches of a majority, a leader resigns.
    fn check_quorum(&self) -> Duration {
        self.fetch * 3 / 2
    }
}

/// Identifies a request that waits for its response.
pub type Ticket = u64;

/// Identifies a request that this node has sent.
pub type CallId = u64;

/// Input of a node.
#[derive(Clone, Debug)]
pub enum Event {
    /// The first event of a node that may begin elections before their timeouts.
    Started,
    /// Time has passed.
    Tick,
    /// Another node has sent a request.
    Request(Ticket, Request),
    /// Another node has responded.
    Response(BrokerId, CallId, Response),
    /// There will be no response: the connection was lost, or the request has timed out.
    Lost(BrokerId, CallId),
    /// The process of another node has ended. This may be wrong: an election that the leader
    /// survives changes nothing.
    Ended(BrokerId),
    /// The leader's log has grown.
    Appended,
    /// The log is durable up to this offset, and its last change is complete.
    Synced(Offset),
    /// The log was cut because of damage, and ended here before. After a restart this is the first
    /// event, until the node has caught up.
    Damaged(Position),
    /// The snapshot that was to be installed is damaged, and the log is unchanged.
    SnapshotRefused,
    /// The node is about to stop and ends its leadership.
    Resign,
}

/// Actions for the caller, to be executed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Write this to disk before executing the following actions.
    Persist(ElectionState),
    /// The same for the position that [`Event::Damaged`] must name at each start, until the node has
    /// caught up.
    BeginRepair(Position),
    /// Send a request. Its result is [`Event::Response`] or [`Event::Lost`].
    Send(BrokerId, CallId, Request),
    /// Answer a request.
    Respond(Ticket, Response),
    /// This node leads now: append the control batch at the beginning of an epoch.
    BeginEpoch,
    /// Append the records of the response in the event, and sync them. The next event is
    /// [`Event::Synced`], as after each other change of a follower's log.
    Append,
    /// Truncate the log at this offset, and sync it.
    Truncate(Offset),
    /// Add the part of the snapshot in the event, which begins at this position. At 0, a new copy
    /// begins, even if there is an incomplete one.
    AppendSnapshot(SnapshotId, u64),
    /// The snapshot is complete and replaces the log.
    InstallSnapshot(SnapshotId),
    /// All records before this offset are committed.
    Committed(Offset),
    /// The node must stop, because committed records would be lost.
    Fail(Fault),
}

/// Why a node must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The leader does not have all committed records.
    #[error(
        "the leader's log ends at offset {end}, but everything before {committed} is committed"
    )]
    CommittedTruncated {
        /// The offset at which the logs begin to differ.
        end: Offset,
        /// The high watermark.
        committed: Offset,
    },
    /// An epoch has two leaders.
    #[error("node {other} claims to lead epoch {epoch}, which node {known} leads")]
    TwoLeaders {
        /// The epoch.
        epoch: LeaderEpoch,
        /// The known leader.
        known: BrokerId,
        /// The other leader.
        other: BrokerId,
    },
    /// This node has founded a second quorum for a cluster that has one.
    #[error(
        "this node was formatted as a quorum of its own, but its cluster already has a quorum, which \
         node {leader} leads. To join it, move this node's data away, name the other controllers in \
         controller.quorum.bootstrap.servers, and format the node with --no-initial-controllers"
    )]
    Rival {
        /// The leader of the other quorum.
        leader: BrokerId,
    },
}

/// The role of a node in its epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// Waits for a leader, or until it becomes a candidate.
    Unattached {
        /// When it becomes a candidate.
        deadline: Duration,
    },
    /// Has sent pre-votes.
    Prospective(Ballot),
    /// Has requested votes.
    Candidate(Ballot),
    /// Leads.
    Leader(Leader),
    /// Fetches from the leader.
    Follower(Follower),
    /// Has led in this epoch and resigned. It votes for no other node in the same epoch, because
    /// its lost records could be confused with others of that epoch.
    Resigned {
        /// When it begins the next epoch.
        deadline: Duration,
    },
}

/// A node of the quorum.
#[derive(Clone, Debug)]
pub struct Node {
    me: ReplicaKey,
    timeouts: Timeouts,
    epoch: LeaderEpoch,
    /// The leader of the epoch, if known.
    leader: Option<BrokerId>,
    /// The candidate that this node voted for in the epoch.
    voted: Option<ReplicaKey>,
    role: Role,
    high_watermark: Offset,
    /// The highest one in the responses of leaders, whether or not this log reaches it.
    leaders_high_watermark: Offset,
    /// Present while the node may have forgotten votes and records.
    recovery: Option<Recovery>,
    /// Present while the node lacks records that damage has taken.
    repair: Option<Repair>,
    early: Early,
    /// Number of requests that have looked for the leader.
    searches: usize,
    /// The state that was written last.
    stored: ElectionState,
    calls: SortedMap<BrokerId, Call>,
    next_call: CallId,
}

/// The connection to another node, with at most one request at a time.
#[derive(Clone, Copy, Debug, Default)]
struct Call {
    waiting: Option<CallId>,
    not_before: Duration,
}

/// The time of an event, and a random number for it.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// Monotonic time.
    pub now: Duration,
    /// Makes the election timeouts of nodes different.
    pub random: u64,
}

/// The handling of one event.
struct Turn<'a> {
    now: Duration,
    random: u64,
    log: &'a dyn LogView,
    out: Vec<Output>,
}

impl Turn<'_> {
    /// An election timeout that begins now.
    fn election_deadline(&mut self, timeouts: &Timeouts) -> Duration {
        self.random = self.random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        let spread = timeouts.election.as_micros().max(1) as u64;
        self.now + timeouts.election + Duration::from_micros((self.random >> 11) % spread)
    }
}

impl Node {
    /// A node after its start, with its stored state and the last epoch in its log.
    pub fn start(
        me: ReplicaKey,
        timeouts: Timeouts,
        stored: ElectionState,
        log: &dyn LogView,
        at: Moment,
    ) -> Self {
        let mut turn = Turn { now: at.now, random: at.random, log, out: Vec::new() };
        let deadline = turn.election_deadline(&timeouts);
        let ElectionState { mut epoch, mut leader, mut voted } = stored.clone();
        if epoch < log.last_epoch() {
            (epoch, leader, voted) = (log.last_epoch(), None, None);
        }
        let mut role = Role::Unattached { deadline };
        if leader == Some(me.id) {
            role = Role::Resigned { deadline };
        } else if leader.is_none() && voted == Some(me) {
            role = Role::Candidate(Ballot::new(deadline, me.id));
        } else if leader.is_some_and(|leader| log.voters().get(leader).is_some()) {
            role = Role::Follower(Follower::new(at.now + timeouts.fetch));
        }
        Self {
            me,
            timeouts,
            epoch,
            leader,
            voted,
            role,
            high_watermark: Offset::NONE,
            leaders_high_watermark: Offset::NONE,
            recovery: (stored == ElectionState::NONE).then(Recovery::default),
            repair: None,
            early: Early::default(),
            searches: 0,
            stored,
            calls: SortedMap::new(),
            next_call: 0,
        }
    }

    /// Its epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Its role.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// The leader of the epoch, if known.
    pub fn leader(&self) -> Option<BrokerId> {
        self.leader
    }

    /// True while a request of this node has no response.
    pub fn is_calling(&self) -> bool {
        self.calls.values().any(|call| call.waiting.is_some())
    }

    /// All records before it are committed; -1 if unknown.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The highest high watermark that a leader has sent; -1 if none has.
    pub fn leaders_high_watermark(&self) -> Offset {
        self.leaders_high_watermark
    }

    /// The state that must be stored.
    pub fn election_state(&self) -> ElectionState {
        // The vote of a leader for itself is not stored.
        let voted = self.voted.filter(|_| self.leader != Some(self.me.id));
        ElectionState { epoch: self.epoch, leader: self.leader, voted }
    }

    /// Handles an event.
    pub fn step(&mut self, at: Moment, event: Event, log: &dyn LogView) -> Vec<Output> {
        let mut turn = Turn { now: at.now, random: at.random, log, out: Vec::new() };
        let before = self.promises();
        match event {
            Event::Started => self.started(&mut turn),
            Event::Tick => {}
            Event::Request(ticket, request) => self.request(ticket, request, &mut turn),
            Event::Response(from, call, response) => {
                if self.is_awaited(from, call) {
                    self.calls.insert(from, Call::default());
                    self.response(from, response, &mut turn);
                }
            }
            Event::Lost(from, call) => {
                if self.is_awaited(from, call) {
                    self.back_off(from, &turn);
                }
            }
            Event::Ended(node) => self.ended(node, &turn),
            Event::Appended => self.appended(&mut turn),
            Event::Synced(end) => self.synced(end, &mut turn),
            Event::Damaged(former) => self.damaged(former, &mut turn),
            Event::SnapshotRefused => self.snapshot_refused(),
            Event::Resign => self.resign(&mut turn),
        }
        self.run_timers(&mut turn);
        self.send_requests(&mut turn);
        self.debug_assert_kept(before);
        self.debug_assert_role();
        turn.out
    }

    /// When [`Event::Tick`] is due if there is no other event before.
    pub fn next_tick(&self) -> Duration {
        let role = match &self.role {
            Role::Unattached { deadline } | Role::Resigned { deadline } => *deadline,
            Role::Prospective(ballot) | Role::Candidate(ballot) => ballot.next_tick(),
            Role::Follower(follower) => follower.deadline,
            Role::Leader(leader) => leader.next_tick(&self.timeouts),
        };
        let retries = self.calls.values().filter(|call| call.waiting.is_none());
        let retries = retries.map(|call| call.not_before).filter(|at| !at.is_zero());
        retries.fold(role, Duration::min)
    }

    fn is_voter(&self, log: &dyn LogView) -> bool {
        log.voters().contains(self.me)
    }

    /// A node that fetches its log again passes the time when it was the only voter.
    fn is_sole_voter(&self, log: &dyn LogView) -> bool {
        let is_complete = self.repair.is_none() && log.end() >= self.leaders_high_watermark;
        self.is_voter(log) && log.voters().len() == 1 && is_complete
    }

    /// True if this node is a quorum of its own, and a request takes it for the voter of another one.
    fn is_mistaken_for(&self, voter: ReplicaKey, log: &dyn LogView) -> bool {
        self.is_sole_voter(log)
            && voter.id == self.me.id
            && (voter.directory.is_none() || voter.directory != self.me.directory)
    }

    /// Voters can become candidates. So can a node whose removal may not be committed, because it
    /// may be the only one that has the record of it, and no other could be elected.
    fn may_stand(&self, log: &dyn LogView) -> bool {
        let newest = log.voters_offset();
        let was_voter = || log.voters_before(newest).contains(self.me);
        self.repair.is_none()
            && (self.is_voter(log) || (self.high_watermark <= newest && was_voter()))
    }

    // ── time ────────────────────────────────────────────────────────────────

    fn run_timers(&mut self, turn: &mut Turn<'_>) {
        // A sole voter does not have to wait.
        let is_alone = self.is_sole_voter(turn.log);
        match &self.role {
            Role::Unattached { deadline } if is_alone || turn.now >= *deadline => {
                if self.may_stand(turn.log) {
                    self.stand(turn);
                } else {
                    self.role =
                        Role::Unattached { deadline: turn.election_deadline(&self.timeouts) };
                }
            }
            Role::Prospective(ballot) if turn.now >= ballot.deadline => match ballot.needs_all {
                true => self.stand(turn),
                false => self.stand_down(turn),
            },
            Role::Prospective(ballot) if turn.now >= ballot.next_tick() => self.look_at_votes(turn),
            Role::Candidate(_) if is_alone => self.look_at_votes(turn),
            Role::Candidate(ballot) if turn.now >= ballot.deadline => self.stand(turn),
            Role::Follower(follower) if turn.now >= follower.deadline => {
                if self.may_stand(turn.log) {
                    self.stand(turn);
                } else {
                    self.role =
                        Role::Unattached { deadline: turn.election_deadline(&self.timeouts) };
                    (self.leader, self.calls) = (None, SortedMap::new());
                }
            }
            Role::Leader(_) => self.lead_on(turn),
            Role::Resigned { .. } if is_alone => self.stand(turn),
            Role::Resigned { deadline } if turn.now >= *deadline => {
                let next = LeaderEpoch(self.epoch.0.saturating_add(1));
                self.become_unattached(next, turn);
            }
            _ => {}
        }
    }

    // ── requests of this node ───────────────────────────────────────────────

    fn send_requests(&mut self, turn: &mut Turn<'_>) {
        match &self.role {
            Role::Prospective(ballot) | Role::Candidate(ballot) => {
                let pre_vote = matches!(self.role, Role::Prospective(_));
                let open = ballot.open(turn.log.voters());
                for voter in open {
                    let request = VoteRequest {
                        candidate: self.me,
                        epoch: self.epoch,
                        last_epoch: turn.log.last_epoch(),
                        log_end: turn.log.end(),
                        pre_vote,
                        voter,
                    };
                    self.send(voter.id, Request::Vote(request), turn);
                }
                if pre_vote {
                    // The voters may have moved, and the leader may not know where this node is.
                    self.look_for_leader(&turn.log.bootstrap_servers(), turn);
                }
            }
            Role::Follower(follower) if !follower.is_writing => {
                let Some(leader) = self.leader else { return };
                let request = self.next_fetch(turn.log);
                self.send(leader, request, turn);
            }
            Role::Unattached { .. } => {
                let mut others = turn.log.bootstrap_servers();
                let voters = turn.log.voters().iter().map(|voter| voter.key.id);
                others.extend(voters.filter(|id| *id != self.me.id));
                self.look_for_leader(&others, turn);
            }
            Role::Leader(_) => self.send_begin_epochs(turn),
            Role::Follower(_) | Role::Resigned { .. } => {}
        }
        // Requests that can be repeated, but need not be, require no tick.
        let over = |call: &&mut Call| call.waiting.is_none() && turn.now >= call.not_before;
        self.calls.values_mut().filter(over).for_each(|call| call.not_before = Duration::ZERO);
    }

    /// Fetches from one of these nodes after another; the response contains the leader.
    fn look_for_leader(&mut self, nodes: &[BrokerId], turn: &mut Turn<'_>) {
        let call = |node| self.calls.get(node).copied().unwrap_or_default();
        let Some(next) = nodes.get(self.searches % nodes.len().max(1)) else { return };
        if nodes.iter().all(|node| call(node).waiting.is_none())
            && turn.now >= call(next).not_before
        {
            self.searches = self.searches.wrapping_add(1);
            let request = self.next_fetch(turn.log);
            self.send(*next, request, turn);
        }
    }

    fn send(&mut self, to: BrokerId, request: Request, turn: &mut Turn<'_>) {
        let call = self.calls.entry(to).or_default();
        if call.waiting.is_some() || turn.now < call.not_before {
            return;
        }
        self.next_call += 1;
        *call = Call { waiting: Some(self.next_call), not_before: Duration::ZERO };
        turn.out.push(Output::Send(to, self.next_call, request));
    }

    fn is_awaited(&self, from: BrokerId, call: CallId) -> bool {
        self.calls.get(&from).is_some_and(|known| known.waiting == Some(call))
    }

    fn back_off(&mut self, from: BrokerId, turn: &Turn<'_>) {
        let not_before = turn.now + self.timeouts.retry;
        self.calls.insert(from, Call { waiting: None, not_before });
    }

    // ── what others say ─────────────────────────────────────────────────────

    fn response(&mut self, from: BrokerId, response: Response, turn: &mut Turn<'_>) {
        let Response { error, epoch, leader, body } = response;
        if epoch < self.epoch || error == ErrorCode::UnknownLeaderEpoch {
            return self.back_off(from, turn);
        }
        let before = (self.epoch, self.leader);
        self.learn(epoch, leader, turn);
        if !error.is_ok() || epoch > before.0 {
            if before == (self.epoch, self.leader) {
                self.back_off(from, turn);
            }
            if error == ErrorCode::SnapshotNotFound {
                self.forget_snapshot();
            }
            if error == ErrorCode::NotLeaderOrFollower && leader == Some(from) {
                self.leader_resigned(from, turn);
            } else if epoch > before.0 {
                self.found_newer_epoch(turn);
            }
            return;
        }
        match body {
            Body::Vote(granted) => self.count_vote(from, granted, turn),
            // Its real vote decides. But a candidate votes for itself, which would end a recovery.
            Body::NoPreVotes => self.count_vote(from, self.recovery.is_none(), turn),
            Body::Fetch { high_watermark, found } if self.leader == Some(from) => {
                self.fetched(high_watermark, found, turn);
            }
            Body::Snapshot { id, position, len, size } if self.leader == Some(from) => {
                self.fetched_snapshot(id, (position, len, size), turn);
            }
            Body::Fetch { .. } => self.back_off(from, turn),
            Body::Empty | Body::Snapshot { .. } => {}
        }
    }

    fn request(&mut self, ticket: Ticket, request: Request, turn: &mut Turn<'_>) {
        let answered = match request {
            Request::Vote(request) => self.vote_requested(&request, turn).map(Body::Vote),
            Request::BeginEpoch { leader, voter, .. } if self.is_mistaken_for(voter, turn.log) => {
                return turn.out.push(Output::Fail(Fault::Rival { leader }));
            }
            Request::BeginEpoch { leader, epoch, voter } => {
                let known = self.hear(epoch, Some(leader), turn);
                let is_me = voter.id == self.me.id
                    && (voter.directory.is_none() || voter.directory == self.me.directory);
                known.and(if is_me { Ok(Body::Empty) } else { Err(ErrorCode::InvalidVoterKey) })
            }
            Request::EndEpoch { leader, epoch, successors } => {
                let known = self.hear(epoch, Some(leader), turn);
                if known.is_ok() {
                    self.leader_ended(&successors, turn);
                }
                known.map(|()| Body::Empty)
            }
            Request::Fetch(request) => match self.fetch_requested(ticket, request, turn) {
                Some(answered) => answered,
                None => return,
            },
            Request::FetchSnapshot { replica, epoch, id, position } => {
                self.snapshot_requested(replica, epoch, id, position, turn)
            }
        };
        self.respond(ticket, answered, turn);
    }

    fn respond(&self, ticket: Ticket, answered: Result<Body, ErrorCode>, turn: &mut Turn<'_>) {
        let (error, body) = match answered {
            Ok(body) => (ErrorCode::None, body),
            Err(error) => (error, Body::Empty),
        };
        let response = Response { error, epoch: self.epoch, leader: self.leader, body };
        turn.out.push(Output::Respond(ticket, response));
    }

    /// Updates epoch and leader from a request.
    fn hear(
        &mut self,
        epoch: LeaderEpoch,
        leader: Option<BrokerId>,
        turn: &mut Turn<'_>,
    ) -> Result<(), ErrorCode> {
        if epoch < self.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        self.learn(epoch, leader, turn);
        Ok(())
    }

    /// Changes to a newer epoch, or to a leader that was unknown.
    fn learn(&mut self, epoch: LeaderEpoch, leader: Option<BrokerId>, turn: &mut Turn<'_>) {
        let other = leader.filter(|leader| *leader != self.me.id);
        if epoch > self.epoch {
            match other {
                Some(leader) => self.follow(epoch, leader, turn),
                None => self.become_unattached(epoch, turn),
            }
        } else if let (true, Some(other)) = (epoch == self.epoch, other) {
            match self.leader {
                None => self.follow(epoch, other, turn),
                Some(known) if known != other => {
                    turn.out.push(Output::Fail(Fault::TwoLeaders { epoch, known, other }));
                }
                Some(_) if matches!(self.role, Role::Unattached { .. }) => {
                    self.follow(epoch, other, turn);
                }
                Some(_) => {}
            }
        }
    }

    // ── transitions ─────────────────────────────────────────────────────────

    /// Stores the election state if it has changed. If it changes several times in a row, only the
    /// last state is stored.
    fn persist(&mut self, turn: &mut Turn<'_>) {
        let state = self.election_state();
        if self.voted.is_some() {
            self.recovery = None;
        }
        if state == self.stored || self.recovery.is_some() {
            return;
        }
        if matches!(turn.out.last(), Some(Output::Persist(_))) {
            turn.out.pop();
        }
        self.stored = state.clone();
        turn.out.push(Output::Persist(state));
    }

    /// Changes to a newer epoch without a known leader. The election timeout continues, because
    /// otherwise a node with a short log could delay it forever.
    fn become_unattached(&mut self, epoch: LeaderEpoch, turn: &mut Turn<'_>) {
        let deadline = match &self.role {
            Role::Unattached { deadline } | Role::Resigned { deadline } => *deadline,
            Role::Candidate(ballot) | Role::Prospective(ballot) => ballot.deadline,
            Role::Leader(_) | Role::Follower(_) => Duration::ZERO,
        };
        let deadline = match deadline > turn.now {
            true => deadline,
            false => turn.election_deadline(&self.timeouts),
        };
        (self.epoch, self.leader, self.voted) = (epoch, None, None);
        self.persist(turn);
        self.enter(Role::Unattached { deadline }, turn);
    }

    fn follow(&mut self, epoch: LeaderEpoch, leader: BrokerId, turn: &mut Turn<'_>) {
        if epoch > self.epoch {
            self.voted = None;
        }
        (self.epoch, self.leader) = (epoch, Some(leader));
        self.persist(turn);
        self.enter(Role::Follower(Follower::new(turn.now + self.timeouts.fetch)), turn);
    }

    /// Changes the role, and answers requests that wait for a leader that no longer leads.
    fn enter(&mut self, role: Role, turn: &mut Turn<'_>) {
        if let Role::Leader(leader) = std::mem::replace(&mut self.role, role) {
            for ticket in leader.into_waiting() {
                self.respond(ticket, Err(ErrorCode::NotLeaderOrFollower), turn);
            }
        }
        // Responses to requests of the previous role are ignored.
        self.calls.clear();
    }
}
