//! What an uploaded file can consist of, and what the page suggests for one. `[P]`

use ottla_formats::reader::{Item, JsonRecord, Layout, ReadError, Reader, container_schema};
use serde::{Deserialize, Serialize};

/// The start of a file that is searched for signs of binary data, or of an array.
const SNIFFED_BYTES: usize = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    Records,
    /// The same, for which the page offers schemas.
    Decoded,
    Lines,
    Documents,
    Array,
    Avro,
    /// The file is one value.
    Whole,
}

/// The first few items of the start of a file, as far as it has this layout.
fn first_items(data: &[u8], layout: Layout) -> Vec<Vec<u8>> {
    const MAX_ITEMS: usize = 100;
    let mut items = Vec::new();
    let mut take = |Item { place, text, .. }: Item<'_>| {
        items.push(text.unwrap_or_default().to_vec());
        if items.len() < MAX_ITEMS { Ok(()) } else { Err(place.error("")) }
    };
    let mut reader = Reader::new(layout, usize::MAX);
    let _ = reader.push(data, &mut take).and_then(|()| reader.finish(&mut take));
    items
}

/// The format that the page shows as chosen, beside the first record that it gives.
pub fn suggest(name: &str, data: &[u8]) -> Format {
    if container_schema(data).is_some() {
        return Format::Avro;
    }
    let items = first_items(data, Layout::RecordDocuments);
    if items.first().is_some_and(|text| JsonRecord::is_likely(text)) {
        let mut records = items.iter().flat_map(|text| JsonRecord::parse(text, 1));
        return if records.any(|it| it.has_json_value) { Format::Decoded } else { Format::Records };
    }
    let start = &data[..data.len().min(SNIFFED_BYTES)];
    let lines = first_items(start, Layout::Lines);
    // Text in another encoding is refused as lines, and does not become one value unnoticed.
    let is_binary = |line: &[u8]| {
        line.contains(&0)
            || line.iter().any(|byte| *byte < b'\t')
                && str::from_utf8(line).is_err_and(|it| it.error_len().is_some())
    };
    if lines.iter().any(|line| is_binary(line)) {
        return Format::Whole;
    }
    let documents = first_items(data, Layout::Documents);
    let mut array = Reader::new(Layout::Array, usize::MAX);
    match &documents[..] {
        [] | [_] if array.push::<ReadError>(start, &mut |_| Ok(())).is_ok() => Format::Array,
        [first, ..] if first.contains(&b'\n') => Format::Documents,
        _ if name.to_ascii_lowercase().ends_with(".json") => Format::Documents,
        _ => Format::Lines,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_resemble_something_else_stay_values() {
        for (text, format) in [
            (r#"{"key":"a","value":"{}"}"#, Format::Records),
            (r#"{"topic":"t","partition":0,"offset":0,"vlaue":"b"}"#, Format::Records),
            (r#"[{"key":"a","value":{}}]"#, Format::Decoded),
            (r#"{"key":"a","ts":1,"payload":{}}"#, Format::Lines),
            (r#"{"key":"a","value":3,"unit":"C"}"#, Format::Lines),
            ("8=FIX\x019=1\n", Format::Lines),
            ("[1234] started\n", Format::Lines),
            ("[1]\n[2]\n", Format::Lines),
            ("[]", Format::Array),
            ("[\n{},\n{", Format::Array),
            ("{\n}", Format::Documents),
            ("a\n\0", Format::Whole),
        ] {
            assert_eq!(suggest("file", text.as_bytes()), format, "{text}");
        }
    }
}
