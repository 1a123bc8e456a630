//! Which records the producers write, and where.

use ottla_system::sys::random::Random;
use ottla_types::Timestamp;

use super::clients::PARTITIONS;
use super::model::{Kind, Place, Record, TRANSACTIONAL};

/// A compacted partition that gets single records of equal size, and neither tombstones nor markers. So
/// its segments often have the same size before and after a compaction.
const UNIFORM: Place = (Kind::Compacted, 1);
/// Keys that are seldom written, so that a deleted one stays deleted for a while.
const RARE_KEYS: u64 = 8;

#[derive(Clone, Copy, Debug, Default)]
pub enum Workload {
    /// All partitions get the same, and no key is deleted.
    #[default]
    Even,
    /// Most batches are for the compacted topic, whose keys all producers share and delete.
    Compacting { frequent_keys: u64, delete_retention_ms: i64 },
}

impl Workload {
    /// The partition and the records of a producer's next batch. `next` is its next number there.
    pub fn draw(
        self,
        producer: usize,
        next: impl FnOnce(Place) -> u64,
        now: Timestamp,
        random: &Random,
    ) -> (Place, Vec<Record>) {
        let is_transactional = producer >= TRANSACTIONAL;
        let kind = match self {
            Self::Compacting { .. } if random.below(2) == 0 => Kind::Compacted,
            _ => Kind::ALL[random.below(Kind::ALL.len() as u64) as usize],
        };
        let mut place = (kind, random.below(PARTITIONS as u64) as i32);
        let frequent_keys = match self {
            Self::Compacting { frequent_keys, .. } if kind == Kind::Compacted => {
                Some(frequent_keys)
            }
            _ => None,
        };
        if frequent_keys.is_some() && is_transactional {
            place = (kind, 0);
        }
        let is_uniform = frequent_keys.is_some() && place == UNIFORM;
        let (first, count) = (next(place), if is_uniform { 1 } else { 1 + random.below(3) });
        let record = |number| {
            let (key, is_tombstone) = match frequent_keys {
                None if is_transactional => (format!("t{}", random.below(4)), false),
                None => (format!("k{}", random.below(6)), false),
                Some(_) if !is_uniform && random.below(6) == 0 => {
                    (format!("r{}", random.below(RARE_KEYS)), random.below(2) == 0)
                }
                Some(keys) => (format!("k{}", random.below(keys)), false),
            };
            Record { key, producer, number, timestamp: now.0, is_tombstone }
        };
        (place, (first..first + count).map(record).collect())
    }
}
