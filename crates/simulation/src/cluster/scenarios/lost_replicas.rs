//! Nodes that return without the log of a partition.

use ottla_metadata::controller::{AssignReplicas, DirectoryAssignment};
use ottla_storage::log_manager::set_aside;
use ottla_types::Offset;
use ottla_types::directory::LOST;

use super::crashes::{SEGMENT, accept_losses};
use super::replicas::TOPIC;
use super::*;

/// Nodes 1 and 3 have ten committed records, and node 2, which is down, has five.
fn with_one_behind(minimum: usize) -> World {
    let mut world = World::idle();
    world.create_copied(1, &[1, 2, 3], minimum);
    world.fill_copied(0, 5, 10);
    world.end(2);
    world.expect_within(15_000, |world| world.copied(0).isr.len() == 2);
    world.fill_copied(0, 5, 10);
    world
}

fn remove_log(world: &mut World, id: i32) {
    world.history.may_have_lost_records(id);
    world.host(id).disk.shared().remove_dir_all("/data/copied-0".as_ref()).unwrap();
}

#[track_caller]
fn expect_all_records(world: &mut World) {
    let replicas = world.copied(0).replicas;
    world.expect_within(30_000, |world| world.copied(0).isr.len() == replicas.len());
    for BrokerId(id) in replicas {
        assert_eq!(world.parts(id).partitions.get(TOPIC, 0).unwrap().offsets().log_end, Offset(10));
    }
}

#[test]
fn the_most_complete_replica_leads_in_any_order_of_return() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        for (emptied, minimum) in [(1, 1), (3, 2)] {
            let mut world = with_one_behind(minimum);
            world.end(1);
            world.end(3);
            remove_log(&mut world, emptied);
            for id in order {
                world.start(id);
                world.run(Duration::from_secs(3));
            }
            expect_all_records(&mut world);
        }
    }
}

#[test]
fn a_replica_that_a_late_request_marks_again_is_restored_again() {
    let mut world = World::idle();
    world.create_copied(1, &[1, 3], 1);
    world.fill_copied(0, 10, 10);
    world.end(3);
    world.expect_within(15_000, |world| world.copied(0).isr.len() == 1);
    remove_log(&mut world, 3);
    world.start(3);
    expect_all_records(&mut world);
    world.run(Duration::from_secs(1));

    let (active, image) = (world.controller(), world.brokers.image());
    let controller = world.parts(active).controller.clone();
    let (topic_id, epoch) =
        (image.topic(TOPIC).unwrap().id, image.broker(BrokerId(3)).unwrap().epoch);
    let late = vec![DirectoryAssignment { topic_id, partition: 0, directory: LOST }];
    let marked = async move {
        controller.submit(AssignReplicas { broker: BrokerId(3), epoch, assignments: late }).await
    };
    assert!(world.on(active, marked).unwrap()[0].is_ok());
    world.expect_within(100, |world| world.copied(0).isr.len() == 1);
    expect_all_records(&mut world);
}

/// Node 1 has led last and lost its log. Node 3 has ten records. Both are down.
fn with_emptied_last_leader(minimum: usize) -> World {
    let mut world = World::idle();
    world.create_copied(1, &[1, 3], minimum);
    world.fill_copied(0, 10, 10);
    world.end(3);
    world.expect_within(15_000, |world| world.copied(0).isr.len() == 1);
    world.end(1);
    remove_log(&mut world, 1);
    world
}

#[test]
fn a_lost_replica_waits_for_the_other_and_with_a_minimum_of_two_even_after_a_restart() {
    for (minimum, starts) in [(1, 1), (2, 2)] {
        let mut world = with_emptied_last_leader(minimum);
        for _ in 0..starts {
            world.end(1);
            world.start(1);
            world.run(Duration::from_secs(15));
            assert!(!world.is_fenced(1) && world.copied(0).waits_for_lost(BrokerId(1)));
        }
        world.start(3);
        expect_all_records(&mut world);
    }
}

/// Kafka elects it at its first start, and the other replica deletes its records.
#[test]
fn records_are_set_aside_if_a_restart_has_hidden_the_loss_of_the_only_in_sync_replica() {
    let mut world = with_emptied_last_leader(1);
    accept_losses(&mut world);
    for seconds in [3, 12] {
        world.end(1);
        world.start(1);
        world.run(Duration::from_secs(seconds));
    }
    let records = world.disk(3).bytes(SEGMENT.as_ref());
    world.start(3);
    world.expect_records(&[1, 3], 0);
    let found = set_aside::list(&*world.disk(3).shared(), "/data".as_ref()).unwrap();
    assert_eq!(world.disk(3).bytes(&found[0].path), records);
}
