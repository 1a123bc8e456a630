//! Whole nodes whose metadata quorum changes or fails.

use std::path::Path;

use bytes::Bytes;
use ottla_metadata::cluster::features::KRAFT_VERSION;
use ottla_metadata::controller::bootstrap::{Levels, format_metadata, levels};
use ottla_metadata::controller::{CreateTopic, CreateTopics, FeatureUpdate, UpgradeType};
use ottla_metadata::raft::ReplicaKey;
use ottla_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_system::sys::clock::{sleep, within};
use ottla_types::{BrokerId, DirectoryId, Timestamp};

use super::super::*;
use super::until;

const LISTENERS: &str = "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0";
const FIRST_DIRECTORY: DirectoryId = DirectoryId::from_u128(0xd1_0000);
const SECOND: ReplicaKey =
    ReplicaKey { id: BrokerId(2), directory: Some(DirectoryId::from_u128(0xd2_0000)) };

/// Formats a directory without voters, and starts a controller that wants to be one.
async fn join(dir: &Path, first: &Broker) -> Broker {
    let disk = RealDisk::shared();
    let levels = levels(&Levels::new(), true).unwrap();
    format_metadata(&disk, dir, &levels, &[], None, Timestamp(1)).unwrap();
    let identity = MetaProperties {
        cluster_id: first.core.parts.cluster_id.to_string(),
        node_id: SECOND.id,
        directory_id: SECOND.directory,
    };
    identity.write(&*disk, dir).unwrap();
    start_on(dir, first, 0).await
}

/// Starts the second node with its controller on this port.
async fn start_on(dir: &Path, first: &Broker, port: u16) -> Broker {
    let address = first.controller_addresses()[0].to_string();
    let listeners = format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}");
    let overrides = [
        ("log.dirs", dir.to_str().unwrap()),
        ("node.id", "2"),
        ("listeners", &listeners),
        ("controller.quorum.bootstrap.servers", &address),
        ("controller.quorum.auto.join.enable", "true"),
        ("controller.quorum.fetch.timeout.ms", "300"),
    ];
    Broker::start(Config::from_overrides(&overrides).unwrap()).await.unwrap()
}

/// Formats a directory with these features, for a node that its configuration names as the voter.
fn static_voter(dir: &Path, features: &Levels) -> (Config, local::ReservedPorts) {
    let disk = RealDisk::shared();
    format_metadata(&disk, dir, &levels(features, false).unwrap(), &[], None, Timestamp(1))
        .unwrap();
    let (cluster_id, node_id) = ("cluster".to_owned(), BrokerId(1));
    let identity = MetaProperties { cluster_id, node_id, directory_id: Some(FIRST_DIRECTORY) };
    identity.write(&*disk, dir).unwrap();
    let mut ports = local::ReservedPorts::default();
    let port = ports.reserve().unwrap();
    ports.hand_over();
    let overrides = [
        ("log.dirs", dir.to_str().unwrap()),
        ("listeners", &format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}")),
        ("controller.quorum.voters", &format!("1@127.0.0.1:{port}")),
    ];
    (Config::from_overrides(&overrides).unwrap(), ports)
}

/// Waits until the leader has this number of voters and observers.
async fn counts(leader: &Broker, voters: usize, observers: usize) {
    loop {
        let quorum = leader.core.parts.controller.quorum().unwrap();
        if (quorum.voters.len(), quorum.observers.len()) == (voters, observers) {
            return;
        }
        sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_joins_the_quorum_by_itself_and_can_be_removed() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let overrides = [("log.dirs", one.path().to_str().unwrap()), ("listeners", LISTENERS)];
    let first = Broker::start(Config::from_overrides(&overrides).unwrap()).await.unwrap();
    let second = join(two.path(), &first).await;
    until(&first, |image| image.controllers.len() == 2).await;
    counts(&first, 2, 0).await;
    let quorum = first.core.parts.controller.quorum().unwrap();
    let (voter, progress) = &quorum.voters[1];
    assert_eq!((voter.key, progress.key), (SECOND, SECOND));
    assert_eq!(voter.endpoints[0].port, second.controller_addresses()[0].port());
    assert!(progress.last_caught_up > Timestamp(0));

    let raft = first.core.parts.controller.raft().unwrap();
    let remove = async |voter_directory_id| {
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: SECOND.id.0,
            voter_directory_id,
            ..Default::default()
        };
        loop {
            let response = raft.remove_raft_voter(&request).await;
            // The previous change may not be committed yet.
            if response.error_code != ErrorCode::RequestTimedOut.code() {
                return response;
            }
            sleep(Duration::from_millis(5)).await;
        }
    };
    let other = remove(DirectoryId::from_u128(0xd3_0000)).await;
    let text = other.error_message.unwrap();
    assert!(text.starts_with("Cannot remove voter ReplicaKey(id=2"), "{text}");
    let removed = remove(SECOND.directory.unwrap()).await;
    assert_eq!((removed.error_code, removed.error_message), (0, None));
    counts(&first, 1, 1).await;
    drop(raft);
    // It asks again.
    counts(&first, 2, 0).await;
    second.stop().await;
    // One of two voters is no majority.
    drop(first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_of_the_configuration_can_be_written_to_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let (config, _ports) = static_voter(dir.path(), &Levels::new());
    for level in [0, 1] {
        let broker = Broker::start(config.clone()).await.unwrap();
        let controller = &broker.core.parts.controller;
        assert_eq!(controller.image().kraft_version, level);
        let update = |level| {
            let name = KRAFT_VERSION.to_owned();
            vec![FeatureUpdate { name, level, upgrade: UpgradeType::Upgrade }]
        };
        controller.update_features(update(1), false).await.unwrap();
        assert_eq!(controller.image().kraft_version, 1);
        assert_eq!(controller.quorum().unwrap().voters[0].0.key.directory, Some(FIRST_DIRECTORY));
        assert!(controller.update_features(update(0), false).await.is_err());
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_told_the_leaders_address_on_the_listener_that_it_uses() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let overrides = [
        ("log.dirs", one.path().to_str().unwrap()),
        ("listeners", &format!("{LISTENERS},OLD://127.0.0.1:0")),
        ("controller.listener.names", "OLD,CONTROLLER"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OLD:PLAINTEXT",
        ),
    ];
    let first = Broker::start(Config::from_overrides(&overrides).unwrap()).await.unwrap();
    let address = first.controller_addresses()[0];
    let overrides = [
        ("log.dirs", two.path().to_str().unwrap()),
        ("node.id", "2"),
        ("process.roles", "broker"),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("controller.quorum.bootstrap.servers", &address.to_string()),
    ];
    let (cluster_id, node_id) = (first.core.parts.cluster_id.to_string(), SECOND.id);
    let identity = MetaProperties { cluster_id, node_id, directory_id: SECOND.directory };
    identity.write(&*RealDisk::shared(), two.path()).unwrap();
    let second = Broker::start(Config::from_overrides(&overrides).unwrap()).await.unwrap();
    let leaders_port = |node: &Broker| {
        let raft = node.core.parts.controller.raft().unwrap();
        ottla_system::testing::attempts().find_map(|()| raft.leader_address()).unwrap().1
    };
    assert_ne!(leaders_port(&first), address.port());
    assert_eq!(leaders_port(&second), address.port());
    second.stop().await;
    first.stop().await;
}

async fn create(broker: &Broker, name: &str) -> Result<(), ApiError> {
    let topic = CreateTopic {
        name: name.to_owned(),
        partitions: 1,
        replication_factor: 1,
        ..CreateTopic::default()
    };
    let created = broker
        .core
        .parts
        .controller
        .submit(CreateTopics { topics: vec![topic], validate_only: false })
        .await?;
    created.into_iter().try_for_each(|created| created.map(drop))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_nothing_changes_until_it_is_back() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let overrides = [
        ("log.dirs", one.path().to_str().unwrap()),
        ("listeners", LISTENERS),
        ("controller.quorum.fetch.timeout.ms", "300"),
    ];
    let first = Broker::start(Config::from_overrides(&overrides).unwrap()).await.unwrap();
    let second = join(two.path(), &first).await;
    counts(&first, 2, 0).await;
    create(&first, "before").await.unwrap();
    let port = second.controller_addresses()[0].port();
    second.stop().await;
    let without = within(Duration::from_millis(600), create(&first, "without")).await;
    assert!(!matches!(without, Some(Ok(()))), "{without:?}");
    // The first node may need the vote of the second, so it must find it where it was.
    let second = start_on(two.path(), &first, port).await;
    while first.core.parts.controller.image().topic("after").is_none() {
        // It may be created although the client hears nothing of it.
        let _ = within(Duration::from_secs(1), create(&second, "after")).await;
    }
    assert!(first.core.parts.controller.image().topic("before").is_some());
    second.stop().await;
    drop(first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_record_of_the_metadata_stops_a_node_and_stays() {
    let dir = tempfile::tempdir().unwrap();
    let overrides = [("log.dirs", dir.path().to_str().unwrap()), ("listeners", LISTENERS)];
    let config = || Config::from_overrides(&overrides).unwrap();
    let broker = Broker::start(config()).await.unwrap();
    create(&broker, "known").await.unwrap();
    let raft = broker.core.parts.controller.raft().unwrap();
    let epoch = raft.standing().borrow().epoch;
    let offset = raft.append(epoch, &[Bytes::from_static(&[1, 99, 0, 0])], Timestamp(1)).unwrap();
    raft.committed().wait_for(|committed| *committed > offset).await.unwrap();
    drop(raft);
    broker.stop().await;
    let log = dir.path().join("__cluster_metadata-0/00000000000000000000.log");
    let before = std::fs::read(&log).unwrap();
    let error = Broker::start(config()).await.unwrap_err().to_string();
    let expected = format!(
        "invalid record at offset {offset} of the metadata log: metadata record type 99 is unknown"
    );
    assert!(error.contains(&expected), "{error}");
    assert!(std::fs::read(&log).unwrap().starts_with(&before));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_registers_again_when_the_metadata_can_hold_more() {
    let (dir, name) = (tempfile::tempdir().unwrap(), "metadata.version".to_owned());
    let (config, _ports) = static_voter(dir.path(), &Levels::from([(name.clone(), 14)]));
    let broker = Broker::start(config).await.unwrap();
    let controller = &broker.core.parts.controller;
    let epoch = controller.image().broker(BrokerId(1)).unwrap().epoch;
    let update = FeatureUpdate { name, level: 17, upgrade: UpgradeType::Upgrade };
    controller.update_features(vec![update], false).await.unwrap();
    until(&broker, |image| {
        let own = image.broker(BrokerId(1)).unwrap();
        own.directories == [FIRST_DIRECTORY] && own.epoch == epoch && image.controllers.len() == 1
    })
    .await;
    broker.stop().await;
}
