//! Syncs the large files of an export while it still reads, so that little is left for its commit to wait for.

use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

use super::staging::sync;
use crate::Failure;

/// A thread that syncs files, and ends at its first error.
pub struct EarlySyncs {
    paths: Sender<PathBuf>,
    thread: JoinHandle<Result<(), String>>,
}

impl EarlySyncs {
    pub fn start() -> io::Result<Self> {
        let (paths, waiting) = channel::<PathBuf>();
        let work =
            move || waiting.iter().try_for_each(|path| sync(&path).map_err(|it| it.to_string()));
        Ok(Self { paths, thread: thread::Builder::new().spawn(work)? })
    }

    pub fn add(&self, path: PathBuf) {
        // If the thread has ended, `finish` tells why.
        let _ = self.paths.send(path);
    }

    /// Waits for all syncs. An error must fail the export, because the system reports it to only one sync.
    pub fn finish(self) -> Result<(), Failure> {
        drop(self.paths);
        self.thread.join().expect("a sync does not panic").map_err(Failure::Message)
    }
}
