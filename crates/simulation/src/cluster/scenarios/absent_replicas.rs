//! Crashes after which a broker stays away.

use ottla_records::batch::batches;
use ottla_storage::log_manager::set_aside;
use ottla_system::sys::disk::replace_file;

use super::crashes::{RULES, SEGMENT, TIMEOUT, accept_losses, cluster, with_three_lengths};
use super::warnings::warnings_of;
use super::*;

/// The session timeout, and time to elect a controller and to become active.
const SHORT_WAIT_MS: u64 = 14_000;

impl World {
    fn stop_cleanly(&mut self, id: i32) {
        self.host(id).stop();
        self.expect_within(6000, |world| world.process(id).is_none());
    }

    #[track_caller]
    fn expect_warning_instead_of_leader(&mut self, absent: i32) {
        let warnings = warnings_of(|| self.run(Duration::from_secs(40)));
        assert_eq!(self.copied(0).leader, None);
        let cause = format!("broker {absent} is not available");
        assert!(warnings.iter().any(|line| line.contains(&cause) && line.contains(TIMEOUT)));
    }
}

#[test]
fn two_killed_nodes_go_on_without_the_third_after_one_session_timeout() {
    for rules in RULES {
        for is_stopped_before in [true, false] {
            let mut world = cluster(NODES, rules);
            if is_stopped_before {
                world.stop_cleanly(3)
            } else {
                world.kill(3)
            }
            [1, 2].into_iter().for_each(|id| world.kill(id));
            let begun = world.now;
            world.start_in_turn([1, 2]);
            world.expect_records(&[1, 2], 10);
            let waited = (world.now - begun).as_millis() as u64;
            assert!((9000..SHORT_WAIT_MS).contains(&waited), "{waited} ms with {rules:?}");
            world.fill_copied(0, 1, 10);
        }
    }
}

/// The first two show no sign of their loss, and neither a kill nor a clean stop makes them forget it.
#[test]
fn after_a_power_failure_of_all_nodes_the_last_one_is_waited_for() {
    for (rules, end) in RULES.into_iter().zip([World::kill, World::stop_cleanly].repeat(2)) {
        let mut world = cluster(NODES, rules);
        [(1, 5), (2, 5), (3, 10)].into_iter().for_each(|(id, kept)| world.lose_power(id, kept));
        world.start_in_turn([1, 2]);
        world.expect_warning_instead_of_leader(3);
        for id in [1, 2] {
            end(&mut world, id);
            world.start(id);
            world.run(Duration::from_secs(12));
        }
        world.expect_warning_instead_of_leader(3);
        world.start(3);
        world.expect_records(&[1, 2, 3], 10);
    }
}

#[test]
fn one_replica_that_was_only_killed_is_enough_to_go_on() {
    for (powerless, killed) in [(1, 2), (2, 1)] {
        let mut world = cluster(2 * NODES, (2, true));
        [3, 2, 1].into_iter().for_each(|id| world.kill_and_await_fencing(id));
        world.lose_power(powerless, 5);
        world.start_in_turn([powerless, killed]);
        world.expect_records(&[1, 2], 10);
    }
}

#[test]
fn a_power_failure_is_forgotten_once_the_replicas_are_in_sync() {
    let mut world = cluster(NODES, (2, true));
    (1..=3).for_each(|id| world.lose_power(id, 10));
    world.start_in_turn([1, 2, 3]);
    world.expect_records(&[1, 2, 3], 10);
    world.run(Duration::from_secs(1));
    world.stop_cleanly(3);
    [1, 2].into_iter().for_each(|id| world.kill(id));
    world.start_in_turn([1, 2]);
    world.expect_records(&[1, 2], 10);
}

#[test]
fn a_second_crash_during_the_wait_does_not_make_it_endless() {
    for rules in [(1, true), (2, true)] {
        let mut world = cluster(NODES, rules);
        world.stop_cleanly(3);
        for _ in 0..2 {
            [1, 2].into_iter().for_each(|id| world.kill(id));
            world.start_in_turn([1, 2]);
            world.run(Duration::from_secs(4));
        }
        world.expect_records(&[1, 2], 10);
    }
}

#[test]
fn a_last_leader_that_restarts_twice_does_not_wait_for_a_stale_replica() {
    for end in [World::kill, World::stop_cleanly] {
        let mut world = World::healthy(0, 2 * NODES);
        world.create_copied(1, &[2, 3], 1);
        world.stop_cleanly(3);
        world.fill_copied(0, 10, 10);
        world.kill_and_await_fencing(2);
        world.start(2);
        world.run(Duration::from_secs(4));
        assert!(world.copied(0).waits_for_lost(BrokerId(2)));
        end(&mut world, 2);
        world.start(2);
        world.expect_within(SHORT_WAIT_MS, |world| world.copied(0).leader.is_some());
        world.expect_records(&[2], 10);
    }
}

#[test]
fn a_late_replica_just_truncates_if_two_others_have_shown_no_loss() {
    for rules in [(2, true), (1, false)] {
        let mut world = cluster(NODES, rules);
        [2, 3].into_iter().for_each(|id| world.network.cut(1, id, RECOVERY));
        world.append_copied(0, 2, 10, false);
        (1..=3).for_each(|id| world.kill(id));
        world.network.heal();
        world.start_in_turn([2, 3]);
        world.expect_records(&[2, 3], 10);
        world.fill_copied(0, 1, 10);
        let warnings = warnings_of(|| {
            world.start(1);
            world.expect_records(&[1, 2, 3], 11);
        });
        assert!(!warnings.iter().any(|line| line.contains("copied-0")), "{rules:?}: {warnings:?}");
        assert!(set_aside::list(&*world.disk(1).shared(), "/data".as_ref()).unwrap().is_empty());
    }
}

/// Broker 2 was back for a moment, so the controller no longer has it as eligible.
#[test]
fn a_replica_that_had_fallen_behind_does_not_stand_in_for_one_that_was_in_sync() {
    for rules in [(2, true), (2, false)] {
        let mut world = cluster(2 * NODES, rules);
        world.kill_and_await_fencing(3);
        world.fill_copied(0, 10, 10);
        [2, 1].into_iter().for_each(|id| world.kill_and_await_fencing(id));
        world.lose_power(1, 5);
        world.start_in_turn([2]);
        world.kill_and_await_fencing(2);
        assert!(!world.copied(0).elr.contains(&BrokerId(2)));
        world.start_in_turn([1, 3]);
        world.expect_warning_instead_of_leader(2);
        world.start(2);
        world.expect_records(&[1, 2, 3], 20);
    }
}

#[test]
fn a_late_replica_sets_aside_what_it_has_to_give_up() {
    for rules in [(1, true), (1, false)] {
        let mut world = with_three_lengths(rules);
        // It keeps all records, but does not know that they were committed.
        world.lose_power(3, 10);
        world.set(ConfigResource::all_brokers(), TIMEOUT, "1000");
        accept_losses(&mut world);
        world.start_in_turn([1, 2]);
        world.expect_records(&[1, 2], 8);
        world.fill_copied(0, 3, 10);
        let warnings = warnings_of(|| {
            world.start(3);
            world.expect_records(&[1, 2, 3], 11);
        });
        assert!(warnings.iter().any(|line| line.contains("may have been acknowledged")));
        let disk = world.disk(3);
        let found = set_aside::list(&*disk.shared(), "/data".as_ref()).unwrap();
        let bytes: Vec<_> = found.iter().flat_map(|file| disk.bytes(&file.path)).collect();
        let offsets = batches(&bytes).map(|batch| batch.unwrap().header().base_offset.0);
        assert_eq!(offsets.collect::<Vec<_>>(), [8, 9]);
    }
}

#[test]
fn a_torn_log_counts_up_to_its_hole_when_the_wait_is_over() {
    for torn in [&[1][..], &[2], &[1, 2]] {
        let mut world = cluster(2 * NODES, (2, true));
        [3, 2, 1].into_iter().for_each(|id| world.kill_and_await_fencing(id));
        for id in [1, 2] {
            world.lose_power(id, if torn.contains(&id) { 10 } else { 3 });
            let checkpoint = "/data/recovery-point-offset-checkpoint".as_ref();
            replace_file(&*world.disk(id).shared(), checkpoint, b"0\n1\ncopied 0 0\n").unwrap();
        }
        for id in torn {
            world.disk(*id).tamper(SEGMENT.as_ref(), |bytes| {
                let end_of_eighth = bytes.len() / 10 * 8;
                bytes[end_of_eighth - 1] ^= 1;
            });
        }
        world.set(ConfigResource::all_brokers(), TIMEOUT, "1000");
        accept_losses(&mut world);
        world.start_in_turn([1, 2]);
        world.expect_records(&[1, 2], 7);
    }
}
