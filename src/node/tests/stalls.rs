//! Whole nodes whose writes are slow or hang. The tests assert what happens while a write is held, and
//! never how long something takes.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::path::PathBuf;

use ottla_config::Sources;
use ottla_network::test_client::Client;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest,
};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use ottla_protocol::messages::delete_topics_response::DeleteTopicsResponse;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::messages::requests;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use ottla_protocol::messages::write_txn_markers_response::WriteTxnMarkersResponse;
use ottla_protocol::{ErrorCode, Records};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::sys::clock::SystemClock;
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_types::{BrokerId, Offset, Timestamp};

use super::super::*;
use super::{client, software};

const PRODUCE_VERSION: i16 = 9;

/// A node with its data and its metadata in separate directories of a disk in memory.
struct StalledNode {
    broker: Broker,
    disk: MemoryDisk,
}

impl StalledNode {
    async fn start(settings: &[(&str, &str)]) -> Self {
        let common = [
            ("log.dirs", "/data"),
            ("metadata.log.dir", "/metadata"),
            ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
            ("broker.heartbeat.interval.ms", "20"),
            ("broker.session.timeout.ms", "600000"),
        ];
        let owned = |(key, value): &(&str, &str)| (key.to_string(), value.to_string());
        let overrides = common.iter().chain(settings).map(owned).collect();
        let env = vec![owned(&("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"))];
        let config = Config::load(Sources { file: None, env, overrides }).unwrap();
        let disk = MemoryDisk::new();
        let platform = Platform { disk: disk.shared(), ..system_platform() };
        Self { broker: Broker::start_on(config, &platform).await.unwrap(), disk }
    }

    /// Creates a topic with three partitions on this node.
    fn create(&self, topic: &str) {
        assert_eq!(create_on(&mut client(&self.broker), topic, self.broker.node_id()), 0);
        wait_until(|| self.broker.parts().partitions.get(topic, 2).is_ok_and(|it| it.is_leader()));
    }

    /// Holds the writes to these partitions, and lets all others continue.
    fn hold(&self, topic: &str, partitions: &[i32]) {
        let segment = |index| PathBuf::from(format!("/data/{topic}-{index}/{:020}.log", 0));
        self.disk.stall_writes(&Vec::from_iter(partitions.iter().map(segment)));
    }

    /// Sends a Produce to the first partition, and returns when its write hangs.
    fn hang(&self, topic: &str) -> Client {
        let mut producer = client(&self.broker);
        self.hold(topic, &[0]);
        producer.send(PRODUCE_VERSION, &produce(topic, &[0], 1));
        wait_until(|| self.disk.waits() == 1);
        producer
    }

    /// Makes the write to partition 0 of topic `t` slow, and returns when the write to partition 1 hangs.
    fn slow_write_then_hung_write(&self, send: impl FnOnce()) {
        self.hold("t", &[0, 1]);
        send();
        wait_until(|| self.disk.waits() == 1);
        pause(Duration::from_millis(20));
        self.hold("t", &[1]);
        wait_until(|| self.disk.waits() == 2);
    }

    /// Checks that each network thread serves a new connection.
    fn assert_serves_other_clients(&self) {
        for _ in self.broker.threads.for_brokers() {
            let response: ApiVersionsResponse = client(&self.broker).call(4, &software());
            assert_eq!(response.error_code, 0);
        }
    }

    fn log_end(&self, topic: &str, partition: i32) -> Offset {
        self.broker.parts().partitions.get(topic, partition).unwrap().offsets().log_end
    }

    /// Sends an HTTP request, and returns its connection.
    fn get(&self, path: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.broker.http_address().unwrap()).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    async fn stop(self) {
        self.disk.stall_writes(&[]);
        self.broker.stop().await;
    }
}

#[expect(clippy::disallowed_methods, reason = "the test's own runtime must not drive any socket")]
fn pause(time: Duration) {
    std::thread::sleep(time);
}

#[track_caller]
fn wait_until(holds: impl Fn() -> bool) {
    let clock = SystemClock::shared();
    while !holds() {
        assert!(clock.monotonic() < Duration::from_secs(30), "the condition does not come true");
        pause(Duration::from_millis(1));
    }
}

#[track_caller]
fn assert_ok(mut stream: TcpStream) {
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response:?}");
}

fn create_on(client: &mut Client, name: &str, broker: i32) -> i16 {
    let assignment = |partition_index| CreatableReplicaAssignment {
        partition_index,
        broker_ids: vec![broker],
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..3).map(assignment).collect(),
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    client.call::<_, CreateTopicsResponse>(7, &request).topics[0].error_code
}

/// A request with one record for each of the partitions.
fn produce(topic: &str, partitions: &[i32], acks: i16) -> ProduceRequest {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(Timestamp(1_000), None, Some(b"value"));
    let records = Some(Records::Bytes(builder.build().unwrap()));
    let part =
        |&index| PartitionProduceData { index, records: records.clone(), ..Default::default() };
    let partition_data = partitions.iter().map(part).collect();
    let topic = TopicProduceData { name: topic.into(), partition_data, ..Default::default() };
    // A topic without partitions shifts the positions in the response.
    let empty = TopicProduceData { name: "empty".into(), ..Default::default() };
    let topic_data = if partitions.len() > 1 { vec![empty, topic] } else { vec![topic] };
    ProduceRequest { acks, timeout_ms: 30_000, topic_data, ..Default::default() }
}

/// Reads the response with this correlation id: the index, error code and offset of each partition.
fn produced(client: &mut Client, correlation_id: i32) -> Vec<(i32, i16, i64)> {
    client.expect_correlation(correlation_id);
    let response: ProduceResponse = client.receive(PRODUCE_VERSION).unwrap();
    let parts = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    parts.map(|part| (part.index, part.error_code, part.base_offset)).collect()
}

#[tokio::test]
async fn after_a_slow_write_the_rest_of_a_produce_leaves_the_network_thread() {
    let node = StalledNode::start(&[]).await;
    node.create("t");
    let mut producer = client(&node.broker);
    node.slow_write_then_hung_write(|| {
        producer.send(PRODUCE_VERSION, &produce("t", &[0, 1, 7, 2], -1));
        producer.send(PRODUCE_VERSION, &produce("t", &[2], -1));
    });
    node.assert_serves_other_clients();
    assert_eq!(node.log_end("t", 2), Offset(0), "no append overtakes the one that hangs");

    node.hold("t", &[]);
    assert_eq!(produced(&mut producer, 1), [(0, 0, 0), (1, 0, 0), (7, 3, -1), (2, 0, 0)]);
    assert_eq!(produced(&mut producer, 2), [(2, 0, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn slow_writes_without_acks_are_completed_after_the_producer_has_disconnected() {
    let node = StalledNode::start(&[]).await;
    node.create("t");
    node.slow_write_then_hung_write(|| {
        let mut producer = client(&node.broker);
        for partitions in [&[0][..], &[1], &[1, 2], &[2]] {
            producer.send(PRODUCE_VERSION, &produce("t", partitions, 0));
        }
    });
    // This also gives the producer's thread the time to notice the disconnect.
    node.assert_serves_other_clients();

    node.hold("t", &[]);
    wait_until(|| [0, 1, 2].map(|index| node.log_end("t", index).0) == [1, 2, 2]);
    node.stop().await;
}

#[tokio::test]
async fn slow_writes_without_acks_are_completed_although_other_responses_cannot_be_sent() {
    let node = StalledNode::start(&[]).await;
    node.create("t");
    node.slow_write_then_hung_write(|| {
        let mut producer = client(&node.broker);
        producer.send(PRODUCE_VERSION, &produce("t", &[0, 1], 0));
        for _ in 0..8 {
            producer.send(4, &software());
            producer.send(PRODUCE_VERSION, &produce("t", &[2], 0));
        }
    });
    node.assert_serves_other_clients();

    node.hold("t", &[]);
    wait_until(|| node.log_end("t", 2) == Offset(8));
    node.stop().await;
}

#[tokio::test]
async fn slow_transaction_markers_leave_the_network_thread_and_keep_their_order() {
    let node = StalledNode::start(&[]).await;
    node.create("t");
    let name = "t".into();
    let topic =
        WritableTxnMarkerTopic { name, partition_indexes: vec![0, 1, 2], ..Default::default() };
    let marker = WritableTxnMarker { producer_id: 7, topics: vec![topic], ..Default::default() };
    let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
    let mut coordinator = client(&node.broker);
    node.slow_write_then_hung_write(|| {
        coordinator.send(1, &request);
    });
    node.assert_serves_other_clients();
    pause(Duration::from_millis(50));
    assert_eq!(node.log_end("t", 2), Offset(0), "no marker overtakes the one that hangs");

    node.hold("t", &[]);
    coordinator.expect_correlation(1);
    let response: WriteTxnMarkersResponse = coordinator.receive(1).unwrap();
    for result in &response.markers[0].topics[0].partitions {
        // A marker that takes more than a second is left to the coordinator's next attempt.
        if result.error_code != ErrorCode::RequestTimedOut.code() {
            assert_eq!(
                (result.error_code, node.log_end("t", result.partition_index)),
                (0, Offset(1))
            );
        }
    }
    node.stop().await;
}

#[tokio::test]
async fn the_controller_and_the_heartbeats_go_on_while_the_data_directories_hang() {
    let first = StalledNode::start(&[]).await;
    let controller = first.broker.controller_addresses()[0];
    let second = StalledNode::start(&[
        ("node.id", "2"),
        ("process.roles", "broker"),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("controller.quorum.bootstrap.servers", &controller.to_string()),
    ])
    .await;
    first.create("a");
    second.create("b");

    let mut producers = Vec::new();
    for (node, topic) in [(&first, "a"), (&second, "b")] {
        producers.push(node.hang(topic));
        // All threads that may use a partition now wait for the lock that the hung write holds.
        let threads = &node.broker.threads;
        for runtime in threads.for_brokers().into_iter().chain([threads.for_core().control]) {
            let partition = node.broker.parts().partitions.get(topic, 0).unwrap();
            runtime.spawn(async move { partition.offsets() });
        }
    }
    let last_heartbeat = || first.broker.parts().last_heartbeats.get(BrokerId(2));
    for _ in 0..10 {
        let before = last_heartbeat();
        wait_until(|| last_heartbeat() != before);
    }
    // The broker in the controller's process needs that lock, too, to apply this change.
    let topic_names = vec!["a".into()];
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 30_000, ..Default::default() };
    let response: DeleteTopicsResponse = Client::connect(controller).call(5, &request);
    assert_eq!(response.responses[0].error_code, 0);

    for (node, producer) in [&first, &second].into_iter().zip(&mut producers) {
        node.disk.stall_writes(&[]);
        assert_eq!(produced(producer, 1), [(0, 0, 0)]);
    }
    second.stop().await;
    first.stop().await;
}

#[tokio::test]
async fn the_controller_of_a_single_node_with_one_directory_goes_on_while_the_coordinators_hang() {
    let node = StalledNode::start(&[("metadata.log.dir", "/data")]).await;
    let (resume, hang) = std::sync::mpsc::channel::<()>();
    node.broker.threads.for_core().control.spawn(async move { hang.recv() });
    let topic_names = vec!["missing".into()];
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 30_000, ..Default::default() };
    let mut controller = Client::connect(node.broker.controller_addresses()[0]);
    let response: DeleteTopicsResponse = controller.call(5, &request);
    assert_eq!(response.responses[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
    drop(resume);
    node.stop().await;
}

#[tokio::test]
async fn after_a_slow_write_the_coordinators_write_to_several_partitions_at_once() {
    let node = StalledNode::start(&[("offsets.topic.num.partitions", "4")]).await;
    node.create("t");
    let find = requests::FindCoordinator { key: "d".into(), ..Default::default() };
    wait_until(|| {
        client(&node.broker).call::<_, FindCoordinatorResponse>(3, &find).error_code == 0
    });
    // These groups belong to the partitions 0 to 3.
    for group in ["d", "e", "f", "g"] {
        wait_until(|| committed(send_commit(&node, group)) == 0);
    }
    node.hold("__consumer_offsets", &[0]);
    let slow = send_commit(&node, "d");
    wait_until(|| node.disk.waits() == 1);
    pause(Duration::from_millis(20));
    node.hold("__consumer_offsets", &[1, 2]);
    assert_eq!(committed(slow), 0);

    let hung = ["e", "f"].map(|group| send_commit(&node, group));
    wait_until(|| node.disk.waits() == 3);
    assert_eq!(committed(send_commit(&node, "g")), 0);
    node.hold("__consumer_offsets", &[]);
    assert_eq!(hung.map(committed), [0, 0]);
    node.stop().await;
}

/// Sends a commit for a group without members, and returns its connection.
fn send_commit(node: &StalledNode, group: &str) -> Client {
    let partitions = vec![Default::default()];
    let topic = OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() };
    let commit = requests::OffsetCommit {
        group_id: group.into(),
        topics: vec![topic],
        ..Default::default()
    };
    let mut consumer = client(&node.broker);
    consumer.send(8, &commit);
    consumer
}

/// Reads the error code of a commit.
fn committed(mut consumer: Client) -> i16 {
    consumer.expect_correlation(1);
    let response: OffsetCommitResponse = consumer.receive(8).unwrap();
    response.topics[0].partitions[0].error_code
}

#[tokio::test]
async fn health_answers_while_scrapes_wait_for_a_hung_write() {
    let node = StalledNode::start(&[("ottla.http.listener", "127.0.0.1:0")]).await;
    node.create("t");
    let _producer = node.hang("t");
    // These are more requests than the server has slots for.
    let mut waiting = Vec::new();
    for round in 0..300 {
        waiting.push(node.get(if round < 3 { "/metrics" } else { "/ready" }));
        if round % 20 == 0 {
            assert_ok(node.get("/health"));
        }
    }
    assert_ok(node.get("/health"));

    node.hold("t", &[]);
    drop(waiting);
    assert_ok(node.get("/metrics"));
    node.stop().await;
}

/// `nc` closes its side of the connection as soon as it has sent the request.
#[tokio::test]
async fn an_http_client_that_closes_its_side_gets_a_response() {
    let node = StalledNode::start(&[("ottla.http.listener", "127.0.0.1:0")]).await;
    node.create("t");
    let _producer = node.hang("t");
    let scrape = node.get("/metrics");
    scrape.shutdown(Shutdown::Write).unwrap();
    // This gives the server the time to see the end of that stream before it has the metrics.
    (0..3).for_each(|_| assert_ok(node.get("/health")));
    node.hold("t", &[]);
    assert_ok(scrape);
    node.stop().await;
}
