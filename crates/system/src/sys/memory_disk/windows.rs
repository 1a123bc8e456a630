//! Windows' rules for a disk in memory, from Microsoft's pages on `FILE_RENAME_INFORMATION`,
//! `DeleteFile`, `CreateFile` and the naming of files.
//!
//! They are those of a volume without POSIX semantics, which are the strictest. The process opens files
//! as Rust does, with all kinds of sharing, so it can rename and delete its open files. Another program
//! shares only reading.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_types::SortedMap;
use parking_lot::Mutex;

use super::MemoryDisk;
use crate::sys::disk::{Disk, DiskFile, DiskLock, Entry, Open};
use crate::sys::os;
use crate::sys::random::Random;
use crate::sys::removal::Order;
use crate::sys::windows_disk::WindowsDisk;

/// The scanner holds a file for less than so many milliseconds.
const MAX_SCAN_MS: u64 = 200;
const MAX_NAME_LEN: usize = 255;
/// `ERROR_ACCESS_DENIED`, or `EACCES` in its place.
const ACCESS_DENIED: i32 = if os::IS_WINDOWS { 5 } else { 13 };

/// Why an operation is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refusal {
    /// A folder with an open file cannot be renamed.
    FolderInUse,
    /// An open file cannot be replaced, and neither can a folder.
    TargetInUse,
    /// A deleted file keeps its name until it is closed.
    DeletePending,
    /// So its folder cannot be removed.
    FolderNotEmpty,
    /// Another program holds the file.
    Held,
    /// The name is that of a device, too long, or has a reserved character.
    InvalidName,
}

/// A [`MemoryDisk`] as Windows would show it; clones share it.
#[derive(Clone, Debug)]
pub struct WindowsRules {
    disk: MemoryDisk,
    random: Random,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    handles: Vec<Handle>,
    /// The files that other programs hold, and for how much longer.
    holds: SortedMap<PathBuf, Duration>,
    /// The scanner has just opened the file of one in so many operations.
    scans_one_in: Option<u64>,
    waited: Duration,
    refusals: SortedMap<Refusal, u64>,
    orders: Vec<(PathBuf, Order)>,
}

#[derive(Debug)]
struct Handle {
    path: PathBuf,
    file: Weak<dyn DiskFile>,
    is_deleted: bool,
}

impl State {
    fn open_handles(&mut self) -> impl Iterator<Item = &mut Handle> {
        self.handles.retain(|handle| handle.file.strong_count() > 0);
        self.handles.iter_mut()
    }

    fn handles_of(&mut self, path: &Path) -> impl Iterator<Item = &mut Handle> {
        self.open_handles().filter(move |it| it.path.as_os_str().eq_ignore_ascii_case(path))
    }

    fn refuse_if(&mut self, applies: bool, refusal: Refusal) -> io::Result<()> {
        if !applies {
            return Ok(());
        }
        *self.refusals.entry(refusal).or_default() += 1;
        Err(match refusal {
            Refusal::FolderInUse | Refusal::TargetInUse | Refusal::DeletePending => {
                io::Error::from_raw_os_error(ACCESS_DENIED)
            }
            Refusal::FolderNotEmpty => io::ErrorKind::DirectoryNotEmpty.into(),
            Refusal::Held => io::ErrorKind::ResourceBusy.into(),
            Refusal::InvalidName => io::ErrorKind::InvalidFilename.into(),
        })
    }
}

impl WindowsRules {
    /// The rules, without a scanner.
    pub fn new(disk: &MemoryDisk, random: Random) -> Self {
        Self { disk: disk.clone(), random, state: Arc::default() }
    }

    /// The disk as a process on Windows uses it. Its waits pass only the time of the holds.
    pub fn for_process(&self) -> Arc<dyn Disk> {
        let rules = self.clone();
        WindowsDisk::wrap(Arc::new(self.clone()), self.random.clone(), move |time| {
            rules.state.lock().waited += time;
            rules.pass(time);
        })
    }

    /// From now on, a scanner has just opened the file of one in so many operations.
    pub fn start_scanner(&self, one_in: u64) {
        self.state.lock().scans_one_in = Some(one_in);
    }

    /// Another program holds a file for some time.
    pub fn hold(&self, path: &Path, time: Duration) {
        self.state.lock().holds.insert(self.spelling(path), time);
    }

    /// Time passes for the programs that hold files.
    pub fn pass(&self, time: Duration) {
        self.state.lock().holds.retain(|_, left| {
            *left = left.saturating_sub(time);
            !left.is_zero()
        });
    }

    /// The process has ended, and the system has closed its files.
    pub fn close_files(&self) {
        self.state.lock().handles.clear();
    }

    /// How long processes have waited for files.
    pub fn waited(&self) -> Duration {
        self.state.lock().waited
    }

    /// How often a rule has refused something.
    pub fn refusals(&self, refusal: Refusal) -> u64 {
        self.state.lock().refusals.get(&refusal).copied().unwrap_or(0)
    }

    /// What [`Disk::check_order`] was shown.
    pub fn orders(&self) -> Vec<(PathBuf, Order)> {
        self.state.lock().orders.clone()
    }

    /// The path without dots and spaces at the ends of names, and in the case of the entries that exist.
    fn spelling(&self, path: &Path) -> PathBuf {
        let Some((parent, name)) = path.parent().zip(path.file_name()) else {
            return path.to_owned();
        };
        if self.disk.exists(path) {
            return path.components().collect();
        }
        let parent = self.spelling(parent);
        let name = name.to_string_lossy();
        let name = name.trim_end_matches(['.', ' ']);
        let entries = self.disk.list(&parent).unwrap_or_default();
        let found = entries.iter().find(|entry| entry.name.eq_ignore_ascii_case(name));
        parent.join(found.map_or(name, |entry| &entry.name))
    }

    /// The path on the disk in memory, unless nothing can be done with that name.
    fn resolve(&self, state: &mut State, path: &Path) -> io::Result<PathBuf> {
        let mut names = path.ancestors().filter_map(Path::file_name);
        let is_invalid = names.any(|name| is_invalid(&name.to_string_lossy()));
        state.refuse_if(is_invalid, Refusal::InvalidName)?;
        let path = self.spelling(path);
        let is_pending = state.handles_of(&path).any(|handle| handle.is_deleted);
        state.refuse_if(is_pending, Refusal::DeletePending)?;
        Ok(path)
    }

    fn is_folder(&self, path: &Path) -> bool {
        self.disk.volume.lock().directories.contains_key(path)
    }

    /// True if another program holds this file, or one in this folder. The scanner may come just now.
    fn is_held(&self, state: &mut State, path: &Path) -> bool {
        if state.scans_one_in.is_some_and(|one_in| self.random.below(one_in) == 0) {
            let files =
                if self.is_folder(path) { self.disk.files(path) } else { vec![path.into()] };
            let file = files.get(self.random.below(files.len() as u64) as usize);
            if let Some(file) = file.filter(|file| self.disk.exists(file)) {
                let time = Duration::from_millis(self.random.below(MAX_SCAN_MS));
                state.holds.entry(file.clone()).or_insert(time);
            }
        }
        state.holds.keys().any(|held| held.starts_with(path))
    }

    fn refuse_if_held(&self, state: &mut State, path: &Path) -> io::Result<()> {
        let is_held = self.is_held(state, path);
        state.refuse_if(is_held, Refusal::Held)
    }

    fn delete(&self, state: &mut State, path: &Path, why: Order) -> io::Result<()> {
        self.refuse_if_held(state, path)?;
        self.disk.delete_file(path, why)?;
        state.handles_of(path).for_each(|handle| handle.is_deleted = true);
        Ok(())
    }
}

/// It does not share the broker's list of devices, which it tests.
fn is_invalid(name: &str) -> bool {
    const DEVICES: [&str; 22] = [
        "con", "prn", "aux", "nul", "com1", "com2", "com3", "com4", "com5", "com6", "com7", "com8",
        "com9", "lpt1", "lpt2", "lpt3", "lpt4", "lpt5", "lpt6", "lpt7", "lpt8", "lpt9",
    ];
    let stem = name.split('.').next().unwrap_or(name);
    let is_reserved =
        |byte| matches!(byte, 0..32 | b'<' | b'>' | b':' | b'"' | b'\\' | b'|' | b'?' | b'*');
    name.len() > MAX_NAME_LEN
        || name.bytes().any(is_reserved)
        || DEVICES.iter().any(|device| stem.eq_ignore_ascii_case(device))
}

impl Disk for WindowsRules {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let state = &mut *self.state.lock();
        let path = self.resolve(state, path)?;
        if how != Open::Read {
            self.refuse_if_held(state, &path)?;
        }
        let file = self.disk.open(&path, how)?;
        state.handles.push(Handle { path, file: Arc::downgrade(&file), is_deleted: false });
        Ok(file)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(&self.resolve(&mut self.state.lock(), path)?)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let state = &mut *self.state.lock();
        let path = self.resolve(state, path)?;
        let mut entries = self.disk.list(&path)?;
        let pending = state.open_handles().filter(|handle| handle.is_deleted);
        for handle in pending.filter(|handle| handle.path.parent() == Some(&path)) {
            let name = handle.path.file_name().unwrap().to_string_lossy().into_owned();
            let len = handle.file.upgrade().map_or(Ok(0), |file| file.len())?;
            if entries.iter().all(|entry| entry.name != name) {
                entries.push(Entry { name, is_dir: false, len });
            }
        }
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> bool {
        self.resolve(&mut self.state.lock(), path).is_ok_and(|path| self.disk.exists(&path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let state = &mut *self.state.lock();
        let from = self.resolve(state, from)?;
        if !self.disk.exists(&from) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let to = self.resolve(state, to)?;
        if self.is_folder(&from) {
            let is_open = state.open_handles().any(|handle| handle.path.starts_with(&from));
            let is_in_use = is_open || self.is_held(state, &from);
            state.refuse_if(is_in_use, Refusal::FolderInUse)?;
        } else {
            self.refuse_if_held(state, &from)?;
        }
        let is_open = state.handles_of(&to).next().is_some();
        let is_in_use = is_open || self.is_folder(&to) || self.is_held(state, &to);
        state.refuse_if(is_in_use, Refusal::TargetInUse)?;
        self.disk.rename(&from, &to)?;
        state.handles_of(&from).for_each(|handle| handle.path.clone_from(&to));
        Ok(())
    }

    fn delete_file(&self, path: &Path, why: Order) -> io::Result<()> {
        let state = &mut *self.state.lock();
        let path = self.resolve(state, path)?;
        self.delete(state, &path, why)
    }

    fn delete_dir(&self, path: &Path, why: Order) -> io::Result<()> {
        let state = &mut *self.state.lock();
        let path = self.resolve(state, path)?;
        for file in self.disk.files(&path) {
            self.delete(state, &file, why)?;
        }
        let has_pending = state.open_handles().any(|handle| handle.path.starts_with(&path));
        state.refuse_if(has_pending, Refusal::FolderNotEmpty)?;
        self.disk.delete_dir(&path, why)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(&self.spelling(path))
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        self.disk.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let file = self.open(path, Open::Create)?;
        let lock = self.disk.lock(&self.spelling(path))?;
        Ok(Box::new(WindowsLock { _file: file, _lock: lock }))
    }

    fn check_not_held(&self, path: &Path) -> io::Result<()> {
        let state = &mut *self.state.lock();
        let path = self.resolve(state, path)?;
        self.disk.volume.lock().file(&path)?;
        self.refuse_if_held(state, &path)
    }

    fn check_order(&self, path: &Path, why: Order) {
        self.state.lock().orders.push((path.to_owned(), why));
        self.disk.check_order(path, why);
    }
}

/// Only an administrator can sync a whole volume.
#[derive(Debug)]
struct WindowsLock {
    _file: Arc<dyn DiskFile>,
    _lock: Box<dyn DiskLock>,
}

impl DiskLock for WindowsLock {
    fn can_sync_all(&self) -> bool {
        false
    }

    fn sync_all_beside(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::disk::{is_busy, replace_file};

    fn path(text: &str) -> &Path {
        Path::new(text)
    }

    fn with_two_files(seed: u64) -> WindowsRules {
        let disk = WindowsRules::new(&MemoryDisk::new(), Random::from_seed(seed));
        disk.create_dir_all(path("/d/t")).unwrap();
        replace_file(&disk, path("/d/t/a"), b"a").unwrap();
        replace_file(&disk, path("/d/t/b"), b"b").unwrap();
        disk
    }

    fn is_refused<T>(result: io::Result<T>) -> bool {
        result.is_err_and(|error| is_busy(&error))
    }

    #[test]
    fn a_folder_with_an_open_file_cannot_be_renamed() {
        let disk = with_two_files(0);
        let file = disk.open(path("/d/t/a"), Open::Read).unwrap();
        assert!(is_refused(disk.rename(path("/d/t"), path("/d/u"))));
        assert!(is_refused(disk.rename(path("/d"), path("/e"))));
        drop(file);
        disk.rename(path("/d/t"), path("/d/u")).unwrap();
    }

    #[test]
    fn an_open_file_can_be_renamed_but_not_replaced() {
        let disk = with_two_files(0);
        let file = disk.open(path("/d/t/a"), Open::Read).unwrap();
        disk.rename(path("/d/t/a"), path("/d/t/c")).unwrap();
        assert!(is_refused(disk.rename(path("/d/t/b"), path("/d/t/c"))));
        drop(file);
        disk.rename(path("/d/t/b"), path("/d/t/c")).unwrap();
    }

    #[test]
    fn a_deleted_file_keeps_its_name_and_its_folder_until_it_is_closed() {
        let disk = with_two_files(0);
        let file = disk.open(path("/d/t/a"), Open::Read).unwrap();
        disk.remove_file(path("/d/t/a")).unwrap();
        assert_eq!(disk.list(path("/d/t")).unwrap().len(), 2);
        assert!(is_refused(disk.open(path("/d/t/A"), Open::Create)));
        assert!(is_refused(disk.rename(path("/d/t/b"), path("/d/t/a"))));
        let error = disk.remove_dir_all(path("/d/t")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::DirectoryNotEmpty);
        drop(file);
        disk.open(path("/d/t/a"), Open::CreateNew).unwrap();
        disk.remove_dir_all(path("/d/t")).unwrap();
    }

    #[test]
    fn a_held_file_can_only_be_read() {
        let disk = with_two_files(0);
        let held = path("/d/t/a");
        disk.hold(held, Duration::from_secs(1));
        disk.open(held, Open::Read).unwrap();
        assert!(is_refused(disk.open(held, Open::Write)));
        assert!(is_refused(disk.remove_file(held)));
        assert!(is_refused(disk.check_not_held(held)));
        assert!(is_refused(disk.rename(held, path("/d/t/c"))));
        assert!(is_refused(disk.rename(path("/d/t/b"), held)));
        assert!(is_refused(disk.rename(path("/d/t"), path("/d/u"))));
        assert!(is_refused(disk.remove_dir_all(path("/d/t"))));
        disk.pass(Duration::from_secs(1));
        disk.remove_file(held).unwrap();
    }

    #[test]
    fn the_seed_decides_when_the_scanner_comes() {
        let refusals = |seed| {
            let disk = with_two_files(seed);
            disk.start_scanner(3);
            let attempt = |_| {
                disk.pass(Duration::from_millis(MAX_SCAN_MS));
                is_refused(disk.open(path("/d/t/a"), Open::Write))
            };
            (0..40).map(attempt).collect::<Vec<_>>()
        };
        assert_eq!(refusals(1), refusals(1));
        assert_ne!(refusals(1), refusals(2));
    }

    #[test]
    fn case_and_trailing_dots_make_no_other_name() {
        let disk = with_two_files(0);
        for same in ["/D/T/A", "/d/t./a.", "/d/t/a "] {
            let error = disk.open(path(same), Open::CreateNew).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::AlreadyExists, "{same}");
        }
        disk.create_dir_all(path("/d/New.")).unwrap();
        assert!(disk.list(path("/d")).unwrap().iter().any(|entry| entry.name == "New"));
    }

    #[test]
    fn devices_reserved_characters_and_long_names_are_refused() {
        let disk = with_two_files(0);
        let create = |name: &str| disk.create_dir_all(&path("/d").join(name));
        for name in ["con", "NUL.x-0", "lpt9.-0", "12:00", "a?", &"x".repeat(256)] {
            assert_eq!(create(name).unwrap_err().kind(), io::ErrorKind::InvalidFilename, "{name}");
        }
        for name in ["con-0", "dot.-0", "com10.a-0", &"x".repeat(255)] {
            create(name).unwrap();
        }
    }
}
