//! The limit of open files and connections of this process.

use std::io;

/// Only memory limits the handles of a process, so Ottla chooses how many it uses.
pub(in crate::sys::os) const OPEN_MAX: u64 = 16_384;

pub fn raise_limit() -> Result<(), (io::Error, usize)> {
    Ok(())
}

pub fn limit() -> usize {
    OPEN_MAX as usize
}

/// The number of handles would include threads and events.
pub fn open_descriptors() -> Option<usize> {
    None
}
