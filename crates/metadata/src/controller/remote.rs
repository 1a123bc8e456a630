//! The active controller on another node.
//!
//! Brokers send it their own requests as Kafka's messages. Requests of clients are forwarded as they
//! are, in an Envelope (KIP-590).

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use ottla_network::client::{CallError, NodeClients, Transport};
use ottla_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use ottla_protocol::messages::allocate_producer_ids_response::AllocateProducerIdsResponse;
use ottla_protocol::messages::alter_partition_response::AlterPartitionResponse;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::assign_replicas_to_dirs_response::AssignReplicasToDirsResponse;
use ottla_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_protocol::messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use ottla_protocol::messages::broker_registration_response::BrokerRegistrationResponse;
use ottla_protocol::messages::controller_registration_response::ControllerRegistrationResponse;
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::envelope_request::EnvelopeRequest;
use ottla_protocol::messages::envelope_response::EnvelopeResponse;
use ottla_protocol::messages::{
    alter_partition_request, assign_replicas_to_dirs_request, broker_registration_request,
    controller_registration_request, create_topics_request,
};
use ottla_protocol::{ApiError, EncodeError, ErrorCode, Message, RawTaggedField};
use ottla_system::sys::watch;
use ottla_types::{BrokerId, LeaderEpoch, ProducerId, SortedMap};
use parking_lot::Mutex;

use super::command::{
    AlterPartition, AlterPartitions, AlteredPartition, Answer, AssignReplicas, BrokerHeartbeat,
    Command, CreateTopic, CreateTopics, CreatedTopic, DirectoryAssignment, HeartbeatReply,
    ProducerIdBlock, RegisterBroker, RegisterController, Results,
};
use super::not_controller;
use super::seed::REHEARSAL_TAG;
use crate::cluster::{Endpoint, LeaderRecoveryState, VersionRange, election_fields};
use crate::raft::{Raft, Standing};

/// Sends requests to the active controller on another node.
#[derive(Debug)]
pub struct RemoteController {
    raft: Weak<Raft>,
    node: BrokerId,
    clients: NodeClients,
    timeout: Duration,
    forwarding: NodeClients,
    /// Only the quorum's thread uses these connections. A connection is driven by the thread that has
    /// opened it, so one of `clients` stands still while that thread waits for a disk.
    heartbeats: NodeClients,
    /// Clients can cause any number of creations, behind which the node's own requests must not wait.
    creations: NodeClients,
    /// What the leader of an epoch supports. It is asked only when it has refused a version.
    versions: Mutex<Option<(LeaderEpoch, Arc<ApiVersionsResponse>)>>,
}

impl RemoteController {
    /// No connections yet. `timeout` limits each request of this node, and `forward_timeout` those of
    /// clients, some of which take long.
    pub fn new(
        raft: Weak<Raft>,
        transport: Arc<dyn Transport>,
        node: BrokerId,
        timeout: Duration,
        forward_timeout: Duration,
    ) -> Self {
        let client_id = format!("broker-{node}-to-controller");
        let pool = || NodeClients::new(Arc::clone(&transport), client_id.clone(), timeout);
        let (clients, heartbeats, creations) = (pool(), pool(), pool());
        let forwarding = NodeClients::new(transport, client_id, forward_timeout);
        let versions = Mutex::default();
        Self { raft, node, clients, timeout, forwarding, heartbeats, creations, versions }
    }

    /// Forwards a client's request. NOT_CONTROLLER means that another attempt may succeed.
    pub async fn forward(&self, request: &EnvelopeRequest) -> Result<EnvelopeResponse, ApiError> {
        let response: EnvelopeResponse = self.call_with(&self.forwarding, request).await?;
        if response.error_code == ErrorCode::UnsupportedVersion.code() {
            self.ask_versions().await?;
        }
        ApiError::check(response.error_code, None).map(|()| response)
    }

    async fn ask_versions(&self) -> Result<(), ApiError> {
        let epoch = self.epoch().ok_or_else(not_controller)?;
        let request = ApiVersionsRequest {
            client_software_name: "ottla".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        let response: ApiVersionsResponse = self.call_with(&self.forwarding, &request).await?;
        ApiError::check(response.error_code, None)?;
        *self.versions.lock() = Some((epoch, Arc::new(response)));
        Ok(())
    }

    /// See [`super::Controller::older_versions`].
    pub fn older_versions(&self) -> Option<Arc<ApiVersionsResponse>> {
        let (epoch, versions) = self.versions.lock().clone()?;
        (self.epoch() == Some(epoch)).then_some(versions)
    }

    fn epoch(&self) -> Option<LeaderEpoch> {
        Some(self.raft.upgrade()?.standing().borrow().epoch)
    }

    pub(super) async fn call<Q: Message, R: Message>(&self, request: &Q) -> Result<R, ApiError> {
        self.call_with(&self.clients, request).await
    }

    async fn call_with<Q: Message, R: Message>(
        &self,
        clients: &NodeClients,
        request: &Q,
    ) -> Result<R, ApiError> {
        let raft = self.raft.upgrade();
        let leader = raft.and_then(|raft| Some((raft.standing(), raft.leader_address()?)));
        let (standing, (host, port)) = leader.ok_or_else(not_controller)?;
        // This node is elected, but still replays the log. Its handler would submit the command again,
        // and wait for the connection on which that one waits.
        if standing.borrow().leader == Some(self.node) {
            return Err(not_controller());
        }
        let response = while_leading(standing, clients.call((&host, port), request)).await;
        let response = response.ok_or_else(not_controller)?;
        response.map_err(|error| match error {
            CallError::TimedOut => ApiError::from(ErrorCode::RequestTimedOut),
            CallError::Unsupported(_) => ApiError::from(ErrorCode::UnsupportedVersion),
            CallError::Request(error @ EncodeError::NotInVersion { .. }) => {
                ApiError::new(ErrorCode::UnsupportedVersion, error.to_string())
            }
            error => ApiError::new(ErrorCode::NotController, error.to_string()),
        })
    }

    /// Submits a command that a broker or controller has itself. All others are forwarded.
    pub async fn submit(&self, command: Command) -> Result<Answer, ApiError> {
        match command {
            Command::RegisterBroker(broker) => {
                let response: BrokerRegistrationResponse =
                    self.call(&registration(&broker)).await?;
                ApiError::check(response.error_code, None)?;
                Ok(Answer::BrokerEpoch(response.broker_epoch))
            }
            Command::BrokerHeartbeat(heartbeat) => {
                let response: BrokerHeartbeatResponse =
                    self.call_with(&self.heartbeats, &beat(heartbeat)).await?;
                ApiError::check(response.error_code, None)?;
                Ok(Answer::Heartbeat(HeartbeatReply {
                    is_caught_up: response.is_caught_up,
                    is_fenced: response.is_fenced,
                    should_shut_down: response.should_shut_down,
                }))
            }
            Command::AllocateProducerIds(it) => {
                let request = AllocateProducerIdsRequest {
                    broker_id: it.broker.0,
                    broker_epoch: it.epoch,
                    ..Default::default()
                };
                let response: AllocateProducerIdsResponse = self.call(&request).await?;
                ApiError::check(response.error_code, None)?;
                let first = ProducerId(response.producer_id_start);
                Ok(Answer::ProducerIds(ProducerIdBlock { first, len: response.producer_id_len }))
            }
            Command::AssignReplicas(AssignReplicas { broker, epoch, assignments }) => {
                let request = assignment(broker, epoch, &assignments);
                let response: AssignReplicasToDirsResponse = self.call(&request).await?;
                ApiError::check(response.error_code, None)?;
                Ok(Answer::Each(assigned(&assignments, &response)))
            }
            Command::AlterPartitions(AlterPartitions { broker, epoch, changes }) => {
                let request = partition_changes(broker, epoch, &changes);
                let response: AlterPartitionResponse = match self.call(&request).await {
                    Err(error) if error.code == ErrorCode::UnsupportedVersion => {
                        self.call(&without_broker_epochs(request)).await?
                    }
                    response => response?,
                };
                ApiError::check(response.error_code, None)?;
                Ok(Answer::AlteredPartitions(altered(&changes, &response)))
            }
            Command::RegisterController(controller) => {
                let request = controller_registration(&controller);
                let response: ControllerRegistrationResponse = self.call(&request).await?;
                ApiError::check(response.error_code, response.error_message.as_deref())?;
                Ok(Answer::Done(()))
            }
            Command::CreateTopics(CreateTopics { topics, validate_only }) => {
                let request = creation(&topics, validate_only, self.timeout);
                let response = self.call_with(&self.creations, &request).await?;
                Ok(Answer::CreatedTopics(created(response)))
            }
            Command::RehearseSeed(it) => {
                // To a controller that does not know the tag, topics that exist are an error.
                let mut request = creation(&it.topics, true, self.timeout);
                let tag = RawTaggedField { tag: REHEARSAL_TAG, data: Bytes::new() };
                request.unknown_tagged_fields.push(tag);
                let response = self.call_with(&self.forwarding, &request).await?;
                Ok(Answer::CreatedTopics(created(response)))
            }
            _ => Err(not_controller()),
        }
    }
}

/// Waits for the answer of the quorum's leader until another is elected.
async fn while_leading<T>(
    mut standing: watch::Receiver<Standing>,
    answer: impl Future<Output = T>,
) -> Option<T> {
    let epoch = standing.borrow().epoch;
    tokio::select! {
        biased;
        answer = answer => Some(answer),
        _ = standing.wait_for(|now| now.epoch != epoch) => None,
    }
}

fn registration(broker: &RegisterBroker) -> broker_registration_request::BrokerRegistrationRequest {
    let listener = |endpoint: &Endpoint| broker_registration_request::Listener {
        name: (&endpoint.listener).into(),
        host: (&endpoint.host).into(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol.code(),
        ..Default::default()
    };
    let feature =
        |(name, range): (&Arc<str>, &VersionRange)| broker_registration_request::Feature {
            name: name.into(),
            min_supported_version: range.min,
            max_supported_version: range.max,
            ..Default::default()
        };
    broker_registration_request::BrokerRegistrationRequest {
        broker_id: broker.id.0,
        cluster_id: (&broker.cluster_id).into(),
        incarnation_id: broker.incarnation_id,
        listeners: broker.endpoints.iter().map(listener).collect(),
        features: broker.features.iter().map(feature).collect(),
        rack: broker.rack.as_ref().map(Into::into),
        log_dirs: broker.directories.clone(),
        previous_broker_epoch: broker.previous_epoch,
        ..Default::default()
    }
}

fn beat(heartbeat: BrokerHeartbeat) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest {
        broker_id: heartbeat.id.0,
        broker_epoch: heartbeat.epoch,
        current_metadata_offset: heartbeat.metadata_offset.0,
        want_fence: heartbeat.want_fence,
        want_shut_down: heartbeat.want_shut_down,
        offline_log_dirs: heartbeat.offline_directories,
        cordoned_log_dirs: heartbeat.cordoned_directories,
        ..Default::default()
    }
}

fn assignment(
    broker: BrokerId,
    broker_epoch: i64,
    assignments: &[DirectoryAssignment],
) -> assign_replicas_to_dirs_request::AssignReplicasToDirsRequest {
    use assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
    let mut grouped = SortedMap::<_, SortedMap<_, Vec<_>>>::new();
    for assignment in assignments {
        let topics = grouped.entry(assignment.directory).or_default();
        let data = PartitionData { partition_index: assignment.partition, ..Default::default() };
        topics.entry(assignment.topic_id).or_default().push(data);
    }
    let topic = |(topic_id, partitions)| TopicData { topic_id, partitions, ..Default::default() };
    let directories = grouped.into_iter().map(|(id, topics)| DirectoryData {
        id,
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    });
    assign_replicas_to_dirs_request::AssignReplicasToDirsRequest {
        broker_id: broker.0,
        broker_epoch,
        directories: directories.collect(),
        ..Default::default()
    }
}

/// The results in the order of the assignments.
fn assigned(
    assignments: &[DirectoryAssignment],
    response: &AssignReplicasToDirsResponse,
) -> Results<()> {
    let mut codes = SortedMap::new();
    for directory in &response.directories {
        for topic in &directory.topics {
            let key = |partition| (directory.id, topic.topic_id, partition);
            codes
                .extend(topic.partitions.iter().map(|it| (key(it.partition_index), it.error_code)));
        }
    }
    let result = |assignment: &DirectoryAssignment| {
        let code = codes.get(&(assignment.directory, assignment.topic_id, assignment.partition));
        ApiError::check(*code.ok_or(ErrorCode::UnknownServerError)?, None)
    };
    assignments.iter().map(result).collect()
}

fn partition_changes(
    broker: BrokerId,
    broker_epoch: i64,
    changes: &[AlterPartition],
) -> alter_partition_request::AlterPartitionRequest {
    use alter_partition_request::{BrokerState, PartitionData, TopicData};
    let mut topics: Vec<TopicData> = Vec::new();
    for change in changes {
        let known = topics.iter().position(|topic| topic.topic_id == change.topic_id);
        let at = known.unwrap_or_else(|| {
            topics.push(TopicData { topic_id: change.topic_id, ..Default::default() });
            topics.len() - 1
        });
        let member = |(id, epoch): &(BrokerId, i64)| BrokerState {
            broker_id: id.0,
            broker_epoch: *epoch,
            ..Default::default()
        };
        topics[at].partitions.push(PartitionData {
            partition_index: change.partition,
            leader_epoch: change.leader_epoch.0,
            new_isr_with_epochs: change.isr.iter().map(member).collect(),
            leader_recovery_state: change.recovery.code(),
            partition_epoch: change.partition_epoch,
            unknown_tagged_fields: election_fields(change.elects_complete_log),
            ..Default::default()
        });
    }
    alter_partition_request::AlterPartitionRequest {
        broker_id: broker.0,
        broker_epoch,
        topics,
        ..Default::default()
    }
}

/// For a controller of Kafka 3.4. No newer one can get this, since its version lacks the field.
fn without_broker_epochs(
    mut request: alter_partition_request::AlterPartitionRequest,
) -> alter_partition_request::AlterPartitionRequest {
    for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.new_isr = partition.new_isr_with_epochs.iter().map(|it| it.broker_id).collect();
        partition.new_isr_with_epochs.clear();
    }
    request
}

/// The results in the order of the changes.
fn altered(
    changes: &[AlterPartition],
    response: &AlterPartitionResponse,
) -> Results<AlteredPartition> {
    let result = |change: &AlterPartition| {
        let topic = response.topics.iter().find(|topic| topic.topic_id == change.topic_id);
        let partitions = topic.map_or(&[][..], |topic| &topic.partitions);
        let partition = partitions.iter().find(|part| part.partition_index == change.partition);
        let partition = partition.ok_or(ErrorCode::UnknownServerError)?;
        ApiError::check(partition.error_code, None)?;
        Ok(AlteredPartition {
            leader: BrokerId(partition.leader_id),
            leader_epoch: LeaderEpoch(partition.leader_epoch),
            isr: partition.isr.iter().copied().map(BrokerId).collect(),
            recovery: LeaderRecoveryState::from_code(partition.leader_recovery_state)
                .unwrap_or(LeaderRecoveryState::Recovered),
            partition_epoch: partition.partition_epoch,
        })
    };
    changes.iter().map(result).collect()
}

fn controller_registration(
    controller: &RegisterController,
) -> controller_registration_request::ControllerRegistrationRequest {
    let listener = |endpoint: &Endpoint| controller_registration_request::Listener {
        name: (&endpoint.listener).into(),
        host: (&endpoint.host).into(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol.code(),
        ..Default::default()
    };
    let feature =
        |(name, range): (&Arc<str>, &VersionRange)| controller_registration_request::Feature {
            name: name.into(),
            min_supported_version: range.min,
            max_supported_version: range.max,
            ..Default::default()
        };
    controller_registration_request::ControllerRegistrationRequest {
        controller_id: controller.id.0,
        incarnation_id: controller.incarnation_id,
        listeners: controller.endpoints.iter().map(listener).collect(),
        features: controller.features.iter().map(feature).collect(),
        ..Default::default()
    }
}

fn creation(
    topics: &[CreateTopic],
    validate_only: bool,
    timeout: Duration,
) -> create_topics_request::CreateTopicsRequest {
    use create_topics_request::{
        CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
    };
    let topic = |topic: &CreateTopic| CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|(partition_index, brokers)| CreatableReplicaAssignment {
                partition_index: *partition_index,
                broker_ids: brokers.iter().map(|broker| broker.0).collect(),
                ..Default::default()
            })
            .collect(),
        configs: topic
            .settings
            .iter()
            .map(|(name, value)| CreatableTopicConfig {
                name: name.as_str().into(),
                value: value.as_deref().map(Into::into),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    };
    CreateTopicsRequest {
        topics: topics.iter().map(topic).collect(),
        timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
        validate_only,
        ..Default::default()
    }
}

fn created(response: CreateTopicsResponse) -> Results<CreatedTopic> {
    let result = |topic: ottla_protocol::messages::create_topics_response::CreatableTopicResult| {
        ApiError::check(topic.error_code, topic.error_message.as_deref())?;
        let settings = topic.configs.unwrap_or_default().into_iter();
        let settings = settings.filter_map(|config| Some(((&config.name).into(), config.value?)));
        Ok(CreatedTopic {
            name: (&topic.name).into(),
            id: topic.topic_id,
            partitions: topic.num_partitions,
            replication_factor: topic.replication_factor,
            settings: settings.map(|(name, value)| (name, (&value).into())).collect(),
        })
    };
    response.topics.into_iter().map(result).collect()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Writer;
    use ottla_system::sys::clock::sleep;
    use ottla_types::TopicId;

    use super::*;
    use crate::cluster::LeaderRecoveryState;

    #[test]
    fn only_a_controller_that_knows_no_broker_epochs_gets_an_isr_without_them() {
        let change = AlterPartition {
            topic_id: TopicId::from_u128(7),
            partition: 0,
            leader_epoch: LeaderEpoch(1),
            partition_epoch: 2,
            isr: vec![(BrokerId(1), 10), (BrokerId(3), 30)],
            recovery: LeaderRecoveryState::Recovered,
            elects_complete_log: false,
        };
        let new = partition_changes(BrokerId(1), 10, &[change]);
        let old = without_broker_epochs(new.clone());
        assert_eq!(old.topics[0].partitions[0].new_isr, [1, 3]);
        let fits = [&old, &new].map(|it| [2, 3].map(|v| it.encode(&mut Writer::new(), v).is_ok()));
        assert_eq!(fits, [[true, false], [false, true]]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_forwarded_request_ends_when_another_node_leads() {
        let standing = |epoch| Standing {
            epoch: LeaderEpoch(epoch),
            leader: Some(BrokerId(1)),
            leads_from: None,
        };
        let (sender, receiver) = watch::channel(standing(1));
        let slow = || async {
            sleep(Duration::from_secs(5)).await;
            "created"
        };
        assert_eq!(while_leading(receiver.clone(), slow()).await, Some("created"));
        let elects = async {
            sleep(Duration::from_secs(2)).await;
            sender.send_replace(standing(2));
        };
        assert_eq!(tokio::join!(while_leading(receiver, slow()), elects).0, None);
    }
}
