//! Quotas of a whole node. Their windows are long or their debts large, so that no test depends on
//! the speed of the machine.

use std::time::Duration;

use bytes::Bytes;
use ottla_network::test_client::{Client, decode, encode};
use ottla_protocol::apis::Api;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::requests;
use ottla_protocol::{Chunk, ErrorCode, Records, Request, Response, response};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_security::Principal;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_security::quota::QuotaKind;
use ottla_system::testing::attempts;
use ottla_types::Timestamp;

use super::encoded::raise_throttle_time;
use crate::forwarding::write_principal;
use crate::testing::node::Node;

const LIMITED: &str = "limited";
const THROTTLED: i16 = ErrorCode::ThrottlingQuotaExceeded as i16;

fn call<Q: Request>(client: &mut Client, version: i16, request: &Q) -> Q::Response {
    client.call(version, request)
}

fn limited(node: &Node) -> Client {
    let mut client = node.client();
    client.client_id = LIMITED;
    client
}

/// Sets or removes the quota of the client id [`LIMITED`], and waits until that is in force.
fn set_quota(node: &Node, kind: QuotaKind, value: Option<f64>) {
    let (entity_type, entity_name) = ("client-id".into(), Some(LIMITED.into()));
    let (key, remove) = (kind.key().into(), value.is_none());
    let entry = EntryData {
        entity: vec![EntityData { entity_type, entity_name, ..Default::default() }],
        ops: vec![OpData { key, value: value.unwrap_or(0.0), remove, ..Default::default() }],
        ..Default::default()
    };
    let request = requests::AlterClientQuotas { entries: vec![entry], ..Default::default() };
    assert_eq!(call(&mut node.client(), 1, &request).entries[0].error_code, 0);
    assert!(attempts().any(|()| node.parts().quotas.of(kind).is_some() != remove));
}

fn creation(topics: &[(&str, i32)]) -> requests::CreateTopics {
    let topics = topics.iter().map(|&(name, num_partitions)| CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    });
    requests::CreateTopics { topics: topics.collect(), timeout_ms: 60_000, ..Default::default() }
}

fn node_with_topic(settings: &[(&str, &str)]) -> Node {
    let node = Node::start(settings);
    assert_eq!(call(&mut node.client(), 7, &creation(&[("t", 1)])).topics[0].error_code, 0);
    node
}

fn produce(acks: i16) -> requests::Produce {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(1), None, Some(&[7; 100_000]));
    let records = Some(Records::Bytes(batch.build().unwrap()));
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    let topic = TopicProduceData { name: "t".into(), partition_data, ..Default::default() };
    requests::Produce { acks, timeout_ms: 60_000, topic_data: vec![topic], ..Default::default() }
}

fn fetch(fetch_offset: i64) -> requests::Fetch {
    let partition =
        FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "t".into(), partitions: vec![partition], ..Default::default() };
    requests::Fetch { topics: vec![topic], ..Default::default() }
}

fn record_bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|part| Some(part.records.as_ref()?.bytes()?.len())).sum()
}

fn is_muted(client: &mut Client) -> bool {
    client.send(0, &requests::ApiVersions::default());
    !client.is_ready(Duration::from_millis(200))
}

#[test]
fn a_producer_above_its_quota_is_told_and_muted_until_the_quota_is_removed() {
    let node = node_with_topic(&[]);
    set_quota(&node, QuotaKind::Produce, Some(500.0));
    let mut client = limited(&node);
    let response = call(&mut client, 9, &produce(1));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    assert!((100_000..=200_000).contains(&response.throttle_time_ms), "{response:?}");
    assert!(is_muted(&mut client));
    let mut silent = limited(&node);
    silent.send(9, &produce(0));
    assert!(is_muted(&mut silent));
    assert_eq!(call(&mut node.client(), 9, &produce(1)).throttle_time_ms, 0);
    set_quota(&node, QuotaKind::Produce, None);
    assert_eq!(call(&mut limited(&node), 9, &produce(1)).throttle_time_ms, 0);
}

#[test]
fn a_throttled_fetch_is_empty_and_its_session_skips_nothing() {
    let node = node_with_topic(&[]);
    for _ in 0..3 {
        call(&mut node.client(), 9, &produce(1));
    }
    set_quota(&node, QuotaKind::Fetch, Some(500.0));
    let first = call(&mut limited(&node), 12, &requests::Fetch { session_epoch: 0, ..fetch(0) });
    assert_eq!((record_bytes(&first) / 100_000, first.throttle_time_ms), (1, 0));

    let session_id = first.session_id;
    let mut client = limited(&node);
    let second =
        call(&mut client, 12, &requests::Fetch { session_id, session_epoch: 1, ..fetch(1) });
    assert_eq!((second.error_code, second.session_id, second.responses.len()), (0, session_id, 0));
    assert!(second.throttle_time_ms > 100_000 && is_muted(&mut client));
    for version in [3, 12] {
        let full = call(&mut limited(&node), version, &fetch(0));
        assert!(full.responses.is_empty() && full.throttle_time_ms > 100_000);
    }
    let debugging = call(&mut limited(&node), 12, &requests::Fetch { replica_id: -2, ..fetch(0) });
    assert!(debugging.responses.is_empty() && debugging.throttle_time_ms > 100_000);

    set_quota(&node, QuotaKind::Fetch, None);
    let unchanged = requests::Fetch { session_id, session_epoch: 2, ..Default::default() };
    assert_eq!(record_bytes(&call(&mut limited(&node), 12, &unchanged)) / 100_000, 2);
}

#[test]
fn request_time_throttles_clients_and_never_nodes() {
    let node = node_with_topic(&[("quota.window.size.seconds", "100")]);
    set_quota(&node, QuotaKind::Request, Some(1e-12));
    let metadata = requests::Metadata { topics: None, ..Default::default() };
    // The later responses come from the cache.
    for version in [12, 12, 12, 4, 4] {
        let mut client = limited(&node);
        let response = call(&mut client, version, &metadata);
        assert_eq!((response.throttle_time_ms, response.topics.len()), (100_000, 1));
    }
    let mut client = limited(&node);
    assert_eq!(
        call(&mut client, 12, &requests::Fetch { replica_id: 2, ..fetch(0) }).throttle_time_ms,
        0
    );
    let offsets = requests::ListOffsets { replica_id: 2, ..Default::default() };
    assert_eq!(call(&mut client, 7, &offsets).throttle_time_ms, 0);
    assert_eq!(call(&mut client, 4, &requests::AddPartitionsToTxn::default()).throttle_time_ms, 0);
    call(&mut client, 1, &requests::WriteTxnMarkers::default());
    client.send(9, &produce(0));
    assert_eq!(call(&mut client, 12, &fetch(0)).throttle_time_ms, 100_000);
    assert!(is_muted(&mut client));
    let mut of_node = Client::connect(node.controller_address());
    of_node.client_id = LIMITED;
    assert_eq!(call(&mut of_node, 7, &creation(&[("u", 1)])).throttle_time_ms, 0);
}

#[test]
fn a_node_is_not_throttled_when_it_asks_for_versions_again() {
    let node = Node::start(&[("quota.window.size.seconds", "100")]);
    set_quota(&node, QuotaKind::Request, Some(1e-12));
    let ask_twice = |software: &str| {
        let (client_software_name, client_software_version) = (software.into(), "1".into());
        let request = requests::ApiVersions {
            client_software_name,
            client_software_version,
            ..Default::default()
        };
        let mut client = limited(&node);
        [(); 2].map(|()| call(&mut client, 3, &request).throttle_time_ms)
    };
    assert_eq!([ask_twice("other"), ask_twice("ottla")], [[0, 100_000], [0, 0]]);
}

#[test]
fn an_address_can_open_the_connections_of_a_window_at_once() {
    let node = Node::start(&[("quota.window.num", "1001")]);
    let entry = EntryData {
        entity: vec![EntityData {
            entity_type: "ip".into(),
            entity_name: None,
            ..Default::default()
        }],
        ops: vec![OpData {
            key: "connection_creation_rate".into(),
            value: 1.0,
            ..Default::default()
        }],
        ..Default::default()
    };
    let request = requests::AlterClientQuotas { entries: vec![entry], ..Default::default() };
    assert_eq!(call(&mut node.client(), 1, &request).entries[0].error_code, 0);
    // The quota of the address is in force when a later one is.
    set_quota(&node, QuotaKind::Produce, Some(1.0));
    for _ in 0..50 {
        assert_eq!(call(&mut node.client(), 0, &requests::ApiVersions::default()).error_code, 0);
    }
}

#[test]
fn a_client_of_the_controller_has_its_quota_of_mutations() {
    let node = Node::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    set_quota(&node, QuotaKind::ControllerMutation, Some(0.01));
    let create = |names: [&str; 2]| {
        let mut client = Client::connect(node.controller_address());
        client.client_id = LIMITED;
        call(&mut client, 7, &creation(&names.map(|name| (name, 3)))).topics[1].error_code
    };
    assert_eq!(create(["a", "b"]), 0, "with ClusterAction");
    let of_other = AclCreation {
        resource_type: ResourceType::Cluster.code(),
        resource_name: CLUSTER_NAME.into(),
        principal: "User:node".into(),
        host: "*".into(),
        operation: Operation::All.code(),
        permission_type: 3,
        ..Default::default()
    };
    let request = requests::CreateAcls { creations: vec![of_other], ..Default::default() };
    assert_eq!(call(&mut node.client(), 3, &request).results[0].error_code, 0);
    assert_eq!(create(["c", "d"]), THROTTLED);
}

#[test]
fn waiting_is_no_request_time() {
    let node = node_with_topic(&[]);
    set_quota(&node, QuotaKind::Request, Some(100.0));
    let waiting = requests::Fetch { max_wait_ms: 1000, min_bytes: 1, ..fetch(0) };
    let percent = || {
        let quota = node.parts().quotas.of(QuotaKind::Request).unwrap();
        quota.usage(1, 100, node.parts().clock.monotonic()).first().map_or(0.0, |it| it.rate)
    };
    // A second of work is a tenth of the window. A loaded machine can interrupt some attempts.
    assert!(attempts().any(|()| {
        let before = percent();
        call(&mut limited(&node), 12, &waiting);
        (0.0..5.0).contains(&(percent() - before))
    }));
    assert!(percent() > 0.0);
}

#[test]
fn mutations_are_refused_in_new_versions_and_throttled_in_old_ones() {
    let node = node_with_topic(&[]);
    set_quota(&node, QuotaKind::ControllerMutation, Some(0.01));
    let topics = creation(&[("t", 9), ("a", 3), ("b", 1), ("bad name", 1)]);
    let mut client = limited(&node);
    let created = call(&mut client, 7, &topics);
    let errors: Vec<_> = created.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(errors, [36, 0, THROTTLED, 17]);
    assert!((200_000..=289_000).contains(&created.throttle_time_ms) && is_muted(&mut client));

    let more = CreatePartitionsTopic {
        name: "t".into(),
        count: 2,
        assignments: None,
        ..Default::default()
    };
    let growth =
        requests::CreatePartitions { topics: vec![more], timeout_ms: 60_000, ..Default::default() };
    let deletion = requests::DeleteTopics {
        topic_names: vec!["a".into()],
        timeout_ms: 60_000,
        ..Default::default()
    };
    assert_eq!(call(&mut limited(&node), 3, &growth).results[0].error_code, THROTTLED);
    assert_eq!(call(&mut limited(&node), 5, &deletion).responses[0].error_code, THROTTLED);
    let grown = call(&mut limited(&node), 2, &growth);
    assert_eq!(grown.results[0].error_code, 0);
    assert!((300_000..=389_000).contains(&grown.throttle_time_ms));
    let deleted = call(&mut limited(&node), 4, &deletion);
    assert_eq!(deleted.responses[0].error_code, 0);
    assert!((600_000..=689_000).contains(&deleted.throttle_time_ms));
}

#[test]
fn a_forwarded_mutation_is_throttled_and_its_envelope_is_not() {
    let node = Node::start(&[]);
    set_quota(&node, QuotaKind::ControllerMutation, Some(0.01));
    let envelope = requests::Envelope {
        request_data: encode(1, LIMITED, 7, &creation(&[("a", 3), ("b", 1)]), 0).split_off(4),
        request_principal: write_principal(&Principal::ANONYMOUS).ok(),
        client_host_address: Bytes::from_static(&[127, 0, 0, 1]),
        ..Default::default()
    };
    let mut broker = Client::connect(node.controller_address());
    let inner = call(&mut broker, 0, &envelope).response_data.unwrap();
    let created: <requests::CreateTopics as Request>::Response = decode(1, 7, inner);
    assert!(created.topics[1].error_code == THROTTLED && created.throttle_time_ms > 200_000);
    assert_eq!(call(&mut broker, 0, &requests::ApiVersions::default()).error_code, 0);
}

/// Compares the frames with those that the codec makes for the higher throttle time.
fn check_encoded<Q: Request>(api: Api) {
    let frame = |version, throttle_ms| {
        let mut response = Q::Response::default();
        response.set_throttle_time_ms(throttle_ms);
        response::encode(api, version, 1, &response).unwrap()
    };
    let bytes = |chunks: Vec<Chunk>| -> Vec<u8> {
        let parts = chunks.into_iter().map(|chunk| match chunk {
            Chunk::Bytes(bytes) => bytes,
            Chunk::Region(_) => unreachable!(),
        });
        parts.flatten().collect()
    };
    for version in api.versions() {
        for (stated, own) in [(0, 0), (3, 700), (700, 3)] {
            let own_time = Duration::from_millis(own as u64);
            let (raised, time) =
                raise_throttle_time(api, version, frame(version, stated), own_time);
            let (raised, has_field) =
                (bytes(raised), bytes(frame(version, 0)) != bytes(frame(version, 1)));
            assert_eq!(raised, bytes(frame(version, stated.max(own))), "{api} {version}");
            assert_eq!(time.as_millis() as i32, if has_field { stated.max(own) } else { own });
        }
    }
}

#[test]
fn encoded_responses_get_the_higher_throttle_time() {
    macro_rules! check {
        ($($api:ident)+) => { $(check_encoded::<requests::$api>(Api::$api);)+ };
    }
    check!(Metadata CreateTopics DeleteTopics CreatePartitions CreateAcls DeleteAcls ElectLeaders);
    check!(AlterPartitionReassignments ListPartitionReassignments AlterClientQuotas UpdateFeatures);
    check!(AlterUserScramCredentials UnregisterBroker UnregisterController DescribeQuorum);
    check!(AddRaftVoter RemoveRaftVoter);
}
