//! Starts, failovers and new topics take a few round trips, and do not wait for timeouts. A round
//! trip takes 10 to 20 ms here, and each step of a disk up to 3 ms.

use ottla_metadata::cluster::BrokerRegistration;
use ottla_metadata::controller::AllocateProducerIds;
use ottla_network::client::NodeClient;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::broker_registration_request::{
    BrokerRegistrationRequest, Feature, Listener,
};
use ottla_protocol::messages::broker_registration_response::BrokerRegistrationResponse;

use super::*;
use crate::cluster::network::CONTROLLER_PORT;

/// Numbers of nodes: with both roles, and with one each.
const COMBINED_AND_SEPARATE: [i32; 2] = [NODES, 2 * NODES];

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

impl World {
    fn formatted(seed: u64, nodes: i32) -> Self {
        let nodes = Deployment::shipped(nodes).nodes;
        Self::deploy(seed, Deployment { nodes, ..Deployment::small(Planted::Nothing) })
    }

    pub(super) fn healthy(seed: u64, nodes: i32) -> Self {
        let mut world = Self::formatted(seed, nodes);
        world.start_nodes();
        world.wait_until(Self::check_health);
        world.run(millis(500));
        world
    }

    /// Starts all nodes within a moment, in an order that depends on the seed.
    fn start_all(&mut self) {
        let mut ids: Vec<_> = self.deployment.ids().collect();
        while !ids.is_empty() {
            self.run(self.up_to(20));
            self.start(ids.remove(self.random.below(ids.len() as u64) as usize));
        }
    }

    /// The answer to a process on another computer with a copy of a broker's directories and settings.
    fn register_copy(&mut self, original: &BrokerRegistration) -> i16 {
        let features = original.features.iter().map(|(name, range)| Feature {
            name: name.into(),
            min_supported_version: range.min,
            max_supported_version: range.max,
            ..Default::default()
        });
        let listeners = original.endpoints.iter().map(|endpoint| Listener {
            name: (&endpoint.listener).into(),
            host: (&endpoint.host).into(),
            port: endpoint.port,
            ..Default::default()
        });
        let request = BrokerRegistrationRequest {
            listeners: listeners.collect(),
            broker_id: original.id.0,
            cluster_id: "cluster".into(),
            incarnation_id: self.random.uuid(),
            features: features.collect(),
            log_dirs: original.directories.clone(),
            previous_broker_epoch: -1,
            ..Default::default()
        };
        let (network, host) = (self.network.of(CLIENTS), format!("node{}", self.controller()));
        let mut client = NodeClient::new(network, "copy".into(), host, CONTROLLER_PORT, RECOVERY);
        let call = async move { client.call(None, &request).await };
        let response: BrokerRegistrationResponse = self.finish("it is answered", call).unwrap();
        response.error_code
    }
}

#[test]
fn new_nodes_are_ready_without_an_election_timeout() {
    for (seed, nodes) in (0..4).zip(COMBINED_AND_SEPARATE.repeat(2)) {
        let mut world = World::formatted(seed, nodes);
        world.start_all();
        world.expect_within(700, |world| world.check_health().is_ok());
    }
}

#[test]
fn a_broker_that_is_ready_finds_itself_in_its_metadata() {
    for (seed, nodes) in (0..8).zip(COMBINED_AND_SEPARATE.repeat(4)) {
        let mut world = World::formatted(seed, nodes);
        world.start_all();
        world.expect_within(700, |world| {
            for parts in world.processes().filter(|it| it.is_running()).map(|it| &it.parts) {
                let image = parts.controller.image();
                assert!(image.broker(parts.node_id).is_none_or(|own| !own.fenced), "{seed}");
            }
            world.check_health().is_ok()
        });
    }
}

#[test]
fn a_cluster_is_whole_soon_after_all_nodes_were_killed() {
    for (seed, nodes) in (0..4).zip(COMBINED_AND_SEPARATE.repeat(2)) {
        let mut world = World::healthy(seed, nodes);
        world.deployment.ids().for_each(|id| world.kill(id));
        world.start_all();
        world.expect_within(1000, |world| world.check_health().is_ok());
    }
}

#[test]
fn many_partitions_return_as_soon_as_one_after_all_nodes_were_killed() {
    let mut world = World::healthy(0, NODES);
    world.create_copied(200, &[1, 2, 3], 2);
    world.wait_until(World::check_health);
    world.run(millis(5000));
    world.deployment.ids().for_each(|id| world.kill(id));
    world.start_all();
    world.expect_within(1000, |world| world.check_health().is_ok());
}

/// It may have the only complete logs, so it must not leave the ISR before a broker that has lost records.
#[test]
fn a_voter_that_is_late_after_a_crash_of_all_nodes_keeps_its_session() {
    for late in 1..=NODES {
        let mut world = World::healthy(0, NODES);
        world.deployment.ids().for_each(|id| world.kill(id));
        world.deployment.ids().filter(|id| *id != late).for_each(|id| world.start(id));
        world.run(millis(5000));
        assert!(world.processes().any(|it| it.parts.controller.is_active()), "{late}");
        assert!(!world.is_fenced(late), "{late}");
        world.start(late);
        world.expect_within(3000, |world| world.check_health().is_ok());
    }
}

#[test]
fn a_new_controller_hears_from_all_brokers_at_once() {
    let mut world = World::healthy(0, 2 * NODES);
    world.kill(world.controller());
    world.expect_within(500, |world| world.processes().any(|it| it.parts.controller.is_active()));
    let heartbeats = Arc::clone(&world.parts(world.controller()).last_heartbeats);
    world.expect_within(150, |_| (1..=NODES).all(|id| heartbeats.get(BrokerId(id)).is_some()));
}

/// Its handler would call it again, on the same connection.
#[test]
fn a_node_that_is_elected_but_not_yet_active_does_not_call_itself() {
    let mut world = World::healthy(0, NODES);
    world.kill(world.controller());
    let elected = |world: &World| {
        let mut all = world.processes().map(|it| it.parts.clone());
        all.find(|it| it.controller.leader() == Some(it.node_id) && !it.controller.is_active())
    };
    world.expect_within(500, |world| elected(world).is_some());
    let parts = elected(&world).unwrap();
    let id = parts.node_id;
    let call =
        async move { parts.controller.submit(AllocateProducerIds { broker: id, epoch: -1 }).await };
    assert_eq!(world.on(id.0, call).unwrap_err().code, ErrorCode::NotController);
}

/// The controllers stop first, so the brokers are not fenced.
#[test]
fn a_cluster_is_whole_soon_after_all_nodes_were_stopped() {
    let mut world = World::healthy(0, 2 * NODES);
    for ids in [[4, 5, 6], [1, 2, 3]] {
        ids.iter().for_each(|id| world.host(*id).stop());
        world.expect_within(3000, |world| ids.iter().all(|id| world.process(*id).is_none()));
    }
    world.start_all();
    world.expect_within(1000, |world| world.check_health().is_ok());
}

#[test]
fn a_broker_that_ends_with_the_controller_is_fenced_by_the_next_one() {
    for seed in 0..2 {
        let mut world = World::healthy(seed, 2 * NODES);
        world.kill(world.controller());
        world.kill(1);
        world.expect_within(400, |world| world.is_fenced(1));
        assert_eq!(world.history.fencings, 1);
    }
}

/// A new controller has had no heartbeat of the original yet.
#[test]
fn a_copy_does_not_replace_a_broker_that_runs_stands_still_or_is_cut_off() {
    let troubles: [fn(&mut World); 3] = [
        |_| (),
        |world| world.host(1).pause(RECOVERY),
        |world| (4..=6).for_each(|controller| world.network.cut(controller, 1, RECOVERY)),
    ];
    for trouble in troubles {
        let mut world = World::healthy(0, 2 * NODES);
        let original = world.brokers.image().broker(BrokerId(1)).unwrap().clone();
        trouble(&mut world);
        world.kill(world.controller());
        world.expect_within(5000, |world| {
            world.processes().any(|it| it.parts.controller.is_active())
        });
        for _ in 0..4 {
            let refused = ErrorCode::DuplicateBrokerRegistration.code();
            assert_eq!(world.register_copy(&original), refused);
            world.run(millis(700));
        }
        assert_eq!(world.history.fencings, 0);
    }
}

/// The broker's own requests get through, but the new controller has had none yet.
#[test]
fn a_copy_does_not_replace_a_broker_behind_a_firewall() {
    let mut world = World::formatted(0, 2 * NODES);
    world.network.reject(1);
    world.start_nodes();
    world.wait_until(World::check_health);
    let original = world.brokers.image().broker(BrokerId(1)).unwrap().clone();
    (4..=6).for_each(|controller| world.network.cut(1, controller, world.now + millis(1500)));
    world.kill(world.controller());
    world.expect_within(1000, |world| world.processes().any(|it| it.parts.controller.is_active()));
    for _ in 0..6 {
        assert_eq!(world.register_copy(&original), ErrorCode::DuplicateBrokerRegistration.code());
        world.run(millis(500));
    }
    assert_eq!(world.history.fencings, 0);
}

#[test]
fn a_voter_that_restarts_leaves_the_leader_alone() {
    let mut world = World::healthy(0, NODES);
    let (first, epoch) = (world.controller(), |world: &World| world.quorum().map(|it| it.epoch));
    world.kill(first);
    world.expect_within(3000, |world| world.is_fenced(first));
    let before = epoch(&world);
    for id in [first, first, 6 - first - world.controller()] {
        world.kill(id);
        world.start(id);
        world.expect_within(3000, |world| world.check_health().is_ok());
    }
    assert_eq!(epoch(&world), before);
}

#[test]
fn a_follower_that_knows_a_topic_before_its_leader_asks_again_soon() {
    let mut world = World::healthy(0, NODES);
    let (active, leader) = (world.controller(), world.standby());
    world.network.cut(active, leader, world.now + millis(120));
    world.create_copied(1, &[leader, 6 - active - leader], 2);
    let begun = world.now;
    world.fill_copied(0, 1, 10);
    assert!(world.now - begun < millis(150), "{:?}", world.now - begun);
}
