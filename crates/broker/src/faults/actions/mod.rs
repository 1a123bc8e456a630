//! Failures on demand that change the broker's state: what would otherwise take a timeout, a
//! periodic job or an operator.
//!
//! Each action takes the same path as its natural cause, and returns when the next request of a
//! client sees its effect. The caller checks that failures on demand are enabled.

mod coordinators;
mod keep_topics;
mod leftovers;
mod logs;
pub(crate) mod topics;

use std::sync::Arc;
use std::time::Duration;

use ottla_config::topics_at_start::TopicAtStart;
use ottla_metadata::controller::METADATA_TOPIC;
use ottla_protocol::messages::describe_quorum_request::{
    DescribeQuorumRequest, PartitionData, TopicData,
};
use ottla_system::sys::clock::within;
use ottla_types::{BrokerId, Offset, Sort as _, SortedSet};

pub use self::coordinators::{expire_member, rebalance_group, time_out_transaction};
pub use self::keep_topics::{RESET_TAG, respond_to_reset};
pub use self::logs::{PartitionOffsets, run_compaction, run_retention};
pub use self::topics::{TOPICS_PER_CREATION, TOPICS_PER_DELETION, move_leader};
use super::FaultError;
use crate::BrokerParts;
use crate::steps::applied;

/// Maximum duration of an action. The HTTP server gives up later, with a less helpful error.
const TIMEOUT: Duration = Duration::from_secs(20);

/// How long an action waits for another node, which a test may have paused.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause between attempts, and between checks whether an effect is visible.
const RETRY_DELAY: Duration = Duration::from_millis(1);

/// Maximum number of valid choices in an error.
const MAX_CHOICES: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetKind {
    Whole,
    KeepingTopics,
}

impl ResetKind {
    /// Afterwards `topics` exist, and are empty.
    pub async fn run(
        self,
        parts: &Arc<BrokerParts>,
        topics: &[TopicAtStart],
    ) -> Result<(), FaultError> {
        self.run_sparing(parts, topics, &SortedSet::new()).await
    }

    /// As [`Self::run`], but the topics `spared` stay as they are. Their groups and transactions do not.
    pub async fn run_sparing(
        self,
        parts: &Arc<BrokerParts>,
        topics: &[TopicAtStart],
        spared: &SortedSet<String>,
    ) -> Result<(), FaultError> {
        self.check(parts).await?;
        match self {
            Self::Whole => topics::reset(parts, topics, spared).await,
            Self::KeepingTopics => keep_topics::reset_keeping_topics(parts, topics, spared).await,
        }
    }
}

impl FaultError {
    /// `role` is what the node is, such as "the active controller".
    fn other_node(node: BrokerId, role: &str) -> Self {
        let message = format!("Send this action to node {node}, which is {role}.");
        Self::OtherNode { node: node.0, message }
    }
}

/// Gives up when the action takes too long; `cause` is the likely reason.
async fn in_time<T>(
    cause: &str,
    action: impl Future<Output = Result<T, FaultError>>,
) -> Result<T, FaultError> {
    within(TIMEOUT, Box::pin(action)).await.unwrap_or_else(|| {
        let seconds = TIMEOUT.as_secs();
        Err(FaultError::Unavailable(format!("No result after {seconds} seconds: {cause}.")))
    })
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
