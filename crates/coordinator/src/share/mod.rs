//! The share coordinator: stores which records share groups have been given and have acknowledged.
//!
//! Its clients are brokers; see `broker/share/persister/`. Each share partition belongs to one partition
//! of `__share_group_state`. The rules are in [`ottla_groups::share::state`].

mod machine;

use std::sync::Arc;

use ottla_groups::share::state::{Operation, Outcome, SharePartitionKey};
use ottla_metadata::cluster::ClusterImage;
use ottla_partition::PartitionError;
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::Clock;
use ottla_system::sys::watch;
use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedSet, TopicId};
use tracing::warn;

use self::machine::{Execute, Prune, TopicsDeleted};
pub use self::machine::{ShareMachine, ShareStateConfig};
use super::shards::CarryOut;
use super::{Coordinator, ShardHandle, shard_of};

/// The topic with the state of share partitions.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// Coordinates the share partitions of this broker's shards.
pub type ShareCoordinator = Coordinator<ShareMachine>;

/// The partition of [`SHARE_STATE_TOPIC`] for a share partition; `None` if the topic is missing.
pub fn shard_of_share_partition(image: &ClusterImage, key: &SharePartitionKey) -> Option<i32> {
    shard_of(&key.to_string(), image.topic(SHARE_STATE_TOPIC)?.partitions.len())
}

impl ShareCoordinator {
    /// `newest` has the newest metadata of this node: the state of topics whose deletion it has seen is
    /// deleted.
    pub fn of_share_partitions(
        local: BrokerId,
        config: ShareStateConfig,
        newest: watch::Receiver<Arc<ClusterImage>>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let carry_out: Box<CarryOut<ShareMachine>> =
            Box::new(move |Prune { before, mut topics }, epoch, shard| {
                // Metadata that only lack a topic can be an older copy.
                let image = newest.borrow().clone();
                topics.retain(|id| image.orders.of(*id).deleted.is_some());
                Box::pin(async move {
                    if !topics.is_empty() {
                        // After a failure, the next pruning finds them again.
                        let _ = shard.submit(TopicsDeleted(topics)).await;
                    }
                    if let Err(error) = prune(&shard, epoch, before).await {
                        warn!("Cannot prune {}: {error}", shard.partition().name());
                    }
                })
            });
        Self::new(local, Box::new(move || ShareMachine::new(config)), carry_out, clock)
    }

    /// Executes an operation in a shard of this broker, and waits until it is committed.
    pub async fn execute(
        &self,
        image: &ClusterImage,
        shard: Option<i32>,
        key: SharePartitionKey,
        operation: Operation,
    ) -> Outcome {
        let shard = shard.ok_or(ErrorCode::NotCoordinator)?;
        let topic = image.topic_by_id(key.topic_id);
        let exists = topic.is_some_and(|topic| topic.partition(key.partition).is_some());
        self.submit_to(image, shard, Execute { key, exists, operation }).await?
    }

    /// Removes the state of deleted topics.
    pub async fn topics_deleted(&self, topics: SortedSet<TopicId>) {
        for shard in self.once_loaded().await {
            // After a failure, the next pruning of this shard or its successor removes it.
            let _ = shard.submit(TopicsDeleted(topics.clone())).await;
        }
    }
}

/// Deletes the records that committed snapshots and tombstones have superseded.
async fn prune(
    shard: &ShardHandle<ShareMachine>,
    epoch: LeaderEpoch,
    before: Offset,
) -> Result<(), Arc<PartitionError>> {
    let partition = shard.partition();
    if before <= partition.offsets().log_start {
        return Ok(());
    }
    // Otherwise a power failure could take the snapshots too, and with them all state.
    partition.sync_on_thread(epoch).finished().await?;
    partition.delete_records(Some(before))?;
    Ok(())
}
