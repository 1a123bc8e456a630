//! Fits the default sizes of buffers to the memory limit of a container, and prepares the heap for growth.

use std::sync::LazyLock;

use super::os;

/// Several buffers can be full at once, and partitions, sockets and unwritten pages need the rest.
const SHARES: u64 = 8;

/// A smaller buffer would not hold a few batches.
const MIN_BUDGET: u64 = 8 << 20;

/// The limit in bytes, as it was when it was first asked for.
pub fn limit() -> Option<u64> {
    static LIMIT: LazyLock<Option<u64>> = LazyLock::new(os::memory_limit);
    *LIMIT
}

/// The bytes for a buffer that has `usual` without a limit. Only for those that make work wait or take
/// more passes when they are full: what a node accepts must not depend on its container.
pub fn budget(usual: usize) -> usize {
    let share = limit().map_or(u64::MAX, |limit| (limit / SHARES).max(MIN_BUDGET));
    usual.min(usize::try_from(share).unwrap_or(usize::MAX))
}

/// Makes room for half a megabyte of small allocations on this thread. glibc would otherwise extend the
/// thread's heap with one system call for each page.
pub fn grow_heap() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(512 << 10)));
}
