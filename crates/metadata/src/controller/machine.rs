//! The state machine of the controller. `[P]`
//!
//! Its state is the cluster's image up to the last appended record (not only the last committed
//! one), and data that only the active controller needs, in memory. The other files in this
//! directory contain its decisions by subject: topics, brokers, leadership, settings, producer ids.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::retention::RetentionChoice;
use ottla_protocol::messages::abort_transaction_record::AbortTransactionRecord;
use ottla_protocol::messages::begin_transaction_record::BeginTransactionRecord;
use ottla_protocol::messages::config_record::ConfigRecord;
use ottla_protocol::messages::end_transaction_record::EndTransactionRecord;
use ottla_protocol::messages::no_op_record::NoOpRecord;
use ottla_protocol::messages::producer_ids_record::ProducerIdsRecord;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_system::sys::file_rules::FileRules;
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, Offset, ProducerId, SortedMap, SortedSet};
use uuid::Uuid;

use super::capacity::{PartitionCounts, PartitionLimits};
use super::command::{Answer, Command, ProducerIdBlock};
use super::configs::ConfigRules;
use super::partitions::ELECTIONS_AT_ONCE;
use super::sessions::Sessions;
use super::tokens::{TokenSettings, Tokens};
use super::topics::unify_collision_chars;
use crate::cluster::records::{MetadataRecord, level};
use crate::cluster::{ClusterImage, ConfigResource, ReplayError, features};
use crate::replicated::{Decision, Machine, Notice, Now, Refusal, Ticket};

/// Maximum number of records that one request may write.
pub const RECORDS_PER_REQUEST: usize = 10_000;

/// Producer ids in a block.
const PRODUCER_ID_BLOCK: i32 = 1000;

/// Minimum number of in-sync replicas for acks=all.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// Whether a replica that is not in sync may become leader.
pub const UNCLEAN_LEADER_ELECTION: &str = "unclean.leader.election.enable";

/// The settings of the controller.
#[derive(Clone, Debug)]
pub struct ControllerOptions {
    /// This node.
    pub node_id: BrokerId,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `ottla.fewer.replicas.enable`.
    pub allows_fewer_replicas: bool,
    /// The cluster has at least so many brokers, even if they have not registered yet.
    pub announced_brokers: usize,
    /// Above them, new partitions are refused.
    pub partition_limits: PartitionLimits,
    /// `min.insync.replicas`.
    pub min_insync_replicas: i32,
    /// True if the user has set that key, and false if it has its default.
    pub has_explicit_minimum: bool,
    /// What the static settings say about the expiry of records.
    pub retention: RetentionChoice,
    /// False if Kafka has formatted this node's metadata directory, or has written the data in it.
    pub is_formatted_by_ottla: bool,
    /// `unclean.leader.election.enable`.
    pub unclean_leader_election: bool,
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `metadata.max.idle.interval.ms`; zero disables no-op records.
    pub max_idle_interval: Duration,
    /// `leader.imbalance.check.interval.seconds`: how often leadership returns to preferred replicas;
    /// `None` if `auto.leader.rebalance.enable` is false.
    pub balance_interval: Option<Duration>,
    /// `unclean.leader.election.interval.ms`: how often partitions without a leader elect any
    /// replica, if their topic allows it.
    pub unclean_interval: Duration,
    /// The incarnation id of the broker in this process. When it registers, its previous
    /// incarnation has certainly ended.
    pub local_broker: Option<Uuid>,
    /// `delegation.token.*`.
    pub tokens: TokenSettings,
    /// Those of this node's disk. A topic that could have no folder there is refused.
    pub file_rules: FileRules,
}

impl Default for ControllerOptions {
    fn default() -> Self {
        Self {
            node_id: BrokerId(1),
            num_partitions: 1,
            default_replication_factor: 1,
            allows_fewer_replicas: false,
            announced_brokers: 0,
            partition_limits: PartitionLimits::NONE,
            min_insync_replicas: 1,
            has_explicit_minimum: false,
            retention: RetentionChoice::Open,
            is_formatted_by_ottla: false,
            unclean_leader_election: false,
            session_timeout: Duration::from_secs(9),
            max_idle_interval: Duration::from_millis(500),
            balance_interval: None,
            unclean_interval: Duration::from_secs(300),
            local_broker: None,
            tokens: TokenSettings::default(),
            file_rules: FileRules::Unix,
        }
    }
}

/// The records of a command, and its answer.
pub(super) struct Written {
    pub(super) records: Vec<MetadataRecord>,
    pub(super) atomic: bool,
    pub(super) answer: Answer,
}

impl Written {
    /// Records that must be written together.
    pub(super) fn atomic(records: Vec<MetadataRecord>, answer: Answer) -> Self {
        Self { records, atomic: true, answer }
    }
}

/// The controller's state; see the module.
#[derive(Debug)]
pub struct ControllerMachine {
    pub(super) image: ClusterImage,
    pub(super) options: ControllerOptions,
    pub(super) rules: Arc<dyn ConfigRules>,
    pub(super) random: Random,
    pub(super) sessions: Sessions,
    pub(super) tokens: Tokens,
    /// Offset of each broker's registration in the log.
    pub(super) registered_at: SortedMap<BrokerId, Offset>,
    /// Topics whose names contain `.` or `_`, by the name with `_` for every `.`: the names of
    /// their metrics would collide.
    pub(super) collisions: SortedMap<String, SortedSet<Arc<str>>>,
    pub(super) partition_counts: PartitionCounts,
    /// When the next no-op record is due; `None` while this node is not active.
    next_idle: Option<Duration>,
    /// When leadership returns to preferred replicas; `None` while this node is not active.
    next_balance: Option<Duration>,
    /// When partitions without a leader are looked at; `None` while this node is not active.
    next_unclean: Option<Duration>,
}

impl ControllerMachine {
    /// A machine for a log whose records so far lead to `image`.
    pub fn new(
        image: ClusterImage,
        options: ControllerOptions,
        rules: Arc<dyn ConfigRules>,
        random: Random,
    ) -> Self {
        let sessions = Sessions::new(options.session_timeout);
        // A broker's epoch is the offset at which its registration began.
        let registered = image.brokers.values().map(|broker| (broker.id, Offset(broker.epoch)));
        let registered_at = registered.collect();
        let mut machine = Self {
            partition_counts: PartitionCounts::of(&image),
            image,
            options,
            rules,
            random,
            sessions,
            tokens: Tokens::default(),
            registered_at,
            collisions: SortedMap::new(),
            next_idle: None,
            next_balance: None,
            next_unclean: None,
        };
        machine.note_all_collisions();
        machine
    }

    /// The metadata up to the last appended record.
    pub fn image(&self) -> &ClusterImage {
        &self.image
    }

    /// Makes this node the active controller, and returns what it must write first: the bootstrap
    /// records of an empty log, the end of a transaction that the previous controller left open, or an
    /// edited `min.insync.replicas` or retention.
    pub fn activate(
        &mut self,
        now: Now,
        bootstrap: &[MetadataRecord],
    ) -> Decision<MetadataRecord, Answer> {
        for broker in self.image.brokers.values().filter(|broker| !broker.fenced) {
            self.sessions.inherit(broker.id, broker.epoch, now.monotonic);
        }
        let idle = self.options.max_idle_interval;
        self.next_idle = (!idle.is_zero()).then_some(now.monotonic + idle);
        self.next_balance = self.options.balance_interval.map(|interval| now.monotonic + interval);
        self.next_unclean = Some(now.monotonic + self.options.unclean_interval);
        self.activate_tokens(now);
        let mut records = Vec::new();
        if self.image.in_transaction() {
            let reason = Some("Controller failover".into());
            records.push(AbortTransactionRecord { reason, ..Default::default() }.into());
        }
        let stable = self.image.stable();
        if stable.metadata_version() == 0 {
            records.extend(self.bootstrap_records(bootstrap));
        }
        records.extend(self.follow_edited_minimum());
        records.extend(self.follow_retention_choice());
        Decision { records, ..Decision::nothing() }
    }

    /// The first records of a log, in a transaction if the format supports it.
    fn bootstrap_records(&self, bootstrap: &[MetadataRecord]) -> Vec<MetadataRecord> {
        let level = |name: &str| {
            bootstrap.iter().find_map(|record| match record {
                MetadataRecord::FeatureLevel(record) if record.name == *name => {
                    Some(record.feature_level)
                }
                _ => None,
            })
        };
        let mut records = bootstrap.to_vec();
        // Imported metadata can have it already.
        let has_min_isr = bootstrap.iter().any(|record| {
            matches!(record, MetadataRecord::Config(it) if it.resource_name.is_empty() && it.name == *MIN_INSYNC_REPLICAS)
        });
        if !has_min_isr && level(features::ELR_VERSION).is_some_and(|level| level > 0) {
            records.push(self.static_minimum_record());
        }
        let metadata_version = level(crate::cluster::METADATA_VERSION).unwrap_or(0);
        if metadata_version >= level::TRANSACTIONS {
            let name = Some("Bootstrap records".into());
            records.insert(0, BeginTransactionRecord { name, ..Default::default() }.into());
            records.push(EndTransactionRecord::default().into());
        }
        records
    }

    /// True if eligible leader replicas are enabled (KIP-966).
    pub(super) fn elr_enabled(&self) -> bool {
        self.image.feature_level(features::ELR_VERSION) > 0
    }

    /// The effective value of a topic's setting: its own, this node's, or the default of all
    /// brokers.
    pub(super) fn topic_setting(&self, topic: &str, key: &str) -> Option<&Arc<str>> {
        let own = ConfigResource::topic(topic);
        let node = ConfigResource::broker(self.options.node_id);
        [own, node, ConfigResource::all_brokers()]
            .iter()
            .find_map(|resource| self.image.settings(resource)?.get(key))
    }

    /// Allocates producer ids for a broker with this epoch.
    fn allocate_producer_ids(&self, broker: BrokerId, epoch: i64) -> Result<Written, ApiError> {
        self.check_broker_epoch(broker, epoch)?;
        let first = self.image.next_producer_id.max(0);
        let next = first.checked_add(i64::from(PRODUCER_ID_BLOCK));
        let next_producer_id = next.ok_or_else(|| {
            let text = "Exhausted all producerIds as the next block's end producerId has exceeded \
                        the int64 type limit";
            ApiError::new(ErrorCode::UnknownServerError, text)
        })?;
        let record = ProducerIdsRecord {
            broker_id: broker.0,
            broker_epoch: epoch,
            next_producer_id,
            ..Default::default()
        };
        let block = ProducerIdBlock { first: ProducerId(first), len: PRODUCER_ID_BLOCK };
        Ok(Written::atomic(vec![record.into()], Answer::ProducerIds(block)))
    }

    /// Refuses records that cannot be replayed. In the log, they would stop all nodes, also after
    /// each restart.
    fn check_replay(&self, records: &[MetadataRecord]) -> Result<(), ApiError> {
        let mut image = self.image.clone();
        let replayed = records.iter().try_for_each(|record| image.replay(image.offset + 1, record));
        replayed.map_err(|error| {
            let text = format!("The change contradicts the cluster's metadata: {error}");
            ApiError::new(ErrorCode::UnknownServerError, text)
        })
    }

    pub(super) fn handle(&mut self, now: Now, command: Command) -> Result<Written, ApiError> {
        match command {
            Command::CreateTopics(it) => self.create_topics(&it.topics, it.validate_only),
            Command::RehearseSeed(it) => self.rehearse_seed(now, &it),
            Command::DeleteTopics(it) => self.delete_topics(&it.0),
            Command::CreatePartitions(it) => self.create_partitions(&it.topics, it.validate_only),
            Command::ElectLeaders(it) => self.elect_leaders(it.kind, &it.partitions),
            Command::AlterReassignments(it) => {
                self.alter_reassignments(&it.wanted, it.may_change_factor)
            }
            Command::IncrementalAlterConfigs(it) => {
                self.alter_settings(&it.resources, it.validate_only)
            }
            Command::AlterConfigs(it) => self.replace_settings(&it.resources, it.validate_only),
            Command::AlterQuotas(it) => self.alter_quotas(&it.entities, it.validate_only),
            Command::UpdateFeatures(it) => {
                self.image.kraft_version = it.kraft_version;
                self.update_features(&it.updates, it.validate_only)
            }
            Command::Amend(it) => Ok(Written::atomic(it.0.records(&self.image), Answer::Done(()))),
            Command::AlterCredentials(it) => self.alter_credentials(&it.0),
            Command::ChangeToken(it) => self.change_token(now, it.requester, it.change),
            Command::CreateAcls(it) => self.create_acls(it.0),
            Command::DeleteAcls(it) => self.delete_acls(&it.0),
            Command::RegisterBroker(it) => self.register_broker(now, it),
            Command::BrokerHeartbeat(it) => self.heartbeat(now, &it),
            Command::AllocateProducerIds(it) => self.allocate_producer_ids(it.broker, it.epoch),
            Command::AssignReplicas(it) => {
                self.assign_replicas(it.broker, it.epoch, &it.assignments)
            }
            Command::AlterPartitions(it) => self.alter_partitions(it.broker, it.epoch, &it.changes),
            Command::FenceBroker(it) => self.fence_broker(it.broker, it.epoch),
            Command::FenceReplacedBroker(it) => self.fence_replaced(it.broker, it.epoch),
            Command::UnregisterBroker(it) => self.unregister_broker(it.0),
            Command::RegisterController(it) => self.register_controller(it),
            Command::UnregisterController(it) => self.unregister_controller(it.0),
        }
    }

    /// Returns leadership to preferred replicas if that is due.
    fn balance(&mut self, now: Now) -> Vec<MetadataRecord> {
        if self.next_balance.is_none_or(|due| now.monotonic < due) {
            return Vec::new();
        }
        let records = self.elect_preferred_leaders();
        let is_done = records.len() < ELECTIONS_AT_ONCE;
        let pause = self.options.balance_interval.filter(|_| is_done);
        self.next_balance = Some(now.monotonic + pause.unwrap_or_default());
        records
    }

    /// Elects replicas that may lack records, if that is due and allowed.
    fn elect_uncleanly(&mut self, now: Now) -> Vec<MetadataRecord> {
        if self.next_unclean.is_none_or(|due| now.monotonic < due) {
            return Vec::new();
        }
        let records = self.elect_unclean_leaders();
        let is_done = records.len() < ELECTIONS_AT_ONCE;
        let pause = if is_done { self.options.unclean_interval } else { Duration::ZERO };
        self.next_unclean = Some(now.monotonic + pause);
        records
    }

    fn idle(&mut self, now: Now) -> Option<MetadataRecord> {
        if self.next_idle.is_none_or(|due| now.monotonic < due) {
            return None;
        }
        self.next_idle = Some(now.monotonic + self.options.max_idle_interval);
        Some(NoOpRecord::default().into())
    }
}

impl Machine for ControllerMachine {
    type Command = Command;
    type Record = MetadataRecord;
    type Answer = Answer;
    type Effect = !;
    type Error = ReplayError;

    fn decide(
        &mut self,
        now: Now,
        ticket: Ticket,
        mut command: Command,
    ) -> Decision<MetadataRecord, Answer> {
        let lowered = self.lower_replicas(&mut command);
        let written = self.handle(now, command);
        let checked = written.and_then(|it| self.check_replay(&it.records).map(|()| it));
        match checked {
            Ok(Written { records, atomic, answer }) => {
                let notices = lowered.notices(&answer);
                Decision { atomic, notices, ..Decision::atomic(records, ticket, answer) }
            }
            Err(error) => Decision::answer(ticket, Answer::Refused(error)),
        }
    }

    fn replay(&mut self, offset: Offset, record: &MetadataRecord) -> Result<(), ReplayError> {
        if let MetadataRecord::RemoveTopic(record) = record {
            self.forget_collision(record.topic_id);
        }
        self.partition_counts.subtract_affected(&self.image, record);
        self.image.replay(offset, record)?;
        self.partition_counts.add_affected(&self.image, record);
        match record {
            MetadataRecord::Topic(record) => self.note_collision(&Arc::from(&record.name)),
            MetadataRecord::RegisterBroker(record) => {
                self.registered_at.insert(BrokerId(record.broker_id), offset);
            }
            MetadataRecord::UnregisterBroker(record) => {
                self.registered_at.remove(&BrokerId(record.broker_id));
                self.sessions.remove(BrokerId(record.broker_id));
            }
            MetadataRecord::AbortTransaction(_) => {
                self.partition_counts = PartitionCounts::of(&self.image);
                self.collisions.clear();
                self.note_all_collisions();
            }
            _ => {}
        }
        Ok(())
    }

    fn deadline(&self) -> Option<Duration> {
        let all = [self.next_idle, self.sessions.deadline(), self.next_balance, self.next_unclean];
        all.into_iter().flatten().chain(self.tokens_deadline()).min()
    }

    /// Fences one broker whose session has expired, or does what else is due. Everything else stays
    /// due, and is judged by the changed state: a broker that is being fenced must not be elected.
    fn expire(&mut self, now: Now) -> Decision<MetadataRecord, Answer> {
        if let Some(broker) = self.sessions.expired(now.monotonic) {
            self.sessions.remove(broker);
            if self.image.broker(broker).is_some_and(|broker| !broker.fenced) {
                let records = self.fence(broker);
                let notices = vec![Notice::News(format!(
                    "Fencing broker {broker}, which has sent no heartbeat within \
                     broker.session.timeout.ms"
                ))];
                return Decision { records, atomic: false, notices, ..Decision::nothing() };
            }
        }
        let mut records = self.balance(now);
        records.extend(self.elect_uncleanly(now));
        records.extend(self.remove_expired_tokens(now));
        records.extend(self.idle(now));
        Decision { records, atomic: false, ..Decision::nothing() }
    }

    /// The state changes only by replay, so nothing needs to be undone.
    fn refused(
        &mut self,
        _: Now,
        decision: Decision<MetadataRecord, Answer>,
        _: Refusal,
    ) -> Decision<MetadataRecord, Answer> {
        let refused = || Answer::Refused(excessive());
        let answers = decision.answers.into_iter().map(|(ticket, _)| (ticket, refused()));
        Decision { answers: answers.collect(), ..Decision::nothing() }
    }
}

impl ControllerMachine {
    fn note_all_collisions(&mut self) {
        let names: Vec<_> = self.image.topics.keys().cloned().collect();
        names.iter().for_each(|name| self.note_collision(name));
    }

    fn note_collision(&mut self, name: &Arc<str>) {
        if let Some(unified) = unify_collision_chars(name) {
            self.collisions.entry(unified).or_default().insert(Arc::clone(name));
        }
    }

    fn forget_collision(&mut self, id: ottla_types::TopicId) {
        let Some(name) = self.image.topic_names.get(&id).cloned() else { return };
        let Some(unified) = unify_collision_chars(&name) else { return };
        if let Some(names) = self.collisions.get_mut(&unified) {
            names.remove(&name);
            if names.is_empty() {
                self.collisions.remove(&unified);
            }
        }
    }
}

/// The record that sets a value, or removes it if it is `None`.
pub fn config_record(resource: &ConfigResource, key: &str, value: Option<&str>) -> MetadataRecord {
    ConfigRecord {
        resource_type: resource.kind.code(),
        resource_name: (&resource.name).into(),
        name: key.into(),
        value: value.map(Into::into),
        ..Default::default()
    }
    .into()
}

/// Returns an error if a request would write too many records.
pub(super) fn check_size(records: &[MetadataRecord]) -> Result<(), ApiError> {
    check_count(records.len())
}

/// Returns an error if a request has more items than it could write records for.
pub fn check_count(count: usize) -> Result<(), ApiError> {
    if count <= RECORDS_PER_REQUEST {
        return Ok(());
    }
    Err(excessive())
}

fn excessive() -> ApiError {
    let text = "Unable to perform excessively large batch operation.";
    ApiError::new(ErrorCode::PolicyViolation, text)
}
