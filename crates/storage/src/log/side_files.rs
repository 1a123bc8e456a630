//! The files with a log's leader epochs and topic id.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_system::sys::disk::{
    Disk, DiskFile, read_small_file, replace_file, replace_file_unsynced,
};
use ottla_system::sys::windows_disk::is_held;
use ottla_types::{LeaderEpoch, Offset, SortedMap, TopicId};

use super::checkpoint_text::{decode_partition_metadata, encode_partition_metadata};
use super::epochs::Epochs;
use super::file_names::{FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, segment_file};
use super::files::Folder;
use super::{Log, snapshot};

/// Maximum size of these files.
const SIZE_LIMIT: usize = 64 << 20;

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}

/// `None` if the file is missing, and `InvalidData` if it is no text.
pub(super) fn read_text(folder: &Folder, name: &str) -> io::Result<Option<String>> {
    let path = folder.path.join(name);
    let Some(bytes) = read_small_file(&**folder.files.disk(), &path, SIZE_LIMIT)? else {
        return Ok(None);
    };
    match String::from_utf8(bytes) {
        Ok(text) => Ok(Some(text)),
        Err(_) => Err(invalid(format!("{name} is not UTF-8"))),
    }
}

/// Leader epochs and their file. A new epoch is written to the file before its first record is
/// appended. Epochs that a truncation removes can stay in the file for a while, since loading
/// removes them again.
///
/// The file is synced together with the records and not before, because a restart or a change of
/// leaders adds an epoch to every partition at once. If a power failure damages the file, it is
/// rebuilt from the batches.
#[derive(Clone, Debug)]
pub struct EpochFile {
    folder: Arc<Folder>,
    epochs: Epochs,
    /// The file is not up to date.
    stale: bool,
    /// The file has entries before the log start, which loading removes again.
    has_old_start: bool,
    /// Number of writes, and how many of them are synced.
    written: u64,
    synced: u64,
}

impl EpochFile {
    /// No entries and no file.
    pub fn new(folder: &Arc<Folder>) -> Self {
        let epochs = Epochs::default();
        Self {
            folder: folder.clone(),
            epochs,
            stale: false,
            has_old_start: false,
            written: 0,
            synced: 0,
        }
    }

    /// Reads the file; `InvalidData` if it is damaged. The previous process may not have synced it.
    pub fn load(folder: &Arc<Folder>, has_records: bool) -> io::Result<Self> {
        let epochs = match read_text(folder, LEADER_EPOCH_CHECKPOINT)? {
            // Kafka creates an empty file, and fills it with the first epoch.
            Some(text) if text.is_empty() && !has_records => return Ok(Self::new(folder)),
            // The beginning of a file can look like a shorter one with other epochs.
            Some(text) if !text.ends_with('\n') || text.lines().count() < 2 => {
                return Err(invalid(format!("{LEADER_EPOCH_CHECKPOINT} is incomplete")));
            }
            Some(text) => {
                let epochs = Epochs::decode(&text)
                    .map_err(|error| invalid(format!("{LEADER_EPOCH_CHECKPOINT}: {error}")))?;
                // One wrong digit can make an entry replace right ones.
                if epochs.entries().len() + 2 != text.lines().count() {
                    return Err(invalid(format!("{LEADER_EPOCH_CHECKPOINT} is out of order")));
                }
                epochs
            }
            None => Epochs::default(),
        };
        Ok(Self { epochs, written: 1, ..Self::new(folder) })
    }

    /// `InvalidData` if an epoch begins after `end`, where the log is known to end.
    pub fn within(self, end: Option<Offset>) -> io::Result<Self> {
        match self.epochs.latest().zip(end) {
            Some((last, end)) if last.start_offset > end => {
                Err(invalid(format!("{LEADER_EPOCH_CHECKPOINT} has an epoch after the log")))
            }
            _ => Ok(self),
        }
    }

    /// No entries, whatever the file contains.
    pub fn empty(folder: &Arc<Folder>) -> Self {
        Self { stale: true, ..Self::new(folder) }
    }

    /// The epochs.
    pub fn get(&self) -> &Epochs {
        &self.epochs
    }

    /// Adds the start of `epoch` and writes the file, before the first record of the epoch.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> io::Result<()> {
        self.note(epoch, start);
        self.write()
    }

    /// Adds the start of `epoch`. [`Self::write`] writes the file later.
    pub fn note(&mut self, epoch: LeaderEpoch, start: Offset) {
        self.stale |= self.epochs.assign(epoch, start);
    }

    /// Removes entries from `end` on.
    pub fn truncate_from_end(&mut self, end: Offset) {
        self.stale |= self.epochs.truncate_from_end(end);
    }

    /// Removes entries before `start`.
    pub fn truncate_from_start(&mut self, start: Offset) {
        self.has_old_start |= self.epochs.truncate_from_start(start);
    }

    /// Replaces all entries.
    pub fn replace(&mut self, epochs: &Epochs) {
        self.stale |= self.epochs != *epochs;
        self.epochs.clone_from(epochs);
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.stale |= !self.epochs.is_empty();
        self.epochs.clear();
    }

    /// Writes the file if it is not up to date.
    pub fn write(&mut self) -> io::Result<()> {
        if self.stale || self.has_old_start {
            let text = self.epochs.encode();
            let disk = self.folder.files.disk();
            let written = replace_file_unsynced(&**disk, &self.path(), text.as_bytes());
            match self.folder.changed(written) {
                // Appends need not fail for that.
                Err(error) if is_held(&error) && !self.stale => return Ok(()),
                written => written?,
            }
            self.stale = false;
            self.has_old_start = false;
            self.written += 1;
        }
        Ok(())
    }

    /// Writes the file if needed, and adds it to the files to sync.
    pub fn file_to_sync(&mut self, into: &mut Vec<Arc<dyn DiskFile>>) -> io::Result<()> {
        self.write()?;
        if self.written > self.synced {
            into.extend(self.folder.open_to_sync(&self.path())?);
        }
        Ok(())
    }

    /// Number of writes.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Records that the file was synced after so many writes.
    pub fn synced(&mut self, written: u64) {
        self.synced = written;
    }

    fn path(&self) -> PathBuf {
        self.folder.path.join(LEADER_EPOCH_CHECKPOINT)
    }
}

/// Where the first leader epoch of the log in `dir` begins, which is after all offsets if it has none.
/// `None` if its file does not say.
pub fn stored_epochs_start(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Offset>> {
    let bytes = read_small_file(disk, &dir.join(LEADER_EPOCH_CHECKPOINT), SIZE_LIMIT)?;
    let complete = bytes.filter(|bytes| bytes.len() >= "0\n0\n".len());
    let epochs = complete.and_then(|bytes| Epochs::decode(str::from_utf8(&bytes).ok()?).ok());
    Ok(epochs.map(|epochs| epochs.earliest().map_or(Offset(i64::MAX), |first| first.start_offset)))
}

/// Writes the epochs of another log, without a sync.
fn note_epochs(folder: &Folder, epochs: &Epochs) -> io::Result<()> {
    let path = folder.path.join(LEADER_EPOCH_CHECKPOINT);
    replace_file_unsynced(&**folder.files.disk(), &path, epochs.encode().as_bytes())
}

/// The topic id in `partition.metadata`; `None` if there is no such file.
pub fn read_topic_id(folder: &Folder) -> io::Result<Option<TopicId>> {
    let text = read_text(folder, PARTITION_METADATA)?;
    text.map(|text| {
        decode_partition_metadata(&text)
            .map_err(|error| invalid(format!("{PARTITION_METADATA}: {error}")))
    })
    .transpose()
}

/// The state of `partition.metadata`. It is written before the first append, and durable when a
/// batch is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicIdFile {
    /// Not written.
    Missing,
    /// Written, but not synced.
    Noted,
    /// Synced.
    Durable,
}

/// Writes `partition.metadata` without a sync.
pub fn note_topic_id(folder: &Folder, topic_id: TopicId) -> io::Result<()> {
    let text = encode_partition_metadata(topic_id);
    let path = folder.path.join(PARTITION_METADATA);
    folder.changed(replace_file_unsynced(&**folder.files.disk(), &path, text.as_bytes()))
}

/// Writes `partition.metadata` durably.
pub fn write_topic_id(folder: &Folder, topic_id: TopicId) -> io::Result<()> {
    let text = encode_partition_metadata(topic_id);
    let path = folder.path.join(PARTITION_METADATA);
    folder.changed(replace_file(&**folder.files.disk(), &path, text.as_bytes()))
}

/// The file `partition.metadata`, to sync it.
pub fn topic_id_file(folder: &Folder) -> io::Result<Option<Arc<dyn DiskFile>>> {
    folder.open_to_sync(&folder.path.join(PARTITION_METADATA))
}

/// Writes what cannot be rebuilt from the batches of a copy: epochs without records, known gaps, and
/// producers whose batches were deleted. Nothing is synced.
pub fn copy_side_files(source: &Log, copy: &Log) -> io::Result<()> {
    note_epochs(&copy.folder, source.epochs())?;
    source.gaps.copy_to(&copy.folder)?;
    let snapshot = segment_file(copy.log_end_offset(), FileKind::ProducerSnapshot);
    // The copy's older snapshots know a transaction only by the records that are left of it. An index
    // entry that begins earlier would contradict them.
    let mut producers = source.producers().to_snapshot();
    let own = copy.producers().to_snapshot();
    let starts: SortedMap<_, _> =
        own.iter().filter_map(|it| Some((it.producer_id, it.transaction_start?))).collect();
    for it in &mut producers {
        it.transaction_start =
            it.transaction_start.and_then(|_| starts.get(&it.producer_id).copied());
    }
    let producers = snapshot::encode(&producers);
    replace_file_unsynced(&**copy.folder.files.disk(), &copy.dir().join(snapshot), &producers)
}
