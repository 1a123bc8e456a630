//! Which batches were committed, and which disks still have an intact copy of each.
//!
//! Faults that destroy data ask here what they have destroyed, and whether it is back. The disks are
//! read without the broker's code for logs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_records::batch::{BatchHeader, BatchView, MAGIC_END, MAGIC_V2};
use ottla_storage::log::checkpoint_text::decode_partition_metadata;
use ottla_storage::log::file_names::PARTITION_METADATA;
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_types::{LeaderEpoch, Offset};

use super::World;
use crate::model::Kind;

/// The batches that were below the high watermark of a replica, by the name of their log's folder.
#[derive(Debug, Default)]
pub struct Committed {
    logs: BTreeMap<String, CommittedLog>,
}

#[derive(Debug, Default)]
struct CommittedLog {
    /// The highest log start of any replica.
    start: Offset,
    end: Offset,
    /// Epoch and end of each batch, by base offset. Compaction changes none of them.
    batches: BTreeMap<Offset, (LeaderEpoch, Offset)>,
}

/// A committed batch: the folder of its log, and its base offset.
pub type BatchId = (String, Offset);

/// Where a disk has an intact batch.
#[derive(Clone, Debug)]
pub struct Stored {
    pub segment: PathBuf,
    pub bytes: Range<usize>,
}

impl Committed {
    fn contains(&self, log: &str, batch: &BatchHeader, any_epoch: bool) -> bool {
        let log = self.logs.get(log).filter(|log| batch.base_offset >= log.start);
        log.and_then(|log| log.batches.get(&batch.base_offset)).is_some_and(|(epoch, end)| {
            *end == batch.next_offset() && (any_epoch || *epoch == batch.leader_epoch)
        })
    }

    pub fn has_expired_records(&self, log: &str) -> bool {
        self.logs.get(log).is_some_and(|it| it.start > Offset::ZERO)
    }
}

pub fn file_name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

/// The name of the folder that a file is in.
pub fn folder_name(file: &Path) -> &str {
    file_name(file.parent().unwrap())
}

pub fn has_topic_id(disk: &MemoryDisk, folder: &Path) -> bool {
    let file = folder.join(PARTITION_METADATA);
    disk.shared().exists(&file)
        && decode_partition_metadata(&String::from_utf8_lossy(&disk.bytes(&file))).is_ok()
}

pub fn is_compacted(log: &str) -> bool {
    log.starts_with("__") || log.starts_with(Kind::Compacted.topic())
}

/// The batches of a segment that have the right checksum. Those after a damaged one count only if it
/// `has_flips`: a broker does not search behind a torn write, where a value could pose as a batch.
pub fn sound_batches(segment: &[u8], has_flips: bool) -> Vec<(BatchHeader, Range<usize>)> {
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(magic) = segment.get(at + MAGIC_END - 1) {
        let batch = (*magic == MAGIC_V2 as u8).then(|| BatchView::parse(&segment[at..]).ok());
        match batch.flatten().filter(|batch| batch.check_crc().is_ok()) {
            Some(batch) => {
                found.push((*batch.header(), at..at + batch.bytes().len()));
                at += batch.bytes().len();
            }
            None if has_flips => at += 1,
            None => break,
        }
    }
    found
}

impl World {
    /// The files of a node in the folders of its log directories.
    pub(super) fn log_files(&self, id: i32) -> Vec<PathBuf> {
        let (disk, dirs) = (self.disk(id), &self.deployment.node(id).log_dirs);
        let mut files: Vec<_> = dirs.iter().flat_map(|dir| disk.files(Path::new(dir))).collect();
        files.retain(|file| file.parent().and_then(Path::parent) != Some(Path::new("/")));
        files
    }

    /// The sound batches on a node's disk, in the logs that `is_wanted`.
    fn stored(&self, id: i32, is_wanted: impl Fn(&str) -> bool) -> Vec<(BatchHeader, Stored)> {
        let mut found = Vec::new();
        for segment in self.log_files(id) {
            let is_segment = file_name(&segment).trim_end_matches(".swap").ends_with(".log");
            if !is_segment || !is_wanted(folder_name(&segment)) {
                continue;
            }
            let has_flips = self.flips.lock().are_in_file(id, &segment);
            let contents = self.disk(id).bytes(&segment);
            for (header, bytes) in sound_batches(&contents, has_flips) {
                if !self.flips.lock().has_forged(folder_name(&segment), &contents[bytes.clone()]) {
                    found.push((header, Stored { segment: segment.clone(), bytes }));
                }
            }
        }
        found
    }

    /// Notes what was committed until now. Must precede each fault that destroys data.
    pub(super) fn note_committed(&mut self) {
        for id in self.deployment.brokers() {
            let mut ends = BTreeMap::new();
            for (name, offsets) in self.host(id).take_offsets() {
                let log = self.committed.logs.entry(name.clone()).or_default();
                log.start = log.start.max(offsets.start);
                if offsets.end > log.end {
                    let new = ends.entry(name).or_insert(log.end..offsets.end);
                    new.end = new.end.max(offsets.end);
                }
            }
            for (batch, stored) in self.stored(id, |log| ends.contains_key(log)) {
                let name = folder_name(&stored.segment);
                if ends[name].contains(&batch.base_offset) {
                    let log = self.committed.logs.get_mut(name).unwrap();
                    let end = batch.next_offset();
                    log.batches.insert(batch.base_offset, (batch.leader_epoch, end));
                    log.end = log.end.max(end);
                }
            }
        }
    }

    /// The committed batches that a node has intact, in logs that are assigned to it.
    pub(super) fn copies(&self, id: i32) -> BTreeMap<BatchId, Stored> {
        let disowned = self.flips.lock().disowned_logs(id);
        let is_wanted = |log: &str| self.replicas(log).contains(&id) && !disowned.contains(log);
        let batches = self.stored(id, is_wanted).into_iter().filter_map(|(batch, stored)| {
            let log = folder_name(&stored.segment).to_owned();
            let is_committed =
                self.committed.contains(&log, &batch, self.history.adopted_epochs.contains(&log));
            is_committed.then_some(((log, batch.base_offset), stored))
        });
        batches.collect()
    }

    /// The brokers to which the log in a folder with this name is assigned.
    fn replicas(&self, log: &str) -> Vec<i32> {
        let image = self.brokers.image();
        let name = log.rsplit_once('-');
        let partition = name.and_then(|(topic, at)| image.partition(topic, at.parse().ok()?));
        partition.iter().flat_map(|it| &it.replicas).map(|id| id.0).collect()
    }

    /// Each replica has each committed batch, unless the log is compacted, and no damaged one.
    pub(super) fn check_copies(&self) -> Result<(), String> {
        self.flips.lock().check_repairs()?;
        self.deployment.brokers().try_for_each(|id| self.check_copies_on(id))
    }

    pub(super) fn check_copies_on(&self, id: i32) -> Result<(), String> {
        let copies = self.copies(id);
        let disowned = self.flips.lock().disowned_logs(id);
        let logs = self.committed.logs.iter().filter(|(name, _)| !is_compacted(name));
        let logs = logs.filter(|(name, _)| !disowned.contains(*name));
        for (name, log) in logs.filter(|(name, _)| self.replicas(name).contains(&id)) {
            let start = log.start.max(self.local_start(id, name).unwrap_or_default());
            let mut bases = log.batches.range(start..).map(|(base, _)| *base);
            if let Some(base) = bases.find(|it| !copies.contains_key(&(name.clone(), *it))) {
                return Err(format!("{name} on {id} lacks the batch at {base}"));
            }
        }
        Ok(())
    }
}
