//! How large the batches of a long input may become. `[P]`
//!
//! Only five requests are in flight, each with one batch of a partition. With Kafka's `batch.size`,
//! that is 80 KB for each round trip. Only an idempotent producer sends more: a batch that is too large for
//! the topic or the link is sent again, which must neither double nor reorder its records.

use std::time::Duration;

use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResponse;

/// Two such batches fill a request.
const MAX_BATCH_BYTES: usize = 512 << 10;
const TOPIC: i8 = 2;
/// Brokers refuse a batch that exceeds either.
const LIMITS: [&str; 2] = ["max.message.bytes", "segment.bytes"];

/// Whether batches may exceed `batch.size`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Growth {
    /// The topic's limits are requested when the first batch is full.
    Allowed,
    Requested,
    Settled,
}

pub fn limits_request(topic: &str) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.into(),
        configuration_keys: Some(LIMITS.map(Into::into).into()),
        ..Default::default()
    };
    DescribeConfigsRequest { resources: vec![resource], ..Default::default() }
}

/// What the topic takes, as far as the user may see its settings.
pub fn batch_limit(response: &DescribeConfigsResponse) -> usize {
    let [message, segment] = LIMITS.map(|name| {
        let mut entries = response.results.iter().flat_map(|result| &result.configs);
        entries.find(|entry| *entry.name == *name)?.value.as_ref()?.parse::<usize>().ok()
    });
    let Some(message) = message else { return MAX_BATCH_BYTES };
    let limit = message.min(segment.unwrap_or(usize::MAX));
    // Compression makes random bytes longer.
    (limit - limit / 8).min(MAX_BATCH_BYTES)
}

/// What the link carries well within the timeout, if a batch of `size` bytes `took` so long.
pub fn size_for_link(size: usize, took: Duration, request_timeout: Duration) -> usize {
    let bytes = size as u128 * (request_timeout / 5).as_micros() / took.as_micros().max(1);
    bytes.try_into().unwrap_or(usize::MAX)
}
