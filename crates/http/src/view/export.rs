//! Makes the file of an export, a part for each request. The page cancels by not asking for the next.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_formats::json_lines;
use ottla_formats::schemas::{Part, SchemaHashes};
use ottla_records::record::Record;
use ottla_types::TopicPartition;
use serde::{Deserialize, Serialize};

use super::row::RowMaker;
use super::scan::{Step, copy_of, scan};
use super::{Refusal, Source, parsed};

/// A part ends with the record that reaches this size.
const PART_BYTES: usize = 4 << 20;

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    Jsonl,
    Csv,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Query {
    topic: String,
    partition: i32,
    format: Format,
    /// These are the formats that the list shows. `text` and `hex` leave the bytes undecoded.
    key_format: Option<String>,
    value_format: Option<String>,
    /// This is the first part of the file.
    #[serde(default)]
    first: bool,
    #[serde(default)]
    columns: String,
}

/// A part of an export, and where the next one begins.
#[derive(Serialize)]
pub struct ExportPart {
    text: String,
    #[serde(flatten)]
    step: Step,
}

/// Returns the matching committed records of one fetch as lines of a file.
pub fn part(source: &mut Source<'_>, fields: &str) -> Result<ExportPart, Refusal> {
    let query: Query = parsed(fields)?;
    let name = TopicPartition::new(query.topic.as_str(), query.partition);
    let mut out = Vec::new();
    if query.first && matches!(query.format, Format::Csv) {
        // Without the byte-order mark, Excel does not read UTF-8.
        out.extend_from_slice("\u{feff}".as_bytes());
        let columns = super::row::paths(&query.columns);
        let titles = ["partition", "offset", "time", "key"].into_iter().chain(columns);
        append_row(titles.chain(["value", "headers"]), &mut out);
    }
    let mut hashes = source.registry().ok().map(SchemaHashes::new);
    let step = scan(source, fields, &mut |record, rows| {
        let (offset, time) = (record.offset.0, record.timestamp.0);
        match query.format {
            Format::Jsonl => {
                let copy = copy_of(record);
                json_lines::append(&name, offset, time, &copy, &mut out);
                if let Some(hashes) = &mut hashes {
                    Part::BOTH
                        .into_iter()
                        .for_each(|part| hashes.append(&query.topic, part, &copy, &mut out));
                }
            }
            Format::Csv => append_csv(&query, record, rows, &mut out),
        }
        Ok(out.len() < PART_BYTES)
    })?;
    Ok(ExportPart { text: String::from_utf8_lossy_owned(out), step })
}

fn append_csv(query: &Query, record: &Record<'_>, rows: &mut RowMaker<'_, '_>, out: &mut Vec<u8>) {
    let ([key, value], columns) = rows.texts(record);
    let time = jiff::Timestamp::from_millisecond(record.timestamp.0);
    let mut cells = vec![
        query.partition.to_string(),
        record.offset.0.to_string(),
        time.map_or_else(|_| record.timestamp.0.to_string(), |time| format!("{time:.3}")),
        shown(record.key, key, query.key_format.as_deref()),
    ];
    cells.extend(columns.into_iter().map(Option::unwrap_or_default));
    cells.push(shown(record.value, value, query.value_format.as_deref()));
    let header = |(name, value): (&[u8], Option<&[u8]>)| {
        format!("{}={}", String::from_utf8_lossy(name), shown(value, None, None))
    };
    cells.push(record.headers.iter().map(header).collect::<Vec<_>>().join("\n"));
    append_row(cells.iter().map(String::as_str), out);
}

fn shown(bytes: Option<&[u8]>, decoded: Option<String>, format: Option<&str>) -> String {
    let bytes = bytes.unwrap_or_default();
    match (decoded, str::from_utf8(bytes)) {
        (Some(text), _) if !matches!(format, Some("text" | "hex")) => text,
        (_, Ok(text)) if format != Some("hex") || text.is_empty() => text.to_owned(),
        _ => format!("base64:{}", STANDARD.encode(bytes)),
    }
}

fn append_row<'c>(cells: impl Iterator<Item = &'c str>, out: &mut Vec<u8>) {
    let quoted = cells.map(|cell| format!("\"{}\"", harmless(cell).replace('"', "\"\"")));
    out.extend_from_slice(quoted.collect::<Vec<_>>().join(",").as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// A spreadsheet would run what begins like a formula.
fn harmless(cell: &str) -> Cow<'_, str> {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let is_number = cell.strip_prefix('-').is_some_and(|it| it.splitn(2, '.').all(is_digits));
    let start = cell.trim_start_matches(|it: char| it.is_whitespace() || it == '\u{feff}');
    let is_formula = start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
        || cell.starts_with(['\t', '\r', '\n']);
    if is_formula && !is_number { format!("'{cell}").into() } else { cell.into() }
}
