//! Detects whether the files that a topic is loaded from have changed, without reading its records.
//!
//! Like git, it compares a file's identity, size and times. These include the time of the last status
//! change, which no tool can set. So it also notices a copy that preserves size and modification time.

use std::fs::File;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::time::{Duration, SystemTime};

use ottla_system::sys::os::files;
use ottla_types::{SortedMap, Timestamp};

use super::{Folder, Topic};

/// The resolution of a file system's clock. Two changes within one tick get the same time, so the time of
/// a file that is younger than this does not prove that it is unchanged.
const TICK: Duration = Duration::from_millis(50);
/// The same resolution for file systems that store only whole seconds.
const COARSE_TICK: Duration = Duration::from_secs(3);

impl Folder {
    /// Returns a hash for each topic, which changes whenever anything that determines the topic's contents
    /// does. A hash is valid only within this process, and only for records that are read after this call.
    /// A topic is omitted if its next change could go unnoticed.
    pub fn sources(&self, now: Timestamp) -> SortedMap<String, u64> {
        let now = SystemTime::UNIX_EPOCH + Duration::from_millis(now.0.try_into().unwrap_or(0));
        // Records can use any schema.
        let mut schemas = DefaultHasher::new();
        self.subjects.registry.records().for_each(|record| record.hash(&mut schemas));
        self.subjects.messages.hash(&mut schemas);
        format!("{:?}", self.schema_ids.lock()).hash(&mut schemas);
        let of_topic =
            |(name, topic): (&String, _)| Some((name.clone(), source(topic, &schemas, now)?));
        self.topics.iter().filter_map(of_topic).collect()
    }
}

/// Returns the hash of one topic. `schemas` has already hashed all schemas of the folder.
fn source(topic: &Topic, schemas: &DefaultHasher, now: SystemTime) -> Option<u64> {
    let mut hasher = schemas.clone();
    let line = &topic.definition;
    (line.partitions, line.replication_factor, &line.settings, &topic.records).hash(&mut hasher);
    for row in &topic.offsets {
        (&row.group, row.name.partition, row.offset).hash(&mut hasher);
    }
    topic.offset_metadata.iter().for_each(|entry| entry.hash(&mut hasher));
    if let Some(path) = &topic.records {
        hash_version(path, &mut hasher, now)?;
    }
    Some(hasher.finish())
}

/// Hashes the identity, size and times of a file. Returns `None` if they may not reveal its next change.
fn hash_version(path: &Path, hasher: &mut DefaultHasher, now: SystemTime) -> Option<()> {
    // Opening a named pipe would block.
    if !path.is_file() {
        return None;
    }
    // Opening the file makes NFS fetch its current attributes from the server.
    let file = File::open(path).ok()?;
    let metadata = file.metadata().ok()?;
    let modified = metadata.modified().ok()?;
    let changed = files::change_time(&file).ok()?;
    (files::id(&file).ok()?, metadata.len(), modified, changed).hash(hasher);
    is_settled(changed.max(modified), now).then_some(())
}

/// Returns true if more than a tick has passed since the change, so that the next one gets another time.
fn is_settled(changed: SystemTime, now: SystemTime) -> bool {
    let has_fraction =
        changed.duration_since(SystemTime::UNIX_EPOCH).is_ok_and(|it| it.subsec_nanos() > 0);
    let tick = if has_fraction { TICK } else { COARSE_TICK };
    now.duration_since(changed).is_ok_and(|age| age > tick)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_proves_nothing_within_a_tick_of_its_change() {
        let at = |millis| SystemTime::UNIX_EPOCH + Duration::from_millis(millis);
        let cases =
            [(1001, 1020, false), (1001, 1100, true), (2000, 3900, false), (2000, 5100, true)];
        for (changed, now, expected) in cases.into_iter().chain([(9001, 1000, false)]) {
            assert_eq!(is_settled(at(changed), at(now)), expected, "{changed} at {now}");
        }
    }
}
