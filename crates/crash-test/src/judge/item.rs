//! One result of a service, and the fields that it consists of. `[P]`

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_formats::escape::visible;
use ottla_types::{SortedMap, SortedSet};
use serde_json::Value;

/// A message shows at most this many characters of a key or a value.
const SHOWN_CHARS: usize = 200;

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
            add_text("key", key, &mut fields);
        }
        if let Some(value) = &self.value {
            let columns = columns(value);
            if columns.len() < 2 || structure(value).is_some() {
                add_text("value", value, &mut fields);
            } else {
                for (index, column) in columns.into_iter().enumerate() {
                    add_text(&format!("value#{:03}", index + 1), column, &mut fields);
                }
            }
        }
        fields
    }

    /// Returns the item without these fields of a JSON value, and without its key if that is one of them. The paths are sorted.
    pub fn without(&self, paths: &[String]) -> Self {
        let key = self.key.clone().filter(|_| !paths.iter().any(|it| it == "key"));
        let Some(mut json) =
            self.value.as_deref().filter(|_| !paths.is_empty()).and_then(structure)
        else {
            return Self { key, value: self.value.clone() };
        };
        remove("value", &mut json, paths);
        Self { key, value: Some(json.to_string()) }
    }

    /// Returns the [`Self::words`], and those of fields in base64, which is how Go and Jackson write bytes.
    pub fn words_with_base64(&self) -> SortedSet<String> {
        let decoded = self
            .fields()
            .into_values()
            .filter_map(|it| String::from_utf8(STANDARD.decode(it).ok()?).ok());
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
        if let Some(key) = &self.key {
            write!(f, "key \"{}\", ", shortened(key))?;
        }
        f.write_str(&self.value.as_deref().map_or_else(|| "no value".to_owned(), shortened))
    }
}

/// Returns the start of a user's text, without control characters.
pub fn shortened(text: &str) -> String {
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
    pieces.strip_prefix("value.").unwrap_or(&pieces).to_owned()
}

fn structure(text: &str) -> Option<Value> {
    text.trim_start().starts_with(['{', '[']).then(|| serde_json::from_str(text).ok())?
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
