//! Keeps a copy from going back into the cluster that it comes from.
//!
//! A variable names the cluster for both ends of a pipe, so this happens by leaving out one option.
//! Cluster ids cannot tell, since exports lack them and Compose files share them. Instead, one record
//! of the input is looked up at the place that it was read from.

use std::io;

use super::produce::warn;
use super::range::Bounds;
use super::topic_options::{ClusterName, look_up};
use crate::Failure;
use crate::client::consumer::{Consumer, FetchSettings, Source};
use crate::client::producer::NewRecord;
use crate::client::{Client, ClientError};
use crate::reader::JsonRecord;
use crate::schemas::copier::Copier;
use crate::schemas::options::TargetRegistry;
use crate::schemas::{Part, SchemaId};
use crate::types::TopicPartition;

/// Where a copy goes.
pub struct Destination<'d> {
    pub cluster: ClusterName,
    pub topic: &'d str,
    /// `None` if the records get no schema ids.
    pub registry: Option<TargetRegistry>,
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
    ) -> Result<(), Failure> {
        let Self { cluster, topic, registry } = self;
        let origin = sample.topic.as_deref().unwrap_or(topic);
        // Only `--schemas-from` says that the records are meant to leave their cluster.
        if copier.is_none() && (origin != *topic || cluster.variable.is_none()) {
            return Ok(());
        }
        let found = match is_stored(client, origin, sample) {
            Some(false) if origin != *topic => is_stored(client, topic, sample),
            found => found,
        };
        // An earlier copy looks like the source, and records can be sent again on purpose. So a
        // refusal needs a second sign, and a cluster that the command line names is never refused.
        let is_refused = cluster.variable.is_some()
            && match (found, copier, registry) {
                (Some(false), ..) => false,
                (_, Some(_), _) if cluster.uses_config_variable => true,
                (_, Some(_), Some(TargetRegistry::Source)) => true,
                (_, Some(_), Some(TargetRegistry::Default)) => !cluster.is_default(),
                (Some(true), Some(copier), _) => copier.changes_ids(origin, &sample.record()),
                (Some(true), None, Some(TargetRegistry::Default)) => {
                    cluster.uses_config_variable && !cluster.is_default()
                }
                _ => false,
            };
        if is_refused {
            let sign = if found.is_some() { "these records" } else { "such a topic" };
            return Err(Failure::Told(format!(
                "Nothing was written: {cluster} has {sign} already, so it seems to be the source \
                 of the copy. Name the target with --bootstrap-server and --schema-registry."
            )));
        }
        if found == Some(true) {
            warn(&format!("{cluster} has these records already, and gets them again."));
        }
        if *registry == Some(TargetRegistry::Source) {
            warn(
                "the registry of --schemas-from is also that of the target, so the records keep \
                 their ids. --schema-registry names another.",
            );
        }
        Ok(())
    }
}

/// Whether the topic has this record where the input says that it was; `None` if that is not known.
fn is_stored(client: &Client, topic: &str, sample: &JsonRecord) -> Option<bool> {
    let mut client = client.fork();
    let Some(count) = look_up(&mut client, topic, false).ok()? else { return Some(false) };
    let partitions = (0..count).filter(|it| sample.partition.is_none_or(|own| own == *it));
    let names = Vec::from_iter(partitions.map(|partition| TopicPartition::new(topic, partition)));
    let bounds = Bounds::look_up(&mut client, &names, false, &mut io::sink()).ok()?;
    if bounds.ends.values().all(|end| *end <= sample.offset.unwrap_or(0)) {
        return Some(false);
    }
    let [name] = <[_; 1]>::try_from(names).ok()?;
    let offset = sample.offset?;
    if bounds.nearest(offset)[&name] != offset {
        return None;
    }
    let settings = FetchSettings { creates_topics: false, ..FetchSettings::default() };
    let mut reader = Consumer::new(client, Source::Ranges(topic.into()), settings, None).ok()?;
    let copy = sample.record();
    let mut is_same = None;
    let read = reader.fetch_at(&name, offset, false).ok()?.read(|stored, _| {
        let record = NewRecord {
            key: stored.key,
            value: stored.value,
            headers: stored.headers.iter().collect(),
        };
        // A filter in the pipe may have changed the time or the contents, but not an id to another.
        let is_alike = sample.timestamp == Some(stored.timestamp.0) || record.value == copy.value;
        let mut ids = schema_ids(&record).into_iter().zip(schema_ids(&copy));
        let has_other_id = ids.any(|pair| matches!(pair, (Some(a), Some(b)) if a != b));
        is_same = (stored.offset.0 == offset).then_some(is_alike && !has_other_id);
        Ok::<_, ClientError>(false)
    });
    read.ok().and(is_same)
}
