//! A fast parser for lines that are exactly as Ottla writes them, because large inputs are usually exports. `[P]`
//!
//! The value may also be an object. It reports no errors and no warnings. It returns `None` for any other
//! line, which is then left to the general parser in `json_record.rs`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_schemas::json::{Node, plain_end, unescape_quotes};

use super::json_record::{Form, JsonRecord};

/// Every number with this many digits fits into an `i64`.
const MAX_DIGITS: usize = 18;
/// This many headers cannot exceed the memory that the general parser allows for headers.
const MAX_HEADERS: usize = 1000;

/// Replaces the record by that of a line without its line break. Returns `None` if the line needs the
/// general parser.
pub fn read(text: &[u8], record: &mut JsonRecord) -> Option<()> {
    let mut line = Line { rest: text };
    let (topic, partition) = line.topic_and_partition()?;
    let offset = line.after(br#","offset":"#)?.number()?;
    let timestamp = line.after(br#","timestamp":"#)?.number()?;
    let (key, key_form) = line.after(br#","key":"#)?.content()?;
    let text = str::from_utf8(text).ok()?;
    let (value, value_form) = line.after(br#","value":"#)?.value(text)?;
    line.after(br#","headers":["#)?;
    let mut headers = Vec::new();
    while line.after(b"]").is_none() {
        if !headers.is_empty() {
            line.after(b",")?;
        }
        if headers.len() == MAX_HEADERS {
            return None;
        }
        let (name, _) = line.after(br#"{"key":"#)?.content()?;
        let (value, _) = line.after(br#","value":"#)?.content()?;
        line.after(b"}")?;
        headers.push((name?, value));
    }
    let schema_hashes = [
        line.optional_text(br#","key_schema_hash":""#)?,
        line.optional_text(br#","value_schema_hash":""#)?,
    ];
    if line.rest != b"}" {
        return None;
    }
    let topic = str::from_utf8(topic).ok()?.to_owned();
    *record = JsonRecord {
        key,
        value,
        headers,
        timestamp: Some(timestamp),
        partition: Some(partition),
        topic: Some(topic),
        offset: Some(offset),
        has_json_value: value_form == Form::Json,
        forms: [key_form, value_form],
        schema_hashes,
        ..JsonRecord::default()
    };
    Some(())
}

/// The part of a line that has not been parsed yet.
struct Line<'t> {
    rest: &'t [u8],
}

impl<'t> Line<'t> {
    /// Skips the expected bytes, or returns `None` if others follow. It is inlined so that the
    /// comparison is with a constant.
    #[inline(always)]
    fn after<const N: usize>(&mut self, expected: &[u8; N]) -> Option<&mut Self> {
        match self.rest.split_first_chunk() {
            Some((start, rest)) if start == expected => self.rest = rest,
            _ => return None,
        }
        Some(self)
    }

    fn topic_and_partition(&mut self) -> Option<(&'t [u8], i32)> {
        let topic = self.after(br#"{"topic":""#)?.plain_text();
        Some((topic, self.after(br#"","partition":"#)?.number()?.try_into().ok()?))
    }

    /// Takes a field that may be missing. `start` ends with the opening quote of its text.
    fn optional_text<const N: usize>(&mut self, start: &[u8; N]) -> Option<Option<String>> {
        let Some(text) = self.after(start).map(Self::plain_text) else { return Some(None) };
        self.after(b"\"")?;
        Some(Some(str::from_utf8(text).ok()?.to_owned()))
    }

    /// Takes the bytes up to the next quote, backslash or control character.
    fn plain_text(&mut self) -> &'t [u8] {
        let (text, rest) = self.rest.split_at(plain_end(self.rest, 0));
        self.rest = rest;
        text
    }

    fn number(&mut self) -> Option<i64> {
        // In JSON, no digit follows a leading zero.
        if self.after(b"0").is_some() {
            return Some(0);
        }
        let (mut number, mut digits) = (0, 0);
        while let [digit @ b'0'..=b'9', rest @ ..] = self.rest
            && digits < MAX_DIGITS
        {
            number = number * 10 + i64::from(digit - b'0');
            digits += 1;
            self.rest = rest;
        }
        (digits > 0).then_some(number)
    }

    /// Takes the value, which people often turn into an object. `line` is the whole line.
    fn value(&mut self, line: &str) -> Option<(Option<Vec<u8>>, Form)> {
        if !matches!(self.rest, [b'{', ..]) || self.rest.starts_with(br#"{"base64""#) {
            return self.content();
        }
        let (json, len) = Node::parse_member_value(line.get(line.len() - self.rest.len()..)?)?;
        self.rest = &self.rest[len..];
        (Form::of(Some(&json)) == Form::Json).then(|| (Some(json.print().into_bytes()), Form::Json))
    }

    /// Takes a key, a value or a part of a header, which is a string, `null` or `{"base64":"…"}`.
    fn content(&mut self) -> Option<(Option<Vec<u8>>, Form)> {
        if self.after(b"\"").is_some() {
            let start = self.rest;
            let plain = self.plain_text();
            if self.after(b"\"").is_some() {
                return Some((Some(plain.to_vec()), Form::Text));
            }
            let mut bytes = Vec::new();
            self.rest = &start[unescape_quotes(start, 0, &mut bytes)..];
            return self.after(b"\"").map(|_| (Some(bytes), Form::Text));
        }
        if self.after(b"null").is_some() {
            return Some((None, Form::Bytes));
        }
        let bytes = STANDARD.decode(self.after(br#"{"base64":""#)?.plain_text()).ok()?;
        self.after(b"\"}").map(|_| (Some(bytes), Form::Bytes))
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::producer::NewRecord;
    use ottla_types::TopicPartition;

    use super::*;
    use crate::json_lines;

    #[test]
    fn the_general_parser_agrees_after_any_change_of_one_byte() {
        let headers = vec![(&b"a"[..], None), (b"b", Some("\u{fffc}".as_bytes()))];
        let record = NewRecord { key: Some(b"\xff"), value: Some(br#"{"a":"b"}"#), headers };
        let mut line = Vec::new();
        json_lines::append(
            &TopicPartition::new("t", i32::MAX),
            0,
            i64::MAX / 10,
            &record,
            &mut line,
        );
        json_lines::add_field(crate::schemas::Part::Value, "schema_hash", "1f", &mut line);
        line.pop();
        assert_eq!(parse(&line).unwrap().record(), record);
        assert_agreement(&line, &Vec::from_iter(0..=u8::MAX));
    }

    #[test]
    fn the_general_parser_agrees_about_an_object_as_the_value() {
        for value in
            [r#"{"a":["\ud83d\ude00"],"b":1}"#, r#"{"base6":"YQ=="}"#, r#"{ "base64":1,"b":2}"#]
        {
            let start = r#"{"topic":"t","partition":0,"offset":1,"timestamp":2,"key":null"#;
            let line = format!(r#"{start},"value":{value},"headers":[]}}"#);
            assert!(parse(line.as_bytes()).unwrap().has_json_value);
            assert_agreement(line.as_bytes(), b"a4 \"\\{}[],:\xff");
        }
    }

    fn parse(text: &[u8]) -> Option<JsonRecord> {
        let mut record = JsonRecord::default();
        read(text, &mut record).map(|()| record)
    }

    /// Compares the parsers after inserting or overwriting one of these bytes, or removing one, at each place.
    fn assert_agreement(line: &[u8], bytes: &[u8]) {
        for (at, byte) in (0..line.len()).flat_map(|at| bytes.iter().map(move |byte| (at, *byte))) {
            for (new, removed) in [(&[byte][..], 0), (&[byte], 1), (&[], 1)] {
                let changed = [&line[..at], new, &line[at + removed..]].concat();
                if let Some(fast) = parse(&changed) {
                    let mut general = JsonRecord::default();
                    general.read_any_form(&changed, 1).unwrap();
                    assert_eq!(format!("{fast:?}"), format!("{general:?}"));
                }
            }
        }
    }
}
