//! A node loses its power or its disk, or gets an older copy of a volume. `losses.rs` decides when.
//!
//! A voter's metadata are rolled back only while both others have all of them: Raft does not survive a
//! majority that forgets. No volume is rolled back where tombstones expire within seconds: an older copy
//! would bring back what they have deleted, as `docs/operate/disks.md` says.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use ottla_system::testing::fuzz::pick;

use super::World;
use crate::excuses::Loss;
use crate::host::End;

impl World {
    /// Takes a snapshot of the volumes of each node that has none, and replaces some others.
    pub(super) fn back_up(&mut self) {
        // The copy of a node that has not healed would bring two losses back at once.
        if self.deployment.hazards.busy_jobs || self.unhealed.is_some() {
            return;
        }
        for id in self.deployment.ids() {
            if self.voters_are_sound
                && (self.host(id).backup.is_none() || self.random.below(8) == 0)
            {
                self.note(format!("the volumes of {id} are copied"));
                self.host(id).backup = Some(self.disk(id).snapshot());
            }
        }
    }

    /// The copies are from before a change that they must not undo.
    pub(super) fn discard_backups(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.backup = None);
    }

    pub(super) fn outage(&mut self) {
        let id = self.any_node();
        let dir = pick(&self.random, &self.deployment.node(id).log_dirs).clone();
        let volume = if self.random.below(2) == 0 { "/" } else { dir.as_str() };
        let has_backup = self.host(id).backup.is_some();
        let draw = self.random.below(5);
        let loses_disk = draw == 0 && self.prepare_to_forget(id, "/");
        let is_restored = draw > 2 && has_backup && self.prepare_to_forget(id, volume);
        self.note_committed();
        if loses_disk {
            self.kill(id);
            self.replace_disk(id);
            self.discard_backups();
            self.voters_are_sound = false;
        } else if is_restored {
            self.kill(id);
            self.restore_backup(id, volume);
            self.voters_are_sound = false;
        } else {
            self.cut_power(id);
        }
        self.end_others(id);
        self.restart_after_loss();
    }

    /// Returns whether the quorum can do without what a node has on a volume. Waits a moment for that,
    /// since metadata are often on their way.
    fn prepare_to_forget(&mut self, id: i32, volume: &str) -> bool {
        let has_votes = self.deployment.controllers().contains(&id)
            && self.deployment.node(id).metadata_dir.starts_with(volume);
        if !has_votes {
            return true;
        }
        let end = self.now + Duration::from_secs(1);
        while self.voters_are_sound && self.now < end {
            if self.all_voters_agree() {
                return true;
            }
            self.step();
        }
        false
    }

    fn restore_backup(&mut self, id: i32, volume: &str) {
        self.note(format!("{id} gets an older copy of {volume}"));
        let backup = self.host(id).backup.take().unwrap();
        self.disk(id).restore(backup, Path::new(volume));
        self.history.may_have_lost_records(id);
        self.note_loss(id, Loss::OlderVolume);
        let folders = |volume: &str| -> BTreeSet<_> {
            let files = self.disk(id).files(Path::new(volume));
            files
                .iter()
                .filter_map(|it| Some(it.parent()?.file_name()?.to_str()?.to_owned()))
                .collect()
        };
        // The copy can have logs that the node has since deleted, or created in another directory.
        let dirs = self.deployment.node(id).log_dirs.iter();
        let others = dirs.filter(|dir| volume != "/" && dir.as_str() != volume);
        let twice =
            &others.flat_map(|dir| folders(dir)).collect::<BTreeSet<_>>() & &folders(volume);
        let alarms = &mut self.host(id).alarms;
        alarms.moved.extend(twice);
        alarms.missed.extend(alarms.removed.clone());
    }

    pub(super) fn cut_power(&mut self, id: i32) {
        self.note(format!("{id} loses its power"));
        let (network, random) = (self.network.clone(), self.random.clone());
        self.host(id).end(End::PowerLost, &network, Some(&random));
        self.host(id).alarms.has_lost_power = true;
        self.note_loss(id, Loss::Power);
        self.history.may_have_lost_records(id);
    }
}
