//! Members and offsets of share groups, with a whole node.

use ottla_protocol::messages::requests;
use ottla_protocol::{ErrorCode, Request};
use ottla_system::testing::attempts;

use crate::testing::node::Node;
use crate::tests::data::create;

const SETTINGS: &[(&str, &str)] =
    &[("offsets.topic.num.partitions", "1"), ("share.coordinator.state.topic.num.partitions", "2")];

fn call<Q: Request>(node: &Node, request: &Q) -> Q::Response {
    node.client().call(*Q::API.versions().end(), request)
}

pub(crate) fn add<T: Default>(list: &mut Vec<T>) -> &mut T {
    list.push(T::default());
    list.last_mut().unwrap()
}

fn heartbeat(member_epoch: i32) -> requests::ShareGroupHeartbeat {
    requests::ShareGroupHeartbeat {
        group_id: "g".into(),
        member_id: "a".into(),
        member_epoch,
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    }
}

/// Start offset and lag of `t`, which the share coordinator has even without the group.
pub(crate) fn offsets(node: &Node) -> (i64, i64) {
    let mut request = requests::DescribeShareGroupOffsets::default();
    let group = add(&mut request.groups);
    group.group_id = "g".into();
    let topic = add(group.topics.insert(Vec::new()));
    (topic.topic_name, topic.partitions) = ("t".into(), vec![0]);
    let response = call(node, &request);
    let partition = &response.groups[0].topics[0].partitions[0];
    (partition.start_offset, partition.lag)
}

#[test]
fn a_group_gets_state_keeps_it_and_is_deleted_with_it() {
    let node = Node::start(SETTINGS);
    create(&mut node.client(), "t");
    let find =
        requests::FindCoordinator { coordinator_keys: vec!["g".into()], ..Default::default() };
    assert!(attempts().any(|()| call(&node, &find).coordinators[0].error_code == 0));
    assert!(attempts().any(|()| {
        call(&node, &heartbeat(0)).assignment.is_some_and(|it| !it.topic_partitions.is_empty())
    }));
    let mut alter = requests::AlterShareGroupOffsets { group_id: "g".into(), ..Default::default() };
    add(&mut alter.topics).topic_name = "t".into();
    add(&mut alter.topics[0].partitions);
    add(&mut alter.topics[0].partitions).partition_index = 9;
    assert_eq!(call(&node, &alter).error_code, ErrorCode::NonEmptyGroup.code());

    let node = node.restart(SETTINGS);
    let describe =
        requests::ShareGroupDescribe { group_ids: vec!["g".into()], ..Default::default() };
    let mut described = attempts().map(|()| call(&node, &describe).groups.remove(0));
    let group = described.find(|group| group.error_code == 0).unwrap();
    assert_eq!(group.members[0].assignment.topic_partitions[0].topic_name, "t");
    assert_eq!(call(&node, &heartbeat(-1)).member_epoch, -1);

    let set_offset = || {
        assert_eq!(offsets(&node), (-1, -1));
        let results = call(&node, &alter).responses.remove(0).partitions;
        assert_eq!([results[0].error_code, results[1].error_code], [0, 3]);
        assert_eq!(offsets(&node), (0, 0));
    };
    set_offset();
    let mut delete =
        requests::DeleteShareGroupOffsets { group_id: "g".into(), ..Default::default() };
    add(&mut delete.topics).topic_name = "t".into();
    assert_eq!([(); 2].map(|()| call(&node, &delete).responses[0].error_code), [0, 3]);
    set_offset();
    let delete = requests::DeleteGroups { groups_names: vec!["g".into()], ..Default::default() };
    assert_eq!(call(&node, &delete).results[0].error_code, 0);
    assert_eq!(offsets(&node), (-1, -1));
    assert_eq!(call(&node, &describe).groups[0].error_code, ErrorCode::GroupIdNotFound.code());
}
