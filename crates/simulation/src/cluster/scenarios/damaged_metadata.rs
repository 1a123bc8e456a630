//! A bit flips in the metadata log of a voter, while another voter lags.

use std::path::Path;

use ottla_system::sys::disk::Disk as _;

use super::replicas::TOPIC;
use super::*;

const FOLDER: &str = "/data/__cluster_metadata-0";
const FIRST_SEGMENT: &str = "00000000000000000000.log";

/// A cluster with a topic that one voter, which is down, does not know. Returns the leader of the
/// quorum, its follower and that voter, and the end of the first segment before the topic.
fn with_a_lagging_voter(has_snapshots: bool) -> (World, [i32; 3], usize) {
    let mut deployment = Deployment::small(Planted::Nothing);
    if !has_snapshots {
        deployment.settings.retain(|key, _| !key.starts_with("metadata."));
    }
    let mut world = World::deploy(0, deployment);
    world.start_nodes();
    world.run(Duration::from_secs(1));
    let (leader, lagging) = (world.controller(), world.standby());
    let follower = 6 - leader - lagging;
    world.end(lagging);
    world.expect_within(3000, |world| world.is_fenced(lagging));
    let before = world.host(leader).disk.bytes(&Path::new(FOLDER).join(FIRST_SEGMENT)).len();
    world.create_copied(1, &[leader, follower], 1);
    world.fill_copied(0, 10, 10);
    world.run(Duration::from_secs(2));
    (world, [leader, follower, lagging], before)
}

impl World {
    fn flip_metadata(&mut self, id: i32, name: &str, position: usize) {
        self.host(id).disk.tamper(&Path::new(FOLDER).join(name), |bytes| bytes[position] ^= 4);
    }

    fn metadata_files(&self, id: i32, suffix: &str) -> Vec<String> {
        let entries = self.hosts[id as usize - 1].disk.list(FOLDER.as_ref()).unwrap();
        entries.into_iter().map(|entry| entry.name).filter(|name| name.ends_with(suffix)).collect()
    }

    #[track_caller]
    fn expect_repaired(&mut self, damaged: i32) {
        self.expect_within(30_000, |world| {
            let is_whole = |id| {
                world.process(id).is_some_and(Process::is_running)
                    && world.parts(id).controller.image().topic(TOPIC).is_some()
                    && world.metadata_files(id, ".repair").is_empty()
            };
            (1..=NODES).all(is_whole) && world.copied(0).isr.len() == 2
        });
        assert_eq!(self.parts(damaged).partitions.get(TOPIC, 0).unwrap().offsets().log_end.0, 10);
        assert!(!self.metadata_files(damaged, ".damaged").is_empty());
        self.expect_no_failure();
        self.compare_nodes();
    }
}

#[test]
fn a_damaged_voter_elects_no_voter_that_lags_even_after_a_restart() {
    let (mut world, [leader, damaged, lagging], before) = with_a_lagging_voter(false);
    world.end(leader);
    world.end(damaged);
    world.flip_metadata(damaged, FIRST_SEGMENT, before / 2);
    world.start(lagging);
    for found in [1, 0] {
        world.end(damaged);
        world.start(damaged);
        world.run(Duration::from_secs(10));
        assert!(world.processes().all(|process| !process.parts.controller.is_active()));
        assert_eq!(world.parts(damaged).controller.damage_found(), found);
    }
    world.start(leader);
    world.expect_repaired(damaged);
}

#[test]
fn two_damaged_voters_elect_a_complete_one() {
    let (mut world, [leader, follower, complete], before) = with_a_lagging_voter(false);
    world.start(complete);
    world.run(Duration::from_secs(3));
    let end = |world: &World, id| world.parts(id).controller.raft().unwrap().log_end();
    world.expect_within(1000, |world| end(world, complete) == end(world, leader));
    (1..=NODES).for_each(|id| world.end(id));
    world.flip_metadata(leader, FIRST_SEGMENT, 70);
    world.flip_metadata(follower, FIRST_SEGMENT, before);
    (1..=NODES).for_each(|id| world.start(id));
    world.expect_repaired(follower);
}

#[test]
fn a_leader_that_meets_a_damaged_batch_steps_down_and_is_repaired() {
    // Base offset, length, epoch and a record of a batch that the lagging voter needs.
    for position in [7, 11, 15, 65] {
        let (mut world, [leader, follower, lagging], before) = with_a_lagging_voter(false);
        world.flip_metadata(leader, FIRST_SEGMENT, before + position);
        world.start(lagging);
        world.expect_repaired(leader);
        assert_eq!(world.controller(), follower);
        assert_eq!(world.parts(leader).controller.damage_found(), 1);
    }
}

#[test]
fn a_leader_that_meets_a_damaged_snapshot_steps_down_and_is_repaired() {
    let (mut world, [leader, follower, lagging], _) = with_a_lagging_voter(true);
    let start = |world: &World| world.parts(leader).controller.raft().unwrap().log_start();
    let before = start(&world);
    world.expect_within(60_000, |world| start(world) > before + 40);
    // The segment would replace the snapshot, unless it is damaged, too.
    world.flip_metadata(leader, FIRST_SEGMENT, 70);
    for name in world.metadata_files(leader, ".checkpoint") {
        world.flip_metadata(leader, &name, 300);
    }
    world.start(lagging);
    world.expect_repaired(leader);
    assert_eq!(world.controller(), follower);
}
