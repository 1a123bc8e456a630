//! The topics of the cluster, as far as assignments depend on them. `[P]`

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_types::{Offset, Sort as _, TopicId};
use twox_hash::XxHash3_64;

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: Arc<str>,
    /// Its id.
    pub id: TopicId,
    /// The number of its partitions.
    pub partitions: i32,
    /// Kafka's hash of the fields above and of the racks of each partition.
    pub hash: i64,
}

impl Topic {
    /// A topic whose replicas have no racks.
    pub fn new(name: impl Into<Arc<str>>, id: TopicId, partitions: i32) -> Self {
        Self::with_racks(name.into(), id, partitions, &|_| Vec::new())
    }

    /// A topic with the racks of the replicas of each partition.
    pub fn with_racks<'a>(
        name: Arc<str>,
        id: TopicId,
        partitions: i32,
        racks: &dyn Fn(i32) -> Vec<&'a str>,
    ) -> Self {
        // The first byte is the version of the format.
        let mut input = HashInput(vec![0]);
        let (high, low) = id.as_u64_pair();
        input.put(high.to_be_bytes());
        input.put(low.to_be_bytes());
        input.put_str(&name);
        input.put(partitions.to_be_bytes());
        for partition in 0..partitions {
            input.put(partition.to_be_bytes());
            let mut racks = racks(partition);
            racks.order_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
            for rack in racks {
                input.put_length(rack);
                input.put_str(rack);
            }
        }
        Self { name, id, partitions, hash: input.finish() }
    }
}

/// All topics at one offset of the metadata log.
#[derive(Clone, Debug, Default)]
pub struct Topics {
    by_name: IndexMap<Arc<str>, Topic>,
    names: IndexMap<TopicId, Arc<str>>,
    offset: Offset,
    created_at: Offset,
}

impl Topics {
    /// The topic with this name.
    pub fn get(&self, name: &str) -> Option<&Topic> {
        self.by_name.get(name)
    }

    /// The topic with this id.
    pub fn by_id(&self, id: TopicId) -> Option<&Topic> {
        self.get(self.names.get(&id)?)
    }

    /// All topics, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Topic> {
        self.by_name.values()
    }

    /// The metadata offset of the last change. While it stays the same, so do all hashes.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// No topic was created after this metadata offset, which is at most [`Self::offset`].
    pub fn created_at(&self) -> Offset {
        self.created_at
    }

    /// Kafka's metadata hash of a group with these topics. Repeated names and those of missing
    /// topics do not count.
    pub fn group_hash<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> i64 {
        let mut topics: Vec<&Topic> = names.into_iter().filter_map(|name| self.get(name)).collect();
        if topics.is_empty() {
            return 0;
        }
        topics.order_by(|a, b| a.name.cmp(&b.name));
        topics.dedup_by_key(|topic| topic.id);
        let mut input = HashInput(Vec::with_capacity(8 * topics.len()));
        topics.iter().for_each(|topic| input.put(topic.hash.to_be_bytes()));
        input.finish()
    }

    /// Adds a topic, or replaces the one with its name.
    pub fn insert(&mut self, offset: Offset, topic: Topic) {
        if self.get(&topic.name).is_none_or(|known| known.id != topic.id) {
            self.remove(offset, &topic.name);
            self.names.insert(topic.id, topic.name.clone());
            self.created_at = offset;
        }
        self.by_name.insert(topic.name.clone(), topic);
        self.offset = offset;
    }

    /// Removes a topic.
    pub fn remove(&mut self, offset: Offset, name: &str) {
        if let Some(topic) = self.by_name.swap_remove(name) {
            self.names.swap_remove(&topic.id);
            self.offset = offset;
        }
    }
}

/// Values as the Java library hash4j feeds them to a hash function.
struct HashInput(Vec<u8>);

impl HashInput {
    /// Appends a number in little-endian order.
    fn put<const N: usize>(&mut self, big_endian: [u8; N]) {
        self.0.extend(big_endian.iter().rev());
    }

    fn put_length(&mut self, text: &str) {
        self.put(i32::try_from(text.encode_utf16().count()).unwrap_or(i32::MAX).to_be_bytes());
    }

    fn put_str(&mut self, text: &str) {
        text.encode_utf16().for_each(|unit| self.put(unit.to_be_bytes()));
        self.put_length(text);
    }

    fn finish(self) -> i64 {
        XxHash3_64::oneshot(&self.0).cast_signed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers are those that Kafka 4.4.0 computes.
    #[test]
    fn hashes_equal_kafkas() {
        let id = TopicId::from_u64_pair(1, 2);
        let plain = Topic::new("orders", id, 3);
        assert_eq!(plain.hash, 2_779_785_129_666_336_701);
        let racks: Vec<String> = (0..300).map(|partition| format!("é{partition}")).collect();
        let racks = |partition: i32| vec![&*racks[usize::try_from(partition).unwrap()], "west"];
        assert_eq!(
            Topic::with_racks("orders".into(), id, 300, &racks).hash,
            -670_266_955_772_510_214
        );

        let mut topics = Topics::default();
        for (name, id, hash) in [("b", 1, 2), ("a", 2, -1)] {
            topics.insert(Offset(1), Topic { hash, ..Topic::new(name, TopicId::from_u128(id), 1) });
        }
        assert_eq!(topics.group_hash(["b", "missing", "a", "b"]), 7_487_902_312_959_816_592);
        assert_eq!(topics.group_hash(["missing"]), 0);
    }
}
