//! ShareFetch and ShareAcknowledge, with a whole node.

use std::time::Duration;

use bytes::Bytes;
use ottla_groups::share::state::{
    Operation, SharePartitionKey, StateBatch, StateRequest, StateWrite,
};
use ottla_network::test_client::Client;
use ottla_partition::Leadership;
use ottla_partition::replicas::Assignment;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use ottla_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use ottla_protocol::messages::share_fetch_response::{PartitionData, ShareFetchResponse};
use ottla_protocol::messages::{requests, share_acknowledge_request};
use ottla_protocol::{ErrorCode, Records, Request};
use ottla_records::batch::batches;
use ottla_records::batch_builder::BatchOptions;
use ottla_system::testing::attempts;
use ottla_types::{LeaderEpoch, Offset, TopicId};

use crate::testing::node::Node;
use crate::tests::data::{batch_of, create};

const SETTINGS: &[(&str, &str)] = &[
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.share.min.record.lock.duration.ms", "1000"),
];
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

fn call<Q: Request>(node: &Node, request: &Q) -> Q::Response {
    node.client().call(*Q::API.versions().end(), request)
}

/// A node with the topic `t`, which the group `g` reads from its start.
struct Bench {
    node: Node,
    topic_id: TopicId,
}

impl Bench {
    fn start() -> Self {
        let node = Node::start(SETTINGS);
        let topic_id = create(&mut node.client(), "t");
        let bench = Self { node, topic_id };
        bench.initialize(1, 0);
        bench
    }

    fn key(&self) -> SharePartitionKey {
        SharePartitionKey { group_id: "g".into(), topic_id: self.topic_id, partition: 0 }
    }

    /// What the deletion of the group and a new first member do.
    fn create_again(&self, start: i64) {
        let request = requests::DeleteShareGroupState::of(&[(&self.key(), &Operation::Delete)]);
        assert_eq!(call(&self.node, &request).results[0].partitions[0].error_code, 0);
        self.initialize(1, start);
    }

    /// The start offset and lag that tools see.
    fn described(&self) -> (i64, i64) {
        super::groups::offsets(&self.node)
    }

    fn await_unloaded(&self) {
        assert!(attempts().any(|()| self.node.parts().shares.figures().partitions == 0));
    }

    fn initialize(&self, state_epoch: i32, start: i64) {
        let key = self.key();
        let coordinator_keys = vec![key.to_string().into()];
        let find =
            requests::FindCoordinator { key_type: 2, coordinator_keys, ..Default::default() };
        assert!(attempts().any(|()| call(&self.node, &find).coordinators[0].error_code == 0));
        let operation = Operation::Initialize { state_epoch, start_offset: Offset(start) };
        let request = requests::InitializeShareGroupState::of(&[(&key, &operation)]);
        let error = || call(&self.node, &request).results[0].partitions[0].error_code;
        assert!(attempts().any(|()| error() == 0));
    }

    fn configure(&self, name: &str, value: &str) {
        let config =
            AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() };
        let resources = vec![AlterConfigsResource {
            resource_type: 32,
            resource_name: "g".into(),
            configs: vec![config],
            ..Default::default()
        }];
        let request = requests::IncrementalAlterConfigs { resources, ..Default::default() };
        assert_eq!(call(&self.node, &request).responses[0].error_code, 0);
        self.catch_up();
    }

    fn catch_up(&self) {
        let (parts, offset) = (self.node.parts(), self.node.parts().controller.image().offset);
        assert!(attempts().any(|()| parts.image.borrow().offset >= offset));
    }

    fn produce(&self, count: usize) {
        let records = Some(batch_of(BatchOptions::default(), count).into());
        let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
        let topic =
            TopicProduceData { topic_id: self.topic_id, partition_data, ..Default::default() };
        let (topic_data, timeout_ms) = (vec![topic], 30_000);
        let request = requests::Produce { acks: -1, timeout_ms, topic_data, ..Default::default() };
        assert_eq!(call(&self.node, &request).responses[0].partition_responses[0].error_code, 0);
    }

    fn member(&self, id: &'static str) -> Member {
        Member { client: self.node.client(), id, topic_id: self.topic_id, epoch: 0 }
    }
}

struct Member {
    client: Client,
    id: &'static str,
    topic_id: TopicId,
    epoch: i32,
}

impl Member {
    /// The next fetch of the session, which waits for long.
    fn request(&mut self) -> requests::ShareFetch {
        let partitions = vec![FetchPartition::default()];
        self.epoch += 1;
        requests::ShareFetch {
            group_id: Some("g".into()),
            member_id: Some(self.id.into()),
            share_session_epoch: self.epoch - 1,
            max_wait_ms: 50_000,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            topics: vec![FetchTopic { topic_id: self.topic_id, partitions, ..Default::default() }],
            ..Default::default()
        }
    }

    fn send(&mut self, change: impl FnOnce(&mut requests::ShareFetch)) {
        let mut request = self.request();
        change(&mut request);
        self.client.send(2, &request);
    }

    fn receive(&mut self) -> ShareFetchResponse {
        self.client.receive(2).unwrap()
    }

    fn fetch(&mut self) -> Vec<(i64, i64, i16)> {
        self.send(|_| ());
        acquired(&self.receive())
    }

    /// Fetches without waiting until the partition is served. Clients also retry after an error.
    fn poll(&mut self) -> Vec<(i64, i64, i16)> {
        let mut responses = attempts().map(|()| {
            self.send(|request| (request.share_session_epoch, request.max_wait_ms) = (0, 0));
            self.epoch = 1;
            self.receive()
        });
        acquired(
            &responses.find(|it| !it.responses.is_empty() && only(it).error_code == 0).unwrap(),
        )
    }

    fn acknowledge(&mut self, first_offset: i64, last_offset: i64, kind: i8) -> i16 {
        let acknowledgement_batches = vec![share_acknowledge_request::AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
            ..Default::default()
        }];
        let partitions =
            vec![AcknowledgePartition { acknowledgement_batches, ..Default::default() }];
        let requests::ShareFetch { group_id, member_id, share_session_epoch, .. } = self.request();
        let topics =
            vec![AcknowledgeTopic { topic_id: self.topic_id, partitions, ..Default::default() }];
        let request = requests::ShareAcknowledge {
            group_id,
            member_id,
            share_session_epoch,
            topics,
            ..Default::default()
        };
        let response: <requests::ShareAcknowledge as Request>::Response =
            self.client.call(1, &request);
        response.responses.first().map_or(response.error_code, |it| it.partitions[0].error_code)
    }
}

fn only(response: &ShareFetchResponse) -> &PartitionData {
    &response.responses[0].partitions[0]
}

fn acquired(response: &ShareFetchResponse) -> Vec<(i64, i64, i16)> {
    let ranges = only(response).acquired_records.iter();
    ranges.map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect()
}

fn base_offsets(response: &ShareFetchResponse) -> Vec<i64> {
    let records = only(response).records.as_ref().and_then(Records::bytes).unwrap();
    batches(records).map(|batch| batch.unwrap().header().base_offset.0).collect()
}

#[test]
fn acknowledgements_survive_a_restart_and_locks_do_not() {
    let mut bench = Bench::start();
    (0..4).for_each(|_| bench.produce(5));
    let mut a = bench.member("a");
    assert_eq!(a.fetch(), [(0, 19, 1)]);
    assert_eq!(a.acknowledge(5, 9, ACCEPT), 0);
    assert_eq!(a.acknowledge(5, 9, ACCEPT), ErrorCode::InvalidRecordState.code());
    assert_eq!(a.acknowledge(0, 4, 4), ErrorCode::InvalidRequest.code());
    assert_eq!((a.acknowledge(0, 4, RELEASE), a.acknowledge(15, 19, RELEASE)), (0, 0));
    a.send(|request| {
        let acknowledge_types = vec![REJECT];
        request.topics[0].partitions[0].acknowledgement_batches = vec![AcknowledgementBatch {
            first_offset: 10,
            last_offset: 14,
            acknowledge_types,
            ..Default::default()
        }];
    });
    let response = a.receive();
    assert_eq!(acquired(&response), [(0, 4, 2), (15, 19, 2)]);
    assert_eq!((base_offsets(&response), only(&response).acknowledge_error_code), (vec![0, 15], 0));

    bench.node = bench.node.restart(SETTINGS);
    bench.node.evict("t-0");
    let ranges = bench.member("b").fetch();
    assert_eq!(ranges.iter().map(|it| (it.0, it.1)).collect::<Vec<_>>(), [(0, 4), (15, 19)]);
}

#[test]
fn waiting_members_get_what_others_leave_or_lose() {
    let bench = Bench::start();
    let mut members = ["a", "b", "c"].map(|id| bench.member(id));
    for member in &mut members {
        member.send(|request| (request.share_acquire_mode, request.max_records) = (1, 2));
    }
    bench.produce(6);
    let got = members.each_mut().map(|member| acquired(&member.receive())[0]);
    let mut sorted = got;
    sorted.sort_unstable();
    assert_eq!(sorted, [(0, 1, 1), (2, 3, 1), (4, 5, 1)]);

    let [mut a, b, mut c] = members;
    a.send(|_| ());
    drop(b);
    assert_eq!(acquired(&a.receive()), [(got[1].0, got[1].1, 2)]);
    bench.configure("share.record.lock.duration.ms", "1000");
    a.send(|_| ());
    c.send(|request| request.share_session_epoch = -1);
    assert_eq!(c.receive().responses, []);
    assert_eq!(acquired(&a.receive()), [(got[2].0, got[2].1, 2)]);
    // Only this lock has the short duration.
    assert_eq!(a.fetch(), [(got[2].0, got[2].1, 3)]);
    assert_eq!(c.acknowledge(0, 0, ACCEPT), ErrorCode::ShareSessionNotFound.code());

    drop((a, c));
    let figures = || bench.node.parts().shares.figures();
    assert!(attempts().any(|()| (figures().sessions, figures().partitions) == (0, 0)));
}

#[test]
fn a_fetch_acquires_only_after_its_acknowledgements_are_stored() {
    let bench = Bench::start();
    bench.produce(5);
    let mut a = bench.member("a");
    a.fetch();
    bench.produce(5);
    a.send(|request| {
        let acknowledge_types = vec![RELEASE];
        let all = AcknowledgementBatch { last_offset: 4, acknowledge_types, ..Default::default() };
        request.topics[0].partitions[0].acknowledgement_batches = vec![all];
    });
    // Released records are available once that is stored; the new ones were before.
    assert_eq!(acquired(&a.receive()), [(0, 4, 2), (5, 9, 1)]);
}

#[test]
fn a_fetch_whose_session_has_ended_uses_up_no_delivery() {
    let bench = Bench::start();
    bench.produce(1);
    let (mut a, mut b) = (bench.member("a"), bench.member("b"));
    b.fetch();
    a.send(|_| ());
    assert!(attempts().any(|()| bench.node.parts().shares.figures().sessions == 2));
    let mut other_connection = bench.member("a");
    other_connection.send(|request| request.share_session_epoch = -1);
    assert_eq!(other_connection.receive().error_code, 0);
    bench.produce(1);
    assert_eq!(a.receive().error_code, ErrorCode::ShareSessionNotFound.code());
    assert_eq!(b.fetch(), [(1, 1, 1)]);
}

#[test]
fn a_fetch_waits_for_its_minimum_without_holding_records() {
    let bench = Bench::start();
    let (mut a, mut b) = (bench.member("a"), bench.member("b"));
    a.send(|request| request.min_bytes = 1000);
    b.send(|_| ());
    bench.produce(1);
    assert_eq!(acquired(&b.receive()), [(0, 0, 1)]);
    bench.produce(1);
    assert!(!a.client.is_ready(Duration::from_millis(20)));
    bench.produce(100);
    assert_eq!(acquired(&a.receive()), [(1, 101, 1)]);
}

#[test]
fn fenced_state_is_loaded_again_and_a_deleted_topic_ends_the_wait() {
    let bench = Bench::start();
    bench.produce(10);
    let mut a = bench.member("a");
    a.fetch();
    bench.initialize(2, 7);
    assert_eq!(a.acknowledge(0, 9, ACCEPT), ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(a.fetch(), [(7, 9, 1)]);

    a.send(|_| ());
    let topic_names = vec!["t".into()];
    let delete = requests::DeleteTopics { topic_names, timeout_ms: 30_000, ..Default::default() };
    let _: <requests::DeleteTopics as Request>::Response = bench.node.client().call(4, &delete);
    assert_ne!(only(&a.receive()).error_code, 0);
    bench.catch_up();
    assert_eq!(a.acknowledge(7, 9, ACCEPT), ErrorCode::UnknownTopicId.code());
}

#[test]
fn a_marker_that_is_never_acknowledged_holds_up_nothing() {
    let bench = Bench::start();
    bench.produce(2);
    let mut a = bench.member("a");
    a.fetch();
    assert_eq!(a.acknowledge(0, 1, ACCEPT), 0);
    let mut request = requests::WriteTxnMarkers::default();
    let marker = super::groups::add(&mut request.markers);
    marker.transaction_result = true;
    let topic = super::groups::add(&mut marker.topics);
    (topic.name, topic.partition_indexes) = ("t".into(), vec![0]);
    let _: <requests::WriteTxnMarkers as Request>::Response = bench.node.client().call(1, &request);
    assert_eq!(a.fetch(), [(2, 2, 1)]);
    assert!(attempts().any(|()| bench.described() == (3, 0)));
    // The Java client reports it as a gap.
    assert_eq!(a.acknowledge(2, 2, 0), 0);
}

#[test]
fn a_group_that_is_created_again_does_not_inherit_from_an_idle_session() {
    for start in [-1, 0] {
        let bench = Bench::start();
        bench.configure("share.auto.offset.reset", "earliest");
        bench.produce(20);
        let mut old = bench.member("old");
        old.fetch();
        assert_eq!(old.acknowledge(0, 19, ACCEPT), 0);
        bench.create_again(start);
        bench.produce(5);
        assert_eq!(bench.member("new").poll(), [(0, 24, 1)]);
    }
}

#[test]
fn a_lock_of_a_deleted_group_does_not_expire_into_its_successor() {
    let bench = Bench::start();
    bench.configure("share.record.lock.duration.ms", "1000");
    bench.produce(20);
    let mut old = bench.member("old");
    old.fetch();
    assert_eq!(old.acknowledge(0, 9, ACCEPT), 0);
    bench.create_again(0);
    // A slow machine lets the lock expire before the deletion, and then the next fetch finds out.
    let figures = || bench.node.parts().shares.figures();
    assert!(attempts().any(|()| figures().records.expired == 10));
    assert_eq!(bench.member("new").poll(), [(0, 19, 1)]);
}

#[test]
fn a_start_at_the_end_outlasts_the_connection_and_the_broker() {
    for before in [0, 3] {
        let mut bench = Bench::start();
        bench.initialize(2, -1);
        (0..before).for_each(|_| bench.produce(1));
        assert_eq!(bench.member("a").poll(), []);
        // As in Kafka, a group that waits for the first record of a partition shows no offset.
        assert_eq!(bench.described(), if before == 0 { (-1, -1) } else { (3, 0) });
        bench.await_unloaded();
        bench.produce(2);
        bench.node = bench.node.restart(SETTINGS);
        assert_eq!(bench.member("a").poll(), [(before, before + 1, 1)]);
    }
}

/// The log has 10 records. Its leader has had 50, and the group has accepted all but the first five.
fn with_lost_records() -> Bench {
    let bench = Bench::start();
    bench.produce(10);
    let (first_offset, last_offset) = (Offset(5), Offset(49));
    let write = Operation::Write(StateWrite {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(0),
        start_offset: Offset(0),
        delivery_complete_count: 45,
        batches: vec![StateBatch {
            first_offset,
            last_offset,
            delivery_state: 2,
            delivery_count: 1,
        }],
    });
    let request = requests::WriteShareGroupState::of(&[(&bench.key(), &write)]);
    assert_eq!(call(&bench.node, &request).results[0].partitions[0].error_code, 0);
    bench
}

#[test]
fn records_that_replace_lost_ones_are_delivered_by_a_later_leader() {
    let mut bench = with_lost_records();
    for _ in 0..2 {
        bench.node = bench.node.restart(SETTINGS);
        bench.produce(3);
    }
    assert_eq!(bench.member("a").poll(), [(0, 4, 1), (10, 15, 1)]);
}

#[test]
fn records_that_replace_lost_ones_are_delivered_when_the_log_has_grown_past_them() {
    let mut bench = with_lost_records();
    bench.node = bench.node.restart_uncleanly(SETTINGS);
    bench.produce(60);
    let mut a = bench.member("a");
    assert_eq!(a.poll(), [(0, 4, 1), (10, 69, 1)]);
    assert_eq!((a.acknowledge(0, 4, ACCEPT), a.acknowledge(10, 69, ACCEPT)), (0, 0));
    bench.node = bench.node.restart_uncleanly(SETTINGS);
    bench.produce(1);
    assert_eq!(bench.member("b").poll(), [(70, 70, 1)]);
}

#[test]
fn an_offset_that_is_set_after_an_unclean_election_stays() {
    let node = Node::start(SETTINGS);
    let mut bench = Bench { topic_id: create(&mut node.client(), "t"), node };
    bench.node = bench.node.restart_uncleanly(SETTINGS);
    bench.produce(10);
    let mut alter = requests::AlterShareGroupOffsets { group_id: "g".into(), ..Default::default() };
    alter.topics.push(Default::default());
    alter.topics[0].topic_name = "t".into();
    alter.topics[0].partitions.push(Default::default());
    alter.topics[0].partitions[0].start_offset = 8;
    let find =
        requests::FindCoordinator { coordinator_keys: vec!["g".into()], ..Default::default() };
    assert!(attempts().any(|()| call(&bench.node, &find).coordinators[0].error_code == 0));
    assert!(attempts().any(|()| call(&bench.node, &alter).error_code == 0));
    assert_eq!(bench.member("a").poll(), [(8, 9, 1)]);
}

/// Kafka and earlier releases store no leader epoch with an offset that is set.
#[test]
fn an_old_leader_epoch_alone_is_no_sign_of_a_loss() {
    let mut bench = Bench::start();
    bench.node = bench.node.restart(SETTINGS);
    bench.produce(10);
    bench.initialize(2, 8);
    assert_eq!(bench.member("a").poll(), [(8, 9, 1)]);
}

#[test]
fn a_leader_that_goes_on_in_a_new_epoch_stores_that() {
    let mut bench = Bench::start();
    bench.produce(5);
    let mut a = bench.member("a");
    assert_eq!(a.fetch(), [(0, 4, 1)]);
    // A reassignment that removes a follower does this.
    let log = bench.node.parts().partitions.get("t", 0).unwrap();
    let here = vec![bench.node.parts().node_id];
    let leadership = Leadership {
        leader: Some(here[0]),
        leader_epoch: LeaderEpoch(1),
        partition_epoch: 1,
        assignment: Assignment { replicas: here.clone(), isr: here, active: Default::default() },
        max_lag: Duration::from_secs(30),
        is_unclean: false,
        missed_unclean_election: false,
    };
    log.lead_or_follow(&leadership).unwrap();
    drop(log);
    bench.produce(5);
    assert_eq!((a.fetch(), a.acknowledge(0, 9, ACCEPT)), (vec![(5, 9, 1)], 0));
    bench.node = bench.node.restart_uncleanly(SETTINGS);
    bench.produce(1);
    assert_eq!(bench.member("b").poll(), [(10, 10, 1)]);
}

#[test]
fn records_that_replace_lost_ones_are_delivered() {
    let mut bench = with_lost_records();
    bench.node = bench.node.restart(SETTINGS);
    bench.produce(3);
    let mut a = bench.member("a");
    assert_eq!(a.poll(), [(0, 4, 1), (10, 12, 1)]);
    assert!(attempts().any(|()| bench.described() == (0, 8)));
    assert_eq!((a.acknowledge(0, 4, ACCEPT), a.acknowledge(10, 12, ACCEPT)), (0, 0));
    drop(a);
    bench.await_unloaded();
    bench.produce(1);
    assert_eq!(bench.member("b").poll(), [(13, 13, 1)]);
}

#[test]
fn invalid_requests_are_refused_as_a_whole() {
    let bench = Bench::start();
    let changes: [(fn(&mut requests::ShareFetch), _); 6] = [
        (|it| it.group_id = None, ErrorCode::InvalidRequest),
        (|it| it.member_id = Some("m".repeat(37).into()), ErrorCode::InvalidRequest),
        (|it| it.share_acquire_mode = 2, ErrorCode::InvalidRequest),
        (|it| it.is_renew_ack = true, ErrorCode::InvalidRequest),
        (
            |it| it.topics[0].partitions[0].acknowledgement_batches = vec![Default::default()],
            ErrorCode::InvalidRequest,
        ),
        (|it| it.share_session_epoch = 1, ErrorCode::ShareSessionNotFound),
    ];
    for (change, error) in changes {
        let mut member = bench.member("a");
        member.send(change);
        assert_eq!(member.receive().error_code, error.code());
    }
    assert_eq!(bench.node.parts().shares.figures().sessions, 0);
}

#[test]
fn rejected_records_are_copied_to_the_dead_letter_topic() {
    let bench = Bench::start();
    let configs = [("errors.deadletterqueue.group.enable", "true"), ("max.message.bytes", "1000")];
    let configs = configs.map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    });
    let topics = vec![CreatableTopic {
        name: "dlq.t".into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: configs.into(),
        ..Default::default()
    }];
    call(&bench.node, &requests::CreateTopics { topics, timeout_ms: 30_000, ..Default::default() });
    bench.configure("errors.deadletterqueue.topic.name", "dlq.t");
    bench.configure("errors.deadletterqueue.copy.record.enable", "true");
    bench.produce(20);
    let mut a = bench.member("a");
    a.fetch();
    assert_eq!((a.acknowledge(2, 11, REJECT), a.acknowledge(15, 15, REJECT)), (0, 0));
    assert!(attempts().any(|()| bench.node.parts().shares.figures().dead_letters == 11));

    let letters = read_all(&bench.node, "dlq.t");
    let records = batches(&letters).flat_map(|batch| batch.unwrap().records().unwrap());
    let texts = records.map(|record| {
        let record = record.unwrap();
        let headers = record.headers.iter().map(|(_, value)| value);
        let fields = [record.key, record.value].into_iter().chain(headers);
        fields.map(|it| String::from_utf8_lossy(it.unwrap())).collect::<Vec<_>>().join(" ")
    });
    let expected =
        (2..=11).chain([15]).map(|at| format!("k value t 0 {at} g 1 Offset rejected by client."));
    assert_eq!(texts.collect::<Vec<_>>(), expected.collect::<Vec<_>>());

    bench.configure("errors.deadletterqueue.topic.name", "dlq.missing");
    assert_eq!(a.acknowledge(0, 1, REJECT), 0);
    assert!(attempts().any(|()| bench.node.parts().shares.figures().failed_dead_letters == 2));
}

fn read_all(node: &Node, topic: &str) -> Bytes {
    use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
    let request = requests::Fetch { replica_id: -1, topics, ..Default::default() };
    let response: <requests::Fetch as Request>::Response = node.client().call(12, &request);
    response.responses[0].partitions[0].records.as_ref().and_then(Records::bytes).unwrap().clone()
}
