//! Changes relative to an open directory.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{AtFlags, Mode, OFlags, mkdirat, open, openat, renameat, unlinkat};
use rustix::io::retry_on_intr;

use crate::sys::disk::Open;

/// An open directory. Its operations never reach another directory that has taken its path.
#[derive(Debug)]
pub struct Directory(OwnedFd);

impl Directory {
    /// Opens a directory that exists.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?))
    }

    /// Opens or creates a file below this directory.
    pub fn open_file(&self, name: &Path, how: Open) -> io::Result<File> {
        let flags = match how {
            Open::Read => OFlags::RDONLY,
            Open::Write => OFlags::RDWR,
            Open::Create => OFlags::RDWR | OFlags::CREATE,
            Open::CreateNew => OFlags::RDWR | OFlags::CREATE | OFlags::EXCL,
        };
        let mode = Mode::from_raw_mode(0o666);
        Ok(retry_on_intr(|| openat(&self.0, name, flags | OFlags::CLOEXEC, mode))?.into())
    }

    /// Creates one directory below this directory.
    pub fn create_dir(&self, name: &Path) -> io::Result<()> {
        Ok(mkdirat(&self.0, name, Mode::from_raw_mode(0o777))?)
    }

    /// Removes a file below this directory.
    pub fn remove_file(&self, name: &Path) -> io::Result<()> {
        Ok(unlinkat(&self.0, name, AtFlags::empty())?)
    }

    /// Gives a file or directory below this directory a name below `target`.
    pub fn rename(&self, name: &Path, target: &Self, new_name: &Path) -> io::Result<()> {
        Ok(renameat(&self.0, name, &target.0, new_name)?)
    }
}
