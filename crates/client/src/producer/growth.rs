//! Decides how far the batches of a long input may grow beyond `batch.size`. `[P]`
//!
//! At most five requests are in flight, each with one batch per partition. With Kafka's default
//! `batch.size`, a partition therefore gets only 80 KB per round trip. Only an idempotent producer uses
//! larger batches: a batch that is too large for the topic or the link is sent again, and that must not
//! duplicate or reorder its records.

use std::time::Duration;

use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResponse;

/// A batch grows to at most this size. It fits into a request, and into Kafka's default
/// `max.message.bytes`, even if compression makes it longer.
const MAX_BATCH_BYTES: usize = 896 << 10;
/// This is the resource type of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;
/// Brokers reject a batch that is larger than either of these topic configs.
pub const LIMIT_CONFIGS: [&str; 2] = ["max.message.bytes", "segment.bytes"];

/// `BatchGrowth` tracks the producer's decision on whether its batches may exceed `batch.size`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BatchGrowth {
    /// The producer will request the topic's limits when its first batch is full.
    Allowed,
    /// The producer has requested the limits, and waits for the response.
    AwaitingLimits,
    /// The size limit of batches is set, or batches may not grow at all.
    Decided,
}

/// Builds the request for these configs of a topic, or for all.
pub fn configs_request(topic: &str, names: Option<&[&str]>) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.into(),
        configuration_keys: names.map(|names| names.iter().map(|name| (*name).into()).collect()),
        ..Default::default()
    };
    DescribeConfigsRequest { resources: vec![resource], ..Default::default() }
}

/// Returns the size to which batches may grow in the topic. If the user may not describe the topic's
/// configs, it returns the largest size, and the producer splits batches that the broker rejects.
pub fn batch_limit(response: &DescribeConfigsResponse) -> usize {
    let [max_message_bytes, segment_bytes] = LIMIT_CONFIGS.map(|name| {
        let mut entries = response.results.iter().flat_map(|result| &result.configs);
        let entry = entries.find(|entry| *entry.name == *name)?;
        entry.value.as_ref()?.parse::<usize>().ok()
    });
    let Some(max_message_bytes) = max_message_bytes else { return MAX_BATCH_BYTES };
    let limit = max_message_bytes.min(segment_bytes.unwrap_or(usize::MAX));
    // An eighth is kept free, because compression makes random bytes longer.
    (limit - limit / 8).min(MAX_BATCH_BYTES)
}

/// Returns how many bytes the link carries in a fifth of the request timeout, given that a batch of
/// `size` bytes was acknowledged after `elapsed`.
pub fn size_for_link(size: usize, elapsed: Duration, request_timeout: Duration) -> usize {
    let bytes = size as u128 * (request_timeout / 5).as_micros() / elapsed.as_micros().max(1);
    bytes.try_into().unwrap_or(usize::MAX)
}
