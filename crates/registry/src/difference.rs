//! Explains why a lookup did not find a schema. `[P]`
//!
//! Generated classes often spell their schema differently from the file that was registered. Confluent's
//! registry does not find such a schema either, so the lookup must still fail: a test must not pass where
//! production fails.

use crate::content::Content;

/// The number of bytes that are quoted from each text before and after the difference.
const EXCERPT_BYTES: usize = 40;

/// Describes how the schema in a request differs from a subject's latest version, and what to do about it.
/// `text` is the request's schema as it would be stored, and `number` is the number of the latest version.
pub fn hint(sent: &Content, text: &str, latest: &Content, number: i32) -> String {
    let contrast = |sent: &str, stored: &str| {
        format!("the request has {sent} where the latest version, {number}, has {stored}")
    };
    if sent.format != latest.format {
        return contrast(sent.format.name(), latest.format.name());
    }
    let difference = match first_difference(text, &latest.text) {
        Some((own, other)) => contrast(&excerpt(text, own), &excerpt(&latest.text, other)),
        None if sent.references != latest.references => {
            format!("the latest version, {number}, has this text with other references")
        }
        None => format!("the latest version, {number}, differs only in metadata, rules or blanks"),
    };
    format!(
        "{difference}. If both describe the same records, set use.latest.version=true in the \
         serializer; otherwise register the new schema"
    )
}

/// Returns the position of the first difference in each text. White space is ignored, because a schema
/// that was copied from another registry keeps the white space that it had there.
fn first_difference(left: &str, right: &str) -> Option<(usize, usize)> {
    let [left, right] = [left, right].map(|text| {
        let end = (text.len(), ' ');
        text.char_indices().filter(|(_, letter)| !letter.is_whitespace()).chain([end])
    });
    left.zip(right).find_map(|((left_at, left), (right_at, right))| {
        (left != right).then_some((left_at, right_at))
    })
}

/// Quotes the text around a position, without crossing a line break.
fn excerpt(text: &str, at: usize) -> String {
    let before = &text[text.floor_char_boundary(at.saturating_sub(EXCERPT_BYTES))..at];
    let after = &text[at..text.floor_char_boundary(at + EXCERPT_BYTES)];
    let before = before.rsplit(char::is_control).next().unwrap_or_default().trim_start();
    match after.split(char::is_control).next().unwrap_or_default() {
        "" => "its end".to_owned(),
        after => format!("`{before}{after}`"),
    }
}
