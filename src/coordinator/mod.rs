//! Coordinators: state machines that are sharded over the partitions of internal topics.
//!
//! The leader of a partition of `__consumer_offsets` coordinates the groups whose ids hash to it.
//! Each leader epoch has a shard of its own, which begins by replaying the partition and ends with
//! the epoch, even if the next leader is the same broker. While a shard is loading, or if another
//! broker leads, requests get Kafka's error codes.
//!
//! Read first: `machine.rs`, the interface of a sharded machine; then `shards.rs`.

pub mod group;
mod journal;
mod load;
mod machine;
mod quoted;
mod shards;
#[cfg(test)]
pub mod tests;
pub mod transaction;
mod undo_log;

use std::sync::Arc;

use uuid::Uuid;

use self::group::command::{Answer, Command, Listing};
use self::group::{GroupConfig, GroupMachine};
pub use self::machine::{KeyValue, Producer, ShardMachine, ShardRecord};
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
    /// A coordinator for groups with these settings.
    pub fn of_groups(local: BrokerId, config: GroupConfig, clock: Arc<dyn Clock>) -> Self {
        let machine = move || GroupMachine::new(config.clone());
        Self::new(local, Box::new(machine), Box::new(|effect, _, _| match effect {}), clock)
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
            if let Ok(Answer::Listed(listed)) = shard.submit(Command::List).await {
                groups.extend(listed);
            }
        }
        Ok(groups)
    }

    /// Removes the committed offsets of deleted topics.
    pub async fn topics_deleted(&self, topics: Vec<(Arc<str>, Uuid)>) {
        for shard in self.once_loaded().await {
            // A shard whose leader epoch has ended has nothing to remove.
            let _ = shard.submit(Command::TopicsDeleted(topics.clone())).await;
        }
    }
}
