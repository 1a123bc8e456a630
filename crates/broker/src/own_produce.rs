//! Batches that the broker itself writes to a topic, like a producer with `acks=all`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_config::keys;
use ottla_metadata::cluster::ClusterImage;
use ottla_partition::Acks;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_records::append_plan::AppendOrigin;
use ottla_storage::log::ProducerContext;
use ottla_system::sys::clock::within;
use ottla_types::{LeaderEpoch, TopicId};

use super::BrokerParts;
use super::error_code::{commit_error, missing_error, partition_error};
use super::other_brokers::while_leading;

/// The partition that gets a batch.
pub(super) struct Target<'a> {
    pub topic: &'a str,
    pub topic_id: TopicId,
    pub partition: i32,
}

/// Returns when the batch is committed, or with the reason why it may not be.
pub(super) async fn produce(parts: &BrokerParts, target: &Target<'_>, batch: Bytes) -> ErrorCode {
    let image = Arc::clone(&parts.image.borrow());
    let timeout = parts.config.current().millis(keys::REQUEST_TIMEOUT_MS);
    if parts.other_brokers.other_leader(&image, target.topic, target.partition).is_some() {
        let error = produce_elsewhere(parts, &image, target, batch, timeout).await;
        return error.unwrap_or(ErrorCode::NetworkException);
    }
    let log = match parts.partitions.get_by_id(target.topic_id, target.partition) {
        Ok(log) => log,
        Err(missing) => return missing_error(missing, true),
    };
    let context = ProducerContext::of(AppendOrigin::Client);
    let required = match log.append_in(LeaderEpoch::NONE, &batch, &context, Acks::All) {
        Ok(appended) => appended.required,
        Err(error) => return partition_error(&error),
    };
    commit_error(within(timeout, log.committed(required)).await)
}

/// `None` without a response.
async fn produce_elsewhere(
    parts: &BrokerParts,
    image: &ClusterImage,
    target: &Target<'_>,
    batch: Bytes,
    timeout: Duration,
) -> Option<ErrorCode> {
    let leader = image.partition(target.topic, target.partition)?.leader?;
    let endpoint = parts.other_brokers.endpoint(image, leader)?;
    let clients = &parts.other_brokers.producers;
    let records = Some(batch.into());
    let data = PartitionProduceData { index: target.partition, records, ..Default::default() };
    let topic = TopicProduceData {
        name: target.topic.into(),
        topic_id: target.topic_id,
        partition_data: vec![data],
        ..Default::default()
    };
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
        topic_data: vec![topic],
        ..Default::default()
    };
    let sent = async { clients.call((&endpoint.host, endpoint.port), &request).await.ok() };
    let name = (target.topic, target.partition);
    let response: ProduceResponse =
        while_leading(parts.image.subscribe(), name, leader, sent).await?;
    ErrorCode::from_code(response.responses.first()?.partition_responses.first()?.error_code)
}
