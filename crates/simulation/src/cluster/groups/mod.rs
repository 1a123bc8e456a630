//! Consumer, share and streams groups on the simulated cluster, under its faults.
//!
//! Members join, leave, crash, stall and lose responses, and classic members convert one group back and
//! forth. No partition or active task has two owners and commits never go back (`model.rs`). No share
//! record is lost, held twice at once, or delivered after its acceptance (`deliveries.rs`). When the
//! faults end, everything gets an owner and all records are consumed.
//!
//! `SEEDS=0..5000 cargo test --profile seeds --lib groups_keep` runs these seeds.

mod classic;
mod client;
mod deliveries;
mod heartbeats;
mod member;
mod model;
mod settings;
mod share;
mod topics;

use std::panic::catch_unwind;
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::GROUP_TOPIC;
use ottla_system::sys::random::Random;
use ottla_system::sys::tasks::simulated::delay_jobs;
use ottla_system::testing::fuzz::expect_the_same_in_another_process;

use self::client::Client;
use self::model::Group;
use self::settings::{Planted, Rules};
use super::deployment::Deployment;
use super::{RECOVERY, World};
use crate::excuses::{Excuse, each_seed};

/// How long nodes, network and members are disturbed.
const TROUBLE: Duration = Duration::from_secs(40);
const MEMBERS_PER_GROUP: usize = 3;
/// A last delivery has one record, and with a large `replica.fetch.min.bytes` its acknowledgement takes a
/// whole `replica.fetch.wait.max.ms`. A share group that makes so many within [`RECOVERY`] gets that time again.
const MIN_LAST_DELIVERIES: usize = 45;
const SHARE_TOPIC: &str = "__share_group_state";

struct Run {
    world: World,
    client: Client,
}

impl Run {
    fn of_seed(seed: u64) -> Self {
        let random = Random::from_seed(!seed);
        let mut deployment = settings::draw(&random).with_hazards(seed);
        if random.below(2) == 0 {
            deployment = deployment.with_busy_check(&random);
        }
        let run = Self::start(seed, deployment, Planted::Nothing, &Group::ALL);
        delay_jobs(random);
        run
    }

    fn start(seed: u64, deployment: Deployment, planted: Planted, groups: &[Group]) -> Self {
        let rules = Rules::of(&deployment.settings, planted, &Random::from_seed(seed));
        let mut world = World::deploy(seed, deployment);
        world.has_only_groups = true;
        world.note(format!("{rules:?}"));
        world.deployment.ids().for_each(|id| world.start(id));
        let client = Client {
            brokers: world.brokers.clone(),
            network: world.network.clone(),
            connection: world.connection(),
            around: world.around.clone(),
            model: Arc::default(),
            deliveries: Arc::default(),
            rules,
        };
        world.finish("topics are created", topics::prepare(client.clone()));
        // No broker may begin a share partition before it knows the group's setting.
        let offset = world.brokers.image().offset;
        world.step_until("all nodes have the metadata", |world| {
            world.processes().all(|process| process.parts.controller.image().offset >= offset)
        });
        for group in groups {
            for slot in 0..MEMBERS_PER_GROUP {
                world.spawn(member::run(client.clone(), *group, slot));
            }
        }
        world.spawn(topics::grow(client.clone()));
        if groups.contains(&Group::Share) {
            world.spawn(topics::produce(client.clone()));
            world.spawn(share::watch_start_offsets(client.clone()));
        }
        Self { world, client }
    }

    fn disturb(&mut self) {
        let world = &mut self.world;
        let moved = [GROUP_TOPIC, SHARE_TOPIC, topics::LEFT, topics::RIGHT].map(|it| (it, 0));
        world.spawn_moves(moved.into());
        let mut trouble = Duration::ZERO;
        while trouble < TROUBLE {
            let pause = world.up_to(4000);
            world.run(pause);
            trouble += pause;
            match world.random.below(60) {
                0 => world.operate(),
                1 | 2 => world.let_tombstones_expire(),
                _ => world.disturb(),
            }
        }
    }

    fn recover(&mut self) {
        let Self { world, client } = self;
        world.note("everything is repaired");
        world.heal();
        client.model.lock().is_calm = true;
        world.wait_until(World::check_health);
        let since = client.now();
        world.spawn(topics::produce_everywhere(client.clone()));
        let limit = client.rules.delivery_limit;
        let last_deliveries = || client.deliveries.lock().count_last_deliveries(limit);
        let check_deliveries = || client.deliveries.lock().check_progress(limit);
        while check_deliveries().is_err() {
            let (end, enough) = (world.now + RECOVERY, last_deliveries() + MIN_LAST_DELIVERIES);
            world.wait_until(|world| {
                client.model.lock().check_progress(&world.brokers.image(), since)?;
                client.overhear();
                let gets_more_time = world.now >= end && last_deliveries() >= enough;
                if Excuse::SlowLastDeliveries.applies_if(gets_more_time) {
                    Ok(())
                } else {
                    check_deliveries()
                }
            });
        }
        world.note("all groups make progress");
        world.applications.stop(&world.around);
        // A reassignment or election can still be on its way to the controller.
        world.run(Duration::from_secs(2));
        world.wait_until(World::check_health);
        world.expect_repairs();
        world.expect_no_failure();
        world.compare_nodes();
    }
}

impl World {
    /// A copy of a volume from before would bring back what tombstones have deleted.
    fn let_tombstones_expire(&mut self) {
        self.discard_backups();
        self.set_clocks_forward(settings::DELETE_RETENTION);
        self.run(Duration::from_secs(3));
    }
}

#[test]
fn groups_keep_their_promises() {
    each_seed(2, |seed| {
        let mut run = Run::of_seed(seed);
        run.disturb();
        run.recover();
    });
}

#[test]
fn the_same_seed_gives_groups_the_same_trace() {
    let mut run = Run::start(0, settings::small(), Planted::Nothing, &Group::ALL);
    run.world.run(Duration::from_secs(5));
    expect_the_same_in_another_process(&run.world.around.model.lock().trace);
}

/// Each is found by the rule that it breaks, even without faults of the cluster.
#[test]
fn planted_errors_of_groups_are_found() {
    let all = [
        (Planted::RevocationNotAwaited, Group::Consumer, "has two owners"),
        (Planted::RevocationNotAwaited, Group::Streams, "has two owners"),
        (Planted::CommitNotStored, Group::Consumer, "went back"),
        (Planted::AcceptanceNotStored, Group::Share, "after its acceptance"),
        (Planted::ReleaseDiscards, Group::Share, "is lost"),
        (Planted::LocksEndEarly, Group::Share, "is held twice"),
    ];
    for (planted, group, expected) in all {
        let run = || Run::start(0, settings::small(), planted, &[group]).world.run(10 * TROUBLE);
        let found = catch_unwind(run).err().and_then(|panic| panic.downcast::<String>().ok());
        assert!(found.as_ref().is_some_and(|it| it.contains(expected)), "{planted:?}: {found:?}");
    }
}
