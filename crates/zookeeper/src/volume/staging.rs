//! Copies the old logs. Hard links would not do: recovery and truncation change files in place.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use ottla_config::zookeeper::IMPORT_PREFIX;
use ottla_storage::log::checkpoint_text::encode_partition_metadata;
use ottla_storage::log::file_names::{
    CLEAN_SHUTDOWN, CLEANER_CHECKPOINT, FileKind, HIGH_WATERMARK_CHECKPOINT, LOG_START_CHECKPOINT,
    PARTITION_METADATA, Phase, RECOVERY_POINT_CHECKPOINT, SegmentFile,
};
use ottla_system::sys::disk::{Disk, Entry, Open};
use ottla_system::sys::removal::Order;
use ottla_system::sys::tasks::blocking;
use ottla_types::SortedMap;
use tracing::info;

use super::old::{OldData, ends_file, unusable};
use super::{cannot, find_import_folder, import_folder, imported_dir, write};
use crate::metadata::{IMPORTED_BROKER_EPOCH, ImportedId};

const CHUNK_BYTES: usize = 256 << 10;
/// Space that must be left after the copy, for the metadata log and the first records.
const SPARE_BYTES: u64 = 8 << 20;
const BLOCK_BYTES: u64 = 4096;
const CHECKPOINTS: [&str; 4] = [
    RECOVERY_POINT_CHECKPOINT,
    LOG_START_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    CLEANER_CHECKPOINT,
];

/// A copy that is not in use yet. Dropping it frees its space.
pub struct Staging {
    disk: Arc<dyn Disk>,
    old: Arc<OldData>,
}

pub(super) fn staging_dir(disk: &dyn Disk, dir: &Path) -> PathBuf {
    import_folder(disk, dir).join("staging")
}

/// Puts the copy of one directory in use.
pub(super) fn rename(disk: &dyn Disk, dir: &Path) -> Result<(), String> {
    let renamed = disk.rename(&staging_dir(disk, dir), &imported_dir(disk, dir));
    let synced = renamed.and_then(|()| disk.sync_dir(&import_folder(disk, dir)));
    synced.map_err(|error| cannot("rename", &staging_dir(disk, dir), &error))
}

impl Staging {
    /// The copying ends when the future is dropped.
    pub async fn copy(disk: &Arc<dyn Disk>, old: &Arc<OldData>) -> Result<Self, String> {
        let staging = Self { disk: Arc::clone(disk), old: Arc::clone(old) };
        let waiter = Arc::new(());
        let wanted = Arc::downgrade(&waiter);
        let copied = blocking(move || {
            staging.remove()?;
            staging.old.dirs.iter().try_for_each(|dir| staging.copy_directory(dir, &wanted))?;
            Ok(staging)
        });
        copied.await.map_err(|error| error.to_string())?.map_err(unusable)
    }

    pub fn old(&self) -> &OldData {
        &self.old
    }

    pub fn dirs(&self) -> Vec<PathBuf> {
        self.old.dirs.iter().map(|dir| staging_dir(&*self.disk, dir)).collect()
    }

    /// Gives the logs their topic ids, and puts the formatted copies in use. The first rename decides.
    pub fn commit(self, topic_ids: &SortedMap<String, ImportedId>) -> Result<(), String> {
        let copies: SortedMap<_, _> = self.old.dirs.iter().zip(self.dirs()).collect();
        for (name, log) in &self.old.logs {
            // A log with another id than ZooKeeper's is one of a deleted topic, and stays stray.
            let id = match topic_ids.get(&*name.topic) {
                Some(topic) if log.topic_id.is_none() || !topic.is_from_zookeeper => Some(topic.id),
                _ => log.topic_id,
            };
            if let Some(id) = id {
                let path = copies[&&log.dir].join(name.to_string()).join(PARTITION_METADATA);
                write(&*self.disk, &path, encode_partition_metadata(id).as_bytes())?;
            }
        }
        for dir in &self.old.dirs {
            write(&*self.disk, &ends_file(&*self.disk, dir), self.old.ends(dir).as_bytes())?;
        }
        self.old.dirs.iter().try_for_each(|dir| rename(&*self.disk, dir))
    }

    fn remove(&self) -> Result<(), String> {
        // After the first rename, the next start makes the others.
        if self.old.dirs.iter().any(|dir| self.disk.exists(&imported_dir(&*self.disk, dir))) {
            return Ok(());
        }
        self.dirs().iter().filter(|dir| self.disk.exists(dir)).try_for_each(|dir| {
            self.disk
                .delete_dir(dir, Order::UnusedCopy)
                .map_err(|error| cannot("remove", dir, &error))
        })
    }

    fn copy_directory(&self, dir: &Path, wanted: &Weak<()>) -> Result<(), String> {
        let disk = &*self.disk;
        let create = |dir: &Path| disk.create_dir_all(dir).map_err(|it| cannot("create", dir, &it));
        let sync = |dir: &Path| disk.sync_dir(dir).map_err(|error| cannot("sync", dir, &error));
        let mut chunk = vec![0; CHUNK_BYTES];
        let mut copy = |from: &Path, to: &Path, name: &str| {
            let copied = copy_file(disk, from, to, name, &mut chunk, wanted);
            copied.map_err(|error| cannot("copy", &from.join(name), &error))
        };
        let logs = || self.old.logs.iter().filter(|(_, log)| log.dir == dir);
        create(dir)?;
        let bytes = logs().map(|(_, log)| space_for(&log.files)).sum();
        check_space(disk, dir, bytes)?;
        info!(
            "Importing {} partitions ({} MiB) of a broker with ZooKeeper from {}",
            logs().count(),
            bytes >> 20,
            dir.display()
        );
        if find_import_folder(disk, dir).is_none() {
            let taken: Vec<_> =
                self.old.dirs.iter().filter_map(|it| find_import_folder(disk, it)).collect();
            let mut names = (0..=taken.len()).map(|number| format!("{IMPORT_PREFIX}{number}"));
            create(&dir.join(names.find(|name| !taken.contains(name)).unwrap_or_default()))?;
        }
        let target = staging_dir(disk, dir);
        create(&target)?;
        for (name, log) in logs() {
            let folder = target.join(name.to_string());
            create(&folder)?;
            for file in log.files.iter().filter(|file| is_copied(file)) {
                copy(&log.path, &folder, &file.name)?;
            }
            sync(&folder)?;
        }
        for name in CHECKPOINTS.into_iter().filter(|name| disk.exists(&dir.join(name))) {
            copy(dir, &target, name)?;
        }
        if disk.exists(&dir.join(CLEAN_SHUTDOWN)) {
            let marker = format!(r#"{{"version":0,"brokerEpoch":{IMPORTED_BROKER_EPOCH}}}"#);
            write(disk, &target.join(CLEAN_SHUTDOWN), marker.as_bytes())?;
        }
        target.ancestors().take(3).try_for_each(sync)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The next import tries again, and reports the error.
        let _ = self.remove();
    }
}

fn is_copied(file: &Entry) -> bool {
    file.name != PARTITION_METADATA
        && SegmentFile::parse(&file.name).is_none_or(|file| file.phase != Phase::Deleted)
}

/// A killed Kafka leaves these at their full size of 10 MiB, with a hole after the entries.
fn is_preallocated(name: &str) -> bool {
    SegmentFile::parse(name)
        .is_some_and(|it| matches!(it.kind, FileKind::OffsetIndex | FileKind::TimeIndex))
}

/// Indexes count as a hundredth. If that is too little, the copy fails.
fn space_for(files: &[Entry]) -> u64 {
    let counted = files.iter().filter(|file| is_copied(file) && !is_preallocated(&file.name));
    let bytes: u64 = counted.map(|file| file.len.next_multiple_of(BLOCK_BYTES)).sum();
    bytes + bytes / 100 + 2 * BLOCK_BYTES
}

fn check_space(disk: &dyn Disk, dir: &Path, bytes: u64) -> Result<(), String> {
    match disk.space(dir) {
        Ok((_, free)) if free < bytes + SPARE_BYTES => Err(format!(
            "its copy needs {} MiB of free space in {}, which has {} MiB",
            (bytes + SPARE_BYTES).div_ceil(1 << 20),
            dir.display(),
            free >> 20
        )),
        _ => Ok(()),
    }
}

fn copy_file(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    name: &str,
    chunk: &mut [u8],
    wanted: &Weak<()>,
) -> io::Result<()> {
    static ZEROS: [u8; BLOCK_BYTES as usize] = [0; _];
    let source = disk.open(&from.join(name), Open::Read)?;
    let target = disk.open(&to.join(name), Open::CreateNew)?;
    let len = source.len()?;
    let is_index = is_preallocated(name);
    let step = if is_index { ZEROS.len() } else { chunk.len() };
    for position in (0..len).step_by(step) {
        if wanted.strong_count() == 0 {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let chunk = &mut chunk[..usize::try_from(len - position).unwrap_or(step).min(step)];
        source.read_exact_at(chunk, position)?;
        if is_index && *chunk == ZEROS {
            target.resize(len, Order::Derived)?;
            break;
        }
        target.write_at(chunk, position)?;
    }
    // Retention goes by it for records without timestamps.
    target.set_modified(source.modified()?)?;
    // An empty file is only an entry of its folder.
    if len == 0 { Ok(()) } else { target.sync() }
}
