//! Three brokers that do nothing but replicate one topic, with short timeouts and a controller that stays.
//! Its seeds are much cheaper than those of the whole cluster, and reach rarer races of replication.
//!
//! Brokers are killed, stopped and cut off, or lose their power one at a time. Single messages are seconds
//! late, and connections break. Each broker that considers itself a leader gets records with acks=all, and
//! each replica is read. No record that was acknowledged or read is lost or replaced, `invariants.rs` holds,
//! and in the end all replicas are in sync and equal.
//!
//! `SEEDS=1000 cargo test --profile seeds --lib replicas_keep` runs that many seeds.

use std::ops::RangeInclusive;
use std::time::Duration;

use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_system::sys::random::Random;

use super::World;
use super::brokers::elect_preferred_leaders;
use super::deployment::Deployment;
use super::host::NODES;
use super::invariants::History;
use super::network::BROKER_PORT;
use super::planted::{Planted, expect_found, wants_all};
use super::settings::Range::{self, OneOf};
use super::settings::{SWITCH, draw_from};
use crate::clients::{Batch, PARTITIONS, Surroundings};
use crate::connection::Connection;
use crate::excuses::each_seed;
use crate::model::{Kind, Place, Record};

const TROUBLE: Duration = Duration::from_secs(40);
/// The time in which all replicas are in sync again.
const RECOVERY: Duration = Duration::from_secs(20);

const SETTINGS: &[(&str, &str)] = &[
    ("broker.heartbeat.interval.ms", "500"),
    ("broker.session.timeout.ms", "3000"),
    ("controller.socket.timeout.ms", "2000"),
    ("log.flush.offset.checkpoint.interval.ms", "10000"),
    ("log.flush.start.offset.checkpoint.interval.ms", "10000"),
    ("log.retention.check.interval.ms", "10000"),
    ("metadata.max.idle.interval.ms", "0"),
    ("replica.fetch.backoff.ms", "300"),
    ("replica.fetch.max.bytes", "300"),
    ("replica.lag.time.max.ms", "2000"),
    ("replica.socket.timeout.ms", "2000"),
];

const DRAWN: &[(&str, Range)] = &[
    ("controlled.shutdown.enable", SWITCH),
    ("ottla.failure.detection.enable", SWITCH),
    ("replica.high.watermark.checkpoint.interval.ms", OneOf(&["5000", "60000"])),
];

struct Run {
    world: World,
    /// The number of the next record.
    next: u64,
    /// Producers pause until then. So a follower that has stopped fetching still counts as caught up.
    idle_until: Duration,
}

/// Every second seed loses power. Half of the others have no eligible leader replicas.
fn run(seed: u64, planted: Planted) -> World {
    let (random, loses_power) = (Random::from_seed(!seed), seed.is_multiple_of(2));
    let mut deployment = Deployment::with_one_controller(NODES + 1, planted, SETTINGS);
    deployment.settings.extend(draw_from(DRAWN, &[], &random));
    deployment.has_eligible_replicas = loses_power || random.below(2) == 0;
    let mut world = World::deploy(seed, deployment);
    world.loses_power = loses_power;
    if !world.deployment.has_eligible_replicas {
        // Then one candidate may be all that remains.
        world.history = History::new(1);
    }
    world.start_nodes_with(&[Kind::Kept]);
    let mut run = Run { world, next: 0, idle_until: Duration::ZERO };
    run.world.network.disturb(5, 60);
    run.world.network.delay_some(120);
    let end = run.world.now + TROUBLE;
    while run.world.now < end {
        run.serve_clients(run.world.up_to(2500));
        run.disturb();
    }
    run.recover();
    run.world
}

impl World {
    fn separate(&self, id: i32, others: RangeInclusive<i32>) {
        let until = self.now + self.up_to(8000);
        self.note(format!("{id} is separated from {others:?} until {until:?}"));
        for other in others.filter(|other| *other != id) {
            self.network.cut(id, other, until);
            self.network.cut(other, id, until);
        }
    }
}

impl Run {
    fn disturb(&mut self) {
        let world = &mut self.world;
        let any = || 1 + world.random.below(NODES as u64) as i32;
        let (id, other) = (any(), any());
        match world.random.below(22) {
            0..5 => world.repair_nodes(),
            5 => world.start(id),
            6 => {
                world.note(format!("{id} is asked to stop"));
                world.host(id).stop();
            }
            7..10 => world.end(id),
            // Its leaders may remember what the previous process had, and not hear from the new one.
            10..13 => {
                world.end(id);
                world.start(id);
                if world.random.below(4) > 0 {
                    world.separate(id, world.deployment.brokers());
                }
            }
            13..15 => world.separate(id, other..=other),
            // It goes on to lead, and appends records that it must truncate later.
            15..18 => world.separate(id, world.deployment.ids()),
            18 | 19 => world.spawn(elect_preferred_leaders(world.connection())),
            _ => {
                self.idle_until = world.now + world.up_to(8000);
                world.note(format!("nothing is produced until {:?}", self.idle_until));
            }
        }
    }

    fn recover(&mut self) {
        self.world.note("everything is repaired");
        self.world.heal();
        self.idle_until = Duration::ZERO;
        let end = self.world.now + RECOVERY;
        while let Err(missing) = self.world.check_health() {
            assert!(self.world.now < end, "after {RECOVERY:?} without faults, {missing}");
            self.world.repair_nodes();
            self.serve_clients(Duration::from_millis(200));
        }
        let batches = |run: &Self| run.world.around.model.lock().progress.batches;
        let (enough, end) = (batches(self).max(20) + 5, self.world.now + Duration::from_secs(5));
        while batches(self) < enough {
            assert!(self.world.now < end, "only {} batches are acknowledged", batches(self));
            self.serve_clients(Duration::from_millis(200));
        }
        self.world.wait_until(World::check_health);
        self.world.compare();
    }

    /// Runs with clients that reach each broker, whatever the network does, and wait for no response.
    fn serve_clients(&mut self, time: Duration) {
        let end = self.world.now + time;
        while self.world.now < end {
            self.world.step();
            let (random, around) = (&self.world.random, &self.world.around);
            let place = (Kind::Kept, random.below(PARTITIONS as u64) as i32);
            for process in self.world.processes().filter(|it| it.serves(BROKER_PORT)) {
                let Ok(replica) = process.parts.partitions.get(place.0.topic(), place.1) else {
                    continue;
                };
                let connection = || Connection::new(&process.parts, 1);
                if replica.is_leader() && self.world.now >= self.idle_until && random.below(3) == 0
                {
                    // Each broker is a producer of its own, because only its records have an order.
                    let producer = process.parts.node_id.0 as usize;
                    let timestamp = process.parts.clock.wall().0;
                    let record =
                        |number| Record { producer, number, timestamp, ..Record::default() };
                    let first = self.next;
                    self.next += 1 + random.below(3);
                    let records = (first..self.next).map(record).collect();
                    process.spawn(produce(place, records, connection(), around.clone()));
                } else if random.below(10) == 0 {
                    let from = (replica.offsets().log_end.0 - random.below(12) as i64).max(0);
                    process.spawn(consume(place, from, connection(), around.clone()));
                }
            }
        }
    }
}

async fn produce(place: Place, records: Vec<Record>, connection: Connection, around: Surroundings) {
    let batch = Batch { place, sequence: -1, records, transactional_id: None };
    let response: Option<ProduceResponse> = connection.call(9, &batch.request((-1, -1))).await;
    let Some(response) = response else { return };
    let it = &response.responses[0].partition_responses[0];
    if it.error_code == 0 {
        around.model.lock().acknowledged(place, it.base_offset, batch.records);
    }
}

async fn consume(place: Place, from: i64, connection: Connection, around: Surroundings) {
    if let Some(fetched) = connection.fetch(place, from, false).await {
        around.model.lock().stored(place, fetched.records);
    }
}

#[test]
fn replicas_keep_what_was_acknowledged_or_read() {
    each_seed(2, |seed| drop(run(seed, Planted::Nothing)));
}

#[test]
fn planted_errors_of_replication_are_found() {
    let texts = ["kept-", "(Kept, "];
    expect_found(&[(Planted::NotTruncated, 10)], &texts, run);
    let others = [
        (Planted::HighWatermarkTooHigh, 100),
        (Planted::LeadsUnregistered, 100),
        (Planted::OldEpochFile, 300),
        (Planted::NoBrokerEpochs, 300),
    ];
    if wants_all() {
        expect_found(&others, &texts, run);
    }
}
