//! Streams groups on a whole node.

use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::requests;
use ottla_protocol::messages::streams_group_describe_response::DescribedGroup;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    KeyValue, Subtopology, TopicInfo, Topology,
};
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use ottla_protocol::{ErrorCode, Request};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_system::testing::attempts;

use crate::testing::node::Node;
use crate::tests::data::create;

const SETTINGS: [(&str, &str); 5] = [
    ("offsets.topic.num.partitions", "1"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];

fn start() -> Node {
    let node = Node::start(&SETTINGS);
    for topic in ["__consumer_offsets", "in"] {
        create(&mut node.client(), topic);
    }
    await_coordinator(&node);
    node
}

fn await_coordinator(node: &Node) {
    assert!(
        attempts().any(|()| describe(node, "x").error_code == ErrorCode::GroupIdNotFound.code())
    );
}

fn call<Q: Request>(node: &Node, version: i16, request: &Q) -> Q::Response {
    node.client().call(version, request)
}

fn describe(node: &Node, group: &str) -> DescribedGroup {
    let group_ids = vec![group.into()];
    call(node, 1, &requests::StreamsGroupDescribe { group_ids, ..Default::default() })
        .groups
        .remove(0)
}

fn changelog(name: &str, replication_factor: i16) -> TopicInfo {
    let (key, value) = ("cleanup.policy".into(), "compact".into());
    let topic_configs = vec![KeyValue { key, value, ..Default::default() }];
    TopicInfo { name: name.into(), replication_factor, topic_configs, ..Default::default() }
}

fn join(node: &Node, group: &str, changelog: &TopicInfo) -> StreamsGroupHeartbeatResponse {
    let part = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["in".into()],
        state_changelog_topics: vec![changelog.clone()],
        ..Default::default()
    };
    let request = requests::StreamsGroupHeartbeat {
        group_id: group.into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { subtopologies: vec![part], ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    call(node, 0, &request)
}

fn has_status(response: StreamsGroupHeartbeatResponse, text: &str) -> bool {
    response.status.iter().flatten().any(|status| status.status_detail.contains(text))
}

/// Allows the client nothing but this with the resource.
fn allow_only(node: &Node, operation: Operation, kind: ResourceType, name: &str) {
    let acl = AclCreation {
        resource_type: kind.code(),
        resource_name: name.into(),
        principal: "User:ANONYMOUS".into(),
        host: "*".into(),
        operation: operation.code(),
        permission_type: 3,
        ..Default::default()
    };
    let request = requests::CreateAcls { creations: vec![acl], ..Default::default() };
    assert_eq!(call(node, 3, &request).results[0].error_code, 0);
}

#[test]
fn a_group_takes_over_offsets_gets_its_changelog_and_survives_a_restart() {
    let node = start();
    let mut commit = requests::OffsetCommit { group_id: "g".into(), ..Default::default() };
    commit.topics.push(Default::default());
    commit.topics[0].name = "in".into();
    commit.topics[0].partitions.push(Default::default());
    assert_eq!(call(&node, 9, &commit).topics[0].partitions[0].error_code, 0);

    let log = changelog("g-changelog", 0);
    assert!(
        attempts().any(|()| join(&node, "g", &log).active_tasks.is_some_and(|it| it.len() == 1))
    );
    let before = describe(&node, "g");
    assert_eq!(before.group_state, "Stable");
    let node = node.restart(&SETTINGS);
    await_coordinator(&node);
    assert_eq!(describe(&node, "g"), before);
    assert_eq!(join(&node, "g", &log).member_epoch, before.group_epoch);
    let fetch = requests::OffsetFetch { group_id: "g".into(), topics: None, ..Default::default() };
    assert_eq!(call(&node, 7, &fetch).topics[0].name, "in");
}

#[test]
fn members_are_told_why_their_topics_cannot_be_created() {
    let node = start();
    let replicated = changelog("replicated", 3);
    let failure = "Creation failed: replicated (Unable to replicate";
    assert!(attempts().any(|()| has_status(join(&node, "g", &replicated), failure)));
    for name in ["__consumer_offsets", &"/".repeat(32_767)] {
        let code = join(&node, "h", &changelog(name, 0)).error_code;
        assert_eq!(code, ErrorCode::StreamsInvalidTopology.code());
    }
}

#[test]
fn a_member_needs_rights_on_its_topics() {
    let node = start();
    allow_only(&node, Operation::Describe, ResourceType::Topic, "log");
    allow_only(&node, Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
    let log = changelog("log", 0);
    assert!(has_status(join(&node, "g", &log), "; Unauthorized to CREATE on topics log."));
    assert_eq!(describe(&node, "g").group_state, "NotReady");

    allow_only(&node, Operation::DescribeConfigs, ResourceType::Topic, "in");
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    assert_eq!(join(&node, "g", &log).error_code, denied);
    let described = describe(&node, "g");
    assert_eq!((described.error_code, described.topology), (denied, None));
    allow_only(&node, Operation::DescribeConfigs, ResourceType::Group, "g");
    assert_eq!(describe(&node, "g").error_code, ErrorCode::GroupAuthorizationFailed.code());
}
