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
use crate::schemas::{Part, SchemaId};
use crate::types::TopicPartition;

/// Where a copy goes.
pub struct Destination<'d> {
    pub cluster: ClusterName,
    pub topic: &'d str,
    pub has_default_registry: bool,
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
        let cluster = &self.cluster;
        let origin = sample.topic.as_deref().unwrap_or(self.topic);
        let is_same_topic = origin == self.topic;
        let is_by_variable = cluster.variable.is_some();
        let Some(copier) = copier else {
            // It can be meant, to process records again.
            if is_by_variable && is_same_topic && is_stored(client, sample) == Some(true) {
                warn(&format!(
                    "{origin} at {cluster} has these records already, and gets them again."
                ));
            }
            return Ok(());
        };
        let mixes_clusters = is_by_variable && !cluster.is_default() && self.has_default_registry;
        let reason = match is_stored(client, sample) {
            // An earlier copy has the same records too, if its registry has chosen the same ids.
            Some(true)
                if mixes_clusters
                    || is_by_variable && cluster.uses_config_variable
                    || (is_by_variable || is_same_topic)
                        && copier.changes_ids(origin, &sample.record()) =>
            {
                format!(
                    "{origin} at {cluster} has these records already, so that seems to be the source of the copy"
                )
            }
            None if mixes_clusters => {
                format!(
                    "the records would go to {cluster}, but their schemas to the registry of this computer"
                )
            }
            _ => return Ok(()),
        };
        Err(Failure::Told(format!(
            "Nothing was written: {reason}. Name the target with --bootstrap-server and --schema-registry."
        )))
    }
}

/// Whether the cluster has this record where the input says that it was; `None` if that is not known.
fn is_stored(client: &Client, sample: &JsonRecord) -> Option<bool> {
    let mut client = client.fork();
    let topic = sample.topic.as_deref()?;
    let Some(count) = look_up(&mut client, topic, false).ok()? else { return Some(false) };
    let name = TopicPartition::new(topic, sample.partition?);
    let offset = sample.offset?;
    if !(0..count).contains(&name.partition) {
        return Some(false);
    }
    let bounds =
        Bounds::look_up(&mut client, std::slice::from_ref(&name), false, &mut io::sink()).ok()?;
    if offset >= bounds.ends[&name] {
        return Some(false);
    }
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
        // A filter in the pipe may have changed the contents, or removed the time.
        let matches =
            sample.timestamp.map_or(record.value == copy.value, |it| it == stored.timestamp.0);
        is_same = (stored.offset.0 == offset)
            .then(|| matches && schema_ids(&record) == schema_ids(&copy));
        Ok::<_, ClientError>(false)
    });
    read.ok().and(is_same)
}
