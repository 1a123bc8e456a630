//! Turns JSON into keys or values with a schema.

use std::cell::RefCell;

use ottla_client::producer::NewRecord;
use ottla_schemas::{DoubtKind, Format, Notation, Schema};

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
        Self {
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

    /// The first message of a Protobuf schema, if it is used for lack of a name and another is as likely.
    pub fn assumed_message(&self) -> Option<String> {
        let first = self.schema.message_of(&[0]).filter(|_| self.message.is_none())?;
        (self.schema.root_messages() != [first.as_str()]).then_some(first)
    }

    /// Returns the assumed message and another one, if this JSON fits both.
    pub fn rival_messages(&self, json: &[u8]) -> Option<[String; 2]> {
        let (first, json) = (self.assumed_message()?, str::from_utf8(json).ok()?);
        let fits = |name: &str| self.schema.encode_as(json, Some(name), self.notation).is_ok();
        let other = self.schema.root_messages().into_iter().find(|it| *it != first && fits(it))?;
        fits(&first).then_some([first, other])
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
        let name = self.part.name();
        let field = if self.part == Part::Key { &mut record.key } else { &mut record.value };
        let Some(json) = *field else { return Ok(Vec::new()) };
        let json = str::from_utf8(json).map_err(|_| format!("the {name} is not UTF-8"))?;
        let encoded = self.schema.encode_as(json, self.message.as_deref(), self.notation);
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
        *field = Some(buffer);
        // A copied record can have the id of its old schema there, which readers would prefer.
        record.headers.retain(|(name, _)| *name != self.part.header());
        let mut doubted = self.doubted.borrow_mut();
        encoded.doubts.retain(|doubt| !doubted.contains(&doubt.kind));
        doubted.extend(encoded.doubts.iter().map(|doubt| doubt.kind));
        Ok(encoded.doubts.iter().map(ToString::to_string).collect())
    }
}
