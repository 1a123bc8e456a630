//! Proxies and firewalls close connections and refuse new ones while the process behind them runs.

use super::*;
use crate::cluster::network::{BROKER_PORT, CONTROLLER_PORT};

const SECOND: Duration = Duration::from_secs(1);

impl World {
    /// Restarts the proxies in front of these ports of all nodes, which takes so long.
    fn restart_proxies(&mut self, ports: &[u16], time: Duration) {
        for id in self.deployment.ids() {
            ports.iter().for_each(|port| self.network.restart_proxy(id, *port, self.now + time));
        }
    }
}

#[test]
fn brokers_behind_restarting_proxies_are_not_fenced() {
    for (nodes, time) in [(NODES, SECOND), (2 * NODES, SECOND), (NODES, 12 * SECOND)] {
        let mut world = World::healthy(0, nodes);
        world.restart_proxies(&[BROKER_PORT], time);
        world.run(time + 3 * SECOND);
        assert_eq!(world.history.fencings, 0, "{nodes} nodes, {time:?}");
    }
}

#[test]
fn a_controller_that_loses_all_connections_fences_nobody() {
    for (seed, nodes) in (0..4).zip([NODES, 2 * NODES].repeat(2)) {
        let mut world = World::healthy(seed, nodes);
        world.restart_proxies(&[BROKER_PORT, CONTROLLER_PORT], SECOND);
        world.run(6 * SECOND);
        assert_eq!(world.history.fencings, 0, "{nodes} nodes, seed {seed}");
    }
}

/// The others elect a new controller, which remembers that the old one has refused connections.
#[test]
fn a_controller_whose_proxy_returns_last_is_not_fenced() {
    let mut world = World::healthy(0, NODES);
    let (old, now) = (world.controller(), world.now);
    for id in 1..=NODES {
        world.restart_proxy(id, BROKER_PORT, now + SECOND);
        world.restart_proxy(id, CONTROLLER_PORT, now + if id == old { 3 * SECOND } else { SECOND });
    }
    world.run(8 * SECOND);
    assert_ne!(world.controller(), old);
    assert_eq!(world.history.fencings, 0);
}

/// As a standby, it had no connections of the brokers that could contradict the refusals.
#[test]
fn a_new_controller_does_not_fence_brokers_for_their_proxies() {
    for time in [SECOND / 5, 3 * SECOND] {
        let mut world = World::healthy(0, 2 * NODES);
        world.restart_proxies(&[BROKER_PORT], time);
        world.run(SECOND / 2);
        world.kill(world.controller());
        world.run(6 * SECOND);
        assert_eq!(world.history.fencings, 0, "{time:?}");
    }
}

#[test]
fn a_broker_that_is_killed_after_its_proxy_has_restarted_is_fenced_at_once() {
    let mut world = World::healthy(0, NODES);
    world.restart_proxies(&[BROKER_PORT], SECOND);
    world.run(2 * SECOND);
    let id = world.standby();
    world.kill(id);
    world.expect_within(150, |world| world.is_fenced(id));
}

/// The next process fetches the metadata log under the same id.
#[test]
fn a_broker_that_restarts_at_once_does_not_keep_its_old_session_alive() {
    let mut world = World::healthy(0, 2 * NODES);
    world.kill(1);
    world.start(1);
    world.expect_within(500, |world| world.history.fencings == 1);
    world.expect_within(1000, |world| world.check_health().is_ok());
}
