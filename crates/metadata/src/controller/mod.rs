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
mod fewer_replicas;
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
pub mod seed;
mod serving;
mod sessions;
mod setting_rules;
mod start;
mod stored_minimum;
mod stored_retention;
#[cfg(test)]
mod tests;
mod tokens;
mod topics;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::envelope_request::EnvelopeRequest;
use ottla_protocol::messages::envelope_response::EnvelopeResponse;
use ottla_protocol::{ApiError, ErrorCode, Message};
use ottla_system::sys::clock::{IdleTimer, within};
use ottla_system::sys::watch;
use ottla_types::{BrokerId, LeaderEpoch};

pub use self::capacity::PartitionLimits;
pub use self::command::*;
pub use self::configs::ConfigRules;
pub use self::credentials::{AlterCredential, SaltedPassword};
pub use self::machine::{ControllerMachine, ControllerOptions, check_count};
pub use self::publisher::SnapshotRules;
pub use self::quotas::{CLIENT_ID, IP, QUOTA_ENTITY_TYPES, QuotaMatch, USER, matching_quotas};
pub use self::reassignment::is_moving;
use self::remote::RemoteController;
use self::serving::Active;
pub use self::setting_rules::SettingRules;
pub use self::start::{ControllerCloser, ControllerStart, ControllerStartError, Serving, start};
pub use self::tokens::{Hmac, MAX_PRINCIPAL_BYTES, TokenChange, TokenSettings};
pub use self::topics::invalid_name;
use crate::cluster::ClusterImage;
use crate::cluster::features::KRAFT_VERSION;
use crate::raft::Raft;
pub use crate::raft::{METADATA_TOPIC, QuorumView, ReplicaProgress, Voter};
use crate::replicated::TypedCommand;

/// The pause between attempts to forward a request while there is no active controller.
const FORWARD_PAUSE: Duration = Duration::from_millis(20);

/// A broker can lead so many partitions that one command for all would exceed the limits of a
/// request, and keep heartbeats waiting.
const ISR_CHANGES_PER_COMMAND: usize = 2_000;

type PendingAnswer<'a> = Pin<Box<dyn Future<Output = Result<Answer, ApiError>> + Send + 'a>>;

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

    /// Forwards a client's request to the active controller on another node. If there is none, or
    /// it does not respond, it tries again for `patience`, or until this node is active.
    pub async fn forward(
        &self,
        request: &EnvelopeRequest,
        patience: Duration,
    ) -> Result<EnvelopeResponse, ApiError> {
        const PASSING: [ErrorCode; 2] = [ErrorCode::NotController, ErrorCode::RequestTimedOut];
        let mut deadline = IdleTimer::default();
        deadline.extend(patience);
        loop {
            let is_last = self.is_active() || self.is_closed();
            match self.remote.forward(request).await {
                Err(error) if PASSING.contains(&error.code) && !is_last => {
                    if within(FORWARD_PAUSE, poll_fn(|cx| deadline.poll(cx))).await.is_some() {
                        return Err(error);
                    }
                }
                response => return response,
            }
        }
    }

    /// What the active controller supports, if it has refused the version of a forwarded request.
    pub fn older_versions(&self) -> Option<Arc<ApiVersionsResponse>> {
        self.remote.older_versions()
    }

    /// Submits a command to the active controller, and returns its answer when its records are
    /// committed. Only the commands in `remote.rs` reach a controller on another node. The others
    /// then fail with `NOT_CONTROLLER`; requests of clients go there with [`Self::forward`].
    pub async fn submit<C: TypedCommand<ControllerMachine>>(
        &self,
        command: C,
    ) -> Result<C::Answer, ApiError> {
        C::answer(self.submit_any(command.into()).await?).ok_or_else(unexpected)
    }

    /// Not generic and boxed, so that it is compiled once and the futures of callers stay small.
    fn submit_any(&self, command: Command) -> PendingAnswer<'_> {
        Box::pin(async {
            let active = self.active.borrow().clone();
            let Some(machine) = active else { return self.remote.submit(command).await };
            match machine.submit(command).await {
                Ok(Answer::Refused(error)) => Err(error),
                Ok(answer) => Ok(answer),
                Err(_) => Err(not_controller()),
            }
        })
    }

    /// Sends a request of this node to the active controller, which must be another node.
    pub async fn call_remote<Q: Message, R: Message>(&self, request: &Q) -> Result<R, ApiError> {
        self.remote.call(request).await
    }

    /// Creates one topic.
    pub async fn create_topic(&self, topic: CreateTopic) -> Result<(), ApiError> {
        let mut results =
            self.submit(CreateTopics { topics: vec![topic], validate_only: false }).await?;
        results.pop().transpose().map(drop)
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
            match self.submit(AlterPartitions { broker, epoch, changes: some }).await {
                Ok(altered) => results.extend(altered),

                Err(error) if results.is_empty() => return Err(error),
                Err(error) => results.resize(count, Err(error)),
            }
            if results.len() >= count {
                return Ok(results);
            }
        }
    }

    /// Changes feature levels, or only validates the request; all or none.
    pub async fn update_features(
        &self,
        updates: Vec<FeatureUpdate>,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let raft = self.raft().ok_or_else(not_controller)?;
        let level = raft.kraft_version();
        let update = UpdateFeatures { updates, kraft_version: level, validate_only };
        let wanted = update.updates.iter().rfind(|update| update.name == KRAFT_VERSION);
        if let Some(wanted) = wanted.map(|update| update.level).filter(|wanted| *wanted > level) {
            // The replica of the log writes the level itself, after all else is valid.
            self.submit(UpdateFeatures { validate_only: true, ..update.clone() }).await?;
            raft.upgrade_kraft_version(wanted, validate_only)
                .map_err(|error| ApiError::new(error.code, error.message.unwrap_or_default()))?;
        }
        self.submit(UpdateFeatures { kraft_version: raft.kraft_version(), ..update }).await
    }
}

/// This node is not the active controller; the client tries another one.
fn not_controller() -> ApiError {
    ApiError::from(ErrorCode::NotController)
}

/// The machine returned the answer of another command, which is a bug.
fn unexpected() -> ApiError {
    tracing::error!("the controller returned an unexpected answer");
    ApiError::from(ErrorCode::UnknownServerError)
}
