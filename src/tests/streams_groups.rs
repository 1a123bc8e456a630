//! What the client makes of the description of a streams group.

use ottla_client::Client;
use ottla_client::streams_groups::describe;
use ottla_protocol::Request;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::requests;
use ottla_protocol::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use ottla_system::testing::attempts;
use ottla_types::{SortedSet, TopicPartition};

use crate::testing::node::Node;

fn call<Q: Request>(node: &Node, version: i16, request: &Q) -> Q::Response {
    node.client().call(version, request)
}

#[test]
fn a_member_reads_only_partitions_that_exist() {
    let node = Node::start(&[("group.streams.initial.rebalance.delay.ms", "0")]);
    let topics = [("__consumer_offsets", 1), ("large", 2), ("small", 1)];
    let topics = topics.map(|(name, num_partitions)| CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    });
    let create =
        requests::CreateTopics { topics: topics.into(), timeout_ms: 60_000, ..Default::default() };
    assert!(call(&node, 7, &create).topics.iter().all(|it| it.error_code == 0));
    let merge = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["large".into(), "small".into()],
        ..Default::default()
    };
    let join = requests::StreamsGroupHeartbeat {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { subtopologies: vec![merge], ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    let has_tasks = || call(&node, 0, &join).active_tasks.is_some_and(|it| !it.is_empty());
    assert!(attempts().any(|()| has_tasks()));

    let group = describe(&mut Client::of(node.address()), "g", false).unwrap().group;
    let read = [("large", 0), ("large", 1), ("small", 0)];
    let read = read.map(|(topic, index)| TopicPartition::new(topic, index));
    assert_eq!(group.members[0].assigned, SortedSet::from(read));
}
