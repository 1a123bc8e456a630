//! Counts the records that pass a filter, or writes them to a topic, a step for each request.
//!
//! The page names the end of each partition before the first step, so a replay into the same topic
//! ends. The broker keeps nothing between steps, and the page stops by not asking for the next.

use ottla_client::ClientError;
use ottla_client::producer::NewRecord;
use ottla_operations::write::{InputRecord, OwnPartitions, WriteError, WriteOptions};
use ottla_records::batch::batches;
use ottla_records::record::Record;
use ottla_security::acl::Operation;
use ottla_types::{TopicPartition, uuid_text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::changes::is_internal;
use super::origins::OriginCounts;
use super::produce::{doubts, flush, plan, producer, source_topic};
use super::records::{PATIENCE, Reader, each_record};
use super::row::RowMaker;
use super::topics::{Ends, offsets};
use super::transactions::Status;
use super::{Refusal, Source, StatusCode, parsed};

/// A step that writes ends after so many records or bytes, so that a stop takes effect soon.
const STEP_RECORDS: usize = 1000;
const STEP_BYTES: usize = 1 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Range {
    topic: String,
    /// The offsets belong to the topic with this id.
    topic_id: Option<String>,
    partition: i32,
    start: i64,
    end: i64,
    /// Moves the start to the first record from this time on.
    since: Option<i64>,
}

#[derive(Deserialize)]
struct Form {
    name: String,
    /// The key decides the partition.
    #[serde(default)]
    repartition: bool,
    /// Dead letters of this topic return to their partitions, whatever `repartition` says.
    #[serde(default)]
    original: bool,
    /// Nothing is written.
    #[serde(default)]
    check: bool,
}

#[derive(Default, Serialize)]
pub struct Step {
    count: usize,
    /// Records that match, but are left out because their transaction is not committed.
    uncommitted: usize,
    /// Where the next step starts.
    next: i64,
    /// Why a record that names a schema was filtered only by its bytes.
    undecoded: Option<String>,
    origins: OriginCounts,
    /// How the filter for fields was understood.
    condition: Option<String>,
}

pub fn count(source: &mut Source<'_>, fields: &str) -> Result<Step, Refusal> {
    let mut origins = OriginCounts::default();
    let step = scan(source, fields, &mut |record, _| {
        origins.add(record);
        Ok(true)
    })?;
    Ok(Step { origins, ..step })
}

/// Returns the parts of a stored record that a copy keeps.
pub fn copy_of<'r>(record: &Record<'r>) -> NewRecord<'r> {
    NewRecord { key: record.key, value: record.value, headers: record.headers.iter().collect() }
}

pub fn send(source: &mut Source<'_>, fields: &str) -> Result<Value, Refusal> {
    let form: Form = parsed(fields)?;
    let range: Range = parsed(fields)?;
    if is_internal(source, &form.name) {
        return Err(Refusal::new(StatusCode::FORBIDDEN, "Internal topics cannot be changed."));
    }
    source.topic(Operation::Write, &form.name)?;
    let own_partitions = match (form.original, form.repartition) {
        (true, _) => OwnPartitions::Automatic,
        (false, true) => OwnPartitions::Ignored,
        (false, false) => OwnPartitions::Kept,
    };
    let options = WriteOptions {
        own_partitions,
        source: Some(source_topic(source, &range.topic)?),
        replaces_ids: true,
        uses_current_time: true,
        collects_refusals: true,
        ..WriteOptions::default()
    };
    let mut producer = producer(source, &form.name, !form.check)?;
    let mut plan = plan(source, &mut producer, &form.name, options)?;
    plan.decide(&mut producer, true)?;
    let mut count = 0;
    let mut bytes = 0;
    let mut after_sent = None;
    let step = scan(source, fields, &mut |record, _| {
        let copy = InputRecord::copied(copy_of(record), range.partition, record.timestamp);
        let done = match form.check {
            true => plan.check(&mut producer, &copy),
            false => plan.send(&mut producer, &copy, record.offset.0),
        };
        done.map_err(|error| match error {
            WriteError::Client(error) => error,
            refusal => {
                ClientError::refused(ottla_protocol::ErrorCode::InvalidRecord, refusal.to_string())
            }
        })?;
        after_sent = Some(record.offset.0 + 1);
        count += 1;
        bytes += record.body_len;
        Ok(count < STEP_RECORDS && bytes < STEP_BYTES)
    });
    if form.check {
        return Ok(json!({ "next": step?.next, "doubts": doubts(&mut plan) }));
    }
    let mut response = json!(flush(producer)?);
    response["next"] = match step {
        Ok(step) => step.next.into(),
        // What was written must be counted. The next step meets the error again.
        Err(refusal) => after_sent.ok_or(refusal)?.into(),
    };
    Ok(response)
}

/// The offset to read first, and the one before which to stop.
fn bounds(
    source: &mut Source<'_>,
    name: &TopicPartition,
    range: &Range,
) -> Result<(i64, i64), Refusal> {
    let ends = Ends::of(source, [name.clone()].into_iter())?;
    let offline = || Refusal::not_found(format!("{name} is offline, or does not exist."));
    let (mut start, end) = ends.start(name).zip(ends.end(name)).ok_or_else(offline)?;
    if let Some(time) = range.since {
        let found = offsets(source, std::slice::from_ref(name), time.max(0))?;
        start = found.get(name).copied().unwrap_or(end);
    }
    Ok((start.max(range.start), end.min(range.end)))
}

/// Passes the matching records of one fetch to `take`, which returns whether it has room for more.
pub fn scan(
    source: &mut Source<'_>,
    fields: &str,
    take: &mut dyn FnMut(&Record<'_>, &mut RowMaker<'_, '_>) -> Result<bool, ClientError>,
) -> Result<Step, Refusal> {
    let range: Range = parsed(fields)?;
    let filter = parsed(fields)?;
    let query = parsed(fields)?;
    let id = source.topic(Operation::Read, &range.topic)?.id;
    if range.topic_id.as_ref().is_some_and(|it| *it != uuid_text(id)) {
        let reason = format!("{} was deleted and created again meanwhile.", range.topic);
        return Err(Refusal::new(StatusCode::CONFLICT, reason));
    }
    let name = TopicPartition::new(range.topic.as_str(), range.partition);
    let (start, end) = bounds(source, &name, &range)?;
    let mut reader = Reader::new(source, &range.topic, &filter, &query, 0)?;
    if start >= end {
        return Ok(Step { next: range.end, ..Step::default() });
    }
    let (fetched, statuses) = reader.fetch(&name, start)?;
    let deadline = reader.now() + PATIENCE;
    let mut step = Step { next: start, ..Step::default() };
    let mut goes_on = true;
    for batch in batches(&fetched.bytes).map_while(Result::ok) {
        let header = batch.header();
        let is_committed =
            statuses.get(&header.base_offset.0).is_none_or(|it| *it == Status::Committed);
        let mut visit = |record: &Record<'_>| {
            if goes_on && (start..end).contains(&record.offset.0) {
                match reader.rows.matches(record) {
                    true if is_committed => {
                        goes_on =
                            take(record, &mut reader.rows).map_err(|error| error.to_string())?;
                        step.count += 1;
                    }
                    true => step.uncommitted += 1,
                    false => {}
                }
                step.next = record.offset.0 + 1;
                goes_on &= reader.now() < deadline;
            }
            Ok(())
        };
        if !header.attributes.is_control() {
            // A copy would give damaged records a valid checksum.
            let checked = batch.check_crc().map_err(|error| error.to_string());
            checked.and_then(|()| each_record(&batch, &mut visit)).map_err(|error| {
                let reason = format!("At offset {} of {name}: {error}.", header.base_offset);
                Refusal::new(StatusCode::BAD_GATEWAY, reason)
            })?;
        }
        if goes_on {
            step.next = header.next_offset().0.clamp(start, end);
        }
        if !goes_on || step.next >= end {
            break;
        }
    }
    step.condition = reader.rows.filter.condition();
    step.undecoded = reader.rows.undecoded;
    Ok(step)
}
