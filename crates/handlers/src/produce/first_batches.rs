//! Keeps later batches of an idempotent producer from overtaking its first one.
//!
//! A partition accepts any sequence number from a producer that it does not know. A client can learn
//! from another broker that this one leads before this one knows it. If its first batch is refused
//! for that, and the second one in flight arrives a moment later and is stored, the first one is
//! lost: librdkafka reports it as delivered. Apache Kafka 4.4 has this gap.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use ottla_partition::Partition;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::{ErrorCode, Records};
use ottla_records::batch::{BatchHeader, batches};

use super::answer::PartOutcome;
use crate::RequestContext;

/// Runs `append`, unless the batch would overtake a refused one. `hosted` returns the partition, if
/// it is here and the client may write to it.
pub(super) fn in_order(
    context: &RequestContext<'_>,
    (topic, part): (&TopicProduceData, &PartitionProduceData),
    hosted: impl FnOnce() -> Option<Arc<Partition>>,
    append: impl FnOnce() -> PartOutcome,
) -> PartOutcome {
    let refused = &context.broker.refused_first_batches;
    if refused.has_any(context.received)
        && let Some(header) = idempotent_header(part)
        && header.base_sequence > 0
        // Another leader may have stored the first batch meanwhile. This is checked first, so that
        // producers that are already writing do not take the lock that all partitions share.
        && !hosted().is_some_and(|partition| partition.knows_producer(header.producer_id))
        && refused.is_refused(key(topic, part, &header), context.received)
    {
        return PartOutcome::failed(part, ErrorCode::NotLeaderOrFollower);
    }
    let outcome = append();
    remember_if_refused(context, (topic, part), &outcome);
    outcome
}

/// Remembers a first batch that its producer will send again.
#[inline]
pub(super) fn remember_if_refused(
    context: &RequestContext<'_>,
    (topic, part): (&TopicProduceData, &PartitionProduceData),
    outcome: &PartOutcome,
) {
    if ends_with_new_metadata(outcome.error)
        && context.image().brokers.len() > 1
        && let Some(header) = idempotent_header(part)
        && header.base_sequence == 0
    {
        context.broker.refused_first_batches.remember(key(topic, part, &header), context.received);
    }
}

/// Does the same for batches that a rule of failures on demand has refused.
pub fn remember_first_batches(context: &RequestContext<'_>, topics: &[TopicProduceData]) {
    for topic in topics {
        for part in &topic.partition_data {
            if let Some(header) = idempotent_header(part).filter(|it| it.base_sequence == 0) {
                let key = key(topic, part, &header);
                context.broker.refused_first_batches.remember(key, context.received);
            }
        }
    }
}

fn ends_with_new_metadata(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::NotEnoughReplicas
    )
}

/// The header of the batch, if it has a producer id.
fn idempotent_header(part: &PartitionProduceData) -> Option<BatchHeader> {
    let records = part.records.as_ref().and_then(Records::bytes)?;
    Some(*batches(records).next()?.ok()?.header()).filter(BatchHeader::has_producer_id)
}

/// A hash of producer and partition.
fn key(topic: &TopicProduceData, part: &PartitionProduceData, header: &BatchHeader) -> u64 {
    let key = (header.producer_id, header.producer_epoch, &*topic.name, topic.topic_id, part.index);
    BuildHasherDefault::<DefaultHasher>::default().hash_one(key)
}
