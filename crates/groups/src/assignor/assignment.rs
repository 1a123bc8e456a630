//! The partitions of one member. `[P]`

use std::sync::Arc;

use uuid::Uuid;

/// A set of partitions, ordered by topic id and index. Clones share their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment(Arc<[(Uuid, i32)]>);

impl Assignment {
    /// Reads topics with their partitions, as messages list them.
    pub fn from_topics(topics: &mut dyn Iterator<Item = (Uuid, &Vec<i32>)>) -> Self {
        let mut partitions = Vec::new();
        for (topic, indices) in topics {
            partitions.extend(indices.iter().map(|index| (topic, *index)));
        }
        partitions.into()
    }

    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// True without partitions.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if it has this partition.
    pub fn contains(&self, topic: Uuid, partition: i32) -> bool {
        self.0.binary_search(&(topic, partition)).is_ok()
    }

    /// The partitions, in order.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, i32)> + '_ {
        self.0.iter().copied()
    }

    /// Each topic with its partitions, as messages list them.
    pub fn by_topic(&self) -> impl Iterator<Item = (Uuid, Vec<i32>)> + '_ {
        let topics = self.0.chunk_by(|a, b| a.0 == b.0);
        topics.map(|topic| (topic[0].0, topic.iter().map(|(_, index)| *index).collect()))
    }
}

impl FromIterator<(Uuid, i32)> for Assignment {
    fn from_iter<I: IntoIterator<Item = (Uuid, i32)>>(partitions: I) -> Self {
        Self::from(Vec::from_iter(partitions))
    }
}

impl From<Vec<(Uuid, i32)>> for Assignment {
    fn from(mut partitions: Vec<(Uuid, i32)>) -> Self {
        if partitions.is_empty() {
            return Self::default();
        }
        partitions.sort_unstable();
        partitions.dedup();
        Self(partitions.into())
    }
}
