//! Topics whose names differ only in case, on a file system that ignores case, as macOS's does by
//! default. Their logs would share a directory, so the second one is refused until the first is gone.

use ottla_types::TopicPartition;

use super::LogStore;
use super::directory::LogDirectory;
use crate::log::LogError;

impl LogStore {
    /// Fails if the path of this log leads to another one; the directory stays online. The topic id
    /// in the other log is not enough to prevent that, because a crash can lose its file.
    pub(super) fn check_case_collision(
        &self,
        directory: &LogDirectory,
        name: &TopicPartition,
    ) -> Result<(), LogError> {
        let (disk, folder) = (&self.options.disk, name.to_string());
        let path = directory.path().join(&folder);
        if !disk.exists(&path) {
            return Ok(());
        }
        let entries = disk.list(directory.path());
        let entries = entries.map_err(|error| directory.health().explain(&path, error))?;
        if entries.iter().any(|entry| entry.name == folder) {
            return Ok(());
        }
        let other = entries.iter().find(|entry| entry.name.eq_ignore_ascii_case(&folder));
        let Some(other) = other else { return Ok(()) };
        let reason = format!(
            "the file system ignores case, and {} exists: use another topic name, or put log.dirs \
             on a case-sensitive volume",
            other.name
        );
        Err(LogError::NameTaken { path, reason })
    }
}
