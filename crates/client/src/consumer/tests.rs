//! The fetcher against changing leaders, and against records that disappear.

use ottla_protocol::Records;
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use ottla_records::compression::Compression;
use ottla_types::{SortedMap, Timestamp};

use super::*;
use crate::metadata::Metadata;
use crate::metadata::tests::response;
use crate::producer::{Batch, NewRecord};

const DEADLINE: Duration = Duration::from_secs(60);

/// For each leader the partitions of its request, each with the offset or time that is asked for.
fn asked(fetcher: &mut Fetcher, leaders: &[i32]) -> SortedMap<i32, Vec<(i32, i64)>> {
    let mut metadata = Metadata::default();
    metadata.update(&response(1, 0, leaders));
    let partitions = |request| match request {
        fetcher::Request::Fetch(fetch) => {
            fetch.topics[0].partitions.iter().map(|it| (it.partition, it.fetch_offset)).collect()
        }
        fetcher::Request::Offsets(list) => {
            list.topics[0].partitions.iter().map(|it| (it.partition_index, it.timestamp)).collect()
        }
    };
    let requests = fetcher.requests(&metadata, DEADLINE).into_iter();
    requests.map(|(leader, request)| (leader, partitions(request))).collect()
}

#[test]
fn a_partition_without_a_leader_waits_alone_and_continues_where_it_was() {
    let mut fetcher = Fetcher::new(FetchSettings::default());
    (0..2).for_each(|index| fetcher.seek(TopicPartition::new("t", index), 7));
    assert_eq!(asked(&mut fetcher, &[1, -1]), [(1, vec![(0, 7)])].into());
    assert!(fetcher.needs_metadata);
    assert_eq!(asked(&mut fetcher, &[1, 2]), [(2, vec![(1, 7)])].into());
}

#[test]
fn what_is_written_while_the_end_is_unknown_is_not_skipped() {
    let mut fetcher = Fetcher::new(FetchSettings::default());
    fetcher.add(TopicPartition::new("t", 0), Timestamp(1000)).unwrap();
    assert!(asked(&mut fetcher, &[-1]).is_empty());
    for (time, offset) in [(-1, 9), (1000, 5)] {
        assert_eq!(asked(&mut fetcher, &[1]), [(1, vec![(0, time)])].into());
        let partitions = vec![ListOffsetsPartitionResponse { offset, ..Default::default() }];
        let topic = ListOffsetsTopicResponse { name: "t".into(), partitions, ..Default::default() };
        let response = ListOffsetsResponse { topics: vec![topic], ..Default::default() };
        fetcher.handle_offsets(1, Ok(response), Duration::ZERO).unwrap();
    }
    assert_eq!(asked(&mut fetcher, &[1]), [(1, vec![(0, 5)])].into());
}

/// Returns a fetcher that reads `t-0` from `position` to offset 10. The log began at offset 2.
fn bounded_fetcher(position: i64) -> (Fetcher, TopicPartition) {
    let name = TopicPartition::new("t", 0);
    let mut fetcher = Fetcher::new(FetchSettings { reset: Reset::Earliest, ..Default::default() });
    fetcher.seek(name.clone(), position);
    fetcher.starts = [(name.clone(), 2)].into();
    fetcher.ends = Some([(name.clone(), 10)].into());
    fetcher.catch_ups = Some(SortedMap::new());
    (fetcher, name)
}

fn respond(fetcher: &mut Fetcher, data: PartitionData) {
    assert_eq!(asked(fetcher, &[1]).len(), 1);
    let topic =
        FetchableTopicResponse { topic: "t".into(), partitions: vec![data], ..Default::default() };
    let response = FetchResponse { responses: vec![topic], ..Default::default() };
    fetcher.handle_fetch(1, Ok(response), (Duration::ZERO, Timestamp(0))).unwrap();
    fetcher.pass_fetched(&TopicPartition::new("t", 0));
}

/// Responds to the next Fetch with a batch of one record at each of these offsets.
fn deliver(fetcher: &mut Fetcher, offsets: impl IntoIterator<Item = i64>, last_stable_offset: i64) {
    let mut bytes = Vec::new();
    for offset in offsets {
        let mut batch = Batch::new(Duration::ZERO);
        batch.push(&NewRecord::default(), Timestamp(0), ());
        bytes.extend(offset.to_be_bytes());
        bytes.extend(&batch.encode(Compression::NONE, false).unwrap()[8..]);
    }
    let records = Some(Records::Bytes(bytes.into()));
    respond(fetcher, PartitionData { records, last_stable_offset, ..Default::default() });
}

#[test]
fn the_end_moves_only_if_records_were_compacted_and_the_log_has_grown() {
    for (offsets, last_stable_offset, remaining) in
        [(vec![7, 8, 9, 12], 15, 0), (vec![7, 9], 10, 0), (vec![7, 9], 15, 5), (vec![12], 15, 5)]
    {
        let (mut fetcher, _) = bounded_fetcher(7);
        deliver(&mut fetcher, offsets.clone(), last_stable_offset);
        assert_eq!(fetcher.remaining(), Some(remaining), "{offsets:?}");
        if remaining > 0 {
            deliver(&mut fetcher, 10..20, 20);
        }
        assert_eq!((fetcher.remaining(), fetcher.losses.len()), (Some(0), 0), "{offsets:?}");
    }
}

#[test]
fn an_end_with_a_limit_is_a_loss_only_if_newer_values_may_lie_beyond_it() {
    for (log_end, limit, remaining, is_lost) in
        [(10, 99, 5, false), (10, 12, 0, true), (12, 10, 0, true), (15, 10, 0, false)]
    {
        let (mut fetcher, name) = bounded_fetcher(7);
        fetcher.catch_ups = Some([(name, CatchUp::limited(log_end, limit))].into());
        deliver(&mut fetcher, [7, 9], 15);
        assert_eq!((fetcher.remaining(), !fetcher.losses.is_empty()), (Some(remaining), is_lost));
    }
}

#[test]
fn a_reader_that_never_gets_ahead_of_the_cleaner_names_the_partition() {
    let (mut fetcher, name) = bounded_fetcher(2);
    let mut end = 10;
    while fetcher.remaining() != Some(0) {
        assert!(end < 1000, "the reader does not give up");
        deliver(&mut fetcher, [end - 1], end + 10);
        end += 10;
    }
    assert_eq!(fetcher.losses.get(&name), Some(&Loss::Compacted));
}

#[test]
fn only_records_that_are_deleted_within_the_range_count_as_lost() {
    for (position, new_start, expected) in [
        (4, 7, Some(Loss::Deleted(4..7))),
        (4, 30, Some(Loss::Deleted(4..10))),
        (0, 2, None),
        (0, 5, Some(Loss::Deleted(2..5))),
        (4, 3, Some(Loss::Truncated(3))),
    ] {
        let (mut fetcher, name) = bounded_fetcher(position);
        let error_code = ErrorCode::OffsetOutOfRange.code();
        respond(&mut fetcher, PartitionData { error_code, ..Default::default() });
        assert_eq!(asked(&mut fetcher, &[1]), [(1, vec![(0, -2)])].into());
        let partitions =
            vec![ListOffsetsPartitionResponse { offset: new_start, ..Default::default() }];
        let topic = ListOffsetsTopicResponse { name: "t".into(), partitions, ..Default::default() };
        let response = ListOffsetsResponse { topics: vec![topic], ..Default::default() };
        fetcher.handle_offsets(1, Ok(response), Duration::ZERO).unwrap();
        assert_eq!(fetcher.losses.get(&name), expected.as_ref());
    }
}
