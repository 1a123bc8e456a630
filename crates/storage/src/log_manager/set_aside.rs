//! Lists what a node has set aside in its log directories, puts it back, or discards it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_records::batch::{LOG_OVERHEAD, MAGIC_V2};
use ottla_system::sys::disk::{Disk, Open, is_busy, read_small_file, replace_file};
use ottla_system::sys::predecessor::retry_while;
use ottla_system::sys::random::Random;
use ottla_system::sys::removal::{DAMAGED_SUFFIX, Finding, Order, copy, set_aside};
use ottla_types::{LeaderEpoch, Offset, Sort as _, SortedSet, TopicId, TopicPartition, uuid_text};

use super::directory::read_offsets;
use super::duplicates::{size_of_records, topic_id_in};
use crate::log::checkpoint_text::{encode_offsets, encode_partition_metadata};
use crate::log::damage::gaps::GAP_CHECKPOINT;
use crate::log::damage::walk::SegmentWalk;
use crate::log::epochs::Epochs;
use crate::log::file_names::{
    CLEANER_CHECKPOINT, DirectoryState, FileKind, LEADER_EPOCH_CHECKPOINT, LOCK,
    LOG_START_CHECKPOINT, PARTITION_METADATA, PartitionDirectory, RECOVERY_POINT_CHECKPOINT,
    SegmentFile,
};

/// The extension of a broker's note about the remote segments that it has set aside for a partition. The
/// text is `TOPIC PARTITION BYTES`. Kafka ignores such files.
const REMOTE: &str = "remote";
/// That of a note whose segments the operator has given up. Only a broker can delete them.
const REMOTE_DISCARDED: &str = "remote-discarded";
const MAX_NOTE_BYTES: usize = 512;

/// A `-stray` folder, a `.damaged` file, or the note about remote segments.
#[derive(Debug)]
pub struct SetAside {
    pub path: PathBuf,
    pub bytes: u64,
    /// `None` for a `.damaged` file.
    partition: Option<TopicPartition>,
}

/// What is set aside in a log directory, by path. Its node may be running.
pub fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<SetAside>> {
    let mut found = Vec::new();
    for folder in disk.list(dir)? {
        if !folder.is_dir {
            found.extend(read_note(disk, dir.join(&folder.name))?);
            continue;
        }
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

fn read_note(disk: &dyn Disk, path: PathBuf) -> io::Result<Option<SetAside>> {
    if path.extension().is_none_or(|it| it != REMOTE) {
        return Ok(None);
    }
    let text = read_small_file(disk, &path, MAX_NOTE_BYTES)?.unwrap_or_default();
    let parse = |text: &str| {
        let mut words = text.split_whitespace();
        let name = TopicPartition::new(words.next()?, words.next()?.parse().ok()?);
        Some(SetAside { path, bytes: words.next()?.parse().ok()?, partition: Some(name) })
    };
    Ok(parse(&String::from_utf8_lossy(&text)))
}

/// The remote segments of a partition that are set aside.
#[derive(Debug)]
pub struct RemoteNote {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub bytes: u64,
}

impl RemoteNote {
    /// Writes the note into a log directory, unless the operator has discarded it. True if so.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
        let path = dir.join(format!("{}.{REMOTE}", self.stem()));
        if disk.exists(&path.with_extension(REMOTE_DISCARDED)) {
            return Ok(true);
        }
        let text = format!("{} {} {}\n", self.name.topic, self.name.partition, self.bytes);
        if read_small_file(disk, &path, MAX_NOTE_BYTES)?.is_none_or(|it| it != text.as_bytes()) {
            replace_file(disk, &path, text.as_bytes())?;
        }
        Ok(false)
    }

    /// Removes all notes but these, so that an order does not wait for other segments.
    pub fn remove_others(notes: &[Self], disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let stems: SortedSet<_> = notes.iter().map(Self::stem).collect();
        for file in disk.list(dir)?.iter().filter(|entry| !entry.is_dir) {
            if let Some((stem, REMOTE | REMOTE_DISCARDED)) = file.name.rsplit_once('.')
                && !stems.contains(stem)
            {
                disk.delete_file(&dir.join(&file.name), Order::Derived)?;
                disk.sync_dir(dir)?;
            }
        }
        Ok(())
    }

    /// A topic's whole name would not fit.
    fn stem(&self) -> String {
        format!("{:.180}-{}.{}", self.name.topic, self.name.partition, uuid_text(self.topic_id))
    }
}

impl SetAside {
    /// True for the note about remote segments.
    pub fn is_remote(&self) -> bool {
        self.path.extension().is_some_and(|it| it == REMOTE)
    }

    /// Deletes it. Its node may be running.
    pub fn discard(&self, disk: &dyn Disk) -> io::Result<()> {
        match self.partition {
            Some(_) if self.is_remote() => {
                disk.rename(&self.path, &self.path.with_extension(REMOTE_DISCARDED))
            }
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
        if self.is_remote() {
            let name = self.path.to_string_lossy();
            if topic_id.is_none_or(|id| !name.ends_with(&format!("{}.{REMOTE}", uuid_text(id)))) {
                return Err(io::Error::other("this node has no log of that topic"));
            }
            // A tiered log then begins with its first remote segment.
            return forget_checkpoint(disk, dir, LOG_START_CHECKPOINT, partition).map(|()| current);
        }
        let has_records = disk.exists(&current) && size_of_records(disk, &current)?.is_some();
        let is_same_topic = topic_id == topic_id_in(disk, &self.path);
        if has_records && !is_same_topic {
            return Err(io::Error::other(format!(
                "{} has records of another topic with this name. Create the topic anew, and restore \
                 the folder before anything is written to it",
                current.display()
            )));
        }
        // The next start removes a copy that is interrupted.
        let unique = random.uuid().simple().to_string();
        let unfinished = named(DirectoryState::Deleted(unique.clone()));
        if let Err(error) = self.copy_to(disk, &unfinished, topic_id.is_some() && !is_same_topic) {
            let _ = disk.delete_dir(&unfinished, Order::UnusedCopy);
            return Err(error);
        }
        if let Some(id) = topic_id {
            let text = encode_partition_metadata(id);
            replace_file(disk, &unfinished.join(PARTITION_METADATA), text.as_bytes())?;
        }
        // They describe the present log. Its high watermark stays, and shows if the copy is shorter.
        for name in [RECOVERY_POINT_CHECKPOINT, CLEANER_CHECKPOINT] {
            forget_checkpoint(disk, dir, name, partition)?;
        }
        if has_records {
            set_aside(disk, &current, &named(DirectoryState::Stray(unique)), Finding::Duplicate)?;
        } else if disk.exists(&current) {
            disk.delete_dir(&current, Order::Operator)?;
        }
        retry_while(is_busy, || disk.rename(&unfinished, &current))?;
        disk.sync_dir(dir).map(|()| current)
    }

    /// Without indexes, so that the next start checks each segment. A new topic begins with epoch 0.
    fn copy_to(&self, disk: &dyn Disk, to: &Path, is_new_topic: bool) -> io::Result<()> {
        disk.create_dir_all(to)?;
        let mut last_base = Offset::ZERO;
        for file in disk.list(&self.path)?.iter().filter(|entry| !entry.is_dir) {
            let (name, path) = (SegmentFile::parse(&file.name), to.join(&file.name));
            if matches!(
                name.map(|it| it.kind),
                None | Some(FileKind::Log | FileKind::ProducerSnapshot)
            ) {
                copy(disk, &self.path.join(&file.name), 0..file.len, &path)?;
            }
            let Some(SegmentFile { offset, kind: FileKind::Log, .. }) = name else { continue };
            last_base = last_base.max(offset);
            let segment = disk.open(&path, Open::Write)?;
            let mut walk = SegmentWalk::new(Arc::clone(&segment), file.len, offset, None);
            while is_new_topic && let Some(batch) = walk.next()? {
                if batch.facts.header.magic == MAGIC_V2 {
                    segment.write_at(&0_i32.to_be_bytes(), batch.position + LOG_OVERHEAD as u64)?;
                }
            }
            segment.sync()?;
        }
        if is_new_topic {
            // No replica can fill its gaps.
            replace_file(disk, &to.join(GAP_CHECKPOINT), format!("0 {last_base}\n").as_bytes())?;
            let mut epochs = Epochs::default();
            epochs.assign(LeaderEpoch(0), Offset::ZERO);
            replace_file(disk, &to.join(LEADER_EPOCH_CHECKPOINT), epochs.encode().as_bytes())?;
        }
        disk.sync_dir(to)
    }
}

fn forget_checkpoint(
    disk: &dyn Disk,
    dir: &Path,
    file: &str,
    partition: &TopicPartition,
) -> io::Result<()> {
    let mut offsets = read_offsets(disk, dir, file)?.unwrap_or_default();
    if offsets.remove(partition).is_none() {
        return Ok(());
    }
    let text = encode_offsets(offsets.iter().map(|(name, offset)| (name, *offset)));
    replace_file(disk, &dir.join(file), text.as_bytes())
}
