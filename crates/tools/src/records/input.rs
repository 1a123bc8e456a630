//! How `ottla produce` reads an input whose format the user has not named, and what a line becomes. `[P]`
//!
//! `ottla_formats::reader` tells the formats apart. This file says what the command does about each.

use ottla_client::producer::NewRecord;
use ottla_formats::reader::{
    CSV_EXPORT, FirstValue, InputFormat, Layout, Unit, is_empty_line, is_unfinished_json,
};

use super::lines::cut;
use super::produce::RecordOptions;

const EXPORTED: &str = "it looks like an exported record, but all of it would become the value. --json reads its fields";
const KEY_AND_VALUE: &str = "Each whole object is written as a value. To use its field \"key\" as the record's key, add --json.";
const AS_DOCUMENTS: &str = "The input is formatted JSON, so each document is one record. --lines writes each line instead.";

/// A `Detection` holds what else than the input's start decides its layout.
#[derive(Clone, Copy)]
pub struct Detection {
    /// The values are encoded with a schema, which decides whether one can be an array.
    has_schema: bool,
    /// Each line has a key, or is one.
    has_keys: bool,
}

impl Detection {
    /// Returns the layout with a note about it, or the reason why the format needs an option.
    pub fn layout(self, format: InputFormat) -> Result<(Layout, Option<&'static str>), String> {
        let reason = match format {
            // The reader has its own answers to Avro and gzip.
            InputFormat::Lines | InputFormat::Avro | InputFormat::Gzip => {
                return Ok((Layout::Lines, None));
            }
            InputFormat::ArrayLine if self.has_schema => return Ok((Layout::Lines, None)),
            InputFormat::Documents if !self.has_keys => {
                return Ok((Layout::Documents, Some(AS_DOCUMENTS)));
            }
            InputFormat::Documents => {
                "it is formatted JSON, whose lines have no keys. --json reads records with keys"
            }
            InputFormat::Array | InputFormat::ArrayLine => {
                "it is a JSON array. --array writes each item as a value, --json reads exported \
                 records, and --documents writes the array whole"
            }
            InputFormat::CrLines => {
                "it has only carriage returns as line breaks. --cr-lines ends a record at each"
            }
            InputFormat::Xml => {
                "it is an XML document of several lines. --file writes a file whole"
            }
            InputFormat::Binary => {
                "it is binary data, and would be cut at each line break. --file writes a file whole"
            }
            InputFormat::CsvExport => CSV_EXPORT,
        };
        Err(format!("Cannot write the input: {reason}. If each line is a record, add --lines"))
    }
}

/// An `InputRules` makes records of lines, and judges the first line or document.
pub struct InputRules {
    /// This is `None` if an option names the format.
    pub detection: Option<Detection>,
    /// This many empty lines were not written.
    pub skipped_lines: usize,
    has_seen_first: bool,
    /// This note is about the first value, and has not been printed yet.
    pub note: Option<&'static str>,
}

impl InputRules {
    /// `has_schema` is true if an option names the schema of the values.
    pub fn new(options: &RecordOptions, has_schema: bool) -> Self {
        let has_keys = options.key_separator.is_some() || options.tombstone;
        let is_open = options.layout() == Layout::Lines && !options.lines;
        let detection = is_open.then_some(Detection { has_schema, has_keys });
        Self { detection, skipped_lines: 0, has_seen_first: false, note: None }
    }

    /// Returns why a line or a JSON document may not be meant as a value. Of lines, only the first counts.
    pub fn doubt(&mut self, options: &RecordOptions, text: &[u8], unit: Unit) -> Option<String> {
        let is_line = unit == Unit::Line;
        if !is_line && str::from_utf8(text).is_err() {
            return Some("the JSON is not UTF-8, so consumers may fail".into());
        }
        if options.lines || options.cr_lines || std::mem::replace(&mut self.has_seen_first, true) {
            return None;
        }
        let parts = options.key_separator.as_ref().and_then(|it| cut(text, it.as_bytes()));
        let doubt = match (parts, FirstValue::of(text)) {
            (Some((key, _)), _) if key.starts_with(b"{") && is_unfinished_json(key) => {
                "the key separator is inside a JSON document. Give -K another separator, such as a tab"
            }
            (Some((_, value)), _) if matches!(value.trim_ascii(), b"{" | b"[") => {
                "its value begins a formatted JSON document. --json reads such records with their keys"
            }
            (_, FirstValue::Record) => EXPORTED,
            (_, first) => {
                self.note = (first == FirstValue::KeyAndValue).then_some(KEY_AND_VALUE);
                return None;
            }
        };
        Some(if is_line {
            format!("{doubt}. If each line is a record, add --lines")
        } else {
            doubt.into()
        })
    }
}

/// Returns the record of a line, or `None` if it is an empty one that is skipped.
#[inline(always)]
pub fn record_of_line<'t>(
    options: &RecordOptions,
    line: &'t [u8],
    is_encoded: bool,
) -> Result<Option<NewRecord<'t>>, String> {
    let record = |key, value| Ok(Some(NewRecord { key, value, headers: Vec::new() }));
    let separator = options.key_separator.as_deref();
    let parts = separator.and_then(|separator| cut(line, separator.as_bytes()));
    let is_parsed = is_encoded || separator.is_some() || options.tombstone;
    let keeps_empty = !is_parsed && (options.lines || options.cr_lines || options.key.is_some());
    match (separator, parts) {
        _ if options.tombstone && options.key.is_some() => record(None, None),
        // With a separator such as a tab, a line of blanks can be a record.
        (_, Some((key, value))) if !is_encoded => record(Some(key), Some(value)),
        _ if !keeps_empty && is_empty_line(line) => Ok(None),
        _ if options.tombstone => record(Some(line), None),
        (_, Some((key, value))) => record(Some(key), Some(value)),
        (Some(separator), None) => Err(format!("the key separator {separator:?} is missing")),
        (None, _) => record(None, Some(line)),
    }
}

/// Returns the note about the empty lines that were skipped, if there were any.
pub fn skipped_note(options: &RecordOptions, count: usize, is_encoded: bool) -> Option<String> {
    let can_keep = !is_encoded && options.key_separator.is_none() && !options.tombstone;
    let advice = if can_keep { " --lines writes empty lines as records." } else { "" };
    let plural = if count == 1 { "" } else { "s" };
    (count > 0).then(|| format!("Skipped {count} empty line{plural}.{advice}"))
}
