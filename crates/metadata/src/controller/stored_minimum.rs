//! The `min.insync.replicas` that the controller stores for all brokers by itself. `[P]`
//!
//! Eligible leader replicas need one minimum for the whole cluster, and a stored setting beats the
//! properties file. So that editing the file still works, the stored value follows the static setting
//! of each new active controller, until a user stores a value.

use super::machine::{ControllerMachine, MIN_INSYNC_REPLICAS, config_record};
use crate::cluster::records::MetadataRecord;
use crate::cluster::{ConfigResource, automatic_settings};

/// Marks the record as the controller's own choice, if it stores the cluster's minimum.
pub(super) fn mark_as_automatic(record: &mut MetadataRecord) {
    if let MetadataRecord::Config(record) = record
        && automatic_settings::is_cluster_minimum(record)
    {
        automatic_settings::mark(record);
    }
}

impl ControllerMachine {
    /// Returns the record that stores this node's static minimum for all brokers.
    pub(super) fn static_minimum_record(&self) -> MetadataRecord {
        let value = self.options.min_insync_replicas.to_string();
        let mut record =
            config_record(&ConfigResource::all_brokers(), MIN_INSYNC_REPLICAS, Some(&value));
        mark_as_automatic(&mut record);
        record
    }

    /// Returns the record that makes the stored minimum follow an edited setting, if it must change.
    /// Controllers can have different settings, so with several nodes the value only rises.
    ///
    /// Unlike a user's change, this does not clear the eligible leader replicas: after a restart they
    /// may be a partition's only candidates. They remain complete, because a higher minimum commits
    /// no more records, and the partitions of a single node have one replica.
    pub(super) fn follow_edited_minimum(&self) -> Option<MetadataRecord> {
        let image = self.image.stable();
        if !image.has_automatic_minimum || !self.options.has_explicit_minimum {
            return None;
        }
        let settings = image.settings(&ConfigResource::all_brokers())?;
        let stored: i32 = settings.get(MIN_INSYNC_REPLICAS)?.parse().ok()?;
        let wanted = self.options.min_insync_replicas;
        let follows = wanted > stored || (wanted < stored && self.is_only_node());
        follows.then(|| self.static_minimum_record())
    }

    pub(super) fn is_only_node(&self) -> bool {
        let image = self.image.stable();
        let mut nodes = image.brokers.keys().chain(image.controllers.keys());
        self.options.local_broker.is_some()
            && self.options.announced_brokers <= 1
            && nodes.all(|id| *id == self.options.node_id)
    }
}
