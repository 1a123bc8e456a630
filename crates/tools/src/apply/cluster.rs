//! Reads what a cluster and its registry have of a folder's topics and subjects.

use ottla_client::consumer::{FetchSettings, RangeReader};
use ottla_client::offsets::log_offsets;
use ottla_client::{Client, ClientError, check};
use ottla_formats::apply::{Cluster, ClusterTopic};
use ottla_formats::folder::Folder;
use ottla_formats::schemas::client::{context_of, invalid, segment};
use ottla_formats::schemas::listing::Listing;
use ottla_formats::schemas::{RegistryClient, RegistryError, subject_reader as reader};
use ottla_operations::configs::{Entry, Resource, describe_each};
use ottla_operations::topics::is_internal;
use ottla_protocol::ErrorCode;
use ottla_registry::Draft;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use crate::Failure;
use crate::records::topic_options::{explain, look_up_cluster};

/// The source of a config that is set on the topic itself, in DescribeConfigs.
const OWN: i8 = 1;
/// The source of a default value.
const DEFAULT: i8 = 5;
/// The configs of this many topics are more than 1 MB in a response.
const TOPICS_PER_REQUEST: usize = 500;
/// A topic counts as having keys if a record in this many last offsets of a partition has one.
const SAMPLED_OFFSETS: i64 = 1000;

type Topics = SortedMap<String, ClusterTopic>;

/// Describes the cluster. It calls the registry only if the folder has schemas.
pub fn read(
    client: &mut Client,
    registry: &RegistryClient<'_>,
    folder: &Folder,
) -> Result<Cluster, Failure> {
    let metadata = look_up_cluster(client)?;
    client.remember_leaders(&metadata);
    if let Some(name) = folder.topics.keys().find(|it| is_internal(it, false)) {
        return Err(Failure::Message(folder.topic_error(name, format!("{name} is internal"))));
    }
    let mut topics = Topics::new();
    for topic in &metadata.topics {
        let Some(name) = topic.name.as_deref().filter(|it| folder.topics.contains_key(*it)) else {
            continue;
        };
        let Some(first) = topic.partitions.first() else {
            let error = check(topic.error_code, None).err().unwrap_or(ClientError::MissingResult);
            return Err(explain(name, error));
        };
        let partitions = topic.partitions.len().try_into().unwrap_or(i32::MAX);
        let replicas = first.replica_nodes.len();
        topics.insert(name.to_owned(), ClusterTopic { partitions, replicas, ..Default::default() });
    }
    read_configs(client, folder, &mut topics)?;
    count_records(client, folder, &mut topics)?;
    // If the records cannot be read, the plan assumes the worst about them.
    let _ = look_at_records(client, folder, &mut topics);
    let registry = copy_subjects(registry, &folder.subjects.registry)?;
    Ok(Cluster { brokers: metadata.brokers.len(), topics, registry, hides_default_level: false })
}

/// Reads the configs of the topics. A topic whose line has none needs no permission for that.
fn read_configs(client: &mut Client, folder: &Folder, topics: &mut Topics) -> Result<(), Failure> {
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
            for entry in entries.map_err(|error| explain(name, error))? {
                // Only a seeded topic has a default under the topic config's own name.
                let mut defaults = entry.synonyms.iter().filter(|it| it.source == DEFAULT);
                if let Some(it) = defaults.find(|it| &*it.name == "retention.ms") {
                    topic.suspended_retention = it.value.as_deref().map(str::to_owned);
                }
                let key = || entry.name.to_string();
                topic.configs.extend(entry.value.as_deref().map(|it| (key(), it.to_owned())));
                topic.own_configs.extend(own_value(&entry).map(|it| (key(), it.to_owned())));
            }
        }
    }
    Ok(())
}

/// Adds up the end offsets of each topic that has a file of records.
fn count_records(client: &mut Client, folder: &Folder, topics: &mut Topics) -> Result<(), Failure> {
    let mut names = SortedSet::new();
    for (name, topic) in topics.iter().filter(|(name, _)| folder.topics[*name].has_records()) {
        names.extend((0..topic.partitions).map(|index| TopicPartition::new(&**name, index)));
    }
    if names.is_empty() {
        return Ok(());
    }
    for (name, log) in log_offsets(client, &names, false)? {
        let log = log.map_err(|error| explain(&name.topic, error))?;
        if let Some(topic) = topics.get_mut(&*name.topic) {
            topic.written += log.end.max(0).unsigned_abs();
        }
    }
    Ok(())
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

/// Copies the folder's subjects from the registry, with their configs and modes, and all that they refer to.
fn copy_subjects(registry: &RegistryClient<'_>, folder: &Draft) -> Result<Draft, RegistryError> {
    let copy = Draft::default();
    let mut known = SortedSet::from_iter(folder.versions().into_iter().map(|it| it.subject));
    let mut next = Vec::from_iter(known.iter().cloned());
    if next.is_empty() {
        return Ok(copy);
    }
    let listing = Listing { registry, is_stopping: &|| false };
    let contexts =
        SortedSet::from_iter(next.iter().map(|it| context_of(it)).filter(|it| !it.is_empty()));
    let scopes = Vec::from_iter(next.iter().map(String::as_str).chain(contexts));
    let modes = read_modes(&listing, &scopes);
    let global = reader::config("", Ok(listing.get("/config")?));
    for lines in reader::configs(&listing, &scopes).into_iter().chain([global]) {
        for line in lines? {
            copy.set_config(&line.subject, line.config.unwrap_or_default())
                .map_err(|it| invalid(&it))?;
        }
    }
    while !next.is_empty() {
        let all = reader::versions(&listing, &Vec::from_iter(next.iter().map(String::as_str)));
        next.clear();
        for lines in all.into_iter().filter(|it| !it.as_ref().is_err_and(reader::is_not_found)) {
            for line in lines? {
                let fields = serde_json::to_vec(&line).unwrap_or_default();
                let number = line.version.unwrap_or_default();
                copy.add_version(&line.subject, number, &fields).map_err(|it| invalid(&it))?;
                let context = |it: &str| {
                    if context_of(it).is_empty() { context_of(&line.subject) } else { "" }
                };
                let references =
                    line.references.iter().map(|it| [context(&it.subject), &it.subject].concat());
                next.extend(references.filter(|it| known.insert(it.clone())));
            }
        }
    }
    for (path, mode) in modes {
        copy.respond("PUT", &format!("{path}?force=true"), mode.as_bytes());
    }
    Ok(copy)
}

/// Returns the path and the JSON of the mode of the registry and of each scope that has one. Not every
/// registry has modes, or shows them to every user, so errors are ignored.
fn read_modes(listing: &Listing<'_>, scopes: &[&str]) -> Vec<(String, String)> {
    let own = scopes.iter().filter_map(|it| Some(format!("/mode/{}", segment(it).ok()?)));
    let paths = Vec::from_iter(own.chain(["/mode".to_owned()]));
    let modes = listing.get_each(&paths);
    paths
        .into_iter()
        .zip(modes)
        .filter_map(|(path, it)| Some((path, it.ok()?.to_string())))
        .collect()
}
