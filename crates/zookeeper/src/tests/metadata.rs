//! From ZooKeeper's nodes to the image of a cluster.

use ottla_metadata::cluster::ConfigResource;
use ottla_security::Principal;
use ottla_security::acl::{Action, CLUSTER_NAME, Operation, Policy, ResourceType};
use ottla_types::BrokerId;

use super::*;
use crate::client::wire::Reader;
use crate::client::{Ensemble, Tree};
use crate::metadata::{Import, from_folders, from_zookeeper};
use crate::roster::Standing;
use crate::volume::{self, OldData};

const NODES: &str = r#"/brokers/topics/a {"topic_id":"aXitNv55Qve14n3xiDPHgQ","partitions":{"0":[1,2,3]},"adding_replicas":{"0":[3]}}
/brokers/topics/a/partitions/0/state {"leader":2,"leader_epoch":9,"isr":[1,2]}
/config/topics/a {"config":{"retention.ms":"7","message.format.version":"2.4","message.timestamp.difference.max.ms":"5"}}
/brokers/topics/a-b {"partitions":{"0":[1]}}
/config/topics/a-b {"config":{"retention.ms":"-7"}}
/brokers/topics/gone {"partitions":{"0":[1]}}
/admin/delete_topics/gone null
/config/brokers/<default> {"config":{"min.insync.replicas":"2"}}
/config/users/CN%3Da%20b {"config":{"SCRAM-SHA-256":"salt=YQ==,stored_key=Yg==,server_key=Yw==,iterations=4096"}}
/config/users/<default>/clients/c {"config":{"producer_byte_rate":"1024"}}
/kafka-acl-extended/prefixed/TransactionalId/t/x {"acls":[{"principal":"User:a","permissionType":"Deny","operation":"Write","host":"*"}]}"#;

fn tree() -> Tree {
    let nodes = NODES.lines().map(|line| line.split_once(' ').unwrap());
    nodes.map(|(path, data)| (path.to_owned(), data.into())).collect()
}

async fn founder(settings: &[(&str, &str)]) -> (Host, Standing) {
    let host = Host::with_old_data(&old_zookeeper(), settings);
    let (config, _) = host.start().await.unwrap();
    let standing = volume::load(&host.disk, &config.node().log_dirs).unwrap().unwrap();
    (host, standing)
}

fn image(import: &Import) -> ClusterImage {
    let metadata = Metadata::new();
    metadata.write(&import.records);
    ClusterImage::clone(&metadata.image())
}

pub(super) fn settings(image: &ClusterImage, topic: &str) -> Vec<String> {
    let all = image.settings(&ConfigResource::topic(topic)).unwrap().iter();
    all.map(|(key, value)| format!("{key}={value}")).collect()
}

pub(super) fn is_open(image: &ClusterImage, kind: ResourceType, name: &str) -> bool {
    let policy = Policy { super_users: Vec::new(), allows_everyone: true };
    let principal = &Principal::user("a");
    let action = Action {
        principal,
        address: [127, 0, 0, 1].into(),
        operation: Operation::Write,
        kind,
        name,
    };
    policy.decide(&image.security.acl_index, &action).is_allowed()
}

pub(super) const KEEP_ALL: [&str; 3] = [
    "cleanup.policy=delete",
    "retention.bytes=1000000000000000000",
    "retention.ms=315360000000000",
];

#[tokio::test(start_paused = true)]
async fn each_kind_of_node_is_imported() {
    let (host, standing) = founder(&[]).await;
    let import = from_zookeeper(&tree(), None, &standing, &host.config).unwrap();
    let image = image(&import);
    let partition = image.partition("a", 0).unwrap();
    assert_eq!(partition.elr, [BrokerId(1), BrokerId(2)]);
    assert_eq!((partition.last_known_elr[0].0, partition.leader_epoch.0), (2, 9));
    assert_eq!((image.brokers.len(), image.topics.len()), (3, 2));
    let of_a =
        ["message.timestamp.after.max.ms=5", "message.timestamp.before.max.ms=5", "retention.ms=7"];
    assert_eq!(settings(&image, "a"), of_a);
    assert_eq!(settings(&image, "a-b"), KEEP_ALL);
    assert_eq!(import.warnings.len(), 3, "{:?}", import.warnings);
    assert_eq!(&*image.security.scram.values().next().unwrap().name, "CN=a b");
    assert_eq!(image.security.client_quotas.values().collect::<Vec<_>>(), [&1024.0]);
    assert_eq!(
        ["t/xy", "t"].map(|it| is_open(&image, ResourceType::TransactionalId, it)),
        [false, true]
    );
}

#[tokio::test(start_paused = true)]
async fn the_folders_alone_keep_all_records_and_open_nothing() {
    let (host, standing) =
        founder(&[("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer")]).await;
    let old = OldData::read(&host.disk, &host.config).unwrap();
    let image = image(&from_folders(&old, &standing, &host.config));
    assert_eq!((image.topics.len(), image.topic("orders").unwrap().partitions.len()), (1, 2));
    assert_eq!(settings(&image, "orders"), KEEP_ALL);
    assert!(!ResourceType::ALL.iter().any(|kind| is_open(&image, *kind, CLUSTER_NAME)));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_node_fails_the_import_or_leaves_no_topic_or_acl_out() {
    let (host, standing) = founder(&[]).await;
    let random = Random::from_seed(0);
    for _ in 0..2000 {
        let mut tree = tree();
        let index = random.below(tree.len() as u64) as usize;
        let data = tree.values_mut().nth(index).unwrap();
        let at = random.below(data.len() as u64) as usize;
        data[at] = b"0-9a\"[]{}:, \xff"[random.below(13) as usize];
        match from_zookeeper(&tree, None, &standing, &host.config).map(|it| image(&it)) {
            Ok(image) => assert_eq!((image.topics.len(), image.security.acls.len()), (2, 1)),
            Err(error) => assert!(error.contains("cannot be parsed"), "{error}"),
        }
    }
}

#[test]
fn a_length_on_the_wire_is_limited_by_the_bytes_that_follow() {
    let random = Random::from_seed(0);
    for _ in 0..2000 {
        let len = random.next_u64() as i32 >> random.below(32);
        let buffer = Reader([&len.to_be_bytes()[..], &[0; 9]].concat().into()).buffer();
        assert_eq!(buffer.ok().map(|it| it.len() as i32), (len <= 9).then_some(len.max(0)));
    }
}

#[test]
fn addresses_are_read_as_in_kafka() {
    let parse = |text| Ensemble::new(text, &|_| None).map(|it| it.to_string());
    assert_eq!(parse("\"a, b_c:1,/x/y/\"").unwrap(), "ZooKeeper at a:2181,b_c:1/x/y");
    assert_eq!(parse("[::1]/").unwrap(), "ZooKeeper at [::1]:2181");
    assert!(["/x", "a:b", "tcp://a:1"].into_iter().all(|text| parse(text).is_err()));
}
