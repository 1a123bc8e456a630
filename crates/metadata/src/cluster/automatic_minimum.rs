//! Whether a controller has stored the cluster's `min.insync.replicas` without being asked. `[P]`
//!
//! Such a `ConfigRecord` has an empty tagged field, in the log and in snapshots. Kafka and earlier
//! releases ignore the field and never write it, so whatever they store counts as a user's choice.

use bytes::Bytes;
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::config_record::ConfigRecord;

use super::ResourceType;

const TAG: u32 = 10_000;

/// Returns true if the record changes the `min.insync.replicas` of all brokers.
pub fn is_cluster_minimum(record: &ConfigRecord) -> bool {
    record.resource_type == ResourceType::Broker.code()
        && record.resource_name.is_empty()
        && record.name == *"min.insync.replicas"
}

/// Marks the record's value as one that no user has asked for.
pub fn mark(record: &mut ConfigRecord) {
    debug_assert!(is_cluster_minimum(record));
    record.unknown_tagged_fields = vec![RawTaggedField { tag: TAG, data: Bytes::new() }];
}

/// Returns true if the record has the field that [`mark`] adds.
pub(super) fn is_marked(record: &ConfigRecord) -> bool {
    record.unknown_tagged_fields.iter().any(|field| field.tag == TAG && field.data.is_empty())
}
