//! Whole nodes that create topics at their start.

use ottla_config::{Config, Sources};
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResponse;
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::metadata_response::MetadataResponse;

use crate::node::Broker;
use crate::testing::node::Node;

/// The leader of each partition.
fn leaders(node: &Node, topic: &str) -> Vec<i32> {
    let named = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![named]), ..Default::default() };
    let metadata: MetadataResponse = node.client().call(9, &request);
    metadata.topics[0].partitions.iter().map(|partition| partition.leader_id).collect()
}

fn cleanup_policy(node: &Node, topic: &str) -> Option<String> {
    let resource = DescribeConfigsResource {
        resource_type: 2,
        resource_name: topic.into(),
        configuration_keys: Some(vec!["cleanup.policy".into()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let described: DescribeConfigsResponse = node.client().call(4, &request);
    described.results[0].configs[0].value.as_deref().map(str::to_owned)
}

#[test]
fn topics_are_created_before_clients_are_served_and_then_unchanged() {
    let node = Node::start(&[("ottla.create.topics", "orders:3:1:compact,plain")]);
    assert_eq!(leaders(&node, "orders"), [1, 1, 1]);
    assert_eq!(leaders(&node, "plain"), [1]);
    let node = node.restart(&[("ottla.create.topics", "orders:5:1:delete,more:2")]);
    assert_eq!(leaders(&node, "orders"), [1, 1, 1]);
    assert_eq!(leaders(&node, "more"), [1, 1]);
    assert_eq!(cleanup_policy(&node, "orders").as_deref(), Some("compact"));
}

#[test]
fn a_full_cluster_starts_without_a_topic_that_does_not_fit() {
    let settings = [("ottla.create.topics", "large:9,small:2"), ("ottla.max.partitions", "3")];
    assert_eq!(leaders(&Node::start(&settings), "small"), [1, 1]);
}

#[test]
fn an_invalid_topic_stops_the_start() {
    let directory = tempfile::tempdir().unwrap();
    let config = Config::from_overrides(&[
        ("log.dirs", directory.path().to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("ottla.create.topics", "orders:1:3"),
    ]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let error = runtime.block_on(Broker::start(config.unwrap())).unwrap_err().to_string();
    assert!(error.contains("topic orders cannot be created"), "{error}");
    assert!(error.contains("eplication factor"), "{error}");
}

#[test]
#[cfg_attr(windows, ignore = "the image has the paths of Linux")]
fn in_the_image_a_single_broker_starts_without_a_topic_that_needs_more() {
    let directory = tempfile::tempdir().unwrap();
    let env = [
        ("OTTLA_IMAGE", "true"),
        ("KAFKA_OTTLA_HTTP_LISTENER", "127.0.0.1:0"),
        ("KAFKA_LOG_DIRS", directory.path().to_str().unwrap()),
        ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("KAFKA_CREATE_TOPICS", "orders:1:3,plain:1:1"),
    ];
    let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let config = Config::load(Sources { env, ..Sources::default() }).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let broker = runtime.block_on(Broker::start(config)).unwrap();
    let exists = |name: &str| directory.path().join(name).exists();
    assert!(exists("plain-0") && !exists("orders-0"));
    runtime.block_on(broker.stop());
}
