//! Registers the schemas of records in another registry, and gives the records its ids.

use std::borrow::Cow;

use ottla_client::partitioner::KeyHash;
use ottla_client::producer::NewRecord;
use ottla_schemas::Schema;
use ottla_schemas::limits::MAX_DEPTH;
use ottla_types::{SortedMap, SortedSet};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::client::{context_of, invalid, segment};
use super::{Part, RegistryClient, RegistryError, SchemaId, SchemaVersion};
use crate::escape::visible;

/// Of one copy; references and other versions of their subjects count.
const MAX_SCHEMAS: usize = 10_000;
/// This is the `error_code` of an unknown id. A wrong URL has the same status.
const SCHEMA_NOT_FOUND: u64 = 40403;

type Result<T, E = RegistryError> = std::result::Result<T, E>;

type Registry = RegistryClient<'static>;

/// A `Copier` brings the schemas of records from one registry to another.
pub struct Copier {
    source: Registry,
    target: Registry,
    /// The topic that is written, and the one that the present record comes from.
    topic: String,
    origin: String,
    /// These parts are left as they are.
    raw: Vec<Part>,
    /// What replaces an id, for each subject that it was looked up with.
    ids: SortedMap<(String, SchemaId), SchemaId>,
    /// For each subject of the source, the target's numbers of its versions.
    versions: SortedMap<String, SortedMap<i32, i32>>,
    count: usize,
    /// The schema that was registered last was new to its subject.
    is_added: bool,
    /// Nothing is registered, and a schema that the target lacks gets the id 0.
    is_dry: bool,
    /// These are the subjects and the hashes of the versions that the target lacked.
    added: SortedSet<(String, u32)>,
    /// If this is set, only the subjects in it, which the copy has created, may get versions.
    own_subjects: Option<SortedSet<String>>,
    /// The copy has failed because this subject of the target would get another latest version.
    pub protected_subject: Option<String>,
}

impl Copier {
    pub fn new(source: Registry, target: Registry, topic: &str, raw: Vec<Part>) -> Self {
        let (origin, ids, versions) = Default::default();
        Self {
            source,
            target,
            topic: topic.into(),
            origin,
            raw,
            ids,
            versions,
            count: 0,
            is_added: false,
            is_dry: false,
            added: SortedSet::new(),
            own_subjects: None,
            protected_subject: None,
        }
    }

    /// Forgets what was copied so far, and says what [`Self::copy`] may change from now on.
    pub fn restart(&mut self, is_dry: bool, may_extend_subjects: bool) {
        (self.ids, self.versions, self.count, self.added) = Default::default();
        (self.is_dry, self.own_subjects) = (is_dry, (!may_extend_subjects).then(SortedSet::new));
    }

    /// Returns how many versions were registered, or would be in a dry run.
    pub fn added_count(&self) -> usize {
        self.added.len()
    }

    /// Copies the schema of a key or value of the topic `origin`, and returns its id in the target.
    /// The result is `None` if the source has no such id.
    pub fn copy(&mut self, origin: &str, part: Part, id: SchemaId) -> Result<Option<SchemaId>> {
        origin.clone_into(&mut self.origin);
        let usual = format!("{origin}-{}", part.name());
        match self.find(&usual, id) {
            Err(RegistryError::Refused { code: Some(SCHEMA_NOT_FOUND), .. }) => Ok(None),
            found => self.copy_found(&usual, id, &found?).map(Some),
        }
    }

    /// Returns true if the source has this id, and its schema reads the payload.
    pub fn source_reads(&self, origin: &str, part: Part, id: SchemaId, payload: &[u8]) -> bool {
        self.source.can_read(&format!("{origin}-{}", part.name()), id, payload) == Some(true)
    }

    /// Returns the source's schema with this id if the topic's own subject lacks it, so that binary data may
    /// only begin like the id.
    pub fn doubtful_schema(
        &self,
        origin: &str,
        part: Part,
        id: SchemaId,
    ) -> Result<Option<Schema>> {
        let usual = part.subject(origin);
        match self.source.schema(&usual, id) {
            Err(error) if error.is_outage() => Err(error),
            // A schema that cannot be parsed here can still be copied.
            found => Ok(found.ok().flatten().filter(|_| !self.source.is_version(&usual, id))),
        }
    }

    /// Returns true if the target has a schema with this id.
    pub fn is_taken(&self, id: SchemaId) -> bool {
        self.target.by_id(id, None).is_ok()
    }

    /// Replaces the ids of key and value, if they have any. `buffers` keep the new bytes.
    pub fn rewrite<'r>(
        &mut self,
        origin: Option<&str>,
        record: &mut NewRecord<'r>,
        buffers: &'r mut [Vec<u8>; 2],
    ) -> Result<(), String> {
        origin.unwrap_or(&self.topic).clone_into(&mut self.origin);
        for (part, buffer) in [Part::Key, Part::Value].into_iter().zip(buffers) {
            let name = part.name();
            let Some((id, payload)) = self.split(part, record) else { continue };
            let key = (format!("{}-{name}", self.origin), id);
            if !self.ids.contains_key(&key) {
                let new_id = self.copy_id(&key.0, id, &payload).map_err(|error| {
                    let advice = match error {
                        RegistryError::Refused { status: 409, .. } => {
                            "Lower the subject's compatibility level in the target".to_owned()
                        }
                        _ => format!("If the {name} only seems to have a schema, use --raw {name}"),
                    };
                    visible(&format!("cannot copy schema {id}: {error}. {advice}"))
                })?;
                self.ids.insert(key.clone(), new_id);
            }
            part.replace_id(record, self.ids[&key], buffer);
        }
        Ok(())
    }

    /// True if the id of one of these parts means something else in the target. It registers nothing.
    pub fn changes_ids(&self, origin: &str, record: &NewRecord<'_>, parts: &[Part]) -> bool {
        parts.iter().any(|&part| {
            let Some((id, _)) = self.split(part, record) else { return false };
            let subject = format!("{origin}-{}", part.name());
            let text = |registry: &Registry| registry.by_id(id, Some(&subject)).map(|it| it.schema);
            text(&self.source).is_ok_and(|source| text(&self.target) != Ok(source))
        })
    }

    /// True if the source's schemas read this record, and those of the target do not.
    pub fn needs_source(&self, record: &NewRecord<'_>) -> bool {
        [Part::Key, Part::Value].into_iter().any(|part| {
            let Some((id, payload)) = self.split(part, record) else { return false };
            let subject = format!("{}-{}", self.topic, part.name());
            self.target.can_read(&subject, id, &payload) == Some(false)
                && self.source.can_read(&subject, id, &payload) == Some(true)
        })
    }

    fn split<'r>(&self, part: Part, record: &NewRecord<'r>) -> Option<(SchemaId, Cow<'r, [u8]>)> {
        part.split(record).filter(|_| !self.raw.contains(&part))
    }

    fn find(&self, usual: &str, id: SchemaId) -> Result<Value> {
        self.source.get(&match id {
            SchemaId::Number(_) => format!("/schemas/ids/{id}?subject={}", segment(usual)?),
            SchemaId::Guid(_) => format!("/schemas/guids/{id}"),
        })
    }

    fn copy_id(&mut self, usual: &str, id: SchemaId, payload: &[u8]) -> Result<SchemaId> {
        let found = self.find(usual, id)?;
        // A number of eight bytes can begin like an id, and must not be changed.
        let decoded = self.source.load(&typed(&found)?)?.0.decode(payload);
        decoded.map_err(|error| invalid(&format!("the record does not fit it: {error}")))?;
        self.copy_found(usual, id, &found)
    }

    fn copy_found(&mut self, usual: &str, id: SchemaId, found: &Value) -> Result<SchemaId> {
        let subject = found["subject"].as_str().unwrap_or(usual);
        let copy = self.register(subject, found, 0)?;
        // A version that the source has deleted must not be the latest in the target.
        if self.is_added && copy.version.is_some() && self.is_deleted(subject, found)? {
            self.target.delete(&self.renamed(subject), copy.version)?;
        }
        match (id, copy.guid.and_then(|it| uuid::Uuid::try_parse(&it).ok()), copy.id) {
            (SchemaId::Guid(_), Some(guid), _) => Ok(SchemaId::Guid(guid)),
            (.., Some(id)) => Ok(SchemaId::Number(id)),
            _ => Err(invalid("the registry has not told the new id")),
        }
    }

    /// True if the source has this schema in the subject, but only as a deleted version.
    fn is_deleted(&self, subject: &str, found: &Value) -> Result<bool> {
        let schema = json!({
            "schemaType": typed(found)?.schema_type, "schema": found["schema"],
            "references": found["references"], "metadata": found["metadata"],
            "ruleSet": found["ruleSet"],
        });
        let path = format!("/subjects/{}", segment(subject)?);
        let has = |query: &str| match self.source.post(&format!("{path}{query}"), &schema) {
            Err(RegistryError::Refused { status: 404, .. }) => Ok(false),
            other => other.map(|_| true),
        };
        Ok(!has("")? && has("?deleted=true")?)
    }

    fn copy_version(&mut self, subject: &str, version: i32, depth: usize) -> Result<i32> {
        if let Some(known) = self.versions.get(subject).and_then(|all| all.get(&version)) {
            return Ok(*known);
        }
        let path = format!("/subjects/{}/versions/{version}?deleted=true", segment(subject)?);
        let copy = self.register(subject, &self.source.get(&path)?, depth)?.version.unwrap_or(0);
        self.versions.entry(subject.into()).or_default().insert(version, copy);
        Ok(copy)
    }

    /// Returns the schema as the target has it.
    fn register(&mut self, subject: &str, found: &Value, depth: usize) -> Result<SchemaVersion> {
        self.count += 1;
        if self.count > MAX_SCHEMAS || depth > MAX_DEPTH {
            return Err(invalid("the schemas are too many, or their references too deep"));
        }
        let mut schema = typed(found)?;
        for it in schema.references.iter_mut().flatten() {
            let context = if context_of(&it.subject).is_empty() { context_of(subject) } else { "" };
            it.version =
                self.copy_version(&[context, &it.subject].concat(), it.version, depth + 1)?;
            it.subject = self.renamed(&it.subject);
        }
        let new = json!({
            "schemaType": schema.schema_type, "schema": schema.schema, "references": schema.references,
            "metadata": found["metadata"], "ruleSet": found["ruleSet"],
        });
        let renamed = self.renamed(subject);
        let in_target = |error| match error {
            RegistryError::Refused { status, code, message } => {
                let message = format!("{renamed} in the target: {message}");
                RegistryError::Refused { status, code, message }
            }
            error => invalid(&format!("{renamed} in the target: {error}")),
        };
        let mut copy = self.look_up(&renamed, "", &new).map_err(in_target)?;
        // An earlier copy has deleted this version again.
        if copy.is_none()
            && let Some(deleted) =
                self.look_up(&renamed, "?deleted=true", &new).map_err(in_target)?
            && self.is_deleted(subject, found)?
        {
            copy = Some(deleted);
        }
        if copy.is_none() && !self.versions.contains_key(subject) {
            self.copy_all_versions(subject, depth)?;
            copy = self.look_up(&renamed, "", &new).map_err(in_target)?;
        }
        self.is_added = copy.is_none();
        let copy = match copy {
            Some(copy) => copy,
            None => self.add(&renamed, &new).map_err(in_target)?,
        };
        if !found["ruleSet"].is_null() && copy["ruleSet"].is_null() {
            return Err(invalid(&format!("the target drops the ruleSet of {renamed}")));
        }
        typed(&copy)
    }

    /// Copies a subject's versions in their order. In that of the records, an old one could become the latest.
    fn copy_all_versions(&mut self, subject: &str, depth: usize) -> Result<()> {
        self.versions.insert(subject.into(), SortedMap::new());
        match self.source.versions(subject) {
            // Records outlive their subjects.
            Err(RegistryError::Refused { status: 404, .. }) => Ok(()),
            all => all?.iter().try_for_each(|it| self.copy_version(subject, *it, depth).map(drop)),
        }
    }

    /// Returns the version of the target's subject that has this schema.
    fn look_up(&self, subject: &str, query: &str, schema: &Value) -> Result<Option<Value>> {
        // In a dry run, a reference that the target lacks has the version 0.
        let mut references = schema["references"].as_array().into_iter().flatten();
        if self.is_dry && references.any(|it| it["version"] == 0) {
            return Ok(None);
        }
        match self.target.post(&format!("/subjects/{}{query}", segment(subject)?), schema) {
            Err(RegistryError::Refused { status: 404, .. }) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Makes the schema the latest version of the target's subject, and returns that version.
    fn add(&mut self, subject: &str, schema: &Value) -> Result<Value> {
        if let Some(own) = self.own_subjects.as_mut().filter(|own| !own.contains(subject)) {
            match self.target.versions(subject) {
                Err(RegistryError::Refused { status: 404, .. }) => _ = own.insert(subject.into()),
                Err(error) => return Err(error),
                Ok(_) => {
                    self.protected_subject = Some(subject.into());
                    return Err(invalid("it would get another latest version"));
                }
            }
        }
        let copy = if self.is_dry {
            let mut pretended = schema.clone();
            pretended["id"] = 0.into();
            pretended
        } else {
            let path = format!("/subjects/{}", segment(subject)?);
            self.target.post(&format!("{path}/versions"), schema)?;
            // Only a look-up tells the version, which references need.
            self.target.post(&path, schema)?
        };
        let text = format!("{}{}", schema["schema"], schema["references"]);
        self.added.insert((subject.into(), KeyHash::Crc32.of(text.as_bytes())));
        Ok(copy)
    }

    /// A subject that is named after the topic follows it to its new name.
    fn renamed(&self, subject: &str) -> String {
        let context = context_of(subject);
        match subject[context.len()..].strip_prefix(&self.origin) {
            Some(end @ ("-key" | "-value")) => [context, &self.topic, end].concat(),
            _ => subject.to_owned(),
        }
    }
}

fn typed(schema: &Value) -> Result<SchemaVersion> {
    SchemaVersion::deserialize(schema).map_err(|error| invalid(&error.to_string()))
}
