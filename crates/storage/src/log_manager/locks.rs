//! The locks of a node's directories. A node takes them before it formats or opens anything.

use std::io;
use std::path::{Path, PathBuf};

use ottla_system::sys::disk::{Disk, DiskLock};

use super::StoreError;
use crate::log::file_names::LOCK;

/// For each directory, its lock or the reason why it is unusable.
#[derive(Debug)]
pub struct DirectoryLocks(Vec<(PathBuf, io::Result<Box<dyn DiskLock>>)>);

impl DirectoryLocks {
    /// Locks the log directories and the metadata directory. Another log directory that cannot be locked will be
    /// offline, unless it is in use.
    pub fn take(
        disk: &dyn Disk,
        log_dirs: &[PathBuf],
        metadata_log_dir: &PathBuf,
    ) -> Result<Self, StoreError> {
        let separate = Some(metadata_log_dir).filter(|dir| !log_dirs.contains(dir));
        let lock = |dir: &PathBuf| match disk.lock(&dir.join(LOCK)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(StoreError::Locked(dir.clone()))
            }
            Err(source) if dir == metadata_log_dir => Err(match source.kind() {
                io::ErrorKind::NotFound => StoreError::NotFormatted(dir.clone()),
                _ => StoreError::Io { path: dir.clone(), source },
            }),
            result => Ok((dir.clone(), result)),
        };
        log_dirs.iter().chain(separate).map(lock).collect::<Result<_, _>>().map(Self)
    }

    /// Fails unless this process has the directory's lock.
    pub fn check(&self, dir: &Path) -> io::Result<()> {
        match self.0.iter().find(|(path, _)| path == dir).ok_or(io::ErrorKind::NotFound)? {
            (_, Ok(lock)) => lock.check(),
            (_, Err(error)) => Err(io::Error::new(error.kind(), error.to_string())),
        }
    }

    pub(super) fn remove(&mut self, dir: &Path) -> io::Result<Box<dyn DiskLock>> {
        let index = self.0.iter().position(|(path, _)| path == dir);
        self.0.swap_remove(index.ok_or(io::ErrorKind::NotFound)?).1
    }
}
