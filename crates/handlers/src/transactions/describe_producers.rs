//! DescribeProducers: the producers that wrote to a partition recently, with their last sequence
//! numbers (KIP-664).

use indexmap::{IndexMap, IndexSet};
use ottla_metadata::controller::invalid_name;
use ottla_protocol::messages::describe_producers_request::DescribeProducersRequest;
use ottla_protocol::messages::describe_producers_response::{
    DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};
use ottla_storage::log::producers::ProducerEntry;
use ottla_types::{Offset, ProducerId};

use crate::RequestContext;
use crate::access::{AuthorizedTopic, denial};

/// Longer than any message about a valid name.
const LONG_TEXT: usize = 1024;

/// Answers for every replica on this broker, leader or not.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    // Each topic and partition once, even if the request repeats it.
    let mut topics: IndexMap<Str, IndexSet<i32>> = IndexMap::new();
    for topic in request.topics {
        topics.entry(topic.name).or_default().extend(topic.partition_indexes);
    }
    let topics = topics.into_iter().map(|(name, indexes)| {
        let mut topic = find_topic(context, &name);
        let partition = |index: i32| match &mut topic {
            Err(error) => PartitionResponse {
                partition_index: index,
                error_code: error.code.code(),
                error_message: error.message.as_mut().map(take_message),
                ..Default::default()
            },
            Ok(topic) => partition(*topic, index),
        };
        let partitions = indexes.into_iter().map(partition).collect();
        TopicResponse { name, partitions, ..Default::default() }
    });
    DescribeProducersResponse { topics: topics.collect(), ..Default::default() }
}

/// The message for one of many partitions. One with an invalid, long name is returned only once.
fn take_message(text: &mut String) -> Str {
    let message = Str::from(text.as_str());
    if text.len() > LONG_TEXT {
        text.clear();
    }
    message
}

/// The topic, or why nothing can be returned for it.
fn find_topic<'a>(
    context: &RequestContext<'a>,
    topic: &'a str,
) -> Result<AuthorizedTopic<'a>, ApiError> {
    if let Some(reason) = invalid_name(topic) {
        let text = format!("Topic name is invalid: {reason}");
        return Err(ApiError::new(ErrorCode::InvalidTopicException, text));
    }
    let authorized =
        context.authorize_topic(Operation::Read, topic).map_err(|_| denial(ResourceType::Topic))?;
    if context.image().topic(topic).is_none() {
        let text = "This server does not host this topic-partition.";
        return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, text));
    }
    Ok(authorized)
}

fn partition(topic: AuthorizedTopic<'_>, partition_index: i32) -> PartitionResponse {
    let response = PartitionResponse { partition_index, ..Default::default() };
    match topic.partition(partition_index) {
        Ok(partition) => {
            let active_producers = partition.producers().iter().map(state).collect();
            PartitionResponse { active_producers, ..response }
        }
        Err(error) => PartitionResponse { error_code: error.code(), ..response },
    }
}

fn state((id, entry): &(ProducerId, ProducerEntry)) -> ProducerState {
    ProducerState {
        producer_id: id.0,
        producer_epoch: i32::from(entry.epoch.0),
        last_sequence: entry.last_sequence(),
        last_timestamp: entry.last_timestamp.0,
        coordinator_epoch: entry.coordinator_epoch,
        current_txn_start_offset: entry.transaction_start.unwrap_or(Offset::NONE).0,
        ..Default::default()
    }
}
