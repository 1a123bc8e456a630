//! Reads and writes `offset-metadata.jsonl`: the metadata that groups have committed with their offsets.
//! Kafka Streams keeps its stream time there, and the last window that it has emitted.
//!
//! The metadata has a file of its own, because `offsets.csv` must keep the columns that
//! `kafka-consumer-groups` reads.

use ottla_types::SortedSet;
use serde::{Deserialize, Serialize};

use super::{
    Folder, OFFSET_METADATA, OFFSETS, Result, Topic, at_line, in_file, parse_object, read_objects,
};

/// One line of `offset-metadata.jsonl`.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct OffsetMetadata {
    /// The group that committed the offset.
    pub group: String,
    /// The topic of the offset.
    pub topic: String,
    /// The partition of the offset.
    pub partition: i32,
    /// The text that was committed with the offset.
    pub metadata: String,
}

impl OffsetMetadata {
    /// Returns this entry as a line of JSON, including the line break.
    pub fn to_line(&self) -> String {
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }
}

impl Topic {
    /// Returns the metadata of a group's offset in one partition, or an empty string if there is none.
    pub fn offset_metadata(&self, group: &str, partition: i32) -> &str {
        self.offset_metadata.get(&(group.to_owned(), partition)).map_or("", String::as_str)
    }
}

impl Folder {
    /// Fails if a broker would refuse the metadata of an offset. `limit` is the broker's
    /// `offset.metadata.max.bytes`, which Kafka compares with the number of UTF-16 units.
    pub fn check_offset_metadata(&self, limit: i32) -> Result<()> {
        for (name, topic) in &self.topics {
            for ((group, partition), metadata) in &topic.offset_metadata {
                let len = metadata.encode_utf16().count();
                if len > usize::try_from(limit).unwrap_or(0) {
                    let reason = format!(
                        "the metadata of group {group:?} for {name}-{partition} has {len} \
                         characters, but the broker's offset.metadata.max.bytes is {limit}"
                    );
                    return Err(in_file(&self.path.join(OFFSET_METADATA), reason));
                }
            }
        }
        Ok(())
    }

    /// Reads the file, if it exists. The offsets must have been read before.
    pub(super) fn read_offset_metadata(&mut self) -> Result<()> {
        let path = &self.path.join(OFFSET_METADATA);
        if !path.exists() {
            return Ok(());
        }
        let rows = self.topics.values().flat_map(|topic| &topic.offsets);
        let known: SortedSet<_> = rows.map(|it| format!("{} {}", it.name, it.group)).collect();
        let mut first_unused = None;
        read_objects(path, &mut |text, line| {
            let OffsetMetadata { group, topic, partition, metadata } = parse_object(text, line)?;
            if known.contains(&format!("{topic}-{partition} {group}")) {
                self.topic(&topic)?.offset_metadata.insert((group, partition), metadata);
            } else {
                first_unused.get_or_insert(line);
            }
            Ok(())
        })?;
        if let Some(line) = first_unused {
            let reason = format!("it has no effect, since {OFFSETS} has no such offset");
            self.warnings.push(at_line(path, line, reason));
        }
        Ok(())
    }
}
