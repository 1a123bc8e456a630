//! A record as the page gets it: its bytes, and what they are decoded to.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_formats::dead_letters::Origin;
use ottla_formats::filter::numbers::{float, guess_integer, header_number, integer};
use ottla_formats::filter::undecoded::Attempt;
use ottla_formats::filter::{Filter, MAX_QUERY_BYTES, fields};
use ottla_formats::internal_records::Decoder as InternalDecoder;
use ottla_formats::schemas::{Decoded, Decoder, Part, SchemaFile};
use ottla_records::batch::BatchHeader;
use ottla_records::record::Record;
use ottla_schemas::Notation;
use ottla_system::sys::clock::Clock;
use serde::{Deserialize, Serialize};

use super::origins::origins;
use super::schemas::parse_files;
use super::transactions::Status;
use super::{Refusal, StatusCode};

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
    /// For [`parse_files`].
    key_schema: Option<String>,
    schema: Option<String>,
}

impl RowQuery {
    pub fn check(&self) -> Result<(), Refusal> {
        match self.columns.len() > MAX_QUERY_BYTES {
            true => {
                Err(Refusal::new(StatusCode::BAD_REQUEST, "The columns have more than 16 KiB."))
            }
            false => Ok(()),
        }
    }

    /// Those of keys and of values.
    pub fn files(&self) -> Result<[Option<SchemaFile>; 2], Refusal> {
        Ok([parse_files(self.key_schema.as_deref())?, parse_files(self.schema.as_deref())?])
    }
}

/// Returns the paths in a list of columns.
pub fn paths(columns: &str) -> impl Iterator<Item = &str> {
    columns.split_terminator(',').take(COLUMNS)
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
        match self {
            Self::Auto => guess_integer(bytes),
            Self::Integer => integer(bytes),
            Self::Float => float(bytes),
        }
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
    #[serde(skip_serializing_if = "Vec::is_empty")]
    origins: Vec<Origin>,
    columns: Vec<Option<Field>>,
    /// Why the batch that begins here cannot be read.
    pub error: Option<String>,
    /// What became of its transaction, if it has one.
    pub transaction: Option<Status>,
    /// The first offset of its transaction, while that is open. The page asks once for all its records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction_start: Option<i64>,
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
#[derive(Default, Serialize)]
struct FieldSchema {
    /// A number or a GUID; the name of a schema file.
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<FileUse>,
    format: Option<&'static str>,
    message: Option<String>,
    /// A subject and a version of it that have this schema.
    version: Option<(String, i32)>,
    json: Option<Field>,
    error: Option<String>,
    /// True if the registry has failed, so that a later attempt may succeed.
    outage: bool,
}

/// How a schema file has read a record.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum FileUse {
    Plain,
    /// It has skipped an id, which it cannot write again.
    Framed,
}

/// What a key or value is decoded to.
#[derive(Default)]
struct Content {
    /// Still without its `json`.
    schema: Option<FieldSchema>,
    /// The name of a type that needs no schema.
    kind: Option<&'static str>,
    text: Option<String>,
}

impl Content {
    fn by_schema(mut schema: FieldSchema, json: Result<String, String>) -> Self {
        schema.error = json.as_ref().err().cloned();
        Self { schema: Some(schema), kind: None, text: json.ok() }
    }

    fn by_registry(Decoded { id, schema, json, message, .. }: Decoded) -> Self {
        let schema = FieldSchema {
            id: id.to_string(),
            message,
            format: schema.as_ref().map(|schema| schema.format()),
            version: schema.as_ref().and_then(|schema| schema.version.clone()),
            outage: json.as_ref().is_err_and(|error| error.is_outage()),
            ..FieldSchema::default()
        };
        Self::by_schema(schema, json.map_err(|error| error.to_string()))
    }

    fn shown(&self) -> Option<&[u8]> {
        self.text.as_deref().map(str::as_bytes)
    }

    fn is_protobuf(&self) -> bool {
        self.schema.as_ref().is_some_and(|schema| schema.message.is_some())
    }
}

/// Makes the rows of the records that pass a filter.
pub struct RowMaker<'q, 's> {
    pub query: &'q RowQuery,
    pub filter: Filter,
    pub topic: &'q str,
    /// `None` without a registry.
    pub decoder: Option<Decoder<'s>>,
    /// For keys and values. They come before the registry, and decode nothing after `deadline`.
    pub files: [Option<SchemaFile>; 2],
    pub deadline: Duration,
    pub clock: Arc<dyn Clock>,
    /// Bytes of each field to return.
    pub room: usize,
    /// Why a record that names a schema was filtered only by its bytes.
    pub undecoded: Option<String>,
    /// How the registry has failed, if a record that did not match was searched as bytes because of that.
    pub outage: Option<String>,
    /// How the registry has fared with the key and the value that the filter has read last.
    pub attempts: [Attempt; 2],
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

    fn by_file(&self, file: &SchemaFile, bytes: &[u8]) -> Content {
        let decoded = match self.clock.monotonic() < self.deadline {
            true => file.decode(bytes, Notation::WithDefaults),
            false => Err("the records before it have used up the time for decoding".into()),
        };
        let is_framed = matches!(decoded, Ok((_, true)));
        let schema = FieldSchema {
            id: file.name.clone(),
            file: Some(if is_framed { FileUse::Framed } else { FileUse::Plain }),
            format: Some(file.format()),
            message: file.message.clone(),
            ..FieldSchema::default()
        };
        Content::by_schema(schema, decoded.map(|(json, _)| json))
    }

    fn content(
        &mut self,
        record: &Record<'_>,
        part: Part,
        internal: Option<(&'static str, String)>,
    ) -> Content {
        let (reading, bytes, file) = match part {
            Part::Key => (self.query.key_as, record.key, &self.files[0]),
            Part::Value => (self.query.value_as, record.value, &self.files[1]),
        };
        let uses_schema = reading == Reading::Auto && internal.is_none();
        if uses_schema && let Some((file, bytes)) = file.as_ref().zip(bytes) {
            return self.by_file(file, bytes);
        }
        let decoder = self.decoder.as_mut().filter(|_| uses_schema);
        let decoded = decoder.and_then(|it| it.decode(record, part));
        if uses_schema && self.filter.reads(part) {
            self.note_attempt(record, part, decoded.as_ref());
        }
        // A small integer begins with the same byte as the id of a schema. Only the registry can tell them apart.
        let is_outage = |it: &Decoded| it.json.as_ref().is_err_and(|error| error.is_outage());
        if (internal.is_some() || !decoded.as_ref().is_some_and(is_outage))
            && decoded.as_ref().is_none_or(|it| it.schema.is_none())
            && let Some((kind, text)) = internal.or_else(|| reading.number(bytes?))
        {
            return Content { schema: None, kind: Some(kind), text: Some(text) };
        }
        decoded.map_or_default(Content::by_registry)
    }

    fn note_attempt(&mut self, record: &Record<'_>, part: Part, decoded: Option<&Decoded>) {
        let (may_be_number, has_registry) = (self.filter.takes_numbers(part), decoded.is_some());
        self.attempts[part as usize] =
            Attempt::of(record, part, decoded, may_be_number, &|| has_registry);
        if let Some(Decoded { id, schema: Some(writer), json: Ok(_), .. }) = decoded
            && part == Part::Value
        {
            self.filter.add_schema(Some(*id), &writer.schema);
        }
    }

    /// Shows the filter the topic's own schema, if that decides whether a field is mistyped.
    pub fn consult_schema(&mut self) {
        if !self.filter.needs_subject() {
            return;
        }
        if let Some(file) = &self.files[1] {
            self.filter.add_schema(None, &file.schema);
        } else if let Some(schema) = self.decoder.as_ref().and_then(Decoder::latest_value_schema) {
            self.filter.add_schema(None, &schema);
        }
    }

    /// The key and the value of a record that matches.
    fn matching(&mut self, record: &Record<'_>) -> Option<[Content; 2]> {
        self.attempts = Default::default();
        let [key, value] = self.internal(record);
        let key = self.content(record, Part::Key, key);
        let is_rejected = self.filter.rejects_key(record, key.shown());
        let value =
            if is_rejected { Content::default() } else { self.content(record, Part::Value, value) };
        if !is_rejected
            && self.filter.matches(record, [key.shown(), value.shown()], value.is_protobuf())
        {
            return Some([key, value]);
        }
        for (part, content) in [(Part::Key, &key), (Part::Value, &value)] {
            if let Some(FieldSchema { outage: true, error, .. }) = &content.schema
                && self.filter.reads(part)
            {
                self.outage.clone_from(error);
            }
        }
        if self.undecoded.is_none() {
            self.undecoded = [key, value].into_iter().find_map(|it| it.schema?.error);
        }
        None
    }

    /// Refuses to act on the matches if a failure of the registry may have hidden some.
    pub fn require_all_matches(&self) -> Result<(), Refusal> {
        let Some(error) = &self.outage else { return Ok(()) };
        let reason = format!("The filter needs the schema registry: {error}.");
        Err(Refusal::new(StatusCode::BAD_GATEWAY, reason))
    }

    pub fn matches(&mut self, record: &Record<'_>) -> bool {
        self.filter.is_empty() || self.matching(record).is_some()
    }

    /// `None` if the record does not match.
    pub fn row(&mut self, partition: i32, record: &Record<'_>) -> Option<Row> {
        let [key, value] = self.matching(record)?;
        let mut row = Row::new(partition, record, self.room);
        if !self.query.columns.is_empty() {
            let json = value.shown().or(record.value).unwrap_or_default();
            let field = |text: String| Field::new(text.as_bytes(), self.room);
            row.columns = self.columns(json, value.is_protobuf()).map(|it| it.map(field)).collect();
        }
        for (field, content) in [(&mut row.key, key), (&mut row.value, value)] {
            let Some(field) = field else { continue };
            let text = content.shown().map(|text| Field::new(text, self.room));
            match content.schema {
                Some(schema) => field.schema = Some(Box::new(FieldSchema { json: text, ..schema })),
                None => field.decoded = content.kind.zip(text).map(Box::new),
            }
        }
        Some(row)
    }

    /// Returns the decoded key and value, if they are not shown as stored, and the columns.
    pub fn texts(&mut self, record: &Record<'_>) -> ([Option<String>; 2], Vec<Option<String>>) {
        let [key, value] = self.internal(record);
        let key = self.content(record, Part::Key, key);
        let value = self.content(record, Part::Value, value);
        let json = value.shown().or(record.value).unwrap_or_default();
        let columns = self.columns(json, value.is_protobuf()).collect();
        if self.undecoded.is_none() {
            self.undecoded = [key.schema, value.schema].into_iter().find_map(|it| it?.error);
        }
        ([key.text, value.text], columns)
    }

    fn columns(&self, json: &[u8], is_protobuf: bool) -> impl Iterator<Item = Option<String>> {
        paths(&self.query.columns).map(move |path| match fields(json, path.trim(), is_protobuf)[..]
        {
            [] | ["null"] => None,
            [one] => Some(serde_json::from_str(one).unwrap_or_else(|_| one.to_owned())),
            ref several => Some(format!("[{}]", several.join(","))),
        })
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
        let headers = record.headers.iter().take(HEADERS).map(|(name, value)| {
            let number = value.and_then(|bytes| header_number(name, bytes));
            let decoded =
                number.map(|(kind, text)| Box::new((kind, Field::new(text.as_bytes(), room))));
            (header(name), value.map(|bytes| Field { decoded, ..header(bytes) }))
        });
        Self {
            partition,
            offset: record.offset.0,
            time: record.timestamp.0,
            key: record.key.map(|key| Field::new(key, room)),
            value: record.value.map(|value| Field::new(value, room)),
            headers: headers.collect(),
            header_count: record.headers.len(),
            origins: origins(record),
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
