//! DescribeQuorum, with which a node asks a leader for its voters. `[P]`

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_quorum_request::{
    DescribeQuorumRequest, PartitionData, TopicData,
};
use ottla_protocol::messages::describe_quorum_response::{DescribeQuorumResponse, ReplicaState};
use ottla_types::BrokerId;

use super::{directory, error, first_error};
use crate::raft::{METADATA_TOPIC, ReplicaKey};

/// Encodes the request.
pub fn describe_request() -> DescribeQuorumRequest {
    let (topic_name, partitions) = (METADATA_TOPIC.into(), vec![PartitionData::default()]);
    let topic = TopicData { topic_name, partitions, ..Default::default() };
    DescribeQuorumRequest { topics: vec![topic], ..Default::default() }
}

/// Reads the voters, which only a leader tells.
pub fn read_voters(response: &DescribeQuorumResponse) -> Result<Vec<ReplicaKey>, ErrorCode> {
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.ok_or_else(|| error(response.error_code))?;
    let key = |voter: &ReplicaState| ReplicaKey {
        id: BrokerId(voter.replica_id),
        directory: directory(voter.replica_directory_id),
    };
    match first_error(response.error_code, partition.error_code) {
        ErrorCode::None => Ok(partition.current_voters.iter().map(key).collect()),
        error => Err(error),
    }
}
