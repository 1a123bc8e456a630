//! Fetch and FetchSnapshot of the metadata log. `[P]`

use std::time::Duration;

use ottla_protocol::messages::{
    fetch_request, fetch_response, fetch_snapshot_request as part, fetch_snapshot_response as sent,
};
use ottla_protocol::{ErrorCode, Records};
use ottla_types::{BrokerId, LeaderEpoch, Offset};

use super::{Answer, check_cluster, directory, error, first_error, node, only};
use crate::raft::node::{Body, FetchRequest, Found, Request, Response};
use crate::raft::{METADATA_TOPIC, METADATA_TOPIC_ID, ReplicaKey, SnapshotId};

/// Encodes a request for records; the response has at most `max_bytes`, unless a batch is larger.
pub fn fetch_request(
    cluster_id: &str,
    fetch: &FetchRequest,
    max_bytes: i32,
) -> fetch_request::FetchRequest {
    let partition = fetch_request::FetchPartition {
        current_leader_epoch: fetch.epoch.0,
        fetch_offset: fetch.offset.0,
        last_fetched_epoch: fetch.last_epoch.0,
        replica_directory_id: fetch.replica.directory.unwrap_or_default(),
        high_watermark: fetch.high_watermark.0,
        partition_max_bytes: max_bytes,
        ..Default::default()
    };
    let topic = fetch_request::FetchTopic {
        topic: METADATA_TOPIC.into(),
        topic_id: METADATA_TOPIC_ID,
        partitions: vec![partition],
        ..Default::default()
    };
    let replica_id = fetch.replica.id.0;
    fetch_request::FetchRequest {
        cluster_id: Some(cluster_id.into()),
        replica_state: fetch_request::ReplicaState { replica_id, ..Default::default() },
        max_wait_ms: i32::try_from(fetch.max_wait.as_millis()).unwrap_or(i32::MAX),
        max_bytes,
        topics: vec![topic],
        ..Default::default()
    }
}

/// Reads a request for records of the metadata log.
pub fn read_fetch_request(
    request: &fetch_request::FetchRequest,
    cluster_id: &str,
    longest_wait: Duration,
) -> Result<Request, ErrorCode> {
    check_cluster(request.cluster_id.as_ref(), cluster_id)?;
    let [topic] = &request.topics[..] else { return Err(ErrorCode::InvalidRequest) };
    let [partition] = &topic.partitions[..] else { return Err(ErrorCode::InvalidRequest) };
    let is_metadata = topic.topic_id == METADATA_TOPIC_ID || *topic.topic == *METADATA_TOPIC;
    if !is_metadata || partition.partition != 0 {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    let id = request.replica_state.replica_id.max(request.replica_id);
    let wait = u64::try_from(request.max_wait_ms).map_err(|_| ErrorCode::InvalidRequest)?;
    Ok(Request::Fetch(FetchRequest {
        replica: ReplicaKey {
            id: BrokerId(id),
            directory: directory(partition.replica_directory_id),
        },
        epoch: LeaderEpoch(partition.current_leader_epoch),
        offset: Offset(partition.fetch_offset),
        last_epoch: LeaderEpoch(partition.last_fetched_epoch),
        high_watermark: Offset(partition.high_watermark),
        max_wait: Duration::from_millis(wait).min(longest_wait),
    }))
}

/// Encodes records, or the reason why there are none.
pub fn fetch_response(answer: &Answer, log_start: Offset) -> fetch_response::FetchResponse {
    let Response { error, epoch, ref body, .. } = answer.response;
    if epoch == LeaderEpoch::NONE {
        return fetch_response::FetchResponse { error_code: error.code(), ..Default::default() };
    }
    let current_leader = fetch_response::LeaderIdAndEpoch {
        leader_id: answer.leader_id(),
        leader_epoch: epoch.0,
        ..Default::default()
    };
    let mut partition = fetch_response::PartitionData {
        error_code: error.code(),
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: log_start.0,
        current_leader,
        records: Some(Records::from(answer.data.clone())),
        ..Default::default()
    };
    if let Body::Fetch { high_watermark, found } = body {
        partition.high_watermark = high_watermark.0;
        partition.last_stable_offset = high_watermark.0;
        match found {
            Found::Nothing | Found::Records(_) => {}
            Found::Diverging { epoch, end } => {
                partition.diverging_epoch = fetch_response::EpochEndOffset {
                    epoch: epoch.0,
                    end_offset: end.0,
                    ..Default::default()
                };
            }
            Found::Snapshot(id) => {
                partition.snapshot_id = fetch_response::SnapshotId {
                    end_offset: id.end_offset.0,
                    epoch: id.epoch.0,
                    ..Default::default()
                };
            }
        }
    }
    let topic = fetch_response::FetchableTopicResponse {
        topic: METADATA_TOPIC.into(),
        topic_id: METADATA_TOPIC_ID,
        partitions: vec![partition],
        ..Default::default()
    };
    let node = answer.leader_endpoint().map(|(node_id, host, port)| fetch_response::NodeEndpoint {
        node_id,
        host: host.into(),
        port: port.into(),
        ..Default::default()
    });
    fetch_response::FetchResponse {
        responses: vec![topic],
        node_endpoints: node.into_iter().collect(),
        ..Default::default()
    }
}

/// Reads records, or the reason why there are none. `from` is the requested offset.
pub fn read_fetch_response(response: fetch_response::FetchResponse, from: Offset) -> Answer {
    let whole = response.error_code;
    let partition = response.responses.into_iter().next();
    let partition = partition.and_then(|topic| topic.partitions.into_iter().next());
    let Some(partition) = partition else { return Answer::refused(error(whole)) };
    let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
    let data = match partition.records {
        Some(Records::Bytes(bytes)) => bytes,
        _ => Default::default(),
    };
    let found = if diverging.epoch >= 0 {
        Found::Diverging { epoch: LeaderEpoch(diverging.epoch), end: Offset(diverging.end_offset) }
    } else if snapshot.epoch >= 0 && snapshot.end_offset >= 0 {
        Found::Snapshot(SnapshotId {
            end_offset: Offset(snapshot.end_offset),
            epoch: LeaderEpoch(snapshot.epoch),
        })
    } else if data.is_empty() {
        Found::Nothing
    } else {
        Found::Records(from)
    };
    let leader_id = partition.current_leader.leader_id;
    let leader = response.node_endpoints.iter().find(|node| node.node_id == leader_id);
    let address = |node: &fetch_response::NodeEndpoint| {
        Some((node.host.to_string(), u16::try_from(node.port).ok()?))
    };
    let high_watermark = Offset(partition.high_watermark);
    Answer {
        response: Response {
            error: first_error(whole, partition.error_code),
            epoch: LeaderEpoch(partition.current_leader.leader_epoch),
            leader: node(leader_id),
            body: Body::Fetch { high_watermark, found },
        },
        data,
        leader_address: leader.and_then(address),
    }
}

/// Encodes a request for a part of a snapshot.
pub fn snapshot_request(
    cluster_id: &str,
    replica: ReplicaKey,
    epoch: LeaderEpoch,
    (id, position): (SnapshotId, u64),
    max_bytes: i32,
) -> part::FetchSnapshotRequest {
    let snapshot_id =
        part::SnapshotId { end_offset: id.end_offset.0, epoch: id.epoch.0, ..Default::default() };
    let partition = part::PartitionSnapshot {
        current_leader_epoch: epoch.0,
        snapshot_id,
        position: i64::try_from(position).unwrap_or(i64::MAX),
        replica_directory_id: replica.directory.unwrap_or_default(),
        ..Default::default()
    };
    let name = METADATA_TOPIC.into();
    let topic = part::TopicSnapshot { name, partitions: vec![partition], ..Default::default() };
    part::FetchSnapshotRequest {
        cluster_id: Some(cluster_id.into()),
        replica_id: replica.id.0,
        max_bytes,
        topics: vec![topic],
        ..Default::default()
    }
}

/// Reads a request for a part of a snapshot.
pub fn read_snapshot_request(
    request: &part::FetchSnapshotRequest,
    cluster_id: &str,
) -> Result<Request, ErrorCode> {
    check_cluster(request.cluster_id.as_ref(), cluster_id)?;
    let partition = only(
        &request.topics,
        |topic| (&topic.name, &topic.partitions[..]),
        |partition| partition.partition,
    )?;
    let id = &partition.snapshot_id;
    Ok(Request::FetchSnapshot {
        replica: ReplicaKey {
            id: BrokerId(request.replica_id),
            directory: directory(partition.replica_directory_id),
        },
        epoch: LeaderEpoch(partition.current_leader_epoch),
        id: SnapshotId { end_offset: Offset(id.end_offset), epoch: LeaderEpoch(id.epoch) },
        position: u64::try_from(partition.position).map_err(|_| ErrorCode::PositionOutOfRange)?,
    })
}

/// Encodes a part of a snapshot.
pub fn snapshot_response(answer: &Answer) -> sent::FetchSnapshotResponse {
    let Response { error, epoch, ref body, .. } = answer.response;
    if epoch == LeaderEpoch::NONE {
        return sent::FetchSnapshotResponse { error_code: error.code(), ..Default::default() };
    }
    let mut partition = sent::PartitionSnapshot {
        error_code: error.code(),
        current_leader: sent::LeaderIdAndEpoch {
            leader_id: answer.leader_id(),
            leader_epoch: epoch.0,
            ..Default::default()
        },
        unaligned_records: Records::from(answer.data.clone()),
        ..Default::default()
    };
    if let Body::Snapshot { id, position, size, .. } = body {
        partition.snapshot_id = sent::SnapshotId {
            end_offset: id.end_offset.0,
            epoch: id.epoch.0,
            ..Default::default()
        };
        partition.position = i64::try_from(*position).unwrap_or(i64::MAX);
        partition.size = i64::try_from(*size).unwrap_or(i64::MAX);
    }
    let name = METADATA_TOPIC.into();
    let topic = sent::TopicSnapshot { name, partitions: vec![partition], ..Default::default() };
    let node = answer.leader_endpoint().map(|(node_id, host, port)| sent::NodeEndpoint {
        node_id,
        host: host.into(),
        port,
        ..Default::default()
    });
    sent::FetchSnapshotResponse {
        topics: vec![topic],
        node_endpoints: node.into_iter().collect(),
        ..Default::default()
    }
}

/// Reads a part of a snapshot.
pub fn read_snapshot_response(response: sent::FetchSnapshotResponse) -> Answer {
    let whole = response.error_code;
    let partition = response.topics.into_iter().next();
    let partition = partition.and_then(|topic| topic.partitions.into_iter().next());
    let Some(partition) = partition else { return Answer::refused(error(whole)) };
    let data = match partition.unaligned_records {
        Records::Bytes(bytes) => bytes,
        Records::Regions(_) => Default::default(),
    };
    let id = &partition.snapshot_id;
    let leader_id = partition.current_leader.leader_id;
    let leader = response.node_endpoints.iter().find(|node| node.node_id == leader_id);
    let body = Body::Snapshot {
        id: SnapshotId { end_offset: Offset(id.end_offset), epoch: LeaderEpoch(id.epoch) },
        position: u64::try_from(partition.position).unwrap_or(u64::MAX),
        len: data.len() as u64,
        size: u64::try_from(partition.size).unwrap_or(0),
    };
    Answer {
        response: Response {
            error: first_error(whole, partition.error_code),
            epoch: LeaderEpoch(partition.current_leader.leader_epoch),
            leader: node(leader_id),
            body,
        },
        data,
        leader_address: leader.map(|leader| (leader.host.to_string(), leader.port)),
    }
}
