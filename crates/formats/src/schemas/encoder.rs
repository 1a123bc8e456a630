//! Turns JSON into keys or values with a schema.

use std::cell::RefCell;

use ottla_client::producer::NewRecord;
use ottla_schemas::{DoubtKind, Encoded, Format, Notation, Schema, SchemaError};

use super::client::invalid;
use super::file::outermost_message;
use super::wire::MAGIC_ID;
use super::{Part, RegistryClient, RegistryError, SchemaFile};

/// In place of a message: the one that is no part of another, and an error if there are several.
pub const OUTERMOST: &str = "*";

/// Encodes one part of records with one version of a subject, or with a file.
pub struct Encoder {
    part: Part,
    framing: Framing,
    pub(super) schema: Schema,
    message: Option<String>,
    /// No message is named, and a record could be any of these.
    rival_types: Vec<String>,
    notation: Notation,
    /// Each kind gets one warning.
    doubted: RefCell<Vec<DoubtKind>>,
}

pub enum Framing {
    /// The schema's id comes first, as Confluent's deserializers expect.
    Registry { id: i32 },
    /// Nothing comes first, not even Protobuf's message indexes.
    File { name: String, index_bytes: usize },
}

impl Encoder {
    /// By default it uses the latest version, and of Protobuf the first message.
    pub fn new(
        registry: &RegistryClient<'_>,
        part: Part,
        subject: &str,
        version: Option<i32>,
        message: Option<&str>,
    ) -> Result<Self, RegistryError> {
        let found = registry.version(subject, version)?;
        let id = found.id.ok_or_else(|| invalid("the registry has not told the schema's id"))?;
        let (schema, _) = registry.load(&found)?;
        let message = match message {
            Some(OUTERMOST) => {
                outermost_message(&schema).map_err(|it| invalid(&format!("{subject}: {it}")))?
            }
            message => message.map(str::to_owned),
        };
        Ok(Self::of(part, Framing::Registry { id }, schema, message))
    }

    pub fn from_file(part: Part, file: SchemaFile) -> Self {
        let framing = Framing::File { name: file.name, index_bytes: file.indexes.len() };
        Self::of(part, framing, file.schema, file.message)
    }

    pub fn of(part: Part, framing: Framing, schema: Schema, message: Option<String>) -> Self {
        let rival_types =
            Some(schema.likely_types()).filter(|it| it.len() > 1 && message.is_none());
        Self {
            rival_types: rival_types.unwrap_or_default(),
            part,
            framing,
            schema,
            message,
            notation: Notation::Plain,
            doubted: RefCell::default(),
        }
    }

    pub fn with_notation(self, notation: Notation) -> Self {
        Self { notation, ..self }
    }

    /// Returns the types that this JSON fits, if the schema has several and none was named. If it fits
    /// `usual`, no other is tried.
    pub fn fitting_types(&self, json: &[u8], usual: Option<&str>) -> Vec<&str> {
        let json = str::from_utf8(json).unwrap_or_default();
        let fits = |name: &&str| self.schema.encode_type(json, name, self.notation).is_ok();
        let all = self.rival_types.iter().map(String::as_str);
        match all.clone().find(|name| Some(*name) == usual && fits(name)) {
            Some(name) => vec![name],
            None => all.filter(fits).collect(),
        }
    }

    /// Returns true if the schema has a Protobuf message or an Avro type with this name.
    pub fn has_type(&self, name: &str) -> bool {
        self.schema.has_type(name)
    }

    /// Fails if the records of an Avro container with this schema would change.
    pub fn check_container(&self, writer: &Schema) -> Result<(), String> {
        self.schema.check_conversion(writer).map_err(|error| error.to_string())
    }

    pub fn part(&self) -> Part {
        self.part
    }

    pub fn format(&self) -> Format {
        self.schema.format()
    }

    /// JSON with the schema's fields, to fill in.
    pub fn sample(&self) -> Result<String, String> {
        self.schema.sample(self.message.as_deref()).map_err(|error| error.to_string())
    }

    /// Replaces the JSON in a record by bytes, which `buffer` keeps. Null stays null. Returns warnings
    /// for the user, each only for the first record that it is about.
    pub fn encode<'r>(
        &self,
        record: &mut NewRecord<'r>,
        buffer: &'r mut Vec<u8>,
    ) -> Result<Vec<String>, String> {
        let Some(json) = self.part.of(record) else { return Ok(Vec::new()) };
        let encoded = self.encode_json(self.text(json)?, None);
        self.store(encoded, record, buffer)
    }

    /// Does the same with text that is either JSON or the contents of a string, such as the key `alice`.
    /// `is_string` says which is tried first. `type_name` counts if the schema has such a type.
    pub fn encode_text<'r>(
        &self,
        record: &mut NewRecord<'r>,
        buffer: &'r mut Vec<u8>,
        type_name: Option<&str>,
        is_string: bool,
    ) -> Result<Vec<String>, String> {
        let Some(bytes) = self.part.of(record) else { return Ok(Vec::new()) };
        let encoded = self.encode_either(self.text(bytes)?, type_name, is_string);
        self.store(encoded, record, buffer)
    }

    /// Returns true if [`Self::encode_text`] takes this text.
    pub fn fits(&self, text: &[u8], type_name: Option<&str>) -> bool {
        self.text(text).is_ok_and(|text| self.encode_either(text, type_name, false).is_ok())
            || !self.fitting_types(text, None).is_empty()
    }

    fn encode_either(
        &self,
        text: &str,
        type_name: Option<&str>,
        is_string: bool,
    ) -> Result<Encoded, SchemaError> {
        let as_json = || self.encode_json(text, type_name);
        let as_string = || self.encode_json(&serde_json::Value::from(text).to_string(), type_name);
        let looks_like_json = text.trim_start().starts_with(['{', '[', '"']);
        // Many JSON Schemas describe only objects, but would let any string pass.
        let may_be_string = self.part == Part::Key || self.format() == Format::Avro;
        match is_string {
            true => {
                as_string().or_else(|error| if looks_like_json { as_json() } else { Err(error) })
            }
            false if looks_like_json || !may_be_string => as_json(),
            false => as_json().or_else(|error| as_string().map_err(|_| error)),
        }
    }

    fn text<'t>(&self, bytes: &'t [u8]) -> Result<&'t str, String> {
        str::from_utf8(bytes).map_err(|_| format!("the {} is not UTF-8", self.part.name()))
    }

    fn encode_json(&self, json: &str, type_name: Option<&str>) -> Result<Encoded, SchemaError> {
        // Without message indexes, readers know only the message of the file.
        let is_fixed = matches!(self.framing, Framing::File { .. }) && self.message.is_some();
        let own = type_name.filter(|name| !is_fixed && self.has_type(name));
        match own.or(self.message.as_deref()) {
            Some(name) => self.schema.encode_type(json, name, self.notation),
            None => self.schema.encode_as(json, None, self.notation),
        }
    }

    fn store<'r>(
        &self,
        encoded: Result<Encoded, SchemaError>,
        record: &mut NewRecord<'r>,
        buffer: &'r mut Vec<u8>,
    ) -> Result<Vec<String>, String> {
        let name = self.part.name();
        let mut encoded = encoded.map_err(|error| {
            let schema = match &self.framing {
                Framing::Registry { id } => format!("schema {id}"),
                Framing::File { name, .. } => name.clone(),
            };
            invalid(&format!("the {name} does not fit {schema}: {error}")).to_string()
        })?;
        let payload = encoded.bytes;
        *buffer = match self.framing {
            Framing::Registry { id } => [&[MAGIC_ID][..], &id.to_be_bytes(), &payload].concat(),
            Framing::File { index_bytes, .. } => payload[index_bytes..].to_vec(),
        };
        self.part.set(record, buffer);
        // A copied record can have the id of its old schema there, which readers would prefer.
        record.headers.retain(|(name, _)| *name != self.part.header());
        let mut doubted = self.doubted.borrow_mut();
        encoded.doubts.retain(|doubt| !doubted.contains(&doubt.kind));
        doubted.extend(encoded.doubts.iter().map(|doubt| doubt.kind));
        Ok(encoded.doubts.iter().map(ToString::to_string).collect())
    }
}
