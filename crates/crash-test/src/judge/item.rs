//! One result of a service, and the fields that it consists of. `[P]`

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_formats::escape::visible;
use ottla_types::{SortedMap, SortedSet};
use serde_json::Value;

use crate::secrets::{hidden, hide_fields};

/// A message shows at most this many characters of a key or a value.
const SHOWN_CHARS: usize = 200;
/// This stands for a column that differs between runs.
const ANY: &str = "*";

/// An item is a record or a line of `--results`, as text. A part with a schema is JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Item {
    /// The record's key. A line has none.
    pub key: Option<String>,
    /// The record's value, or the line.
    pub value: Option<String>,
}

/// The fields of an item by their paths, such as `key`, `value.items[0].id` or `value#002`.
pub type Fields = SortedMap<String, String>;

impl Item {
    /// Returns the items in the output of `--results`. They are its lines, unless it is one JSON document as from
    /// a web service: an array, or an object with one array or none.
    pub fn of_output(text: &str) -> Vec<Self> {
        let of_json = |json: &Value| Self { key: None, value: Some(json.to_string()) };
        let Some(document) = structure(text) else {
            return text.lines().filter_map(Self::of_line).collect();
        };
        let members = document.as_object().into_iter().flat_map(|it| it.values());
        match Vec::from_iter(members.chain([&document]).filter_map(Value::as_array))[..] {
            [elements] => elements.iter().map(of_json).collect(),
            _ => vec![of_json(&document)],
        }
    }

    /// Returns the item for a line, unless the line only decorates a table.
    fn of_line(line: &str) -> Option<Self> {
        let line = line.trim();
        let footer = line.strip_prefix('(').and_then(|it| it.split_once(' '));
        let is_row_count = footer
            .is_some_and(|(count, rest)| count.parse::<u64>().is_ok() && rest.starts_with("row"));
        let is_data = line.contains(char::is_alphanumeric) && !is_row_count;
        is_data.then(|| Self { key: None, value: Some(line.to_owned()) })
    }

    /// Splits the key and the value into fields: JSON by its structure, and other text into columns.
    pub fn fields(&self) -> Fields {
        let mut fields = Fields::new();
        if let Some(key) = &self.key {
            let (key, query) = split_query(key);
            add_text("key", key, &mut fields);
            for (name, value) in query
                .split('&')
                .filter(|it| !it.is_empty())
                .map(|it| it.split_once('=').unwrap_or((it, "")))
            {
                let known = fields.entry(format!("key.{name}"));
                known.and_modify(|it| it.extend([",", value])).or_insert_with(|| value.to_owned());
            }
        }
        if let Some(value) = &self.value {
            for (path, text) in parts(value) {
                add_text(&path, text, &mut fields);
            }
        }
        fields
    }

    /// Returns the item without these fields, and with `*` in these columns. The paths are sorted.
    pub fn without(&self, paths: &[String]) -> Self {
        let is_left_out = |path: &str| paths.iter().any(|it| it == path);
        let key = self.key.as_deref().filter(|_| !is_left_out("key")).map(|key| {
            let (start, query) = split_query(key);
            let name = |pair: &str| format!("key.{}", pair.split('=').next().unwrap_or_default());
            let kept = Vec::from_iter(
                query.split('&').filter(|it| !it.is_empty() && !is_left_out(&name(it))),
            );
            let separator = if kept.is_empty() { "" } else { "?" };
            format!("{}{separator}{}", text_without("key", start, paths), kept.join("&"))
        });
        let value = self.value.as_deref().map(|value| {
            let (mut shown, mut at) = (String::new(), 0);
            for (path, text) in parts(value) {
                let start = text.as_ptr().addr() - value.as_ptr().addr();
                shown.extend([&value[at..start], &text_without(&path, text, paths)]);
                at = start + text.len();
            }
            shown + &value[at..]
        });
        Self { key, value }
    }

    /// Returns the item without its passwords and tokens.
    pub fn hidden(&self) -> Self {
        let shown = |text: &String| {
            let json = structure(text).and_then(|mut it| hide_fields(&mut it).then_some(it));
            hidden(&json.map_or_else(|| text.clone(), |it| it.to_string()))
        };
        Self { key: self.key.as_ref().map(shown), value: self.value.as_ref().map(shown) }
    }

    /// Returns the [`Self::words`], and those of fields with bytes. Go and Jackson write them in base64, and databases
    /// in hexadecimal.
    pub fn words_with_bytes(&self) -> SortedSet<String> {
        let bytes =
            |text: String| match text.strip_prefix("\\x").or_else(|| text.strip_prefix("0x")) {
                Some(digits) => (0..digits.len())
                    .step_by(2)
                    .map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok())
                    .collect(),
                None => STANDARD.decode(&text).ok(),
            };
        let decoded =
            self.fields().into_values().filter_map(|it| String::from_utf8(bytes(it)?).ok());
        let mut words = self.words();
        words.extend(decoded.flat_map(|text| Self { key: None, value: Some(text) }.words()));
        words
    }

    /// Returns the words and numbers of the key and the value, in lower case.
    pub fn words(&self) -> SortedSet<String> {
        let texts = self.key.iter().chain(&self.value);
        let words = texts.flat_map(|text| text.split(|it: char| !it.is_alphanumeric()));
        words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, value } = self.hidden();
        if let Some(key) = &key {
            write!(f, "key \"{}\", ", shortened(key))?;
        }
        f.write_str(&value.as_deref().map_or_else(|| "no value".to_owned(), shortened))
    }
}

/// Returns the start of a user's text, without passwords and control characters.
pub fn shortened(text: &str) -> String {
    let text = &hidden(text);
    match text.char_indices().nth(SHOWN_CHARS) {
        Some((end, _)) => format!("{}...", visible(&text[..end])),
        None => visible(text),
    }
}

/// Turns a key or value without a schema into text. Kafka Streams writes its counts as 8 bytes.
pub fn text_of(bytes: &[u8]) -> String {
    let is_printable =
        |text: &&str| !text.contains(|it: char| it.is_control() && !it.is_whitespace());
    if let Some(text) = str::from_utf8(bytes).ok().filter(is_printable) {
        text.to_owned()
    } else if let Ok(number) = bytes.try_into() {
        i64::from_be_bytes(number).to_string()
    } else if let Ok(number) = bytes.try_into() {
        i32::from_be_bytes(number).to_string()
    } else {
        bytes.iter().fold("0x".to_owned(), |text, byte| text + &format!("{byte:02x}"))
    }
}

/// Returns the name that users see for a field's path, and that `--ignore` takes.
pub fn name_of(path: &str) -> String {
    let mut pieces = path.split(['[', ']']).step_by(2).collect::<String>();
    if let Some(rest) = pieces.strip_prefix("value#") {
        pieces = format!("column{}", rest.trim_start_matches('0'));
    }
    pieces.trim_prefix("value.").to_owned()
}

fn structure(text: &str) -> Option<Value> {
    text.trim_start().starts_with(['{', '[']).then(|| serde_json::from_str(text).ok())?
}

/// Takes the query off the key of a call, which is its method and its target.
pub fn split_query(key: &str) -> (&str, &str) {
    let is_call = |start: &str| {
        start.split_once(" /").is_some_and(|it| it.0.chars().all(|it| it.is_ascii_uppercase()))
    };
    key.split_once('?').filter(|it| is_call(it.0)).unwrap_or((key, ""))
}

/// Returns the columns of a value, or else the whole value, each with its path.
fn parts(value: &str) -> Vec<(String, &str)> {
    let columns = columns(value);
    if columns.len() < 2 || structure(value).is_some() {
        return vec![("value".to_owned(), value)];
    }
    (1..).zip(columns).map(|(number, it)| (format!("value#{number:03}"), it)).collect()
}

fn columns(text: &str) -> Vec<&str> {
    let is_csv = text.contains(',') && !text.contains(", ");
    match ['\t', '|'].into_iter().find(|it| text.contains(*it)).or_else(|| is_csv.then_some(',')) {
        Some(separator) => text.split(separator).map(str::trim).collect(),
        None => text.split_whitespace().collect(),
    }
}

fn add_text(path: &str, text: &str, fields: &mut Fields) {
    match structure(text) {
        Some(json) => add_json(path, &json, fields),
        None => drop(fields.insert(path.to_owned(), rounded(text))),
    }
}

/// Rounds a fraction to twelve digits, because the last digits of a sum depend on the order of its terms.
fn rounded(text: &str) -> String {
    match text.parse::<f64>() {
        Ok(number) if text.contains('.') && number.abs() < 1e-9 => "0".to_owned(),
        Ok(number) if text.contains('.') => {
            format!("{number:.11e}").parse().unwrap_or(number).to_string()
        }
        _ => text.to_owned(),
    }
}

fn text_without(path: &str, text: &str, paths: &[String]) -> String {
    match structure(text) {
        Some(mut json) if paths.iter().any(|it| it.starts_with(path)) => {
            remove(path, &mut json, paths);
            json.to_string()
        }
        None if paths.iter().any(|it| it == path) => ANY.to_owned(),
        _ => text.to_owned(),
    }
}

fn remove(path: &str, json: &mut Value, paths: &[String]) {
    match json {
        Value::Object(members) => members.retain(|name, member| {
            let path = format!("{path}.{name}");
            remove(&path, member, paths);
            paths.binary_search(&path).is_err()
        }),
        Value::Array(elements) => {
            for (index, element) in elements.iter_mut().enumerate() {
                remove(&format!("{path}[{index}]"), element, paths);
            }
        }
        Value::String(text) => *text = text_without(path, text, paths),
        other if paths.iter().any(|it| it == path) => *other = ANY.into(),
        _ => {}
    }
}

fn add_json(path: &str, json: &Value, fields: &mut Fields) {
    match json {
        Value::Object(members) if !members.is_empty() => {
            for (name, member) in members {
                add_json(&format!("{path}.{name}"), member, fields);
            }
        }
        Value::Array(elements) if !elements.is_empty() => {
            for (index, element) in elements.iter().enumerate() {
                add_json(&format!("{path}[{index}]"), element, fields);
            }
        }
        // An envelope often has its payload as JSON in a string.
        Value::String(text) => add_text(path, text, fields),
        other => drop(fields.insert(path.to_owned(), rounded(&other.to_string()))),
    }
}
