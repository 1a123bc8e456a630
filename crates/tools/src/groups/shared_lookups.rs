//! Looks up offsets once for all groups of a reset.

use std::cell::{OnceCell, RefCell};

use ottla_client::leaders::{Results, with_leader};
use ottla_client::offsets::list_offsets;
use ottla_client::{Client, ClientError};
use ottla_types::{SortedMap, SortedSet, Timestamp, TopicPartition};

use super::groups_reset::Offsets;

/// The default shares nothing.
#[derive(Default)]
pub struct SharedLookups {
    /// They exist, and have leaders.
    partitions: SortedSet<TopicPartition>,
    by_time: RefCell<SortedMap<i64, Results<i64>>>,
    now: OnceCell<Timestamp>,
}

impl SharedLookups {
    /// For the partitions that the groups are expected to need.
    pub fn new(
        client: &mut Client,
        names: &SortedSet<TopicPartition>,
    ) -> Result<Self, ClientError> {
        Ok(Self { partitions: with_leader(client, names)?, ..Self::default() })
    }

    /// True if all are known to exist, and to have leaders.
    pub fn covers<'n>(&self, names: impl IntoIterator<Item = &'n TopicPartition>) -> bool {
        names.into_iter().all(|name| self.partitions.contains(name))
    }

    /// The same for all groups.
    pub fn now(&self, client: &Client) -> Timestamp {
        *self.now.get_or_init(|| client.clock().wall())
    }

    /// The offsets at these timestamps. Negative ones stand for the start or the end.
    pub fn at(&self, client: &mut Client, times: &Offsets) -> Result<Offsets, ClientError> {
        if !self.covers(times.keys()) {
            let found = list_offsets(client, times)?.into_iter();
            return found.map(|(name, offset)| Ok((name, offset?))).collect();
        }
        let mut by_time = self.by_time.borrow_mut();
        let mut offsets = Offsets::new();
        for (name, time) in times {
            if !by_time.contains_key(time) {
                let all = self.partitions.iter().map(|name| (name.clone(), *time)).collect();
                by_time.insert(*time, list_offsets(client, &all)?);
            }
            if let Some(offset) = by_time[time].get(name) {
                offsets.insert(name.clone(), offset.clone()?);
            }
        }
        Ok(offsets)
    }
}
