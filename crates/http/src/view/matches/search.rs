//! Reads a topic for one call, and remembers how far it has come in each partition.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use ottla_client::fetch::{Aborted, Fetched};
use ottla_client::offsets::{LogOffsets, log_offsets};
use ottla_client::{Client, ClientError, transactions};
use ottla_diagnostics::report::records::Mark;
use ottla_formats::escape::visible;
use ottla_formats::filter::undecoded::Undecoded;
use ottla_formats::filter::{Filter, FilterQuery, Remark};
use ottla_groups::Quoted;
use ottla_metadata::cluster::Topic;
use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_records::batch::batches;
use ottla_records::record::Record;
use ottla_security::acl::{Operation, ResourceType};
use ottla_types::{Sort as _, SortedMap, SortedSet, TopicId, TopicPartition};

use super::{Matches, TopicRecord};
use crate::report::MatchQuery;
use crate::view::records::{PATIENCE, Reader, each_record};
use crate::view::row::{RowMaker, RowQuery};
use crate::view::{Refusal, Source, StatusCode};

/// A call returns at most so many records, with so many bytes as stored and as text together.
const MAX_RECORDS: usize = 10_000;
const MAX_BYTES: usize = 16 << 20;
/// A timeout shows so many of the last records that did not match.
const SHOWN_MISSES: usize = 10;

/// What a step has achieved. Each text is the reason that a timeout would give.
pub enum Progress {
    Done,
    /// The next step has more to read, or repeats what has failed.
    Unfinished(String),
    /// All records up to this mark are read. There is no mark while the topic does not exist.
    TooFew(String, Option<Mark>),
}

/// The state of one call.
pub struct Search {
    query: MatchQuery,
    after: Option<Mark>,
    filter: Filter,
    /// The id of the topic that the other fields describe.
    topic_id: TopicId,
    /// The offsets that are left to read in each partition. The ends move only when all are reached,
    /// so a call returns even while a producer keeps writing.
    unread: SortedMap<i32, Range<i64>>,
    matches: Vec<TopicRecord>,
    bytes: usize,
    miss_count: u64,
    /// The offsets of the last records of the current response that did not match.
    misses: VecDeque<i64>,
    /// The last records that did not match, as a timeout shows them.
    miss_lines: VecDeque<String>,
    undecoded: Undecoded,
    /// The transactions that were completing at every look since the ends were last taken.
    completing: Option<SortedSet<String>>,
}

fn invalid(reason: impl Into<String>) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, reason)
}

/// Refuses a call whose result would be incomplete or misleading.
fn unanswerable(reason: String) -> Refusal {
    Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, reason)
}

/// Why a step has ended early.
enum Interruption {
    Refused(Refusal),
    /// Another attempt may succeed.
    Retry(String),
}

impl From<Refusal> for Interruption {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<ClientError> for Interruption {
    fn from(error: ClientError) -> Self {
        match Refusal::from(error) {
            refusal if refusal.status == StatusCode::FORBIDDEN => Self::Refused(refusal),
            refusal => Self::Retry(refusal.reason.trim_end_matches('.').to_owned()),
        }
    }
}

impl Search {
    pub fn new(query: MatchQuery) -> Result<Self, Refusal> {
        if let Some(count) = query.count.filter(|it| !(1..=MAX_RECORDS as u64).contains(it)) {
            return Err(invalid(format!(
                "The count is {count}, but must be from 1 to {MAX_RECORDS}. To get the records \
                 without waiting, leave it out."
            )));
        }
        let after = query.after.as_ref().map(|it| Mark::parse(it, &query.topic));
        let filter = Filter::new(FilterQuery {
            text: query.search.clone().unwrap_or_default(),
            key: query.key.clone(),
            header: query.header.clone(),
            field: query.condition.clone(),
        });
        Ok(Self {
            after: after.transpose().map_err(invalid)?,
            filter: filter.map_err(invalid)?,
            query,
            topic_id: TopicId::nil(),
            unread: SortedMap::new(),
            matches: Vec::new(),
            bytes: 0,
            miss_count: 0,
            misses: VecDeque::new(),
            miss_lines: VecDeque::new(),
            undecoded: Undecoded::default(),
            completing: None,
        })
    }

    pub fn into_matches(mut self) -> Matches {
        self.matches.order_by_key(|it| (it.partition, it.offset));
        let notes = self.remarks().into_iter().filter_map(|it| match it {
            Remark::Note(text) => Some(visible(&text)),
            Remark::Doubt(_) => None,
        });
        Matches { notes: notes.collect(), records: self.matches }
    }

    /// Reads on for a limited time.
    pub fn step(&mut self, source: &mut Source<'_>) -> Result<Progress, Refusal> {
        let name = self.query.topic.clone();
        source.require(Operation::Read, ResourceType::Topic, &name)?;
        if self.query.count.is_some() && source.image.topic(&name).is_none() {
            return Ok(Progress::TooFew("there is no such topic".to_owned(), None));
        }
        let topic = source.topic(Operation::Read, &name)?;
        if topic.id != self.topic_id {
            *self = Self { topic_id: topic.id, ..Self::new(self.query.clone())? };
        }
        match self.read(source, &topic) {
            Err(Interruption::Refused(refusal)) => Err(refusal),
            Err(Interruption::Retry(reason)) => {
                // Retention or a new leader may have removed the offsets.
                self.unread.values_mut().for_each(|range| range.end = range.start);
                Ok(Progress::Unfinished(reason))
            }
            Ok(()) => self.progress(&topic),
        }
    }

    fn has_read_all(&self) -> bool {
        self.unread.values().all(Range::is_empty)
    }

    fn progress(&self, topic: &Topic) -> Result<Progress, Refusal> {
        let found = self.matches.len() as u64;
        if !self.has_read_all() {
            let read = found + self.miss_count;
            return Ok(Progress::Unfinished(format!("only {read} records are read so far")));
        }
        match self.query.count {
            Some(count) if found < count => {
                // Records in partitions that the call leaves out must not end the wait for more.
                let end = |index| self.unread.get(&index).map_or(i64::MAX, |it| it.start);
                let ends = (0..).take(topic.partitions.len()).map(end);
                Ok(Progress::TooFew(format!("it has {found}"), Some(Mark::new(topic, ends))))
            }
            Some(_) => Ok(Progress::Done),
            // A typing error must not pass for the absence of records.
            None => self.doubt().map_or(Ok(Progress::Done), |it| Err(unanswerable(it))),
        }
    }

    fn remarks(&self) -> Vec<Remark> {
        let conditions = Filter::remarks(std::slice::from_ref(&self.filter));
        self.undecoded.remark("searched").into_iter().chain(conditions).collect()
    }

    /// Returns a sentence about the first reason not to trust the result.
    fn doubt(&self) -> Option<String> {
        self.remarks().into_iter().find_map(|it| match it {
            Remark::Doubt(text) => Some(visible(&text)),
            Remark::Note(_) => None,
        })
    }

    /// Returns the lines that come before the report.
    pub fn explain_timeout(&self, timeout: Duration, reason: &str) -> Vec<String> {
        let MatchQuery { topic, count, after, .. } = &self.query;
        let new = if after.is_some() { "new " } else { "" };
        let matching = if self.filter.is_empty() { "" } else { "matching " };
        let goal = match count {
            None => "is read to its end".to_owned(),
            Some(1) => format!("has 1 {new}{matching}record"),
            Some(count) => format!("has {count} {new}{matching}records"),
        };
        let (seconds, topic) = (timeout.as_secs_f32(), Quoted(topic));
        let mut lines = vec![format!(
            "Timed out after {seconds} s waiting until topic {topic} {goal}: {reason}."
        )];
        let remarks = self.remarks().into_iter();
        lines.extend(remarks.map(|(Remark::Note(text) | Remark::Doubt(text))| visible(&text)));
        lines.extend(match (self.miss_count, self.miss_lines.len() as u64) {
            (0, _) => None,
            (all, shown) if all == shown => Some("These records did not match:".to_owned()),
            (all, shown) => Some(format!("{all} records did not match. The last {shown} were:")),
        });
        lines.extend(self.miss_lines.iter().map(|line| format!("  {line}")));
        lines
    }

    fn read(&mut self, source: &mut Source<'_>, topic: &Topic) -> Result<(), Interruption> {
        if self.has_read_all() {
            self.find_ends(source, topic)?;
        }
        if self.has_read_all() && !self.filter.needs_subject() {
            return Ok(());
        }
        let rows = RowQuery::default();
        let mut reader = Reader::new(source, &topic.name, &FilterQuery::default(), &rows, 0)?;
        reader.ranges.set_read_committed(true);
        for (index, range) in self.unread.iter() {
            reader.ranges.add(TopicPartition::new(topic.name.clone(), *index), range.clone());
        }
        // The filter outlives the step, because it remembers which fields the records had.
        std::mem::swap(&mut self.filter, &mut reader.rows.filter);
        let result = if self.has_read_all() { Ok(()) } else { self.read_ranges(&mut reader) };
        if self.has_read_all() {
            reader.rows.consult_schema();
        }
        std::mem::swap(&mut self.filter, &mut reader.rows.filter);
        result
    }

    fn read_ranges(&mut self, reader: &mut Reader<'_, '_>) -> Result<(), Interruption> {
        let deadline = reader.now() + PATIENCE;
        while reader.now() < deadline {
            let Some((_, fetched)) = reader.ranges.next()? else {
                // The reader also skips offsets that compaction has removed.
                self.unread.values_mut().for_each(|range| range.start = range.end.max(range.start));
                break;
            };
            // After a slow response, the decoder's own time could run out within a record.
            let is_late = reader.now() + PATIENCE / 2 >= reader.rows.deadline;
            if is_late || !self.take(&fetched?, &mut reader.rows, deadline)? {
                break;
            }
        }
        Ok(())
    }

    /// Sets the ranges to read, up to where a consumer with `read_committed` would stop now.
    fn find_ends(&mut self, source: &mut Source<'_>, topic: &Topic) -> Result<(), Interruption> {
        let wanted = self.query.partition;
        let indexes =
            (0..).take(topic.partitions.len()).filter(|it| wanted.is_none_or(|one| one == *it));
        let names: SortedSet<_> =
            indexes.map(|it| TopicPartition::new(topic.name.clone(), it)).collect();
        if let Some(index) = wanted.filter(|_| names.is_empty()) {
            let reason = format!("The topic {} has no partition {index}.", topic.name);
            return Err(Refusal::not_found(reason).into());
        }
        let mut offsets = stable_offsets(&mut source.client, &names)?;
        if offsets.iter().any(|(_, it)| it.end < it.high_watermark) {
            self.await_markers(&mut source.client)?;
            offsets = stable_offsets(&mut source.client, &names)?;
        }
        self.completing = None;
        for (index, LogOffsets { start, end, .. }) in offsets {
            let (parts, image) = (&source.broker.parts, &source.image);
            let first_new = self.after.as_ref().map_or(0, |it| it.first_new(parts, image, index));
            let reached = self.unread.get(&index).map_or(0, |it| it.start.min(end));
            self.unread.insert(index, reached.max(start).max(first_new)..end);
        }
        // A log that has lost its end is read again from there.
        let unread = &self.unread;
        self.matches
            .retain(|it| unread.get(&it.partition).is_some_and(|rest| it.offset < rest.start));
        Ok(())
    }

    /// A producer's commit returns before the transaction's markers are written. A test that reads right
    /// after it must still get the records.
    fn await_markers(&mut self, client: &mut Client) -> Result<(), Interruption> {
        let state_filters = vec!["PrepareCommit".into(), "PrepareAbort".into()];
        let request = ListTransactionsRequest { state_filters, ..Default::default() };
        let listed = transactions::list(client, &request)?.into_iter();
        let ids = listed.map(|(_, it)| it.transactional_id.to_string());
        let earlier = self.completing.take();
        let ids: SortedSet<_> =
            ids.filter(|id| earlier.as_ref().is_none_or(|it| it.contains(id))).collect();
        if ids.is_empty() {
            return Ok(());
        }
        self.completing = Some(ids);
        Err(Interruption::Retry("a transaction is still completing".to_owned()))
    }

    /// Searches one response. Returns false if the time has run out within it.
    fn take(
        &mut self,
        fetched: &Fetched,
        rows: &mut RowMaker<'_, '_>,
        deadline: Duration,
    ) -> Result<bool, Refusal> {
        let partition = fetched.name.partition;
        let Some(mut rest) = self.unread.get(&partition).cloned() else { return Ok(true) };
        let mut has_time = true;
        each_committed(fetched, &mut |record| {
            if has_time && rest.contains(&record.offset.0) {
                self.examine(partition, record, rows)?;
                rest.start = record.offset.0 + 1;
                has_time = rows.clock.monotonic() < deadline;
            }
            Ok(())
        })?;
        if has_time {
            rest.start = fetched.end.offset.min(rest.end).max(rest.start);
        }
        self.unread.insert(partition, rest);
        self.describe_misses(fetched, rows)?;
        Ok(has_time)
    }

    fn examine(
        &mut self,
        partition: i32,
        record: &Record<'_>,
        rows: &mut RowMaker<'_, '_>,
    ) -> Result<(), String> {
        let is_match = rows.matches(record);
        rows.undecoded = None;
        if !rows.filter.is_empty() {
            let place = (self.query.topic.as_str(), partition, record.offset.0);
            let counted = self.undecoded.add(place, &rows.attempts, !is_match);
            counted.map_err(|text| format!("the filter needs a schema. {text}"))?;
        }
        if !is_match {
            self.miss_count += 1;
            push_bounded(&mut self.misses, record.offset.0);
            return Ok(());
        }
        let found = decode(partition, record, rows);
        self.bytes += found.size();
        self.matches.push(found);
        if self.matches.len() > MAX_RECORDS || self.bytes > MAX_BYTES {
            return Err(format!(
                "the matches exceed the limit of {MAX_RECORDS} records or {} MiB. Narrow the call \
                 with a filter or a mark",
                MAX_BYTES >> 20
            ));
        }
        Ok(())
    }

    /// Decodes only the last misses of a response, because a filter for keys skips most values.
    fn describe_misses(
        &mut self,
        fetched: &Fetched,
        rows: &mut RowMaker<'_, '_>,
    ) -> Result<(), Refusal> {
        let misses = std::mem::take(&mut self.misses);
        if misses.is_empty() || self.query.count.is_none() {
            return Ok(());
        }
        let partition = fetched.name.partition;
        each_committed(fetched, &mut |record| {
            if misses.contains(&record.offset.0) {
                push_bounded(&mut self.miss_lines, decode(partition, record, rows).summary());
            }
            Ok(())
        })
    }
}

fn push_bounded<T>(last: &mut VecDeque<T>, item: T) {
    if last.len() == SHOWN_MISSES {
        last.pop_front();
    }
    last.push_back(item);
}

fn decode(partition: i32, record: &Record<'_>, rows: &mut RowMaker<'_, '_>) -> TopicRecord {
    let (texts, _) = rows.texts(record);
    TopicRecord::new(partition, record, texts, rows.undecoded.take())
}

fn stable_offsets(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
) -> Result<Vec<(i32, LogOffsets)>, ClientError> {
    let found = log_offsets(client, names, true)?.into_iter();
    found.map(|(name, offsets)| Ok((name.partition, offsets?))).collect()
}

/// Visits the records of a response, without those of aborted transactions.
fn each_committed(
    fetched: &Fetched,
    visit: &mut dyn FnMut(&Record<'_>) -> Result<(), String>,
) -> Result<(), Refusal> {
    let mut aborted = Aborted::new(&fetched.aborted);
    for batch in batches(&fetched.bytes).map_while(Result::ok).filter(|it| !aborted.hides(it)) {
        let checked = batch.check_crc().map_err(|error| error.to_string());
        checked.and_then(|()| each_record(&batch, visit)).map_err(|reason| {
            unanswerable(format!(
                "Cannot return the records of {}: {}.",
                fetched.name,
                visible(reason.trim_end_matches('.'))
            ))
        })?;
    }
    Ok(())
}
