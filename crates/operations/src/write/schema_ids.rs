//! Checks the keys and values that are stored as they are: the topic's consumers must be able to read them.

use ottla_formats::dead_letters::origins;
use ottla_formats::key_type::KeyType;
use ottla_formats::schemas::{NO_SCHEMA, Part, SchemaId};
use ottla_types::SortedSet;

use super::{InputRecord, Problem, Producer, Result, WritePlan};

/// Binary data can look like a new schema id in each record, so only this many ids are remembered.
const MAX_KNOWN_IDS: usize = 1000;

/// Adds an id that has been checked. One that is forgotten to make room is checked again.
fn remember<T: Ord>(checked: &mut SortedSet<T>, id: T) {
    if checked.len() >= MAX_KNOWN_IDS {
        *checked = SortedSet::new();
    }
    checked.insert(id);
}

impl WritePlan<'_> {
    pub(super) fn check_stored_bytes(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        part: Part,
    ) -> Result<()> {
        let has_key_type =
            part == Part::Key && self.options.key_type.is_some_and(|it| it != KeyType::String);
        if part.of(&input.record).is_none()
            || has_key_type
            || input.is_encodable(part)
            || self.options.raw.contains(&part)
            || self.options.encoders.iter().any(|it| it.part() == part)
        {
            return Ok(());
        }
        match part.likely_id(&input.record) {
            Some((id, payload)) if !self.options.replaces_ids => {
                self.check_id(producer, input, part, (id, &payload))?;
                self.check_type(producer, input, part, (id, &payload))
            }
            Some((id, payload))
                if self.options.source.as_ref().is_some_and(|it| it.shares_registry) =>
            {
                self.check_type(producer, input, part, (id, &payload))
            }
            Some(_) => Ok(()),
            None => self.check_plain(producer, input, part),
        }
    }

    /// A valid id is right if the topic's subjects have its type, if the topic has such records, or if the
    /// record comes from it.
    fn check_type(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        part: Part,
        (id, payload): (SchemaId, &[u8]),
    ) -> Result<()> {
        let (name, subjects) = (&self.topic.name, &mut self.subjects);
        let source = self.options.source.as_ref().map(|it| it.name.as_str());
        if subjects.compared_ids.contains(&(part, id))
            || source.or_else(|| input.source_topic()) == Some(name.as_str())
            || !subjects.has(name, part)
            || origins(&input.record.headers).iter().any(|it| it.topic == *name)
        {
            return Ok(());
        }
        remember(&mut subjects.compared_ids, (part, id));
        let subject = part.subject(name);
        let Some(registry) = &subjects.registry else { return Ok(()) };
        let Ok(Some(schema)) = registry.schema(&subject, id) else { return Ok(()) };
        let type_name = schema.type_of(payload).unwrap_or_default();
        let has_type = registry.is_version(&subject, id)
            || match subjects.types.get(registry, name, part, &type_name) {
                Ok(found) => found.is_some_and(|(_, it)| it.format() == schema.format()),
                Err(_) => false,
            };
        if has_type || self.topic.recent(producer)?.ids[part as usize].contains_key(&id) {
            return Ok(());
        }
        self.findings.refuse(Problem::OtherSchema(part), || {
            format!(
                "the {} has the schema id {id}, whose type the subject {subject} lacks, so consumers may fail",
                part.name()
            )
        })
    }

    /// Bytes without a schema are right if the topic has such records, or if they come from it.
    fn check_plain(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        part: Part,
    ) -> Result<()> {
        let name = &self.topic.name;
        let source = self.options.source.as_ref().map(|it| it.name.as_str());
        let origin = source.or_else(|| input.source_topic());
        // A copy that brings its subjects along is as mixed as its source.
        if origin == Some(name.as_str()) || self.options.replaces_ids && source.is_none() {
            return Ok(());
        }
        let has_subject = self.subjects.has(name, part);
        self.judge_registry()?;
        let is_dead_letter =
            || origins(&input.record.headers).iter().any(|it| it.topic == self.topic.name);
        if !has_subject && !self.subjects.is_denied() || is_dead_letter() {
            return Ok(());
        }
        if !has_subject {
            return self.judge_denial(producer, part);
        }
        if self.is_plain(producer, part)? {
            return Ok(());
        }
        self.findings.refuse(Problem::MixedSchemas(part), || {
            format!(
                "the {} lacks the schema of the subject {}, so consumers may fail",
                part.name(),
                part.subject(&self.topic.name)
            )
        })
    }

    fn check_id(
        &mut self,
        producer: &Producer,
        input: &InputRecord<'_>,
        part: Part,
        (id, payload): (SchemaId, &[u8]),
    ) -> Result<()> {
        let hash = input.parts[part as usize].schema_hash;
        // Many keys are 64-bit numbers, whose first bytes can look like a schema id.
        let is_long =
            part == Part::Key && input.record.key.is_some_and(|it| it.len() == size_of::<i64>());
        if is_long && hash.is_none() && !self.subjects.has(&self.topic.name, part) {
            return Ok(());
        }
        let known = (part, id, hash.map(str::to_owned));
        if self.subjects.known_ids.contains(&known) {
            return Ok(());
        }
        // Many kinds of files begin with a zero.
        let is_meant_as_id = input.json.is_some() || self.subjects.has(&self.topic.name, part);
        let (subject, registry) = (part.subject(&self.topic.name), self.subjects.registry.as_ref());
        let can_read = || registry?.can_read(&subject, id, payload);
        let is_valid = match hash {
            Some(NO_SCHEMA) => can_read() != Some(true),
            Some(hash) => registry.is_some_and(|registry| {
                let found = registry.by_id(id, Some(&subject));
                found.and_then(|found| registry.hash_of(&found)).is_ok_and(|own| own == hash)
            }),
            // Two clusters often have the same subject with the same id, and the other schema can fit.
            None if input.parts[part as usize].is_exact => false,
            None => !is_meant_as_id || can_read() != Some(false),
        };
        if !is_valid && self.own_source_count(producer.client()).is_none() {
            self.findings.refuse(Problem::ForeignId(part), || {
                format!(
                    "the {} has the schema id {id}, which is not known to mean the same in this cluster",
                    part.name()
                )
            })?;
        }
        remember(&mut self.subjects.known_ids, known);
        Ok(())
    }
}
