//! Seeds in which the background jobs have much to do, and get in each other's way.
//!
//! The check never rests, the cleaner hardly does, and tombstones and markers expire within seconds
//! (`../workload.rs` has the records). Logs move between directories, brokers are away for longer than
//! `delete.retention.ms`, and damage strikes disks that are nearly full.

use std::path::Path;
use std::time::Duration;

use ottla_coordinator::GROUP_TOPIC;
use ottla_system::sys::memory_disk::{Capacity, Fault};
use ottla_system::sys::random::Random;
use ottla_system::sys::tasks::simulated::running_task;
use ottla_system::testing::fuzz::pick;

use super::World;
use super::admin::{move_logs, set_topic_config};
use super::brokers::places;
use super::copies::file_name;
use super::deployment::{Deployment, Hazards};
use super::host::NODES;
use super::settings::Range::{self, Between, OneOf};
use super::settings::draw_from;
use crate::model::Kind;
use crate::workload::Workload;

const DELETE_RETENTION: &str = "log.cleaner.delete.retention.ms";

const SETTINGS: &[(&str, Range)] = &[
    ("log.cleaner.backoff.ms", Between(300, 1500)),
    ("log.cleaner.enable", OneOf(&["true"])),
    ("log.cleaner.min.compaction.lag.ms", OneOf(&["0"])),
    (DELETE_RETENTION, Between(500, 4000)),
];

/// The check is in the midst of some segment at any time. At a higher rate that would not be more
/// likely, only more work. Seeds with damage keep a check that finds it in time.
const CHECK: &[(&str, Range)] = &[
    ("ottla.log.verify.bytes.per.second", Between(200_000, 1_000_000)),
    ("ottla.log.verify.interval.ms", OneOf(&["1"])),
];

/// A disk that has room for all that clients write, and only a little more for repairs.
#[derive(Debug)]
pub struct LittleRoom {
    node: i32,
    pub until: Duration,
    overflows: u64,
    /// A repair has filled it, and has not removed its files before then.
    full_until: Option<Duration>,
}

impl Deployment {
    /// In five of six seeds that do not keep the shipped settings. In every seventh of those, logs are
    /// synced every few batches.
    pub fn often_with_busy_jobs(mut self, seed: u64, random: &Random) -> Self {
        if !seed.is_multiple_of(3) && seed.is_multiple_of(7) {
            let step = (1 + seed % 100).to_string();
            self.settings.insert("ottla.log.flush.interval.bytes".into(), step);
        }
        let is_busy = !seed.is_multiple_of(3) && random.below(6) > 0;
        if is_busy { self.with_busy_jobs(random) } else { self }
    }

    pub fn with_busy_jobs(mut self, random: &Random) -> Self {
        self.hazards.busy_jobs = true;
        self.settings.extend(draw_from(SETTINGS, &[], random));
        self.with_busy_check(random)
    }

    pub fn with_busy_check(mut self, random: &Random) -> Self {
        if !self.hazards.damage {
            self.settings.extend(draw_from(CHECK, &[], random));
        }
        self
    }
}

impl World {
    /// Sets the workload, and how soon compacted segments roll.
    pub(super) fn keep_jobs_busy(&mut self) {
        let delete_retention_ms = self.deployment.settings[DELETE_RETENTION].parse().unwrap();
        let frequent_keys = 1 + self.random.below(3);
        self.around.model.lock().workload =
            Workload::Compacting { frequent_keys, delete_retention_ms };
        let roll = ("segment.ms", *pick(&self.random, &["500", "1000", "2000"]));
        let change =
            set_topic_config(Kind::Compacted, roll, self.connection(), self.around.clone());
        self.finish("segments roll sooner", change);
    }

    /// Sometimes moves logs, has a broker stay away, or damages a nearly full disk. Returns the time that this has taken.
    pub(super) fn disturb_jobs(&mut self) -> Duration {
        let (began, id) = (self.now, 1 + self.random.below(NODES as u64) as i32);
        let Hazards { damage, outages, .. } = self.deployment.hazards;
        match self.random.below(16) {
            0 => self.stay_away(id),
            1..6 => self.move_some_logs(id),
            6..10
                if damage && !outages && self.little_room.is_none() && self.unhealed.is_none() =>
            {
                self.leave_little_room(id);
                self.damage_any_batch(id);
            }
            _ => {}
        }
        self.now - began
    }

    /// The others go on without faults, so that they compact.
    fn stay_away(&mut self, id: i32) {
        self.network.heal();
        self.repair_nodes();
        self.run(self.up_to(4000));
        self.note(format!("{id} stays away"));
        if self.random.below(2) == 0 {
            self.end(id)
        } else {
            self.host(id).stop()
        }
        self.run(Duration::from_secs(6) + self.up_to(12_000));
        self.repair_nodes();
    }

    fn move_some_logs(&mut self, id: i32) {
        let dirs = &self.deployment.node(id).log_dirs;
        if dirs.len() > 1 {
            let dir = pick(&self.random, dirs).clone();
            let all =
                places().map(|(kind, number)| (kind.topic(), number)).chain([(GROUP_TOPIC, 0)]);
            let logs: Vec<_> = all.filter(|_| self.random.below(3) == 0).collect();
            let names = logs.iter().map(|(topic, number)| format!("{topic}-{number}"));
            self.host(id).alarms.moved.extend(names);
            self.note(format!("on {id}, {logs:?} are to move to {dir}"));
            self.spawn(move_logs(logs, dir, self.connection_to(id)));
        }
    }

    /// The capacity is for the files of repairs alone, since a broker that catches up writes more in an
    /// instant than any repair does.
    pub(super) fn leave_little_room(&mut self, node: i32) {
        fn is_of_repair(file: &Path) -> bool {
            let is_extra = |suffix| file_name(file).ends_with(suffix);
            running_task().is_some_and(|task| &*task == "log-repair")
                && [".cleaned", ".swap", ".damaged"].into_iter().any(is_extra)
        }
        if self.little_room.is_none() {
            let (bytes, until) = (self.random.below(1500), self.now + self.up_to(30_000));
            self.note(format!("{node} has {bytes} bytes to spare until {until:?}"));
            self.disk(node).set_capacity(Some(Capacity { bytes, counts: is_of_repair }));
            let overflows = self.disk(node).overflows();
            self.little_room = Some(LittleRoom { node, until, overflows, full_until: None });
        }
    }

    /// While a repair has used up the room, the writes of all others fail too. That is no excuse.
    pub(super) fn watch_room(&mut self) {
        let Some(mut room) = self.little_room.take() else { return };
        let (node, now) = (room.node, self.now);
        let disk = self.disk(node).clone();
        if room.full_until.take_if(|until| now >= *until).is_some() {
            disk.repair();
        } else if room.full_until.is_none() && disk.overflows() > room.overflows {
            self.note(format!("a repair has filled the disk of {node}"));
            disk.break_with(Fault::full(0));
            room.full_until = Some(now + self.up_to(200));
        }
        room.overflows = disk.overflows();
        if now < room.until || room.full_until.is_some() {
            self.little_room = Some(room);
        } else {
            disk.set_capacity(None);
        }
    }
}
