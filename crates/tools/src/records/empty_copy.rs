//! Remembers that a copy without records has created a topic.
//!
//! In `consume | produce`, a failure of `consume` looks like an empty topic, so both create the target.
//! The corrected command must still give it the partitions and the retention that its records need,
//! which a copy never does to a topic of somebody else. Kafka has no place to say who created a topic,
//! so an empty file in the temporary directory does. Without it, the copy is refused with a remedy.

use std::fs::{self, File};
use std::path::PathBuf;

use ottla_client::Client;
use ottla_types::TopicPartition;

use super::range::Bounds;
use crate::cluster::configs::{Resource, describe};

pub struct EmptyCopy {
    /// Its name no longer matches if the topic is created again, or gets partitions.
    file: PathBuf,
    partitions: usize,
}

impl EmptyCopy {
    fn of(client: &mut Client, topic: &str) -> Option<Self> {
        let metadata = client.metadata(Some(&[topic])).ok()?.topics.pop()?;
        let (id, partitions) = (metadata.topic_id, metadata.partitions.len());
        let file = std::env::temp_dir().join(format!("ottla-empty-copy-{id}-{partitions}"));
        // Before Kafka 2.8, topics have no ids.
        (!id.is_nil()).then_some(Self { file, partitions })
    }

    pub fn remember(client: &mut Client, topic: &str) {
        if let Some(copy) = Self::of(client, topic) {
            let _ = File::create_new(copy.file);
        }
    }

    /// `None` unless the topic is as such a copy has left it: without records and settings.
    pub fn find(client: &mut Client, topic: &str) -> Option<Self> {
        let copy = Self::of(client, topic).filter(|copy| copy.file.exists())?;
        let names = (0..).take(copy.partitions).map(|index| TopicPartition::new(topic, index));
        let bounds = Bounds::look_up(client, &Vec::from_iter(names), false, &mut std::io::sink());
        let is_empty = bounds.ok()?.ends.values().all(|end| *end == 0);
        let resource = Resource::Topic(topic.into());
        let (_, _, own_source) = resource.parts();
        let settings = describe(client, vec![resource], false).ok()?;
        let has_settings = settings.iter().flatten().any(|entry| entry.config_source == own_source);
        (is_empty && !has_settings).then_some(copy)
    }

    pub fn forget(self) {
        let _ = fs::remove_file(self.file);
    }
}
