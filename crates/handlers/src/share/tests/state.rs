//! The share coordinator and the persister, with a whole node.

use ottla_coordinator::share::SHARE_STATE_TOPIC;
use ottla_groups::share::state::{
    Operation, Outcome, SharePartitionKey, StateBatch, StateRequest, StateWrite,
};
use ottla_protocol::messages::requests;
use ottla_protocol::{ErrorCode, Request};
use ottla_system::testing::attempts;
use ottla_types::{LeaderEpoch, Offset};

use crate::testing::node::Node;
use crate::tests::data::create;

fn send<Q: Request>(node: &Node, version: i16, request: &Q) -> Q::Response {
    node.client().call(version, request)
}

fn call<Q: StateRequest>(node: &Node, key: &SharePartitionKey, operation: &Operation) -> Outcome {
    let response = send(node, *Q::API.versions().end(), &Q::of(&[(key, operation)]));
    Q::outcomes(&response).pop().unwrap().1
}

#[test]
fn state_is_stored_pruned_and_deleted_with_its_topic() {
    let node = Node::start(&[
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("share.coordinator.snapshot.update.records.per.snapshot", "2"),
        ("share.coordinator.state.topic.prune.interval.ms", "10"),
    ]);
    let topic_id = create(&mut node.client(), "t");
    let key = SharePartitionKey { group_id: "g".into(), topic_id, partition: 0 };
    let read =
        || call::<requests::ReadShareGroupState>(&node, &key, &Operation::Read(LeaderEpoch(0)));
    assert_eq!(read().unwrap_err().code, ErrorCode::NotCoordinator);

    let coordinator_keys = vec![key.to_string().into()];
    let find = requests::FindCoordinator { key_type: 2, coordinator_keys, ..Default::default() };
    assert!(attempts().any(|()| send(&node, 6, &find).coordinators[0].error_code == 0));
    let initialize = Operation::Initialize { state_epoch: 1, start_offset: Offset::NONE };
    let initialize = || call::<requests::InitializeShareGroupState>(&node, &key, &initialize);
    assert!(attempts().any(|()| initialize().is_ok()));

    let batch = |at| StateBatch {
        first_offset: Offset(at),
        last_offset: Offset(at),
        delivery_state: 2,
        delivery_count: 1,
    };
    for start in 0..4 {
        let write = Operation::Write(StateWrite {
            state_epoch: 1,
            leader_epoch: LeaderEpoch(0),
            start_offset: Offset(start),
            delivery_complete_count: 1,
            batches: vec![batch(2 * start + 1)],
        });
        call::<requests::WriteShareGroupState>(&node, &key, &write).unwrap();
    }
    let log = node.parts().partitions.get(SHARE_STATE_TOPIC, 0).unwrap();
    assert!(attempts().any(|()| log.offsets().log_start == Offset(3)));
    assert_eq!(read().unwrap().batches, [3, 5, 7].map(batch));

    let topic_names = vec!["t".into()];
    let delete = requests::DeleteTopics { topic_names, timeout_ms: 30_000, ..Default::default() };
    assert_eq!(send(&node, 4, &delete).responses[0].error_code, 0);
    assert!(attempts().any(|()| log.offsets().log_start == Offset(6)));
    assert_eq!(read().unwrap_err().code, ErrorCode::InvalidRequest);
}

#[test]
fn state_stays_if_the_metadata_only_lack_its_topic() {
    let node = Node::start(&[
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("share.coordinator.snapshot.update.records.per.snapshot", "0"),
        ("share.coordinator.state.topic.prune.interval.ms", "10"),
    ]);
    let newer = Node::start(&[]);
    let topic_id = create(&mut newer.client(), "t");
    let key = SharePartitionKey { group_id: "g".into(), topic_id, partition: 0 };
    let coordinator_keys = vec![key.to_string().into()];
    let find = requests::FindCoordinator { key_type: 2, coordinator_keys, ..Default::default() };
    assert!(attempts().any(|()| send(&node, 6, &find).coordinators[0].error_code == 0));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (image, coordinator) =
        (newer.parts().controller.image(), &node.parts().share_state.coordinator);
    let execute =
        |operation| runtime.block_on(coordinator.execute(&image, Some(0), key.clone(), operation));
    let initialize =
        |state_epoch| execute(Operation::Initialize { state_epoch, start_offset: Offset(7) });
    assert!(attempts().any(|()| initialize(1).is_ok()));
    initialize(2).unwrap();

    let log = node.parts().partitions.get(SHARE_STATE_TOPIC, 0).unwrap();
    assert!(attempts().any(|()| log.offsets().log_start > Offset::ZERO), "it is pruned");
    assert_eq!(execute(Operation::Read(LeaderEpoch(0))).unwrap().summary.start_offset, Offset(7));
}
