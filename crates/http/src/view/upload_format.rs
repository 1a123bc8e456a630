//! What an uploaded file can consist of, and what the page suggests for one. `[P]`

use ottla_formats::reader::{
    CSV_EXPORT, FirstValue, InputFormat, Item, JsonRecord, Layout, Place, Reader, is_csv_export,
    is_empty_line,
};
use serde::{Deserialize, Serialize};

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
    let values = match InputFormat::of(data, true).unwrap_or(InputFormat::Lines) {
        InputFormat::Avro => return Format::Avro,
        InputFormat::Binary | InputFormat::Xml | InputFormat::CrLines => return Format::Whole,
        // The check of the lines then says what is wrong with such a file.
        InputFormat::Gzip | InputFormat::CsvExport => return Format::Lines,
        InputFormat::Array | InputFormat::ArrayLine => Format::Array,
        InputFormat::Documents => Format::Documents,
        InputFormat::Lines if name.to_ascii_lowercase().ends_with(".json") => Format::Documents,
        InputFormat::Lines => Format::Lines,
    };
    let items = first_items(data, Layout::RecordDocuments);
    if items.first().is_none_or(|text| FirstValue::of(text) == FirstValue::Plain) {
        return values;
    }
    let mut records = items.iter().flat_map(|text| JsonRecord::parse(text, 1));
    if records.any(|it| it.has_json_value) { Format::Decoded } else { Format::Records }
}

/// Returns false for a line that is skipped. It fails for one that shows that the file has no values.
pub fn is_value(line: &[u8], place: Place) -> Result<bool, String> {
    if place.line == 1 && is_csv_export(line) {
        return Err(CSV_EXPORT.into());
    }
    Ok(!is_empty_line(line))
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
            ("[{}]", Format::Array),
            ("[\n{},\n{", Format::Array),
            ("{\n}", Format::Documents),
            ("a\n\0", Format::Whole),
        ] {
            assert_eq!(suggest("file", text.as_bytes()), format, "{text}");
        }
    }
}
