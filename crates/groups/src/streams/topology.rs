//! The topology of an application: its subtopologies and their topics. `[P]`

use std::sync::Arc;

use indexmap::{IndexMap, IndexSet};
use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_heartbeat_request as request;
use ottla_protocol::messages::streams_group_topology_value::{
    self as record, StreamsGroupTopologyValue,
};
use ottla_types::Sort as _;

/// What all members of a group run.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Topology {
    pub epoch: i32,
    /// In the order in which Kafka visits them, on which numbers of partitions depend.
    pub subtopologies: IndexMap<Arc<str>, Subtopology>,
    /// The subtopology that reads each topic.
    readers: IndexMap<Arc<str>, Arc<str>>,
}

/// A part of a topology that is connected to the others only by topics.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Subtopology {
    /// Each once, because responses list the partitions of all of them.
    pub sources: Vec<Arc<str>>,
    pub repartition_sources: Vec<InternalTopic>,
    pub repartition_sinks: Vec<Arc<str>>,
    pub changelogs: Vec<InternalTopic>,
    /// Inputs that must have the same number of partitions.
    pub copartition_groups: Vec<Vec<Arc<str>>>,
}

/// A repartition or changelog topic, which the broker creates.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct InternalTopic {
    pub name: Arc<str>,
    /// 0 if the number follows from other topics.
    pub partitions: i32,
    /// 0 for the broker's default.
    pub replication_factor: i16,
    pub settings: Vec<(Arc<str>, Arc<str>)>,
}

impl Subtopology {
    pub fn inputs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.sources.iter().chain(self.repartition_sources.iter().map(|topic| &topic.name))
    }

    pub fn internal_topics(&self) -> impl Iterator<Item = &InternalTopic> {
        self.repartition_sources.iter().chain(&self.changelogs)
    }

    fn from_record(value: &record::Subtopology) -> Self {
        let names = |names: &[Str]| names.iter().map(Arc::from).collect::<Vec<Arc<str>>>();
        let topics = |topics: &[record::TopicInfo]| {
            topics.iter().map(InternalTopic::from_record).collect::<Vec<_>>()
        };
        let sources = names(&value.source_topics);
        let repartition_sources = topics(&value.repartition_source_topics);
        let positions = |indexes: &[i16]| -> Vec<usize> {
            indexes.iter().filter_map(|index| usize::try_from(*index).ok()).collect()
        };
        let groups = value.copartition_groups.iter().map(|group| {
            let external = positions(&group.source_topics).into_iter().map(|at| sources.get(at));
            let internal = positions(&group.repartition_source_topics).into_iter();
            let internal = internal.map(|at| repartition_sources.get(at).map(|topic| &topic.name));
            external.chain(internal).flatten().cloned().collect()
        });
        Self {
            copartition_groups: groups.collect(),
            repartition_sinks: names(&value.repartition_sink_topics),
            changelogs: topics(&value.state_changelog_topics),
            sources: IndexSet::<_>::from_iter(sources).into_iter().collect(),
            repartition_sources,
        }
    }
}

impl InternalTopic {
    fn from_record(value: &record::TopicInfo) -> Self {
        let settings = value.topic_configs.iter();
        Self {
            name: Arc::from(&value.name),
            partitions: value.partitions,
            replication_factor: value.replication_factor,
            settings: settings.map(|it| (Arc::from(&it.key), Arc::from(&it.value))).collect(),
        }
    }
}

impl Topology {
    pub fn from_record(value: &StreamsGroupTopologyValue) -> Self {
        let parts = value.subtopologies.iter();
        let mut subtopologies: IndexMap<Arc<str>, Subtopology> =
            parts.map(|it| (Arc::from(&it.subtopology_id), Subtopology::from_record(it))).collect();
        sort_as_java(&mut subtopologies);
        let readers = subtopologies
            .iter()
            .flat_map(|(id, part)| part.inputs().map(|topic| (topic.clone(), id.clone())))
            .collect();
        Self { epoch: value.epoch, subtopologies, readers }
    }

    pub fn reader_of(&self, topic: &str) -> Option<&Arc<str>> {
        self.readers.get(topic)
    }

    /// The topics that must exist, some of them repeatedly.
    pub fn required_topics(&self) -> impl Iterator<Item = &str> {
        let changelogs = self.subtopologies.values().flat_map(|part| &part.changelogs);
        self.readers.keys().chain(changelogs.map(|topic| &topic.name)).map(|name| &**name)
    }
}

/// Orders a map as Java iterates over a `HashMap` into which its keys were inserted.
pub(super) fn sort_as_java<V>(map: &mut IndexMap<Arc<str>, V>) {
    let buckets = (map.len() * 4).div_ceil(3).next_power_of_two().max(16);
    let bucket = |key: &str| {
        let units = key.encode_utf16();
        let hash = units.fold(0u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
        (hash ^ (hash >> 16)) as usize % buckets
    };
    let mut entries = Vec::from_iter(map.drain(..).map(|entry| (bucket(&entry.0), entry)));
    entries.order_by_key(|(bucket, _)| *bucket);
    map.extend(entries.into_iter().map(|(_, entry)| entry));
}

/// The record for the topology in a request.
pub(super) fn to_record(topology: &request::Topology) -> StreamsGroupTopologyValue {
    let topic = |topic: &request::TopicInfo| {
        let settings = topic.topic_configs.iter().map(|setting| record::TopicConfig {
            key: setting.key.clone(),
            value: setting.value.clone(),
            ..Default::default()
        });
        record::TopicInfo {
            name: topic.name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            topic_configs: settings.collect(),
            ..Default::default()
        }
    };
    let group = |group: &request::CopartitionGroup| record::CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
        ..Default::default()
    };
    let subtopologies = topology.subtopologies.iter().map(|part| record::Subtopology {
        subtopology_id: part.subtopology_id.clone(),
        source_topics: part.source_topics.clone(),
        source_topic_regex: part.source_topic_regex.clone(),
        state_changelog_topics: part.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: part.repartition_sink_topics.clone(),
        repartition_source_topics: part.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: part.copartition_groups.iter().map(group).collect(),
        ..Default::default()
    });
    StreamsGroupTopologyValue {
        epoch: topology.epoch,
        subtopologies: subtopologies.collect(),
        ..Default::default()
    }
}
