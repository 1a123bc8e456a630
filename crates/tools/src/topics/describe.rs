//! Describes topics, and prints the descriptions in Kafka's format or as JSON.

use clap::Args;
use ottla_client::{Client, ClientError, check};
use ottla_operations::configs::{self, Resource};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_protocol::messages::describe_topic_partitions_request::{
    Cursor, DescribeTopicPartitionsRequest, TopicRequest,
};
use ottla_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponse;
use ottla_protocol::messages::list_partition_reassignments_request::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};
use ottla_protocol::messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
};
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_types::{Sort as _, SortedMap, SortedSet, uuid_text};
use serde_json::Value;
use uuid::Uuid;

use super::tables;
use crate::cluster::configs::text;
use crate::json_output::{self, object};
use crate::{Console, Failure, Spelling, joined};

/// `config_source` of defaults.
const DEFAULT_CONFIG: i8 = 5;

/// The default of Kafka's tool for the most partitions in one response.
pub const PARTITIONS_PER_RESPONSE: i32 = 2000;

/// The options that limit a description to some topics or partitions.
#[derive(Clone, Copy, Debug, Args)]
pub struct Filter {
    /// Show only partitions with a replica that is not in sync.
    #[arg(long)]
    under_replicated_partitions: bool,
    /// Show only partitions without a leader.
    #[arg(long)]
    unavailable_partitions: bool,
    /// Show only partitions with an ISR below min.insync.replicas.
    #[arg(long)]
    under_min_isr_partitions: bool,
    /// Show only partitions with an ISR equal to min.insync.replicas.
    #[arg(long)]
    at_min_isr_partitions: bool,
    /// Show only topics that have settings of their own.
    #[arg(long)]
    topics_with_overrides: bool,
}

impl Filter {
    /// Returns true if the user asks for partitions in trouble, and not for whole topics.
    pub fn selects_partitions(self) -> bool {
        self.under_replicated_partitions
            || self.unavailable_partitions
            || self.under_min_isr_partitions
            || self.at_min_isr_partitions
    }

    /// Returns false if the user asks only for the topics' settings.
    pub(super) fn shows_partitions(self) -> bool {
        !self.topics_with_overrides
    }
}

/// A topic, with those of its partitions that pass the filter.
pub(super) struct Description<'t> {
    pub topic: &'t MetadataResponseTopic,
    /// The number of all its partitions.
    pub partition_count: usize,
    pub replication_factor: usize,
    /// The settings that differ from Kafka's defaults.
    pub settings: Vec<DescribeConfigsResourceResult>,
    pub partitions: Vec<Partition>,
}

/// The state of a partition.
#[derive(Debug)]
pub(super) struct Partition {
    pub index: i32,
    /// This is negative if the partition has no leader.
    pub leader: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// The eligible leader replicas, or `None` if the broker does not return them.
    pub elr: Option<Vec<i32>>,
    pub last_known_elr: Option<Vec<i32>>,
    /// The reassignment that is in progress.
    pub moving: Option<OngoingPartitionReassignment>,
}

/// Reassignments by topic and partition.
type Reassignments = SortedMap<(String, i32), OngoingPartitionReassignment>;

/// Prints the topics and their partitions. With a `limit` for the size of a response, it uses the
/// API that also returns eligible leaders.
pub fn print(
    client: &mut Client,
    topics: &[MetadataResponseTopic],
    filter: Filter,
    limit: Option<i32>,
    as_json: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let described = describe(client, topics, filter, limit)?;
    if as_json {
        let entries = described.iter().map(|it| (it.topic, topic_json(it)));
        return print_json(client, entries.collect(), console);
    }
    if console.is_interactive() {
        return tables::print_descriptions(client, &described, filter, console);
    }
    for description in &described {
        if !filter.selects_partitions() {
            print_topic(description, console)?;
        }
        if filter.shows_partitions() {
            let name = description.topic.name.as_deref().unwrap_or_default();
            for partition in &description.partitions {
                print_partition(name, partition, console)?;
            }
        }
    }
    Ok(())
}

/// Returns the descriptions of the topics that pass the filter.
fn describe<'t>(
    client: &mut Client,
    topics: &'t [MetadataResponseTopic],
    filter: Filter,
    limit: Option<i32>,
) -> Result<Vec<Description<'t>>, ClientError> {
    let names: Vec<String> =
        topics.iter().filter_map(|topic| Some(topic.name.as_deref()?.into())).collect();
    let details = match limit {
        Some(limit) if !names.is_empty() => partitions(client, &names, limit)?,
        _ => None,
    };
    let resources: Vec<_> = names.iter().map(|name| Resource::Topic(name.clone())).collect();
    let settings = configs::describe(client, &resources, false)?;
    let live: SortedSet<i32> = client.brokers().keys().copied().collect();
    let mut reassignments = reassignments(client, topics)?;
    let mut details = details.unwrap_or_default();
    let mut described = Vec::new();
    for (topic, mut settings) in topics.iter().zip(settings) {
        let name = topic.name.as_deref().unwrap_or_default();
        let mut partitions = details.remove(name).unwrap_or_else(|| from_metadata(topic));
        partitions.order_by_key(|partition| partition.index);
        for partition in &mut partitions {
            partition.moving = reassignments.remove(&(name.to_owned(), partition.index));
        }
        let partition_count = partitions.len();
        let replication_factor = partitions.first().map_or(0, factor);
        let min_isr = settings.iter().find(|entry| &*entry.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|entry| entry.value.as_ref()?.parse().ok()).unwrap_or(1);
        settings.retain(|entry| !is_default(entry));
        let is_shown = if filter.selects_partitions() {
            partitions.retain(|partition| {
                let in_sync = partition.isr.len();
                filter.under_replicated_partitions && factor(partition) > in_sync
                    || filter.unavailable_partitions && !live.contains(&partition.leader)
                    || filter.under_min_isr_partitions
                        && (partition.leader < 0 || in_sync < min_isr)
                    || filter.at_min_isr_partitions && in_sync == min_isr
            });
            !partitions.is_empty()
        } else {
            !filter.topics_with_overrides || !settings.is_empty()
        };
        if is_shown {
            described.push(Description {
                topic,
                partition_count,
                replication_factor,
                settings,
                partitions,
            });
        }
    }
    Ok(described)
}

/// Prints the JSON of topics. The verbs add the offsets and sizes, which their tables have too.
pub(super) fn print_json(
    client: &Client,
    mut entries: Vec<(&MetadataResponseTopic, Value)>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if console.spelling == Spelling::Ottla {
        let topics = Vec::from_iter(entries.iter().map(|(topic, _)| *topic));
        let contents = tables::Contents::look_up(client, &topics, console);
        entries.iter_mut().for_each(|(topic, json)| contents.add_to_json(topic, json));
    }
    json_output::print(entries.into_iter().map(|(_, json)| json).collect(), console)
}

fn topic_json(description: &Description<'_>) -> Value {
    let settings = description.settings.iter();
    let configs = settings.map(|entry| (entry.name.as_str(), entry.value.as_deref().into()));
    let mut entry = summary(description.topic);
    entry["replication_factor"] = description.replication_factor.into();
    entry["configs"] = object(configs.collect());
    entry["partitions"] = description.partitions.iter().map(partition_json).collect();
    entry
}

/// A topic in `--list --json`.
pub fn summary(topic: &MetadataResponseTopic) -> Value {
    object(vec![
        ("name", topic.name.as_deref().into()),
        ("id", (!topic.topic_id.is_nil()).then(|| uuid_text(topic.topic_id)).into()),
        ("internal", topic.is_internal.into()),
        ("partition_count", topic.partitions.len().into()),
        ("replication_factor", tables::replica_count(topic).into()),
    ])
}

fn partition_json(partition: &Partition) -> Value {
    let moving = partition.moving.clone().unwrap_or_default();
    object(vec![
        ("partition", partition.index.into()),
        ("leader", (partition.leader >= 0).then_some(partition.leader).into()),
        ("replicas", partition.replicas.clone().into()),
        ("isr", partition.isr.clone().into()),
        ("elr", partition.elr.clone().into()),
        ("last_known_elr", partition.last_known_elr.clone().into()),
        ("adding_replicas", moving.adding_replicas.into()),
        ("removing_replicas", moving.removing_replicas.into()),
    ])
}

impl Description<'_> {
    /// Returns each setting as `NAME=VALUE`.
    pub fn setting_texts(&self) -> Vec<String> {
        let texts = self.settings.iter();
        texts.map(|entry| format!("{}={}", entry.name, text(entry.value.as_ref()))).collect()
    }
}

fn print_topic(description: &Description<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
    let Description { topic, partition_count: count, replication_factor: factor, .. } = description;
    let settings = description.setting_texts().join(",");
    write!(console.out, "Topic: {}", topic.name.as_deref().unwrap_or_default())?;
    if topic.topic_id != Uuid::nil() {
        write!(console.out, "\tTopicId: {}", uuid_text(topic.topic_id))?;
    }
    writeln!(
        console.out,
        "\tPartitionCount: {count}\tReplicationFactor: {factor}\tConfigs: {settings}"
    )?;
    Ok(())
}

fn print_partition(
    topic: &str,
    partition: &Partition,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let Partition { index, leader, replicas, isr, elr, last_known_elr, moving } = partition;
    let leader = if *leader < 0 { "none".to_owned() } else { leader.to_string() };
    let (replicas, isr) = (joined(replicas), joined(isr));
    write!(
        console.out,
        "\tTopic: {topic}\tPartition: {index}\tLeader: {leader}\tReplicas: {replicas}\tIsr: {isr}"
    )?;
    if let Some(moving) = moving {
        let (adding, removing) =
            (joined(&moving.adding_replicas), joined(&moving.removing_replicas));
        write!(console.out, "\tAdding Replicas: {adding}\tRemoving Replicas: {removing}")?;
    }
    let told =
        |replicas: &Option<Vec<i32>>| replicas.as_deref().map_or_else(|| "N/A".into(), joined);
    writeln!(console.out, "\tElr: {}\tLastKnownElr: {}", told(elr), told(last_known_elr))?;
    Ok(())
}

fn is_default(entry: &DescribeConfigsResourceResult) -> bool {
    // Old brokers only return the flag.
    entry.is_default || entry.config_source == DEFAULT_CONFIG
}

/// The number of assigned replicas, without those that are being added.
fn factor(partition: &Partition) -> usize {
    match &partition.moving {
        Some(moving) => {
            moving.replicas.len() - moving.adding_replicas.len().min(moving.replicas.len())
        }
        None => partition.replicas.len(),
    }
}

fn from_metadata(topic: &MetadataResponseTopic) -> Vec<Partition> {
    let partitions = topic.partitions.iter().map(|partition| Partition {
        index: partition.partition_index,
        leader: partition.leader_id,
        replicas: partition.replica_nodes.clone(),
        isr: partition.isr_nodes.clone(),
        elr: None,
        last_known_elr: None,
        moving: None,
    });
    partitions.collect()
}

/// The partitions of each topic, fetched in several responses if the limit requires it; `None` if
/// the broker does not have that API.
fn partitions(
    client: &mut Client,
    names: &[String],
    limit: i32,
) -> Result<Option<SortedMap<String, Vec<Partition>>>, ClientError> {
    let mut found = SortedMap::<String, Vec<Partition>>::new();
    let named = |name: &String| TopicRequest { name: name.as_str().into(), ..Default::default() };
    let mut request = DescribeTopicPartitionsRequest {
        topics: names.iter().map(named).collect(),
        response_partition_limit: limit,
        ..Default::default()
    };
    loop {
        let answer = client.retry(|client| client.call(&request));
        let answer: DescribeTopicPartitionsResponse = match answer {
            Err(ClientError::Unserved(_)) => return Ok(None),
            answer => answer?,
        };
        for topic in answer.topics {
            check(topic.error_code, None)?;
            let partitions = topic.partitions.into_iter().map(|partition| Partition {
                index: partition.partition_index,
                leader: partition.leader_id,
                replicas: partition.replica_nodes,
                isr: partition.isr_nodes,
                elr: partition.eligible_leader_replicas,
                last_known_elr: partition.last_known_elr,
                moving: None,
            });
            let name = topic.name.as_deref().unwrap_or_default().to_owned();
            found.entry(name).or_default().extend(partitions);
        }
        let Some(next) = answer.next_cursor else { return Ok(Some(found)) };
        request.topics.retain(|topic| *topic.name >= *next.topic_name);
        request.cursor = Some(Cursor {
            topic_name: next.topic_name,
            partition_index: next.partition_index,
            ..Default::default()
        });
    }
}

fn reassignments(
    client: &mut Client,
    topics: &[MetadataResponseTopic],
) -> Result<Reassignments, ClientError> {
    let named = |topic: &MetadataResponseTopic| ListPartitionReassignmentsTopics {
        name: topic.name.clone().unwrap_or_default(),
        partition_indexes: topic.partitions.iter().map(|it| it.partition_index).collect(),
        ..Default::default()
    };
    let request = ListPartitionReassignmentsRequest {
        timeout_ms: 30_000,
        topics: Some(topics.iter().map(named).collect()),
        ..Default::default()
    };
    let answer = client.retry(|client| {
        let answer: ListPartitionReassignmentsResponse = client.call_controller(&request)?;
        check(answer.error_code, answer.error_message.as_ref())?;
        Ok(answer)
    });
    let answer = match answer {
        Err(ClientError::Unserved(_)) => return Ok(Reassignments::new()),
        answer => answer?,
    };
    let by_partition = answer.topics.into_iter().flat_map(|topic| {
        let name = topic.name.to_string();
        topic.partitions.into_iter().map(move |one| ((name.clone(), one.partition_index), one))
    });
    Ok(by_partition.collect())
}
