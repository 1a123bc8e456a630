//! An offset up to which the metadata log was synced, so that a start can tell lost records from
//! those that a power failure may take.
//!
//! It is the name of an empty producer snapshot, such as Kafka leaves in this folder when it rolls
//! or closes the log. So every program that opens the folder knows the file, and removes it if the
//! log ends before it. The mark may lag, and is not synced when it rises.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_storage::log::file_names::{FileKind, SegmentFile, segment_file};
use ottla_storage::log::{Log, snapshot};
use ottla_system::sys::disk::{Disk, Entry, Open};
use ottla_system::sys::removal::Order;
use ottla_types::{Offset, Sort as _};

/// Maximum lag of the mark while records are appended.
const INTERVAL: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Debug)]
pub(super) struct SyncMark {
    at: Option<Offset>,
    raised: Duration,
}

impl SyncMark {
    /// The mark among the files of the folder.
    pub(super) fn find(entries: &[Entry]) -> Self {
        Self { at: live_files(entries, FileKind::ProducerSnapshot).pop(), raised: Duration::ZERO }
    }

    /// All records before it were synced.
    pub(super) fn offset(&self) -> Offset {
        self.at.unwrap_or(Offset::ZERO)
    }

    /// Follows a sync of the log from time to time, and at once into a new segment or epoch.
    pub(super) fn raise_when_due(&mut self, disk: &dyn Disk, log: &Log, now: Duration) {
        let segment = log.segments().last().map(|segment| segment.base());
        let epoch = log.epochs().latest().map(|entry| entry.start_offset);
        if self.at <= segment.max(epoch) || now >= self.raised + INTERVAL {
            self.raised = now;
            self.raise(disk, log);
        }
    }

    /// Moves the mark to the end of the synced records. After an error it only lags.
    pub(super) fn raise(&mut self, disk: &dyn Disk, log: &Log) {
        let synced = log.recovery_point();
        if synced <= self.offset() {
            return;
        }
        let new = path(log.dir(), synced);
        let is_moved = self.at.is_some_and(|at| disk.rename(&path(log.dir(), at), &new).is_ok());
        if !is_moved {
            let Ok(file) = disk.open(&new, Open::Create) else { return };
            let _ = file.write_at(&snapshot::encode(&[]), 0);
        }
        self.at = Some(synced);
    }

    /// Must return before records from `end` on are removed.
    pub(super) fn lower(&mut self, disk: &dyn Disk, dir: &Path, end: Offset) -> io::Result<()> {
        if self.offset() <= end {
            return Ok(());
        }
        for offset in live_files(&disk.list(dir)?, FileKind::ProducerSnapshot) {
            disk.delete_file(&path(dir, offset), Order::Derived)?;
        }
        self.at = None;
        disk.sync_dir(dir)
    }
}

fn path(dir: &Path, offset: Offset) -> PathBuf {
    dir.join(segment_file(offset, FileKind::ProducerSnapshot))
}

/// The offsets in the names of the files of one kind, in order.
pub(super) fn live_files(entries: &[Entry], kind: FileKind) -> Vec<Offset> {
    let files = entries.iter().filter_map(|entry| SegmentFile::parse(&entry.name));
    let files = files.filter(|file| *file == SegmentFile::live(file.offset, kind));
    let mut offsets: Vec<_> = files.map(|file| file.offset).collect();
    offsets.order();
    offsets
}
