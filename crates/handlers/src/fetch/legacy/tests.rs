//! Produce 0 to 2, Fetch 0 to 3 and ListOffsets 0, with a whole broker.

use std::time::Duration;

use bytes::Bytes;
use ottla_broker::down_conversions::MAX_UNSENT_BYTES;
use ottla_network::test_client::Client;
use ottla_partition::Acks;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::{ErrorCode, Records};
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch::batches;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_records::compression::{Codec, Compression};
use ottla_records::control::EndTransactionMarker;
use ottla_storage::log::ProducerContext;
use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use tokio::runtime::Builder;

use super::MAX_RESPONSE_BYTES;
use super::convert::SMALL_RESPONSE_BYTES;
use crate::testing::node::Node;
use crate::tests::data::{batch_of, create};

const MIB: i32 = 1 << 20;

/// A broker with a topic `t` of two partitions and segments of 1 MiB, and a client.
struct Bench {
    node: Node,
    client: Client,
}

impl Bench {
    fn start() -> Self {
        let node = Node::start(&[("num.partitions", "2"), ("log.segment.bytes", "1048576")]);
        let mut client = node.client();
        create(&mut client, "t");
        Self { node, client }
    }

    /// Returns error code and offset.
    fn produce(&mut self, version: i16, index: i32, records: Bytes) -> (i16, i64) {
        let records = Some(Records::Bytes(records));
        let partition_data = vec![PartitionProduceData { index, records, ..Default::default() }];
        let topic = TopicProduceData { name: "t".into(), partition_data, ..Default::default() };
        let request = ProduceRequest { acks: 1, topic_data: vec![topic], ..Default::default() };
        let response: ProduceResponse = self.client.call(version, &request);
        let part = &response.responses[0].partition_responses[0];
        (part.error_code, part.base_offset)
    }

    /// Appends a record with a value of this length.
    fn append(&mut self, partition: i32, len: usize) {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(Timestamp(1), None, Some(&vec![7; len]));
        assert_eq!(self.produce(9, partition, builder.build().unwrap()).0, 0);
    }

    fn append_marker(&self) {
        let marker = EndTransactionMarker { committed: true, coordinator_epoch: 0 };
        let producer = (ProducerId(1), ProducerEpoch(0));
        let batch = marker.batch(Offset(0), LeaderEpoch::NONE, Timestamp(1), producer).unwrap();
        let partition = self.node.parts().partitions.get("t", 0).unwrap();
        let context = ProducerContext::of(AppendOrigin::Coordinator);
        partition.append_in(LeaderEpoch::NONE, &batch, &context, Acks::Leader).unwrap();
    }

    fn fetch(&mut self, version: i16, offsets: &[i64], max_bytes: i32) -> Vec<(i16, Bytes)> {
        sets(self.client.call(version, &request(offsets, max_bytes)))
    }

    /// The offsets of the messages of each partition.
    fn fetch_offsets(&mut self, version: i16, from: &[i64], max_bytes: i32) -> Vec<Vec<i64>> {
        self.fetch(version, from, max_bytes).iter().map(offsets).collect()
    }

    fn list_offsets(&mut self, timestamp: i64, max_num_offsets: i32) -> Vec<i64> {
        let partitions =
            vec![ListOffsetsPartition { timestamp, max_num_offsets, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let response: ListOffsetsResponse = self.client.call(0, &request);
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
        response.topics[0].partitions[0].old_style_offsets.clone()
    }
}

/// A fetch that does not wait, of the first partitions from these offsets.
fn request(offsets: &[i64], partition_max_bytes: i32) -> FetchRequest {
    let partitions = offsets.iter().zip(0..).map(|(&fetch_offset, partition)| FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes,
        ..Default::default()
    });
    let topic =
        FetchTopic { topic: "t".into(), partitions: partitions.collect(), ..Default::default() };
    FetchRequest { min_bytes: 1, topics: vec![topic], ..Default::default() }
}

/// Error code and message set of each partition.
fn sets(response: FetchResponse) -> Vec<(i16, Bytes)> {
    let parts = response.responses.into_iter().flat_map(|topic| topic.partitions);
    parts.map(|part| (part.error_code, part.records.unwrap().bytes().unwrap().clone())).collect()
}

fn offsets((error, set): &(i16, Bytes)) -> Vec<i64> {
    assert_eq!(*error, 0);
    batches(set).map(|message| message.unwrap().header().base_offset.0).collect()
}

#[test]
fn old_versions_use_old_formats_and_the_log_keeps_format_2() {
    let mut bench = Bench::start();
    assert_eq!(bench.produce(2, 0, batch_of(BatchOptions::default(), 2)), (0, 0));
    bench.node.evict("t-0");
    let magics = |set: &[u8]| batches(set).map(|it| it.unwrap().header().magic).collect::<Vec<_>>();
    for (version, magic) in [(0, 0), (1, 0), (2, 1), (3, 1)] {
        let (_, set) = bench.fetch(version, &[0], MIB).remove(0);
        assert_eq!(magics(&set), [magic; 2]);
        assert_eq!(bench.produce(version.min(2), 1, set.clone()), (0, 2 * i64::from(version)));
        assert_eq!(bench.produce(3, 1, set).0, ErrorCode::InvalidRecord.code());
    }
    assert_eq!(bench.produce(2, 1, Bytes::new()), (0, -1));
    assert_eq!(magics(&bench.fetch(4, &[0, 0], MIB)[1].1), [2; 4]);
}

#[test]
fn a_fetch_continues_after_markers_and_waits_behind_the_last() {
    let mut bench = Bench::start();
    (0..3).for_each(|_| bench.append_marker());
    bench.append(0, 10);
    bench.append_marker();
    for version in 0..4 {
        assert_eq!(bench.fetch_offsets(version, &[0], 1), [[3]]);
        assert_eq!(bench.fetch_offsets(version, &[4], MIB), [[0; 0]]);
    }
    let mut waiting = bench.node.client();
    waiting.send(2, &FetchRequest { max_wait_ms: 600_000, ..request(&[4], MIB) });
    assert!(!waiting.is_ready(Duration::from_millis(100)));
    bench.append(0, 10);
    assert_eq!(offsets(&sets(waiting.receive(2).unwrap())[0]), [5]);
}

#[test]
fn a_busy_partition_does_not_keep_another_behind_a_marker() {
    let mut bench = Bench::start();
    bench.append_marker();
    bench.append(0, 1000);
    bench.append_marker();
    bench.append(1, 10);
    // The batch does not fit into one read with the marker.
    assert_eq!(bench.fetch_offsets(3, &[0, 0], 1100), [[1], [0]]);
    assert_eq!(bench.fetch_offsets(3, &[2, 0], 1100), [vec![], vec![0]]);
    assert!((0..64).any(|_| bench.fetch_offsets(2, &[0, 0], 1100)[0] == [1]));
}

#[test]
fn each_partition_gets_its_turn_for_an_oversized_message() {
    let mut bench = Bench::start();
    bench.append(0, 1000);
    bench.append(1, 1000);
    assert_eq!(bench.fetch_offsets(3, &[0, 0], 100), [vec![0], vec![]]);
    let mut seen: Vec<_> = (0..64).map(|_| bench.fetch_offsets(2, &[0, 0], 100)).collect();
    seen.sort();
    seen.dedup();
    assert_eq!(seen, [[vec![], vec![0]], [vec![0], vec![]]]);
}

#[test]
fn an_error_concerns_only_its_partition() {
    let mut bench = Bench::start();
    let zstd = BatchOptions { compression: Compression::of(Codec::Zstd), ..Default::default() };
    assert_eq!(bench.produce(9, 0, batch_of(zstd, 1)), (0, 0));
    bench.append(1, 10);
    let sets = bench.fetch(2, &[0, 0, 0], MIB);
    assert_eq!(sets[0].0, ErrorCode::UnsupportedCompressionType.code());
    assert_eq!(offsets(&sets[1]), [0]);
    assert_eq!(sets[2].0, ErrorCode::UnknownTopicOrPartition.code());
    assert_eq!(bench.fetch(0, &[9], MIB)[0].0, ErrorCode::OffsetOutOfRange.code());
}

#[test]
fn responses_are_limited_and_small_while_memory_is_short() {
    let mut bench = Bench::start();
    // A record of at most 10 bytes becomes a message of 34.
    let mut builder = BatchBuilder::new(BatchOptions::default());
    (0..110_000).for_each(|_| builder.append(Timestamp(1), None, None));
    let tiny_records = builder.build().unwrap();
    for partition in 0..2 {
        assert_eq!(bench.produce(9, partition, tiny_records.clone()), (0, 0));
    }
    bench.append(0, 100_000);
    let len = |sets: Vec<(i16, Bytes)>| sets.iter().map(|(_, set)| set.len()).sum::<usize>();
    assert_eq!(len(bench.fetch(2, &[0, 0], i32::MAX)), MAX_RESPONSE_BYTES as usize / 34 * 34);

    let permit = bench.node.parts().down_conversions.permit();
    let permit = Builder::new_current_thread().build().unwrap().block_on(permit);
    let unsent = permit.finish(vec![0; MAX_UNSENT_BYTES]);
    assert_eq!(len(bench.fetch(2, &[0], MIB)), SMALL_RESPONSE_BYTES / 34 * 34);
    assert_eq!(bench.fetch_offsets(2, &[110_000], MIB), [[0; 0]]);
    drop(unsent);
    assert_eq!(bench.fetch_offsets(2, &[110_000], MIB), [[110_000]]);
}

#[test]
fn list_offsets_0_lists_segments() {
    let mut bench = Bench::start();
    assert_eq!(bench.list_offsets(-1, 9), [0]);
    (0..5).for_each(|_| bench.append(0, 400_000));
    assert_eq!(bench.list_offsets(-1, 1), [5]);
    assert_eq!(bench.list_offsets(-1, 9), [5, 4, 2, 0]);
    assert_eq!(bench.list_offsets(-2, 9), [0]);
    assert_eq!(bench.list_offsets(i64::MAX, 2), [5, 4]);
    assert_eq!(bench.list_offsets(-1, -1), [0; 0]);
    assert_eq!(bench.list_offsets(1000, 9), [0; 0]);
    let partition = bench.node.parts().partitions.get("t", 0).unwrap();
    ottla_storage::log_manager::LogHolder::with_log(&*partition, &mut |log| {
        for (segment, time) in log.segments().zip([1000, 2000]) {
            segment.file().unwrap().set_modified(time).unwrap();
        }
    });
    assert_eq!(bench.list_offsets(1000, 9), [0]);
    assert_eq!(bench.list_offsets(2500, 9), [2, 0]);
    partition.delete_records(Some(Offset(3))).unwrap();
    assert_eq!(bench.list_offsets(-1, 9), [5, 4, 3]);
}
