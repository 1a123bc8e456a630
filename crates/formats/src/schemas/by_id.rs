//! Encodes and decodes the keys and values in a seed folder, each with the schema that its own id names.
//!
//! The export writes a record as JSON only if that JSON is encoded to the original bytes again. The loader
//! uses the same function to encode it, so the two cannot disagree.

use std::rc::Rc;

use ottla_client::producer::NewRecord;
use ottla_schemas::{DoubtKind, Patterns};
use ottla_system::sys::clock::SystemClock;

use super::client::{context_of, invalid};
use super::decoder::WriterSchema;
use super::wire::{MAGIC_ID, take_id};
use super::{Decoder, Part, RegistryClient, RegistryError, SchemaId};
use crate::reader::{JsonRecord, SchemaField};

/// An export stores a schema that no subject of the source lists under this prefix, followed by its id.
pub const UNLISTED_SUBJECT_PREFIX: &str = "unlisted-schema-";
/// The lengths of the suffixes that Kafka Streams appends to windowed keys: the start of the window,
/// optionally followed by a sequence number or by the end of the session.
const WINDOW_BYTES: [usize; 3] = [8, 12, 16];

/// Encodes and decodes the records of one topic with the schemas of a seed folder.
pub struct SchemasById<'r> {
    /// Only the decoder's bounded cache of schemas is used.
    decoder: Decoder<'r>,
    patterns: Patterns,
    /// The subjects `TOPIC-key` and `TOPIC-value`, if they exist.
    subjects: [Option<String>; 2],
    /// The kinds of doubtful values that were reported already. Each kind gets only one warning.
    doubted: Vec<DoubtKind>,
    /// True once there was a warning about an id that belongs to another subject.
    has_told_of_subject: bool,
}

impl<'r> SchemasById<'r> {
    /// Creates the codec for a topic. `has_subject` tells whether the registry has a subject.
    pub fn new(
        registry: RegistryClient<'r>,
        topic: &str,
        has_subject: &dyn Fn(&str) -> bool,
    ) -> Self {
        let subject = |part: Part| Some(format!("{topic}-{}", part.name()));
        Self {
            decoder: Decoder::new(registry, topic, SystemClock::shared()),
            patterns: Patterns::default(),
            subjects: Part::BOTH.map(|part| subject(part).filter(|name| has_subject(name))),
            doubted: Vec::new(),
            has_told_of_subject: false,
        }
    }

    /// Encodes the key and the value in place, if they have a [`SchemaField`]. Returns warnings.
    pub fn encode(&mut self, json: &mut JsonRecord) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        for part in Part::BOTH {
            let Some(field) = &json.schemas[part as usize] else { continue };
            let record = json.record();
            let text = str::from_utf8(part.of(&record).unwrap_or_default())
                .map_err(|_| format!("the {} is not UTF-8", part.name()))?;
            let encoded = self.encode_part(part, field, text, &record, &mut warnings);
            json.set_encoded(part, encoded.map_err(|reason| invalid(&reason).to_string())?);
        }
        Ok(warnings)
    }

    /// Encodes `json`, and returns the bytes that it has as the key or value of `record`.
    fn encode_part(
        &mut self,
        part: Part,
        SchemaField { id, details }: &SchemaField,
        json: &str,
        record: &NewRecord<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Vec<u8>, String> {
        let name = part.name();
        let writer = self.schema(part, *id)?;
        let encoded = writer.schema.encode_editable(json, details, &mut self.patterns);
        let encoded =
            encoded.map_err(|error| format!("the {name} does not fit schema {id}: {error}"))?;
        for doubt in encoded.doubts {
            if !self.doubted.contains(&doubt.kind) {
                self.doubted.push(doubt.kind);
                warnings.push(doubt.to_string());
            }
        }
        // A line that was copied from another folder may happen to fit the schema that has its id here.
        if let (Some(own), Some((subject, _))) = (&self.subjects[part as usize], &writer.version)
            && subject[context_of(subject).len()..] != *own
            && !subject.starts_with(UNLISTED_SUBJECT_PREFIX)
            && !self.has_told_of_subject
        {
            self.has_told_of_subject = true;
            warnings.push(format!(
                "schema {id} of the {name} is a version of {subject}, not of {own}. An id from another \
                 registry stands for another schema"
            ));
        }
        framed(part, *id, part.id_header(record), encoded.bytes)
    }

    /// Decodes the key or value to JSON, or returns `None` if it has no schema id. It fails unless loading
    /// that JSON gives the same bytes again. The warnings that such a load gives are added to `warnings`.
    pub fn decode(
        &mut self,
        part: Part,
        record: &NewRecord<'_>,
        warnings: &mut Vec<String>,
    ) -> Option<Result<(String, SchemaField), String>> {
        let (id, payload) = part.split(record)?;
        Some(self.schema(part, id).and_then(|writer| {
            let decoded = writer.schema.decode_editable(&payload, &mut self.patterns);
            let (json, details) = decoded.map_err(|error| format!("schema {id}: {error}"))?;
            let field = SchemaField { id, details };
            let encoded = self.encode_part(part, &field, &json, record, warnings);
            let encoded = encoded.map_err(|reason| invalid(&reason).to_string())?;
            if part.of(record) != Some(&encoded) || !JsonRecord::can_hold(&json) {
                return Err("its JSON would be encoded to other bytes".into());
            }
            Ok((json, field))
        }))
    }

    /// Returns a warning if the key or value has the id of a known schema, but was not written with that schema.
    pub fn mismatch(&mut self, part: Part, record: &NewRecord<'_>) -> Option<String> {
        let (id, payload) = part.split(record)?;
        if self.may_be_number(part, record) {
            return None;
        }
        let writer = self.decoder.schema(part, id).ok()?;
        let reason = writer.schema.mismatch(&payload, &mut self.patterns)?;
        let mut fits_without = |suffix: &usize| {
            let key = payload.len().checked_sub(*suffix).map(|len| &payload[..len]);
            key.is_some_and(|key| writer.schema.mismatch(key, &mut self.patterns).is_none())
        };
        if part == Part::Key && WINDOW_BYTES.iter().any(&mut fits_without) {
            return None;
        }
        let text = format!(
            "the bytes of the {} do not fit schema {id}, so consumers may fail or misread them: \
             {reason}. Later lines are not checked. To edit records, export them with --decode",
            part.name()
        );
        Some(invalid(&text).to_string())
    }

    /// Returns true if a key or value that begins with a known schema id was written with that schema.
    pub fn fits(&mut self, part: Part, record: &NewRecord<'_>) -> bool {
        !self.may_be_number(part, record) && self.mismatch(part, record).is_none()
    }

    /// Many keys are 64-bit numbers, whose first bytes can look like a schema id.
    fn may_be_number(&self, part: Part, record: &NewRecord<'_>) -> bool {
        part.of(record).is_some_and(|bytes| bytes.len() == size_of::<i64>())
            && self.subjects[part as usize].is_none()
    }

    fn schema(&mut self, part: Part, id: SchemaId) -> Result<Rc<WriterSchema>, String> {
        self.decoder.schema(part, id).map_err(|error| match error {
            RegistryError::Refused { status: 404, .. } => {
                format!("the folder lacks schema {id}, or one that it refers to")
            }
            error => format!("schema {id}: {error}"),
        })
    }
}

/// Puts the schema id in front of the payload, unless the record has the id in a header. Deserializers
/// prefer the header, so it must name the same schema.
fn framed(
    part: Part,
    id: SchemaId,
    header: Option<&[u8]>,
    mut payload: Vec<u8>,
) -> Result<Vec<u8>, String> {
    let name = part.name();
    match (header.and_then(take_id), id) {
        (None, SchemaId::Number(id)) => Ok([&[MAGIC_ID][..], &id.to_be_bytes(), &payload].concat()),
        (None, SchemaId::Guid(_)) => {
            Err(format!("a GUID in `{name}_schema` needs the header __{name}_schema_id with it"))
        }
        // Protobuf's message indexes follow the id.
        (Some((named, indexes)), _) if named == id && payload.starts_with(indexes) => {
            payload.drain(..indexes.len());
            Ok(payload)
        }
        (Some(_), _) => Err(format!(
            "the header __{name}_schema_id names another schema or message than `{name}_schema`"
        )),
    }
}
