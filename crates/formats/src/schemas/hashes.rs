//! Says which schema the id in a record stands for, so that an export can be restored wherever the id
//! means the same.

use ottla_client::producer::NewRecord;
use ottla_schemas::Patterns;
use ottla_types::SortedMap;

use super::{Part, RegistryClient, RegistryError, SchemaId};
use crate::json_lines::add_field;

/// This takes the place of a hash if the bytes only begin like a schema id.
pub const NO_SCHEMA: &str = "none";
/// Binary data can look like a new id in each record, so only this many ids are looked up.
const MAX_IDS: usize = 1000;
/// Keys of eight bytes are not looked up once this many have turned out to be numbers.
const MAX_NUMBERS: usize = 10;

/// The hashes of the schemas that the records of an export have.
pub struct SchemaHashes<'r> {
    /// It is dropped when it fails, so that an export does not wait for it again.
    registry: Option<RegistryClient<'r>>,
    known: SortedMap<String, SortedMap<(Part, SchemaId), Option<String>>>,
    count: usize,
    numbers: usize,
}

impl<'r> SchemaHashes<'r> {
    /// The registry must be the one that belongs to the records' cluster.
    pub fn new(registry: RegistryClient<'r>) -> Self {
        Self { registry: Some(registry), known: SortedMap::new(), count: 0, numbers: 0 }
    }

    /// Adds the hash of this part's schema to the record's line of JSON, with which `out` ends.
    pub fn append(&mut self, topic: &str, part: Part, record: &NewRecord<'_>, out: &mut Vec<u8>) {
        if let Some(hash) = self.of(topic, part, record) {
            add_field(part, "schema_hash", hash, out);
        }
    }

    /// Returns the hash of this part's schema, or `None` if it has no id or the registry does not tell.
    fn of(&mut self, topic: &str, part: Part, record: &NewRecord<'_>) -> Option<&str> {
        let (id, payload) = part.likely_id(record)?;
        let is_known = self.known.get(topic).is_some_and(|it| it.contains_key(&(part, id)));
        let is_long =
            part == Part::Key && record.key.is_some_and(|it| it.len() == size_of::<i64>());
        if !is_known && self.count < MAX_IDS && !(is_long && self.numbers >= MAX_NUMBERS) {
            let hash = look_up(self.registry.as_ref()?, &part.subject(topic), id, &payload);
            self.numbers += usize::from(is_long && hash == Ok(None));
            self.registry.take_if(|_| hash.as_ref().is_err_and(RegistryError::is_outage));
            self.known.entry(topic.to_owned()).or_default().insert((part, id), hash.ok().flatten());
            self.count += 1;
        }
        self.known.get(topic)?.get(&(part, id))?.as_deref()
    }
}

/// A registry that neither has the topic's subject nor reads the record may be another cluster's.
fn look_up(
    registry: &RegistryClient<'_>,
    subject: &str,
    id: SchemaId,
    payload: &[u8],
) -> Result<Option<String>, RegistryError> {
    let has_subject = || registry.versions(subject).is_ok();
    let found = match registry.by_id(id, Some(subject)) {
        Err(RegistryError::Refused { status: 404, .. }) => {
            return Ok(has_subject().then(|| NO_SCHEMA.to_owned()));
        }
        found => found?,
    };
    let fits = registry.load(&found)?.0.mismatch(payload, &mut Patterns::default()).is_none();
    (fits || has_subject()).then(|| registry.hash_of(&found)).transpose()
}
