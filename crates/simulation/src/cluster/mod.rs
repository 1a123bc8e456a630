//! A whole cluster and its clients in one thread, from one seed: three brokers and three controllers,
//! together or apart, each with all of its parts, on disks in memory.
//!
//! The seed draws the set-up (`deployment.rs`), the failures of processes, disks and the network
//! (`faults.rs`), and what an operator does (`operator.rs`). Nothing that was acknowledged is lost,
//! doubled or out of order, deleted topics stay deleted, no partition belongs to two members of a
//! generation, committed offsets stay, and transactions are seen as a whole or not at all: see
//! `../model.rs`. Metadata and replicas keep the rules of `invariants.rs`. When the faults
//! end, everything recovers in the times that `progress.rs` checks.
//!
//! Any number of processes can be killed. Some seeds also damage files (`damage.rs`), or take a node's
//! power or disk (`outages.rs`), but only when the last such loss has healed (`losses.rs`).
//! `beyond_model.rs` has the seeds in which losses pile up, and less is promised.
//!
//! Background jobs overtake each other between their steps, and some seeds keep them busy (`jobs.rs`). No
//! node finds damage that is not there (`alarms.rs`), and each replica has what clients may see
//! (`contents.rs`). `../excuses.rs` names the deviations that the checks tolerate.
//!
//! `groups/` runs consumer, share and streams groups on the same cluster, with the same faults.
//! `tiering/` adds tiered topics and a failing store.
//! `single_node.rs`, `windows.rs` and `replication.rs` are smaller deployments with faults and seeds of their own.
//! `planted.rs` has the errors that test the simulation itself.
//!
//! `SEEDS=1000 cargo test --profile seeds --lib a_cluster_keeps` runs that many seeds, `SEED=17` only one, and
//! `SEED=17 TRACE=1` shows what happened.

mod admin;
mod alarms;
mod applications;
mod beyond_model;
mod brokers;
mod contents;
mod copies;
mod damage;
mod deployment;
mod faults;
mod groups;
mod host;
mod invariants;
mod jobs;
mod losses;
mod network;
mod operator;
mod outages;
mod planted;
mod progress;
mod releases;
mod replication;
mod scale;
mod scenarios;
mod settings;
mod single_node;
mod tiering;
mod windows;

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_config::keys;
use ottla_metadata::cluster::ClusterDelta;
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_system::sys::random::Random;
use ottla_system::sys::tasks::simulated::{SlowDisk, delay_jobs, simulate};
use ottla_system::testing::fuzz::expect_the_same_in_another_process;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use self::applications::Applications;
use self::brokers::{Brokers, Topics, check_records, create_topics, places};
use self::copies::Committed;
use self::damage::Flips;
use self::deployment::{Deployment, Hazards};
use self::host::{Host, Process, Timeline};
use self::invariants::{History, check_structure, compare_replicas, has_uncommitted_records};
use self::jobs::LittleRoom;
use self::losses::Unhealed;
use self::network::{CLIENTS, Message, Network};
use self::planted::Planted;
use super::clients::Surroundings;
use super::connection::Connection;
use super::excuses::each_seed;
use super::model::Kind;

/// How long nodes and network are disturbed.
const TROUBLE: Duration = Duration::from_secs(60);
/// The time in which everything recovers.
const RECOVERY: Duration = Duration::from_secs(90);
/// The longest that a disk takes for a step.
const DISK: Duration = Duration::from_millis(3);
/// Interval between checks of all replicas. After each step, they would be most of a seed's work.
const INSPECTION: Duration = Duration::from_millis(500);

struct World {
    random: Random,
    network: Network,
    now: Duration,
    /// By how much all wall clocks were set forward.
    ahead: Duration,
    deployment: Deployment,
    hosts: Vec<Host>,
    applications: Applications,
    /// The operator's last request to add or remove a voter.
    voter_change: Option<JoinHandle<()>>,
    clients: Timeline,
    brokers: Arc<Brokers>,
    around: Surroundings,
    history: History,
    committed: Committed,
    flips: Arc<Mutex<Flips>>,
    /// All controllers were voters with the same log after the last loss or damage of metadata.
    voters_are_sound: bool,
    unhealed: Option<Unhealed>,
    /// So much is destroyed that nothing else is promised.
    checks_only_panics: bool,
    /// The node whose clock is wrong, and until when at most.
    skewed: Option<(i32, Duration)>,
    /// Topics that were created and deleted while nodes were disturbed.
    topics: Arc<Mutex<Topics>>,
    /// Processes are not killed, but their computers lose their power.
    loses_power: bool,
    /// The clients are those of `groups/`.
    has_only_groups: bool,
    store: Option<Arc<tiering::MemoryStore>>,
    little_room: Option<LittleRoom>,
    next_inspection: Duration,
}

impl World {
    /// The small set-up, which is the same for all seeds.
    fn new(seed: u64, planted: Planted) -> Self {
        Self::deploy(seed, Deployment::small(planted))
    }

    /// A set-up that the seed draws. Most of those with drawn settings have busy jobs.
    fn of_seed(seed: u64) -> Self {
        let random = Random::from_seed(!seed);
        let deployment = Deployment::of_seed(seed, &random).with_hazards(seed);
        let deployment = deployment.often_with_busy_jobs(seed, &random);
        let world = Self::deploy(seed, deployment);
        delay_jobs(random);
        world
    }

    fn deploy(seed: u64, deployment: Deployment) -> Self {
        let random = Random::from_seed(seed);
        let next = || Random::from_seed(random.next_u64());
        let max_idle = deployment.config(1).millis(keys::CONNECTIONS_MAX_IDLE_MS);
        let network = Network::new(next(), max_idle);
        simulate(Some(SlowDisk { random: next(), longest: DISK }));
        let flips = Arc::<Mutex<Flips>>::default();
        let mut world = Self {
            brokers: Arc::new(Brokers::new(
                network.of(CLIENTS),
                deployment.replicas(),
                next(),
                flips.clone(),
            )),
            network,
            now: Duration::ZERO,
            ahead: Duration::ZERO,
            hosts: deployment.ids().map(|id| Host::new(id, deployment.planted)).collect(),
            applications: Applications::new(),
            voter_change: None,
            clients: Timeline::new(Duration::ZERO, Duration::ZERO),
            around: Surroundings { model: Arc::default(), random: next() },
            history: History::new(deployment.min_isr()),
            committed: Committed::default(),
            flips,
            voters_are_sound: false,
            unhealed: None,
            checks_only_panics: false,
            skewed: None,
            topics: Arc::default(),
            loses_power: seed % 2 == 1
                && deployment.min_isr() > 1
                && deployment.hazards == Hazards::default(),
            has_only_groups: false,
            store: None,
            little_room: None,
            next_inspection: Duration::ZERO,
            deployment,
            random,
        };
        world.note(format!("{:?}", world.deployment));
        for id in world.deployment.ids() {
            world.network.set_name(id, &world.deployment.node(id).host);
            world.format(id, world.deployment.first_format_flags(id));
        }
        world
    }

    fn note(&self, what: impl std::fmt::Display) {
        let line = format!("{:>9.3} ── {what}", self.now.as_secs_f64());
        self.around.model.lock().trace.push(line);
    }

    fn connection(&self) -> Connection {
        Connection::on(self.brokers.clone(), self.clients.clock.clone())
    }

    /// A connection whose requests all go to one broker.
    fn connection_to(&self, broker: i32) -> Connection {
        Connection::on(Arc::new(self.brokers.only(broker)), self.clients.clock.clone())
    }

    /// A connection that finds the coordinator of a transactional id.
    fn connection_of(&self, transactional_id: &str) -> Connection {
        let route = self.brokers.for_producer(transactional_id);
        Connection::on(Arc::new(route), self.clients.clock.clone())
    }

    fn process(&self, id: i32) -> Option<&Process> {
        self.hosts[id as usize - 1].process.as_ref()
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        self.hosts.iter().filter_map(|host| host.process.as_ref())
    }

    fn disk(&self, id: i32) -> &MemoryDisk {
        &self.hosts[id as usize - 1].disk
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
        self.step_by(self.deployment.quantum);
    }

    fn step_by(&mut self, quantum: Duration) {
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
        self.now += quantum;
        self.store.iter().for_each(|store| store.advance_to(self.now));
        for at in 0..self.hosts.len() {
            let id = self.hosts[at].id;
            self.hosts[at].windows.iter().for_each(|rules| rules.pass(quantum));
            self.hosts[at].alarms.was_running = self.process(id).is_some_and(Process::is_running);
            let _in_log_lines = tracing::info_span!("node", id, at = ?self.now).entered();
            if let Some(reason) = self.hosts[at].run_until(self.now, &self.network) {
                self.note(format!("{id} has ended: {reason:?}"));
            }
        }
        self.clients.run_until(self.now);
        let last: Vec<_> = self.hosts.iter_mut().filter_map(|it| it.last_image.take()).collect();
        let processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        self.brokers.look_at_controllers(processes.clone().map(|it| &it.parts.controller));
        let change =
            self.brokers.look(processes.clone().map(|it| it.parts.controller.image()).chain(last));
        let is_inside_model = !self.deployment.hazards.beyond_model;
        if let Some((before, after)) = &change {
            let delta = ClusterDelta::between(before, after);
            self.note_changes(&delta);
            self.note_orders(before, after);
            if is_inside_model {
                self.history.check_change(before, after, &delta);
            }
            self.note_removals(after, &delta);
        }
        for process in self.hosts.iter().filter_map(|host| host.process.as_ref()) {
            self.brokers.note_applied(process.parts.node_id, &process.parts.image.borrow());
            if !self.checks_only_panics {
                self.history.check_metadata(&process.parts);
            }
            if is_inside_model && let Some((_, newest)) = &change {
                let model = &mut self.around.model.lock();
                self.history.check_replicas(&process.parts, newest, model);
            }
        }
        self.check_deleted_objects();
        if is_inside_model && self.now >= self.next_inspection {
            self.inspect();
        }
        self.correct_clock();
        self.watch_room();
        let violations = std::mem::take(&mut self.around.model.lock().violations);
        assert!(violations.is_empty() || self.checks_only_panics, "{violations:#?}");
    }

    /// Checks the replicas and the alarms of all processes.
    fn inspect(&mut self) {
        self.next_inspection = self.now + INSPECTION;
        if self.deployment.hazards.surroundings {
            self.expect_no_failure();
        }
        for host in &mut self.hosts {
            let Some(process) = &host.process else { continue };
            let replicas = process.parts.partitions.online();
            replicas.iter().for_each(|it| check_structure(process.parts.node_id, it));
            // Other set-ups damage files by hand.
            if self.deployment.hazards.surroundings {
                host.check_alarms(&replicas, &self.history.forged);
            }
        }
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

    // ── nodes ───────────────────────────────────────────────────────────────

    /// Runs `ottla storage format` if there are flags for it.
    fn format(&mut self, id: i32, flags: Option<String>) {
        if let Some(flags) = flags {
            let (config, random) = (self.deployment.config(id), self.random.clone());
            self.host(id).format(&config, &flags, random);
        }
    }

    fn start(&mut self, id: i32) {
        let (now, ahead) = (self.now, self.ahead);
        let (network, random) = (self.network.clone(), self.random.clone());
        if self.host(id).process.is_none() {
            self.remove_outdated_logs(id);
            self.note(format!("{id} starts"));
            if let Some(unhealed) = self.unhealed.as_mut().filter(|it| it.node == id) {
                unhealed.needs_restart = false;
            }
            if self.flips.lock().cost_records(id) {
                self.history.may_have_lost_records(id);
            }
            let config = self.deployment.config(id);
            self.host(id).start(config, now, ahead, &network, &random);
        }
    }

    fn any_node(&self) -> i32 {
        1 + self.random.below(self.hosts.len() as u64) as i32
    }

    /// The active controller; any node if there is none.
    fn controller(&self) -> i32 {
        let leads = |host: &&Host| {
            host.process.as_ref().is_some_and(|process| process.parts.controller.is_active())
        };
        self.hosts.iter().find(leads).map_or_else(|| self.any_node(), |host| host.id)
    }

    // ── a run ───────────────────────────────────────────────────────────────

    fn start_nodes(&mut self) {
        self.start_nodes_with(&Kind::ALL);
    }

    fn start_nodes_with(&mut self, topics: &'static [Kind]) {
        self.deployment.ids().for_each(|id| self.start(id));
        let creating = create_topics(self.connection(), topics, self.deployment.replicas());
        self.finish("topics are created", creating);
        self.around.model.lock().topics_exist();
    }

    fn live(&mut self) {
        self.start_nodes();
        self.live_with_topics();
    }

    fn live_with_topics(&mut self) {
        if self.deployment.hazards.busy_jobs {
            self.keep_jobs_busy();
        }
        self.spawn_clients();
        // An operator waits for a healthy cluster. Faults pile up higher without one.
        let has_operator = self.deployment.planted == Planted::Nothing && self.random.below(4) > 0;
        let mut trouble = Duration::ZERO;
        while trouble < TROUBLE {
            let pause = self.up_to(4000);
            self.run(pause);
            trouble += pause;
            self.check_compacted_replicas();
            if self.deployment.hazards.busy_jobs {
                trouble += self.disturb_jobs();
            }
            self.disturb_tiering();
            match self.random.below(12) {
                0 if has_operator => self.operate(),
                _ => self.disturb(),
            }
        }
        self.note("everything is repaired");
        self.heal();
        self.expect_progress();
        self.settle();
        self.expect_repairs();
        let minutes = match self.random.below(1000) {
            // Such a cluster never rests.
            _ if self.deployment.hazards.busy_jobs => 0,
            0 => 125,
            1..16 => 11,
            _ => 0,
        };
        self.rest(Duration::from_mins(minutes));
        if minutes > 0 {
            self.spawn_clients();
            self.expect_progress();
            self.settle();
        }
        self.compare();
    }

    fn expect_no_failure(&self) {
        for host in &self.hosts {
            assert_eq!(host.unexplained_failures, [""; 0], "{} has failed", host.id);
        }
    }

    fn compare(&mut self) {
        self.expect_repairs();
        self.flips.lock().trust_indexes();
        self.expect_no_failure();
        self.read_all_records();
        self.compare_nodes();
    }

    fn read_all_records(&mut self) {
        self.wait_for_commits();
        let (connection, around) = (self.connection(), self.around.clone());
        let image = self.brokers.image();
        self.finish("all records are read", async move {
            for place in places().filter(|(kind, _)| image.topic(kind.topic()).is_some()) {
                while !check_records(place, true, &connection, &around).await {
                    around.rest(100).await;
                }
            }
        });
    }

    /// Even without clients, records can be on their way: those that show that the controller lives,
    /// and those of a coordinator whose groups or transactions expire. After a restart, a replica also
    /// needs a moment to learn what was committed. Returns all nodes.
    fn wait_for_commits(&mut self) -> Vec<Arc<BrokerParts>> {
        let parts: Vec<_> =
            self.hosts.iter().map(|host| host.process.as_ref().unwrap().parts.clone()).collect();
        let offsets = || parts.iter().map(|parts| parts.controller.image().offset);
        let end = self.now + Duration::from_secs(10);
        while offsets().min() != offsets().max() || has_uncommitted_records(&parts) {
            self.step();
            let offsets = || offsets().collect::<Vec<_>>();
            assert!(
                self.now < end,
                "records stay uncommitted; the metadata end at {:?}",
                offsets()
            );
        }
        parts
    }

    fn compare_nodes(&mut self) {
        let parts = self.wait_for_commits();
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
        drop(topics);
        let epochs = [self.history.wrong_epochs.clone(), self.history.adopted_epochs.clone()];
        let end = self.now + RECOVERY;
        compare_replicas(&parts, &image, &epochs, &mut |reason| {
            assert!(self.now < end, "a replica does not serve its remote records: {reason}");
            self.step();
        });
        self.compare_contents();
        if self.deployment.hazards.surroundings {
            self.check_what_is_set_aside();
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        simulate(None);
        if std::thread::panicking() || std::env::var_os("TRACE").is_some() {
            println!("{}", self.around.model.lock().trace.join("\n"));
            for Process { parts, .. } in self.processes() {
                for replica in parts.partitions.online() {
                    let (name, offsets) = (replica.name(), replica.offsets());
                    let bases: Vec<_> =
                        replica.in_log(|log| log.segments().map(|it| it.base().0).collect());
                    println!("{name} on {}: {offsets:?}, segments {bases:?}", parts.node_id);
                }
            }
        }
    }
}

#[test]
fn a_cluster_keeps_what_it_has_acknowledged() {
    each_seed(4, |seed| World::of_seed(seed).live());
}

/// Nothing but the seed decides what happens: another process sees the same.
#[test]
fn the_same_seed_gives_the_same_trace() {
    let mut world = World::of_seed(1);
    world.start_nodes();
    world.keep_jobs_busy();
    world.spawn_clients();
    world.run(Duration::from_secs(5));
    expect_the_same_in_another_process(&world.around.model.lock().trace);
}

/// The simulation finds errors: each of these within so many seeds.
#[test]
fn planted_errors_are_found() {
    let all = [
        (Planted::NoEligibleReplicas, "enough candidates remain"),
        (Planted::NoMinimum, "enough candidates remain"),
        (Planted::UncleanElections, "lacks records before"),
    ];
    for (error, text) in all {
        planted::expect_found(&[(error, 100)], &[text], |seed, error| {
            let mut world = World::new(seed, error);
            world.live();
            world
        });
    }
}
