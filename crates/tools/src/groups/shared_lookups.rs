//! Looks up offsets once for all groups of a reset, so that more groups need no more round trips.

use std::cell::{OnceCell, RefCell};

use ottla_client::leaders::{Results, with_leader};
use ottla_client::offsets::list_offsets;
use ottla_client::{Client, ClientError};
use ottla_types::{SortedMap, SortedSet, Timestamp, TopicPartition};

use super::groups_reset::Offsets;

/// A cache of the offsets that one reset has looked up. The default value covers no partition, so
/// each of its lookups asks the brokers.
#[derive(Default)]
pub struct SharedLookups {
    /// The cache covers these partitions. They all exist and have a leader.
    partitions: SortedSet<TopicPartition>,
    /// For each timestamp that was asked for, this has the offsets of all covered partitions.
    offsets_by_timestamp: RefCell<SortedMap<i64, Results<i64>>>,
    /// This is the time of the first call of [`Self::reset_time`].
    reset_time: OnceCell<Timestamp>,
}

impl SharedLookups {
    /// Creates a cache for the partitions that the groups are expected to need. It leaves out those
    /// that do not exist or have no leader.
    pub fn new(
        client: &mut Client,
        expected: &SortedSet<TopicPartition>,
    ) -> Result<Self, ClientError> {
        Ok(Self { partitions: with_leader(client, expected)?, ..Self::default() })
    }

    /// Returns true if all these partitions are known to exist and to have a leader.
    pub fn covers<'n>(&self, names: impl IntoIterator<Item = &'n TopicPartition>) -> bool {
        names.into_iter().all(|name| self.partitions.contains(name))
    }

    /// Returns the time from which `--by-duration` counts back. It is the same for all groups.
    pub fn reset_time(&self, client: &Client) -> Timestamp {
        *self.reset_time.get_or_init(|| client.clock().wall())
    }

    /// Returns the offset of each partition at its timestamp. The timestamps `EARLIEST` and `LATEST`
    /// stand for the start and the end of the partition.
    pub fn offsets_at(
        &self,
        client: &mut Client,
        timestamps: &Offsets,
    ) -> Result<Offsets, ClientError> {
        if !self.covers(timestamps.keys()) {
            let found = list_offsets(client, timestamps)?.into_iter();
            return found.map(|(name, offset)| Ok((name, offset?))).collect();
        }
        let mut cached = self.offsets_by_timestamp.borrow_mut();
        let mut offsets = Offsets::new();
        for (name, timestamp) in timestamps {
            if !cached.contains_key(timestamp) {
                let all = self.partitions.iter().map(|name| (name.clone(), *timestamp)).collect();
                cached.insert(*timestamp, list_offsets(client, &all)?);
            }
            if let Some(offset) = cached[timestamp].get(name) {
                offsets.insert(name.clone(), offset.clone()?);
            }
        }
        Ok(offsets)
    }
}
