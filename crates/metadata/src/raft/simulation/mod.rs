//! Quorums of simulated nodes with random events from a seed: messages are lost, repeated, delayed
//! and reordered, connections fail in one direction, nodes crash, pause and lose their disks, and
//! voters change. The rules of the protocol are checked after each step.
//!
//! `RAFT_SEEDS=10000 cargo test raft::simulation` runs more seeds. `RAFT_SEED=7` runs a single one
//! and prints each event.

mod host;
pub mod log;

use std::time::Duration;

use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, DirectoryId, LeaderEpoch, SortedMap};

use self::host::{Attachment, Done, Host, Return};
use self::log::{Entry, Value};
use super::node::{ElectionState, Event, LogView as _, Request, Response};
use super::{ReplicaKey, Voter, VoterSet};

/// Number of nodes; not all of them vote.
const HOSTS: i32 = 6;
/// Duration of the failures.
const TROUBLE: Duration = Duration::from_secs(60);
/// Time for the quorum to recover afterwards.
const RECOVERY: Duration = Duration::from_secs(30);
/// Timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// An intentional error in the code that runs the node. The checks must find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    Nothing,
    /// A vote is sent before it is durable.
    VoteNotDurable,
    /// A follower confirms records before it has synced them.
    ConfirmedUnsynced,
    /// A follower keeps records that the leader does not have.
    NotTruncated,
    /// The leader sends a high watermark that is one too high.
    CommittedTooEarly,
    /// The leader commits records of earlier epochs before one of its own.
    EarlierEpochCommitted,
}

#[derive(Clone, Debug)]
pub enum Message {
    Request(Return, Request),
    /// The response to a request, from a node.
    Response(Return, BrokerId, Response, Attachment),
    /// The request has timed out.
    Timeout(Return, BrokerId),
}

struct World {
    now: Duration,
    dice: Random,
    planted: Planted,
    hosts: SortedMap<BrokerId, Host>,
    /// Messages that are being sent, by the time of their arrival.
    mail: SortedMap<(Duration, u64), (BrokerId, Message)>,
    mailed: u64,
    /// Connections that are interrupted until then, by sender and receiver.
    cut: SortedMap<(BrokerId, BrokerId), Duration>,
    next_value: u64,
    /// All records that a node has considered committed.
    committed: Vec<Entry>,
    /// The epochs in which they were committed.
    committed_in: Vec<LeaderEpoch>,
    leaders: SortedMap<LeaderEpoch, BrokerId>,
    votes: SortedMap<(ReplicaKey, LeaderEpoch), ReplicaKey>,
    violation: Option<String>,
    /// There are no more failures.
    is_calm: bool,
    /// Elections begin on evidence, too; see `node/early.rs`.
    is_early: bool,
    /// The last process of each node that was told of its start.
    started: SortedMap<BrokerId, u64>,
}

fn key(id: i32, disk: u128) -> ReplicaKey {
    let directory = Some(DirectoryId::from_u128(1000 * id as u128 + disk));
    ReplicaKey { id: BrokerId(id), directory }
}

fn voter(key: ReplicaKey) -> Voter {
    Voter { key, endpoints: Vec::new(), kraft_versions: (0, 1) }
}

impl World {
    fn new(seed: u64, planted: Planted) -> Self {
        let dice = Random::from_seed(seed);
        let count = [1, 3, 3, 5][dice.below(4) as usize];
        let voters = VoterSet::new((1..=count).map(|id| voter(key(id, 0))));
        let hosts = (1..=HOSTS).map(|id| (BrokerId(id), Host::new(key(id, 0), voters.clone())));
        let mut world = Self {
            now: Duration::from_secs(1),
            planted,
            hosts: hosts.collect(),
            mail: SortedMap::new(),
            mailed: 0,
            cut: SortedMap::new(),
            next_value: 0,
            committed: Vec::new(),
            committed_in: Vec::new(),
            leaders: SortedMap::new(),
            votes: SortedMap::new(),
            violation: None,
            is_calm: false,
            is_early: planted == Planted::Nothing && seed % 2 == 1,
            started: SortedMap::new(),
            dice,
        };
        let (now, dice) = (world.now, world.dice.clone());
        world.hosts.values_mut().for_each(|host| host.start(now, &dice));
        world
    }

    // ── time and messages ───────────────────────────────────────────────────

    fn run(&mut self, end: Duration) {
        let mut next_trouble = self.now;
        let mut steps = 0;
        while self.now < end && self.violation.is_none() {
            steps += 1;
            if steps > 1_000_000 {
                self.violation = Some("the nodes do not come to rest".to_owned());
            }
            if self.is_early {
                self.announce_starts();
            }
            let ticks = self
                .hosts
                .values()
                .filter_map(|host| Some(host.node.as_ref()?.next_tick().max(host.paused_until)));
            let tick = ticks.min().unwrap_or(end);
            let mail = self.mail.keys().next().map_or(end, |(at, _)| *at);
            self.now = self.now.max(tick.min(mail).min(next_trouble));
            if !self.is_calm && self.now >= next_trouble {
                next_trouble = self.now + Duration::from_millis(self.dice.below(400));
                self.cause_trouble();
            } else if self.now >= next_trouble {
                next_trouble = self.now + Duration::from_millis(500);
                self.write();
            } else if self.now >= mail {
                if let Some((_, (to, message))) = self.mail.pop_first() {
                    self.deliver(to, message);
                }
            } else {
                self.tick();
            }
        }
    }

    fn announce_starts(&mut self) {
        let lives: Vec<_> = self.hosts.iter().map(|(id, host)| (*id, host.life)).collect();
        for (id, life) in lives {
            if self.started.insert(id, life) != Some(life) {
                self.step(id, Event::Started, Attachment::default());
            }
        }
    }

    fn tick(&mut self) {
        let is_due = |host: &Host| {
            let due = host.node.as_ref().map(|node| node.next_tick().max(host.paused_until));
            due.is_some_and(|due| due <= self.now)
        };
        let due = self.hosts.iter().filter(|(_, host)| is_due(host)).map(|(id, _)| *id);
        for id in due.collect::<Vec<_>>() {
            self.step(id, Event::Tick, Attachment::default());
        }
    }

    fn step(&mut self, id: BrokerId, event: Event, attached: Attachment) {
        let (now, dice, planted) = (self.now, self.dice.clone(), self.planted);
        let Some(host) = self.hosts.get_mut(&id) else { return };
        let done = host.step(event, attached, now, &dice, planted);
        self.look_at(id, done);
    }

    fn post(&mut self, from: BrokerId, to: BrokerId, message: Message) {
        let is_cut = self.cut.get(&(from, to)).is_some_and(|until| *until > self.now);
        let copies = match self.dice.below(50) {
            _ if is_cut => 0,
            _ if self.is_calm => 1,
            0 => 0,
            1 => 2,
            _ => 1,
        };
        for _ in 0..copies {
            let is_late = !self.is_calm && self.dice.below(30) == 0;
            let late = if is_late { 3000 } else { 10 };
            let delay = Duration::from_micros(self.dice.below(late * 1000) + 1);
            self.mailed += 1;
            self.mail.insert((self.now + delay, self.mailed), (to, message.clone()));
        }
    }

    fn deliver(&mut self, to: BrokerId, message: Message) {
        let (now, dice, planted) = (self.now, self.dice.clone(), self.planted);
        let Some(host) = self.hosts.get_mut(&to) else { return };
        if host.paused_until > now {
            self.mailed += 1;
            self.mail.insert((host.paused_until, self.mailed), (to, message));
            return;
        }
        match message {
            Message::Request(from, request) => {
                let done = host.requested(from, request, now, &dice, planted);
                self.look_at(to, done);
            }
            Message::Response(asked, from, response, attached) if asked.life == host.life => {
                self.step(to, Event::Response(from, asked.call, response), attached);
            }
            Message::Timeout(asked, of) if asked.life == host.life => {
                self.step(to, Event::Lost(of, asked.call), Attachment::default());
            }
            Message::Response(..) | Message::Timeout(..) => {}
        }
    }

    // ── what goes wrong ─────────────────────────────────────────────────────

    fn any_host(&self) -> BrokerId {
        BrokerId(self.dice.below(HOSTS as u64) as i32 + 1)
    }

    fn cause_trouble(&mut self) {
        let (id, dice, now) = (self.any_host(), self.dice.clone(), self.now);
        let until = now + Duration::from_millis(dice.below(8000));
        if self.is_early {
            match dice.below(100) {
                // The evidence may be false.
                0..15 => self.step(id, Event::Ended(self.any_host()), Attachment::default()),
                15..17 => self.hosts.values_mut().for_each(|host| {
                    host.crash(&dice);
                    host.start(now, &dice);
                }),
                _ => {}
            }
        }
        match dice.below(100) {
            0..50 => self.write(),
            50..60 => drop(self.cut.insert((id, self.any_host()), until)),
            60..65 => {
                // The node cannot send, or cannot receive.
                let (others, out) = (1..=HOSTS, dice.below(2) == 0);
                let links = others.map(|other| (id, BrokerId(other)));
                let links = links.map(|(a, b)| if out { (a, b) } else { (b, a) });
                self.cut.extend(links.map(|link| (link, until)));
            }
            65..80 => {
                let Some(host) = self.hosts.get_mut(&id) else { return };
                match host.node {
                    Some(_) => host.crash(&dice),
                    None => host.start(now, &dice),
                }
            }
            80..85 => self.hosts.values_mut().filter(|host| host.node.is_none()).for_each(|host| {
                host.start(now, &dice);
            }),
            85..90 => {
                let Some(host) = self.hosts.get_mut(&id) else { return };
                host.paused_until = until;
            }
            90..93 => {
                let Some(host) = self.hosts.get_mut(&id) else { return };
                let committed = host.node.as_ref().map(|node| node.high_watermark());
                if let Some(committed) = committed.filter(|committed| committed.0 > 0) {
                    host.log.take_snapshot(committed, dice.below(2) == 0);
                }
            }
            93..94 => self.step(id, Event::Resign, Attachment::default()),
            94..95 => self.lose_disk(id),
            _ => self.change_voters(),
        }
    }

    /// A node returns with an empty disk, as another replica. Only one at a time, and only if its
    /// quorum does not depend on it, which no protocol could survive.
    fn lose_disk(&mut self, id: BrokerId) {
        let is_voter = |host: &Host| host.log.voters().get(id).is_some();
        if self.hosts.values().any(is_voter) {
            return;
        }
        let (now, dice) = (self.now, self.dice.clone());
        let Some(host) = self.hosts.get_mut(&id) else { return };
        let voters = host.log.first_voters().clone();
        let life = host.life;
        *host = Host::new(key(id.0, u128::from(life)), voters);
        host.life = life;
        host.start(now, &dice);
    }

    fn leaders_now(&self) -> Vec<BrokerId> {
        let leading = self.hosts.iter().filter(|(_, host)| host.is_leading());
        leading.map(|(id, _)| *id).collect()
    }

    /// Clients write to all nodes that consider themselves leaders.
    fn write(&mut self) {
        for id in self.leaders_now() {
            self.next_value += 1;
            self.append(id, Value::Data(self.next_value));
        }
    }

    fn append(&mut self, id: BrokerId, value: Value) {
        let (now, dice, planted) = (self.now, self.dice.clone(), self.planted);
        let Some(host) = self.hosts.get_mut(&id).filter(|host| host.paused_until <= now) else {
            return;
        };
        let done = host.write(value, now, &dice, planted);
        self.look_at(id, done);
    }

    /// Adds or removes a voter, if a leader allows it.
    fn change_voters(&mut self) {
        let other = self.any_host();
        for id in self.leaders_now() {
            let (Some(host), Some(other)) = (self.hosts.get(&id), self.hosts.get(&other)) else {
                continue;
            };
            let Some(node) = &host.node else { continue };
            let voters = host.log.voters();
            if node.check_may_change_voters(&host.log).is_err() {
                continue;
            }
            let is_known = voters.get(other.key.id).is_some();
            // A new voter must be nearly up to date.
            let is_near = other.log.entries().len() + 5 >= host.log.entries().len();
            let changed = match is_known {
                true if voters.len() > 1 => {
                    let rest = voters.iter().filter(|voter| voter.key.id != other.key.id);
                    VoterSet::new(rest.cloned())
                }
                false if is_near => voters.updated(voter(other.key)),
                _ => continue,
            };
            self.append(id, Value::Voters(changed));
        }
    }

    // ── the rules ───────────────────────────────────────────────────────────

    fn look_at(&mut self, id: BrokerId, done: Done) {
        for (to, message) in done.sent {
            if let Message::Request(from, _) = &message {
                self.mailed += 1;
                let timeout = (id, Message::Timeout(*from, to));
                self.mail.insert((self.now + REQUEST_TIMEOUT, self.mailed), timeout);
            }
            self.post(id, to, message);
        }
        if let Some(fault) = done.fault {
            self.violation = Some(format!("node {id} cannot go on: {fault}"));
        }
        if let Some(state) = done.stored {
            self.check_vote(id, &state);
        }
        if done.led {
            self.check_new_leader(id);
        }
        if let Some(offset) = done.committed {
            self.check_committed(id, offset.0 as usize);
        }
    }

    fn check_vote(&mut self, id: BrokerId, state: &ElectionState) {
        let (Some(voted), Some(host)) = (state.voted, self.hosts.get(&id)) else { return };
        let first = *self.votes.entry((host.key, state.epoch)).or_insert(voted);
        if first != voted {
            self.violation = Some(format!("node {id} voted twice in epoch {}", state.epoch));
        }
    }

    /// An epoch has only one leader, and that has all records that were committed in earlier
    /// epochs.
    fn check_new_leader(&mut self, id: BrokerId) {
        let Some(host) = self.hosts.get(&id) else { return };
        let Some(epoch) = host.node.as_ref().map(|node| node.epoch()) else { return };
        let first = *self.leaders.entry(epoch).or_insert(id);
        if first != id {
            self.violation = Some(format!("nodes {first} and {id} lead epoch {epoch}"));
        }
        let earlier = self.committed_in.iter().take_while(|known| **known < epoch).count();
        if !host.log.entries().starts_with(&self.committed[..earlier]) {
            self.violation =
                Some(format!("the leader of epoch {epoch}, {id}, lacks committed records"));
        }
    }

    /// The committed records are the same on all nodes, and durable on a majority.
    fn check_committed(&mut self, id: BrokerId, end: usize) {
        let Some(host) = self.hosts.get(&id) else { return };
        let entries = host.log.entries().get(..end).unwrap_or_else(|| host.log.entries());
        let shared = entries.len().min(self.committed.len());
        if entries[..shared] != self.committed[..shared] {
            self.violation = Some(format!("node {id} commits other records before offset {end}"));
        } else if entries.len() > shared {
            let holds = |voter: &Voter| {
                let host = self.hosts.get(&voter.key.id).filter(|host| host.key == voter.key);
                host.is_some_and(|host| host.log.durable().starts_with(entries))
            };
            let voters = host.log.voters();
            if voters.iter().filter(|voter| holds(voter)).count() <= voters.len() / 2 {
                let text = format!("records before {end} are committed, but no majority has them");
                self.violation = Some(text);
            }
            let epoch = host.node.as_ref().map_or(LeaderEpoch(0), |node| node.epoch());
            self.committed_in.resize(entries.len(), epoch);
            self.committed = entries.to_vec();
        }
    }

    /// If all nodes run and are connected, a leader is elected and all voters learn what it
    /// commits.
    fn check_recovery(&mut self) {
        let dice = self.dice.clone();
        self.cut.clear();
        self.is_calm = true;
        for host in self.hosts.values_mut() {
            (host.paused_until, host.may_crash) = (Duration::ZERO, false);
            if host.node.is_none() {
                host.start(self.now, &dice);
            }
        }
        let (before, end) = (self.committed.len(), self.now + RECOVERY);
        while self.violation.is_none() {
            match self.missing(before) {
                Some(missing) if self.now >= end => self.violation = Some(missing),
                Some(_) => self.run(self.now + Duration::from_secs(1)),
                None => return,
            }
        }
    }

    /// True if one of two voters has never caught up, and withholds its vote until it hears from one
    /// that was removed meanwhile. Its log line tells the operator what to do; see `node/recovery.rs`.
    fn needs_operator(&self) -> bool {
        let logs = self.hosts.values().map(|host| &host.log);
        let Some(newest) = logs.max_by_key(|log| (log.last_epoch(), log.end())) else {
            return false;
        };
        let voters = newest.voters();
        let mut hosts = voters.iter().filter_map(|voter| self.hosts.get(&voter.key.id));
        voters.len() == 2
            && hosts.any(|host| {
                host.node.as_ref().is_some_and(|node| node.withholds_vote(&host.log))
                    && host.log.voters().iter().any(|known| voters.get(known.key.id).is_none())
            })
    }

    /// What the quorum still lacks after failures. It had committed so many records before.
    fn missing(&self, before: usize) -> Option<String> {
        let leaders = self.leaders_now();
        let Some(leader) = leaders.last().and_then(|id| self.hosts.get(id)) else {
            return (!self.needs_operator()).then(|| "no leader is found".to_owned());
        };
        if self.committed.len() <= before {
            return Some("nothing new is committed".to_owned());
        }
        let lags = |voter: &&Voter| {
            let host = self.hosts.get(&voter.key.id).filter(|host| host.key == voter.key);
            let known = host.map(|host| host.node.as_ref().map_or(0, |it| it.high_watermark().0));
            known.is_some_and(|known| known.max(0) as usize + 10 < self.committed.len())
        };
        let late = leader.log.voters().iter().find(lags)?;
        Some(format!("voter {} does not keep up", late.key.id))
    }
}

/// Describes the state of the nodes.
fn describe(world: &World) -> String {
    let line = |host: &Host| {
        let voters: Vec<_> = host.log.voters().iter().map(|voter| voter.key.id.0).collect();
        let (end, epoch) = (host.log.end(), host.log.last_epoch());
        format!(
            "\n{:?} log ends at {end} in epoch {epoch}, voters {voters:?}: {:?}",
            host.key, host.node
        )
    };
    world.hosts.values().map(line).collect()
}

/// Runs one seed; returns the rule that was broken, if any.
fn run(seed: u64, planted: Planted, is_traced: bool) -> Option<String> {
    let mut world = World::new(seed, planted);
    world.hosts.values_mut().for_each(|host| host.is_traced = is_traced);
    world.run(world.now + TROUBLE);
    if world.violation.is_none() {
        world.check_recovery();
    }
    let violation = world.violation.take()?;
    Some(violation + &describe(&world))
}

#[test]
fn the_rules_hold() {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let single = number("RAFT_SEED");
    let is_single = single.is_some();
    let seeds = match single {
        Some(seed) => seed..seed + 1,
        None => 0..number("RAFT_SEEDS").unwrap_or(200),
    };
    for seed in seeds {
        if let Some(violation) = run(seed, Planted::Nothing, is_single) {
            panic!("RAFT_SEED={seed}: {violation}");
        }
    }
}

#[test]
fn planted_faults_are_found() {
    for (planted, first_seed) in [
        (Planted::VoteNotDurable, 347),
        (Planted::ConfirmedUnsynced, 0),
        (Planted::NotTruncated, 0),
        (Planted::CommittedTooEarly, 0),
        // Only rare histories find it, first the one of this seed.
        (Planted::EarlierEpochCommitted, 687),
    ] {
        // After a change of the node, other seeds find it, and the test takes longer.
        let found = (first_seed..5000).find(|seed| run(*seed, planted, false).is_some());
        println!("{planted:?}: seed {found:?}");
        assert!(found.is_some(), "{planted:?} is not found");
    }
}
