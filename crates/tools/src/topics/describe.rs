//! What `kafka-topics --describe` prints.

use ottla_client::{Client, ClientError, check};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_protocol::messages::describe_topic_partitions_request::{
    Cursor, DescribeTopicPartitionsRequest, TopicRequest,
};
use ottla_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponse;
use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_protocol::messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
};
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_types::{Sort as _, SortedMap, SortedSet, uuid_text};
use serde_json::Value;
use uuid::Uuid;

use crate::cluster::configs::{self, Resource};
use crate::json_output::{self, object};
use crate::{Console, Failure, joined};

/// `config_source` of defaults.
const DEFAULT_CONFIG: i8 = 5;

/// What to leave out.
#[derive(Clone, Copy, Debug)]
pub struct Filter {
    /// Only partitions with replicas that are not in sync.
    pub under_replicated: bool,
    /// Only partitions whose leader is not alive.
    pub unavailable: bool,
    /// Only partitions with too few replicas in sync.
    pub under_min_isr: bool,
    /// Only partitions with exactly as many as required.
    pub at_min_isr: bool,
    /// Only topics with settings of their own, without their partitions.
    pub overrides: bool,
}

#[derive(Debug)]
struct Partition {
    index: i32,
    leader: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    /// `None` if the broker does not return them.
    elr: Option<Vec<i32>>,
    last_known_elr: Option<Vec<i32>>,
}

/// Reassignments by topic and partition.
type Reassignments = SortedMap<(String, i32), OngoingPartitionReassignment>;

/// Prints the topics and their partitions. With a `limit` for the size of a response, it uses the
/// API that also returns eligible leaders.
pub fn print(
    client: &mut Client,
    topics: Vec<MetadataResponseTopic>,
    filter: Filter,
    limit: Option<i32>,
    as_json: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let names: Vec<String> =
        topics.iter().filter_map(|topic| Some(topic.name.as_deref()?.into())).collect();
    let details = match limit {
        Some(limit) if !names.is_empty() => partitions(client, &names, limit)?,
        _ => None,
    };
    let resources = names.iter().map(|name| Resource::Topic(name.clone())).collect();
    let settings = configs::describe(client, resources, false)?;
    let live: SortedSet<i32> = client.brokers().keys().copied().collect();
    let reassignments = reassignments(client)?;
    let mut details = details.unwrap_or_default();
    let mut described = Vec::new();
    for (topic, settings) in topics.iter().zip(settings) {
        let name = topic.name.as_deref().unwrap_or_default();
        let mut partitions = details.remove(name).unwrap_or_else(|| from_metadata(topic));
        partitions.order_by_key(|partition| partition.index);
        let moving = |index| reassignments.get(&(name.to_owned(), index));
        let chosen: Vec<_> = settings.iter().filter(|entry| !is_default(entry)).collect();
        let shows_partitions = filter.under_replicated
            || filter.unavailable
            || filter.under_min_isr
            || filter.at_min_isr;
        let shows_topic = !shows_partitions && (!filter.overrides || !chosen.is_empty());
        let count = partitions.len();
        let replicas = partitions.first().map_or(0, |first| factor(first, moving(first.index)));
        let min_isr = settings.iter().find(|entry| &*entry.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|entry| entry.value.as_ref()?.parse().ok()).unwrap_or(1);
        partitions.retain(|partition| {
            let in_sync = partition.isr.len();
            !shows_partitions
                || filter.under_replicated && factor(partition, moving(partition.index)) > in_sync
                || filter.unavailable && !live.contains(&partition.leader)
                || filter.under_min_isr && (partition.leader < 0 || in_sync < min_isr)
                || filter.at_min_isr && in_sync == min_isr
        });
        if !as_json {
            if shows_topic {
                print_topic(topic, count, replicas, &chosen, console)?;
            }
            for partition in partitions.iter().filter(|_| !filter.overrides) {
                print_partition(name, partition, moving(partition.index), console)?;
            }
        } else if shows_topic || shows_partitions && !partitions.is_empty() {
            let configs = chosen.iter().map(|it| (it.name.as_str(), it.value.as_deref().into()));
            let mut entry = summary(topic);
            entry["replication_factor"] = replicas.into();
            entry["configs"] = object(configs.collect());
            entry["partitions"] =
                partitions.iter().map(|it| partition_json(it, moving(it.index))).collect();
            described.push(entry);
        }
    }
    if as_json { json_output::print(described, console) } else { Ok(()) }
}

/// A topic in `--list --json`.
pub fn summary(topic: &MetadataResponseTopic) -> Value {
    object(vec![
        ("name", topic.name.as_deref().into()),
        ("id", (!topic.topic_id.is_nil()).then(|| uuid_text(topic.topic_id)).into()),
        ("internal", topic.is_internal.into()),
        ("partition_count", topic.partitions.len().into()),
    ])
}

fn partition_json(partition: &Partition, moving: Option<&OngoingPartitionReassignment>) -> Value {
    let moving = moving.cloned().unwrap_or_default();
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

fn print_topic(
    topic: &MetadataResponseTopic,
    count: usize,
    factor: usize,
    settings: &[&DescribeConfigsResourceResult],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let settings = settings
        .iter()
        .map(|entry| format!("{}={}", entry.name, configs::text(entry.value.as_ref())));
    let settings = Vec::from_iter(settings).join(",");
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
    moving: Option<&OngoingPartitionReassignment>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let Partition { index, leader, replicas, isr, elr, last_known_elr } = partition;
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
fn factor(partition: &Partition, moving: Option<&OngoingPartitionReassignment>) -> usize {
    match moving {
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

fn reassignments(client: &mut Client) -> Result<Reassignments, ClientError> {
    let request = ListPartitionReassignmentsRequest { timeout_ms: 30_000, ..Default::default() };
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
