//! The failures and limits that a test can give a disk.

use std::io;
use std::path::{Path, PathBuf};

/// A failure of the disk.
#[derive(Clone, Debug)]
pub struct Fault {
    /// Number of changes that still succeed before the failure.
    pub after: u64,
    /// Only changes below this path count and fail.
    pub under: PathBuf,
    /// The kind of the error.
    pub kind: io::ErrorKind,
    /// Failed writes leave a part of their bytes.
    pub tears: bool,
    /// Reads fail, too, as after the end of the process or the loss of the device.
    pub reads: bool,
}

impl Fault {
    /// The process or computer stops after `after` more changes.
    pub fn stop(after: u64) -> Self {
        Self { after, under: PathBuf::new(), kind: io::ErrorKind::Other, tears: true, reads: true }
    }

    /// The volume is full after `after` more changes. Reads succeed.
    pub fn full(after: u64) -> Self {
        Self { reads: false, kind: io::ErrorKind::StorageFull, ..Self::stop(after) }
    }

    /// All changes fail. Reads succeed.
    pub fn read_only() -> Self {
        let kind = io::ErrorKind::ReadOnlyFilesystem;
        Self { reads: false, tears: false, kind, ..Self::stop(0) }
    }

    /// The same failure for paths below `path` only.
    pub fn under(self, path: impl Into<PathBuf>) -> Self {
        Self { under: path.into(), ..self }
    }
}

/// The space that some files share, or all.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// A write that would exceed them fills them, and fails.
    pub bytes: u64,
    /// Whether a file needs this space. It is asked when the file gets its name.
    pub counts: fn(&Path) -> bool,
}
