//! BeginQuorumEpoch and EndQuorumEpoch. `[P]`

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    begin_quorum_epoch_request as begin, begin_quorum_epoch_response as begun,
    end_quorum_epoch_request as end, end_quorum_epoch_response as ended,
};
use ottla_types::{BrokerId, LeaderEpoch};

use super::{Address, Answer, check_cluster, directory, error, first_error, node, only};
use crate::raft::node::{Body, Request, Response};
use crate::raft::{METADATA_TOPIC, ReplicaKey, VoterEndpoint};

/// Encodes the beginning of a leadership, with the leader's controller listeners.
pub fn begin_request(
    cluster_id: &str,
    (leader, epoch): (BrokerId, LeaderEpoch),
    voter: ReplicaKey,
    endpoints: &[VoterEndpoint],
) -> begin::BeginQuorumEpochRequest {
    let partition = begin::PartitionData {
        voter_directory_id: voter.directory.unwrap_or_default(),
        leader_id: leader.0,
        leader_epoch: epoch.0,
        ..Default::default()
    };
    let topic_name = METADATA_TOPIC.into();
    let topic = begin::TopicData { topic_name, partitions: vec![partition], ..Default::default() };
    let endpoint = |endpoint: &VoterEndpoint| begin::LeaderEndpoint {
        name: endpoint.name.as_str().into(),
        host: endpoint.host.as_str().into(),
        port: endpoint.port,
        ..Default::default()
    };
    begin::BeginQuorumEpochRequest {
        cluster_id: Some(cluster_id.into()),
        voter_id: voter.id.0,
        topics: vec![topic],
        leader_endpoints: endpoints.iter().map(endpoint).collect(),
        ..Default::default()
    }
}

/// Reads the beginning of a leadership, and the leader's address if it is there: that of `listener`,
/// or else the first.
pub fn read_begin_request(
    request: &begin::BeginQuorumEpochRequest,
    cluster_id: &str,
    me: ReplicaKey,
    listener: &str,
) -> Result<(Request, Option<Address>), ErrorCode> {
    check_cluster(request.cluster_id.as_ref(), cluster_id)?;
    let partition = only(
        &request.topics,
        |topic| (&topic.topic_name, &topic.partitions[..]),
        |partition| partition.partition_index,
    )?;
    let voter = BrokerId(if request.voter_id < 0 { me.id.0 } else { request.voter_id });
    let address = request.leader_endpoints.iter().min_by_key(|it| it.name.as_str() != listener);
    let request = Request::BeginEpoch {
        leader: node(partition.leader_id).ok_or(ErrorCode::InvalidRequest)?,
        epoch: LeaderEpoch(partition.leader_epoch),
        voter: ReplicaKey { id: voter, directory: directory(partition.voter_directory_id) },
    };
    Ok((request, address.map(|endpoint| (endpoint.host.to_string(), endpoint.port))))
}

/// Encodes the response to the beginning of a leadership.
pub fn begin_response(answer: &Answer) -> begun::BeginQuorumEpochResponse {
    let Response { error, epoch, .. } = answer.response;
    if epoch == LeaderEpoch::NONE {
        return begun::BeginQuorumEpochResponse { error_code: error.code(), ..Default::default() };
    }
    let partition = begun::PartitionData {
        error_code: error.code(),
        leader_id: answer.leader_id(),
        leader_epoch: epoch.0,
        ..Default::default()
    };
    let topic_name = METADATA_TOPIC.into();
    let topic = begun::TopicData { topic_name, partitions: vec![partition], ..Default::default() };
    begun::BeginQuorumEpochResponse { topics: vec![topic], ..Default::default() }
}

/// Reads the response to the beginning of a leadership.
pub fn read_begin_response(response: &begun::BeginQuorumEpochResponse) -> Answer {
    let partition = only(
        &response.topics,
        |topic| (&topic.topic_name, &topic.partitions[..]),
        |partition| partition.partition_index,
    );
    let Ok(partition) = partition else { return Answer::refused(error(response.error_code)) };
    Answer::bare(Response {
        error: first_error(response.error_code, partition.error_code),
        epoch: LeaderEpoch(partition.leader_epoch),
        leader: node(partition.leader_id),
        body: Body::Empty,
    })
}

/// Encodes the end of a leadership.
pub fn end_request(
    cluster_id: &str,
    (leader, epoch): (BrokerId, LeaderEpoch),
    successors: &[ReplicaKey],
) -> end::EndQuorumEpochRequest {
    let candidate = |successor: &ReplicaKey| end::ReplicaInfo {
        candidate_id: successor.id.0,
        candidate_directory_id: successor.directory.unwrap_or_default(),
        ..Default::default()
    };
    let partition = end::PartitionData {
        leader_id: leader.0,
        leader_epoch: epoch.0,
        // Each version has only one of the two.
        preferred_successors: successors.iter().map(|successor| successor.id.0).collect(),
        preferred_candidates: successors.iter().map(candidate).collect(),
        ..Default::default()
    };
    let topic_name = METADATA_TOPIC.into();
    let topic = end::TopicData { topic_name, partitions: vec![partition], ..Default::default() };
    let cluster_id = Some(cluster_id.into());
    end::EndQuorumEpochRequest { cluster_id, topics: vec![topic], ..Default::default() }
}

/// Reads the end of a leadership.
pub fn read_end_request(
    request: &end::EndQuorumEpochRequest,
    cluster_id: &str,
) -> Result<Request, ErrorCode> {
    check_cluster(request.cluster_id.as_ref(), cluster_id)?;
    let partition = only(
        &request.topics,
        |topic| (&topic.topic_name, &topic.partitions[..]),
        |partition| partition.partition_index,
    )?;
    let by_id = partition.preferred_successors.iter();
    let by_id = by_id.filter(|_| partition.preferred_candidates.is_empty());
    let by_id = by_id.map(|id| ReplicaKey { id: BrokerId(*id), directory: None });
    let by_key = partition.preferred_candidates.iter().map(|candidate| ReplicaKey {
        id: BrokerId(candidate.candidate_id),
        directory: directory(candidate.candidate_directory_id),
    });
    Ok(Request::EndEpoch {
        leader: node(partition.leader_id).ok_or(ErrorCode::InvalidRequest)?,
        epoch: LeaderEpoch(partition.leader_epoch),
        successors: by_id.chain(by_key).collect(),
    })
}

/// Encodes the response to the end of a leadership.
pub fn end_response(answer: &Answer) -> ended::EndQuorumEpochResponse {
    let Response { error, epoch, .. } = answer.response;
    if epoch == LeaderEpoch::NONE {
        return ended::EndQuorumEpochResponse { error_code: error.code(), ..Default::default() };
    }
    let partition = ended::PartitionData {
        error_code: error.code(),
        leader_id: answer.leader_id(),
        leader_epoch: epoch.0,
        ..Default::default()
    };
    let topic_name = METADATA_TOPIC.into();
    let topic = ended::TopicData { topic_name, partitions: vec![partition], ..Default::default() };
    ended::EndQuorumEpochResponse { topics: vec![topic], ..Default::default() }
}

/// Reads the response to the end of a leadership.
pub fn read_end_response(response: &ended::EndQuorumEpochResponse) -> Answer {
    let partition = only(
        &response.topics,
        |topic| (&topic.topic_name, &topic.partitions[..]),
        |partition| partition.partition_index,
    );
    let Ok(partition) = partition else { return Answer::refused(error(response.error_code)) };
    Answer::bare(Response {
        error: first_error(response.error_code, partition.error_code),
        epoch: LeaderEpoch(partition.leader_epoch),
        leader: node(partition.leader_id),
        body: Body::Empty,
    })
}
