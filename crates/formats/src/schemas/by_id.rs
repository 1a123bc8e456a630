//! The keys and values of a topic in a seed folder, each with the schema that its own id names.
//!
//! The export keeps a record as JSON only if [`SchemasById::encode`] gives its bytes back, and the loader
//! calls the same function. So the two cannot disagree.

use std::rc::Rc;

use ottla_client::producer::NewRecord;
use ottla_schemas::{DoubtKind, Patterns};
use ottla_system::sys::clock::SystemClock;

use super::client::{context_of, invalid};
use super::decoder::WriterSchema;
use super::wire::{MAGIC_ID, take_id};
use super::{Decoder, Part, RegistryClient, RegistryError, SchemaId};
use crate::reader::{JsonRecord, SchemaField};

/// Kafka Streams appends to a key its window's start, and a sequence number or the session's end.
const WINDOW_BYTES: [usize; 3] = [8, 12, 16];

pub struct SchemasById<'r> {
    /// For its cache, which has limits.
    decoder: Decoder<'r>,
    patterns: Patterns,
    /// `TOPIC-key` and `TOPIC-value`, if they exist.
    subjects: [Option<String>; 2],
    /// Each kind of doubt gets one warning, and so do ids of other subjects.
    doubted: Vec<DoubtKind>,
    has_told_of_subject: bool,
}

impl<'r> SchemasById<'r> {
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

    /// Replaces the JSON of the parts that have a [`SchemaField`] by bytes. Returns warnings.
    pub fn encode(&mut self, json: &mut JsonRecord) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        for part in Part::BOTH {
            let Some(field) = &json.schemas[part as usize] else { continue };
            let encoded = self.encode_part(part, field, &json.record(), &mut warnings);
            json.set_encoded(part, encoded.map_err(|reason| invalid(&reason).to_string())?);
        }
        Ok(warnings)
    }

    fn encode_part(
        &mut self,
        part: Part,
        SchemaField { id, details }: &SchemaField,
        record: &NewRecord<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Vec<u8>, String> {
        let name = part.name();
        let writer = self.schema(part, *id)?;
        let json = str::from_utf8(part.of(record).unwrap_or_default())
            .map_err(|_| format!("the {name} is not UTF-8"))?;
        let encoded = writer.schema.encode_editable(json, details, &mut self.patterns);
        let encoded =
            encoded.map_err(|error| format!("the {name} does not fit schema {id}: {error}"))?;
        for doubt in encoded.doubts {
            if !self.doubted.contains(&doubt.kind) {
                self.doubted.push(doubt.kind);
                warnings.push(doubt.to_string());
            }
        }
        // A line from another folder can fit this one's schema with the same id by chance.
        if let (Some(own), Some((subject, _))) = (&self.subjects[part as usize], &writer.version)
            && subject[context_of(subject).len()..] != *own
            && !std::mem::replace(&mut self.has_told_of_subject, true)
        {
            warnings.push(format!(
                "schema {id} of the {name} is a version of {subject}, not of {own}. An id from another \
                 registry stands for another schema"
            ));
        }
        framed(part, *id, part.id_header(record), encoded.bytes)
    }

    /// `None` if that part names no schema. The JSON may not give the same bytes back.
    pub fn decode(
        &mut self,
        part: Part,
        record: &NewRecord<'_>,
    ) -> Option<Result<(String, SchemaField), String>> {
        let (id, payload) = part.split(record)?;
        Some(self.schema(part, id).and_then(|writer| {
            let decoded = writer.schema.decode_editable(&payload, &mut self.patterns);
            let (json, details) = decoded.map_err(|error| format!("schema {id}: {error}"))?;
            Ok((json, SchemaField { id, details }))
        }))
    }

    /// A warning if that part has the id of a known schema, but was not written with it.
    pub fn mismatch(&mut self, part: Part, record: &NewRecord<'_>) -> Option<String> {
        let (id, payload) = part.split(record)?;
        // A number of eight bytes, as many keys are, begins like an id.
        let may_be_number = part.of(record).is_some_and(|bytes| bytes.len() == size_of::<i64>());
        if may_be_number && self.subjects[part as usize].is_none() {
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

    fn schema(&mut self, part: Part, id: SchemaId) -> Result<Rc<WriterSchema>, String> {
        self.decoder.schema(part, id).map_err(|error| match error {
            RegistryError::Refused { status: 404, .. } => {
                format!("the folder lacks schema {id}, or one that it refers to")
            }
            error => format!("schema {id}: {error}"),
        })
    }
}

/// Puts the id in front, unless the record has it in a header. Readers prefer that, so it must agree.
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
