//! Which records of a tiered topic are in the store, and which on disk.

use ottla_client::ClientError;
use ottla_config::topic::log_config;
use ottla_metadata::cluster::{ConfigResource, Topic};
use ottla_tiering::record::PartitionId;
use serde::Serialize;

use super::Source;
use super::topics::{offsets, partitions};

/// Special timestamps of ListOffsets.
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

#[derive(Serialize)]
pub struct Tiers {
    first_local: Option<i64>,
    last_remote: Option<i64>,
    remote_size: Option<u64>,
    /// Why tiering fails on this node.
    error: Option<String>,
}

/// One for each of the topic's [`partitions`]; none if it is not tiered.
pub fn of(source: &mut Source<'_>, topic: &Topic) -> Result<Vec<Tiers>, ClientError> {
    let parts = &source.broker.parts;
    let settings = source.image.settings(&ConfigResource::topic(&*topic.name));
    if settings.is_none_or(|it| log_config(it, &parts.config.current()).tiering.is_none()) {
        return Ok(Vec::new());
    }
    let names: Vec<_> = partitions(topic).collect();
    let local = offsets(source, &names, EARLIEST_LOCAL)?;
    let remote = offsets(source, &names, LATEST_TIERED)?;
    let tiering = parts.tiering.as_ref().filter(|_| source.may_describe_cluster());
    let tiers = names.iter().map(|name| {
        let id = PartitionId { topic_id: topic.id, partition: name.partition };
        let (remote_size, error) = tiering.map_or_default(|it| it.describe(id));
        Tiers {
            first_local: local.get(name).copied(),
            last_remote: remote.get(name).copied(),
            remote_size,
            error,
        }
    });
    Ok(tiers.collect())
}
