//! Responses of a whole broker to unusual requests: codes, messages and missing fields are those of
//! Apache Kafka 4.4.0.

use ottla_network::test_client::Client;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignableTopic,
};
use ottla_protocol::messages::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse;
use ottla_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ottla_protocol::messages::delete_records_response::DeleteRecordsResponse;
use ottla_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use ottla_protocol::messages::delete_topics_response::DeleteTopicsResponse;
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResponse, DescribeConfigsResult,
};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsRequest, ListOffsetsTopic};
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_protocol::messages::list_partition_reassignments_response::ListPartitionReassignmentsResponse;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::offset_delete_response::OffsetDeleteResponse;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use ottla_protocol::messages::sync_group_request::SyncGroupRequest;
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla_protocol::messages::update_features_response::UpdateFeaturesResponse;
use ottla_types::TopicId;
use uuid::Uuid;

use crate::testing::node::Node;

fn create(client: &mut Client, name: &str, policy: &str, timeout_ms: i32) -> (i16, TopicId) {
    let policy = CreatableTopicConfig {
        name: "cleanup.policy".into(),
        value: Some(policy.into()),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![policy],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms, ..Default::default() };
    let response: CreateTopicsResponse = client.call(7, &request);
    (response.topics[0].error_code, response.topics[0].topic_id)
}

fn delete(client: &mut Client, name: &str, timeout_ms: i32) -> i16 {
    let topic_names = vec![name.into()];
    let request = DeleteTopicsRequest { topic_names, timeout_ms, ..Default::default() };
    let response: DeleteTopicsResponse = client.call(5, &request);
    response.responses[0].error_code
}

/// Waits until the group coordinator is available.
fn find_coordinator(client: &mut Client) {
    let request =
        FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() };
    while client.call::<_, FindCoordinatorResponse>(4, &request).coordinators[0].error_code != 0 {}
}

/// Commits offset 0 of a topic for group `g`.
fn commit(client: &mut Client, topic: &str) {
    let topic = OffsetCommitRequestTopic {
        name: topic.into(),
        partitions: vec![OffsetCommitRequestPartition::default()],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let response: OffsetCommitResponse = client.call(7, &request);
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

#[test]
fn a_timeout_of_zero_changes_nothing() {
    let node = Node::start(&[]);
    let mut client = node.client();
    assert_eq!(create(&mut client, "t", "delete", 0).0, ErrorCode::RequestTimedOut.code());
    assert_eq!(create(&mut client, "t", "delete", 1).0, 0, "not created before");
    assert_eq!(delete(&mut client, "t", -1), ErrorCode::RequestTimedOut.code());
    assert_eq!(delete(&mut client, "t", 1), 0, "not deleted before");
}

#[test]
fn messages_are_null_or_empty_as_in_kafka() {
    let node = Node::start(&[]);
    let mut client = node.client();
    for (topics, text) in [(vec![], Some("")), (vec![ReassignableTopic::default()], None)] {
        let request =
            AlterPartitionReassignmentsRequest { timeout_ms: 1000, topics, ..Default::default() };
        let response: AlterPartitionReassignmentsResponse = client.call(1, &request);
        assert_eq!((response.error_code, response.error_message.as_deref()), (0, text));
    }
    let request = ListPartitionReassignmentsRequest::default();
    let response: ListPartitionReassignmentsResponse = client.call(0, &request);
    assert_eq!((response.error_code, response.error_message), (0, None));
    for version in [1, 2] {
        let request = UpdateFeaturesRequest { validate_only: true, ..Default::default() };
        let response: UpdateFeaturesResponse = client.call(version, &request);
        assert_eq!((response.error_code, response.error_message), (0, None));
    }
    let mut describe = |resource_type: &[i8]| {
        let named = |resource_type: &i8| DescribeConfigsResource {
            resource_type: *resource_type,
            resource_name: "1".into(),
            ..Default::default()
        };
        let resources = resource_type.iter().map(named).collect();
        let request = DescribeConfigsRequest { resources, ..Default::default() };
        let response: DescribeConfigsResponse = client.call(4, &request);
        let told = |result: &_| {
            let DescribeConfigsResult { error_code, error_message, .. } = result;
            (*error_code, error_message.as_ref().map(|text| text.len()))
        };
        response.results.iter().map(told).collect::<Vec<_>>()
    };
    assert_eq!(describe(&[4, 2]), [(0, Some(0)), (3, Some(0))]);
    let spoiled = (
        ErrorCode::InvalidRequest.code(),
        Some(ottla_broker::error_code::INVALID_REQUEST_TEXT.len()),
    );
    assert_eq!(describe(&[4, 99]), [spoiled, spoiled]);
}

#[test]
fn a_zero_topic_id_is_unknown_to_groups() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let partition = OffsetCommitRequestPartition::default();
    let topic = OffsetCommitRequestTopic {
        topic_id: Uuid::nil(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let response: OffsetCommitResponse = client.call(10, &request);
    let unknown = ErrorCode::UnknownTopicId.code();
    assert_eq!(response.topics[0].partitions[0].error_code, unknown);

    let topic = OffsetFetchRequestTopics {
        topic_id: Uuid::nil(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: "g".into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    find_coordinator(&mut client);
    let response: OffsetFetchResponse = client.call(10, &request);
    assert_eq!(response.groups[0].topics[0].partitions[0].error_code, unknown);
}

#[test]
fn offsets_are_returned_by_topic() {
    let node = Node::start(&[]);
    let mut client = node.client();
    find_coordinator(&mut client);
    let asked = [("a", vec![1, 0]), ("b", vec![])];
    let topics = asked.iter().map(|(name, partitions)| OffsetFetchRequestTopics {
        name: (*name).into(),
        partition_indexes: partitions.clone(),
        ..Default::default()
    });
    let group = OffsetFetchRequestGroup {
        group_id: "g".into(),
        topics: Some(topics.collect()),
        ..Default::default()
    };
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    let response: OffsetFetchResponse = client.call(9, &request);
    let told = response.groups[0].topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|part| part.partition_index).collect();
        (topic.name.as_str(), partitions)
    });
    assert_eq!(told.collect::<Vec<_>>(), asked);
}

#[test]
fn the_response_contains_the_settings_of_a_new_topic_unchanged() {
    let node = Node::start(&[]);
    let setting = CreatableTopicConfig {
        name: "min.cleanable.dirty.ratio".into(),
        value: Some("1".into()),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![setting],
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    let response: CreateTopicsResponse = node.client().call(7, &request);
    let told = response.topics[0].configs.iter().flatten();
    let told = told.filter(|config| &*config.name == "min.cleanable.dirty.ratio");
    assert_eq!(told.map(|config| config.value.as_deref()).collect::<Vec<_>>(), [Some("1")]);
}

#[test]
fn topics_without_partitions_are_not_in_the_response() {
    let node = Node::start(&[]);
    let mut client = node.client();
    assert_eq!(create(&mut client, "t", "delete", 1000).0, 0);
    let topics = vec![ListOffsetsTopic { name: "t".into(), ..Default::default() }];
    let request = ListOffsetsRequest { topics, ..Default::default() };
    let response: ListOffsetsResponse = client.call(7, &request);
    assert_eq!(response.topics, []);
    let topics = vec![DeleteRecordsTopic { name: "t".into(), ..Default::default() }];
    let request = DeleteRecordsRequest { topics, ..Default::default() };
    let response: DeleteRecordsResponse = client.call(2, &request);
    assert_eq!(response.topics, []);
    let topics = ["t", "unknown"]
        .map(|name| OffsetCommitRequestTopic { name: name.into(), ..Default::default() })
        .to_vec();
    let request = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    let response: OffsetCommitResponse = client.call(7, &request);
    let answered = response.topics.iter().map(|topic| &*topic.name);
    assert_eq!(answered.collect::<Vec<_>>(), ["unknown"]);
    find_coordinator(&mut client);
    commit(&mut client, "t");
    let topics = ["t", "unknown"]
        .map(|name| OffsetDeleteRequestTopic { name: name.into(), ..Default::default() })
        .to_vec();
    let request = OffsetDeleteRequest { group_id: "g".into(), topics };
    let response: OffsetDeleteResponse = client.call(0, &request);
    let answered = response.topics.iter().map(|topic| &*topic.name);
    assert_eq!(answered.collect::<Vec<_>>(), ["unknown"]);
}

#[test]
fn a_sync_without_a_protocol_is_refused_before_its_group_is_looked_at() {
    let node = Node::start(&[]);
    let response: SyncGroupResponse = node.client().call(5, &SyncGroupRequest::default());
    assert_eq!(response.error_code, ErrorCode::InconsistentGroupProtocol.code());
}

#[test]
fn the_last_update_of_a_repeated_feature_counts() {
    let node = Node::start(&[]);
    let update = |max_version_level| FeatureUpdateKey {
        feature: "no.such".into(),
        max_version_level,
        upgrade_type: 1,
        ..Default::default()
    };
    let feature_updates = vec![update(98), update(99)];
    let request =
        UpdateFeaturesRequest { feature_updates, validate_only: true, ..Default::default() };
    let response: UpdateFeaturesResponse = node.client().call(1, &request);
    let text = response.error_message.unwrap();
    assert!(text.contains("Invalid update version 99"), "{}", text.as_str());
}

#[test]
fn delete_records_is_refused_only_for_compacted_topics() {
    let node = Node::start(&[]);
    let mut client = node.client();
    for (policy, code) in [("", 0), ("compact,delete", 0), ("compact", 44)] {
        let name = format!("t{}", policy.len());
        assert_eq!(create(&mut client, &name, policy, 1000).0, 0);
        let all = DeleteRecordsPartition { offset: -1, ..Default::default() };
        let topic = DeleteRecordsTopic {
            name: name.as_str().into(),
            partitions: vec![all],
            ..Default::default()
        };
        let request =
            DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
        let response: DeleteRecordsResponse = client.call(2, &request);
        assert_eq!(response.topics[0].partitions[0].error_code, code, "{policy:?}");
    }
}

#[test]
fn a_fetch_session_reports_a_deleted_topic() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let (_, id) = create(&mut client, "t", "delete", 1000);
    let fetch = |client: &mut Client, session_id, session_epoch, offset| {
        let partition = FetchPartition { fetch_offset: offset, ..Default::default() };
        let topic = FetchTopic { topic_id: id, partitions: vec![partition], ..Default::default() };
        let request =
            FetchRequest { session_id, session_epoch, topics: vec![topic], ..Default::default() };
        let response: FetchResponse = client.call(13, &request);
        let part = &response.responses[0].partitions[0];
        let lists_transactions = part.aborted_transactions.is_some();
        (response.session_id, ErrorCode::from_code(part.error_code).unwrap(), lists_transactions)
    };
    let (session, error, lists) = fetch(&mut client, 0, 0, 7);
    assert_eq!((error, lists), (ErrorCode::OffsetOutOfRange, false));
    assert_eq!(delete(&mut client, "t", 1000), 0);
    let gone = (session, ErrorCode::UnknownTopicOrPartition, true);
    assert_eq!(fetch(&mut client, session, 1, 0), gone);
    assert_eq!(fetch(&mut client, 0, -1, 0), (0, ErrorCode::UnknownTopicId, true));
    create(&mut client, "t", "delete", 1000);
    let another = (session, ErrorCode::InconsistentTopicId, false);
    assert_eq!(fetch(&mut client, session, 2, 0), another);
}
