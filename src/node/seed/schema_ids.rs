//! Keeps a reload from giving a schema id to another schema. Clients cache what an id stands for.
//!
//! A reload deletes the registry's topic. Each broker therefore reads its replica of that topic, and
//! stores the highest ids with its vote. The mark of the load adds them to the cluster's *retired* ids,
//! which every later load and reset avoids.

use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_broker::seed::read_replica;
use ottla_config::keys;
use ottla_formats::folder::Folder;
use ottla_registry::HighestIds;

use super::{marks, on_thread};

/// Returns the highest ids in this broker's replica of the registry's topic, if it has one.
pub async fn in_local_replica(parts: &BrokerParts) -> Result<HighestIds, String> {
    let topic = parts.config.current().get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC);
    let image = parts.controller.image();
    if !image.partition(&topic, 0).is_some_and(|it| it.replicas.contains(&parts.node_id)) {
        return Ok(HighestIds::default());
    }
    let unreadable = |reason: &str| format!("the schema ids in {topic} cannot be read: {reason}");
    let replica = parts.partitions.get(&topic, 0).map_err(|_| unreadable("its log is offline"))?;
    let reading = on_thread(move || {
        let mut ids = HighestIds::default();
        read_replica(&replica, &mut |key, value| ids.note_record(key, value))?;
        Ok(ids)
    });
    reading.await.map_err(|reason| unreadable(&reason))
}

/// Gives the folder's schemas ids that the cluster has not retired.
pub async fn avoid_retired(parts: &BrokerParts, folder: &Arc<Folder>) -> Result<(), String> {
    let retired = marks::retired_schema_ids(&parts.controller.image());
    if retired == HighestIds::default() {
        return Ok(());
    }
    let folder = Arc::clone(folder);
    on_thread(move || folder.avoid_schema_ids(&retired)).await
}
