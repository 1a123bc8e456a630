//! Signs that an input was not meant as the lines that it is read as. `[P]`
//!
//! Each can also be meant: HL7 has CR within a message, and broken JSON tests a consumer. So each refusal
//! names `--lines` too.

use ottla_formats::reader::JsonRecord;
use serde::Deserialize as _;
use serde::de::IgnoredAny;

#[derive(Default)]
pub struct LineDoubts {
    /// The values are encoded with a schema, which decides whether one can be an array.
    pub has_schema: bool,
    /// The first line has begun an XML document, and has not ended it.
    pub is_in_xml: bool,
}

/// A line of the input.
pub struct Line<'l> {
    pub text: &'l [u8],
    /// This is the part that becomes the record's value.
    pub value: &'l [u8],
    pub number: usize,
    /// The input has ended without a line break after this line.
    pub is_unterminated: bool,
}

impl LineDoubts {
    /// Returns the reason to refuse a line, if there is one.
    pub fn check(&mut self, line: &Line<'_>) -> Result<(), String> {
        let (value, is_first) = (line.value.trim_ascii(), line.number == 1);
        let is_whole_input = is_first && line.is_unterminated;
        // Parsing each line would be slow, and the first one shows most formats.
        let is_unfinished = || {
            matches!(value, [b'{' | b'[', ..])
                && (is_first || !matches!(value, [.., b'}']))
                && serde_json::from_slice::<IgnoredAny>(value).is_err_and(|it| it.is_eof())
        };
        let before_value = &line.text[..line.text.len() - line.value.len()];
        let bytes = ByteKinds::of(line.text);
        let is_binary =
            bytes.has_binary || bytes.has_non_ascii && str::from_utf8(line.text).is_err();
        let doubt = if !is_whole_input && is_binary {
            "it is not text in UTF-8, and would be cut at each line break. --file writes a file whole"
        } else if is_first && ends_inside_json(before_value) {
            "the key separator is inside a JSON document. Give -K another separator, such as a tab"
        } else if matches!(value, b"}" | b"]") || is_unfinished() {
            "it is only a part of a JSON document. --documents writes a record for each document, and \
             --array for each item of an array"
        } else if self.is_in_xml && !value.is_empty() || matches!(value, [b'<', b'/', .., b'>']) {
            "it is only a part of an XML document. --file writes a file whole"
        } else if bytes.has_cr && has_cr_lines(line.text) {
            "it has carriage returns, and would stay one record. --cr-lines ends a record at each"
        } else if is_first && JsonRecord::is_likely(line.text) {
            EXPORTED
        } else if is_first && !self.has_schema && opens_array_of_objects(line.text) {
            "it is an array, and would stay one record. --array writes a record for each item"
        } else {
            self.is_in_xml |= is_first && opens_xml(value);
            return Ok(());
        };
        Err(format!("{doubt}. If each line is a record, add --lines"))
    }
}

const EXPORTED: &str = "it looks like an exported record, but all of it would become the value. --json reads its fields";

/// The kinds of unusual bytes that a line has.
#[derive(Debug, Default, PartialEq)]
struct ByteKinds {
    /// Text may have the control characters of terminals, and the separators of FIX and HL7, but no others.
    has_binary: bool,
    has_cr: bool,
    has_non_ascii: bool,
}

impl ByteKinds {
    /// This crate is compiled for size, without vector instructions. So it tests sixteen bytes at a time, and
    /// looks closer only if one of them is below 27.
    #[expect(clippy::little_endian_bytes, reason = "any order will do, and this one needs no swap")]
    fn of(line: &[u8]) -> Self {
        const ONES: u128 = u128::MAX / 0xff;
        let mut kinds = Self::default();
        let Some(last) = line.len().checked_sub(size_of::<u128>()) else {
            kinds.add(line);
            return kinds;
        };
        let (mut at, mut all) = (0, 0);
        // The last block overlaps the one before it.
        while let Some(block) = line[if at < last { at } else { last }..].first_chunk()
            && at < line.len()
        {
            let word = u128::from_le_bytes(*block);
            if word.wrapping_sub(27 * ONES) & !word & (0x80 * ONES) != 0 {
                kinds.add(block);
            }
            all |= word;
            at += block.len();
        }
        kinds.has_non_ascii |= all & (0x80 * ONES) != 0;
        kinds
    }

    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            match byte {
                0 | 2..=8 | 14..=26 => self.has_binary = true,
                b'\r' => self.has_cr = true,
                0x80.. => self.has_non_ascii = true,
                _ => {}
            }
        }
    }
}

fn ends_inside_json(text: &[u8]) -> bool {
    text.trim_ascii_start().starts_with(b"{")
        && IgnoredAny::deserialize(&mut serde_json::Deserializer::from_slice(text))
            .is_err_and(|it| it.is_eof())
}

fn opens_array_of_objects(line: &[u8]) -> bool {
    line.trim_ascii().strip_prefix(b"[").is_some_and(|rest| rest.trim_ascii().starts_with(b"{"))
}

/// Returns true if the line has only a declaration or opening tags.
fn opens_xml(line: &[u8]) -> bool {
    matches!(line, [b'<', first, .., b'>'] if first.is_ascii_alphabetic() || b"?!".contains(first))
        && !line.windows(2).any(|pair| pair == b"</" || pair == b"/>")
}

/// True if CR may be meant to end lines: in text with several, or with one at its end.
fn has_cr_lines(all: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(all) else { return false };
    text.chars().all(|it| matches!(it, '\t' | '\r' | ' '..))
        && (text.ends_with('\r') || text.matches('\r').nth(1).is_some())
}

pub fn doubt_about_document(text: &[u8], number: usize) -> Option<&'static str> {
    if str::from_utf8(text).is_err() {
        Some("the JSON is not UTF-8, so consumers may fail")
    } else if number == 1 && JsonRecord::is_likely(text) {
        Some(EXPORTED)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unusual_byte_is_found_at_any_position() {
        for len in [1, 15, 16, 17, 32, 40] {
            for (at, byte) in (0..len).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
                let mut line = vec![b'a'; len];
                line[at] = byte;
                let expected = ByteKinds {
                    has_binary: matches!(byte, 0 | 2..=8 | 14..=26),
                    has_cr: byte == b'\r',
                    has_non_ascii: !byte.is_ascii(),
                };
                assert_eq!(ByteKinds::of(&line), expected, "{byte} at {at} of {len}");
            }
        }
    }
}
