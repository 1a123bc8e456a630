//! Coordinators: state machines that are sharded over the partitions of internal topics.
//!
//! The leader of a partition of `__consumer_offsets` coordinates the groups whose ids hash to it.
//! Each leader epoch has a shard of its own, which begins by replaying the partition and ends with
//! the epoch, even if the next leader is the same broker. While a shard is loading, or if another
//! broker leads, requests get Kafka's error codes.
//!
//! Read first: `machine.rs`, the interface of a sharded machine; then `shards.rs`.

mod command;
pub mod group;
mod journal;
mod load;
mod machine;
mod quoted;
mod shards;
pub mod share;
#[cfg(test)]
pub mod tests;
pub mod transaction;
mod undo_log;

use std::sync::Arc;

use uuid::Uuid;

pub use self::command::ShardCommand;
use self::group::command::{CheckTopics, List, Listing, TopicsDeleted, TopicsMissing};
use self::group::{GroupConfig, GroupMachine};
pub use self::machine::{KeyValue, Producer, ShardMachine, ShardRecord};
use self::shards::CarryOut;
pub use self::shards::{Coordinator, ShardHandle, shard_of};
use self::transaction::TransactionMachine;
use crate::protocol::ErrorCode;
use crate::sys::clock::Clock;
use crate::types::BrokerId;

/// The topic with groups and their offsets.
pub const GROUP_TOPIC: &str = "__consumer_offsets";

/// The coordinator of transactions.
pub type TransactionCoordinator = Coordinator<TransactionMachine>;

/// Coordinates the groups of this broker.
pub type GroupCoordinator = Coordinator<GroupMachine>;

impl GroupCoordinator {
    /// A coordinator for groups with these settings. `topic_id` looks up a topic in the newest
    /// metadata of this node: offsets of topics that it does not find are deleted.
    pub fn of_groups(
        local: BrokerId,
        config: GroupConfig,
        topic_id: impl Fn(&str) -> Option<Uuid> + Send + Sync + 'static,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let machine = move || GroupMachine::new(config.clone());
        // Offsets are only accepted for topics that exist, and these were accepted before this
        // lookup. So a topic that is missing was deleted, and is not just too new.
        let check: Box<CarryOut<GroupMachine>> =
            Box::new(move |CheckTopics(mut topics), _, shard| {
                topics.retain(|(name, id)| {
                    topic_id(name).is_none_or(|now| !id.is_nil() && now != *id)
                });
                Box::pin(async move {
                    if !topics.is_empty() {
                        // After a failure, the next check finds them again.
                        let _ = shard.submit(TopicsMissing(topics)).await;
                    }
                })
            });
        Self::new(local, Box::new(machine), check, clock)
    }

    /// The groups of the shards that work, for monitoring. Clients get all groups or an error: see
    /// [`Self::submit_to_all`].
    ///
    /// # Errors
    /// [`ErrorCode::CoordinatorLoadInProgress`] while one of its shards is loading.
    pub async fn list(&self) -> Result<Vec<Listing>, ErrorCode> {
        let mut groups = Vec::new();
        for shard in self.active()? {
            // A shard whose leader epoch has ended has no groups on this broker.
            if let Ok(listed) = shard.submit(List).await {
                groups.extend(listed);
            }
        }
        Ok(groups)
    }

    /// Removes the committed offsets of deleted topics.
    pub async fn topics_deleted(&self, topics: Vec<(Arc<str>, Uuid)>) {
        for shard in self.once_loaded().await {
            // After a failure, the next `CheckTopics` of this shard or its successor removes them.
            let _ = shard.submit(TopicsDeleted(topics.clone())).await;
        }
    }
}
