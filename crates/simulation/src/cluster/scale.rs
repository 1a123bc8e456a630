//! What brokers cost the active controller as the cluster grows.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_metadata::cluster::LeaderRecoveryState;
use ottla_metadata::controller::AlterPartition;
use ottla_protocol::ErrorCode;
use ottla_protocol::apis::Api;
use ottla_types::{BrokerId, LeaderEpoch, TopicId};

use super::World;
use super::brokers::create;
use super::deployment::Deployment;
use super::host::{NODES, QUANTUM};
use super::network::Traffic;
use crate::model::Kind;

/// Each event is observed for so long. Periodic requests fit into it evenly.
const WINDOW: Duration = Duration::from_secs(2);

impl World {
    /// So many brokers beside three controllers, without topics.
    fn with_brokers(brokers: i32) -> Self {
        let mut world = Self::deploy(0, Deployment::shipped(brokers + NODES));
        world.deployment.quantum = 4 * QUANTUM;
        world.deployment.ids().for_each(|id| world.start(id));
        while !world.processes().all(|process| process.is_running()) {
            assert!(world.now < Duration::from_secs(60), "the brokers do not start");
            world.step();
        }
        world.run(WINDOW);
        world
    }

    /// The average traffic between a broker and the controllers, from an event on. The last broker
    /// is left out: it stops and starts, which would weigh more among few.
    fn traffic_of(&mut self, event: impl FnOnce(&mut Self)) -> Traffic {
        let (brokers, end) = (1..*self.deployment.brokers().end(), self.now + WINDOW);
        self.network.take_controller_traffic();
        event(self);
        self.run(end.saturating_sub(self.now));
        let traffic = self.network.take_controller_traffic();
        let of_brokers = || traffic.iter().filter(|((from, _), _)| brokers.contains(from));
        let count = brokers.clone().count();
        Traffic {
            requests: of_brokers().map(|(_, it)| it.requests).sum::<usize>() / count,
            bytes: of_brokers().map(|(_, it)| it.bytes).sum::<usize>() / count,
        }
    }
}

fn traffic_per_broker(brokers: i32) -> BTreeMap<&'static str, Traffic> {
    let mut world = World::with_brokers(brokers);
    let rest = world.traffic_of(|_| ());
    let stop = world.traffic_of(|world| world.host(brokers).stop());
    assert!(world.process(brokers).is_none());
    let start = world.traffic_of(|world| world.start(brokers));
    assert!(world.process(brokers).unwrap().is_running());
    let topic = world.traffic_of(|world| {
        let connection = world.connection();
        let creating = async move { create(&connection, &[("new", Kind::Kept)], NODES).await };
        assert!(world.finish("a topic is created", creating));
    });
    world.expect_no_failure();
    let events = [("rest", rest), ("a stop", stop), ("a start", start), ("a new topic", topic)];
    events.into()
}

/// `cargo test --lib cluster::scale -- --nocapture` shows the figures.
#[test]
fn a_broker_costs_the_controller_no_more_among_100_than_among_10() {
    let (few, many) = (traffic_per_broker(10), traffic_per_broker(100));
    println!("in {WINDOW:?}, with 10 brokers: {few:?}\nwith 100 brokers: {many:?}");
    for ((event, few), many) in few.iter().zip(many.values()) {
        assert!(few.requests > 0);
        // Latencies decide how many records share a response.
        let is_flat = many.requests <= few.requests + 2 && many.bytes <= few.bytes * 5 / 4;
        assert!(is_flat, "{event}: {few:?} with 10 brokers, {many:?} with 100");
    }
}

#[test]
fn many_changes_of_in_sync_replicas_go_in_several_requests() {
    let mut world = World::with_brokers(NODES);
    let change = |partition| AlterPartition {
        topic_id: TopicId::from_u128(0x7091c),
        partition,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: 0,
        isr: Vec::new(),
        recovery: LeaderRecoveryState::Recovered,
        elects_complete_log: false,
    };
    let (changes, process) = ((0..4500).map(change).collect(), world.process(1).unwrap());
    let controller = process.parts.controller.clone();
    let epoch = controller.image().broker(BrokerId(1)).unwrap().epoch;
    let altering = async move { controller.alter_partitions(BrokerId(1), epoch, changes).await };
    let task = process.timeline.runtime.spawn(altering);
    let results = world.finish("all changes are answered", task).unwrap().unwrap();
    let codes: Vec<_> = results.into_iter().map(|result| result.unwrap_err().code).collect();
    assert_eq!(codes, [ErrorCode::UnknownTopicId; 4500]);
    let traffic = world.network.take_controller_traffic();
    assert_eq!(traffic[&(1, Api::AlterPartition.key())].requests, 3);
}
