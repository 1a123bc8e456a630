//! Damaged files of partitions, and their repair from other replicas.

mod compacted;
mod reminders;

use std::path::PathBuf;

use ottla_metadata::controller::AlterReassignments;
use ottla_partition::waiters::Isolation;
use ottla_partition::{Acks, Limits, Position, Reader};
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch::batches;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_storage::log::ProducerContext;
use ottla_storage::log_manager::LogHolder;
use ottla_system::sys::clock::Clock as _;
use ottla_types::{LeaderEpoch, Offset};

use super::replicas::TOPIC;
use super::*;

const RECORDS: i64 = 70;
const ALL: [i32; 3] = [1, 2, 3];

/// 70 records in four segments, on `replicas`, of which the first leads. Nothing checks them.
fn filled(replicas: &[i32]) -> World {
    let mut world = World::idle();
    world.create_copied(1, replicas, replicas.len().min(2));
    for count in [17, 17, 17, 19] {
        world.fill_copied(0, count, 10);
        for id in replicas.iter().filter(|_| count == 17) {
            let replica = world.parts(*id).partitions.get(TOPIC, 0).unwrap();
            replica.with_log(&mut |log| log.roll_to(log.log_end_offset()).unwrap());
        }
    }
    world.run(Duration::from_secs(6));
    world
}

fn file(base: i64, suffix: &str) -> PathBuf {
    format!("/data/{TOPIC}-0/{base:020}{suffix}").into()
}

impl World {
    fn stop_and_wait(&mut self, id: i32) {
        self.host(id).stop();
        self.expect_within(15_000, |world| world.process(id).is_none());
    }

    /// Changes a value in a segment.
    fn flip_value(&mut self, id: i32, base: i64, batch: usize) {
        self.history.may_have_lost_records(id);
        self.host(id).disk.tamper(&file(base, ".log"), |bytes| bytes[batch * 78 + 70] ^= 1);
    }

    fn delete_segment(&mut self, id: i32, base: i64) {
        for suffix in [".log", ".index", ".timeindex", ".snapshot"] {
            self.host(id).disk.shared().remove_file(&file(base, suffix)).unwrap();
        }
    }

    fn change_copied(&mut self, replicas: &[i32]) {
        let (active, topic) = (self.controller(), TOPIC.into());
        let controller = self.parts(active).controller.clone();
        let replicas = Some(replicas.iter().copied().map(BrokerId).collect());
        let change = Reassignment { at: PartitionRef { topic, partition: 0 }, replicas };
        self.on(active, async move {
            controller
                .submit(AlterReassignments { wanted: vec![change], may_change_factor: true })
                .await
        })
        .unwrap();
    }

    /// The end of what a consumer reads from a replica before its first error. It must miss nothing.
    fn readable(&self, id: i32) -> i64 {
        let Ok(replica) = self.parts(id).partitions.get(TOPIC, 0) else { return 0 };
        let reader =
            Reader { isolation: Isolation::HighWatermark, leader_only: false, follower: None };
        let mut position = Position {
            fetch_offset: Offset::ZERO,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset::NONE,
        };
        let limits = Limits { max_bytes: 1, at_least_one: true };
        while let Some(slice) =
            replica.read(&reader, &position, limits).ok().and_then(|it| it.slice)
        {
            let bytes = slice.read().unwrap();
            let batch = batches(&bytes).next().unwrap().unwrap();
            if batch.check_crc().is_err() {
                break;
            }
            assert_eq!(batch.header().base_offset, position.fetch_offset, "a gap on {id}");
            position.fetch_offset = batch.header().next_offset();
        }
        position.fetch_offset.0
    }

    #[track_caller]
    fn expect_all_readable(&mut self, millis: u64) {
        let replicas = |world: &Self| world.copied(0).replicas;
        self.expect_within(millis, |world| {
            world.copied(0).isr.len() == replicas(world).len()
                && replicas(world).iter().all(|id| world.readable(id.0) == RECORDS)
        });
    }

    fn damage_found(&self, id: i32) -> u64 {
        self.parts(id).log_store.directories()[0].health().damage_found()
    }
}

#[test]
fn a_replica_does_not_lead_with_a_hole() {
    let mut world = filled(&ALL);
    world.kill(1);
    world.flip_value(1, 17, 3);
    world
        .host(1)
        .disk
        .shared()
        .remove_file("/data/recovery-point-offset-checkpoint".as_ref())
        .unwrap();
    world.expect_within(15_000, |world| world.copied(0).isr.len() == 2);
    world.start(1);
    world.expect_within(15_000, |world| world.copied(0).isr.len() == 3);
    assert_eq!((world.readable(1), world.damage_found(1)), (RECORDS, 1));
}

#[test]
fn the_repair_of_a_segment_does_not_accept_that_the_next_one_is_missing() {
    let mut world = filled(&ALL);
    world.kill(1);
    world.flip_value(1, 17, 3);
    world.delete_segment(1, 34);
    world.disk(1).shared().remove_file("/data/recovery-point-offset-checkpoint".as_ref()).unwrap();
    world.expect_within(15_000, |world| world.copied(0).isr.len() == 2);
    world.start(1);
    world.run(Duration::from_secs(2));
    // Recovery has found both, before any read.
    assert_eq!(world.damage_found(1), 2);
    world.expect_all_readable(15_000);
}

#[test]
fn replicas_that_are_damaged_in_different_places_repair_each_other() {
    for is_crash in [false, true] {
        let mut world = filled(&ALL);
        if is_crash {
            ALL.into_iter().for_each(|id| world.kill(id));
        }
        for (id, base, batch) in
            [(1, 17, 3), (1, 17, 9), (2, 17, 3), (2, 51, 2), (3, 17, 9), (3, 0, 0)]
        {
            world.flip_value(id, base, batch);
        }
        ALL.into_iter().for_each(|id| world.start(id));
        // Without a crash, only the background check finds it.
        world.expect_all_readable(if is_crash { 3000 } else { 70_000 });
    }
}

#[test]
fn a_new_replica_gets_past_damage_on_its_leader() {
    // The value, the base offset, the length and the leader epoch of a batch.
    for (at, bit) in [(70, 1), (7, 1), (7, 4), (6, 1), (11, 2), (15, 1)] {
        let mut world = filled(&[1, 2]);
        world.host(1).disk.tamper(&file(17, ".log"), |bytes| bytes[3 * 78 + at] ^= bit);
        world.change_copied(&ALL);
        world.expect_within(10_000, |world| {
            world.copied(0).isr.len() == 3 && world.damage_found(1) > 0
        });
        world.expect_all_readable(10_000);
        // An epoch is corrected in place, which needs no other leader.
        assert_eq!(world.copied(0).leader, Some(BrokerId(if at == 15 { 1 } else { 2 })), "{at}");
    }
}

#[test]
fn a_missing_segment_is_neither_skipped_nor_copied() {
    let mut world = filled(&[1, 2]);
    world.stop_and_wait(2);
    world.stop_and_wait(1);
    world.delete_segment(1, 17);
    world.start(1);
    world.expect_within(15_000, |world| world.copied(0).leader == Some(BrokerId(1)));
    world.change_copied(&ALL);
    world.run(Duration::from_secs(5));
    assert_eq!((world.readable(1), world.readable(3)), (17, 17));
    world.start(2);
    world.expect_all_readable(10_000);
}

#[test]
fn retention_does_not_believe_a_time_index() {
    let mut world = filled(&[1, 2]);
    world.stop_and_wait(2);
    world.stop_and_wait(1);
    // The highest bit that is set in a timestamp.
    world.host(1).disk.tamper(&file(0, ".timeindex"), |bytes| bytes[2] ^= 1);
    world.start(1);
    world.expect_within(15_000, |world| world.damage_found(1) == 1);
    world.start(2);
    world.run(Duration::from_secs(10));
    world.expect_all_readable(0);
}

#[test]
fn a_wrong_log_start_on_one_replica_deletes_nothing() {
    let mut world = filled(&ALL);
    for id in ALL {
        let replica = world.parts(id).partitions.get(TOPIC, 0).unwrap();
        replica.with_log(&mut |log| log.delete_records_before(Offset(12)).unwrap());
    }
    [3, 2, 1].into_iter().for_each(|id| world.stop_and_wait(id));
    let wrong = format!("0\n1\n{TOPIC} 0 52\n").into_bytes();
    world.host(1).disk.tamper("/data/log-start-offset-checkpoint".as_ref(), |it| *it = wrong);
    ALL.into_iter().for_each(|id| world.start(id));
    world.run(Duration::from_secs(10));
    let start = |id| world.parts(id).partitions.get(TOPIC, 0).unwrap().offsets().log_start.0;
    assert_eq!((ALL.map(start), world.copied(0).isr.len()), ([12; 3], 3));
    assert_eq!(world.damage_found(1), 1);
}

/// The invariants fail if a replica truncates what was committed.
#[test]
fn wrong_leader_epochs_truncate_no_replica() {
    for damaged in [1, 2] {
        let mut world = filled(&[1, 2]);
        [2, 1].into_iter().for_each(|id| world.stop_and_wait(id));
        let path = format!("/data/{TOPIC}-0/leader-epoch-checkpoint");
        let wrong = b"0\n2\n0 0\n1 30\n".to_vec();
        world.host(damaged).disk.tamper(path.as_ref(), |it| *it = wrong);
        [1, 2].into_iter().for_each(|id| world.start(id));
        world.run(Duration::from_secs(1));
        world.expect_all_readable(10_000);
        assert_eq!(world.damage_found(damaged), 1);
    }
}

/// Node 2 has five records of epoch 0 where node 1 has others of a later one.
#[test]
fn wrong_leader_epochs_hide_no_divergence_even_with_a_replica_down() {
    for damaged in [1, 2] {
        let mut world = filled(&[2, 1, 3]);
        [3, 2].into_iter().for_each(|id| world.stop_and_wait(id));
        world.start(3);
        world.expect_within(15_000, |world| world.copied(0).isr.len() == 2);
        world.fill_copied(0, 10, 10);
        [3, 1].into_iter().for_each(|id| world.stop_and_wait(id));
        let (last, disk) = (file(51, ".log"), world.disk(2).clone());
        disk.tamper(&last, |bytes| {
            for offset in RECORDS..RECORDS + 5 {
                let batch = [&offset.to_be_bytes(), &bytes[8..78]].concat();
                bytes.extend(batch);
            }
        });
        let synced = format!("0\n1\n{TOPIC} 0 75\n").into_bytes();
        disk.tamper("/data/recovery-point-offset-checkpoint".as_ref(), |it| *it = synced);
        let epochs = last.with_file_name("leader-epoch-checkpoint");
        let right = String::from_utf8(world.disk(1).bytes(&epochs)).unwrap();
        let wrong = if damaged == 1 { right.replace(" 70", " 78") } else { right.clone() };
        world.disk(damaged).tamper(&epochs, |it| *it = wrong.into());
        [1, 2].into_iter().for_each(|id| world.start(id));
        world.expect_within(15_000, |world| {
            world.copied(0).isr.len() == 2 && world.readable(2) == 80
        });
        assert!(world.disk(1).bytes(&last) == disk.bytes(&last), "{damaged}");
    }
}

/// Node 2 has led, and has five records that were never committed. Nobody leads to truncate them.
#[test]
fn a_whole_copy_takes_nothing_from_a_replica_that_has_diverged() {
    let mut world = filled(&[2, 1, 3]);
    world.set_copied(&[("min.cleanable.dirty.ratio", "1"), ("cleanup.policy", "compact")]);
    world.stop_and_wait(2);
    world.expect_within(15_000, |world| world.copied(0).leader == Some(BrokerId(1)));
    for key in [b"a", b"b", b"c"] {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(world.clients.clock.wall(), Some(key), Some(b"acknowledged"));
        let leader = world.parts(1).partitions.get(TOPIC, 0).unwrap();
        let (origin, records) =
            (ProducerContext::of(AppendOrigin::Client), builder.build().unwrap());
        world.on(1, async move {
            let appended = leader.append_in(LeaderEpoch::NONE, &records, &origin, Acks::All);
            leader.committed(appended.unwrap().required).await.unwrap();
        });
    }
    let replica = world.parts(1).partitions.get(TOPIC, 0).unwrap();
    replica.with_log(&mut |log| log.roll_to(log.log_end_offset()).unwrap());
    drop(replica);
    world.run(Duration::from_secs(6));
    [1, 3].into_iter().for_each(|id| world.kill(id));
    world.history = History::new(2);
    world.disk(2).tamper(&file(51, ".log"), |bytes| {
        for offset in RECORDS..RECORDS + 5 {
            let batch = [&offset.to_be_bytes(), &bytes[8..78]].concat();
            bytes.extend(batch);
        }
    });
    // No batch of another replica fits in their place.
    world.disk(1).tamper(&file(0, ".log"), |bytes| drop(bytes.splice(78..156, [1; 100])));
    for id in [1, 2] {
        world
            .disk(id)
            .shared()
            .remove_file("/data/recovery-point-offset-checkpoint".as_ref())
            .unwrap();
        world.history.may_have_lost_records(id);
        world.start(id);
    }
    world.run(Duration::from_secs(10));
    world.start(3);
    world.expect_within(45_000, |world| ALL.iter().all(|id| world.readable(*id) == RECORDS + 3));
    for id in ALL {
        let files = world.disk(id).files(format!("/data/{TOPIC}-0").as_ref());
        let segments = files.iter().filter(|it| it.extension().is_some_and(|it| it == "log"));
        let bytes: Vec<_> = segments.flat_map(|it| world.disk(id).bytes(it)).collect();
        assert_eq!(bytes.windows(12).filter(|it| it == b"acknowledged").count(), 3, "{id}");
    }
}

/// Recovery derives the epochs from the batches, so neither has the right one any more.
#[test]
fn a_wrong_epoch_in_both_the_batch_and_the_checkpoint_is_repaired() {
    // Too high, and too low.
    for (at, bit) in [(13, 4), (12, 0x80)] {
        let mut world = filled(&[2, 1, 3]);
        world.stop_and_wait(2);
        world.expect_within(15_000, |world| world.copied(0).leader == Some(BrokerId(1)));
        // The first batch of the new epoch is the last one of its segment.
        world.fill_copied(0, 1, 10);
        for id in [1, 3] {
            let replica = world.parts(id).partitions.get(TOPIC, 0).unwrap();
            replica.with_log(&mut |log| log.roll_to(log.log_end_offset()).unwrap());
        }
        world.fill_copied(0, 3, 10);
        world.kill(3);
        let (segment, disk) = (file(51, ".log"), world.disk(3).clone());
        disk.tamper(&segment, |bytes| bytes[19 * 78 + at] ^= bit);
        disk.shared().remove_file("/data/recovery-point-offset-checkpoint".as_ref()).unwrap();
        world.history.may_have_lost_records(3);
        world.history.wrong_epochs.insert(format!("{TOPIC}-0"));
        [2, 3].into_iter().for_each(|id| world.start(id));
        world.run(Duration::from_secs(70));
        assert!(world.disk(1).bytes(&segment) == disk.bytes(&segment), "{at}");
        let epoch = |id| {
            let mut epoch = None;
            let replica = world.parts(id).partitions.get(TOPIC, 0).unwrap();
            replica.with_log(&mut |log| epoch = log.epochs().epoch_for_offset(Offset(RECORDS)));
            epoch
        };
        assert_eq!((epoch(3), world.damage_found(3)), (epoch(1), 1), "{at}");
    }
}

#[test]
fn appends_go_on_after_a_damaged_header_in_the_last_segment() {
    let mut world = filled(&[1, 2]);
    world.fill_copied(0, 200, 10);
    [2, 1].into_iter().for_each(|id| world.stop_and_wait(id));
    for id in [1, 2] {
        // The length of its first batch.
        world.disk(id).tamper(&file(51, ".log"), |bytes| bytes[9] ^= 1);
        world.start(id);
    }
    world.expect_within(15_000, |world| world.copied(0).isr.len() == 2);
    world.fill_copied(0, 1, 10);
    let end = |id| world.parts(id).partitions.get(TOPIC, 0).unwrap().offsets().log_end.0;
    assert_eq!([1, 2].map(end), [RECORDS + 201; 2]);
}

#[test]
fn a_follower_with_a_wrong_clock_keeps_its_log() {
    let mut world = filled(&ALL);
    world.host(2).set_clock_forward(Duration::from_hours(8 * 24));
    world.run(Duration::from_secs(7));
    world.expect_all_readable(0);
}

#[test]
fn a_follower_that_starts_with_a_wrong_clock_keeps_its_producers() {
    let mut world = World::idle();
    world.spawn_producers();
    world.run(Duration::from_secs(10));
    world.applications.stop(&world.around);
    world.stop_and_wait(2);
    world.host(2).set_skew(8 * 86_400_000);
    world.start(2);
    world.wait_until(World::check_health);
    world.run(Duration::from_secs(1));
    world.compare_nodes();
}

#[test]
fn without_a_sound_copy_the_files_stay_and_the_partition_works() {
    let mut world = filled(&ALL);
    ALL.into_iter().for_each(|id| world.flip_value(id, 17, 3));
    let before = world.host(1).disk.bytes(&file(17, ".log"));
    world.run(Duration::from_secs(70));
    assert_eq!(ALL.map(|id| (world.readable(id), world.damage_found(id))), [(20, 1); 3]);
    assert_eq!(world.copied(0).isr.len(), 3);
    assert!(world.host(1).disk.bytes(&file(17, ".log")) == before);
    // From a backup.
    world.stop_and_wait(3);
    world.flip_value(3, 17, 3);
    world.start(3);
    world.expect_all_readable(40_000);
}

#[test]
fn a_hole_that_a_power_failure_has_left_everywhere_ends_the_log() {
    let mut world = filled(&ALL);
    ALL.into_iter().for_each(|id| world.kill(id));
    world.history = History::new(2);
    for (id, batches) in [(1, 2), (2, 9), (3, 5)] {
        world.host(id).disk.tamper(&file(34, ".log"), |bytes| bytes.truncate(batches * 78 + 5));
        let synced = format!("0\n1\n{TOPIC} 0 17\n").into_bytes();
        world
            .host(id)
            .disk
            .tamper("/data/recovery-point-offset-checkpoint".as_ref(), |it| *it = synced);
        let _ = world
            .host(id)
            .disk
            .shared()
            .remove_file("/data/replication-offset-checkpoint".as_ref());
        world.start(id);
    }
    world.run(Duration::from_secs(3));
    let end = |id| world.parts(id).partitions.get(TOPIC, 0).unwrap().offsets().log_end.0;
    assert_eq!(ALL.map(|id| (world.readable(id), end(id))), [(43, 43); 3]);
    assert_eq!(world.copied(0).isr.len(), 3);
}

#[test]
fn the_part_of_a_hole_that_another_replica_has_is_restored() {
    let mut world = filled(&[1, 2]);
    (3..7).for_each(|batch| world.flip_value(1, 17, batch));
    world.flip_value(2, 17, 6);
    world.run(Duration::from_secs(70));
    assert_eq!([1, 2].map(|id| world.readable(id)), [23; 2]);
}

#[test]
fn a_broker_that_cannot_reach_itself_compares_logs() {
    let mut world = filled(&ALL);
    for id in ALL {
        world.kill(id);
        world.network.cut(id, id, world.now + Duration::from_secs(60));
    }
    ALL.into_iter().for_each(|id| world.start(id));
    world.run(Duration::from_secs(2));
    world.expect_all_readable(10_000);
}

#[test]
fn a_torn_hole_is_filled_from_a_replica_that_lacks_what_follows() {
    let mut world = filled(&[1, 2]);
    [1, 2].into_iter().for_each(|id| world.kill(id));
    world.history = History::new(2);
    for (id, emptied) in [(1, 51), (2, 0), (2, 17), (2, 34)] {
        world.host(id).disk.tamper(&file(emptied, ".log"), Vec::clear);
    }
    for id in [1, 2] {
        let (disk, nothing) = (world.host(id).disk.clone(), format!("0\n1\n{TOPIC} 0 0\n"));
        disk.tamper("/data/recovery-point-offset-checkpoint".as_ref(), |it| *it = nothing.into());
        disk.tamper(format!("/data/{TOPIC}-0/leader-epoch-checkpoint").as_ref(), Vec::clear);
        world.start(id);
    }
    world.run(Duration::from_secs(3));
    world.expect_all_readable(15_000);
}

/// Node 2 has the only sound copy of the first batch, and nothing else.
#[test]
fn no_follower_is_truncated_to_a_batch_that_its_leader_cannot_read() {
    let mut world = World::idle();
    world.create_copied(1, &[1, 2], 1);
    world.fill_copied(0, 1, 10);
    world.run(Duration::from_secs(1));
    world.stop_and_wait(2);
    world.stop_and_wait(1);
    world.flip_value(1, 0, 0);
    let epochs = file(0, ".log").with_file_name("leader-epoch-checkpoint");
    world.disk(1).tamper(&epochs, |it| *it = b"0\n1\n1 0\n".to_vec());
    world.history.wrong_epochs.insert(format!("{TOPIC}-0"));
    world.start(1);
    // The check finds the damage, and so can no longer read the batch's epoch.
    world.run(Duration::from_secs(70));
    world.fill_copied(0, 3, 10);
    world.start(2);
    world.expect_within(40_000, |world| [1, 2].map(|id| world.readable(id)) == [4, 4]);
}
