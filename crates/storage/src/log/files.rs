//! Files that are opened on demand, and closed when descriptors are scarce.
//!
//! A broker with a hundred thousand partitions cannot have a descriptor for each file of each
//! segment. A [`FileSlot`] has the name, and [`OpenFiles`] keeps recently opened files open. A file
//! that it drops is closed when it is no longer read, and opened again on demand. What waits for a
//! client holds a [`Lease`] and no descriptor.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use ottla_system::sys::disk::{Disk, DiskFile, Open, is_exhaustion};
use ottla_system::sys::removal::Order;
use ottla_types::{Offset, SortedMap};
use parking_lot::{Mutex, MutexGuard};

use super::file_names::{FileKind, Phase, SegmentFile};

/// A number that no file in [`OpenFiles`] has.
const NOT_KEPT: u64 = u64::MAX;

/// The disk and its open files, shared by many logs.
#[derive(Debug)]
pub struct OpenFiles {
    disk: Arc<dyn Disk>,
    capacity: usize,
    kept: Mutex<OpenFileList>,
}

/// Files that are kept open, in the order in which they were opened.
#[derive(Debug, Default)]
struct OpenFileList {
    files: SortedMap<u64, Arc<dyn DiskFile>>,
    next: u64,
}

impl OpenFiles {
    /// Keeps at most `capacity` files open that are not in use.
    pub fn new(disk: Arc<dyn Disk>, capacity: usize) -> Arc<Self> {
        Arc::new(Self { disk, capacity: capacity.max(1), kept: Mutex::default() })
    }

    /// The disk.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Opens a file. If descriptors are exhausted, it closes some of the files that are kept open.
    pub(super) fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        match self.disk.open(path, how) {
            Err(error) if is_exhaustion(&error) && self.drop_oldest() => self.disk.open(path, how),
            other => other,
        }
    }

    /// Drops the half that was opened first; false if there is none.
    fn drop_oldest(&self) -> bool {
        let oldest: Vec<_> = {
            let files = &mut self.kept.lock().files;
            let half = files.len().div_ceil(2);
            std::iter::from_fn(|| files.pop_first()).take(half).collect()
        };
        !oldest.is_empty()
    }

    /// Keeps a file open. Returns a number for [`Self::forget`], and a file that is dropped
    /// instead: closing it can take long and needs no lock.
    fn keep(&self, file: Arc<dyn DiskFile>) -> (u64, Option<Arc<dyn DiskFile>>) {
        let mut kept = self.kept.lock();
        let full = kept.files.len() >= self.capacity;
        let oldest = if full { kept.files.pop_first() } else { None };
        let number = kept.next;
        kept.next += 1;
        kept.files.insert(number, file);
        (number, oldest.map(|(_, file)| file))
    }

    /// No longer keeps a file open, because it was deleted. Its space is free when it is no longer
    /// read.
    fn forget(&self, number: u64) {
        let file = self.kept.lock().files.remove(&number);
        drop(file);
    }
}

/// A directory whose files are opened on demand.
#[derive(Debug)]
pub struct Folder {
    /// The disk and its open files.
    pub files: Arc<OpenFiles>,
    /// Its path.
    pub path: PathBuf,
    /// Counts operations that change names in it.
    changes: AtomicU64,
    generations: AtomicU64,
    /// Shared with each job that writes `.cleaned` files in it. Two would use the same names.
    writers: Arc<()>,
    is_retired: AtomicBool,
    has_abandoned_file: AtomicBool,
}

impl Folder {
    /// The directory at `path`, whose names may not be durable.
    pub fn new(files: &Arc<OpenFiles>, path: PathBuf) -> Arc<Self> {
        Arc::new(Self {
            files: files.clone(),
            path,
            changes: AtomicU64::new(1),
            generations: AtomicU64::new(0),
            writers: Arc::default(),
            is_retired: AtomicBool::new(false),
            has_abandoned_file: AtomicBool::new(false),
        })
    }

    /// From now on, a file that a late job opens is not kept open. It would keep its space, and on
    /// some file systems the directory from being renamed.
    pub fn retire(&self) {
        self.is_retired.store(true, Ordering::Release);
    }

    /// True if its path may be gone, or belong to another log.
    pub fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// For a job that writes `.cleaned` files, until it has removed or renamed them.
    pub fn add_writer(&self) -> Arc<()> {
        Arc::clone(&self.writers)
    }

    pub fn has_writer(&self) -> bool {
        Arc::strong_count(&self.writers) > 1
    }

    /// True if a `.cleaned` file in it could ever not be removed.
    pub(super) fn has_abandoned_file(&self) -> bool {
        self.has_abandoned_file.load(Ordering::Acquire)
    }

    /// A number that no other segment in it has had.
    pub fn next_generation(&self) -> u64 {
        self.generations.fetch_add(1, Ordering::Relaxed)
    }

    /// Records an operation that creates, renames or removes a file, so that the directory must be
    /// synced, and returns its result.
    pub fn changed<T>(&self, outcome: T) -> T {
        self.changes.fetch_add(1, Ordering::AcqRel);
        outcome
    }

    /// Deletes a file that can be derived again, if it exists.
    pub fn delete_derived(&self, name: &str) -> io::Result<()> {
        match self.changed(self.files.disk().delete_file(&self.path.join(name), Order::Derived)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    /// Number of such operations; never 0.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }
}

/// A file of a segment, open or not. Its path is built on demand, because a broker has very many of
/// these.
#[derive(Debug)]
pub struct FileSlot {
    folder: Arc<Folder>,
    base: Offset,
    kind: FileKind,
    state: Mutex<SlotState>,
}

#[derive(Debug)]
struct SlotState {
    phase: Phase,
    /// It was removed, or its log is no longer used. Another file can have its name.
    is_given_up: bool,
    /// Unless 0, it is in the name of the deleted file.
    serial: u32,
    /// The file when it was last opened, and its number in [`OpenFiles`].
    open: Option<(u64, Weak<dyn DiskFile>)>,
}

/// The right to read a file later, until `file.delete.delay.ms` after its deletion.
#[derive(Debug)]
pub enum Lease {
    Segment(Weak<FileSlot>),
    /// It has no descriptor, and limits its memory itself.
    InMemory(Arc<dyn DiskFile>),
}

impl Lease {
    /// `NotFound` if the file is gone.
    pub fn open(&self) -> io::Result<Arc<dyn DiskFile>> {
        let gone = || io::Error::new(io::ErrorKind::NotFound, "the segment was deleted meanwhile");
        match self {
            Self::Segment(slot) => {
                let slot = slot.upgrade().ok_or_else(gone)?;
                let state = slot.state.lock();
                if state.is_given_up { Err(gone()) } else { slot.open_locked(state, Open::Write) }
            }
            Self::InMemory(file) => Ok(Arc::clone(file)),
        }
    }
}

impl FileSlot {
    /// The file of the segment at `base`, which need not exist yet.
    pub fn new(folder: &Arc<Folder>, base: Offset, kind: FileKind) -> Self {
        let state = SlotState { phase: Phase::Live, is_given_up: false, serial: 0, open: None };
        Self { folder: folder.clone(), base, kind, state: Mutex::new(state) }
    }

    /// Sets the state that determines the file's name.
    pub fn set_phase(&self, phase: Phase) {
        self.state.lock().phase = phase;
    }

    /// Its directory.
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// Its path.
    pub fn path(&self) -> PathBuf {
        let state = self.state.lock();
        self.path_in(state.phase, state.serial)
    }

    fn path_in(&self, phase: Phase, serial: u32) -> PathBuf {
        let file = SegmentFile { offset: self.base, kind: self.kind, phase };
        let is_apart = phase == Phase::Deleted && serial > 0;
        self.folder.path.join(if is_apart { file.numbered_name(serial) } else { file.name() })
    }

    fn disk(&self) -> &dyn Disk {
        &**self.folder.files.disk()
    }

    /// The open file; `NotFound` if it does not exist.
    pub fn existing(&self) -> io::Result<Arc<dyn DiskFile>> {
        self.open_locked(self.state.lock(), Open::Write)
    }

    /// Lets [`Self::existing`] return a read-only file until the result is dropped. A start uses this for
    /// logs that it only checks: it is cheaper than opening for changes, and keeps no descriptor. After an
    /// error it does nothing, so that `existing` reports the error.
    pub(super) fn open_for_reading(&self) -> Option<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        if state.open.is_some() {
            return None;
        }
        let file =
            self.folder.files.open(&self.path_in(state.phase, state.serial), Open::Read).ok()?;
        state.open = Some((NOT_KEPT, Arc::downgrade(&file)));
        Some(file)
    }

    /// The open file, which is created if needed.
    pub fn created(&self) -> io::Result<Arc<dyn DiskFile>> {
        self.open_locked(self.state.lock(), Open::Create)
    }

    /// Creates the file, which must not exist, and does not keep it open.
    pub fn create_new(&self) -> io::Result<()> {
        self.folder.changed(self.folder.files.open(&self.path(), Open::CreateNew)).map(drop)
    }

    fn open_locked(
        &self,
        mut state: MutexGuard<'_, SlotState>,
        how: Open,
    ) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = state.open.as_ref().and_then(|(_, file)| file.upgrade()) {
            return Ok(file);
        }
        let path = self.path_in(state.phase, state.serial);
        let opened = self.folder.files.open(&path, how);
        let file = match if how == Open::Create { self.folder.changed(opened) } else { opened } {
            // A file on a read-only volume can still be read.
            Err(error) if how == Open::Write && is_write_refused(&error) => {
                self.folder.files.open(&path, Open::Read)?
            }
            other => other?,
        };
        if self.folder.is_retired() {
            return Ok(file);
        }
        let (number, oldest) = self.folder.files.keep(file.clone());
        state.open = Some((number, Arc::downgrade(&file)));
        drop(state);
        drop(oldest);
        Ok(file)
    }

    /// Comes before the rename to [`Phase::Deleted`]. A file with leases gets a name of its own, since
    /// successive segments with one base offset would otherwise replace each other there.
    pub fn prepare_deletion(self: &Arc<Self>, why: Order) {
        self.disk().check_order(&self.path(), why);
        let mut state = self.state.lock();
        if Arc::weak_count(self) > 0 && state.phase == Phase::Live {
            state.serial = (self.folder.next_generation() as u32).max(1);
        }
    }

    /// Renames the file if it exists.
    pub fn rename(&self, phase: Phase) -> io::Result<()> {
        let mut state = self.state.lock();
        let [from, to] = [state.phase, phase].map(|phase| self.path_in(phase, state.serial));
        let renamed = self.disk().rename(&from, &to);
        match self.folder.changed(renamed) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => state.phase = phase,
        }
        Ok(())
    }

    /// Closes the file as soon as nobody reads it, and ends its leases.
    pub fn give_up(&self) {
        let mut state = self.state.lock();
        state.is_given_up = true;
        let open = state.open.take();
        drop(state);
        if let Some((number, _)) = open {
            self.folder.files.forget(number);
        }
    }

    /// Removes the file if it exists.
    pub fn remove(&self, why: Order) -> io::Result<()> {
        self.give_up();
        match self.folder.changed(self.disk().delete_file(&self.path(), why)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                if self.state.lock().phase == Phase::Cleaned {
                    self.folder.has_abandoned_file.store(true, Ordering::Release);
                }
                Err(error)
            }
            _ => Ok(()),
        }
    }
}

impl Drop for FileSlot {
    fn drop(&mut self) {
        self.give_up();
    }
}

fn is_write_refused(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::memory_disk::MemoryDisk;

    use super::*;

    #[test]
    fn removed_files_are_closed() {
        let disk = MemoryDisk::new();
        let folder = testing::folder(&disk);
        let slot = |base| FileSlot::new(&folder, Offset(base), FileKind::Log);
        let (removed, given_up) = (slot(1), slot(2));
        let files = [&removed, &given_up].map(|slot| Arc::downgrade(&slot.created().unwrap()));
        assert!(files.iter().all(|file| file.upgrade().is_some()));
        removed.remove(Order::Operator).unwrap();
        drop(given_up);
        assert!(files.iter().all(|file| file.upgrade().is_none()));
        // A file that was opened twice has its last number.
        let again = slot(3);
        let first = Arc::downgrade(&again.created().unwrap());
        let (other, another) = (slot(4), slot(5));
        assert!(other.created().is_ok() && another.created().is_ok());
        assert!(first.upgrade().is_none());
        let second = Arc::downgrade(&again.existing().unwrap());
        again.remove(Order::Operator).unwrap();
        assert!(second.upgrade().is_none());
    }

    #[test]
    fn a_lease_holds_no_descriptor_and_never_opens_another_file() {
        let disk = MemoryDisk::new();
        let folder = testing::folder(&disk);
        let written = |base, text: &str| {
            let slot = Arc::new(FileSlot::new(&folder, Offset(base), FileKind::Log));
            slot.created().unwrap().write_at(text.as_bytes(), 0).unwrap();
            slot
        };
        let read = |lease: &Lease| lease.open().map(|it| it.read_to_end_at(0, 9).unwrap()).ok();
        let close_all = || while folder.files.drop_oldest() {};
        let first = written(1, "first");
        let lease = Lease::Segment(Arc::downgrade(&first));
        let file = Arc::downgrade(&lease.open().unwrap());
        close_all();
        assert!(file.upgrade().is_none());
        assert_eq!(read(&lease).unwrap(), b"first");
        first.prepare_deletion(Order::Replaced);
        first.rename(Phase::Deleted).unwrap();

        let second = written(1, "second");
        second.rename(Phase::Deleted).unwrap();
        close_all();
        assert_eq!(read(&lease).unwrap(), b"first");
        first.remove(Order::Earlier).unwrap();
        assert_eq!((read(&lease), disk.files(&folder.path).len()), (None, 1));

        let third = written(1, "third");
        third.give_up();
        assert_eq!(read(&Lease::Segment(Arc::downgrade(&third))), None);
    }

    #[test]
    fn files_kept_open_are_closed_when_descriptors_run_out() {
        let disk = MemoryDisk::new();
        let folder = testing::folder(&disk);
        let slot = |base| FileSlot::new(&folder, Offset(base), FileKind::Log);
        let (first, second) = (slot(1), slot(2));
        let file = Arc::downgrade(&first.created().unwrap());
        disk.allow_open(1);
        assert!(second.created().is_ok());
        assert!(file.upgrade().is_none());
    }
}

#[cfg(test)]
pub mod testing {
    //! A folder on a disk in memory, for tests.

    use ottla_system::sys::memory_disk::MemoryDisk;

    use super::*;

    /// The directory `/d` on `disk`, with few files that stay open.
    pub fn folder(disk: &MemoryDisk) -> Arc<Folder> {
        disk.create_dir_all("/d".as_ref()).unwrap();
        Folder::new(&OpenFiles::new(disk.shared(), 2), "/d".into())
    }
}
