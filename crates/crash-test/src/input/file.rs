//! Reads a file of `--input`, which has plain values or whole records.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use ottla_client::producer::NewRecord;
use ottla_formats::placement::MAX_PARTITIONS;
use ottla_formats::reader::{
    CSV_EXPORT, FirstValue, InputFormat, Item, JsonRecord, Layout, MAX_DETECTED_BYTES, Place,
    ReadError, Reader, is_empty_line,
};
use ottla_formats::schemas::SchemasById;
use ottla_operations::write;

use super::{MAX_BYTES, MAX_RECORDS, too_large};
use crate::Error;

/// An entry is one record as its file has it.
pub enum Entry {
    /// The file has only values.
    Value(Vec<u8>),
    /// The file has records with keys, headers or partitions.
    Record(Box<JsonRecord>),
}

/// This is the content of one file.
pub struct InputFile {
    /// Its records, each with its place.
    pub entries: Vec<(Place, Entry)>,
    path: PathBuf,
}

impl Entry {
    /// Returns it as the write plan takes it.
    pub fn to_write(&self) -> write::InputRecord<'_> {
        match self {
            Self::Value(value) => {
                write::InputRecord::typed(NewRecord { value: Some(value), ..NewRecord::default() })
            }
            Self::Record(json) => write::InputRecord::of_json(json),
        }
    }
}

impl InputFile {
    /// Reads a file. A record of an export can name a schema of the seed by its id.
    pub fn read(path: &Path, schemas: &mut SchemasById<'_>) -> Result<Self, Error> {
        let invalid = |reason: &dyn ToString| {
            Error::Usage(format!("{}: {}", path.display(), reason.to_string()))
        };
        let mut bytes = Vec::new();
        let read =
            File::open(path).and_then(|it| it.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes));
        if read.map_err(|it| invalid(&it))? > MAX_BYTES {
            return Err(invalid(&too_large()));
        }
        let layout = layout(&bytes).map_err(|it| invalid(&it))?;
        let mut file = Self { entries: Vec::new(), path: path.to_owned() };
        file.entries = entries(&bytes, layout).map_err(|it| file.error(it.place, &it.reason))?;
        for (place, entry) in &mut file.entries {
            if let Entry::Record(json) = entry {
                schemas.encode(json).map_err(|reason| error(path, *place, &reason))?;
            }
        }
        if file.entries.is_empty() {
            return Err(Error::Usage(format!("{} has no records", path.display())));
        }
        Ok(file)
    }

    /// Returns the number of partitions that the records need, as far as a topic may have them.
    pub fn partitions(&self) -> i32 {
        let named = self.entries.iter().filter_map(|it| it.1.to_write().partition);
        named.max().map_or(0, |it| it.saturating_add(1).min(MAX_PARTITIONS))
    }

    /// Returns the error for a record of this file.
    pub fn error(&self, place: Place, reason: &str) -> Error {
        error(&self.path, place, reason)
    }
}

fn error(path: &Path, place: Place, reason: &str) -> Error {
    Error::Usage(format!("{}, {place}: {reason}", path.display()))
}

/// Returns how a file is split into values.
fn layout(bytes: &[u8]) -> Result<Layout, &'static str> {
    let start = &bytes[..bytes.len().min(MAX_DETECTED_BYTES)];
    match InputFormat::of(start, start.len() == bytes.len()).unwrap_or(InputFormat::Lines) {
        // The reader has its own answer to gzip.
        InputFormat::Lines | InputFormat::Gzip => Ok(Layout::Lines),
        InputFormat::CrLines => Ok(Layout::CrLines),
        InputFormat::Documents => Ok(Layout::Documents),
        InputFormat::Array | InputFormat::ArrayLine => Ok(Layout::Array),
        InputFormat::Xml => Err("it is one XML document. Put each value on a line of its own"),
        InputFormat::CsvExport => Err(CSV_EXPORT),
        InputFormat::Avro | InputFormat::Binary => {
            Err("it is binary data. Give the values as JSON, and their schema in --seed")
        }
    }
}

fn split(bytes: &[u8], layout: Layout) -> Result<Vec<(Place, Vec<u8>)>, ReadError> {
    let (mut reader, mut texts) = (Reader::new(layout, MAX_BYTES), Vec::new());
    let mut take = |Item { place, text, .. }: Item<'_>| match text {
        Ok(text) if is_empty_line(text) => Ok(()),
        Ok(text) if texts.len() < MAX_RECORDS => {
            texts.push((place, text.to_vec()));
            Ok(())
        }
        _ => Err(place.error(too_large())),
    };
    reader.push(bytes, &mut take)?;
    reader.finish(&mut take)?;
    Ok(texts)
}

/// Reads the file as records if all of it fits that form or its start or most of it was plainly meant to, and
/// else as values.
fn entries(bytes: &[u8], layout: Layout) -> Result<Vec<(Place, Entry)>, ReadError> {
    let parse =
        |(place, text): (Place, Vec<u8>)| match JsonRecord::parse_in_folder(&text, place.line) {
            Ok(json) => Ok((place, Entry::Record(json.into()))),
            Err(reason) => Err(place.error(reason)),
        };
    let records: Result<Vec<_>, _> =
        split(bytes, Layout::Records).and_then(|it| it.into_iter().map(parse).collect());
    // A sensor's reading has a timestamp and a value too.
    let is_reading = |(_, entry): &(Place, Entry)| {
        let write::InputRecord { record, timestamp, partition, .. } = entry.to_write();
        let is_number = record.value.is_some_and(|it| serde_json::from_slice::<f64>(it).is_ok());
        is_number && timestamp.is_some() && record.key.is_none() && partition.is_none()
    };
    if records.as_ref().is_ok_and(|all| !all.iter().all(is_reading)) {
        return records;
    }
    let values = split(bytes, layout)?;
    let is_record = |it: &&(Place, Vec<u8>)| FirstValue::of(&it.1) != FirstValue::Plain;
    if values.first().as_ref().is_some_and(is_record)
        || 2 * values.iter().filter(is_record).count() > values.len()
    {
        return records;
    }
    Ok(values.into_iter().map(|(place, text)| (place, Entry::Value(text))).collect())
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    /// Returns each record as `KEY=VALUE`.
    fn read(bytes: &[u8]) -> Result<Vec<String>, String> {
        let text = |it: Option<&[u8]>| {
            String::from_utf8_lossy(it.unwrap_or_default()).replace([' ', '\n'], "")
        };
        let entries =
            entries(bytes, layout(bytes)?).map_err(|it| format!("{}: {}", it.place, it.reason))?;
        let records = entries.iter().map(|it| it.1.to_write().record);
        Ok(records.map(|it| format!("{}={}", text(it.key), text(it.value))).collect())
    }

    const FILES: [(&str, [&str; 2]); 8] = [
        ("{\"id\":1}\n\n{\"id\":2}", [r#"={"id":1}"#, r#"={"id":2}"#]),
        ("\u{feff}[\r\n{\"id\":1},\r\n{\"id\":2}\r\n]\r\n", [r#"={"id":1}"#, r#"={"id":2}"#]),
        ("{\n \"id\": 1\n}\n{\n \"id\": 2\n}\n", [r#"={"id":1}"#, r#"={"id":2}"#]),
        ("ann,3\r\nbob,4\r\n", ["=ann,3", "=bob,4"]),
        ("{\"key\":\"a\",\"value\":{\"id\":1}}\n{\"value\":2}\n", [r#"a={"id":1}"#, "=2"]),
        ("{\"value\":{\"id\":1}}\n{\"value\":\"b\"}\n", [r#"={"id":1}"#, "=b"]),
        (
            "{\"value\":1}\n{\"value\":2,\"unit\":\"C\"}\n",
            [r#"={"value":1}"#, r#"={"value":2,"unit":"C"}"#],
        ),
        (
            "{\"timestamp\":7,\"value\":1.5}\n{\"timestamp\":8,\"value\":2}\n",
            [r#"={"timestamp":7,"value":1.5}"#, r#"={"timestamp":8,"value":2}"#],
        ),
    ];

    #[test]
    fn a_file_has_values_or_records() {
        for (text, expected) in FILES {
            assert_eq!(read(text.as_bytes()).unwrap(), expected, "{text}");
        }
        let typo = read(b"{\"key\":\"a\",\"value\":1}\n{\"kye\":\"b\",\"value\":2}\n").unwrap_err();
        assert!(typo.starts_with("line 2: ") && typo.contains("kye"), "{typo}");
        for first in ["// exported", r#"{"key":"a","value":NaN}"#] {
            let text = format!("{first}\n{}", "{\"key\":\"b\",\"value\":2}\n".repeat(2));
            assert!(read(text.as_bytes()).unwrap_err().starts_with("line 1: "), "{first}");
        }
    }

    #[test]
    fn any_file_is_read_or_refused() {
        fuzz(2000, &FILES.map(|it| it.0.into()), |bytes| drop(read(bytes)));
    }
}
