//! A disk in memory for tests. It can lose and tear unsynced data, fail at any operation, be full
//! or read-only, and delay reads of data that is not in its cache.
//!
//! A crash can do what POSIX allows, not only what ext4 does:
//! * each 512-byte sector of a file that was written since its last sync is old or new, and the
//!   length of the file is between the old and the new one;
//! * of the names created, renamed and removed in a directory since its last `sync_dir`, the first
//!   ones are durable, in order (a rename is one step).
//!
//! It also checks the order of each removal: see `orders.rs`. `windows.rs` adds Windows' rules.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

mod faults;
mod orders;
#[cfg(test)]
mod tests;
mod windows;

use std::io::{self, IoSlice};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_types::{SortedMap, SortedSet};
use parking_lot::{Condvar, Mutex};

pub use self::faults::{Capacity, Fault};
pub use self::windows::{Refusal, WindowsRules};
use super::disk::{Disk, DiskFile, DiskLock, Entry, Open};
use super::random::Random;
use super::removal::Order;

const SECTOR: usize = 512;
/// The unit of caching.
const PAGE: usize = 4096;
/// Maximum duration of a wait in a test.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A file system in memory; clones share it.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    volume: Arc<Mutex<Volume>>,
    /// Notified when the disk is no longer stalled.
    resumed: Arc<Condvar>,
}

/// The files of a disk at an earlier time.
#[derive(Debug)]
pub struct Snapshot(SortedMap<PathBuf, Directory>);

#[derive(Debug, Default)]
struct Volume {
    /// Directory contents by path, as the process sees them.
    directories: SortedMap<PathBuf, Directory>,
    operations: u64,
    syncs: u64,
    fault: Option<Fault>,
    capacity: Option<Capacity>,
    refusals: u64,
    overflows: u64,
    clock: i64,
    /// Data is evicted after each read.
    forgetful: bool,
    stalled: bool,
    syncs_stalled: bool,
    /// Writes to files below these paths wait.
    stalled_writes: Vec<PathBuf>,
    /// Files below this path are not synced, although that succeeds.
    unsynced: Option<PathBuf>,
    /// Number of reads, writes and syncs that had to wait.
    waits: usize,
    locks: Vec<PathBuf>,
    /// One reference for each open file.
    open: Arc<()>,
    most_open: Option<usize>,
}

#[derive(Debug, Default)]
struct Directory {
    files: SortedMap<String, Arc<Mutex<Contents>>>,
    /// The steps since the last sync, oldest first, each with what its names meant before. A crash
    /// can undo the last ones.
    history: Vec<Vec<Name>>,
}

/// A name in a directory, and its file if there is one.
type Name = (String, Option<Arc<Mutex<Contents>>>);

#[derive(Clone, Debug, Default)]
struct Contents {
    now: Vec<u8>,
    synced: Vec<u8>,
    /// So many bytes at the start are known to be synced, and need not be copied again.
    unchanged: usize,
    modified: i64,
    read_only: bool,
    /// See [`Capacity::counts`].
    is_counted: bool,
    /// Pages that are not in memory.
    cold: SortedSet<usize>,
}

impl MemoryDisk {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// The disk in the type that the tested code needs.
    pub fn shared(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    /// Number of changes so far: the points at which a test can let it fail.
    pub fn operations(&self) -> u64 {
        self.volume.lock().operations
    }

    /// Sets a failure.
    pub fn break_with(&self, fault: Fault) {
        self.volume.lock().fault = Some(fault);
    }

    /// Limits the space from now on; `None` ends that.
    pub fn set_capacity(&self, capacity: Option<Capacity>) {
        let mut volume = self.volume.lock();
        volume.capacity = capacity;
        for (at, directory) in &volume.directories {
            for (name, contents) in &directory.files {
                contents.lock().is_counted = volume.counts(&at.join(name));
            }
        }
    }

    /// Number of writes that have exceeded the [`Capacity`].
    pub fn overflows(&self) -> u64 {
        self.volume.lock().overflows
    }

    /// Number of changes that a [`Fault`] has failed.
    pub fn refusals(&self) -> u64 {
        self.volume.lock().refusals
    }

    /// Number of syncs of files and directories.
    pub fn syncs(&self) -> u64 {
        self.volume.lock().syncs
    }

    /// Number of files that are open.
    pub fn open_files(&self) -> usize {
        Arc::strong_count(&self.volume.lock().open) - 1
    }

    /// Descriptors are exhausted when so many files are open.
    pub fn allow_open(&self, most: usize) {
        self.volume.lock().most_open = Some(most);
    }

    /// Ends the failure. Its consequences stay.
    pub fn repair(&self) {
        self.volume.lock().fault = None;
    }

    /// The process has ended: its writes are kept. Ends the failure and releases all locks.
    pub fn process_killed(&self) {
        let mut volume = self.volume.lock();
        volume.fault = None;
        volume.locks.clear();
    }

    /// A power failure: unsynced data is lost or torn at random. Ends the failure and releases all
    /// locks.
    pub fn power_lost(&self, random: &Random) {
        self.process_killed();
        let mut volume = self.volume.lock();
        for directory in volume.directories.values_mut() {
            let states = directory.history.len() as u64;
            directory.undo(random.below(states + 1) as usize);
            for contents in directory.files.values() {
                contents.lock().lose(random);
            }
        }
    }

    /// Removes the contents of a file from the cache.
    pub fn evict(&self, path: &Path) {
        let contents = self.volume.lock().file(path).unwrap();
        let mut contents = contents.lock();
        contents.cold = (0..contents.now.len().div_ceil(PAGE)).collect();
    }

    /// From now on, data is removed from the cache after each read.
    pub fn forget_at_once(&self) {
        self.volume.lock().forgetful = true;
    }

    /// Reads of data that is not in the cache wait until [`Self::resume`].
    pub fn stall(&self) {
        self.volume.lock().stalled = true;
    }

    /// Syncs wait until [`Self::resume`].
    pub fn stall_syncs(&self) {
        self.volume.lock().syncs_stalled = true;
    }

    /// Makes writes to files below these paths wait, and lets all other writes continue.
    pub fn stall_writes(&self, under: &[PathBuf]) {
        self.volume.lock().stalled_writes = under.to_vec();
        self.resumed.notify_all();
    }

    /// From now on, syncs of files below `path` do nothing, as if the tested code forgot them.
    pub fn ignore_syncs(&self, path: &Path) {
        self.volume.lock().unsynced = Some(path.to_owned());
    }

    /// Number of reads, writes and syncs that had to wait.
    pub fn waits(&self) -> usize {
        self.volume.lock().waits
    }

    /// Ends [`Self::stall`] and [`Self::stall_syncs`].
    pub fn resume(&self) {
        let mut volume = self.volume.lock();
        (volume.stalled, volume.syncs_stalled) = (false, false);
        drop(volume);
        self.resumed.notify_all();
    }

    /// Changes a file without the knowledge of the tested code.
    pub fn tamper(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let contents = self.volume.lock().file(path).unwrap();
        let mut contents = contents.lock();
        change(&mut contents.now);
        contents.unchanged = 0;
        contents.sync();
    }

    /// The contents of a file as the process sees them.
    pub fn bytes(&self, path: &Path) -> Vec<u8> {
        let contents = self.volume.lock().file(path).unwrap();
        contents.lock().now.clone()
    }

    /// The paths of all files below a directory, in order.
    pub fn files(&self, under: &Path) -> Vec<PathBuf> {
        let volume = self.volume.lock();
        let directories = volume.directories.iter().filter(|(at, _)| at.starts_with(under));
        directories.flat_map(|(at, it)| it.files.keys().map(|name| at.join(name))).collect()
    }

    /// Flips bits of one byte, in memory and on the medium. Nothing is synced by that.
    pub fn flip(&self, path: &Path, position: usize, bits: u8) {
        let contents = self.volume.lock().file(path).unwrap();
        let Contents { now, synced, .. } = &mut *contents.lock();
        if synced.get(position) == Some(&now[position]) {
            synced[position] ^= bits;
        }
        now[position] ^= bits;
    }

    /// Removes a file for good, without the knowledge of the tested code.
    pub fn lose(&self, path: &Path) {
        let (parent, name) = split(path).unwrap();
        let mut volume = self.volume.lock();
        let directory = volume.directory(&parent).unwrap();
        directory.set((name, None));
        directory.history.clear();
    }

    /// The operating system writes everything below a directory to the medium.
    pub fn write_back(&self, under: &Path) {
        self.volume.lock().sync_below(under);
    }

    /// A copy of all files as the process sees them.
    pub fn snapshot(&self) -> Snapshot {
        let copy = |(name, contents): (&String, &Arc<Mutex<Contents>>)| {
            let mut contents = contents.lock().clone();
            contents.sync();
            (name.clone(), Arc::new(Mutex::new(contents)))
        };
        let volume = self.volume.lock();
        let directories = volume.directories.iter().map(|(at, directory)| {
            let files = directory.files.iter().map(copy).collect();
            (at.clone(), Directory { files, history: Vec::new() })
        });
        Snapshot(directories.collect())
    }

    /// Replaces everything below a directory with what the snapshot has there.
    pub fn restore(&self, snapshot: Snapshot, under: &Path) {
        let directories = &mut self.volume.lock().directories;
        directories.retain(|at, _| !at.starts_with(under));
        directories.extend(snapshot.0.into_iter().filter(|(at, _)| at.starts_with(under)));
    }
}

impl Directory {
    /// Gives names other files, or none, in one step.
    fn change(&mut self, names: impl IntoIterator<Item = Name>) {
        let step = names.into_iter().map(|name| self.set(name)).collect();
        self.history.push(step);
    }

    /// Returns what the name meant before.
    fn set(&mut self, (name, file): Name) -> Name {
        let before = match file {
            Some(file) => self.files.insert(name.clone(), file),
            None => self.files.remove(&name),
        };
        (name, before)
    }

    /// Undoes all steps but the first `kept`, which are durable now.
    fn undo(&mut self, kept: usize) {
        let steps = std::mem::take(&mut self.history).into_iter().skip(kept);
        for name in steps.flatten().rev() {
            self.set(name);
        }
    }
}

impl Contents {
    fn sync(&mut self) {
        self.synced.truncate(self.unchanged);
        self.synced.extend_from_slice(&self.now[self.unchanged..]);
        self.unchanged = self.now.len();
    }

    fn pages(position: u64, len: usize) -> std::ops::Range<usize> {
        let start = position as usize;
        start / PAGE..(start + len).div_ceil(PAGE)
    }

    fn is_cold(&self, position: u64, len: usize) -> bool {
        self.cold.range(Self::pages(position, len)).next().is_some()
    }

    fn lose(&mut self, random: &Random) {
        let (short, long) =
            (self.synced.len().min(self.now.len()), self.synced.len().max(self.now.len()));
        let len = match random.below(4) {
            0 => self.synced.len(),
            1 => self.now.len(),
            _ => short + random.below((long - short) as u64 + 1) as usize,
        };
        let mut survived = vec![0; len];
        for (index, sector) in survived.chunks_mut(SECTOR).enumerate() {
            let source = if random.below(3) == 0 { &self.synced } else { &self.now };
            let rest = source.get(index * SECTOR..).unwrap_or_default();
            let count = rest.len().min(sector.len());
            sector[..count].copy_from_slice(&rest[..count]);
        }
        self.synced.clone_from(&survived);
        self.now = survived;
    }
}

impl Volume {
    /// Counts a change. Returns an error if it must fail, with whether a write leaves a part of its
    /// bytes.
    fn mutate(&mut self, path: &Path) -> Result<(), (io::Error, bool)> {
        self.clock += 1;
        if let Some(fault) = self.fault.as_mut().filter(|fault| path.starts_with(&fault.under)) {
            if fault.after == 0 {
                self.refusals += 1;
                return Err((fault.kind.into(), fault.tears));
            }
            fault.after -= 1;
        }
        self.operations += 1;
        Ok(())
    }

    fn counts(&self, path: &Path) -> bool {
        self.capacity.is_some_and(|capacity| (capacity.counts)(path))
    }

    /// The bytes of all files, and those that are left of the capacity.
    fn used_and_free(&self) -> Option<(u64, u64)> {
        let (mut used, mut free) = (0, self.capacity?.bytes);
        for contents in self.directories.values().flat_map(|it| it.files.values()) {
            let contents = contents.lock();
            used += contents.now.len() as u64;
            free = free.saturating_sub(contents.now.len() as u64 * u64::from(contents.is_counted));
        }
        Some((used, free))
    }

    fn mutate_name(&mut self, path: &Path) -> io::Result<()> {
        self.mutate(path).map_err(|(error, _)| error)
    }

    fn look(&self, path: &Path) -> io::Result<()> {
        match self.fault.as_ref().filter(|fault| path.starts_with(&fault.under)) {
            Some(fault) if fault.reads && fault.after == 0 => Err(fault.kind.into()),
            _ => Ok(()),
        }
    }

    fn file(&self, path: &Path) -> io::Result<Arc<Mutex<Contents>>> {
        let (parent, name) = split(path)?;
        let found = self.directories.get(&parent).and_then(|directory| directory.files.get(&name));
        found.cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn directory(&mut self, path: &Path) -> io::Result<&mut Directory> {
        self.directories.get_mut(path).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sync_below(&mut self, directory: &Path) {
        for (at, below) in &mut self.directories {
            if at.starts_with(directory) {
                below.history.clear();
                below.files.values().for_each(|contents| contents.lock().sync());
            }
        }
    }

    fn has_subdirectories(&self, path: &Path) -> bool {
        self.directories.keys().any(|at| at != path && at.starts_with(path))
    }

    fn rename_directory(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        if self.directories.get(to).is_some_and(|at| !at.files.is_empty())
            || self.has_subdirectories(to)
        {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        let moved: Vec<_> =
            self.directories.keys().filter(|at| at.starts_with(from)).cloned().collect();
        for old in moved {
            let rest = old.strip_prefix(from).map_err(|_| io::ErrorKind::NotFound)?;
            let new = if rest.is_empty() { to.to_owned() } else { to.join(rest) };
            if let Some(directory) = self.directories.remove(&old) {
                self.directories.insert(new, directory);
            }
        }
        Ok(())
    }
}

fn normal(path: &Path) -> PathBuf {
    path.components().filter(|part| !matches!(part, Component::CurDir)).collect()
}

fn split(path: &Path) -> io::Result<(PathBuf, String)> {
    let path = normal(path);
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?.to_string_lossy().into_owned();
    Ok((path.parent().map_or_default(Path::to_owned), name))
}

impl Disk for MemoryDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let path = normal(path);
        let mut volume = self.volume.lock();
        volume.look(&path)?;
        let open = volume.open.clone();
        if volume.most_open.is_some_and(|most| Arc::strong_count(&open) - 2 >= most) {
            return Err(io::Error::from_raw_os_error(super::os::files::EXHAUSTED[0]));
        }
        let contents = match (volume.file(&path), how) {
            (Ok(_), Open::CreateNew) => return Err(io::ErrorKind::AlreadyExists.into()),
            (Ok(contents), how) => {
                if how != Open::Read && contents.lock().read_only {
                    return Err(io::ErrorKind::PermissionDenied.into());
                }
                contents
            }
            (Err(error), Open::Read | Open::Write) => return Err(error),
            (Err(_), Open::Create | Open::CreateNew) => {
                volume.mutate_name(&path)?;
                let (parent, name) = split(&path)?;
                let (modified, is_counted) = (volume.clock, volume.counts(&path));
                let contents = Contents { modified, is_counted, ..Contents::default() };
                let contents = Arc::new(Mutex::new(contents));
                volume.directory(&parent)?.change([(name, Some(contents.clone()))]);
                contents
            }
        };
        let writable = how != Open::Read;
        let (volume, resumed) = (self.volume.clone(), self.resumed.clone());
        Ok(Arc::new(MemoryFile { volume, resumed, path, contents, writable, _open: open }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let path = normal(path);
        let mut volume = self.volume.lock();
        if volume.directories.contains_key(&path) {
            return Ok(());
        }
        volume.mutate_name(&path)?;
        for ancestor in path.ancestors() {
            volume.directories.entry(ancestor.to_owned()).or_default();
        }
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let path = normal(path);
        let volume = self.volume.lock();
        volume.look(&path)?;
        let directory = volume.directories.get(&path).ok_or(io::ErrorKind::NotFound)?;
        let files = directory.files.iter().map(|(name, contents)| Entry {
            name: name.clone(),
            is_dir: false,
            len: contents.lock().now.len() as u64,
        });
        let below = volume.directories.keys().filter(|at| at.parent() == Some(&*path));
        let directories = below.filter_map(|at| {
            let name = at.file_name()?.to_string_lossy().into_owned();
            Some(Entry { name, is_dir: true, len: 0 })
        });
        Ok(files.chain(directories).collect())
    }

    fn exists(&self, path: &Path) -> bool {
        let volume = self.volume.lock();
        volume.directories.contains_key(&normal(path)) || volume.file(path).is_ok()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (from, to) = (normal(from), normal(to));
        let mut volume = self.volume.lock();
        volume.mutate_name(&from)?;
        if volume.directories.contains_key(&from) {
            return volume.rename_directory(&from, &to);
        }
        let (old_parent, old) = split(&from)?;
        let (new_parent, new) = split(&to)?;
        let contents = volume.file(&from)?;
        if !volume.directories.contains_key(&new_parent) {
            return Err(io::ErrorKind::NotFound.into());
        }
        contents.lock().is_counted = volume.counts(&to);
        let (removed, added) = ((old, None), (new, Some(contents)));
        if old_parent == new_parent {
            volume.directory(&old_parent)?.change([removed, added]);
        } else {
            volume.directory(&old_parent)?.change([removed]);
            volume.directory(&new_parent)?.change([added]);
        }
        Ok(())
    }

    fn delete_file(&self, path: &Path, why: Order) -> io::Result<()> {
        self.check_order(path, why);
        let mut volume = self.volume.lock();
        volume.file(path)?;
        volume.mutate_name(&normal(path))?;
        let (parent, name) = split(path)?;
        volume.directory(&parent)?.change([(name, None)]);
        Ok(())
    }

    fn delete_dir(&self, path: &Path, why: Order) -> io::Result<()> {
        self.check_order(path, why);
        let path = normal(path);
        let mut volume = self.volume.lock();
        if !volume.directories.contains_key(&path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        volume.mutate_name(&path)?;
        volume.directories.retain(|at, _| !at.starts_with(&path));
        Ok(())
    }

    fn check_order(&self, path: &Path, why: Order) {
        self.volume.lock().check_deletion(&normal(path), why);
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let path = normal(path);
        let mut volume = self.volume.lock();
        volume.mutate_name(&path)?;
        volume.syncs += 1;
        volume.directories.get_mut(&path).ok_or(io::ErrorKind::NotFound)?.history.clear();
        Ok(())
    }

    fn space(&self, _: &Path) -> io::Result<(u64, u64)> {
        let space = self.volume.lock().used_and_free();
        Ok(space.map_or((1 << 40, 1 << 39), |(used, free)| (used + free, free)))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.open(path, Open::Create)?;
        let path = normal(path);
        let mut volume = self.volume.lock();
        if volume.locks.contains(&path) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        volume.locks.push(path.clone());
        Ok(Box::new(MemoryLock { volume: self.volume.clone(), path }))
    }
}

#[derive(Debug)]
struct MemoryLock {
    volume: Arc<Mutex<Volume>>,
    path: PathBuf,
}

impl DiskLock for MemoryLock {
    fn can_sync_all(&self) -> bool {
        true
    }

    fn sync_all_beside(&self) -> io::Result<()> {
        let directory = self.path.parent().unwrap_or(&self.path);
        let mut volume = self.volume.lock();
        // A failure in a lower directory affects this one, too.
        let broken = volume.fault.as_ref().map(|fault| fault.under.clone());
        let broken = broken.filter(|under| under.starts_with(directory));
        volume.mutate_name(broken.as_deref().unwrap_or(directory))?;
        volume.sync_below(directory);
        Ok(())
    }
}

impl Drop for MemoryLock {
    fn drop(&mut self) {
        self.volume.lock().locks.retain(|held| *held != self.path);
    }
}

#[derive(Debug)]
struct MemoryFile {
    volume: Arc<Mutex<Volume>>,
    resumed: Arc<Condvar>,
    path: PathBuf,
    contents: Arc<Mutex<Contents>>,
    writable: bool,
    _open: Arc<()>,
}

impl MemoryFile {
    fn mutate(&self) -> Result<i64, (io::Error, bool)> {
        if !self.writable {
            return Err((io::ErrorKind::PermissionDenied.into(), false));
        }
        let mut volume = self.volume.lock();
        volume.mutate(&self.path)?;
        Ok(volume.clock)
    }

    fn wait_until_writable(&self) -> io::Result<()> {
        let is_stalled = |volume: &mut Volume| {
            volume.stalled_writes.iter().any(|under| self.path.starts_with(under))
        };
        let mut volume = self.volume.lock();
        if is_stalled(&mut volume) {
            volume.waits += 1;
            if self.resumed.wait_while_for(&mut volume, is_stalled, 3 * TIMEOUT).timed_out() {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        Ok(())
    }

    /// The length up to which the file can grow, if that is less than `wanted`.
    fn limit(&self, wanted: u64) -> Option<u64> {
        let len = Some(self.contents.lock()).filter(|it| it.is_counted)?.now.len() as u64;
        let mut volume = self.volume.lock();
        let limit = Some(len + volume.used_and_free()?.1).filter(|limit| *limit < wanted)?;
        volume.overflows += 1;
        Some(limit)
    }
}

impl DiskFile for MemoryFile {
    fn len(&self) -> io::Result<u64> {
        self.volume.lock().look(&self.path)?;
        Ok(self.contents.lock().now.len() as u64)
    }

    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let mut volume = self.volume.lock();
        while volume.stalled && self.contents.lock().is_cold(position, into.len()) {
            volume.waits += 1;
            let waited = self.resumed.wait_for(&mut volume, TIMEOUT);
            if waited.timed_out() {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        volume.look(&self.path)?;
        let mut contents = self.contents.lock();
        if !volume.forgetful {
            let pages = Contents::pages(position, into.len());
            contents.cold.retain(|page| !pages.contains(page));
        }
        drop(volume);
        let rest = contents.now.get(position as usize..).unwrap_or_default();
        let count = rest.len().min(into.len());
        into[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn try_read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        if self.contents.lock().is_cold(position, into.len()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.read_at(into, position)
    }

    fn write_all_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.wait_until_writable()?;
        let mut bytes: Vec<u8> = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
        let failed = match self.mutate() {
            Ok(now) => {
                self.contents.lock().modified = now;
                self.limit(position + bytes.len() as u64).map(|limit| {
                    bytes.truncate(limit.saturating_sub(position) as usize);
                    io::ErrorKind::StorageFull.into()
                })
            }
            Err((error, tears)) => {
                bytes.truncate(if tears { bytes.len() / 2 } else { 0 });
                Some(error)
            }
        };
        let mut contents = self.contents.lock();
        let (start, end) = (position as usize, position as usize + bytes.len());
        if !bytes.is_empty() {
            let len = contents.now.len().max(end);
            contents.now.resize(len, 0);
            contents.now[start..end].copy_from_slice(&bytes);
            contents.unchanged = contents.unchanged.min(start);
        }
        failed.map_or(Ok(()), Err)
    }

    fn resize(&self, len: u64, why: Order) -> io::Result<()> {
        self.volume.lock().check_cut(&self.contents, len, why);
        self.mutate().map_err(|(error, _)| error)?;
        let mut contents = self.contents.lock();
        contents.now.resize(len as usize, 0);
        contents.unchanged = contents.unchanged.min(len as usize);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        // As in POSIX, a file that is open for reading can be synced.
        let mut volume = self.volume.lock();
        while volume.syncs_stalled {
            volume.waits += 1;
            if self.resumed.wait_for(&mut volume, TIMEOUT).timed_out() {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        volume.mutate(&self.path).map_err(|(error, _)| error)?;
        volume.syncs += 1;
        let is_ignored = volume.unsynced.as_ref().is_some_and(|path| self.path.starts_with(path));
        drop(volume);
        if !is_ignored {
            self.contents.lock().sync();
        }
        Ok(())
    }

    fn modified(&self) -> io::Result<i64> {
        Ok(self.contents.lock().modified)
    }

    fn set_modified(&self, millis: i64) -> io::Result<()> {
        self.mutate().map_err(|(error, _)| error)?;
        self.contents.lock().modified = millis;
        Ok(())
    }

    fn set_read_only(&self) -> io::Result<()> {
        self.mutate().map_err(|(error, _)| error)?;
        self.contents.lock().read_only = true;
        Ok(())
    }

    fn descriptor(&self) -> Option<&std::fs::File> {
        None
    }
}
