//! The differences between two images. `[P]`

use std::sync::Arc;

use ottla_types::{BrokerId, TopicId};

use super::map::Change;
use super::{BrokerRegistration, ClusterImage, ConfigResource, PartitionRegistration, Topic};

/// The differences between an image and a later one. The cost of computing them depends on their
/// number, not on the size of the images.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterDelta {
    /// Deleted topics in their last state. A topic that was deleted and created again with the same
    /// name is listed here with its old id, and in `changed_partitions` with its new one.
    pub deleted_topics: Vec<Arc<Topic>>,
    /// New topics.
    pub created_topics: Vec<Arc<Topic>>,
    /// Partitions that are new or have changed, by topic name.
    pub changed_partitions: Vec<ChangedPartition>,
    /// Brokers that are new, have changed, or (`None`) were removed.
    pub brokers: Vec<(BrokerId, Option<Arc<BrokerRegistration>>)>,
    /// Resources whose settings have changed; the image has the new ones.
    pub configs: Vec<ConfigResource>,
    /// A finalized feature level has changed.
    pub features_changed: bool,
}

/// A partition that is new or has changed.
#[derive(Clone, Debug, PartialEq)]
pub struct ChangedPartition {
    /// Name of the topic.
    pub topic: Arc<str>,
    /// Id of the topic.
    pub topic_id: TopicId,
    /// The partition's number.
    pub partition: i32,
    /// Its old state; `None` if it is new.
    pub before: Option<Arc<PartitionRegistration>>,
    /// Its new state.
    pub after: Arc<PartitionRegistration>,
}

impl ClusterDelta {
    /// The differences between `old` and `new`.
    pub fn between(old: &ClusterImage, new: &ClusterImage) -> Self {
        let mut delta = Self { features_changed: old.features != new.features, ..Self::default() };
        for change in new.topics.changes_since(&old.topics) {
            match change {
                Change::Added(_, topic) => delta.created(topic),
                Change::Removed(_, topic) => delta.deleted_topics.push(Arc::clone(topic)),
                Change::Changed(_, before, after) if before.id != after.id => {
                    delta.deleted_topics.push(Arc::clone(before));
                    delta.created(after);
                }
                Change::Changed(_, before, after) => delta.changed(before, after),
            }
        }
        for change in new.brokers.changes_since(&old.brokers) {
            delta.brokers.push(match change {
                Change::Added(id, broker) | Change::Changed(id, _, broker) => {
                    (*id, Some(Arc::clone(broker)))
                }
                Change::Removed(id, _) => (*id, None),
            });
        }
        let configs = new.configs.changes_since(&old.configs).into_iter();
        delta.configs = configs.map(|change| changed_key(&change).clone()).collect();
        delta
    }

    fn created(&mut self, topic: &Arc<Topic>) {
        self.created_topics.push(Arc::clone(topic));
        for (index, partition) in topic.partitions.iter().enumerate() {
            self.partition(topic, index, None, partition);
        }
    }

    fn changed(&mut self, before: &Topic, after: &Topic) {
        for (index, partition) in after.partitions.iter().enumerate() {
            let old = before.partitions.get(index);
            if old.is_none_or(|old| old != partition) {
                self.partition(after, index, old.map(Arc::clone), partition);
            }
        }
    }

    fn partition(
        &mut self,
        topic: &Topic,
        index: usize,
        before: Option<Arc<PartitionRegistration>>,
        after: &Arc<PartitionRegistration>,
    ) {
        self.changed_partitions.push(ChangedPartition {
            topic: Arc::clone(&topic.name),
            topic_id: topic.id,
            partition: i32::try_from(index).unwrap_or(i32::MAX),
            before,
            after: Arc::clone(after),
        });
    }
}

fn changed_key<'a, K, V>(change: &Change<'a, K, V>) -> &'a K {
    match change {
        Change::Added(key, _) | Change::Changed(key, _, _) | Change::Removed(key, _) => key,
    }
}
