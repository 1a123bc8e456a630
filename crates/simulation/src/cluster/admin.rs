//! The requests of an operator's tools: voters, settings, moves, lists of transactions.

use ottla_metadata::raft::ReplicaKey;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use ottla_protocol::messages::add_raft_voter_response::AddRaftVoterResponse;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use ottla_protocol::messages::alter_replica_log_dirs_response::AlterReplicaLogDirsResponse;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_protocol::messages::list_transactions_response::ListTransactionsResponse;
use ottla_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_protocol::messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use ottla_system::testing::fuzz::pick;

use super::network::CONTROLLER_PORT;
use crate::clients::Surroundings;
use crate::connection::Connection;
use crate::model::Kind;

const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;

pub async fn remove_voter(key: ReplicaKey, connection: Connection, around: Surroundings) {
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: key.id.0,
        voter_directory_id: key.directory.unwrap(),
        ..Default::default()
    };
    let response: Option<RemoveRaftVoterResponse> = connection.call(0, &request).await;
    let error = response.and_then(|response| ErrorCode::from_code(response.error_code));
    around.note(&connection, format!("voter {} is removed: {error:?}", key.id));
}

pub async fn add_voter(
    key: ReplicaKey,
    host: String,
    connection: Connection,
    around: Surroundings,
) {
    let (name, host) = ("CONTROLLER".into(), host.into());
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 5000,
        voter_id: key.id.0,
        voter_directory_id: key.directory.unwrap(),
        listeners: vec![Listener { name, host, port: CONTROLLER_PORT, ..Default::default() }],
        ..Default::default()
    };
    let response: Option<AddRaftVoterResponse> = connection.call(0, &request).await;
    let error = response.and_then(|response| ErrorCode::from_code(response.error_code));
    around.note(&connection, format!("voter {} is added: {error:?}", key.id));
}

/// Throttles all replicas of the clients' topics on a broker, to more than the clients produce.
pub async fn throttle(broker: i32, connection: Connection, around: Surroundings) {
    let rate = pick(&around.random, &["8000", "20000", "1000000"]);
    let resource = |resource_type, name: &str, suffix: &str, value: &str| {
        let setting = |side| AlterableConfig {
            name: format!("{side}.replication.throttled.{suffix}").into(),
            value: Some(value.into()),
            ..Default::default()
        };
        let configs = ["leader", "follower"].map(setting).into();
        let resource_name = name.into();
        AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() }
    };
    let mut resources = vec![resource(BROKER_RESOURCE, &broker.to_string(), "rate", rate)];
    resources.extend(Kind::ALL.map(|it| resource(TOPIC_RESOURCE, it.topic(), "replicas", "*")));
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let response: Option<IncrementalAlterConfigsResponse> = connection.call(1, &request).await;
    let is_done = response.is_some_and(|it| it.responses.iter().all(|it| it.error_code == 0));
    around.note(&connection, format!("{broker} is throttled to {rate} B/s: {is_done}"));
}

/// Tries until that is acknowledged.
pub async fn set_topic_config(
    kind: Kind,
    (name, value): (&'static str, &'static str),
    connection: Connection,
    around: Surroundings,
) {
    let setting =
        AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: kind.topic().into(),
        configs: vec![setting],
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let is_done = |it: IncrementalAlterConfigsResponse| it.responses[0].error_code == 0;
    while !connection.call(1, &request).await.is_some_and(is_done) {
        around.rest(1000).await;
    }
}

/// Asks the connected broker to move its replicas of these partitions to a log directory.
pub async fn move_logs(logs: Vec<(&'static str, i32)>, dir: String, connection: Connection) {
    let topics = logs.into_iter().map(|(name, number)| AlterReplicaLogDirTopic {
        name: name.into(),
        partitions: vec![number],
        ..Default::default()
    });
    let dir =
        AlterReplicaLogDir { path: dir.into(), topics: topics.collect(), ..Default::default() };
    let request = AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() };
    let _: Option<AlterReplicaLogDirsResponse> = connection.call(2, &request).await;
}

/// The transactions of the connected broker that have not ended.
pub async fn open_transactions(connection: Connection) -> Option<Vec<String>> {
    let states = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];
    let state_filters = states.map(Into::into).into();
    let request = ListTransactionsRequest { state_filters, ..Default::default() };
    let response: ListTransactionsResponse = connection.call(0, &request).await?;
    let all = response.transaction_states.iter();
    let all = all.map(|it| format!("{:.20} is {}", &*it.transactional_id, it.transaction_state));
    (response.error_code == 0).then(|| all.collect())
}
