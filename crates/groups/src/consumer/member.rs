//! A member of a consumer group, and its two records. `[P]`

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use indexmap::IndexMap;
use ottla_protocol::Str;
use ottla_protocol::messages::consumer_group_current_member_assignment_value::{
    ConsumerGroupCurrentMemberAssignmentValue, TopicPartitions,
};
use ottla_protocol::messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupMemberMetadataValue,
};
use ottla_types::{Sort as _, TopicId};

use super::subscriptions::{TopicNames, topic_names};
use crate::assignor::Assignment;
use crate::member::{CurrentAssignment, MemberMetadata, State, duration, millis};
use crate::{Client, Entry, Kind};

/// Approximate memory of a member without its texts and partitions.
const MEMBER_BYTES: usize = 512;
/// Approximate memory of an element of a list, without its text.
pub const ELEMENT_BYTES: usize = 64;

/// A topic and the index of one of its partitions.
pub type Partition = (TopicId, i32);

/// The number of [`State::Stable`] in records.
const FIRST_STATE: i8 = 0;

/// Clones share their texts and partitions.
pub type Member = crate::member::Member<Metadata>;
pub type Current = CurrentAssignment<Held>;

/// What a member has told about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client: Client,
    pub topics: TopicNames,
    /// Empty for none.
    pub regex: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<Arc<str>>,
    /// `None` for a member with the consumer protocol.
    pub classic: Option<Arc<Classic>>,
}

/// What a member with the classic protocol has sent in its JoinGroup.
#[derive(Debug, PartialEq, Eq)]
pub struct Classic {
    pub session_timeout: Duration,
    /// The preferred one first, each with its subscription.
    pub protocols: Vec<(Arc<str>, Bytes)>,
}

impl Classic {
    /// Keeps the first protocol of each name, because members are counted by these.
    pub fn new(
        session_timeout: Duration,
        protocols: impl IntoIterator<Item = (Arc<str>, Bytes)>,
    ) -> Arc<Self> {
        let mut distinct = IndexMap::new();
        for (name, subscription) in protocols {
            distinct.entry(name).or_insert(subscription);
        }
        Arc::new(Self { session_timeout, protocols: distinct.into_iter().collect() })
    }

    pub fn estimated_size(&self) -> usize {
        self.protocols.iter().map(|(name, bytes)| ELEMENT_BYTES + name.len() + bytes.len()).sum()
    }
}

impl Metadata {
    pub fn read(value: &ConsumerGroupMemberMetadataValue) -> Self {
        let classic = value.classic_member_metadata.as_ref().map(|classic| {
            let protocols = classic.supported_protocols.iter();
            Classic::new(
                duration(classic.session_timeout_ms),
                protocols.map(|it| (Arc::from(&it.name), Bytes::copy_from_slice(&it.metadata))),
            )
        });
        Self {
            instance_id: value.instance_id.as_ref().map(Arc::from),
            rack_id: value.rack_id.as_ref().map(Arc::from),
            client: Client { id: Arc::from(&value.client_id), host: Arc::from(&value.client_host) },
            topics: topic_names(&value.subscribed_topic_names),
            regex: value.subscribed_topic_regex.as_ref().map_or_default(Arc::from),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            assignor: value.server_assignor.as_ref().map(Arc::from),
            classic,
        }
    }

    pub fn record(&self, member: &Arc<str>) -> Entry {
        let protocol = |(name, metadata): &(Arc<str>, Bytes)| ClassicProtocol {
            name: Str::from(name),
            metadata: metadata.clone(),
            ..Default::default()
        };
        let classic = self.classic.as_ref().map(|classic| ClassicMemberMetadata {
            session_timeout_ms: millis(classic.session_timeout),
            supported_protocols: classic.protocols.iter().map(protocol).collect(),
            ..Default::default()
        });
        let value = ConsumerGroupMemberMetadataValue {
            instance_id: self.instance_id.as_ref().map(Str::from),
            rack_id: self.rack_id.as_ref().map(Str::from),
            client_id: Str::from(&self.client.id),
            client_host: Str::from(&self.client.host),
            subscribed_topic_names: self.topics.iter().map(Str::from).collect(),
            subscribed_topic_regex: Some(Str::from(&self.regex)),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: self.assignor.as_ref().map(Str::from),
            classic_member_metadata: classic,
            ..Default::default()
        };
        Entry::ConsumerMember(member.clone(), Some(value))
    }
}

impl MemberMetadata for Metadata {
    type Assigned = Held;

    const KIND: Kind = Kind::Consumer;
    const NO_PREVIOUS_EPOCH: i32 = -1;

    fn client(&self) -> &Client {
        &self.client
    }

    fn instance_id(&self) -> Option<&Arc<str>> {
        self.instance_id.as_ref()
    }

    fn classic_session_timeout(&self) -> Option<Duration> {
        self.classic.as_ref().map(|classic| classic.session_timeout)
    }

    fn rebalance_timeout(&self) -> Duration {
        duration(self.rebalance_timeout_ms)
    }

    /// Without the topics, which members share.
    fn estimated_size(&self) -> usize {
        let optional = [&self.instance_id, &self.rack_id].into_iter().flatten();
        let texts = optional.chain([&self.client.id, &self.regex]).map(|text| text.len());
        let classic = self.classic.as_ref().map_or(0, |classic| classic.estimated_size());
        MEMBER_BYTES + texts.sum::<usize>() + classic
    }
}

impl Current {
    pub fn read(value: &ConsumerGroupCurrentMemberAssignmentValue) -> Self {
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: State::from_number(value.state, FIRST_STATE),
            assigned: Held::read(&value.assigned_partitions, value.member_epoch),
            revoking: Held::read(&value.partitions_pending_revocation, value.member_epoch),
        }
    }

    pub fn record(&self, member: &Arc<str>) -> Entry {
        let value = ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.number(FIRST_STATE),
            assigned_partitions: self.assigned.write(),
            partitions_pending_revocation: self.revoking.write(),
            ..Default::default()
        };
        Entry::ConsumerCurrent(member.clone(), Some(value))
    }

    /// The partitions that no other member may get.
    pub fn partitions(&self) -> impl Iterator<Item = Partition> + '_ {
        self.assigned.partitions().chain(self.revoking.partitions())
    }
}

/// Partitions in order, each with the epoch in which the member got it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Held(Arc<[(Partition, i32)]>);

impl Held {
    /// Records of Kafka before 4.3 have no epochs for partitions.
    fn read(topics: &[TopicPartitions], member_epoch: i32) -> Self {
        let mut held = Vec::new();
        for topic in topics {
            let epochs = topic.assignment_epochs.as_ref();
            let epochs = epochs.filter(|epochs| epochs.len() == topic.partitions.len());
            for (at, index) in topic.partitions.iter().enumerate() {
                let epoch = epochs.map_or_else(|| member_epoch.max(0), |epochs| epochs[at]);
                held.push(((topic.topic_id, *index), epoch));
            }
        }
        held.into()
    }

    fn write(&self) -> Vec<TopicPartitions> {
        let topics = self.0.chunk_by(|(a, _), (b, _)| a.0 == b.0).map(|topic| TopicPartitions {
            topic_id: topic[0].0.0,
            partitions: topic.iter().map(|((_, index), _)| *index).collect(),
            assignment_epochs: Some(topic.iter().map(|(_, epoch)| *epoch).collect()),
            ..Default::default()
        });
        topics.collect()
    }

    /// All of these partitions since one epoch.
    pub fn since(epoch: i32, partitions: impl Iterator<Item = Partition>) -> Self {
        Vec::from_iter(partitions.map(|partition| (partition, epoch))).into()
    }

    pub fn iter(&self) -> impl Iterator<Item = (Partition, i32)> + '_ {
        self.0.iter().copied()
    }

    pub fn partitions(&self) -> impl Iterator<Item = Partition> + '_ {
        self.iter().map(|(partition, _)| partition)
    }

    pub fn assignment(&self) -> Assignment {
        self.partitions().collect()
    }

    pub fn epoch_of(&self, partition: Partition) -> Option<i32> {
        let at = self.0.binary_search_by_key(&partition, |(partition, _)| *partition).ok()?;
        Some(self.0[at].1)
    }

    pub fn contains(&self, partition: Partition) -> bool {
        self.epoch_of(partition).is_some()
    }

    /// As `==`, without reading the partitions of a clone.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self == other
    }
}

impl From<Vec<(Partition, i32)>> for Held {
    fn from(mut held: Vec<(Partition, i32)>) -> Self {
        if held.is_empty() {
            return Self::default();
        }
        held.order();
        held.dedup_by_key(|(partition, _)| *partition);
        Self(held.into())
    }
}
