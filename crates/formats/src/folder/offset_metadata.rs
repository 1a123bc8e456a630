//! What groups have stored with their offsets. Kafka Streams keeps its stream time there, and the last
//! window that it has emitted.
//!
//! It is not in `offsets.csv`, which has the columns that `kafka-consumer-groups` reads.

use ottla_types::SortedSet;
use serde::{Deserialize, Serialize};

use super::{Folder, OFFSET_METADATA, OFFSETS, Result, Topic, at_line, parse_object, read_objects};

/// A line of the file.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct OffsetMetadata {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub metadata: String,
}

impl OffsetMetadata {
    pub fn to_line(&self) -> String {
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }
}

impl Topic {
    pub fn offset_metadata(&self, group: &str, partition: i32) -> &str {
        self.offset_metadata.get(&(group.to_owned(), partition)).map_or("", String::as_str)
    }
}

impl Folder {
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
        let reason = format!("it has no effect, since {OFFSETS} has no such offset");
        self.warnings.extend(first_unused.map(|line| at_line(path, line, reason)));
        Ok(())
    }
}
