//! Share groups (KIP-932), whose members take single records from the same partitions. `[P]`
//!
//! [`ShareGroup`] has the members and their assignments. Partitions are not owned, so a member gets
//! its new assignment at once. Only partitions whose [`state`] is initialized are assigned.

mod assignor;
mod group;
mod heartbeat;
mod offsets;
pub mod partition;
pub mod sessions;
pub mod state;
mod target;
#[cfg(test)]
mod tests;

pub use self::group::ShareGroup;
pub use self::heartbeat::Heartbeat;
pub use self::offsets::{StateChange, StateChanged};
