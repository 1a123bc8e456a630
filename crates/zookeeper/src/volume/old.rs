//! Reads what the folders of a broker with ZooKeeper tell.

use std::io;
use std::path::{Path, PathBuf};

use ottla_config::Config;
use ottla_config::zookeeper::IMPORT_PREFIX;
use ottla_metadata::cluster::is_internal_topic;
use ottla_storage::log::checkpoint_text::{decode_epochs, decode_partition_metadata};
use ottla_storage::log::file_names::{
    DirectoryState, FileKind, LEADER_EPOCH_CHECKPOINT, META_PROPERTIES, PARTITION_METADATA, Phase,
    SegmentFile,
};
use ottla_system::sys::disk::{Disk, Entry};
use ottla_types::{SortedMap, TopicId, TopicPartition, uuid_text};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::{cannot, check_id, import_folder, old_partition, read_identity, read_text};
use crate::START_AFRESH;

/// A folder with a higher number is not taken for a partition, such as `backup-20240131`.
const MAX_PARTITIONS: i32 = 100_000;

pub struct OldData {
    pub broker_id: Option<i32>,
    /// Since Kafka 2.4.
    pub cluster_id: Option<String>,
    pub dirs: Vec<PathBuf>,
    pub logs: SortedMap<TopicPartition, OldLog>,
}

pub struct OldLog {
    /// The log directory.
    pub dir: PathBuf,
    /// The log's folder, which has a longer name while it is the target of a move.
    pub path: PathBuf,
    pub files: Vec<Entry>,
    /// Since Kafka 2.8.
    pub topic_id: Option<TopicId>,
    pub leader_epoch: i32,
}

/// A log with records, which ZooKeeper must know.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UsedLog {
    pub topic: String,
    pub partition: i32,
    pub topic_id: Option<String>,
}

impl OldData {
    pub fn used_logs(&self) -> Vec<UsedLog> {
        let used = self.logs.iter().filter(|(_, log)| end(&log.files).1 > 0);
        let describe = |(name, log): (&TopicPartition, &OldLog)| UsedLog {
            topic: name.topic.to_string(),
            partition: name.partition,
            topic_id: log.topic_id.map(uuid_text),
        };
        used.map(describe).collect()
    }

    pub fn read(disk: &dyn Disk, config: &Config) -> Result<Self, String> {
        let dirs = &config.node().log_dirs;
        let mut old =
            Self { broker_id: None, cluster_id: None, dirs: dirs.clone(), logs: SortedMap::new() };
        let mut futures = Vec::new();
        for dir in dirs.iter().filter(|dir| disk.exists(dir)) {
            old.add_identity(disk, dir).map_err(unusable)?;
            for (name, state, log) in read_logs(disk, dir).map_err(unusable)? {
                if state != DirectoryState::Current {
                    futures.push((name, log));
                } else if old.logs.insert(name.clone(), log).is_some() {
                    return Err(unusable(format!("two log directories have the partition {name}")));
                }
            }
        }
        // A move that was killed between its two renames has left only the complete copy.
        for (name, log) in futures {
            old.logs.entry(name).or_insert(log);
        }
        old.broker_id.map_or(Ok(()), |id| check_id(config, id))?;
        Ok(old)
    }

    fn add_identity(&mut self, disk: &dyn Disk, dir: &Path) -> Result<(), String> {
        let path = dir.join(META_PROPERTIES);
        let identity = read_identity(disk, dir).map_err(|error| cannot("read", &path, &error))?;
        let Some(mut identity) = identity else { return Ok(()) };
        let id = identity.get("broker.id").and_then(|id| id.parse().ok()).filter(|id| *id >= 0);
        let id = id.ok_or_else(|| format!("{} has no valid broker.id", path.display()))?;
        let cluster = identity.remove("cluster.id");
        let is_other =
            cluster.is_some_and(|it| *self.cluster_id.get_or_insert_with(|| it.clone()) != it);
        if *self.broker_id.get_or_insert(id) != id || is_other {
            return Err(format!("{} is of another broker than the first one", path.display()));
        }
        Ok(())
    }

    pub fn has_offsets(&self) -> bool {
        self.logs.keys().any(|name| &*name.topic == "__consumer_offsets")
    }

    /// A partition that must exist, because its topic has a higher one.
    pub fn missing_partition(&self) -> Option<TopicPartition> {
        let later = self.logs.keys().filter(|name| name.partition > 0);
        let mut before =
            later.map(|name| TopicPartition::new(name.topic.clone(), name.partition - 1));
        before.find(|name| !self.logs.contains_key(name))
    }

    /// The text for [`ends_file`]: a line with partition, last segment and its size for each log.
    pub(super) fn ends(&self, dir: &Path) -> String {
        let line = |(name, log): (&TopicPartition, &OldLog)| {
            let (segment, size) = end(&log.files);
            format!("{name} {segment} {size}\n")
        };
        self.logs.iter().filter(|(_, log)| log.dir == dir).map(line).collect()
    }
}

pub(super) fn unusable(reason: String) -> String {
    format!(
        "the data of the broker with ZooKeeper cannot be imported: {reason}. The old files are \
         unchanged: mend that and start again, or go back to the old broker. {START_AFRESH}"
    )
}

/// The current and future logs. Deleted and stray ones stay behind.
fn read_logs(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Vec<(TopicPartition, DirectoryState, OldLog)>, String> {
    let list = |path: &Path| disk.list(path).map_err(|error| cannot("read", path, &error));
    let mut logs = Vec::new();
    for entry in list(dir)?.into_iter().filter(|entry| entry.is_dir) {
        let Some(folder) = old_partition(&entry.name) else { continue };
        let path = dir.join(&entry.name);
        if !(0..MAX_PARTITIONS).contains(&folder.partition.partition) {
            warn!("{} is not imported: its number is too high for a partition", path.display());
            continue;
        }
        if !matches!(folder.state, DirectoryState::Current | DirectoryState::Future(_)) {
            continue;
        }
        // An unreadable file fails the copy, and the node rebuilds an invalid one.
        let text = |name| read_text(disk, &path.join(name)).ok().flatten().unwrap_or_default();
        let epochs = decode_epochs(&text(LEADER_EPOCH_CHECKPOINT)).unwrap_or_default();
        let log = OldLog {
            dir: dir.to_owned(),
            files: list(&path)?.into_iter().filter(|file| !file.is_dir).collect(),
            topic_id: decode_partition_metadata(&text(PARTITION_METADATA))
                .ok()
                .filter(|id| !id.is_nil()),
            leader_epoch: epochs.iter().map(|(epoch, _)| epoch.0).max().unwrap_or(0),
            path,
        };
        logs.push((folder.partition, folder.state, log));
    }
    Ok(logs)
}

/// Base offset and size of the last segment with records. Appends raise it; retention does not.
fn end(files: &[Entry]) -> (i64, u64) {
    let segment = |entry: &Entry| {
        let file = SegmentFile::parse(&entry.name)?;
        let counts = file.kind == FileKind::Log && file.phase == Phase::Live && entry.len > 0;
        counts.then_some((file.offset.0, entry.len))
    };
    files.iter().filter_map(segment).max().unwrap_or_default()
}

pub(super) fn ends_file(disk: &dyn Disk, dir: &Path) -> PathBuf {
    import_folder(disk, dir).join("imported")
}

/// Fails if the old broker has run again and stored records, which the copy lacks.
pub(super) fn check_unchanged(disk: &dyn Disk, dir: &Path) -> Result<(), String> {
    let file = ends_file(disk, dir);
    let grown = grown_logs(disk, dir)
        .map_err(|error| cannot("compare the old logs with", &file, &error))?;
    let choice = format!(
        "To go on with Ottla's data, remove the file {}. To give that up and import again, remove \
         the folder {IMPORT_PREFIX}* from all log directories of all brokers",
        file.display()
    );
    if let Some(name) = grown.iter().find(|name| !is_internal_topic(&name.topic)) {
        return Err(format!("the old broker has written to {name} after the import. {choice}"));
    }
    if let Some(name) = grown.first() {
        warn!("The old broker has written to {name} after the import, which is not used. {choice}");
    }
    Ok(())
}

fn grown_logs(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<TopicPartition>> {
    let Some(text) = read_text(disk, &ends_file(disk, dir))? else { return Ok(Vec::new()) };
    let ends = text.lines().filter_map(|line| {
        let mut words = line.rsplitn(3, ' ');
        let size = words.next()?.parse().ok()?;
        let segment = words.next()?.parse().ok()?;
        Some((words.next()?, (segment, size)))
    });
    let ends: SortedMap<&str, (i64, u64)> = ends.collect();
    let mut grown = Vec::new();
    for entry in disk.list(dir)?.into_iter().filter(|entry| entry.is_dir) {
        let Some(folder) = old_partition(&entry.name) else { continue };
        let before = ends.get(&*entry.name).copied().unwrap_or_default();
        if folder.state == DirectoryState::Current
            && folder.partition.partition < MAX_PARTITIONS
            && end(&disk.list(&dir.join(&entry.name))?) > before
        {
            grown.push(folder.partition);
        }
    }
    Ok(grown)
}
