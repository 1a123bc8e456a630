//! Gives the results of Unix over a disk with Windows' rules: the real one on Windows, and
//! `memory_disk/windows.rs` in tests.
//!
//! | Windows refuses | what happens |
//! |---|---|
//! | to change a file that another program holds, such as a virus scanner | the call is repeated for two seconds |
//! | to use the name of a deleted file that is still open | each file gets a name of its own before it is deleted |
//! | to replace an open `*.deleted` file | that file is deleted first |
//! | to replace any other open file | the call is repeated, since a kill between two steps would leave no file. The broker keeps no such file open |
//! | to rename a folder with an open file | the error is returned at once: see `log_manager/busy_folders.rs` |
//!
//! If a file stays held, the error is one for which [`is_held`] is true: nothing has changed, and the
//! disk has not failed. But the renames of segments depend on each other, so they wait longer, and then
//! fail the disk. [`Disk::check_not_held`] comes before the first of them.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use ottla_types::SortedSet;
use parking_lot::Mutex;

use super::disk::{Disk, DiskFile, DiskLock, Entry, Open, is_busy};
use super::file_rules::FileRules;
use super::random::Random;
use super::removal::Order;

/// How long a call waits for a file.
const PATIENCE: Duration = Duration::from_secs(2);
/// The same for a file that has outlasted one wait, so that it does not stall a thread again and again.
const SHORT_PATIENCE: Duration = Duration::from_millis(3);
/// The same for the rename of a segment, whose failure would stop the node.
const LONG_PATIENCE: Duration = Duration::from_secs(30);
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// Maximum number of such files that are remembered.
const MAX_HELD_FILES: usize = 1024;

/// Kafka removes all files with this extension from the folder of a log.
const DELETED: &str = "deleted";
const UNLINKED_PREFIX: &str = "unlinked-";

/// True for the last name of a deleted file, which a kill can leave. A start removes it, on any system.
pub fn is_unlinked(name: &str) -> bool {
    name.starts_with(UNLINKED_PREFIX) && has_extension(Path::new(name), DELETED)
}

/// True if another program has held a file for too long. The operation can be tried again.
pub fn is_held(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Held>())
}

#[derive(Debug, thiserror::Error)]
#[error("{} is in use, probably by a virus scanner or a backup: {refusal}", .path.display())]
struct Held {
    path: PathBuf,
    refusal: io::Error,
}

fn held_if_busy(path: &Path, error: io::Error) -> io::Error {
    if !is_busy(&error) {
        return error;
    }
    io::Error::new(io::ErrorKind::ResourceBusy, Held { path: path.to_owned(), refusal: error })
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

/// See the module.
pub(super) struct WindowsDisk {
    disk: Arc<dyn Disk>,
    random: Random,
    sleep: Box<dyn Fn(Duration) + Send + Sync>,
    /// The files that were still held at the end of their last wait.
    held: Mutex<SortedSet<PathBuf>>,
}

impl fmt::Debug for WindowsDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WindowsDisk").field("disk", &self.disk).finish_non_exhaustive()
    }
}

impl WindowsDisk {
    pub(super) fn wrap(
        disk: Arc<dyn Disk>,
        random: Random,
        sleep: impl Fn(Duration) + Send + Sync + 'static,
    ) -> Arc<dyn Disk> {
        Arc::new(Self { disk, random, sleep: Box::new(sleep), held: Mutex::default() })
    }

    /// Repeats an operation on a file while it is refused.
    fn retry<T>(&self, path: &Path, act: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let patience = if self.held.lock().contains(path) { SHORT_PATIENCE } else { PATIENCE };
        let result = self.retry_for(patience, act);
        let mut held = self.held.lock();
        if result.as_ref().is_err_and(is_busy) {
            if held.len() >= MAX_HELD_FILES {
                held.clear();
            }
            held.insert(path.to_owned());
        } else {
            held.remove(path);
        }
        result
    }

    fn retry_for<T>(&self, patience: Duration, act: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let mut waited = Duration::ZERO;
        let mut pause = FIRST_PAUSE;
        loop {
            match act() {
                Err(error) if is_busy(&error) && waited < patience => (self.sleep)(pause),
                result => return result,
            }
            waited += pause;
            pause = MAX_PAUSE.min(2 * pause);
        }
    }

    fn is_folder(&self, path: &Path) -> bool {
        self.disk.list(path).is_ok()
    }

    /// One attempt to delete a file so that its name is free at once.
    fn unlink(&self, path: &Path, why: Order) -> io::Result<()> {
        let name = format!("{UNLINKED_PREFIX}{:016x}.{DELETED}", self.random.next_u64());
        let unlinked = path.with_file_name(name);
        match self.disk.rename(path, &unlinked) {
            Ok(()) => {}
            Err(error) if is_busy(&error) || error.kind() == io::ErrorKind::NotFound => {
                return Err(error);
            }
            // A full disk can lack the room for a name.
            Err(_) => return self.disk.delete_file(path, why),
        }
        let delete = || self.disk.delete_file(&unlinked, Order::Earlier);
        // If its topic was deleted meanwhile, the file goes with the renamed folder.
        if let Err(error) = self.retry_for(PATIENCE, delete)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %unlinked.display(), %error, "cannot remove a deleted file; the next start tries again");
        }
        Ok(())
    }
}

impl Disk for WindowsDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let open = || self.disk.open(path, how);
        // Most holders allow reads, so a read must not count as the end of a hold.
        let opened = match open() {
            // That is what a lack of permission looks like, and only for an instant anything else.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return self.retry_for(MAX_PAUSE, open);
            }
            Err(error) if is_busy(&error) => self.retry(path, open),
            other => other,
        };
        opened.map_err(|error| held_if_busy(path, error))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.disk.list(path)
    }

    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let rename = || self.disk.rename(from, to);
        if has_extension(from, "tmp") {
            // The last step of `replace_file`, which leaves the old file after an error.
            return self.retry(to, rename).map_err(|error| held_if_busy(to, error));
        }
        match rename() {
            Err(error) if is_busy(&error) && !self.is_folder(from) => {}
            result => return result,
        }
        let renamed = self.retry_for(LONG_PATIENCE, || {
            // Another thread can remove that file at any time. Callers take `NotFound` for a missing source.
            if has_extension(to, DELETED)
                && let Err(error) = self.unlink(to, Order::Earlier)
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
            rename()
        });
        renamed.map_err(|error| match is_busy(&error) {
            true => {
                io::Error::new(io::ErrorKind::ResourceBusy, held_if_busy(from, error).to_string())
            }
            false => error,
        })
    }

    fn delete_file(&self, path: &Path, why: Order) -> io::Result<()> {
        if self.is_folder(path) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        self.disk.check_order(path, why);
        self.retry(path, || self.unlink(path, why)).map_err(|error| held_if_busy(path, error))
    }

    fn delete_dir(&self, path: &Path, why: Order) -> io::Result<()> {
        self.retry(path, || match self.disk.delete_dir(path, why) {
            // It has the name of a deleted file that is still open.
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                Err(io::Error::new(io::ErrorKind::ResourceBusy, error))
            }
            deleted => deleted,
        })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        self.disk.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.retry_for(PATIENCE, || self.disk.lock(path))
    }

    fn require_syncs(&self) {
        self.disk.require_syncs();
    }

    fn rules(&self) -> FileRules {
        FileRules::Windows
    }

    fn check_not_held(&self, path: &Path) -> io::Result<()> {
        let checked = self.retry(path, || self.disk.check_not_held(path));
        checked.map_err(|error| held_if_busy(path, error))
    }

    fn repeat_while_held(&self, attempt: &dyn Fn() -> bool) {
        let act = || if attempt() { Ok(()) } else { Err(io::ErrorKind::ResourceBusy.into()) };
        let _ = self.retry_for(PATIENCE, act);
    }

    fn check_order(&self, path: &Path, why: Order) {
        self.disk.check_order(path, why);
    }
}
