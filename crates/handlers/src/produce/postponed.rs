//! Appends the batches of a Produce that were left when its [`WriteBudget`] ran out.

use std::sync::Arc;

use ottla_network::uninterrupted;
use ottla_partition::{Acks, Partition, WriteBudget};
use ottla_protocol::messages::produce_request::ProduceRequest;
use ottla_records::validate::ProducedBatch;
use ottla_storage::log::ProducerContext;

use super::answer::TopicOutcomes;
use super::transactions::PartIndex;
use super::{first_batches, outcome};
use crate::RequestContext;

/// A batch that the client may write, and that has not been appended yet.
pub(super) struct Postponed {
    /// The positions of its topic and its partition in the request.
    pub index: PartIndex,
    /// The position of its topic in the response, which leaves out topics without partitions.
    pub in_response: usize,
    pub partition: Arc<Partition>,
    pub batch: ProducedBatch,
    pub producer: ProducerContext,
    pub acks: Acks,
}

/// Appends the batches one after another, and puts their results into `topics`. As on a fast disk, all
/// of them are appended even if the client disconnects.
pub(super) async fn append_all(
    context: &RequestContext<'_>,
    request: &ProduceRequest,
    postponed: Vec<Postponed>,
    mut budget: WriteBudget,
    topics: &mut [TopicOutcomes],
) {
    for Postponed { index: (t, p), in_response, partition, batch, producer, acks } in postponed {
        let result =
            uninterrupted(partition.append_paced(&batch, producer, acks, &mut budget)).await;
        let topic = &request.topic_data[t];
        let part = &topic.partition_data[p];
        let outcome = outcome(context, &partition, part, &batch, acks, result);
        first_batches::remember_if_refused(context, (topic, part), &outcome);
        topics[in_response].partitions[p] = outcome;
    }
}
