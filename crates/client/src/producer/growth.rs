//! How large the batches of a long input may become. `[P]`
//!
//! Only five requests are in flight, each with one batch of a partition. With Kafka's `batch.size`,
//! that is 80 KB for each round trip.

use crate::protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use crate::protocol::messages::describe_configs_response::DescribeConfigsResponse;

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

/// `None` if batches must stay as they are.
pub fn batch_limit(response: &DescribeConfigsResponse, is_idempotent: bool) -> Option<usize> {
    let [message, segment] = LIMITS.map(|name| {
        let mut entries = response.results.iter().flat_map(|result| &result.configs);
        entries.find(|entry| *entry.name == *name)?.value.as_ref()?.parse::<usize>().ok()
    });
    // A batch that is refused is split and sent again. Only sequence numbers keep the order then.
    let Some(message) = message else { return is_idempotent.then_some(MAX_BATCH_BYTES) };
    let limit = message.min(segment.unwrap_or(usize::MAX));
    // Compression makes random bytes longer.
    Some((limit - limit / 8).min(MAX_BATCH_BYTES))
}
