//! Retention and compaction on demand, for the replicas on this node.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::topic::{cleaner_limits, log_config};
use ottla_groups::Quoted;
use ottla_metadata::cluster::{ClusterImage, ConfigResource, is_internal_topic};
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::tasks::blocking;
use ottla_types::{Sort as _, TopicPartition};
use serde::Serialize;

use super::topics::find_topic;
use super::{FaultError, catch_up};
use crate::BrokerParts;
use crate::on_demand::{ActionError, PEER_TIMEOUT, in_time};
use crate::other_replicas::OtherReplicas;
use crate::steps::committed;

/// After this time, all records that were acknowledged are older than `retention.ms=1`.
const MIN_AGE: Duration = Duration::from_millis(2);

const SLOW_DISK: &str = "the work on the logs goes on";

/// The offsets of a partition after an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PartitionOffsets {
    /// The name of its topic.
    pub topic: String,
    /// Its number.
    pub partition: i32,
    /// The first offset that can be read.
    pub start_offset: i64,
    /// The high watermark.
    pub end_offset: i64,
}

/// Ends the active segments of a topic, or of all that are not internal, and deletes the segments
/// that are past `retention.ms` or `retention.bytes`. Returns the partitions that this node leads.
pub async fn run_retention(
    parts: &Arc<BrokerParts>,
    topic: Option<&str>,
) -> Result<Vec<PartitionOffsets>, FaultError> {
    in_time(SLOW_DISK, async {
        catch_up(parts).await;
        sleep(MIN_AGE).await;
        maintain(parts, topic, &|_, _| true, Box::new(LogStore::retain_now)).await
    })
    .await
}

/// Ends the active segments of a compacted topic, or of all that are not internal, and compacts
/// them regardless of `min.cleanable.dirty.ratio`. Returns the partitions that this node leads.
pub async fn run_compaction(
    parts: &Arc<BrokerParts>,
    topic: Option<&str>,
) -> Result<Vec<PartitionOffsets>, FaultError> {
    in_time(SLOW_DISK, async {
        catch_up(parts).await;
        let config = parts.config.current();
        let is_compacted = |image: &ClusterImage, name: &str| {
            let own = image.settings(&ConfigResource::topic(name)).cloned().unwrap_or_default();
            log_config(&own, &config).cleanup_policy.compact
        };
        let image = Arc::clone(&parts.image.borrow());
        if let Some(name) = topic
            && !is_compacted(&image, &find_topic(&image, name)?.name)
        {
            let text = format!("Topic {} does not have cleanup.policy=compact.", Quoted(name));
            return Err(FaultError::Conflict(text));
        }
        let limits = cleaner_limits(&config);
        let compact = Box::new(move |store: &LogStore, name: &TopicPartition| {
            store.compact_now(name, &limits)
        });
        maintain(parts, topic, &is_compacted, compact).await
    })
    .await
}

type Work = Box<dyn Fn(&LogStore, &TopicPartition) -> Result<(), String> + Send>;

async fn maintain(
    parts: &BrokerParts,
    topic: Option<&str>,
    applies: &(dyn Fn(&ClusterImage, &str) -> bool + Sync),
    work: Work,
) -> Result<Vec<PartitionOffsets>, FaultError> {
    let image = Arc::clone(&parts.image.borrow());
    let named = topic.map(|name| find_topic(&image, name)).transpose()?;
    let mut replicas = parts.partitions.online();
    replicas.retain(|replica| {
        let name = &*replica.name().topic;
        topic.map_or_else(|| !is_internal_topic(name), |topic| topic == name)
            && applies(&image, name)
    });
    replicas.order_by(|a, b| a.name().cmp(b.name()));
    within(PEER_TIMEOUT, committed(&replicas)).await;
    let confirm = async {
        let mut others = OtherReplicas::new(parts);
        for replica in replicas.iter().filter(|it| it.log_config().cleanup_policy.compact) {
            others.confirm(replica).await;
        }
    };
    within(PEER_TIMEOUT, confirm).await;
    let names: Vec<_> = replicas.iter().map(|replica| replica.name().clone()).collect();
    let store = Arc::clone(&parts.log_store);
    let done = blocking(move || {
        names.iter().try_for_each(|name| {
            work(&store, name).map_err(|reason| format!("It failed for {name}: {reason}."))
        })
    });
    done.await.unwrap_or_else(|error| Err(error.to_string())).map_err(FaultError::Unavailable)?;
    let led = replicas.iter().map(|replica| replica.figures()).filter(|it| it.is_leader);
    let led = led.map(|figures| PartitionOffsets {
        topic: figures.name.topic.to_string(),
        partition: figures.name.partition,
        start_offset: figures.offsets.log_start.0,
        end_offset: figures.offsets.high_watermark.0,
    });
    let led: Vec<_> = led.collect();
    let mut leaders = named.iter().flat_map(|it| &it.partitions).filter_map(|it| it.leader);
    match leaders.find(|leader| *leader != parts.node_id) {
        Some(node) if led.is_empty() => {
            Err(ActionError::OtherNode { node, role: "a leader of the topic" }.into())
        }
        _ => Ok(led),
    }
}
