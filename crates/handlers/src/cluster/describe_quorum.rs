//! DescribeQuorum: the leader of the metadata log and the progress of its replicas (KIP-836).

use ottla_metadata::controller::{METADATA_TOPIC, QuorumView, ReplicaProgress, Voter};
use ottla_protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use ottla_protocol::messages::describe_quorum_response::{
    DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState, TopicData,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_types::DirectoryId;

use crate::RequestContext;

/// First version with error messages, directories and endpoints (KIP-853).
const TELLS_NODES: i16 = 2;

/// Answers for the one partition that has a quorum.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    let is_metadata = match &request.topics[..] {
        [topic] => {
            let partitions = topic.partitions.iter().map(|partition| partition.partition_index);
            *topic.topic_name == *METADATA_TOPIC && partitions.eq([0])
        }
        _ => false,
    };
    if !is_metadata {
        return unknown_partitions(&request);
    }
    let Some(quorum) = context.broker.controller.quorum() else {
        let text = "For requests intended only for the leader, this error indicates that the \
                    broker is not the current leader. For requests intended for any replica, this \
                    error indicates that the broker is not a replica of the topic partition.";
        return metadata_partition(refusal(0, ErrorCode::NotLeaderOrFollower, text));
    };
    let mut partition = partition(&quorum);
    if context.api_version < TELLS_NODES {
        for replica in partition.current_voters.iter_mut().chain(&mut partition.observers) {
            replica.replica_directory_id = DirectoryId::default();
        }
        return metadata_partition(partition);
    }
    let nodes = quorum.voters.iter().map(|(voter, _)| node(voter)).collect();
    DescribeQuorumResponse { nodes, ..metadata_partition(partition) }
}

fn metadata_partition(partition: PartitionData) -> DescribeQuorumResponse {
    let topic_name = METADATA_TOPIC.into();
    let topic = TopicData { topic_name, partitions: vec![partition], ..Default::default() };
    DescribeQuorumResponse { topics: vec![topic], ..Default::default() }
}

fn partition(quorum: &QuorumView) -> PartitionData {
    let voters = quorum.voters.iter().map(|(_, progress)| replica(progress));
    PartitionData {
        leader_id: quorum.leader.0,
        leader_epoch: quorum.epoch.0,
        high_watermark: quorum.high_watermark.0,
        current_voters: voters.collect(),
        observers: quorum.observers.iter().map(replica).collect(),
        ..Default::default()
    }
}

fn replica(progress: &ReplicaProgress) -> ReplicaState {
    ReplicaState {
        replica_id: progress.key.id.0,
        replica_directory_id: progress.key.directory.unwrap_or_default(),
        log_end_offset: progress.log_end.0,
        last_fetch_timestamp: progress.last_fetch.0,
        last_caught_up_timestamp: progress.last_caught_up.0,
        ..Default::default()
    }
}

fn node(voter: &Voter) -> Node {
    let listeners = voter.endpoints.iter().map(|endpoint| Listener {
        name: endpoint.name.as_str().into(),
        host: endpoint.host.as_str().into(),
        port: endpoint.port,
        ..Default::default()
    });
    Node { node_id: voter.key.id.0, listeners: listeners.collect(), ..Default::default() }
}

fn unknown_partitions(request: &DescribeQuorumRequest) -> DescribeQuorumResponse {
    let text = "This server does not host this topic-partition.";
    let unknown = |index| refusal(index, ErrorCode::UnknownTopicOrPartition, text);
    let topics = request.topics.iter().map(|topic| TopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic.partitions.iter().map(|part| unknown(part.partition_index)).collect(),
        ..Default::default()
    });
    DescribeQuorumResponse { topics: topics.collect(), ..Default::default() }
}

fn refusal(partition_index: i32, error: ErrorCode, text: &str) -> PartitionData {
    PartitionData {
        partition_index,
        error_code: error.code(),
        error_message: Some(Str::from(text)),
        ..Default::default()
    }
}
