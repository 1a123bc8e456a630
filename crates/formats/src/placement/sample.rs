//! Infers from keys and their partitions which hash has placed them. `[P]`
//!
//! A key that some other rule has placed fits a hash with `n` partitions in one of `n` cases. So if many
//! more keys fit than that, it is no chance. Partitions can be added, so keys may fit several numbers.

use ottla_client::partitioner::KeyHash;
use ottla_system::sys::hash::HashMap;
use ottla_types::Sort as _;
use serde::{Deserialize, Serialize};

use super::MAX_PARTITIONS;

/// A sample follows this many keys, compares this many with the hashes, and is saved with this many.
const MAX_KEYS: usize = 20_000;
const COMPARED_KEYS: usize = 500;
pub const SAVED_KEYS: usize = 200;
/// Keys fit a hash if the odds that they do so by chance are below one in this many.
const ODDS: f64 = 10_000.0;
/// Of the keys that would miss by chance, one in this many may miss a hash that fits.
const TOLERANCE: usize = 4;
/// This many keys that fit no hash are the work of a custom partitioner.
const MANY_KEYS: usize = 10;
/// Some large number of partitions fits any few keys, so a guess stays below this one.
const MAX_GUESSED_COUNT: i32 = 64;

/// These are the hashes of a key, in the order of [`KeyHash::ALL`].
type Hashes = [u32; 3];
/// A key is found by two of its hashes, because the third is slow to compute for each record.
type Keys = HashMap<u64, (Hashes, Newest)>;
/// A key with its partition.
type Placed = (Hashes, i32);

/// The newest record of a key.
#[derive(Clone, Copy, Deserialize, Serialize)]
struct Newest {
    partition: i32,
    timestamp: Option<i64>,
}

/// A hash that has placed keys, with the highest number of partitions that it was used with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fit {
    /// This is the hash.
    pub hash: KeyHash,
    /// This is the number of partitions.
    pub count: i32,
}

/// The evidence that records give about how their topic places keys.
#[derive(Clone, Default, Deserialize, Serialize)]
pub struct KeySample {
    #[serde(with = "saved_keys")]
    keys: Keys,
    /// This is the highest partition of any record so far.
    pub highest: Option<i32>,
    /// A key was in more than one partition.
    pub has_split_key: bool,
    /// A record of such a key has followed a newer one from another partition, or had no timestamp.
    pub is_out_of_order: bool,
}

fn id_of(key: &[u8]) -> u64 {
    id(KeyHash::Murmur2.of(key), KeyHash::Fnv1a.of(key))
}

fn id(murmur2: u32, fnv1a: u32) -> u64 {
    u64::from(murmur2) << 32 | u64::from(fnv1a)
}

fn fits((hashes, partition): &Placed, hash: KeyHash, count: i32) -> bool {
    hashes[hash as usize].checked_rem(count.unsigned_abs()) == Some(partition.cast_unsigned())
}

/// Returns the keys with the lowest hashes. They are a fair sample, and the same for each part of an input.
fn lowest(keys: &Keys, count: usize) -> impl Iterator<Item = &(Hashes, Newest)> {
    let mut ids = Vec::from_iter(keys.keys().copied());
    ids.order();
    ids.into_iter().take(count).map(|id| &keys[&id])
}

impl KeySample {
    /// Takes note of a record. Clients differ in whether they hash an empty key, so it tells nothing.
    pub fn add(&mut self, key: Option<&[u8]>, partition: i32, timestamp: Option<i64>) {
        self.highest = self.highest.max(Some(partition));
        let Some(key @ [_, ..]) = key else { return };
        let (id, new) = (id_of(key), Newest { partition, timestamp });
        let is_full = self.is_full();
        match self.keys.get_mut(&id) {
            Some((_, newest)) => {
                if newest.partition != partition {
                    self.has_split_key = true;
                    self.is_out_of_order |= timestamp.is_none() || timestamp < newest.timestamp;
                }
                if timestamp >= newest.timestamp {
                    *newest = new;
                }
            }
            None if is_full => {}
            None => _ = self.keys.insert(id, (KeyHash::ALL.map(|hash| hash.of(key)), new)),
        }
    }

    /// Returns the number of different keys.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns true if the sample takes no new keys.
    pub fn is_full(&self) -> bool {
        self.keys.len() >= MAX_KEYS
    }

    /// Returns the partition of this key's newest record.
    pub fn partition_of(&self, key: &[u8]) -> Option<i32> {
        if self.keys.is_empty() { None } else { Some(self.keys.get(&id_of(key))?.1.partition) }
    }

    fn compared(&self) -> Vec<Placed> {
        lowest(&self.keys, COMPARED_KEYS).map(|(hashes, it)| (*hashes, it.partition)).collect()
    }

    /// Returns the hash that nearly all keys fit, if they are enough to rule out chance. `count` is
    /// today's number of partitions, if it is known.
    pub fn fit(&self, count: Option<i32>) -> Option<Fit> {
        let mut keys = self.compared();
        best_fit(&keys, count).or_else(|| {
            // The topic may once have had only partition 0, which fits every hash.
            keys.retain(|(_, partition)| *partition > 0);
            best_fit(&keys, count)
        })
    }

    /// Returns true if many keys fit no hash, although each stays in one partition.
    pub fn is_custom(&self, count: Option<i32>) -> bool {
        let mut keys = self.compared();
        keys.retain(|(_, partition)| *partition > 0);
        let all = keys.len();
        if self.has_split_key || all < MANY_KEYS {
            return false;
        }
        let found = KeyHash::ALL.map(|hash| (hash, counts_of(&keys, hash, count)));
        let today = count.unwrap_or_else(|| self.least_count());
        keys.retain(|key| {
            let fits_found = |(hash, all): &(_, Vec<_>)| all.iter().any(|it| fits(key, *hash, *it));
            !fits(key, KeyHash::Murmur2, today) && !found.iter().any(fits_found)
        });
        keys.len() >= MANY_KEYS && keys.len() * TOLERANCE >= all
    }

    /// Returns the number of partitions that the records prove.
    pub fn least_count(&self) -> i32 {
        self.highest.unwrap_or(0).saturating_add(1)
    }

    /// Returns true if this hash puts each key where it is, in a topic with `count` partitions.
    pub fn all_fit(&self, hash: KeyHash, count: i32) -> bool {
        self.keys.values().all(|(hashes, it)| fits(&(*hashes, it.partition), hash, count))
    }

    /// Returns the simplest explanation of keys that are too few for [`Self::fit`].
    pub fn guess(&self, count: Option<i32>) -> Option<Fit> {
        let counts = count.map_or_else(|| self.least_count()..=MAX_GUESSED_COUNT, |it| it..=it);
        let pairs = KeyHash::ALL.map(|hash| counts.clone().map(move |count| Fit { hash, count }));
        let all = pairs.into_iter().flatten().filter(|it| self.all_fit(it.hash, it.count));
        all.min_by_key(|it| (it.hash != KeyHash::Murmur2, it.count))
    }
}

/// Returns the hash that the fewest keys miss, if those are few. Java's wins a tie.
fn best_fit(keys: &[Placed], today: Option<i32>) -> Option<Fit> {
    let judge = |hash| {
        let counts = counts_of(keys, hash, today);
        let usual = counts.first()?.unsigned_abs() as usize;
        let is_hit = |key: &Placed| counts.iter().chain(&today).any(|it| fits(key, hash, *it));
        let misses = keys.iter().filter(|key| !is_hit(key)).count();
        let fit = Fit { hash, count: *counts.iter().max()? };
        (misses * TOLERANCE * usual <= keys.len() * (usual - 1)).then_some((misses, fit))
    };
    KeyHash::ALL.into_iter().filter_map(judge).min_by_key(|(misses, _)| *misses).map(|it| it.1)
}

/// Returns the numbers of partitions with which this hash has certainly placed some of the keys, the most
/// certain first.
fn counts_of(keys: &[Placed], hash: KeyHash, today: Option<i32>) -> Vec<i32> {
    let (mut rest, mut counts) = (keys.to_vec(), Vec::new());
    let most = today.unwrap_or(MAX_PARTITIONS).min(MAX_PARTITIONS);
    loop {
        let judged = (2..=most).chain(today.filter(|it| *it > most)).map(|count| {
            let hits = rest.iter().filter(|key| fits(key, hash, count)).count();
            (count, certainty(hits, rest.len(), count))
        });
        match judged.max_by(|a, b| a.1.total_cmp(&b.1)) {
            Some((count, certainty)) if certainty >= ODDS.ln() => {
                rest.retain(|key| !fits(key, hash, count));
                counts.push(count);
            }
            _ => return counts,
        }
    }
}

/// Returns the logarithm of the odds against so many hits by chance, from Chernoff's bound. Higher numbers
/// of partitions need more, because there are more of them to try.
fn certainty(hits: usize, keys: usize, count: i32) -> f64 {
    let (hits, keys, count) = (hits as f64, keys as f64, f64::from(count));
    if hits * count <= keys {
        return 0.0;
    }
    let term =
        |seen: f64, expected: f64| if seen > 0.0 { seen * (seen / expected).ln() } else { 0.0 };
    term(hits, keys / count) + term(keys - hits, keys - keys / count) - 2.0 * (count / 2.0).ln()
}

mod saved_keys {
    use serde::{Deserializer, Serializer};

    use super::{Deserialize, Hashes, Keys, Newest, SAVED_KEYS, id, lowest};

    pub fn serialize<S: Serializer>(keys: &Keys, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(lowest(keys, SAVED_KEYS))
    }

    pub fn deserialize<'d, D: Deserializer<'d>>(deserializer: D) -> Result<Keys, D::Error> {
        let keys = Vec::<(Hashes, Newest)>::deserialize(deserializer)?;
        let with_id = |key @ ([murmur2, _, fnv1a], _): (Hashes, Newest)| (id(murmur2, fnv1a), key);
        Ok(keys.into_iter().take(SAVED_KEYS).map(with_id).collect())
    }
}
