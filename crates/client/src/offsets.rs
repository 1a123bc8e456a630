//! Offsets of partitions by timestamp, and deletion of records before an offset.

use super::leaders::{Results, ask_leaders, by_topic};
use super::{Client, ClientError, check};
use crate::protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use crate::protocol::messages::delete_records_response::DeleteRecordsResponse;
use crate::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use crate::protocol::messages::list_offsets_response::ListOffsetsResponse;
use crate::types::{SortedMap, SortedSet, TopicPartition};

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
    list_visible_offsets(client, wanted, false)
}

/// As [`list_offsets`]. With `read_committed`, a partition ends at its first open transaction.
pub fn list_visible_offsets(
    client: &mut Client,
    wanted: &SortedMap<TopicPartition, i64>,
    read_committed: bool,
) -> Result<Results<i64>, ClientError> {
    let partition = |topic: &str, partition_index: i32| ListOffsetsPartition {
        partition_index,
        timestamp: of(wanted, topic, partition_index),
        ..Default::default()
    };
    let names: SortedSet<_> = wanted.keys().cloned().collect();
    ask_leaders(client, &names, |client, leader, names| {
        let topics = by_topic(names).into_iter().map(|(name, indexes)| ListOffsetsTopic {
            name: name.into(),
            partitions: indexes.iter().map(|index| partition(name, *index)).collect(),
            ..Default::default()
        });
        let topics = topics.collect();
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: i8::from(read_committed),
            topics,
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let answer: ListOffsetsResponse = client.call_broker(leader, &request)?;
        let results = answer.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|result| {
                let name = TopicPartition::new(&*topic.name, result.partition_index);
                (name, check(result.error_code, None).map(|()| result.offset))
            })
        });
        Ok(results.collect())
    })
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
