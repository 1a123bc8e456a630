//! Encodes records on their way into a topic, and warns of those that its consumers cannot read.

use ottla_client::producer::NewRecord;
use ottla_schemas::json::Node;
use ottla_schemas::{Format, Schema};

use super::{Encoder, Part, RegistryClient, SchemaId};

/// Binary data can look like a new id in each record.
const MAX_QUESTIONS: usize = 10;

pub struct Encoding<'t> {
    encoders: Vec<Encoder>,
    /// Larger records are refused by the caller's producer.
    max_bytes: usize,
    topic: String,
    /// The registry to ask about the topic's own subjects, until it fails.
    adviser: Option<RegistryClient<'t>>,
    /// The ids that it was asked about; `None` for a part without one.
    asked: Vec<(Part, Option<SchemaId>)>,
}

impl<'t> Encoding<'t> {
    pub fn new(
        encoders: Vec<Encoder>,
        max_bytes: usize,
        topic: &str,
        adviser: Option<RegistryClient<'t>>,
    ) -> Self {
        Self { encoders, max_bytes, topic: topic.into(), adviser, asked: Vec::new() }
    }

    pub fn encodes(&self, part: Part) -> bool {
        self.encoders.iter().any(|encoder| encoder.part() == part)
    }

    /// Fails if the records of an Avro container with this schema would change.
    pub fn check_container(&self, writer: &Schema) -> Result<(), String> {
        let mut encoders = self.encoders.iter().filter(|it| it.part() == Part::Value);
        encoders.try_for_each(|it| it.schema.check_conversion(writer)).map_err(|it| it.to_string())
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
        for (part, bytes) in [(Part::Value, record.value), (Part::Key, record.key)] {
            warnings.extend(bytes.and_then(|_| self.advice(part, record)));
        }
        Ok(warnings)
    }

    fn stays_too_large(&self, json: &[u8]) -> bool {
        let stored_len = || Some(Node::parse(str::from_utf8(json).ok()?).ok()?.to_string().len());
        json.len() > self.max_bytes && stored_len().is_none_or(|len| len > self.max_bytes)
    }

    fn advice(&mut self, part: Part, record: &NewRecord<'_>) -> Option<String> {
        let registry = self.adviser.as_ref().filter(|_| self.asked.len() < MAX_QUESTIONS)?;
        let framed = part.split(record);
        let question = (part, framed.as_ref().map(|(id, _)| *id));
        if self.asked.contains(&question) || framed.is_some() && self.encodes(part) {
            return None;
        }
        self.asked.push(question);
        let name = part.name();
        let subject = format!("{}-{name}", self.topic);
        if let Err(error) = registry.versions(&subject) {
            self.adviser.take_if(|_| error.is_outage());
            return None;
        }
        let Some((id, payload)) = framed else {
            let option = if part == Part::Key { "--key-subject" } else { "--subject" };
            return Some(format!(
                "the {name} is written without the schema that the registry has for this topic, so \
                 consumers may fail. To encode it, name the subject ({option} {subject})"
            ));
        };
        (!registry.can_read(&subject, id, &payload)?).then(|| {
            format!(
                "the {name} cannot be read with schema {id} of this registry, so consumers may \
                 fail. `ottla produce --schemas-from URL` copies the schemas of another registry"
            )
        })
    }
}
