//! Crashes after which no replica is known to be complete, so that the logs are compared.

use std::path::{Path, PathBuf};

use ottla_metadata::controller::{IncrementalAlterConfigs, UnregisterBroker};
use ottla_system::sys::disk::Open;
use ottla_types::Offset;

use super::replicas::TOPIC;
use super::*;
use crate::host::End;

const ORDERS: [[i32; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];
/// `min.insync.replicas`, and whether eligible leader replicas are enabled.
pub(super) const RULES: [(usize, bool); 4] = [(1, true), (2, true), (1, false), (2, false)];
pub(super) const SEGMENT: &str = "/data/copied-0/00000000000000000000.log";
pub(super) const TIMEOUT: &str = "ottla.unclean.recovery.timeout.ms";

/// Brokers 1 to 3 with ten committed records, led by the first. The controllers are apart, or not.
pub(super) fn cluster(nodes: i32, (minimum, has_elr): (usize, bool)) -> World {
    let planted = if has_elr { Planted::Nothing } else { Planted::NoEligibleReplicas };
    let nodes = Deployment::shipped(nodes).nodes;
    let mut world = World::deploy(0, Deployment { nodes, ..Deployment::small(planted) });
    // Without eligible replicas, it must not demand two candidates.
    world.history = History::new(1);
    world.start_nodes();
    world.wait_until(World::check_health);
    world.create_copied(1, &[1, 2, 3], if has_elr { minimum } else { 1 });
    world.fill_copied(0, 10, 10);
    if !has_elr && minimum > 1 {
        // The default is 2.
        world.alter(ConfigResource::topic(TOPIC), "min.insync.replicas", SettingChange::Delete);
    }
    world
}

impl World {
    pub(super) fn set(&mut self, resource: ConfigResource, key: &str, value: &str) {
        self.alter(resource, key, SettingChange::Set(value.to_owned()));
    }

    fn alter(&mut self, resource: ConfigResource, key: &str, change: SettingChange) {
        let changes = vec![(key.to_owned(), change)];
        let (active, change) = (self.controller(), vec![AlterSettings { resource, changes }]);
        let controller = self.parts(active).controller.clone();
        let altered = async move {
            controller
                .submit(IncrementalAlterConfigs { resources: change, validate_only: false })
                .await
        };
        assert!(self.on(active, altered).unwrap()[0].is_ok());
    }

    /// The power fails, and only so many of the ten records have reached the disk.
    pub(super) fn lose_power(&mut self, id: i32, kept: usize) {
        let network = self.network.clone();
        self.host(id).end(End::PowerLost, &network, None);
        self.history.may_have_lost_records(id);
        let disk = &self.host(id).disk;
        disk.tamper(SEGMENT.as_ref(), |bytes| bytes.truncate(bytes.len() / 10 * kept));
        // So no checkpoint shows that records are missing.
        let _ = disk.shared().remove_file("/data/replication-offset-checkpoint".as_ref());
    }

    pub(super) fn kill_and_await_fencing(&mut self, id: i32) {
        self.kill(id);
        self.expect_within(15_000, |world| world.is_fenced(id));
    }

    pub(super) fn start_in_turn(&mut self, ids: impl IntoIterator<Item = i32>) {
        for id in ids {
            self.start(id);
            self.run(Duration::from_millis(700));
        }
    }

    /// All of these replicas get in sync, with so many records.
    #[track_caller]
    pub(super) fn expect_records(&mut self, ids: &[i32], records: i64) {
        self.expect_within(30_000, |world| {
            let (image, partition) = (world.brokers.image(), world.copied(0));
            ids.iter().all(|id| {
                let process = world.process(*id).filter(|it| it.is_running());
                let registered = image.broker(BrokerId(*id)).map(|it| it.incarnation_id);
                process.is_some_and(|it| Some(it.parts.incarnation_id) == registered)
                    && partition.isr.contains(&BrokerId(*id))
            })
        });
        for id in ids {
            let end = self.parts(*id).partitions.get(TOPIC, 0).unwrap().offsets().log_end;
            assert_eq!(end, Offset(records), "on {id}");
        }
    }

    /// The files of a stopped node, other than the metadata log.
    fn volume(&mut self, id: i32) -> Vec<(PathBuf, Vec<u8>)> {
        let (disk, mut files) = (&self.host(id).disk, Vec::new());
        for folder in ["/data", "/data/copied-0"] {
            for entry in disk.shared().list(folder.as_ref()).unwrap() {
                let path = Path::new(folder).join(&entry.name);
                files.extend((!entry.is_dir).then(|| (path.clone(), disk.bytes(&path))));
            }
        }
        files
    }

    fn restore_volume(&mut self, id: i32, files: &[(PathBuf, Vec<u8>)]) {
        self.history.may_have_lost_records(id);
        let newer = self.volume(id);
        let disk = &self.host(id).disk;
        newer.iter().for_each(|(path, _)| disk.shared().remove_file(path).unwrap());
        for (path, bytes) in files {
            disk.shared().open(path, Open::Create).unwrap();
            disk.tamper(path, |file| file.clone_from(bytes));
        }
    }
}

#[test]
fn the_longest_log_leads_after_a_power_failure_of_all_nodes() {
    for (order, rules) in ORDERS.into_iter().zip(RULES.into_iter().cycle()) {
        for short in [order[0], order[2]] {
            let mut world = cluster(NODES, rules);
            (1..=3).for_each(|id| world.lose_power(id, if id == short { 5 } else { 10 }));
            world.start_in_turn(order);
            world.expect_records(&order, 10);
        }
    }
}

#[test]
fn a_last_leader_that_lost_power_gets_its_records_from_killed_followers() {
    for rules in RULES {
        for order in [[1, 2, 3], [2, 1, 3], [3, 2, 1]] {
            let mut world = cluster(2 * NODES, rules);
            [2, 3].into_iter().for_each(|id| world.kill_and_await_fencing(id));
            world.lose_power(1, 5);
            world.start_in_turn(order);
            world.expect_records(&order, 10);
        }
    }
}

/// The copy has the marker of a clean stop, and its computer has not restarted.
#[test]
fn an_older_copy_of_a_volume_does_not_lead() {
    for (order, rules) in ORDERS.into_iter().zip(RULES.into_iter().cycle()) {
        let mut world = cluster(NODES, rules);
        world.host(3).stop();
        world.expect_within(3000, |world| world.process(3).is_none());
        let copy = world.volume(3);
        world.start(3);
        world.expect_records(&[1, 2, 3], 10);
        world.fill_copied(0, 10, 10);
        [1, 2].into_iter().for_each(|id| world.lose_power(id, 10));
        world.kill(3);
        world.restore_volume(3, &copy);
        world.start_in_turn(order);
        world.expect_records(&order, 20);
    }
}

/// Broker 1 has led last and has five records. Broker 2 has eight, and broker 3 all. All are down.
pub(super) fn with_three_lengths(rules: (usize, bool)) -> World {
    let mut world = cluster(2 * NODES, rules);
    [2, 3].into_iter().for_each(|id| world.kill_and_await_fencing(id));
    world.kill_and_await_fencing(1);
    [(1, 5), (2, 8)].into_iter().for_each(|(id, kept)| world.lose_power(id, kept));
    world
}

#[test]
fn without_a_limit_an_absent_replica_is_waited_for_through_stops_crashes_and_new_controllers() {
    for rules in [(1, true), (2, false)] {
        let mut world = with_three_lengths(rules);
        world.set(ConfigResource::all_brokers(), TIMEOUT, "-1");
        world.start_in_turn([1, 2]);
        world.run(Duration::from_secs(15));
        world.host(1).stop();
        world.expect_within(3000, |world| world.process(1).is_none());
        world.start_in_turn([1]);
        world.kill(1);
        world.kill(world.controller());
        world.start_in_turn([1]);
        world.run(Duration::from_secs(30));
        assert!(!world.is_fenced(1) && world.copied(0).leader.is_none());
        world.start(3);
        world.expect_records(&[1, 2, 3], 10);
    }
}

/// Forgets which records were committed: some are given up.
pub(super) fn accept_losses(world: &mut World) {
    world.history = History::new(1);
}

#[test]
fn the_best_available_replica_leads_when_the_wait_is_over() {
    // The absent one is an eligible replica, an ordinary one, or the last leader.
    let cases = [((2, true), [1, 2], 8), ((1, false), [1, 2], 8), ((1, true), [2, 3], 10)];
    for (rules, present, records) in cases {
        let mut world = with_three_lengths(rules);
        world.set(ConfigResource::all_brokers(), TIMEOUT, "5000");
        accept_losses(&mut world);
        world.start_in_turn(present);
        world.run(Duration::from_secs(3));
        assert_eq!(world.copied(0).leader, None);
        world.expect_within(2500, |world| world.copied(0).leader.is_some());
        world.expect_records(&present, records);
    }
}

#[test]
fn a_longer_log_loses_against_one_of_a_later_leader() {
    let mut world = with_three_lengths((1, true));
    world.set(ConfigResource::all_brokers(), TIMEOUT, "2000");
    accept_losses(&mut world);
    world.start_in_turn([1, 2]);
    world.expect_records(&[1, 2], 8);
    world.fill_copied(0, 1, 10);
    world.set(ConfigResource::all_brokers(), TIMEOUT, "-1");
    [1, 2].into_iter().for_each(|id| world.kill_and_await_fencing(id));
    world.start_in_turn([3, 2, 1]);
    world.expect_records(&[1, 2, 3], 9);
}

#[test]
fn an_unregistered_last_leader_is_not_waited_for() {
    for rules in [(1, true), (1, false)] {
        let mut world = with_three_lengths(rules);
        world.start_in_turn([2, 3]);
        assert_eq!(world.copied(0).leader, None);
        let active = world.controller();
        let controller = world.parts(active).controller.clone();
        world
            .on(active, async move { controller.submit(UnregisterBroker(BrokerId(1))).await })
            .unwrap();
        world.expect_records(&[2, 3], 10);
    }
}

#[test]
fn a_topic_with_unclean_elections_waits_for_nobody() {
    let mut world = with_three_lengths((1, true));
    world.set(ConfigResource::topic(TOPIC), "unclean.leader.election.enable", "true");
    accept_losses(&mut world);
    world.start(1);
    world.expect_within(1000, |world| world.copied(0).leader == Some(BrokerId(1)));
}

#[test]
fn a_leader_that_has_stopped_cleanly_waits_for_nobody() {
    for rules in RULES {
        let mut world = cluster(2 * NODES, rules);
        [2, 3].into_iter().for_each(|id| world.kill_and_await_fencing(id));
        world.host(1).stop();
        world.expect_within(6000, |world| world.process(1).is_none());
        world.start(1);
        world.expect_within(1000, |world| world.copied(0).leader == Some(BrokerId(1)));
    }
}

/// No checksum covers it.
#[test]
fn a_damaged_epoch_does_not_make_a_short_log_the_best() {
    let mut world = with_three_lengths((2, true));
    world.host(1).disk.tamper(SEGMENT.as_ref(), |bytes| {
        let epoch_of_last = bytes.len() / 5 * 4 + 12;
        bytes[epoch_of_last] ^= 1;
    });
    world.start_in_turn([1, 2, 3]);
    world.expect_within(1000, |world| world.copied(0).leader == Some(BrokerId(3)));
}
