//! Health and metrics of a whole broker over HTTP.

pub mod faults;
mod readiness;
mod view;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::ClientError;
use ottla_client::share_consumer::{Acknowledgement, ShareConsumer, ShareSettings};
use ottla_client::share_groups::alter_offsets;
use ottla_network::test_client::Client;
use ottla_protocol::messages::fetch_request::{
    FetchPartition, FetchRequest, FetchTopic, ForgottenTopic,
};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::{ErrorCode, Records};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::testing::attempts;
use ottla_types::{SortedSet, Timestamp, TopicPartition};

use crate::testing::node::Node;

const RECORDS: usize = 3;

/// The response to a request that is given without its version.
pub fn ask(node: &Node, request: &str) -> String {
    ask_with(node, request, "Host: localhost")
}

/// The same with these headers.
pub fn ask_with(node: &Node, request: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(node.http_address()).unwrap();
    write!(stream, "{request} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

/// Writes a batch to the first partition of a topic, which is created if it does not exist.
pub fn produce(client: &mut Client, topic: &str, batch: Bytes) {
    assert_eq!(try_produce(client, topic, batch), 0);
}

/// The same, which returns the error code.
fn try_produce(client: &mut Client, topic: &str, batch: Bytes) -> i16 {
    let named = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
    let metadata = MetadataRequest {
        topics: Some(vec![named]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    while client.call::<_, MetadataResponse>(9, &metadata).topics[0].error_code != 0 {}
    let records = Some(Records::Bytes(batch));
    let data = PartitionProduceData { index: 0, records, ..Default::default() };
    let data =
        TopicProduceData { name: topic.into(), partition_data: vec![data], ..Default::default() };
    let produce =
        ProduceRequest { acks: -1, timeout_ms: 1000, topic_data: vec![data], ..Default::default() };
    let produced: ProduceResponse = client.call(9, &produce);
    produced.responses[0].partition_responses[0].error_code
}

fn one_record(key: Option<&[u8]>, value: &[u8]) -> Bytes {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(1), key, Some(value));
    batch.build().unwrap()
}

/// A fetch from the start of the first partitions of a topic.
fn fetch_of(topic: &str, partitions: i32) -> FetchRequest {
    let part = |partition| FetchPartition {
        partition,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let partitions = (0..partitions).map(part).collect();
    let topic = FetchTopic { topic: topic.into(), partitions, ..Default::default() };
    FetchRequest { max_bytes: 1 << 20, topics: vec![topic], ..Default::default() }
}

/// The present values of these series.
fn values<const N: usize>(node: &Node, series: [&str; N]) -> [f64; N] {
    let answer = ask(node, "GET /metrics");
    series.map(|series| {
        let value = answer.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("{series}\n{answer}")).parse().unwrap()
    })
}

/// Writes records to a topic, reads them, and commits the offset after the first.
pub fn use_topic(client: &mut Client, topic: &str, group: &str) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for _ in 0..RECORDS {
        batch.append(Timestamp(1), None, Some(b"value"));
    }
    produce(client, topic, batch.build().unwrap());
    let _: FetchResponse = client.call(11, &fetch_of(topic, 1));
    let part = OffsetCommitRequestPartition { committed_offset: 1, ..Default::default() };
    let part = OffsetCommitRequestTopic {
        name: topic.into(),
        partitions: vec![part],
        ..Default::default()
    };
    let commit = OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![part],
        ..Default::default()
    };
    // The first lookup of a coordinator creates the topic of committed offsets.
    let find = FindCoordinatorRequest { key: group.into(), ..Default::default() };
    while client.call::<_, FindCoordinatorResponse>(2, &find).error_code != 0 {}
    while client.call::<_, OffsetCommitResponse>(8, &commit).topics[0].partitions[0].error_code != 0
    {
    }
}

#[test]
fn metrics_of_topics_requests_and_groups() {
    let node = Node::start(&[
        ("ottla.http.listener", "127.0.0.1:0"),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "1"),
    ]);
    use_topic(&mut node.client(), "orders", "a \"quoted\" group");
    let answer = ask(&node, "GET /metrics");
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    for line in [
        "kafka_server_kafkaserver_brokerstate 3",
        "kafka_server_raftmetrics_current_leader 1",
        "kafka_server_raftmetrics_current_state{current_state=\"leader\"} 1",
        "kafka_server_replicamanager_underreplicatedpartitions 0",
        "kafka_server_brokertopicmetrics_messagesin_total{topic=\"orders\"} 3",
        "kafka_server_brokertopicmetrics_totalproducerequests_total{topic=\"orders\"} 1",
        "kafka_server_brokertopicmetrics_totalfetchrequests_total{topic=\"orders\"} 1",
        "kafka_server_raftmetrics_current_vote 1",
        "kafka_topic_partitions{topic=\"orders\"} 1",
        "ottla_consumergroup_lag_complete 1",
        "kafka_network_requestmetrics_requests_total{request=\"FetchConsumer\"} 1",
        "kafka_log_log_logendoffset{topic=\"orders\",partition=\"0\"} 3",
        "kafka_consumergroup_lag{consumergroup=\"a \\\"quoted\\\" group\",topic=\"orders\",partition=\"0\"} 2",
        "kafka_controller_kafkacontroller_globaltopiccount 2",
    ] {
        assert!(
            answer.lines().any(|seen| seen == line || seen == format!("{line}.0")),
            "{line}\n{answer}"
        );
    }
    let sent = "kafka_server_brokertopicmetrics_bytesout_total{topic=\"orders\"} ";
    let sent = answer.lines().find_map(|line| line.strip_prefix(sent)).unwrap();
    assert!(sent.parse::<u64>().unwrap() > 60, "{sent}");
    assert!(answer.contains(
        "kafka_network_requestmetrics_totaltimems{request=\"Produce\",quantile=\"0.99\"} "
    ));
}

/// A broker with the topic `jobs`, and a member of the share group `<b>workers` that has accepted
/// the first of its records and rejected the second.
pub fn with_share_group() -> (Node, ShareConsumer) {
    let node = Node::start(&[
        ("ottla.http.listener", "127.0.0.1:0"),
        ("ottla.http.view.write.enable", "true"),
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ]);
    use_topic(&mut node.client(), "jobs", "readers");
    let (mut client, group) = (ottla_client::Client::of(node.address()), "<b>workers");
    alter_offsets(&mut client, group, &[(TopicPartition::new("jobs", 0), 0)].into()).unwrap();
    let mut consumer = ShareConsumer::new(client, "jobs", ShareSettings::new(group)).unwrap();
    let mut delivery =
        attempts().find_map(|()| consumer.poll(Duration::MAX).unwrap().pop()).unwrap();
    let mut verdicts = [Acknowledgement::Accept, Acknowledgement::Reject].into_iter();
    delivery.read(|_, _, _| Ok::<_, ClientError>(verdicts.next())).unwrap();
    consumer.acknowledge(&mut delivery);
    (node, consumer)
}

#[test]
fn metrics_of_share_groups() {
    let (node, mut consumer) = with_share_group();
    let lines = [
        "kafka_server_group_coordinator_metrics_group_count{protocol=\"classic\"} 1",
        "kafka_server_group_coordinator_metrics_share_group_count{state=\"Stable\"} 1",
        "kafka_consumergroup_members{consumergroup=\"readers\"} 0",
        "ottla_sharegroup_members{sharegroup=\"<b>workers\"} 1",
        "ottla_sharegroup_lag{sharegroup=\"<b>workers\",topic=\"jobs\",partition=\"0\"} 1",
        "kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType=\"Reject\"} 1",
        "ottla_share_acquired_records_total 3",
        "ottla_sharegroup_lag_complete 1",
        "ottla_consumergroup_lag_complete 1",
    ];
    let mut missing = Vec::new();
    let has_all = attempts().any(|()| {
        consumer.keep_alive().unwrap();
        let answer = ask(&node, "GET /metrics");
        let is_seen = |line: &str| answer.lines().any(|it| it.trim_end_matches(".0") == line);
        missing = lines.into_iter().filter(|line| !is_seen(line)).collect();
        missing.is_empty()
    });
    assert!(has_all, "{missing:?}");
    let rebalances = "kafka_server_group_coordinator_metrics_share_group_rebalance_count";
    assert!(values(&node, [rebalances])[0] > 0.0);
}

#[test]
fn a_fetch_counts_for_each_partition_of_its_session() {
    let node = Node::start(&[("ottla.http.listener", "127.0.0.1:0"), ("num.partitions", "3")]);
    let mut client = node.client();
    produce(&mut client, "orders", one_record(None, b"value"));
    let counted = || values(&node, ["kafka_server_brokertopicmetrics_totalfetchrequests_total"])[0];
    let opening = FetchRequest { session_epoch: 0, ..fetch_of("orders", 2) };
    let session_id = client.call::<_, FetchResponse>(11, &opening).session_id;
    let mut next = |session_epoch, request| {
        let request = FetchRequest { session_id, session_epoch, ..request };
        assert_eq!(client.call::<_, FetchResponse>(11, &request).error_code, 0);
    };
    next(1, FetchRequest::default());
    next(2, FetchRequest::default());
    assert_eq!([counted(), counted()], [6.0; 2], "one of the two is idle");
    next(3, fetch_of("orders", 3));
    let forgotten =
        ForgottenTopic { topic: "orders".into(), partitions: vec![0], ..Default::default() };
    next(4, FetchRequest { forgotten_topics_data: vec![forgotten], ..Default::default() });
    // This ends the session.
    next(-1, fetch_of("orders", 1));
    assert_eq!(counted(), 6.0 + 3.0 + 2.0 + 1.0);
}

#[test]
fn only_unexpected_errors_count_as_failed_requests() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(&[
        ("ottla.http.listener", "127.0.0.1:0"),
        ("log.dirs", directory.path().to_str().unwrap()),
        ("log.cleanup.policy", "compact"),
        ("message.max.bytes", "1000"),
    ]);
    let mut client = node.client();
    for (batch, error) in [
        (one_record(Some(b"key"), b"first"), ErrorCode::None),
        (one_record(Some(b"key"), b"second"), ErrorCode::None),
        (one_record(Some(b"key"), &[0; 1000]), ErrorCode::MessageTooLarge),
        (one_record(None, b"no key"), ErrorCode::InvalidRecord),
    ] {
        assert_eq!(try_produce(&mut client, "orders", batch), error.code());
    }
    let mut fetch = |fetch_offset| {
        let mut request = fetch_of("orders", 1);
        request.topics[0].partitions[0].fetch_offset = fetch_offset;
        client.call::<_, FetchResponse>(11, &request).responses[0].partitions[0].error_code
    };
    assert_eq!(fetch(9), ErrorCode::OffsetOutOfRange.code());
    let segment = directory.path().join("orders-0/00000000000000000000.log");
    let segment = std::fs::File::options().write(true).open(segment).unwrap();
    std::io::Write::write_all(&mut &segment, &[0xff; 20]).unwrap();
    // The error is retriable until the broker knows that there is no other copy.
    let retries = attempts().position(|()| fetch(0) == ErrorCode::CorruptMessage.code()).unwrap();
    let failed = 1.0 + retries as f64;
    let names = ["totalproduce", "failedproduce", "totalfetch", "failedfetch"].map(|name| {
        format!("kafka_server_brokertopicmetrics_{name}requests_total{{topic=\"orders\"}}")
    });
    assert_eq!(
        values(&node, names.each_ref().map(String::as_str)),
        [4.0, 1.0, 1.0 + failed, failed]
    );
}

#[test]
fn replicas_in_a_failed_directory_are_offline() {
    let directory = tempfile::tempdir().unwrap();
    let log_dirs = format!("{0}/first,{0}/second", directory.path().display());
    let node = Node::start(&[
        ("ottla.http.listener", "127.0.0.1:0"),
        ("log.dirs", &log_dirs),
        ("num.partitions", "2"),
    ]);
    produce(&mut node.client(), "orders", one_record(None, b"value"));
    let health = node.parts().log_store.directories()[1].health();
    let _ = health.explain(directory.path(), std::io::Error::other("the disk has failed"));
    let series = [
        "kafka_log_logmanager_offlinelogdirectorycount",
        "kafka_server_replicamanager_offlinereplicacount",
        "kafka_server_replicamanager_leadercount",
        "kafka_server_replicamanager_partitioncount",
    ];
    assert_eq!(values(&node, series), [1.0, 1.0, 1.0, 2.0]);
}

#[test]
fn the_dashboard_asks_for_metrics_that_exist() {
    let node = Node::start(&[
        ("ottla.http.listener", "127.0.0.1:0"),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "1"),
    ]);
    use_topic(&mut node.client(), "orders", "readers");
    let dashboard = include_str!("../../../config/grafana-dashboard.json");
    let words = dashboard.split(|character: char| !character.is_alphanumeric() && character != '_');
    let asked: SortedSet<_> = words.filter(|word| word.starts_with("kafka_")).collect();
    assert!(asked.len() > 10, "{asked:?}");
    let answer = ask(&node, "GET /metrics");
    let given: SortedSet<_> =
        answer.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
    assert_eq!(asked.difference(&given).collect::<Vec<_>>(), Vec::<&&str>::new());
}

#[test]
fn health_is_served_and_unknown_paths_are_refused() {
    let node = Node::start(&[("ottla.http.listener", "127.0.0.1:0")]);
    assert!(ask(&node, "GET /health").ends_with("\r\n\r\nRUNNING\n"));
    assert!(ask(&node, "GET /ready").starts_with("HTTP/1.1 200 "));
    assert!(ask(&node, "GET /other").starts_with("HTTP/1.1 404 "));
    assert!(ask(&node, "POST /health").starts_with("HTTP/1.1 405 "));
    assert!(ask(&node, "nonsense").starts_with("HTTP/1.1 400 "));
}

#[test]
fn a_kafka_client_gets_no_response_from_an_http_port_and_causes_a_hint() {
    let node = Node::start(&[
        ("ottla.http.listener", "127.0.0.1:0"),
        ("ottla.schema.registry.listener", "127.0.0.1:0"),
        ("ottla.hints.enable", "true"),
    ]);
    let registry = node.process().schema_registry_url().unwrap().replace("localhost", "127.0.0.1");
    let registry = registry.trim_start_matches("http://").parse().unwrap();
    for address in [node.http_address(), registry] {
        let mut stream = TcpStream::connect(address).unwrap();
        let api_versions = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0];
        stream.write_all(&api_versions).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert_eq!(response, "");
        let hints = ask(&node, "GET /hints");
        let expected = format!("connects to port {}, which serves HTTP", address.port());
        assert!(hints.contains(&expected), "{hints}");
    }
}
