//! Says what fills a disk, and how to go on without a running broker.

use std::path::{Path, PathBuf};

use ottla_storage::log::file_names::{DirectoryState, PartitionDirectory};
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::disk::{Disk, mentions_full_disk};
use ottla_system::sys::os::terminal::command_word;
use ottla_types::{Sort as _, SortedMap, TopicPartition};

/// The number of topics that the advice names.
const LARGEST: usize = 3;
/// With less free space, a few batches fill the disk.
const LOW_BYTES: u64 = 16 << 20;
/// A smaller topic is not worth naming.
const NOTICEABLE_BYTES: u64 = 100_000;

/// Returns the reason for a failure, followed by advice if it is that the disk of one of `dirs` is full.
pub fn explain(reason: String, disk: &dyn Disk, dirs: &[PathBuf]) -> String {
    let free = |dir: &&PathBuf| disk.space(dir).map_or(u64::MAX, |(_, usable)| usable);
    match mentions_full_disk(&reason).then(|| dirs.iter().min_by_key(free)).flatten() {
        Some(dir) => format!("{reason}. {}", advice(disk, dir)),
        None => reason,
    }
}

/// Returns a warning for each log directory that has hardly any room. A broker that a full disk has stopped
/// often starts again, because it has taken back its last write.
pub fn warnings(store: &LogStore) -> Vec<String> {
    let disk = &**store.disk();
    let is_low = |dir: &&Path| {
        disk.space(dir).is_ok_and(|(total, usable)| usable < LOW_BYTES.min(total / 4))
    };
    let warning = |dir| {
        let state = describe(dir, "almost full", &log_sizes(disk, dir));
        format!(
            "{state}Free some space, for example with `ottla topics delete`, or the broker will stop"
        )
    };
    store.online().map(|it| it.path()).filter(is_low).map(warning).collect()
}

/// Returns the sentences that name a directory and its largest topics.
fn describe(dir: &Path, state: &str, logs: &[(TopicPartition, u64)]) -> String {
    let mut topics = SortedMap::<&str, u64>::new();
    logs.iter().for_each(|(name, bytes)| *topics.entry(&name.topic).or_default() += bytes);
    let mut topics = Vec::from_iter(topics.iter().map(|(topic, bytes)| (*bytes, *topic)));
    topics.retain(|(bytes, _)| *bytes >= NOTICEABLE_BYTES);
    topics.order();
    let shown = |(bytes, topic): &(u64, &str)| format!("{topic} ({:.1} MB)", *bytes as f64 / 1e6);
    let mut text = format!("The disk of {} is {state}. ", absolute(dir).display());
    if !topics.is_empty() {
        let largest = Vec::from_iter(topics.iter().rev().take(LARGEST).map(shown));
        text += &format!("The largest topics there are {}. ", largest.join(", "));
    }
    text
}

fn absolute(dir: &Path) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned())
}

fn advice(disk: &dyn Disk, dir: &Path) -> String {
    let logs = log_sizes(disk, dir);
    let mut text = describe(dir, "full", &logs);
    text += "Free some space on that disk, or move the directory to a larger one, and start the broker again";
    // Other topics depend on those of the broker and of its registry.
    let expendable = logs
        .iter()
        .filter(|(name, bytes)| !name.topic.starts_with('_') && *bytes >= NOTICEABLE_BYTES);
    if let Some((name, _)) = expendable.max_by_key(|(_, bytes)| *bytes) {
        let folder = command_word(&absolute(dir).join(name.to_string()).to_string_lossy());
        text += &format!(
            ". If you can do without the topic {0}, delete {folder} while the broker is stopped, start \
             the broker, and run `ottla topics delete {0}`",
            name.topic
        );
    }
    text
}

/// Returns the bytes in the folder of each partition. The logs may not be loaded, or offline.
fn log_sizes(disk: &dyn Disk, dir: &Path) -> Vec<(TopicPartition, u64)> {
    let size = |folder: &str| {
        let found = PartitionDirectory::parse(folder)?;
        let bytes = disk.list(&dir.join(folder)).ok()?.iter().map(|file| file.len).sum();
        (found.state == DirectoryState::Current).then_some((found.partition, bytes))
    };
    disk.list(dir).unwrap_or_default().iter().filter_map(|entry| size(&entry.name)).collect()
}
