//! A whole node with ACLs. The tests connect as `User:ANONYMOUS`, who is also allowed to manage them.

use ottla_protocol::Request;
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::requests;
use ottla_security::acl::Operation::*;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_system::testing::attempts;

use super::{add, errors, request};
use crate::testing::node::Node;
use crate::tests::data::create;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
/// A resource is open until it has an ACL.
const OPEN: [(&str, &str); 3] =
    [AUTHORIZER, ("allow.everyone.if.no.acl.found", "true"), ("offsets.topic.num.partitions", "1")];
const TOPIC_DENIED: i16 = 29;

fn acl(kind: ResourceType, name: &str, operation: Operation) -> AclCreation {
    AclCreation {
        resource_type: kind.code(),
        resource_name: name.into(),
        principal: "User:ANONYMOUS".into(),
        host: "127.0.0.0/8".into(),
        operation: operation.code(),
        permission_type: 3,
        ..Default::default()
    }
}

/// Allows the operation, and so closes the topic to all others.
fn only(operation: Operation, topic: &str) -> AclCreation {
    acl(ResourceType::Topic, topic, operation)
}

/// Allows nothing that the tests do.
fn closed(topic: &str) -> AclCreation {
    AclCreation { principal: "User:alice".into(), ..only(All, topic) }
}

fn call<Q: Request>(node: &Node, version: i16, request: &Q) -> Q::Response {
    node.client().call(version, request)
}

fn store(node: &Node, creations: Vec<AclCreation>) -> Vec<i16> {
    errors(&call(node, 3, &request!(CreateAcls, creations: creations)))
}

/// Leaves no right on the cluster that stands for one on all topics.
fn start(topics: &[&str], mut acls: Vec<AclCreation>) -> Node {
    let node = Node::start(&OPEN);
    for topic in topics {
        create(&mut node.client(), topic);
    }
    acls.push(acl(ResourceType::Cluster, CLUSTER_NAME, Alter));
    assert!(store(&node, acls).is_empty());
    node
}

fn count_acls(node: &Node) -> usize {
    let all = requests::DescribeAcls {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    call(node, 3, &all).resources.iter().map(|resource| resource.acls.len()).sum()
}

/// Deletes the ACLs of a topic, or of all, with two filters; returns the error and the number.
fn remove(node: &Node, topic: Option<&str>) -> (i16, usize) {
    let mut request = request!(DeleteAcls);
    let filter = add(&mut request.filters);
    (filter.resource_type_filter, filter.resource_name_filter) = (2, topic.map(Into::into));
    (filter.principal_filter, filter.host_filter) = (None, None);
    (filter.operation, filter.permission_type) = (1, 1);
    request.filters.push(request.filters[0].clone());
    let result = call(node, 3, &request).filter_results.remove(1);
    (result.error_code, result.matching_acls.len())
}

fn metadata(names: &[&str]) -> requests::Metadata {
    let mut request = request!(Metadata, topics: None, allow_auto_topic_creation: true);
    for name in names {
        add(request.topics.get_or_insert_default()).name = Some((*name).into());
    }
    request
}

fn visible_topics(node: &Node) -> Vec<String> {
    let topics = call(node, 12, &metadata(&[])).topics;
    topics.into_iter().filter_map(|topic| topic.name.map(String::from)).collect()
}

#[test]
fn acls_are_stored_once_and_are_in_force_after_a_restart() {
    let node = start(&["t", "u"], vec![closed("t"), closed("t"), closed("u")]);
    let nameless = AclCreation { principal: "alice".into(), ..closed("v") };
    assert_eq!(store(&node, vec![closed("t"), nameless]), [42]);
    assert_eq!((remove(&node, Some("u")), count_acls(&node)), ((0, 1), 2));
    let node = node.restart(&OPEN);
    assert_eq!((visible_topics(&node), count_acls(&node)), (vec!["u".to_owned()], 2));
    let node = node.restart(&[AUTHORIZER, ("super.users", "User:ANONYMOUS")]);
    assert_eq!(visible_topics(&node), ["t", "u"]);
}

#[test]
fn a_request_changes_at_most_ten_thousand_acls() {
    let node = start(&[], Vec::new());
    let many: Vec<_> = (0..10_001).map(|number| closed(&number.to_string())).collect();
    assert_eq!((store(&node, many.clone()), count_acls(&node)), (vec![44; 10_001], 1));
    assert!(store(&node, many[1..].to_vec()).is_empty() && store(&node, many).is_empty());
    assert_eq!((remove(&node, None), count_acls(&node)), ((42, 0), 10_002));
}

#[test]
fn cached_metadata_follow_changes_of_rights() {
    // Only long responses are cached.
    let names: Vec<_> = "abcdef".chars().map(|letter| letter.to_string().repeat(240)).collect();
    let node = start(&names.iter().map(String::as_str).collect::<Vec<_>>(), Vec::new());
    let before = node.parts().image.borrow().clone();
    let of_all = request!(Metadata, topics: None);
    let by_name = metadata(&names.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(store(&node, vec![closed(&names[0])]), [0; 0]);
    for (is_denied, expected) in [(true, 5), (false, 6)] {
        // The cache belongs to the applied image, which can be older than the ACLs.
        node.parts().image.send_replace(before.clone());
        for _ in 0..2 {
            assert_eq!(call(&node, 12, &of_all).topics.len(), expected);
            assert_eq!(errors(&call(&node, 12, &by_name)).contains(&TOPIC_DENIED), is_denied);
        }
        if is_denied {
            remove(&node, None);
        }
    }
}

#[test]
fn denied_topics_tell_neither_names_nor_whether_they_exist() {
    let node = start(&["secret"], vec![closed("secret"), closed("missing")]);
    let id = node.parts().controller.image().topic("secret").unwrap().id;
    let mut by_id = request!(Metadata);
    let topic = add(by_id.topics.get_or_insert_default());
    (topic.name, topic.topic_id) = (None, id);
    let mut deletion = request!(DeleteTopics, timeout_ms: 60_000);
    add(&mut deletion.topics).topic_id = id;
    let (described, deleted) = (call(&node, 12, &by_id), call(&node, 6, &deletion));
    assert_eq!([errors(&described), errors(&deleted)], [[TOPIC_DENIED]; 2]);
    assert!(!format!("{described:?} {deleted:?}").contains("secret"));

    let responses = |name: &str| {
        let mut deletion = deletion.clone();
        add(&mut deletion.topics).name = Some(name.into());
        let mut pages = request!(DescribeTopicPartitions, cursor: None);
        add(&mut pages.topics).name = name.into();
        let (topics, deleted) = (call(&node, 12, &metadata(&[name])), call(&node, 6, &deletion));
        format!("{topics:?} {deleted:?} {:?}", call(&node, 0, &pages)).replace(name, "")
    };
    assert_eq!(responses("secret"), responses("missing"));
    let all = request!(DescribeTopicPartitions, cursor: None, response_partition_limit: 1);
    assert!(call(&node, 0, &all).topics.is_empty());
    assert!(node.parts().controller.image().topic("secret").is_some());
}

#[test]
fn a_topic_is_created_only_with_the_right_and_its_settings_need_another() {
    let acls = vec![only(Describe, "a"), only(Describe, "b"), only(Create, "b"), only(Create, "c")];
    let node = start(&[], acls);
    assert_eq!(errors(&call(&node, 12, &metadata(&["a", "b"]))), [3, TOPIC_DENIED]);
    assert!(attempts().any(|()| visible_topics(&node) == ["b"]));
    let mut creation = request!(CreateTopics, timeout_ms: 60_000);
    for name in ["a", "c"] {
        let topic = add(&mut creation.topics);
        (topic.name, topic.num_partitions, topic.replication_factor) = (name.into(), 1, 1);
    }
    let topics = call(&node, 7, &creation).topics;
    assert_eq!((topics[0].error_code, topics[1].error_code), (0, TOPIC_DENIED));
    assert_eq!(topics[0].topic_config_error_code, TOPIC_DENIED);
    assert!(topics[0].configs.iter().flatten().next().is_none());
    let image = node.parts().controller.image();
    assert_eq!(["a", "c"].map(|name| image.topic(name).is_some()), [false, true]);
}

// CVE-2026-112375
#[test]
fn settings_are_authorized_before_they_are_validated() {
    let node = start(&[], vec![closed("t")]);
    for (kind, name, denied) in [(4, "1", 31), (8, "1", 31), (2, "t", TOPIC_DENIED)] {
        let mut request = request!(IncrementalAlterConfigs);
        let resource = add(&mut request.resources);
        (resource.resource_type, resource.resource_name) = (kind, name.into());
        let setting = add(&mut resource.configs);
        (setting.name, setting.value) = ("log.retention.ms".into(), Some("${file:/a:b}".into()));
        assert_eq!(errors(&call(&node, 1, &request)), [denied]);
    }
    let mut request = request!(AlterConfigs);
    let resource = add(&mut request.resources);
    resource.resource_type = 4;
    add(&mut resource.configs).name = "num.partitions".into();
    assert_eq!(errors(&call(&node, 2, &request)), [31]);
}

#[test]
fn authorized_operations_follow_the_acls() {
    let node = start(&["t", "u"], vec![only(Write, "t")]);
    let request = requests::Metadata {
        include_topic_authorized_operations: true,
        include_cluster_authorized_operations: true,
        ..metadata(&[])
    };
    let response = call(&node, 10, &request);
    let topics = response.topics.iter().map(|topic| topic.topic_authorized_operations);
    assert_eq!(topics.collect::<Vec<_>>(), [(1 << 4) | (1 << 8), 3576]);
    assert_eq!(response.cluster_authorized_operations, (1 << 7) | (1 << 8));
}

#[test]
fn offsets_need_their_topics() {
    let node = start(&["t", "u", "__consumer_offsets"], Vec::new());
    let mut commit = request!(OffsetCommit, group_id: "g".into());
    for name in ["t", "u"] {
        let topic = add(&mut commit.topics);
        topic.name = name.into();
        add(&mut topic.partitions);
    }
    assert!(attempts().any(|()| errors(&call(&node, 8, &commit)).is_empty()));
    assert!(store(&node, vec![closed("t")]).is_empty());
    assert_eq!(errors(&call(&node, 8, &commit)), [TOPIC_DENIED]);
    let all = request!(OffsetFetch, group_id: "g".into(), topics: None);
    let topics = call(&node, 7, &all).topics;
    assert_eq!(topics.iter().map(|topic| &*topic.name).collect::<Vec<_>>(), ["u"]);
    assert!(store(&node, vec![acl(ResourceType::Group, "g", AlterConfigs)]).is_empty());
    assert_eq!(errors(&call(&node, 7, &all)), [30]);
}
