//! Comparisons of logs after leaders that have written nothing. Such a leader can still have committed
//! the records of an earlier one.

use ottla_partition::Acks;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_storage::log::ProducerContext;
use ottla_system::sys::clock::Clock as _;
use ottla_types::{LeaderEpoch, Offset};

use super::crashes::cluster;
use super::replicas::TOPIC;
use super::*;

const FOREVER: Duration = Duration::from_hours(1);

impl World {
    fn append_uncommitted(&mut self, leader: i32, count: usize) {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(self.clients.clock.wall(), None, Some(b"in doubt"));
        let (batch, origin) = (builder.build().unwrap(), ProducerContext::of(AppendOrigin::Client));
        let replica = self.parts(leader).partitions.get(TOPIC, 0).unwrap();
        self.on(leader, async move {
            for _ in 0..count {
                replica.append_in(LeaderEpoch::NONE, &batch, &origin, Acks::Leader).unwrap();
            }
        });
        self.run(Duration::from_secs(1));
    }

    fn expect_leader_of_copied(&mut self, id: i32) {
        self.expect_within(20_000, |world| {
            world.parts(id).partitions.get(TOPIC, 0).is_ok_and(|it| it.is_leader())
        });
    }

    fn expect_commit_by_third(&mut self) {
        self.expect_leader_of_copied(3);
        self.expect_within(20_000, |world| {
            world.parts(3).partitions.get(TOPIC, 0).unwrap().offsets().high_watermark == Offset(12)
        });
        self.run(Duration::from_secs(1));
    }
}

/// Node 2 leads with ten records. Node 3 has twelve and cannot reach it, and node 1 is down with twelve.
fn with_a_short_leader(has_own_epoch: bool) -> World {
    let mut world = cluster(2 * NODES, (1, true));
    if has_own_epoch {
        world.host(1).stop();
        world.expect_within(15_000, |world| world.process(1).is_none());
        world.start(1);
        world.expect_records(&[1, 2, 3], 10);
        let (active, at) = (world.controller(), PartitionRef { topic: TOPIC.into(), partition: 0 });
        let controller = world.parts(active).controller.clone();
        let election = ElectLeaders { kind: ElectionKind::Preferred, partitions: vec![at] };
        world.on(active, async move { controller.submit(election).await }).unwrap();
        world.expect_leader_of_copied(1);
    }
    let_the_short_replica_lead(&mut world);
    world
}

fn let_the_short_replica_lead(world: &mut World) {
    for (from, to) in [(2, 1), (1, 2), (3, 2), (2, 3)] {
        world.network.cut(from, to, FOREVER);
    }
    world.append_uncommitted(1, 2);
    world.kill(1);
    world.expect_leader_of_copied(2);
}

#[test]
fn a_leader_that_wrote_nothing_does_not_beat_a_log_that_continues_its_own() {
    for has_own_epoch in [false, true] {
        let mut world = with_a_short_leader(has_own_epoch);
        (4..=6).for_each(|id| world.network.cut(2, id, FOREVER));
        world.expect_commit_by_third();
        world.kill(3);
        // So nothing shows who has committed them.
        world.history.may_have_lost_records(3);
        world.disk(3).shared().remove_dir_all("/data/copied-0".as_ref()).unwrap();
        world.expect_within(15_000, |world| world.is_fenced(3));
        world.network.heal();
        [1, 3].into_iter().for_each(|id| world.start(id));
        world.expect_records(&[1, 2, 3], 12);
    }
}

/// Figure 8 of the Raft paper: the newest epoch with records is not that of the committed ones.
#[test]
fn a_leader_that_wrote_nothing_keeps_what_it_committed_through_restarts() {
    let mut world = with_a_short_leader(false);
    world.append_uncommitted(2, 1);
    world.kill(2);
    world.expect_commit_by_third();
    world.kill(3);
    world.start(3);
    world.run(Duration::from_secs(15));
    world.host(3).stop();
    world.expect_within(15_000, |world| world.process(3).is_none());
    world.network.heal();
    (1..=3).for_each(|id| world.start(id));
    world.expect_records(&[1, 2, 3], 12);
}

#[test]
fn an_emptied_log_beats_a_longer_one_that_has_diverged() {
    let mut world = with_a_short_leader(false);
    world.append_uncommitted(2, 5);
    world.kill(2);
    world.expect_commit_by_third();
    let replica = world.parts(3).partitions.get(TOPIC, 0).unwrap();
    world.on(3, async move { replica.delete_records(None) }).unwrap();
    // Until the log start is in its checkpoint.
    world.run(Duration::from_secs(70));
    world.kill(3);
    world.network.heal();
    (1..=3).for_each(|id| world.start(id));
    world.expect_records(&[1, 2, 3], 12);
}

/// The same with the loss of that leader's disk. Only the ISR's history shows which log has diverged.
#[test]
fn the_follower_of_a_leader_that_wrote_nothing_keeps_what_that_committed() {
    let mut world = cluster(2 * NODES, (2, true));
    let_the_short_replica_lead(&mut world);
    world.append_uncommitted(2, 1);
    world.kill(2);
    world.expect_leader_of_copied(3);
    world.start(1);
    world.expect_commit_by_third();
    [1, 3].into_iter().for_each(|id| world.kill_and_await_fencing(id));
    world.history.may_have_lost_records(3);
    world.disk(3).shared().remove_dir_all("/data/copied-0".as_ref()).unwrap();
    world.network.heal();
    (1..=3).for_each(|id| world.start(id));
    world.expect_records(&[1, 2, 3], 12);
}
