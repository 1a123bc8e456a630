//! Ranges of files in a response. The codec only counts their bytes; the network layer sends them.

use std::fs::File;
use std::sync::Arc;
use std::{fmt, io};

/// A file from which record sets are sent.
pub trait RegionFile: Send + Sync + fmt::Debug {
    /// Reads up to the length of `into` from `position`, and returns the number of bytes.
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize>;
    /// As [`Self::read_at`], but `WouldBlock` instead of waiting for the disk.
    fn try_read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize>;
    /// False if part of the range must be read from the disk.
    fn is_in_memory(&self, position: u64, len: usize) -> bool;
    /// Loads the range into memory. Waits for the disk.
    fn load(&self, position: u64, len: usize) -> io::Result<()>;
    /// Calls `send` with the descriptor for sendfile, which may be open only meanwhile. `None` for a
    /// file in memory.
    fn with_descriptor(
        &self,
        _send: &dyn Fn(&File) -> io::Result<usize>,
    ) -> Option<io::Result<usize>> {
        None
    }
}

/// A range of a file that is sent from the page cache.
#[derive(Clone, Debug)]
pub struct Region {
    /// The file.
    pub file: Arc<dyn RegionFile>,
    /// Start of the range.
    pub position: u64,
    /// Length of the range, which is within the file.
    pub len: usize,
}
