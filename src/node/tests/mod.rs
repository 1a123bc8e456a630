//! Whole brokers in this process, with requests over sockets.

pub mod moves;
pub mod quorum;
pub mod replication;
pub mod restarts;
mod sasl;
pub mod secured;
mod stalls;
pub mod tls;
mod topics_at_start;
mod unsupported;

use std::assert_matches;
use std::path::Path;

use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_metadata::controller::{AlterSettings, IncrementalAlterConfigs, SettingChange};
use ottla_network::test_client::Client;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterResponse;
use ottla_protocol::messages::describe_quorum_request::{
    DescribeQuorumRequest, PartitionData, TopicData,
};
use ottla_protocol::messages::describe_quorum_response::DescribeQuorumResponse;
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_system::sys::clock::within;
use ottla_types::{BrokerId, Offset, TopicPartition};

use self::moves::{produce, two_dirs};
use super::*;

fn config(dir: &Path) -> Config {
    let dir = dir.to_str().unwrap();
    let overrides =
        [("log.dirs", dir), ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0")];
    Config::from_overrides(&overrides).unwrap()
}

pub(super) fn client(broker: &Broker) -> Client {
    Client::connect(broker.addresses()[0])
}

fn software() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    }
}

pub(super) fn create(client: &mut Client, name: &str) -> i16 {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: 2,
        replication_factor: 1,
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    let response: CreateTopicsResponse = client.call(7, &request);
    response.topics[0].error_code
}

fn topics(client: &mut Client) -> Vec<(String, usize)> {
    let request = MetadataRequest { topics: None, ..Default::default() };
    let response: MetadataResponse = client.call(12, &request);
    let topic = |topic: &ottla_protocol::messages::metadata_response::MetadataResponseTopic| {
        (topic.name.as_ref().unwrap().to_string(), topic.partitions.len())
    };
    response.topics.iter().map(topic).collect()
}

#[tokio::test]
async fn a_broker_keeps_its_records_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path())).await.unwrap();
    let mut one = client(&broker);
    let versions: ApiVersionsResponse = one.call(4, &software());
    assert_eq!(versions.error_code, 0);
    assert!(versions.finalized_features.iter().any(|f| &*f.name == "metadata.version"));
    assert_eq!(create(&mut one, "remembered"), 0);
    assert_eq!(topics(&mut one), [("remembered".to_owned(), 2)]);
    broker.stop().await;
    assert!(one.is_closed());

    let broker = Broker::start(config(dir.path())).await.unwrap();
    let mut two = client(&broker);
    assert_eq!(topics(&mut two), [("remembered".to_owned(), 2)]);
    broker.stop().await;
}

#[tokio::test]
async fn the_last_broker_to_stop_describes_no_topics_without_brokers() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path())).await.unwrap();
    let mut client = client(&broker);
    assert_eq!(create(&mut client, "led"), 0);
    broker.membership.leave(broker.parts()).await;
    let mut images = broker.parts().image.subscribe();
    let fenced = images.wait_for(|image| image.unfenced_brokers().count() == 0);
    within(Duration::from_secs(20), fenced).await.unwrap().unwrap();

    let of_health_check = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    let response: MetadataResponse = client.call(12, &of_health_check);
    assert!(response.brokers.is_empty());
    client.send(12, &MetadataRequest { topics: None, ..Default::default() });
    assert!(client.is_closed());
    broker.stop().await;
}

#[tokio::test]
async fn a_second_broker_on_the_same_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let first = Broker::start(config(dir.path())).await.unwrap();
    let refused = Broker::start(config(dir.path())).await.unwrap_err();
    assert_matches!(refused, StartError::Storage(_), "{refused}");
    assert!(refused.to_string().contains(".lock"), "{refused}");
    let mut client = client(&first);
    assert!(topics(&mut client).is_empty());
    first.stop().await;
}

/// Waits for a metadata image that meets the condition.
pub(super) async fn until(broker: &Broker, says: impl Fn(&ClusterImage) -> bool) {
    let mut images = broker.core.parts.controller.watch();
    let image = images.wait_for(|image| says(image));
    within(Duration::from_secs(20), image).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_failed_directory_affects_only_its_partitions() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = ["one", "two"].map(|name| dir.path().join(name).to_str().unwrap().to_owned());
    let config = || {
        let listeners = ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0");
        Config::from_overrides(&[("log.dirs", &dirs.join(",")), listeners]).unwrap()
    };
    let broker = Broker::start(config()).await.unwrap();
    assert_eq!(create(&mut client(&broker), "spread"), 0);
    let lies = |image: &ClusterImage, partition| {
        image.partition("spread", partition).and_then(|p| p.directory_of(BrokerId(1)))
    };
    let ids: Vec<_> =
        broker.core.parts.log_store.directories().iter().map(|directory| directory.id()).collect();
    let known = |image: &ClusterImage| {
        (0..2).all(|partition| lies(image, partition).is_some_and(|id| ids.contains(&id)))
    };
    until(&broker, known).await;
    let failing = &broker.core.parts.log_store.directories()[1];
    let lost =
        (0..2).find(|n| lies(&broker.core.parts.controller.image(), *n) == Some(failing.id()));
    let lost = lost.expect("the partitions are spread");
    failing.health().fail(failing.path(), &std::io::Error::other("it burns"));
    let leader = |image: &ClusterImage, n| image.partition("spread", n).unwrap().leader;
    until(&broker, |image| leader(image, lost).is_none()).await;
    assert_eq!(leader(&broker.core.parts.controller.image(), 1 - lost), Some(BrokerId(1)));
    broker.stop().await;

    // The disk works again, and so do its logs.
    let broker = Broker::start(config()).await.unwrap();
    until(&broker, |image| leader(image, lost) == Some(BrokerId(1))).await;
    broker.stop().await;
}

#[tokio::test]
async fn a_partition_waits_for_its_directory_after_a_start_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(two_dirs(dir.path())).await.unwrap();
    assert_eq!(create(&mut client(&broker), "spread"), 0);
    let store = &broker.core.parts.log_store;
    let (path, id) = (store.directories()[1].path().to_owned(), store.directories()[1].id());
    let at = |n| store.directory_of(&TopicPartition::new("spread", n));
    let lost = (0..2).find(|n| at(*n) == Some(id)).expect("the partitions are spread");
    let lies = |image: &ClusterImage| {
        image.partition("spread", lost).and_then(|partition| partition.directory_of(BrokerId(1)))
    };
    until(&broker, |image| lies(image) == Some(id)).await;
    produce(&broker.core.parts.partitions.get("spread", lost).unwrap(), 0);
    broker.stop().await;

    let leader = |image: &ClusterImage, n| image.partition("spread", n).unwrap().leader;
    // Without its lock, the directory cannot be used.
    let lock = path.join(".lock");
    std::fs::remove_file(&lock).unwrap();
    std::fs::create_dir(&lock).unwrap();
    let broker = Broker::start(two_dirs(dir.path())).await.unwrap();
    until(&broker, |image| leader(image, 1 - lost).is_some()).await;
    ottla_system::sys::clock::sleep(Duration::from_millis(500)).await;
    let image = broker.core.parts.controller.image();
    assert_eq!((leader(&image, lost), lies(&image)), (None, Some(id)));
    broker.stop().await;

    std::fs::remove_dir(&lock).unwrap();
    let broker = Broker::start(two_dirs(dir.path())).await.unwrap();
    until(&broker, |image| leader(image, lost).is_some()).await;
    let partition = broker.core.parts.partitions.get("spread", lost).unwrap();
    assert_eq!(partition.offsets().log_end, Offset(1));
    drop(partition);
    broker.stop().await;
}

#[tokio::test]
async fn a_failed_start_leaves_nothing_running() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(two_dirs(dir.path())).await.unwrap();
    assert_eq!(create(&mut client(&broker), "spread"), 0);
    let second = &broker.core.parts.log_store.directories()[1];
    let (path, id) = (second.path().to_owned(), second.id());
    until(&broker, |image| {
        let directory = |n| image.partition("spread", n)?.directory_of(BrokerId(1));
        (0..2).any(|n| directory(n) == Some(id))
    })
    .await;
    broker.stop().await;

    // This is noticed only when the controller runs.
    std::fs::remove_dir_all(path).unwrap();
    assert_start_fails_and_leaves_nothing(|| two_dirs(dir.path()), "Mount its disk").await;
}

#[tokio::test]
async fn a_start_that_fails_after_the_registration_leaves_nothing_running() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path())).await.unwrap();
    assert_eq!(create(&mut client(&broker), "a.b"), 0);
    broker.stop().await;
    let overrides = [
        ("log.dirs", dir.path().to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("ottla.create.topics", "a_b:1:1"),
    ];
    let config = || Config::from_overrides(&overrides).unwrap();
    assert_start_fails_and_leaves_nothing(config, "collides").await;
}

async fn assert_start_fails_and_leaves_nothing(config: impl Fn() -> Config, reason: &str) {
    let platform = system_platform();
    for _ in 0..10 {
        let refused = Broker::start_on(config(), &platform).await.unwrap_err();
        assert_eq!(Arc::strong_count(&platform.transport), 1, "a task has outlived the start");
        assert!(refused.to_string().contains(reason), "{refused}");
    }
}

#[tokio::test]
async fn changed_connection_limits_apply_immediately() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path())).await.unwrap();
    let mut first = client(&broker);
    assert_eq!(create(&mut first, "t"), 0);
    let change = ("max.connections.per.ip".into(), SettingChange::Set("1".into()));
    let resource = ConfigResource::all_brokers();
    let changes = vec![AlterSettings { resource, changes: vec![change] }];
    let written = broker
        .core
        .parts
        .controller
        .submit(IncrementalAlterConfigs { resources: changes, validate_only: false })
        .await
        .unwrap();
    assert_eq!(written, [Ok(())]);
    let written = broker.core.parts.controller.image().offset;
    broker
        .membership
        .follower
        .applied
        .clone()
        .wait_for(|applied| *applied >= written)
        .await
        .unwrap();
    assert!(client(&broker).is_closed(), "this address has its one connection");
    assert_eq!(topics(&mut first).len(), 1);
    broker.stop().await;
}

#[tokio::test]
async fn errors_contain_the_directory_that_cannot_be_written() {
    let dir = tempfile::tempdir().unwrap();
    // No user can create a directory in a file.
    let file = dir.path().join("file");
    std::fs::write(&file, "").unwrap();
    let wanted = file.join("data");
    let refused = Broker::start(config(&wanted)).await.unwrap_err().to_string();
    assert!(refused.contains(wanted.to_str().unwrap()), "{refused}");
    let cause = std::fs::create_dir_all(&wanted).unwrap_err().to_string();
    assert!(refused.contains(&cause), "{refused}");
}

#[tokio::test]
async fn errors_contain_the_port_that_is_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let listeners = format!("PLAINTEXT://{address},CONTROLLER://127.0.0.1:0");
    let overrides = [("log.dirs", dir.path().to_str().unwrap()), ("listeners", &listeners)];
    let config = Config::from_overrides(&overrides).unwrap();
    let refused = Broker::start(config).await.unwrap_err().to_string();
    let wanted = format!("Listener PLAINTEXT failed to bind to {address}: Address already in use");
    assert!(refused.starts_with(&wanted), "{refused}");
}

#[tokio::test]
async fn an_unknown_version_of_api_versions_is_answered_in_version_0() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path())).await.unwrap();
    let mut client = client(&broker);
    // ApiVersions version 99, correlation id 1, null client id, and an unknown body.
    client.send_bytes(b"\0\0\0\x0d\0\x12\0\x63\0\0\0\x01\xff\xff\0\xaa\xbb");
    client.expect_correlation(1);
    let response: ApiVersionsResponse = client.receive(0).unwrap();
    assert_eq!((response.error_code, response.api_keys.len()), (35, 1));
    let versions: ApiVersionsResponse = client.call(5, &software());
    assert_eq!(versions.error_code, 0, "the connection goes on");
    broker.stop().await;
}

#[tokio::test]
async fn unsupported_requests_close_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path())).await.unwrap();
    let refused: [&[u8]; 3] = [
        // An unknown API.
        b"\0\0\0\x0a\x7f\0\0\0\0\0\0\x01\xff\xff",
        // An unknown version of Metadata.
        b"\0\0\0\x0a\0\x03\0\x63\0\0\0\x01\xff\xff\0",
        // Metadata version 1 with 2,000 million topics.
        b"\0\0\0\x0e\0\x03\0\x01\0\0\0\x01\xff\xff\x7f\xff\xff\xff",
    ];
    for bytes in refused {
        let mut client = client(&broker);
        let mut frame = u32::try_from(bytes.len() - 4).unwrap().to_be_bytes().to_vec();
        frame.extend_from_slice(&bytes[4..]);
        client.send_bytes(&frame);
        assert!(client.is_closed(), "{bytes:?}");
    }
    // The controller does not support Fetch.
    let mut controller = Client::connect(broker.controller_addresses()[0]);
    controller.send_bytes(b"\0\0\0\x0a\0\x01\0\x04\0\0\0\x01\xff\xff");
    assert!(controller.is_closed());
    let mut controller = Client::connect(broker.controller_addresses()[0]);
    let versions: ApiVersionsResponse = controller.call(4, &software());
    assert_eq!(versions.error_code, 0);
    broker.stop().await;
}

#[tokio::test]
async fn requests_for_another_broker_id_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path())).await.unwrap();
    let cluster = broker.core.parts.cluster_id.to_string();
    let mut client = client(&broker);
    for (cluster_id, node_id, error) in [
        (Some(cluster.as_str()), 1, 0),
        (Some(cluster.as_str()), 2, 129),
        (Some("another"), 1, 129),
        (Some("another"), -1, 42),
        (None, 1, 42),
    ] {
        let cluster_id = cluster_id.map(Into::into);
        let request = ApiVersionsRequest { cluster_id, node_id, ..software() };
        let response: ApiVersionsResponse = client.call(5, &request);
        assert_eq!(response.error_code, error, "{request:?}");
    }
    let nameless = ApiVersionsRequest::default();
    let response: ApiVersionsResponse = client.call(3, &nameless);
    assert_eq!((response.error_code, response.api_keys.len()), (42, 0));
    broker.stop().await;
}

fn quorum_of(topic_name: &str) -> DescribeQuorumRequest {
    let partitions = vec![PartitionData::default()];
    let topic = TopicData { topic_name: topic_name.into(), partitions, ..Default::default() };
    DescribeQuorumRequest { topics: vec![topic], ..Default::default() }
}

#[tokio::test]
async fn brokers_and_controllers_describe_the_quorum() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path())).await.unwrap();
    let controller = broker.controller_addresses()[0];
    for address in [broker.addresses()[0], controller] {
        let mut client = Client::connect(address);
        let response: DescribeQuorumResponse = client.call(2, &quorum_of("__cluster_metadata"));
        let quorum = &response.topics[0].partitions[0];
        assert_eq!((quorum.error_code, quorum.leader_id, quorum.leader_epoch), (0, 1, 1));
        let voter = &quorum.current_voters[0];
        assert_eq!((quorum.current_voters.len(), quorum.observers.len()), (1, 0));
        assert_eq!(
            voter.replica_directory_id,
            broker.core.parts.log_store.metadata_directory().id()
        );
        assert!(quorum.high_watermark > 0 && voter.log_end_offset >= quorum.high_watermark);
        assert_eq!(voter.last_fetch_timestamp, voter.last_caught_up_timestamp);
        let listener = &response.nodes[0].listeners[0];
        assert_eq!((&*listener.name, listener.port), ("CONTROLLER", controller.port()));

        let old: DescribeQuorumResponse = client.call(0, &quorum_of("__cluster_metadata"));
        assert_eq!(old.topics[0].partitions[0].leader_id, 1);
        let other: DescribeQuorumResponse = client.call(2, &quorum_of("t"));
        assert_eq!(other.topics[0].partitions[0].error_code, 3);
    }
    broker.stop().await;
}

#[tokio::test]
async fn the_controller_listener_describes_controllers_and_creates_topics() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path())).await.unwrap();
    let address = broker.controller_addresses()[0];
    let mut controller = Client::connect(address);
    let ask = |endpoint_type| DescribeClusterRequest { endpoint_type, ..Default::default() };
    let cluster: DescribeClusterResponse = controller.call(1, &ask(2));
    assert_eq!((cluster.error_code, cluster.endpoint_type, cluster.controller_id), (0, 2, 1));
    assert_eq!(cluster.brokers[0].port, i32::from(address.port()));
    let refused: DescribeClusterResponse = controller.call(1, &ask(1));
    assert_eq!(refused.error_code, 114);
    assert_eq!(create(&mut controller, "t"), 0);
    assert_eq!(topics(&mut client(&broker)), [("t".to_owned(), 2)]);
    broker.stop().await;
}

#[tokio::test]
async fn cordoned_directories_get_no_new_replicas() {
    let dir = tempfile::tempdir().unwrap();
    let [one, two] = ["one", "two"].map(|name| dir.path().join(name));
    let dirs = format!("{},{}", one.display(), two.display());
    let refused = ErrorCode::InvalidReplicationFactor.code();
    for (cordoned, topic, error) in [(one.to_str().unwrap(), "a", 0), ("*", "b", refused)] {
        let listeners = ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0");
        let overrides = [("log.dirs", &*dirs), ("cordoned.log.dirs", cordoned), listeners];
        let broker = Broker::start(Config::from_overrides(&overrides).unwrap()).await.unwrap();
        assert_eq!(create(&mut client(&broker), topic), error);
        broker.stop().await;
    }
    assert!(two.join("a-0").exists() && two.join("a-1").exists());
}
