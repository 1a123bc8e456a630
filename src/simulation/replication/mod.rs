//! The replicas of one partition on three brokers, in one thread and from one seed, with the
//! decisions of the real controller. Brokers are killed, stopped and lose their power; messages are
//! late or lost; connections fail; the ISR changes and leaders are elected.
//!
//! Producers use acks=all with two in-sync replicas as the minimum. No record that was acknowledged
//! or read is ever lost or replaced, and in the end all replicas are equal.
//!
//! A power failure can lose records on one broker at a time, and other brokers must have them: more
//! is not promised with a minimum of two. Any number of processes can be killed.
//!
//! `SEEDS=10000 cargo test --release simulation::replication` runs that many seeds, `SEED=17` only one,
//! and `SEED=17 TRACE=1` shows what happened.

mod host;
mod model;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use self::host::{Answer, Host, Process, TOPIC};
use self::model::Model;
use crate::cluster::{ClusterImage, PartitionRegistration, feature_level, features};
use crate::config::{Config, RuntimeConfig};
use crate::controller::{
    AlterPartitions, Answer as Decided, BrokerHeartbeat, Command, ControllerMachine,
    ControllerOptions, CreateTopic, CreateTopics, ElectLeaders, ElectionKind, PartitionRef,
    SettingRules,
};
use crate::node::replication;
use crate::partition::isr::{IsrAnswer, IsrChange};
use crate::partition::replication::isr_requests::IsrRequest;
use crate::partition::{CommitError, FetchingReplica, Position};
use crate::sys::clock::{Clock as _, ManualClock};
use crate::sys::random::Random;
use crate::testing::fuzz::each_seed;
use crate::types::{BrokerId, Timestamp};
use ottla_metadata::replicated::{Decision, Machine as _, Now, Ticket};

const BROKERS: i32 = 3;
const TROUBLE: Duration = Duration::from_secs(40);
const RECOVERY: Duration = Duration::from_secs(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// An intentional error. The checks must find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    Nothing,
    /// Leaders send a high watermark that is one too high.
    HighWatermarkTooHigh,
    /// Followers keep records that their leader does not have.
    NotTruncated,
    /// After a power failure the file with leader epochs is an old one.
    OldEpochFile,
    /// A restarted broker leads as before, although it has not registered again.
    LeadsUnregistered,
    /// Leaders do not notice that a follower has restarted.
    NoBrokerEpochs,
}

/// A process: the broker, and which of its lives.
type Life = (BrokerId, u64);

enum Event {
    /// A broker registers or sends a heartbeat.
    Beat(Life),
    Metadata(Life, Arc<ClusterImage>),
    /// A follower sends its next fetch, unless one is in flight.
    Fetch(Life),
    FetchRequest {
        leader: BrokerId,
        from: Life,
        replica: FetchingReplica,
        call: u64,
        asked: Position,
    },
    FetchAnswer(Life, u64, Answer),
    /// A leader looks for replicas to add to the ISR or to remove from it.
    CheckIsr(Life),
    IsrRequest(Life, IsrRequest),
    IsrAnswer(Life, IsrChange, Option<IsrAnswer>),
    Maintenance(Life),
    Produce,
    Consume,
    Trouble,
}

type Committing = Pin<Box<dyn Future<Output = Result<(), CommitError>>>>;

/// A produce request that is not answered yet.
struct Produced {
    by: BrokerId,
    first_offset: i64,
    values: Vec<u64>,
    committing: Committing,
}

struct World {
    clock: Arc<ManualClock>,
    dice: Random,
    planted: Planted,
    /// Computers lose their power; otherwise only processes end.
    loses_power: bool,
    controller: ControllerMachine,
    hosts: BTreeMap<BrokerId, Host>,
    events: BTreeMap<(Duration, u64), Event>,
    counter: u64,
    /// Connections that are interrupted until then.
    cut: BTreeMap<(BrokerId, BrokerId), Duration>,
    producing: Vec<Produced>,
    next_value: u64,
    model: Model,
    is_calm: bool,
}

impl World {
    fn new(seed: u64, planted: Planted) -> Self {
        let dice = Random::from_seed(seed);
        let clock = ManualClock::starting_at(Timestamp(1_700_000_000_000));
        clock.advance(Duration::from_secs(100));
        let loses_power = seed.is_multiple_of(2);
        let options = ControllerOptions {
            session_timeout: Duration::from_secs(3),
            max_idle_interval: Duration::ZERO,
            ..ControllerOptions::default()
        };
        let rules = SettingRules::new(RuntimeConfig::new(Config::from_overrides(&[]).unwrap()));
        let image = ClusterImage::empty("cluster");
        let random = Random::from_seed(dice.next_u64());
        let controller = ControllerMachine::new(image, options, Arc::new(rules), random);
        let hosts = (1..=BROKERS).map(|id| (BrokerId(id), Host::new(id, clock.clone()))).collect();
        let mut world = Self {
            clock,
            planted,
            loses_power,
            controller,
            hosts,
            events: BTreeMap::new(),
            counter: 0,
            cut: BTreeMap::new(),
            producing: Vec::new(),
            next_value: 0,
            model: Model::default(),
            is_calm: true,
            dice,
        };
        world.begin();
        world
    }

    /// Starts the controller and the brokers, and creates the topic.
    fn begin(&mut self) {
        let elr = i16::from(self.loses_power || self.dice.below(2) == 0);
        let levels = [("metadata.version", 33), (features::ELR_VERSION, elr)];
        let levels = levels.iter().filter(|(_, level)| *level > 0);
        let bootstrap = levels.map(|(name, level)| feature_level(name, *level).into());
        let decision = self.controller.activate(self.at(), &bootstrap.collect::<Vec<_>>());
        self.carry_out(decision);
        for id in self.ids() {
            self.start(id);
        }
        self.run(Duration::from_secs(5));
        let topic = CreateTopic {
            name: TOPIC.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments: vec![(0, self.ids())],
            settings: vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))],
        };
        let created = self.ask(CreateTopics { topics: vec![topic], validate_only: false }.into());
        let Decided::CreatedTopics(results) = created else { panic!("{created:?}") };
        results.into_iter().for_each(|result| drop(result.unwrap()));
        for event in [Event::Produce, Event::Consume, Event::Trouble] {
            self.after(Duration::ZERO, event);
        }
    }

    fn ids(&self) -> Vec<BrokerId> {
        self.hosts.keys().copied().collect()
    }

    fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    fn note(&mut self, what: impl Into<String>) {
        let line = format!("{:9.3} {}", self.now().as_secs_f64(), what.into());
        self.model.trace.push(line);
    }

    // ── time and messages ───────────────────────────────────────────────────

    fn run(&mut self, duration: Duration) {
        let end = self.now() + duration;
        while self.model.violation.is_none() {
            let deadline = self.controller.deadline().unwrap_or(Duration::MAX);
            let event = self.events.first_key_value().map_or(Duration::MAX, |((at, _), _)| *at);
            let next = deadline.min(event);
            if next > end {
                self.clock.advance(end.saturating_sub(self.now()));
                return;
            }
            self.clock.advance(next.saturating_sub(self.now()));
            if deadline <= event {
                let decision = self.controller.expire(self.at());
                self.carry_out(decision);
            } else if let Some((_, event)) = self.events.pop_first() {
                self.handle(event);
            }
            self.answer_producers();
        }
    }

    fn after(&mut self, delay: Duration, event: Event) {
        self.counter += 1;
        self.events.insert((self.now() + delay, self.counter), event);
    }

    fn soon(&mut self, within_ms: u64, event: Event) {
        let delay = Duration::from_micros(1 + self.dice.below(within_ms * 1000));
        self.after(delay, event);
    }

    /// Sends a message, which can be late. A lost one gets lost with its connection, so that the
    /// sender notices it.
    fn send(&mut self, event: Event, lost: Event) {
        match self.dice.below(if self.is_calm { 1 } else { 60 }) {
            59 => self.after(REQUEST_TIMEOUT, lost),
            58 => self.soon(3000, event),
            _ => self.soon(5, event),
        }
    }

    fn is_cut(&self, one: BrokerId, other: BrokerId) -> bool {
        let until = self.cut.get(&(one.min(other), one.max(other)));
        until.is_some_and(|until| *until > self.now())
    }

    /// The process if it still runs.
    fn process(&mut self, (id, life): Life) -> Option<&mut Process> {
        let host = self.hosts.get_mut(&id).filter(|host| host.life == life)?;
        host.process.as_mut()
    }

    // ── the controller ──────────────────────────────────────────────────────

    fn at(&self) -> Now {
        let next_offset = self.controller.image().offset + 1;
        Now { wall: self.clock.wall(), monotonic: self.now(), next_offset }
    }

    fn ask(&mut self, command: Command) -> Decided {
        let decision = self.controller.decide(self.at(), Ticket(1), command);
        self.carry_out(decision).pop().unwrap()
    }

    /// Appends the records of a decision, which are committed at once, and publishes them.
    fn carry_out(
        &mut self,
        decision: Decision<crate::cluster::records::MetadataRecord, Decided>,
    ) -> Vec<Decided> {
        if !decision.records.is_empty() {
            for record in &decision.records {
                let offset = self.controller.image().offset + 1;
                self.controller.replay(offset, record).unwrap();
            }
            let image = Arc::new(self.controller.image().stable().clone());
            if let Some(partition) = image.partition(TOPIC, 0) {
                self.note(describe(partition));
            }
            for (id, life) in self.lives() {
                let late = if self.is_calm || self.dice.below(20) > 0 { 30 } else { 3000 };
                self.soon(late, Event::Metadata((id, life), image.clone()));
            }
        }
        decision.answers.into_iter().map(|(_, answer)| answer).collect()
    }

    fn lives(&self) -> Vec<Life> {
        self.hosts.values().map(|host| (host.id, host.life)).collect()
    }

    fn registration(&self) -> PartitionRegistration {
        self.controller.image().partition(TOPIC, 0).cloned().unwrap_or_default()
    }

    fn beat(&mut self, life: Life) {
        let levels = features::supported();
        let Some(process) = self.process(life) else { return };
        let command = match process.epoch {
            None => {
                process.registration.features = levels;
                process.registration.clone().into()
            }
            Some(epoch) => BrokerHeartbeat {
                id: life.0,
                epoch,
                metadata_offset: process.image.offset,
                want_fence: false,
                want_shut_down: false,
                offline_directories: Vec::new(),
                cordoned_directories: None,
            }
            .into(),
        };
        self.soon(1000, Event::Beat(life));
        if !self.is_calm && self.dice.below(20) == 0 {
            return;
        }
        if let Decided::BrokerEpoch(epoch) = self.ask(command)
            && let Some(process) = self.process(life)
        {
            process.epoch = Some(epoch);
            self.note(format!("{} has registered", life.0));
        }
    }

    // ── brokers ─────────────────────────────────────────────────────────────

    fn start(&mut self, id: BrokerId) {
        let (dice, planted) = (self.dice.clone(), self.planted);
        let cluster_id = self.controller.image().cluster_id.clone();
        let Some(host) = self.hosts.get_mut(&id).filter(|host| host.process.is_none()) else {
            return;
        };
        host.start(&cluster_id, &dice, planted);
        let life = (id, host.life);
        self.note(format!("{id} starts"));
        self.soon(10, Event::Beat(life));
        self.soon(500, Event::CheckIsr(life));
        self.soon(3000, Event::Maintenance(life));
        let image = Arc::new(self.controller.image().stable().clone());
        self.soon(100, Event::Metadata(life, image));
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Beat(life) => self.beat(life),
            Event::Metadata((id, life), image) => {
                if let Some(host) = self.hosts.get_mut(&id).filter(|host| host.life == life) {
                    host.apply(&image);
                    self.soon(2, Event::Fetch((id, life)));
                }
            }
            Event::Fetch(life) => self.fetch(life),
            Event::FetchRequest { leader, from, replica, call, asked } => {
                self.serve(leader, from, replica, call, &asked);
            }
            Event::FetchAnswer(life, call, answer) => self.fetched(life, call, &answer),
            Event::CheckIsr(life) => {
                self.soon(1000, Event::CheckIsr(life));
                self.request_isr(life);
            }
            Event::IsrRequest(life, request) => {
                let epoch = self.process(life).and_then(|process| process.epoch).unwrap_or(-1);
                let command = replication::command(&request);
                let command =
                    AlterPartitions { broker: life.0, epoch, changes: vec![command] }.into();
                let answer = match self.ask(command) {
                    Decided::AlteredPartitions(mut results) => {
                        replication::answer(results.pop().unwrap())
                    }
                    _ => None,
                };
                let lost = Event::IsrAnswer(life, request.change.clone(), None);
                self.send(Event::IsrAnswer(life, request.change, answer), lost);
            }
            Event::IsrAnswer(life, change, answer) => self.isr_answered(life, change, answer),
            Event::Maintenance(life) => {
                let dice = self.dice.clone();
                if let Some(process) = self.process(life) {
                    process.run_job(&dice);
                    self.soon(3000, Event::Maintenance(life));
                }
            }
            Event::Produce => self.produce(),
            Event::Consume => self.consume(),
            Event::Trouble => self.cause_trouble(),
        }
    }

    fn fetch(&mut self, life: Life) {
        self.counter += 1;
        let (call, planted) = (self.counter, self.planted);
        let Some(process) = self.process(life) else { return };
        let broker_epoch = match planted {
            Planted::NoBrokerEpochs => -1,
            _ => process.epoch.unwrap_or(-1),
        };
        let Some(following) = process.following.as_mut().filter(|it| it.call.is_none()) else {
            return;
        };
        following.call = Some(call);
        let (leader, asked) = (following.leader, following.position);
        let replica = FetchingReplica { broker: life.0, broker_epoch };
        let lost = Event::FetchAnswer(life, call, UNREACHABLE);
        self.send(Event::FetchRequest { leader, from: life, replica, call, asked }, lost);
    }

    fn serve(
        &mut self,
        leader: BrokerId,
        from: Life,
        replica: FetchingReplica,
        call: u64,
        asked: &Position,
    ) {
        let lost = Event::FetchAnswer(from, call, UNREACHABLE);
        let is_cut = self.is_cut(leader, from.0);
        let Some(host) = self.hosts.get(&leader).filter(|_| !is_cut) else {
            return self.after(REQUEST_TIMEOUT, lost);
        };
        let life = (leader, host.life);
        // Clients reach a broker only after it has registered.
        let process = host.process.as_ref().filter(|process| process.is_serving());
        let Some(process) = process else { return self.soon(10, lost) };
        let (answer, joins) = process.serve(replica, asked);
        self.send(Event::FetchAnswer(from, call, answer), lost);
        if joins {
            self.request_isr(life);
        }
    }

    fn fetched(&mut self, life: Life, call: u64, answer: &Answer) {
        let Some(process) = self.process(life) else { return };
        if process.following.is_none_or(|following| following.call != Some(call)) {
            return;
        }
        let is_idle = matches!(answer, Answer::Fetched(fetched) if fetched.records.is_empty());
        let pause = match process.fetched(answer) {
            false => 300,
            true if is_idle => 100,
            true => 10,
        };
        self.soon(pause, Event::Fetch(life));
    }

    fn request_isr(&mut self, life: Life) {
        let Some(process) = self.process(life) else { return };
        let change = process.partition().and_then(|partition| partition.request_isr());
        if let Some((topic_id, change)) = process.topic_id().zip(change) {
            let lost = Event::IsrAnswer(life, change.clone(), None);
            let request = IsrRequest { topic_id, partition: 0, change };
            self.send(Event::IsrRequest(life, request), lost);
        }
    }

    fn isr_answered(&mut self, life: Life, change: IsrChange, answer: Option<IsrAnswer>) {
        let Some(process) = self.process(life) else { return };
        match answer {
            Some(answer) => process.isr_answered(&change, answer),
            None => {
                let waits = process.partition().is_some_and(|it| it.awaits_isr(&change));
                if let Some(topic_id) = process.topic_id().filter(|_| waits) {
                    let request = IsrRequest { topic_id, partition: 0, change };
                    self.soon(50, Event::IsrRequest(life, request));
                }
            }
        }
    }

    // ── clients ─────────────────────────────────────────────────────────────

    /// Produces to all brokers that consider themselves leaders.
    fn produce(&mut self) {
        self.soon(200, Event::Produce);
        for id in self.ids() {
            let values = (0..=self.dice.below(3)).map(|more| self.next_value + more);
            let values = values.collect::<Vec<_>>();
            let host = self.hosts.get(&id).and_then(|host| host.process.as_ref());
            let process = host.filter(|process| process.is_serving() && process.leads());
            let Some((partition, appended)) = process.and_then(|it| it.produce(&values)) else {
                continue;
            };
            self.next_value += values.len() as u64;
            let first_offset = appended.info.first_offset.0;
            self.note(format!("{id} appends {values:?} at {first_offset}"));
            let committing = async move { partition.committed(appended.required).await };
            let committing = Box::pin(committing);
            self.producing.push(Produced { by: id, first_offset, values, committing });
        }
    }

    fn answer_producers(&mut self) {
        let mut context = Context::from_waker(Waker::noop());
        let mut answered = Vec::new();
        self.producing.retain_mut(|produced| {
            match produced.committing.as_mut().poll(&mut context) {
                Poll::Pending => true,
                Poll::Ready(Err(_)) => false,
                Poll::Ready(Ok(())) => {
                    answered.push((produced.first_offset, std::mem::take(&mut produced.values)));
                    false
                }
            }
        });
        for (first_offset, values) in answered {
            self.note(format!("{values:?} are acknowledged at {first_offset}"));
            self.model.acknowledged(first_offset, &values);
        }
    }

    /// Reads from any replica.
    fn consume(&mut self) {
        self.soon(300, Event::Consume);
        let id = BrokerId(1 + self.dice.below(BROKERS as u64) as i32);
        let known = self.model.seen.last_key_value().map_or(0, |(offset, _)| *offset as u64);
        let from = self.dice.below(known + 2) as i64;
        let process = self.hosts.get(&id).and_then(|host| host.process.as_ref());
        let process = process.filter(|process| process.is_serving());
        if let Some(records) = process.and_then(|process| process.consume(from)) {
            self.model.consumed(&records);
        }
    }

    // ── what goes wrong ─────────────────────────────────────────────────────

    fn cause_trouble(&mut self) {
        self.soon(2500, Event::Trouble);
        if self.is_calm {
            return;
        }
        let id = BrokerId(1 + self.dice.below(BROKERS as u64) as i32);
        match self.dice.below(10) {
            0..3 => self.ids().into_iter().for_each(|id| self.start(id)),
            3..6 => self.end(id),
            6..8 => {
                let other = BrokerId(1 + self.dice.below(BROKERS as u64) as i32);
                let until = self.now() + Duration::from_millis(self.dice.below(8000));
                self.note(format!("{id} and {other} are separated until {until:?}"));
                self.cut.insert((id.min(other), id.max(other)), until);
            }
            8 => {
                let at = PartitionRef { topic: TOPIC.into(), partition: 0 };
                self.ask(
                    ElectLeaders { kind: ElectionKind::Preferred, partitions: vec![at] }.into(),
                );
            }
            _ => self.start(id),
        }
    }

    fn end(&mut self, id: BrokerId) {
        let (dice, planted) = (self.dice.clone(), self.planted);
        let how = dice.below(4);
        let may_end = how == 0 || !self.loses_power || self.may_lose_records(id);
        let Some(host) = self.hosts.get_mut(&id).filter(|host| host.process.is_some() && may_end)
        else {
            return;
        };
        let how = match how {
            0 => {
                host.stop();
                "stops"
            }
            _ if self.loses_power => {
                host.lose_power(&dice, planted);
                "loses its power"
            }
            _ => {
                host.kill();
                "is killed"
            }
        };
        self.producing.retain(|produced| produced.by != id);
        self.note(format!("{id} {how}"));
    }

    /// The records of a broker exist elsewhere, and the controller knows which brokers have them.
    fn may_lose_records(&self, id: BrokerId) -> bool {
        let registration = self.registration();
        let PartitionRegistration { isr, elr, .. } = &registration;
        let others = self.hosts.values().filter(|host| host.id != id).all(|host| {
            let registered = self.controller.image().broker(host.id).map(|broker| broker.epoch);
            host.process.as_ref().is_some_and(|it| it.epoch.is_some() && it.epoch == registered)
        });
        others && isr.iter().chain(elr).any(|member| *member != id)
    }

    // ── the end ─────────────────────────────────────────────────────────────

    fn finish(&mut self) {
        self.is_calm = true;
        self.cut.clear();
        self.ids().into_iter().for_each(|id| self.start(id));
        self.run(RECOVERY);
        if self.model.violation.is_some() {
            return;
        }
        let acknowledged = self.model.acknowledged.len();
        self.run(Duration::from_secs(5));
        if self.model.acknowledged.len() == acknowledged {
            self.model.violated("nothing can be produced".to_owned());
        }
        // What is in flight arrives.
        self.events.retain(|_, event| !matches!(event, Event::Produce));
        self.run(Duration::from_secs(5));
        let isr = self.registration().isr.into_iter().collect::<BTreeSet<_>>();
        if isr.len() < BROKERS as usize {
            self.model.violated(format!("only {isr:?} are in sync"));
        }
        let logs = self.hosts.values().filter_map(|host| Some(host.process.as_ref()?.log()));
        let logs = logs.collect::<Vec<_>>();
        if logs.windows(2).any(|pair| pair[0] != pair[1]) {
            self.model.violated("the replicas differ".to_owned());
        }
        logs.iter().for_each(|log| self.model.check_log(log));
    }

    fn live(seed: u64, planted: Planted) -> Self {
        let mut world = Self::new(seed, planted);
        world.is_calm = false;
        world.run(TROUBLE);
        if world.model.violation.is_none() {
            world.finish();
        }
        world
    }
}

const UNREACHABLE: Answer = Answer::Error(crate::protocol::ErrorCode::NetworkException, None);

fn describe(partition: &PartitionRegistration) -> String {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect::<Vec<_>>();
    format!(
        "leader {:?} epoch {} version {} isr {:?} elr {:?}",
        partition.leader.map(|leader| leader.0),
        partition.leader_epoch,
        partition.partition_epoch,
        ids(&partition.isr),
        ids(&partition.elr),
    )
}

#[test]
fn no_record_that_was_acknowledged_or_read_is_lost() {
    each_seed(4, |seed| {
        let world = World::live(seed, Planted::Nothing);
        if world.model.violation.is_some() || std::env::var_os("TRACE").is_some() {
            println!("{}", world.model.trace.join("\n"));
        }
        assert_eq!(world.model.violation, None);
        assert!(world.model.acknowledged.len() > 20, "{}", world.model.acknowledged.len());
    });
}

/// The simulation finds errors: each of these within so many seeds.
#[test]
fn planted_errors_are_found() {
    // `PLANTED=1` looks for those, too, that need many seeds.
    let rare = [
        (Planted::HighWatermarkTooHigh, 100),
        (Planted::OldEpochFile, 1000),
        (Planted::LeadsUnregistered, 1000),
        (Planted::NoBrokerEpochs, 1000),
    ];
    let rare = rare.into_iter().filter(|_| std::env::var_os("PLANTED").is_some());
    let most = [(Planted::NotTruncated, 10)].into_iter().chain(rare);
    for (planted, most) in most {
        let found = (0..most).find(|seed| {
            let run = || World::live(*seed, planted).model.violation.is_some();
            std::panic::catch_unwind(run).unwrap_or(true)
        });
        println!("{planted:?}: seed {found:?}");
        assert!(found.is_some(), "{planted:?}");
    }
}
