//! A node raises no alarm, repairs nothing, gives up no directory and sets nothing aside without a cause.
//!
//! The faults note each cause here. Whatever else a node concludes about its files is wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_metadata::cluster::{ClusterDelta, ClusterImage};
use ottla_partition::Partition;
use ottla_storage::log::file_names::{
    DirectoryState, METADATA_LOG, PARTITION_METADATA, PartitionDirectory,
};
use ottla_types::{BrokerId, Offset};

use super::World;
use super::copies::{file_name, has_topic_id, is_compacted};
use super::host::Host;
use super::invariants::is_damaged;
use crate::excuses::Excuse;

/// What has happened to the files of a computer.
#[derive(Debug, Default)]
pub struct Alarms {
    /// Since the last time that a process had loaded its logs and knew of no damage.
    pub has_lost_power: bool,
    has_ever_lost_power: bool,
    /// The folders of logs in which a file was damaged or removed, by name, since logs move.
    damaged_logs: BTreeSet<String>,
    /// Those whose topic id was damaged.
    disowned: BTreeSet<String>,
    /// The log directories with such a checkpoint.
    damaged_directories: BTreeSet<PathBuf>,
    /// Logs that were moved between its directories.
    pub moved: BTreeSet<String>,
    /// Logs that the metadata have taken from it.
    pub removed: BTreeSet<String>,
    /// Its process had loaded its logs before the last step, within which it can start and miss a change.
    pub was_running: bool,
    /// Those that its process will delete, with the offset of the metadata that say so.
    removing: BTreeMap<String, Offset>,
    /// Those that no process has deleted.
    pub missed: BTreeSet<String>,
    /// Logs for which a leader was elected uncleanly while its replica was out of sync.
    passed_over: BTreeSet<String>,
    /// The damage that its process has counted, by folder.
    counted: BTreeMap<PathBuf, u64>,
    /// The folders that it repairs.
    repairing: BTreeSet<PathBuf>,
    failed_directories: usize,
}

impl Alarms {
    /// A process starts.
    pub fn start(&mut self) {
        self.missed.extend(std::mem::take(&mut self.removing).into_keys());
        (self.counted, self.repairing, self.failed_directories) = Default::default();
        self.has_ever_lost_power |= self.has_lost_power;
    }

    /// A file in a log or a log directory was damaged or removed.
    pub fn damaged(&mut self, file: &Path) {
        let folder = file.parent().unwrap();
        self.disowned.extend(log_name(folder).filter(|_| file_name(file) == PARTITION_METADATA));
        match log_name(folder) {
            Some(log) => self.damaged_logs.insert(log),
            None => self.damaged_directories.insert(folder.to_owned()),
        };
    }

    /// The excuse for damage in the folder of a log, or in a log directory, without a power failure.
    pub fn cause(&self, folder: &Path, forged: &BTreeSet<String>) -> Option<Excuse> {
        let log = log_name(folder).unwrap_or_default();
        let causes = [
            (Excuse::AlarmAfterDamage, self.damaged_logs.contains(&log)),
            (Excuse::AlarmAfterForgery, forged.contains(&log)),
            (
                Excuse::AlarmAfterCheckpointDamage,
                log != METADATA_LOG
                    && self.damaged_directories.iter().any(|it| folder.starts_with(it)),
            ),
        ];
        causes.into_iter().find_map(|(excuse, has_cause)| has_cause.then_some(excuse))
    }

    fn may_find_damage(&self, folder: &Path, forged: &BTreeSet<String>) -> bool {
        self.cause(folder, forged).inspect(|excuse| excuse.applies()).is_some()
    }
}

/// The name of the log in a folder, also if that is set aside.
fn log_name(folder: &Path) -> Option<String> {
    Some(PartitionDirectory::parse(file_name(folder))?.partition.to_string())
}

impl Host {
    /// Checks what the process has found since the last call.
    pub(super) fn check_alarms(&mut self, replicas: &[Arc<Partition>], forged: &BTreeSet<String>) {
        let (id, has_disk_fault) = (self.id, self.has_disk_fault());
        let (Some(process), alarms) = (&self.process, &mut self.alarms) else { return };
        let directories = process.parts.log_store.directories().iter().map(|it| it.health());
        let failures: Vec<_> = directories.clone().filter_map(|it| it.first_failure()).collect();
        let before = std::mem::replace(&mut alarms.failed_directories, failures.len());
        assert!(
            failures.len() == before || Excuse::DiskFault.applies_if(has_disk_fault),
            "{id} has given up a directory: {failures:?}"
        );
        let mut counted: BTreeMap<_, _> = directories.flat_map(|it| it.damage_by_path()).collect();
        counted.insert(METADATA_LOG.into(), process.parts.controller.damage_found());
        let damaged = replicas.iter().filter(|it| is_damaged(it));
        let repairing: BTreeSet<_> =
            damaged.map(|it| it.in_log(|log| log.dir().to_owned())).collect();
        let grown = counted
            .iter()
            .filter(|(at, count)| **count > alarms.counted.get(*at).map_or(0, |it| *it));
        // What a power failure has torn needs a repair, but must not be counted as damage.
        let repairs = repairing.difference(&alarms.repairing).filter(|_| !alarms.has_lost_power);
        for folder in grown.map(|it| it.0).chain(repairs) {
            assert!(
                alarms.may_find_damage(folder, forged),
                "{id} raises a false alarm in {folder:?}: it has counted {counted:?}, and repairs {repairing:?}"
            );
        }
        (alarms.counted, alarms.repairing) = (counted, repairing);
        if process.is_running() && failures.is_empty() {
            alarms.has_lost_power &= !alarms.repairing.is_empty();
            let applied = process.parts.image.borrow().offset;
            alarms.removing.retain(|_, offset| *offset > applied);
        }
    }
}

impl World {
    /// Notes which logs a change of the metadata takes from which nodes, wholly or in part.
    pub(super) fn note_removals(&mut self, after: &ClusterImage, delta: &ClusterDelta) {
        for change in &delta.changed_partitions {
            let history = &change.after.isr_history;
            for id in
                change.after.replicas.iter().filter(|id| history.missed_unclean_election(**id))
            {
                let log = format!("{}-{}", change.topic, change.partition);
                self.host(id.0).alarms.passed_over.insert(log);
            }
        }
        let mut remove = |id: &BrokerId, log: String| {
            let host = self.host(id.0);
            host.alarms.removed.insert(log.clone());
            let registration = after.broker(*id).map(|it| it.incarnation_id);
            let is_there = (host.process.as_ref())
                .is_some_and(|it| Some(it.parts.incarnation_id) == registration && it.is_running());
            if is_there && host.alarms.was_running {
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
        let forged = &self.history.forged;
        for Host { id, disk, alarms, .. } in &self.hosts {
            let files = disk.files(Path::new("/"));
            for file in files.iter().filter(|it| file_name(it).ends_with(".damaged")) {
                let folder = file.parent().unwrap();
                let was_passed_over =
                    log_name(folder).is_some_and(|log| alarms.passed_over.contains(&log));
                let has_cause = alarms.may_find_damage(folder, forged)
                    || Excuse::TailAfterUncleanElection.applies_if(was_passed_over)
                    || Excuse::TailAfterPowerFailure.applies_if(alarms.has_ever_lost_power);
                assert!(has_cause, "{id} has set {file:?} aside");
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
                let has_data = disk.files(path).iter().any(|file| {
                    let name = file_name(file);
                    name.ends_with(".damaged")
                        || name.ends_with(".log") && !disk.bytes(file).is_empty()
                });
                // A power failure can store the records of a new log, and not its topic id.
                let has_lost_id = alarms.has_ever_lost_power && !has_topic_id(disk, path);
                // A repair that replaces all segments keeps the old ones in such a folder.
                let may_be_copied = is_compacted(&log);
                let may_be_torn = may_be_copied && alarms.has_ever_lost_power;
                let has_cause = Excuse::StrayAfterAbsence.applies_if(alarms.missed.contains(&log))
                    || Excuse::StrayAfterDamage.applies_if(alarms.disowned.contains(&log))
                    || Excuse::StrayWithoutTopicId.applies_if(has_lost_id && has_data)
                    || Excuse::StrayAfterMove.applies_if(alarms.moved.contains(&log))
                    || may_be_copied && alarms.may_find_damage(path, forged)
                    || Excuse::StrayAfterPowerFailure.applies_if(may_be_torn);
                assert!(has_cause, "{id} has set {path:?} aside");
            }
        }
    }
}
