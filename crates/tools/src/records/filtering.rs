//! `ottla consume --key`, `--header`, `--where` and `--search`: chooses records with the web UI's filters.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use ottla_formats::escape::visible;
use ottla_formats::filter::numbers::guess_integer;
use ottla_formats::filter::undecoded::{Attempt, Undecoded};
use ottla_formats::filter::{Filter, FilterQuery, Remark};
use ottla_formats::schemas::Part;
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use super::decoding::{Decoding, Reading, report};
use crate::{Console, Failure};

#[derive(Debug, Args)]
#[command(next_help_heading = "Filters")]
pub struct FilterOptions {
    /// Print only records with exactly this key.
    #[arg(short, long)]
    key: Option<String>,
    /// Print only records with this header: NAME, NAME=VALUE, or a comparison such as 'retry>3';
    /// may be repeated.
    #[arg(short = 'H', long, value_name = "NAME=VALUE")]
    header: Vec<String>,
    /// Print only records whose JSON value meets a condition, such as city=Oslo or
    /// 'customer.city=Oslo and total>100'; may be repeated.
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Print only records that contain this text in their key, value or headers, in any case.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    search: Option<String>,
}

impl FilterOptions {
    /// Fails if there is a filter. A group would commit the offsets of records that were never
    /// printed, and its other consumers would then miss them.
    pub fn refuse_in_group(&self) -> Result<(), Failure> {
        if !self.is_given() {
            return Ok(());
        }
        Err(Failure::Usage(
            "--key, --header, --where and --search cannot be used with a group (--group or group.id), \
             because the group would skip the records that do not match"
                .into(),
        ))
    }

    fn is_given(&self) -> bool {
        self.key.is_some()
            || self.search.is_some()
            || !self.header.is_empty()
            || !self.conditions.is_empty()
    }

    /// Returns true if a filter looks at this part of a record.
    pub fn reads(&self, part: Part) -> bool {
        self.search.is_some()
            || if part == Part::Key { self.key.is_some() } else { !self.conditions.is_empty() }
    }

    /// Parses the filters. Returns `None` if there are none.
    pub fn parse(&self) -> Result<Option<Filtering>, Failure> {
        if !self.is_given() {
            return Ok(None);
        }
        let filter = |option: &str, query: FilterQuery| {
            Filter::new(query)
                .map_err(|reason| Failure::Usage(format!("invalid {option}: {}", visible(&reason))))
        };
        let mut filtering = Filtering::default();
        if self.key.is_some() {
            let query = FilterQuery { key: self.key.clone(), ..FilterQuery::default() };
            filtering.key = Some(filter("--key", query)?);
        }
        for text in &self.header {
            let query = FilterQuery { header: Some(text.clone()), ..FilterQuery::default() };
            filtering.headers.push(filter("--header", query)?);
        }
        for text in &self.conditions {
            let query = FilterQuery { field: Some(text.clone()), ..FilterQuery::default() };
            filtering.conditions.push(filter("--where", query)?);
        }
        if let Some(text) = self.search.clone() {
            filtering.search =
                Some(filter("--search", FilterQuery { text, ..FilterQuery::default() })?);
        }
        Ok(Some(filtering))
    }
}

/// The filters that a record must all pass, and what the user should know about the search.
#[derive(Default)]
pub struct Filtering {
    key: Option<Filter>,
    headers: Vec<Filter>,
    conditions: Vec<Filter>,
    search: Option<Filter>,
    undecoded: Undecoded,
    /// The user has been told that a schema is not available.
    has_reported_outage: bool,
}

impl Filtering {
    /// Returns true if the record passes all filters. `decoding` is needed if a filter reads keys or values.
    pub fn accepts(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        decoding: Option<&mut Decoding>,
        console: &mut Console<'_>,
    ) -> bool {
        let has_headers = self.headers.iter_mut().all(|it| it.matches(record, [None, None], false));
        // A field counts as seen even if its record fails another filter.
        let seeks_fields = self.conditions.iter().any(Filter::seeks_fields);
        let Some(decoding) = decoding.filter(|_| has_headers || seeks_fields) else {
            return has_headers;
        };
        let (mut key, mut value) = <(Reading, Reading)>::default();
        let mut texts = [None, None];
        if has_headers && (self.key.is_some() || self.search.is_some()) {
            key = self.read_key(name, record, decoding);
            texts[0] = text(&mut key, record.key);
        }
        let is_candidate = has_headers && self.has_key(record, texts[0].as_deref());
        let mut is_match = is_candidate;
        if seeks_fields || is_candidate && (self.search.is_some() || !self.conditions.is_empty()) {
            // The value is decoded last, because that is slowest.
            value = decoding.for_filter(name, record, Part::Value, self.conditions.is_empty());
            is_match &= self.has_fields(record, &value);
        }
        if is_match && let Some(filter) = &mut self.search {
            texts[1] = text(&mut value, record.value);
            let texts = texts.each_ref().map(|it| it.as_deref().map(str::as_bytes));
            is_match = filter.matches(record, texts, false);
        }
        if !is_candidate && !matches!(value.attempt, Attempt::Decoded) {
            value.attempt = Attempt::Skipped;
        }
        let place = (&*name.topic, name.partition, record.offset.0);
        // The gap is reported at once, because the command may run until Ctrl-C.
        if let Err(reason) = self.undecoded.add(place, &[key.attempt, value.attempt], !is_match)
            && !std::mem::replace(&mut self.has_reported_outage, true)
        {
            console.gap(&format!("The filter cannot search all records. {}", visible(&reason)));
        }
        is_match
    }

    /// Returns true if `--key` rules out all records with this record's key.
    pub fn rejects_key(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        decoding: Option<&mut Decoding>,
    ) -> bool {
        let Some(decoding) = decoding.filter(|_| self.key.is_some()) else { return false };
        let mut key = self.read_key(name, record, decoding);
        // A key that cannot be decoded is left to `accepts`, which reports it.
        !matches!(key.attempt, Attempt::Poison(_) | Attempt::Unavailable(_))
            && !self.has_key(record, text(&mut key, record.key).as_deref())
    }

    /// A key that cannot be decoded passes for a number, unless the user has asked for a decoded key.
    fn read_key(
        &self,
        name: &TopicPartition,
        record: &Record<'_>,
        decoding: &mut Decoding,
    ) -> Reading {
        let needs_schema =
            decoding.is_requested && self.key.as_ref().is_some_and(Filter::seeks_other_key);
        decoding.for_filter(name, record, Part::Key, !needs_schema)
    }

    fn has_key(&mut self, record: &Record<'_>, text: Option<&str>) -> bool {
        let shown = [text.map(str::as_bytes), None];
        self.key.as_mut().is_none_or(|filter| filter.matches(record, shown, false))
    }

    fn has_fields(&mut self, record: &Record<'_>, value: &Reading) -> bool {
        if let Some((id, writer)) = &value.schema {
            self.conditions.iter_mut().for_each(|it| it.add_schema(Some(*id), &writer.schema));
        }
        let json = value.decoded.as_ref().map(|it| it.json.as_bytes());
        let is_protobuf = value.decoded.as_ref().is_some_and(|it| it.is_protobuf);
        Filter::all_match(&mut self.conditions, record, [None, json], is_protobuf)
    }

    /// Reports the records that were searched as bytes, and the conditions that no record could answer.
    /// `topics` are those that the user has named. `has_enough` is true if `--max-records` has ended the
    /// search, so that later records might have answered.
    pub fn finish(
        mut self,
        topics: &[String],
        decoding: Option<&mut Decoding>,
        has_enough: bool,
        console: &mut Console<'_>,
    ) {
        match self.undecoded.remark("searched") {
            Some(Remark::Doubt(text)) if has_enough => report(&Remark::Note(text), console),
            remark => remark.iter().for_each(|it| report(it, console)),
        }
        if has_enough {
            return;
        }
        if let Some(decoding) = decoding {
            let topics = match topics {
                [] => Vec::from_iter(self.undecoded.decoded_topics()),
                named => named.iter().map(String::as_str).collect(),
            };
            decoding.consult_schemas(&topics, &mut self.conditions);
        }
        for filters in [&self.headers, &self.conditions] {
            Filter::remarks(filters).iter().for_each(|it| report(it, console));
        }
    }
}

/// Takes a key or value as the web UI shows it, if that is not as it is stored.
fn text(reading: &mut Reading, stored: Option<&[u8]>) -> Option<String> {
    reading.decoded.take().map(|it| it.json).or_else(|| Some(guess_integer(stored?)?.1))
}
