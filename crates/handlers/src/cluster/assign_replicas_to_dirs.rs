//! AssignReplicasToDirs: a broker reports which directory holds a replica (KIP-858).

use ottla_metadata::controller::{AssignReplicas, DirectoryAssignment};
use ottla_protocol::messages::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use ottla_protocol::messages::assign_replicas_to_dirs_response::{
    AssignReplicasToDirsResponse, DirectoryData, PartitionData, TopicData,
};
use ottla_types::BrokerId;

use crate::RequestContext;
use crate::controller_call::check_active;

/// Passes the report to the controller.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AssignReplicasToDirsRequest,
) -> AssignReplicasToDirsResponse {
    if let Err(error) = check_active(context) {
        return error.into();
    }
    let assignments = request.directories.iter().flat_map(|directory| {
        directory.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|part| DirectoryAssignment {
                topic_id: topic.topic_id,
                partition: part.partition_index,
                directory: directory.id,
            })
        })
    });
    let broker = BrokerId(request.broker_id);
    let controller = &context.broker.controller;
    let assigning = controller.submit(AssignReplicas {
        broker,
        epoch: request.broker_epoch,
        assignments: assignments.collect(),
    });
    let results = match assigning.await {
        Ok(results) => results,
        Err(error) => return error.into(),
    };
    let mut codes = results.into_iter().map(|result| result.map_or_else(|e| e.code.code(), |()| 0));
    let directories = request.directories.iter().map(|directory| {
        let topics = directory.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().zip(codes.by_ref());
            let partitions = partitions.map(|(part, error_code)| PartitionData {
                partition_index: part.partition_index,
                error_code,
                ..Default::default()
            });
            let partitions = partitions.collect();
            TopicData { topic_id: topic.topic_id, partitions, ..Default::default() }
        });
        DirectoryData { id: directory.id, topics: topics.collect(), ..Default::default() }
    });
    AssignReplicasToDirsResponse { directories: directories.collect(), ..Default::default() }
}
