//! Decides which topics of a seed a reset can spare, because loading them again would change nothing. `[P]`
//!
//! A load notes the state in which it leaves each topic. A reset spares a topic only if it finds that
//! state again, so it needs no list of what tests can do. Each doubt means a load.
//!
//! | kind of reset | also loads a topic again if | because |
//! |---|---|---|
//! | whole | a reset that keeps topics has loaded it | its offsets and producers go on |
//! | whole | a share group has fetched from it | leaders have its locks in memory |
//! | keeping topics | a consumer may have a position in it | that consumer gets all records again, which needs new offsets |

use std::ops::Range;
use std::sync::Arc;

use ottla_config::seed::is_loader_key;
use ottla_config::topics_at_start::TopicAtStart;
use ottla_metadata::cluster::{ClusterImage, ConfigResource, ResourceType, Settings, Topic};
use ottla_types::{BrokerId, Sort as _, SortedMap};
use serde::{Deserialize, Serialize};

use crate::reset::ResetKind;
use crate::reset::readers::Readers;

/// By name.
pub type LoadedTopics = SortedMap<String, Arc<LoadedTopic>>;

/// Each write, deletion and compaction changes one of these.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct ReplicaState {
    pub partition: i32,
    pub node: i32,
    pub offsets: Range<i64>,
    pub bytes: u64,
    pub segments: usize,
    /// Not if it is damaged or compacted, or leads and has records that not all consumers can read.
    pub is_intact: bool,
}

/// What one broker knows of a topic.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct TopicReport {
    pub readers: Readers,
    pub replicas: Vec<ReplicaState>,
}

/// What decides how any topic is created and stores records. A broker's epoch changes with a restart,
/// in which it forgets who has read.
#[derive(Debug, PartialEq, Eq)]
struct BrokersState {
    epochs: Vec<(BrokerId, i64)>,
    settings: Vec<[Arc<str>; 3]>,
}

impl BrokersState {
    fn of(image: &ClusterImage) -> Self {
        let mut epochs = Vec::from_iter(image.unfenced_brokers().map(|it| (it.id, it.epoch)));
        let mut settings = Vec::new();
        for (resource, all) in image.configs.iter().filter(|it| it.0.kind == ResourceType::Broker) {
            for (key, value) in all.iter().filter(|it| !is_loader_key(it.0)) {
                settings.push([&resource.name, key, value].map(Arc::clone));
            }
        }
        epochs.order();
        settings.order();
        Self { epochs, settings }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct TopicState {
    brokers: Arc<BrokersState>,
    /// With its id, and the replicas, leaders and epochs of its partitions.
    topic: Arc<Topic>,
    settings: Settings,
    replicas: Vec<ReplicaState>,
}

/// What all brokers have reported.
#[derive(Debug)]
pub struct ClusterReport {
    image: Arc<ClusterImage>,
    brokers: Arc<BrokersState>,
    topics: SortedMap<String, TopicReport>,
}

/// What a load has written to a topic.
#[derive(Clone, Debug, Default)]
pub struct WrittenRecords {
    /// The offsets of each partition that has got records or a group.
    pub partitions: SortedMap<i32, Range<i64>>,
    /// Groups with a partition and an offset.
    pub commits: Vec<(String, i32, i64)>,
    /// True if another load would write other records, or a client has written in between.
    pub is_unrepeatable: bool,
}

/// A topic as a load has left it.
#[derive(Debug)]
pub struct LoadedTopic {
    /// Stands for all in the folder that decides the topic's contents.
    source: u64,
    /// The load has also created it.
    is_new: bool,
    state: TopicState,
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
    /// `image` must not be older than the reports.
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
        (has_leaders && replicas.iter().all(|it| it.is_intact)).then(|| TopicState {
            brokers: Arc::clone(&self.brokers),
            topic,
            settings: settings.unwrap_or_default(),
            replicas,
        })
    }

    /// The topic at the end of a load that began with the metadata `before`. `None` unless all of it is the
    /// work of that load: a reset serves clients meanwhile. `created` is its number of partitions, if it is new.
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
        is_exact.then_some(LoadedTopic { source, is_new, state, written })
    }

    /// False if the brokers have changed since these metadata.
    pub fn has_same_brokers(&self, before: &ClusterImage) -> bool {
        *self.brokers == BrokersState::of(before)
    }

    /// True if clients cannot tell the topic from one that this kind of reset has loaded again.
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
    pub fn is_from(&self, source: u64) -> bool {
        self.source == source
    }
}

fn has_only_settings_of(definition: &TopicAtStart, settings: &Settings) -> bool {
    let wanted = definition.settings.iter().map(|(key, value)| (&**key, &**value));
    let present = settings.iter().map(|(key, value)| (&**key, &**value));
    SortedMap::from_iter(wanted) == present.filter(|it| !is_loader_key(it.0)).collect()
}
