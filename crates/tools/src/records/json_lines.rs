//! Records as lines of JSON, which `ottla consume` writes and `ottla produce` reads. `[P]`
//!
//! Bytes that are not UTF-8 are `{"base64": "…"}` in place of the string. With a field of their own,
//! a filter such as `jq '{key, value}'` would turn them into tombstones.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::client::producer::NewRecord;
use crate::escape::{append_json, append_visible};
use crate::types::TopicPartition;

/// The most bytes of JSON for one byte of a record: `\u0000`.
pub const MAX_EXPANSION: usize = 6;
/// Errors quote the input, which can be megabytes.
const MAX_ERROR_BYTES: usize = 300;

/// A line of the input.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JsonRecord {
    #[serde(default, deserialize_with = "content")]
    key: Content,
    /// Required, so that no tombstone is written by accident.
    #[serde(deserialize_with = "content")]
    value: Content,
    headers: Option<Vec<Header>>,
    pub timestamp: Option<i64>,
    pub partition: Option<i32>,
    #[serde(default)]
    pub topic: Value,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with \"key\" and \"value\"")]
struct Header {
    #[serde(deserialize_with = "header_name")]
    key: Vec<u8>,
    #[serde(deserialize_with = "bytes")]
    value: Option<Vec<u8>>,
}

/// A key or value.
#[derive(Debug, Default)]
struct Content {
    bytes: Option<Vec<u8>>,
    /// It is JSON other than a string, and stands for its own text.
    is_document: bool,
}

fn content<'de, D: Deserializer<'de>>(json: D) -> Result<Content, D::Error> {
    let value = Value::deserialize(json)?;
    let is_base64 = value.as_object().is_some_and(|it| it.len() == 1 && it.contains_key("base64"));
    let is_document = !(value.is_null() || value.is_string() || is_base64);
    let bytes = if is_document { None } else { decode(value).map_err(D::Error::custom)? };
    Ok(Content { bytes, is_document })
}

fn bytes<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Vec<u8>>, D::Error> {
    decode(Value::deserialize(json)?).map_err(D::Error::custom)
}

fn header_name<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<u8>, D::Error> {
    bytes(json)?.ok_or_else(|| D::Error::custom("the key of a header cannot be null"))
}

fn decode(value: Value) -> Result<Option<Vec<u8>>, &'static str> {
    match value {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text.into_bytes())),
        Value::Object(ref fields)
            if fields.len() == 1
                && let Some(Value::String(text)) = fields.get("base64") =>
        {
            STANDARD.decode(text).map(Some).map_err(|_| "expected standard base64 with padding")
        }
        _ => Err(r#"expected a string, null or {"base64": "..."}"#),
    }
}

impl JsonRecord {
    pub fn parse(line: &[u8]) -> Result<Self, String> {
        let line = str::from_utf8(line).map_err(|_| "the text is not UTF-8")?;
        // Files that were concatenated can have a byte-order mark on any line.
        let line = line.trim_start_matches('\u{feff}');
        // Serde would also take a list for the fields in their order.
        if !line.trim_start().starts_with('{') {
            return Err(r#"expected one object on each line, such as {"value": "text"}"#.into());
        }
        let mut record: Self = serde_json::from_str(line).map_err(|error| explain(&error))?;
        for (name, content) in [("key", &mut record.key), ("value", &mut record.value)] {
            if content.is_document {
                // Unlike serde, this parser keeps the order of fields and the digits of numbers.
                let all = ottla_schemas::json::parse(line).map_err(|error| error.to_string())?;
                content.bytes = all.get(name).map(|json| json.to_string().into_bytes());
            }
        }
        match record.timestamp {
            // -1 is Kafka's value for a record without a timestamp.
            Some(..-1) => Err("the timestamp is before 1970".into()),
            _ => Ok(record),
        }
    }

    pub fn record(&self) -> NewRecord<'_> {
        let headers = self.headers.iter().flatten().map(|it| (&it.key[..], it.value.as_deref()));
        NewRecord {
            key: self.key.bytes.as_deref(),
            value: self.value.bytes.as_deref(),
            headers: headers.collect(),
        }
    }
}

fn explain(error: &serde_json::Error) -> String {
    if error.is_eof() {
        return "the object does not end on this line; --documents reads such objects".into();
    }
    // Serde has seen only one line, so its line number would mislead.
    let text = error.to_string();
    let text = text.rsplit_once(" at line ").map_or(&*text, |(reason, _)| reason);
    let mut reason = Vec::new();
    append_visible(&text.as_bytes()[..text.floor_char_boundary(MAX_ERROR_BYTES)], &mut reason);
    let hint = match text.starts_with("unknown field") {
        true => ". To write each line as a value, leave out --json",
        false => "",
    };
    format!("{} (column {}){hint}", String::from_utf8_lossy(&reason), error.column())
}

/// Appends the line of a record.
pub fn append(
    name: &TopicPartition,
    offset: i64,
    timestamp: i64,
    record: &NewRecord<'_>,
    out: &mut Vec<u8>,
) {
    append_field(r#"{"topic":"#, Some(name.topic.as_bytes()), out);
    let partition = name.partition;
    let _ = write!(out, r#","partition":{partition},"offset":{offset},"timestamp":{timestamp}"#);
    append_field(r#","key":"#, record.key, out);
    append_field(r#","value":"#, record.value, out);
    out.extend_from_slice(br#","headers":["#);
    for (index, (key, value)) in record.headers.iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        append_field(r#"{"key":"#, Some(key), out);
        append_field(r#","value":"#, *value, out);
        out.push(b'}');
    }
    out.extend_from_slice(b"]}\n");
}

fn append_field(prefix: &str, bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    out.extend_from_slice(prefix.as_bytes());
    let Some(bytes) = bytes else { return out.extend_from_slice(b"null") };
    match str::from_utf8(bytes).ok().and_then(|text| serde_json::to_string(text).ok()) {
        Some(json) => append_json(&json, out),
        None => drop(write!(out, r#"{{"base64":"{}"}}"#, STANDARD.encode(bytes))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fuzz::fuzz;

    #[test]
    fn any_record_makes_the_round_trip() {
        fuzz(1000, &[b"key,\x1b\"\\\n\xc2\x9b\x7f,h,\xff,h,,h".to_vec()], |bytes| {
            let mut parts = bytes.split(|byte| *byte == b',');
            let mut record =
                NewRecord { key: parts.next(), value: parts.next(), headers: Vec::new() };
            while let Some(key) = parts.next() {
                record.headers.push((key, parts.next()));
            }
            let mut line = Vec::new();
            append(&TopicPartition::new("t", 2), 7, i64::MAX, &record, &mut line);
            assert_eq!(line.pop(), Some(b'\n'));
            assert!(!str::from_utf8(&line).unwrap().contains(char::is_control));
            let parsed = JsonRecord::parse(&line).unwrap();
            assert_eq!(parsed.record(), record);
            assert_eq!((parsed.partition, parsed.timestamp), (Some(2), Some(i64::MAX)));
        });
    }

    #[test]
    fn lines_that_could_be_misread_are_refused() {
        let cases = [
            (r#"{"key":"a"}"#, "missing field `value`"),
            (r#"{"value":"a","value":"b"}"#, "duplicate field"),
            (r#"{"value":"a","\u001b":1}"#, r"unknown field `\x1b`"),
            (r#"{"value":{"base64":1}}"#, "expected a string"),
            (r#"{"value":{"base64":"?"}}"#, "standard base64"),
            (r#"{"value":"a"}{"value":"b"}"#, "trailing characters (column 14)"),
            (r#"{"value":"","headers":[{"key":null,"value":""}]}"#, "cannot be null"),
            (r#"{"value":"","timestamp":-2}"#, "before 1970"),
            (r#"["a","b"]"#, "one object on each line"),
            ("{", "does not end on this line"),
        ];
        for (line, reason) in cases {
            let error = JsonRecord::parse(line.as_bytes()).unwrap_err();
            assert!(error.contains(reason), "{line}: {error}");
        }
        fuzz(1000, &cases.map(|(line, _)| line.as_bytes().to_vec()), |line| {
            assert!(!JsonRecord::parse(line).is_err_and(|it| it.contains(char::is_control)));
        });
    }
}
