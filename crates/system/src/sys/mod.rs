//! The interfaces to the operating system: clock, randomness, disk, page cache, tasks, limits,
//! signals.
//!
//! All other modules use these, so that a test can replace the clock, random numbers and the disk.

pub mod clock;
#[cfg(any(test, feature = "testing"))]
mod coroutine;
pub mod descriptors;
pub mod disk;
pub mod file_rules;
pub mod hash;
mod locked_directory;
pub mod memory;
#[cfg(any(test, feature = "testing"))]
pub mod memory_disk;
pub mod object_store;
pub mod os;
pub mod page_cache;
pub mod predecessor;
pub mod process;
pub mod random;
mod read_ahead;
pub mod real_disk;
mod recent_pages;
pub mod removal;
pub mod resolver;
pub mod tasks;
pub mod thread;
pub mod watch;
pub mod windows_disk;

pub use os::signals;
