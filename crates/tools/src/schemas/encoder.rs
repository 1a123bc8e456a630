//! Turns JSON into keys or values with a schema.

use ottla_schemas::Schema;

use super::client::invalid;
use super::wire::MAGIC_ID;
use super::{Part, RegistryClient, RegistryError, SchemaFile};
use crate::client::producer::NewRecord;

/// Encodes one part of records with one version of a subject, or with a file.
pub struct Encoder {
    part: Part,
    framing: Framing,
    schema: Schema,
    message: Option<String>,
}

enum Framing {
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
        Ok(Self {
            part,
            framing: Framing::Registry { id },
            schema,
            message: message.map(str::to_owned),
        })
    }

    pub fn from_file(part: Part, file: SchemaFile) -> Self {
        let framing = Framing::File { name: file.name, index_bytes: file.indexes.len() };
        Self { part, framing, schema: file.schema, message: file.message }
    }

    /// JSON with the schema's fields, to fill in.
    pub fn sample(&self) -> Result<String, String> {
        self.schema.sample(self.message.as_deref()).map_err(|error| error.to_string())
    }

    /// Replaces the JSON in a record by bytes, which `buffer` keeps. Null stays null.
    pub fn encode<'r>(
        &self,
        record: &mut NewRecord<'r>,
        buffer: &'r mut Vec<u8>,
    ) -> Result<(), String> {
        let name = self.part.name();
        let field = if self.part == Part::Key { &mut record.key } else { &mut record.value };
        let Some(json) = *field else { return Ok(()) };
        let json = str::from_utf8(json).map_err(|_| format!("the {name} is not UTF-8"))?;
        let payload = self.schema.encode(json, self.message.as_deref()).map_err(|error| {
            let schema = match &self.framing {
                Framing::Registry { id } => format!("schema {id}"),
                Framing::File { name, .. } => name.clone(),
            };
            invalid(&format!("the {name} does not fit {schema}: {error}")).to_string()
        })?;
        *buffer = match self.framing {
            Framing::Registry { id } => [&[MAGIC_ID][..], &id.to_be_bytes(), &payload].concat(),
            Framing::File { index_bytes, .. } => payload[index_bytes..].to_vec(),
        };
        *field = Some(buffer);
        // A copied record can have the id of its old schema there, which readers would prefer.
        record.headers.retain(|(name, _)| *name != self.part.header());
        Ok(())
    }
}
