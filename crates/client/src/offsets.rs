//! Offsets of partitions by timestamp, and deletion of records before an offset.

use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ottla_protocol::messages::delete_records_response::DeleteRecordsResponse;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::all_brokers::Peer;
use super::leaders::{Results, ask_all_leaders, ask_leaders, by_topic};
use super::link::{Reply, decode, encode_up_to};
use super::{Client, ClientError, check};

/// Stands for the end of a partition instead of a timestamp.
pub const LATEST: i64 = -1;
/// Stands for its start.
pub const EARLIEST: i64 = -2;

/// Timeout of the brokers, in milliseconds.
const TIMEOUT_MS: i32 = 30_000;

/// The first offset at or after the timestamp of each partition; -1 if there is none.
pub fn list_offsets(
    client: &mut Client,
    wanted: &SortedMap<TopicPartition, i64>,
) -> Result<Results<i64>, ClientError> {
    let names = wanted.keys().cloned().collect();
    let time = |name: &TopicPartition| wanted[name];
    let found = look_up(client, &names, &[Lookup { time: &time, read_committed: false }])?;
    Ok(found.into_iter().map(|(name, offsets)| (name, offsets.map(|it| it[0]))).collect())
}

/// Where a partition begins and ends.
#[derive(Clone, Copy, Debug)]
pub struct LogOffsets {
    /// The first offset.
    pub start: i64,
    /// With `read_committed`, an open transaction is the end.
    pub end: i64,
    /// The end without regard to transactions, a moment earlier.
    pub high_watermark: i64,
}

/// The starts and ends of partitions, from one round trip to their leaders.
pub fn log_offsets(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
    read_committed: bool,
) -> Result<Results<LogOffsets>, ClientError> {
    let lookups = &LOG_LOOKUPS[..if read_committed { 3 } else { 2 }];
    Ok(as_log_offsets(look_up(client, names, lookups)?))
}

pub(super) const LOG_LOOKUPS: [Lookup<'static>; 3] = [
    Lookup { time: &|_| EARLIEST, read_committed: false },
    Lookup { time: &|_| LATEST, read_committed: false },
    Lookup { time: &|_| LATEST, read_committed: true },
];

/// For the results of at least two of [`LOG_LOOKUPS`].
pub(super) fn as_log_offsets(found: Results<Vec<i64>>) -> Results<LogOffsets> {
    let named = |all: Vec<i64>| LogOffsets {
        start: all[0],
        high_watermark: all[1],
        end: all[all.len() - 1],
    };
    found.into_iter().map(|(name, offsets)| (name, offsets.map(named))).collect()
}

/// One ListOffsets request to each leader.
pub(super) struct Lookup<'l> {
    time: &'l dyn Fn(&TopicPartition) -> i64,
    read_committed: bool,
}

impl Lookup<'_> {
    pub(super) fn request(&self, names: &[TopicPartition]) -> ListOffsetsRequest {
        let partition = |name: &TopicPartition| ListOffsetsPartition {
            partition_index: name.partition,
            timestamp: (self.time)(name),
            ..Default::default()
        };
        let topics = names.chunk_by(|a, b| a.topic == b.topic).map(|names| ListOffsetsTopic {
            name: (&names[0].topic).into(),
            partitions: names.iter().map(partition).collect(),
            ..Default::default()
        });
        ListOffsetsRequest {
            replica_id: -1,
            isolation_level: i8::from(self.read_committed),
            topics: topics.collect(),
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        }
    }
}

/// For each partition an offset from each lookup, or an error.
fn look_up(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
    lookups: &[Lookup<'_>],
) -> Result<Results<Vec<i64>>, ClientError> {
    let count = lookups.len();
    ask_all_leaders(client, names, |client, led| {
        let peers = Vec::from_iter(led.iter().flat_map(|(id, _)| vec![Peer::Broker(*id); count]));
        let replies = client.call_each(&peers, &|index, exchange| {
            let (_, names) = &led[index / count];
            encode_up_to(exchange, i16::MAX, &lookups[index % count].request(names))
        });
        read_lookups(led, count, replies)
    })
}

/// `replies` has `count` lookups for each leader of `led`.
pub(super) fn read_lookups(
    led: &[(i32, Vec<TopicPartition>)],
    count: usize,
    replies: Vec<Reply>,
) -> Result<Results<Vec<i64>>, ClientError> {
    debug_assert_eq!(replies.len(), led.len() * count);
    let asked = led.iter().flat_map(|(_, names)| names);
    let mut results: Results<Vec<i64>> = asked.map(|name| (name.clone(), Ok(Vec::new()))).collect();
    for reply in replies {
        for topic in decode::<ListOffsetsResponse>(reply)?.topics {
            for found in &topic.partitions {
                let name = TopicPartition::new(&*topic.name, found.partition_index);
                match (results.get_mut(&name), check(found.error_code, None)) {
                    (Some(Ok(offsets)), Ok(())) => offsets.push(found.offset),
                    (Some(result), Err(error)) => *result = Err(error),
                    _ => {}
                }
            }
        }
    }
    // A partition that a response lacks has no result.
    results.retain(|_, result| !result.as_ref().is_ok_and(|offsets| offsets.len() != count));
    Ok(results)
}

/// Deletes the records before the offset of each partition; -1 stands for its high watermark.
/// Returns the new start of each.
pub fn delete_records(
    client: &mut Client,
    offsets: &SortedMap<TopicPartition, i64>,
) -> Result<Results<i64>, ClientError> {
    let partition = |topic: &str, partition_index: i32| DeleteRecordsPartition {
        partition_index,
        offset: of(offsets, topic, partition_index),
        ..Default::default()
    };
    let names: SortedSet<_> = offsets.keys().cloned().collect();
    ask_leaders(client, &names, |client, leader, names| {
        let topics = by_topic(names).into_iter().map(|(name, indexes)| DeleteRecordsTopic {
            name: name.into(),
            partitions: indexes.iter().map(|index| partition(name, *index)).collect(),
            ..Default::default()
        });
        let topics = topics.collect();
        let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
        let answer: DeleteRecordsResponse = client.call_broker(leader, &request)?;
        let results = answer.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|result| {
                let name = TopicPartition::new(&*topic.name, result.partition_index);
                (name, check(result.error_code, None).map(|()| result.low_watermark))
            })
        });
        Ok(results.collect())
    })
}

fn of(values: &SortedMap<TopicPartition, i64>, topic: &str, partition: i32) -> i64 {
    values.get(&TopicPartition::new(topic, partition)).copied().unwrap_or_default()
}
