//! The keys among a topic's recent records that are not where Java's hash would put them. `[P]`
//!
//! A few keys do not prove which hash a topic uses, but each of them shows where it is itself.

use ottla_client::partitioner::KeyHash;
use ottla_client::producer::NewRecord;
use ottla_types::SortedMap;

#[derive(Default)]
pub struct StrayKeys {
    /// This is the topic's number of partitions.
    count: i32,
    /// Each key has a partition that holds it, and that Java's hash does not choose.
    partitions: SortedMap<Vec<u8>, i32>,
    /// This hash fits all keys, and Java's does not, even with the fewer partitions of an earlier time.
    other_hash: Option<KeyHash>,
}

fn partition_of(hash: KeyHash, key: &[u8], count: i32) -> i32 {
    hash.of(key).checked_rem(count.unsigned_abs()).unwrap_or(0).cast_signed()
}

impl StrayKeys {
    /// `sample` has keys with their partitions, of which the topic has `count`.
    pub fn new(sample: Vec<(Vec<u8>, i32)>, count: i32) -> Self {
        let fits =
            |hash, count| sample.iter().all(|(key, at)| partition_of(hash, key, count) == *at);
        let is_of_java = (1..=count).rev().any(|count| fits(KeyHash::Murmur2, count));
        let other_hash = KeyHash::ALL.into_iter().find(|hash| !is_of_java && fits(*hash, count));
        let strays = sample
            .into_iter()
            .filter(|(key, at)| partition_of(KeyHash::Murmur2, key, count) != *at);
        Self { count, partitions: strays.collect(), other_hash }
    }

    /// Fails if Java's hash would part a tombstone from its key, or any record from a key that another
    /// hash has placed. New partitions and `--partition` move keys on purpose, so values may follow.
    pub fn check(&self, record: &NewRecord<'_>) -> Result<(), String> {
        let key = record.key.filter(|_| record.value.is_none() || self.other_hash.is_some());
        let Some((key, found)) = key.and_then(|key| self.partitions.get_key_value(key)) else {
            return Ok(());
        };
        let way_out = match self.other_hash {
            Some(hash) => format!("-X partitioner={}_random", hash.name()),
            None => format!("--partition {found}"),
        };
        Err(format!(
            "the key is in partition {found}, but Java's hash would send this record to partition {}. \
             To reach the key, add {way_out}; for Java's way, add -X partitioner=murmur2_random",
            partition_of(KeyHash::Murmur2, key, self.count)
        ))
    }
}
