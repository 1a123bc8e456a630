//! Topics: the list of them, and the partitions and settings of one.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::brokers::{Setting, settings, sizes};
use super::overview::is_under_replicated;
use super::tiers::{self, Tiers};
use super::{Refusal, Source};
use crate::broker::authorizer::{self, Operation};
use crate::client::ClientError;
use crate::client::offsets::{EARLIEST, LATEST, list_offsets};
use crate::cluster::{PartitionRegistration, ResourceType, Topic};
use crate::types::{BrokerId, SortedMap, TopicPartition, uuid_text};

/// Maximum number of topics in a response.
const TOPICS: usize = 100;
/// Maximum number of partitions whose offsets are requested for a response.
const PARTITIONS: usize = 5000;

#[derive(Deserialize)]
pub struct ListQuery {
    /// Part of the names.
    #[serde(default)]
    filter: String,
    /// Whether to include the topics of Kafka itself.
    #[serde(default)]
    internal: bool,
    /// Number of topics to leave out.
    #[serde(default)]
    skip: usize,
}

#[derive(Serialize)]
pub struct List {
    /// Number of topics that match.
    total: usize,
    topics: Vec<Row>,
}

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
}

/// Topics by name, a page at a time.
pub fn list(source: &mut Source<'_>, query: &ListQuery) -> Result<List, Refusal> {
    let filter = query.filter.to_lowercase();
    let image = Arc::clone(&source.image);
    let is_wanted = |topic: &&Arc<Topic>| {
        let is_internal = topic.name.starts_with("__");
        (query.internal || !is_internal)
            && topic.name.to_lowercase().contains(&filter)
            && source.may_describe_topic(&topic.name)
    };
    let wanted: Vec<_> = image.topics.values().filter(is_wanted).collect();
    let mut room = PARTITIONS;
    let shown = wanted.iter().skip(query.skip).take(TOPICS).take_while(|topic| {
        // The first is always shown.
        let fits = room == PARTITIONS || topic.partitions.len() <= room;
        room = room.saturating_sub(topic.partitions.len());
        fits
    });
    let shown: Vec<&Topic> = shown.map(|topic| &***topic).collect();
    let (sizes, has_sizes) = (sizes(source, &shown), source.may_describe_cluster());
    let ends = Ends::of(source, shown.iter().flat_map(|topic| partitions(topic)))?;
    let topics = shown.iter().map(|topic| {
        let count = |is: fn(&PartitionRegistration) -> bool| {
            topic.partitions.iter().filter(|partition| is(partition)).count()
        };
        Row {
            name: topic.name.to_string(),
            partitions: topic.partitions.len(),
            replicas: topic.partitions.first().map_or(0, |partition| partition.replicas.len()),
            under_replicated: count(is_under_replicated),
            offline: count(|partition| partition.leader.is_none()),
            records: partitions(topic).map(|name| ends.count(&name)).sum(),
            size: has_sizes.then(|| partitions(topic).filter_map(|name| sizes.get(&name)).sum()),
        }
    });
    Ok(List { total: wanted.len(), topics: topics.collect() })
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

    fn count(&self, name: &TopicPartition) -> i64 {
        self.end(name)
            .zip(self.start(name))
            .map_or(0, |(end, start)| end.saturating_sub(start).max(0))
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
    let found = list_offsets(&mut source.client, &wanted)?.into_iter();
    let found = found.filter_map(|(name, offset)| Some((name, offset.ok()?)));
    Ok(found.filter(|(_, offset)| *offset >= 0).collect())
}

#[derive(Deserialize)]
pub struct Query {
    name: String,
}

#[derive(Serialize)]
pub struct Description {
    id: String,
    partitions: Vec<Partition>,
    settings: Vec<Setting>,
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
    let kind = authorizer::ResourceType::Topic;
    let settings = match source.allows(Operation::DescribeConfigs, kind, &topic.name) {
        true => settings(&mut source.client, ResourceType::Topic, &topic.name)?,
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
    Ok(Description { id: uuid_text(topic.id), partitions: described.collect(), settings })
}
