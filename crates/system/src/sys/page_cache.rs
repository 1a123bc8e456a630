//! Reads that do not wait for the disk.
//!
//! A thread that serves many connections, or holds a lock that producers need, must
//! not wait for the disk. It reads with [`OnMiss::Fail`]. The [`CacheMiss`] that it gets is
//! loaded on another thread, and then the operation starts over: see [`CacheMisses`].

use std::io;
use std::sync::Arc;

use super::disk::DiskFile;
use super::os;
use super::tasks::{self, CancelOnDrop};

/// Bytes between the pages that are examined to tell whether a range is in memory: what was written
/// together is evicted together.
const SAMPLE: usize = 256 * 1024;

/// Bytes that one read loads.
const PIECE: usize = 64 * 1024;

/// A miss loads the whole block of so many bytes that it lies in.
const SURROUNDINGS: usize = 1024 * 1024;

/// One attempt of an operation keeps at most this many files open for its misses. A fetch can miss
/// in more partitions than the process has descriptors.
const HELD_MISSES: usize = 32;

/// What a read does when its bytes are not in the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnMiss {
    /// Wait for the disk.
    Wait,
    /// Fail with a [`CacheMiss`].
    Fail,
}

/// What a read needs, and cannot get without waiting for the disk.
#[derive(thiserror::Error)]
pub enum CacheMiss {
    /// Bytes of a file that are not in memory.
    #[error("byte {position} of {file:?} is not in memory")]
    Bytes { file: Arc<dyn DiskFile>, position: u64, len: usize },
    /// Work that reads files, such as a check of what the read depends on.
    #[error("the read must wait for other work")]
    Work(Box<dyn Fn() -> io::Result<()> + Send + Sync>),
}

impl std::fmt::Debug for CacheMiss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

impl OnMiss {
    /// Reads up to the length of `into` from `position`, and returns the number of bytes.
    pub fn read_at(
        self,
        file: &Arc<dyn DiskFile>,
        into: &mut [u8],
        position: u64,
    ) -> io::Result<usize> {
        match self {
            Self::Wait => file.read_at(into, position),
            Self::Fail => file.try_read_at(into, position).map_err(|error| {
                if error.kind() != io::ErrorKind::WouldBlock {
                    return error;
                }
                let (file, len) = (Arc::clone(file), into.len());
                io::Error::new(error.kind(), CacheMiss::Bytes { file, position, len })
            }),
        }
    }

    /// Reads exactly the length of `into`; `UnexpectedEof` if the file is shorter.
    pub fn read_exact_at(
        self,
        file: &Arc<dyn DiskFile>,
        into: &mut [u8],
        position: u64,
    ) -> io::Result<()> {
        if self.read_at(file, into, position)? == into.len() {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::UnexpectedEof, "file is shorter than expected"))
    }
}

impl CacheMiss {
    /// What a read with [`OnMiss::Fail`] missed; or its error, if it has another.
    pub fn from_error(error: io::Error) -> Result<Self, io::Error> {
        error.downcast()
    }

    /// Reads the missing bytes and their surroundings into memory. Waits for the disk.
    pub fn load(&self) -> io::Result<()> {
        match self {
            Self::Bytes { file, position, len } => {
                let before = (position % SURROUNDINGS as u64) as usize;
                let len = (before + len).next_multiple_of(SURROUNDINGS);
                load(&**file, position - before as u64, len)
            }
            Self::Work(work) => work(),
        }
    }

    /// Lets go of the file. Its bytes are then loaded only if something else has kept it open, as
    /// logs do while they have enough descriptors.
    fn without_open_file(self) -> Self {
        let Self::Bytes { file, position, len } = self else { return self };
        let file = Arc::downgrade(&file);
        Self::Work(Box::new(move || match file.upgrade() {
            Some(file) => Self::Bytes { file, position, len }.load(),
            None => Ok(()),
        }))
    }
}

/// The misses of one operation, which starts over when they have been loaded.
///
/// Each attempt reads with [`Self::on_miss`] and adds what it missed. When the retries are used up,
/// because pages are evicted as fast as they are loaded, or when the disk fails, the next
/// attempt waits for the disk and returns its error.
#[derive(Debug)]
pub struct CacheMisses {
    retries: usize,
    missing: Vec<CacheMiss>,
    /// The lowest number of misses that an earlier attempt has had.
    fewest: usize,
}

/// Enough for a read in one place: its index entries, then its batches.
impl Default for CacheMisses {
    fn default() -> Self {
        Self::with_retries(8)
    }
}

impl CacheMisses {
    /// For an operation that needs up to `retries` loads, one after another.
    pub fn with_retries(retries: usize) -> Self {
        Self { retries, missing: Vec::new(), fewest: usize::MAX }
    }

    /// What reads of the next attempt do.
    pub fn on_miss(&self) -> OnMiss {
        if self.retries == 0 { OnMiss::Wait } else { OnMiss::Fail }
    }

    /// Adds what the present attempt missed.
    pub fn add(&mut self, miss: CacheMiss) {
        let may_hold_file = self.missing.len() < HELD_MISSES;
        self.missing.push(if may_hold_file { miss } else { miss.without_open_file() });
    }

    /// True when the present attempt has missed nothing.
    pub fn is_empty(&self) -> bool {
        self.missing.is_empty()
    }

    /// Loads what was missed, on this thread.
    pub fn load(&mut self) {
        let missing = std::mem::take(&mut self.missing);
        self.loaded(missing.len(), missing.iter().try_for_each(CacheMiss::load));
    }

    /// Loads what was missed, on a thread that may block.
    pub async fn load_elsewhere(&mut self) {
        let missing = std::mem::take(&mut self.missing);
        let count = missing.len();
        let result = run_blocking(move || missing.iter().try_for_each(CacheMiss::load)).await;
        self.loaded(count, result);
    }

    fn loaded(&mut self, count: usize, result: io::Result<()>) {
        // So many misses may need several loads. These cost no retry as long as they make progress.
        let is_catching_up = count > HELD_MISSES && count < self.fewest;
        self.fewest = self.fewest.min(count);
        if result.is_err() {
            self.retries = 0;
        } else if !is_catching_up {
            self.retries = self.retries.saturating_sub(1);
        }
    }
}

/// False when bytes of the range must be read from the disk. It examines samples only, and not the
/// first bytes: the caller has read those, or they were appended last.
pub fn is_in_memory(file: &dyn DiskFile, position: u64, len: usize) -> bool {
    let ends = (SAMPLE..len).step_by(SAMPLE).chain([len]);
    let mut samples = ends.map(|end| position + end.saturating_sub(1) as u64);
    samples.all(|at| match file.try_read_at(&mut [0], at) {
        Err(error) => error.kind() != io::ErrorKind::WouldBlock,
        Ok(_) => true,
    })
}

/// Reads the range into memory. Waits for the disk.
///
/// All of it is read, not only announced with `posix_fadvise`: what the system reads ahead by itself
/// lies in larger pages, which are sent at half the cost.
pub fn load(file: &dyn DiskFile, position: u64, len: usize) -> io::Result<()> {
    let mut done = file.load_without_copy(position, len);
    let mut piece = vec![0; PIECE.min(len - done)];
    while done < len {
        let wanted = piece.len().min(len - done);
        match file.read_at(piece.get_mut(..wanted).unwrap_or_default(), position + done as u64)? {
            0 => break,
            count => done += count,
        }
    }
    Ok(())
}

/// Reads like [`DiskFile::read_at`], but from the disk itself where the system can, and leaves the
/// page cache as it is. The file must have been opened for such reads alone.
pub fn read_past_cache(file: &dyn DiskFile, into: &mut [u8], position: u64) -> io::Result<usize> {
    match file.descriptor().map(|descriptor| os::read_direct(descriptor, into, position)) {
        Some(Err(error)) if error.kind() == io::ErrorKind::Unsupported => {}
        Some(read) => return read,
        None => {}
    }
    file.read_at(into, position)
}

/// Runs work that waits for disks on one of the runtime's few blocking threads (see
/// [`super::thread`]). Work that has not begun when the caller is dropped is cancelled, so that
/// the queue is never longer than the number of callers.
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let mut task = CancelOnDrop(tasks::blocking(work));
    (&mut task.0).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc;

    use super::*;
    use crate::sys::disk::{Disk as _, Open};
    use crate::sys::memory_disk::{Fault, MemoryDisk};

    #[test]
    fn reads_fail_until_the_missing_bytes_are_loaded() {
        let disk = MemoryDisk::new();
        disk.create_dir_all(Path::new("/d")).unwrap();
        let file = disk.open(Path::new("/d/f"), Open::Create).unwrap();
        file.write_at(&vec![7; 3 * SURROUNDINGS], 0).unwrap();
        assert!(is_in_memory(&*file, 0, 3 * SURROUNDINGS));
        disk.evict(Path::new("/d/f"));
        let place = 5 * SURROUNDINGS as u64 / 2;
        let read = || OnMiss::Fail.read_exact_at(&file, &mut [0; 10], place);
        let miss = CacheMiss::from_error(read().unwrap_err()).unwrap();
        assert!(!is_in_memory(&*file, place, 10));
        miss.load().unwrap();
        read().unwrap();
        assert!(is_in_memory(&*file, 2 * SURROUNDINGS as u64, SURROUNDINGS));
        assert!(!is_in_memory(&*file, SURROUNDINGS as u64, 2 * SURROUNDINGS));
        assert!(!is_in_memory(&*file, SURROUNDINGS as u64, SURROUNDINGS));
        load(&*file, 0, 9 * SURROUNDINGS).unwrap();
        assert!(is_in_memory(&*file, 0, 9 * SURROUNDINGS));
        disk.evict(Path::new("/d/f"));
        let border = SURROUNDINGS as u64 - 5;
        file.read_at(&mut [0; 5], border).unwrap();
        let read = || OnMiss::Fail.read_exact_at(&file, &mut [0; 10], border);
        CacheMiss::from_error(read().unwrap_err()).unwrap().load().unwrap();
        read().unwrap();
        load(&*file, 0, 9 * SURROUNDINGS).unwrap();
        let beyond = OnMiss::Fail.read_exact_at(&file, &mut [0; 1], 3 * SURROUNDINGS as u64);
        let error = CacheMiss::from_error(beyond.unwrap_err()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn an_operation_blocks_after_all_retries_or_a_disk_error() {
        let disk = MemoryDisk::new();
        disk.create_dir_all(Path::new("/d")).unwrap();
        let file = disk.open(Path::new("/d/f"), Open::Create).unwrap();
        file.write_at(&[7; 10], 0).unwrap();
        let miss = |misses: &mut CacheMisses| {
            disk.evict(Path::new("/d/f"));
            let read = misses.on_miss().read_exact_at(&file, &mut [0; 10], 0);
            misses.add(CacheMiss::from_error(read.unwrap_err()).unwrap());
        };
        let mut misses = CacheMisses::with_retries(2);
        for _ in 0..2 {
            miss(&mut misses);
            assert!(!misses.is_empty());
            misses.load();
            assert!(misses.is_empty());
        }
        assert_eq!(misses.on_miss(), OnMiss::Wait);
        let mut misses = CacheMisses::default();
        miss(&mut misses);
        disk.break_with(Fault::stop(0));
        misses.load();
        assert_eq!(misses.on_miss(), OnMiss::Wait);
    }

    #[test]
    fn an_operation_can_miss_in_more_files_than_can_be_open() {
        let disk = MemoryDisk::new();
        disk.create_dir_all(Path::new("/d")).unwrap();
        let paths = Vec::from_iter((0..500).map(|number| format!("/d/{number}")));
        for path in paths.iter().map(Path::new) {
            disk.open(path, Open::Create).unwrap().write_at(&[7; 10], 0).unwrap();
            disk.evict(path);
        }
        disk.allow_open(40);
        let mut misses = CacheMisses::default();
        loop {
            assert_eq!(misses.on_miss(), OnMiss::Fail, "no attempt may wait for the disk");
            for path in &paths {
                let file = disk.open(Path::new(path), Open::Read).unwrap();
                if let Err(error) = OnMiss::Fail.read_exact_at(&file, &mut [0; 10], 0) {
                    misses.add(CacheMiss::from_error(error).unwrap());
                }
            }
            if misses.is_empty() {
                break;
            }
            misses.load();
        }
    }

    #[test]
    fn queued_work_of_a_dropped_caller_is_cancelled() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.max_blocking_threads(1).build().unwrap().block_on(async {
            let (release, held) = mpsc::channel();
            let first = tokio::spawn(run_blocking(move || held.recv().map_err(io::Error::other)));
            tokio::task::yield_now().await;
            let begun = Arc::new(AtomicBool::new(false));
            let seen = Arc::clone(&begun);
            let second = tokio::spawn(run_blocking(move || {
                seen.store(true, Ordering::Release);
                Ok(())
            }));
            tokio::task::yield_now().await;
            second.abort();
            assert!(second.await.unwrap_err().is_cancelled());
            release.send(()).unwrap();
            first.await.unwrap().unwrap();
            run_blocking(|| Ok(())).await.unwrap();
            assert!(!begun.load(Ordering::Acquire));
        });
    }
}
