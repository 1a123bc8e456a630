//! Lists what a node has set aside in its log directories, puts it back, or discards it.

use std::io;
use std::path::{Path, PathBuf};

use super::directory::read_offsets;
use super::duplicates::{size_of_records, topic_id_in};
use crate::log::checkpoint_text::{encode_offsets, encode_partition_metadata};
use crate::log::file_names::{
    CLEANER_CHECKPOINT, DirectoryState, FileKind, LOCK, PARTITION_METADATA, PartitionDirectory,
    RECOVERY_POINT_CHECKPOINT, SegmentFile,
};
use crate::sys::disk::{Disk, replace_file};
use crate::sys::random::Random;
use crate::sys::removal::{DAMAGED_SUFFIX, Finding, Order, copy, set_aside};
use crate::types::{Sort as _, TopicPartition};

/// A `-stray` folder or a `.damaged` file.
#[derive(Debug)]
pub struct SetAside {
    pub path: PathBuf,
    pub bytes: u64,
    /// `None` for a file.
    partition: Option<TopicPartition>,
}

/// What is set aside in a log directory, by path. Its node may be running.
pub fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<SetAside>> {
    let mut found = Vec::new();
    for folder in disk.list(dir)?.iter().filter(|entry| entry.is_dir) {
        let Some(name) = PartitionDirectory::parse(&folder.name) else { continue };
        let path = dir.join(&folder.name);
        let files = match disk.list(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            other => other?,
        };
        if matches!(name.state, DirectoryState::Stray(_)) {
            let bytes = files.iter().map(|file| file.len).sum();
            found.push(SetAside { path, bytes, partition: Some(name.partition) });
            continue;
        }
        for file in files.iter().filter(|file| file.name.ends_with(DAMAGED_SUFFIX)) {
            found.push(SetAside { path: path.join(&file.name), bytes: file.len, partition: None });
        }
    }
    found.order_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

impl SetAside {
    /// Deletes it. Its node may be running.
    pub fn discard(&self, disk: &dyn Disk) -> io::Result<()> {
        match self.partition {
            Some(_) => disk.delete_dir(&self.path, Order::Operator),
            None => disk.delete_file(&self.path, Order::Operator),
        }
    }

    /// Makes a copy of a folder its partition's log, and returns the path of that. The present log is
    /// set aside. The folder stays, because a leader may have the copy truncated.
    ///
    /// # Errors
    /// `WouldBlock` if a node uses one of `dirs`, which are all its log directories.
    pub fn restore(
        &self,
        disk: &dyn Disk,
        dirs: &[PathBuf],
        random: &Random,
    ) -> io::Result<PathBuf> {
        let (Some(partition), Some(beside)) = (&self.partition, self.path.parent()) else {
            return Err(io::Error::other(
                "only a folder can be put back. Read this file with `ottla dump-log --files`",
            ));
        };
        let _locks =
            dirs.iter().map(|it| disk.lock(&it.join(LOCK))).collect::<io::Result<Vec<_>>>()?;
        let dir = dirs.iter().find(|dir| disk.exists(&dir.join(partition.to_string())));
        let dir = dir.map_or(beside, PathBuf::as_path);
        let named =
            |state| dir.join(PartitionDirectory { partition: partition.clone(), state }.name());
        let current = named(DirectoryState::Current);
        let topic_id = topic_id_in(disk, &current);
        let has_records = disk.exists(&current) && size_of_records(disk, &current)?.is_some();
        if has_records && topic_id != topic_id_in(disk, &self.path) {
            return Err(io::Error::other(format!(
                "{} has records of another topic with this name. Create the topic anew, and restore \
                 the folder before anything is written to it",
                current.display()
            )));
        }
        // The next start removes a copy that is interrupted.
        let unique = random.uuid().simple().to_string();
        let unfinished = named(DirectoryState::Deleted(unique.clone()));
        if let Err(error) = self.copy_to(disk, &unfinished) {
            let _ = disk.delete_dir(&unfinished, Order::Derived);
            return Err(error);
        }
        if let Some(id) = topic_id {
            let text = encode_partition_metadata(id);
            replace_file(disk, &unfinished.join(PARTITION_METADATA), text.as_bytes())?;
        }
        // They describe the present log. Its high watermark stays, and shows if the copy is shorter.
        for name in [RECOVERY_POINT_CHECKPOINT, CLEANER_CHECKPOINT] {
            if let Some(mut offsets) = read_offsets(disk, dir, name)?
                && offsets.remove(partition).is_some()
            {
                replace_file(
                    disk,
                    &dir.join(name),
                    encode_offsets(offsets.iter().map(|(name, offset)| (name, *offset))).as_bytes(),
                )?;
            }
        }
        if has_records {
            set_aside(disk, &current, &named(DirectoryState::Stray(unique)), Finding::Duplicate)?;
        } else if disk.exists(&current) {
            disk.delete_dir(&current, Order::Operator)?;
        }
        disk.rename(&unfinished, &current)?;
        disk.sync_dir(dir).map(|()| current)
    }

    /// Without indexes, so that the next start checks each segment.
    fn copy_to(&self, disk: &dyn Disk, to: &Path) -> io::Result<()> {
        disk.create_dir_all(to)?;
        for file in disk.list(&self.path)?.iter().filter(|entry| !entry.is_dir) {
            let kind = SegmentFile::parse(&file.name).map(|it| it.kind);
            if matches!(kind, None | Some(FileKind::Log | FileKind::ProducerSnapshot)) {
                copy(disk, &self.path.join(&file.name), 0..file.len, &to.join(&file.name))?;
            }
        }
        disk.sync_dir(to)
    }
}
