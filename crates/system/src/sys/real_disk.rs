//! The operating system's file system.

use crate::sys::hash::HashSet;
use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::{Mutex, RwLock};

use super::disk::{Disk, DiskFile, DiskLock, Entry, Open};
use super::locked_directory::LockedDirectory;
use super::os::{self, FileId, files};
use super::random::Random;
use super::read_ahead::{Advice, ReadAhead};
use super::recent_pages::{self, FileKey};
use super::removal::Order;
use super::tasks;
use super::windows_disk::WindowsDisk;

/// The operating system's file system.
#[derive(Clone, Debug, Default)]
pub struct RealDisk {
    syncs: Syncs,
    locked: LockedDirectories,
}

/// The directories that were locked through one disk.
type LockedDirectories = Arc<RwLock<Vec<Arc<LockedDirectory>>>>;

/// Whether syncs reach the system; `None` if they always do.
#[derive(Clone, Debug, Default)]
struct Syncs(Option<Arc<AtomicBool>>);

impl Syncs {
    fn run(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if self.0.as_ref().is_none_or(|it| it.load(Ordering::Relaxed)) { sync() } else { Ok(()) }
    }
}

impl RealDisk {
    /// The operating system's file system, shared.
    pub fn shared() -> Arc<dyn Disk> {
        Self::default().into_shared()
    }

    /// For data that nobody opens after a power failure: see [`Disk::require_syncs`].
    pub fn temporary() -> Arc<dyn Disk> {
        Self { syncs: Syncs(Some(Arc::default())), ..Self::default() }.into_shared()
    }

    /// Returns the innermost locked directory that contains a path, and the rest of the path.
    fn locked_above<'p>(&self, path: &'p Path) -> Option<(Arc<LockedDirectory>, &'p Path)> {
        let locked = self.locked.read();
        let above = locked.iter().filter_map(|it| Some((it, path.strip_prefix(it.path()).ok()?)));
        let (directory, name) = above.min_by_key(|(_, name)| name.as_os_str().len())?;
        Some((Arc::clone(directory), name))
    }

    #[expect(clippy::disallowed_methods, reason = "another program holds a file in real time")]
    fn into_shared(self) -> Arc<dyn Disk> {
        if os::IS_WINDOWS {
            return WindowsDisk::wrap(Arc::new(self), Random::from_system(), std::thread::sleep);
        }
        Arc::new(self)
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let file = match (how != Open::Read).then(|| self.locked_above(path)).flatten() {
            Some((directory, name)) => directory.for_change()?.open_file(name, how)?,
            None => how.options().open(path)?,
        };
        let file = Arc::new_cyclic(|this| RealFile {
            file,
            key: AtomicU32::new(0),
            syncs: self.syncs.clone(),
            read_ahead: OnceLock::new(),
            this: Weak::clone(this),
        });
        Ok(file)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        match self.locked_above(path) {
            Some((directory, name)) => directory.create_dir_all(name),
            None => fs::create_dir_all(path),
        }
    }

    fn create_data_dir(&self, path: &Path, is_private: bool) -> io::Result<()> {
        if is_private { files::create_private_dir_all(path) } else { fs::create_dir_all(path) }
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.list_with_some_lengths(path, &|_| true)
    }

    fn list_with_some_lengths(
        &self,
        path: &Path,
        needs_len: &dyn Fn(&str) -> bool,
    ) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let metadata = match entry.file_type() {
                Ok(kind) if kind.is_dir() || kind.is_file() && !needs_len(&name) => {
                    entries.push(Entry { name, is_dir: kind.is_dir(), len: 0 });
                    continue;
                }
                Ok(kind) if kind.is_file() => files::listed_metadata(&entry),
                // Only the whole path follows a link, but it takes longer to look up.
                _ => fs::metadata(entry.path()),
            };
            // Files that have been removed meanwhile are left out.
            let Ok(metadata) = metadata else { continue };
            let len = if metadata.is_dir() || !needs_len(&name) { 0 } else { metadata.len() };
            entries.push(Entry { name, is_dir: metadata.is_dir(), len });
        }
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        match self.locked_above(from).zip(self.locked_above(to)) {
            Some(((source, from), (target, to))) => {
                let handle = source.for_change()?;
                let is_same = Arc::ptr_eq(&source, &target);
                handle.rename(from, if is_same { handle } else { target.for_change()? }, to)
            }
            None => files::rename(from, to),
        }
    }

    fn delete_file(&self, path: &Path, _: Order) -> io::Result<()> {
        match self.locked_above(path) {
            Some((directory, name)) => directory.for_change()?.remove_file(name),
            None => files::remove_file(path),
        }
    }

    fn delete_dir(&self, path: &Path, _: Order) -> io::Result<()> {
        // A log has got a random name before its deletion, which no other directory contains.
        self.locked_above(path).map_or(Ok(()), |(directory, _)| directory.check())?;
        files::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        // The parent of a relative path with one component is empty.
        let path = if path.is_empty() { Path::new(".") } else { path };
        self.syncs.run(|| files::sync_dir(path))
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        files::space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let mut held = HELD.lock();
        let held = held.get_or_insert_default();
        // Checked before the file is opened, because closing any descriptor of the file would
        // release the lock of this process.
        if files::id_at(path).is_ok_and(|id| held.contains(&id)) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let (file, directory) = LockedDirectory::lock(path)?;
        let directory = Arc::new(directory);
        held.insert(directory.lock_id());
        let mut locked = self.locked.write();
        locked.retain(|it| it.path() != directory.path());
        locked.push(Arc::clone(&directory));
        Ok(Box::new(RealLock { file, directory, disk: self.clone() }))
    }

    fn check_not_held(&self, path: &Path) -> io::Result<()> {
        files::check_deletable(path)
    }

    fn require_syncs(&self) {
        self.syncs.0.iter().for_each(|it| it.store(true, Ordering::Relaxed));
    }
}

/// Files that this process has locked. POSIX locks, which Java uses, exclude only other processes,
/// but a second broker in this process must be excluded, too.
static HELD: Mutex<Option<HashSet<FileId>>> = Mutex::new(None);

/// The lock is released when its file closes.
#[derive(Debug)]
struct RealLock {
    file: File,
    directory: Arc<LockedDirectory>,
    disk: RealDisk,
}

impl DiskLock for RealLock {
    fn can_sync_all(&self) -> bool {
        os::can_sync_file_system()
    }

    fn sync_all_beside(&self) -> io::Result<()> {
        self.disk.syncs.run(|| os::sync_file_system(&self.file))
    }

    fn check(&self) -> io::Result<()> {
        self.directory.check()
    }

    fn require_file(&self, path: &Path) {
        self.directory.require_file(path);
    }
}

impl Drop for RealLock {
    fn drop(&mut self) {
        let _ = files::unlock(&self.file);
        if let Some(held) = HELD.lock().as_mut() {
            held.remove(&self.directory.lock_id());
        }
        // The path of a lost directory is somebody else's, also for a thread that has not ended yet.
        if !self.directory.is_lost() {
            self.disk.locked.write().retain(|it| !Arc::ptr_eq(it, &self.directory));
        }
    }
}

/// A file of the operating system.
#[derive(Debug)]
struct RealFile {
    file: File,
    /// Its [`FileKey`] once [`os::read_cached`] was unsupported; until then 0. The first read is
    /// the probe: looking up the file system would cost a system call for each open file, too, and
    /// also where reads are supported.
    key: AtomicU32,
    syncs: Syncs,
    /// From the first miss on, so that other files pay nothing.
    read_ahead: OnceLock<Box<ReadAhead>>,
    this: Weak<Self>,
}

impl RealFile {
    fn key(&self) -> Option<FileKey> {
        FileKey::new(self.key.load(Ordering::Relaxed))
    }

    fn mark_used(&self, position: u64, len: usize) {
        if let Some(key) = self.key() {
            recent_pages::insert(key, position..position + len as u64);
        }
    }

    fn load(&self, position: u64, len: usize) -> usize {
        let loaded = os::load_into_cache(&self.file, position, len).unwrap_or(0);
        self.mark_used(position, loaded);
        loaded
    }

    /// While the work waits for a thread, it does not keep the file open.
    fn load_in_background(&self, end: u64) {
        let this = Weak::clone(&self.this);
        let work = move || {
            if let Some(file) = this.upgrade()
                && let Some(read_ahead) = file.read_ahead.get()
            {
                read_ahead.catch_up(end, &|position, len| file.load(position, len));
            }
        };
        if tokio::runtime::Handle::try_current().is_ok() {
            drop(tasks::blocking(work));
        }
    }

    fn read_if_recent(&self, key: FileKey, into: &mut [u8], position: u64) -> io::Result<usize> {
        let end = position.saturating_add(into.len() as u64);
        let is_recent = |end| recent_pages::contains(key, position..end);
        // No load would ever bring the pages after the end of the file.
        if is_recent(end) || is_recent(end.min(self.len()?)) {
            return self.read_at(into, position);
        }
        Err(io::ErrorKind::WouldBlock.into())
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest) = into.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match files::read_at(&self.file, rest, position + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.mark_used(position, filled);
        Ok(filled)
    }

    fn try_read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let end = position.saturating_add(into.len() as u64);
        match self.read_ahead.get().map_or(Advice::Read, |it| it.advise(end)) {
            Advice::Read => {}
            Advice::ReadAndLoad(up_to) => self.load_in_background(up_to),
            Advice::Miss => return Err(io::ErrorKind::WouldBlock.into()),
        }
        if let Some(key) = self.key() {
            return self.read_if_recent(key, into, position);
        }
        let mut filled = 0;
        while let Some(rest) = into.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match os::read_cached(&self.file, rest, position + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    let key = recent_pages::key_of(files::id(&self.file)?);
                    self.key.store(key.get(), Ordering::Relaxed);
                    return self.read_if_recent(key, into, position);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_all_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let mut rest = slices;
        let mut position = position;
        IoSlice::advance_slices(&mut rest, 0);
        while !rest.is_empty() {
            match files::write_at(&self.file, rest, position) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    self.mark_used(position, count);
                    position += count as u64;
                    IoSlice::advance_slices(&mut rest, count);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn resize(&self, len: u64, _: Order) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.syncs.run(|| files::sync(&self.file))
    }

    fn modified(&self) -> io::Result<i64> {
        let modified = self.file.metadata()?.modified()?;
        let since = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }

    fn set_modified(&self, millis: i64) -> io::Result<()> {
        let since = Duration::from_millis(u64::try_from(millis).unwrap_or(0));
        self.file.set_modified(UNIX_EPOCH + since)
    }

    fn set_read_only(&self) -> io::Result<()> {
        files::set_read_only(&self.file)
    }

    fn descriptor(&self) -> Option<&File> {
        Some(&self.file)
    }

    fn load_without_copy(&self, position: u64, len: usize) -> usize {
        let read_ahead = self.read_ahead.get_or_init(Box::default);
        read_ahead.load_missed(position, len, &|position, len| self.load(position, len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::page_cache::{CacheMiss, OnMiss};

    #[test]
    fn slices_are_written_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::default().open(&dir.path().join("a"), Open::CreateNew).unwrap();
        let mut slices = [IoSlice::new(b""), IoSlice::new(b"head"), IoSlice::new(b"er, rest")];
        file.write_all_at(&mut slices, 3).unwrap();
        let mut bytes = [9; 20];
        assert_eq!(file.read_at(&mut bytes, 0).unwrap(), 15);
        assert_eq!(&bytes[..15], b"\0\0\0header, rest");
        assert!(RealDisk::default().open(&dir.path().join("a"), Open::CreateNew).is_err());
        assert!(RealDisk::default().open(&dir.path().join("b"), Open::Write).is_err());
    }

    #[test]
    fn a_nonblocking_read_returns_the_same_bytes_or_none() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::default().open(&dir.path().join("a"), Open::CreateNew).unwrap();
        let contents: Vec<u8> = (0..100_000).map(|i| (i % 251) as u8).collect();
        assert_eq!(file.try_read_at(&mut [0], 0).unwrap(), 0);
        file.write_at(&contents, 0).unwrap();
        let mut bytes = vec![0; 200_000];
        assert_eq!(file.try_read_at(&mut bytes, 1000).unwrap(), 99_000);
        assert!(bytes.starts_with(&contents[1000..]));
        file.sync().unwrap();
        os::evict(&File::open(dir.path().join("a")).unwrap());
        // Some file systems cannot evict data.
        match file.try_read_at(&mut bytes, 0) {
            Ok(count) => assert!(count == 100_000 && bytes.starts_with(&contents)),
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
        }
        assert_eq!(file.read_at(&mut bytes, 0).unwrap(), 100_000);
        assert!(bytes.starts_with(&contents));
    }

    #[test]
    fn a_load_needs_no_copy_where_files_can_be_sent() {
        const LEN: usize = 3 << 20;
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::default().open(&dir.path().join("a"), Open::CreateNew).unwrap();
        file.write_at(&vec![7; LEN], 0).unwrap();
        file.sync().unwrap();
        os::evict(&File::open(dir.path().join("a")).unwrap());
        let _ = file.try_read_at(&mut [0], 0);
        let loaded = file.load_without_copy(100, 2 * LEN);
        assert_eq!(loaded, if os::can_send_file() { LEN - 100 } else { 0 });
        assert_eq!(file.try_read_at(&mut vec![0; loaded], 100).unwrap(), loaded);
    }

    #[tokio::test]
    async fn a_file_that_is_loaded_ahead_gives_its_bytes_and_then_its_appends_without_a_miss() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::default().open(&dir.path().join("a"), Open::CreateNew).unwrap();
        for number in 0..20 {
            file.write_at(&vec![number; 1_000_000], u64::from(number) * 1_000_000).unwrap();
        }
        // Starts a run, also where nothing can be evicted.
        file.load_without_copy(0, 1);
        for position in (999_999..20_000_000).step_by(1_000_000) {
            let mut byte = [0];
            if let Err(error) = OnMiss::Fail.read_at(&file, &mut byte, position) {
                CacheMiss::from_error(error).unwrap().load().unwrap();
                file.try_read_at(&mut byte, position).unwrap();
            }
            assert_eq!(u64::from(byte[0]), position / 1_000_000);
        }
        file.write_at(b"new", 20_000_000).unwrap();
        assert_eq!(file.try_read_at(&mut [0; 3], 20_000_000).unwrap(), 3);
    }

    #[test]
    fn on_tmpfs_only_recently_used_bytes_are_read_without_a_load() {
        // Far from what other tests have used of a file with the same inode.
        const OLD: u64 = 900 << 20;
        const END: u64 = OLD + (4 << 20);
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let path = dir.path().join("a");
        let earlier = File::create_new(&path).unwrap();
        files::write_at(&earlier, &[IoSlice::new(b"old")], OLD).unwrap();
        let open = || RealDisk::default().open(&path, Open::Write).unwrap();
        let read = |file: &Arc<dyn DiskFile>, position| {
            let mut bytes = [0; 3];
            OnMiss::Fail.read_exact_at(file, &mut bytes, position).map(|()| bytes)
        };
        let file = open();
        // A kernel that can tell needs no estimate.
        if os::read_cached(&earlier, &mut [0], OLD).is_err() {
            let miss = CacheMiss::from_error(read(&file, OLD).unwrap_err()).unwrap();
            file.write_at(b"new", END).unwrap();
            assert_eq!(&read(&file, END).unwrap(), b"new");
            read(&file, OLD).unwrap_err();
            miss.load().unwrap();
            read(&file, OLD + (2 << 20)).unwrap_err();
        }
        assert_eq!(&read(&file, OLD).unwrap(), b"old");
        drop(file);
        assert_eq!(&read(&open(), OLD).unwrap(), b"old");
    }

    #[test]
    fn more_slices_than_one_system_call_takes_are_written() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::default().open(&dir.path().join("a"), Open::CreateNew).unwrap();
        file.write_all_at(&mut vec![IoSlice::new(b"abc"); 3000], 0).unwrap();
        assert!(file.read_to_end_at(0, usize::MAX).unwrap() == b"abc".repeat(3000));
    }

    #[test]
    fn a_file_that_is_open_for_reading_can_be_synced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        fs::write(&path, "1").unwrap();
        RealDisk::default().open(&path, Open::Read).unwrap().sync().unwrap();
        RealDisk::default().sync_dir(dir.path()).unwrap();
        RealDisk::default().sync_dir(&dir.path().join("gone")).unwrap_err();
    }

    #[test]
    fn a_lock_excludes_a_second_one_until_it_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(".lock");
        let first = RealDisk::default().lock(&path).unwrap();
        assert_eq!(RealDisk::default().lock(&path).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        drop(first);
        RealDisk::default().lock(&path).unwrap();
    }

    #[test]
    fn nothing_changes_at_the_path_of_a_directory_that_was_deleted_moved_or_emptied() {
        if os::IS_WINDOWS {
            return;
        }
        let losses: [fn(&Path); 4] = [
            |dir| fs::remove_dir_all(dir).unwrap(),
            |dir| fs::rename(dir, dir.with_extension("moved")).unwrap(),
            |dir| fs::remove_file(dir.join(".lock")).unwrap(),
            |dir| fs::remove_file(dir.join("identity")).unwrap(),
        ];
        for lose in losses {
            let top = tempfile::tempdir().unwrap();
            let (disk, dir) = (RealDisk::default(), top.path().join("data"));
            disk.create_dir_all(&dir).unwrap();
            let lock = disk.lock(&dir.join(".lock")).unwrap();
            disk.open(&dir.join("identity"), Open::CreateNew).unwrap();
            lock.require_file(&dir.join("identity"));
            disk.create_dir_all(&dir.join("a/b")).unwrap();
            lock.check().unwrap();

            lose(&dir);
            fs::create_dir_all(dir.join("theirs")).unwrap();
            let theirs = dir.join("theirs/file");
            fs::write(&theirs, "").unwrap();
            lock.check().unwrap_err();
            drop(lock);
            for result in [
                disk.open(&theirs, Open::Write).map(drop),
                disk.open(&dir.join("new"), Open::Create).map(drop),
                disk.create_dir_all(&dir.join("new")),
                disk.rename(&theirs, &dir.join("new")),
                disk.remove_file(&theirs),
                disk.remove_dir_all(&dir.join("theirs")),
            ] {
                assert!(result.unwrap_err().to_string().contains("deleted or moved"));
            }
            assert!(theirs.exists() && !dir.join("new").exists());
        }
    }

    #[test]
    fn a_read_only_file_cannot_be_written_but_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        let file = RealDisk::default().open(&path, Open::Create).unwrap();
        file.write_at(b"1", 0).unwrap();
        file.set_read_only().unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().readonly(), !os::IS_WINDOWS);
        file.set_modified(1_700_000_000_123).unwrap();
        assert_eq!(file.modified().unwrap(), 1_700_000_000_123);
        // Windows gets such files from other systems.
        let mut permissions = fs::metadata(&path).unwrap().permissions();
        permissions.set_readonly(true);
        fs::set_permissions(&path, permissions).unwrap();
        RealDisk::default().remove_file(&path).unwrap();
    }

    #[test]
    fn listings_contain_types_and_sizes() {
        let dir = tempfile::tempdir().unwrap();
        RealDisk::default().create_dir_all(&dir.path().join("t-0")).unwrap();
        let file = RealDisk::default().open(&dir.path().join("f"), Open::Create).unwrap();
        file.write_at(b"12345", 0).unwrap();
        let mut entries = RealDisk::default().list(dir.path()).unwrap();
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        let entry = |name: &str, is_dir, len| Entry { name: name.to_owned(), is_dir, len };
        assert_eq!(entries, [entry("f", false, 5), entry("t-0", true, 0)]);
        let unsized_entries = RealDisk::default().list_with_some_lengths(dir.path(), &|_| false);
        assert!(unsized_entries.unwrap().contains(&entry("f", false, 0)));
        let (total, usable) = RealDisk::default().space(dir.path()).unwrap();
        assert!(total > 0 && usable <= total);
    }
}
