//! Reads what a cluster has of a folder's topics.

use std::time::Duration;

use ottla_client::consumer::{FetchSettings, RangeReader};
use ottla_client::offsets::log_offsets;
use ottla_client::{Client, ClientError, check};
use ottla_formats::apply::{Cluster, ClusterTopic};
use ottla_formats::folder::Folder;
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::registry::copy_subjects;
use super::{ApplyError, Session};
use crate::configs::{Entry, Resource, describe_each};
use crate::topics::is_internal;

/// The source of a config that is set on the topic itself, in DescribeConfigs.
const OWN: i8 = 1;
/// The source of a default value.
const DEFAULT: i8 = 5;
/// The configs of this many topics are more than 1 MB in a response.
const TOPICS_PER_REQUEST: usize = 500;
/// A topic counts as having keys if a record in this many last offsets of a partition has one.
const SAMPLED_OFFSETS: i64 = 1000;

/// The pause before a topic is read again that not all brokers know yet.
const NEW_TOPIC_PAUSE: Duration = Duration::from_millis(100);

type Topics = SortedMap<String, ClusterTopic>;

/// Describes the cluster. It calls the registry only if the folder has schemas.
pub fn read(
    Session { folder, client, registry, .. }: &mut Session<'_>,
) -> Result<Cluster, ApplyError> {
    if let Some(name) = folder.topics.keys().find(|it| is_internal(it, false)) {
        return Err(ApplyError::Folder(folder.topic_error(name, format!("{name} is internal"))));
    }
    // Another run may just have created a topic.
    let is_new = |error: &ClientError| {
        use ErrorCode::{LeaderNotAvailable, UnknownTopicOrPartition};
        matches!(error.code(), Some(LeaderNotAvailable | UnknownTopicOrPartition))
    };
    let deadline = client.clock().monotonic() + client.request_timeout();
    let mut cluster = loop {
        match read_topics(client, folder) {
            Err(ApplyError::Topic(_, error))
                if is_new(&error) && client.clock().monotonic() < deadline =>
            {
                client.pause(NEW_TOPIC_PAUSE);
            }
            read => break read?,
        }
    };
    copy_subjects(registry, &folder.subjects.registry, &mut cluster)?;
    Ok(cluster)
}

fn read_topics(client: &mut Client, folder: &Folder) -> Result<Cluster, ApplyError> {
    let metadata = client.retry(|client| client.metadata(None))?;
    client.remember_leaders(&metadata);
    let mut topics = Topics::new();
    for topic in &metadata.topics {
        let Some(name) = topic.name.as_deref().filter(|it| folder.topics.contains_key(*it)) else {
            continue;
        };
        let Some(first) = topic.partitions.first() else {
            let error = check(topic.error_code, None).err().unwrap_or(ClientError::MissingResult);
            return Err(ApplyError::Topic(name.to_owned(), error));
        };
        let partitions = topic.partitions.len().try_into().unwrap_or(i32::MAX);
        let replicas = first.replica_nodes.len();
        topics.insert(name.to_owned(), ClusterTopic { partitions, replicas, ..Default::default() });
    }
    // In this order, a topic that has lost the mark of a load has all the records of that load.
    read_configs(client, folder, &mut topics)?;
    let with_files = topics.iter().filter(|(name, _)| folder.topics[*name].has_records());
    let with_files = Vec::from_iter(with_files.map(|(name, it)| (name.as_str(), it.partitions)));
    let counts = written(client, &with_files)?;
    for (name, topic) in &mut topics {
        topic.written = counts.get(name).copied().unwrap_or_default();
    }
    // If the records cannot be read, the plan assumes the worst about them.
    let _ = look_at_records(client, folder, &mut topics);
    Ok(Cluster { brokers: metadata.brokers.len(), topics, ..Cluster::default() })
}

/// Reads the configs of the topics. A topic whose line has none needs no permission for that.
fn read_configs(
    client: &mut Client,
    folder: &Folder,
    topics: &mut Topics,
) -> Result<(), ApplyError> {
    let mut wanted = Vec::from_iter(topics.iter_mut());
    for some in wanted.chunks_mut(TOPICS_PER_REQUEST) {
        let resources: Vec<_> =
            some.iter().map(|(name, _)| Resource::Topic((*name).clone())).collect();
        for ((name, topic), entries) in
            some.iter_mut().zip(describe_each(client, &resources, true)?)
        {
            let is_denied =
                |it: &ClientError| it.code() == Some(ErrorCode::TopicAuthorizationFailed);
            if folder.topics[*name].definition.settings.is_empty()
                && entries.as_ref().is_err_and(is_denied)
            {
                topic.hides_configs = true;
                continue;
            }
            for entry in entries.map_err(|error| ApplyError::Topic((*name).clone(), error))? {
                // Only a seeded topic has a default under the topic config's own name.
                let mut defaults = entry.synonyms.iter().filter(|it| it.source == DEFAULT);
                if let Some(it) = defaults.find(|it| &*it.name == "retention.ms") {
                    topic.suspended_retention = it.value.as_deref().map(str::to_owned);
                }
                let key = || entry.name.to_string();
                topic.reported_configs.insert(key());
                topic.configs.extend(entry.value.as_deref().map(|it| (key(), it.to_owned())));
                topic.own_configs.extend(own_value(&entry).map(|it| (key(), it.to_owned())));
            }
        }
    }
    Ok(())
}

/// Returns the sum of the end offsets of each topic, which is given with the number of its partitions.
pub fn written(
    client: &mut Client,
    topics: &[(&str, i32)],
) -> Result<SortedMap<String, u64>, ApplyError> {
    let mut names = SortedSet::new();
    for (name, partitions) in topics {
        names.extend((0..*partitions).map(|index| TopicPartition::new(*name, index)));
    }
    let mut sums = SortedMap::new();
    if names.is_empty() {
        return Ok(sums);
    }
    for (name, log) in log_offsets(client, &names, false)? {
        let log = log.map_err(|error| ApplyError::Topic(name.topic.to_string(), error))?;
        *sums.entry(name.topic.to_string()).or_default() += log.end.max(0).unsigned_abs();
    }
    Ok(sums)
}

/// A seeded topic reports that it keeps its records, and has its own retention only as a synonym.
fn own_value(entry: &Entry) -> Option<&str> {
    let synonym = entry.synonyms.iter().find(|it| it.source == OWN && it.name == entry.name);
    synonym.map_or(&entry.value, |it| &it.value).as_deref().filter(|_| entry.config_source == OWN)
}

/// Finds out which of the topics that may change are empty, and which of those that grow have no keys.
fn look_at_records(
    client: &mut Client,
    folder: &Folder,
    topics: &mut Topics,
) -> Result<(), ClientError> {
    let grows = |name: &str, topic: &ClusterTopic| {
        folder.topics[name].definition.partitions > topic.partitions
    };
    let mut names = SortedSet::new();
    for (name, topic) in topics.iter() {
        let mut configs = folder.topics[name].definition.settings.iter();
        if grows(name, topic)
            || configs.any(|(key, value)| topic.own_configs.get(key) != Some(value))
        {
            names.extend((0..topic.partitions).map(|index| TopicPartition::new(&**name, index)));
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    let offsets = log_offsets(client, &names, false)?;
    let (mut with_records, mut with_keys) = (SortedSet::new(), SortedSet::new());
    let mut ranges = Vec::new();
    for name in &names {
        match offsets.get(name) {
            Some(Ok(log)) if log.start == log.end => continue,
            Some(Ok(log)) if grows(&name.topic, &topics[&*name.topic]) => {
                ranges.push((name.clone(), log.start.max(log.end - SAMPLED_OFFSETS)..log.end));
            }
            _ => _ = with_keys.insert(name.topic.clone()),
        }
        with_records.insert(name.topic.clone());
    }
    let examined = SortedSet::from_iter(names.iter().map(|it| &*it.topic));
    for (name, topic) in topics.iter_mut() {
        topic.is_empty = examined.contains(name.as_str()) && !with_records.contains(&**name);
    }
    let sampled = SortedSet::from_iter(ranges.iter().map(|(name, _)| name.topic.to_string()));
    let mut reader =
        RangeReader::new(client, sampled.iter().cloned().collect(), FetchSettings::default())?;
    ranges.into_iter().for_each(|(name, range)| reader.add(name, range));
    while let Some((name, fetched)) = reader.next()? {
        let mut has_key = false;
        let read = fetched.and_then(|mut it| {
            it.read(|record, _| {
                has_key = record.key.is_some();
                Ok(!has_key)
            })
        });
        if has_key || read.is_err() {
            reader.cancel(&name);
            with_keys.insert(name.topic);
        }
    }
    reader.close(client);
    for (name, topic) in topics.iter_mut() {
        topic.lacks_keys = sampled.contains(name) && !with_keys.contains(&**name);
    }
    Ok(())
}
