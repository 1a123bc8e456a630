//! Rules on a whole broker, as clients see them.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::faults::{Effect, Faults, Rule, apis};
use ottla_groups::share::state::{Operation, SharePartitionKey, StateRequest as _};
use ottla_network::test_client::{Client, encode};
use ottla_protocol::apis::Api;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::messages::requests;
use ottla_protocol::{Chunk, ErrorCode, Request, Str};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::testing::attempts;
use ottla_types::{Offset, ProducerEpoch, ProducerId, Timestamp};
use uuid::Uuid;

use super::by_partition::Topic;
use super::{Header, target};
use crate::testing::node::Node;

const NOT_LEADER: &str = "NOT_LEADER_OR_FOLLOWER";

/// A node with the topic `t`, which has two partitions, and its id.
fn start() -> (Node, Faults, Uuid) {
    let node = Node::start(&[
        ("ottla.faults.enable", "true"),
        ("ottla.create.topics", "t:2"),
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ]);
    let (faults, id) = (node.faults(), node.parts().image.borrow().topic("t").unwrap().id);
    (node, faults, id)
}

fn call<Q: Request>(client: &mut Client, version: i16, request: &Q) -> Q::Response {
    client.call(version, request)
}

/// One record for each of these partitions; with a sequence number, of an idempotent producer.
fn produce(id: Uuid, partitions: &[i32], sequence: Option<i32>) -> requests::Produce {
    let idempotent = |base_sequence| BatchOptions {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence,
        ..Default::default()
    };
    let mut batch = BatchBuilder::new(sequence.map_or_default(idempotent));
    batch.append(Timestamp(1), None, Some(b"value"));
    let records = Some(batch.build().unwrap().into());
    let partitions = partitions.iter().map(|&index| PartitionProduceData {
        index,
        records: records.clone(),
        ..Default::default()
    });
    let topic_data = vec![TopicProduceData::new(("t".into(), id), partitions.collect())];
    requests::Produce { acks: -1, timeout_ms: 60_000, topic_data, ..Default::default() }
}

/// Index, error code and offset of each partition of the only topic.
fn produced(response: ProduceResponse) -> Vec<(i32, i16, i64)> {
    assert_eq!(response.responses.len(), 1);
    let partitions = response.responses[0].partition_responses.iter();
    partitions.map(|it| (it.index, it.error_code, it.base_offset)).collect()
}

fn append(node: &Node, id: Uuid) -> i64 {
    produced(node.client().call(13, &produce(id, &[0], None)))[0].2
}

/// The frame of a request of the API, with the fields that its row sets.
macro_rules! samples {
    ($api:ident, $version:ident; $($($name:ident)+ => |$request:ident| $fill:expr;)+) => {
        match $api {
            $($(Api::$name => {
                let mut request = requests::$name::default();
                let $request = &mut request;
                $fill;
                Some(encode(1, "test", $version, &request, 0))
            })+)+
            _ => None,
        }
    };
}

/// A request for both partitions of `t`, as far as it has partitions, group `g` and transaction `x`.
fn sample_with_partitions(api: Api, version: i16, id: Uuid) -> Option<Bytes> {
    fn both<T: Topic<Partition: Default>>(id: Uuid) -> Vec<T> {
        vec![T::new(("t".into(), id), vec![Default::default(), Default::default()])]
    }
    fn indexes<T: Topic<Partition = i32>>(id: Uuid) -> Vec<T> {
        vec![T::new(("t".into(), id), vec![0, 1])]
    }
    let (g, x) = (Str::from("g"), Str::from("x"));
    samples! { api, version;
        Produce => |it| {
            *it = produce(id, &[0, 1], None);
            it.transactional_id = (version >= 3).then_some(x);
        };
        Fetch OffsetForLeaderEpoch => |it| {
            it.topics = both(id);
            it.topics[0].partitions[1].partition = 1;
        };
        ListOffsets DeleteRecords => |it| {
            it.topics = both(id);
            it.topics[0].partitions[1].partition_index = 1;
        };
        OffsetCommit => |it| {
            (it.group_id, it.topics) = (g, both(id));
            it.topics[0].partitions[1].partition_index = 1;
        };
        TxnOffsetCommit => |it| {
            (it.group_id, it.transactional_id, it.topics) = (g, x, both(id));
            it.topics[0].partitions[1].partition_index = 1;
        };
        ShareFetch ShareAcknowledge => |it| {
            (it.group_id, it.topics) = (Some(g), both(id));
            it.topics[0].partitions[1].partition_index = 1;
        };
        DescribeProducers => |it| it.topics = indexes(id);
        AddPartitionsToTxn =>
            |it| (it.v3_and_below_transactional_id, it.v3_and_below_topics) = (x, indexes(id));
        OffsetFetch => |it| if version < 8 {
            (it.group_id, it.topics) = (g, Some(indexes(id)));
        } else {
            it.groups = vec![Default::default(); 2];
            (it.groups[0].group_id, it.groups[0].topics) = (g, Some(indexes(id)));
        };
    }
}

/// A request that names `t`, `g` or `x`. `filter` decides where it can have only one.
fn sample_with_names(api: Api, version: i16, id: Uuid, filter: &str) -> Option<Bytes> {
    let (t, g, x, other) = (Str::from("t"), Str::from("g"), Str::from("x"), Str::from("other!"));
    samples! { api, version;
        Metadata => |it| {
            it.topics = Some(vec![Default::default()]);
            it.topics.as_mut().unwrap()[0].name = Some(t);
        };
        CreateTopics CreatePartitions DescribeTopicPartitions => |it| {
            it.topics = vec![Default::default(); 2];
            (it.topics[0].name, it.topics[1].name) = (t, other);
        };
        DeleteTopics => |it| if version < 6 {
            it.topic_names = vec![t, other];
        } else {
            it.topics = vec![Default::default(); 2];
            (it.topics[0].topic_id, it.topics[1].name) = (id, Some(other));
        };
        DescribeConfigs AlterConfigs IncrementalAlterConfigs => |it| {
            it.resources = vec![Default::default(); 2];
            (it.resources[0].resource_type, it.resources[0].resource_name) = (2, t);
            (it.resources[1].resource_type, it.resources[1].resource_name) = (32, g);
        };
        FindCoordinator => |it| {
            it.key_type = i8::from(filter == apis::TRANSACTIONAL_ID);
            let key = if it.key_type == 0 { g } else { x };
            if version < 4 { it.key = key } else { it.coordinator_keys = vec![key, other] }
        };
        DescribeGroups => |it| it.groups = vec![g, other];
        DeleteGroups => |it| it.groups_names = vec![g, other];
        ConsumerGroupDescribe ShareGroupDescribe StreamsGroupDescribe =>
            |it| it.group_ids = vec![g, other];
        DescribeShareGroupOffsets => |it| {
            it.groups = vec![Default::default(); 2];
            it.groups[0].group_id = g;
        };
        DescribeTransactions => |it| it.transactional_ids = vec![x, other];
        JoinGroup SyncGroup Heartbeat LeaveGroup OffsetDelete ConsumerGroupHeartbeat
        ShareGroupHeartbeat AlterShareGroupOffsets DeleteShareGroupOffsets StreamsGroupHeartbeat
        StreamsGroupTopologyDescriptionUpdate => |it| it.group_id = g;
        InitProducerId => |it| it.transactional_id = Some(x);
        EndTxn => |it| it.transactional_id = x;
        AddOffsetsToTxn => |it| (it.group_id, it.transactional_id) = (g, x);
    }
}

fn other_sample(api: Api, version: i16) -> Option<Bytes> {
    samples! { api, version;
        CreateAcls => |it| it.creations = vec![Default::default()];
        DeleteAcls => |it| it.filters = vec![Default::default()];
        AlterClientQuotas => |it| it.entries = vec![Default::default()];
        AlterUserScramCredentials => |it| it.deletions = vec![Default::default()];
        AlterReplicaLogDirs => |it| {
            it.dirs = vec![Default::default()];
            it.dirs[0].topics = vec![Default::default()];
            it.dirs[0].topics[0].partitions = vec![0];
        };
        ElectLeaders => |it| {
            it.topic_partitions = Some(vec![Default::default()]);
            it.topic_partitions.as_mut().unwrap()[0].partitions = vec![0];
        };
        ApiVersions ListGroups ListTransactions ListConfigResources DescribeCluster DescribeQuorum
        AddRaftVoter RemoveRaftVoter UpdateFeatures UnregisterBroker UnregisterController
        DescribeLogDirs AlterPartitionReassignments ListPartitionReassignments DescribeAcls
        DescribeClientQuotas DescribeUserScramCredentials CreateDelegationToken RenewDelegationToken
        ExpireDelegationToken DescribeDelegationToken GetTelemetrySubscriptions PushTelemetry =>
            |it| it.unknown_tagged_fields.clear();
    }
}

#[test]
fn each_api_has_the_error_in_each_version_with_each_filter() {
    let (node, faults, id) = start();
    let mut stream = TcpStream::connect(node.address()).unwrap();
    for &api in Api::ALL {
        assert_eq!(apis::filters(api).is_some(), target::codec(api).is_some(), "{api}");
        let Some((filters, codec)) = apis::filters(api).zip(target::codec(api)) else { continue };
        // Without a session, these fail as a whole.
        let error = match api {
            Api::ShareFetch | Api::ShareAcknowledge => ErrorCode::InvalidShareSessionEpoch,
            _ => ErrorCode::PolicyViolation,
        };
        let cases =
            api.versions().flat_map(|it| filters.iter().chain(&[""]).map(move |f| (it, *f)));
        for (version, filter) in cases {
            let rule = Rule::new(api.name(), Effect::error(error.name()));
            let rule = match (api, version, filter) {
                (Api::AddPartitionsToTxn, 4.., _) | (Api::DescribeLogDirs, ..3, _) => continue,
                (Api::Produce, ..3, apis::TRANSACTIONAL_ID) => continue,
                (Api::FindCoordinator, 0, apis::TRANSACTIONAL_ID) => continue,
                (.., apis::TOPIC) => rule.topic("t"),
                (.., apis::PARTITION) => rule.topic("t").partition(1),
                (.., apis::GROUP) => rule.group("g"),
                (.., apis::TRANSACTIONAL_ID) => rule.transactional_id("x"),
                _ => rule,
            };
            let (case, rule) =
                (format!("{api} {version} {filter}"), faults.add_rule(rule).unwrap());
            let request = sample_with_partitions(api, version, id)
                .or_else(|| sample_with_names(api, version, id, filter))
                .or_else(|| other_sample(api, version));
            stream.write_all(&request.unwrap()).unwrap();
            let mut frame = vec![0; 4];
            stream.read_exact(&mut frame).expect(&case);
            frame.resize(4 + u32::from_be_bytes(frame[..].try_into().unwrap()) as usize, 0);
            stream.read_exact(&mut frame[4..]).unwrap();
            assert!(frame[8..].windows(2).any(|it| it == error.code().to_be_bytes()), "{case}");
            let header = Header { api, version, correlation_id: 1 };
            let mut body = header.body(&[Chunk::Bytes(frame.into())], false).unwrap();
            let first = (codec.first_error)(&mut body, version);
            // The served parts can have errors of their own.
            assert!(
                first == Some(error.code()) || (first.is_some() && !filter.is_empty()),
                "{case}"
            );
            assert_eq!(
                (body.remaining(), faults.remove_rule(rule).unwrap().hits),
                (0, 1),
                "{case}"
            );
        }
    }
}

#[test]
fn only_the_matching_partition_of_a_produce_fails_and_is_not_stored() {
    let (node, faults, id) = start();
    let rule = || Rule::new("Produce", Effect::error(NOT_LEADER));
    let others = [rule().topic("u"), rule().client_id("u"), rule().transactional_id("u")];
    let others = others.map(|rule| faults.add_rule(rule).unwrap());
    faults.add_rule(rule().topic("t").partition(1).times(3)).unwrap();
    let (mut client, mut request) = (node.client(), produce(id, &[1, 0], None));
    assert_eq!(produced(client.call(13, &request)), [(0, 0, 0), (1, 6, -1)]);
    assert_eq!(produced(client.call(7, &request)), [(0, 0, 1), (1, 6, -1)]);
    request.acks = 0;
    client.send(9, &request);
    assert!(client.is_closed());
    request.acks = 1;
    assert_eq!(produced(node.client().call(9, &request)), [(1, 0, 0), (0, 0, 3)]);
    assert_eq!(others.map(|id| faults.hits(id).unwrap()), [0; 3]);
    let requests = faults.requests();
    assert!(requests.iter().all(|it| it.topics == ["t"] && it.client_id == "test"));
    let seen = requests.iter().map(|it| (it.version, it.error, it.rule, it.responded));
    let failed = |version, responded| (version, Some(NOT_LEADER), Some(4), responded);
    let expected = [failed(13, true), failed(7, true), failed(9, false), (9, None, None, true)];
    assert_eq!(Vec::from_iter(seen), expected);
}

#[test]
fn a_request_can_be_carried_out_before_it_fails() {
    let (node, faults, id) = start();
    let after = |api, error| Rule::new(api, Effect::error_after(error)).times(1);
    let rule = after("Produce", "NOT_ENOUGH_REPLICAS_AFTER_APPEND").topic("t").partition(0);
    faults.add_rule(rule).unwrap();
    let (mut client, request) = (node.client(), produce(id, &[0, 1], Some(0)));
    assert_eq!(produced(client.call(13, &request)), [(1, 0, 0), (0, 20, -1)]);
    assert_eq!(produced(client.call(13, &produce(id, &[0], Some(1)))), [(0, 0, 1)]);
    faults.add_rule(after("Produce", "REQUEST_TIMED_OUT")).unwrap();
    assert_eq!([append(&node, id), append(&node, id)], [-1, 3]);

    let has = |name| node.parts().controller.image().topic(name).is_some();
    let mut create = requests::CreateTopics { timeout_ms: 60_000, ..Default::default() };
    create.topics = vec![Default::default(); 2];
    for (topic, name) in create.topics.iter_mut().zip(["a", "b"]) {
        (topic.name, topic.num_partitions, topic.replication_factor) = (name.into(), 1, 1);
    }
    faults.add_rule(after("CreateTopics", "REQUEST_TIMED_OUT").topic("a")).unwrap();
    let results = call(&mut client, 7, &create).topics;
    assert_eq!(
        Vec::from_iter(results.iter().map(|it| (&*it.name, it.error_code))),
        [("b", 0), ("a", 7)]
    );
    assert!(has("a"));
    let mut delete = requests::DeleteTopics { timeout_ms: 60_000, ..Default::default() };
    delete.topics = vec![Default::default(); 2];
    (delete.topics[0].topic_id, delete.topics[1].name) = (id, Some("a".into()));
    faults.add_rule(after("DeleteTopics", "REQUEST_TIMED_OUT").topic("t")).unwrap();
    let results = call(&mut client, 6, &delete).responses;
    assert_eq!(Vec::from_iter(results.iter().map(|it| it.error_code)), [0, 7]);
    assert!(!has("t"));
}

#[test]
fn a_partition_of_a_share_session_fails_alone_and_locks_nothing() {
    let (node, faults, id) = start();
    let mut client = node.client();
    let partitions = vec![Default::default(), Default::default()];
    let mut request = requests::ShareFetch {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        max_records: 10,
        min_bytes: 1,
        topics: vec![Topic::new((Str::default(), id), partitions)],
        ..Default::default()
    };
    request.topics[0].partitions[1].partition_index = 1;
    let initialize = |partition| {
        let key = SharePartitionKey { group_id: "g".into(), topic_id: id, partition };
        (key, Operation::Initialize { state_epoch: 1, start_offset: Offset::ZERO })
    };
    let coordinator_keys = vec![initialize(0).0.to_string().into()];
    let find = requests::FindCoordinator { key_type: 2, coordinator_keys, ..Default::default() };
    assert!(attempts().any(|()| call(&mut client, 6, &find).coordinators[0].error_code == 0));
    for (key, operation) in [0, 1].map(initialize) {
        let request = requests::InitializeShareGroupState::of(&[(&key, &operation)]);
        assert!(
            attempts()
                .any(|()| call(&mut client, 0, &request).results[0].partitions[0].error_code == 0)
        );
    }
    let _: ProduceResponse = client.call(13, &produce(id, &[0, 1], None));
    // Index, error and delivery count of the partitions with an error or records.
    let mut fetch = || {
        let response = call(&mut client, 1, &request);
        (request.share_session_epoch, request.topics) =
            (request.share_session_epoch + 1, Vec::new());
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let found = partitions.map(|it| {
            (
                it.partition_index,
                it.error_code,
                it.acquired_records.first().map(|it| it.delivery_count),
            )
        });
        (response.error_code, Vec::from_iter(found.filter(|it| it.1 != 0 || it.2.is_some())))
    };
    let rule = || Rule::new("ShareFetch", Effect::error(NOT_LEADER));
    let of_partition = faults.add_rule(rule().topic("t").partition(0)).unwrap();
    assert!(attempts().any(|()| fetch() == (0, vec![(1, 0, Some(1)), (0, 6, None)])));
    assert_eq!(fetch(), (0, vec![(0, 6, None)]));
    faults.remove_rule(of_partition).unwrap();
    assert!(attempts().any(|()| fetch() == (0, vec![(0, 0, Some(1))])));
    faults.add_rule(rule().group("g")).unwrap();
    assert_eq!(fetch(), (6, vec![]));
}

#[test]
fn no_batch_overtakes_a_first_one_that_a_rule_has_refused() {
    let (node, faults, id) = start();
    faults.add_rule(Rule::new("Produce", Effect::error("REQUEST_TIMED_OUT")).times(1)).unwrap();
    let mut client = node.client();
    let results = [0, 1, 0, 1].map(|it| produced(client.call(13, &produce(id, &[0], Some(it))))[0]);
    assert_eq!(results, [(0, 7, -1), (0, 6, -1), (0, 0, 0), (0, 0, 1)]);
}

#[test]
fn a_closed_connection_ends_the_requests_behind_the_one_that_fails() {
    let (node, faults, id) = start();
    let frames = [(1, "test"), (2, "victim"), (3, "test")];
    let frames = frames.map(|(at, client)| encode(at, client, 13, &produce(id, &[0], None), 0));
    for (effect, stored) in [(Effect::LoseResponse, 2), (Effect::Disconnect, 1)] {
        let rule = faults.add_rule(Rule::new("Produce", effect).client_id("victim").times(1));
        let (before, mut client) = (append(&node, id), node.client());
        client.send_bytes(&frames.concat());
        client.expect_correlation(1);
        assert_eq!(produced(client.receive(13).unwrap()), [(0, 0, before + 1)]);
        assert!(client.is_closed());
        let last = faults.requests().pop().unwrap();
        assert_eq!((last.rule, last.responded), (rule.ok(), false));
        assert_eq!(append(&node, id), before + 1 + stored);
    }
}

#[test]
fn a_delayed_request_is_carried_out_first() {
    let (node, faults, id) = start();
    for delay in [Duration::from_millis(20), Duration::from_secs(600)] {
        faults.add_rule(Rule::new("Produce", Effect::Delay(delay)).times(1)).unwrap();
    }
    assert_eq!(append(&node, id), 0);
    assert!(faults.requests()[0].duration >= Duration::from_millis(20));
    let mut client = node.client();
    client.send(13, &produce(id, &[0], None));
    let partition = node.parts().partitions.get("t", 0).ok().unwrap();
    assert!(attempts().any(|()| partition.offsets().high_watermark.0 == 2));
    assert!(!client.is_ready(Duration::from_millis(1)));
    drop(client);
    assert!(attempts().any(|()| faults.requests().iter().any(|it| !it.responded)));
}

#[test]
fn a_held_request_arrives_again_when_its_rule_is_removed() {
    for (later, stored) in [(None, 1), (Some(Effect::Disconnect), 0)] {
        let (node, faults, id) = start();
        let rule = faults.add_rule(Rule::new("Produce", Effect::Hold).times(1)).unwrap();
        let mut client = node.client();
        client.send(13, &produce(id, &[0], None));
        assert!(attempts().any(|()| faults.hits(rule) == Ok(1)));
        assert_eq!(append(&node, id), 0);
        let other = faults.add_rule(Rule::new("Fetch", Effect::Hold)).unwrap();
        faults.remove_rule(other).unwrap();
        assert!(!client.is_ready(Duration::from_millis(1)));
        if let Some(effect) = later.clone() {
            faults.add_rule(Rule::new("Produce", effect).times(1)).unwrap();
        }
        faults.remove_rule(rule).unwrap();
        match later {
            None => assert_eq!(produced(client.receive(13).unwrap()), [(0, 0, 1)]),
            Some(_) => assert!(client.is_closed()),
        }
        assert_eq!(append(&node, id), 1 + stored);
    }
}

#[test]
fn an_incremental_fetch_fails_for_partitions_of_its_session_and_loses_no_records() {
    let (node, faults, id) = start();
    let partition =
        |partition| FetchPartition { partition, partition_max_bytes: 1000, ..Default::default() };
    let topics = vec![FetchTopic::new((Str::default(), id), vec![partition(0), partition(1)])];
    let mut client = node.client();
    let opening = requests::Fetch { session_epoch: 0, topics, ..Default::default() };
    let session_id = call(&mut client, 17, &opening).session_id;
    let _: ProduceResponse = client.call(13, &produce(id, &[0, 1], None));
    let mut fetch = |session_epoch| {
        let request = requests::Fetch { session_id, session_epoch, ..Default::default() };
        let response: FetchResponse = client.call(17, &request);
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let has_value = |bytes: &Bytes| bytes.windows(5).any(|it| it == b"value");
        let mut found = Vec::from_iter(partitions.map(|it| {
            let records = it.records.as_ref().and_then(|records| records.bytes());
            (it.partition_index, it.error_code, records.is_some_and(has_value))
        }));
        found.sort_unstable();
        (response.error_code, found)
    };
    let rule = |error| Rule::new("Fetch", Effect::error(error)).topic("t").partition(0).times(1);
    faults.add_rule(rule("OFFSET_OUT_OF_RANGE")).unwrap();
    assert_eq!(fetch(1), (0, vec![(0, 1, false), (1, 0, true)]));
    assert_eq!(fetch(2), (0, vec![(0, 0, true), (1, 0, true)]));
    assert_eq!(faults.requests().pop().unwrap().topics, ["t"]);
    faults.add_rule(rule("FETCH_SESSION_ID_NOT_FOUND")).unwrap();
    assert_eq!(fetch(3), (70, vec![]));
}

#[test]
fn a_failed_acknowledgement_advances_its_session() {
    let (node, faults, id) = start();
    let (mut client, group_id, member_id) = (node.client(), Some("g".into()), Some("m".into()));
    let mut request = requests::ShareAcknowledge { group_id, member_id, ..Default::default() };
    let (group_id, member_id) = (request.group_id.clone(), request.member_id.clone());
    let opening = requests::ShareFetch { group_id, member_id, ..Default::default() };
    assert_eq!(call(&mut client, 1, &opening).error_code, 0);
    faults.add_rule(Rule::new("ShareAcknowledge", Effect::error(NOT_LEADER)).times(1)).unwrap();
    request.topics = vec![Topic::new((Str::default(), id), vec![Default::default()])];
    for expected in [6, 0] {
        request.share_session_epoch += 1;
        let response = call(&mut client, 1, &request);
        assert_eq!(response.responses[0].partitions[0].error_code, expected);
    }
}

#[test]
fn metadata_keep_their_brokers_and_create_no_failed_topic() {
    let (node, faults, _) = start();
    let mut client = node.client();
    let mut ask = |version, names: Option<&[&str]>| {
        let named =
            |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
        let topics = names.map(|names| names.iter().map(named).collect());
        let response =
            call(&mut client, version, &requests::Metadata { topics, ..Default::default() });
        assert_eq!(response.brokers.len(), 1);
        let topics = response.topics.into_iter();
        Vec::from_iter(topics.map(|it| format!("{} {}", it.name.unwrap(), it.error_code)))
    };
    let rule = || Rule::new("Metadata", Effect::error("LEADER_NOT_AVAILABLE"));
    faults.add_rule(rule().topic("new")).unwrap();
    assert_eq!(ask(0, Some(&["new"])), ["new 5"]);
    assert_eq!(ask(12, Some(&["new", "t"])), ["t 0", "new 5"]);
    assert_eq!(ask(12, None), ["t 0"]);
    let all = faults.add_rule(rule()).unwrap();
    assert_eq!(ask(12, None), ["t 5"]);
    assert!(ask(12, Some(&[])).is_empty());
    assert_eq!(faults.hits(all), Ok(1));
}
