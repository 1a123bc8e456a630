//! Helpers for resets and seed loads, in which one node leads all brokers through a series of
//! steps.
//!
//! The leading node sends each step as an *order*: a private tagged field in a DescribeCluster
//! request. The response carries the result in a field with the same tag.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::cluster::ClusterImage;
use ottla_network::client::NodeClients;
use ottla_partition::Partition;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterResponse;
use ottla_protocol::messages::requests::DescribeCluster;
use ottla_protocol::{ErrorCode, RawTaggedField};
use ottla_system::sys::clock::sleep;
use ottla_types::{BrokerId, Offset};
use serde::{Deserialize, Serialize};

use crate::BrokerParts;

const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The reason why a step has failed. Nodes exchange it as JSON, so the names must not change.
#[derive(Debug, Deserialize, Serialize)]
pub enum StepError {
    /// Another attempt may succeed: a leader is moving or loading, or a broker does not respond.
    Retry,
    /// Another attempt would fail too. The text explains why.
    Failed(String),
}

/// The result of a step.
pub type StepResult<T = ()> = Result<T, StepError>;

/// A coordinator's errors are temporary: it is moving, is loading, or has too few replicas in sync.
impl From<ErrorCode> for StepError {
    fn from(_: ErrorCode) -> Self {
        Self::Retry
    }
}

/// Sends an order to another broker and returns its reply. Returns `None` if the broker does not
/// know the tag, or refuses the order.
pub(crate) async fn call(
    parts: &BrokerParts,
    clients: &NodeClients,
    broker: BrokerId,
    order: RawTaggedField,
) -> StepResult<Option<Bytes>> {
    let image = parts.controller.image();
    let endpoint = parts.other_brokers.endpoint(&image, broker).ok_or(StepError::Retry)?;
    let tag = order.tag;
    let request = DescribeCluster { unknown_tagged_fields: vec![order], ..Default::default() };
    let mut images = parts.image.subscribe();
    let is_fenced = |image: &Arc<ClusterImage>| image.broker(broker).is_none_or(|it| it.fenced);
    // A paused broker keeps its connections open, so stop waiting when it is fenced.
    let response: Option<DescribeClusterResponse> = tokio::select! {
        biased;
        response = clients.call((&endpoint.host, endpoint.port), &request) => response.ok(),
        () = async { drop(images.wait_for(is_fenced).await) } => None,
    };
    let fields = response.ok_or(StepError::Retry)?.unknown_tagged_fields;
    Ok(fields.into_iter().find(|it| it.tag == tag).map(|it| it.data))
}

/// True if no partition has lost or changed its leader between the two images. Otherwise a step may
/// have missed a partition.
pub(crate) fn keeps_leaders(before: &ClusterImage, now: &ClusterImage) -> bool {
    before.topics.values().all(|topic| {
        let partitions = now.topic_by_id(topic.id).into_iter().flat_map(|it| &it.partitions);
        partitions
            .zip(&topic.partitions)
            .all(|(now, before)| now.leader.is_some() && now.leader_epoch == before.leader_epoch)
    })
}

/// Waits until this broker has applied the metadata up to that offset.
pub async fn applied(parts: &BrokerParts, offset: Offset) {
    // The sender is in `parts`, so the channel stays open.
    let _ = parts.image.subscribe().wait_for(|image| image.offset >= offset).await;
}

/// Waits until the present records are below the high watermark.
pub(crate) async fn committed(replicas: &[Arc<Partition>]) {
    for replica in replicas {
        let end = replica.offsets().log_end;
        while replica.offsets().high_watermark < end {
            sleep(POLL_INTERVAL).await;
        }
    }
}
