//! Snapshot files of the metadata log.
//!
//! A file contains batches like a log, but its offsets start at 0: a control batch with the header
//! (and since `kraft.version` 1 the level and the voters), the records, and a control batch with
//! the footer. A file without a footer is incomplete. The file gets its final name when it is
//! complete and durable.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::EncodeError;
use ottla_records::batch::{BatchError, BatchHeader, BatchView, HEADER_LEN};
use ottla_records::record::RecordError;
use ottla_system::sys::disk::{Disk, DiskFile, Open};
use ottla_system::sys::removal::Order;
use ottla_types::{Offset, Timestamp};

use super::MAX_BATCH_BYTES;
use super::control::{Control, ControlError, control_batch, data_batch};
use super::snapshots::{SnapshotFacts, SnapshotId};
use super::voters::VoterSet;

/// Maximum size of a batch that is read. Kafka writes at most [`MAX_BATCH_BYTES`], unless a single
/// record is longer.
const MAX_READ_BYTES: usize = 256 * 1024 * 1024;

/// Maximum number of records in a batch.
const RECORDS_PER_BATCH: usize = 10_000;

/// Why a snapshot cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The disk failed.
    #[error("{path}: {source}")]
    Disk {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// A record cannot be encoded.
    #[error("invalid record in a snapshot: {0}")]
    Encode(#[from] EncodeError),
    /// A batch is invalid.
    #[error("{path}: at byte {position}: {error}")]
    Batch {
        /// The file.
        path: PathBuf,
        /// Where the batch begins.
        position: u64,
        /// The error.
        error: BatchError,
    },
    /// A record is invalid.
    #[error("{path}: at byte {position}: {error}")]
    Record {
        /// The file.
        path: PathBuf,
        /// Where its batch begins.
        position: u64,
        /// The error.
        error: RecordError,
    },
    /// A control record is invalid.
    #[error("{path}: at byte {position}: {error}")]
    Control {
        /// The file.
        path: PathBuf,
        /// Where its batch begins.
        position: u64,
        /// The error.
        error: ControlError,
    },
    /// The file does not begin with a header.
    #[error("{path}: the snapshot has no header")]
    NoHeader {
        /// The file.
        path: PathBuf,
    },
    /// The file ends without a footer.
    #[error("{path}: the snapshot is incomplete: it has no footer")]
    NoFooter {
        /// The file.
        path: PathBuf,
    },
    /// The snapshot's end is not in the committed part of the log.
    #[error(
        "snapshot {id:?} does not fit the log, which is committed from {log_start} to {high_watermark}"
    )]
    NotCommitted {
        /// The id of the snapshot.
        id: SnapshotId,
        /// First offset of the log.
        log_start: Offset,
        /// All records before it are committed.
        high_watermark: Offset,
    },
}

/// Writes a snapshot.
#[derive(Debug)]
pub struct SnapshotWriter {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    partial: PathBuf,
    id: SnapshotId,
    file: Arc<dyn DiskFile>,
    timestamp: Timestamp,
    now: Timestamp,
    position: u64,
    next_offset: Offset,
    pending: Vec<Bytes>,
    pending_bytes: usize,
}

impl SnapshotWriter {
    /// Creates the snapshot `id` in `dir`. `timestamp` is that of the last record in it.
    pub fn create(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        id: SnapshotId,
        (timestamp, now): (Timestamp, Timestamp),
        (kraft_version, voters): (i16, Option<&VoterSet>),
    ) -> Result<Self, SnapshotError> {
        let partial = dir.join(id.partial_name(&now.0.to_string()));
        let opened = disk.open(&partial, Open::Create).and_then(|file| {
            file.clear()?;
            Ok(file)
        });
        let file =
            opened.map_err(|source| SnapshotError::Disk { path: partial.clone(), source })?;
        let mut writer = Self {
            disk: Arc::clone(disk),
            dir: dir.to_owned(),
            partial,
            id,
            file,
            timestamp,
            now,
            position: 0,
            next_offset: Offset::ZERO,
            pending: Vec::new(),
            pending_bytes: 0,
        };
        let mut header = vec![Control::SnapshotHeader(timestamp)];
        if kraft_version > 0 {
            header.push(Control::KRaftVersion(kraft_version));
            header.extend(voters.cloned().map(Control::Voters));
        }
        writer.control(&header)?;
        Ok(writer)
    }

    /// Adds the value of one record.
    pub fn append(&mut self, value: Bytes) -> Result<(), SnapshotError> {
        let full = self.pending_bytes + value.len() > MAX_BATCH_BYTES / 2
            || self.pending.len() >= RECORDS_PER_BATCH;
        if full {
            self.write_pending()?;
        }
        self.pending_bytes += value.len();
        self.pending.push(value);
        Ok(())
    }

    /// Completes the snapshot. When this returns, the file is durable and does not change any more.
    pub fn finish(mut self) -> Result<SnapshotFacts, SnapshotError> {
        self.write_pending()?;
        self.control(&[Control::SnapshotFooter])?;
        publish(&*self.disk, &self.dir, (&self.partial, &*self.file), self.id)?;
        Ok(SnapshotFacts { size: self.position, timestamp: self.timestamp })
    }

    /// Discards the snapshot.
    pub fn abandon(self) {
        // An incomplete file is removed at the next start.
        let _ = self.disk.delete_file(&self.partial, Order::Derived);
    }

    fn control(&mut self, records: &[Control]) -> Result<(), SnapshotError> {
        let batch = control_batch(self.next_offset, self.id.epoch, self.now, records)?;
        self.write(&batch, records.len())
    }

    fn write_pending(&mut self) -> Result<(), SnapshotError> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let values = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        let batch = data_batch(self.next_offset, self.id.epoch, self.now, &values)?;
        self.write(&batch, values.len())
    }

    fn write(&mut self, batch: &[u8], records: usize) -> Result<(), SnapshotError> {
        let written = self.file.write_at(batch, self.position);
        written.map_err(|source| SnapshotError::Disk { path: self.partial.clone(), source })?;
        self.position += u64::try_from(batch.len()).unwrap_or(0);
        self.next_offset += i64::try_from(records).unwrap_or(0);
        Ok(())
    }
}

/// Makes a complete file durable and gives it its final name.
fn publish(
    disk: &dyn Disk,
    dir: &Path,
    (partial, file): (&Path, &dyn DiskFile),
    id: SnapshotId,
) -> Result<(), SnapshotError> {
    let live = dir.join(id.file_name());
    let kept = file
        .sync()
        .and_then(|()| file.set_read_only())
        .and_then(|()| disk.rename(partial, &live))
        .and_then(|()| disk.sync_dir(dir));
    kept.map_err(|source| SnapshotError::Disk { path: live, source })
}

/// Copies the snapshot of another node.
#[derive(Debug)]
pub struct SnapshotCopy {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    partial: PathBuf,
    id: SnapshotId,
    file: Arc<dyn DiskFile>,
    position: u64,
}

impl SnapshotCopy {
    /// Starts a copy in `dir`. A previous incomplete one is replaced.
    pub fn create(disk: &Arc<dyn Disk>, dir: &Path, id: SnapshotId) -> Result<Self, SnapshotError> {
        let partial = dir.join(id.partial_name("copy"));
        let opened = disk.open(&partial, Open::Create).and_then(|file| {
            file.clear()?;
            Ok(file)
        });
        let file =
            opened.map_err(|source| SnapshotError::Disk { path: partial.clone(), source })?;
        Ok(Self { disk: Arc::clone(disk), dir: dir.to_owned(), partial, id, file, position: 0 })
    }

    /// Adds the next part.
    pub fn append(&mut self, part: &[u8]) -> Result<(), SnapshotError> {
        let written = self.file.write_at(part, self.position);
        written.map_err(|source| SnapshotError::Disk { path: self.partial.clone(), source })?;
        self.position += part.len() as u64;
        Ok(())
    }

    /// Completes the copy and returns its size and control records. When this returns, the file is
    /// durable. A damaged copy does not get its name, because no start could load it.
    pub fn finish(self) -> Result<(u64, SnapshotControl), SnapshotError> {
        let control = read_snapshot(&*self.disk, &self.partial, |_| Ok::<_, SnapshotError>(()))?;
        publish(&*self.disk, &self.dir, (&self.partial, &*self.file), self.id)?;
        Ok((self.position, control))
    }
}

impl Drop for SnapshotCopy {
    fn drop(&mut self) {
        // A finished copy has another name, and the next start removes what is left.
        let _ = self.disk.delete_file(&self.partial, Order::Derived);
    }
}

/// The contents of a snapshot's control records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SnapshotControl {
    /// The time of the last record in the snapshot.
    pub timestamp: Option<Timestamp>,
    /// Level of `kraft.version`.
    pub kraft_version: Option<i16>,
    /// The voters.
    pub voters: Option<VoterSet>,
}

/// Reads a whole snapshot file and passes the value of each record to `sink`.
pub fn read_snapshot<E: From<SnapshotError>>(
    disk: &dyn Disk,
    path: &Path,
    mut sink: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<SnapshotControl, E> {
    let path = path.to_owned();
    let failed = |source| SnapshotError::Disk { path: path.clone(), source };
    let file = disk.open(&path, Open::Read).map_err(failed)?;
    let size = file.len().map_err(failed)?;
    let mut control = SnapshotControl::default();
    let (mut position, mut complete) = (0, false);
    while position < size && !complete {
        let bytes = read_batch(&*file, &path, position, size)?;
        let no_batch = |error| SnapshotError::Batch { path: path.clone(), position, error };
        let no_record = |error| SnapshotError::Record { path: path.clone(), position, error };
        let batch = BatchView::parse(&bytes).map_err(no_batch)?;
        batch.check_crc().map_err(no_batch)?;
        for record in batch.records().map_err(no_record)? {
            let record = record.map_err(no_record)?;
            if !batch.header().attributes.is_control() {
                sink(record.value.unwrap_or_default())?;
                continue;
            }
            let read = Control::read(&record);
            let path = || path.clone();
            match read.map_err(|error| SnapshotError::Control { path: path(), position, error })? {
                Control::SnapshotHeader(timestamp) => control.timestamp = Some(timestamp),
                Control::KRaftVersion(level) => control.kraft_version = Some(level),
                Control::Voters(voters) => control.voters = Some(voters),
                Control::SnapshotFooter => complete = true,
                _ => {}
            }
        }
        position += u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    }
    if !complete {
        return Err(SnapshotError::NoFooter { path }.into());
    }
    Ok(control)
}

/// Reads one batch. Never allocates more than the size of the file.
fn read_batch(
    file: &dyn DiskFile,
    path: &Path,
    position: u64,
    size: u64,
) -> Result<Vec<u8>, SnapshotError> {
    let failed = |source| SnapshotError::Disk { path: path.to_owned(), source };
    let no_batch = |error| SnapshotError::Batch { path: path.to_owned(), position, error };
    let left = usize::try_from(size - position).unwrap_or(usize::MAX);
    let mut front = vec![0; HEADER_LEN.min(left)];
    file.read_exact_at(&mut front, position).map_err(failed)?;
    let header = BatchHeader::parse(&front).map_err(no_batch)?;
    let mut bytes = vec![0; header.total_len.min(left).min(MAX_READ_BYTES)];
    file.read_exact_at(&mut bytes, position).map_err(failed)?;
    Ok(bytes)
}
