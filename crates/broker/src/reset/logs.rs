//! Deletes the records on this node during a reset that keeps topics.

use std::sync::Arc;

use ottla_metadata::cluster::is_internal_topic;
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::clock::within;
use ottla_system::sys::tasks::blocking;
use ottla_types::{Offset, SortedSet};

use super::topics::survives_reset;
use crate::BrokerParts;
use crate::on_demand::PEER_TIMEOUT;
use crate::steps::{StepError, StepResult, committed};

/// Empties the partitions that this node leads, and waits until their followers are empty too.
pub(super) async fn delete_all_records(
    parts: &BrokerParts,
    spared: &SortedSet<String>,
) -> StepResult {
    let config = parts.config.current();
    let mut led = parts.partitions.online();
    led.retain(|replica| {
        let topic = &replica.name().topic;
        let stays =
            is_internal_topic(topic) || survives_reset(&config, topic) || spared.contains(&**topic);
        replica.is_leader() && !stays
    });
    within(PEER_TIMEOUT, committed(&led)).await.ok_or(StepError::Retry)?;
    let names: Vec<_> = led.iter().map(|replica| replica.name().clone()).collect();
    let empty = move |store: &LogStore| names.iter().try_for_each(|name| store.empty_now(name));
    // A log that was deleted or went offline meanwhile is not listed again.
    on_disk(parts, empty).await.map_err(|_| StepError::Retry)?;
    for replica in led {
        let start = replica.offsets().log_start;
        // The followers of a new topic may not have fetched yet.
        if start > Offset::ZERO {
            replica.deleted(start).await.map_err(|_| StepError::Retry)?;
        }
    }
    Ok(())
}

/// Runs work on the log store in a thread that may wait for the disk.
pub(super) async fn on_disk(
    parts: &BrokerParts,
    work: impl FnOnce(&LogStore) -> Result<(), String> + Send + 'static,
) -> StepResult {
    let store = Arc::clone(&parts.log_store);
    let done = blocking(move || work(&store)).await.map_err(|_| StepError::Retry)?;
    let node = parts.node_id;
    done.map_err(|reason| StepError::Failed(format!("It failed on node {node}: {reason}.")))
}
