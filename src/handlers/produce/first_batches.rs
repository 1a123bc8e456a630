//! Keeps later batches of an idempotent producer from overtaking its first one.
//!
//! A partition accepts any sequence number from a producer that it does not know. A client can learn
//! from another broker that this one leads before this one knows it. If its first batch is refused
//! for that, and the second one in flight arrives a moment later and is stored, the first one is
//! lost: librdkafka reports it as delivered. Apache Kafka 4.4 has this gap.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::answer::PartOutcome;
use crate::handlers::RequestContext;
use crate::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use crate::protocol::{ErrorCode, Records};
use crate::records::batch::{BatchHeader, batches};
use crate::sys::hash::HashMap;

/// Batches that were in flight with a refused one arrive within this time.
const IN_FLIGHT: Duration = Duration::from_secs(10);

/// Maximum number of refusals that are remembered.
const MOST: usize = 100_000;

/// The first batches that this broker has refused recently, and that their producers will repeat.
#[derive(Debug, Default)]
pub struct RefusedFirstBatches {
    /// False while there are none, so that appends need no lock.
    has_any: AtomicBool,
    refusals: Mutex<Refusals>,
}

#[derive(Debug, Default)]
struct Refusals {
    /// When each one expires, by a hash of producer and partition.
    expiry: HashMap<u64, Duration>,
    next_sweep: Duration,
}

impl RefusedFirstBatches {
    /// Runs `append`, unless the batch would overtake a refused one. `name` is that of the topic, if
    /// it is known.
    pub(super) fn in_order(
        &self,
        context: &RequestContext<'_>,
        (topic, name): (&TopicProduceData, Option<&str>),
        part: &PartitionProduceData,
        append: impl FnOnce() -> PartOutcome,
    ) -> PartOutcome {
        if self.has_any.load(Ordering::Relaxed)
            && let Some((key, header)) = identify(topic, part)
            && self.is_refused(key, context.received)
            && header.base_sequence > 0
            // Another leader may have stored the first batch meanwhile.
            && !name
                .and_then(|name| context.broker.partitions.get(name, part.index).ok())
                .is_some_and(|partition| partition.knows_producer(header.producer_id))
        {
            return PartOutcome::failed(part, ErrorCode::NotLeaderOrFollower);
        }
        let outcome = append();
        if ends_with_new_metadata(outcome.error)
            && context.image().brokers.len() > 1
            && let Some((key, header)) = identify(topic, part)
            && header.base_sequence == 0
        {
            self.remember(key, context.received);
        }
        outcome
    }

    fn remember(&self, key: u64, now: Duration) {
        let mut refusals = self.refusals.lock();
        if refusals.expiry.len() < MOST {
            refusals.expiry.insert(key, now + IN_FLIGHT);
            self.has_any.store(true, Ordering::Relaxed);
        }
    }

    fn is_refused(&self, key: u64, now: Duration) -> bool {
        let mut refusals = self.refusals.lock();
        if now >= refusals.next_sweep {
            refusals.next_sweep = now + IN_FLIGHT;
            refusals.expiry.retain(|_, expiry| now < *expiry);
            self.has_any.store(!refusals.expiry.is_empty(), Ordering::Relaxed);
        }
        refusals.expiry.get(&key).is_some_and(|expiry| now < *expiry)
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

/// A hash of producer and partition, and the batch's header; `None` without a producer id.
fn identify(topic: &TopicProduceData, part: &PartitionProduceData) -> Option<(u64, BatchHeader)> {
    let records = part.records.as_ref().and_then(Records::bytes)?;
    let header = *batches(records).next()?.ok()?.header();
    let key = (header.producer_id, header.producer_epoch, &*topic.name, topic.topic_id, part.index);
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    header.has_producer_id().then(|| (hasher.hash_one(key), header))
}
