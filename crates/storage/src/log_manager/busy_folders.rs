//! Folders that cannot be renamed while a file in them is open, as on the drives that Windows shares
//! with Docker and WSL. That is no failure of the disk. A fetch, a compaction or another program can
//! hold a file for any time.
//!
//! The folder of a deleted log keeps its name until a retry succeeds, and no new log gets that name
//! meanwhile. If the process ends first, the next start sets the folder aside.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use super::directory::LogDirectory;
use super::{DeletedDirectory, LogStore};
use crate::log::LogError;
use crate::sys::disk::is_busy;
use crate::types::TopicPartition;

/// The folder of a deleted log that still has its old name.
pub(super) struct BusyFolder {
    path: PathBuf,
    renamed: DeletedDirectory,
}

impl LogStore {
    /// Gives the folder of a deleted log its new name, now or as soon as the file system allows it.
    pub(super) fn rename_deleted(
        &self,
        path: PathBuf,
        renamed: DeletedDirectory,
    ) -> io::Result<()> {
        let folder = BusyFolder { path, renamed };
        let mut busy = self.busy_folders.lock();
        if !self.try_rename(&folder)? {
            let path = folder.path.display();
            tracing::info!("The folder {path} is in use, and will be deleted when it is free");
            busy.push(folder);
        }
        Ok(())
    }

    /// False if the folder is busy. Other errors take the directory offline.
    fn try_rename(&self, folder: &BusyFolder) -> io::Result<bool> {
        let BusyFolder { path, renamed } = folder;
        let is_renamed =
            renamed.directory.attempt(|| match self.options.disk.rename(path, &renamed.path) {
                Err(error) if is_busy(&error) => Ok(false),
                other => other.map(|()| true),
            })?;
        if is_renamed {
            self.deleted.lock().push(renamed.clone());
            self.report_freed_name();
        }
        Ok(is_renamed)
    }

    /// Tries all busy folders again.
    pub(super) fn retry_busy_folders(&self) {
        self.busy_folders.lock().retain(|folder| !self.retry(folder));
    }

    /// True if the old name is free, also after a power failure.
    fn retry(&self, folder: &BusyFolder) -> bool {
        let (disk, directory) = (&self.options.disk, &folder.renamed.directory);
        // The operator may have removed it.
        if disk.list(&folder.path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            self.report_freed_name();
        } else if !self.try_rename(folder).unwrap_or(false) {
            return false;
        }
        directory.attempt(|| disk.sync_dir(directory.path())).is_ok()
    }

    /// A last attempt. A log that stays was not closed, so the next start must not trust its files.
    pub(super) fn leave_busy_folders(&self) {
        self.retry_busy_folders();
        for folder in self.busy_folders.lock().iter() {
            folder.renamed.directory.not_clean();
        }
    }

    /// Fails with [`LogError::NameTaken`] if another log's folder has the path of this one.
    pub(super) fn check_name_is_free(
        &self,
        directory: &LogDirectory,
        name: &TopicPartition,
    ) -> Result<(), LogError> {
        let path = directory.path().join(name.to_string());
        // Held to the end, so that no retry frees the name between the check and the note below.
        let mut busy = self.busy_folders.lock();
        let is_in_the_way =
            |folder: &BusyFolder| folder.path.as_os_str().eq_ignore_ascii_case(&path);
        busy.retain(|folder| !(is_in_the_way(folder) && self.retry(folder)));
        let checked = if busy.iter().any(is_in_the_way) {
            let reason = "a deleted log still has this folder, which is in use".to_owned();
            Err(LogError::NameTaken { path, reason })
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
