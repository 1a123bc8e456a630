//! Access rules, with a whole node and an authorizer that denies all but a list of rights.

pub mod acls;

use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_broker::authorizer::{Authorizer, Purpose};
use ottla_network::test_client::{Client, decode, encode};
use ottla_protocol::apis::Api;
use ottla_protocol::apis::ListenerKind::{Broker, Controller};
use ottla_protocol::messages::requests;
use ottla_protocol::{Records, Request};
use ottla_records::batch_builder::BatchOptions;
use ottla_security::Principal;
use ottla_security::acl::Operation::*;
use ottla_security::acl::{Action, Operation, ResourceType};
use ottla_system::testing::attempts;
use ottla_types::{ProducerEpoch, ProducerId, SortedSet, TopicId};
use parking_lot::Mutex;

use crate::forwarding::write_principal;
use crate::is_served;
use crate::table::{Forwarding, served};
use crate::testing::node::Node;
use crate::tests::data::{batch_of, create};

const TOPIC_DENIED: i16 = 29;
const GROUP_DENIED: i16 = 30;
const CLUSTER_DENIED: i16 = 31;
const TRANSACTION_DENIED: i16 = 53;

type Right = (Operation, ResourceType, String);

fn cluster(operation: Operation) -> Right {
    (operation, ResourceType::Cluster, "kafka-cluster".into())
}

fn group(operation: Operation) -> Right {
    (operation, ResourceType::Group, "g".into())
}

fn transaction(operation: Operation) -> Right {
    (operation, ResourceType::TransactionalId, "x".into())
}

fn topic(operation: Operation, name: &str) -> Right {
    (operation, ResourceType::Topic, name.into())
}

#[derive(Debug, Default)]
struct Rights {
    granted: Mutex<Vec<Right>>,
    /// With the name of the principal.
    denied: Mutex<Vec<(String, Right)>>,
}

impl Authorizer for Rights {
    fn allows(&self, action: &Action<'_>, _: Purpose) -> bool {
        let right = (action.operation, action.kind, action.name.to_owned());
        let is_granted = self.granted.lock().contains(&right);
        if !is_granted {
            self.denied.lock().push((action.principal.name.to_string(), right));
        }
        is_granted
    }

    fn allows_any(&self, action: &Action<'_>, _: Purpose) -> bool {
        self.granted
            .lock()
            .iter()
            .any(|right| (right.0, right.1) == (action.operation, action.kind))
    }
}

/// A request with these fields, and defaults for the others.
macro_rules! request {
    ($api:ident $(, $field:ident: $value:expr)*) => {
        requests::$api { $($field: $value,)* ..Default::default() }
    };
}

pub(super) use request;

/// Appends a default element, and returns it.
pub(super) fn add<T: Default>(list: &mut Vec<T>) -> &mut T {
    list.push(T::default());
    list.last_mut().unwrap()
}

/// The error codes of a response other than 0, at any depth.
pub(super) fn errors(response: &dyn Debug) -> Vec<i16> {
    let text = format!("{response:?}");
    let codes = text.split("error_code: ").skip(1);
    let codes = codes.map(|rest| rest.split([',', ' ']).next().unwrap().parse().unwrap());
    codes.filter(|code| *code != 0).collect()
}

/// A node with the topics `t` and `u`.
struct Secured {
    node: Node,
    rights: Arc<Rights>,
    topics: [(&'static str, TopicId); 2],
    refused: SortedSet<Api>,
}

impl Secured {
    fn start() -> Self {
        let node = Node::start(&[
            ("unstable.api.versions.enable", "true"),
            ("offsets.topic.num.partitions", "1"),
            ("share.coordinator.state.topic.num.partitions", "1"),
        ]);
        let topics = ["t", "u"].map(|name| (name, create(&mut node.client(), name)));
        let rights = Arc::new(Rights::default());
        node.parts().authorizer.set(rights.clone()).unwrap();
        Self { node, rights, topics, refused: SortedSet::new() }
    }

    fn create(&self, name: &str) {
        self.grant_only(&[cluster(Create), topic(Describe, name)]);
        create(&mut self.node.client(), name);
        self.rights.denied.lock().clear();
    }

    fn grant_only(&self, rights: &[Right]) {
        *self.rights.granted.lock() = rights.to_vec();
    }

    fn call<Q: Request>(&self, version: i16, request: &Q) -> Q::Response {
        self.node.client().call(version, request)
    }

    fn call_controller<Q: Request>(&self, version: i16, request: &Q) -> Q::Response {
        Client::connect(self.node.controller_address()).call(version, request)
    }

    /// Sends a request of `alice` in an Envelope, as a broker that may do so.
    fn forward<Q: Request>(&self, version: i16, request: &Q) -> Q::Response {
        self.rights.granted.lock().push(cluster(ClusterAction));
        let response = self.call_controller(0, &envelope(encode(1, "test", version, request, 0)));
        self.rights.granted.lock().pop();
        decode(1, version, response.response_data.unwrap())
    }

    fn log_end(&self, topic: &str) -> i64 {
        self.node.parts().partitions.get(topic, 0).unwrap().offsets().high_watermark.0
    }

    fn refuses<Q: Request<Response: Debug>>(&mut self, request: Q, missing: &[Right]) {
        self.refuses_in(Q::API.versions(), &request, missing);
    }

    /// Asserts that the request is refused for lack of these rights, on each way that it can take.
    fn refuses_in<Q: Request<Response: Debug>>(
        &mut self,
        versions: RangeInclusive<i16>,
        request: &Q,
        missing: &[Right],
    ) {
        for version in versions {
            if is_served(Q::API, Broker) && !matches!(Q::API, Api::Fetch | Api::DescribeCluster) {
                self.assert_refusal(&self.call(version, request), "ANONYMOUS", missing);
            }
            let Some(row) = served(Q::API, Controller) else { continue };
            self.assert_refusal(&self.call_controller(version, request), "ANONYMOUS", missing);
            if row.forwarding != Forwarding::Local {
                self.assert_refusal(&self.forward(version, request), "alice", missing);
            }
        }
        self.refused.insert(Q::API);
    }

    fn assert_refusal(&self, response: &dyn Debug, principal: &str, missing: &[Right]) {
        let code = match missing.last().unwrap().1 {
            ResourceType::Topic => TOPIC_DENIED,
            ResourceType::Group => GROUP_DENIED,
            ResourceType::Cluster => CLUSTER_DENIED,
            ResourceType::TransactionalId => TRANSACTION_DENIED,
            other => panic!("no rule for whole requests concerns a {other}"),
        };
        assert_eq!(SortedSet::from_iter(errors(response)), [code].into(), "{response:?}");
        let missing: Vec<_> =
            missing.iter().map(|right| (principal.to_owned(), right.clone())).collect();
        assert_eq!(std::mem::take(&mut *self.rights.denied.lock()), missing, "{response:?}");
    }

    /// One record for each topic.
    fn produce(&self, options: BatchOptions) -> requests::Produce {
        let (mut request, batch) =
            (request!(Produce, acks: -1, timeout_ms: 30_000), batch_of(options, 1));
        for (name, id) in self.topics {
            let topic = add(&mut request.topic_data);
            (topic.name, topic.topic_id) = (name.into(), id);
            add(&mut topic.partition_data).records = Some(Records::Bytes(batch.clone()));
        }
        request
    }

    fn append(&self) {
        self.grant_only(&[topic(Write, "t"), topic(Write, "u")]);
        assert!(errors(&self.call(9, &self.produce(BatchOptions::default()))).is_empty());
        self.grant_only(&[]);
    }

    /// Both topics from their start.
    fn fetch(&self) -> requests::Fetch {
        let mut request = requests::Fetch::default();
        for (name, id) in self.topics {
            let topic = add(&mut request.topics);
            (topic.topic, topic.topic_id) = (name.into(), id);
            add(&mut topic.partitions).partition_max_bytes = 1 << 20;
        }
        request
    }

    /// Topic, error code and whether there are records, ordered by topic.
    fn fetched(&self, version: i16, request: &requests::Fetch) -> Vec<(&str, i16, bool)> {
        let topics = self.call(version, request).responses;
        let found = self.topics.iter().filter_map(|(name, id)| {
            let topic = topics.iter().find(|it| *it.topic == **name || it.topic_id == *id)?;
            let part = &topic.partitions[0];
            let records = part.records.as_ref().and_then(Records::bytes);
            Some((*name, part.error_code, records.is_some_and(|bytes| !bytes.is_empty())))
        });
        found.collect()
    }
}

fn envelope(frame: Bytes) -> requests::Envelope {
    let alice = Principal { name: "alice".into(), ..Principal::ANONYMOUS };
    requests::Envelope {
        request_data: frame.slice(4..),
        request_principal: write_principal(&alice).ok(),
        client_host_address: Bytes::from_static(&[127, 0, 0, 1]),
        ..Default::default()
    }
}

fn offset_commit() -> requests::OffsetCommit {
    let mut request = request!(OffsetCommit, group_id: "g".into());
    add(&mut request.topics).name = "t".into();
    add(&mut request.topics[0].partitions);
    request
}

fn marker() -> requests::WriteTxnMarkers {
    let mut request = requests::WriteTxnMarkers::default();
    let topic = add(&mut add(&mut request.markers).topics);
    (topic.name, topic.partition_indexes) = ("t".into(), vec![0]);
    request
}

fn quota() -> requests::AlterClientQuotas {
    let mut request = requests::AlterClientQuotas::default();
    let entry = add(&mut request.entries);
    let (entity, change) = (add(&mut entry.entity), add(&mut entry.ops));
    (entity.entity_type, entity.entity_name) = ("user".into(), Some("limited-user".into()));
    (change.key, change.value) = ("producer_byte_rate".into(), 1024.0);
    request
}

fn refuse_groups_and_transactions(node: &mut Secured) {
    let (read, write) = (&[group(Read)], &[transaction(Write)]);
    node.refuses(request!(ShareFetch, group_id: Some("g".into())), read);
    node.refuses(request!(ShareAcknowledge, group_id: Some("g".into())), read);
    node.refuses(request!(JoinGroup, group_id: "g".into()), read);
    node.refuses(request!(SyncGroup, group_id: "g".into()), read);
    node.refuses(request!(Heartbeat, group_id: "g".into()), read);
    node.refuses(request!(LeaveGroup, group_id: "g".into()), read);
    node.refuses(request!(ConsumerGroupHeartbeat, group_id: "g".into()), read);
    node.refuses(offset_commit(), read);
    node.refuses(request!(OffsetDelete, group_id: "g".into()), &[group(Delete)]);
    node.refuses(request!(ShareGroupHeartbeat, group_id: "g".into()), read);
    node.refuses(request!(AlterShareGroupOffsets, group_id: "g".into()), read);
    node.refuses(request!(DeleteShareGroupOffsets, group_id: "g".into()), &[group(Delete)]);
    node.refuses(request!(StreamsGroupHeartbeat, group_id: "g".into()), read);
    node.refuses(request!(StreamsGroupTopologyDescriptionUpdate, group_id: "g".into()), read);

    node.refuses(request!(InitProducerId, transactional_id: None), &[cluster(IdempotentWrite)]);
    node.refuses(request!(InitProducerId, transactional_id: Some("x".into())), write);
    node.refuses(request!(EndTxn, transactional_id: "x".into()), write);
    node.refuses(marker(), &[cluster(Alter), cluster(ClusterAction)]);
    let mut partitions = request!(AddPartitionsToTxn, v3_and_below_transactional_id: "x".into());
    add(&mut partitions.v3_and_below_topics).partitions = vec![0];
    node.refuses_in(0..=3, &partitions, write);
    node.refuses_in(4..=5, &request!(AddPartitionsToTxn), &[cluster(ClusterAction)]);
    let offsets = request!(AddOffsetsToTxn, transactional_id: "x".into(), group_id: "g".into());
    let mut commit = request!(TxnOffsetCommit, transactional_id: "x".into(), group_id: "g".into());
    add(&mut add(&mut commit.topics).partitions);
    node.refuses(offsets.clone(), write);
    node.refuses(commit.clone(), write);

    node.grant_only(write);
    node.refuses(offsets, read);
    node.refuses(commit, read);
    let two_phases = request!(InitProducerId, transactional_id: Some("x".into()), enable2_pc: true);
    node.refuses_in(6..=6, &two_phases, &[transaction(TwoPhaseCommit)]);
    node.grant_only(&[]);
}

fn refuse_administration(node: &mut Secured) {
    let (alter, describe) = (&[cluster(Alter)], &[cluster(Describe)]);
    node.refuses(request!(DescribeAcls), describe);
    node.refuses(request!(DescribeQuorum), describe);
    node.refuses(request!(DescribeUserScramCredentials, users: None), describe);
    node.refuses(request!(AlterUserScramCredentials, deletions: vec![Default::default()]), alter);
    node.refuses(request!(ListPartitionReassignments), describe);
    node.refuses(request!(DescribeClientQuotas), &[cluster(DescribeConfigs)]);
    node.refuses(request!(ListConfigResources), &[cluster(DescribeConfigs)]);
    node.refuses(quota(), &[cluster(AlterConfigs)]);
    node.refuses(request!(CreateAcls, creations: vec![Default::default()]), alter);
    node.refuses(request!(DeleteAcls, filters: vec![Default::default()]), alter);
    node.refuses(request!(DescribeCluster), alter);
    node.refuses(request!(UpdateFeatures), alter);
    node.refuses(request!(UnregisterBroker, broker_id: node.node.parts().node_id.0), alter);
    node.refuses(request!(UnregisterController), alter);
    node.refuses(request!(AddRaftVoter), alter);
    node.refuses(request!(RemoveRaftVoter), alter);
    let mut moves = request!(AlterReplicaLogDirs);
    add(&mut add(&mut moves.dirs).topics).partitions = vec![0];
    node.refuses(moves, alter);
    let mut elections = request!(ElectLeaders);
    add(elections.topic_partitions.get_or_insert_default()).partitions = vec![0];
    node.refuses(elections, alter);
    let mut reassignments = request!(AlterPartitionReassignments);
    add(&mut add(&mut reassignments.topics).partitions);
    node.refuses(reassignments, alter);
    node.refuses_in(3..=5, &request!(DescribeLogDirs), describe);
    // Older versions have no field for the error.
    assert!(node.call(2, &request!(DescribeLogDirs, topics: None)).results.is_empty());
    node.rights.denied.lock().clear();
}

fn refuse_requests_of_nodes(node: &mut Secured) {
    let action = &[cluster(ClusterAction)];
    node.refuses(node.fetch(), action);
    node.refuses(envelope(encode(1, "test", 0, &quota(), 0)), action);
    node.refuses(request!(Vote), action);
    node.refuses(request!(BeginQuorumEpoch), action);
    node.refuses(request!(EndQuorumEpoch), action);
    node.refuses(request!(FetchSnapshot), action);
    node.refuses(request!(UpdateRaftVoter), action);
    node.refuses(request!(BrokerRegistration), action);
    node.refuses(request!(BrokerHeartbeat), action);
    node.refuses(request!(ControllerRegistration), action);
    node.refuses(request!(AllocateProducerIds), action);
    node.refuses(request!(AlterPartition), action);
    node.refuses(request!(AssignReplicasToDirs), action);
    macro_rules! refuses_share_state {
        ($($api:ident)+) => {$(
            let mut request = request!($api, group_id: "g".into());
            add(&mut add(&mut request.topics).partitions);
            node.refuses(request, action);
        )+};
    }
    refuses_share_state! {
        InitializeShareGroupState ReadShareGroupState WriteShareGroupState DeleteShareGroupState
        ReadShareGroupStateSummary
    }
}

#[test]
fn every_rule_for_whole_requests_refuses_with_the_error_of_kafka() {
    const OPEN_OR_PER_RESOURCE: &str = "Produce ListOffsets Metadata OffsetFetch FindCoordinator \
        DescribeGroups ListGroups SaslHandshake ApiVersions CreateTopics DeleteTopics DeleteRecords \
        OffsetForLeaderEpoch DescribeConfigs AlterConfigs SaslAuthenticate \
        CreatePartitions CreateDelegationToken \
        RenewDelegationToken ExpireDelegationToken DescribeDelegationToken DeleteGroups \
        IncrementalAlterConfigs DescribeProducers DescribeTransactions ListTransactions \
        ConsumerGroupDescribe \
        GetTelemetrySubscriptions PushTelemetry DescribeTopicPartitions ShareGroupDescribe \
        StreamsGroupDescribe DescribeShareGroupOffsets";
    let mut node = Secured::start();
    refuse_groups_and_transactions(&mut node);
    refuse_administration(&mut node);
    refuse_requests_of_nodes(&mut node);
    let all =
        Api::ALL.iter().filter(|api| is_served(**api, Broker) || is_served(**api, Controller));
    let others: Vec<_> =
        all.filter(|api| !node.refused.contains(api)).map(|api| api.name()).collect();
    assert_eq!(others.join(" "), OPEN_OR_PER_RESOURCE);

    let (parts, image) = (node.node.parts(), node.node.parts().controller.image());
    assert!(image.broker(parts.node_id).is_some());
    assert_eq!((image.topics.values().count(), node.log_end("t")), (2, 0));
    assert_eq!(node.call(0, &request!(ApiVersions)).error_code, 0);
    assert_eq!(node.call(0, &request!(DescribeCluster)).error_code, 0);
}

#[test]
fn a_request_has_its_effect_only_with_the_right() {
    let mut node = Secured::start();
    node.create("__consumer_offsets");
    let effects = |node: &Secured| {
        let has_quota =
            format!("{:?}", node.node.parts().controller.image()).contains("limited-user");
        (has_quota, node.log_end("t"), node.log_end("__consumer_offsets"))
    };
    // A coordinator that is still loading would store nothing either.
    node.grant_only(&[group(Read), topic(Read, "t")]);
    assert!(attempts().any(|()| errors(&node.call(8, &offset_commit())).is_empty()));
    node.grant_only(&[]);
    node.refuses(offset_commit(), &[group(Read)]);
    node.refuses(quota(), &[cluster(AlterConfigs)]);
    node.refuses(marker(), &[cluster(Alter), cluster(ClusterAction)]);
    node.grant_only(&[cluster(AlterConfigs)]);
    node.refuses(envelope(encode(1, "test", 0, &quota(), 0)), &[cluster(ClusterAction)]);
    assert_eq!(effects(&node), (false, 0, 1));

    node.forward(1, &quota());
    for operation in [Alter, ClusterAction] {
        node.grant_only(&[cluster(operation)]);
        node.call(1, &marker());
    }
    assert_eq!(effects(&node), (true, 2, 1));
    for right in [cluster(IdempotentWrite), topic(Write, "u")] {
        node.grant_only(&[right]);
        assert_eq!(node.call(4, &request!(InitProducerId, transactional_id: None)).error_code, 0);
    }
}

#[test]
fn a_request_that_waits_for_its_turn_is_checked_too() {
    let mut request = offset_commit();
    request.topics[0].partitions.resize(30_000, Default::default());
    assert!(size_of_val(&*request.topics[0].partitions) > crate::FREE_MEMORY);
    Secured::start().refuses_in(8..=8, &request, &[group(Read)]);
}

#[test]
fn produce_appends_only_to_allowed_topics() {
    let node = Secured::start();
    node.grant_only(&[topic(Read, "t"), topic(Write, "u")]);
    let mut request = node.produce(BatchOptions::default());
    for version in [3, 13] {
        assert_eq!(errors(&node.call(version, &request)), [TOPIC_DENIED]);
    }
    request.topic_data[1].name = "unknown".into();
    assert_eq!(errors(&node.call(9, &request)), [TOPIC_DENIED; 2]);
    let mut client = node.node.client();
    client.send(9, &requests::Produce { acks: 0, ..request });
    assert!(client.is_closed());
    assert_eq!((node.log_end("t"), node.log_end("u")), (0, 2));
}

// CVE-2018-17196
#[test]
fn a_transaction_needs_its_id_and_gains_no_denied_partition() {
    let node = Secured::start();
    node.create("__transaction_state");
    node.grant_only(&[transaction(Write)]);
    let id = || Some("x".into());
    let init = request!(InitProducerId, transactional_id: id(), transaction_timeout_ms: 600_000);
    let producer = attempts().map(|()| node.call(4, &init)).find(|it| it.error_code == 0).unwrap();
    let mut request = node.produce(BatchOptions {
        producer_id: ProducerId(producer.producer_id),
        producer_epoch: ProducerEpoch(producer.producer_epoch),
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    });
    request.transactional_id = id();
    node.grant_only(&[topic(Write, "t"), topic(Write, "u")]);
    assert_eq!(errors(&node.call(12, &request)), [TRANSACTION_DENIED; 2]);
    node.grant_only(&[transaction(Write), topic(Write, "u")]);
    assert_eq!(errors(&node.call(12, &request)), [TOPIC_DENIED]);
    assert_eq!((node.log_end("t"), node.log_end("u")), (0, 1));
    node.grant_only(&[transaction(Describe), topic(Describe, "t"), topic(Describe, "u")]);
    let described =
        node.call(0, &request!(DescribeTransactions, transactional_ids: vec!["x".into()]));
    let topics = described.transaction_states[0].topics.iter().map(|topic| &*topic.topic);
    assert_eq!(topics.collect::<Vec<_>>(), ["u"]);
}

#[test]
fn a_consumer_group_shows_only_topics_that_may_be_described() {
    let node = Secured::start();
    node.create("__consumer_offsets");
    node.grant_only(&[group(Read), group(Describe), topic(Describe, "t")]);
    let join = request!(ConsumerGroupHeartbeat, group_id: "g".into(), member_id: "m".into(),
        rebalance_timeout_ms: 60_000, topic_partitions: Some(Vec::new()));
    let mut by_name = join.clone();
    by_name.subscribed_topic_names = Some(vec!["t".into(), "u".into()]);
    assert_eq!(node.call(1, &by_name).error_code, TOPIC_DENIED);

    let mut by_regex = join;
    by_regex.subscribed_topic_regex = Some(".*".into());
    let assigned = attempts().find_map(|_| {
        let topics = node.call(1, &by_regex).assignment?.topic_partitions;
        (!topics.is_empty()).then(|| Vec::from_iter(topics.iter().map(|it| it.topic_id)))
    });
    assert_eq!(assigned, Some(vec![node.topics[0].1]));

    let describe = request!(ConsumerGroupDescribe, group_ids: vec!["g".into(), "h".into()]);
    assert_eq!(errors(&node.call(1, &describe)), [GROUP_DENIED]);
    node.grant_only(&[group(Describe)]);
    let response = node.call(1, &describe);
    assert_eq!(errors(&response), [TOPIC_DENIED, GROUP_DENIED]);
    assert!(response.groups[0].members.is_empty());
}

#[test]
fn fetch_reads_only_allowed_topics() {
    let node = Secured::start();
    node.append();
    node.grant_only(&[topic(Write, "t"), topic(Read, "u")]);
    for version in Api::Fetch.versions() {
        assert_eq!(
            node.fetched(version, &node.fetch()),
            [("t", TOPIC_DENIED, false), ("u", 0, true)]
        );
    }
    // CVE-2018-1288
    let of_follower = requests::Fetch { replica_id: 7, ..node.fetch() };
    assert_eq!(errors(&node.call(12, &of_follower)), [TOPIC_DENIED; 2]);
    node.grant_only(&[cluster(ClusterAction)]);
    assert!(!errors(&node.call(12, &of_follower)).contains(&TOPIC_DENIED));
}

#[test]
fn brokers_compare_and_repair_replicas_without_rights_on_topics() {
    let node = Secured::start();
    node.append();
    let fetch = requests::Fetch { replica_id: -2, ..node.fetch() };
    let mut list = request!(ListOffsets, replica_id: -2);
    add(&mut list.topics).name = "t".into();
    add(&mut list.topics[0].partitions).timestamp = -1;
    assert_eq!(errors(&node.call(12, &fetch)), [TOPIC_DENIED; 2]);
    assert_eq!(errors(&node.call(7, &list)), [TOPIC_DENIED]);
    node.grant_only(&[cluster(ClusterAction)]);
    assert_eq!(node.fetched(12, &fetch), [("t", 0, true), ("u", 0, true)]);
    assert_eq!(node.call(7, &list).topics[0].partitions[0].offset, 1);
    assert_eq!(errors(&node.call(12, &node.fetch())), [TOPIC_DENIED; 2], "not as a consumer");
}

#[test]
fn share_groups_fetch_and_acknowledge_only_allowed_topics() {
    let node = Secured::start();
    node.grant_only(&[group(Read), topic(Describe, "t")]);
    let mut request = request!(ShareFetch, group_id: Some("g".into()), member_id: Some("m".into()), max_records: 1);
    add(&mut request.topics).topic_id = node.node.parts().image.borrow().topic("t").unwrap().id;
    add(&mut request.topics[0].partitions);
    let mut client = node.node.client();
    let mut call = |request: &requests::ShareFetch| {
        let response: <requests::ShareFetch as Request>::Response = client.call(2, request);
        let partition = &response.responses[0].partitions[0];
        (partition.error_code, partition.acknowledge_error_code)
    };
    assert_eq!(call(&request), (TOPIC_DENIED, 0));
    request.share_session_epoch = 1;
    add(&mut request.topics[0].partitions[0].acknowledgement_batches).acknowledge_types = vec![1];
    assert_eq!(call(&request), (TOPIC_DENIED, TOPIC_DENIED));
}

#[test]
fn a_fetch_session_follows_changes_of_rights() {
    for version in [12, 18] {
        let (node, both) = (Secured::start(), [topic(Read, "t"), topic(Read, "u")]);
        node.grant_only(&both);
        let id =
            node.call(version, &requests::Fetch { session_epoch: 0, ..node.fetch() }).session_id;
        let next =
            |epoch| node.fetched(version, &request!(Fetch, session_id: id, session_epoch: epoch));
        assert_eq!(next(1), []);
        node.grant_only(&both[1..]);
        assert_eq!(next(2), [("t", TOPIC_DENIED, false)]);
        node.append();
        node.grant_only(&both[1..]);
        assert_eq!(next(3), [("t", TOPIC_DENIED, false), ("u", 0, true)]);
        node.grant_only(&both);
        assert_eq!(next(4), [("t", 0, true), ("u", 0, true)]);
    }
}

#[test]
fn other_requests_for_partitions_need_their_topic() {
    fn needs_one_of<Q: Request<Response: Debug>>(
        node: &mut Secured,
        request: &Q,
        rights: &[Right],
    ) {
        node.grant_only(&[]);
        node.rights.denied.lock().clear();
        node.refuses_in(Q::API.versions(), request, rights);
        assert_eq!(node.node.parts().partitions.get("t", 0).unwrap().offsets().log_start.0, 0);
        for right in rights.chunks(1) {
            node.grant_only(right);
            assert!(errors(&node.call(*Q::API.versions().end(), request)).is_empty(), "{}", Q::API);
        }
    }
    let mut node = Secured::start();
    node.append();
    let mut offsets = request!(ListOffsets, replica_id: -1);
    add(&mut offsets.topics).name = "t".into();
    add(&mut offsets.topics[0].partitions);
    needs_one_of(&mut node, &offsets, &[topic(Describe, "t")]);
    let mut epochs = request!(OffsetForLeaderEpoch);
    add(&mut epochs.topics).topic = "t".into();
    add(&mut epochs.topics[0].partitions);
    needs_one_of(&mut node, &epochs, &[cluster(ClusterAction), topic(Describe, "t")]);
    let mut producers = request!(DescribeProducers);
    add(&mut producers.topics).name = "t".into();
    add(&mut producers.topics[0].partition_indexes);
    needs_one_of(&mut node, &producers, &[topic(Read, "t")]);
    let mut deletion = request!(DeleteRecords, timeout_ms: 30_000);
    add(&mut deletion.topics).name = "t".into();
    add(&mut deletion.topics[0].partitions).offset = 1;
    needs_one_of(&mut node, &deletion, &[topic(Delete, "t")]);
}

#[test]
fn a_share_group_needs_the_rights_for_its_topics() {
    let node = Secured::start();
    node.create("__consumer_offsets");
    let mut join = request!(ShareGroupHeartbeat, group_id: "g".into(), member_id: "m".into());
    join.subscribed_topic_names = Some(vec!["t".into()]);
    node.grant_only(&[group(Read)]);
    assert_eq!(errors(&node.call(1, &join)), [TOPIC_DENIED]);
    node.grant_only(&[group(Read), topic(Describe, "t")]);
    let assignment = || node.call(1, &join).assignment;
    assert!(attempts().any(|()| assignment().is_some_and(|it| !it.topic_partitions.is_empty())));

    node.grant_only(&[group(Read), group(Describe), group(Delete)]);
    let describe = request!(ShareGroupDescribe, group_ids: vec!["g".into(), "h".into()]);
    assert_eq!(errors(&node.call(1, &describe)), [TOPIC_DENIED, GROUP_DENIED]);
    let mut offsets = request!(DescribeShareGroupOffsets);
    for (id, is_named) in [("g", false), ("g", true), ("h", true)] {
        let group = add(&mut offsets.groups);
        (group.group_id, group.topics) = (id.into(), is_named.then(Vec::new));
        for topic in group.topics.iter_mut().map(add) {
            (topic.topic_name, topic.partitions) = ("t".into(), vec![0]);
        }
    }
    let response = node.call(1, &offsets);
    assert_eq!(errors(&response), [TOPIC_DENIED, GROUP_DENIED]);
    assert!(response.groups[0].topics.is_empty());

    join.subscribed_topic_names = None;
    join.member_epoch = -1;
    assert_eq!(node.call(1, &join).error_code, 0);
    let mut alter = request!(AlterShareGroupOffsets, group_id: "g".into());
    add(&mut alter.topics).topic_name = "t".into();
    add(&mut alter.topics[0].partitions);
    assert_eq!(errors(&node.call(0, &alter)), [TOPIC_DENIED]);
    let mut delete = request!(DeleteShareGroupOffsets, group_id: "g".into());
    add(&mut delete.topics).topic_name = "t".into();
    assert_eq!(errors(&node.call(0, &delete)), [TOPIC_DENIED]);
}

/// The node's tasks need the table of partitions, so visibility cannot hide it from handlers.
#[test]
fn handlers_get_partitions_from_a_check() {
    // The first two have a rule for the cluster; the last two use a coordinator's own partition.
    const EXCEPTIONS: [&str; 4] = [
        "alter_replica_log_dirs.rs",
        "write_txn_markers.rs",
        "leadership.rs",
        "txn_offset_commit.rs",
    ];
    let mut paths = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("src")];
    while let Some(path) = paths.pop() {
        if path.ends_with("access") || EXCEPTIONS.iter().any(|file| path.ends_with(file)) {
            continue;
        }
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let code: String = std::fs::read_to_string(&path).unwrap().split_whitespace().collect();
            let uses_table =
                code.contains("broker.partitions") || code.contains("parts.partitions");
            assert!(!uses_table, "{} must use RequestContext::authorize_topic", path.display());
        }
    }
}
