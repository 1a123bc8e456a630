//! Moves of logs to another directory of the same broker (KIP-113).
//!
//! ```text
//! create_future ─► <name>.<id>-future ──┬─ promote ─► <name>, the old one <name>.<id>-delete
//!     (somebody copies into it)         └─ drop ────► <name>.<id>-delete
//! ```
//! [`LogStore::promote`] closes the copy and opens it with another name. The copy gets the log's
//! name before the log loses it. After a crash in between there are two equal logs, and the one in
//! the directory that the metadata contains counts (`duplicates.rs`). So the controller must be
//! informed before a promotion.
//!
//! A copy is created, dropped and promoted with the lock of the log's owner held. The copy has its
//! own lock, which is taken after that. No file is synced with either held:
//! [`LogStore::finish_promotion`] and [`LogStore::remove_future`] do that later. A power failure
//! can undo either rename, but always leaves one log with all synced records, because a copy is
//! only promoted when it is synced as far as its log.

use std::path::Path;
use std::sync::Arc;

use ottla_system::sys::disk::is_busy;
use ottla_system::sys::predecessor::retry_while;
use ottla_system::sys::removal::{Finding, Order};
use ottla_types::{DirectoryId, Offset, TopicPartition};
use parking_lot::{Mutex, MutexGuard};

use super::LogStore;
use super::directory::LogDirectory;
use super::loading::TopicOf;
use crate::log::file_names::{DirectoryState, PartitionDirectory};
use crate::log::{Log, LogError, LogOptions, copy_side_files};

/// Maximum number of requested directories for logs that do not exist yet. Above it a new log is
/// placed as usual.
const PREFERENCES: usize = 100_000;

/// A copy of a log in another directory, which will replace it.
#[derive(Debug)]
pub struct FutureLog {
    directory: Arc<LogDirectory>,
    log: Mutex<Log>,
}

impl FutureLog {
    /// Its directory.
    pub fn directory(&self) -> &Arc<LogDirectory> {
        &self.directory
    }

    /// The copy.
    pub fn lock(&self) -> MutexGuard<'_, Log> {
        self.log.lock()
    }

    /// Syncs the copy and updates its recovery point. The lock is not held during the sync.
    pub fn flush(&self) -> Result<(), LogError> {
        let mut log = self.lock();
        let end = log.log_end_offset();
        let mut next = log.begin_flush(end)?;
        if next.is_none() {
            return Ok(());
        }
        while let Some(flush) = next {
            let synced = MutexGuard::unlocked(&mut log, || flush.run());
            synced.map_err(|error| log.explain(error))?;
            log.finish_flush(&flush);
            next = log.continue_flush(flush)?;
        }
        let dir = log.dir().to_owned();
        drop(log);
        let written = self.directory.attempt(|| self.directory.write_checkpoints());
        written.map_err(|error| self.directory.health().explain(&dir, error))
    }
}

impl LogStore {
    /// The copy of a log.
    pub fn future_of(&self, name: &TopicPartition) -> Option<Arc<FutureLog>> {
        self.futures.lock().get(name).cloned()
    }

    /// Stores the requested directory of a log that does not exist yet.
    pub fn prefer(&self, name: &TopicPartition, directory: DirectoryId) {
        let mut preferred = self.preferred.lock();
        if preferred.len() < PREFERENCES || preferred.contains_key(name) {
            preferred.insert(name.clone(), directory);
        }
    }

    /// Starts a copy of `source` in another directory.
    ///
    /// # Errors
    /// A directory is offline, which may contain a copy already; or a disk operation failed.
    pub fn create_future(
        &self,
        name: &TopicPartition,
        source: &Log,
        directory: &Arc<LogDirectory>,
    ) -> Result<Arc<FutureLog>, LogError> {
        source.check_online()?;
        if let Some(offline) = self.directories.iter().find(|dir| !dir.health().is_online()) {
            return Err(LogError::Offline { path: offline.path().to_owned() });
        }
        self.check_name_is_free(directory, name)?;
        let path = self.unique_path(directory, name, DirectoryState::Future);
        let options = LogOptions {
            topic_id: source.topic_id(),
            clean: true,
            ..self.log_options(directory, source.config().clone())
        };
        let (mut log, _) = Log::open(&path, options)?;
        log.note_topic_id().map_err(|error| directory.health().explain(&path, error))?;
        tracing::info!("Created log for partition {name} in {}", path.display());
        Ok(self.host_future(directory, name, log))
    }

    fn host_future(
        &self,
        directory: &Arc<LogDirectory>,
        name: &TopicPartition,
        log: Log,
    ) -> Arc<FutureLog> {
        directory.add(name, log.marks());
        let future = Arc::new(FutureLog { directory: directory.clone(), log: Mutex::new(log) });
        self.futures.lock().insert(name.clone(), future.clone());
        future
    }

    /// Discards a copy and its directory, unless the disk has failed.
    pub fn drop_future(&self, name: &TopicPartition, future: &Arc<FutureLog>) {
        if self.leave_future(name, future) {
            self.remove_future(name, future);
        }
    }

    /// Removes the directory of a copy after [`Self::drop_future`].
    pub fn remove_future(&self, name: &TopicPartition, future: &FutureLog) {
        let directory = &future.directory;
        let (path, delay) = {
            let log = future.lock();
            (log.dir().to_owned(), log.config().file_delete_delay_ms)
        };
        if directory.health().is_online()
            && let Err(error) = self.delete_later(directory, name, &path, delay, Order::UnusedCopy)
        {
            tracing::error!(partition = %name, %error, "cannot delete the copy of a log");
        }
        // An error takes the directory offline, which is reported.
        let _ = directory.attempt(|| directory.write_checkpoints());
    }

    /// Closes a copy and leaves its files, so that the next start continues; false if it is no
    /// longer the log's copy.
    pub fn leave_future(&self, name: &TopicPartition, future: &Arc<FutureLog>) -> bool {
        {
            let mut futures = self.futures.lock();
            if !futures.get(name).is_some_and(|known| Arc::ptr_eq(known, future)) {
                return false;
            }
            futures.remove(name);
        }
        future.lock().retire();
        future.directory.forget(name);
        true
    }

    pub(super) fn close_futures(&self) {
        let futures: Vec<_> = self.futures.lock().values().cloned().collect();
        for future in futures {
            if let Err(error) = future.lock().close_clean() {
                tracing::error!(%error, "cannot close the copy of a log");
                future.directory.not_clean();
            }
        }
    }

    // ── the swap ────────────────────────────────────────────────────────────

    /// Replaces a log by its copy, which must be equal and synced as far. Returns the new log,
    /// after which `source` can no longer be used. Call [`Self::finish_promotion`] afterwards. On
    /// an error, `source` is unchanged and the copy unusable.
    pub fn promote(
        &self,
        name: &TopicPartition,
        source: &mut Log,
        future: &Arc<FutureLog>,
    ) -> Result<Log, LogError> {
        let directory = &future.directory;
        let mut copy = future.lock();
        copy.close_unsynced()?;
        self.check_name_is_free(directory, name)?;
        let synced = copy.recovery_point();
        copy.high_watermark_advanced(source.marks().high_watermark());
        if let Some(offset) = source.marks().cleaned_to() {
            copy.marks().set_cleaned_to(offset);
        }
        let path = directory.path().join(name.to_string());
        let written = directory.attempt(|| copy_side_files(source, &copy));
        written.map_err(|error| directory.health().explain(&path, error))?;
        // Closes its files: see `busy_folders.rs`.
        copy.retire();
        match retry_while(is_busy, || self.options.disk.rename(copy.dir(), &path)) {
            Err(error) if is_busy(&error) => return Err(LogError::Storage { path, source: error }),
            renamed => renamed.map_err(|error| directory.health().explain(&path, error))?,
        }
        let options = LogOptions {
            topic_id: source.topic_id(),
            leader_epoch: source.leader_epoch(),
            clean: true,
            recovery_point: Some(copy.log_end_offset()),
            log_start: copy.log_start_offset(),
            high_watermark: source.marks().high_watermark(),
            producer_expiration_ms: i64::MAX,
            ..self.log_options(directory, source.config().clone())
        };
        drop(copy);
        let opened = Log::open(&path, options).and_then(|(mut log, _)| {
            if let Some(latest) = source.epochs().latest() {
                // An epoch without records is not loaded again when the log is opened.
                log.assign_epoch(latest.epoch, latest.start_offset)?;
            }
            log.renamed(synced);
            log.continue_verifications(source);
            Ok(log)
        });
        let log = opened.inspect_err(|_| {
            self.leave_future(name, future);
            let delay = source.config().file_delete_delay_ms;
            if let Err(LogError::Storage { source: error, .. }) =
                self.delete_later(directory, name, &path, delay, Order::UnusedCopy)
            {
                // Two logs must not have the same name.
                directory.health().fail(&path, &error);
            }
        })?;
        if let Some(offset) = source.marks().cleaned_to() {
            log.marks().set_cleaned_to(offset);
        }
        self.futures.lock().remove(name);
        directory.add(name, log.marks());
        self.replace(name, source, directory, &log);
        tracing::info!(
            "The current replica is successfully replaced with the future replica for {name}"
        );
        Ok(log)
    }

    /// Switches to the new log and deletes the old one.
    fn replace(
        &self,
        name: &TopicPartition,
        source: &mut Log,
        directory: &Arc<LogDirectory>,
        log: &Log,
    ) {
        source.retire();
        let old = {
            let mut hosted = self.hosted.lock();
            let Some(hosted) = hosted.get_mut(name) else { return };
            hosted.marks = log.marks().clone();
            std::mem::replace(&mut hosted.directory, directory.clone())
        };
        old.forget(name);
        let delay = source.config().file_delete_delay_ms;
        if let Err(error) =
            self.delete_later_unsynced(&old, name, source.dir(), delay, Order::Replaced)
        {
            tracing::error!(partition = %name, %error, "cannot delete the old copy of a log that was moved");
        }
    }

    /// Makes the replacement of logs durable. An error takes the directory offline, which is
    /// reported.
    pub fn finish_promotion(&self, name: &TopicPartition) {
        self.flush_up_to(name, Offset(i64::MAX));
        for directory in self.online() {
            let _ = directory.attempt(|| {
                self.options.disk.sync_dir(directory.path())?;
                directory.write_checkpoints()
            });
        }
    }

    // ── start ───────────────────────────────────────────────────────────────

    /// Opens a copy that the last run has started, so that it can continue.
    pub(super) fn load_future(
        &self,
        directory: &Arc<LogDirectory>,
        name: &TopicPartition,
        path: &Path,
        options: LogOptions,
        topic_of: &TopicOf<'_>,
    ) {
        if !directory.health().is_online() {
            return;
        }
        let done = match Log::open(path, options) {
            Ok((mut log, _)) => match log.topic_id() {
                Some(found) if topic_of(name, Some(found)).is_none() => {
                    self.rename_stray(directory, name, &mut log)
                }
                Some(_) => {
                    self.host_future(directory, name, log);
                    return;
                }
                None if log.size() == 0 => {
                    self.delete_later(directory, name, path, 0, Order::UnusedCopy)
                }
                None => self.set_aside(directory, name, path, Finding::NotInMetadata),
            },
            // The original may be damaged, too, or on a disk that has failed.
            Err(error) => {
                tracing::error!(partition = %name, %error, "cannot load the copy of a log");
                self.set_aside(directory, name, path, Finding::Damage)
            }
        };
        if let Err(error) = done {
            tracing::error!(partition = %name, %error, "cannot rename the copy of a log");
        }
    }
}

/// True if the name of a copy, which is longer than that of the log, would be valid.
pub fn may_move(name: &TopicPartition) -> bool {
    let id = "0".repeat(uuid::fmt::Simple::LENGTH);
    let state = DirectoryState::Future(id);
    PartitionDirectory { partition: name.clone(), state }.name().len() <= 255
}
