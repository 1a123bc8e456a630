//! Encodes a key or value with the schema of the topic's recent records, where a subject would mislead.
//!
//! A key's schema id is a part of its bytes, so a newer version makes it another key. And a topic can have
//! encoded records without a subject of its own, as a copy within one registry has.

use ottla_formats::schemas::encoder::Framing;
use ottla_formats::schemas::{Encoder, Part, RegistryClient, RegistryError, SchemaId};
use ottla_schemas::{Format, Notation};

use super::{Choice, Problem, Producer, Result, WritePlan};

/// A schema that recent records have.
pub(super) struct RecentSchema {
    id: SchemaId,
    pub encoder: Encoder,
    /// One of those records has this type. A JSON Schema names none.
    type_name: Option<String>,
}

impl RecentSchema {
    /// Returns `None` for binary data that only begins like this id. Without a payload, the caller vouches for it.
    fn load(
        registry: &RegistryClient<'_>,
        (subject, part): (&str, Part),
        (id, payload): (SchemaId, Option<&[u8]>),
        notation: Notation,
    ) -> Result<Option<Self>, RegistryError> {
        let SchemaId::Number(number) = id else { return Ok(None) };
        let Some(schema) = registry.schema(subject, id)? else { return Ok(None) };
        if payload.is_some_and(|it| schema.check_message(it).is_err() || schema.decode(it).is_err())
        {
            return Ok(None);
        }
        let type_name = payload.and_then(|it| schema.type_of(it));
        let type_name = type_name.filter(|_| schema.format() != Format::Json);
        let encoder = Encoder::of(part, Framing::Registry { id: number }, schema, None);
        Ok(Some(Self { id, encoder: encoder.with_notation(notation), type_name }))
    }

    fn has_type_of(&self, other: &Self) -> bool {
        self.type_name.is_some()
            && (&self.type_name, self.encoder.format())
                == (&other.type_name, other.encoder.format())
    }
}

impl WritePlan<'_> {
    /// Returns the schemas of the topic's recent records, in the order of their ids. If the topic has a
    /// subject, only its earlier versions count.
    pub(super) fn recent_schemas(
        &mut self,
        producer: &mut Producer,
        part: Part,
    ) -> Result<&[RecentSchema]> {
        if self.subjects.recent[part as usize].is_none() {
            let found = self.load_recent_schemas(producer, part)?;
            self.subjects.recent[part as usize] = Some(found);
        }
        Ok(self.subjects.recent[part as usize].as_deref().unwrap_or_default())
    }

    fn load_recent_schemas(
        &mut self,
        producer: &mut Producer,
        part: Part,
    ) -> Result<Vec<RecentSchema>> {
        let has_subject = self.subjects.has(&self.topic.name, part);
        let (subject, mut found) = (part.subject(&self.topic.name), Vec::new());
        if self.subjects.registry.is_none() {
            return Ok(found);
        }
        for (&id, payload) in &self.topic.recent(producer)?.ids[part as usize] {
            let Some(registry) = &self.subjects.registry else { break };
            let payload = payload.as_deref().filter(|_| !has_subject);
            let is_latest = || {
                let latest = registry.version(&subject, None);
                latest.is_ok_and(|it| it.id.map(SchemaId::Number) == Some(id))
            };
            if payload.is_some() || has_subject && !is_latest() && registry.is_version(&subject, id)
            {
                match RecentSchema::load(
                    registry,
                    (&subject, part),
                    (id, payload),
                    self.options.notation,
                ) {
                    Ok(schema) => found.extend(schema),
                    Err(error) => self.subjects.fail(error),
                }
            }
        }
        Ok(found)
    }

    /// Returns the position among [`Self::recent_schemas`] of the one that encodes this text, or `None` if
    /// the topic's subjects decide.
    pub(super) fn choose_recent_schema(
        &mut self,
        producer: &mut Producer,
        part: Part,
        own_type: Option<&str>,
        text: &[u8],
    ) -> Result<Option<usize>> {
        let has_subject = self.subjects.has(&self.topic.name, part);
        if has_subject && part == Part::Value || self.recent_schemas(producer, part)?.is_empty() {
            return Ok(None);
        }
        let recent = self.topic.recent(producer)?;
        let is_mixed = recent.has_plain[part as usize];
        let has_one_id = !is_mixed && recent.ids[part as usize].len() == 1;
        let (topic, subjects) = (&self.topic.name, &mut self.subjects);
        let type_name = own_type.or(self.options.types[part as usize].as_deref());
        let all = subjects.recent[part as usize].iter().flatten().enumerate();
        let suited = Vec::from_iter(
            all.filter(|(_, it)| type_name.is_none_or(|name| it.encoder.has_type(name))),
        );
        let Some((&(position, newest), others)) = suited.split_last() else { return Ok(None) };
        if !(part == Part::Key && has_one_id && newest.encoder.fits(text, type_name)) {
            let has_subject_of_type =
                type_name.zip(subjects.registry.as_ref()).is_some_and(|(name, registry)| {
                    matches!(subjects.types.get(registry, topic, part, name), Ok(Some(_)))
                });
            if has_subject || has_subject_of_type {
                return Ok(None);
            }
            // Consumers read any version of a value's type, but each version of a key is another key.
            if is_mixed || others.iter().any(|(_, it)| part == Part::Key || !it.has_type_of(newest))
            {
                let state =
                    if is_mixed { "only some have a schema" } else { "they have several schemas" };
                self.findings.refuse(Problem::UnknownSchema(part), || {
                    format!("the topic's recent {}s do not show how to encode this one, because {state}", part.name())
                })?;
                return Ok(None);
            }
        }
        self.findings.choose(Choice::RecentSchema(part, newest.id));
        Ok(Some(position))
    }
}
