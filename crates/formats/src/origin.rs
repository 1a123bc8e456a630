//! Looks up an exported record at the place that it was read from, to learn whether this is its cluster.

use std::ops::Range;

use ottla_client::consumer::{FetchSettings, RangeReader};
use ottla_client::offsets::log_offsets;
use ottla_client::producer::NewRecord;
use ottla_client::{Client, ClientError};
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use crate::reader::JsonRecord;
use crate::schemas::{Part, SchemaId};

/// Returns the schema ids of the key and of the value.
pub fn schema_ids(record: &NewRecord<'_>) -> [Option<SchemaId>; 2] {
    [Part::Key, Part::Value].map(|part| part.split(record).map(|(id, _)| id))
}

/// Returns whether a topic with `count` partitions has this record where the input says that it was, or
/// `None` if that is not known.
pub fn has_record(
    client: &mut Client,
    topic: &str,
    count: i32,
    sample: &JsonRecord,
) -> Option<bool> {
    let mut logs = logs_with_records(client, topic, count, sample.partition)?;
    logs.retain(|(_, offsets)| sample.offset.is_none_or(|it| it < offsets.end));
    let [(name, offsets)] = &logs[..] else { return logs.is_empty().then_some(false) };
    let offset = sample.offset.filter(|it| offsets.contains(it))?;
    let copy = sample.record();
    find(client, name, offset, &|stored, record| {
        // A filter in the pipe may have changed the time or the contents, but not an id to another.
        let is_alike = sample.timestamp == Some(stored.timestamp.0) || record.value == copy.value;
        let mut ids = schema_ids(record).into_iter().zip(schema_ids(&copy));
        let has_other_id = ids.any(|pair| matches!(pair, (Some(a), Some(b)) if a != b));
        (stored.offset.0 == offset).then_some(is_alike && !has_other_id)
    })
}

/// Returns the offsets of this partition, or of all `count` partitions, unless they are empty.
pub fn logs_with_records(
    client: &mut Client,
    topic: &str,
    count: i32,
    partition: Option<i32>,
) -> Option<Vec<(TopicPartition, Range<i64>)>> {
    let partitions = (0..count).filter(|it| partition.is_none_or(|own| own == *it));
    let names = Vec::from_iter(partitions.map(|partition| TopicPartition::new(topic, partition)));
    if names.is_empty() {
        return Some(Vec::new());
    }
    let mut logs = Vec::new();
    for (name, log) in log_offsets(client, &names.into_iter().collect(), false).ok()? {
        let log = log.ok()?;
        if log.start < log.end {
            logs.push((name, log.start..log.end));
        }
    }
    Some(logs)
}

/// Returns the first verdict on the records of one fetch.
pub fn find(
    client: &mut Client,
    name: &TopicPartition,
    offset: i64,
    judge: &dyn Fn(&Record<'_>, &NewRecord<'_>) -> Option<bool>,
) -> Option<bool> {
    let topics = vec![name.topic.to_string()];
    let mut reader = RangeReader::new(client, topics, FetchSettings::default()).ok()?;
    let mut verdict = None;
    let read = reader.fetch_once(name, offset, false).ok()?.read(|stored, _| {
        let headers = stored.headers.iter().collect();
        verdict = judge(stored, &NewRecord { key: stored.key, value: stored.value, headers });
        Ok::<_, ClientError>(verdict.is_none())
    });
    reader.close(client);
    read.ok().and(verdict)
}
