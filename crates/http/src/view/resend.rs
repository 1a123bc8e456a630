//! Resend all: the operation `copy` with the current time, a step for each request.
//!
//! The page names the end of each partition before the first step, so a replay into the same topic
//! ends. The broker keeps nothing between steps, and the page stops by not asking for the next.

use ottla_client::consumer::FetchSettings;
use ottla_formats::placement::CopyPlacement;
use ottla_operations::copy::{
    CopyError, CopyOptions, CopyOutcome, CopyPlan, CopySource, CopyTarget, Observer, Ranges,
    StepLimit, committed_part,
};
use ottla_operations::write::RecordPlace;
use ottla_operations::write::{Choice, WriteOptions};
use ottla_records::record::Record;
use ottla_security::acl::Operation;
use ottla_types::{Sort as _, TopicPartition};
use serde::Deserialize;
use serde_json::{Value, json};

use super::changes::is_internal;
use super::produce::{as_user, producer_settings};
use super::records::{PATIENCE, Reader};
use super::row::RowMaker;
use super::scan::seen_topic;
use super::{Refusal, Source, StatusCode, parsed};

/// A step that writes ends after so many records or bytes, so that a stop takes effect soon.
const STEP_RECORDS: u64 = 1000;
const STEP_BYTES: usize = 1 << 20;
/// A step that only checks is longer, so that it compares more records of each key.
const CHECKED_BYTES: usize = 8 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Form {
    /// This is the target.
    name: String,
    topic: String,
    /// The offsets belong to the topic with this id.
    topic_id: Option<String>,
    /// These are written as `PARTITION:START:END,…`.
    ranges: String,
    /// Nothing is written.
    #[serde(default)]
    check: bool,
    /// The user wants the records written in spite of doubts.
    #[serde(default)]
    anyway: bool,
}

impl Observer for RowMaker<'_, '_> {
    fn accepts(&mut self, _: &TopicPartition, record: &Record<'_>) -> bool {
        self.matches(record)
    }
}

/// Copies the first matching records of the ranges, and returns their committed part and what is left of it.
pub fn send(source: &mut Source<'_>, fields: &str) -> Result<Value, Refusal> {
    let form: Form = parsed(fields)?;
    if is_internal(source, &form.name) {
        return Err(Refusal::new(StatusCode::FORBIDDEN, "Internal topics cannot be changed."));
    }
    source.topic(Operation::Write, &form.name)?;
    let partitions =
        seen_topic(source, &form.topic, form.topic_id.as_deref())?.partitions.len() as i32;
    let invalid = || Refusal::new(StatusCode::BAD_REQUEST, "The ranges are invalid.");
    let ranges = parse_ranges(&form.ranges, partitions).ok_or_else(invalid)?;
    let mut client = source.client.fork();
    let ranges = committed_part(&mut client, &form.topic, &ranges)?;
    let bytes = if form.check { CHECKED_BYTES } else { STEP_BYTES };
    // Each step fetches all partitions again, and uses only the start of that.
    let partition_max_bytes = (bytes / ranges.len().max(1)) as i32;
    let settings = FetchSettings { partition_max_bytes, ..FetchSettings::default() };
    let committed = ranges_as_json(&ranges);
    let (topic, catch_ups) = (form.topic.clone(), Default::default());
    let from = CopySource { client, topic, partitions, ranges, catch_ups, settings };
    let collects_refusals = form.check || form.anyway;
    let write = WriteOptions { uses_current_time: true, collects_refusals, ..Default::default() };
    let (write, registry) = as_user(source, write);
    let to = CopyTarget {
        client: source.client.fork(),
        topic: form.name.clone(),
        exists: true,
        settings: producer_settings(),
        allows_larger_batches: false,
        registry,
    };
    let options = CopyOptions {
        write,
        registries: None,
        is_dry_run: form.check,
        allows_same_topic: true,
        max_records: (!form.check).then_some(STEP_RECORDS),
        step: Some(StepLimit { bytes, time: PATIENCE }),
    };
    let (filter, query) = (parsed(fields)?, parsed(fields)?);
    let rows = &mut Reader::new(source, &form.topic, &filter, &query, 0)?.rows;
    // The plan of a step reads all of its records.
    let plan = CopyPlan::new(from, to, options, rows)?;
    rows.require_all_matches()?;
    respond(plan.run(rows), &committed)
}

fn ranges_as_json(ranges: &Ranges) -> Vec<Value> {
    Vec::from_iter(ranges.iter().map(|(partition, offsets)| {
        json!({ "partition": partition, "start": offsets.start, "end": offsets.end })
    }))
}

fn parse_ranges(text: &str, partitions: i32) -> Option<Ranges> {
    let range = |text: &str| {
        let (partition, offsets) = text.split_once(':')?;
        let (start, end) = offsets.split_once(':')?;
        let partition = partition.parse().ok().filter(|it| (0..partitions).contains(it))?;
        Some((partition, start.parse().ok()?..end.parse().ok()?))
    };
    text.split(',').map(range).collect()
}

/// What was written must be counted, so an error after the first record is a part of the response.
fn respond(mut outcome: CopyOutcome, committed: &[Value]) -> Result<Value, Refusal> {
    let reason = match outcome.error.take().map(Refusal::from) {
        Some(refusal) if outcome.sent == 0 => return Err(refusal),
        refusal => refusal.map(|it| it.reason),
    };
    let placement = match outcome.placement {
        _ if outcome.choices.contains(&Choice::OriginalPartitions) => None,
        Some(CopyPlacement::Keep) => Some("Each keeps its partition.".to_owned()),
        Some(CopyPlacement::Hashed(hash)) => {
            Some(format!("Keys are placed by {}'s hash.", hash.client()))
        }
        None => None,
    };
    let choices = Vec::from_iter(outcome.choices.iter().map(ToString::to_string).chain(placement));
    let doubts = Vec::from_iter(outcome.refusals.into_iter().map(|it| it.reason));
    let rest = ranges_as_json(&outcome.rest);
    outcome.failed.order_by(Ord::cmp);
    let failed = Vec::from_iter(outcome.failed.iter().map(|it| [it.partition.into(), it.offset]));
    Ok(json!({
        "count": outcome.copied, "committed": committed, "rest": rest, "choices": choices,
        "doubts": doubts, "refused": failed, "may_be_stored": outcome.may_be_stored, "reason": reason,
        "outage": outcome.outage,
    }))
}

impl From<CopyError> for Refusal {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Source(error) | CopyError::Target(error) => error.into(),
            CopyError::Refused(place, refusal) => {
                let place = place.map_or_default(|RecordPlace { partition, offset }| {
                    format!(" at offset {offset} of partition {partition}")
                });
                let reason = format!("Cannot send the record{place}: {}.", refusal.reason);
                Self::new(StatusCode::BAD_REQUEST, reason)
            }
            // The other errors concern a second registry, options or signals, which the page does not have.
            _ => Self::new(StatusCode::SERVICE_UNAVAILABLE, "The copy was interrupted."),
        }
    }
}
