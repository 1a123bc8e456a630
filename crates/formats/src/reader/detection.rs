//! Tells from the start of an input what it consists of, for `ottla produce` and the web UI's Upload. `[P]`
//!
//! The format is decided once. Whatever follows the start is read in that format, so one odd line does not
//! end a stream.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};
use ottla_schemas::json::Node;
use serde::de::IgnoredAny;

use super::container::MAGIC;
use super::json_record::key_and_value;
use super::{GZIP_MAGIC, Item, JsonRecord, Layout, ReadError, Reader};

/// The format is decided from at most this many bytes.
pub const MAX_DETECTED_BYTES: usize = 1 << 20;
/// Binary data shows within this many bytes, and so do formatted documents that follow short ones.
const SNIFFED_BYTES: usize = 8 << 10;
/// This is the reason to refuse an [`InputFormat::CsvExport`].
pub const CSV_EXPORT: &str = "it is the web UI's CSV export, which is made for spreadsheets and \
    lacks the records' exact bytes. Export the records as JSON lines";

/// An `InputFormat` is what an input looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputFormat {
    /// It is text in any encoding, with a value on each line.
    Lines,
    /// It has JSON documents that span several lines.
    Documents,
    /// It is a JSON array that spans several lines.
    Array,
    /// Its first line is an array of JSON objects.
    ArrayLine,
    /// It is text whose lines end with CR alone, or one message with such segments, as in HL7.
    CrLines,
    /// It is an XML document that spans several lines.
    Xml,
    /// It is the CSV file that the web UI exports.
    CsvExport,
    /// It is an Avro container.
    Avro,
    /// It is compressed with gzip. A [`Reader`] refuses it.
    Gzip,
    /// It is not text, and would be cut wherever it has the byte of a line break.
    Binary,
}

impl InputFormat {
    /// Returns the format of an input that begins with `start`, or `None` if that takes more bytes.
    /// It never waits for more than it takes to complete the first record.
    pub fn of(start: &[u8], has_ended: bool) -> Option<Self> {
        if start.starts_with(MAGIC) {
            return Some(Self::Avro);
        }
        if start.starts_with(GZIP_MAGIC) {
            return Some(Self::Gzip);
        }
        let is_final = has_ended || start.len() >= MAX_DETECTED_BYTES;
        let all = as_text(start);
        let text = all.trim_ascii_start();
        let sniffed = &all[..all.len().min(SNIFFED_BYTES)];
        // Without any line break, all of the input is one value in either reading.
        if is_binary(sniffed) && (all.contains(&b'\n') || is_final && !has_ended) {
            return Some(Self::Binary);
        }
        let mut ends = memchr::memchr_iter(b'\n', text);
        let Some(first_end) = ends.next() else {
            return is_final.then(|| Self::of_only_line(text));
        };
        let first = text[..first_end].trim_ascii();
        if is_csv_export(first) {
            return Some(Self::CsvExport);
        }
        if !is_unfinished_json(first) && !opens_xml(first) {
            // A log can begin with JSON too, so only the end of the input rules that out.
            let has_documents = match first {
                b"{}" => has_formatted_document(sniffed),
                [b'{', ..] => has_ended && has_formatted_document(sniffed) && is_only_json(&all),
                _ => false,
            };
            return Some(if has_documents { Self::Documents } else { Self::of_first_line(first) });
        }
        // A broken record can stand alone, so the next line tells whether this one goes on.
        let second_end = ends.find(|end| !text[first_end..*end].trim_ascii().is_empty());
        let two_lines = text[..second_end.or_else(|| is_final.then_some(text.len()))?].trim_ascii();
        let goes_on = first.len() == 1
            || !serde_json::from_slice::<IgnoredAny>(two_lines).is_err_and(|it| !it.is_eof());
        Some(match first {
            _ if two_lines.len() == first.len() => Self::Lines,
            [b'<', ..] => Self::Xml,
            [b'{', ..] if goes_on => Self::Documents,
            [b'[', ..] if goes_on => Self::Array,
            _ => Self::Lines,
        })
    }

    fn of_only_line(line: &[u8]) -> Self {
        let crs = memchr::memchr_iter(b'\r', line).count();
        let has_cr_lines = crs > 1 || crs == 1 && line.ends_with(b"\r");
        if has_cr_lines && !is_binary(line) {
            return Self::CrLines;
        }
        Self::of_first_line(line)
    }

    fn of_first_line(line: &[u8]) -> Self {
        let items = line.strip_prefix(b"[").map(<[u8]>::trim_ascii_start);
        // The start of an input may end within the line.
        let is_array = items.is_some_and(|it| it.starts_with(b"{"))
            && (is_only_json(line) || is_unfinished_json(line));
        if is_array { Self::ArrayLine } else { Self::Lines }
    }
}

/// A `FirstValue` says whether the first line or document of an input is more than a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstValue {
    /// It does not resemble a record.
    Plain,
    /// It has only the strings `key` and `value`, as many ordinary values do.
    KeyAndValue,
    /// It is more likely a [`JsonRecord`] than a value.
    Record,
}

impl FirstValue {
    /// Judges the text of the first line, document or item of an array.
    pub fn of(text: &[u8]) -> Self {
        if !JsonRecord::is_likely(text) {
            return Self::Plain;
        }
        let text = String::from_utf8_lossy(text);
        let Ok(Node::Object(members)) = Node::parse(&text) else { return Self::Record };
        match key_and_value(members) {
            Some((Node::String(_), Node::String(_))) => Self::KeyAndValue,
            _ => Self::Record,
        }
    }
}

/// Returns true for a line that is skipped. One that has only spaces looks the same in an editor.
pub fn is_empty_line(line: &[u8]) -> bool {
    line.trim_ascii_start().is_empty()
}

/// Returns true for the title row of the web UI's CSV export, also after a spreadsheet has saved it again.
pub fn is_csv_export(line: &[u8]) -> bool {
    let cells = line.split(|byte| b",;\t".contains(byte));
    let titles = Vec::from_iter(cells.map(|cell| match cell.trim_ascii() {
        [b'"', title @ .., b'"'] | title => title,
    }));
    matches!(titles[..], [b"partition", b"offset", b"time", b"key", .., b"value", b"headers"])
}

/// Returns the bytes without a byte-order mark, and UTF-16 as UTF-8.
fn as_text(start: &[u8]) -> Cow<'_, [u8]> {
    match Encoding::for_bom(start).unwrap_or((UTF_8, 0)) {
        (encoding, mark_len) if encoding == UTF_8 => start[mark_len..].into(),
        (encoding, _) => encoding.decode(start).0.into_owned().into_bytes().into(),
    }
}

/// Text may have the control characters of terminals, and the separators of FIX and HL7, but no others.
/// It does not begin with a backspace, as many Protobuf messages do.
fn is_binary(start: &[u8]) -> bool {
    start.starts_with(b"\x08") || start.iter().any(|byte| matches!(byte, 0 | 2..=6 | 14..=26))
}

fn is_only_json(text: &[u8]) -> bool {
    serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>().all(|it| it.is_ok())
}

/// Returns true if the text is the valid start of a JSON object or array, without its end.
pub fn is_unfinished_json(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start(), [b'{' | b'[', ..])
        && serde_json::from_slice::<IgnoredAny>(text).is_err_and(|error| error.is_eof())
}

/// Returns true if the text has only JSON, and a document of several lines among it. `jq` prints that
/// if its first result is `{}`.
fn has_formatted_document(text: &[u8]) -> bool {
    let mut is_formatted = false;
    let read = Reader::new(Layout::Documents, usize::MAX).push(text, &mut |item: Item<'_>| {
        is_formatted |= item.text.is_ok_and(|it| it.contains(&b'\n'));
        Ok::<_, ReadError>(())
    });
    read.is_ok() && is_formatted
}

/// Returns true if the line is only a declaration, or leaves an element open.
fn opens_xml(line: &[u8]) -> bool {
    let count =
        |is_wanted: fn(&[u8; 2]) -> bool| line.array_windows().filter(|it| is_wanted(it)).count();
    let opened = count(|[first, second]| *first == b'<' && second.is_ascii_alphabetic());
    let closed = count(|pair| pair == b"</" || pair == b"/>");
    matches!(line, [b'<', first, .., b'>'] if first.is_ascii_alphabetic() || b"?!".contains(first))
        && (opened == 0 || opened > closed)
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::InputFormat::*;
    use super::*;

    const INPUTS: [(&[u8], InputFormat); 37] = [
        (b"", Lines),
        (b"started\n{\n  \"a\": 1\n}\n\r\n", Lines),
        (b"{\"level\":1}\n{\n  at main\n", Lines),
        (b"{\"cut\":1,\n{\"b\":2}\n", Lines),
        (b"{\"broken\":\n", Lines),
        (b"10%\r20%\r100%\ndone\n", Lines),
        (b"name;city\r\nZo\xeb;K\xf6ln\r\n", Lines),
        (b"8=FIX\x019=1\n\x1b[1mbold\n", Lines),
        (b"[INFO] a\n[1]\n", Lines),
        (b"[1]\n[2]\n", Lines),
        (b"[{main}] INFO a\n", Lines),
        (b"[{\"id\":1}] INFO a\n", Lines),
        (b"spin |\x08/\x08-\ndone\n", Lines),
        (b"{\"a\":1}\n{\n  \"a\": 1\n}\ndone", Lines),
        (b"{\"a\":1}\n{\n  \"a\": 1\n}\n", Documents),
        (b"\x08\n", Binary),
        (b"<34>Oct 11 <x>\n<a>b</a>\n", Lines),
        (b"<?xml version=\"1.0\"?><a>b</a>\n<a/>\n", Lines),
        (b"\x08\r\x10", Lines),
        (b"\n{\n  \"a\": 1\n}\n", Documents),
        (b"{\r\n\r\n  name: 1\r\n}", Documents),
        (b"{\"a\": {\"b\": 1}\n}", Documents),
        (b"{}\n{\n  \"a\": 1\n}\n", Documents),
        (b"\xff\xfe{\0\n\0}\0", Documents),
        (b"\xef\xbb\xbf[\r\n1\r\n]", Array),
        (b"[{\n\"a\": 1}]", Array),
        (b"[ {\"a\":1} ]", ArrayLine),
        (b"MSH|A\rPID|1\r", CrLines),
        (b"<?xml version=\"1.0\"?>\n<order/>\n", Xml),
        (b"<order><id>1</id>\n</order>", Xml),
        (
            b"\xef\xbb\xbf\"partition\",\"offset\",\"time\",\"key\",\"value\",\"headers\"\r\n",
            CsvExport,
        ),
        (b"partition;offset;time;key;city;value;headers\r\n", CsvExport),
        (b"partition,offset,value\n", Lines),
        (b"Obj\x01\x04", Avro),
        (b"\x1f\x8b\x08\0", Gzip),
        (b"\n\x04Oslo", Binary),
        (b"%PDF\n\0", Binary),
    ];

    #[test]
    fn the_start_of_an_input_shows_its_format() {
        for (input, format) in INPUTS {
            assert_eq!(InputFormat::of(input, true), Some(format), "{}", input.escape_ascii());
        }
    }

    #[test]
    fn a_stream_waits_only_for_its_first_record() {
        for (start, format) in [
            ("", None),
            ("\n\nsta", None),
            ("started\n{", Some(Lines)),
            ("{\"a\":1}\n", Some(Lines)),
            ("{\"a\":1}\n{\n  \"a\": 1\n}\n", Some(Lines)),
            ("{\n", None),
            ("{\n\n  \"a\": 1,\n", Some(Documents)),
        ] {
            assert_eq!(InputFormat::of(start.as_bytes(), false), format, "{start}");
        }
        assert_eq!(InputFormat::of(&vec![b'a'; MAX_DETECTED_BYTES], false), Some(Lines));
    }

    #[test]
    fn only_two_strings_named_key_and_value_are_taken_for_a_value() {
        for (text, expected) in [
            (r#"{"value":"on","key":"dark-mode"}"#, FirstValue::KeyAndValue),
            (r#"{"key":"a","value":{"id":1}}"#, FirstValue::Record),
            (r#"{"key":"a","value":null}"#, FirstValue::Record),
            (r#"{"key":"a","value":"b","headers":[]}"#, FirstValue::Record),
            (r#"{"key":"a","value":3,"unit":"C"}"#, FirstValue::Plain),
        ] {
            assert_eq!(FirstValue::of(text.as_bytes()), expected, "{text}");
        }
    }

    #[test]
    fn every_input_that_has_ended_has_a_format() {
        fuzz(2000, &INPUTS.map(|(input, _)| input.to_vec()), |bytes| {
            assert!(InputFormat::of(bytes, true).is_some());
        });
    }
}
