//! A directory that this process has locked, and may change only as long as that lock is in place.
//!
//! A lock belongs to a file and not to a path. After `rm -rf`, the next broker locks a new file at the
//! same path, and the old broker must not write beside it. So each change first checks the lock file, and
//! then goes through a descriptor of the directory, which also covers a thread that stalls in between.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use super::disk::Open;
use super::os::directory::Directory;
use super::os::{FileId, files};
use super::predecessor::once_free;

/// See the module.
#[derive(Debug)]
pub(super) struct LockedDirectory {
    path: PathBuf,
    handle: Directory,
    lock_path: PathBuf,
    lock_id: FileId,
    /// See [`DiskLock::require_file`](super::disk::DiskLock::require_file).
    required: OnceLock<PathBuf>,
    is_lost: AtomicBool,
}

impl LockedDirectory {
    /// Locks a file, and returns it with its directory. The error is `NotFound` if the directory does not
    /// exist, also if it has gone during the wait for the lock.
    pub(super) fn lock(lock_path: &Path) -> io::Result<(File, Self)> {
        let (Some(path), Some(name)) = (lock_path.parent(), lock_path.file_name()) else {
            return Err(ErrorKind::InvalidInput.into());
        };
        // The parent of a relative path with one component is empty.
        let handle = Directory::open(&Path::new(".").join(path))?;
        let file = handle.open_file(name.as_ref(), Open::Create)?;
        once_free(|| files::try_lock(&file))?;
        let directory = Self {
            path: path.to_owned(),
            handle,
            lock_path: lock_path.to_owned(),
            lock_id: files::id(&file)?,
            required: OnceLock::new(),
            is_lost: AtomicBool::new(false),
        };
        directory.check().map_err(|error| io::Error::new(ErrorKind::NotFound, error))?;
        Ok((file, directory))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn lock_id(&self) -> FileId {
        self.lock_id
    }

    pub(super) fn require_file(&self, path: &Path) {
        self.required.get_or_init(|| path.to_owned());
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }

    /// Fails once the directory has been deleted, emptied or moved, and at every call after that.
    pub(super) fn check(&self) -> io::Result<()> {
        let is_gone = |error: io::Error| {
            use ErrorKind::{NotADirectory, NotFound, StaleNetworkFileHandle};
            matches!(error.kind(), NotFound | NotADirectory | StaleNetworkFileHandle)
        };
        if self.is_lost()
            || files::id_at(&self.lock_path).map_or_else(is_gone, |id| id != self.lock_id)
            || self.required.get().is_some_and(|path| files::id_at(path).is_err_and(is_gone))
        {
            self.is_lost.store(true, Ordering::Relaxed);
            // Callers would take `NotFound` for a file that they can do without.
            return Err(io::Error::other("the data directory has been deleted or moved"));
        }
        Ok(())
    }

    /// Returns the descriptor through which a change may be made now.
    pub(super) fn for_change(&self) -> io::Result<&Directory> {
        self.check().map(|()| &self.handle)
    }

    /// Creates a directory below this one, with its parents. It never creates this directory again.
    pub(super) fn create_dir_all(&self, name: &Path) -> io::Result<()> {
        let handle = self.for_change()?;
        let mut part = PathBuf::new();
        for component in name {
            part.push(component);
            match handle.create_dir(&part) {
                Err(_) if self.path.join(&part).is_dir() => {}
                result => result?,
            }
        }
        Ok(())
    }
}
