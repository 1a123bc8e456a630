//! Reads the records that pass a filter, to count or to export them, a step for each request.
//!
//! The broker keeps nothing between steps, and the page stops by not asking for the next.

use std::sync::Arc;

use ottla_client::ClientError;
use ottla_client::producer::NewRecord;
use ottla_metadata::cluster::Topic;
use ottla_records::batch::batches;
use ottla_records::record::Record;
use ottla_security::acl::Operation;
use ottla_types::{TopicPartition, uuid_text};
use serde::{Deserialize, Serialize};

use super::origins::OriginCounts;
use super::records::{PATIENCE, Reader, each_record};
use super::row::RowMaker;
use super::topics::{Ends, offsets};
use super::transactions::Status;
use super::{Refusal, Source, StatusCode, parsed};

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

#[derive(Default, Serialize)]
pub struct Step {
    count: usize,
    /// Records that match, but are left out because their transaction is not committed.
    uncommitted: usize,
    /// This step has begun at this offset.
    start: i64,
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

/// Returns the topic that the user may read, unless it has another id than the page has seen.
pub fn seen_topic(
    source: &Source<'_>,
    name: &str,
    id: Option<&str>,
) -> Result<Arc<Topic>, Refusal> {
    let topic = source.topic(Operation::Read, name)?;
    if id.is_some_and(|it| it != uuid_text(topic.id)) {
        let reason = format!("{name} was deleted and created again meanwhile.");
        return Err(Refusal::new(StatusCode::CONFLICT, reason));
    }
    Ok(topic)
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
    seen_topic(source, &range.topic, range.topic_id.as_deref())?;
    let name = TopicPartition::new(range.topic.as_str(), range.partition);
    let (start, end) = bounds(source, &name, &range)?;
    let mut reader = Reader::new(source, &range.topic, &filter, &query, 0)?;
    if start >= end {
        return Ok(Step { next: range.end, ..Step::default() });
    }
    let (fetched, statuses) = reader.fetch(&name, start)?;
    let deadline = reader.now() + PATIENCE;
    let mut step = Step { start, next: start, ..Step::default() };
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
    reader.rows.require_all_matches()?;
    step.condition = reader.rows.filter.condition();
    step.undecoded = reader.rows.undecoded;
    Ok(step)
}
