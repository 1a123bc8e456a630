//! Turns the keys and values of a topic into JSON, and caches their schemas.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_records::record::Record;
use ottla_schemas::{Notation, Schema};
use ottla_system::sys::clock::Clock;
use ottla_types::SortedMap;

use super::client::invalid;
use super::{Part, RegistryClient, RegistryError, SchemaId};

/// The cache keeps so many ids, unknown ones included, and schemas with so much text.
pub const MAX_CACHED_IDS: usize = 1000;
const MAX_CACHED_BYTES: usize = 16 << 20;
/// A look-up that has failed is repeated after this time. After an outage, all look-ups wait for it.
pub const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The schema that a record was written with.
pub struct WriterSchema {
    pub schema: Schema,
    /// A subject and version that have it, if the registry names one that is not deleted.
    pub version: Option<(String, i32)>,
    text_bytes: usize,
}

impl WriterSchema {
    pub fn format(&self) -> &'static str {
        self.schema.format().name()
    }
}

/// A key or value that names a schema.
pub struct Decoded {
    pub id: SchemaId,
    pub schema: Option<Rc<WriterSchema>>,
    pub json: Result<String, RegistryError>,
    /// Only with Protobuf.
    pub message: Option<String>,
    /// This is the record's Protobuf message or Avro type.
    pub type_name: Option<String>,
}

impl Decoded {
    /// Returns true if the schema is missing for another reason than that the registry has no such id.
    pub fn lacks_schema(&self) -> bool {
        self.schema.is_none()
            && !matches!(self.json, Err(RegistryError::Refused { status: 404, .. }))
    }
}

#[derive(Clone)]
struct FailedLookup {
    error: RegistryError,
    retry_at: Duration,
}

type Lookup = Result<Rc<WriterSchema>, FailedLookup>;

pub struct Decoder<'t> {
    registry: RegistryClient<'t>,
    topic: String,
    clock: Arc<dyn Clock>,
    deadline: Option<Duration>,
    notation: Notation,
    rejects_unknown_fields: bool,
    cache: SortedMap<(Part, SchemaId), Lookup>,
    /// The keys of the cache, the oldest first.
    order: VecDeque<(Part, SchemaId)>,
    cached_bytes: usize,
    outage: Option<FailedLookup>,
}

impl<'t> Decoder<'t> {
    pub fn new(registry: RegistryClient<'t>, topic: &str, clock: Arc<dyn Clock>) -> Self {
        Self {
            registry,
            topic: topic.to_owned(),
            clock,
            deadline: None,
            notation: Notation::Plain,
            rejects_unknown_fields: false,
            cache: SortedMap::new(),
            order: VecDeque::new(),
            cached_bytes: 0,
            outage: None,
        }
    }

    /// Decodes nothing after this time. A few bytes of a record can stand for megabytes of JSON.
    pub fn with_time_limit(self, limit: Duration) -> Self {
        Self { deadline: Some(self.clock.monotonic() + limit), ..self }
    }

    pub fn with_notation(self, notation: Notation) -> Self {
        Self { notation, ..self }
    }

    /// Says whether it is an error if a Protobuf record has a field that its schema lacks.
    pub fn reject_unknown_fields(&mut self, rejects: bool) {
        self.rejects_unknown_fields = rejects;
    }

    /// Returns the latest version of the subject `TOPIC-value`, if the registry shows one.
    pub fn latest_value_schema(&self) -> Option<Schema> {
        if self.outage.is_some() {
            return None;
        }
        let latest = self.registry.version(&self.subject(Part::Value), None).ok()?;
        Some(self.registry.load(&latest).ok()?.0)
    }

    /// Returns true if the registry confirms that it has the subject `TOPIC-key` or `TOPIC-value`. Only an
    /// outage is an error, because a user may be allowed to read schemas but not subjects.
    pub fn has_subject(&mut self, part: Part) -> Result<bool, RegistryError> {
        let now = self.clock.monotonic();
        if let Some(failed) = self.outage.as_ref().filter(|it| now < it.retry_at) {
            return Err(failed.error.clone());
        }
        match self.registry.versions(&self.subject(part)) {
            Err(error) if error.is_outage() => {
                let retry_at = self.clock.monotonic() + RETRY_AFTER;
                self.outage = Some(FailedLookup { error: error.clone(), retry_at });
                Err(error)
            }
            versions => Ok(versions.is_ok()),
        }
    }

    fn subject(&self, part: Part) -> String {
        format!("{}-{}", self.topic, part.name())
    }

    /// Changes the notation of the following records, and keeps the cached schemas.
    pub fn set_notation(&mut self, notation: Notation) {
        self.notation = notation;
    }

    /// Forgets the schemas of another topic, whose ids may count in another context.
    pub fn set_topic(&mut self, topic: &str) {
        if self.topic != topic {
            self.topic = topic.to_owned();
            (self.cache, self.order, self.cached_bytes) = Default::default();
        }
    }

    /// `None` if that part is null or names no schema.
    pub fn decode(&mut self, record: &Record<'_>, part: Part) -> Option<Decoded> {
        let (id, payload) = part.split_stored(record)?;
        let schema = self.schema(part, id);
        let json = schema.clone().and_then(|writer| {
            writer.schema.check_message(&payload)?;
            if self.rejects_unknown_fields {
                writer.schema.check_fields(&payload)?;
            }
            let json = writer.schema.decode_as(&payload, self.notation);
            json.map_err(|error| invalid(&error.to_string()))
        });
        let message = schema.as_ref().ok().and_then(|it| it.schema.message_of(&payload));
        let type_name = schema.as_ref().ok().and_then(|it| it.schema.type_of(&payload));
        Some(Decoded { id, schema: schema.ok(), json, message, type_name })
    }

    pub(super) fn schema(
        &mut self,
        part: Part,
        id: SchemaId,
    ) -> Result<Rc<WriterSchema>, RegistryError> {
        let now = self.clock.monotonic();
        if self.deadline.is_some_and(|deadline| now >= deadline) {
            return Err(invalid("the records before it have used up the time for decoding"));
        }
        match (self.cache.get(&(part, id)), &self.outage) {
            (Some(Ok(schema)), _) => Ok(Rc::clone(schema)),
            (Some(Err(failed)), _) | (_, Some(failed)) if now < failed.retry_at => {
                Err(failed.error.clone())
            }
            _ => {
                let lookup = self.fetch(part, id).map(Rc::new).map_err(|error| FailedLookup {
                    error,
                    retry_at: self.clock.monotonic() + RETRY_AFTER,
                });
                self.outage = lookup.clone().err().filter(|failed| failed.error.is_outage());
                self.remember((part, id), lookup.clone());
                lookup.map_err(|failed| failed.error)
            }
        }
    }

    fn fetch(&self, part: Part, id: SchemaId) -> Result<WriterSchema, RegistryError> {
        let found = self.registry.by_id(id, Some(&self.subject(part)))?;
        let (schema, text_bytes) = self.registry.load(&found)?;
        let version = found.subject.zip(found.version).filter(|_| found.deleted != Some(true));
        Ok(WriterSchema { schema, version, text_bytes })
    }

    fn remember(&mut self, key: (Part, SchemaId), lookup: Lookup) {
        let bytes = |lookup: &Lookup| lookup.as_ref().map_or(0, |schema| schema.text_bytes);
        self.cached_bytes += bytes(&lookup);
        // Only failures are replaced, and they count no bytes.
        if self.cache.insert(key, lookup).is_none() {
            self.order.push_back(key);
        }
        while (self.cache.len() > MAX_CACHED_IDS || self.cached_bytes > MAX_CACHED_BYTES)
            && let Some(oldest) = self.order.pop_front()
        {
            self.cached_bytes -= self.cache.remove(&oldest).as_ref().map_or(0, bytes);
        }
    }
}
