//! Turns JSON into keys or values that Confluent's deserializers read.

use ottla_schemas::Schema;

use super::client::invalid;
use super::wire::MAGIC_ID;
use super::{Part, RegistryClient, RegistryError};
use crate::client::producer::NewRecord;

/// Encodes one part of records with one version of a subject.
pub struct Encoder {
    part: Part,
    id: i32,
    schema: Schema,
    message: Option<String>,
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
        Ok(Self { part, id, schema, message: message.map(str::to_owned) })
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
            invalid(&format!("the {name} does not fit schema {}: {error}", self.id)).to_string()
        })?;
        *buffer = [&[MAGIC_ID][..], &self.id.to_be_bytes(), &payload].concat();
        *field = Some(buffer);
        // A copied record can have the id of its old schema there, which readers would prefer.
        record.headers.retain(|(name, _)| *name != self.part.header());
        Ok(())
    }
}
