//! What operators do to a cluster: they replace disks, remove and add directories, move files, stop
//! all nodes and change addresses.
//!
//! Each action begins when the cluster is healthy, and destroys the data of one node at most. Random
//! faults go on as soon as the node is started again.

use std::path::Path;
use std::time::Duration;

use ottla_metadata::raft::{QuorumView, ReplicaKey};
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_system::testing::fuzz::pick;
use ottla_types::BrokerId;

use super::World;
use super::admin::{add_voter, remove_voter};
use super::brokers::places;
use super::copies::is_compacted;
use super::deployment::Quorum;
use super::host::NODES;
use crate::excuses::{Excuse, Loss};
use crate::host::End;

impl World {
    /// One random action.
    pub(super) fn operate(&mut self) {
        self.note("the operator waits for a healthy cluster");
        if self.deployment.hazards.destroy_copies() {
            self.await_healing();
        }
        self.network.heal();
        self.wait_until(Self::check_health);
        self.discard_backups();
        self.voters_are_sound = false;
        let (node, broker) = (self.any_node(), 1 + self.random.below(NODES as u64) as i32);
        let has_two_dirs = self.deployment.node(broker).log_dirs.len() > 1;
        match self.random.below(12) {
            0..3 => self.while_stopped(node, Self::replace_disk),
            3..5 => self.while_stopped(node, Self::remove_metadata_log),
            5..7 if has_two_dirs => self.while_stopped(broker, Self::remove_log_dir),
            7 if has_two_dirs => self.while_stopped(broker, Self::move_partition_files),
            5..9 => self.while_stopped(broker, Self::add_log_dir),
            9 => self.shut_down(&self.deployment.ids().collect::<Vec<_>>()),
            _ => self.change_addresses(node),
        }
        self.start_in_any_order();
    }

    fn while_stopped(&mut self, id: i32, action: fn(&mut Self, i32)) {
        // A voter that forgets its log must not have been needed for a majority.
        if self.random.below(3) == 0 {
            self.step_until("the voters have the same log", Self::voters_agree);
            self.deployment.ids().for_each(|id| self.kill(id));
        } else {
            self.shut_down(&[id]);
            self.step_until("the other voters have the same log", Self::voters_agree);
        }
        if self.deployment.hazards.destroy_copies() {
            self.note_committed();
            if self.unhealed.is_some() || self.flips.lock().are_in_metadata() {
                return self
                    .note(format!("{id} may have what others have lost, and is left alone"));
            }
        }
        action(self, id);
    }

    /// All controllers run, are voters, and have the same log.
    pub(super) fn all_voters_agree(&self) -> bool {
        let all_run = self.deployment.controllers().all(|id| self.process(id).is_some());
        all_run && self.check_voters().is_ok() && self.voters_agree()
    }

    pub(super) fn voters_agree(&self) -> bool {
        self.quorum().is_some_and(|quorum| {
            let running = self.deployment.controllers().filter_map(|id| self.process(id));
            let mut logs = running.filter_map(|process| process.parts.controller.raft());
            logs.all(|log| log.log_end() == quorum.high_watermark)
        })
    }

    /// Kills the nodes, or stops them and waits for their end.
    pub(super) fn shut_down(&mut self, ids: &[i32]) {
        if self.random.below(3) == 0 {
            return ids.iter().for_each(|id| self.kill(*id));
        }
        self.note(format!("{ids:?} are asked to stop"));
        ids.iter().for_each(|id| self.host(*id).stop());
        self.step_until("nodes stop", |world| ids.iter().all(|id| world.process(*id).is_none()));
    }

    pub(super) fn kill(&mut self, id: i32) {
        self.note(format!("{id} is killed"));
        let network = self.network.clone();
        self.host(id).end(End::Killed, &network, None);
    }

    pub(super) fn start_in_any_order(&mut self) {
        let mut stopped: Vec<i32> =
            self.deployment.ids().filter(|id| self.process(*id).is_none()).collect();
        while !stopped.is_empty() {
            self.run(self.up_to(*pick(&self.random, &[10, 10, 1000, 12_000])));
            self.start(stopped.remove(self.random.below(stopped.len() as u64) as usize));
        }
    }

    // ── disks ───────────────────────────────────────────────────────────────

    pub(super) fn replace_disk(&mut self, id: i32) {
        self.note(format!("{id} gets a new disk"));
        self.note_loss(id, Loss::Disk);
        self.disk(id).restore(MemoryDisk::new().snapshot(), Path::new("/"));
        self.history.may_have_lost_records(id);
        self.format(id, self.deployment.format_flags());
    }

    pub(super) fn remove_metadata_log(&mut self, id: i32) {
        self.note(format!("the metadata log of {id} is removed"));
        self.note_loss(id, Loss::File);
        let log = Path::new(&self.deployment.node(id).metadata_dir).join("__cluster_metadata-0");
        self.host(id).disk.shared().remove_dir_all(&log).unwrap();
    }

    /// Compacted logs that were assigned elsewhere and back while their broker was down can lack tombstones
    /// that are gone by now. `docs/operate/disks.md` says to delete them.
    pub(super) fn remove_outdated_logs(&mut self, id: i32) {
        if !self.deployment.hazards.busy_jobs {
            return;
        }
        let (image, broker) = (self.brokers.image(), BrokerId(id));
        let missed = self.host(id).alarms.missed.clone();
        for log in missed.iter().filter(|log| is_compacted(log)) {
            let (topic, number) = log.rsplit_once('-').unwrap();
            let is_back = image.partition(topic, number.parse().unwrap()).is_some_and(|it| {
                it.adding_replicas.contains(&broker)
                    && !it.isr.iter().chain(&it.elr).any(|other| *other == broker)
            });
            for dir in self.deployment.node(id).log_dirs.clone().iter().filter(|_| is_back) {
                let disk = self.disk(id).shared();
                if disk.remove_dir_all(&Path::new(dir).join(log)).is_ok() {
                    Excuse::OutdatedLogRemoved.applies();
                    self.note(format!("the outdated {log} of {id} is removed"));
                    self.disk(id).write_back(Path::new(dir));
                }
            }
        }
    }

    fn add_log_dir(&mut self, id: i32) {
        let dir = format!("/added-{}", self.now.as_millis());
        self.note(format!("{id} gets {dir}"));
        self.deployment.node_mut(id).log_dirs.push(dir);
        self.format(id, self.deployment.format_flags());
    }

    fn remove_log_dir(&mut self, id: i32) {
        let dir = self.deployment.node_mut(id).log_dirs.pop().unwrap();
        self.note(format!("{id} loses {dir}"));
        self.note_loss(id, Loss::Disk);
        self.flips.lock().forget_under(id, Path::new(&dir));
        self.history.may_have_lost_records(id);
    }

    /// Moves a log to another directory with `mv`, which may leave its empty folder behind.
    fn move_partition_files(&mut self, id: i32) {
        let (disk, dirs) = (self.host(id).disk.shared(), &self.deployment.node(id).log_dirs);
        let &(kind, partition) = pick(&self.random, &places().collect::<Vec<_>>());
        let folder = |dir| Path::new(dir).join(format!("{}-{partition}", kind.topic()));
        let (present, absent): (Vec<_>, Vec<_>) =
            dirs.iter().map(folder).partition(|folder| disk.exists(folder));
        let ([from], [to, ..]) = (&*present, &*absent) else { return };
        disk.rename(from, to).unwrap();
        if self.random.below(2) == 0 {
            disk.create_dir_all(from).unwrap();
        }
        self.note(format!("on {id}, {from:?} is moved to {to:?}; it stays: {}", disk.exists(from)));
        self.host(id).alarms.moved.insert(format!("{}-{partition}", kind.topic()));
    }

    // ── addresses and voters ────────────────────────────────────────────────

    fn change_addresses(&mut self, id: i32) {
        if self.deployment.quorum == Quorum::Static {
            self.shut_down(&self.deployment.ids().collect::<Vec<_>>());
            return (id..=*self.deployment.ids().end()).for_each(|id| self.rename(id));
        }
        self.shut_down(&[id]);
        self.rename(id);
        if self.deployment.controllers().contains(&id) {
            return;
        }
        // The broker misses that all controllers move, one after another.
        for controller in self.deployment.controllers() {
            self.shut_down(&[controller]);
            self.rename(controller);
            self.start(controller);
            self.step_until("the voter has moved", |world| world.check_voters().is_ok());
            self.run(Duration::from_secs(5));
        }
    }

    fn rename(&mut self, id: i32) {
        let name = format!("node{id}-{}", self.now.as_millis());
        self.note(format!("{id} is called {name}"));
        self.network.set_name(id, &name);
        self.deployment.node_mut(id).host = name;
    }

    /// The quorum as its newest leader sees it.
    pub(super) fn quorum(&self) -> Option<QuorumView> {
        let views = self.processes().filter_map(|process| process.parts.controller.quorum());
        views.max_by_key(|quorum| quorum.epoch)
    }

    /// The identity of a running controller.
    pub(super) fn replica_key(&self, id: i32) -> Option<ReplicaKey> {
        let directory = self.process(id)?.parts.log_store.metadata_directory().id();
        Some(ReplicaKey { id: BrokerId(id), directory: Some(directory) })
    }

    /// Takes the next step that makes a controller with a new disk a voter, unless it joins by itself.
    pub(super) fn replace_voters(&mut self) {
        let auto_join = self.deployment.settings.get("controller.quorum.auto.join.enable");
        if self.deployment.quorum == Quorum::Static
            || auto_join.is_some_and(|value| value == "true")
            || self.voter_change.as_ref().is_some_and(|change| !change.is_finished())
        {
            return;
        }
        let Some(quorum) = self.quorum() else { return };
        let mut voters = quorum.voters.iter().map(|(voter, _)| voter.key);
        let mut running = self.deployment.controllers().filter_map(|id| self.replica_key(id));
        let Some(new) = running.find(|key| voters.clone().all(|voter| voter != *key)) else {
            return;
        };
        let (connection, runtime) = (self.connection(), &self.clients.runtime);
        let host = self.deployment.node(new.id.0).host.clone();
        self.voter_change = Some(match voters.find(|voter| voter.id == new.id) {
            Some(old) => runtime.spawn(remove_voter(old, connection, self.around.clone())),
            None => runtime.spawn(add_voter(new, host, connection, self.around.clone())),
        });
    }
}
