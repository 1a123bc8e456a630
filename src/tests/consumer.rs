//! The consumer against a whole broker.

use std::time::Duration;

use ottla_client::consumer::*;
use ottla_client::groups::{GroupType, committed, describe};
use ottla_client::producer::{NewRecord, Partitioner, Producer, ProducerSettings};
use ottla_client::{Client, ClientError};
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use ottla_types::TopicPartition;

use crate::testing::node::Node;

const DEADLINE: Duration = Duration::from_secs(60);

fn node() -> Node {
    Node::start(&[
        ("num.partitions", "2"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.consumer.min.heartbeat.interval.ms", "100"),
        ("group.consumer.heartbeat.interval.ms", "100"),
        ("group.consumer.assignment.interval.ms", "0"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ])
}

fn producer(node: &Node, topic: &str, transactional_id: Option<&str>) -> Producer<()> {
    let (partitioner, transactional_id) =
        (Partitioner::RoundRobin, transactional_id.map(Into::into));
    let settings = ProducerSettings { partitioner, transactional_id, ..Default::default() };
    Producer::new(Client::of(node.address()), topic, settings).unwrap()
}

fn send(producer: &mut Producer<()>, values: &str) {
    for value in values.split(' ') {
        let record = NewRecord { value: Some(value.as_bytes()), ..Default::default() };
        producer.send(&record, producer.client().clock().wall(), ()).unwrap();
    }
    producer.flush().unwrap();
    assert!(producer.outcomes().iter().all(|outcome| outcome.offset.is_ok()));
}

fn consumer(node: &Node, source: Source, read_committed: bool, by: &[Assignor]) -> Consumer {
    let soon = Duration::from_millis(50);
    let settings = FetchSettings {
        read_committed,
        metadata_max_age: soon,
        max_wait: soon,
        ..Default::default()
    };
    let group = GroupSettings {
        assignors: by.to_vec(),
        heartbeat_interval: soon,
        ..GroupSettings::new("g")
    };
    let group = (!by.is_empty()).then_some(group);
    Consumer::new(Client::of(node.address()), source, settings, group).unwrap()
}

/// Polls all until the condition holds for them and the values so far; returns those, sorted.
fn poll_until(
    consumers: &mut [&mut Consumer],
    is_done: impl Fn(&[&mut Consumer], &[String]) -> bool,
) -> String {
    let (start, mut values) = (consumers[0].client().clock().monotonic(), Vec::new());
    while !is_done(consumers, &values) {
        assert!(consumers[0].client().clock().monotonic() < start + DEADLINE, "only {values:?}");
        for consumer in &mut *consumers {
            for mut fetched in consumer.poll(Duration::from_millis(10)).unwrap() {
                let read = fetched.read(|record, _| {
                    values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
                    Ok::<_, ClientError>(true)
                });
                read.unwrap();
                consumer.advance(&fetched);
            }
        }
    }
    values.sort();
    values.join(" ")
}

fn position(consumer: &mut Consumer) {
    poll_until(&mut [consumer], |all, _| all[0].is_positioned());
}

fn read(consumer: &mut Consumer, count: usize) -> String {
    poll_until(&mut [consumer], |_, values| values.len() >= count)
}

#[test]
fn an_open_transaction_is_read_from_its_start() {
    let node = node();
    send(&mut producer(&node, "t", None), "old");
    let mut open = producer(&node, "t", Some("open"));
    send(&mut open, "a b");
    let mut consumer = consumer(&node, Source::Topic("t".into()), true, &[]);
    position(&mut consumer);
    send(&mut open, "c");
    open.commit().unwrap();
    assert_eq!(read(&mut consumer, 3), "a b c");
}

#[test]
fn a_group_reads_all_of_new_partitions_and_topics() {
    let node = node();
    send(&mut producer(&node, "t1", None), "old old");
    let matching = Source::Matching(Box::new(|name, _| name.starts_with('t')));
    let mut consumer = consumer(&node, matching, false, &[Assignor::Range]);
    position(&mut consumer);
    let (name, assignments) = ("t1".into(), None);
    let topics = vec![CreatePartitionsTopic { name, count: 3, assignments, ..Default::default() }];
    let request = CreatePartitionsRequest { topics, timeout_ms: 60_000, ..Default::default() };
    let mut client = Client::of(node.address());
    let created: CreatePartitionsResponse = client.call(&request).unwrap();
    assert_eq!(created.results[0].error_code, 0);
    while client.describe_topics(&["t1"]).unwrap()[0].partitions.len() < 3 {}
    send(&mut producer(&node, "t1", None), "a b c");
    send(&mut producer(&node, "t2", None), "d");
    send(&mut producer(&node, "other", None), "e");
    assert_eq!(read(&mut consumer, 4), "a b c d");
    consumer.close().unwrap();
    let offsets = committed(&mut client, "g").unwrap();
    assert_eq!(offsets.values().map(|it| it.offset).sum::<i64>(), 6);
}

#[test]
fn members_of_a_cooperative_group_hand_over_partitions() {
    let node = node();
    let mut producer = producer(&node, "t", None);
    send(&mut producer, "old old");
    let member = |by: &[Assignor]| consumer(&node, Source::Topic("t".into()), false, by);
    let mut first = member(&[Assignor::CooperativeSticky]);
    position(&mut first);
    send(&mut producer, "a b");
    assert_eq!(read(&mut first, 2), "a b");
    let mut second = member(&GroupSettings::new("g").assignors);
    send(&mut producer, "c d");
    let shares = |all: &[&mut Consumer]| all.iter().all(|it| it.partition_count() == 1);
    let both = &mut [&mut first, &mut second];
    assert_eq!(poll_until(both, |all, values| shares(all) && values.len() >= 2), "c d");
    first.close().unwrap();
    send(&mut producer, "e f");
    assert_eq!(read(&mut second, 2), "e f");
}

#[test]
fn members_of_a_consumer_group_hand_over_partitions() {
    let node = node();
    let mut producer = producer(&node, "t", None);
    send(&mut producer, "a b");
    let member = || {
        let settings = FetchSettings { reset: Reset::Earliest, ..Default::default() };
        let protocol = GroupProtocol::Consumer(None);
        let group = Some(GroupSettings { protocol, ..GroupSettings::new("g") });
        Consumer::new(Client::of(node.address()), Source::Topic("t".into()), settings, group)
            .unwrap()
    };
    let (mut first, mut second) = (member(), member());
    assert_eq!(read(&mut first, 2), "a b");
    send(&mut producer, "c d");
    let shares = |all: &[&mut Consumer]| all.iter().all(|it| it.partition_count() == 1);
    let both = &mut [&mut first, &mut second];
    assert_eq!(poll_until(both, |all, values| shares(all) && values.len() >= 2), "c d");
    first.close().unwrap();
    let group = describe(&mut Client::of(node.address()), "g").unwrap();
    assert_eq!(group.kind, GroupType::Consumer);
    send(&mut producer, "e f");
    assert_eq!(read(&mut second, 2), "e f");
}

#[test]
fn records_that_were_not_taken_are_returned_again() {
    let node = node();
    send(&mut producer(&node, "t", None), "a - b - c");
    let source = Source::Partition(TopicPartition::new("t", 0), Err(Reset::Earliest));
    let mut consumer = consumer(&node, source, false, &[]);
    let mut fetched = std::iter::repeat_with(|| consumer.poll(DEADLINE).unwrap()).flatten().next();
    let fetched = fetched.as_mut().unwrap();
    fetched.read(|record, _| Ok::<_, ClientError>(record.offset.0 < 1)).unwrap();
    consumer.advance(fetched);
    assert_eq!(read(&mut consumer, 2), "b c");
}
