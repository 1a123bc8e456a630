//! A path is enough here, because Windows does not move a directory that has open files.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::files;
use crate::sys::disk::Open;

#[derive(Debug)]
pub struct Directory(PathBuf);

impl Directory {
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(path.to_owned()))
    }

    pub fn open_file(&self, name: &Path, how: Open) -> io::Result<File> {
        how.options().open(self.0.join(name))
    }

    pub fn create_dir(&self, name: &Path) -> io::Result<()> {
        fs::create_dir(self.0.join(name))
    }

    pub fn remove_file(&self, name: &Path) -> io::Result<()> {
        files::remove_file(&self.0.join(name))
    }

    pub fn rename(&self, name: &Path, target: &Self, new_name: &Path) -> io::Result<()> {
        files::rename(self.0.join(name), target.0.join(new_name))
    }
}
