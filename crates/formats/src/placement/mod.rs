//! Chooses the partition of a key, so that it is where the topic's other producers put it. `[P]`
//!
//! Clients hash keys in three different ways, and a topic does not say which one its producers use. But
//! its keys do: a [`KeySample`] finds the hash that they fit, and a [`KeyPlacer`] applies the rules.
//! [`place_copies`] decides whether records from another topic can keep their partitions.

mod copies;
mod sample;
#[cfg(test)]
mod tests;

use ottla_client::partitioner::KeyHash;

pub use self::copies::{CopyPlacement, CopySource, UnknownPartitioner, place_copies};
pub use self::sample::{Fit, KeySample};

/// A higher partition is more likely a mistake than a reason to create so many.
pub const MAX_PARTITIONS: i32 = 1000;

/// The rule that has chosen the partition of a key. The first one that applies is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRule {
    /// The topic's recent keys fit this hash.
    TopicHash(KeyHash),
    /// The newest of the key's recent records is in that partition.
    RecentRecord,
    /// The topic tells nothing about this key, so it gets this hash.
    Fallback(KeyHash),
    /// The same, although a partitioner that no hash describes has placed the topic's other keys.
    Guess(KeyHash),
}

/// Places keys in one topic.
#[derive(Default)]
pub struct KeyPlacer {
    recent: KeySample,
    hash: Option<KeyHash>,
    is_custom: bool,
}

impl KeyPlacer {
    /// `recent` has the newest records of a topic with `count` partitions.
    pub fn new(recent: KeySample, count: i32) -> Self {
        let hash = recent.fit(Some(count)).map(|fit| fit.hash);
        let is_custom = hash.is_none() && recent.is_custom(Some(count));
        Self { recent, hash, is_custom }
    }

    /// Returns the hash that the topic's keys show.
    pub fn hash(&self) -> Option<KeyHash> {
        self.hash
    }

    /// Returns the topic's keys, if they show no hash and are so few that saving loses none.
    pub fn into_few_keys(self) -> Option<KeySample> {
        (self.hash.is_none() && self.recent.len() <= sample::SAVED_KEYS).then_some(self.recent)
    }

    /// Returns true if a partitioner that no hash describes has placed the topic's keys.
    pub fn is_custom(&self) -> bool {
        self.is_custom
    }

    /// Returns true if one of the topic's recent keys is in several partitions.
    pub fn has_split_key(&self) -> bool {
        self.recent.has_split_key
    }

    /// Returns true if none of the topic's recent records has this key.
    pub fn is_new(&self, key: &[u8]) -> bool {
        self.recent.partition_of(key).is_none()
    }

    /// Returns the partition of a key among today's `count`. `fallback` is Java's hash, unless the key
    /// comes from a topic that has another.
    pub fn partition(&self, key: &[u8], count: i32, fallback: KeyHash) -> (i32, KeyRule) {
        if let Some(hash) = self.hash {
            return (hash.partition(key, count), KeyRule::TopicHash(hash));
        }
        match self.recent.partition_of(key) {
            Some(partition) => (partition, KeyRule::RecentRecord),
            None if self.is_custom => (fallback.partition(key, count), KeyRule::Guess(fallback)),
            None => (fallback.partition(key, count), KeyRule::Fallback(fallback)),
        }
    }
}
