//! AlterPartitionReassignments: starts and cancels moves of replicas to other brokers (KIP-455).

use std::sync::Arc;

use ottla_metadata::controller::{AlterReassignments, PartitionRef, Reassignment, check_count};
use ottla_protocol::ErrorResponse as _;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignableTopic,
};
use ottla_protocol::messages::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_types::BrokerId;

use crate::RequestContext;
use crate::controller_call::{code_and_text, within};

/// Starts and cancels reassignments, independently for each partition.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    if request.topics.is_empty() {
        // As in Kafka, the response does not even contain the flag of the request.
        return AlterPartitionReassignmentsResponse::default();
    }
    let may_change_factor = request.allow_replication_factor_change;
    if let Err(error) = check_count(request.topics.iter().map(|topic| topic.partitions.len()).sum())
    {
        // Without the partitions, which are too many.
        let empty = AlterPartitionReassignmentsRequest::default();
        return empty.error_response(context.api_version, &error);
    }
    let wanted = request.topics.iter().flat_map(commands).collect();
    let altering =
        context.broker.controller.submit(AlterReassignments { wanted, may_change_factor });
    let results = match within(context, request.timeout_ms, altering).await {
        Ok(results) => results,
        Err(error) => {
            let mut response = request.error_response(context.api_version, &error);
            response.allow_replication_factor_change = may_change_factor;
            return response;
        }
    };
    let mut results = results.iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions =
            topic.partitions.iter().zip(results.by_ref()).map(|(partition, result)| {
                let (error_code, error_message) = code_and_text(result);
                ReassignablePartitionResponse {
                    partition_index: partition.partition_index,
                    error_code,
                    error_message,
                    ..Default::default()
                }
            });
        ReassignableTopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: may_change_factor,
        error_message: None,
        responses: topics.collect(),
        ..Default::default()
    }
}

fn commands(topic: &ReassignableTopic) -> impl Iterator<Item = Reassignment> {
    let name: Arc<str> = Arc::from(&topic.name);
    topic.partitions.iter().map(move |partition| Reassignment {
        at: PartitionRef { topic: Arc::clone(&name), partition: partition.partition_index },
        replicas: partition
            .replicas
            .as_ref()
            .map(|ids| ids.iter().copied().map(BrokerId).collect()),
    })
}
