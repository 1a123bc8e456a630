//! AlterPartition: the leader of a partition changes its in-sync replicas (KIP-497).

use ottla_metadata::cluster::{LeaderRecoveryState, elects_complete_log};
use ottla_metadata::controller::{AlterPartition, AlteredPartition};
use ottla_protocol::ApiError;
use ottla_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, PartitionData as Wanted,
};
use ottla_protocol::messages::alter_partition_response::{
    AlterPartitionResponse, PartitionData, TopicData,
};
use ottla_types::{BrokerId, LeaderEpoch, TopicId};

use crate::RequestContext;
use crate::controller_call::check_active;

/// First version with the broker epochs of replicas (KIP-903).
const HAS_EPOCHS: i16 = 3;

/// Passes the changes to the controller.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AlterPartitionRequest,
) -> AlterPartitionResponse {
    if let Err(error) = check_active(context) {
        return error.into();
    }
    let changes = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| change(topic.topic_id, partition, context.api_version))
    });
    let (broker, controller) = (BrokerId(request.broker_id), &context.broker.controller);
    let altering = controller.alter_partitions(broker, request.broker_epoch, changes.collect());
    let results = match altering.await {
        Ok(results) => results,
        Err(error) => return error.into(),
    };
    let mut results = results.into_iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(results.by_ref());
        let partitions = partitions.map(|(asked, result)| answer(asked.partition_index, result));
        let partitions = partitions.collect();
        TopicData { topic_id: topic.topic_id, partitions, ..Default::default() }
    });
    AlterPartitionResponse { topics: topics.collect(), ..Default::default() }
}

fn change(topic_id: TopicId, wanted: &Wanted, version: i16) -> AlterPartition {
    let isr = match version {
        ..HAS_EPOCHS => wanted.new_isr.iter().map(|broker| (BrokerId(*broker), -1)).collect(),
        _ => {
            let isr = wanted.new_isr_with_epochs.iter();
            isr.map(|member| (BrokerId(member.broker_id), member.broker_epoch)).collect()
        }
    };
    AlterPartition {
        topic_id,
        partition: wanted.partition_index,
        leader_epoch: LeaderEpoch(wanted.leader_epoch),
        partition_epoch: wanted.partition_epoch,
        isr,
        // An unknown state is not a recovered one.
        recovery: LeaderRecoveryState::from_code(wanted.leader_recovery_state)
            .unwrap_or(LeaderRecoveryState::Recovering),
        elects_complete_log: elects_complete_log(&wanted.unknown_tagged_fields),
    }
}

fn answer(partition_index: i32, result: Result<AlteredPartition, ApiError>) -> PartitionData {
    match result {
        Ok(altered) => PartitionData {
            partition_index,
            leader_id: altered.leader.0,
            leader_epoch: altered.leader_epoch.0,
            isr: altered.isr.iter().map(|broker| broker.0).collect(),
            leader_recovery_state: altered.recovery.code(),
            partition_epoch: altered.partition_epoch,
            ..Default::default()
        },
        Err(error) => {
            let error_code = error.code.code();
            PartitionData { partition_index, error_code, ..Default::default() }
        }
    }
}
