//! Controllers of Kafka 3 use older versions of the quorum's requests, as during an upgrade.

use ottla_metadata::raft::{METADATA_TOPIC, METADATA_TOPIC_ID};
use ottla_network::test_client::Client;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::{
    describe_quorum_request as describe, end_quorum_epoch_request as end, fetch_request as fetch,
    fetch_snapshot_request as snapshot, vote_request as vote,
};
use ottla_protocol::{ErrorCode, Request};

use crate::testing::node::Node;

/// The responses in all versions, oldest first.
fn responses<Q: Request>(node: &Node, api: Api, request: &Q) -> Vec<Q::Response> {
    let mut client = Client::connect(node.controller_address());
    api.versions().map(|version| client.call(version, request)).collect()
}

/// A request for partition 0 of the metadata log, in epoch 0.
macro_rules! request {
    ($request:ty, $topic:ty, $name:ident) => {{
        let (mut request, mut topic) = (<$request>::default(), <$topic>::default());
        topic.$name = METADATA_TOPIC.into();
        topic.partitions.push(Default::default());
        request.topics.push(topic);
        request
    }};
}

#[test]
fn each_version_names_the_leader_and_gives_its_address_if_it_can() {
    let node = Node::start(&[]);
    let leader = node.parts().node_id.0;

    let mut request = request!(vote::VoteRequest, vote::TopicData, topic_name);
    request.topics[0].partitions[0].last_offset_epoch = -1;
    let votes = responses(&node, Api::Vote, &request);
    assert!(votes.iter().all(|it| it.topics[0].partitions[0].leader_id == leader), "{votes:?}");
    assert_eq!(votes.iter().map(|it| it.node_endpoints.len()).collect::<Vec<_>>(), [0, 1, 1]);

    let request = request!(snapshot::FetchSnapshotRequest, snapshot::TopicSnapshot, name);
    let parts = responses(&node, Api::FetchSnapshot, &request);
    assert!(parts.iter().all(|it| it.topics[0].partitions[0].current_leader.leader_id == leader));
    assert_eq!(parts.iter().map(|it| it.node_endpoints.len()).collect::<Vec<_>>(), [0, 1]);

    let mut request = request!(fetch::FetchRequest, fetch::FetchTopic, topic);
    request.topics[0].topic_id = METADATA_TOPIC_ID;
    request.topics[0].partitions[0].current_leader_epoch = 0;
    for (version, it) in Api::Fetch.versions().zip(responses(&node, Api::Fetch, &request)) {
        match version {
            ..7 => assert!(it.responses.is_empty()),
            7..12 => assert_eq!(it.error_code, ErrorCode::UnsupportedVersion.code()),
            _ => assert_eq!(it.responses[0].partitions[0].current_leader.leader_id, leader),
        }
        assert_eq!(it.node_endpoints.len(), usize::from(version >= 16));
    }

    let request = request!(end::EndQuorumEpochRequest, end::TopicData, topic_name);
    let ended = responses(&node, Api::EndQuorumEpoch, &request);
    assert!(ended.iter().all(|it| it.topics[0].partitions[0].leader_id == leader));
    let request = request!(describe::DescribeQuorumRequest, describe::TopicData, topic_name);
    let described = responses(&node, Api::DescribeQuorum, &request);
    assert!(described.iter().all(|it| it.topics[0].partitions[0].leader_id == leader));
}
