//! A single node with both roles and no other replicas, which has only its disk to keep its promises.
//!
//! The node lives several times. Meanwhile the process pauses, the wall clock jumps, the disk is slow or
//! full, and records and a topic are deleted. Each life ends with a clean stop, a kill, or a power
//! failure, often while a transaction ends. After each of these events all of `../model.rs` is checked,
//! and a group coordinator that is loaded from the log must equal the running one.
//!
//! `SEEDS=1000 cargo test --profile seeds --lib a_single_node_keeps` runs that many seeds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_coordinator::group::GroupConfig;
use ottla_coordinator::testing::loaded::difference;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ottla_protocol::messages::delete_records_response::DeleteRecordsResponse;
use ottla_system::sys::clock::sleep;
use ottla_system::sys::memory_disk::Fault;
use ottla_system::testing::fuzz::expect_the_same_in_another_process;
use parking_lot::Mutex;

use super::brokers::{create, delete, named, places};
use super::deployment::{Deployment, LONG_QUANTUM};
use super::host::Process;
use super::planted::{Planted, expect_found, wants_all};
use super::{DISK, World};
use crate::clients::{PARTITIONS, Surroundings, committed};
use crate::connection::Connection;
use crate::excuses::each_seed;
use crate::model::{Kind, Progress, Read};
use crate::transactions::{TransactionalProducer, check_offset};

pub(super) const NODE: i32 = 1;
const LIVES: usize = 4;
/// The longest that a slow disk takes for a step.
const SLOW_DISK: Duration = Duration::from_secs(3);

pub(super) const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("offsets.retention.minutes", "1"),
    ("offsets.retention.check.interval.ms", "5000"),
    ("log.retention.check.interval.ms", "5000"),
    ("log.cleaner.backoff.ms", "2000"),
    ("metadata.log.max.record.bytes.between.snapshots", "5000"),
];

/// Two seeds in three sync each append before they acknowledge it. Only they lose their power while the
/// process runs.
fn run(seed: u64, planted: Planted) -> World {
    let syncs = !seed.is_multiple_of(3);
    let mut deployment = Deployment::with_one_controller(1, planted, SETTINGS);
    deployment.settings.extend(syncs.then(|| ("log.flush.interval.messages".into(), "1".into())));
    let mut world = World::deploy(seed, deployment);
    world.loses_power = syncs;
    world.spawn_applications();
    for life in 1..=LIVES {
        world.begin_life();
        for _ in 0..3 + world.random.below(7) {
            world.run(Duration::from_millis(200) + world.up_to(5000));
            if world.process(NODE).is_none() {
                break;
            }
            world.disturb_node(life == LIVES);
            world.administer(Admin::check);
        }
        if life == LIVES {
            world.recover_node();
        }
        world.end_life();
    }
    world
}

impl World {
    pub(super) fn begin_life(&mut self) {
        self.set_disk_speed(DISK);
        self.start(NODE);
        self.step_until("the node serves clients", |world| {
            world.expect_no_failure();
            world.process(NODE).is_some_and(Process::is_running)
        });
        self.administer(|admin| async {
            assert!(admin.create_topics().await, "the topics are not created");
            admin.check().await;
        });
    }

    fn disturb_node(&mut self, is_last_life: bool) {
        match self.random.below(100) {
            0..10 => {
                let (now, pause) = (self.now, self.up_to(30_000));
                self.note(format!("the process stands still for {pause:?}"));
                self.host(NODE).pause(now + pause);
                self.step_by(pause);
            }
            10..18 => self.set_clocks_forward(self.up_to(120_000)),
            18..28 => {
                self.note("the disk is slow");
                self.set_disk_speed(SLOW_DISK);
            }
            28..40 => self.set_disk_speed(DISK),
            // The process may end by it, and the last one is to show that all is well.
            40..44 if !is_last_life => {
                self.note("the disk fills up");
                let fault = Fault::full(self.random.below(30));
                self.host(NODE).break_disk(fault);
                self.run(Duration::from_secs(1));
                self.disk(NODE).repair();
            }
            44..54 => self.administer(Admin::delete_records),
            54..58 => self.administer(Admin::recreate_topic),
            _ => {}
        }
    }

    /// Without faults, all clients soon make progress.
    pub(super) fn recover_node(&mut self) {
        self.set_disk_speed(DISK);
        self.around.model.lock().progress = Progress::default();
        self.step_until("clients make progress", |world| {
            let Progress { batches, commits, transactions, .. } =
                world.around.model.lock().progress;
            batches > 5 && commits > 2 && transactions > 2
        });
        self.administer(Admin::check);
    }

    fn end_life(&mut self) {
        if self.random.below(2) == 0 {
            self.run_into_end_of_transaction();
        }
        let how = self.random.below(3);
        let is_clean = how == 0 && self.process(NODE).is_some();
        if is_clean {
            self.note("the node is asked to stop");
            self.host(NODE).stop();
            self.step_until("the node stops", |world| world.process(NODE).is_none());
        }
        // A clean stop must have synced everything.
        let loses_power = is_clean || how == 1 && self.loses_power;
        if loses_power {
            self.cut_power(NODE)
        } else {
            self.kill(NODE)
        }
        self.expect_no_failure();
        // The last responses arrive.
        self.run(2 * LONG_QUANTUM);
        if loses_power && !is_clean {
            self.around.model.lock().power_lost();
        }
        self.step_by(self.up_to(30_000));
    }

    /// Until a moment after a producer has asked to end its transaction, so that the life ends between
    /// the steps of the coordinator.
    fn run_into_end_of_transaction(&mut self) {
        let end = self.now + Duration::from_secs(3);
        while self.now < end {
            if self.applications.transactional.iter().any(|producer| producer.lock().is_ending()) {
                // The request is still on its way for some of these steps.
                (0..self.random.below(30)).for_each(|_| self.step_by(Duration::from_millis(1)));
                return self.note("a transaction is ending");
            }
            self.step();
        }
    }

    /// Runs a client within the process, until one of them ends.
    pub(super) fn administer<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        client: fn(Admin) -> F,
    ) {
        let Some(process) = self.process(NODE) else { return };
        let task = process.timeline.runtime.spawn(client(Admin {
            parts: process.parts.clone(),
            connection: Connection::new(&process.parts, 1),
            around: self.around.clone(),
            transactional: self.applications.transactional.clone(),
        }));
        if let Err(error) = self.finish("a client of the operator ends", task)
            && error.is_panic()
        {
            std::panic::resume_unwind(error.into_panic());
        }
    }
}

/// A client that also looks into the broker. It needs no network, so no acknowledgement overtakes what it
/// has read.
pub(super) struct Admin {
    parts: Arc<BrokerParts>,
    connection: Connection,
    around: Surroundings,
    transactional: Vec<Arc<Mutex<TransactionalProducer>>>,
}

impl Admin {
    pub(super) async fn delete_records(self) {
        let Self { parts, connection, around, .. } = self;
        let place = (Kind::Kept, around.random.below(PARTITIONS as u64) as i32);
        let Ok(partition) = parts.partitions.get(place.0.topic(), place.1) else { return };
        let (start, end) = (partition.offsets().log_start.0, partition.offsets().high_watermark.0);
        let offset = start + around.random.below(1 + (end - start) as u64 / 2) as i64;
        around.model.lock().deleting(place, offset);
        let partition =
            DeleteRecordsPartition { partition_index: place.1, offset, ..Default::default() };
        let topic = DeleteRecordsTopic {
            name: place.0.topic().into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request =
            DeleteRecordsRequest { topics: vec![topic], timeout_ms: 5000, ..Default::default() };
        let response: Option<DeleteRecordsResponse> = connection.call(2, &request).await;
        let error = response.map(|response| response.topics[0].partitions[0].error_code);
        around.note(&connection, format!("{place:?} is deleted before {offset}: {error:?}"));
    }

    pub(super) async fn recreate_topic(self) {
        self.around.model.lock().deleting_topic();
        let error = delete(&self.connection, Kind::Recreated.topic()).await;
        self.around.model.lock().topic_deleted(error == Some(ErrorCode::None));
        self.around.note(&self.connection, format!("a topic is deleted: {error:?}"));
        // Acknowledgements of the old topic are still on the network.
        sleep(3 * LONG_QUANTUM).await;
        let is_created = self.create_topics().await;
        self.around.note(&self.connection, format!("it is created again: {is_created}"));
    }

    /// Creates the topics that do not exist. Returns false if that is not known to be done.
    async fn create_topics(&self) -> bool {
        let is_done = create(&self.connection, &named(&Kind::ALL), 1).await;
        if is_done {
            self.around.model.lock().topics_exist();
        }
        is_done
    }

    /// Reads everything and compares it with what clients know.
    pub(super) async fn check(self) {
        self.check_records().await;
        let Self { parts, connection, around, transactional } = &self;
        for partition in 0..PARTITIONS {
            committed(partition, connection, around).await;
        }
        for producer in transactional {
            check_offset(producer, connection, around).await;
        }
        // What the next coordinator would load is what this one knows.
        let (image, config) = (parts.image.borrow().clone(), parts.config.current());
        let (table, config) = (&parts.partitions, GroupConfig::of(&config));
        assert_eq!(difference(&parts.groups, &image, table, &config, &*parts.clock).await, None);
    }

    /// Reads each partition from its log start on, unless it cannot be read now.
    async fn check_records(&self) {
        let committed = self.around.random.below(2) == 0;
        let mut reads = BTreeMap::new();
        for place in places() {
            if let Ok(partition) = self.parts.partitions.get(place.0.topic(), place.1) {
                let start = partition.offsets().log_start.0;
                let read = Read { start, end: start, records: BTreeMap::new(), committed };
                reads.insert(place, read);
            }
        }
        while !reads.is_empty() {
            let from = reads.iter().map(|(place, read)| (*place, read.end)).collect();
            let mut fetched = self.connection.fetch_all(&from, committed).await.unwrap_or_default();
            let now = self.parts.clock.wall().0;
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
}

#[test]
fn a_single_node_keeps_what_it_has_acknowledged() {
    each_seed(3, |seed| drop(run(seed, Planted::Nothing)));
}

/// The checks notice it if the broker acknowledges records before they are durable.
#[test]
fn a_forgotten_sync_is_found() {
    expect_found(&[(Planted::NotSynced("kept-0"), 20)], &["kept-0", "(Kept, 0)"], run);
    if wants_all() {
        let logs = ["__consumer_offsets-0", "__transaction_state-0"];
        let texts =
            ["lacks records", "the offset", "fails without reason", "clients make progress"];
        expect_found(&logs.map(|log| (Planted::NotSynced(log), 20)), &texts, run);
    }
}

/// Nothing but the seed decides what happens: another process sees the same.
#[test]
fn the_same_seed_gives_a_single_node_the_same_trace() {
    let world = run(7, Planted::Nothing);
    let trace = world.around.model.lock().trace.clone();
    expect_the_same_in_another_process(&trace);
}
