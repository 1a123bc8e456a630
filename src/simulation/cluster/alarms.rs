//! A node raises no alarm, repairs nothing, gives up no directory and sets nothing aside without a cause.
//!
//! The faults note each cause here. Whatever else a node concludes about its files is wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use super::World;
use super::copies::{file_name, is_compacted};
use super::host::Host;
use super::invariants::is_damaged;
use crate::cluster::{ClusterDelta, ClusterImage};
use crate::log::checkpoint_text::decode_partition_metadata;
use crate::log::file_names::{DirectoryState, PARTITION_METADATA, PartitionDirectory};
use crate::partition::Partition;
use crate::simulation::excuses::Excuse;
use crate::types::{BrokerId, Offset};

/// What has happened to the files of a computer.
#[derive(Debug, Default)]
pub struct Alarms {
    /// Since the last time that a process had loaded its logs and knew of no damage.
    pub has_lost_power: bool,
    has_ever_lost_power: bool,
    pub has_damaged_files: bool,
    /// Logs that were moved between its directories.
    pub moved: BTreeSet<String>,
    /// Logs that the metadata have taken from it.
    pub removed: BTreeSet<String>,
    /// Those that its process will delete, with the offset of the metadata that say so.
    removing: BTreeMap<String, Offset>,
    /// Those that no process has deleted.
    pub missed: BTreeSet<String>,
    /// The damage that its process has counted, and the directories that it has given up.
    seen: (u64, usize),
    was_repairing: bool,
}

impl Alarms {
    /// A process starts.
    pub fn start(&mut self) {
        self.missed.extend(std::mem::take(&mut self.removing).into_keys());
        (self.seen, self.was_repairing) = Default::default();
        self.has_ever_lost_power |= self.has_lost_power;
    }

    fn is_excused(&self, has_lost_power: bool, has_forgeries: bool) -> bool {
        Excuse::AlarmAfterDamage.applies_if(self.has_damaged_files)
            || Excuse::AlarmAfterPowerFailure.applies_if(has_lost_power)
            || Excuse::AlarmAfterForgery.applies_if(has_forgeries)
    }
}

impl Host {
    /// Checks what the process has found since the last call.
    pub(super) fn check_alarms(&mut self, replicas: &[Arc<Partition>], has_forgeries: bool) {
        let (id, has_disk_fault) = (self.id, self.has_disk_fault());
        let (Some(process), alarms) = (&self.process, &mut self.alarms) else { return };
        let directories = process.parts.log_store.directories().iter().map(|it| it.health());
        let found = directories.clone().map(|it| it.damage_found()).sum();
        let failures: Vec<_> = directories.filter_map(|it| it.first_failure()).collect();
        let before = std::mem::replace(&mut alarms.seen, (found, failures.len()));
        assert!(
            failures.len() == before.1 || Excuse::DiskFault.applies_if(has_disk_fault),
            "{id} has given up a directory: {failures:?}"
        );
        let repaired = replicas.iter().find(|it| is_damaged(it)).map(|it| it.name().to_string());
        let was_repairing = std::mem::replace(&mut alarms.was_repairing, repaired.is_some());
        if found > before.0 || repaired.is_some() && !was_repairing {
            assert!(
                alarms.is_excused(alarms.has_lost_power, has_forgeries),
                "{id} raises a false alarm: it has counted damage {found} times, and repairs {repaired:?}"
            );
        }
        if process.is_running() && failures.is_empty() {
            alarms.has_lost_power &= repaired.is_some();
            let applied = process.parts.image.borrow().offset;
            alarms.removing.retain(|_, offset| *offset > applied);
        }
    }
}

impl World {
    /// Notes which logs a change of the metadata takes from which nodes.
    pub(super) fn note_removals(&mut self, after: &ClusterImage, delta: &ClusterDelta) {
        let mut remove = |id: &BrokerId, log: String| {
            let host = self.host(id.0);
            host.alarms.removed.insert(log.clone());
            let registration = after.broker(*id).map(|it| it.incarnation_id);
            let is_there = (host.process.as_ref())
                .is_some_and(|it| Some(it.parts.incarnation_id) == registration && it.is_running());
            if is_there {
                host.alarms.removing.insert(log, after.offset);
            } else {
                host.alarms.missed.insert(log);
            }
        };
        for topic in &delta.deleted_topics {
            for (number, partition) in topic.partitions.iter().enumerate() {
                partition
                    .replicas
                    .iter()
                    .for_each(|id| remove(id, format!("{}-{number}", topic.name)));
            }
        }
        for change in &delta.changed_partitions {
            let before = change.before.iter().flat_map(|it| &it.replicas);
            for id in before.filter(|id| !change.after.replicas.contains(id)) {
                remove(id, format!("{}-{}", change.topic, change.partition));
            }
        }
    }

    /// Each file and folder that is set aside has its cause.
    pub(super) fn check_what_is_set_aside(&self) {
        let has_forgeries = !self.history.forged.is_empty();
        for Host { id, disk, alarms, .. } in &self.hosts {
            let files = disk.files(Path::new("/"));
            for file in files.iter().filter(|it| file_name(it).ends_with(".damaged")) {
                let is_excused = alarms.is_excused(alarms.has_ever_lost_power, has_forgeries);
                assert!(is_excused, "{id} has set {file:?} aside");
            }
            for path in files.iter().filter_map(|it| it.parent()).collect::<BTreeSet<_>>() {
                let folder =
                    path.file_name().and_then(|it| PartitionDirectory::parse(it.to_str()?));
                let Some(PartitionDirectory { partition, state: DirectoryState::Stray(_) }) =
                    folder
                else {
                    continue;
                };
                let log = partition.to_string();
                let texts = |suffix: &'static str| {
                    let files = disk.files(path).into_iter();
                    files
                        .filter(move |it| file_name(it).ends_with(suffix))
                        .map(|it| disk.bytes(&it))
                };
                let has_id = texts(PARTITION_METADATA)
                    .any(|it| decode_partition_metadata(&String::from_utf8_lossy(&it)).is_ok());
                let is_new = alarms.has_ever_lost_power || texts(".log").all(|it| it.is_empty());
                let is_excused = Excuse::StrayAfterAbsence.applies_if(alarms.missed.contains(&log))
                    || Excuse::StrayAfterDamage
                        .applies_if(self.flips.lock().have_disowned(*id, &log))
                    || Excuse::StrayWithoutTopicId.applies_if(!has_id && is_new)
                    || Excuse::StrayAfterMove.applies_if(alarms.moved.contains(&log))
                    // A repair that replaces all segments keeps the old ones in such a folder.
                    || is_compacted(&log)
                        && alarms.is_excused(alarms.has_ever_lost_power, has_forgeries);
                assert!(is_excused, "{id} has set {path:?} aside");
            }
        }
    }
}
