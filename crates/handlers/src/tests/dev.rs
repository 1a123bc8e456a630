//! The responses that `--dev` changes.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::metadata_response::MetadataResponse;

use crate::testing::node::Node;

const DEV: (&str, &str) = ("ottla.dev.enable", "true");

/// The error and the number of partitions of each topic.
fn ask_for(node: &Node, names: &[&str]) -> Vec<(i16, usize)> {
    let topic =
        |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
    let topics = Some(names.iter().map(topic).collect());
    let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
    let response: MetadataResponse = node.client().call(9, &request);
    response.topics.iter().map(|it| (it.error_code, it.partitions.len())).collect()
}

#[test]
fn the_request_that_creates_a_topic_gets_it() {
    let invalid = ErrorCode::InvalidTopicException.code();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    for (kafka3, collision) in [("false", unknown), ("true", invalid)] {
        let node = Node::start(&[
            DEV,
            ("ottla.kafka3.enable", kafka3),
            ("num.partitions", "2"),
            ("default.replication.factor", "3"),
        ]);
        assert_eq!(ask_for(&node, &["a.b"]), [(0, 2)]);
        assert_eq!(ask_for(&node, &["a_b", "c", "!"]), [(collision, 0), (0, 2), (invalid, 0)]);
    }
    assert_eq!(ask_for(&Node::start(&[]), &["a"]), [(unknown, 0)]);
}

#[test]
fn a_fetch_that_would_wait_for_weeks_gets_a_response() {
    let node = Node::start(&[DEV]);
    ask_for(&node, &["t"]);
    let partitions = vec![FetchPartition { partition_max_bytes: 1000, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let request =
        FetchRequest { topics, min_bytes: 1, max_wait_ms: i32::MAX, ..Default::default() };
    for version in [2, 4, 12] {
        let response: FetchResponse = node.client().call(version, &request);
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
    }
}
