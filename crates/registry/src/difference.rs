//! Explains why a look-up has not found a schema. `[P]`
//!
//! Generated classes spell their schema in another way than its file. Confluent's registry does not
//! find them either, so the error stays: a test must not pass where production fails.

use crate::content::Content;

/// Bytes of each text that are quoted before and after the difference.
const EXCERPT_BYTES: usize = 40;

/// How the schema of a request, whose stored form is `text`, differs from a subject's latest version.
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

/// The position in each text. Blanks do not count, since a copied schema keeps those of its source.
fn first_difference(left: &str, right: &str) -> Option<(usize, usize)> {
    let [left, right] = [left, right].map(|text| {
        let end = (text.len(), ' ');
        text.char_indices().filter(|(_, letter)| !letter.is_whitespace()).chain([end])
    });
    left.zip(right).find_map(|((left_at, left), (right_at, right))| {
        (left != right).then_some((left_at, right_at))
    })
}

/// The surroundings of a position, within its line.
fn excerpt(text: &str, at: usize) -> String {
    let before = &text[text.floor_char_boundary(at.saturating_sub(EXCERPT_BYTES))..at];
    let after = &text[at..text.floor_char_boundary(at + EXCERPT_BYTES)];
    let before = before.rsplit(char::is_control).next().unwrap_or_default().trim_start();
    match after.split(char::is_control).next().unwrap_or_default() {
        "" => "its end".to_owned(),
        after => format!("`{before}{after}`"),
    }
}
