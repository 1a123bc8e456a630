//! Signs that an input was not meant as the values that it is read as. `[P]`
//!
//! Each gets only a warning, since it can also be meant: HL7 has CR within a message, and broken JSON
//! tests a consumer.

use ottla_formats::reader::JsonRecord;
use serde::de::IgnoredAny;

#[derive(Default)]
pub struct LineDoubts {
    has_warned: bool,
    /// The number of the first line that is no text.
    binary_line: Option<usize>,
}

impl LineDoubts {
    /// A warning, for the first doubtful line only.
    pub fn check(&mut self, line: &[u8], number: usize) -> Option<String> {
        if self.has_warned {
            return None;
        }
        if line.contains(&0) || str::from_utf8(line).is_err() {
            self.binary_line.get_or_insert(number);
        }
        let text = line.trim_ascii();
        let is_unfinished = || {
            matches!(text, [b'{' | b'[', ..])
                && !text.ends_with(b"}")
                && serde_json::from_slice::<IgnoredAny>(text).is_err_and(|it| it.is_eof())
        };
        // Binary data without a line break is stored whole.
        let doubt = if self.binary_line.is_some() && number > 1 {
            "is not text in UTF-8, but the input is cut into lines. --file writes a file whole"
        } else if is_unfinished() {
            "is only a part of a JSON document. --documents writes a record for each document, and \
             --array for each item of an array"
        } else if line.contains(&b'\r') && has_cr_lines(line) {
            "has carriage returns, and stays one record. --cr-lines ends a record at each"
        } else if number == 1 && JsonRecord::is_likely(text) {
            "looks like an exported record, but all of it becomes the value. --json reads its fields"
        } else if number == 1 && text.starts_with(b"[{") {
            "is an array, and stays one record. --array writes a record for each item"
        } else {
            return None;
        };
        self.has_warned = true;
        let number = self.binary_line.unwrap_or(number);
        Some(format!("line {number} {doubt}; --lines turns this warning off."))
    }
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
        Some("all of what looks like an exported record becomes the value. --json reads its fields")
    } else {
        None
    }
}
