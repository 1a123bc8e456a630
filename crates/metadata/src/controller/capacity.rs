//! How many partitions the cluster and each broker have, and how many they may have. `[P]`
//!
//! The limits only refuse new partitions. Whatever is in the log is replayed, and reassignments can
//! always move replicas.

use std::sync::Arc;

use ottla_config::{Config, Key, keys};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{BrokerId, SortedMap};

use crate::cluster::records::MetadataRecord;
use crate::cluster::{ClusterImage, PartitionRegistration, is_internal_topic};

/// The maximum numbers of partitions.
#[derive(Clone, Copy, Debug)]
pub struct PartitionLimits {
    /// `ottla.max.partitions`
    pub cluster: usize,
    /// `ottla.max.broker.partitions`: leaders and followers on one broker.
    pub broker: usize,
}

impl PartitionLimits {
    /// No limits.
    pub const NONE: Self = Self { cluster: usize::MAX, broker: usize::MAX };

    /// The limits for the creation of a topic. Internal ones are never refused, or a full cluster
    /// would lose groups and transactions.
    pub(super) fn for_new_topic(self, name: &str) -> Self {
        if is_internal_topic(name) { Self::NONE } else { self }
    }

    /// The limits in the settings.
    pub fn read(config: &Config) -> Self {
        let limit = |key| usize::try_from(config.get(key)).unwrap_or(0);
        Self {
            cluster: limit(keys::OTTLA_MAX_PARTITIONS),
            broker: limit(keys::OTTLA_MAX_BROKER_PARTITIONS),
        }
    }
}

/// Kept up to date with each record, so that a new topic costs no look at the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionCounts {
    total: usize,
    /// Only brokers that have any.
    by_broker: SortedMap<BrokerId, usize>,
}

impl PartitionCounts {
    pub(super) fn of(image: &ClusterImage) -> Self {
        let mut counts = Self::default();
        for partition in image.topics.values().flat_map(|topic| &topic.partitions) {
            counts.add(partition);
        }
        counts
    }

    /// Call this before the record is replayed.
    pub(super) fn subtract_affected(&mut self, image: &ClusterImage, record: &MetadataRecord) {
        for partition in affected(image, record) {
            self.total -= 1;
            for broker in &partition.replicas {
                if let Some(count) = self.by_broker.remove(broker).filter(|count| *count > 1) {
                    self.by_broker.insert(*broker, count - 1);
                }
            }
        }
    }

    /// Call this after the record is replayed.
    pub(super) fn add_affected(&mut self, image: &ClusterImage, record: &MetadataRecord) {
        affected(image, record).iter().for_each(|partition| self.add(partition));
    }

    fn add(&mut self, partition: &PartitionRegistration) {
        self.total += 1;
        for broker in &partition.replicas {
            *self.by_broker.entry(*broker).or_default() += 1;
        }
    }

    /// Counts new partitions, unless they exceed a limit.
    pub(super) fn admit(
        &mut self,
        partitions: &[PartitionRegistration],
        limits: PartitionLimits,
    ) -> Result<(), ApiError> {
        let mut added = Self::default();
        partitions.iter().for_each(|partition| added.add(partition));
        self.check_room(&added, limits)?;
        partitions.iter().for_each(|partition| self.add(partition));
        Ok(())
    }

    fn check_room(&self, added: &Self, limits: PartitionLimits) -> Result<(), ApiError> {
        let refused = |whole: &str, count: usize, limit: usize, key: Key<i32>| {
            let text = format!(
                "{whole} would have {count} partitions, but {} is {limit} on the active controller.",
                key.name
            );
            Err(ApiError::new(ErrorCode::PolicyViolation, text))
        };
        let total = self.total + added.total;
        if total > limits.cluster {
            return refused("The cluster", total, limits.cluster, keys::OTTLA_MAX_PARTITIONS);
        }
        for (broker, more) in &added.by_broker {
            let count = self.by_broker.get(broker).unwrap_or(&0) + more;
            if count > limits.broker {
                let broker = format!("Broker {broker}");
                return refused(&broker, count, limits.broker, keys::OTTLA_MAX_BROKER_PARTITIONS);
            }
        }
        Ok(())
    }
}

/// The partitions of the image whose replicas the record sets or removes.
fn affected<'i>(
    image: &'i ClusterImage,
    record: &MetadataRecord,
) -> &'i [Arc<PartitionRegistration>] {
    let all = |id| image.topic_by_id(id).map(|topic| topic.partitions.as_slice());
    let one =
        |id, number: i32| all(id)?.get(usize::try_from(number).ok()?).map(std::slice::from_ref);
    let found = match record {
        MetadataRecord::Partition(record) => one(record.topic_id, record.partition_id),
        MetadataRecord::PartitionChange(record) if record.replicas.is_some() => {
            one(record.topic_id, record.partition_id)
        }
        MetadataRecord::RemoveTopic(record) => all(record.topic_id),
        _ => None,
    };
    found.unwrap_or_default()
}
