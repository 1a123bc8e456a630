//! A ZooKeeper or a broker of Kafka that comes late, and a ZooKeeper with older data.

use ottla_protocol::messages::config_record::ConfigRecord;
use ottla_protocol::messages::remove_user_scram_credential_record::RemoveUserScramCredentialRecord;
use ottla_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_security::acl::ResourceType;
use ottla_system::sys::clock::sleep;

use super::meeting::settle;
use super::metadata::{KEEP_ALL, is_open, settings};
use super::*;
use crate::metadata::from_folders;
use crate::volume::{self, OldData};

impl Host {
    fn has_founded(&self) -> bool {
        self.disk.exists("/a/__ottla-0/data".as_ref())
    }
}

/// The old cluster also has broker 8.
fn of_two_brokers() -> (ZooKeeper, Host) {
    let zookeeper = old_zookeeper();
    zookeeper.put("/brokers/topics/orders", r#"{"partitions":{"0":[7,8],"1":[8,7]}}"#);
    let host = Host::with_old_data(&zookeeper, &[]);
    (zookeeper, host)
}

#[tokio::test(start_paused = true)]
async fn no_cluster_is_founded_while_a_broker_of_kafka_may_be_starting() {
    let (zookeeper, host) = of_two_brokers();
    let _task = host.run();
    settle().await;
    zookeeper.put("/brokers/ids/8", "{}");
    sleep(Duration::from_secs(60)).await;
    assert!(!host.has_founded());
    zookeeper.remove("/brokers/ids/8");
    settle().await;
    assert!(host.has_founded());
}

#[tokio::test(start_paused = true)]
async fn a_later_broker_of_kafka_gets_no_controller_or_ottla_stops() {
    let (zookeeper, host) = of_two_brokers();
    let task = host.run();
    sleep(Duration::from_secs(20)).await;
    zookeeper.put("/brokers/ids/8", "{}");
    settle().await;
    assert!(zookeeper.get("/controller").unwrap().contains("ottla") && !task.is_finished());

    // As when Ottla's session has expired.
    zookeeper.put("/controller", r#"{"version":1,"brokerid":8}"#);
    zookeeper.put("/controller_epoch", "4");
    assert!(task.await.unwrap().contains("second cluster"));
    assert!(host.error().await.contains("second cluster"));
}

#[tokio::test(start_paused = true)]
async fn logs_that_zookeeper_does_not_know_stop_the_import() {
    for folder in ["newer-0", "orders-2"] {
        let host = Host::with_old_data(&old_zookeeper(), &[]);
        host.write(&format!("/a/{folder}/{SEGMENT}"), "records");
        let error = host.error().await;
        assert!(error.contains(folder) && error.contains("is older") && !host.has_founded());
        host.write(&format!("/a/{folder}/{SEGMENT}"), "");
        host.start().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_with_data_waits_for_a_local_zookeeper_as_long_as_kafka() {
    let zookeeper = old_zookeeper();
    zookeeper.set_down(true);
    let host = Host::with_old_data(&zookeeper, &[("zookeeper.connect", "localhost")]);
    let _task = host.run();
    sleep(Duration::from_secs(18)).await;
    assert!(!host.has_founded());
}

const USER: &str =
    r#"{"config":{"SCRAM-SHA-256":"salt=YQ==,stored_key=Yg==,server_key=Yw==,iterations=4096"}}"#;

/// A broker that has imported the topics `orders` and `changed` while ZooKeeper was down.
async fn imported_alone() -> (ZooKeeper, Host) {
    let zookeeper = old_zookeeper();
    for topic in ["changed", "orders"] {
        zookeeper.put(&format!("/config/topics/{topic}"), r#"{"config":{"retention.ms":"7"}}"#);
    }
    zookeeper.put("/brokers/topics/changed", r#"{"partitions":{"0":[7]}}"#);
    ["ann", "bob"].iter().for_each(|name| zookeeper.put(&format!("/config/users/{name}"), USER));
    let denial = r#"{"acls":[{"principal":"User:a","permissionType":"Deny","operation":"Write","host":"*"}]}"#;
    zookeeper.put("/kafka-acl/Topic/orders", denial);
    zookeeper.set_down(true);
    let authorizer = ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer");
    let host = Host::with_old_data(&zookeeper, &[authorizer]);
    host.write(&format!("/a/changed-0/{SEGMENT}"), "records");
    let (config, _) = host.start().await.unwrap();
    let standing = volume::load(&host.disk, &config.node().log_dirs).unwrap().unwrap();
    let old = OldData::read(&host.disk, &host.config).unwrap();
    host.metadata.write(&from_folders(&old, &standing, &config).records);
    (zookeeper, host)
}

#[tokio::test(start_paused = true)]
async fn an_import_without_zookeeper_is_completed_once_and_overrules_nobody() {
    let (zookeeper, host) = imported_alone().await;
    let task = host.run();
    let (resource_name, name, value) = ("changed".into(), "retention.ms".into(), Some("-1".into()));
    let setting =
        ConfigRecord { resource_type: 2, resource_name, name, value, ..Default::default() };
    let bob = UserScramCredentialRecord { name: "bob".into(), mechanism: 2, ..Default::default() };
    host.metadata.write(&[setting.into(), bob.into()]);
    settle().await;
    let gone =
        RemoveUserScramCredentialRecord { name: "bob".into(), mechanism: 2, ..Default::default() };
    host.metadata.write(&[gone.into()]);
    task.abort();
    settle().await;

    zookeeper.set_down(false);
    let task = host.run();
    settle().await;
    let image = host.metadata.image();
    assert_eq!(settings(&image, "orders"), ["retention.ms=7"]);
    assert_eq!(settings(&image, "changed"), [KEEP_ALL[0], KEEP_ALL[1], "retention.ms=-1"]);
    assert_eq!(image.security.scram.keys().map(|it| &*it.1).collect::<Vec<_>>(), ["ann"]);
    assert_eq!(
        ["orders", "changed"].map(|it| is_open(&image, ResourceType::Topic, it)),
        [false, true]
    );

    task.abort();
    zookeeper.put("/config/users/eve", USER);
    settle().await;
    let _task = host.run();
    settle().await;
    assert_eq!(host.metadata.image().security.scram.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_zookeeper_with_older_data_completes_nothing() {
    let (zookeeper, host) = imported_alone().await;
    zookeeper.remove("/brokers/topics/changed");
    zookeeper.set_down(false);
    let (before, _task) = (host.metadata.image(), host.run());
    settle().await;
    assert_eq!(host.metadata.image(), before);
}

#[tokio::test(start_paused = true)]
async fn a_controller_of_kafka_with_the_own_id_is_tolerated_for_one_session() {
    let (zookeeper, host) = imported_alone().await;
    zookeeper.put("/controller", r#"{"version":1,"brokerid":7}"#);
    zookeeper.set_down(false);
    let task = host.run();
    sleep(Duration::from_secs(39)).await;
    assert!(!task.is_finished());
    assert!(task.await.unwrap().contains("second cluster"));
}

#[tokio::test(start_paused = true)]
async fn no_broker_founds_a_cluster_while_another_has_newer_data_than_zookeeper() {
    let (zookeeper, host) = of_two_brokers();
    let other = Host::new(&zookeeper, &Random::from_seed(2), &[]);
    other.write("/a/meta.properties", "version=0\nbroker.id=8\ncluster.id=old");
    other.write(&format!("/a/newer-0/{SEGMENT}"), "records");
    let _task = host.run();
    assert!(other.error().await.contains("newer-0"));
    sleep(Duration::from_secs(60)).await;
    assert!(!host.has_founded());
}

#[tokio::test(start_paused = true)]
async fn a_directory_with_the_folders_of_others_is_left_alone() {
    let host = Host::new(&old_zookeeper(), &Random::from_seed(1), &[]);
    host.write("/a/photos-2024/cat.jpg", "");
    assert!(host.error().await.contains("photos-2024"));
    assert_eq!(host.disk.files("/".as_ref()).len(), 1);
}
