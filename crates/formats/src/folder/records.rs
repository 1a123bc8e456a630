//! The files in `records/`, whose lines are those of `ottla produce --json`.
//!
//! A part with `key_schema` or `value_schema` is encoded by the schema with that id. Otherwise it is
//! encoded if the topic has the subject `TOPIC-key` or `TOPIC-value`:
//!
//! | written as | in a line with `offset`, as exports have | in other lines |
//! |---|---|---|
//! | base64, null, or a string with a schema id | no | no |
//! | another string | no: the source has such a record | yes |
//! | other JSON, or an object in a web UI's string | yes | yes |

use std::path::Path;
use std::sync::Arc;

use ottla_client::partitioner::partition_of;
use ottla_client::producer::NewRecord;
use ottla_registry::MovedSchema;
use ottla_types::Timestamp;

use super::chunks::{Chunk, Chunker, Target};
use super::{
    Folder, OFFSETS, Result, SchemaIds, Subjects, Topic, at_line, read_objects, schema_ids,
};
use crate::reader::{Form, JsonRecord, LIKELY_SECONDS, OrderCheck, check_partition};
use crate::schemas::{Encoder, Part, SchemaId, SchemasById};

const GOES_BACK: &str = "the offset is below an earlier one of its partition, so a group may read \
                         other records than in the source. Remove `offset` from lines that change their partition";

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
        let mut schemas = Part::BOTH.map(|part| PartSchema::of(&self.subjects, name, part));
        let unused_schema = self.subjects.loose.first().map(|subject| {
            format!("the value stays JSON. To encode it with a schema such as {subject}, name its file {name}-value")
        });
        let mut order = OrderCheck::default();
        let ids = Arc::clone(&self.schema_ids.lock());
        read_objects(path, &mut |text, line| {
            let mut json = JsonRecord::parse_in_folder(text, line)?;
            order.check(&mut json);
            by_id.encode(&mut json)?.iter().for_each(|it| warnings.add(line, it));
            let mut buffers: [Buffers; 2] = Default::default();
            let mut id_buffers = Default::default();
            let mut record = json.record();
            if checks_bytes && let Some(mismatch) = mismatch(&mut by_id, &json, &record) {
                warnings.add(line, &mismatch);
                checks_bytes = false;
            }
            for ((schema, form), buffers) in schemas.iter_mut().zip(json.forms).zip(&mut buffers) {
                if let Some(schema) = schema {
                    let doubts =
                        schema.encode(&mut record, form, json.offset.is_some(), buffers)?;
                    doubts.iter().for_each(|it| warnings.add(line, it));
                }
            }
            warnings.check_topic_and_time(line, &json, name);
            if json.forms[1] == Form::Json
                && schemas[1].is_none()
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
            let partition = partition_for(&json, record.key, target)?;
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
    json.forms[part as usize] != Form::Json && json.schemas[part as usize].is_none()
}

/// Records without partition and key stay in their order, in partition 0.
fn partition_for(json: &JsonRecord, key: Option<&[u8]>, target: Target) -> Result<i32> {
    // A source can have such records from before its topic was compacted.
    if target.is_compacted && key.is_none() && json.offset.is_none() {
        return Err("a record of a compacted topic needs a key".into());
    }
    match (json.partition, key) {
        (Some(given), _) => check_partition(given, target.partitions).map(|()| given),
        (None, Some(key)) => Ok(partition_of(key, target.partitions.unsigned_abs()).cast_signed()),
        (None, None) => Ok(0),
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

#[derive(Default)]
struct Buffers {
    json: Vec<u8>,
    encoded: Vec<u8>,
}

/// The subject of a topic's keys or values.
struct PartSchema<'s> {
    subjects: &'s Subjects,
    subject: String,
    part: Part,
    /// Made on demand: an export needs none, and may have a schema that we cannot use.
    encoder: Option<Encoder>,
}

impl<'s> PartSchema<'s> {
    fn of(subjects: &'s Subjects, topic: &str, part: Part) -> Option<Self> {
        let subject = format!("{topic}-{}", part.name());
        subjects.registry.has_subject(&subject).then_some(Self {
            subjects,
            subject,
            part,
            encoder: None,
        })
    }

    /// Returns warnings.
    fn encode<'r>(
        &mut self,
        record: &mut NewRecord<'r>,
        form: Form,
        is_exported: bool,
        buffers: &'r mut Buffers,
    ) -> Result<Vec<String>> {
        match form {
            Form::Bytes => return Ok(Vec::new()),
            Form::Text if self.part.split(record).is_some() => return Ok(Vec::new()),
            Form::Text if is_exported => {
                let name = self.part.name();
                return Ok(vec![format!(
                    "the {name} has no id of {}. It stays text, since its line has an offset",
                    self.subject
                )]);
            }
            Form::Text => {
                let field =
                    if self.part == Part::Key { &mut record.key } else { &mut record.value };
                let text = String::from_utf8_lossy(field.unwrap_or_default());
                buffers.json = serde_json::Value::from(text).to_string().into_bytes();
                *field = Some(&buffers.json);
            }
            Form::Json => {}
        }
        let encoder = match &mut self.encoder {
            Some(encoder) => encoder,
            none => none.insert(self.subjects.encoder(self.part, &self.subject)?),
        };
        encoder
            .encode(record, &mut buffers.encoded)
            .map_err(|reason| format!("{reason} (subject {})", self.subject))
    }
}
