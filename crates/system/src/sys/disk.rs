//! The interface to the file system.
//!
//! `real_disk` is the operating system's; `memory_disk` is one in memory for tests, which can tear
//! writes and lose unsynced data. All operations have positions and block: a buffered write takes
//! microseconds, passing it to another thread takes longer.

use std::fmt::Debug;
use std::fs::OpenOptions;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use super::file_rules::FileRules;
use super::os::files;
use super::removal::Order;
use super::windows_disk::is_held;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// It must exist; read only.
    Read,
    /// It must exist; read and write.
    Write,
    /// It is created if needed; read and write.
    Create,
    /// It must not exist; read and write.
    CreateNew,
}

impl Open {
    pub(super) fn options(self) -> OpenOptions {
        let mut options = OpenOptions::new();
        options.read(true).write(self != Self::Read);
        options.create(self == Self::Create).create_new(self == Self::CreateNew);
        options
    }
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its name.
    pub name: String,
    /// True for a directory.
    pub is_dir: bool,
    /// Length of a file; 0 for a directory.
    pub len: u64,
}

/// A file system.
pub trait Disk: Send + Sync + Debug + 'static {
    /// Opens or creates a file.
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>>;
    /// Creates a directory and its parents.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The entries of a directory, in any order.
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>>;
    /// True if the path exists.
    fn exists(&self, path: &Path) -> bool;
    /// Renames a file or directory atomically, and replaces `to` if it exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn delete_file(&self, path: &Path, why: Order) -> io::Result<()>;
    /// Removes a directory and its contents.
    fn delete_dir(&self, path: &Path, why: Order) -> io::Result<()>;
    /// Makes the creation, renaming and removal of names in this directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Total and usable bytes of the path's volume.
    fn space(&self, path: &Path) -> io::Result<(u64, u64)>;
    /// Takes an exclusive lock on a file, which is created if needed. It ends when the returned
    /// guard is dropped or the process ends. `WouldBlock` if another process keeps the lock.
    /// Changes below the file's directory fail from the moment when [`DiskLock::check`] would.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;
    /// As [`Self::create_dir_all`]. If `is_private`, only their owner can enter the directories that it
    /// creates. Those that exist keep their permissions.
    fn create_data_dir(&self, path: &Path, _is_private: bool) -> io::Result<()> {
        self.create_dir_all(path)
    }

    /// As [`Self::list`], but gives the length 0 to the files whose names fail `needs_len`. Each length costs
    /// a system call.
    fn list_with_some_lengths(
        &self,
        path: &Path,
        needs_len: &dyn Fn(&str) -> bool,
    ) -> io::Result<Vec<Entry>> {
        let mut entries = self.list(path)?;
        entries.iter_mut().filter(|entry| !needs_len(&entry.name)).for_each(|entry| entry.len = 0);
        Ok(entries)
    }

    /// A disk for temporary data makes its syncs real from now on.
    fn require_syncs(&self) {}

    /// Whose rules it has for names and open files.
    fn rules(&self) -> FileRules {
        FileRules::Unix
    }

    /// Fails if another program holds a file so that it cannot be renamed, which only Windows allows.
    fn check_not_held(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Makes an attempt. Where other programs hold files, repeats it for a moment until it succeeds.
    fn repeat_while_held(&self, attempt: &dyn Fn() -> bool) {
        attempt();
    }

    /// Shows the order for a file or directory that is renamed now, and deleted later as
    /// [`Order::Earlier`]. Only the disk of tests checks it.
    fn check_order(&self, _path: &Path, _why: Order) {}

    /// Removes a file, as an operator can.
    #[cfg(any(test, feature = "testing"))]
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.delete_file(path, Order::Operator)
    }

    /// Removes a directory and its contents, as an operator can.
    #[cfg(any(test, feature = "testing"))]
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.delete_dir(path, Order::Operator)
    }
}

/// A file lock, until it is dropped.
pub trait DiskLock: Send + Sync + Debug {
    /// False if the system lacks [`Self::sync_all_beside`], so that each file must be synced.
    fn can_sync_all(&self) -> bool;
    /// Syncs the whole volume that contains the file, for directories with so many files that
    /// syncing them one by one takes longer. Also returns write errors since the lock was taken.
    fn sync_all_beside(&self) -> io::Result<()>;

    /// Fails once the locked file is no longer at its path, because its directory was deleted or moved.
    fn check(&self) -> io::Result<()> {
        Ok(())
    }

    /// Makes [`Self::check`] also fail without this file. `rm -r DIRECTORY/*` leaves a hidden lock file.
    fn require_file(&self, _path: &Path) {}
}

/// An open file.
pub trait DiskFile: Send + Sync + Debug + 'static {
    /// Length of the file.
    fn len(&self) -> io::Result<u64>;
    /// Reads up to the length of `into` from `position`, and returns the number of bytes.
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize>;
    /// As [`Self::read_at`], but `WouldBlock` instead of waiting for the disk. Where the system
    /// cannot tell, also for cached bytes that were not used recently.
    fn try_read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize>;
    /// Writes all slices, one after another, from `position`.
    fn write_all_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()>;
    /// Truncates the file or extends it with zeros.
    fn resize(&self, len: u64, why: Order) -> io::Result<()>;
    /// Makes the contents durable (fdatasync).
    fn sync(&self) -> io::Result<()>;
    /// Milliseconds since 1970 of the last modification.
    fn modified(&self) -> io::Result<i64>;
    /// Sets the time of the last modification.
    fn set_modified(&self, millis: i64) -> io::Result<()>;
    /// Makes the file read-only; this handle can still write.
    fn set_read_only(&self) -> io::Result<()>;
    /// The descriptor for sendfile; `None` for a file in memory.
    fn descriptor(&self) -> Option<&std::fs::File>;

    /// Loads the start of a range into the page cache, as far as that is possible without a copy, and
    /// returns the number of bytes. A read of the rest reports any error.
    fn load_without_copy(&self, _position: u64, _len: usize) -> usize {
        0
    }

    /// Changes the length, as an operator can.
    #[cfg(any(test, feature = "testing"))]
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.resize(len, Order::Operator)
    }
}

impl dyn DiskFile {
    /// Reads exactly the length of `into` from `position`; `UnexpectedEof` if the file is shorter.
    pub fn read_exact_at(&self, into: &mut [u8], position: u64) -> io::Result<()> {
        if self.read_at(into, position)? == into.len() {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::UnexpectedEof, "file is shorter than expected"))
    }

    /// Reads from `position` to the end of the file, but at most `limit` bytes.
    pub fn read_to_end_at(&self, position: u64, limit: usize) -> io::Result<Vec<u8>> {
        let left = self.len()?.saturating_sub(position);
        let wanted = usize::try_from(left).unwrap_or(usize::MAX).min(limit);
        let mut bytes = vec![0; wanted];
        let read = self.read_at(&mut bytes, position)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Writes bytes at `position`.
    pub fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_all_at(&mut [IoSlice::new(bytes)], position)
    }

    /// Removes whatever an earlier attempt has left in a file that is about to be written.
    ///
    /// An empty file is left alone. After a truncation to length 0, ext4 writes the file to the disk
    /// as soon as it is closed (`auto_da_alloc`), which costs a disk write for each small file.
    pub fn clear(&self) -> io::Result<()> {
        if self.len()? > 0 {
            self.resize(0, Order::Derived)?;
        }
        Ok(())
    }
}

/// True if descriptors or memory are exhausted, which is temporary and not a failure of the disk.
pub fn is_exhaustion(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| files::EXHAUSTED.contains(&code))
}

/// True if a rename may have failed only because a file is open. A directory that is not writable
/// fails at its next checkpoint.
pub fn is_busy(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ResourceBusy
        || error.raw_os_error().is_some_and(|code| files::BUSY.contains(&code))
}

/// Returns true if a message contains the system's error for a full disk or an exhausted quota.
pub fn mentions_full_disk(message: &str) -> bool {
    files::FULL
        .iter()
        .any(|code| message.contains(&io::Error::from_raw_os_error(*code).to_string()))
}

/// True if an operation can succeed later, and the disk has not failed.
pub fn is_transient(error: &io::Error) -> bool {
    is_exhaustion(error) || is_held(error)
}

/// Replaces a small file atomically, so that a crash leaves either the old contents or the new:
/// writes and syncs `<path>.tmp`, renames it, and syncs the directory. Removes the temporary file
/// on an error.
pub fn replace_file(disk: &dyn Disk, path: &Path, contents: &[u8]) -> io::Result<()> {
    replace(disk, path, contents, true)?;
    path.parent().map_or(Ok(()), |parent| disk.sync_dir(parent))
}

/// As [`replace_file`], but without a sync. The file survives the end of the process, but a power
/// failure can damage it.
pub fn replace_file_unsynced(disk: &dyn Disk, path: &Path, contents: &[u8]) -> io::Result<()> {
    replace(disk, path, contents, false)
}

fn replace(disk: &dyn Disk, path: &Path, contents: &[u8], sync: bool) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    let temporary = std::path::PathBuf::from(name);
    let written = (|| {
        let file = disk.open(&temporary, Open::Create)?;
        file.clear()?;
        file.write_at(contents, 0)?;
        if sync {
            file.sync()?;
        }
        disk.rename(&temporary, path)
    })();
    if written.is_err() {
        let _ = disk.delete_file(&temporary, Order::Derived);
    }
    written
}

/// The contents of a small file; `None` if it does not exist, `InvalidData` if it is larger than
/// `limit` bytes.
pub fn read_small_file(disk: &dyn Disk, path: &Path, limit: usize) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path, Open::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let bytes = file.read_to_end_at(0, limit.saturating_add(1))?;
    if bytes.len() > limit {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "file is larger than it may be"));
    }
    Ok(Some(bytes))
}
