//! Remembers that a topic was created by a copy that had no records.
//!
//! In `consume | produce`, a failed `consume` looks like an empty topic, so `produce` creates the target
//! topic in both cases. When the user runs the corrected command, it must still give that topic the
//! partitions and the retention that the records need. But a copy never changes a topic that somebody else
//! created. Kafka does not record who created a topic, so an empty marker file in the temporary directory
//! does. If the marker is missing, the copy fails with a message that says what to do.

use std::fs::{self, File};
use std::path::PathBuf;

use ottla_client::Client;
use ottla_types::TopicPartition;

use super::range::Bounds;
use crate::cluster::configs::{Resource, describe};

/// An `EmptyCopyMarker` is the file that says that an empty copy has created a topic.
pub struct EmptyCopyMarker {
    /// The file's name contains the topic's id and partition count, so it no longer matches once the topic
    /// is recreated or gets more partitions.
    file: PathBuf,
    partitions: usize,
}

impl EmptyCopyMarker {
    /// Returns the marker that belongs to the topic, whether or not its file exists.
    fn for_topic(client: &mut Client, topic: &str) -> Option<Self> {
        let metadata = client.metadata(Some(&[topic])).ok()?.topics.pop()?;
        let (id, partitions) = (metadata.topic_id, metadata.partitions.len());
        // Before Kafka 2.8, topics have no ids.
        if id.is_nil() {
            return None;
        }
        let file = std::env::temp_dir().join(format!("ottla-empty-copy-{id}-{partitions}"));
        Some(Self { file, partitions })
    }

    /// Creates the marker file for the topic. Errors are ignored, since the marker is only a convenience.
    pub fn remember(client: &mut Client, topic: &str) {
        if let Some(marker) = Self::for_topic(client, topic) {
            let _ = File::create_new(marker.file);
        }
    }

    /// Returns the topic's marker if it exists, and the topic still has no records and no configs of its own.
    pub fn find(client: &mut Client, topic: &str) -> Option<Self> {
        let marker = Self::for_topic(client, topic).filter(|marker| marker.file.exists())?;
        let names = (0..).take(marker.partitions).map(|index| TopicPartition::new(topic, index));
        let bounds = Bounds::look_up(client, &Vec::from_iter(names), false, &mut std::io::sink());
        let is_empty = bounds.ok()?.ends.values().all(|end| *end == 0);
        let resource = Resource::Topic(topic.into());
        let (_, _, topic_source) = resource.parts();
        let configs = describe(client, vec![resource], false).ok()?;
        let has_configs = configs.iter().flatten().any(|entry| entry.config_source == topic_source);
        if is_empty && !has_configs { Some(marker) } else { None }
    }

    /// Removes the marker file, which the caller does once the topic has records.
    pub fn forget(self) {
        let _ = fs::remove_file(self.file);
    }
}
