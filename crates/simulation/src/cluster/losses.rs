//! Keeps a seed inside the fault model of `docs/operate/disks.md`: one node at a time loses
//! its power, a disk or a file, and the next loss comes only after that node has healed.
//!
//! Kills, pauses and network faults need no such care, and go on meanwhile.

use std::path::Path;
use std::time::Duration;

use ottla_config::keys;
use ottla_storage::log::file_names::PARTITION_METADATA;
use ottla_types::BrokerId;

use super::World;
use super::copies::file_name;
use crate::excuses::Loss;

/// How long faults pause at most for a node to heal. Whether it ever does is checked at the end of a seed.
const HEALING: Duration = Duration::from_secs(30);

/// The node that has had the last loss, until it has healed.
#[derive(Clone, Copy, Debug)]
pub struct Unhealed {
    pub node: i32,
    /// A file is damaged that only a start reads, so the node merely looks healthy.
    pub needs_restart: bool,
}

impl World {
    pub(super) fn note_loss(&mut self, node: i32, loss: Loss) {
        loss.count();
        self.unhealed = Some(Unhealed { node, needs_restart: false });
    }

    /// A file was damaged or removed. One loss can take several files of a node.
    pub(super) fn note_damage(&mut self, node: i32, file: &Path, loss: Loss) {
        loss.count();
        self.host(node).alarms.damaged(file);
        let name = file_name(file);
        let needs_restart = name == PARTITION_METADATA
            || name.contains("-checkpoint")
            || self.unhealed.is_some_and(|it| it.needs_restart);
        self.unhealed = Some(Unhealed { node, needs_restart });
    }

    /// Returns whether a loss may happen now. Under constant faults a node seldom heals, so this
    /// sometimes waits for it.
    pub(super) fn prepare_loss(&mut self) -> bool {
        if self.deployment.hazards.beyond_model {
            return true;
        }
        if self.unhealed.is_some() && self.random.below(3) == 0 {
            self.await_healing();
            // Otherwise most losses would meet a healthy cluster.
            for _ in 0..self.random.below(3) {
                self.disturb_process_or_network();
                self.run(self.up_to(3000));
            }
        }
        self.unhealed.is_none()
    }

    pub(super) fn await_healing(&mut self) {
        let Some(Unhealed { node, needs_restart }) = self.unhealed else { return };
        self.note(format!("faults pause for {node} to heal"));
        self.heal();
        if needs_restart && self.process(node).is_some() {
            self.kill(node);
        }
        let end = self.now + HEALING;
        while self.unhealed.is_some() && self.now < end {
            self.repair_nodes();
            self.run(Duration::from_millis(500));
            self.note_healing();
        }
    }

    /// Looks whether the metadata and the partitions have recovered from the last loss.
    pub(super) fn note_healing(&mut self) {
        self.voters_are_sound = self.voters_are_sound
            || self.all_voters_agree() && !self.flips.lock().are_in_metadata();
        let Some(Unhealed { node, needs_restart }) = self.unhealed else { return };
        if needs_restart || !self.is_back_in_sync(node) {
            return;
        }
        // Only the disk shows damage that the node has not found yet.
        if self.flips.lock().check_repairs().is_err() {
            return;
        }
        self.note_committed();
        if self.check_copies_on(node).is_ok() {
            self.note(format!("{node} has healed"));
            self.unhealed = None;
        }
    }

    /// True if a node runs, is in the ISR of all its partitions, and knows of nothing to repair.
    fn is_back_in_sync(&self, node: i32) -> bool {
        let Some(process) = self.process(node).filter(|it| it.is_running()) else { return false };
        let id = BrokerId(node);
        let image = self.brokers.image();
        let partitions = image.topics.values().flat_map(|topic| &topic.partitions);
        let mut assigned = partitions.filter(|it| it.replicas.contains(&id));
        let is_in_sync = assigned.all(|it| it.isr.contains(&id) && !it.is_lost(id));
        is_in_sync && !process.parts.partitions.online().iter().any(|it| it.needs_repair())
    }

    /// Often ends other nodes at the moment of a loss, so that no replica is known to be complete.
    pub(super) fn end_others(&mut self, victim: i32) {
        let mut others: Vec<_> = self.deployment.ids().filter(|id| *id != victim).collect();
        match self.random.below(3) {
            0 => return,
            1 => others.retain(|_| self.random.below(2) == 0),
            _ => {}
        }
        others.retain(|id| self.process(*id).is_some());
        if !others.is_empty() {
            Loss::WithKills.count();
        }
        for id in others {
            if self.deployment.hazards.beyond_model && self.random.below(2) == 0 {
                self.cut_power(id);
            } else {
                self.kill(id);
            }
        }
    }

    /// Starts all nodes after a loss, or all but one, or leaves that to later draws.
    pub(super) fn restart_after_loss(&mut self) {
        match self.random.below(4) {
            0 => self.restart_all_but_one(),
            1 => {
                self.hosts.iter().for_each(|host| host.disk.repair());
                self.start_in_any_order();
            }
            _ => {}
        }
    }

    /// A broker stays away for longer than its session, so the others must decide whether to go on
    /// without it. It can have the only copy of what was lost.
    fn restart_all_but_one(&mut self) {
        let stopped = self.deployment.brokers().filter(|id| self.process(*id).is_none());
        let Some(absent) = self.any_of(stopped.collect::<Vec<_>>()) else { return };
        self.note(format!("{absent} stays away"));
        Loss::WithAbsentNode.count();
        self.network.heal();
        for id in self.deployment.ids().filter(|id| *id != absent) {
            self.disk(id).repair();
            self.start(id);
        }
        // One session can pass before the others are registered, and one while they wait.
        let session = self.deployment.config(absent).millis(keys::BROKER_SESSION_TIMEOUT_MS);
        self.run(2 * session + self.up_to(6000));
    }
}
