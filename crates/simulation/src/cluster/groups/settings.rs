//! The settings of groups that a seed can draw, and what clients must know of them.

use std::time::Duration;

use ottla_system::sys::random::Random;
use ottla_system::testing::fuzz::pick;

use crate::cluster::deployment::Deployment;
use crate::cluster::host::{NODES, QUANTUM};
use crate::cluster::planted;
use crate::cluster::settings::Range::{self, Between, OneOf};
use crate::cluster::settings::{SWITCH, Settings, draw_from};

/// Longer than all that faults add to the clocks.
pub const DELETE_RETENTION: Duration = Duration::from_hours(2);
const QUANTA_PER_STEP: u32 = 4;

/// Always drawn: with their defaults, a seed is too short to reach the code behind them.
const ALWAYS: &[(&str, Range)] = &[
    ("group.consumer.heartbeat.interval.ms", Between(500, 2000)),
    ("group.consumer.session.timeout.ms", Between(3000, 15_000)),
    ("group.share.delivery.count.limit", Between(2, 10)),
    ("group.share.heartbeat.interval.ms", Between(500, 2000)),
    ("group.share.record.lock.duration.ms", Between(1000, 15_000)),
    ("group.share.session.timeout.ms", Between(3000, 15_000)),
    ("group.streams.heartbeat.interval.ms", Between(500, 2000)),
    ("group.streams.session.timeout.ms", Between(3000, 15_000)),
    ("log.cleaner.backoff.ms", Between(1000, 15_000)),
    ("log.cleaner.dedupe.buffer.size", OneOf(&["4194304"])),
    ("log.cleaner.min.cleanable.ratio", OneOf(&["0", "0.1", "0.5"])),
    ("log.roll.ms", Between(3000, 60_000)),
    ("offsets.topic.num.partitions", Between(1, 3)),
    ("share.coordinator.state.topic.num.partitions", Between(1, 3)),
];

/// Each of these keeps its default in half of the seeds.
const SOMETIMES: &[(&str, Range)] = &[
    ("group.consumer.assignment.interval.ms", OneOf(&["0", "0", "200", "4000"])),
    ("group.consumer.assignor.offload.enable", SWITCH),
    ("group.consumer.assignors", OneOf(&["range,uniform"])),
    (
        "group.consumer.migration.policy",
        OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]),
    ),
    ("group.consumer.regex.refresh.interval.ms", Between(10_000, 30_000)),
    ("group.share.assignment.interval.ms", OneOf(&["0", "0", "200", "4000"])),
    ("group.share.initialize.retry.interval.ms", Between(10_000, 30_000)),
    ("group.share.partition.max.record.locks", Between(100, 200)),
    ("group.streams.assignment.interval.ms", OneOf(&["0", "0", "200", "4000"])),
    ("group.streams.assignor.offload.enable", SWITCH),
    ("group.streams.initial.rebalance.delay.ms", Between(0, 3000)),
    ("group.streams.num.standby.replicas", Between(1, 2)),
    ("share.coordinator.cold.partition.snapshot.interval.ms", Between(3000, 30_000)),
    ("share.coordinator.snapshot.update.records.per.snapshot", Between(0, 20)),
    ("share.coordinator.state.topic.prune.interval.ms", Between(1000, 20_000)),
    ("share.coordinator.state.topic.replication.factor", Between(2, 3)),
    ("share.coordinator.write.timeout.ms", Between(2000, 10_000)),
];

/// What the cluster's own test draws, and these clients cannot live with.
const NOT_DRAWN: [&str; 3] =
    ["group.max.session.timeout.ms", "group.max.size", "message.max.bytes"];

/// An error of a broker that the simulation must find. Clients cause it, by telling the broker something
/// else than the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    Nothing,
    /// A partition or task is handed on while its owner still revokes it.
    RevocationNotAwaited,
    /// Some commits store an earlier offset.
    CommitNotStored,
    /// An accepted record becomes available again.
    AcceptanceNotStored,
    /// A released record is archived.
    ReleaseDiscards,
    /// Locks last for a part of their duration.
    LocksEndEarly,
}

/// What clients rely on.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// Also that of classic members.
    pub consumer_session: Duration,
    pub streams_session: Duration,
    pub rebalance_timeout: Duration,
    pub lock_duration: Duration,
    pub delivery_limit: i16,
    /// No migration policy refuses a member.
    pub migrates_freely: bool,
    pub planted: Planted,
}

impl Rules {
    pub fn of(settings: &Settings, planted: Planted, random: &Random) -> Self {
        let millis = |key: &str| Duration::from_millis(settings[key].parse().unwrap());
        let policy = settings.get("group.consumer.migration.policy");
        let stretch = if planted == Planted::LocksEndEarly { 10 } else { 1 };
        Self {
            consumer_session: millis("group.consumer.session.timeout.ms"),
            streams_session: millis("group.streams.session.timeout.ms"),
            rebalance_timeout: Duration::from_millis(5000 + random.below(4000)),
            lock_duration: millis("group.share.record.lock.duration.ms") * stretch,
            delivery_limit: settings["group.share.delivery.count.limit"].parse().unwrap(),
            migrates_freely: policy.is_none_or(|policy| policy == "bidirectional"),
            planted,
        }
    }
}

pub fn draw(random: &Random) -> Deployment {
    let nodes = *pick(random, &[NODES, NODES, NODES, NODES, 2 * NODES]);
    let mut deployment = Deployment::shipped(nodes).with_drawn_settings(random);
    deployment.settings.retain(|key, _| !NOT_DRAWN.contains(&key.as_str()));
    deployment.settings.extend(draw_from(ALWAYS, SOMETIMES, random));
    with_low_minimums(deployment)
}

/// A set-up that is the same for all seeds.
pub fn small() -> Deployment {
    let mut deployment = Deployment::small(planted::Planted::Nothing);
    deployment.settings.extend(draw_from(ALWAYS, &[], &Random::from_seed(0)));
    let own = [
        ("group.share.delivery.count.limit", "10"),
        ("group.share.record.lock.duration.ms", "1000"),
        ("group.streams.initial.rebalance.delay.ms", "0"),
    ];
    deployment.settings.extend(own.map(|(key, value)| (key.to_owned(), value.to_owned())));
    with_low_minimums(deployment)
}

fn with_low_minimums(mut deployment: Deployment) -> Deployment {
    let mut set =
        |key: &str, value: u128| deployment.settings.insert(key.into(), value.to_string());
    for kind in ["consumer", "share", "streams"] {
        set(&format!("group.{kind}.min.heartbeat.interval.ms"), 500);
        set(&format!("group.{kind}.min.session.timeout.ms"), 3000);
    }
    set("group.min.session.timeout.ms", 3000);
    set("group.share.min.record.lock.duration.ms", 1000);
    set("log.cleaner.delete.retention.ms", DELETE_RETENTION.as_millis());
    Deployment { quantum: QUANTUM * QUANTA_PER_STEP, ..deployment }
}

#[test]
fn drawn_settings_of_groups_are_valid_and_have_an_effect() {
    for seed in 0..20 {
        let config = draw(&Random::from_seed(seed)).config(1);
        assert_eq!(config.warnings(), [""; 0], "seed {seed}");
    }
}
