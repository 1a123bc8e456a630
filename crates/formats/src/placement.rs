//! Infers from keys and their partitions how a topic places its keys. `[P]`
//!
//! Records tell neither how many partitions their topic has, nor which hash its producers use. But each key
//! rules out most pairs of the two, so after a few keys only the true pair is left, or none.

use ottla_client::partitioner::KeyHash;
use ottla_types::SortedSet;

/// A higher partition is more likely a mistake than a reason to create so many.
pub const MAX_PARTITIONS: i32 = 1000;
/// A pair is certain if the odds that the keys fit it by chance are below one in this many.
const ODDS: u64 = 1_000_000;
/// This many different keys reach those odds even with two partitions.
const ENOUGH_KEYS: usize = 20;
/// Some large number of partitions fits any few keys, so a higher one counts only if it is certain.
const MAX_GUESSED_COUNT: i32 = 64;

/// The evidence that keys and their partitions give about their topic.
pub struct Placement {
    /// This is the hash that the user has named, or Java's.
    usual: KeyHash,
    /// For each hash, these are the numbers of partitions above 1 that all keys so far fit, in ascending order.
    counts: [(KeyHash, Vec<i32>); 3],
    /// These are the hashes of the first different keys.
    keys: SortedSet<u32>,
    /// This is the highest partition of any record so far.
    pub highest: Option<i32>,
}

impl Placement {
    /// `count` is the number of partitions of the target, which is considered even if it is very high.
    pub fn new(usual: KeyHash, count: i32) -> Self {
        let all =
            || (2..=MAX_PARTITIONS).chain((count > MAX_PARTITIONS).then_some(count)).collect();
        let counts = KeyHash::ALL.map(|hash| (hash, all()));
        Self { usual, counts, keys: SortedSet::new(), highest: None }
    }

    /// Takes note of a record. Clients differ in whether they hash an empty key, so it tells nothing.
    pub fn add(&mut self, key: Option<&[u8]>, partition: i32) {
        // A long copy need not compute the hashes that are ruled out.
        let hashes = |key| {
            let hash = |(hash, counts): &(KeyHash, Vec<i32>)| {
                if counts.is_empty() && self.keys.len() >= ENOUGH_KEYS { 0 } else { hash.of(key) }
            };
            self.counts.each_ref().map(hash)
        };
        self.add_hashes(key.filter(|key| !key.is_empty()).map(hashes), partition);
    }

    /// Does the same with the hashes of a key, in the order of [`KeyHash::ALL`].
    pub fn add_hashes(&mut self, hashes: Option<[u32; 3]>, partition: i32) {
        self.highest = self.highest.max(Some(partition));
        let Some(hashes) = hashes else { return };
        if self.keys.len() < ENOUGH_KEYS {
            self.keys.insert(hashes[0]);
        }
        for ((_, counts), hash) in self.counts.iter_mut().zip(hashes) {
            let hash = i64::from(hash);
            counts.retain(|count| hash % i64::from(*count) == i64::from(partition));
        }
    }

    /// Returns true if any record had a key.
    pub fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Returns the pairs that fit, for a topic that has all partitions so far.
    fn pairs(&self) -> impl Iterator<Item = (KeyHash, i32)> {
        let all =
            self.counts.iter().flat_map(|(hash, all)| all.iter().map(|count| (*hash, *count)));
        all.filter(|(_, count)| Some(*count) > self.highest)
    }

    fn is_certain(&self, count: i32) -> bool {
        u64::from(count.unsigned_abs()).saturating_pow(self.keys.len() as u32) >= ODDS
    }

    /// Returns true if the keys were certainly placed by a known hash.
    pub fn is_hashed(&self) -> bool {
        self.pairs().any(|(_, count)| self.is_certain(count))
    }

    /// Returns the most likely number of partitions, or `None` if no known hash has placed the keys.
    pub fn likely_count(&self) -> Option<i32> {
        if self.highest == Some(0) {
            return Some(1);
        }
        let likely =
            self.pairs().filter(|(_, it)| *it <= MAX_GUESSED_COUNT || self.is_certain(*it));
        likely.min_by_key(|(hash, count)| (*hash != self.usual, *count)).map(|(_, count)| count)
    }

    /// Returns true if producers would put each key where it is now, in a topic with `count` partitions.
    pub fn suits(&self, count: i32) -> bool {
        // Another hash can fit a few keys by chance, but so can the usual one with more partitions.
        let is_simplest = || self.likely_count().is_some_and(|likely| likely >= count);
        let fits = |(hash, it)| {
            it == count && (hash == self.usual || self.is_certain(count) || is_simplest())
        };
        if !self.has_keys() || self.pairs().any(fits) {
            return true;
        }
        // With a custom partitioner, only the highest partition tells the number.
        self.likely_count().or_else(|| self.highest.map(|it| it.saturating_add(1))) == Some(count)
    }

    /// Returns true if the keys of `topic`, which has `count` partitions, were certainly placed by a hash
    /// that does not fit these keys.
    pub fn contradicts(&self, topic: &Self, count: i32) -> bool {
        let mut hashes = topic.pairs().filter(|(_, it)| *it == count).peekable();
        topic.is_certain(count)
            && hashes.peek().is_some()
            && hashes.all(|pair| self.pairs().all(|it| it != pair))
    }

    /// Returns the hash that has certainly placed the keys, if that is not the usual one. `count` is the
    /// number of partitions, if it is known.
    pub fn other_hash(&self, count: Option<i32>) -> Option<KeyHash> {
        let pairs = || self.pairs().filter(|(_, it)| count.is_none_or(|count| count == *it));
        let (hash, _) = pairs().find(|(_, count)| self.is_certain(*count))?;
        pairs().all(|(it, _)| it != self.usual).then_some(hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the evidence of so many keys, which a hash has placed in `count` partitions.
    fn placed(hash: KeyHash, count: u32, keys: std::ops::Range<u32>) -> Placement {
        let mut placement = Placement::new(KeyHash::Murmur2, 1);
        for key in keys.map(|number| format!("user-{number}")) {
            placement.add(Some(key.as_bytes()), (hash.of(key.as_bytes()) % count).cast_signed());
        }
        placement
    }

    #[test]
    fn enough_keys_show_the_hash_and_the_number_of_partitions() {
        for hash in KeyHash::ALL {
            for count in [2, 3, 6, 12, 50, 1000] {
                let placement = placed(hash, count, 0..40);
                let count = count.cast_signed();
                assert_eq!(placement.likely_count(), Some(count));
                assert!(placement.suits(count) && !placement.suits(count * 3));
                assert_eq!(placement.other_hash(None), (hash != KeyHash::Murmur2).then_some(hash));
            }
        }
    }

    #[test]
    fn a_few_keys_suit_a_topic_with_as_many_partitions_as_their_source() {
        let suits = |hash, first| placed(hash, 6, first..first + 3).suits(6);
        assert!((0..200).all(|first| suits(KeyHash::Murmur2, first)));
        // Some of these keys would have the same partitions in a smaller topic.
        assert!((0..200).filter(|first| suits(KeyHash::Crc32, *first)).count() > 150);
    }
}
