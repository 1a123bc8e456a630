//! The replicas of this broker that are in a certain state, kept up to date with the metadata.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::cluster::{Change, ClusterImage, PartitionRegistration, Topic};
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::watch;
use ottla_types::{BrokerId, SortedMap, TopicPartition};

use super::Replica;

/// Pause before the next attempt after a change of the selection. It doubles with each attempt.
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// The least time between two updates, for each selected replica. After an update its caller visits
/// all of them, on the thread that also runs the controller. Without this pause it would do so for
/// each of the many small steps in which a large cluster recovers, and delay the next one.
const PAUSE_PER_REPLICA: Duration = Duration::from_micros(10);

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
    pub fn new(
        node: BrokerId,
        mut images: watch::Receiver<Arc<ClusterImage>>,
        filter: Filter,
    ) -> Self {
        images.mark_changed();
        let (image, by_topic) = (Arc::new(ClusterImage::empty("")), SortedMap::new());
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
        let selected: usize = self.by_topic.values().map(Vec::len).sum();
        let least = PAUSE_PER_REPLICA * u32::try_from(selected).unwrap_or(u32::MAX);
        if least > FIRST_PAUSE {
            sleep(least).await;
        }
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

#[cfg(test)]
mod tests {
    use ottla_types::TopicId;

    use super::*;

    /// The updates while the metadata change each millisecond for a second.
    async fn updates(selected: usize) -> usize {
        let node = BrokerId(1);
        let partition =
            Arc::new(PartitionRegistration { replicas: vec![node], ..Default::default() });
        let (name, partitions) = (Arc::<str>::from("t"), vec![partition; selected]);
        let topic = Topic { name: Arc::clone(&name), id: TopicId::from_u128(1000), partitions };
        let mut image = ClusterImage::empty("c");
        image.topics = [(name, Arc::new(topic))].into_iter().collect();
        let image = Arc::new(image);
        let (sender, images) = watch::channel(Arc::clone(&image));
        tokio::spawn(async move {
            for _ in 0..1000 {
                sleep(Duration::from_millis(1)).await;
                sender.send_replace(Arc::clone(&image));
            }
        });
        let (mut selection, mut count) = (Selection::new(node, images, |_, _| true), 0);
        while selection.update(Duration::from_secs(1)).await {
            count += 1;
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn only_large_selections_skip_changes() {
        assert!(updates(100).await >= 1000);
        assert!((5..=12).contains(&updates(10_000).await));
    }
}
