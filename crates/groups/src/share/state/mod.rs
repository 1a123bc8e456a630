//! The share coordinator's rules: the durable delivery state of share partitions. `[P]`
//!
//! The leader of a partition writes what has changed, as an *update*. After some hundred updates the
//! coordinator writes a *snapshot* of the whole share partition instead, which supersedes all its
//! earlier records. The topic is not compacted: its start moves to the oldest snapshot that is
//! still needed.

mod batches;
mod record;
mod store;
#[cfg(test)]
mod tests;
mod types;
mod wire;

pub use self::record::{Snapshot, StateRecord, Update};
pub use self::store::{Operation, Reply, StateStore};
pub use self::types::{
    PartitionState, SharePartitionKey, StateBatch, StateError, StateSummary, StateWrite,
};
pub use self::wire::{Outcome, StateRequest};
