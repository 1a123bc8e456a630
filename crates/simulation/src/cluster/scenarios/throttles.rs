//! Throttled reassignments reach their rate. Idle partitions share the fetchers with them.

use ottla_metadata::controller::{AlterReassignments, IncrementalAlterConfigs};

use super::replicas::TOPIC;
use super::*;

const RATE: usize = 1_000_000;
const BATCH: usize = 10_000;
/// What each new replica copies of all partitions.
const BYTES: usize = 4_000_000;

fn throttle(world: &mut World, sides: &[&str]) {
    let set = |resource, key: &str, value: String| {
        let change = |side| {
            (format!("{side}.replication.throttled.{key}"), SettingChange::Set(value.clone()))
        };
        AlterSettings { resource, changes: sides.iter().map(change).collect() }
    };
    let rate = |id| set(ConfigResource::broker(BrokerId(id)), "rate", RATE.to_string());
    let mut all: Vec<_> = (1..=3).map(rate).collect();
    all.push(set(ConfigResource::topic(TOPIC), "replicas", "*".to_owned()));
    let active = world.controller();
    let controller = world.parts(active).controller.clone();
    let altered = async move {
        controller.submit(IncrementalAlterConfigs { resources: all, validate_only: false }).await
    };
    world.on(active, altered).unwrap().into_iter().for_each(Result::unwrap);
    world.run(Duration::from_millis(100));
}

/// Assigns all partitions to the first `replicas` nodes, and returns how many seconds that takes.
fn reassign(world: &mut World, partitions: i32, replicas: i32) -> f64 {
    let moved = |partition| Reassignment {
        at: PartitionRef { topic: TOPIC.into(), partition },
        replicas: Some((1..=replicas).map(BrokerId).collect()),
    };
    let (all, active, begun) =
        ((0..partitions).map(moved).collect(), world.controller(), world.now);
    let controller = world.parts(active).controller.clone();
    world
        .on(active, async move {
            controller.submit(AlterReassignments { wanted: all, may_change_factor: true }).await
        })
        .unwrap();
    world.expect_within(100_000, |world| {
        (0..partitions).all(|partition| world.copied(partition).isr.len() == replicas as usize)
    });
    (world.now - begun).as_secs_f64()
}

#[test]
fn a_throttled_reassignment_reaches_its_rate() {
    for sides in [&["leader"][..], &["follower"], &["leader", "follower"]] {
        for (partitions, added) in [(1, 1), (1, 2), (20, 1)] {
            let mut world = World::idle();
            world.create_copied(partitions, &[1], 1);
            for partition in 0..partitions {
                world.fill_copied(partition, BYTES / BATCH / partitions as usize, BATCH);
            }
            throttle(&mut world, sides);
            let seconds = reassign(&mut world, partitions, 1 + added);
            // Each follower has a limit of its own.
            let bytes = if sides.contains(&"leader") { BYTES * added as usize } else { BYTES };
            let share = bytes as f64 / seconds / RATE as f64;
            println!("{sides:?}, {partitions} partitions, {added} new replicas: {share:.2}");
            assert!((0.8..=1.1).contains(&share));
        }
    }
}

#[test]
fn a_burst_of_produce_is_not_throttled_and_is_soon_forgotten() {
    let mut world = World::idle();
    world.create_copied(1, &[1, 2], 1);
    throttle(&mut world, &["leader", "follower"]);
    let begun = world.now;
    world.fill_copied(0, 2 * BYTES / BATCH, BATCH);
    assert!(world.now < begun + Duration::from_secs(1));
    let share = (2 * BYTES) as f64 / reassign(&mut world, 1, 3) / RATE as f64;
    assert!((0.8..=1.1).contains(&share), "{share}");
}
