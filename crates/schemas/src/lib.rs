//! Schemas of records in Avro, JSON Schema and Protobuf. `[P]`
//!
//! A [`Schema`] prints the text that a registry stores, says why it cannot read the data of another
//! schema, and translates records from and to JSON. All that it refers to is passed in as text: nothing
//! here opens a file or a URL. Schemas and records come from clients, so all work has [`limits`].

mod avro;
mod comparison;
mod editable;
mod fields;
pub mod json;
mod json_schema;
pub mod limits;
mod notation;
mod path;
pub mod project;
mod protobuf;
mod record_types;
mod sample_text;
#[cfg(test)]
mod tests;

use std::fmt;

pub use self::avro::long as avro_long;
pub use self::editable::{EncodingDetails, Style};
pub use self::fields::Presence;
pub use self::json_schema::Patterns;
pub use self::limits::Budget;
pub use self::notation::{Doubt, DoubtKind, Encoded, Notation};

/// The language of a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    #[default]
    Avro,
    Json,
    Protobuf,
}

impl Format {
    /// The `schemaType` of the REST API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// The reverse of [`name`](Self::name); case matters.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Avro, Self::Json, Self::Protobuf].into_iter().find(|format| format.name() == name)
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What a comparison of JSON Schemas assumes about properties that a schema does not list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Records have all that their schema allows.
    Strict,
    /// Records have only the listed ones, and readers ignore others.
    Lenient,
}

/// A schema that another one refers to.
#[derive(Clone, Copy, Debug)]
pub struct Reference<'a> {
    /// Avro's full name, JSON Schema's `$ref` or Protobuf's import path.
    pub name: &'a str,
    pub text: &'a str,
}

/// Why a schema or a record was refused, in words for its author.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaError {
    /// It breaks a rule of its format.
    Invalid(String),
    /// It may be valid, but exceeds one of the [`limits`].
    Limit(String),
}

impl SchemaError {
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid(message.into())
    }

    fn in_reference(mut self, name: &str) -> Self {
        let (Self::Invalid(message) | Self::Limit(message)) = &mut self;
        *message = format!("in the reference {name:.200}: {message}");
        self
    }
}

impl fmt::Display for SchemaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Invalid(message) | Self::Limit(message)) = self;
        f.write_str(message)
    }
}

impl std::error::Error for SchemaError {}

pub(crate) type Result<T, E = SchemaError> = std::result::Result<T, E>;

/// Returns [`SchemaError::Invalid`] with a formatted message.
macro_rules! bail {
    ($($message:tt)*) => {
        return Err($crate::SchemaError::Invalid(format!($($message)*)))
    };
}
pub(crate) use bail;

/// A parsed schema with all that it refers to.
#[derive(Debug)]
pub struct Schema(Parsed);

#[derive(Debug)]
enum Parsed {
    Avro(Box<avro::Schema>),
    Json(Box<json_schema::Schema>),
    Protobuf(Box<protobuf::Schema>),
}

impl Schema {
    /// `references` has the transitive ones too, each before those that use it. A Protobuf schema can
    /// also be a `FileDescriptorProto` in base64.
    pub fn parse(format: Format, text: &str, references: &[Reference<'_>]) -> Result<Self> {
        limits::check_texts(text, references)?;
        Ok(Self(match format {
            Format::Avro => Parsed::Avro(avro::Schema::parse(text, references)?.into()),
            Format::Json => Parsed::Json(json_schema::Schema::parse(text, references)?.into()),
            Format::Protobuf => Parsed::Protobuf(protobuf::Schema::parse(text, references)?.into()),
        }))
    }

    pub fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Json(_) => Format::Json,
            Parsed::Protobuf(_) => Format::Protobuf,
        }
    }

    /// True for an Avro schema whose outermost type is a union.
    pub fn is_union(&self) -> bool {
        matches!(&self.0, Parsed::Avro(schema) if schema.is_union())
    }

    /// The stricter checks for new schemas. One that is already stored stays usable without them.
    pub fn validate(&self) -> Result<()> {
        match &self.0 {
            Parsed::Avro(schema) => schema.validate(),
            Parsed::Json(schema) => schema.validate(),
            Parsed::Protobuf(schema) => schema.validate(),
        }
    }

    /// The text that a registry stores, compares and hashes.
    pub fn text(&self) -> String {
        match &self.0 {
            Parsed::Avro(schema) => schema.text(),
            Parsed::Json(schema) => schema.text(),
            Parsed::Protobuf(schema) => schema.text(),
        }
    }

    /// The stored text under `normalize=true`.
    pub fn normalized(&self) -> String {
        match &self.0 {
            Parsed::Avro(schema) => schema.normalized(),
            Parsed::Json(schema) => schema.normalized(),
            Parsed::Protobuf(schema) => schema.normalized(),
        }
    }

    /// The text for the parameter `format` of the REST API; the stored text for an unknown format.
    pub fn formatted(&self, format: &str) -> String {
        match &self.0 {
            Parsed::Avro(schema) => schema.formatted(format),
            Parsed::Json(schema) => schema.text(),
            Parsed::Protobuf(schema) => schema.formatted(format),
        }
    }

    /// The names of the top-level fields; in Protobuf, those of all outer messages, without oneofs.
    pub fn field_names(&self) -> Vec<String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.field_names(),
            Parsed::Json(schema) => schema.field_names(),
            Parsed::Protobuf(schema) => schema.field_names(),
        }
    }

    /// Says whether the JSON of a record can have a field at a path such as `items.0.sku`.
    pub fn presence(&self, path: &str) -> Presence {
        match &self.0 {
            Parsed::Avro(schema) => schema.presence(path),
            Parsed::Json(schema) => schema.presence(path),
            Parsed::Protobuf(schema) => schema.presence(path),
        }
    }

    /// Why this schema cannot read what was written with `writer`; empty if it can.
    pub fn incompatibilities(
        &self,
        writer: &Self,
        policy: Policy,
        budget: &mut Budget,
    ) -> Result<Vec<String>> {
        match (&self.0, &writer.0) {
            (Parsed::Avro(new), Parsed::Avro(old)) => new.incompatibilities(old, budget),
            (Parsed::Json(new), Parsed::Json(old)) => new.incompatibilities(old, policy, budget),
            (Parsed::Protobuf(new), Parsed::Protobuf(old)) => new.incompatibilities(old, budget),
            _ => Ok(vec![format!(
                "the reader's schema is {}, but the writer's is {}",
                self.format(),
                writer.format()
            )]),
        }
    }

    /// Returns the values that this schema reads with another meaning than `writer` gave them, such as
    /// microseconds that were milliseconds. A registry calls such schemas compatible.
    pub fn changed_meanings(&self, writer: &Self, budget: &mut Budget) -> Result<Vec<String>> {
        match (&self.0, &writer.0) {
            (Parsed::Avro(new), Parsed::Avro(old)) => new.changed_meanings(old, budget),
            _ => Ok(Vec::new()),
        }
    }

    /// A record as JSON. `payload` is what follows the schema's id, with Protobuf's message indexes.
    pub fn decode(&self, payload: &[u8]) -> Result<String> {
        self.decode_as(payload, Notation::Plain)
    }

    /// Takes the first of several Avro records that follow each other, as in a container file.
    pub fn decode_next(&self, records: &mut &[u8]) -> Result<String> {
        let Parsed::Avro(schema) = &self.0 else { bail!("only Avro records tell where they end") };
        schema.decode_next(records)
    }

    /// Fails if JSON that `writer` has decoded would be encoded as another value.
    pub fn check_conversion(&self, writer: &Self) -> Result<()> {
        match (&self.0, &writer.0) {
            (Parsed::Avro(own), Parsed::Avro(writer)) => own.check_conversion(writer),
            _ => Ok(()),
        }
    }

    pub fn decode_as(&self, payload: &[u8], notation: Notation) -> Result<String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.decode(payload, notation),
            Parsed::Json(_) => json_schema::decode(payload),
            Parsed::Protobuf(schema) => schema.decode(payload, notation),
        }
    }

    /// The outer Protobuf messages that are no part of another one; all, if each is.
    pub fn root_messages(&self) -> Vec<String> {
        let Parsed::Protobuf(schema) = &self.0 else { return Vec::new() };
        schema.root_messages()
    }

    /// The bytes that [`encode`](Self::encode) puts in front of this Protobuf message.
    pub fn message_indexes(&self, message: &str) -> Result<Vec<u8>> {
        match &self.0 {
            Parsed::Protobuf(schema) => schema.message_indexes(message),
            _ => bail!("only a Protobuf schema has messages to choose from"),
        }
    }

    /// JSON for a person to fill in. Of a JSON Schema, it can break rules such as `pattern`.
    pub fn sample(&self, message: Option<&str>) -> Result<String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.sample(),
            Parsed::Json(schema) => schema.sample(),
            Parsed::Protobuf(schema) => schema.sample(message),
        }
    }

    /// The name of a record's Protobuf message.
    pub fn message_of(&self, payload: &[u8]) -> Option<String> {
        let Parsed::Protobuf(schema) = &self.0 else { return None };
        schema.message_of(payload)
    }

    /// The reverse of [`decode`](Self::decode). `message` selects a Protobuf message other than the first.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>> {
        self.encode_as(json, message, Notation::Plain).map(|encoded| encoded.bytes)
    }

    pub fn encode_as(
        &self,
        json: &str,
        message: Option<&str>,
        notation: Notation,
    ) -> Result<Encoded> {
        limits::check_record_size(json.len())?;
        match &self.0 {
            Parsed::Protobuf(schema) => schema.encode(json, message).map(Encoded::from),
            _ if message.is_some() => bail!("only a Protobuf schema has messages to choose from"),
            Parsed::Avro(schema) => schema.encode(json, notation, Style::default()),
            Parsed::Json(schema) => schema.encode(json).map(Encoded::from),
        }
    }
}
