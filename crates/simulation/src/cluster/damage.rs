//! Damage to files: flipped bits in every kind of them, and segments and checkpoints that vanish.
//! `losses.rs` decides when.
//!
//! Left out, because no broker could keep its promises:
//! * batches that are not committed;
//! * the metadata of a second voter before the first has recovered;
//! * the oldest segment of a log, whose removal looks like retention;
//! * a base offset that moves its batch into a gap of compaction, where it contradicts nothing.
//!
//! Bits outside of checksums are not flipped where logs move between directories: the checks would lose
//! track of them.
//!
//! No checksum covers the base offset and leader epoch of a batch, or the transaction index. Clients
//! cannot notice these flips, so what a broker sends of such a log is ignored until it is repaired.
//!
//! Recovery believes the leader epoch of a log's last batch, so a wrong one can cost that replica the batch
//! while it is in the ISR. `invariants.rs` excuses such a log; what clients see is checked as usual.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_records::batch::{BatchHeader, HEADER_LEN, LOG_OVERHEAD, STAMP_LEN};
use ottla_storage::log::file_names::{
    LEADER_EPOCH_CHECKPOINT, METADATA_LOG, PARTITION_METADATA, QUORUM_STATE,
    RECOVERY_POINT_CHECKPOINT,
};
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_system::testing::fuzz::pick;
use ottla_types::Offset;

use super::World;
use super::copies::{file_name, folder_name, is_compacted, sound_batches};
use crate::excuses::{Excuse, Loss};

/// The bytes that tell one batch from all others: up to the end of its checksum.
const IDENTITY_LEN: usize = 21;
/// The bytes of a batch's base offset, which its length follows.
const OFFSET_LEN: usize = 8;

#[derive(Clone, Copy, Debug)]
enum Damage {
    /// A bit in a committed batch, of an internal topic or of another.
    Batch {
        internal: bool,
    },
    /// A bit in a partition's file whose name ends so.
    PartitionFile(&'static str),
    /// A bit in a file of the metadata log whose name ends so.
    MetadataFile(&'static str),
    /// A bit in one of the checkpoints of a log directory.
    Checkpoint,
    NoSegment,
    NoRecoveryPoints,
}

const ALL: &[Damage] = &[
    Damage::Batch { internal: false },
    Damage::Batch { internal: false },
    Damage::Batch { internal: false },
    Damage::Batch { internal: true },
    Damage::Batch { internal: true },
    Damage::PartitionFile(".index"),
    Damage::PartitionFile(".timeindex"),
    Damage::PartitionFile(".txnindex"),
    Damage::PartitionFile(".snapshot"),
    Damage::PartitionFile(LEADER_EPOCH_CHECKPOINT),
    Damage::PartitionFile(PARTITION_METADATA),
    Damage::MetadataFile(".log"),
    Damage::MetadataFile(".checkpoint"),
    Damage::MetadataFile(QUORUM_STATE),
    Damage::MetadataFile(""),
    Damage::Checkpoint,
    Damage::Checkpoint,
    Damage::NoSegment,
    Damage::NoSegment,
    Damage::NoRecoveryPoints,
];

#[derive(Debug)]
struct Flip {
    node: i32,
    disk: MemoryDisk,
    file: PathBuf,
    /// The bytes of the file around the bit, afterwards, and where they begin.
    bytes: Vec<u8>,
    position: usize,
    /// It is in a batch, but not under its checksum.
    is_forgery: bool,
    /// It is in the leader epoch of what was the last batch of its file.
    is_in_last_epoch: bool,
}

impl Flip {
    /// True if the log has made the wrong epoch its own, and nothing contradicts it.
    fn is_adopted(&self) -> bool {
        let epochs = self.file.with_file_name(LEADER_EPOCH_CHECKPOINT);
        self.is_in_last_epoch && self.remains() && self.disk.shared().exists(&epochs) && {
            let header = BatchHeader::parse(&self.disk.bytes(&self.file)[self.position..]).unwrap();
            let entry = format!("\n{} {}\n", header.leader_epoch, header.base_offset);
            String::from_utf8_lossy(&self.disk.bytes(&epochs)).contains(&entry)
        }
    }

    /// False after a repair, and true again if an old copy of the volume is restored.
    fn remains(&self) -> bool {
        let is_there =
            |all: Vec<u8>| all.get(self.position..).is_some_and(|it| it.starts_with(&self.bytes));
        self.disk.shared().exists(&self.file) && is_there(self.disk.bytes(&self.file))
    }

    /// True if it is in a closed segment of a compacted log, all of whose batches are still in order.
    fn keeps_order(&self) -> bool {
        if !is_compacted(folder_name(&self.file)) {
            return false;
        }
        let mut segments = self.disk.files(self.file.parent().unwrap());
        segments.retain(|it| file_name(it).ends_with(".log"));
        let bounds = segments.iter().flat_map(|segment| {
            let base = Offset(file_name(segment).trim_end_matches(".log").parse().unwrap());
            let batches = sound_batches(&self.disk.bytes(segment), false).into_iter();
            [base].into_iter().chain(batches.flat_map(|(it, _)| [it.base_offset, it.next_offset()]))
        });
        segments.last() != Some(&self.file) && bounds.is_sorted()
    }

    fn is_in(&self, suffix: &str) -> bool {
        file_name(&self.file).ends_with(suffix)
    }

    fn is_in_metadata(&self) -> bool {
        folder_name(&self.file) == METADATA_LOG
    }
}

/// All bits that were flipped.
#[derive(Debug, Default)]
pub struct Flips(Vec<Flip>);

impl Flips {
    /// Whether a batch of this log was ever damaged, on any node.
    pub fn were_in_segment(&self, log: &str) -> bool {
        self.0.iter().any(|it| it.is_in(".log") && folder_name(&it.file) == log)
    }

    /// Forgets the wrong epochs that recovery has adopted for good, and returns their logs.
    pub fn take_adopted(&mut self) -> BTreeSet<String> {
        let adopted = self.0.extract_if(.., |it| Excuse::AdoptedEpoch.applies_if(it.is_adopted()));
        adopted.map(|it| folder_name(&it.file).to_owned()).collect()
    }

    /// Whether a batch with the right checksum has a wrong base offset or leader epoch.
    /// The log counts, since the markers of a transaction can differ in nothing but their offsets.
    pub fn has_forged(&self, log: &str, batch: &[u8]) -> bool {
        let is_of_log = |file| folder_name(file).split('.').next() == log.split('.').next();
        self.0.iter().any(|it| it.is_forgery && is_of_log(&it.file) && batch.starts_with(&it.bytes))
    }

    /// Whether a node can send wrong records of a partition without a client noticing.
    pub fn misleads(&self, node: i32, log: &str) -> bool {
        let flips = self.0.iter().filter(|it| it.node == node && folder_name(&it.file) == log);
        flips.filter(|it| it.is_forgery || it.is_in(".txnindex")).any(Flip::remains)
    }

    /// The logs with a damaged topic id, which the next start of the node sets aside.
    pub fn disowned_logs(&self, node: i32) -> BTreeSet<String> {
        let flips = self.0.iter().filter(|it| it.node == node && it.is_in(PARTITION_METADATA));
        flips.filter(|it| it.remains()).map(|it| folder_name(&it.file).to_owned()).collect()
    }

    pub fn are_in_file(&self, node: i32, file: &Path) -> bool {
        self.0.iter().any(|it| it.node == node && it.file == file && it.remains())
    }

    /// The logs whose leader epochs were damaged on any replica.
    pub fn logs_with_wrong_epochs(&self) -> BTreeSet<String> {
        let flips = self.0.iter().filter(|it| it.is_forgery || it.is_in(LEADER_EPOCH_CHECKPOINT));
        flips.map(|it| folder_name(&it.file).to_owned()).collect()
    }

    /// The logs in which a batch has a wrong base offset or leader epoch, or has had one.
    pub fn forged_logs(&self) -> BTreeSet<String> {
        let flips = self.0.iter().filter(|it| it.is_forgery);
        flips.map(|it| folder_name(&it.file).to_owned()).collect()
    }

    /// Whether the next start of a node may cut off the end of a log, or set a log aside.
    pub fn cost_records(&self, node: i32) -> bool {
        let flips = self.0.iter().filter(|it| it.node == node);
        flips.filter(|it| it.is_in(".log") || it.is_in(PARTITION_METADATA)).any(Flip::remains)
    }

    /// The background check has seen all files. A flip that it has left in a transaction index must be
    /// harmless, as a lower stable offset is, so clients no longer ignore that log.
    pub fn trust_indexes(&mut self) {
        self.0.retain(|it| !it.is_in(".txnindex"));
    }

    /// A node no longer uses this directory.
    pub fn forget_under(&mut self, node: i32, dir: &Path) {
        self.0.retain(|it| it.node != node || !it.file.starts_with(dir) || it.is_in_metadata());
    }

    pub fn are_in_metadata(&self) -> bool {
        self.0.iter().any(|it| it.is_in_metadata() && it.remains())
    }

    /// No segment of a partition has a flipped bit any more.
    pub fn check_repairs(&self) -> Result<(), String> {
        let mut flips = self.0.iter().filter(|it| it.is_in(".log") && !it.is_in_metadata());
        let flip = flips.find(|it| it.remains());
        flip.map_or(Ok(()), |it| Err(format!("{:?} on {} is not repaired", it.file, it.node)))
    }
}

impl World {
    /// Damages some files of a node, while it runs or after its end.
    pub(super) fn damage(&mut self) {
        let id = self.any_node();
        match self.random.below(3) {
            0 if self.process(id).is_some() => self.kill(id),
            1 => {
                self.note(format!("{id} is asked to stop"));
                self.host(id).stop();
                self.run(Duration::from_millis(600));
            }
            _ => {}
        }
        self.note_committed();
        if self.deployment.hazards.busy_jobs && self.random.below(2) == 0 {
            self.leave_little_room(id);
        }
        for _ in 0..1 + self.random.below(4) {
            self.damage_file(id, *pick(&self.random, ALL));
        }
        if self.unhealed.is_some() && self.random.below(2) == 0 {
            self.end_others(id);
            self.restart_after_loss();
        } else if self.random.below(2) == 0 {
            self.disk(id).repair();
            self.start(id);
        }
    }

    pub(super) fn damage_any_batch(&mut self, id: i32) {
        self.note_committed();
        self.damage_file(id, Damage::Batch { internal: false });
    }

    /// Does nothing if the node has no such file that may be damaged.
    fn damage_file(&mut self, id: i32, damage: Damage) -> Option<()> {
        let is_down = self.process(id).is_none();
        match damage {
            Damage::Batch { internal } => self.damage_batch(id, internal)?,
            Damage::PartitionFile(suffix) => {
                let mut files = self.log_files(id);
                files.retain(|it| file_name(it).ends_with(suffix));
                files.retain(|it| folder_name(it) != METADATA_LOG);
                self.flip_any_bit(id, files)?;
            }
            Damage::MetadataFile(suffix) => {
                let folder = Path::new(&self.deployment.node(id).metadata_dir).join(METADATA_LOG);
                let mut files = self.disk(id).files(&folder);
                files.retain(|it| file_name(it).ends_with(suffix));
                let is_voter = self.deployment.controllers().contains(&id);
                (self.voters_are_sound || !is_voter).then(|| self.flip_any_bit(id, files))??;
                self.voters_are_sound &= !is_voter;
            }
            Damage::Checkpoint => {
                self.flip_any_bit(id, self.checkpoints(id, "-offset-checkpoint"))?;
            }
            Damage::NoSegment if is_down => self.remove_any_segment(id)?,
            Damage::NoRecoveryPoints if is_down => {
                self.remove_files(id, self.checkpoints(id, RECOVERY_POINT_CHECKPOINT));
            }
            Damage::NoSegment | Damage::NoRecoveryPoints => return None,
        }
        if !matches!(
            damage,
            Damage::MetadataFile(_)
                | Damage::PartitionFile(".index" | ".timeindex" | ".txnindex" | ".snapshot")
        ) {
            self.history.may_have_lost_records(id);
        }
        self.history.wrong_epochs = self.flips.lock().logs_with_wrong_epochs();
        self.history.forged = self.flips.lock().forged_logs();
        Some(())
    }

    fn checkpoints(&self, id: i32, suffix: &str) -> Vec<PathBuf> {
        let dirs = self.deployment.node(id).log_dirs.iter();
        let files = dirs.flat_map(|dir| self.disk(id).files(Path::new(dir)));
        files.filter(|it| file_name(it).trim_end_matches(".copy").ends_with(suffix)).collect()
    }

    pub(super) fn any_of<T>(&self, mut all: Vec<T>) -> Option<T> {
        let at = self.random.below(all.len() as u64) as usize;
        (!all.is_empty()).then(|| all.swap_remove(at))
    }

    fn damage_batch(&mut self, id: i32, internal: bool) -> Option<()> {
        let mut copies = self.copies(id);
        copies.retain(|batch, _| batch.0.starts_with("__") == internal);
        let stored = self.any_of(copies.into_values().collect())?;
        // The members of share groups do not check checksums, but read the headers.
        let first = if self.has_only_groups && !internal { HEADER_LEN } else { 0 };
        let at = first + self.random.below((stored.bytes.len() - first) as u64) as usize;
        let is_forgery = at < OFFSET_LEN || (LOG_OVERHEAD..STAMP_LEN).contains(&at);
        let is_movable = self.deployment.node(id).log_dirs.len() > 1;
        if is_forgery && is_movable && self.deployment.hazards.busy_jobs {
            return None;
        }
        let start = stored.bytes.start;
        let around = start..start + IDENTITY_LEN.max(at + 1);
        self.flip_bit(id, stored.segment, start + at, around, is_forgery);
        Some(())
    }

    fn flip_any_bit(&mut self, id: i32, mut files: Vec<PathBuf>) -> Option<()> {
        let len = |file: &Path| self.disk(id).bytes(file).len();
        files.retain(|file| len(file) > 0);
        let file = self.any_of(files)?;
        let at = self.random.below(len(&file) as u64) as usize;
        self.flip_bit(id, file, at, 0..at + 1, false);
        Some(())
    }

    fn flip_bit(
        &mut self,
        node: i32,
        file: PathBuf,
        at: usize,
        around: Range<usize>,
        is_forgery: bool,
    ) {
        let (disk, bit) = (self.disk(node).clone(), 1 << self.random.below(8));
        disk.flip(&file, at, bit);
        let (position, bytes) = (around.start, disk.bytes(&file)[around].to_vec());
        let byte = at - position;
        let is_last = |(_, last): &(_, Range<usize>)| last.start == position;
        let is_in_last_epoch = is_forgery
            && byte >= LOG_OVERHEAD
            && sound_batches(&disk.bytes(&file), true).last().is_some_and(is_last);
        let flip = Flip { node, disk, file, bytes, position, is_forgery, is_in_last_epoch };
        let file = &flip.file;
        if is_forgery && byte < OFFSET_LEN && flip.keeps_order() {
            return flip.disk.flip(file, at, bit);
        }
        self.note(format!("on {node}, {bit:#04x} of byte {position}+{byte} in {file:?} flips"));
        self.note_damage(node, file, Loss::FlippedBit);
        self.flips.lock().0.push(flip);
    }

    /// Removes a segment, with or without its indexes.
    fn remove_any_segment(&mut self, id: i32) -> Option<()> {
        let files = self.log_files(id);
        let segments: Vec<_> = files.iter().filter(|it| file_name(it).ends_with(".log")).collect();
        let later = segments.windows(2).filter(|it| it[0].parent() == it[1].parent());
        let later = later.map(|it| it[1]).filter(|it| folder_name(it) != METADATA_LOG);
        let segment = self.any_of(later.collect())?;
        // Without its indexes, a segment of a compacted log could have been compacted away.
        let has_trace = is_compacted(folder_name(segment)) || self.random.below(2) == 0;
        let is_removed = |file: &&PathBuf| {
            *file == segment || !has_trace && file.with_extension("log") == *segment
        };
        self.remove_files(id, files.iter().filter(is_removed).cloned().collect());
        Some(())
    }

    fn remove_files(&mut self, id: i32, files: Vec<PathBuf>) {
        for file in files {
            self.note(format!("on {id}, {file:?} is removed"));
            self.disk(id).lose(&file);
            self.note_damage(id, &file, Loss::File);
        }
    }
}
