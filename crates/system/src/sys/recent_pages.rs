//! An estimate of the page cache, for files of which the system cannot tell whether a read would
//! wait for the disk: on overlayfs, on tmpfs (which can be swapped out), and outside Linux.
//!
//! A page counts as cached if this process has written or read it recently. So consumers at the end
//! of a log are served on the network thread, and everything else is loaded on another one first.
//! A wrong estimate costs time only.
//!
//! The table belongs to the process and not to an open file, because a file can be closed between
//! a load and the read that needed it.

use std::num::NonZeroU32;
use std::ops::Range;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use ottla_types::SortedMap;
use parking_lot::{Mutex, MutexGuard};

use super::os::FileId;

/// The smallest page size of the supported systems.
const PAGE_BYTES: u64 = 4096;

/// A block is the pages that share one bit mask.
const BLOCK_PAGES: u64 = u64::BITS as u64;

/// An unused page is forgotten after one to two generations. A generation ends after this time,
const GENERATION_SECONDS: u64 = 30;

/// or with this many pages, because heavy traffic evicts pages sooner.
const GENERATION_PAGES: u64 = (32 << 20) / PAGE_BYTES;

/// Files are spread over shards, so that threads rarely wait for each other.
static SHARDS: LazyLock<[Mutex<Shard>; 16]> = LazyLock::new(Default::default);

/// A hash of a file's device and inode.
pub type FileKey = NonZeroU32;

/// The same for all descriptors of a file.
pub fn key_of(file: FileId) -> FileKey {
    let hash = (file.inode ^ file.device.rotate_left(32)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    FileKey::new((hash >> 32) as u32).unwrap_or(FileKey::MIN)
}

/// Records that these bytes have just been written or read.
pub fn insert(file: FileKey, bytes: Range<u64>) {
    shard_of(file).insert(file, bytes);
}

/// True if all these bytes are probably in memory.
pub fn contains(file: FileKey, bytes: Range<u64>) -> bool {
    shard_of(file).contains(file, bytes)
}

#[expect(clippy::disallowed_methods, reason = "real files age in real time")]
fn shard_of(file: FileKey) -> MutexGuard<'static, Shard> {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    let mut shard = SHARDS[file.get() as usize % SHARDS.len()].lock();
    shard.expire(START.elapsed());
    shard
}

/// Masks of pages, by file and block.
type Generation = SortedMap<(FileKey, u64), u64>;

#[derive(Debug, Default)]
struct Shard {
    current: Generation,
    previous: Generation,
    current_pages: u64,
    /// The time of the last use, in units of [`GENERATION_SECONDS`].
    period: u64,
}

impl Shard {
    fn insert(&mut self, file: FileKey, bytes: Range<u64>) {
        for (block, mask) in blocks(bytes) {
            if self.current_pages >= GENERATION_PAGES {
                self.rotate();
            }
            let known = self.current.entry((file, block)).or_default();
            self.current_pages += u64::from((mask & !*known).count_ones());
            *known |= mask;
        }
    }

    fn contains(&self, file: FileKey, bytes: Range<u64>) -> bool {
        blocks(bytes).all(|(block, mask)| {
            let known = |pages: &Generation| pages.get(&(file, block)).copied().unwrap_or(0);
            mask & !(known(&self.current) | known(&self.previous)) == 0
        })
    }

    fn expire(&mut self, now: Duration) {
        let period = now.as_secs() / GENERATION_SECONDS;
        for _ in (self.period..period).take(2) {
            self.rotate();
        }
        self.period = period;
    }

    fn rotate(&mut self) {
        self.previous = std::mem::take(&mut self.current);
        self.current_pages = 0;
    }
}

/// The blocks that the bytes lie in, each with the mask of their pages.
fn blocks(bytes: Range<u64>) -> impl Iterator<Item = (u64, u64)> {
    let bytes = if bytes.is_empty() { 0..0 } else { bytes };
    let (first, end) = (bytes.start / PAGE_BYTES, bytes.end.div_ceil(PAGE_BYTES));
    (first / BLOCK_PAGES..end.div_ceil(BLOCK_PAGES)).map(move |block| {
        let before = first.saturating_sub(block * BLOCK_PAGES);
        let after = ((block + 1) * BLOCK_PAGES).saturating_sub(end);
        (block, (u64::MAX << before) & (u64::MAX >> after))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: FileKey = FileKey::MIN;

    #[test]
    fn exactly_the_pages_that_were_used_are_known() {
        for (first, last) in [(0, 0), (0, 63), (63, 64), (64, 127), (5, 200)] {
            let mut shard = Shard::default();
            shard.insert(FILE, first * PAGE_BYTES + 7..last * PAGE_BYTES + 8);
            shard.insert(FILE, 1_000_001..1_000_001);
            for page in 0..300 {
                let known = shard.contains(FILE, page * PAGE_BYTES..(page + 1) * PAGE_BYTES);
                assert_eq!(known, (first..=last).contains(&page), "{page} of {first}..={last}");
            }
            let (start, end) = (first * PAGE_BYTES, (last + 1) * PAGE_BYTES);
            assert!(shard.contains(FILE, start..end));
            assert!(!shard.contains(FILE, start..end + 1));
            assert!(!shard.contains(FileKey::MAX, start..end));
        }
    }

    #[test]
    fn pages_are_forgotten_unless_they_are_used_again() {
        let generations = |count| Duration::from_secs(count * GENERATION_SECONDS);
        let mut shard = Shard::default();
        shard.insert(FILE, 0..10_000);
        shard.expire(generations(1));
        shard.insert(FILE, 9000..20_000);
        assert!(shard.contains(FILE, 0..20_000));
        shard.expire(generations(2));
        assert!(!shard.contains(FILE, 0..1) && shard.contains(FILE, 9000..20_000));
        shard.insert(FILE, 0..1);
        shard.expire(generations(4));
        assert!(shard.current.is_empty() && shard.previous.is_empty());
    }

    #[test]
    fn only_the_end_of_a_fast_growing_file_is_known() {
        let (end, generation) = (1_000_000_000, GENERATION_PAGES * PAGE_BYTES);
        let mut shard = Shard::default();
        shard.insert(FILE, 0..end);
        assert!(shard.contains(FILE, end - generation..end));
        assert!(!shard.contains(FILE, end - 2 * generation..end));
        assert!(shard.current.len() + shard.previous.len() <= 256);
    }
}
