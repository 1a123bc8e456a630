//! Any set of nodes loses its power at once, and volumes return as older copies.
//!
//! While all clients run, each committed batch keeps an intact copy: if the failure could take the last
//! one, the operating system of a random replica has happened to write that log back. No broker knows
//! which, and all of the model holds. [`World::lose_records`] has no such luck. It only runs plain
//! producers, and excuses each log from the first batch on that no disk has any more.
//!
//! A voter's metadata are rolled back only while both others have all of them: Raft does not survive a
//! majority that forgets. No volume is rolled back where tombstones expire within seconds: an older copy
//! would bring back what they have deleted, as `docs/durability.md` says.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::World;
use super::brokers::places;
use super::copies::folder_name;
use crate::simulation::excuses::Excuse;
use crate::simulation::host::End;
use crate::simulation::model::Kind;
use crate::testing::fuzz::pick;
use crate::types::Offset;

impl World {
    /// Takes a snapshot of the volumes of each node that has none, and replaces some others.
    pub(super) fn back_up(&mut self) {
        if self.deployment.hazards.busy_jobs {
            return;
        }
        for id in self.deployment.ids() {
            if self.voters_are_sound
                && (self.host(id).backup.is_none() || self.random.below(8) == 0)
            {
                self.note(format!("the volumes of {id} are copied"));
                self.host(id).backup = Some(self.disk(id).snapshot());
                let alarms = &mut self.host(id).alarms;
                alarms.backup_is_torn = alarms.has_lost_power;
            }
        }
    }

    /// The copies are from before a change that they must not undo.
    pub(super) fn discard_backups(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.backup = None);
    }

    /// Some nodes end at once. Most lose their power, and one may get an older copy of a volume.
    pub(super) fn outage(&mut self) {
        if self.random.below(4) == 0 {
            self.network.heal();
            self.wait_until(Self::check_health);
            self.step_until("the voters have the same log", Self::voters_agree);
        }
        self.note_committed();
        let are_all = self.random.below(3) == 0;
        let ended = self.deployment.ids().filter(|_| are_all || self.random.below(2) == 0);
        let ended: Vec<_> = ended.collect();
        let restored = ended.iter().filter(|_| self.random.below(3) == 0);
        let restored = restored.filter_map(|id| Some((*id, self.restorable_volume(*id)?))).next();
        let restored_id = restored.as_ref().map(|(id, _)| *id);
        let (mut powerless, mut killed) = (Vec::new(), Vec::new());
        for id in ended {
            let is_killed = self.random.below(if restored_id == Some(id) { 2 } else { 5 }) == 0;
            if is_killed { killed.push(id) } else { powerless.push(id) }
        }
        self.write_back_last_copies(&powerless, restored_id);
        killed.into_iter().for_each(|id| self.kill(id));
        powerless.into_iter().for_each(|id| self.cut_power(id));
        if let Some((id, volume)) = restored {
            self.note(format!("{id} gets an older copy of {volume}"));
            let backup = self.host(id).backup.take().unwrap();
            self.disk(id).restore(backup, Path::new(&volume));
            self.history.may_have_lost_records(id);
            let folders = |volume: &str| -> BTreeSet<_> {
                let files = self.disk(id).files(Path::new(volume));
                files
                    .iter()
                    .filter_map(|it| Some(it.parent()?.file_name()?.to_str()?.to_owned()))
                    .collect()
            };
            // The copy can have logs that the node has since deleted, or created in another directory.
            let others = self
                .deployment
                .node(id)
                .log_dirs
                .iter()
                .filter(|dir| volume != "/" && **dir != volume);
            let twice =
                &others.flat_map(|dir| folders(dir)).collect::<BTreeSet<_>>() & &folders(&volume);
            let alarms = &mut self.host(id).alarms;
            alarms.moved.extend(twice);
            alarms.missed.extend(alarms.removed.clone());
            alarms.has_lost_power |= alarms.backup_is_torn;
            self.voters_are_sound = false;
        }
        if self.random.below(2) == 0 {
            self.hosts.iter().for_each(|host| host.disk.repair());
            self.start_in_any_order();
        }
    }

    /// All volumes of a node, or one of them, if others have what it would lose.
    fn restorable_volume(&self, id: i32) -> Option<String> {
        self.hosts[id as usize - 1].backup.as_ref()?;
        let node = self.deployment.node(id);
        let volume =
            if self.random.below(2) == 0 { "/" } else { pick(&self.random, &node.log_dirs) };
        let has_votes =
            self.deployment.controllers().contains(&id) && node.metadata_dir.starts_with(volume);
        let may_forget = !has_votes || self.voters_are_sound && self.all_voters_agree();
        (may_forget && self.last_copies(id).is_empty()).then(|| volume.to_owned())
    }

    /// Syncs logs of the nodes that are about to lose their power, until each committed batch is safe.
    fn write_back_last_copies(&self, powerless: &[i32], restored: Option<i32>) {
        let brokers = self.deployment.brokers().filter(|id| Some(*id) != restored);
        let (mut failing, others): (Vec<_>, Vec<_>) =
            brokers.partition(|id| powerless.contains(id));
        let mut safe = self.copies_of(others);
        // Where such a log ends must survive, too. Its offsets would be given out again.
        for id in &failing {
            let mut files = self.log_files(*id);
            files.retain(|it| self.has_wholly_expired(folder_name(it)));
            files.iter().for_each(|it| self.disk(*id).write_back(it.parent().unwrap()));
        }
        while !failing.is_empty() {
            let id = failing.swap_remove(self.random.below(failing.len() as u64) as usize);
            for (batch, stored) in self.copies(id) {
                if safe.insert(batch) {
                    self.disk(id).write_back(stored.segment.parent().unwrap());
                }
            }
        }
    }

    /// All nodes lose their power, several times, and committed records with it. No client may run.
    pub(super) fn lose_records(&mut self) {
        // Transactions and groups would not survive the loss of their records.
        self.hosts.iter().for_each(|host| host.disk.write_back(Path::new("/")));
        for _ in 0..2 {
            self.spawn_producers();
            self.run(self.up_to(4000));
            if self.random.below(2) == 0 {
                self.cut(self.any_node());
                self.run(self.up_to(12_000));
            }
            self.applications.stop(&self.around);
            self.applications.producers.iter().for_each(|producer| producer.lock().restart());
            self.note_committed();
            let before = self.copies_of(self.deployment.brokers());
            self.deployment.ids().for_each(|id| self.cut_power(id));
            let after = self.copies_of(self.deployment.brokers());
            let mut first_lost = BTreeMap::new();
            for (log, offset) in before.difference(&after) {
                first_lost.entry(log.clone()).or_insert(*offset);
            }
            self.excuse(&first_lost);
            // Expired batches are no copies, so only the start shows where a log without others ends.
            for (_, number) in places().filter(|place| place.0 == Kind::Expiring) {
                let topic = Kind::Expiring.topic();
                if !after.iter().any(|(log, _)| *log == format!("{topic}-{number}")) {
                    self.history.forget_from(&self.brokers.image(), topic, number, Offset::ZERO);
                }
            }
            self.network.heal();
            self.start_in_any_order();
            self.wait_until(Self::check_health);
            self.excuse(&self.logs_ending_before_their_start());
        }
    }

    fn excuse(&mut self, first_lost: &BTreeMap<String, Offset>) {
        for (log, &offset) in first_lost {
            self.note(format!("no replica has {log} at {offset} any more"));
            Excuse::NoCopyLeft.applies();
            self.committed.forget_from(log, offset);
            let (topic, number) = log.rsplit_once('-').unwrap();
            let number = number.parse().unwrap();
            self.history.forget_from(&self.brokers.image(), topic, number, offset);
            if let Some(place) = places().find(|it| (it.0.topic(), it.1) == (topic, number)) {
                self.around.model.lock().forget_from(place, offset.0);
            }
        }
    }

    pub(super) fn cut_power(&mut self, id: i32) {
        self.note(format!("{id} loses its power"));
        let (network, random) = (self.network.clone(), self.random.clone());
        self.host(id).end(End::PowerLost, &network, Some(&random));
        self.host(id).alarms.has_lost_power = true;
        self.history.may_have_lost_records(id);
    }
}
