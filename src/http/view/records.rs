//! Records of a topic, a page at a time, and single ones as a whole.
//!
//! A request reads one response of the leader for each partition, forwards or backwards, and says where
//! the next one continues. So the work for a request is limited, and the page can search a long topic
//! step by step.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_tools::schemas::{Decoded, Decoder, Part};
use serde::{Deserialize, Serialize};

use super::search::SearchText;
use super::topics::{Ends, offsets, partitions};
use super::transactions::{Status, statuses};
use super::{Refusal, Source, StatusCode, TIMEOUT};
use crate::broker::authorizer::Operation;
use crate::client::ClientError;
use crate::client::consumer::{self, Consumer, FetchSettings, Reset};
use crate::protocol::ErrorCode;
use crate::records::batch::{BatchHeader, BatchView, batches};
use crate::records::compression::{Codec, decompress};
use crate::records::old_batches::in_format_2;
use crate::records::record::{Record, Records};
use crate::types::{SortedMap, TopicPartition};

/// Maximum number of records in a response.
const RECORDS: usize = 50;
/// Maximum number of partitions that are read at a time.
const PARTITIONS: usize = 100;
/// Offsets to go back at a time, without and with a text to search for.
const STEP: i64 = RECORDS as i64;
const SEARCH_STEP: i64 = 10_000;
/// Bytes to read from a partition. A larger first batch is still returned.
const BYTES: i32 = 1 << 20;
/// Maximum size of a batch after decompression.
const BATCH: usize = 32 << 20;
/// Bytes of keys, values and headers in a list, and of a single record.
const PREVIEW: usize = 1 << 10;
const WHOLE: usize = 1 << 20;
/// Maximum number of headers.
const HEADERS: usize = 100;
/// After this time no further partition is read.
const PATIENCE: Duration = Duration::from_secs(2);

/// Where to begin.
#[derive(Clone, Copy, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum Start {
    /// At the end, backwards.
    Newest,
    /// At the end, with records that are written from now on.
    End,
    /// At the first record.
    Oldest,
    /// At an offset.
    Offset,
    /// At the first record from a time on.
    Time,
}

#[derive(Deserialize)]
pub struct Query {
    topic: String,
    /// One partition; all if it is absent.
    partition: Option<i32>,
    from: Start,
    /// The offset or time to begin at.
    #[serde(default)]
    at: i64,
    /// Where the previous page ended; replaces `from` for all but the direction.
    next: Option<String>,
    /// Only records that contain this text, in any case.
    #[serde(default)]
    text: String,
}

#[derive(Serialize)]
pub struct Page {
    records: Vec<Row>,
    /// Where the next page begins, as `PARTITION:OFFSET,…`.
    next: String,
    /// Whether there are further records.
    more: bool,
    /// Number of offsets that were searched.
    searched: i64,
    /// The partitions that are left out because they have no leader.
    offline: Vec<i32>,
    /// Why a record that names a schema was searched only as bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    undecoded: Option<String>,
}

#[derive(Serialize)]
pub struct Row {
    partition: i32,
    offset: i64,
    /// Milliseconds since 1970.
    time: i64,
    key: Option<Field>,
    value: Option<Field>,
    headers: Vec<(Field, Option<Field>)>,
    /// Why the batch that begins here cannot be read.
    error: Option<String>,
    /// What became of its transaction, if it has one.
    transaction: Option<Status>,
}

/// A key or value, or its first part.
#[derive(Serialize)]
struct Field {
    /// Length of the whole in bytes.
    size: usize,
    base64: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<Box<FieldSchema>>,
}

/// The schema that a key or value names, and either `json` or `error`.
#[derive(Serialize)]
struct FieldSchema {
    /// A number or a GUID.
    id: String,
    format: Option<&'static str>,
    /// A subject and a version of it that have this schema.
    version: Option<(String, i32)>,
    json: Option<Field>,
    error: Option<String>,
}

/// One page of records, ordered by time as far as the order in each partition allows.
pub fn search(source: &mut Source<'_>, query: &Query) -> Result<Page, Refusal> {
    let topic = source.topic(Operation::Read, &query.topic)?;
    let is_wanted = |name: &TopicPartition| query.partition.is_none_or(|one| one == name.partition);
    let names: Vec<_> = partitions(&topic).filter(is_wanted).take(PARTITIONS).collect();
    let ends = Ends::of(source, names.iter().cloned())?;
    let offline = names.iter().filter(|name| ends.end(name).is_none());
    let offline = offline.map(|name| name.partition).collect();
    let is_backward = query.from == Start::Newest;
    let positions = match &query.next {
        Some(text) => parsed(text, &names)?,
        None => begin(source, query, names)?,
    };
    let mut reader = Reader::new(source, &topic.name, &query.text, PREVIEW)?;
    let deadline = reader.now() + PATIENCE;
    let (mut found, mut searched) = (Vec::new(), 0);
    for (name, at) in positions {
        let (Some(start), Some(end)) = (ends.start(&name), ends.end(&name)) else { continue };
        let at = at.min(end).max(start);
        let is_at_end = if is_backward { at <= start } else { at >= end };
        let (rows, next) = match is_backward {
            _ if is_at_end || reader.now() >= deadline => (Vec::new(), at),
            true => reader.before(&name, start, at)?,
            false => reader.read(&name, at, end, RECORDS)?,
        };
        searched += next.abs_diff(at);
        let more = if is_backward { next > start } else { next < end };
        found.push(Found { partition: name.partition, rows: rows.into(), next, more });
    }
    let records = merge(&mut found, is_backward);
    let next = found.iter().map(|one| format!("{}:{}", one.partition, one.next));
    let next = next.collect::<Vec<_>>().join(",");
    let more = found.iter().any(|one| one.more);
    let searched = searched.try_into().unwrap_or(i64::MAX);
    Ok(Page { records, next, more, searched, offline, undecoded: reader.undecoded })
}

/// A single record with more of its key and value.
pub fn whole(source: &mut Source<'_>, query: &RecordQuery) -> Result<Row, Refusal> {
    let name =
        TopicPartition::new(&*source.topic(Operation::Read, &query.topic)?.name, query.partition);
    let mut reader = Reader::new(source, &name.topic, "", WHOLE)?;
    let (rows, _) = reader.read(&name, query.offset, query.offset.saturating_add(1), 1)?;
    rows.into_iter().next().ok_or_else(|| Refusal::not_found("The record does not exist any more."))
}

#[derive(Deserialize)]
pub struct RecordQuery {
    topic: String,
    partition: i32,
    offset: i64,
}

/// The offsets at which the first page begins.
fn begin(
    source: &mut Source<'_>,
    query: &Query,
    names: Vec<TopicPartition>,
) -> Result<Vec<(TopicPartition, i64)>, Refusal> {
    let from_time = match query.from {
        Start::Time => offsets(source, &names, query.at.max(0))?,
        _ => SortedMap::new(),
    };
    let at = |name: &TopicPartition| match query.from {
        Start::Newest | Start::End => i64::MAX,
        Start::Oldest => 0,
        Start::Offset => query.at,
        Start::Time => from_time.get(name).copied().unwrap_or(i64::MAX),
    };
    let begin = names.iter().map(at).collect::<Vec<_>>();
    Ok(names.into_iter().zip(begin).collect())
}

/// Parses the end of the previous page.
fn parsed(text: &str, names: &[TopicPartition]) -> Result<Vec<(TopicPartition, i64)>, Refusal> {
    let position = |one: &str| {
        let (partition, offset) = one.split_once(':')?;
        let (partition, offset) = (partition.parse::<i32>().ok()?, offset.parse().ok()?);
        Some((names.iter().find(|name| name.partition == partition)?.clone(), offset))
    };
    let positions = text.split(',').take(PARTITIONS).map(position).collect::<Option<_>>();
    positions.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, "Invalid position."))
}

/// What was read of a partition.
struct Found {
    partition: i32,
    /// In the order of the page.
    rows: VecDeque<Row>,
    next: i64,
    more: bool,
}

/// Takes the first records by time. The next page begins with those that are left.
fn merge(found: &mut [Found], is_backward: bool) -> Vec<Row> {
    let mut merged = Vec::new();
    while merged.len() < RECORDS {
        let time = |one: &&mut Found| {
            one.rows.front().map(|row| if is_backward { !row.time } else { row.time })
        };
        let first = found.iter_mut().filter(|one| !one.rows.is_empty()).min_by_key(time);
        let Some(row) = first.and_then(|one| one.rows.pop_front()) else { break };
        merged.push(row);
    }
    for one in found {
        if let Some(row) = one.rows.front() {
            one.next = row.offset + i64::from(is_backward);
            one.more = true;
        }
    }
    merged
}

struct Reader<'r, 's> {
    source: &'r mut Source<'s>,
    consumer: Consumer,
    text: SearchText,
    /// `None` without a registry.
    decoder: Option<Decoder<'s>>,
    undecoded: Option<String>,
    /// Bytes of each field to return.
    room: usize,
}

impl<'r, 's> Reader<'r, 's> {
    fn new(
        source: &'r mut Source<'s>,
        topic: &str,
        text: &str,
        room: usize,
    ) -> Result<Self, ClientError> {
        let settings = FetchSettings {
            reset: Reset::None,
            max_bytes: BYTES,
            partition_max_bytes: BYTES,
            creates_topics: false,
            ..FetchSettings::default()
        };
        let ranges = consumer::Source::Ranges(topic.to_owned());
        let consumer = Consumer::new(source.client.fork(), ranges, settings, None)?;
        let decoder = source.registry().ok().map(|registry| {
            Decoder::new(registry, topic, Arc::clone(source.client.clock()))
                .with_time_limit(TIMEOUT)
        });
        Ok(Self { source, consumer, text: SearchText::new(text), decoder, undecoded: None, room })
    }

    fn now(&self) -> Duration {
        self.source.client.clock().monotonic()
    }

    /// Records before an offset, the last one first, and the offset at which they begin.
    fn before(
        &mut self,
        name: &TopicPartition,
        start: i64,
        end: i64,
    ) -> Result<(Vec<Row>, i64), ClientError> {
        let mut step = if self.text.is_empty() { STEP } else { SEARCH_STEP };
        loop {
            let mut begin = end.saturating_sub(step).max(start);
            let (mut rows, reached) = self.read(name, begin, end, usize::MAX)?;
            if reached < end && step > 1 {
                // The response has no room for all of them.
                step = ((reached - begin) / 2).max(1);
                continue;
            }
            if let Some(surplus) = rows.len().checked_sub(RECORDS).filter(|count| *count > 0) {
                rows.drain(..surplus);
                begin = rows.first().map_or(begin, |row| row.offset);
            }
            // A batch that cannot be read is shown once, where it begins.
            begin = rows.first().map_or(begin, |row| row.offset.min(begin));
            rows.reverse();
            return Ok((rows, begin));
        }
    }

    /// The matching records of one response, and the offset after the last one that was looked at.
    fn read(
        &mut self,
        name: &TopicPartition,
        start: i64,
        end: i64,
        most: usize,
    ) -> Result<(Vec<Row>, i64), ClientError> {
        let partition = self.source.image.partition(&name.topic, name.partition);
        partition.and_then(|partition| partition.leader).ok_or(ErrorCode::LeaderNotAvailable)?;
        let fetched = self.consumer.fetch_at(name, start, false)?;
        let statuses = statuses(&fetched, &mut self.consumer, &mut self.source.client)?;
        let (mut rows, mut reached) = (Vec::new(), start);
        for batch in batches(&fetched.bytes).map_while(Result::ok) {
            if reached >= end || rows.len() >= most {
                break;
            }
            let (header, before) = (batch.header(), rows.len());
            if !header.attributes.is_control()
                && let Err(error) = self.take(name.partition, &batch, start..end, most, &mut rows)
            {
                rows.push(Row::unreadable(name.partition, header, error));
            }
            for row in rows.iter_mut().skip(before) {
                row.transaction = statuses.get(&header.base_offset.0).copied();
            }
            reached = match rows.last() {
                Some(last) if rows.len() >= most && last.error.is_none() => last.offset + 1,
                _ => header.next_offset().0,
            };
        }
        Ok((rows, reached.min(end)))
    }

    fn take(
        &mut self,
        partition: i32,
        batch: &BatchView<'_>,
        wanted: Range<i64>,
        most: usize,
        rows: &mut Vec<Row>,
    ) -> Result<(), String> {
        let mut buffer = bytes::Bytes::new();
        let batch = in_format_2(*batch, &mut buffer).map_err(|error| error.to_string())?;
        let header = batch.header();
        let codec = header.codec().ok_or("unknown codec")?;
        let plain = match codec {
            Codec::None => Cow::Borrowed(batch.payload()),
            _ => {
                decompress(codec, batch.payload(), BATCH).map_err(|error| error.to_string())?.into()
            }
        };
        for record in Records::new(header, &plain) {
            let record = record.map_err(|error| error.to_string())?;
            if wanted.contains(&record.offset.0) && rows.len() < most {
                rows.extend(self.row(partition, &record));
            }
        }
        Ok(())
    }

    /// `None` if the record does not match.
    fn row(&mut self, partition: i32, record: &Record<'_>) -> Option<Row> {
        let decoded = [Part::Key, Part::Value].map(|it| self.decoder.as_mut()?.decode(record, it));
        let results = || decoded.iter().flatten().map(|decoded| &decoded.json);
        let headers = record.headers.iter().flat_map(|(key, value)| [Some(key), value]);
        let raw = [record.key, record.value].into_iter().chain(headers).flatten();
        let json = results().flatten().map(String::as_bytes);
        if !self.text.is_empty() && !json.chain(raw).any(|bytes| self.text.is_in(bytes)) {
            if self.undecoded.is_none() {
                self.undecoded =
                    results().find_map(|it| it.as_ref().err()).map(|it| it.to_string());
            }
            return None;
        }
        let mut row = Row::new(partition, record, self.room);
        for (field, decoded) in [&mut row.key, &mut row.value].into_iter().zip(&decoded) {
            if let (Some(field), Some(decoded)) = (field, decoded) {
                field.schema = Some(Box::new(FieldSchema::new(decoded, self.room)));
            }
        }
        Some(row)
    }
}

impl FieldSchema {
    fn new(Decoded { id, schema, json }: &Decoded, room: usize) -> Self {
        Self {
            id: id.to_string(),
            format: schema.as_ref().map(|schema| schema.format()),
            version: schema.as_ref().and_then(|schema| schema.version.clone()),
            json: json.as_ref().ok().map(|json| Field::new(json.as_bytes(), room)),
            error: json.as_ref().err().map(ToString::to_string),
        }
    }
}

impl Row {
    fn new(partition: i32, record: &Record<'_>, room: usize) -> Self {
        let mut for_headers = room;
        let mut header = |bytes: &[u8]| {
            let field = Field::new(bytes, for_headers);
            for_headers = for_headers.saturating_sub(bytes.len());
            field
        };
        let headers = record.headers.iter().take(HEADERS);
        Self {
            partition,
            offset: record.offset.0,
            time: record.timestamp.0,
            key: record.key.map(|key| Field::new(key, room)),
            value: record.value.map(|value| Field::new(value, room)),
            headers: headers.map(|(key, value)| (header(key), value.map(&mut header))).collect(),
            error: None,
            transaction: None,
        }
    }

    fn unreadable(partition: i32, batch: &BatchHeader, error: String) -> Self {
        Self {
            partition,
            offset: batch.base_offset.0,
            time: batch.max_timestamp.0,
            key: None,
            value: None,
            headers: Vec::new(),
            error: Some(error),
            transaction: None,
        }
    }
}

impl Field {
    fn new(bytes: &[u8], room: usize) -> Self {
        let shown = bytes.get(..room).unwrap_or(bytes);
        Self { size: bytes.len(), base64: STANDARD.encode(shown), schema: None }
    }
}
