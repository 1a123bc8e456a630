//! A log directory: its id, its lock, and its checkpoint files.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_system::sys::disk::{Disk, DiskLock, is_transient, read_small_file, replace_file};
use ottla_system::sys::removal::Order;
use ottla_types::{BrokerId, DirectoryId, Offset, SortedMap, TopicPartition};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::meta_properties::MetaProperties;
use crate::log::checkpoint_text::{decode_offsets, encode_offsets};
use crate::log::file_names::{
    CLEAN_SHUTDOWN, CLEANER_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT, LOG_START_CHECKPOINT,
    LOG_START_COPY, META_PROPERTIES, RECOVERY_POINT_CHECKPOINT,
};
use crate::log::pending_jobs::PendingJobs;
use crate::log::{DirectoryHealth, LogMarks, Rewound};

/// Maximum size of a checkpoint file.
pub(super) const SIZE_LIMIT: usize = 256 << 20;

/// The contents of an offset checkpoint.
pub type Offsets = SortedMap<TopicPartition, Offset>;

/// One log directory.
#[derive(Debug)]
pub struct LogDirectory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    id: DirectoryId,
    health: Arc<DirectoryHealth>,
    /// The logs in this directory.
    logs: Mutex<Logs>,
    pending_jobs: Arc<PendingJobs>,
    /// Hashes of the last written checkpoints, by file name. Unchanged ones are not written again.
    /// The lock also serializes writers.
    written: Mutex<SortedMap<&'static str, u64>>,
    /// A log in it was not closed cleanly.
    unclean: AtomicBool,
    /// The checkpoint files may name logs that are no longer here.
    stale_checkpoints: AtomicBool,
    /// `None` if the directory was unusable from the start.
    lock: Option<Box<dyn DiskLock>>,
}

#[derive(Debug, Default)]
struct Logs {
    marks: SortedMap<TopicPartition, Arc<LogMarks>>,
    /// Number of logs added and removed.
    changes: u64,
    /// `changes` when the checkpoint of recovery points last named exactly these logs.
    checkpointed: u64,
}

/// The contents of the clean-shutdown marker; empty in older versions.
#[derive(Debug, Serialize, Deserialize)]
struct CleanShutdown {
    version: i32,
    #[serde(rename = "brokerEpoch")]
    broker_epoch: i64,
}

impl LogDirectory {
    /// A directory that has been locked.
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        id: DirectoryId,
        lock: Option<Box<dyn DiskLock>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            disk,
            path,
            id,
            health: DirectoryHealth::sound(),
            logs: Mutex::default(),
            pending_jobs: Arc::default(),
            written: Mutex::default(),
            unclean: AtomicBool::new(false),
            stale_checkpoints: AtomicBool::new(false),
            lock,
        })
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its id (KIP-858).
    pub fn id(&self) -> DirectoryId {
        self.id
    }

    /// Whether it is usable.
    pub fn health(&self) -> &Arc<DirectoryHealth> {
        &self.health
    }

    /// Formats a directory that was opened without `meta.properties`.
    pub fn store_identity(&self, cluster_id: &str, node_id: BrokerId) -> io::Result<()> {
        let cluster_id = cluster_id.to_owned();
        let identity = MetaProperties { cluster_id, node_id, directory_id: Some(self.id) };
        identity.write(&*self.disk, &self.path)?;
        self.lock.iter().for_each(|lock| lock.require_file(&self.path.join(META_PROPERTIES)));
        Ok(())
    }

    /// Fails if the directory has been deleted or moved.
    pub(super) fn check_lock(&self) -> io::Result<()> {
        self.lock.as_ref().map_or(Ok(()), |lock| lock.check())
    }

    /// False if the system lacks [`Self::sync_all`].
    pub(super) fn can_sync_all(&self) -> bool {
        self.lock.as_ref().is_some_and(|lock| lock.can_sync_all())
    }

    /// Syncs the whole volume of the directory.
    pub(super) fn sync_all(&self) -> io::Result<()> {
        match &self.lock {
            Some(lock) => lock.sync_all_beside(),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    /// Whether its logs have changed.
    pub(super) fn pending_jobs(&self) -> &PendingJobs {
        &self.pending_jobs
    }

    /// Number of logs in the directory.
    pub fn log_count(&self) -> usize {
        self.logs.lock().marks.len()
    }

    /// The logs in the directory, with their offsets.
    pub fn logs(&self) -> Vec<(TopicPartition, Arc<LogMarks>)> {
        let logs = self.logs.lock();
        logs.marks.iter().map(|(name, marks)| (name.clone(), marks.clone())).collect()
    }

    /// The same for one topic.
    pub(super) fn logs_of(&self, topic: &str) -> Vec<(TopicPartition, Arc<LogMarks>)> {
        let logs = self.logs.lock();
        let from_first = logs.marks.range(TopicPartition::new(topic, 0)..);
        let of_topic = from_first.take_while(|(name, _)| *name.topic == *topic);
        of_topic.map(|(name, marks)| (name.clone(), marks.clone())).collect()
    }

    pub(super) fn add(&self, name: &TopicPartition, marks: &Arc<LogMarks>) {
        let mut logs = self.logs.lock();
        logs.marks.insert(name.clone(), marks.clone());
        logs.changes += 1;
        marks.report(&self.pending_jobs);
    }

    pub(super) fn forget(&self, name: &TopicPartition) {
        let mut logs = self.logs.lock();
        logs.marks.remove(name);
        logs.changes += 1;
        self.pending_jobs.changed();
    }

    /// Runs a disk operation. An error takes the directory offline.
    pub(super) fn attempt<T>(&self, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if !self.health.is_online() {
            return Err(io::Error::other("log directory is offline"));
        }
        act().inspect_err(|error| {
            if !is_transient(error) {
                self.health.fail(&self.path, error);
            }
        })
    }

    // ── checkpoints ─────────────────────────────────────────────────────────

    /// As [`read_offsets`], but a damaged checkpoint counts as missing, with a warning.
    pub(super) fn read_offsets_leniently(&self, name: &str) -> io::Result<Option<Offsets>> {
        match read_offsets(&*self.disk, &self.path, name) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(dir = %self.path.display(), %error, "ignoring an invalid checkpoint");
                Ok(None)
            }
            other => other,
        }
    }

    /// The confirmed log starts, and the logs for which the checkpoint has a higher one.
    pub(super) fn read_log_starts(&self) -> io::Result<(Offsets, Vec<TopicPartition>)> {
        let mut starts = self.read_offsets_leniently(LOG_START_CHECKPOINT)?.unwrap_or_default();
        let lowered = super::log_starts::confirm(&*self.disk, &self.path, &mut starts)?;
        lowered.iter().for_each(|(_, message)| self.health.note_damage(&self.path, message));
        // Recovery can rewrite the epochs that have confirmed what another program has written.
        if !starts.is_empty()
            && self.read_offsets_leniently(LOG_START_COPY)?.is_some_and(|copy| copy != starts)
        {
            let text = encode_offsets(starts.iter().map(|(name, offset)| (name, *offset)));
            replace_file(&*self.disk, &self.path.join(LOG_START_COPY), text.as_bytes())?;
        }
        Ok((starts, lowered.into_iter().map(|(name, _)| name).collect()))
    }

    fn write_offsets(
        &self,
        name: &'static str,
        offset: impl Fn(&LogMarks) -> Option<Offset>,
    ) -> io::Result<()> {
        // Collected with the lock held, so that an older state never overwrites a newer one.
        let mut written = self.written.lock();
        let (text, is_empty) = {
            let logs = self.logs.lock();
            let known = logs.marks.iter().filter_map(|(name, marks)| Some((name, offset(marks)?)));
            let entries = Vec::from_iter(known);
            (encode_offsets(entries.iter().copied()), entries.is_empty())
        };
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(&text);
        if written.get(name) == Some(&hash) {
            return Ok(());
        }
        // After an error, the file can have either text.
        written.remove(name);
        if name == LOG_START_CHECKPOINT {
            // See `log_starts.rs`.
            let copy = self.path.join(LOG_START_COPY);
            if !is_empty || self.disk.exists(&copy) {
                replace_file(&*self.disk, &copy, text.as_bytes())?;
            }
        }
        replace_file(&*self.disk, &self.path.join(name), text.as_bytes())?;
        written.insert(name, hash);
        Ok(())
    }

    /// Writes the recovery points: up to where each log is synced.
    pub(super) fn write_recovery_points(&self) -> io::Result<()> {
        let changes = self.logs.lock().changes;
        self.write_offsets(RECOVERY_POINT_CHECKPOINT, |marks| Some(marks.recovery_point()))?;
        let mut logs = self.logs.lock();
        logs.checkpointed = logs.checkpointed.max(changes);
        Ok(())
    }

    /// Writes the recovery points if logs have come or gone since the last time. Without its entry,
    /// recovery cannot tell a log's torn segment from a damaged or compacted one.
    pub(super) fn write_missing_recovery_points(&self) -> io::Result<()> {
        let is_complete = {
            let logs = self.logs.lock();
            logs.checkpointed == logs.changes
        };
        if is_complete { Ok(()) } else { self.write_recovery_points() }
    }

    /// After loading: rewrites the recovery points unless those that were `found` still hold. Logs
    /// can have been moved by hand, or have become shorter.
    pub(super) fn reconcile_recovery_points(&self, found: &Offsets) -> io::Result<()> {
        let mut logs = self.logs.lock();
        let loaded = logs.marks.iter().map(|(name, marks)| (name, marks.recovery_point()));
        if loaded.eq(found.iter().map(|(name, offset)| (name, *offset))) {
            logs.checkpointed = logs.changes;
            return Ok(());
        }
        drop(logs);
        self.write_recovery_points()
    }

    /// Writes the log start offsets of tiered logs, and those within a segment.
    pub(super) fn write_log_starts(&self) -> io::Result<()> {
        self.write_offsets(LOG_START_CHECKPOINT, |marks| {
            let start = marks.log_start();
            (start > marks.first_base() || marks.is_tiered()).then_some(start)
        })
    }

    /// Writes the high watermarks.
    pub(super) fn write_high_watermarks(&self) -> io::Result<()> {
        self.write_offsets(HIGH_WATERMARK_CHECKPOINT, |marks| Some(marks.high_watermark()))
    }

    /// Writes up to where each log is compacted.
    pub(super) fn write_cleaned(&self) -> io::Result<()> {
        let known = self.logs.lock().marks.values().any(|marks| marks.cleaned_to().is_some());
        if !known && !self.disk.exists(&self.path.join(CLEANER_CHECKPOINT)) {
            return Ok(());
        }
        self.write_offsets(CLEANER_CHECKPOINT, LogMarks::cleaned_to)
    }

    /// Writes all checkpoints.
    pub(super) fn write_checkpoints(&self) -> io::Result<()> {
        self.write_recovery_points()?;
        self.write_log_starts()?;
        self.write_high_watermarks()?;
        self.write_cleaned()
    }

    /// Records that the checkpoint files may name logs that are no longer here.
    pub(super) fn mark_checkpoints_stale(&self) {
        self.stale_checkpoints.store(true, Ordering::Release);
    }

    /// Call this before a log is created. After a crash it would otherwise get the offsets of an
    /// earlier log of its name, and lose its records before that log's start.
    pub(super) fn drop_stale_checkpoints(&self) -> io::Result<()> {
        if !self.stale_checkpoints.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        self.write_checkpoints().inspect_err(|_| self.mark_checkpoints_stale())
    }

    /// Records that the next stop is not a clean one.
    pub(super) fn not_clean(&self) {
        self.unclean.store(true, Ordering::Release);
    }

    /// False if something must be checked at the next start.
    pub(super) fn is_clean(&self) -> bool {
        !self.unclean.load(Ordering::Acquire)
    }

    // ── clean stop ──────────────────────────────────────────────────────────

    /// Reads the marker of a clean shutdown: the broker epoch at that time, or -1 if it contains
    /// none; `None` if there is no marker.
    pub(super) fn clean_shutdown(&self) -> io::Result<Option<i64>> {
        let path = self.path.join(CLEAN_SHUTDOWN);
        let Some(bytes) = read_small_file(&*self.disk, &path, SIZE_LIMIT)? else {
            return Ok(None);
        };
        let marker = serde_json::from_slice::<CleanShutdown>(&bytes);
        Ok(Some(marker.map_or(-1, |marker| marker.broker_epoch)))
    }

    /// Removes the marker. Until it is written again, a stop counts as unclean.
    pub(super) fn remove_clean_shutdown(&self) -> io::Result<()> {
        match self.disk.delete_file(&self.path.join(CLEAN_SHUTDOWN), Order::Derived) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(()) => self.disk.sync_dir(&self.path),
        }
    }

    /// Writes the marker. Must come after all other writes.
    pub(super) fn write_clean_shutdown(&self, broker_epoch: i64) -> io::Result<()> {
        let marker = serde_json::to_vec(&CleanShutdown { version: 0, broker_epoch })?;
        replace_file(&*self.disk, &self.path.join(CLEAN_SHUTDOWN), &marker)
    }
}

impl Rewound for LogDirectory {
    fn recovery_point_rewound(&self) -> io::Result<()> {
        self.write_recovery_points()?;
        self.write_log_starts()?;
        self.write_cleaned()
    }

    fn ensure_recovery_point(&self) -> io::Result<()> {
        self.write_missing_recovery_points()
    }

    fn store_log_starts(&self) -> io::Result<()> {
        self.attempt(|| self.write_log_starts())
    }
}

/// Reads an offset checkpoint in `dir`; `None` if there is none, `InvalidData` if it is damaged.
pub(super) fn read_offsets(disk: &dyn Disk, dir: &Path, name: &str) -> io::Result<Option<Offsets>> {
    let Some(bytes) = read_small_file(disk, &dir.join(name), SIZE_LIMIT)? else {
        return Ok(None);
    };
    let invalid = |text: String| io::Error::new(io::ErrorKind::InvalidData, text);
    let text = String::from_utf8(bytes).map_err(|_| invalid(format!("{name}: not UTF-8")))?;
    let entries = decode_offsets(&text).map_err(|error| invalid(format!("{name}: {error}")))?;
    Ok(Some(entries.into_iter().collect()))
}
