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

use ottla_client::ClientError;
use ottla_client::consumer::{FetchSettings, RangeReader, Reset};
use ottla_client::fetch::Fetched;
use ottla_formats::filter::{Filter, FilterQuery, Unseen};
use ottla_formats::schemas::Decoder;
use ottla_protocol::ErrorCode;
use ottla_records::batch::{BatchView, batches};
use ottla_records::compression::{Codec, decompress};
use ottla_records::old_batches::in_format_2;
use ottla_records::record::{Record, Records};
use ottla_schemas::Notation;
use ottla_security::acl::Operation;
use ottla_types::{Sort as _, SortedMap, TopicPartition};
use serde::{Deserialize, Serialize};

use super::merge::{Found, UNKNOWN_RANK, horizon, merge, rank};
use super::row::{Row, RowMaker, RowQuery};
use super::topics::{Ends, offsets, partitions};
use super::transactions::{Status, statuses};
use super::{Refusal, Source, StatusCode, TIMEOUT, parsed};

/// Maximum number of records in a response.
const RECORDS: usize = 50;
/// Maximum number of partitions that are read at a time.
const PARTITIONS: usize = 100;
/// Offsets to go back at a time, without and with a filter.
const STEP: i64 = RECORDS as i64;
const SEARCH_STEP: i64 = 10_000;
/// Bytes to read from a partition. A larger first batch is still returned.
const BYTES: i32 = 1 << 20;
/// Maximum size of a batch after decompression.
pub const BATCH: usize = 32 << 20;
/// Bytes of keys, values and headers in a list, and of a single record.
const PREVIEW: usize = 1 << 10;
const WHOLE: usize = 1 << 20;
/// After this time no further partition is read.
pub const PATIENCE: Duration = Duration::from_secs(2);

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
struct Query {
    topic: String,
    /// One partition; all if it is absent.
    partition: Option<i32>,
    from: Start,
    /// The offset or time to begin at.
    #[serde(default)]
    at: i64,
    /// Where the previous page ended; replaces `from` for all but the direction.
    next: Option<String>,
}

#[derive(Serialize)]
pub struct Page {
    records: Vec<Row>,
    /// Where the next page begins, as `PARTITION:OFFSET,…@RANK,…`.
    next: String,
    /// Whether there are further records.
    more: bool,
    /// Number of offsets that were searched.
    searched: u64,
    /// Number of offsets after this page.
    left: u64,
    /// The partitions that are left out because they have no leader.
    offline: Vec<i32>,
    /// Why a record that names a schema was searched only as bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    undecoded: Option<String>,
    /// True if the registry has failed, so that the same search may find more later.
    outage: bool,
    /// How the filter for fields was understood.
    #[serde(skip_serializing_if = "Option::is_none")]
    condition: Option<String>,
    /// Its fields that none of the searched records has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unseen: Vec<Unseen>,
    /// Why a condition does not fit the type of its field or header.
    #[serde(skip_serializing_if = "Option::is_none")]
    mismatch: Option<String>,
}

/// One page of records, ordered by time as far as the order in each partition allows.
pub fn search(source: &mut Source<'_>, fields: &str) -> Result<Page, Refusal> {
    let query: &Query = &parsed(fields)?;
    let (filter, rows) = (parsed(fields)?, parsed(fields)?);
    let topic = source.topic(Operation::Read, &query.topic)?;
    let is_wanted = |name: &TopicPartition| query.partition.is_none_or(|one| one == name.partition);
    let names: Vec<_> = partitions(&topic).filter(is_wanted).take(PARTITIONS).collect();
    let ends = Ends::of(source, names.iter().cloned())?;
    let offline = names.iter().filter(|name| ends.end(name).is_none());
    let offline = offline.map(|name| name.partition).collect();
    let is_backward = query.from == Start::Newest;
    let places = places(source, query, names)?;
    let mut reader = Reader::new(source, &topic.name, &filter, &rows, PREVIEW)?;
    let deadline = reader.now() + PATIENCE;
    let mut found = Vec::new();
    for (name, at, known) in places {
        let (partition, rows) = (name.partition, VecDeque::new());
        let mut one = Found { partition, rows, first: at, next: at, last: at, rank: known };
        let (Some(start), Some(end)) = (ends.start(&name), ends.end(&name)) else {
            // It keeps its place, unless only its leader could have told that.
            if query.from != Start::Time || at != i64::MAX {
                found.push(one);
            }
            continue;
        };
        let at = at.min(end).max(start);
        (one.first, one.next, one.last) = (at, at, if is_backward { start } else { end });
        // Beyond the horizon, its rows would only have to wait.
        if at != one.last && known <= horizon(&found) && reader.now() < deadline {
            let (rows, next) = match is_backward {
                true => reader.before(&name, start, at)?,
                false => reader.read(&name, at, end, RECORDS)?,
            };
            let searched = reader.times.take().map(|times| times[usize::from(!is_backward)]);
            let last_row = rows.last().filter(|_| rows.len() >= RECORDS).map(|row| row.time);
            one.rank = last_row.or(searched).map_or(known, |time| rank(time, is_backward));
            (one.rows, one.next) = (rows.into(), next);
        }
        found.push(one);
    }
    found.order_by_key(|one| one.partition);
    let records = merge(&mut found, is_backward, RECORDS);
    let list = |text: fn(&Found) -> String| found.iter().map(text).collect::<Vec<_>>().join(",");
    let next = list(|one| format!("{}:{}", one.partition, one.next));
    let next = format!("{next}@{}", list(|one| one.rank.to_string()));
    let searched = found.iter().map(|one| one.next.abs_diff(one.first)).sum();
    let left = found.iter().map(|one| one.next.abs_diff(one.last)).sum();
    reader.rows.consult_schema();
    let RowMaker { filter, undecoded, outage, .. } = reader.rows;
    Ok(Page {
        records,
        next,
        more: left > 0,
        searched,
        left,
        offline,
        undecoded,
        outage: outage.is_some(),
        condition: filter.condition(),
        unseen: filter.unseen(),
        mismatch: filter.type_mismatch(),
    })
}

/// A single record with more of its key and value.
pub fn whole(source: &mut Source<'_>, fields: &str) -> Result<Row, Refusal> {
    let query: RecordQuery = parsed(fields)?;
    let (filter, rows) = (FilterQuery::default(), parsed(fields)?);
    let name =
        TopicPartition::new(&*source.topic(Operation::Read, &query.topic)?.name, query.partition);
    let missing = || Refusal::not_found(format!("{name} has no record at this offset."));
    let ends = Ends::of(source, [name.clone()].into_iter())?;
    let offline = || Refusal::not_found(format!("{name} is offline, or does not exist."));
    let (start, end) = ends.start(&name).zip(ends.end(&name)).ok_or_else(offline)?;
    (start..end).contains(&query.offset).ok_or_else(missing)?;
    let mut reader = Reader::new(source, &name.topic, &filter, &rows, WHOLE)?;
    let (rows, _) = reader.read(&name, query.offset, query.offset.saturating_add(1), 1)?;
    rows.into_iter().next().ok_or_else(missing)
}

#[derive(Deserialize)]
struct RecordQuery {
    topic: String,
    partition: i32,
    offset: i64,
}

/// Returns the offset and the rank at which each partition continues. The lowest rank comes first, so that
/// the partition which holds up the others is read even if time runs out.
fn places(
    source: &mut Source<'_>,
    query: &Query,
    names: Vec<TopicPartition>,
) -> Result<Vec<(TopicPartition, i64, i64)>, Refusal> {
    let next = query.next.as_deref().unwrap_or_default();
    let (next, ranks) = next.split_once('@').unwrap_or((next, ""));
    let mut positions = if next.is_empty() { Vec::new() } else { positions(next, &names)? };
    // Also those that were added, or were offline, since the first page.
    let is_new = |name: &TopicPartition| positions.iter().all(|(known, _)| known != name);
    let new = names.into_iter().filter(is_new).collect();
    positions.extend(begin(source, query, new)?);
    let mut ranks = ranks.split(',').map_while(|it| it.parse().ok());
    let place = |(name, at)| (name, at, ranks.next().unwrap_or(UNKNOWN_RANK));
    let mut places = Vec::from_iter(positions.into_iter().map(place));
    places.order_by_key(|(_, _, rank)| *rank);
    Ok(places)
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
        Start::End if query.next.is_some() => 0,
        Start::Newest | Start::End => i64::MAX,
        Start::Oldest => 0,
        Start::Offset => query.at.max(0),
        Start::Time => from_time.get(name).copied().unwrap_or(i64::MAX),
    };
    let begin = names.iter().map(at).collect::<Vec<_>>();
    Ok(names.into_iter().zip(begin).collect())
}

/// Parses `PARTITION:OFFSET,…`. `names` are in the order of their partitions.
pub fn positions(
    text: &str,
    names: &[TopicPartition],
) -> Result<Vec<(TopicPartition, i64)>, Refusal> {
    let position = |one: &str| {
        let (partition, offset) = one.split_once(':')?;
        let (partition, offset) = (partition.parse::<i32>().ok()?, offset.parse().ok()?);
        let at = names.binary_search_by_key(&partition, |name| name.partition).ok()?;
        (offset >= 0).then(|| (names[at].clone(), offset))
    };
    let positions = text.split(',').take(names.len()).map(position).collect::<Option<_>>();
    positions.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, "Invalid position."))
}

pub struct Reader<'r, 's> {
    source: &'r mut Source<'s>,
    pub ranges: RangeReader,
    pub rows: RowMaker<'r, 's>,
    /// These are the times of the first and the last record that was searched.
    times: Option<[i64; 2]>,
}

impl<'r, 's> Reader<'r, 's> {
    pub fn new(
        source: &'r mut Source<'s>,
        topic: &'r str,
        filter: &FilterQuery,
        query: &'r RowQuery,
        room: usize,
    ) -> Result<Self, Refusal> {
        let filter = Filter::new(filter.clone())
            .map_err(|reason| Refusal::new(StatusCode::BAD_REQUEST, reason))?;
        query.check()?;
        let files = query.files()?;
        let settings = FetchSettings {
            reset: Reset::None,
            max_bytes: BYTES,
            partition_max_bytes: BYTES,
            ..FetchSettings::default()
        };
        let ranges = RangeReader::new(&mut source.client, vec![topic.to_owned()], settings)?;
        let decoder = source.registry().ok().map(|registry| {
            Decoder::new(registry, topic, Arc::clone(source.client.clock()))
                .with_time_limit(TIMEOUT)
                .with_notation(Notation::WithDefaults)
        });
        let clock = Arc::clone(source.client.clock());
        let deadline = clock.monotonic() + TIMEOUT;
        let rows = RowMaker {
            query,
            filter,
            topic,
            decoder,
            files,
            deadline,
            clock,
            room,
            undecoded: None,
            outage: None,
            attempts: Default::default(),
        };
        Ok(Self { source, ranges, rows, times: None })
    }

    pub fn now(&self) -> Duration {
        self.source.client.clock().monotonic()
    }

    /// Records before an offset, the last one first, and the offset at which they begin.
    fn before(
        &mut self,
        name: &TopicPartition,
        start: i64,
        end: i64,
    ) -> Result<(Vec<Row>, i64), ClientError> {
        let mut step = if self.rows.filter.is_empty() { STEP } else { SEARCH_STEP };
        let lowest = end.saturating_sub(step).max(start);
        loop {
            let asked = end.saturating_sub(step).max(start);
            let fetched = self.sample(name, asked)?;
            let first = batches(&fetched.bytes).map_while(Result::ok).next();
            let first = first.map_or(asked, |batch| batch.header().base_offset.0).min(asked);
            if fetched.end.offset < end && step > 1 {
                // The response has no room for all of them. Its headers show how many offsets fit.
                step = (fetched.end.offset.saturating_sub(first).min(end - asked) * 3 / 4).max(1);
                continue;
            }
            // The first batch is taken from its start, so that the next page need not read it again.
            let mut begin = first.max(lowest);
            let (mut rows, _) = self.rows_of(&fetched, begin..end, usize::MAX)?;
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

    /// One response of the leader, and the [`statuses`] of its batches.
    pub fn fetch(
        &mut self,
        name: &TopicPartition,
        start: i64,
    ) -> Result<(Fetched, SortedMap<i64, Status>), ClientError> {
        let fetched = self.sample(name, start)?;
        let statuses = statuses(&fetched, &mut self.ranges, &mut self.source.client)?;
        Ok((fetched, statuses))
    }

    fn sample(&mut self, name: &TopicPartition, start: i64) -> Result<Fetched, ClientError> {
        let partition = self.source.image.partition(&name.topic, name.partition);
        partition.and_then(|partition| partition.leader).ok_or(ErrorCode::LeaderNotAvailable)?;
        self.ranges.fetch_once(name, start, false)
    }

    /// The matching records of one response, and the offset after the last one that was looked at.
    fn read(
        &mut self,
        name: &TopicPartition,
        start: i64,
        end: i64,
        most: usize,
    ) -> Result<(Vec<Row>, i64), ClientError> {
        let fetched = self.sample(name, start)?;
        self.rows_of(&fetched, start..end, most)
    }

    fn rows_of(
        &mut self,
        fetched: &Fetched,
        Range { start, end }: Range<i64>,
        most: usize,
    ) -> Result<(Vec<Row>, i64), ClientError> {
        let name = &fetched.name;
        let statuses = statuses(fetched, &mut self.ranges, &mut self.source.client)?;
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
                if let Some(Status::Open(start)) = row.transaction {
                    row.transaction_start = Some(start);
                }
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
        each_record(batch, &mut |record| {
            if wanted.contains(&record.offset.0) && rows.len() < most {
                self.times.get_or_insert([record.timestamp.0; 2])[1] = record.timestamp.0;
                rows.extend(self.rows.row(partition, record));
            }
            Ok(())
        })
    }
}

pub fn each_record(
    batch: &BatchView<'_>,
    visit: &mut dyn FnMut(&Record<'_>) -> Result<(), String>,
) -> Result<(), String> {
    let mut buffer = bytes::Bytes::new();
    let batch = in_format_2(*batch, &mut buffer).map_err(|error| error.to_string())?;
    let header = batch.header();
    let codec = header.codec().ok_or("unknown codec")?;
    let plain = match codec {
        Codec::None => Cow::Borrowed(batch.payload()),
        _ => decompress(codec, batch.payload(), BATCH).map_err(|error| error.to_string())?.into(),
    };
    for record in Records::new(header, &plain) {
        visit(&record.map_err(|error| error.to_string())?)?;
    }
    Ok(())
}
