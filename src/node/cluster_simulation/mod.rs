//! A whole cluster and its clients in one thread, from one seed: three nodes that are controllers and
//! brokers, each with all of its parts, on disks in memory.
//!
//! Nodes are killed, stop, stand still and lose their power; disks fill up, the time is corrected,
//! messages are late, connections break, nodes are cut off in one or both directions, and replicas and
//! leaders are moved. Nothing that was acknowledged is lost, doubled or out of order, deleted topics
//! stay deleted, no partition belongs to two members of a generation, committed offsets stay, and
//! transactions are seen as a whole or not at all: see `../simulation/model.rs`. Metadata and replicas
//! keep the rules of `invariants.rs`. Afterwards clients soon make progress again.
//!
//! A power failure can lose records on one node at a time, and others must have them: more is not
//! promised with two in-sync replicas as the minimum. Any number of processes can be killed.
//!
//! `SEEDS=1000 cargo test --release cluster_simulation` runs that many seeds, `SEED=17` only one, and
//! `SEED=17 TRACE=1` shows what happened.

mod brokers;
mod host;
mod invariants;
mod network;
mod scenarios;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use self::brokers::{
    Brokers, Topics, change_topics, check_always, check_records, create_topics, move_replicas,
    places,
};
use self::host::{End, Host, NODES, Planted, QUANTUM, Timeline};
use self::invariants::{History, check_change, compare_replicas};
use self::network::{CLIENTS, Message, Network};
use super::simulation::clients::{Member, Producer, Surroundings, consume, produce};
use super::simulation::connection::Connection;
use super::simulation::model::Progress;
use super::simulation::transactions::{TransactionalProducer, transact};
use crate::cluster::{ClusterDelta, ClusterImage};
use crate::handlers::BrokerParts;
use crate::sys::memory_disk::Fault;
use crate::sys::random::Random;
use crate::sys::tasks::simulated::{SlowDisk, simulate};
use crate::testing::fuzz::{each_seed, expect_the_same_in_another_process};
use crate::types::BrokerId;

/// How long nodes and network are disturbed.
const TROUBLE: Duration = Duration::from_secs(60);
/// The time in which everything recovers.
const RECOVERY: Duration = Duration::from_secs(90);
/// The longest that a disk takes for a step.
const DISK: Duration = Duration::from_millis(3);

struct World {
    random: Random,
    network: Network,
    now: Duration,
    /// By how much all wall clocks were set forward.
    ahead: Duration,
    hosts: Vec<Host>,
    clients: Timeline,
    brokers: Arc<Brokers>,
    around: Surroundings,
    history: History,
    /// Topics that were created and deleted while nodes were disturbed.
    topics: Arc<Mutex<Topics>>,
    /// Processes are not killed, but their computers lose their power.
    loses_power: bool,
}

impl World {
    fn new(seed: u64, planted: Planted) -> Self {
        let random = Random::from_seed(seed);
        let next = || Random::from_seed(random.next_u64());
        let network = Network::new(next());
        simulate(Some(SlowDisk { random: next(), longest: DISK }));
        Self {
            brokers: Arc::new(Brokers::new(network.of(CLIENTS), next())),
            network,
            now: Duration::ZERO,
            ahead: Duration::ZERO,
            hosts: (1..=NODES).map(|id| Host::new(id, planted)).collect(),
            clients: Timeline::new(Duration::ZERO, Duration::ZERO),
            around: Surroundings { model: Arc::default(), random: next() },
            history: History::default(),
            topics: Arc::default(),
            loses_power: seed % 2 == 1,
            random,
        }
    }

    fn note(&self, what: impl std::fmt::Display) {
        let line = format!("{:>9.3} ── {what}", self.now.as_secs_f64());
        self.around.model.lock().trace.push(line);
    }

    fn connection(&self) -> Connection {
        Connection::on(self.brokers.clone(), self.clients.clock.clone())
    }

    fn host(&mut self, id: i32) -> &mut Host {
        &mut self.hosts[id as usize - 1]
    }

    // ── time ────────────────────────────────────────────────────────────────

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
    }

    fn step(&mut self) {
        for envelope in self.network.arrived(self.now) {
            match (envelope.to, envelope.message) {
                (0, Message::Answer(answer)) => self.network.finish(envelope.call, answer),
                (0, _) => unreachable!("clients are not called"),
                (to, message) => {
                    let network = self.network.clone();
                    self.host(to).receive(network::Envelope { message, ..envelope }, &network);
                }
            }
        }
        self.now += QUANTUM;
        for at in 0..self.hosts.len() {
            if let Some(reason) = self.hosts[at].run_until(self.now, &self.network) {
                let id = self.hosts[at].id;
                self.note(format!("{id} has ended: {reason:?}"));
            }
        }
        self.clients.run_until(self.now);
        let processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        let change = self.brokers.look(processes.clone().map(|it| it.parts.controller.image()));
        if let Some((before, after)) = &change {
            let delta = ClusterDelta::between(before, after);
            self.note_changes(&delta);
            check_change(before, after, &delta);
        }
        for process in processes {
            self.history.check_metadata(&process.parts);
            if let Some((_, newest)) = &change {
                self.history.check_replicas(&process.parts, newest);
            }
        }
        let violations = std::mem::take(&mut self.around.model.lock().violations);
        assert!(violations.is_empty(), "{violations:#?}");
    }

    /// Adds changed partitions to the trace.
    fn note_changes(&self, delta: &ClusterDelta) {
        for change in &delta.changed_partitions {
            let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect::<Vec<_>>();
            let it = &change.after;
            self.note(format!(
                "{}-{}: leader {:?} in {}, isr {:?}, elr {:?} of {:?}",
                change.topic,
                change.partition,
                it.leader.map(|leader| leader.0),
                it.leader_epoch,
                ids(&it.isr),
                ids(&it.elr),
                ids(&it.replicas)
            ));
        }
        for (id, broker) in &delta.brokers {
            let state = broker.as_ref().map(|broker| (broker.epoch, broker.fenced));
            self.note(format!("broker {id}: {state:?}"));
        }
    }

    // ── what goes wrong ─────────────────────────────────────────────────────

    fn start(&mut self, id: i32) {
        let (now, ahead) = (self.now, self.ahead);
        let (network, random) = (self.network.clone(), self.random.clone());
        if self.host(id).process.is_none() {
            self.note(format!("{id} starts"));
            self.host(id).start(now, ahead, &network, &random);
        }
    }

    fn any_node(&self) -> i32 {
        1 + self.random.below(NODES as u64) as i32
    }

    /// The active controller; any node if there is none.
    fn controller(&self) -> i32 {
        let leads = |host: &&Host| {
            host.process.as_ref().is_some_and(|process| process.parts.controller.is_active())
        };
        self.hosts.iter().find(leads).map_or_else(|| self.any_node(), |host| host.id)
    }

    fn disturb(&mut self) {
        let id = match self.random.below(4) {
            0 => self.controller(),
            _ => self.any_node(),
        };
        match self.random.below(23) {
            0..6 => self.repair_nodes(),
            6..10 => self.end(id),
            10 | 11 => {
                self.note(format!("{id} is asked to stop"));
                self.host(id).stop();
            }
            12 | 13 => {
                let until = self.now + self.up_to(15_000);
                self.note(format!("{id} stands still until {until:?}"));
                self.host(id).pause(until);
            }
            14..17 => self.cut(id),
            17 => {
                self.note("the network is bad");
                self.network.disturb(200, 50);
            }
            18 | 19 => self.network.disturb(5, 0),
            // The process ends by it, which the controller cannot tell from a power failure.
            20 | 21 if !self.loses_power => {
                self.note(format!("the disk of {id} fills up"));
                let fault = Fault::full(self.random.below(30));
                self.host(id).disk.break_with(fault);
            }
            _ => {
                let by = self.up_to(120_000);
                self.note(format!("the clocks are set forward by {by:?}"));
                self.ahead += by;
                self.clients.clock.jump(by);
                self.hosts.iter().for_each(|host| host.set_clock_forward(by));
            }
        }
    }

    /// Starts nodes that have ended, and makes room on full disks.
    fn repair_nodes(&mut self) {
        for id in 1..=NODES {
            self.host(id).disk.repair();
            self.start(id);
        }
    }

    fn up_to(&self, millis: u64) -> Duration {
        Duration::from_millis(self.random.below(millis))
    }

    /// Cuts a node off, from another one or all, in one or both directions.
    fn cut(&mut self, id: i32) {
        let until = self.now + self.up_to(15_000);
        let (from, to) = (self.random.below(3) > 0, self.random.below(3) > 0);
        let other = self.any_node();
        let is_alone = self.random.below(2) == 0;
        for other in (0..=NODES).filter(|it| *it != id && (is_alone || *it == other)) {
            if from {
                self.network.cut(id, other, until);
            }
            if to {
                self.network.cut(other, id, until);
            }
        }
        let others = if is_alone { "all".to_owned() } else { other.to_string() };
        self.note(format!("{id} is cut off from {others} until {until:?} ({from}, {to})"));
    }

    fn end(&mut self, id: i32) {
        if self.host(id).process.is_none() || self.loses_power && !self.may_lose_records(id) {
            return;
        }
        let (network, random) = (self.network.clone(), self.random.clone());
        if self.loses_power {
            self.note(format!("{id} loses its power"));
            self.host(id).end(End::PowerLost, &network, Some(&random));
        } else {
            self.note(format!("{id} is killed"));
            self.host(id).end(End::Killed, &network, None);
        }
    }

    /// The records of a node exist elsewhere, and the controller knows which nodes have them.
    fn may_lose_records(&self, id: i32) -> bool {
        let image = self.brokers.image();
        let is_known = |host: &Host| {
            let registration = image.broker(BrokerId(host.id));
            let incarnation = host.process.as_ref().map(|process| process.parts.incarnation_id);
            registration.map(|broker| broker.incarnation_id) == incarnation && incarnation.is_some()
        };
        let others = self.hosts.iter().filter(|host| host.id != id).all(is_known);
        let partitions = image.topics.iter().flat_map(|(_, topic)| topic.partitions.iter());
        others && {
            let mut all = partitions;
            all.all(|it| it.isr.iter().chain(&it.elr).any(|member| member.0 != id))
        }
    }

    // ── a run ───────────────────────────────────────────────────────────────

    fn start_nodes(&mut self) {
        (1..=NODES).for_each(|id| self.start(id));
        let connection = self.connection();
        let created = self.clients.runtime.spawn(create_topics(connection.clone()));
        while !created.is_finished() {
            self.step();
            assert!(self.now < RECOVERY, "no topics are created");
        }
        self.around.model.lock().topics_exist();
    }

    fn live(&mut self) {
        // A replica can be away for longer than the retention time.
        self.around.model.lock().forgets_producers = true;
        self.start_nodes();
        self.spawn_clients();
        let end = self.now + TROUBLE;
        while self.now < end {
            let pause = self.up_to(4000);
            self.run(pause);
            self.disturb();
        }
        self.heal();
    }

    fn spawn_clients(&self) {
        let _runtime = self.clients.runtime.enter();
        let (connection, around) = (|| self.connection(), || self.around.clone());
        for number in 0..3 {
            let producer = Arc::new(Mutex::new(Producer::new(number)));
            tokio::spawn(produce(producer, connection(), around()));
        }
        for number in 0..3 {
            let member = Arc::new(Mutex::new(Member::new(number)));
            tokio::spawn(consume(member, connection(), around()));
        }
        let transactional = (0..2).map(|number| {
            let producer = Arc::new(Mutex::new(TransactionalProducer::new(number)));
            tokio::spawn(transact(producer.clone(), connection(), around()));
            producer
        });
        tokio::spawn(check_always(transactional.collect(), connection(), around()));
        tokio::spawn(change_topics(connection(), around(), self.topics.clone()));
        tokio::spawn(move_replicas(connection(), around()));
    }

    /// Without disturbances, all clients soon make progress, and all nodes are equal in the end.
    fn heal(&mut self) {
        self.note("everything is repaired");
        self.network.heal();
        self.around.model.lock().progress = Progress::default();
        let end = self.now + RECOVERY;
        loop {
            self.repair_nodes();
            self.run(Duration::from_secs(1));
            let Progress { batches, commits, transactions } = self.around.model.lock().progress;
            if batches > 5 && commits > 2 && transactions > 2 {
                break;
            }
            let progress = (batches, commits, transactions);
            assert!(self.now < end, "batches, commits and transactions: {progress:?}");
        }
        self.note("clients make progress");
        self.clients = Timeline::new(self.now, self.ahead);
        self.settle();
        self.compare();
    }

    /// Waits until all replicas are in sync and what clients have begun is done.
    fn settle(&mut self) {
        let end = self.now + RECOVERY;
        let is_complete = |image: &ClusterImage| {
            let mut partitions = image.topics.iter().flat_map(|(_, topic)| topic.partitions.iter());
            partitions.all(|partition| partition.isr.len() == partition.replicas.len())
        };
        while !is_complete(&self.brokers.image()) {
            // A node that stood still can complete its stop this late.
            self.repair_nodes();
            self.run(Duration::from_secs(1));
            assert!(self.now < end, "not all replicas are in sync");
        }
        // Transactions whose producers have gone time out.
        self.run(Duration::from_secs(40));
    }

    fn compare(&mut self) {
        let (connection, around) = (self.connection(), self.around.clone());
        let checked = self.clients.runtime.spawn(async move {
            for place in places() {
                while !check_records(place, true, &connection, &around).await {
                    around.rest(100).await;
                }
            }
        });
        while !checked.is_finished() {
            self.step();
        }
        let parts: Vec<_> =
            self.hosts.iter().map(|host| host.process.as_ref().unwrap().parts.clone()).collect();
        // Records that only show that the controller lives are on their way.
        let offsets = || parts.iter().map(|parts| parts.controller.image().offset);
        let end = self.now + Duration::from_secs(10);
        while offsets().min() != offsets().max() {
            self.step();
            assert!(self.now < end, "the metadata end at {:?}", offsets().collect::<Vec<_>>());
        }
        let image = parts[0].controller.image();
        let topics = self.topics.lock();
        for name in &topics.created {
            assert!(image.topic(name).is_some(), "{name} was created and does not exist");
        }
        for name in &topics.deleted {
            assert!(image.topic(name).is_none(), "{name} was deleted and exists");
            let has_log = |parts: &Arc<BrokerParts>| parts.partitions.get(name, 0).is_ok();
            assert!(!parts.iter().any(has_log), "{name} was deleted and has a log");
        }
        compare_replicas(&parts, &image);
    }
}

impl Drop for World {
    fn drop(&mut self) {
        simulate(None);
        if std::thread::panicking() || std::env::var_os("TRACE").is_some() {
            println!("{}", self.around.model.lock().trace.join("\n"));
        }
    }
}

#[test]
fn a_cluster_keeps_what_it_has_acknowledged() {
    each_seed(1, |seed| World::new(seed, Planted::Nothing).live());
}

/// Nothing but the seed decides what happens: another process sees the same.
#[test]
fn the_same_seed_gives_the_same_trace() {
    let mut world = World::new(0, Planted::Nothing);
    world.start_nodes();
    world.spawn_clients();
    world.run(Duration::from_secs(3));
    expect_the_same_in_another_process(&world.around.model.lock().trace);
}

/// The simulation finds errors: each of these within so many seeds.
#[test]
fn planted_errors_are_found() {
    let all = [
        (Planted::NoEligibleReplicas, 100),
        (Planted::NoMinimum, 100),
        (Planted::UncleanElections, 100),
        (Planted::MetadataNotSynced, 100),
    ];
    for (planted, most) in all {
        let found = (0..most).find(|seed| {
            let run = || World::new(*seed, planted).live();
            std::panic::catch_unwind(run).is_err()
        });
        println!("{planted:?}: seed {found:?}");
        assert!(found.is_some(), "{planted:?}");
    }
}
