//! AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter. `[P]`

use std::time::Duration;

use ottla_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use ottla_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_protocol::messages::update_raft_voter_request::{
    KRaftVersionFeature, UpdateRaftVoterRequest,
};
use ottla_protocol::messages::update_raft_voter_response::{
    CurrentLeader, UpdateRaftVoterResponse,
};
use ottla_protocol::messages::{
    add_raft_voter_request as add, update_raft_voter_request as update,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{BrokerId, DirectoryId, LeaderEpoch};

use super::{Address, directory, node};
use crate::raft::{ReplicaKey, Voter, VoterEndpoint};

/// Each message has a type of its own for listeners, with the same fields.
macro_rules! listeners {
    ($module:ident, $endpoints:expr) => {
        $endpoints
            .iter()
            .map(|endpoint| $module::Listener {
                name: endpoint.name.as_str().into(),
                host: endpoint.host.as_str().into(),
                port: endpoint.port,
                ..Default::default()
            })
            .collect()
    };
}

macro_rules! endpoints {
    ($listeners:expr) => {
        $listeners
            .iter()
            .map(|listener| VoterEndpoint {
                name: listener.name.to_string(),
                host: listener.host.to_string(),
                port: listener.port,
            })
            .collect()
    };
}

/// Encodes the request of a controller that wants to be a voter. The leader answers before the
/// change is committed.
pub fn add_voter_request(
    cluster_id: &str,
    voter: &Voter,
    timeout: Duration,
) -> AddRaftVoterRequest {
    AddRaftVoterRequest {
        cluster_id: Some(cluster_id.into()),
        timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory.unwrap_or_default(),
        listeners: listeners!(add, voter.endpoints),
        ack_when_committed: false,
        ..Default::default()
    }
}

/// The new voter and its listeners; `None` if it is not identified.
pub fn read_add_voter(request: &AddRaftVoterRequest) -> Option<(ReplicaKey, Vec<VoterEndpoint>)> {
    let key = key(request.voter_id, request.voter_directory_id)?;
    Some((key, endpoints!(request.listeners)))
}

/// Encodes the removal of a voter.
pub fn remove_voter_request(cluster_id: &str, voter: ReplicaKey) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest {
        cluster_id: Some(cluster_id.into()),
        voter_id: voter.id.0,
        voter_directory_id: voter.directory.unwrap_or_default(),
        ..Default::default()
    }
}

/// The voter to remove; `None` if it is not identified.
pub fn read_remove_voter(request: &RemoveRaftVoterRequest) -> Option<ReplicaKey> {
    key(request.voter_id, request.voter_directory_id)
}

/// Encodes the present description of a voter.
pub fn update_voter_request(
    cluster_id: &str,
    epoch: LeaderEpoch,
    voter: &Voter,
) -> UpdateRaftVoterRequest {
    UpdateRaftVoterRequest {
        cluster_id: Some(cluster_id.into()),
        current_leader_epoch: epoch.0,
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory.unwrap_or_default(),
        listeners: listeners!(update, voter.endpoints),
        k_raft_version_feature: KRaftVersionFeature {
            min_supported_version: voter.kraft_versions.0,
            max_supported_version: voter.kraft_versions.1,
            ..Default::default()
        },
        ..Default::default()
    }
}

/// The new description of a voter; `None` if it is not identified.
pub fn read_update_voter(request: &UpdateRaftVoterRequest) -> Option<Voter> {
    let versions = &request.k_raft_version_feature;
    Some(Voter {
        key: key(request.voter_id, request.voter_directory_id)?,
        endpoints: endpoints!(request.listeners),
        kraft_versions: (versions.min_supported_version, versions.max_supported_version),
    })
}

/// Encodes the response to a new description, which also names the leader.
pub fn update_voter_response(
    error: ErrorCode,
    (epoch, leader): (LeaderEpoch, Option<BrokerId>),
    address: Option<Address>,
) -> UpdateRaftVoterResponse {
    let (host, port) = address.unwrap_or_default();
    let current_leader = CurrentLeader {
        leader_id: leader.map_or(-1, |leader| leader.0),
        leader_epoch: epoch.0,
        host: Str::from(host),
        port: port.into(),
        ..Default::default()
    };
    UpdateRaftVoterResponse { error_code: error.code(), current_leader, ..Default::default() }
}

fn key(id: i32, directory_id: DirectoryId) -> Option<ReplicaKey> {
    let directory = Some(directory(directory_id)?);
    Some(ReplicaKey { id: node(id)?, directory })
}
