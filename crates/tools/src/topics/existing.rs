//! `ottla topics create --if-not-exists`: compares a topic that exists with the one that was asked for.

use ottla_client::Client;
use ottla_config::{Scope, table};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_types::SortedSet;

use super::operations::Selection;
use super::tables::replica_count;
use crate::Failure;
use crate::cluster::configs::{Resource, describe};

/// Returns an error if the topic differs in something that `wanted` names.
pub fn check_same(client: &mut Client, wanted: &CreatableTopic) -> Result<(), Failure> {
    let name = &*wanted.name;
    let mut differences = Vec::new();
    let (partitions, replicas) = match wanted.assignments.first() {
        Some(first) => (Some(wanted.assignments.len()), Some(first.broker_ids.len())),
        None => (wanted.num_partitions.try_into().ok(), wanted.replication_factor.try_into().ok()),
    };
    if partitions.or(replicas).is_some() {
        for topic in (Selection { name: Some(name), ..Selection::default() }).existing(client)? {
            let (count, factor) = (topic.partitions.len(), replica_count(&topic).unwrap_or(0));
            if let Some(partitions) = partitions.filter(|it| *it != count) {
                differences.push(format!("its partition count is {count}, not {partitions}"));
            }
            // In dev mode, a topic gets no more replicas than there are brokers.
            let brokers = client.brokers().len();
            if let Some(replicas) =
                replicas.filter(|it| *it != factor && factor != brokers.min(*it))
            {
                differences.push(format!("its replication factor is {factor}, not {replicas}"));
            }
        }
    }
    if !wanted.configs.is_empty() {
        let settings = describe(client, vec![Resource::Topic(name.into())], false)?;
        for config in &wanted.configs {
            let (key, value) = (&*config.name, config.value.as_deref().unwrap_or_default());
            let entry = settings.iter().flatten().find(|entry| *entry.name == *key);
            let actual = entry.and_then(|entry| entry.value.as_deref()).unwrap_or("unset");
            if !is_same_value(key, actual, value) {
                differences.push(format!("its {key} is {actual}, not {value}"));
            }
        }
    }
    if differences.is_empty() {
        return Ok(());
    }
    Err(Failure::Message(format!(
        "Topic {name} exists, but {}. `ottla topics alter` changes settings and adds partitions.",
        differences.join(", and ")
    )))
}

/// A broker returns a value in its own spelling, such as `0.5` for `0.50`.
fn is_same_value(key: &str, actual: &str, wanted: &str) -> bool {
    let items = |text: &str| SortedSet::from_iter(text.split(',').map(|it| it.trim().to_owned()));
    let parsed = |text| table().get(Scope::Topic, key)?.parse(text).ok();
    items(actual) == items(wanted) || parsed(actual).is_some_and(|it| Some(it) == parsed(wanted))
}
