//! `ottla consume --key`, `--header`, `--where` and `--search`: chooses records with the web UI's filters.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use ottla_formats::escape::visible;
use ottla_formats::filter::numbers::guess_integer;
use ottla_formats::filter::{Filter, FilterQuery};
use ottla_formats::schemas::Part;
use ottla_records::record::Record;
use ottla_types::{SortedSet, TopicPartition};

use super::decoding::{Decoded, Decoding, Undecodable};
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
    /// 'customer.city=Oslo and total>100'; may be repeated. Add --decode for records with a schema.
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Print only records that contain this text in their key, value or headers, in any case. Add
    /// --decode for records with a schema.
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
    /// The number of values that `--where` has looked at.
    searched: u64,
    /// The number of records that were skipped because they have a schema and were not decoded.
    undecoded: u64,
}

impl Filtering {
    /// True if the record passes all filters.
    pub fn accepts(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        mut decoding: Option<&mut Decoding>,
        console: &mut Console<'_>,
    ) -> Result<bool, Undecodable> {
        Ok(self.has_fields(name, record, decoding.as_deref_mut(), console)?
            && self.has_text(name, record, decoding, console)?)
    }

    /// True if the record has the text of `--search`, as it is stored or as the web UI shows it.
    fn has_text(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        mut decoding: Option<&mut Decoding>,
        console: &mut Console<'_>,
    ) -> Result<bool, Undecodable> {
        let Some(filter) = &mut self.search else { return Ok(true) };
        let mut shown = |part, stored: Option<&[u8]>| {
            let decoded = decoding.as_mut().map(|it| it.for_filter(name, record, part, console));
            let json = decoded.transpose()?.flatten().map(|it| it.json);
            Ok(json.or_else(|| Some(guess_integer(stored?)?.1)))
        };
        let texts = [shown(Part::Key, record.key)?, shown(Part::Value, record.value)?];
        if filter.matches(
            record,
            texts.each_ref().map(|it| it.as_deref().map(str::as_bytes)),
            false,
        ) {
            return Ok(true);
        }
        if !decoding.is_some_and(|it| it.has_registry()) {
            for (part, text) in [Part::Key, Part::Value].into_iter().zip(texts) {
                if text.is_none() && self.count_if_encoded("--search", record, part, console) {
                    break;
                }
            }
        }
        Ok(false)
    }

    /// True if the record passes the other filters. The value is decoded last, because that is slowest.
    fn has_fields(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        mut decoding: Option<&mut Decoding>,
        console: &mut Console<'_>,
    ) -> Result<bool, Undecodable> {
        if !self.headers.iter_mut().all(|filter| filter.matches(record, [None, None], false)) {
            return Ok(false);
        }
        let has_registry = decoding.as_deref().is_some_and(Decoding::has_registry);
        let mut decode = |part, console: &mut Console<'_>| match &mut decoding {
            Some(decoding) => decoding.for_filter(name, record, part, console),
            None => Ok(None::<Decoded>),
        };
        if let Some(filter) = &mut self.key {
            let integer = || Some(guess_integer(record.key?)?.1);
            let text = decode(Part::Key, console)?.map(|it| it.json).or_else(integer);
            if !filter.matches(record, [text.as_deref().map(str::as_bytes), None], false) {
                if text.is_none() && !has_registry {
                    self.count_if_encoded("--key", record, Part::Key, console);
                }
                return Ok(false);
            }
        }
        if self.conditions.is_empty() {
            return Ok(true);
        }
        let value = decode(Part::Value, console)?;
        if value.is_none()
            && !has_registry
            && self.count_if_encoded("--where", record, Part::Value, console)
        {
            return Ok(false);
        }
        self.searched += u64::from(record.value.is_some());
        let json = value.as_ref().map(|it| it.json.as_bytes());
        let is_protobuf = value.as_ref().is_some_and(|it| it.is_protobuf);
        Ok(Filter::all_match(&mut self.conditions, record, [None, json], is_protobuf))
    }

    /// True if this part has a schema id, so that a filter cannot read it without decoding. The gap is
    /// reported at once, because the command may run until Ctrl-C.
    fn count_if_encoded(
        &mut self,
        option: &str,
        record: &Record<'_>,
        part: Part,
        console: &mut Console<'_>,
    ) -> bool {
        if part.split_stored(record).is_none() {
            return false;
        }
        self.undecoded += 1;
        if self.undecoded == 1 {
            console.gap(&format!(
                "{option} skips records whose {} is encoded with a schema. Add --decode to search them.",
                part.name()
            ));
        }
        true
    }

    /// Reports the records that could not be searched, and the conditions that no record could answer,
    /// which are usually typing errors. `has_enough` is true if `--max-records` has ended the search.
    pub fn finish(self, has_enough: bool, console: &mut Console<'_>) {
        if self.undecoded > 1 {
            console.gap(&format!("{} records were not searched.", self.undecoded));
        }
        if has_enough {
            return;
        }
        for text in self.headers.iter().chain(&self.conditions).filter_map(Filter::type_mismatch) {
            console.gap(&visible(&text));
        }
        if self.searched == 0 {
            return;
        }
        let unseen = SortedSet::from_iter(self.conditions.iter().flat_map(Filter::unseen));
        for path in unseen {
            let is_optional = self.conditions.iter().any(|it| it.tests_existence(&path));
            let path = visible(&path);
            let text = format!("None of the searched records has a JSON field named '{path}'.");
            if is_optional {
                console.note(&text);
            } else {
                console
                    .gap(&format!("{text} If it is optional, write '{path} and' before its test."));
            }
        }
    }
}
