//! Dispatches requests: one file for each API, and the list of them.
//!
//! [`handle`] parses the header, finds the API and runs its handler on the task that read the
//! frame. For an API without a handler, an unsupported version or an invalid body it logs a warning
//! and closes the connection, as Kafka does. Only ApiVersions has a response for unknown versions.
//!
//! To add an API, add a file here and a line to the list below; ApiVersions then advertises it. A
//! handler is dropped when its client disconnects, so its state must be valid at each `await`. A
//! handler that waits for other clients or brokers drops its request first, and calls
//! [`RequestContext::begin_wait`].

mod answer_limit;
#[cfg(test)]
mod answer_tests;
mod cluster;
mod configs;
mod controller_call;
#[cfg(test)]
mod data_tests;
mod duplicates;
mod failover;
mod fetch;
mod forwarding;
mod groups;
mod leader_hint;
#[cfg(test)]
mod limits_tests;
mod produce;
mod quorum;
mod security;
mod topics;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tracing::{error, warn};

use crate::broker::{BrokerParts, error_code};
use crate::cluster::ClusterImage;
use crate::config::keys;
use crate::network::{ConnectionInfo, PendingReply, Reply, UNCOUNTED_BYTES};
use crate::partition::Partition;
use crate::protocol::apis::{Api, ListenerKind};
use crate::protocol::request::{RequestError, RequestHeader};
use crate::protocol::{DecodeError, ErrorCode, Message, Reader, response};

/// One request with its connection and the broker that processes it.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext<'a> {
    /// The broker's parts.
    pub broker: &'a Arc<BrokerParts>,
    /// The session of the client: its principal, address and listener.
    pub connection: &'a ConnectionInfo,
    /// The client id; empty if it is null.
    pub client_id: &'a str,
    /// Version of the request, one of those in [`crate::protocol::apis`].
    pub api_version: i16,
    /// Monotonic time of arrival, from which deadlines are counted.
    pub received: Duration,
    /// True if a broker has checked the request, and sent it here in an Envelope.
    pub is_forwarded: bool,
    /// What a large request has of [`BrokerParts::large_requests`].
    turn: &'a Turn,
}

impl RequestContext<'_> {
    /// Lets other large requests run while this one waits with so many partitions in memory. False
    /// if those that wait already need too much: then it must be answered at once.
    pub fn begin_wait(&self, partitions: usize) -> bool {
        let mut turn = self.turn.lock();
        if turn.is_none() {
            return true;
        }
        let Some(permits) = self.broker.large_requests.permit_wait(partitions) else {
            return false;
        };
        *turn = Some(permits);
        true
    }

    /// The cluster metadata for responses. It has been applied here, so that a partition that it
    /// assigns to this broker can be written to at once. Call it once per request.
    pub fn image(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.broker.image.borrow())
    }

    /// True if another broker has received and checked the request, or the client addresses the
    /// controller itself.
    pub fn is_for_controller(&self) -> bool {
        self.connection.listener.kind == ListenerKind::Controller
    }

    /// The partition's replica here.
    ///
    /// # Errors
    /// The error for the client when this broker has no usable replica.
    pub fn partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.broker.partitions.get(topic, index).map_err(|missing| {
            let exists = self.image().partition(topic, index).is_some();
            error_code::missing_error(missing, exists)
        })
    }

    /// Waits until all metadata that is committed now has been applied here.
    pub async fn caught_up(&self) {
        let committed = self.broker.controller.image().offset;
        let mut image = self.broker.image.subscribe();
        // The sender lives as long as the broker.
        let _ = image.wait_for(|image| image.offset >= committed).await;
    }
}

/// The result of a handler that does not always respond. The others return their response.
#[derive(Debug)]
pub enum Outcome<R> {
    /// Send this response.
    Answer(R),
    /// Send this response, whose body is already encoded.
    Encoded(Bytes),
    /// Send nothing and keep the connection open.
    Silence,
    /// Send nothing and close the connection, for this reason.
    Close(String),
}

/// The list of APIs that have a handler: `Api => module, listeners;`. The module has `async fn
/// handle(&RequestContext<'_>, XRequest) -> XResponse`; with `outcome` it returns an [`Outcome`].
macro_rules! handlers {
    ($($api:ident => $($kind:ident)? ($($module:ident)::+), $($listener:ident)+;)*) => {
        /// True if requests of the API are accepted on listeners of that kind.
        pub fn is_served(api: Api, on: ListenerKind) -> bool {
            match api {
                $(Api::$api => [$(ListenerKind::$listener),+].contains(&on),)*
                _ => false,
            }
        }

        fn dispatch(call: Call, body: Reader) -> PendingReply {
            match call.header.api {
                $(Api::$api => answer!($($kind)? call, body, $($module)::+),)*
                _ => Box::pin(std::future::ready(call.unserved())),
            }
        }
    };
}

macro_rules! answer {
    ($call:ident, $body:ident, $($module:ident)::+) => {
        Box::pin(async move {
            match $call.body($body).await {
                Ok(request) => {
                    $call.reply(&$($module)::+::handle(&$call.context(), request).await)
                }
                Err(error) => $call.refuse(&error),
            }
        })
    };
    (outcome $call:ident, $body:ident, $($module:ident)::+) => {
        Box::pin(async move {
            match $call.body($body).await {
                Ok(request) => match $($module)::+::handle(&$call.context(), request).await {
                    Outcome::Answer(response) => $call.reply(&response),
                    Outcome::Encoded(body) => $call.reply_encoded(&body),
                    Outcome::Silence => Reply::Silence,
                    Outcome::Close(reason) => $call.close(&reason),
                },
                Err(error) => $call.refuse(&error),
            }
        })
    };
}

handlers! {
    Produce => outcome (produce), Broker;
    Fetch => (fetch), Broker Controller;
    ListOffsets => (fetch::list_offsets), Broker;
    Metadata => outcome (topics::metadata), Broker;
    OffsetCommit => (groups::offset_commit), Broker;
    OffsetFetch => (groups::offset_fetch), Broker;
    FindCoordinator => (groups::find_coordinator), Broker;
    JoinGroup => (groups::join_group), Broker;
    Heartbeat => (groups::heartbeat), Broker;
    LeaveGroup => (groups::leave_group), Broker;
    SyncGroup => (groups::sync_group), Broker;
    DescribeGroups => (groups::describe_groups), Broker;
    ListGroups => (groups::list_groups), Broker;
    ApiVersions => (cluster::api_versions), Broker Controller;
    CreateTopics => (topics::create_topics), Broker Controller;
    DeleteTopics => (topics::delete_topics), Broker Controller;
    DeleteRecords => (topics::delete_records), Broker;
    InitProducerId => (transactions::init_producer_id), Broker;
    OffsetForLeaderEpoch => (fetch::offset_for_leader_epoch), Broker;
    AddPartitionsToTxn => (transactions::add_partitions_to_txn), Broker;
    AddOffsetsToTxn => (transactions::add_offsets_to_txn), Broker;
    EndTxn => (transactions::end_txn), Broker;
    WriteTxnMarkers => (transactions::write_txn_markers), Broker;
    TxnOffsetCommit => (transactions::txn_offset_commit), Broker;
    DescribeAcls => outcome (security::describe_acls), Broker Controller;
    CreateAcls => outcome (security::create_acls), Broker Controller;
    DeleteAcls => outcome (security::delete_acls), Broker Controller;
    DescribeConfigs => (configs::describe_configs), Broker Controller;
    AlterConfigs => (configs::alter_configs), Broker Controller;
    AlterReplicaLogDirs => (cluster::alter_replica_log_dirs), Broker;
    DescribeLogDirs => (cluster::describe_log_dirs), Broker;
    CreatePartitions => (topics::create_partitions), Broker Controller;
    CreateDelegationToken => (security::create_delegation_token), Broker;
    RenewDelegationToken => (security::renew_delegation_token), Broker;
    ExpireDelegationToken => (security::expire_delegation_token), Broker;
    DescribeDelegationToken => (security::describe_delegation_token), Broker;
    DeleteGroups => (groups::delete_groups), Broker;
    ElectLeaders => (cluster::elect_leaders), Broker Controller;
    IncrementalAlterConfigs => (configs::incremental_alter_configs), Broker Controller;
    AlterPartitionReassignments => (cluster::alter_partition_reassignments), Broker Controller;
    ListPartitionReassignments => (cluster::list_partition_reassignments), Broker Controller;
    OffsetDelete => (groups::offset_delete), Broker;
    DescribeClientQuotas => (configs::describe_client_quotas), Broker;
    AlterClientQuotas => (configs::alter_client_quotas), Broker Controller;
    DescribeUserScramCredentials => (security::describe_user_scram_credentials), Broker Controller;
    Vote => (quorum::vote), Controller;
    BeginQuorumEpoch => (quorum::begin_quorum_epoch), Controller;
    EndQuorumEpoch => (quorum::end_quorum_epoch), Controller;
    DescribeQuorum => (cluster::describe_quorum), Broker Controller;
    Envelope => (forwarding), Controller;
    FetchSnapshot => (quorum::fetch_snapshot), Controller;
    DescribeCluster => (cluster::describe_cluster), Broker Controller;
    ListConfigResources => (configs::list_config_resources), Broker;
    DescribeProducers => (transactions::describe_producers), Broker;
    BrokerRegistration => (cluster::broker_registration), Controller;
    BrokerHeartbeat => (cluster::broker_heartbeat), Controller;
    DescribeTransactions => (transactions::describe_transactions), Broker;
    ListTransactions => (transactions::list_transactions), Broker;
    AllocateProducerIds => (transactions::allocate_producer_ids), Controller;
    ControllerRegistration => (cluster::controller_registration), Controller;
    UpdateFeatures => (cluster::update_features), Broker Controller;
    AlterPartition => (cluster::alter_partition), Controller;
    AssignReplicasToDirs => (cluster::assign_replicas_to_dirs), Controller;
    DescribeTopicPartitions => (topics::describe_topic_partitions), Broker;
    UnregisterBroker => (cluster::unregister_broker), Broker Controller;
    AddRaftVoter => (quorum::add_raft_voter), Broker Controller;
    RemoveRaftVoter => (quorum::remove_raft_voter), Broker Controller;
    UpdateRaftVoter => (quorum::update_raft_voter), Controller;
    UnregisterController => (cluster::unregister_controller), Broker Controller;
}

/// Processes one frame. Listeners call this.
pub fn handle(
    parts: &Arc<BrokerParts>,
    connection: Arc<ConnectionInfo>,
    frame: Bytes,
) -> PendingReply {
    let received = parts.clock.monotonic();
    let is_large = frame.len() > UNCOUNTED_BYTES;
    let mut body = Reader::new(frame);
    body.set_copies(is_large);
    let header = match RequestHeader::decode(&mut body) {
        Ok(header) => header,
        Err(error) => {
            warn!("Closing connection from {connection}: {error}");
            return Box::pin(std::future::ready(Reply::Close));
        }
    };
    parts.requests.started(header.api);
    let (parts, turn) = (parts.clone(), Turn::default());
    let call = Call { parts, connection, header, received, is_forwarded: false, turn };
    if !is_served(call.header.api, call.connection.listener.kind) {
        return Box::pin(std::future::ready(call.unserved()));
    }
    if call.header.api == Api::ApiVersions && !call.has_served_version() {
        return Box::pin(std::future::ready(call.unknown_api_versions()));
    }
    if call.is_for_another_controller() {
        return Box::pin(forwarding::forward(call, body));
    }
    // Records stay slices of the frame until they are in the log. Other requests are copied,
    // because they are small once parsed, and some wait for long.
    body.set_copies(is_large && call.header.api != Api::Produce);
    dispatch(call, body)
}

/// Maximum memory for the elements of a request that need no permit.
const FREE_MEMORY: usize = 1 << 20;

/// The permits of a large request.
type Turn = Mutex<Option<OwnedSemaphorePermit>>;

/// A request whose header has been parsed.
struct Call {
    parts: Arc<BrokerParts>,
    connection: Arc<ConnectionInfo>,
    header: RequestHeader,
    received: Duration,
    is_forwarded: bool,
    turn: Turn,
}

/// A request ends with its response, or when the connection drops it.
impl Drop for Call {
    fn drop(&mut self) {
        let took = self.parts.clock.monotonic().saturating_sub(self.received);
        self.parts.requests.finished(self.header.api, took);
    }
}

impl Call {
    fn context(&self) -> RequestContext<'_> {
        RequestContext {
            broker: &self.parts,
            connection: &self.connection,
            client_id: self.header.client_id.as_deref().unwrap_or_default(),
            api_version: self.header.api_version,
            received: self.received,
            is_forwarded: self.is_forwarded,
            turn: &self.turn,
        }
    }

    /// Parses the body. A request whose elements need much memory waits for its turn first, which
    /// lasts until its end or [`RequestContext::begin_wait`].
    async fn body<M: Message>(&self, mut body: Reader) -> Result<M, RequestError> {
        let start = body.position();
        body.restart(start, Some(FREE_MEMORY));
        let unstable = || self.parts.config.current().get(keys::UNSTABLE_API_VERSIONS_ENABLE);
        match self.header.body(&mut body, unstable) {
            Err(RequestError::Malformed(DecodeError::TooMuchMemory { .. })) => {}
            decoded => return decoded,
        }
        let turn = self.parts.large_requests.turn().await;
        body.restart(start, None);
        let request = self.header.body(&mut body, unstable)?;
        // Members of a group wait for each other, so they must not hold a permit.
        let waits = matches!(self.header.api, Api::JoinGroup | Api::SyncGroup);
        *self.turn.lock() = turn.filter(|_| !waits);
        Ok(request)
    }

    /// True if only the active controller can answer, and that is another node.
    fn is_for_another_controller(&self) -> bool {
        forwarding::is_for_controller(self.header.api)
            && self.connection.listener.kind == ListenerKind::Broker
            && !self.parts.controller.is_active()
    }

    fn has_served_version(&self) -> bool {
        self.header.api.versions().contains(&self.header.api_version)
    }

    fn reply<R: Message>(&self, response: &R) -> Reply {
        self.reply_in(self.header.api_version, response)
    }

    fn reply_in<R: Message>(&self, version: i16, response: &R) -> Reply {
        let header = &self.header;
        match response::encode(header.api, version, header.correlation_id, response) {
            Ok(chunks) => Reply::Answer(chunks),
            Err(error) => {
                error!("Cannot encode the response to {} version {version}: {error}", header.api);
                Reply::Close
            }
        }
    }

    fn reply_encoded(&self, body: &Bytes) -> Reply {
        let header = &self.header;
        let mut writer = response::begin(header.api, header.api_version, header.correlation_id);
        writer.put_shared(body);
        Reply::Answer(writer.finish())
    }

    /// KIP-511: the client may not know any of our versions. Every client can read this response.
    fn unknown_api_versions(&self) -> Reply {
        self.reply_in(0, &cluster::api_versions::unsupported_version())
    }

    fn unserved(&self) -> Reply {
        let api = self.header.api;
        self.close(&format!("{api} is not served on this listener"))
    }

    fn refuse(&self, error: &RequestError) -> Reply {
        match error {
            RequestError::Malformed(reason) => {
                let RequestHeader { api, api_version, .. } = self.header;
                self.close(&format!("malformed {api} request of version {api_version}: {reason}"))
            }
            _ => self.close(&error.to_string()),
        }
    }

    fn close(&self, reason: &str) -> Reply {
        let client = self.header.client_id.as_deref().unwrap_or_default();
        warn!("Closing connection from {} (client id {client:?}): {reason}", self.connection);
        Reply::Close
    }
}
