//! The partitions that the coordinator of a consumer or share group wants a member to read. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_types::{SortedMap, SortedSet, TopicId, TopicPartition};

use super::BACKOFF;
use super::leaders::by_topic;
use super::metadata::Metadata;

/// The epochs with which a heartbeat joins, leaves, and leaves in order to return.
pub const JOIN_EPOCH: i32 = 0;
pub const LEAVE_EPOCH: i32 = -1;
pub const STATIC_LEAVE_EPOCH: i32 = -2;

/// An assignment. Heartbeats name its topics by id.
#[derive(Debug, Default)]
pub struct Target {
    partitions: SortedMap<TopicId, Vec<i32>>,
    /// The topics of the last metadata.
    names: SortedMap<TopicId, Arc<str>>,
    last_pause: Duration,
}

impl Target {
    pub fn set(&mut self, mut partitions: SortedMap<TopicId, Vec<i32>>) {
        partitions.retain(|_, indexes| !indexes.is_empty());
        self.partitions = partitions;
    }

    /// Forgets the partitions, for a member that joins again.
    pub fn clear(&mut self) {
        (self.partitions, self.last_pause) = (SortedMap::new(), Duration::ZERO);
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub fn update_names(&mut self, metadata: &Metadata) {
        let topics = metadata.topics.iter();
        self.names = topics.map(|(name, topic)| (topic.id, Arc::clone(name))).collect();
    }

    /// True if the coordinator knows of a topic that the metadata does not have.
    pub fn lacks_names(&self) -> bool {
        self.partitions.keys().any(|id| !self.names.contains_key(id))
    }

    /// The partitions whose topics are known.
    pub fn named(&self) -> SortedSet<TopicPartition> {
        let known = self.partitions.iter().filter_map(|(id, all)| Some((self.names.get(id)?, all)));
        let partitions = known.flat_map(|(name, indexes)| {
            indexes.iter().map(|index| TopicPartition::new(Arc::clone(name), *index))
        });
        partitions.collect()
    }

    /// These partitions by the ids of their topics, as far as those are known.
    pub fn by_id(&self, partitions: &SortedSet<TopicPartition>) -> Vec<(TopicId, Vec<i32>)> {
        let mut topics = by_topic(partitions);
        self.names.iter().filter_map(|(id, name)| Some((*id, topics.remove(&**name)?))).collect()
    }

    /// The time until the next heartbeat. The first partitions are often ready a moment after the
    /// join, so a member without any begins with short pauses instead of the interval of 5 s.
    pub fn next_pause(&mut self, interval_ms: i32) -> Duration {
        let interval = Duration::from_millis(interval_ms.max(0).unsigned_abs().into()).max(BACKOFF);
        self.last_pause = match self.is_empty() {
            true => (self.last_pause * 3 / 2).clamp(BACKOFF, interval),
            false => interval,
        };
        self.last_pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::tests::response;

    #[test]
    fn partitions_wait_for_the_names_of_their_topics() {
        let (mut target, mut metadata) = (Target::default(), Metadata::default());
        let id = TopicId::from_u128(7);
        assert_eq!([(); 3].map(|()| target.next_pause(200).as_millis()), [100, 150, 200]);
        target.set([(id, vec![1])].into());
        assert!(target.lacks_names() && target.named().is_empty());
        metadata.update(&response(7, 0, &[1, 1]));
        target.update_names(&metadata);
        assert_eq!(target.named(), [TopicPartition::new("t", 1)].into());
        assert_eq!(target.by_id(&target.named()), [(id, vec![1])]);
        assert_eq!(target.next_pause(5000), Duration::from_secs(5));
    }
}
