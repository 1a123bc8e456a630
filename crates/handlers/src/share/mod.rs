//! Share groups (KIP-932): their members, the delivery of records, and the state of partitions.

pub mod alter_share_group_offsets;
pub mod delete_share_group_offsets;
pub mod describe_share_group_offsets;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod share_group_describe;
pub mod share_group_heartbeat;
pub mod share_group_state;
mod state_change;
#[cfg(test)]
mod tests;

use ottla_groups::Kind;
use ottla_protocol::ApiError;

pub use self::state_change::delete_group_state;
use super::RequestContext;
use super::groups::require_protocol;

fn require_share_groups(context: &RequestContext<'_>) -> Result<(), ApiError> {
    require_protocol(context, Kind::Share)
}
