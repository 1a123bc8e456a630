//! Decides which topics of a seed a reset can spare, because loading them again would change
//! nothing. `[P]`
//!
//! A load records the state in which it leaves each topic. A reset spares a topic only if it finds
//! the same state again, so it needs no list of everything that a test can do. When in doubt, it
//! loads the topic again.
//!
//! | kind of reset | also loads a topic again if | because |
//! |---|---|---|
//! | full | a reset that keeps topics has loaded it | its offsets do not start at 0, and it remembers old producers |
//! | full | a share group has fetched from it | the leaders hold that group's locks in memory |
//! | keeping topics | a consumer may have a position in it | that consumer must get all records again, which needs new offsets |

use std::ops::Range;
use std::sync::Arc;

use ottla_config::seed::is_loader_key;
use ottla_config::topics_at_start::TopicAtStart;
use ottla_metadata::cluster::{ClusterImage, ConfigResource, ResourceType, Settings, Topic};
use ottla_types::{BrokerId, Sort as _, SortedMap};
use serde::{Deserialize, Serialize};

use crate::reset::ResetKind;
use crate::reset::readers::Readers;

/// The loaded topics, by name.
pub type LoadedTopics = SortedMap<String, Arc<LoadedTopic>>;

/// The state of one replica. Every write, deletion and compaction changes one of its fields. Nodes
/// exchange the field names as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct ReplicaState {
    /// The index of the partition.
    pub partition: i32,
    /// The id of the broker that has the replica.
    pub node: i32,
    /// The range from the log start offset to the log end offset.
    pub offsets: Range<i64>,
    /// The size of the segments that have records in that range.
    pub bytes: u64,
    /// The number of those segments.
    pub segments: usize,
    /// False if the replica is offline, damaged or compacted, or if it is the leader and has
    /// records that not all consumers can read.
    pub is_intact: bool,
}

/// What one broker knows of a topic.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct TopicReport {
    /// The clients that may have read the topic from this broker.
    pub readers: Readers,
    /// The topic's replicas on this broker.
    pub replicas: Vec<ReplicaState>,
}

/// The brokers and their settings, which affect how every topic is created and stores records. It
/// includes the broker epochs, because a broker that restarts forgets which topics were read.
#[derive(Debug, PartialEq, Eq)]
struct BrokersState {
    epochs: Vec<(BrokerId, i64)>,
    settings: Vec<[Arc<str>; 3]>,
}

impl BrokersState {
    fn of(image: &ClusterImage) -> Self {
        let mut epochs = Vec::from_iter(image.unfenced_brokers().map(|it| (it.id, it.epoch)));
        let mut settings = Vec::new();
        for (resource, values) in image.configs.iter() {
            if resource.kind != ResourceType::Broker {
                continue;
            }
            for (key, value) in values.iter().filter(|(key, _)| !is_loader_key(key)) {
                settings.push([&resource.name, key, value].map(Arc::clone));
            }
        }
        epochs.order();
        settings.order();
        Self { epochs, settings }
    }
}

/// Everything about a topic that must be unchanged for a reset to spare it.
#[derive(Debug, PartialEq, Eq)]
struct TopicState {
    brokers: Arc<BrokersState>,
    /// The topic's id, and the replicas, leaders and epochs of its partitions.
    topic: Arc<Topic>,
    settings: Settings,
    replicas: Vec<ReplicaState>,
}

/// The combined reports of all brokers.
#[derive(Debug)]
pub struct ClusterReport {
    image: Arc<ClusterImage>,
    brokers: Arc<BrokersState>,
    topics: SortedMap<String, TopicReport>,
}

/// What a load has written to a topic.
#[derive(Clone, Debug, Default)]
pub struct WrittenRecords {
    /// The offsets written to each partition that has records or a committed offset.
    pub partitions: SortedMap<i32, Range<i64>>,
    /// The committed offsets, each with its group and partition.
    pub commits: Vec<(String, i32, i64)>,
    /// True if another load would write different records, or a client has written in between.
    pub is_unrepeatable: bool,
}

/// A topic as a load has left it.
#[derive(Debug)]
pub struct LoadedTopic {
    /// A hash of everything in the folder that determines the topic's contents.
    source: u64,
    /// True if the load has also created the topic.
    is_new: bool,
    state: TopicState,
    /// The records and committed offsets that the load has written.
    pub written: WrittenRecords,
}

impl WrittenRecords {
    /// Notes that `records` were appended from the offset `first` on.
    pub fn add(&mut self, partition: i32, first: i64, records: i64) {
        let offsets = self.partitions.entry(partition).or_insert(first..first);
        self.is_unrepeatable |= offsets.end != first;
        offsets.end = first + records;
    }

    /// True if the replica has these records, and no others.
    fn matches(&self, replica: &ReplicaState) -> bool {
        let written = self.partitions.get(&replica.partition);
        written.map_or(replica.offsets.is_empty(), |offsets| *offsets == replica.offsets)
    }
}

impl ClusterReport {
    /// Combines the reports of all brokers. `image` must not be older than the reports.
    pub fn new(image: Arc<ClusterImage>, reports: Vec<(String, TopicReport)>) -> Self {
        let mut topics = SortedMap::<_, TopicReport>::new();
        for (name, report) in reports {
            let all = topics.entry(name).or_default();
            all.readers = all.readers.max(report.readers);
            all.replicas.extend(report.replicas);
        }
        for topic in topics.values_mut() {
            topic.replicas.order_by_key(|it| (it.partition, it.node));
        }
        Self { brokers: Arc::new(BrokersState::of(&image)), image, topics }
    }

    fn state(&self, name: &str) -> Option<TopicState> {
        let topic = Arc::clone(self.image.topic(name)?);
        let replicas = self.topics.get(name)?.replicas.clone();
        let has_leaders = (0..).zip(&topic.partitions).all(|(index, partition)| {
            let place = partition.leader.map(|leader| (index, leader.0));
            place.is_some_and(|place| {
                replicas.binary_search_by_key(&place, |it| (it.partition, it.node)).is_ok()
            })
        });
        let settings = self.image.configs.get(&ConfigResource::topic(name)).cloned();
        if !has_leaders || replicas.iter().any(|replica| !replica.is_intact) {
            return None;
        }
        Some(TopicState {
            brokers: Arc::clone(&self.brokers),
            topic,
            settings: settings.unwrap_or_default(),
            replicas,
        })
    }

    /// Records the state of a topic at the end of a load that began with the metadata `before`.
    /// Returns `None` if anything else has changed the topic, which can happen because clients are
    /// served during a reset.
    ///
    /// `created` is the number of partitions, if the load has created the topic.
    pub fn loaded(
        &self,
        before: &ClusterImage,
        definition: &TopicAtStart,
        created: Option<i32>,
        source: u64,
        written: WrittenRecords,
    ) -> Option<LoadedTopic> {
        let state = self.state(&definition.name)?;
        let is_exact = !written.is_unrepeatable
            && before.topic(&definition.name) == Some(&state.topic)
            && state.replicas.iter().all(|it| written.matches(it))
            && has_only_settings_of(definition, &state.settings);
        let is_new = created == state.topic.partitions.len().try_into().ok()
            && state.replicas.iter().all(|it| it.offsets.start == 0);
        if is_exact { Some(LoadedTopic { source, is_new, state, written }) } else { None }
    }

    /// True if the brokers and their settings are the same as in `before`.
    pub fn has_same_brokers(&self, before: &ClusterImage) -> bool {
        *self.brokers == BrokersState::of(before)
    }

    /// True if clients could not tell the topic from one that this kind of reset has loaded again.
    pub fn can_spare(&self, loaded: &LoadedTopic, kind: ResetKind) -> bool {
        let name = &*loaded.state.topic.name;
        let fits_kind = self.topics.get(name).is_some_and(|report| match kind {
            ResetKind::Full => loaded.is_new && report.readers < Readers::ShareGroups,
            ResetKind::KeepingTopics => report.readers == Readers::None,
        });
        fits_kind && self.state(name).as_ref() == Some(&loaded.state)
    }
}

impl LoadedTopic {
    /// True if the topic was loaded from folder contents with this hash.
    pub fn is_from(&self, source: u64) -> bool {
        self.source == source
    }
}

fn has_only_settings_of(definition: &TopicAtStart, settings: &Settings) -> bool {
    let wanted = definition.settings.iter().map(|(key, value)| (&**key, &**value));
    let present = settings.iter().map(|(key, value)| (&**key, &**value));
    SortedMap::from_iter(wanted) == present.filter(|(key, _)| !is_loader_key(key)).collect()
}
