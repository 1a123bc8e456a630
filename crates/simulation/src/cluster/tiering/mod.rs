//! The same cluster, faults and checks with tiered topics, and a store that fails too (`store.rs`).
//!
//! Topics become tiered while clients run, and keep little or nothing on disk. An operator pauses
//! copying, deletes records, and switches tiering off and on. In the end each replica must serve all
//! records. Then the topics are deleted, with more faults, and the store must become empty. Every
//! third seed goes on with older metadata (`older_metadata.rs`). Nothing is ever deleted without an order
//! (`orders.rs`).
//!
//! Each call of the store and each step on the disk takes a drawn time. For a while that can be seconds,
//! in which any other job overtakes a copy or an expiry.
//!
//! `SEEDS=2000 cargo test --profile seeds --lib a_tiered_cluster_keeps` runs that many seeds.

mod older_metadata;
mod orders;
mod scenarios;
mod store;

use std::time::Duration;

use ottla_metadata::cluster::ConfigResource;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ottla_protocol::messages::delete_records_response::DeleteRecordsResponse;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_storage::log_manager::set_aside;
use ottla_storage::log_manager::set_aside::SetAside;
use ottla_system::sys::random::Random;
use ottla_system::sys::tasks::simulated::delay_jobs;
use ottla_system::testing::fuzz::pick;
use ottla_types::{Offset, uuid_text};

use self::store::Condition;
pub use self::store::MemoryStore;
use super::deployment::Deployment;
use super::planted::{Planted, expect_found};
use super::settings::Range::Between;
use super::settings::{Range, SWITCH, draw_from};
use super::{DISK, RECOVERY, World};
use crate::clients::{PARTITIONS, Surroundings};
use crate::connection::{Connection, Subject};
use crate::excuses::each_seed;
use crate::model::Kind;

const TIERED: [Kind; 3] = [Kind::Kept, Kind::Expiring, Kind::Recreated];
const SWITCH_OFF: &str = "remote.storage.enable=false remote.log.delete.on.disable=true";

const ALWAYS: &[(&str, Range)] = &[
    ("offsets.topic.num.partitions", Between(1, 1)),
    ("transaction.state.log.num.partitions", Between(1, 1)),
    ("log.retention.check.interval.ms", Between(500, 5000)),
    ("remote.log.manager.task.interval.ms", Between(1000, 5000)),
    ("remote.log.manager.task.retry.backoff.max.ms", Between(1000, 10_000)),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", Between(1, 3)),
];

const SOMETIMES: &[(&str, Range)] = &[
    ("follower.fetch.last.tiered.offset.enable", SWITCH),
    ("remote.log.manager.copier.thread.pool.size", Between(1, 3)),
    ("remote.log.manager.copy.max.bytes.per.second", Between(5000, 100_000)),
    ("remote.log.manager.expiration.thread.pool.size", Between(1, 3)),
    ("remote.log.reader.max.pending.tasks", Between(2, 20)),
    ("remote.log.reader.threads", Between(2, 5)),
];

/// Changes settings, which are separated by spaces. Returns the error code.
async fn try_alter(of: &ConfigResource, settings: &str, connection: &Connection) -> Option<i16> {
    let configs = settings.split(' ').filter_map(|it| it.split_once('=')).map(|(name, value)| {
        AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() }
    });
    let resource = AlterConfigsResource {
        resource_type: of.kind.code(),
        resource_name: (&of.name).into(),
        configs: configs.collect(),
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response: IncrementalAlterConfigsResponse = connection.call(1, &request).await?;
    Some(response.responses[0].error_code)
}

/// Changes settings of a topic. Tries until that is acknowledged.
async fn alter(kind: Kind, settings: String, connection: Connection, around: Surroundings) {
    while try_alter(&ConfigResource::topic(kind.topic()), &settings, &connection).await != Some(0) {
        around.rest(1000).await;
    }
    around.note(&connection, format!("{kind:?} has {settings}"));
}

async fn delete_some_records(connection: Connection, around: Surroundings) {
    let place = (Kind::Expiring, around.random.below(PARTITIONS as u64) as i32);
    let Some(start) = connection.log_start(place).await else { return };
    let offset = start + around.random.below(40) as i64;
    around.model.lock().deleting(place, offset);
    around.note(&connection, format!("{place:?} is deleted before {offset}"));
    let partitions =
        vec![DeleteRecordsPartition { partition_index: place.1, offset, ..Default::default() }];
    let topic =
        DeleteRecordsTopic { name: place.0.topic().into(), partitions, ..Default::default() };
    let request = DeleteRecordsRequest { topics: vec![topic], ..Default::default() };
    let _: Option<DeleteRecordsResponse> =
        connection.call_about(Subject::Partition(place), 2, &request).await;
}

impl World {
    fn tiered(seed: u64, planted: Planted) -> Self {
        let random = Random::from_seed(!seed);
        let deployment = Deployment::of_seed(seed, &random).with_hazards(seed);
        let mut deployment = deployment.often_with_busy_jobs(seed, &random);
        deployment.settings.extend(draw_from(ALWAYS, SOMETIMES, &random));
        deployment.settings.insert("ottla.remote.storage.url".into(), "file:///unused".into());
        deployment.quantum = deployment.quantum.max(3 * super::host::QUANTUM);
        let mut world = Self::deploy(seed, deployment);
        delay_jobs(Random::from_seed(random.next_u64()));
        world.add_store(random, planted);
        world.start_nodes();
        let mut settings = world.draw_tiering();
        if planted == Planted::ExpiresEarly {
            settings += " retention.ms=15000";
        }
        world.finish("a topic is tiered", world.alter_topic(Kind::Kept, settings));
        for kind in [Kind::Expiring, Kind::Recreated] {
            let (change, around) =
                (world.alter_topic(kind, world.draw_tiering()), world.around.clone());
            let longest = *pick(&world.random, &[1, 1, 50_000]);
            world.spawn(async move {
                around.rest(longest).await;
                change.await;
            });
        }
        world
    }

    fn add_store(&mut self, random: Random, planted: Planted) {
        self.store = Some(MemoryStore::new(random, planted));
        self.hosts.iter_mut().for_each(|host| host.store.clone_from(&self.store));
    }

    fn alter_topic(&self, kind: Kind, settings: String) -> impl Future<Output = ()> + use<> {
        alter(kind, settings, self.connection(), self.around.clone())
    }

    fn draw_tiering(&self) -> String {
        let local = pick(&self.random, &["bytes=0", "bytes=1", "bytes=1500", "ms=3000"]);
        format!("remote.storage.enable=true remote.log.copy.disable=false local.retention.{local}")
    }

    /// Sometimes a fault of the store, or a change by the operator, if the cluster has tiering.
    pub(super) fn disturb_tiering(&mut self) {
        use Condition::{Down, Full, KeepsParts, Slow, Uncertain, Wrong};
        let Some(store) = &self.store else { return };
        let kind = *pick(&self.random, &TIERED);
        match self.random.below(60) {
            0..12 => {
                let condition =
                    *pick(&self.random, &[Slow, Down, Full, Uncertain, Wrong, KeepsParts]);
                let until = self.now + self.up_to(15_000);
                self.note(format!("the store is {condition:?} until {until:?}"));
                store.set_condition(condition, until);
            }
            12..18 => self.spawn(self.alter_topic(kind, self.draw_tiering())),
            18..22 => self.spawn(delete_some_records(self.connection(), self.around.clone())),
            22 | 23 if kind != Kind::Kept => {
                let paused =
                    "remote.log.copy.disable=true local.retention.ms=-2 local.retention.bytes=-2";
                self.spawn(self.alter_topic(kind, paused.to_owned()));
            }
            24 => {
                // Each replica gives up what it does not have on disk when it learns of this.
                (0..PARTITIONS).for_each(|it| {
                    self.around.model.lock().deleting((Kind::Expiring, it), i64::MAX)
                });
                self.spawn(self.alter_topic(Kind::Expiring, SWITCH_OFF.to_owned()));
            }
            25..28 => {
                self.note("disks are slow");
                self.set_disk_speed(Duration::from_millis(*pick(&self.random, &[100, 1000])));
                self.run(self.up_to(5000));
                self.set_disk_speed(DISK);
            }
            _ => {}
        }
    }

    pub(super) fn repair_store(&self) {
        self.store.iter().for_each(|store| store.set_condition(Condition::Sound, self.now));
    }

    /// The offset before which a running node needs no records of this log on its disk.
    pub(super) fn local_start(&self, id: i32, log: &str) -> Option<Offset> {
        let (topic, number) = log.rsplit_once('-').filter(|_| self.store.is_some())?;
        let replica = self.process(id)?.parts.partitions.get(topic, number.parse().ok()?).ok()?;
        Some(replica.in_log(|log| log.local_start_offset()))
    }

    /// Runs without faults until no worker fails or lags.
    fn expect_tiering_to_catch_up(&mut self) {
        self.wait_until(|world| {
            let tierings = world.processes().filter_map(|it| it.parts.tiering.as_ref());
            for partition in tierings.flat_map(|tiering| tiering.partitions()) {
                let figures = partition.figures.lock();
                let lags =
                    figures.copy_lag.count > 0 && *partition.name.topic == *Kind::Kept.topic();
                if figures.error.is_some() || figures.is_leader && lags {
                    return Err(format!("{} has {figures:?}", partition.name));
                }
            }
            Ok(())
        });
    }

    /// All brokers can end before one has passed the order on, and then start from a snapshot.
    fn discard_what_has_lost_its_order(&self) {
        let brokers = || self.deployment.brokers().filter_map(|id| Some((id, self.process(id)?)));
        for (id, process) in brokers() {
            let mut kept = process.parts.tiering.as_ref().unwrap().set_aside.lock().clone();
            kept.retain(|partition, _| {
                let mut images = brokers().map(|(_, it)| it.parts.controller.image());
                images.all(|image| image.orders.of(partition.topic_id).deleted.is_none())
            });
            for partition in kept.keys() {
                let is_its = |it: &&SetAside| {
                    it.path.to_string_lossy().contains(&uuid_text(partition.topic_id))
                };
                self.remote_notes(id)
                    .iter()
                    .filter(is_its)
                    .for_each(|it| it.discard(self.disk(id)).unwrap());
            }
        }
    }

    /// What `ottla storage set-aside` lists of remote segments.
    fn remote_notes(&self, id: i32) -> Vec<SetAside> {
        let dirs = self.deployment.node(id).log_dirs.iter();
        let all = dirs.flat_map(|dir| set_aside::list(self.disk(id), dir.as_ref()).unwrap());
        all.filter(SetAside::is_remote).collect()
    }

    fn delete_tiered_topics(&mut self) {
        // Uploads are under way.
        self.spawn_producers();
        self.run(self.up_to(5000));
        self.applications.stop(&self.around);
        for kind in TIERED {
            self.disturb_tiering();
            self.delete_topic(kind);
        }
        for _ in 0..self.random.below(4) {
            self.run(self.up_to(500));
            self.kill(self.any_node());
        }
        self.applications.stop(&self.around);
        self.wait_until(Self::check_health);
        let (store, end) = (self.store.clone().unwrap(), self.now + 2 * RECOVERY);
        while let Some(key) = store.keys().first() {
            assert!(self.now < end, "{key} stays in the store");
            self.discard_what_has_lost_its_order();
            self.run_idle(Duration::from_secs(1));
        }
        self.expect_no_failure();
    }
}

fn live(seed: u64, planted: Planted) -> World {
    let mut world = World::tiered(seed, planted);
    world.live_with_topics();
    world.expect_tiering_to_catch_up();
    world.delete_tiered_topics();
    if seed % 3 == 1 {
        world.live_with_older_metadata();
    }
    world
}

#[test]
fn a_tiered_cluster_keeps_its_records_and_leaves_no_objects() {
    each_seed(2, |seed| {
        let downloads =
            live(seed, Planted::Nothing).store.as_ref().unwrap().contents.lock().downloads;
        // Some seeds keep all of their few records on disk.
        assert!(downloads > 0 || seed > 1, "nothing was read from the store");
    });
}

#[test]
fn planted_early_deletions_are_found() {
    expect_found(
        &[(Planted::ExpiresEarly, 3)],
        &["is before the log start", "without an order"],
        live,
    );
    if super::planted::wants_all() {
        let texts = ["all records are read", "are stuck", "without faults"];
        expect_found(&[(Planted::DeletedWithoutCopy, 20)], &texts, live);
    }
}
