//! Descriptors in reserve, for a log whose files must open when the process has no others.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_system::sys::disk::{Disk, DiskFile, DiskLock, Entry, Open, is_exhaustion};
use ottla_system::sys::file_rules::FileRules;
use ottla_system::sys::removal::Order;
use parking_lot::Mutex;

use super::files::OpenFiles;

/// So many files stay open, and as many descriptors are in reserve.
const SIZE: usize = 4;

/// Open files with a reserve, which is filled at the cost of `others`. It consists of handles of
/// `placeholder`: any file without a lock, which closing one of them would release.
pub fn files(others: &Arc<OpenFiles>, placeholder: PathBuf) -> Arc<OpenFiles> {
    let (disk, others) = (Arc::clone(others.disk()), Arc::clone(others));
    let disk = ReservingDisk { disk, others, placeholder, reserve: Mutex::default() };
    disk.refill();
    OpenFiles::new(Arc::new(disk), SIZE)
}

#[derive(Debug)]
struct ReservingDisk {
    disk: Arc<dyn Disk>,
    others: Arc<OpenFiles>,
    placeholder: PathBuf,
    reserve: Mutex<Vec<Arc<dyn DiskFile>>>,
}

impl ReservingDisk {
    fn refill(&self) {
        let mut reserve = self.reserve.lock();
        let missing = reserve.len()..SIZE;
        reserve.extend(missing.map_while(|_| self.others.open(&self.placeholder, Open::Read).ok()));
    }

    /// Another thread can take a descriptor that was just freed, so it may need several attempts.
    fn with_descriptor<T>(&self, act: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let mut result = act();
        while result.as_ref().is_err_and(is_exhaustion) && self.reserve.lock().pop().is_some() {
            result = act();
        }
        self.refill();
        result
    }
}

impl Disk for ReservingDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        self.with_descriptor(|| self.disk.open(path, how))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.with_descriptor(|| self.disk.list(path))
    }

    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn delete_file(&self, path: &Path, why: Order) -> io::Result<()> {
        self.disk.delete_file(path, why)
    }

    fn delete_dir(&self, path: &Path, why: Order) -> io::Result<()> {
        self.with_descriptor(|| self.disk.delete_dir(path, why))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.with_descriptor(|| self.disk.sync_dir(path))
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        self.disk.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }

    fn rules(&self) -> FileRules {
        self.disk.rules()
    }

    fn check_not_held(&self, path: &Path) -> io::Result<()> {
        self.disk.check_not_held(path)
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::disk::replace_file;
    use ottla_system::sys::memory_disk::MemoryDisk;

    use super::*;

    #[test]
    fn files_open_when_others_have_taken_all_descriptors() {
        let memory = MemoryDisk::new();
        let (disk, placeholder) = (memory.shared(), Path::new("/d/placeholder"));
        disk.create_dir_all(Path::new("/d")).unwrap();
        replace_file(&*disk, placeholder, b"").unwrap();
        let reserving = files(&OpenFiles::new(memory.shared(), 1), placeholder.into());
        memory.allow_open(10);
        let take_all =
            || Vec::from_iter(std::iter::from_fn(|| disk.open(placeholder, Open::Read).ok()));
        let open = |name: &str| reserving.disk().open(&Path::new("/d").join(name), Open::Create);

        let others = take_all();
        let own = ["a", "b", "c", "d"].map(|name| open(name).unwrap());
        assert!(open("e").is_err_and(|error| is_exhaustion(&error)));

        drop((others, own));
        open("e").unwrap();
        assert_eq!(take_all().len(), 10 - SIZE, "the reserve is filled again");
    }
}
