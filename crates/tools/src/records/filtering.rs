//! `ottla consume --key`, `--header` and `--where`: chooses records with the web UI's filters.

use std::io::{self, Write};

use clap::Args;
use ottla_formats::escape::visible;
use ottla_formats::filter::numbers::guess_integer;
use ottla_formats::filter::{Filter, FilterQuery};
use ottla_formats::schemas::Part;
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use super::decoding::Decoding;
use crate::Failure;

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
}

impl FilterOptions {
    /// Fails if there is a filter. A group would commit the offsets of records that were never
    /// printed, and its other consumers would then miss them.
    pub fn refuse_in_group(&self) -> Result<(), Failure> {
        if !self.is_given() {
            return Ok(());
        }
        Err(Failure::Usage(
            "--key, --header and --where cannot be used with a group (--group or group.id), because \
             the group would skip the records that do not match"
                .into(),
        ))
    }

    fn is_given(&self) -> bool {
        self.key.is_some() || !self.header.is_empty() || !self.conditions.is_empty()
    }

    /// Parses the filters, and warns of any that can be read in two ways. Returns `None` if there
    /// are no filters.
    pub fn parse(&self, err: &mut dyn Write) -> Result<Option<Filtering>, Failure> {
        if !self.is_given() {
            return Ok(None);
        }
        if self.header.iter().any(|text| text.trim().is_empty()) {
            return Err(Failure::Usage("--header takes NAME or NAME=VALUE".into()));
        }
        let mut filter = |option: &str, query: FilterQuery| -> Result<Filter, Failure> {
            let filter = Filter::new(query)
                .map_err(|reason| Failure::Usage(format!("invalid {option}: {reason}")))?;
            if let Some(note) = filter.note() {
                writeln!(err, "Warning: {}", visible(&note))?;
            }
            Ok(filter)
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
        for text in self.conditions.iter().filter(|text| lacks_value(text)) {
            writeln!(err, "Warning: --where '{}' has no value after its operator.", visible(text))?;
        }
        Ok(Some(filtering))
    }
}

/// True for a comparison such as `total>`. `note=` is not one, because it looks for an empty text.
fn lacks_value(condition: &str) -> bool {
    let start = condition.find(['<', '>', '=', '"', '\'']).unwrap_or(condition.len());
    matches!(condition[start..].trim_end(), "<" | "<=" | ">" | ">=")
}

/// The filters that a record must all pass, and what the user should know about the search.
#[derive(Default)]
pub struct Filtering {
    key: Option<Filter>,
    headers: Vec<Filter>,
    conditions: Vec<Filter>,
    /// The number of values that `--where` has looked at.
    searched: u64,
    /// The number of records that were skipped because they have a schema and were not decoded.
    undecoded: u64,
}

impl Filtering {
    /// True if the record passes all filters. The value is decoded last, because that is slowest.
    pub fn accepts(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        mut decoding: Option<&mut Decoding>,
        err: &mut dyn Write,
    ) -> bool {
        if !self.headers.iter_mut().all(|filter| filter.matches(record, [None, None], false)) {
            return false;
        }
        if let Some(filter) = &mut self.key {
            let json = decoding.as_mut().and_then(|it| it.for_filter(name, record, Part::Key, err));
            let integer = || Some(guess_integer(record.key?)?.1);
            let text = json.map(|it| it.json).or_else(integer);
            if !filter.matches(record, [text.as_deref().map(str::as_bytes), None], false) {
                if text.is_none() {
                    self.count_if_encoded(record, Part::Key, decoding.as_deref(), err);
                }
                return false;
            }
        }
        if self.conditions.is_empty() {
            return true;
        }
        let value = decoding.as_mut().and_then(|it| it.for_filter(name, record, Part::Value, err));
        if value.is_none() && self.count_if_encoded(record, Part::Value, decoding.as_deref(), err) {
            return false;
        }
        self.searched += 1;
        let json = value.as_ref().map(|it| it.json.as_bytes());
        let is_protobuf = value.as_ref().is_some_and(|it| it.is_protobuf);
        // Every condition sees every value, so that each knows which of its fields never occur.
        let mut is_match = true;
        for filter in &mut self.conditions {
            is_match &= filter.matches(record, [None, json], is_protobuf);
        }
        is_match
    }

    /// True if this part has a schema id but the user has not asked for decoding, so that a filter
    /// cannot read it. The warning comes at once, because the command may run until Ctrl-C.
    fn count_if_encoded(
        &mut self,
        record: &Record<'_>,
        part: Part,
        decoding: Option<&Decoding>,
        err: &mut dyn Write,
    ) -> bool {
        if decoding.is_some_and(Decoding::has_registry) || part.split_stored(record).is_none() {
            return false;
        }
        self.undecoded += 1;
        if self.undecoded == 1 {
            let option = if part == Part::Key { "--key" } else { "--where" };
            let _ = writeln!(
                err,
                "Warning: {option} skips records whose {} is encoded with a schema. Add --decode \
                 to search them.",
                part.name()
            );
        }
        true
    }

    /// Warns of fields that no record had, which are usually typing errors. Fails if some records
    /// could not be searched, because the output may then lack matches.
    pub fn finish(self, err: &mut dyn Write) -> Result<(), Failure> {
        if self.searched > 0 {
            self.warn_of_unseen_fields(err)?;
        }
        match self.undecoded {
            0 => Ok(()),
            1 => Err(Failure::message("Error: 1 record was not searched.")),
            count => Err(Failure::Message(format!("Error: {count} records were not searched."))),
        }
    }

    fn warn_of_unseen_fields(&self, err: &mut dyn Write) -> io::Result<()> {
        for path in self.conditions.iter().flat_map(|filter| &filter.unseen) {
            let path = visible(path);
            writeln!(
                err,
                "Warning: none of the searched records has a JSON field named '{path}'."
            )?;
        }
        Ok(())
    }
}
