//! Encodes records on their way into a topic, and warns of those that its consumers cannot read.

use ottla_schemas::Format;
use ottla_schemas::json::Node;

use super::{Encoder, Part, RegistryClient, RegistryError};
use crate::client::producer::NewRecord;

pub struct Encoding<'t> {
    encoders: Vec<Encoder>,
    /// Larger records are refused by the caller's producer.
    max_bytes: usize,
    /// The topic's own subject, and the registry to ask about it.
    subject: String,
    adviser: Option<RegistryClient<'t>>,
    /// It is asked about the first value with a schema's id, and the first without.
    has_asked: [bool; 2],
}

impl<'t> Encoding<'t> {
    pub fn new(
        encoders: Vec<Encoder>,
        max_bytes: usize,
        topic: &str,
        adviser: Option<RegistryClient<'t>>,
    ) -> Self {
        Self {
            encoders,
            max_bytes,
            subject: format!("{topic}-value"),
            adviser,
            has_asked: [false; 2],
        }
    }

    pub fn encodes_values(&self) -> bool {
        self.encoders.iter().any(|encoder| encoder.part() == Part::Value)
    }

    /// Replaces JSON by bytes, which `buffers` keep. Returns warnings, each kind only once.
    pub fn apply<'r>(
        &mut self,
        record: &mut NewRecord<'r>,
        buffers: &'r mut [Vec<u8>; 2],
    ) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        for (encoder, buffer) in self.encoders.iter().zip(buffers) {
            let json = if encoder.part() == Part::Key { record.key } else { record.value };
            // A JSON Schema is checked on a tree, which is not built for a record that cannot be sent.
            if encoder.format() == Format::Json && json.is_some_and(|it| self.stays_too_large(it)) {
                return Ok(warnings);
            }
            warnings.extend(encoder.encode(record, buffer)?);
        }
        warnings.extend(self.advice(record));
        Ok(warnings)
    }

    fn stays_too_large(&self, json: &[u8]) -> bool {
        let stored_len = || Some(Node::parse(str::from_utf8(json).ok()?).ok()?.to_string().len());
        json.len() > self.max_bytes && stored_len().is_none_or(|len| len > self.max_bytes)
    }

    fn advice(&mut self, record: &NewRecord<'_>) -> Option<String> {
        let registry = self.adviser.as_ref().filter(|_| record.value.is_some())?;
        let framed = Part::Value.split(record);
        if std::mem::replace(&mut self.has_asked[usize::from(framed.is_some())], true)
            || framed.is_some() && self.encodes_values()
        {
            return None;
        }
        let subject = &self.subject;
        registry.versions(subject).ok()?;
        let Some((id, payload)) = framed else {
            return Some(format!(
                "the value is written without the schema that the registry has for this topic, so \
                 consumers may fail. `ottla produce --subject {subject}` encodes such values"
            ));
        };
        let is_readable = match registry.by_id(id, Some(subject)) {
            Err(RegistryError::Refused { status: 404, .. }) => false,
            found => registry.load(&found.ok()?).ok()?.0.decode(&payload).is_ok(),
        };
        (!is_readable).then(|| {
            format!(
                "the value cannot be read with schema {id} of this registry, so consumers may fail. \
                 `ottla produce --schemas-from URL` copies the schemas of another registry"
            )
        })
    }
}
