//! The files in `records/`, whose lines are those of `ottla produce --json`.
//!
//! A part with `key_schema` or `value_schema` is encoded by the schema with that id, and one with `key_type`
//! or `value_type` by the subject that has this type. Otherwise it is encoded if the topic has the subject
//! `TOPIC-key` or `TOPIC-value`, and the part [is encodable](is_encodable). A line is an export if it has
//! an `offset`.

use std::path::Path;
use std::sync::Arc;

use ottla_client::partitioner::KeyHash;
use ottla_client::producer::NewRecord;
use ottla_registry::MovedSchema;
use ottla_types::Timestamp;

use super::chunks::{Chunk, Chunker, Target};
use super::{
    Folder, OFFSETS, Result, SchemaIds, Subjects, Topic, at_line, read_objects, schema_ids,
};
use crate::key_type::KeyType;
use crate::placement::{KeyPlacer, KeyRule, KeySample};
use crate::reader::{Form, JsonRecord, LIKELY_SECONDS, OrderCheck, check_partition};
use crate::schemas::{Encoder, Part, SchemaId, SchemasById, TypeEncoders, is_encodable};

const GOES_BACK: &str = "the offset is below an earlier one of its partition, so a group may read \
                         other records than in the source. Remove `offset` from lines that change their partition";

const NEW_KEY: &str = "the keys of earlier lines fit no known hash, so this new key is placed by Java's. \
                       Give the line a `partition`, or the topic a partitioner";

/// Gets each chunk. An error ends the reading.
pub type Sink<'s> = &'s mut dyn FnMut(Chunk) -> Result<()>;

impl Folder {
    /// Makes [`Self::read_records`] write these ids, for a registry that was not loaded from this folder.
    pub fn use_schema_ids(&self, ids: SchemaIds) {
        *self.schema_ids.lock() = Arc::new(ids);
    }

    /// Does the same for a registry that has restored the folder's schemas with ids of its own.
    pub fn follow_schemas(&self, moved: &[MovedSchema]) {
        let mut ids = SchemaIds::new();
        for MovedSchema { from, to } in moved {
            ids.entry(SchemaId::Number(from.0)).or_insert(Some(SchemaId::Number(to.0)));
            ids.entry(SchemaId::Guid(from.1)).or_insert(Some(SchemaId::Guid(to.1)));
        }
        ids.retain(|old, new| *new != Some(*old));
        self.use_schema_ids(ids);
    }

    /// Records without a timestamp get `now`. Returns warnings.
    pub fn read_records(
        &self,
        topic: &Topic,
        target: Target,
        now: Timestamp,
        sink: Sink<'_>,
    ) -> Result<Vec<String>> {
        let name = &topic.definition.name;
        for row in &topic.offsets {
            check_partition(row.name.partition, target.partitions)
                .map_err(|reason| at_line(&self.path.join(OFFSETS), row.line, reason))?;
        }
        let mut chunker = Chunker::new(name, target, &topic.offsets);
        let Some(path) = &topic.records else {
            return chunker.finish().into_iter().try_for_each(sink).map(|()| Vec::new());
        };
        let mut warnings = Warnings { path, given: Vec::new() };
        let mut by_id = self.subjects.by_id(name);
        // One warning is enough, so the first mismatch ends the checks.
        let mut checks_bytes = self.subjects.registry.subject_count() > 0;
        let mut schemas = Part::BOTH.map(|part| PartSchema::new(&self.subjects, name, part));
        let mut keys = FileKeys { hash: topic.hash, ..FileKeys::default() };
        let unused_schema = self.subjects.loose.first().map(|subject| {
            format!("the value stays JSON. To encode it with a schema such as {subject}, name its file {name}-value")
        });
        let mut order = OrderCheck::default();
        let ids = Arc::clone(&self.schema_ids.lock());
        read_objects(path, &mut |text, line| {
            let mut json = JsonRecord::parse_in_folder(text, line)?;
            order.check(&mut json);
            by_id.encode(&mut json)?.iter().for_each(|it| warnings.add(line, it));
            let mut buffers: [Vec<u8>; 2] = Default::default();
            let mut id_buffers = Default::default();
            let mut record = json.record();
            if checks_bytes && let Some(mismatch) = mismatch(&mut by_id, &json, &record) {
                warnings.add(line, &mismatch);
                checks_bytes = false;
            }
            for (schema, buffer) in schemas.iter_mut().zip(&mut buffers) {
                schema
                    .encode(&mut record, &json, buffer)?
                    .iter()
                    .for_each(|it| warnings.add(line, it));
            }
            warnings.check_topic_and_time(line, &json, name);
            if json.forms[1] == Form::Json
                && json.types[1].is_none()
                && !schemas[1].has_subject
                && let Some(text) = &unused_schema
            {
                warnings.add(line, text);
            }
            json.doubts.iter().for_each(|it| warnings.add(line, it));
            self.used_ids.lock().add(&record);
            if !ids.is_empty() {
                let has_schema = &mut |part, it: &NewRecord<'_>| {
                    !is_as_written(&json, part) || by_id.fits(part, it)
                };
                schema_ids::replace(&ids, &mut record, has_schema, &mut id_buffers)?;
            }
            let partition =
                keys.partition(&json, record.key, target, &mut || warnings.add(line, NEW_KEY))?;
            let time = json.timestamp.map_or(now, Timestamp);
            if json.offset.is_some_and(|offset| chunker.confuses_groups(partition, offset)) {
                warnings.add(line, GOES_BACK);
            }
            chunker.push(partition, json.offset, &record, time).into_iter().try_for_each(&mut *sink)
        })?;
        chunker.finish().into_iter().try_for_each(sink)?;
        Ok(warnings.into_lines())
    }

    /// The records of the registry's topic.
    pub fn read_schemas(&self, topic: &str, now: Timestamp, sink: Sink<'_>) -> Result<()> {
        Self::chunks_of_registry(&mut self.subjects.registry.records(), topic, now, sink)
    }

    /// Passes these keys and values to `sink` as chunks for the registry's topic.
    pub fn chunks_of_registry(
        records: &mut dyn Iterator<Item = (Vec<u8>, Option<Vec<u8>>)>,
        topic: &str,
        now: Timestamp,
        sink: Sink<'_>,
    ) -> Result<()> {
        let target = Target {
            partitions: 1,
            is_compacted: true,
            has_append_time: false,
            max_plain_bytes: usize::MAX,
        };
        let mut chunker = Chunker::new(topic, target, &[]);
        for (key, value) in records {
            let record =
                NewRecord { key: Some(&key), value: value.as_deref(), headers: Vec::new() };
            chunker.push(0, None, &record, now).into_iter().try_for_each(&mut *sink)?;
        }
        chunker.finish().into_iter().try_for_each(sink)
    }
}

impl Subjects {
    pub fn by_id(&self, topic: &str) -> SchemasById<'_> {
        SchemasById::new(self.client(), topic, &|subject| self.registry.has_subject(subject))
    }
}

/// A warning about a part that is stored as it is written, and does not fit the schema of its id.
fn mismatch(
    by_id: &mut SchemasById<'_>,
    json: &JsonRecord,
    record: &NewRecord<'_>,
) -> Option<String> {
    let mut parts = Part::BOTH.into_iter().filter(|part| is_as_written(json, *part));
    parts.find_map(|part| by_id.mismatch(part, record))
}

fn is_as_written(json: &JsonRecord, part: Part) -> bool {
    let index = part as usize;
    json.forms[index] != Form::Json && json.schemas[index].is_none() && json.types[index].is_none()
}

/// Places the keys of one file. Its earlier lines stand for the topic's recent records.
#[derive(Default)]
struct FileKeys {
    /// The topic's line names a partitioner with this hash.
    hash: Option<KeyHash>,
    /// These are the keys of the lines that have a partition.
    sample: KeySample,
    /// It was made when the sample had this many keys.
    placer: (KeyPlacer, usize),
}

impl FileKeys {
    /// Records without partition and key stay in their order, in partition 0.
    fn partition(
        &mut self,
        json: &JsonRecord,
        key: Option<&[u8]>,
        target: Target,
        on_guess: &mut dyn FnMut(),
    ) -> Result<i32> {
        // A source can have such records from before its topic was compacted.
        if target.is_compacted && key.is_none() && json.offset.is_none() {
            return Err("a record of a compacted topic needs a key".into());
        }
        let count = target.partitions;
        if let Some(given) = json.partition {
            check_partition(given, count)?;
            if self.hash.is_none() && count > 1 && !self.sample.is_full() {
                self.sample.add(key, given, json.timestamp);
            }
            return Ok(given);
        }
        let Some(key) = key else { return Ok(0) };
        if let Some(hash) = self.hash {
            return Ok(hash.partition(key, count));
        }
        // Finding the hash is slow, so a long file repeats it only when its keys have grown by a tenth.
        if self.sample.len() > self.placer.1 + self.placer.1 / 10 {
            self.placer = (KeyPlacer::new(self.sample.clone(), count), self.sample.len());
        }
        match (self.placer.0.partition(key, count, KeyHash::Murmur2), self.sample.partition_of(key))
        {
            ((partition, KeyRule::TopicHash(_)), _) | (_, Some(partition)) => Ok(partition),
            ((partition, rule), None) => {
                if matches!(rule, KeyRule::Guess(_)) {
                    on_guess();
                }
                Ok(partition)
            }
        }
    }
}

/// Each is given once for a file, with its first line.
struct Warnings<'p> {
    path: &'p Path,
    given: Vec<(usize, String)>,
}

impl Warnings<'_> {
    fn add(&mut self, line: usize, text: &str) {
        if self.given.iter().all(|it| it.1 != text) {
            self.given.push((line, text.to_owned()));
        }
    }

    fn check_topic_and_time(&mut self, line: usize, json: &JsonRecord, topic: &str) {
        if json.topic.as_ref().is_some_and(|it| it != topic) {
            self.add(line, "the record names another topic, but the name of the file decides");
        }
        if json.offset.is_none() && json.timestamp.is_some_and(|it| LIKELY_SECONDS.contains(&it)) {
            self.add(line, "the timestamp is in 1970. Timestamps count milliseconds, not seconds");
        }
    }

    fn into_lines(self) -> Vec<String> {
        self.given.iter().map(|(line, text)| at_line(self.path, *line, text)).collect()
    }
}

/// The schemas of a topic's keys or values.
struct PartSchema<'s> {
    subjects: &'s Subjects,
    topic: &'s str,
    part: Part,
    subject: String,
    has_subject: bool,
    /// Made on demand: an export needs none, and may have a schema that we cannot use.
    encoder: Option<Encoder>,
    types: TypeEncoders,
}

impl<'s> PartSchema<'s> {
    fn new(subjects: &'s Subjects, topic: &'s str, part: Part) -> Self {
        let subject = part.subject(topic);
        let has_subject = subjects.registry.has_subject(&subject);
        Self {
            subjects,
            topic,
            part,
            subject,
            has_subject,
            encoder: None,
            types: TypeEncoders::default(),
        }
    }

    /// Returns warnings.
    fn encode<'r>(
        &mut self,
        record: &mut NewRecord<'r>,
        json: &JsonRecord,
        buffer: &'r mut Vec<u8>,
    ) -> Result<Vec<String>> {
        let (part, name) = (self.part, self.part.name());
        let (form, type_name) = (json.forms[part as usize], json.types[part as usize].as_deref());
        if type_name.is_none() && !self.has_subject {
            return Ok(Vec::new());
        }
        if !is_encodable(part, record, form, json.offset.is_some() && type_name.is_none()) {
            let stays_text = form == Form::Text && part.split(record).is_none();
            return Ok(Vec::from_iter(stays_text.then(|| {
                format!(
                    "the {name} has no id of {}. It stays text, since its line has an offset",
                    self.subject
                )
            })));
        }
        let (subject, encoder) = match type_name {
            Some(class)
                if let Some(kind) = KeyType::of_class(class).filter(|_| part == Part::Key) =>
            {
                *buffer = kind.encode(record.key.unwrap_or_default())?;
                part.set(record, buffer);
                return Ok(Vec::new());
            }
            Some(type_name) => {
                let found = self.types.get(&self.subjects.client(), self.topic, part, type_name);
                let (subject, encoder) =
                    found.map_err(|error| error.to_string())?.ok_or_else(|| {
                        format!(
                            "no subject of {} in the folder has the type {type_name:.200}",
                            self.topic
                        )
                    })?;
                (subject, encoder)
            }
            None => match &mut self.encoder {
                Some(encoder) => (&self.subject, &*encoder),
                none => (&self.subject, &*none.insert(self.subjects.encoder(part, &self.subject)?)),
            },
        };
        // A decoded record has its JSON in a string.
        let is_string = form == Form::Text && type_name.is_none();
        encoder
            .encode_text(record, buffer, type_name, is_string)
            .map_err(|reason| format!("{reason} (subject {subject})"))
    }
}
