//! Keeps a copy from going back into the cluster that it comes from.
//!
//! A variable names the cluster for both ends of a pipe, so this happens by leaving out one option.
//! Cluster ids cannot tell, since exports lack them and Compose files share them. Instead, one record
//! of the input is looked up at the place that it was read from. A filter in the pipe can hide that,
//! so the target topic is also asked whose schema ids it has.

use std::ops::Range;

use ottla_client::consumer::{FetchSettings, RangeReader};
use ottla_client::offsets::log_offsets;
use ottla_client::producer::NewRecord;
use ottla_client::{Client, ClientError};
use ottla_formats::reader::JsonRecord;
use ottla_formats::schemas::{Part, SchemaId};
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use super::allowed::Allow;
use super::topic_options::{ClusterName, look_up};
use crate::schemas::copier::Copier;
use crate::schemas::options::TargetRegistry;
use crate::{Console, Failure};

/// Of the target topic, in the search for a record with a schema.
const SEARCHED_PARTITIONS: usize = 3;

/// Where a copy goes.
pub struct Destination<'d> {
    pub cluster: ClusterName,
    pub topic: &'d str,
    /// `None` if the records get no schema ids.
    pub registry: Option<TargetRegistry>,
    /// The command line names that registry.
    pub names_registry: bool,
    pub allowed: &'d [Allow],
}

pub fn schema_ids(record: &NewRecord<'_>) -> [Option<SchemaId>; 2] {
    [Part::Key, Part::Value].map(|part| part.split(record).map(|(id, _)| id))
}

impl Destination<'_> {
    /// `sample` is a record of the input, with a schema if any has one.
    pub fn check(
        &self,
        client: &Client,
        sample: &JsonRecord,
        copier: Option<&Copier>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let Self { cluster, topic, registry, names_registry, allowed } = self;
        let origin = sample.topic.as_deref().unwrap_or(topic);
        // Only `--schemas-from` says that the records are meant to leave their cluster.
        if copier.is_none() && (origin != *topic || cluster.variable.is_none()) {
            return Ok(());
        }
        let client = &mut client.fork();
        let found = match is_stored(client, origin, sample) {
            Some(false) if origin != *topic => is_stored(client, topic, sample),
            found => found,
        };
        // Within one cluster, the option gives a second topic the subjects of the first.
        if *registry == Some(TargetRegistry::Source) && origin != *topic && found != Some(false) {
            return Ok(());
        }
        let has_source_ids =
            copier.is_some_and(|it| has_source_ids(client, topic, it) == Some(true));
        let has_wrong_registry = match registry {
            Some(TargetRegistry::Default) => !cluster.is_default(),
            other => *other == Some(TargetRegistry::Source),
        };
        // An earlier copy looks like the source, and records can be sent again on purpose. So equal
        // records need a second sign.
        let is_source = has_source_ids
            || match (found, copier) {
                (Some(true), Some(copier)) => {
                    has_wrong_registry
                        || cluster.uses_config_variable
                        || copier.changes_ids(origin, &sample.record(), &Part::BOTH)
                }
                (Some(true), None) => has_wrong_registry && cluster.uses_config_variable,
                (None, Some(_)) => has_wrong_registry,
                _ => false,
            };
        let sign = match found {
            _ if has_source_ids => "records with the source's schema ids",
            Some(_) => "these records",
            None => "such a topic",
        };
        // A cluster that the command line names is meant.
        if is_source && cluster.variable.is_some() {
            return Err(Failure::Message(format!(
                "Nothing was written: {cluster} has {sign} already, so it seems to be the source \
                 of the copy. Name the target with --bootstrap-server and --schema-registry."
            )));
        }
        let refusal = |reason| Failure::Message(format!("Nothing was written: {reason}."));
        if *registry == Some(TargetRegistry::Source) && !names_registry {
            return Err(refusal(
                "the registry of --schemas-from is also that of the target, so the records would \
                 keep their ids. Name the target's registry with --schema-registry"
                    .to_owned(),
            ));
        }
        if has_source_ids {
            let reason = || format!("{topic} at {cluster} has {sign}, and would get other ids");
            Allow::MixedSchemas.require(allowed, &reason).map_err(refusal)?;
        } else if found == Some(true) && cluster.variable.is_some() {
            let reason = || {
                format!("{cluster} has these records already. --bootstrap-server names the target")
            };
            Allow::Duplicates.require(allowed, &reason).map_err(refusal)?;
        } else if found == Some(true) {
            console.note(&format!("{cluster} has these records already, and gets them again."));
        }
        Ok(())
    }
}

/// Returns the number of partitions of the record's own topic, if this cluster is the one that the record
/// was read from. `topic` stands in for a record that names none.
pub fn origin_count(client: &Client, topic: &str, sample: &JsonRecord) -> Option<i32> {
    let (client, origin) = (&mut client.fork(), sample.topic.as_deref().unwrap_or(topic));
    if !is_stored(client, origin, sample)? {
        return None;
    }
    look_up(client, origin, false).ok()?
}

/// Whether the topic has this record where the input says that it was; `None` if that is not known.
fn is_stored(client: &mut Client, topic: &str, sample: &JsonRecord) -> Option<bool> {
    let mut logs = logs_with_records(client, topic, sample.partition)?;
    logs.retain(|(_, offsets)| sample.offset.is_none_or(|it| it < offsets.end));
    let [(name, offsets)] = &logs[..] else { return logs.is_empty().then_some(false) };
    let offset = sample.offset.filter(|it| offsets.contains(it))?;
    let copy = sample.record();
    find(client, name, offset, &|stored, record| {
        // A filter in the pipe may have changed the time or the contents, but not an id to another.
        let is_alike = sample.timestamp == Some(stored.timestamp.0) || record.value == copy.value;
        let mut ids = schema_ids(record).into_iter().zip(schema_ids(&copy));
        let has_other_id = ids.any(|pair| matches!(pair, (Some(a), Some(b)) if a != b));
        (stored.offset.0 == offset).then_some(is_alike && !has_other_id)
    })
}

/// Judges by one of the topic's oldest records with a schema.
fn has_source_ids(client: &mut Client, topic: &str, copier: &Copier) -> Option<bool> {
    let logs = logs_with_records(client, topic, None)?;
    logs.iter().take(SEARCHED_PARTITIONS).find_map(|(name, offsets)| {
        find(client, name, offsets.start, &|_, record| {
            (schema_ids(record) != [None; 2]).then(|| copier.needs_source(record))
        })
    })
}

/// Of this partition, or of all.
fn logs_with_records(
    client: &mut Client,
    topic: &str,
    partition: Option<i32>,
) -> Option<Vec<(TopicPartition, Range<i64>)>> {
    let count = look_up(client, topic, false).ok()?.unwrap_or(0);
    let partitions = (0..count).filter(|it| partition.is_none_or(|own| own == *it));
    let names = Vec::from_iter(partitions.map(|partition| TopicPartition::new(topic, partition)));
    if names.is_empty() {
        return Some(Vec::new());
    }
    let mut logs = Vec::new();
    for (name, log) in log_offsets(client, &names.into_iter().collect(), false).ok()? {
        let log = log.ok()?;
        if log.start < log.end {
            logs.push((name, log.start..log.end));
        }
    }
    Some(logs)
}

/// The first verdict on the records of one fetch.
fn find(
    client: &mut Client,
    name: &TopicPartition,
    offset: i64,
    judge: &dyn Fn(&Record<'_>, &NewRecord<'_>) -> Option<bool>,
) -> Option<bool> {
    let topics = vec![name.topic.to_string()];
    let mut reader = RangeReader::new(client, topics, FetchSettings::default()).ok()?;
    let mut verdict = None;
    let read = reader.fetch_once(name, offset, false).ok()?.read(|stored, _| {
        let headers = stored.headers.iter().collect();
        verdict = judge(stored, &NewRecord { key: stored.key, value: stored.value, headers });
        Ok::<_, ClientError>(verdict.is_none())
    });
    reader.close(client);
    read.ok().and(verdict)
}
