//! Reads a file of records that lies outside a seed folder, by the same rules as the files inside it.

use std::path::Path;

use ottla_config::topics_at_start::TopicAtStart;
use ottla_types::{SortedMap, Timestamp};

use super::{Folder, Result, Sink, Subjects, Target, Topic};

impl Folder {
    /// Returns a folder without topics and schemas.
    pub fn empty() -> Self {
        Self {
            path: Default::default(),
            topics: SortedMap::new(),
            subjects: Subjects::default(),
            warnings: Vec::new(),
            unread_data: Vec::new(),
            used_ids: Default::default(),
            schema_ids: Default::default(),
            schema_checksums: Default::default(),
        }
    }

    /// Does what [`Self::read_records`] would do if this file held the records of that topic.
    pub fn read_file(
        &self,
        topic: &str,
        file: &Path,
        target: Target,
        now: Timestamp,
        sink: Sink<'_>,
    ) -> Result<Vec<String>> {
        let definition = TopicAtStart {
            name: topic.to_owned(),
            partitions: target.partitions,
            replication_factor: -1,
            settings: Vec::new(),
        };
        let topic = Topic {
            definition,
            hash: self.topics.get(topic).and_then(|it| it.hash),
            line: 0,
            records: Some(file.to_owned()),
            offsets: Vec::new(),
            offset_metadata: SortedMap::new(),
        };
        self.read_records(&topic, target, now, sink)
    }
}
