//! A record as the page gets it: its bytes, and what they are decoded to.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_tools::InternalDecoder;
use ottla_tools::schemas::{Decoded, Decoder, Part};
use serde::{Deserialize, Serialize};

use super::filter::{Filter, fields};
use super::transactions::Status;
use crate::records::batch::BatchHeader;
use crate::records::record::Record;

/// Maximum number of headers, and of columns.
const HEADERS: usize = 100;
const COLUMNS: usize = 12;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct RowQuery {
    key_as: Reading,
    value_as: Reading,
    /// Paths of fields in the value, separated by commas.
    columns: String,
}

/// How a key or value is read.
#[derive(Clone, Copy, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum Reading {
    /// By its schema or its topic, or as an integer if it can be no text.
    #[default]
    Auto,
    Integer,
    Float,
}

impl Reading {
    /// The name of the type, and the number, as Java's serializers write them.
    fn number(self, bytes: &[u8]) -> Option<(&'static str, String)> {
        let is_integer = self == Self::Integer || matches!(bytes, [0 | 255, _, _, _, ..]);
        Some(match (self, bytes.len()) {
            (Self::Float, 4) => ("float", f32::from_be_bytes(*bytes.first_chunk()?).to_string()),
            (Self::Float, 8) => ("double", f64::from_be_bytes(*bytes.first_chunk()?).to_string()),
            _ if self == Self::Float || !is_integer => return None,
            (_, 2) => ("int16", i16::from_be_bytes(*bytes.first_chunk()?).to_string()),
            (_, 4) => ("int32", i32::from_be_bytes(*bytes.first_chunk()?).to_string()),
            (_, 8) => ("int64", i64::from_be_bytes(*bytes.first_chunk()?).to_string()),
            _ => return None,
        })
    }
}

#[derive(Default, Serialize)]
pub struct Row {
    partition: i32,
    pub offset: i64,
    /// Milliseconds since 1970.
    pub time: i64,
    key: Option<Field>,
    value: Option<Field>,
    headers: Vec<(Field, Option<Field>)>,
    /// The number of all its headers.
    header_count: usize,
    columns: Vec<Option<Field>>,
    /// Why the batch that begins here cannot be read.
    pub error: Option<String>,
    /// What became of its transaction, if it has one.
    pub transaction: Option<Status>,
}

/// A key or value, or its first part.
#[derive(Serialize)]
struct Field {
    /// Length of the whole in bytes.
    size: usize,
    base64: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<Box<FieldSchema>>,
    /// The name of a type that needs no schema, and the text.
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded: Option<Box<(&'static str, Self)>>,
}

/// The schema that a key or value names, and either `json` or `error`.
#[derive(Serialize)]
struct FieldSchema {
    /// A number or a GUID.
    id: String,
    format: Option<&'static str>,
    message: Option<String>,
    /// A subject and a version of it that have this schema.
    version: Option<(String, i32)>,
    json: Option<Field>,
    error: Option<String>,
}

/// Makes the rows of the records that pass a filter.
pub struct RowMaker<'q, 's> {
    pub query: &'q RowQuery,
    pub filter: Filter<'q>,
    pub topic: &'q str,
    /// `None` without a registry.
    pub decoder: Option<Decoder<'s>>,
    /// Bytes of each field to return.
    pub room: usize,
    /// Why a record that names a schema was filtered only by its bytes.
    pub undecoded: Option<String>,
}

impl RowMaker<'_, '_> {
    fn internal(&self, record: &Record<'_>) -> [Option<(&'static str, String)>; 2] {
        let decoder = match self.topic {
            "__consumer_offsets" => InternalDecoder::Groups,
            "__transaction_state" => InternalDecoder::Transactions,
            "__share_group_state" => InternalDecoder::ShareState,
            "__remote_log_metadata" => InternalDecoder::RemoteLogMetadata,
            _ => return [None, None],
        };
        <[_; 2]>::from(decoder.decode(record))
            .map(|text| Some(("Kafka's format", String::from_utf8(text?).ok()?)))
    }

    /// `None` if the record does not match.
    pub fn row(&mut self, partition: i32, record: &Record<'_>) -> Option<Row> {
        let [key, value] = self.internal(record);
        let parts = [
            (Part::Key, self.query.key_as, record.key, key),
            (Part::Value, self.query.value_as, record.value, value),
        ];
        let parts = parts.map(|(part, reading, bytes, internal)| {
            let decoder =
                self.decoder.as_mut().filter(|_| reading == Reading::Auto && internal.is_none());
            let by_schema = decoder.and_then(|it| it.decode(record, part));
            if by_schema.as_ref().is_some_and(|it| it.json.is_ok() || it.schema.is_some()) {
                return (by_schema, None);
            }
            // A small integer begins with the same byte as the id of a schema.
            match internal.or_else(|| reading.number(bytes?)) {
                None => (by_schema, None),
                other => (None, other),
            }
        });
        let shown = parts.each_ref().map(|(by_schema, other)| {
            let json = by_schema.as_ref().and_then(|it| it.json.as_ref().ok());
            json.or_else(|| Some(&other.as_ref()?.1)).map(String::as_bytes)
        });
        if !self.filter.matches(record, shown) {
            let mut errors = parts.iter().filter_map(|it| it.0.as_ref()?.json.as_ref().err());
            self.undecoded = self.undecoded.take().or_else(|| Some(errors.next()?.to_string()));
            return None;
        }
        let mut row = Row::new(partition, record, self.room);
        for (field, (by_schema, other)) in [&mut row.key, &mut row.value].into_iter().zip(&parts) {
            let Some(field) = field else { continue };
            field.schema = by_schema.as_ref().map(|it| Box::new(FieldSchema::new(it, self.room)));
            field.decoded = (other.as_ref())
                .map(|(kind, text)| Box::new((*kind, Field::new(text.as_bytes(), self.room))));
        }
        if !self.query.columns.is_empty() {
            row.columns = self.columns(shown[1].or(record.value).unwrap_or_default());
        }
        Some(row)
    }

    fn columns(&self, json: &[u8]) -> Vec<Option<Field>> {
        let columns = self.query.columns.split(',').take(COLUMNS).map(|path| {
            let text = match fields(json, path.trim())[..] {
                [] | ["null"] => return None,
                [one] => serde_json::from_str(one).unwrap_or_else(|_| one.to_owned()),
                ref several => format!("[{}]", several.join(",")),
            };
            Some(Field::new(text.as_bytes(), self.room))
        });
        columns.collect()
    }
}

impl FieldSchema {
    fn new(Decoded { id, schema, json, message }: &Decoded, room: usize) -> Self {
        Self {
            id: id.to_string(),
            message: message.clone(),
            format: schema.as_ref().map(|schema| schema.format()),
            version: schema.as_ref().and_then(|schema| schema.version.clone()),
            json: json.as_ref().ok().map(|json| Field::new(json.as_bytes(), room)),
            error: json.as_ref().err().map(ToString::to_string),
        }
    }
}

impl Row {
    fn new(partition: i32, record: &Record<'_>, room: usize) -> Self {
        let mut for_headers = room;
        let mut header = |bytes: &[u8]| {
            let field = Field::new(bytes, for_headers);
            for_headers = for_headers.saturating_sub(bytes.len());
            field
        };
        let headers = record.headers.iter().take(HEADERS);
        Self {
            partition,
            offset: record.offset.0,
            time: record.timestamp.0,
            key: record.key.map(|key| Field::new(key, room)),
            value: record.value.map(|value| Field::new(value, room)),
            headers: headers.map(|(key, value)| (header(key), value.map(&mut header))).collect(),
            header_count: record.headers.len(),
            ..Self::default()
        }
    }

    pub fn unreadable(partition: i32, batch: &BatchHeader, error: String) -> Self {
        Self {
            partition,
            offset: batch.base_offset.0,
            time: batch.max_timestamp.0,
            error: Some(error),
            ..Self::default()
        }
    }
}

impl Field {
    fn new(bytes: &[u8], room: usize) -> Self {
        let shown = bytes.get(..room).unwrap_or(bytes);
        Self { size: bytes.len(), base64: STANDARD.encode(shown), schema: None, decoded: None }
    }
}
