//! Keeps a copy from going back into the cluster that it comes from.
//!
//! A variable names the cluster for both ends of a pipe, so this happens by leaving out one option.
//! Cluster ids cannot tell, since exports lack them and Compose files share them. Instead, one record
//! of the input is looked up at the place that it was read from. A filter in the pipe can hide that,
//! so the target topic is also asked whose schema ids it has.

use ottla_client::Client;
use ottla_formats::origin::{find, has_record, logs_with_records, schema_ids};
use ottla_formats::reader::JsonRecord;
use ottla_formats::schemas::{Copier, Part};

use super::allowed::Allow;
use super::topic_options::{ClusterName, look_up};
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

fn is_stored(client: &mut Client, topic: &str, sample: &JsonRecord) -> Option<bool> {
    let count = look_up(client, topic, false).ok()?.unwrap_or(0);
    has_record(client, topic, count, sample)
}

/// Judges by one of the topic's oldest records with a schema.
fn has_source_ids(client: &mut Client, topic: &str, copier: &Copier) -> Option<bool> {
    let count = look_up(client, topic, false).ok()?.unwrap_or(0);
    let logs = logs_with_records(client, topic, count, None)?;
    logs.iter().take(SEARCHED_PARTITIONS).find_map(|(name, offsets)| {
        find(client, name, offsets.start, &|_, record| {
            (schema_ids(record) != [None; 2]).then(|| copier.needs_source(record))
        })
    })
}
