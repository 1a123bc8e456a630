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
                && (is_first || !value.ends_with(b"}"))
                && serde_json::from_slice::<IgnoredAny>(value).is_err_and(|it| it.is_eof())
        };
        let before_value = &line.text[..line.text.len() - line.value.len()];
        let doubt = if !is_whole_input && is_binary(line.text) {
            "it is not text in UTF-8, and would be cut at each line break. --file writes a file whole"
        } else if is_first && ends_inside_json(before_value) {
            "the key separator is inside a JSON document. Give -K another separator, such as a tab"
        } else if matches!(value, b"}" | b"]") || is_unfinished() {
            "it is only a part of a JSON document. --documents writes a record for each document, and \
             --array for each item of an array"
        } else if self.is_in_xml && !value.is_empty() || matches!(value, [b'<', b'/', .., b'>']) {
            "it is only a part of an XML document. --file writes a file whole"
        } else if line.text.contains(&b'\r') && has_cr_lines(line.text) {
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

/// Text may have the control characters of terminals, and the separators of FIX and HL7.
fn is_binary(line: &[u8]) -> bool {
    const ONES: u64 = u64::MAX / 0xff;
    // This crate is compiled for size, without vector instructions. So skip eight bytes at a time, as long
    // as none of them is below 27.
    let mut rest = line;
    while let Some((word, later)) = rest.split_first_chunk()
        && let word = u64::from_be_bytes(*word)
        && word.wrapping_sub(27 * ONES) & !word & (0x80 * ONES) == 0
    {
        rest = later;
    }
    rest.iter().any(|it| matches!(it, 0 | 2..=8 | 14..=26)) || str::from_utf8(line).is_err()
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
    fn a_control_byte_is_found_at_any_position() {
        for (at, byte) in (0..20).flat_map(|at| (0..128).map(move |byte| (at, byte))) {
            let mut line = [b'a'; 20];
            line[at] = byte;
            assert_eq!(is_binary(&line), matches!(byte, 0 | 2..=8 | 14..=26), "{byte} at {at}");
        }
    }
}
