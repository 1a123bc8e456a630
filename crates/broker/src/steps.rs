//! One node takes all brokers through steps, for a reset or a seed. Its orders travel in tagged fields
//! of DescribeCluster.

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

#[derive(Debug, Deserialize, Serialize)]
pub enum StepError {
    /// A leader is moving or loading, or a broker does not respond.
    Retry,
    Failed(String),
}

pub type StepResult<T = ()> = Result<T, StepError>;

/// A coordinator fails while it moves, loads, or lacks replicas.
impl From<ErrorCode> for StepError {
    fn from(_: ErrorCode) -> Self {
        Self::Retry
    }
}

/// Sends an order to another broker. `None` if that does not know or accept it.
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
    // A paused broker closes no connection.
    let response: Option<DescribeClusterResponse> = tokio::select! {
        biased;
        response = clients.call((&endpoint.host, endpoint.port), &request) => response.ok(),
        () = async { drop(images.wait_for(is_fenced).await) } => None,
    };
    let fields = response.ok_or(StepError::Retry)?.unknown_tagged_fields;
    Ok(fields.into_iter().find(|it| it.tag == tag).map(|it| it.data))
}

/// True if each partition has had one leader all the time, so that no step has missed it.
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
