//! Coordinators: state machines that are sharded over the partitions of internal topics.
//!
//! The leader of a partition of `__consumer_offsets` coordinates the groups whose ids hash to it.
//! Each leader epoch has a shard of its own, which begins by replaying the partition and ends with
//! the epoch, even if the next leader is the same broker. While a shard is loading, or if another
//! broker leads, requests get Kafka's error codes.
//!
//! Read first: `machine.rs`, the interface of a sharded machine; then `shards.rs`.

pub mod group;
mod groups;
mod jobs;
mod journal;
mod load;
mod machine;
mod shards;
pub mod share;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod transaction;
mod undo_log;

pub use self::groups::{GroupCoordinator, GroupEnvironment};
pub use self::machine::{KeyValue, Producer, ShardMachine, ShardRecord};
pub use self::shards::{Coordinator, ShardHandle, java_hash, shard_of};
use self::transaction::TransactionMachine;

/// The topic with groups and their offsets.
pub const GROUP_TOPIC: &str = "__consumer_offsets";

/// The coordinator of transactions.
pub type TransactionCoordinator = Coordinator<TransactionMachine>;
