//! The file with a node's output. The node writes to it directly, so that it never waits for this process.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::PathBuf;

use ottla_system::sys::os::files;

/// A larger file is rotated.
const MAX_BYTES: u64 = 16 << 20;

/// So much of its end is searched for why the node ended.
const TAIL_BYTES: u64 = 16 << 10;

pub struct LogFile(pub PathBuf);

impl LogFile {
    fn previous(&self) -> PathBuf {
        self.0.with_extension("log.1")
    }

    /// For a new process. The first of a cluster's run starts with no lines.
    pub fn open(&self, is_first: bool) -> io::Result<File> {
        let file = files::open_private(OpenOptions::new().append(true), &self.0)?;
        if is_first {
            file.set_len(0)?;
            // Usually there is none.
            let _ = fs::remove_file(self.previous());
        }
        Ok(file)
    }

    /// As logrotate's `copytruncate`: a line that is written between the two steps is lost.
    pub fn rotate_if_full(&self) -> io::Result<()> {
        if fs::metadata(&self.0)?.len() <= MAX_BYTES {
            return Ok(());
        }
        let mut file = OpenOptions::new().read(true).write(true).open(&self.0)?;
        // Closing the copy can take long, so it stays open until the end.
        let copied =
            files::open_private(OpenOptions::new().write(true).truncate(true), &self.previous())
                .and_then(|mut copy| io::copy(&mut file, &mut copy).map(|_| copy));
        // A full disk is all the more reason.
        file.set_len(0)?;
        copied.map(drop)
    }

    /// The last lines, also from before a rotation.
    pub fn tail(&self) -> String {
        let read = |path: &PathBuf, len: u64| -> io::Result<Vec<u8>> {
            let mut file = File::open(path)?;
            file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(len)))?;
            let mut bytes = Vec::new();
            file.take(len).read_to_end(&mut bytes).map(|_| bytes)
        };
        let newer = read(&self.0, TAIL_BYTES).unwrap_or_default();
        let older = read(&self.previous(), TAIL_BYTES - newer.len() as u64).unwrap_or_default();
        String::from_utf8_lossy_owned([older, newer].concat())
    }

    /// The path, and the last error, or else the last line.
    pub fn last_error(&self) -> Option<String> {
        let tail = self.tail();
        let error = tail.lines().rfind(|line| line.contains("ERROR") || line.contains("panicked"));
        let line = error.or_else(|| tail.lines().next_back())?;
        Some(format!("{}: {line}", self.0.display()))
    }
}
