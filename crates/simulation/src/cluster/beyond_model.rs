//! Seeds with more faults than the model of `docs/operate/disks.md` allows. Ottla then keeps at
//! least what Kafka keeps, and does not panic.
//!
//! First all nodes end at once, most by a power failure. Kafka compares no logs, so any replica that was
//! in sync or eligible can lead afterwards. It keeps the metadata, and each log up to the first batch that
//! one of those replicas has lost. Only plain producers run: transactions and groups would not survive.
//!
//! Then all clients run, and losses of every kind pile up on any nodes. That can destroy each copy of a
//! record, or need an operator, so only a panic fails this part.
//!
//! `SEEDS=100 cargo test --profile seeds --lib beyond_the_model` runs that many seeds.

use std::path::Path;
use std::time::Duration;

use ottla_system::sys::random::Random;
use ottla_system::sys::tasks::simulated::delay_jobs;
use ottla_types::BrokerId;

use super::World;
use super::brokers::places;
use super::copies::Committed;
use super::deployment::Deployment;
use super::planted::{Planted, expect_found};
use crate::excuses::each_seed;
use crate::model::Kind;

/// How long losses pile up.
const TROUBLE: Duration = Duration::from_secs(40);
/// The time afterwards in which elections and repairs meet what is left.
const AFTERMATH: Duration = Duration::from_secs(20);

impl World {
    fn survive_blackouts(&mut self) {
        self.start_nodes();
        // Kafka loses all of a log whose folder is not on the disk yet, which would leave nothing to check.
        self.run(Duration::from_secs(1));
        self.hosts.iter().for_each(|host| host.disk.write_back(Path::new("/")));
        for place in places().filter(|place| place.0 == Kind::Expiring) {
            self.around.model.lock().may_forget_producers(place, i64::MAX);
        }
        for _ in 0..2 {
            self.spawn_producers();
            self.run(Duration::from_secs(2) + self.up_to(6000));
            if self.random.below(2) == 0 {
                self.cut(self.any_node());
                self.run(self.up_to(12_000));
            }
            self.applications.stop(&self.around);
            self.applications.producers.iter().for_each(|producer| producer.lock().restart());
            self.blackout();
            self.network.heal();
            self.start_in_any_order();
            self.wait_until(Self::check_health);
            self.read_all_records();
        }
    }

    /// Ends all nodes, and has the model forget the records that Kafka could lose by that.
    fn blackout(&mut self) {
        self.note_committed();
        let image = self.brokers.image();
        for id in self.deployment.ids() {
            let mut lost = self.copies(id);
            if self.random.below(5) == 0 {
                self.kill(id);
            } else {
                self.cut_power(id);
            }
            let left = self.copies(id);
            lost.retain(|batch, _| !left.contains_key(batch));
            for (kind, number) in places() {
                let log = format!("{}-{number}", kind.topic());
                let Some((_, offset)) = lost.keys().find(|batch| batch.0 == log) else { continue };
                let partition = image.partition(kind.topic(), number).unwrap();
                if partition.isr.iter().chain(&partition.elr).any(|it| *it == BrokerId(id)) {
                    self.note(format!("{id} could lead {log}, and has lost the batch at {offset}"));
                    self.around.model.lock().forget_from((kind, number), offset.0);
                }
            }
        }
        // Expired batches count as no copies, so their loss does not show, but their offsets can be reused.
        for (kind, number) in places().filter(|place| place.0 == Kind::Expiring) {
            if self.committed.has_expired_records(&format!("{}-{number}", kind.topic())) {
                self.around.model.lock().forget_from((kind, number), 0);
            }
        }
        // The next leaders decide anew what is committed.
        self.committed = Committed::default();
        self.hosts.iter_mut().for_each(|host| drop(host.take_offsets()));
    }

    fn pile_up_losses(&mut self) {
        if self.deployment.hazards.busy_jobs {
            self.keep_jobs_busy();
        }
        self.note("losses pile up");
        self.checks_only_panics = true;
        self.spawn_clients();
        let mut trouble = Duration::ZERO;
        while trouble < TROUBLE {
            let began = self.now;
            self.run(self.up_to(3000));
            self.disturb();
            // A long absence must not be the only fault of a seed.
            trouble += (self.now - began).min(Duration::from_secs(6));
        }
        self.heal();
        self.repair_nodes();
        self.run(AFTERMATH);
    }
}

#[test]
fn beyond_the_model_no_less_is_kept_than_in_kafka() {
    each_seed(1, |seed| {
        let random = Random::from_seed(!seed);
        let deployment = Deployment::of_seed(seed, &random).beyond_model();
        let mut world = World::deploy(seed, deployment.often_with_busy_jobs(seed, &random));
        delay_jobs(random);
        world.survive_blackouts();
        world.pile_up_losses();
    });
}

/// Inside the model, the other voters would restore the metadata.
#[test]
fn planted_unsynced_metadata_are_found() {
    // Voters that know of their loss elect nobody.
    let texts = ["without faults, 1 does not run"];
    expect_found(&[(Planted::MetadataNotSynced, 20)], &texts, |seed, planted| {
        let mut world = World::deploy(seed, Deployment::small(planted).beyond_model());
        world.survive_blackouts();
        world
    });
}
