//! Cluster metadata, as replayed from the metadata log up to one offset. `[P]`
//!
//! A published [`ClusterImage`] never changes. Every committed batch of the metadata log leads to a
//! new one, which shares all unchanged parts with the previous one. [`ClusterDelta`] has the
//! differences. Brokers apply deltas; requests are answered from the latest image.

pub mod automatic_settings;
mod broker;
mod delta;
pub mod features;
mod isr_history;
pub mod map;
mod orders;
pub mod records;
mod replay;
mod security;
mod snapshot;
mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedMap, Timestamp, TopicId, directory};

pub use self::broker::{
    BrokerRegistration, ControllerRegistration, Endpoint, SecurityProtocol, VersionRange,
};
pub use self::delta::{ChangedPartition, ClusterDelta};
pub use self::isr_history::{IsrHistory, election_fields, elects_complete_log};
pub use self::map::{Change, SharedMap};
pub use self::orders::{SeenOrders, TopicOrders};
pub use self::replay::{METADATA_VERSIONS, ReplayError};
pub use self::security::{QuotaEntity, Security, quota_entity};
pub use self::snapshot::feature_level;
pub use self::topic::{LeaderRecoveryState, PartitionRegistration, Topic, is_internal_topic};

/// The feature for the format of the metadata log.
pub const METADATA_VERSION: &str = "metadata.version";

/// The setting that makes a topic tiered.
pub const TIERED: &str = "remote.storage.enable";

/// Settings of one resource, by key.
pub type Settings = Arc<BTreeMap<Arc<str>, Arc<str>>>;

/// All cluster metadata up to and including `offset`.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterImage {
    /// The cluster id in `meta.properties`.
    pub cluster_id: Arc<str>,
    /// Offset of the last record that was applied; -1 before the first.
    pub offset: Offset,
    /// Leader epoch of that record.
    pub epoch: LeaderEpoch,
    /// When that record was appended.
    pub timestamp: Timestamp,
    /// Level of `kraft.version`, which is in control records only.
    pub kraft_version: i16,
    /// Finalized feature levels, including `metadata.version`. Level 0 is left out.
    pub features: Arc<SortedMap<Arc<str>, i16>>,
    /// Registered brokers, including fenced ones.
    pub brokers: SharedMap<BrokerId, Arc<BrokerRegistration>>,
    /// Registered controllers.
    pub controllers: SharedMap<BrokerId, Arc<ControllerRegistration>>,
    /// Topics by name.
    pub topics: SharedMap<Arc<str>, Arc<Topic>>,
    /// Topic names by id.
    pub topic_names: SharedMap<TopicId, Arc<str>>,
    /// Settings of resources, without defaults.
    pub configs: SharedMap<ConfigResource, Settings>,
    /// True if a controller has stored the `min.insync.replicas` of all brokers by itself, and no user
    /// has changed it since.
    pub has_automatic_minimum: bool,
    /// True if a controller has stored by itself that records do not expire.
    pub has_automatic_retention: bool,
    /// First producer id that has not been allocated; -1 before the first allocation.
    pub next_producer_id: i64,
    /// Quotas, access control, credentials and tokens.
    pub security: Security,
    /// Records whose effect alone does not show that they were written.
    pub orders: SeenOrders,
    /// The image from before the open metadata transaction (KIP-868).
    before_transaction: Option<Arc<Self>>,
}

/// A resource with settings.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    /// Type of the resource.
    pub kind: ResourceType,
    /// Name of the topic or group, decimal id of the broker; empty for the
    /// default of all brokers.
    pub name: Arc<str>,
}

/// Types of resources that have settings, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceType {
    /// A topic.
    Topic = 2,
    /// One broker, or with an empty name the default of all.
    Broker = 4,
    /// Log levels of a broker; never stored.
    BrokerLogger = 8,
    /// Subscriptions of client metrics (KIP-714).
    ClientMetrics = 16,
    /// A consumer or share group.
    Group = 32,
}

impl ResourceType {
    /// The type with this number.
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Topic, Self::Broker, Self::BrokerLogger, Self::ClientMetrics, Self::Group]
            .into_iter()
            .find(|kind| kind.code() == code)
    }

    /// Kafka's number.
    pub fn code(self) -> i8 {
        self as i8
    }
}

impl ConfigResource {
    /// The resource with this type and name.
    pub fn new(kind: ResourceType, name: impl Into<Arc<str>>) -> Self {
        Self { kind, name: name.into() }
    }

    /// A topic.
    pub fn topic(name: impl Into<Arc<str>>) -> Self {
        Self::new(ResourceType::Topic, name)
    }

    /// A broker.
    pub fn broker(id: BrokerId) -> Self {
        Self::new(ResourceType::Broker, id.to_string())
    }

    /// The default of all brokers.
    pub fn all_brokers() -> Self {
        Self::new(ResourceType::Broker, "")
    }
}

impl ClusterImage {
    /// The image of an empty log.
    pub fn empty(cluster_id: impl Into<Arc<str>>) -> Self {
        Self {
            cluster_id: cluster_id.into(),
            offset: Offset::NONE,
            epoch: LeaderEpoch::NONE,
            timestamp: Timestamp::NONE,
            kraft_version: 0,
            features: Arc::default(),
            brokers: SharedMap::default(),
            controllers: SharedMap::default(),
            topics: SharedMap::default(),
            topic_names: SharedMap::default(),
            configs: SharedMap::default(),
            has_automatic_minimum: false,
            has_automatic_retention: false,
            next_producer_id: -1,
            security: Security::default(),
            orders: SeenOrders::default(),
            before_transaction: None,
        }
    }

    /// The image to publish: the one from before an open metadata transaction.
    pub fn stable(&self) -> &Self {
        self.before_transaction.as_deref().unwrap_or(self)
    }

    /// True during a metadata transaction.
    pub fn in_transaction(&self) -> bool {
        self.before_transaction.is_some()
    }

    /// The topic with this name.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// The topic with this id.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(self.topic_names.get(&id)?)
    }

    /// A partition of a topic.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<&PartitionRegistration> {
        self.topic(topic)?.partition(partition)
    }

    /// The registration of a broker, which may be fenced.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// The brokers that clients can use.
    pub fn unfenced_brokers(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.brokers.values().filter(|broker| !broker.fenced)
    }

    /// Settings of a resource; `None` if it has none.
    pub fn settings(&self, resource: &ConfigResource) -> Option<&Settings> {
        self.configs.get(resource)
    }

    /// True if a topic itself has this setting, with the value `true`.
    pub fn is_switched_on(&self, topic: &str, key: &str) -> bool {
        let value = self.settings(&ConfigResource::topic(topic)).and_then(|it| it.get(key));
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Finalized level of a feature; 0 if it is disabled.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// Finalized `metadata.version`; 0 if the log has none yet.
    pub fn metadata_version(&self) -> i16 {
        self.feature_level(METADATA_VERSION)
    }
}
