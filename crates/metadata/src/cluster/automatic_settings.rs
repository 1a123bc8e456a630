//! Whether a controller has stored a default of all brokers without being asked. `[P]`
//!
//! Such a `ConfigRecord` has an empty tagged field, in the log and in snapshots. Kafka and earlier
//! releases ignore the field and never write it, so whatever they store counts as a user's choice.

use bytes::Bytes;
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::config_record::ConfigRecord;

use super::ResourceType;

const TAG: u32 = 10_000;

/// The key under which a cluster stores that its records do not expire.
pub const RETENTION: &str = "log.retention.ms";

fn is_cluster_default(record: &ConfigRecord, key: &str) -> bool {
    record.resource_type == ResourceType::Broker.code()
        && record.resource_name.is_empty()
        && record.name == *key
}

/// Returns true if the record changes the `min.insync.replicas` of all brokers.
pub fn is_cluster_minimum(record: &ConfigRecord) -> bool {
    is_cluster_default(record, "min.insync.replicas")
}

/// Returns true if the record changes the `log.retention.ms` of all brokers.
pub(super) fn is_cluster_retention(record: &ConfigRecord) -> bool {
    is_cluster_default(record, RETENTION)
}

/// Marks the record's value as one that no user has asked for.
pub fn mark(record: &mut ConfigRecord) {
    debug_assert!(is_cluster_minimum(record) || is_cluster_retention(record));
    record.unknown_tagged_fields = vec![RawTaggedField { tag: TAG, data: Bytes::new() }];
}

/// Returns true if the record has the field that [`mark`] adds.
pub(super) fn is_marked(record: &ConfigRecord) -> bool {
    record.unknown_tagged_fields.iter().any(|field| field.tag == TAG && field.data.is_empty())
}
