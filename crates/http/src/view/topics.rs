//! Topics: the list of them, and the partitions and settings of one.

use std::sync::Arc;

use ottla_client::ClientError;
use ottla_client::offsets::{EARLIEST, LATEST, list_offsets};
use ottla_config::keys;
use ottla_metadata::cluster::{PartitionRegistration, Topic};
use ottla_operations::configs::Resource;
use ottla_operations::topics::REGISTRY_TOPIC;
use ottla_security::acl::Operation;
use ottla_types::{BrokerId, SortedMap, TopicPartition, uuid_text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::brokers::sizes;
use super::changes::is_internal;
use super::list::{ListQuery, PAGE_ROWS, too_many_to_sort};
use super::overview::is_under_replicated;
use super::settings::{self, Setting};
use super::tiers::{self, Tiers};
use super::{Refusal, Source};

/// Maximum number of partitions whose offsets are requested for a response.
const PARTITIONS: usize = 5000;
/// The same to sort the list.
const SORTED_PARTITIONS: usize = 50_000;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    name: String,
    partitions: usize,
    replicas: usize,
    under_replicated: usize,
    offline: usize,
    /// Offsets from the start to the end of all partitions.
    records: i64,
    /// Only for those who may describe the cluster.
    size: Option<i64>,
    /// Partitions that `records` leaves out, and those that `size` does.
    unknown_records: usize,
    unknown_sizes: usize,
}

/// Topics, a page at a time.
pub fn list(source: &mut Source<'_>, query: &ListQuery) -> Result<Value, Refusal> {
    let image = Arc::clone(&source.image);
    let schemas = source.broker.parts.config.current().get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC);
    let is_wanted = |topic: &&Topic| {
        let is_schemas = [&*schemas, REGISTRY_TOPIC].contains(&&*topic.name);
        let is_hidden = match is_schemas {
            true => query.hides_schemas,
            false => !query.internal && is_internal(source, &topic.name),
        };
        !is_hidden && query.is_part_of(&topic.name) && source.may_describe_topic(&topic.name)
    };
    let wanted = image.topics.values().map(|topic| &**topic).filter(is_wanted).collect();
    let list = query.cut(wanted, PAGE_ROWS, |mut topics: Vec<&Topic>| {
        let room = if query.sort.is_some() { SORTED_PARTITIONS } else { PARTITIONS };
        let mut sum = 0;
        let fitting = topics.iter().take_while(|topic| {
            sum += topic.partitions.len();
            sum <= room
        });
        // The first is always shown.
        let fitting = fitting.count().max(1);
        if query.sort.is_some() && fitting < topics.len() {
            return Err(too_many_to_sort(room, "partitions"));
        }
        topics.truncate(fitting);
        rows(source, &topics)
    })?;
    Ok(json!({ "total": list.total, "topics": list.rows }))
}

fn rows(source: &mut Source<'_>, shown: &[&Topic]) -> Result<Vec<Row>, Refusal> {
    let (sizes, has_sizes) = (sizes(source, shown), source.may_describe_cluster());
    let ends = Ends::of(source, shown.iter().flat_map(|topic| partitions(topic)))?;
    let topics = shown.iter().map(|topic| {
        let count = |is: fn(&PartitionRegistration) -> bool| {
            topic.partitions.iter().filter(|partition| is(partition)).count()
        };
        let records = Vec::from_iter(partitions(topic).filter_map(|name| ends.count(&name)));
        let sizes = Vec::from_iter(partitions(topic).filter_map(|name| sizes.get(&name).copied()));
        Row {
            name: topic.name.to_string(),
            partitions: topic.partitions.len(),
            replicas: topic.partitions.first().map_or(0, |partition| partition.replicas.len()),
            under_replicated: count(is_under_replicated),
            offline: count(|partition| partition.leader.is_none()),
            records: records.iter().sum(),
            size: has_sizes.then(|| sizes.iter().sum()),
            unknown_records: topic.partitions.len() - records.len(),
            unknown_sizes: topic.partitions.len() - sizes.len(),
        }
    });
    Ok(topics.collect())
}

/// The names of a topic's partitions, at most the first [`PARTITIONS`].
pub fn partitions(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    let indexes = (0..).take(topic.partitions.len().min(PARTITIONS));
    indexes.map(|index| TopicPartition::new(Arc::clone(&topic.name), index))
}

/// The first and the next offset of partitions. Those without a leader are missing.
#[derive(Default)]
pub struct Ends {
    start: SortedMap<TopicPartition, i64>,
    end: SortedMap<TopicPartition, i64>,
}

impl Ends {
    /// Asks the leaders.
    pub fn of(
        source: &mut Source<'_>,
        partitions: impl Iterator<Item = TopicPartition>,
    ) -> Result<Self, ClientError> {
        let names: Vec<_> = partitions.collect();
        Ok(Self {
            start: offsets(source, &names, EARLIEST)?,
            end: offsets(source, &names, LATEST)?,
        })
    }

    /// The first offset.
    pub fn start(&self, name: &TopicPartition) -> Option<i64> {
        self.start.get(name).copied()
    }

    /// The offset after the last record that consumers can read.
    pub fn end(&self, name: &TopicPartition) -> Option<i64> {
        self.end.get(name).copied()
    }

    /// The number of offsets between the two.
    pub fn count(&self, name: &TopicPartition) -> Option<i64> {
        Some(self.end(name)?.saturating_sub(self.start(name)?).max(0))
    }
}

/// The first offset at or after a time, or what [`EARLIEST`] and [`LATEST`] stand for. Partitions
/// without a leader, without such an offset, or that the user may not describe, are missing.
pub fn offsets(
    source: &mut Source<'_>,
    partitions: &[TopicPartition],
    time: i64,
) -> Result<SortedMap<TopicPartition, i64>, ClientError> {
    let has_leader = |name: &&TopicPartition| {
        let partition = source.image.partition(&name.topic, name.partition);
        partition.is_some_and(|partition| partition.leader.is_some())
            && source.may_describe_topic(&name.topic)
    };
    let wanted = partitions.iter().filter(has_leader).map(|name| (name.clone(), time)).collect();
    let mut found = Vec::new();
    for (name, offset) in list_offsets(&mut source.client, &wanted)? {
        match offset {
            Ok(offset @ 0..) => found.push((name, offset)),
            // A missing start or end is shown as unknown, but a missing time as "no such record".
            Err(error) if time >= 0 => return Err(error),
            _ => {}
        }
    }
    Ok(found.into_iter().collect())
}

#[derive(Deserialize)]
pub struct Query {
    name: String,
}

#[derive(Serialize)]
pub struct Description {
    id: String,
    /// Only the first [`PARTITIONS`] of these are described.
    partition_count: usize,
    partitions: Vec<Partition>,
    settings: Vec<Setting>,
    /// These brokers have their own value for a default of the topic.
    broker_defaults: Vec<(i32, &'static str)>,
    /// True if the web UI refuses to change this topic.
    internal: bool,
}

#[derive(Serialize)]
struct Partition {
    index: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    start: Option<i64>,
    end: Option<i64>,
    size: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tiers: Option<Tiers>,
}

/// The partitions of a topic, at most the first [`PARTITIONS`], and its settings.
pub fn describe(source: &mut Source<'_>, query: &Query) -> Result<Description, Refusal> {
    let topic = source.topic(Operation::Describe, &query.name)?;
    let kind = ottla_security::acl::ResourceType::Topic;
    let settings = match source.allows(Operation::DescribeConfigs, kind, &topic.name) {
        true => settings::list(source, &Resource::Topic(topic.name.to_string()))?,
        false => Vec::new(),
    };
    let broker_defaults = match source.image.brokers.len() > 1 && !settings.is_empty() {
        true => settings::broker_defaults(source, &topic),
        false => Vec::new(),
    };
    let sizes = sizes(source, &[&topic]);
    let ends = Ends::of(source, partitions(&topic))?;
    let mut tiers = tiers::of(source, &topic)?.into_iter();
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
    let described = topic.partitions.iter().zip(partitions(&topic));
    let described = described.map(|(partition, name)| Partition {
        index: name.partition,
        leader: partition.leader.map(|id| id.0),
        replicas: ids(&partition.replicas),
        isr: ids(&partition.isr),
        start: ends.start(&name),
        end: ends.end(&name),
        size: sizes.get(&name).copied(),
        tiers: tiers.next(),
    });
    let internal = is_internal(source, &topic.name);
    let (id, partition_count) = (uuid_text(topic.id), topic.partitions.len());
    Ok(Description {
        id,
        partition_count,
        partitions: described.collect(),
        settings,
        broker_defaults,
        internal,
    })
}
