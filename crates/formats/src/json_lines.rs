//! Records as lines of JSON, which `ottla consume` writes and `ottla produce` reads. `[P]`
//!
//! Bytes that are not UTF-8 are `{"base64": "…"}` in place of the string. With a field of their own,
//! a filter such as `jq '{key, value}'` would turn them into tombstones.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::producer::NewRecord;
use ottla_types::TopicPartition;

use crate::escape::{append_json, append_json_string};
use crate::reader::SchemaField;
use crate::schemas::Part;

/// Appends the line of a record.
pub fn append(
    name: &TopicPartition,
    offset: i64,
    timestamp: i64,
    record: &NewRecord<'_>,
    out: &mut Vec<u8>,
) {
    append_decoded(name, offset, timestamp, record, [None; 2], out);
}

/// The same with JSON in place of the key or value, for a seed folder.
pub fn append_decoded(
    name: &TopicPartition,
    offset: i64,
    timestamp: i64,
    record: &NewRecord<'_>,
    decoded: [Option<&(String, SchemaField)>; 2],
    out: &mut Vec<u8>,
) {
    append_field(r#"{"topic":"#, Some(name.topic.as_bytes()), out);
    let partition = name.partition;
    let _ = write!(out, r#","partition":{partition},"offset":{offset},"timestamp":{timestamp}"#);
    append_part(r#","key":"#, record.key, decoded[0], out);
    append_part(r#","value":"#, record.value, decoded[1], out);
    out.extend_from_slice(br#","headers":["#);
    for (index, (key, value)) in record.headers.iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        append_field(r#"{"key":"#, Some(key), out);
        append_field(r#","value":"#, *value, out);
        out.push(b'}');
    }
    out.push(b']');
    if let Some((_, schema)) = decoded[0] {
        schema.append(Part::Key, out);
    }
    if let Some((_, schema)) = decoded[1] {
        schema.append(Part::Value, out);
    }
    out.extend_from_slice(b"}\n");
}

/// Adds a field about the key or the value, such as `value_type`, to the line with which `out` ends.
pub fn add_field(part: Part, name: &str, text: &str, out: &mut Vec<u8>) {
    debug_assert!(out.ends_with(b"}\n"));
    out.truncate(out.len().saturating_sub(2));
    let _ = write!(out, r#","{}_{name}":"#, part.name());
    append_json_string(text, out);
    out.extend_from_slice(b"}\n");
}

fn append_part(
    prefix: &str,
    bytes: Option<&[u8]>,
    decoded: Option<&(String, SchemaField)>,
    out: &mut Vec<u8>,
) {
    let Some((json, _)) = decoded else { return append_field(prefix, bytes, out) };
    out.extend_from_slice(prefix.as_bytes());
    append_json(json, out);
}

fn append_field(prefix: &str, bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    out.extend_from_slice(prefix.as_bytes());
    let Some(bytes) = bytes else { return out.extend_from_slice(b"null") };
    match str::from_utf8(bytes) {
        Ok(text) => append_json_string(text, out),
        Err(_) => drop(write!(out, r#"{{"base64":"{}"}}"#, STANDARD.encode(bytes))),
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;
    use crate::reader::JsonRecord;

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
            let parsed = JsonRecord::parse(&line, 1).unwrap();
            assert_eq!(parsed.record(), record);
            assert_eq!((parsed.partition, parsed.timestamp), (Some(2), Some(i64::MAX)));
        });
    }
}
