//! The table of the APIs that are served, one row each:
//!
//! ```text
//! Api => module, listeners, forwarding, access rule[, flags];
//! ```
//!
//! The module has `async fn handle(&RequestContext<'_>, XRequest)`, which returns `XResponse` or an
//! [`Outcome`](super::Outcome) of it. The access rules are those of Kafka's `KafkaApis` and
//! `ControllerApis`. Keys and versions are in [`ottla_protocol::apis`], because clients need them,
//! too.

use ottla_network::PendingReply;
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_protocol::messages::requests;
use ottla_protocol::{Reader, Request};
use ottla_security::acl::Operation::{
    Alter, AlterConfigs, ClusterAction, Delete, Describe, DescribeConfigs, Read, Write,
};

use super::access::rules::{
    Both, ByListener, ByProducerKind, ByVersion, Cluster, Either, Group, Open, PerResource,
    TransactionalId,
};
use super::{
    Call, IntoReply, cluster, configs, fetch, forwarding, groups, produce, quorum, security, share,
    streams, telemetry, topics, transactions,
};

/// How an API is served.
pub(super) struct Row {
    pub listeners: &'static [ListenerKind],
    pub forwarding: Forwarding,
    pub flags: Flags,
    /// Parses the body, checks the access rule and runs the handler. Direct and forwarded requests
    /// both take this way.
    pub run: fn(Call, Reader) -> PendingReply,
}

/// What a broker sends to the active controller in an Envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Forwarding {
    /// Nothing, and a controller refuses the API in an Envelope.
    Local,
    /// The whole request, unparsed. The controller checks the access rule.
    Forwarded,
    /// What the handler passes to [`forwarding::ask`].
    Partial,
}

/// Exceptions to how requests are dispatched.
pub(super) struct Flags {
    /// The fields of a large request stay slices of its frame, so that records are not copied.
    /// Other requests are copied, because they are small once parsed, and some wait for long.
    pub shares_frame: bool,
    /// Such requests wait for each other, so a large one gives up its turn once it is parsed.
    pub waits_for_members: bool,
    /// An unknown version gets the supported ones as its response (KIP-511).
    pub negotiates_version: bool,
}

const NO_FLAGS: Flags =
    Flags { shares_frame: false, waits_for_members: false, negotiates_version: false };

/// The API's row, if its requests are accepted on listeners of that kind.
pub(super) fn served(api: Api, on: ListenerKind) -> Option<&'static Row> {
    Some(row(api)).filter(|row| row.listeners.contains(&on))
}

macro_rules! table {
    ($(
        $api:ident => $($module:ident)::+, $($listener:ident)+, $forwarding:ident, $rule:expr
        $(, $flag:ident)*;
    )*) => {
        fn row(api: Api) -> &'static Row {
            match api {
                $(Api::$api => {
                    fn run(call: Call, body: Reader) -> PendingReply {
                        type Response = <requests::$api as Request>::Response;
                        Box::pin(async move {
                            let request: requests::$api = match call.admit(body, $rule) {
                                Ok(request) => request,
                                Err(why) => return call.not_admitted(why, run).await,
                            };
                            let outcome = $($module)::+::handle(&call.context(), request).await;
                            IntoReply::<Response>::into_reply(outcome, &call)
                        })
                    }
                    &Row {
                        listeners: &[$(ListenerKind::$listener),+],
                        forwarding: Forwarding::$forwarding,
                        flags: Flags { $($flag: true,)* ..NO_FLAGS },
                        run,
                    }
                })*
            }
        }
    };
}

table! {
    Produce => produce, Broker, Local, PerResource, shares_frame;
    Fetch => fetch, Broker Controller, Local,
        ByListener { broker: PerResource, controller: Cluster(ClusterAction) };
    ShareFetch => share::share_fetch, Broker, Local, Both(Group(Read), PerResource);
    ShareAcknowledge => share::share_acknowledge, Broker, Local, Both(Group(Read), PerResource);
    ListOffsets => fetch::list_offsets, Broker, Local, PerResource;
    Metadata => topics::metadata, Broker, Local, PerResource;
    OffsetCommit => groups::offset_commit, Broker, Local, Both(Group(Read), PerResource);
    OffsetFetch => groups::offset_fetch, Broker, Local, PerResource;
    FindCoordinator => groups::find_coordinator, Broker, Local, PerResource;
    JoinGroup => groups::join_group, Broker, Local, Group(Read), waits_for_members;
    Heartbeat => groups::heartbeat, Broker, Local, Group(Read);
    LeaveGroup => groups::leave_group, Broker, Local, Group(Read);
    SyncGroup => groups::sync_group, Broker, Local, Group(Read), waits_for_members;
    DescribeGroups => groups::describe_groups, Broker, Local, PerResource;
    ListGroups => groups::list_groups, Broker, Local, PerResource;
    ConsumerGroupHeartbeat => groups::consumer_group_heartbeat, Broker, Local,
        Both(Group(Read), PerResource);
    ConsumerGroupDescribe => groups::consumer_group_describe, Broker, Local, PerResource;
    SaslHandshake => security::sasl_handshake, Broker Controller, Local, Open;
    SaslAuthenticate => security::sasl_authenticate, Broker Controller, Local, Open;
    ApiVersions => cluster::api_versions, Broker Controller, Local, Open, negotiates_version;
    CreateTopics => topics::create_topics, Broker Controller, Forwarded, PerResource;
    DeleteTopics => topics::delete_topics, Broker Controller, Forwarded, PerResource;
    DeleteRecords => topics::delete_records, Broker, Local, PerResource;
    InitProducerId => transactions::init_producer_id, Broker, Local, ByProducerKind;
    OffsetForLeaderEpoch => fetch::offset_for_leader_epoch, Broker, Local, PerResource;
    AddPartitionsToTxn => transactions::add_partitions_to_txn, Broker, Local,
        ByVersion {
            version: transactions::add_partitions_to_txn::FROM_BROKERS,
            before: Both(TransactionalId(Write), PerResource),
            since: Cluster(ClusterAction),
        };
    AddOffsetsToTxn => transactions::add_offsets_to_txn, Broker, Local,
        Both(TransactionalId(Write), Group(Read));
    EndTxn => transactions::end_txn, Broker, Local, TransactionalId(Write);
    WriteTxnMarkers => transactions::write_txn_markers, Broker, Local,
        Either(Cluster(Alter), Cluster(ClusterAction));
    TxnOffsetCommit => transactions::txn_offset_commit, Broker, Local,
        Both(TransactionalId(Write), Both(Group(Read), PerResource));
    DescribeAcls => security::describe_acls, Broker Controller, Local, Cluster(Describe);
    CreateAcls => security::create_acls, Broker Controller, Forwarded, Cluster(Alter);
    DeleteAcls => security::delete_acls, Broker Controller, Forwarded, Cluster(Alter);
    DescribeConfigs => configs::describe_configs, Broker Controller, Local, PerResource;
    AlterConfigs => configs::alter_configs, Broker Controller, Partial, PerResource;
    AlterReplicaLogDirs => cluster::alter_replica_log_dirs, Broker, Local, Cluster(Alter);
    DescribeLogDirs => cluster::describe_log_dirs, Broker, Local, Cluster(Describe);
    CreatePartitions => topics::create_partitions, Broker Controller, Forwarded, PerResource;
    CreateDelegationToken => security::create_delegation_token, Broker Controller, Partial,
        PerResource;
    RenewDelegationToken => security::renew_delegation_token, Broker Controller, Partial, Open;
    ExpireDelegationToken => security::expire_delegation_token, Broker Controller, Partial, Open;
    DescribeDelegationToken => security::describe_delegation_token, Broker Controller, Local,
        PerResource;
    DeleteGroups => groups::delete_groups, Broker, Local, PerResource;
    ElectLeaders => cluster::elect_leaders, Broker Controller, Forwarded, Cluster(Alter);
    IncrementalAlterConfigs => configs::incremental_alter_configs, Broker Controller, Partial,
        PerResource;
    AlterPartitionReassignments => cluster::alter_partition_reassignments, Broker Controller,
        Forwarded, Cluster(Alter);
    ListPartitionReassignments => cluster::list_partition_reassignments, Broker Controller,
        Forwarded, Cluster(Describe);
    OffsetDelete => groups::offset_delete, Broker, Local, Both(Group(Delete), PerResource);
    DescribeClientQuotas => configs::describe_client_quotas, Broker, Local,
        Cluster(DescribeConfigs);
    AlterClientQuotas => configs::alter_client_quotas, Broker Controller, Forwarded,
        Cluster(AlterConfigs);
    DescribeUserScramCredentials => security::describe_user_scram_credentials, Broker Controller,
        Local, Cluster(Describe);
    AlterUserScramCredentials => security::alter_user_scram_credentials, Broker Controller,
        Forwarded, Cluster(Alter);
    Vote => quorum::vote, Controller, Local, Cluster(ClusterAction);
    BeginQuorumEpoch => quorum::begin_quorum_epoch, Controller, Local, Cluster(ClusterAction);
    EndQuorumEpoch => quorum::end_quorum_epoch, Controller, Local, Cluster(ClusterAction);
    DescribeQuorum => cluster::describe_quorum, Broker Controller, Forwarded, Cluster(Describe);
    Envelope => forwarding, Controller, Local, Cluster(ClusterAction);
    FetchSnapshot => quorum::fetch_snapshot, Controller, Local, Cluster(ClusterAction);
    DescribeCluster => cluster::describe_cluster, Broker Controller, Local,
        ByListener { broker: Open, controller: Cluster(Alter) }, shares_frame;
    GetTelemetrySubscriptions => telemetry::get_telemetry_subscriptions, Broker, Local, Open;
    PushTelemetry => telemetry::push_telemetry, Broker, Local, Open;
    ListConfigResources => configs::list_config_resources, Broker, Local, Cluster(DescribeConfigs);
    DescribeProducers => transactions::describe_producers, Broker, Local, PerResource;
    BrokerRegistration => cluster::broker_registration, Controller, Local, Cluster(ClusterAction);
    BrokerHeartbeat => cluster::broker_heartbeat, Controller, Local, Cluster(ClusterAction);
    DescribeTransactions => transactions::describe_transactions, Broker, Local, PerResource;
    ListTransactions => transactions::list_transactions, Broker, Local, PerResource;
    AllocateProducerIds => transactions::allocate_producer_ids, Controller, Local,
        Cluster(ClusterAction);
    ControllerRegistration => cluster::controller_registration, Controller, Local,
        Cluster(ClusterAction);
    UpdateFeatures => cluster::update_features, Broker Controller, Forwarded, Cluster(Alter);
    AlterPartition => cluster::alter_partition, Controller, Local, Cluster(ClusterAction);
    AssignReplicasToDirs => cluster::assign_replicas_to_dirs, Controller, Local,
        Cluster(ClusterAction);
    DescribeTopicPartitions => topics::describe_topic_partitions, Broker, Local, PerResource;
    UnregisterBroker => cluster::unregister_broker, Broker Controller, Forwarded, Cluster(Alter);
    AddRaftVoter => quorum::add_raft_voter, Broker Controller, Forwarded, Cluster(Alter);
    RemoveRaftVoter => quorum::remove_raft_voter, Broker Controller, Forwarded, Cluster(Alter);
    UpdateRaftVoter => quorum::update_raft_voter, Controller, Local, Cluster(ClusterAction);
    ShareGroupHeartbeat => share::share_group_heartbeat, Broker, Local,
        Both(Group(Read), PerResource);
    ShareGroupDescribe => share::share_group_describe, Broker, Local, PerResource;
    DescribeShareGroupOffsets => share::describe_share_group_offsets, Broker, Local, PerResource;
    AlterShareGroupOffsets => share::alter_share_group_offsets, Broker, Local,
        Both(Group(Read), PerResource);
    DeleteShareGroupOffsets => share::delete_share_group_offsets, Broker, Local,
        Both(Group(Delete), PerResource);
    InitializeShareGroupState => share::share_group_state, Broker, Local,
        Cluster(ClusterAction);
    ReadShareGroupState => share::share_group_state, Broker, Local, Cluster(ClusterAction);
    WriteShareGroupState => share::share_group_state, Broker, Local, Cluster(ClusterAction);
    DeleteShareGroupState => share::share_group_state, Broker, Local, Cluster(ClusterAction);
    ReadShareGroupStateSummary => share::share_group_state, Broker, Local,
        Cluster(ClusterAction);
    StreamsGroupHeartbeat => streams::streams_group_heartbeat, Broker, Local,
        Both(Group(Read), PerResource);
    StreamsGroupDescribe => streams::streams_group_describe, Broker, Local, PerResource;
    StreamsGroupTopologyDescriptionUpdate => streams::topology_description_update, Broker, Local,
        Group(Read);
    UnregisterController => cluster::unregister_controller, Broker Controller, Forwarded,
        Cluster(Alter);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_forwarded_is_served_by_brokers_and_controllers() {
        for api in Api::ALL {
            let row = row(*api);
            if row.forwarding != Forwarding::Local {
                assert_eq!(
                    row.listeners,
                    [ListenerKind::Broker, ListenerKind::Controller],
                    "{api}"
                );
            }
        }
    }
}
