//! Compares the records of `ottla produce` with their topic, and refuses those that would give a wrong result.
//!
//! Each record is checked once: before anything is written if the preview has it, and otherwise on its way.

use ottla_client::partitioner::KeyHash;
use ottla_client::producer::{NewRecord, Partitioner, Producer};
use ottla_formats::placement::Placement;
use ottla_formats::reader::{DECODING_DOUBTS, JsonRecord, LIKELY_SECONDS, REVERSED};
use ottla_formats::schemas::{Copier, Encoding, Part, RegistryError, SchemaId};
use ottla_types::SortedSet;

use super::allowed::Allow;
use super::copy_source::origin_count;
use super::copy_target::CopyTarget;
use super::produce::RecordOptions;
use super::stray_keys::StrayKeys;

/// The error is the reason for the refusal, with the way out.
type Verdict = Result<(), String>;

/// Binary data can look like a new schema id in each record.
const MAX_KNOWN_IDS: usize = 10_000;

pub struct RecordChecks<'c> {
    options: &'c RecordOptions,
    topic: &'c str,
    /// These parts are not compared with the registry.
    raw: Vec<Part>,
    /// The user has not named a partitioner, so the evidence of keys can contradict the default.
    is_hash_assumed: bool,
    has_sampled_keys: bool,
    /// This is how the input has placed its keys.
    placement: Placement,
    /// This is how the topic's recent records have placed theirs, if the input keeps its partitions.
    pub topic_placement: Option<Placement>,
    /// These are empty until the topic's recent records have been read.
    pub stray_keys: StrayKeys,
    /// This is the first record that was read from a topic, and not written by hand.
    first_copy: Option<JsonRecord>,
    /// This is the result of [`origin_count`] for that record, once it was needed.
    origin_count: Option<Option<i32>>,
    /// This is the first topic that a record has named.
    origin: Option<String>,
    /// These schema ids need no further check.
    known_ids: SortedSet<(Part, SchemaId)>,
    has_new_key_ids: bool,
    has_keyless_copies: bool,
    /// The user has named a registry, or the broker has its own, so its silence is no answer.
    pub has_registry: bool,
    /// The registry has refused to show the topic's subjects to this user, with this error.
    pub registry_refusal: Option<RegistryError>,
}

impl<'c> RecordChecks<'c> {
    pub fn new(
        options: &'c RecordOptions,
        topic: &'c str,
        raw: Vec<Part>,
        producer: &Producer<usize>,
    ) -> Self {
        let partitioner = producer.settings().partitioner;
        let hash = partitioner.hash().unwrap_or(KeyHash::Murmur2);
        Self {
            options,
            topic,
            raw,
            is_hash_assumed: partitioner == Partitioner::Default,
            has_sampled_keys: false,
            placement: Placement::new(hash, producer.partition_count()),
            topic_placement: None,
            stray_keys: StrayKeys::default(),
            first_copy: None,
            origin_count: None,
            origin: None,
            known_ids: SortedSet::new(),
            has_new_key_ids: false,
            has_keyless_copies: false,
            has_registry: false,
            registry_refusal: None,
        }
    }

    /// Checks what the fields of a JSON record say about it. `text` is its JSON.
    pub fn check_fields(&mut self, json: &JsonRecord, text: &[u8], is_encoded: bool) -> Verdict {
        let allowed = &self.options.allow;
        for doubt in json.doubts.iter().filter(|it| !(is_encoded && DECODING_DOUBTS.contains(it))) {
            let allow = if *doubt == REVERSED { Allow::Reversed } else { Allow::Inexact };
            allow.require(allowed, &|| (*doubt).to_owned())?;
        }
        if let Some(topic) = &json.topic {
            let first = self.origin.get_or_insert_with(|| topic.clone());
            if first != topic {
                Allow::Merge.require(allowed, &|| {
                    format!(
                        "it is from topic {topic:.249}, but earlier records are from {first:.249}, and all \
                         would go to {}",
                        self.topic
                    )
                })?;
            }
        }
        if json.offset.is_none() && json.timestamp.is_some_and(|it| LIKELY_SECONDS.contains(&it)) {
            Allow::OldTimestamps.require(allowed, &|| {
                "the timestamp is in 1970, because timestamps count milliseconds and not seconds".into()
            })?;
        }
        if self.first_copy.is_none() && json.is_copy() {
            self.first_copy = JsonRecord::parse(text, 1).ok();
        }
        Ok(())
    }

    /// Checks that the topic's consumers can read the record, which has been encoded but not copied.
    pub fn check_schemas(
        &mut self,
        producer: &Producer<usize>,
        (record, json): (&NewRecord<'_>, Option<&JsonRecord>),
        encoding: &mut Encoding<'_>,
        copier: Option<&Copier>,
    ) -> Verdict {
        for part in [Part::Value, Part::Key] {
            if part.of(record).is_none() || self.raw.contains(&part) {
                continue;
            }
            let (name, id) = (part.name(), part.split(record).map(|(id, _)| id));
            let origin = json.and_then(|it| it.topic.as_deref()).unwrap_or(self.topic);
            if let (Some(copier), Some(id)) = (copier, id) {
                // An id in a header leaves the bytes of the key as they are.
                if part == Part::Key
                    && !self.has_new_key_ids
                    && part.id_header(record).is_none()
                    && self.known_ids.len() < MAX_KNOWN_IDS
                    && self.known_ids.insert((part, id))
                {
                    self.has_new_key_ids = copier.changes_ids(origin, record, &[part]);
                }
                continue;
            }
            if let Some(advice) = encoding.advice(part, record) {
                // `--raw` would also keep the copier from replacing the ids of other records.
                if copier.is_none() && !self.options.allow.contains(&Allow::MixedSchemas) {
                    return Err(format!("{advice}. If you mean it, add --raw {name}"));
                }
                Allow::MixedSchemas.require(&self.options.allow, &|| advice.clone())?;
            }
            if let Some(error) = encoding.adviser_error.take().filter(|_| self.has_registry) {
                self.judge_registry_error(error)?;
            }
            let (Some(_), Some(json)) = (id, json) else { continue };
            let Some(id) = encoding.kept_id(part, record) else { continue };
            if matches!(self.origin_count, Some(Some(_))) || self.known_ids.contains(&(part, id)) {
                continue;
            }
            if !encoding.may_keep_id(part, record, json.is_copy())
                && self.origin_count(producer).is_none()
            {
                return Err(format!(
                    "the {name} has the schema id {id}, which is not known to mean the same in this \
                     cluster. --schemas-from URL copies the schemas from the source's registry. If \
                     the ids are those of this cluster's registry, add --raw {name}"
                ));
            }
            if self.known_ids.len() < MAX_KNOWN_IDS {
                self.known_ids.insert((part, id));
            }
        }
        Ok(())
    }

    /// A user who may not see subjects can still write, but an outage must not turn the check off.
    fn judge_registry_error(&mut self, error: RegistryError) -> Verdict {
        if !error.is_outage() || matches!(error, RegistryError::Refused { status: 401, .. }) {
            self.registry_refusal = Some(error);
        } else if !self.options.allow.contains(&Allow::MixedSchemas) {
            return Err(format!(
                "the schema registry cannot say whether {} uses a schema: {}. To write without this \
                 check, add --raw key,value",
                self.topic,
                error.to_string().trim_end_matches('.')
            ));
        }
        Ok(())
    }

    fn origin_count(&mut self, producer: &Producer<usize>) -> Option<i32> {
        let sample = self.first_copy.as_ref()?;
        *self
            .origin_count
            .get_or_insert_with(|| origin_count(producer.client(), self.topic, sample))
    }

    /// Takes note of the partition that a record has in the input.
    pub fn add_partition(&mut self, key: Option<&[u8]>, partition: i32) {
        self.placement.add(key, partition);
        self.has_keyless_copies |= key.is_none() && self.first_copy.is_some();
    }

    /// Returns the highest partition that the input has named so far.
    pub fn highest_partition(&self) -> Option<i32> {
        self.placement.highest
    }

    /// Returns true once if a key is about to be hashed or copied, and the topic's keys may contradict the hash.
    pub fn needs_sample(&mut self, producer: &Producer<usize>, target: &CopyTarget) -> bool {
        self.is_hash_assumed
            && !target.is_new
            && producer.partition_count() > 1
            && !std::mem::replace(&mut self.has_sampled_keys, true)
    }

    /// Checks the partitions of all records so far. A new topic gets as many partitions as the keys need.
    pub fn check_partitions(
        &mut self,
        producer: &Producer<usize>,
        target: &mut CopyTarget,
    ) -> Verdict {
        let Some(highest) = self.placement.highest else { return Ok(()) };
        if !self.options.keeps_partitions() {
            let may_differ = self.is_hash_assumed && self.options.partition.is_none();
            return match self.placement.other_hash(None) {
                Some(hash) if may_differ && target.count(producer) > 1 => {
                    Err(other_hash("the input", hash))
                }
                _ => Ok(()),
            };
        }
        target.expect_partition(producer, highest)?;
        // A partition that was written by hand is meant.
        if !self.placement.has_keys() || self.first_copy.is_none() && !self.placement.is_hashed() {
            return Ok(());
        }
        let mut count = target.count(producer);
        let mut problem = None;
        if !self.placement.suits(count) {
            let source = self.origin_count(producer).or_else(|| self.placement.likely_count());
            match source {
                Some(source) if source == count => {}
                Some(source) if source > count && target.is_new => {
                    target.expect_partition(producer, source - 1)?;
                    count = source;
                }
                _ => problem = Some(source),
            }
        }
        let (allowed, topic) = (&self.options.allow, self.topic);
        if let Some(source) = problem {
            Allow::SplitKeys.require(allowed, &|| {
                let has = if target.is_new { "gets" } else { "has" };
                let source = source.map_or_else(|| "another number".into(), |it| it.to_string());
                format!(
                    "{topic} {has} {count} partitions, but the keys seem to be placed for {source}, so \
                     new records of a key would go to another partition than its copies. Use a topic \
                     with as many partitions as the source, or let the keys decide with --repartition"
                )
            })?;
        }
        if self.topic_placement.as_ref().is_some_and(|it| self.placement.contradicts(it, count)) {
            Allow::SplitKeys.require(allowed, &|| {
                format!(
                    "the keys of {topic} are placed by another hash than those of the input, so a key \
                     would be in two partitions. --repartition lets the keys decide"
                )
            })?;
        }
        let change = match &self.options.key {
            Some(_) if self.placement.likely_count().is_none() => "are replaced by --key",
            _ if self.has_new_key_ids && count > 1 => "get other schema ids",
            _ => return Ok(()),
        };
        Allow::SplitKeys.require(allowed, &|| {
            format!(
                "the keys {change}, so new records of a key would go to another partition than its \
                 copies. --repartition lets the new keys decide"
            )
        })
    }

    /// Returns true if records without a key were copied, and leave some of `count` partitions unused.
    pub fn leaves_partitions_unused(&self, count: i32) -> bool {
        self.options.keeps_partitions()
            && self.has_keyless_copies
            && self.placement.highest.is_some_and(|highest| highest < count - 1)
    }
}

/// Returns the refusal for keys that `place` has placed with this hash, which is not Java's.
pub fn other_hash(place: &str, hash: KeyHash) -> String {
    format!(
        "the keys of {place} are placed by another hash than Java's, so a key would miss its partition. \
         To place them in the same way, add -X partitioner={}_random; for Java's way, add -X \
         partitioner=murmur2_random",
        hash.name()
    )
}
