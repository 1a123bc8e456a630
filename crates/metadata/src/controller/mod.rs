//! The controller: decides about changes of cluster metadata and writes them to the metadata log.
//!
//! Every node follows the metadata log (`serving.rs`). The node that leads it is the active
//! controller and runs the state machine (`machine.rs`). The rest of the broker uses [`Controller`]:
//! commands go to the active controller, wherever it is, and are answered when their records are
//! committed. The image contains the committed records.

mod acls;
pub mod bootstrap;
mod brokers;
mod capacity;
mod command;
mod configs;
mod credentials;
mod directories;
mod features;
mod in_sync;
mod journal;
mod leadership;
mod machine;
mod partitions;
pub mod placement;
mod publisher;
mod quotas;
mod reassignment;
mod remote;
mod serving;
mod sessions;
mod setting_rules;
mod start;
#[cfg(test)]
mod start_tests;
#[cfg(test)]
mod tests;
mod tokens;
mod topics;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::sys::watch;
use arc_swap::ArcSwap;

pub use self::capacity::PartitionLimits;
pub use self::command::{
    AlterPartition, AlterQuota, AlterSettings, AlteredPartition, Answer, BrokerHeartbeat, Command,
    CreatePartitions, CreateTopic, CreatedTopic, DeletedTopic, DirectoryAssignment, ElectionKind,
    FeatureUpdate, HeartbeatReply, PartitionRef, ProducerIdBlock, Reassignment, RegisterBroker,
    RegisterController, ReplaceSettings, Results, SettingChange, TopicRef, UpgradeType,
};
pub use self::configs::ConfigRules;
pub use self::credentials::{AlterCredential, SaltedPassword};
pub use self::machine::{ControllerMachine, ControllerOptions, check_count};
pub use self::setting_rules::SettingRules;

pub use self::publisher::SnapshotRules;
pub use self::quotas::{CLIENT_ID, IP, QUOTA_ENTITY_TYPES, QuotaMatch, USER, matching_quotas};
pub use self::reassignment::is_moving;
use self::remote::RemoteController;
use self::serving::Active;
pub use self::start::{ControllerCloser, ControllerStart, ControllerStartError, Serving, start};
pub use self::tokens::{Hmac, MAX_PRINCIPAL_BYTES, TokenChange, TokenSettings};
pub use self::topics::invalid_name;
use crate::cluster::ClusterImage;
use crate::cluster::features::KRAFT_VERSION;
use crate::protocol::messages::delegation_token_record::DelegationTokenRecord;
use crate::protocol::messages::envelope_request::EnvelopeRequest;
use crate::protocol::messages::envelope_response::EnvelopeResponse;
use crate::protocol::{ApiError, ErrorCode, Str};
use crate::raft::Raft;
pub use crate::raft::{METADATA_TOPIC, QuorumView, ReplicaProgress, Voter};
use crate::security::acl::{Acl, AclFilter};
use crate::sys::clock::sleep;
use crate::types::{BrokerId, LeaderEpoch};

/// A request is forwarded so often, with these pauses, while there is no active controller. That
/// is longer than an election after a timeout takes.
const FORWARD_ATTEMPTS: u32 = 250;
const FORWARD_PAUSE: Duration = Duration::from_millis(20);

/// A broker can lead so many partitions that one command for all would exceed the limits of a
/// request, and keep heartbeats waiting.
const ISR_CHANGES_PER_COMMAND: usize = 2_000;

/// Submits commands to the active controller, on this node or another one, and has the committed
/// image. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Controller {
    active: watch::Receiver<Active>,
    remote: Arc<RemoteController>,
    image: Arc<ArcSwap<ClusterImage>>,
    published: watch::Receiver<Arc<ClusterImage>>,
    /// Weak, so that a handle does not keep the log open.
    raft: Weak<Raft>,
    unclean_elections: Arc<AtomicU64>,
}

impl Controller {
    /// The committed metadata. This is cheap; call it once per request.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.image.load_full()
    }

    /// Looks at the committed metadata briefly. Unlike [`Self::image`], this writes no memory that
    /// threads share.
    pub fn with_image<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        read(&self.image.load())
    }

    /// Observes the committed image. A slow observer skips images; `ClusterDelta::between` returns
    /// what has changed since the last one that it saw.
    pub fn watch(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.published.clone()
    }

    /// The state of the quorum; `None` if this node is not its leader.
    pub fn quorum(&self) -> Option<QuorumView> {
        self.raft.upgrade()?.quorum()
    }

    /// How many damaged files and ranges of the metadata log this process has found.
    pub fn damage_found(&self) -> u64 {
        self.raft.upgrade().map_or(0, |raft| raft.damage_found())
    }

    /// The leader of the quorum, if this node knows it.
    pub fn leader(&self) -> Option<BrokerId> {
        self.raft.upgrade()?.standing().borrow().leader
    }

    /// The epoch of the quorum, if this node knows its leader.
    pub fn leadership(&self) -> Option<LeaderEpoch> {
        let standing = *self.raft.upgrade()?.standing().borrow();
        standing.leader.map(|_| standing.epoch)
    }

    /// Waits until the quorum has a leader in another epoch than `known`.
    pub async fn new_leader(&self, known: Option<LeaderEpoch>) {
        if let Some(mut standing) = self.raft().map(|raft| raft.standing())
            && standing
                .wait_for(|now| now.leader.is_some() && Some(now.epoch) != known)
                .await
                .is_ok()
        {
            return;
        }
        std::future::pending().await
    }

    /// This node's replica of the metadata log; `None` when it is closed.
    pub fn raft(&self) -> Option<Arc<Raft>> {
        self.raft.upgrade()
    }

    /// Number of unclean leader elections that this node has decided since its start.
    pub fn unclean_elections(&self) -> u64 {
        self.unclean_elections.load(Ordering::Relaxed)
    }

    /// True if this node decides about metadata.
    pub fn is_active(&self) -> bool {
        self.active.borrow().is_some()
    }

    /// Waits until this node has become the active controller, or no longer is.
    pub async fn activity_changed(&mut self) {
        // Without a sender the node stops.
        let _ = self.active.changed().await;
    }

    /// True when this node takes no part in the metadata any more.
    fn is_closed(&self) -> bool {
        self.active.has_changed().is_err()
    }

    /// Forwards a client's request to the active controller on another node, and waits for an
    /// election if necessary; `None` if no active controller can be reached.
    pub async fn forward(&self, request: &EnvelopeRequest) -> Option<EnvelopeResponse> {
        for _ in 0..FORWARD_ATTEMPTS {
            let is_last = self.is_active() || self.is_closed();
            match self.remote.forward(request).await {
                Err(error) if error.code == ErrorCode::NotController && !is_last => {
                    sleep(FORWARD_PAUSE).await;
                }
                response => return response.ok(),
            }
        }
        None
    }

    /// Creates topics, or only validates the request: one result each.
    pub async fn create_topics(
        &self,
        topics: Vec<CreateTopic>,
        validate_only: bool,
    ) -> Result<Results<CreatedTopic>, ApiError> {
        match self.submit(Command::CreateTopics(topics, validate_only)).await? {
            Answer::CreatedTopics(results) => Ok(results),
            other => Err(unexpected(other)),
        }
    }

    /// Deletes topics: one result each.
    pub async fn delete_topics(
        &self,
        topics: Vec<TopicRef>,
    ) -> Result<Results<DeletedTopic>, ApiError> {
        match self.submit(Command::DeleteTopics(topics)).await? {
            Answer::DeletedTopics(results) => Ok(results),
            other => Err(unexpected(other)),
        }
    }

    /// Adds partitions to topics, or only validates the request: one result each.
    pub async fn create_partitions(
        &self,
        topics: Vec<CreatePartitions>,
        validate_only: bool,
    ) -> Result<Results<()>, ApiError> {
        self.each(Command::CreatePartitions(topics, validate_only)).await
    }

    /// Changes single settings, or only validates the request: one result for each resource.
    pub async fn incremental_alter_configs(
        &self,
        changes: Vec<AlterSettings>,
        validate_only: bool,
    ) -> Result<Results<()>, ApiError> {
        self.each(Command::AlterSettings(changes, validate_only)).await
    }

    /// Replaces all settings of resources, or only validates the request: one result each.
    pub async fn alter_configs(
        &self,
        settings: Vec<ReplaceSettings>,
        validate_only: bool,
    ) -> Result<Results<()>, ApiError> {
        self.each(Command::ReplaceSettings(settings, validate_only)).await
    }

    /// Sets and deletes SCRAM credentials: one result each.
    pub async fn alter_credentials(
        &self,
        changes: Vec<AlterCredential>,
    ) -> Result<Results<()>, ApiError> {
        self.each(Command::AlterCredentials(changes)).await
    }

    /// Creates, renews or expires a delegation token; returns it as it is afterwards.
    pub async fn change_token(
        &self,
        requester: Str,
        change: TokenChange,
    ) -> Result<Arc<DelegationTokenRecord>, ApiError> {
        match self.submit(Command::ChangeToken(requester, change)).await? {
            Answer::Token(token) => Ok(token),
            other => Err(unexpected(other)),
        }
    }

    /// Creates ACLs: one result each.
    pub async fn create_acls(&self, acls: Vec<Acl>) -> Result<Results<()>, ApiError> {
        self.each(Command::CreateAcls(acls)).await
    }

    /// Deletes ACLs: for each filter, those that it has selected.
    pub async fn delete_acls(
        &self,
        filters: Vec<AclFilter>,
    ) -> Result<Results<Vec<Arc<Acl>>>, ApiError> {
        match self.submit(Command::DeleteAcls(filters)).await? {
            Answer::DeletedAcls(results) => Ok(results),
            other => Err(unexpected(other)),
        }
    }

    /// Allocates producer ids for the broker that registered with `epoch`.
    pub async fn allocate_producer_ids(
        &self,
        broker: BrokerId,
        epoch: i64,
    ) -> Result<ProducerIdBlock, ApiError> {
        match self.submit(Command::AllocateProducerIds(broker, epoch)).await? {
            Answer::ProducerIds(block) => Ok(block),
            other => Err(unexpected(other)),
        }
    }

    /// Registers a broker and returns its broker epoch.
    pub async fn register_broker(&self, broker: RegisterBroker) -> Result<i64, ApiError> {
        match self.submit(Command::RegisterBroker(broker)).await? {
            Answer::BrokerEpoch(epoch) => Ok(epoch),
            other => Err(unexpected(other)),
        }
    }

    /// Processes a broker's heartbeat.
    pub async fn broker_heartbeat(
        &self,
        heartbeat: BrokerHeartbeat,
    ) -> Result<HeartbeatReply, ApiError> {
        match self.submit(Command::Heartbeat(heartbeat)).await? {
            Answer::Heartbeat(reply) => Ok(reply),
            other => Err(unexpected(other)),
        }
    }

    /// Stores in which directories the broker that registered with `epoch` has its replicas: one
    /// result each.
    pub async fn assign_replicas_to_dirs(
        &self,
        broker: BrokerId,
        epoch: i64,
        assignments: Vec<DirectoryAssignment>,
    ) -> Result<Results<()>, ApiError> {
        self.each(Command::AssignReplicas(broker, epoch, assignments)).await
    }

    /// Changes the in-sync replicas of partitions that the broker leads, which has registered with
    /// `epoch`: one result each. Many changes go in several commands. If a later one fails, its
    /// error is the result of all that remain.
    pub async fn alter_partitions(
        &self,
        broker: BrokerId,
        epoch: i64,
        changes: Vec<AlterPartition>,
    ) -> Result<Results<AlteredPartition>, ApiError> {
        let (count, mut changes) = (changes.len(), changes.into_iter());
        let mut results = Vec::with_capacity(count);
        loop {
            let some = changes.by_ref().take(ISR_CHANGES_PER_COMMAND).collect();
            match self.submit(Command::AlterPartitions(broker, epoch, some)).await {
                Ok(Answer::AlteredPartitions(altered)) => results.extend(altered),
                Ok(other) => return Err(unexpected(other)),
                Err(error) if results.is_empty() => return Err(error),
                Err(error) => results.resize(count, Err(error)),
            }
            if results.len() >= count {
                return Ok(results);
            }
        }
    }

    /// Fences the broker that registered with `epoch`, because its process has ended.
    pub async fn fence_broker(&self, broker: BrokerId, epoch: i64) -> Result<(), ApiError> {
        self.done(Command::FenceBroker(broker, epoch)).await
    }

    /// Fences a broker in whose place another process runs. Fails if this controller has heard from
    /// it, or must fence others first.
    pub async fn fence_replaced_broker(
        &self,
        broker: BrokerId,
        epoch: i64,
    ) -> Result<(), ApiError> {
        self.done(Command::FenceReplacedBroker(broker, epoch)).await
    }

    /// Removes a broker's registration.
    pub async fn unregister_broker(&self, broker: BrokerId) -> Result<(), ApiError> {
        self.done(Command::UnregisterBroker(broker)).await
    }

    /// Registers a controller.
    pub async fn register_controller(
        &self,
        controller: RegisterController,
    ) -> Result<(), ApiError> {
        self.done(Command::RegisterController(controller)).await
    }

    /// Removes a controller's registration.
    pub async fn unregister_controller(&self, controller: BrokerId) -> Result<(), ApiError> {
        self.done(Command::UnregisterController(controller)).await
    }

    /// Changes feature levels, or only validates the request; all or none.
    pub async fn update_features(
        &self,
        updates: Vec<FeatureUpdate>,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let raft = self.raft().ok_or_else(not_controller)?;
        let level = raft.kraft_version();
        let wanted = updates.iter().rfind(|update| update.name == KRAFT_VERSION);
        if let Some(wanted) = wanted.map(|update| update.level).filter(|wanted| *wanted > level) {
            // The replica of the log writes the level itself, after all else is valid.
            self.done(Command::UpdateFeatures(updates.clone(), level, true)).await?;
            raft.upgrade_kraft_version(wanted, validate_only)
                .map_err(|error| ApiError::new(error.code, error.message.unwrap_or_default()))?;
        }
        self.done(Command::UpdateFeatures(updates, raft.kraft_version(), validate_only)).await
    }

    /// Elects leaders: one result for each partition.
    pub async fn elect_leaders(
        &self,
        kind: ElectionKind,
        partitions: Vec<PartitionRef>,
    ) -> Result<Results<()>, ApiError> {
        self.each(Command::ElectLeaders(kind, partitions)).await
    }

    /// Starts and cancels reassignments: one result for each partition.
    pub async fn alter_reassignments(
        &self,
        wanted: Vec<Reassignment>,
        may_change_factor: bool,
    ) -> Result<Results<()>, ApiError> {
        self.each(Command::AlterReassignments(wanted, may_change_factor)).await
    }

    /// Changes quotas, or only validates the request: one result for each entity.
    pub async fn alter_quotas(
        &self,
        alterations: Vec<AlterQuota>,
        validate_only: bool,
    ) -> Result<Results<()>, ApiError> {
        self.each(Command::AlterQuotas(alterations, validate_only)).await
    }

    async fn each(&self, command: Command) -> Result<Results<()>, ApiError> {
        match self.submit(command).await? {
            Answer::Each(results) => Ok(results),
            other => Err(unexpected(other)),
        }
    }

    async fn done(&self, command: Command) -> Result<(), ApiError> {
        match self.submit(command).await? {
            Answer::Done => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    async fn submit(&self, command: Command) -> Result<Answer, ApiError> {
        let active = self.active.borrow().clone();
        match active {
            Some(machine) => match machine.submit(command).await {
                Ok(Answer::Refused(error)) => Err(error),
                Ok(answer) => Ok(answer),
                Err(_) => Err(not_controller()),
            },
            None => self.remote.submit(command).await,
        }
    }
}

/// This node is not the active controller; the client tries another one.
fn not_controller() -> ApiError {
    ApiError::from(ErrorCode::NotController)
}

/// The machine returned the answer of another command, which is a bug.
fn unexpected(answer: Answer) -> ApiError {
    tracing::error!(?answer, "the controller returned an unexpected answer");
    ApiError::from(ErrorCode::UnknownServerError)
}
