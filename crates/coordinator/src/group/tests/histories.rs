//! Groups with random sequences of events: members follow the protocol but crash, stall and return
//! at any time, and the coordinator restarts.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_types::{LeaderEpoch, Offset, SortedMap};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use uuid::Uuid;

use super::{Rig, config};
use crate::group::command::{
    Answer, Command, Commit, FetchOffsets, Heartbeat, Identity, Join, Leave, Leaver, OffsetErrors,
    PartitionCommit, Sync, Synced, WantedOffset,
};
use crate::group::records::GroupRecord;
use crate::group::{ClassicConfig, GroupConfig, Out};

/// Number of members, and of partitions.
const CLIENTS: usize = 4;

/// The state of a member.
#[derive(Clone, Debug, Default)]
struct Client {
    /// Kept when the process of a static member ends.
    instance: Option<Arc<str>>,
    member: Option<Arc<str>>,
    generation: i32,
    /// It has joined this generation, and does not know that it has ended.
    has_joined: bool,
    /// Its partition, and the next offset to read.
    owned: Option<(i32, i64)>,
    waiting: Option<u64>,
    /// As leader: the members to assign partitions to.
    leads: Vec<Arc<str>>,
}

impl Client {
    fn identity(&self) -> Identity {
        Identity {
            group: "g".into(),
            member: self.member.clone().unwrap_or_else(|| "".into()),
            instance: self.instance.clone(),
            generation: self.generation,
        }
    }

    /// Clears what a process loses when it ends.
    fn forget(&mut self) {
        *self = Self { instance: self.instance.clone(), ..Self::default() };
    }

    /// Its static identity or member id.
    fn name(&self) -> Option<Arc<str>> {
        self.instance.clone().or_else(|| self.member.clone())
    }
}

struct World {
    rig: Rig,
    clients: Vec<Client>,
    /// The owner of each partition in each generation.
    owners: SortedMap<(i32, i32), Arc<str>>,
    /// The last accepted commit of each partition.
    committed: SortedMap<i32, i64>,
    /// The client that waits for each ticket, and the offset that it commits.
    commits: SortedMap<u64, (i32, i64)>,
}

impl World {
    fn new(statics: usize) -> Self {
        let rules = GroupConfig {
            classic: ClassicConfig { max_size: 100, ..config().classic },
            ..config()
        };
        let client = |number| Client {
            instance: (number < statics).then(|| format!("static-{number}").into()),
            ..Client::default()
        };
        Self {
            rig: Rig::new(rules),
            clients: (0..CLIENTS).map(client).collect(),
            owners: SortedMap::new(),
            committed: SortedMap::new(),
            commits: SortedMap::new(),
        }
    }

    /// One action of a client or of its environment.
    fn act(&mut self, who: usize, action: u8) {
        match action {
            0..=3 => self.join(who),
            4..=7 => self.sync(who),
            8 | 9 => self.beat(who),
            10..=12 => self.commit(who),
            13 => {
                let leaver = Leaver {
                    reason: None,
                    member: self.clients[who].identity().member,
                    instance: self.clients[who].instance.clone(),
                };
                self.send(who, Command::from(Leave { group: "g".into(), members: vec![leaver] }));
            }
            14 => self.clients[who].forget(),
            15 => {
                self.rig.restart();
                for client in &mut self.clients {
                    client.waiting = None;
                }
                self.commits.clear();
                self.check_commits();
            }
            16 | 17 => self.tick(4),
            _ => self.tick(61),
        }
    }

    fn tick(&mut self, seconds: u64) {
        let decision = self.rig.tick(Duration::from_secs(seconds));
        self.hear(decision);
    }

    fn send(&mut self, who: usize, command: Command) {
        let decision = self.rig.submit(command);
        // An answer that a client no longer waits for is lost.
        self.clients[who].waiting = Some(self.rig.last_ticket);
        self.hear(decision);
    }

    fn join(&mut self, who: usize) {
        let identity = self.clients[who].identity();
        let fresh_id = self.rig.fresh_id();
        let join = Join {
            group: identity.group,
            member: identity.member,
            fresh_id,
            member_id_required: identity.instance.is_none(),
            instance: identity.instance,
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            rebalance_timeout: Duration::from_secs(60),
            session_timeout: Duration::from_secs(10),
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), Bytes::new())],
            reason: None,
            can_skip_assignment: true,
        };
        // It revokes its partition before it joins again.
        self.clients[who].owned = None;
        self.send(who, Command::Join(join));
    }

    fn sync(&mut self, who: usize) {
        let client = &self.clients[who];
        let part =
            |(part, member): (usize, &Arc<str>)| (member.clone(), Bytes::from(vec![part as u8]));
        let assignments = client.leads.iter().enumerate().map(part).collect();
        let identity = client.identity();
        self.send(
            who,
            Command::Sync(Sync { identity, protocol_type: None, protocol: None, assignments }),
        );
    }

    fn beat(&mut self, who: usize) {
        self.send(who, Command::from(Heartbeat(self.clients[who].identity())));
    }

    /// Reads and commits while it owns the partition.
    fn commit(&mut self, who: usize) {
        let Some((partition, position)) = &mut self.clients[who].owned else { return };
        *position += 1;
        let (partition, offset) = (*partition, *position);
        let commit = Commit {
            identity: self.clients[who].identity(),
            offsets: vec![PartitionCommit {
                topic: "t".into(),
                topic_id: Uuid::nil(),
                partition,
                offset: Offset(offset),
                leader_epoch: LeaderEpoch::NONE,
                metadata: "".into(),
            }],
            retention: None,
            version: 9,
        };
        self.commits.insert(self.rig.last_ticket + 1, (partition, offset));
        self.send(who, Command::Commit(commit));
    }

    fn hear(&mut self, decision: Out) {
        // The generations of a deleted group begin again.
        let ends = |record: &GroupRecord| matches!(record, GroupRecord::Group { value: None, .. });
        if decision.records.iter().any(ends) {
            self.owners.clear();
        }
        for (ticket, answer) in decision.answers {
            if let Some((partition, offset)) = self.commits.remove(&ticket.0)
                && matches!(&answer, Answer::Offsets(OffsetErrors { partitions, .. }) if partitions[0].is_ok())
            {
                let before = self.committed.insert(partition, offset).unwrap_or(0);
                assert!(
                    before < offset,
                    "partition {partition} goes from {before} back to {offset}"
                );
            }
            let waits = |client: &Client| client.waiting == Some(ticket.0);
            let Some(who) = self.clients.iter().position(waits) else { continue };
            self.clients[who].waiting = None;
            self.learn(who, answer);
        }
    }

    fn learn(&mut self, who: usize, answer: Answer) {
        let client = &mut self.clients[who];
        match answer {
            Answer::Join(joined) if joined.error == ErrorCode::MemberIdRequired => {
                client.member = Some(joined.member);
            }
            Answer::Join(joined) if joined.error.is_ok() => {
                client.member = Some(joined.member);
                client.generation = joined.generation;
                client.has_joined = true;
                // A leader that must skip the assignment gets the present one.
                let leads = joined.members.into_iter().map(|member| member.member);
                client.leads = if joined.skip_assignment { Vec::new() } else { leads.collect() };
            }
            Answer::Sync(synced) if synced.error.is_ok() => {
                if let Some(part) = synced.assignment.first() {
                    self.own(who, i32::from(*part));
                }
            }
            Answer::Join(_) | Answer::Left(_) => client.forget(),
            Answer::Sync(Synced { error, .. }) | Answer::Done(error) => client.fail(error),
            Answer::Offsets(OffsetErrors { partitions, .. }) => client.fail(partitions[0]),
            _ => {}
        }
    }

    /// A client owns a partition, and begins at the committed offset.
    fn own(&mut self, who: usize, partition: i32) {
        let client = &self.clients[who];
        let (Some(name), generation) = (client.name(), client.generation) else { return };
        let owner = self.owners.entry((generation, partition)).or_insert_with(|| name.clone());
        assert_eq!(*owner, name, "partition {partition} in generation {generation}");
        let position = self.position(partition);
        self.clients[who].owned = Some((partition, position));
    }

    /// The committed offset in the machine.
    fn position(&mut self, partition: i32) -> i64 {
        let wanted = WantedOffset { topic: "t".into(), topic_id: Uuid::nil(), partition };
        let command =
            Command::from(FetchOffsets { group: "g".into(), partitions: Some(vec![wanted]) });
        let decision = self.rig.submit(command);
        let Some((_, Answer::Fetched(Ok(fetched)))) = decision.answers.into_iter().next() else {
            panic!("offsets are not told")
        };
        fetched[0].offset.0.max(0)
    }

    fn check_commits(&mut self) {
        for (partition, offset) in self.committed.clone() {
            assert_eq!(self.position(partition), offset, "partition {partition}");
        }
    }

    /// Lets every client take its next step, and returns whether the group has recovered.
    fn repair(&mut self) -> bool {
        // As in Kafka, a SyncGroup in a stable group does not renew the session. A client that has
        // just got its partition may therefore be removed a moment later, so the group has only
        // recovered once every client has also sent a heartbeat.
        let all_send_heartbeats = self.all_own_a_partition();
        for who in 0..CLIENTS {
            let client = &self.clients[who];
            match client {
                Client { waiting: Some(_), .. } => {}
                Client { has_joined: false, .. } => self.join(who),
                Client { owned: None, .. } => self.sync(who),
                _ => self.beat(who),
            }
        }
        self.tick(1);
        all_send_heartbeats && self.all_own_a_partition()
    }

    /// Returns whether all clients believe that they own a partition in the same generation.
    fn all_own_a_partition(&self) -> bool {
        let generation = self.clients[0].generation;
        let is_well = |client: &Client| client.owned.is_some() && client.generation == generation;
        self.clients.iter().all(is_well)
    }
}

impl Client {
    /// After an error, the client drops the state that was wrong.
    fn fail(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::None => {}
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => self.forget(),
            _ => {
                self.owned = None;
                self.has_joined = false;
            }
        }
    }
}

/// Plays the moves, lets the group recover, and checks that every member can then commit.
fn play(statics: usize, moves: &[(usize, u8)]) {
    let mut world = World::new(statics);
    for &(who, action) in moves {
        world.act(who, action);
    }
    assert!((0..300).any(|_| world.repair()), "the group does not recover");
    (0..CLIENTS).for_each(|who| world.commit(who));
    for client in &world.clients {
        let (partition, position) = client.owned.expect("a member's commit is refused");
        assert_eq!(world.committed.get(&partition), Some(&position));
    }
    world.check_commits();
}

/// Member 3 misses the response to its JoinGroup. It gets its assignment nine seconds later, and
/// its session expires one second after that.
#[test]
fn a_group_recovers_when_a_session_expires_just_after_a_late_sync() {
    let (join, sync, wait) = (0, 4, 16);
    let first_member = [(1, join), (0, wait)];
    let missed_response = [(3, join), (3, join), (3, sync)];
    let rebalance = [(2, join), (0, join), (1, join), (0, wait), (0, wait)];
    play(3, &[&first_member[..], &missed_response, &rebalance].concat());
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        cases: 300,
        ..ProptestConfig::default()
    })]

    /// In any sequence of events, no partition has two owners in a generation, and commits neither
    /// decrease nor get lost in restarts. When the events end, every member gets its share.
    #[test]
    fn no_partition_has_two_owners_and_commits_never_decrease(
        statics in 0..=CLIENTS,
        moves in prop::collection::vec((0..CLIENTS, 0..19_u8), 1..120),
    ) {
        play(statics, &moves);
    }
}
