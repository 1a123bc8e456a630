//! Takes logs out of the store: their folders are renamed, to be removed later or to stay aside.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_system::sys::disk::is_busy;
use ottla_system::sys::predecessor::retry_while;
use ottla_system::sys::removal;
use ottla_system::sys::removal::{Finding, Order};
use ottla_types::{Timestamp, TopicPartition};

use super::busy_folders::Rename;
use super::directory::LogDirectory;
use super::{Hosted, LogStore, Owner};
use crate::log::file_names::{DirectoryState, PartitionDirectory};
use crate::log::{Log, LogConfig, LogError};

impl LogStore {
    /// Deletes logs. Their directories are renamed as soon as they are not busy, and removed after
    /// `file.delete.delay.ms`. The logs return errors from now on. After an error, the other logs
    /// are still deleted.
    pub fn delete(&self, names: &[TopicPartition], why: Order) -> Result<(), LogError> {
        let mut touched = Vec::<Arc<LogDirectory>>::new();
        let mut result = Ok(());
        for name in names {
            if let Some(future) = self.future_of(name) {
                self.drop_future(name, &future);
            }
            let Some(hosted) = self.hosted.lock().remove(name) else { continue };
            let directory = hosted.directory.clone();
            let delay = self.retire(hosted);
            directory.forget(name);
            let path = directory.path().join(name.to_string());
            let renamed = self.delete_later_unsynced(&directory, name, &path, delay, why);
            result = result.and(renamed);
            if !touched.iter().any(|known| Arc::ptr_eq(known, &directory)) {
                touched.push(directory);
            }
        }
        // A later log with the same name must not inherit the recovery point.
        for directory in touched {
            let written = directory.attempt(|| {
                self.options.disk.sync_dir(directory.path())?;
                directory.write_checkpoints()
            });
            let written = written.inspect_err(|_| directory.mark_checkpoints_stale());
            let written = written.map_err(|it| directory.health().explain(directory.path(), it));
            result = result.and(written);
        }
        result
    }

    /// Sets aside the loaded logs that nobody has taken and that are not `wanted`, as the next start would.
    pub fn set_aside_untaken(
        &self,
        wanted: impl Fn(&TopicPartition) -> bool,
    ) -> Result<(), LogError> {
        let names: Vec<_> = self.hosted.lock().keys().filter(|it| !wanted(it)).cloned().collect();
        let mut untaken = names.iter().filter_map(|name| Some((name, self.take_loaded(name)?)));
        untaken.try_for_each(|(name, log)| self.make_stray(name, log))
    }

    /// Ends the use of a log, and returns its `file.delete.delay.ms`.
    fn retire(&self, hosted: Hosted) -> i64 {
        let mut delay = LogConfig::default().file_delete_delay_ms;
        let mut retire = |log: &mut Log| {
            delay = log.config().file_delete_delay_ms;
            log.retire();
        };
        match hosted.owner {
            Owner::Store(loaded) => loaded.lock().iter_mut().for_each(&mut retire),
            Owner::Holder(holder) => {
                if let Some(holder) = holder.upgrade() {
                    holder.with_log(&mut retire);
                }
            }
            Owner::Lent => {}
        }
        delay
    }

    /// A path that does not exist yet.
    pub(super) fn unique_path(
        &self,
        directory: &LogDirectory,
        name: &TopicPartition,
        state: impl FnOnce(String) -> DirectoryState,
    ) -> PathBuf {
        let unique = self.options.random.uuid().simple().to_string();
        let new = PartitionDirectory { partition: name.clone(), state: state(unique) };
        directory.path().join(new.name())
    }

    fn sync_names(&self, directory: &LogDirectory) -> Result<(), LogError> {
        let path = directory.path();
        let synced = directory.attempt(|| self.options.disk.sync_dir(path));
        synced.map_err(|error| directory.health().explain(path, error))
    }

    /// Deletes the directory of a log: it is renamed when it is not busy, and removed after `delay` ms.
    pub(super) fn delete_later(
        &self,
        directory: &Arc<LogDirectory>,
        name: &TopicPartition,
        path: &Path,
        delay: i64,
        why: Order,
    ) -> Result<(), LogError> {
        self.delete_later_unsynced(directory, name, path, delay, why)?;
        self.sync_names(directory)
    }

    pub(super) fn delete_later_unsynced(
        &self,
        directory: &Arc<LogDirectory>,
        name: &TopicPartition,
        path: &Path,
        delay: i64,
        why: Order,
    ) -> Result<(), LogError> {
        self.options.disk.check_order(path, why);
        let to = self.unique_path(directory, name, DirectoryState::Deleted);
        tracing::debug!(partition = %name, ?why, "deleting a log");
        let due = Timestamp(self.options.clock.wall().0.saturating_add(delay));
        let renamed = self.rename_when_free(Rename {
            directory: directory.clone(),
            name: name.clone(),
            from: path.to_owned(),
            to,
            removal: Some(due),
            is_topic_deleted: why == Order::TopicDeleted,
        });
        renamed.map_err(|error| directory.health().explain(path, error))
    }

    /// Renames a log that the metadata does not contain.
    pub(super) fn make_stray(&self, name: &TopicPartition, mut log: Log) -> Result<(), LogError> {
        let Some(hosted) = self.hosted.lock().remove(name) else { return Ok(()) };
        self.rename_stray(&hosted.directory, name, &mut log)
    }

    pub(super) fn rename_stray(
        &self,
        directory: &Arc<LogDirectory>,
        name: &TopicPartition,
        log: &mut Log,
    ) -> Result<(), LogError> {
        log.retire();
        directory.forget(name);
        self.set_aside(directory, name, log.dir(), Finding::NotInMetadata)
    }

    /// Renames the directory of a log so that it is neither loaded nor deleted.
    pub(super) fn set_aside(
        &self,
        directory: &Arc<LogDirectory>,
        name: &TopicPartition,
        path: &Path,
        why: Finding,
    ) -> Result<(), LogError> {
        let to = self.unique_path(directory, name, DirectoryState::Stray);
        let renamed = if why == Finding::NotInMetadata {
            self.rename_when_free(Rename {
                directory: directory.clone(),
                name: name.clone(),
                from: path.to_owned(),
                to,
                removal: None,
                is_topic_deleted: false,
            })
        } else {
            // This cannot wait: a later start could take the folder for the partition's log.
            let rename = || removal::set_aside(&*self.options.disk, path, &to, why);
            directory.attempt(|| retry_while(is_busy, rename))
        };
        renamed.map_err(|error| directory.health().explain(path, error))?;
        directory.mark_checkpoints_stale();
        self.sync_names(directory)
    }
}
