//! Folders that cannot be renamed while a file in them is open, as on the drives that Windows shares
//! with Docker and WSL. That is no failure of the disk. A fetch, a compaction or another program can
//! hold a file for any time.
//!
//! The folder of a former log keeps its name until a retry succeeds. Its partition gets no new log or
//! copy meanwhile. If the process ends first, the next start sets the folder aside.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_system::sys::disk::{Open, is_busy};
use ottla_system::sys::predecessor::retry_while;
use ottla_system::sys::removal::{Finding, set_aside};
use ottla_system::sys::windows_disk::is_held;
use ottla_types::{Timestamp, TopicId, TopicPartition};

use super::directory::LogDirectory;
use super::{DeletedDirectory, LogStore};
use crate::log::LogError;
use crate::log::checkpoint_text::encode_partition_metadata;
use crate::log::file_names::PARTITION_METADATA;

/// The rename that takes the folder of a log out of use.
pub(super) struct Rename {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) name: TopicPartition,
    pub(super) from: PathBuf,
    pub(super) to: PathBuf,
    /// When the folder is removed. `None` sets it aside, as one that the metadata do not have.
    pub(super) removal: Option<Timestamp>,
    /// The metadata no longer have its topic id, so no start can take it for a log in use.
    pub(super) is_topic_deleted: bool,
}

/// A rename that was refused.
pub(super) struct BusyFolder {
    rename: Rename,
    /// The random topic id that was written into a folder to delete. No other folder has it.
    mark: Option<TopicId>,
}

impl LogStore {
    /// Renames a folder now, or as soon as the file system allows it.
    pub(super) fn rename_when_free(&self, folder: Rename) -> io::Result<()> {
        let mut busy = self.busy_folders.lock();
        if self.try_rename(&folder)? {
            return Ok(());
        }
        let path = folder.from.display();
        tracing::info!("Renaming {path} was refused, probably for an open file, and is retried");
        let mark = folder.removal.map(|_| self.options.random.uuid());
        let mark = match mark.map_or(Ok(()), |mark| self.invalidate_topic_id(&folder.from, mark)) {
            Ok(()) => mark,
            Err(error) if is_held(&error) && folder.is_topic_deleted => None,
            Err(error) => {
                folder.directory.health().fail(&folder.from, &error);
                return Err(error);
            }
        };
        busy.push(BusyFolder { rename: folder, mark });
        Ok(())
    }

    /// Makes a deleted log stray for any later start, also one of Kafka. Otherwise the old copy of a
    /// log that was moved could lead again, without the newer records.
    fn invalidate_topic_id(&self, folder: &Path, mark: TopicId) -> io::Result<()> {
        let disk = &self.options.disk;
        let mut text = encode_partition_metadata(mark);
        // In place, since this can be the open file. All ids have the same length.
        let open = || disk.open(&folder.join(PARTITION_METADATA), Open::Create);
        let file = retry_while(|error| is_busy(error) && !is_held(error), open)?;
        if file.len()? > text.len() as u64 {
            // Kafka on Windows ends the first line with two bytes, so the old id ends later.
            text.push('\n');
        }
        file.write_at(text.as_bytes(), 0)?;
        file.sync()?;
        disk.sync_dir(folder)
    }

    /// False if the folder is busy. Other errors take the directory offline.
    fn try_rename(&self, folder: &Rename) -> io::Result<bool> {
        let Rename { directory, from, to, removal, .. } = folder;
        let rename = || match removal {
            Some(_) => self.options.disk.rename(from, to),
            None => set_aside(&*self.options.disk, from, to, Finding::NotInMetadata),
        };
        let is_renamed = directory.attempt(|| match rename() {
            Err(error) if is_busy(&error) => Ok(false),
            other => other.map(|()| true),
        })?;
        if is_renamed {
            let deleted =
                |due| DeletedDirectory { directory: directory.clone(), path: to.clone(), due };
            self.deleted.lock().extend(removal.map(deleted));
            self.report_freed_name();
        }
        Ok(is_renamed)
    }

    /// Tries all busy folders again.
    pub fn run_folder_renames(&self) {
        self.busy_folders.lock().retain(|folder| !self.retry(folder));
    }

    /// The same, and lets the logs that wait for a checkpoint try again.
    pub(super) fn retry_busy_folders(&self) {
        self.run_folder_renames();
        if self.awaits_checkpoint.swap(false, Ordering::AcqRel) {
            self.freed_name.notify_one();
        }
    }

    /// Removes former logs from the checkpoints, before a log is created at `path`. Fails with
    /// [`LogError::NameTaken`] while another program holds one of them.
    pub(super) fn free_name_in_checkpoints(
        &self,
        directory: &LogDirectory,
        path: &Path,
    ) -> Result<(), LogError> {
        match directory.attempt(|| directory.drop_stale_checkpoints()) {
            Err(error) if is_held(&error) => {
                self.awaits_checkpoint.store(true, Ordering::Release);
                Err(LogError::NameTaken { path: path.to_owned(), reason: error.to_string() })
            }
            written => written.map_err(|error| directory.health().explain(path, error)),
        }
    }

    /// True if the old name is free, also after a power failure, or its directory is no longer used.
    fn retry(&self, folder: &BusyFolder) -> bool {
        let disk = &self.options.disk;
        let directory = &folder.rename.directory;
        if !directory.health().is_online() {
            self.report_freed_name();
            return true;
        }
        let Ok(is_there) = self.is_still_there(folder) else { return false };
        if !is_there {
            self.report_freed_name();
        } else if !self.try_rename(&folder.rename).unwrap_or(false) {
            return false;
        }
        directory.attempt(|| disk.sync_dir(directory.path())).is_ok()
    }

    /// False if the operator has removed the folder, or put another in place of one to delete.
    fn is_still_there(&self, folder: &BusyFolder) -> io::Result<bool> {
        let disk = &self.options.disk;
        let path = &folder.rename.from;
        let found = match folder.mark.map(encode_partition_metadata) {
            Some(text) => disk
                .open(&path.join(PARTITION_METADATA), Open::Read)
                .and_then(|file| file.read_to_end_at(0, text.len()))
                .map(|bytes| bytes == text.as_bytes()),
            None => disk.list(path).map(|_| true),
        };
        match found {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            other => other,
        }
    }

    /// A last attempt. A log that stays was not closed, so the next start must not trust its files.
    pub(super) fn leave_busy_folders(&self) {
        self.options.disk.repeat_while_held(&|| {
            self.retry_busy_folders();
            self.busy_folders.lock().is_empty()
        });
        for folder in self.busy_folders.lock().iter() {
            folder.rename.directory.not_clean();
        }
    }

    /// Fails with [`LogError::NameTaken`] if the folder of another log, or a device, is in the way.
    pub(super) fn check_name_is_free(
        &self,
        directory: &LogDirectory,
        name: &TopicPartition,
    ) -> Result<(), LogError> {
        // The controller refuses such a topic, but the metadata can come from another system.
        if let Some(reason) = self.options.disk.rules().refusal_of_topic(&name.topic) {
            return Err(LogError::NameTaken {
                path: directory.path().join(name.to_string()),
                reason,
            });
        }
        // Held to the end, so that no retry frees the name between the check and the note below.
        let mut busy = self.busy_folders.lock();
        let is_in_the_way = |folder: &BusyFolder| {
            folder.rename.name.partition == name.partition
                && folder.rename.name.topic.eq_ignore_ascii_case(&name.topic)
        };
        busy.retain(|folder| !(is_in_the_way(folder) && self.retry(folder)));
        let checked = if let Some(folder) = busy.iter().find(|it| is_in_the_way(it)) {
            let reason = "the folder of the partition's former log is still in use".to_owned();
            Err(LogError::NameTaken { path: folder.rename.from.clone(), reason })
        } else {
            self.check_case_collision(directory, name)
        };
        checked.inspect_err(|_| self.has_refused_name.store(true, Ordering::Release))
    }

    fn report_freed_name(&self) {
        if self.has_refused_name.load(Ordering::Acquire) {
            self.freed_name.notify_one();
        }
    }

    /// Waits until a log that got [`LogError::NameTaken`] should be tried again. For one task.
    pub async fn name_freed(&self) {
        self.freed_name.notified().await;
    }
}
