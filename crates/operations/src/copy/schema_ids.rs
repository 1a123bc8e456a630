//! Gives the records of a copy the ids that their schemas have in the target's registry.
//!
//! Any bytes that begin with a zero look like a schema id. So the start of the copy decides whether its keys
//! and its values have schemas at all, and the source's registry decides about each id. An id that the
//! topic's own subject lacks counts only once its schema has read a record.

use ottla_client::producer::NewRecord;
use ottla_formats::schemas::{Copier, Part, SchemaId};
use ottla_schemas::Schema;
use ottla_types::SortedMap;

use super::buffer::RecordBuffer;
use super::{CopyError, Result};
use crate::write::Buffers;

/// Binary data can look like a new schema id in each record, so only this many are remembered.
const MAX_KNOWN_IDS: usize = 10_000;
/// This many keys or values of eight bytes must fit their schemas, or else all of them are numbers.
const TESTED_NUMBERS: usize = 3;

/// The registries of two clusters.
pub struct Registries {
    /// This calls both of them.
    pub copier: Copier,
    /// The source is known to have a registry.
    pub is_expected: bool,
    /// A subject that the target has may get another latest version.
    pub may_extend_subjects: bool,
}

pub(super) struct SchemaIds {
    registries: Registries,
    /// This is the source's topic.
    topic: String,
    /// These parts can have schemas.
    parts: Vec<Part>,
    /// These ids of the source have those in the target, or stand for no schema.
    known: SortedMap<(Part, SchemaId), Option<SchemaId>>,
    /// These ids were looked up. One has its schema while it is in doubt, because no record has fitted that.
    doubtful: SortedMap<(Part, SchemaId), Option<Schema>>,
    /// Some keys of the start get other bytes.
    pub keys_change: bool,
    pub unknown_count: u64,
}

impl SchemaIds {
    /// Looks up the schemas of the start of a copy in both registries, and changes nothing.
    pub fn plan(
        mut registries: Registries,
        topic: &str,
        raw: &[Part],
        start: &RecordBuffer,
    ) -> Result<Self> {
        registries.copier.restart(true, registries.may_extend_subjects);
        let parts = Part::BOTH.into_iter().filter(|part| !raw.contains(part));
        let parts =
            parts.filter(|part| may_have_schemas(&registries, topic, *part, start)).collect();
        let (topic, known, doubtful) = (topic.to_owned(), SortedMap::new(), SortedMap::new());
        let mut ids = Self {
            registries,
            topic,
            parts,
            known,
            doubtful,
            keys_change: false,
            unknown_count: 0,
        };
        if ids.parts.contains(&Part::Key) && ids.has_binary_keys(start)? {
            ids.parts.retain(|part| *part != Part::Key);
        }
        ids.keys_change = ids.rewrite_all(start)?;
        ids.parts.iter().try_for_each(|part| ids.require_known_id(*part, start))?;
        Ok(ids)
    }

    /// A few unknown ids are poison records or binary data, and their exact copy is complete. If most records
    /// have one and no id is known, the registry may be the wrong one, and the copy would lack its schemas.
    fn require_known_id(&self, part: Part, start: &RecordBuffer) -> Result<()> {
        if self.known.iter().any(|((of, _), new_id)| *of == part && new_id.is_some()) {
            return Ok(());
        }
        let records = || start.iter().map(|it| it.record).filter(|it| part.of(it).is_some());
        let ids = records().filter_map(|it| Some(part.likely_id(&it)?.0));
        let mut unknown = ids.filter(|id| self.known.contains_key(&(part, *id)));
        match unknown.next() {
            Some(id) if 2 * (1 + unknown.count()) > records().count() => {
                Err(CopyError::UnknownIds(part, id))
            }
            _ => Ok(()),
        }
    }

    /// Registers the schemas of the start, and lets [`Self::rewrite`] register later ones.
    pub fn register(&mut self, start: &RecordBuffer) -> Result<()> {
        self.registries.copier.restart(false, self.registries.may_extend_subjects);
        self.known.clear();
        self.rewrite_all(start).map(drop)
    }

    /// Returns how many versions were registered, or would be in a dry run.
    pub fn registered(&self) -> usize {
        self.registries.copier.added_count()
    }

    /// Returns true if most keys only begin like an id, so that the others fit their schemas by chance.
    fn has_binary_keys(&mut self, start: &RecordBuffer) -> Result<bool> {
        let (mut fitting, mut others) = (0, 0);
        for copied in start.iter() {
            match self.fits(Part::Key, &copied.record)? {
                Some(true) => fitting += 1,
                Some(false) => others += 1,
                None => {}
            }
        }
        Ok(others > fitting)
    }

    /// Returns whether this part fits the schema of its id, or `None` if that id is not in doubt.
    fn fits(&mut self, part: Part, record: &NewRecord<'_>) -> Result<Option<bool>> {
        let found = part.split(record).filter(|_| part.id_header(record).is_none());
        let Some((id, payload)) = found else { return Ok(None) };
        let reads = |it: &Schema| it.check_message(&payload).is_ok() && it.decode(&payload).is_ok();
        if let Some(schema) = self.doubtful.get(&(part, id)) {
            return Ok(schema.as_ref().map(reads));
        }
        let schema = self.registries.copier.doubtful_schema(&self.topic, part, id);
        let schema = schema.map_err(|error| CopyError::Registry(part, error))?;
        let fits = schema.as_ref().map(reads);
        if self.doubtful.len() < MAX_KNOWN_IDS {
            self.doubtful.insert((part, id), schema);
        }
        Ok(fits)
    }

    /// Returns true if any key gets other bytes.
    fn rewrite_all(&mut self, records: &RecordBuffer) -> Result<bool> {
        let mut keys_change = false;
        for copied in records.iter() {
            let mut buffers = Buffers::default();
            let (key, mut record) = (copied.record.key, copied.record);
            self.rewrite(&mut record, &mut buffers)?;
            keys_change |= record.key != key;
        }
        self.unknown_count = 0;
        Ok(keys_change)
    }

    /// Replaces the ids of the key and the value. `buffers` keep the new bytes.
    pub fn rewrite<'r>(
        &mut self,
        record: &mut NewRecord<'r>,
        buffers: &'r mut Buffers,
    ) -> Result<()> {
        for (part, buffer) in Part::BOTH.into_iter().zip(buffers) {
            let Some((id, _)) = part.split(record).filter(|_| self.parts.contains(&part)) else {
                continue;
            };
            match self.fits(part, record)? {
                Some(false) => continue,
                Some(true) => _ = self.doubtful.insert((part, id), None),
                None => {}
            }
            match self.new_id(part, id)? {
                Some(new_id) if new_id == id => {}
                Some(new_id) => part.replace_id(record, new_id, buffer),
                None => self.unknown_count += 1,
            }
        }
        Ok(())
    }

    fn new_id(&mut self, part: Part, id: SchemaId) -> Result<Option<SchemaId>> {
        if let Some(known) = self.known.get(&(part, id)) {
            return Ok(*known);
        }
        let copier = &mut self.registries.copier;
        let new_id = copier.copy(&self.topic, part, id).map_err(|error| {
            let subject = copier.protected_subject.take();
            subject.map_or(CopyError::Registry(part, error), CopyError::ProtectedSubject)
        })?;
        if new_id.is_none() && copier.is_taken(id) {
            return Err(CopyError::ForeignId(part, id));
        }
        if self.known.len() < MAX_KNOWN_IDS {
            self.known.insert((part, id), new_id);
        }
        Ok(new_id)
    }
}

/// Returns false if the keys or values at the start are numbers or other binary data.
fn may_have_schemas(
    registries: &Registries,
    topic: &str,
    part: Part,
    start: &RecordBuffer,
) -> bool {
    let records = || start.iter().map(|it| it.record).filter(|it| part.of(it).is_some());
    let (count, with_ids) =
        (records().count(), records().filter(|it| part.split(it).is_some()).count());
    if count == 0 {
        return true;
    }
    // Java writes a long or a double as eight bytes, and a short Avro record can have as many.
    if records().all(|it| part.of(&it).is_some_and(|bytes| bytes.len() == size_of::<i64>())) {
        let fits = |(id, payload): (_, std::borrow::Cow<'_, [u8]>)| {
            registries.copier.source_reads(topic, part, id, &payload)
        };
        let mut tested = records().step_by(count.div_ceil(TESTED_NUMBERS));
        return with_ids == count && tested.all(|it| part.split(&it).is_some_and(fits));
    }
    registries.is_expected || 2 * with_ids > count
}
