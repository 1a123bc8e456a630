//! Loads all logs at the start, in parallel, with some threads for each directory.

use std::sync::Arc;
use std::time::Duration;

use ottla_system::sys::disk::Entry;
use ottla_system::sys::hash::HashSet;
use ottla_system::sys::memory::grow_heap;
use ottla_system::sys::removal::Order;
use ottla_system::sys::tasks::spawn_scoped;
use ottla_system::sys::windows_disk::{is_held, is_unlinked};
use ottla_types::{
    DirectoryId, LeaderEpoch, Offset, Sort as _, Timestamp, TopicId, TopicPartition,
};
use parking_lot::Mutex;

use super::directory::{LogDirectory, Offsets};
use super::maintenance::on_threads;
use super::{DeletedDirectory, LogStore, Owner, StoreError};
use crate::log::damage::gaps::GAP_CHECKPOINT;
use crate::log::damage::rebuild::REPAIR_MARKER;
use crate::log::file_names::{
    CLEANER_CHECKPOINT, DirectoryState, HIGH_WATERMARK_CHECKPOINT, LEADER_EPOCH_CHECKPOINT,
    METADATA_LOG, PARTITION_METADATA, PartitionDirectory, RECOVERY_POINT_CHECKPOINT,
    REMOTE_LOG_INDEX_CACHE, SegmentFile,
};
use crate::log::{Log, LogConfig, LogError, LogOptions, RecoveryReport};

/// So many loaded logs need less memory than [`grow_heap`] provides.
const LOGS_PER_HEAP_STEP: usize = 64;

/// Returns the settings of a topic's logs.
pub type ConfigOf<'c> = dyn Fn(&str) -> Arc<LogConfig> + Sync + 'c;
/// Returns the topic that a log belongs to, given the topic id in its directory; `None` if the
/// metadata does not contain the log.
pub type TopicOf<'c> = dyn Fn(&TopicPartition, Option<TopicId>) -> Option<TopicId> + Sync + 'c;

/// The result of loading.
#[derive(Clone, Debug, Default)]
pub struct LoadReport {
    /// Number of usable logs.
    pub logs: usize,
    /// Number of stray logs, which the metadata does not contain.
    pub strays: usize,
    /// Number of logs that were checked or repaired.
    pub recovered: usize,
    /// Number of bytes truncated at the ends of logs.
    pub bytes_truncated: u64,
    /// Logs that could not be loaded, and why. Their files are left as they are.
    pub unusable: Vec<(TopicPartition, String)>,
    /// How long it took.
    pub took: Duration,
}

/// The contents of a directory, by kind.
#[derive(Default)]
pub(super) struct DirectoryContents {
    pub(super) current: Vec<TopicPartition>,
    /// Copies, with the names of their directories.
    pub(super) futures: Vec<(TopicPartition, String)>,
    /// Logs that are known to come from another directory.
    pub(super) moved_here: Vec<TopicPartition>,
    deleted: Vec<String>,
}

/// Returns the directory of a log according to the metadata.
pub type DirectoryOf<'c> = dyn Fn(&TopicPartition) -> Option<DirectoryId> + Sync + 'c;

/// What the metadata say about the logs.
pub struct Known<'k> {
    pub config_of: &'k ConfigOf<'k>,
    pub topic_of: &'k TopicOf<'k>,
    pub directory_of: &'k DirectoryOf<'k>,
    /// True if a log can be repaired from other replicas before it leads.
    pub has_replicas: &'k (dyn Fn(&TopicPartition) -> bool + Sync),
    /// The topic id and the leader epoch of a partition.
    pub epoch_of: &'k (dyn Fn(&TopicPartition) -> Option<(TopicId, LeaderEpoch)> + Sync),
}

/// The checkpoints of a directory.
struct Checkpoints {
    clean: bool,
    recovery_points: Offsets,
    log_starts: Offsets,
    /// The logs that may have kept deleted records, which a leader must decide.
    unconfirmed_starts: Vec<TopicPartition>,
    high_watermarks: Offsets,
    cleaned: Offsets,
}

impl Checkpoints {
    fn names(&self) -> impl Iterator<Item = &TopicPartition> {
        let all = [&self.recovery_points, &self.log_starts, &self.high_watermarks, &self.cleaned];
        all.into_iter().flat_map(Offsets::keys)
    }

    /// True if records of a log are gone that were synced or committed, or its start is in doubt.
    fn show_loss(&self, name: &TopicPartition, log: &Log, recovery: &RecoveryReport) -> bool {
        let reached = [&self.recovery_points, &self.high_watermarks].into_iter();
        let mut reached = reached.filter_map(|offsets| offsets.get(name));
        reached.any(|offset| *offset > log.log_end_offset())
            || self.clean && recovery.bytes_truncated > 0
            || recovery.has_hole
            || recovery.lacks_end
            || self.unconfirmed_starts.contains(name)
    }
}

impl LogStore {
    /// As [`Self::load_replicas`], for logs without other replicas.
    #[cfg(any(test, feature = "testing"))]
    pub fn load(
        &self,
        config_of: &ConfigOf<'_>,
        topic_of: &TopicOf<'_>,
        directory_of: &DirectoryOf<'_>,
    ) -> Result<LoadReport, StoreError> {
        self.load_replicas(&Known {
            config_of,
            topic_of,
            directory_of,
            has_replicas: &|_| false,
            epoch_of: &|_| None,
        })
    }

    /// Opens all logs. Those without a topic according to `topic_of` are stray and are renamed. If
    /// a directory fails, it goes offline and the others are loaded.
    ///
    /// # Errors
    /// A directory contains something that is not a partition; two contain the same partition; all
    /// have failed.
    pub fn load_replicas(&self, known: &Known<'_>) -> Result<LoadReport, StoreError> {
        let Known { topic_of, directory_of, .. } = *known;
        let start = self.options.clock.monotonic();
        let mut lists = Vec::new();
        for directory in self.online() {
            if let Some(found) = self.survey(directory)? {
                lists.push((directory, found));
            }
        }
        self.settle_duplicates(&mut lists, topic_of, directory_of);
        check_duplicates(&lists)?;
        self.note_rescued_logs(&mut lists, directory_of);
        let report = Mutex::new(LoadReport::default());
        let readable = lists.iter().filter_map(|(directory, found)| {
            // Even after a transient error: logs that were not loaded would be taken for new ones.
            let checkpoints = directory
                .attempt(|| read_checkpoints(directory))
                .inspect_err(|error| directory.health().fail(directory.path(), error));
            Some((*directory, found, checkpoints.ok()?))
        });
        let mut readable: Vec<_> = readable.collect();
        forget_superseded_recovery_points(&mut readable);
        std::thread::scope(|scope| {
            for (directory, found, checkpoints) in &readable {
                let report = &report;
                spawn_scoped(scope, move || {
                    self.load_directory(directory, found, checkpoints, known, report)
                });
            }
        });
        for (directory, _, checkpoints) in readable {
            // An error takes the directory offline, which is reported.
            let _ = directory
                .attempt(|| directory.reconcile_recovery_points(&checkpoints.recovery_points));
        }
        for (directory, found) in lists {
            self.delete_leftovers(directory, found.deleted);
        }
        if self.online().next().is_none() {
            return Err(StoreError::NoneLeft("all failed while loading".to_owned()));
        }
        let _ = self.loaded.set(());
        let mut report = report.into_inner();
        report.took = self.options.clock.monotonic().saturating_sub(start);
        Ok(report)
    }

    /// The contents of a directory; `None` if it cannot be listed, and is offline now.
    fn survey(&self, directory: &LogDirectory) -> Result<Option<DirectoryContents>, StoreError> {
        let entries = directory.attempt(|| self.options.disk.list(directory.path()));
        let Ok(entries) = entries else { return Ok(None) };
        let mut found = DirectoryContents::default();
        for entry in entries.iter().filter(|entry| !entry.is_dir && is_unlinked(&entry.name)) {
            // After an error, the next start tries again.
            let _ =
                self.options.disk.delete_file(&directory.path().join(&entry.name), Order::Earlier);
        }
        for entry in entries.into_iter().filter(|entry| entry.is_dir) {
            if entry.name == METADATA_LOG || entry.name == REMOTE_LOG_INDEX_CACHE {
                continue;
            }
            match PartitionDirectory::parse(&entry.name) {
                // Kafka starts with such a name.
                None if entry
                    .name
                    .rsplit_once("-0")
                    .is_some_and(|it| it.1.parse::<u32>().is_ok()) =>
                {
                    tracing::warn!(dir = %directory.path().display(), name = entry.name, "ignoring a directory whose number has leading zeros; if it is a log, rename it");
                }
                None => {
                    // Some file systems create this directory.
                    if entry.name == "lost+found" {
                        continue;
                    }
                    return Err(StoreError::UnknownDirectory(directory.path().join(entry.name)));
                }
                Some(PartitionDirectory { partition, state: DirectoryState::Current }) => {
                    found.current.push(partition);
                }
                Some(PartitionDirectory { partition, state: DirectoryState::Future(_) }) => {
                    found.futures.push((partition, entry.name));
                }
                Some(PartitionDirectory { state: DirectoryState::Deleted(_), .. }) => {
                    found.deleted.push(entry.name);
                }
                Some(_) => {
                    tracing::info!(dir = %directory.path().display(), name = entry.name, "ignoring a directory that is not a log");
                }
            }
        }
        // Logs were created in about this order, so their files are neighbours on the disk.
        found.current.order();
        self.check_names(directory, &found)?;
        Ok(Some(found))
    }

    /// Fails if a log from another system cannot be opened here. A start without it would drop its entries
    /// from the checkpoints, so that its deleted records would return.
    fn check_names(
        &self,
        directory: &LogDirectory,
        found: &DirectoryContents,
    ) -> Result<(), StoreError> {
        let rules = self.options.disk.rules();
        let mut names = found.current.iter().chain(found.futures.iter().map(|(name, _)| name));
        let Some(reason) = names.find_map(|name| rules.refusal_of_topic(&name.topic)) else {
            return Ok(());
        };
        let text = format!("{reason}. Use this directory on Linux, or delete the topic there");
        Err(StoreError::Io {
            path: directory.path().to_owned(),
            source: std::io::Error::other(text),
        })
    }

    fn load_directory(
        &self,
        directory: &Arc<LogDirectory>,
        found: &DirectoryContents,
        checkpoints: &Checkpoints,
        known: &Known<'_>,
        report: &Mutex<LoadReport>,
    ) {
        let Known { topic_of, has_replicas, .. } = *known;
        let current = &found.current;
        on_threads(self.options.recovery_threads_per_dir, current.len(), &|index| {
            let name = &current[index];
            if !directory.health().is_online() {
                return;
            }
            if index % LOGS_PER_HEAP_STEP == LOGS_PER_HEAP_STEP - 1 {
                grow_heap();
            }
            let options = self.options_for(directory, checkpoints, name, known);
            let path = directory.path().join(name.to_string());
            let opened = Log::open_replica(&path, options, has_replicas(name));
            if let Some((log, _)) = opened.as_ref().ok().filter(|_| has_replicas(name)) {
                // The cleaner also finds a log that no partition takes.
                log.marks().set_replicated_end(Offset::ZERO);
            }
            if opened.as_ref().is_ok_and(|(log, it)| checkpoints.show_loss(name, log, it)) {
                self.incomplete.lock().insert(name.clone());
            }
            self.loaded_one(directory, name, opened, topic_of, report);
        });
        for (name, path) in &found.futures {
            let options = self.options_for(directory, checkpoints, name, known);
            self.load_future(directory, name, &directory.path().join(path), options, topic_of);
        }
        if checkpoints.names().any(|name| self.directory_of(name) != Some(directory.id())) {
            directory.mark_checkpoints_stale();
        }
    }

    fn options_for(
        &self,
        directory: &Arc<LogDirectory>,
        checkpoints: &Checkpoints,
        name: &TopicPartition,
        known: &Known<'_>,
    ) -> LogOptions {
        let offset = |offsets: &Offsets| offsets.get(name).copied().unwrap_or(Offset::ZERO);
        LogOptions {
            leader_epoch: (known.epoch_of)(name),
            clean: checkpoints.clean,
            // A log with several segments and no entry was moved here, or was unusable. If it
            // counted as never synced, a gap of compaction would cost all segments after it.
            recovery_point: checkpoints.recovery_points.get(name).copied(),
            log_start: offset(&checkpoints.log_starts),
            high_watermark: offset(&checkpoints.high_watermarks),
            cleaned_to: checkpoints.cleaned.get(name).copied(),
            ..self.log_options(directory, (known.config_of)(&name.topic))
        }
    }

    fn loaded_one(
        &self,
        directory: &Arc<LogDirectory>,
        name: &TopicPartition,
        opened: Result<(Log, RecoveryReport), LogError>,
        topic_of: &TopicOf<'_>,
        report: &Mutex<LoadReport>,
    ) {
        let opened = opened.and_then(|(mut log, recovery)| {
            let topic_id = topic_of(name, log.topic_id());
            topic_id.map_or(Ok(()), |topic_id| log.adopt(topic_id))?;
            Ok((log, recovery, topic_id.is_none()))
        });
        let (log, recovery, stray) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                tracing::error!(partition = %name, %error, "cannot load the log");
                if let LogError::Storage { path, source } = &error
                    && is_held(source)
                {
                    // The log is sound, and must keep its entries in the checkpoints for the next start.
                    directory.health().fail(path, source);
                }
                report.lock().unusable.push((name.clone(), error.to_string()));
                self.unusable.lock().insert(name.clone(), Arc::new(error));
                // The next start must not take it for recovered.
                directory.not_clean();
                return;
            }
        };
        self.host(name, directory, log.marks(), Owner::Lent);
        {
            let mut report = report.lock();
            report.recovered += usize::from(recovery.segments_checked > 0);
            report.bytes_truncated += recovery.bytes_truncated;
            *(if stray { &mut report.strays } else { &mut report.logs }) += 1;
        }
        if stray {
            if let Err(error) = self.remove_stray(directory, name, log) {
                tracing::error!(partition = %name, %error, "cannot rename a stray log");
            }
        } else if let Some(hosted) = self.hosted.lock().get_mut(name) {
            hosted.owner = Owner::Store(Arc::new(Mutex::new(Some(log))));
        }
    }

    /// Sets a stray log aside, unless its folder has neither a topic id nor data. A power failure leaves
    /// such a folder of each new log.
    fn remove_stray(
        &self,
        directory: &Arc<LogDirectory>,
        name: &TopicPartition,
        mut log: Log,
    ) -> Result<(), LogError> {
        // Any folder with a name like `backup-2` is loaded as a log, whatever else it has.
        let side_files =
            [PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT, GAP_CHECKPOINT, REPAIR_MARKER];
        let is_of_log = |file: &Entry| {
            let name = file.name.trim_end_matches(".tmp");
            !file.is_dir && (SegmentFile::parse(&file.name).is_some() || side_files.contains(&name))
        };
        let is_blank = log.topic_id().is_none()
            && log.size() == 0
            && self.options.disk.list(log.dir()).is_ok_and(|all| all.iter().all(is_of_log));
        if !is_blank {
            return self.make_stray(name, log);
        }
        self.hosted.lock().remove(name);
        log.retire();
        directory.forget(name);
        directory.mark_checkpoints_stale();
        self.delete_later(directory, name, log.dir(), 0, Order::Derived)
    }

    /// Removes directories that an earlier run has renamed for deletion.
    fn delete_leftovers(&self, directory: &Arc<LogDirectory>, names: Vec<String>) {
        let delay = LogConfig::default().file_delete_delay_ms;
        let due = Timestamp(self.options.clock.wall().0.saturating_add(delay));
        let mut deleted = self.deleted.lock();
        for name in names {
            let path = directory.path().join(name);
            deleted.push(DeletedDirectory { directory: directory.clone(), path, due });
        }
    }
}

/// A log that was moved by hand can meet the entry of an unfinished copy of itself. If nothing else
/// shows the move, the directory that it came from does: it has a higher entry, and no folder for it.
fn forget_superseded_recovery_points(
    all: &mut [(&Arc<LogDirectory>, &DirectoryContents, Checkpoints)],
) {
    let mut orphans = Vec::new();
    for (_, found, checkpoints) in all.iter() {
        let futures = found.futures.iter().map(|(name, _)| name);
        let present: HashSet<_> = found.current.iter().chain(futures).collect();
        let absent = checkpoints.recovery_points.iter().filter(|(name, _)| !present.contains(name));
        orphans.extend(absent.map(|(name, offset)| (name.clone(), *offset)));
    }
    for (_, found, Checkpoints { recovery_points, .. }) in all {
        for name in &found.moved_here {
            recovery_points.remove(name);
        }
        for (name, higher) in &orphans {
            if recovery_points.get(name).is_some_and(|offset| offset < higher) {
                recovery_points.remove(name);
            }
        }
    }
}

fn check_duplicates(lists: &[(&Arc<LogDirectory>, DirectoryContents)]) -> Result<(), StoreError> {
    let mut seen = ottla_system::sys::hash::HashMap::default();
    for (directory, found) in lists {
        let current = found.current.iter().map(|name| (name, name.to_string(), false));
        let futures = found.futures.iter().map(|(name, path)| (name, path.clone(), true));
        for (name, path, is_future) in current.chain(futures) {
            let path = directory.path().join(path);
            if let Some(other) = seen.insert((name, is_future), path.clone()) {
                return Err(StoreError::Duplicate(other, path));
            }
        }
    }
    Ok(())
}

/// Reads the checkpoints and removes the clean-shutdown marker, so that from now on a crash is
/// noticed.
fn read_checkpoints(directory: &LogDirectory) -> std::io::Result<Checkpoints> {
    let clean = directory.clean_shutdown()?.is_some();
    let read = |name| directory.read_offsets_leniently(name).map(Option::unwrap_or_default);
    let (log_starts, unconfirmed_starts) = directory.read_log_starts()?;
    let checkpoints = Checkpoints {
        clean,
        recovery_points: read(RECOVERY_POINT_CHECKPOINT)?,
        log_starts,
        unconfirmed_starts,
        high_watermarks: read(HIGH_WATERMARK_CHECKPOINT)?,
        cleaned: read(CLEANER_CHECKPOINT)?,
    };
    directory.remove_clean_shutdown()?;
    Ok(checkpoints)
}
