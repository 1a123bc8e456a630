//! A whole broker and its clients in one thread, from one seed: controller, groups,
//! partitions, retention and compaction, reached through the handlers, without sockets.
//!
//! The broker lives several times on one disk in memory. Meanwhile the process pauses, the
//! wall clock jumps, the disk is slow, full or broken; each life ends with a clean stop, a
//! kill, or a power failure that loses and tears what was not synced. After every step
//! nothing that was acknowledged is lost or out of order, no partition belongs to two
//! members, committed offsets are what they were, and transactions are seen as a whole or not at
//! all: see `model.rs`.
//!
//! `SEEDS=10000 cargo test --release single_node` runs that many seeds, `SEED=17` only one,
//! and `SEED=17 TRACE=1` shows what happened.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};

use super::clients::{Member, PARTITIONS, Producer, Surroundings, committed, consume, produce};
use super::connection::Connection;
use super::host::{End, START, platform, terminate};
use super::model::{Kind, Place, Progress, RETENTION_MS, Read};
use super::transactions::{TransactionalProducer, check_offset, transact};
use crate::broker::BrokerParts;
use crate::config::Config;
use crate::coordinator::group::GroupConfig;
use crate::coordinator::testing::loaded::difference;
use crate::network::{Admissions, ConnectionLimits};
use crate::node::core::{Core, Membership};
use crate::node::storage::{self, Platform};
use crate::node::{StartError, quorum};
use crate::protocol::ErrorCode;
use crate::protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use crate::protocol::messages::create_topics_response::CreateTopicsResponse;
use crate::protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use crate::protocol::messages::delete_records_response::DeleteRecordsResponse;
use crate::protocol::messages::delete_topics_request::DeleteTopicsRequest;
use crate::protocol::messages::delete_topics_response::DeleteTopicsResponse;
use crate::sys::clock::{Clock as _, TimerClock, sleep, within};
use crate::sys::memory_disk::{Fault, MemoryDisk};
use crate::sys::random::Random;
use crate::sys::tasks::simulated::{SlowDisk, simulate};
use crate::testing::fuzz::{each_seed, expect_the_same_in_another_process};
use crate::types::Timestamp;

const LIVES: usize = 4;
/// The longest that the disk takes for a step, as a rule and when it is slow.
const FAST: Duration = Duration::from_millis(5);
const SLOW: Duration = Duration::from_secs(3);
/// The time in which all clients recover from disturbances.
const RECOVERY: Duration = Duration::from_secs(90);

/// A client that also looks into the broker.
struct Admin {
    parts: Arc<BrokerParts>,
    connection: Connection,
}

impl Admin {
    fn new(parts: &Arc<BrokerParts>) -> Self {
        Self { parts: parts.clone(), connection: Connection::new(parts, 1) }
    }
}

impl Deref for Admin {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.connection
    }
}

struct World {
    random: Random,
    disk: MemoryDisk,
    /// Every append is synced before it is acknowledged, so that power failures lose
    /// nothing of it.
    syncs: bool,
    wall: Timestamp,
    around: Surroundings,
    producers: Vec<Arc<Mutex<Producer>>>,
    transactional: Vec<Arc<Mutex<TransactionalProducer>>>,
    members: Vec<Arc<Mutex<Member>>>,
}

impl World {
    fn new(seed: u64) -> Self {
        let random = Random::from_seed(seed);
        let around =
            Surroundings { model: Arc::default(), random: Random::from_seed(random.next_u64()) };
        Self {
            disk: MemoryDisk::new(),
            syncs: !seed.is_multiple_of(3),
            wall: START,
            around,
            producers: several(3, Producer::new),
            transactional: several(2, TransactionalProducer::new),
            members: several(3, Member::new),
            random,
        }
    }

    fn note(&self, what: impl Into<String>) {
        self.around.model.lock().trace.push(what.into());
    }

    fn run(&mut self) {
        for life in 1..=LIVES {
            let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
            let runtime = runtime.unwrap();
            self.set_disk_speed(FAST);
            let end = runtime.block_on(self.live(life == LIVES));
            self.note(format!("── {end:?}"));
            terminate(runtime, &self.disk, (end != End::Killed).then_some(&self.random));
            if end == End::PowerLost {
                self.around.model.lock().power_lost();
            }
            self.wall.0 += self.random.below(30_000) as i64;
        }
    }

    fn set_disk_speed(&self, longest: Duration) {
        let random = Random::from_seed(self.random.next_u64());
        simulate(Some(SlowDisk { random, longest }));
    }

    /// One life of the broker.
    async fn live(&mut self, is_last: bool) -> End {
        let clock = TimerClock::starting_at(self.wall);
        let platform = platform(&self.disk, clock.clone(), &self.random);
        let (core, membership) = self.start(&platform).await.unwrap();
        let admin = Admin::new(&core.parts);
        assert!(self.create_topics(&admin).await, "the topics are not created");
        self.check(&admin).await;
        let mut clients = tokio::task::JoinSet::new();
        for (port, producer) in (100..).zip(&self.producers) {
            let connection = Connection::new(&core.parts, port);
            clients.spawn(produce(producer.clone(), connection, self.around.clone()));
        }
        for (port, producer) in (150..).zip(&self.transactional) {
            let connection = Connection::new(&core.parts, port);
            clients.spawn(transact(producer.clone(), connection, self.around.clone()));
        }
        for (port, member) in (200..).zip(&self.members) {
            let connection = Connection::new(&core.parts, port);
            clients.spawn(consume(member.clone(), connection, self.around.clone()));
        }
        for _ in 0..3 + self.random.below(7) {
            let pause = Duration::from_millis(200 + self.random.below(5000));
            if within(pause, core.failure.happens()).await.is_some() {
                break;
            }
            self.disturb(&clock, &admin, is_last).await;
            self.check(&admin).await;
        }
        if is_last {
            self.heal(&admin).await;
        }
        if self.random.below(2) == 0 {
            self.wait_for_end_of_transaction().await;
        }
        // The last disturbance counts, too: a broker that has failed does not stop cleanly.
        let has_failed = within(Duration::from_millis(1), core.failure.happens()).await.is_some();
        let end = match self.random.below(3) {
            0 if !has_failed => End::Stopped,
            1 if self.syncs => End::PowerLost,
            _ => End::Killed,
        };
        if end == End::Stopped {
            self.disk.repair();
            membership.leave(&core.parts).await;
            clients.shutdown().await;
            core.close_logs(membership);
            core.close_controller();
        }
        self.wall = clock.wall();
        end
    }

    async fn start(&self, platform: &Platform) -> Result<(Core, Membership), StartError> {
        let config = config(self.syncs);
        quorum::format_if_new(&config, platform)?;
        let store = storage::open(&config, platform)?;
        let node = config.node().clone();
        let endpoints = &node.advertised_controller_listeners;
        let core = Core::open(config, store, endpoints, platform, Handle::current())?;
        let admissions = Admissions::new(ConnectionLimits::default());
        let membership = core.join(&[], &node.advertised_listeners, &admissions, platform).await?;
        Ok((core, membership))
    }

    /// Until a moment after a producer has asked to end its transaction, so that the life ends
    /// between the steps of the coordinator.
    async fn wait_for_end_of_transaction(&self) {
        let is_ending = || self.transactional.iter().any(|producer| producer.lock().is_ending());
        for _ in 0..1500 {
            if is_ending() {
                sleep(Duration::from_micros(self.random.below(15_000))).await;
                return self.note(format!("── a transaction is ending: {}", is_ending()));
            }
            sleep(Duration::from_millis(2)).await;
        }
    }

    /// Something happens to the broker's surroundings.
    async fn disturb(&self, clock: &TimerClock, admin: &Admin, is_last: bool) {
        match self.random.below(100) {
            0..10 => {
                let pause = Duration::from_millis(self.random.below(30_000));
                self.note(format!("── the process stands still for {pause:?}"));
                tokio::time::advance(pause).await;
            }
            10..18 => {
                let by = Duration::from_secs(self.random.below(120));
                self.note(format!("── the clock is set forward by {by:?}"));
                clock.jump(by);
            }
            18..28 => {
                self.note("── the disk is slow");
                self.set_disk_speed(SLOW);
            }
            28..40 => self.set_disk_speed(FAST),
            // A broker may end by it, and the last one is to show that all is well.
            40..44 if !is_last => {
                self.note("── the disk fills up");
                self.disk.break_with(Fault::full(self.random.below(30)));
                sleep(Duration::from_secs(1)).await;
                self.disk.repair();
            }
            44..54 => self.delete_records(admin).await,
            54..58 => self.recreate_topic(admin).await,
            _ => {}
        }
    }

    async fn delete_records(&self, admin: &Admin) {
        let place = (Kind::Kept, self.random.below(PARTITIONS as u64) as i32);
        let Ok(partition) = admin.parts.partitions.get(place.0.topic(), place.1) else { return };
        let (start, end) = (partition.offsets().log_start.0, partition.offsets().high_watermark.0);
        let offset = start + self.random.below(1 + (end - start) as u64 / 2) as i64;
        self.around.model.lock().deleting(place, offset);
        let partition =
            DeleteRecordsPartition { partition_index: place.1, offset, ..Default::default() };
        let topic = DeleteRecordsTopic {
            name: place.0.topic().into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request =
            DeleteRecordsRequest { topics: vec![topic], timeout_ms: 5000, ..Default::default() };
        let response: Option<DeleteRecordsResponse> = admin.call(2, &request).await;
        let error = response.map(|response| response.topics[0].partitions[0].error_code);
        self.note(format!("── records of {place:?} before {offset} are deleted: {error:?}"));
    }

    async fn recreate_topic(&self, admin: &Admin) {
        self.around.model.lock().deleting_topic();
        let topic_names = vec![Kind::Recreated.topic().into()];
        let request = DeleteTopicsRequest { topic_names, timeout_ms: 5000, ..Default::default() };
        let response: Option<DeleteTopicsResponse> = admin.call(5, &request).await;
        let error = response.map(|response| response.responses[0].error_code);
        self.around.model.lock().topic_deleted(error == Some(0));
        self.note(format!("── a topic is deleted: {error:?}"));
        let is_created = self.create_topics(admin).await;
        self.note(format!("── it is created again: {is_created}"));
    }

    /// Creates the topics that do not exist. Returns false if that is not known to be done.
    async fn create_topics(&self, admin: &Admin) -> bool {
        let is_done = create_topics(admin).await;
        if is_done {
            self.around.model.lock().topics_exist();
        }
        is_done
    }

    /// Reads everything and compares it with what clients know.
    async fn check(&self, admin: &Admin) {
        self.check_records(admin).await;
        for partition in 0..PARTITIONS {
            committed(partition, admin, &self.around).await;
        }
        for producer in &self.transactional {
            check_offset(producer, admin, &self.around).await;
        }
        self.expect_no_violation();
        self.check_replay(admin).await;
    }

    /// Reads each partition from its log start on, unless it cannot be read now.
    async fn check_records(&self, admin: &Admin) {
        let committed = self.random.below(2) == 0;
        let mut reads = BTreeMap::new();
        for place in places() {
            if let Ok(partition) = admin.parts.partitions.get(place.0.topic(), place.1) {
                let start = partition.offsets().log_start.0;
                let read = Read { start, end: start, records: BTreeMap::new(), committed };
                reads.insert(place, read);
            }
        }
        while !reads.is_empty() {
            let from = reads.iter().map(|(place, read)| (*place, read.end)).collect();
            let mut fetched = admin.fetch_all(&from, committed).await.unwrap_or_default();
            let now = admin.parts.clock.wall().0;
            reads.retain(|place, read| {
                // Retention can be faster.
                let fetched = fetched.remove(place).filter(|it| it.log_start == read.start);
                let Some(fetched) = fetched else { return false };
                if fetched.next > read.end {
                    read.end = fetched.next;
                    read.records.extend(fetched.records);
                    return true;
                }
                // Without open transactions in the way, nothing may be missing at the end.
                read.end = if committed { read.end } else { i64::MAX };
                self.around.model.lock().check(*place, read, now);
                false
            });
        }
    }

    /// What the next coordinator would load is what this one knows.
    async fn check_replay(&self, admin: &Admin) {
        let parts = &admin.parts;
        let (image, config) = (parts.image.borrow().clone(), parts.config.current());
        let config = GroupConfig::of(&config);
        let table = &parts.partitions;
        let difference = difference(&parts.groups, &image, table, &config, &*parts.clock).await;
        assert_eq!(difference, None);
    }

    fn expect_no_violation(&self) {
        let model = self.around.model.lock();
        assert!(model.violations.is_empty(), "{:#?}", model.violations);
    }

    /// Without disturbances, all clients soon make progress.
    async fn heal(&self, admin: &Admin) {
        self.disk.repair();
        self.set_disk_speed(FAST);
        self.around.model.lock().progress = Progress::default();
        let end = admin.parts.clock.monotonic() + RECOVERY;
        loop {
            sleep(Duration::from_secs(1)).await;
            let progress = self.around.model.lock().progress.clone();
            let Progress { batches, commits, transactions, .. } = progress;
            if batches > 5 && commits > 2 && transactions > 2 {
                break;
            }
            assert!(admin.parts.clock.monotonic() < end, "{progress:?}");
        }
        self.check(admin).await;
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

fn config(syncs: bool) -> Config {
    let flush = if syncs { "1" } else { "9223372036854775807" };
    let settings = [
        ("log.dirs", "/data"),
        ("listeners", "PLAINTEXT://broker:9092,CONTROLLER://broker:9093"),
        ("num.recovery.threads.per.data.dir", "1"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("offsets.retention.minutes", "1"),
        ("offsets.retention.check.interval.ms", "5000"),
        ("log.retention.check.interval.ms", "5000"),
        ("log.cleaner.backoff.ms", "2000"),
        ("log.flush.interval.messages", flush),
        ("metadata.log.max.record.bytes.between.snapshots", "5000"),
    ];
    Config::from_overrides(&settings).unwrap()
}

fn several<T>(count: usize, new: impl Fn(usize) -> T) -> Vec<Arc<Mutex<T>>> {
    (0..count).map(|number| Arc::new(Mutex::new(new(number)))).collect()
}

fn places() -> impl Iterator<Item = Place> {
    Kind::ALL.into_iter().flat_map(|kind| (0..PARTITIONS).map(move |partition| (kind, partition)))
}

async fn create_topics(admin: &Connection) -> bool {
    let expiring = RETENTION_MS.to_string();
    let topic = |kind: Kind| {
        let settings = match kind {
            Kind::Kept | Kind::Recreated => ("retention.ms", "-1"),
            Kind::Expiring => ("retention.ms", &*expiring),
            Kind::Compacted => ("cleanup.policy", "compact"),
        };
        let small = [("internal.segment.bytes", "700"), ("min.cleanable.dirty.ratio", "0.1")];
        let setting = |(name, value): (&str, &str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        CreatableTopic {
            name: kind.topic().into(),
            num_partitions: PARTITIONS,
            replication_factor: 1,
            configs: small.into_iter().chain([settings]).map(setting).collect(),
            ..Default::default()
        }
    };
    let topics = Kind::ALL.into_iter().map(topic).collect();
    let request = CreateTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() };
    let response: Option<CreateTopicsResponse> = admin.call(7, &request).await;
    response.is_some_and(|response| {
        let exists = [ErrorCode::None.code(), ErrorCode::TopicAlreadyExists.code()];
        response.topics.iter().all(|topic| exists.contains(&topic.error_code))
    })
}

#[test]
fn nothing_acknowledged_is_lost_whatever_happens() {
    each_seed(4, |seed| World::new(seed).run());
}

/// The checks notice it if the broker acknowledges records before they are durable.
#[test]
fn a_forgotten_sync_is_found() {
    let violations = (1_u64..20).filter(|seed| !seed.is_multiple_of(3)).find_map(|seed| {
        let mut world = World::new(seed);
        world.disk.ignore_syncs(Path::new("/data/kept-0"));
        let _ = catch_unwind(AssertUnwindSafe(|| world.run()));
        let violations = std::mem::take(&mut world.around.model.lock().violations);
        (!violations.is_empty()).then_some(violations)
    });
    let violations = violations.unwrap();
    assert!(violations[0].starts_with("(Kept, 0)"), "{violations:?}");
}

/// Nothing but the seed decides what happens: another process sees the same.
#[test]
fn the_same_seed_gives_the_same_trace() {
    let mut world = World::new(7);
    world.run();
    expect_the_same_in_another_process(&world.around.model.lock().trace);
}
