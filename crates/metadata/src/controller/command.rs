//! The commands and answers of the controller. `[P]`
//!
//! With `validate_only`, a command gets its answer and changes nothing. `epoch` is the broker epoch
//! of a registration; a command that names another than the present one is refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::topics_at_start::TopicAtStart;
use ottla_protocol::messages::delegation_token_record::DelegationTokenRecord;
use ottla_protocol::{ApiError, Str};
use ottla_security::acl::{Acl, AclFilter};
use ottla_types::{BrokerId, DirectoryId, LeaderEpoch, Offset, ProducerId, SortedMap, TopicId};
use uuid::Uuid;

use super::credentials::AlterCredential;
use super::machine::ControllerMachine;
use super::tokens::TokenChange;
use crate::cluster::records::MetadataRecord;
use crate::cluster::{
    ClusterImage, ConfigResource, Endpoint, LeaderRecoveryState, QuotaEntity, VersionRange,
};
use crate::replicated::commands;

commands! {
    for ControllerMachine;

    CreateTopics => CreatedTopics(Results<CreatedTopic>),
    RehearseSeed => CreatedTopics(Results<CreatedTopic>),
    DeleteTopics => DeletedTopics(Results<DeletedTopic>),
    CreatePartitions => Each(Results<()>),
    ElectLeaders => Each(Results<()>),
    AlterReassignments => Each(Results<()>),

    IncrementalAlterConfigs => Each(Results<()>),
    AlterConfigs => Each(Results<()>),
    AlterQuotas => Each(Results<()>),
    UpdateFeatures => Done(()),
    Amend => Done(()),

    AlterCredentials => Each(Results<()>),
    ChangeToken => Token(Arc<DelegationTokenRecord>),
    CreateAcls => Each(Results<()>),
    DeleteAcls => DeletedAcls(Results<Vec<Arc<Acl>>>),

    RegisterBroker => BrokerEpoch(i64),
    BrokerHeartbeat => Heartbeat(HeartbeatReply),
    AllocateProducerIds => ProducerIds(ProducerIdBlock),
    AssignReplicas => Each(Results<()>),
    AlterPartitions => AlteredPartitions(Results<AlteredPartition>),
    FenceBroker => Done(()),
    FenceReplacedBroker => Done(()),
    UnregisterBroker => Done(()),
    RegisterController => Done(()),
    UnregisterController => Done(()),
}

/// Creates topics.
#[derive(Clone, Debug)]
pub struct CreateTopics {
    pub topics: Vec<CreateTopic>,
    pub validate_only: bool,
}

/// Validates the creation of topics as if all others had been deleted.
#[derive(Clone, Debug)]
pub struct RehearseSeed {
    pub topics: Vec<CreateTopic>,
}

impl RehearseSeed {
    /// As in the load, since some limits are those of a command.
    pub const TOPICS_PER_CREATION: usize = 100;
}

/// Writes records that this node has derived itself, as an import does.
#[derive(Clone)]
pub struct Amend(pub Arc<dyn Amendment>);

/// Decides on the controller's own image, so that no other change comes in between.
pub trait Amendment: Send + Sync {
    fn records(&self, image: &ClusterImage) -> Vec<MetadataRecord>;
}

impl std::fmt::Debug for Amend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Amend")
    }
}

/// Deletes topics.
#[derive(Clone, Debug)]
pub struct DeleteTopics(pub Vec<TopicRef>);

/// Adds partitions to topics.
#[derive(Clone, Debug)]
pub struct CreatePartitions {
    pub topics: Vec<NewPartitions>,
    pub validate_only: bool,
}

/// Elects leaders.
#[derive(Clone, Debug)]
pub struct ElectLeaders {
    pub kind: ElectionKind,
    pub partitions: Vec<PartitionRef>,
}

/// Starts and cancels reassignments.
#[derive(Clone, Debug)]
pub struct AlterReassignments {
    pub wanted: Vec<Reassignment>,
    pub may_change_factor: bool,
}

/// Changes single settings.
#[derive(Clone, Debug)]
pub struct IncrementalAlterConfigs {
    pub resources: Vec<AlterSettings>,
    pub validate_only: bool,
}

/// Replaces all settings of resources.
#[derive(Clone, Debug)]
pub struct AlterConfigs {
    pub resources: Vec<ReplaceSettings>,
    pub validate_only: bool,
}

/// Changes quotas.
#[derive(Clone, Debug)]
pub struct AlterQuotas {
    pub entities: Vec<AlterQuota>,
    pub validate_only: bool,
}

/// Changes feature levels, all or none. The present level of `kraft.version` is no metadata record,
/// so the command brings it.
#[derive(Clone, Debug)]
pub struct UpdateFeatures {
    pub updates: Vec<FeatureUpdate>,
    pub kraft_version: i16,
    pub validate_only: bool,
}

/// Sets and deletes SCRAM credentials.
#[derive(Clone, Debug)]
pub struct AlterCredentials(pub Vec<AlterCredential>);

/// Creates, renews or expires a delegation token. The answer is the token as it is afterwards.
#[derive(Clone, Debug)]
pub struct ChangeToken {
    pub requester: Str,
    pub change: TokenChange,
}

/// Creates ACLs, whose ids the controller chooses.
#[derive(Clone, Debug)]
pub struct CreateAcls(pub Vec<Acl>);

/// Deletes ACLs. The answer has those that each filter has selected.
#[derive(Clone, Debug)]
pub struct DeleteAcls(pub Vec<AclFilter>);

/// Allocates producer ids for a broker.
#[derive(Clone, Debug)]
pub struct AllocateProducerIds {
    pub broker: BrokerId,
    pub epoch: i64,
}

/// Stores in which directories a broker has its replicas.
#[derive(Clone, Debug)]
pub struct AssignReplicas {
    pub broker: BrokerId,
    pub epoch: i64,
    pub assignments: Vec<DirectoryAssignment>,
}

/// Changes the in-sync replicas of partitions that a broker leads. Submit it with
/// [`Controller::alter_partitions`](super::Controller::alter_partitions), which limits its size.
#[derive(Clone, Debug)]
pub struct AlterPartitions {
    pub broker: BrokerId,
    pub epoch: i64,
    pub changes: Vec<AlterPartition>,
}

/// Fences a broker whose process has ended.
#[derive(Clone, Debug)]
pub struct FenceBroker {
    pub broker: BrokerId,
    pub epoch: i64,
}

/// Fences a broker in whose place another process runs. Fails if this controller has heard from it,
/// or must fence others first.
#[derive(Clone, Debug)]
pub struct FenceReplacedBroker {
    pub broker: BrokerId,
    pub epoch: i64,
}

/// Removes a broker's registration.
#[derive(Clone, Debug)]
pub struct UnregisterBroker(pub BrokerId);

/// Removes a controller's registration.
#[derive(Clone, Debug)]
pub struct UnregisterController(pub BrokerId);

/// One result for each item of a command, in its order.
pub type Results<T> = Vec<Result<T, ApiError>>;

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateTopic {
    /// The topic's name.
    pub name: String,
    /// Number of partitions; -1 for `num.partitions`, or if `assignments` is set.
    pub partitions: i32,
    /// Number of replicas; -1 for `default.replication.factor`, or if `assignments` is set.
    pub replication_factor: i16,
    /// Replicas of each partition; if empty, the controller chooses them.
    pub assignments: Vec<(i32, Vec<BrokerId>)>,
    /// Settings. A missing value is an error, as in Kafka.
    pub settings: Vec<(String, Option<String>)>,
}

impl From<&TopicAtStart> for CreateTopic {
    fn from(topic: &TopicAtStart) -> Self {
        let settings = topic.settings.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
        Self {
            name: topic.name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            assignments: Vec::new(),
            settings: settings.collect(),
        }
    }
}

/// A topic that was created, or would be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The topic's name.
    pub name: Arc<str>,
    /// Its id; a new one each time if the request is only validated.
    pub id: TopicId,
    /// Number of partitions.
    pub partitions: i32,
    /// Replicas of each partition.
    pub replication_factor: i16,
    /// The settings in the request, without defaults.
    pub settings: BTreeMap<Arc<str>, Arc<str>>,
}

/// A topic by name or id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicRef {
    /// By name.
    Name(String),
    /// By id.
    Id(TopicId),
}

/// A topic that was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The name it had.
    pub name: Arc<str>,
    /// The id it had.
    pub id: TopicId,
}

/// A topic to which partitions are added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewPartitions {
    /// The topic's name.
    pub topic: String,
    /// Total number of partitions afterwards.
    pub count: i32,
    /// Replicas of each new partition; if `None`, the controller chooses them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// A partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRef {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's number.
    pub partition: i32,
}

/// Which replica becomes leader in an election (KIP-460), with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionKind {
    /// The first replica, if it is in sync.
    Preferred = 0,
    /// Any replica, if the partition has no leader.
    Unclean = 1,
}

impl ElectionKind {
    /// The kind with this number.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Preferred),
            1 => Some(Self::Unclean),
            _ => None,
        }
    }
}

/// A partition whose replicas move to other brokers (KIP-455).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The partition.
    pub at: PartitionRef,
    /// The new replicas, the preferred leader first; `None` cancels the reassignment in progress.
    pub replicas: Option<Vec<BrokerId>>,
}

/// Changes to the quotas of one entity; all or none take effect.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterQuota {
    /// The entity.
    pub entity: QuotaEntity,
    /// Key and value; `None` removes the quota.
    pub changes: Vec<(Arc<str>, Option<f64>)>,
    /// False if the entity is a host that cannot be resolved.
    pub is_host_known: bool,
}

/// A change of one setting (KIP-339).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingChange {
    /// Set this value.
    Set(String),
    /// Return to the default.
    Delete,
    /// Append these comma-separated values to a list.
    Append(String),
    /// Remove these comma-separated values from a list.
    Subtract(String),
}

/// Changes to the settings of one resource; all or none take effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterSettings {
    /// The resource.
    pub resource: ConfigResource,
    /// Keys and their changes.
    pub changes: Vec<(String, SettingChange)>,
}

/// New settings of one resource that replace all existing ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplaceSettings {
    /// The resource.
    pub resource: ConfigResource,
    /// Key and value.
    pub settings: Vec<(String, String)>,
}

/// Producer ids that a broker can assign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The first id.
    pub first: ProducerId,
    /// Number of ids.
    pub len: i32,
}

/// Registers a broker (KIP-631). The answer is its broker epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterBroker {
    /// The broker's `node.id`.
    pub id: BrokerId,
    /// The cluster id that the broker has.
    pub cluster_id: Arc<str>,
    /// Random for each start of the process.
    pub incarnation_id: Uuid,
    /// Advertised listeners.
    pub endpoints: Vec<Endpoint>,
    /// Feature levels that it supports.
    pub features: SortedMap<Arc<str>, VersionRange>,
    /// `broker.rack`.
    pub rack: Option<Arc<str>>,
    /// Its log directories.
    pub directories: Vec<DirectoryId>,
    /// Broker epoch of its last clean shutdown; -1 if there was none.
    pub previous_epoch: i64,
}

/// A broker's heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerHeartbeat {
    /// The broker's `node.id`.
    pub id: BrokerId,
    /// Its broker epoch.
    pub epoch: i64,
    /// The last metadata record that it has applied.
    pub metadata_offset: Offset,
    /// The broker requests to be fenced.
    pub want_fence: bool,
    /// The broker requests to shut down.
    pub want_shut_down: bool,
    /// Log directories that have failed since it started.
    pub offline_directories: Vec<DirectoryId>,
    /// Log directories that accept no new replicas; `None` if not reported.
    pub cordoned_directories: Option<Vec<DirectoryId>>,
}

/// The answer to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatReply {
    /// The broker has applied its own registration.
    pub is_caught_up: bool,
    /// The broker is fenced.
    pub is_fenced: bool,
    /// The broker can stop now.
    pub should_shut_down: bool,
}

/// The log directory of a replica (KIP-858).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectoryAssignment {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's number.
    pub partition: i32,
    /// The log directory.
    pub directory: DirectoryId,
}

/// A change of in-sync replicas that a partition's leader requests (KIP-497).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterPartition {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's number.
    pub partition: i32,
    /// The epoch of the leader.
    pub leader_epoch: LeaderEpoch,
    /// The version of the partition's state that the leader knows.
    pub partition_epoch: i32,
    /// The new in-sync replicas with their broker epochs; -1 for an unknown one (KIP-903).
    pub isr: Vec<(BrokerId, i64)>,
    /// The state of the leader after an unclean election.
    pub recovery: LeaderRecoveryState,
    /// It names a new leader, and a comparison has shown that this one has all committed records.
    pub elects_complete_log: bool,
}

/// A partition after an [`AlterPartition`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlteredPartition {
    /// The leader.
    pub leader: BrokerId,
    /// Its epoch.
    pub leader_epoch: LeaderEpoch,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The state of the leader after an unclean election.
    pub recovery: LeaderRecoveryState,
    /// The version of the partition's state.
    pub partition_epoch: i32,
}

/// Registers a controller (KIP-919).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterController {
    /// The controller's `node.id`.
    pub id: BrokerId,
    /// Random for each start of the process.
    pub incarnation_id: Uuid,
    /// Its controller listeners.
    pub endpoints: Vec<Endpoint>,
    /// Feature levels that it supports.
    pub features: SortedMap<Arc<str>, VersionRange>,
}

/// How a feature's level may change, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeType {
    /// An invalid number.
    Unknown = 0,
    /// To a higher level.
    Upgrade = 1,
    /// To a lower level, if no data is lost.
    SafeDowngrade = 2,
    /// To a lower level, even if data is lost.
    UnsafeDowngrade = 3,
}

impl UpgradeType {
    /// The kind with this number.
    pub fn from_code(code: i8) -> Self {
        match code {
            1 => Self::Upgrade,
            2 => Self::SafeDowngrade,
            3 => Self::UnsafeDowngrade,
            _ => Self::Unknown,
        }
    }
}

/// A change of a feature's level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// The feature's name.
    pub name: String,
    /// The new level; 0 disables the feature.
    pub level: i16,
    /// How the level may change.
    pub upgrade: UpgradeType,
}

/// The answers of the controller. The rows of `commands!` say which command gets which.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    CreatedTopics(Results<CreatedTopic>),
    DeletedTopics(Results<DeletedTopic>),
    DeletedAcls(Results<Vec<Arc<Acl>>>),
    Each(Results<()>),
    ProducerIds(ProducerIdBlock),
    Token(Arc<DelegationTokenRecord>),
    BrokerEpoch(i64),
    AlteredPartitions(Results<AlteredPartition>),
    Heartbeat(HeartbeatReply),
    Done(()),
    /// Any command can fail as a whole.
    Refused(ApiError),
}
