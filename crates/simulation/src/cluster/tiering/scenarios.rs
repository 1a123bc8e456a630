//! Single events in a tiered cluster that is otherwise undisturbed.

use std::ops::Range;
use std::time::Duration;

use ottla_metadata::cluster::ConfigResource;
use ottla_protocol::ErrorCode;
use ottla_system::sys::random::Random;
use ottla_tiering::record::METADATA_TOPIC;
use ottla_types::{BrokerId, Offset};

use super::super::brokers::delete;
use super::super::deployment::Deployment;
use super::super::planted::Planted;
use super::orders::prefix;
use super::store::Condition;
use super::{SWITCH_OFF, World, try_alter};
use crate::model::Kind::{self, Kept, Recreated};

const SWITCH_ON: &str = "remote.storage.enable=true local.retention.bytes=1";

impl World {
    /// So many nodes with one tiered topic, which has no records.
    fn with_store(nodes: i32, settings: &[(&str, &str)]) -> Self {
        let quick = [
            ("ottla.remote.storage.url", "file:///unused"),
            ("log.flush.start.offset.checkpoint.interval.ms", "500"),
            ("log.retention.check.interval.ms", "500"),
            ("remote.log.manager.task.interval.ms", "1000"),
            ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
        ];
        let settings = [&quick, settings].concat();
        let deployment = Deployment::with_one_controller(nodes, Planted::Nothing, &settings);
        let mut world = Self::deploy(0, deployment);
        world.add_store(Random::from_seed(0), Planted::Nothing);
        world.start_nodes_with(&[Kind::Expiring]);
        world.set_topic(Kind::Expiring, &format!("{SWITCH_ON} cleanup.policy=delete"));
        world.let_rounds_pass();
        world
    }

    fn let_rounds_pass(&mut self) {
        self.run_idle(Duration::from_secs(8));
    }

    /// Gives a topic records that only the store has, and returns the keys of their objects.
    fn offload(&mut self, kind: Kind) -> Vec<String> {
        self.set_topic(kind, SWITCH_ON);
        self.fill(kind);
        self.let_rounds_pass();
        assert!(self.local_start(1, &format!("{}-0", kind.topic())) > Some(Offset::ZERO));
        let prefix = prefix(self.brokers.image().topic(kind.topic()).unwrap());
        self.keys().into_iter().filter(|key| key.starts_with(&prefix)).collect()
    }

    fn keys(&self) -> Vec<String> {
        self.store.as_ref().unwrap().keys()
    }

    fn expect_offsets(&mut self, offsets: Range<i64>) {
        let connection = self.connection();
        self.finish("all records are read", async move {
            for offset in offsets {
                let has_record = async || {
                    let fetched = connection.fetch((Kept, 0), offset, false).await;
                    fetched.is_some_and(|it| it.records.into_iter().any(|it| it.0 == offset))
                };
                while !has_record().await {}
            }
        });
    }

    fn restart(&mut self, id: i32) {
        self.kill(id);
        self.wait_until(Self::check_health);
        self.let_rounds_pass();
    }
}

#[test]
fn older_metadata_delete_no_objects_of_a_topic_that_they_lack() {
    let mut world = World::with_store(1, &[]);
    let copies = world.copy_metadata();
    world.create_topic(Kept);
    let keys = world.offload(Kept);
    world.restore_metadata(copies);
    world.let_rounds_pass();
    assert_eq!(world.keys(), keys);
    let notes = world.remote_notes(1);
    assert!(notes.len() == 1 && notes[0].bytes > 0, "{notes:?}");
    world.note_discard();
    notes[0].discard(world.disk(1)).unwrap();
    world.let_rounds_pass();
    assert!(world.keys().is_empty() && world.remote_notes(1).is_empty());
}

#[test]
fn remote_records_that_are_set_aside_can_be_put_back() {
    let mut world = World::with_store(1, &[]);
    world.create_topic(Kept);
    let copies = world.copy_metadata();
    world.offload(Kept);
    world.restore_metadata(copies);
    world.set_topic(Kept, SWITCH_ON);
    world.let_rounds_pass();
    world.kill(1);
    world.remote_notes(1)[0].restore(world.disk(1), &["/data".into()], &world.random).unwrap();
    world.restart(1);
    world.expect_offsets(0..5);
    assert!(world.remote_notes(1).is_empty());
}

#[test]
fn older_metadata_delete_no_objects_of_a_topic_that_was_tiered_later() {
    // The order to delete is older than the objects. Tiering can be on again before the first round.
    for (was_off, waits) in [(false, true), (true, true), (false, false)] {
        let mut world = World::with_store(1, &[]);
        world.create_topic(Kept);
        if was_off {
            world.set_topic(Kept, SWITCH_ON);
            world.set_topic(Kept, SWITCH_OFF);
        }
        let copies = world.copy_metadata();
        let keys = world.offload(Kept);
        world.restore_metadata(copies);
        if waits {
            world.let_rounds_pass();
        }
        world.set_topic(Kept, SWITCH_ON);
        world.let_rounds_pass();
        world.restart(1);
        assert!(keys.iter().all(|key| world.keys().contains(key)));
        assert_eq!(world.remote_notes(1).len(), 1);
        world.set_topic(Kept, SWITCH_OFF);
        world.let_rounds_pass();
        assert_eq!(world.keys(), [""; 0]);
    }
}

#[test]
fn a_topic_loses_its_objects_although_its_broker_was_away() {
    for switches_off in [false, true] {
        let mut world = World::with_store(4, &[]);
        world.create_topic(Recreated);
        world.offload(Recreated);
        let leader = world.brokers.image().partition(Recreated.topic(), 0).unwrap().leader;
        world.kill(leader.unwrap().0);
        match switches_off {
            true => world.set_topic(Recreated, SWITCH_OFF),
            false => world.delete_topic(Recreated),
        }
        world.run_idle(Duration::from_secs(20));
        world.restart(leader.unwrap().0);
        assert_eq!(world.keys(), [""; 0]);
    }
}

#[test]
fn rules_for_topics_hold_with_the_defaults_of_each_broker() {
    for defaults in [ConfigResource::all_brokers(), ConfigResource::broker(BrokerId(1))] {
        let mut world = World::with_store(2, &[]);
        world.create_topic(Kept);
        let topic = ConfigResource::topic(Kept.topic());
        for (resource, settings, is_accepted) in [
            (&topic, "remote.storage.enable=true local.retention.bytes=1000", true),
            (&defaults, "log.cleanup.policy=compact", false),
            (&defaults, "log.retention.bytes=999", false),
            (&topic, "min.compaction.lag.ms=1000", true),
            (&defaults, "log.cleaner.max.compaction.lag.ms=999", false),
            (&topic, SWITCH_OFF, true),
            (&defaults, "log.cleanup.policy=compact", true),
            (&topic, "remote.storage.enable=true", false),
            (&topic, "remote.storage.enable=true cleanup.policy=delete", true),
        ] {
            let (connection, resource) = (world.connection(), resource.clone());
            let altered = async move { try_alter(&resource, settings, &connection).await };
            assert_eq!(
                world.finish("it is answered", altered) == Some(0),
                is_accepted,
                "{settings}"
            );
        }
    }
}

#[test]
fn a_tiered_log_is_not_compacted_by_a_default() {
    let mut world = World::with_store(1, &[("log.cleaner.backoff.ms", "500")]);
    world.create_topic(Kept);
    world.offload(Kept);
    world.deployment.settings.insert("log.cleanup.policy".into(), "compact".into());
    world.restart(1);
    world.fill(Kept);
    world.let_rounds_pass();
    world.expect_offsets(0..10);
}

#[test]
fn the_list_of_objects_is_not_deleted_while_a_topic_is_tiered() {
    let mut world = World::with_store(1, &[]);
    let delete_list = |world: &mut World| {
        let connection = world.connection();
        world.finish("it is answered", async move { delete(&connection, METADATA_TOPIC).await })
    };
    assert_eq!(delete_list(&mut world), Some(ErrorCode::InvalidRequest));
    world.set_topic(Kind::Expiring, SWITCH_OFF);
    assert_eq!(delete_list(&mut world), Some(ErrorCode::None));
}

#[test]
fn a_failed_upload_is_repeated_although_its_parts_cannot_be_removed() {
    let mut world = World::with_store(1, &[]);
    world.create_topic(Kept);
    world.set_topic(Kept, SWITCH_ON);
    let store = world.store.clone().unwrap();
    store.set_condition(Condition::Full, Duration::MAX);
    world.fill(Kept);
    world.run_idle(Duration::from_secs(2));
    store.set_condition(Condition::KeepsParts, Duration::MAX);
    world.offload(Kept);
}

/// One node with a segment for each of ten records. The store has 0 to 3, and the disk has lost 2 to 5.
fn with_local_gap() -> World {
    let mut world = World::with_store(1, &[]);
    world.create_topic(Kept);
    for settings in ["remote.storage.enable=true", "remote.log.copy.disable=true"] {
        world.set_topic(Kept, settings);
        world.let_rounds_pass();
        world.fill(Kept);
        world.let_rounds_pass();
    }
    world.host(1).stop();
    world.let_rounds_pass();
    world.history.may_have_lost_records(1);
    for base in 2..6 {
        let segment = format!("/data/{}-0/{base:020}.log", Kept.topic());
        world.disk(1).shared().remove_file(segment.as_ref()).unwrap();
    }
    world.wait_until(World::check_health);
    world
}

#[test]
fn records_in_a_local_gap_are_read_from_the_store() {
    let mut world = with_local_gap();
    world.expect_offsets(0..4);
    world.expect_offsets(6..10);
}

#[test]
fn the_copy_of_a_segment_before_a_local_gap_hides_no_remote_records() {
    let mut world = with_local_gap();
    world.set_topic(Kept, "remote.log.copy.disable=false local.retention.bytes=1");
    world.let_rounds_pass();
    assert!(world.local_start(1, &format!("{}-0", Kept.topic())) > Some(Offset(6)));
    world.expect_offsets(0..4);
    world.expect_offsets(6..10);
}
