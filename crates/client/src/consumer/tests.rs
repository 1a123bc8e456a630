//! The fetcher against changing leaders.

use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use ottla_types::{SortedMap, Timestamp};

use super::*;
use crate::metadata::Metadata;
use crate::metadata::tests::response;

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
