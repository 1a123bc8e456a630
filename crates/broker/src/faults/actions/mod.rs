//! Failures on demand that change the broker's state: what would otherwise take a timeout, a
//! periodic job or an operator.
//!
//! Each action takes the same path as its natural cause, and returns when the next request of a
//! client sees its effect. The caller checks that failures on demand are enabled.

mod coordinators;
mod logs;
mod topics;

use ottla_metadata::controller::METADATA_TOPIC;
use ottla_protocol::messages::describe_quorum_request::{
    DescribeQuorumRequest, PartitionData, TopicData,
};
use ottla_system::sys::clock::within;
use ottla_types::{Offset, Sort as _};

pub(super) use self::coordinators::members;
pub use self::coordinators::{expire_member, rebalance_group, time_out_transaction};
pub use self::logs::{PartitionOffsets, run_compaction, run_retention};
pub(super) use self::topics::find_topic;
pub use self::topics::move_leader;
use super::FaultError;
use crate::BrokerParts;
use crate::on_demand::{ActionError, PEER_TIMEOUT};
use crate::steps::applied;

/// Maximum number of valid choices in an error.
const MAX_CHOICES: usize = 20;

impl From<ActionError> for FaultError {
    fn from(error: ActionError) -> Self {
        match error {
            ActionError::Conflict(text) => Self::Conflict(text),
            ActionError::Unavailable(text) => Self::Unavailable(text),
            ActionError::OtherNode { node, role } => {
                let message = format!("Send this action to node {node}, which is {role}.");
                Self::OtherNode { node: node.0, message }
            }
        }
    }
}

/// Waits until this node has applied the metadata that are committed now. A test may have just
/// created a topic or changed its settings, also through another node.
pub async fn catch_up(parts: &BrokerParts) {
    let image = parts.controller.image();
    if !parts.controller.is_active() {
        let partitions = vec![PartitionData::default()];
        let topic =
            TopicData { topic_name: METADATA_TOPIC.into(), partitions, ..Default::default() };
        let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        // This broker forwards it to the active controller.
        let learn = async {
            let response = parts.other_brokers.call(&image, parts.node_id, &request).await?;
            let end = response.topics.first()?.partitions.first()?.high_watermark;
            applied(parts, Offset(end.saturating_sub(1))).await;
            Some(())
        };
        within(PEER_TIMEOUT, learn).await;
    }
    applied(parts, image.offset).await;
}

/// The valid choices for an error: the first ones in order, or "none".
fn choices(names: impl Iterator<Item = String>) -> String {
    let mut names: Vec<_> = names.collect();
    names.order();
    let more = names.len().saturating_sub(MAX_CHOICES);
    names.truncate(MAX_CHOICES);
    match (names.join(", "), more) {
        (listed, _) if listed.is_empty() => "none".to_owned(),
        (listed, 0) => listed,
        (listed, more) => format!("{listed} and {more} more"),
    }
}
