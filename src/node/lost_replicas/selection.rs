//! The replicas of this broker that are in a certain state, kept up to date with the metadata.

use std::sync::Arc;
use std::time::Duration;

use super::Replica;
use crate::broker::BrokerParts;
use crate::cluster::{Change, ClusterImage, PartitionRegistration, Topic};
use crate::sys::clock::within;
use crate::sys::watch;
use crate::types::{BrokerId, SortedMap, TopicPartition};

/// Pause before the next attempt after a change of the selection. It doubles with each attempt.
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// Whether a broker's replica is selected.
pub type Filter = fn(&PartitionRegistration, BrokerId) -> bool;

/// Only topics that have changed are searched, so it costs nothing in a healthy cluster.
pub struct Selection {
    node: BrokerId,
    filter: Filter,
    images: watch::Receiver<Arc<ClusterImage>>,
    /// The metadata that this broker had applied at the last update.
    pub image: Arc<ClusterImage>,
    by_topic: SortedMap<Arc<str>, Vec<Replica>>,
    pause: Duration,
}

impl Selection {
    /// Empty until the first update.
    pub fn new(parts: &BrokerParts, filter: Filter) -> Self {
        let (mut images, image) = (parts.image.subscribe(), Arc::new(ClusterImage::empty("")));
        images.mark_changed();
        let (node, by_topic) = (parts.node_id, SortedMap::new());
        Self { node, filter, images, image, by_topic, pause: FIRST_PAUSE }
    }

    /// The replicas with their partitions, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&Replica, &PartitionRegistration)> {
        let replicas = self.by_topic.values().flatten();
        replicas.filter_map(|replica| Some((replica, replica.registration(&self.image)?)))
    }

    /// Waits for new metadata or, while replicas are selected, at most `longest_pause`. False when
    /// no more metadata come.
    pub async fn update(&mut self, longest_pause: Duration) -> bool {
        let changed = if self.by_topic.is_empty() {
            Some(self.images.changed().await)
        } else {
            within(self.pause, self.images.changed()).await
        };
        self.pause = (self.pause * 2).min(longest_pause);
        let image = Arc::clone(&self.images.borrow_and_update());
        let before = std::mem::replace(&mut self.image, Arc::clone(&image));
        for change in image.topics.changes_since(&before.topics) {
            match change {
                Change::Added(_, topic) | Change::Changed(_, _, topic) => self.select(topic),
                Change::Removed(name, _) => drop(self.by_topic.remove(name)),
            }
        }
        if !image.brokers.changes_since(&before.brokers).is_empty() {
            self.pause = FIRST_PAUSE;
        }
        changed.is_none_or(|changed| changed.is_ok())
    }

    fn select(&mut self, topic: &Topic) {
        let selected = (0..).zip(&topic.partitions).filter(|(_, partition)| {
            partition.replicas.contains(&self.node) && (self.filter)(partition, self.node)
        });
        let replica = |(number, _)| Replica {
            name: TopicPartition::new(Arc::clone(&topic.name), number),
            topic_id: topic.id,
        };
        let replicas: Vec<_> = selected.map(replica).collect();
        if replicas.is_empty() {
            self.by_topic.remove(&topic.name);
        } else {
            self.by_topic.insert(Arc::clone(&topic.name), replicas);
            self.pause = FIRST_PAUSE;
        }
    }
}
