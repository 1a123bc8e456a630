//! AddOffsetsToTxn (25): a transaction will commit offsets of a group. This adds the group's
//! partition of `__consumer_offsets` to the transaction.

use ottla_config::keys;
use ottla_coordinator::transaction::command::{AddPartitions, VerifyPartitions};
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use ottla_protocol::messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use ottla_types::{ProducerId, TopicPartition};

use super::producer;
use crate::RequestContext;
use crate::groups::find_coordinator::image_with;

/// First version whose clients know PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;

/// Handles AddOffsetsToTxn.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    context.fenced_error(FENCED_FROM, add(context, &request).await).into()
}

async fn add(context: &RequestContext<'_>, request: &AddOffsetsToTxnRequest) -> ErrorCode {
    // Creates the topic if necessary, because a producer looks up the group's coordinator only
    // later.
    let image = match image_with(context, GROUP_TOPIC).await {
        Ok(image) => image,
        Err(error) => return error,
    };
    let count = image.topic(GROUP_TOPIC).map_or(0, |topic| topic.partitions.len());
    let Some(partition) = shard_of(&request.group_id, count) else {
        return ErrorCode::CoordinatorNotAvailable;
    };
    let command = AddPartitions {
        producer: producer(&request.transactional_id, request.producer_id, request.producer_epoch),
        partitions: vec![TopicPartition::new(GROUP_TOPIC, partition)],
        client_version: 0,
    };
    let coordinator = image.partition(GROUP_TOPIC, partition).and_then(|it| it.leader);
    let sees_offsets = context.connection.is_librdkafka()
        && (coordinator == Some(context.broker.node_id)
            || will_be_verified(context, &command).await);
    let (Ok(error) | Err(error)) =
        context.submit_to_transaction(&request.transactional_id, command).await;
    if error == ErrorCode::None && sees_offsets {
        let producer = ProducerId(request.producer_id);
        context.broker.announced_offsets.announce(producer, context.connection);
    }
    error
}

/// Returns true if the group's coordinator will ask this broker about the offsets when they arrive. It does
/// so only for the first offsets that a transaction writes to the partition.
async fn will_be_verified(context: &RequestContext<'_>, command: &AddPartitions) -> bool {
    if !context.broker.config.current().get(keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE) {
        return false;
    }
    let (producer, partitions) = (command.producer.clone(), command.partitions.clone());
    let id = &command.producer.transactional_id;
    let errors = context.submit_to_transaction(id, VerifyPartitions { producer, partitions }).await;
    errors.flatten().is_ok_and(|errors| !errors.contains(&ErrorCode::None))
}
