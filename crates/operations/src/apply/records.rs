//! Checks the folder's records before anything changes, and produces those of a new topic.

use ottla_client::Client;
use ottla_client::producer::{NewRecord, ProducerSettings};
use ottla_formats::apply::{ClusterTopic, NewTopic, Risk};
use ottla_formats::folder::{Folder, Target, Topic};
use ottla_formats::schemas::Part;
use ottla_formats::timestamps::{AcceptedTimes, Timestamps};
use ottla_records::batch::HEADER_LEN;
use ottla_records::record::Record;
use ottla_types::{SortedMap, Timestamp};

use crate::write::{InputRecord, Problem, Producer, RecordPlace, WriteOptions, WritePlan};

/// The most bytes that the length of a record takes in a batch.
const LENGTH_BYTES: usize = 5;

/// Reads all records of a new topic, counts them in `new`, and fails if the brokers would refuse one.
/// `configs` are those that the topic will have. Returns the risk of loading them, and notes.
///
/// Seeded records keep their timestamps. If the cluster's default retention would delete some at once,
/// the topic gets `retention.ms=-1`. A retention in the topic's own line is a risk instead, and so is
/// a `retention.bytes` below the size of a partition.
pub fn check(
    folder: &Folder,
    new: &mut NewTopic,
    configs: &SortedMap<String, String>,
    producer: &ProducerSettings,
    now: Timestamp,
) -> Result<(Option<Risk>, Vec<String>), String> {
    let config = |key: &str| configs.get(key).map(String::as_str);
    let limit = |key: &str| config(key).and_then(|it| it.parse().ok()).unwrap_or(i64::MAX);
    let timestamps = Timestamps::from_configs(&config);
    let keeps_timestamps = !matches!(timestamps, Timestamps::Replaced(_));
    let is_compacted = config("cleanup.policy").is_some_and(|it| it.contains("compact"));
    let max_bytes = limit("max.message.bytes").min(limit("segment.bytes"));
    let max_bytes = usize::try_from(max_bytes).unwrap_or(0).min(producer.max_request_size);
    let accepted_times = AcceptedTimes::from_configs(&config);
    let (mut count, mut oldest) = (0, now);
    let name = &new.topic;
    let mut sizes = SortedMap::<i32, usize>::new();
    let notes = read(folder, name, new.partitions.max(1), now, &mut |partition, record| {
        count += 1;
        *sizes.entry(partition).or_default() += LENGTH_BYTES + record.body_len;
        let size = HEADER_LEN + LENGTH_BYTES + record.body_len;
        let has_time = keeps_timestamps && record.timestamp.0 >= 0;
        let problem = if size > max_bytes {
            format!(
                "takes {size} bytes, and max.message.bytes and max.request.size allow {max_bytes}"
            )
        } else if is_compacted && record.key.is_none() {
            "has no key, but the topic is compacted".to_owned()
        } else if has_time && accepted_times.exceeded_by(record.timestamp, now).is_some() {
            format!(
                "has the timestamp {}, which message.timestamp.*.max.ms does not allow",
                record.timestamp.0
            )
        } else {
            oldest = if has_time { oldest.min(record.timestamp) } else { oldest };
            return Ok(());
        };
        Err(format!("a record of {name} {problem}"))
    })?;
    new.records = count;
    let deletes = config("cleanup.policy").is_none_or(|it| it.contains("delete"));
    let kept_bytes = usize::try_from(limit("retention.bytes")).unwrap_or(usize::MAX);
    let risk = (deletes && sizes.values().any(|it| *it > kept_bytes)).then_some(Risk::DataLoss);
    if !keeps_timestamps || timestamps.problem(oldest, now).is_none() {
        return Ok((risk, notes));
    }
    if new.configs.contains_key("retention.ms") {
        return Ok((Some(Risk::DataLoss), notes));
    }
    new.configs.insert("retention.ms".to_owned(), "-1".to_owned());
    Ok((risk, notes))
}

/// Counts the records in the file of a topic that exists, and fails if a load would find a mistake in it.
pub fn count(
    folder: &Folder,
    topic: &Topic,
    present: &ClusterTopic,
    now: Timestamp,
) -> Result<u64, String> {
    let line = &topic.definition;
    let is_compacted =
        line.settings.iter().any(|(key, it)| key == "cleanup.policy" && it.contains("compact"));
    let target =
        Target { is_compacted, ..Target::for_reading(line.partitions.max(present.partitions)) };
    let mut count = 0;
    folder.read_records(topic, target, now, &mut |chunk| {
        count += chunk.records.unsigned_abs();
        Ok(())
    })?;
    Ok(count)
}

/// Produces the records of a topic that was just created.
pub fn load(
    folder: &Folder,
    new: &NewTopic,
    client: &Client,
    settings: &ProducerSettings,
) -> Result<(), String> {
    let mut producer =
        Producer::new(client.fork(), &new.topic, settings.clone()).map_err(|it| it.to_string())?;
    producer.allow_larger_batches();
    // The folder has encoded and placed its records, and `check` has compared them with the topic.
    let allowed = vec![Problem::Expired, Problem::TimestampOutOfRange, Problem::TooLarge];
    let options = WriteOptions { raw: Part::BOTH.into(), allowed, ..WriteOptions::default() };
    let mut plan = WritePlan::new(&mut producer, &new.topic, true, None, options)
        .map_err(|it| it.to_string())?;
    let first_error = |producer: &mut Producer| {
        producer
            .outcomes()
            .into_iter()
            .try_for_each(|it| it.offset.map(drop))
            .map_err(|it| it.to_string())
    };
    let now = client.clock().wall();
    read(folder, &new.topic, producer.partition_count(), now, &mut |partition, record| {
        if client.is_stopping() {
            return Err("the command was interrupted".to_owned());
        }
        let copy = NewRecord {
            key: record.key,
            value: record.value,
            headers: record.headers.iter().collect(),
        };
        let mut input = InputRecord::copied(copy, partition, record.timestamp);
        input.is_copy = false;
        let place = RecordPlace { partition, offset: record.offset.0 };
        plan.send(&mut producer, &input, place).map_err(|it| it.to_string())?;
        first_error(&mut producer)
    })?;
    producer.commit().map_err(|it| it.to_string())?;
    first_error(&mut producer)
}

/// Passes each record of a topic to `take`, with its partition. Returns the warnings about them.
fn read(
    folder: &Folder,
    name: &str,
    partitions: i32,
    now: Timestamp,
    take: &mut dyn FnMut(i32, &Record<'_>) -> Result<(), String>,
) -> Result<Vec<String>, String> {
    folder.read_records(&folder.topics[name], Target::for_reading(partitions), now, &mut |chunk| {
        chunk.read(&mut |record| take(chunk.name.partition, record))
    })
}
