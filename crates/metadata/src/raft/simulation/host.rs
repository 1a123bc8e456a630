//! A simulated computer with a node, its disk, and its pending responses.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, Offset, SortedMap};

use super::log::{Entry, SimulatedLog, Snapshot, Value};
use super::{Message, Planted};
use crate::raft::node::{
    Body, ElectionState, Event, Found, LogView, Moment, Node, Output, Position, Response, Role,
    Ticket, Timeouts,
};
use crate::raft::quorum::majority_end;
use crate::raft::{ReplicaKey, Voter, VoterSet};

/// Maximum number of records in a response.
const MOST_RECORDS: usize = 5;
/// Number of parts of a snapshot.
const PARTS: u64 = 3;

/// The data of a response that the caller adds.
#[derive(Clone, Debug, Default)]
pub struct Attachment {
    entries: Vec<Entry>,
    snapshot: Option<Snapshot>,
}

/// The recipient of a response.
#[derive(Clone, Copy, Debug)]
pub struct Return {
    pub to: BrokerId,
    pub life: u64,
    pub call: u64,
}

pub struct Host {
    pub key: ReplicaKey,
    pub log: SimulatedLog,
    pub node: Option<Node>,
    /// Counts restarts: responses to a previous process are dropped.
    pub life: u64,
    /// The node is paused until then.
    pub paused_until: Duration,
    /// The node can crash between any two actions.
    pub may_crash: bool,
    /// Prints each event with its results.
    pub is_traced: bool,
    stored: ElectionState,
    repair: Option<Position>,
    owed: SortedMap<Ticket, Return>,
    next_ticket: Ticket,
}

/// The results of a step.
#[derive(Default)]
pub struct Done {
    pub sent: Vec<(BrokerId, Message)>,
    pub led: bool,
    pub committed: Option<Offset>,
    pub fault: Option<String>,
    pub stored: Option<ElectionState>,
}

impl Host {
    pub fn new(key: ReplicaKey, voters: VoterSet) -> Self {
        Self {
            key,
            log: SimulatedLog::new(voters),
            node: None,
            life: 0,
            paused_until: Duration::ZERO,
            may_crash: true,
            is_traced: false,
            stored: ElectionState::NONE,
            repair: None,
            owed: SortedMap::new(),
            next_ticket: 0,
        }
    }

    pub fn start(&mut self, now: Duration, dice: &Random) {
        let at = Moment { now, random: dice.next_u64() };
        let stored = self.stored.clone();
        self.node = Some(Node::start(self.key, Timeouts::DEFAULT, stored, &self.log, at));
        self.life += 1;
        self.owed.clear();
    }

    pub fn crash(&mut self, dice: &Random) {
        let unsynced = self.log.entries().len() - self.log.durable().len();
        self.log.crash(dice.below(unsynced as u64 + 1) as usize);
        self.node = None;
    }

    pub fn is_leading(&self) -> bool {
        self.node.as_ref().is_some_and(|node| matches!(node.role(), Role::Leader(_)))
    }

    /// Appends a record for a client or an operator, if the node leads.
    pub fn write(&mut self, value: Value, now: Duration, dice: &Random, planted: Planted) -> Done {
        let Some(node) = &self.node else { return Done::default() };
        self.log.append(Entry { epoch: node.epoch(), value });
        let mut done = self.step(Event::Appended, Attachment::default(), now, dice, planted);
        self.log.sync();
        done.absorb(self.step(
            Event::Synced(self.log.end()),
            Attachment::default(),
            now,
            dice,
            planted,
        ));
        done
    }

    pub fn requested(
        &mut self,
        from: Return,
        request: crate::raft::node::Request,
        now: Duration,
        dice: &Random,
        planted: Planted,
    ) -> Done {
        self.next_ticket += 1;
        self.owed.insert(self.next_ticket, from);
        self.step(
            Event::Request(self.next_ticket, request),
            Attachment::default(),
            now,
            dice,
            planted,
        )
    }

    pub fn step(
        &mut self,
        event: Event,
        attached: Attachment,
        now: Duration,
        dice: &Random,
        planted: Planted,
    ) -> Done {
        let mut done = Done::default();
        let Some(node) = &mut self.node else { return done };
        let at = Moment { now, random: dice.next_u64() };
        let shown = self.is_traced.then(|| format!("{event:?}"));
        // The first event after a start.
        let damage = self.repair.filter(|_| !node.is_repairing()).map(Event::Damaged);
        let events = damage.into_iter().chain([event]);
        let outputs: Vec<_> = events.flat_map(|event| node.step(at, event, &self.log)).collect();
        self.repair.take_if(|_| !node.is_repairing());
        if let Some(event) = shown.filter(|event| event != "Tick" || !outputs.is_empty()) {
            eprintln!("{now:?} {}: {event} => {outputs:?}", self.key.id);
        }
        for output in outputs {
            if self.may_crash && dice.below(5000) == 0 {
                self.crash(dice);
                return done;
            }
            if !self.carry_out(output, &attached, now, dice, planted, &mut done) {
                return done;
            }
        }
        done
    }

    fn carry_out(
        &mut self,
        output: Output,
        attached: &Attachment,
        now: Duration,
        dice: &Random,
        planted: Planted,
        done: &mut Done,
    ) -> bool {
        match output {
            Output::Persist(state) => {
                if planted != Planted::VoteNotDurable || state.voted.is_none() {
                    self.stored = state.clone();
                }
                done.stored = Some(state);
                return true;
            }
            Output::BeginRepair(former) => {
                self.repair = Some(former);
                return true;
            }
            Output::Send(to, call, request) => {
                let from = Return { to: self.key.id, life: self.life, call };
                done.sent.push((to, Message::Request(from, request)));
                return true;
            }
            Output::Respond(ticket, response) => {
                if let Some(to) = self.owed.remove(&ticket) {
                    let (response, attached) = self.fill(response, planted);
                    let message = Message::Response(to, self.key.id, response, attached);
                    done.sent.push((to.to, message));
                }
                return true;
            }
            Output::Committed(offset) => {
                done.committed = done.committed.max(Some(offset));
                return true;
            }
            Output::Fail(fault) => {
                done.fault = Some(fault.to_string());
                return false;
            }
            Output::AppendSnapshot(..) => return true,
            Output::BeginEpoch => {
                done.led = true;
                let written = self.write(Value::LeaderChange, now, dice, planted);
                done.absorb(written);
                return true;
            }
            Output::Append => {
                for entry in &attached.entries {
                    self.log.append(entry.clone());
                }
            }
            Output::Truncate(end) => {
                if planted != Planted::NotTruncated {
                    self.log.truncate(end);
                }
            }
            Output::InstallSnapshot(_) => {
                let Some(snapshot) = attached.snapshot.clone() else { return false };
                self.log.install(snapshot);
            }
        }
        if planted != Planted::ConfirmedUnsynced {
            self.log.sync();
        }
        let synced = Event::Synced(self.log.end());
        done.absorb(self.step(synced, Attachment::default(), now, dice, planted));
        true
    }

    /// The offset that a majority has, independent of the epoch.
    fn held_by_majority(&self) -> Offset {
        let Some(Role::Leader(leader)) = self.node.as_ref().map(Node::role) else {
            return Offset::NONE;
        };
        let end = |voter: &Voter| match voter.key == self.key {
            true => self.log.end(),
            false => leader.progress(voter).map_or(Offset::NONE, |progress| progress.log_end),
        };
        majority_end(self.log.voters().iter().map(end).collect()).unwrap_or(Offset::NONE)
    }

    /// Adds data from the disk to a response.
    fn fill(&self, mut response: Response, planted: Planted) -> (Response, Attachment) {
        let mut attached = Attachment::default();
        match &mut response.body {
            Body::Fetch { high_watermark, found } => {
                if let Found::Records(from) = found {
                    let entries = self.log.entries().get(from.0 as usize..).unwrap_or_default();
                    attached.entries = entries.iter().take(MOST_RECORDS).cloned().collect();
                }
                match planted {
                    Planted::CommittedTooEarly if high_watermark.0 >= 0 => high_watermark.0 += 1,
                    Planted::EarlierEpochCommitted => *high_watermark = self.held_by_majority(),
                    _ => {}
                }
            }
            Body::Snapshot { id, position, len, size } => match self.log.snapshot_of(*id) {
                Some(snapshot) if *position < PARTS => {
                    (*len, *size) = (1, PARTS);
                    attached.snapshot = Some(snapshot.clone());
                }
                _ => {
                    response.error = ErrorCode::PositionOutOfRange;
                    response.body = Body::Empty;
                }
            },
            Body::Empty | Body::Vote(_) | Body::NoPreVotes => {}
        }
        (response, attached)
    }
}

impl Done {
    fn absorb(&mut self, other: Self) {
        self.sent.extend(other.sent);
        self.led |= other.led;
        self.committed = self.committed.max(other.committed);
        self.fault = self.fault.take().or(other.fault);
        self.stored = other.stored.or_else(|| self.stored.take());
    }
}
