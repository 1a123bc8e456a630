//! Vote. `[P]`

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{vote_request as request, vote_response as response};
use ottla_types::{BrokerId, LeaderEpoch, Offset};

use super::{Answer, check_cluster, directory, error, first_error, node, only};
use crate::raft::node::{Body, Request, Response, VoteRequest};
use crate::raft::{METADATA_TOPIC, ReplicaKey};

/// Encodes a request for votes.
pub fn vote_request(cluster_id: &str, vote: &VoteRequest) -> request::VoteRequest {
    let partition = request::PartitionData {
        replica_epoch: vote.epoch.0,
        replica_id: vote.candidate.id.0,
        replica_directory_id: vote.candidate.directory.unwrap_or_default(),
        voter_directory_id: vote.voter.directory.unwrap_or_default(),
        last_offset_epoch: vote.last_epoch.0,
        last_offset: vote.log_end.0,
        pre_vote: vote.pre_vote,
        ..Default::default()
    };
    let topic_name = METADATA_TOPIC.into();
    let topic =
        request::TopicData { topic_name, partitions: vec![partition], ..Default::default() };
    request::VoteRequest {
        cluster_id: Some(cluster_id.into()),
        voter_id: vote.voter.id.0,
        topics: vec![topic],
        ..Default::default()
    }
}

/// Reads a request for votes.
pub fn read_vote_request(
    request: &request::VoteRequest,
    cluster_id: &str,
    me: ReplicaKey,
) -> Result<Request, ErrorCode> {
    check_cluster(request.cluster_id.as_ref(), cluster_id)?;
    let vote = only(
        &request.topics,
        |topic| (&topic.topic_name, &topic.partitions[..]),
        |partition| partition.partition_index,
    )?;
    // Version 0 does not name the voter.
    let voter = BrokerId(if request.voter_id < 0 { me.id.0 } else { request.voter_id });
    let candidate = node(vote.replica_id).ok_or(ErrorCode::InvalidRequest)?;
    Ok(Request::Vote(VoteRequest {
        candidate: ReplicaKey { id: candidate, directory: directory(vote.replica_directory_id) },
        epoch: LeaderEpoch(vote.replica_epoch),
        last_epoch: LeaderEpoch(vote.last_offset_epoch),
        log_end: Offset(vote.last_offset),
        pre_vote: vote.pre_vote,
        voter: ReplicaKey { id: voter, directory: directory(vote.voter_directory_id) },
    }))
}

/// Encodes a vote.
pub fn vote_response(answer: &Answer) -> response::VoteResponse {
    let Response { error, epoch, ref body, .. } = answer.response;
    if epoch == LeaderEpoch::NONE {
        return response::VoteResponse { error_code: error.code(), ..Default::default() };
    }
    let partition = response::PartitionData {
        error_code: error.code(),
        leader_id: answer.leader_id(),
        leader_epoch: epoch.0,
        vote_granted: *body == Body::Vote(true),
        ..Default::default()
    };
    let topic_name = METADATA_TOPIC.into();
    let topic =
        response::TopicData { topic_name, partitions: vec![partition], ..Default::default() };
    let node = answer.leader_endpoint().map(|(node_id, host, port)| response::NodeEndpoint {
        node_id,
        host: host.into(),
        port,
        ..Default::default()
    });
    response::VoteResponse {
        topics: vec![topic],
        node_endpoints: node.into_iter().collect(),
        ..Default::default()
    }
}

/// Reads a vote.
pub fn read_vote_response(response: &response::VoteResponse) -> Answer {
    let partition = only(
        &response.topics,
        |topic| (&topic.topic_name, &topic.partitions[..]),
        |partition| partition.partition_index,
    );
    let Ok(partition) = partition else { return Answer::refused(error(response.error_code)) };
    let mut answer = Answer::bare(Response {
        error: first_error(response.error_code, partition.error_code),
        epoch: LeaderEpoch(partition.leader_epoch),
        leader: node(partition.leader_id),
        body: Body::Vote(partition.vote_granted),
    });
    let mut nodes = response.node_endpoints.iter();
    let leader = nodes.find(|node| node.node_id == partition.leader_id);
    answer.leader_address = leader.map(|leader| (leader.host.to_string(), leader.port));
    answer
}
