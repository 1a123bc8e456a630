//! The memory that requests of one client can use, and that others need.

use bytes::Bytes;
use ottla_network::test_client::Client;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::messages::sync_group_request::SyncGroupRequest;
use ottla_protocol::{ErrorCode, Records};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_types::Timestamp;

use crate::testing::node::Node;

/// Two such frames exceed the budget.
const LARGE: usize = 90 << 20;

/// Longer than any test.
const HOUR: i32 = 3_600_000;

fn create(client: &mut Client, name: &str) -> i16 {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    client.call::<_, CreateTopicsResponse>(5, &request).topics[0].error_code
}

/// Produces a mebibyte of records. The client waits up to a minute.
fn produce(client: &mut Client) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(1), None, Some(&vec![7; 1_000_000]));
    let data = PartitionProduceData {
        index: 0,
        records: Some(Records::Bytes(batch.build().unwrap())),
        ..Default::default()
    };
    let topic =
        TopicProduceData { name: "t".into(), partition_data: vec![data], ..Default::default() };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..Default::default()
    };
    let answer: ProduceResponse = client.call(9, &request);
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
}

fn fetch() -> FetchRequest {
    let partition =
        FetchPartition { fetch_offset: 0, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic =
        FetchTopic { topic: "empty".into(), partitions: vec![partition], ..Default::default() };
    FetchRequest { max_wait_ms: HOUR, min_bytes: 1, topics: vec![topic], ..Default::default() }
}

fn join(group: &str, member: &str) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol {
        name: "p".into(),
        metadata: Bytes::from_static(b"m"),
        ..Default::default()
    };
    JoinGroupRequest {
        group_id: group.into(),
        member_id: member.into(),
        session_timeout_ms: 1_000_000,
        rebalance_timeout_ms: HOUR,
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    }
}

/// Requests that wait for other clients or for records do not keep their frames.
#[test]
fn waiting_requests_hold_no_request_memory() {
    let node = Node::start(&[("group.initial.rebalance.delay.ms", "0")]);
    let mut stranger = node.client();
    assert_eq!((create(&mut stranger, "t"), create(&mut stranger, "empty")), (0, 0));
    let find = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    while stranger.call::<_, FindCoordinatorResponse>(3, &find).error_code != 0 {}

    let mut parked = Vec::new();
    for _ in 0..2 {
        let mut client = node.client();
        client.send_padded(12, &fetch(), LARGE);
        parked.push(client);
    }
    produce(&mut stranger);

    // The second and third member wait until the first one joins again.
    let (mut first, mut second, mut third) = (node.client(), node.client(), node.client());
    let leader: JoinGroupResponse = first.call(2, &join("g", ""));
    second.send_padded(2, &join("g", ""), LARGE);
    third.send_padded(2, &join("g", ""), LARGE);
    produce(&mut stranger);

    let again: JoinGroupResponse = first.call(2, &join("g", &leader.member_id));
    assert_eq!((again.error_code, &again.leader), (0, &leader.member_id));
    // They wait for the assignment of the first one.
    for mut client in [second, third] {
        // A member that joins after the rebalance waits for the next one.
        if again.members.len() == 3 {
            let joined: JoinGroupResponse = client.receive(2).unwrap();
            let sync = SyncGroupRequest {
                group_id: "g".into(),
                generation_id: joined.generation_id,
                member_id: joined.member_id,
                ..Default::default()
            };
            client.send_padded(2, &sync, LARGE);
        }
        parked.push(client);
    }
    produce(&mut stranger);
}

/// Requests with many elements run one after another, but do not wait for those that wait.
#[test]
fn large_requests_run_while_others_wait() {
    let node = Node::start(&[]);
    let mut client = node.client();
    assert_eq!(create(&mut client, "empty"), 0);
    let mut request = fetch();
    // Only the first one exists, and gets no records.
    let partition = |partition| FetchPartition { partition, ..Default::default() };
    request.topics[0].partitions = (0..20_000).map(partition).collect();
    let mut waiting = [node.client(), node.client()];
    waiting.iter_mut().for_each(|client| client.send(12, &request));
    request.max_wait_ms = 0;
    // The first one may come before those that wait.
    for _ in 0..3 {
        let response: FetchResponse = client.call(12, &request);
        assert_eq!(response.responses[0].partitions.len(), 20_000);
    }
}

/// Changes that exceed the size of a metadata batch are an error, and the controller continues.
#[test]
fn changes_too_large_for_the_metadata_log_are_refused() {
    let node = Node::start(&[("metadata.log.segment.bytes", "8388608")]);
    let mut client = node.client();
    let config = |number: usize| AlterableConfig {
        name: format!("my.setting.{number}").into(),
        value: Some("x".repeat(32_000).into()),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: "1".into(),
        configs: (0..300).map(config).collect(),
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let answer: IncrementalAlterConfigsResponse = client.call(1, &request);
    assert_eq!(answer.responses[0].error_code, ErrorCode::PolicyViolation.code());
    assert_eq!(create(&mut client, "t"), 0);
}
