//! Encodes records on their way into a topic, and warns of those that its consumers cannot read.

use ottla_client::producer::NewRecord;
use ottla_schemas::json::Node;
use ottla_schemas::{Format, Schema};

use super::{Encoder, Part, RegistryClient, RegistryError, SchemaId};

/// Binary data can look like a new id in each record.
const MAX_QUESTIONS: usize = 10;
/// In eight bytes, an id from this one on is taken for the start of a number.
const MAX_LIKELY_ID: i32 = 10_000;

pub struct Encoding<'t> {
    encoders: Vec<Encoder>,
    /// Larger records are refused by the caller's producer.
    max_bytes: usize,
    topic: String,
    /// The registry to ask about the topic's own subjects, until it fails.
    adviser: Option<RegistryClient<'t>>,
    /// The ids that it was asked about; `None` for a part without one.
    asked: Vec<(Part, Option<SchemaId>)>,
    /// Why the adviser could not say whether a subject exists. The caller may take it.
    pub adviser_error: Option<RegistryError>,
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
            topic: topic.into(),
            adviser,
            asked: Vec::new(),
            adviser_error: None,
        }
    }

    pub fn encodes(&self, part: Part) -> bool {
        self.encoder(part).is_some()
    }

    /// Fails if the records of an Avro container with this schema would change.
    pub fn check_container(&self, writer: &Schema) -> Result<(), String> {
        let mut encoders = self.encoders.iter().filter(|it| it.part() == Part::Value);
        encoders.try_for_each(|it| it.schema.check_conversion(writer)).map_err(|it| it.to_string())
    }

    /// Returns the encoder for this part of the records, if there is one.
    pub fn encoder(&self, part: Part) -> Option<&Encoder> {
        self.encoders.iter().find(|encoder| encoder.part() == part)
    }

    /// Replaces JSON by bytes, which `buffers` keep. Returns warnings, each kind only once.
    pub fn apply<'r>(
        &mut self,
        record: &mut NewRecord<'r>,
        buffers: &'r mut [Vec<u8>; 2],
    ) -> Result<Vec<String>, String> {
        let mut warnings = self.encode(record, buffers)?;
        warnings
            .extend([Part::Value, Part::Key].into_iter().filter_map(|it| self.advice(it, record)));
        Ok(warnings)
    }

    /// Does the same without asking the registry. Returns only the doubts about single fields.
    pub fn encode<'r>(
        &self,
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
        Ok(warnings)
    }

    fn stays_too_large(&self, json: &[u8]) -> bool {
        let stored_len =
            || Some(Node::parse_to_print(str::from_utf8(json).ok()?).ok()?.print().len());
        json.len() > self.max_bytes && stored_len().is_none_or(|len| len > self.max_bytes)
    }

    /// Returns the schema id that this part has brought along, unless it is encoded here.
    pub fn kept_id(&self, part: Part, record: &NewRecord<'_>) -> Option<SchemaId> {
        let (id, _) = part.split(record).filter(|_| !self.encodes(part))?;
        // Timestamps and other large 64-bit numbers begin like a high id.
        let may_be_number = matches!(id, SchemaId::Number(MAX_LIKELY_ID..))
            && part.of(record).is_some_and(|bytes| bytes.len() == size_of::<i64>());
        (!may_be_number).then_some(id)
    }

    /// Returns true if the schema id in this part may be kept, although the record is not known to come from
    /// this cluster. In a copy it never may: two clusters often have the same subject with the same id, and
    /// the other schema can even fit the bytes.
    pub fn may_keep_id(&self, part: Part, record: &NewRecord<'_>, is_copy: bool) -> bool {
        let can_read = || {
            let (registry, (id, payload)) = self.adviser.as_ref().zip(part.split(record))?;
            registry.can_read(&format!("{}-{}", self.topic, part.name()), id, &payload)
        };
        !is_copy && can_read() != Some(false)
    }

    /// Returns why the topic's consumers may not be able to read this part. Each reason is given only once.
    pub fn advice(&mut self, part: Part, record: &NewRecord<'_>) -> Option<String> {
        let bytes = part.of(record)?;
        // Such a record is never written, and may not have been encoded.
        if bytes.len() > self.max_bytes {
            return None;
        }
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
            self.adviser_error = Some(error).filter(|it| !it.is_missing());
            return None;
        }
        let Some((id, payload)) = framed else {
            let option = if part == Part::Key { "--key-subject" } else { "--subject" };
            return Some(format!(
                "the {name} lacks the schema that the registry has for this topic, so \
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
