//! The persister: takes operations on share partitions to their share coordinators.
//!
//! A coordinator on this broker is called directly. Operations for another broker share requests.
//! All are idempotent, so they are repeated while a coordinator moves or loads.

pub mod offsets;
mod remote;

use std::sync::Arc;
use std::time::Duration;

use ottla_config::ignored::PERSISTERS;
use ottla_config::{Config, RuntimeConfig, keys};
use ottla_coordinator::share::{
    SHARE_STATE_TOPIC, ShareCoordinator, ShareStateConfig, shard_of_share_partition,
};
use ottla_groups::share::state::{
    Operation, Outcome, PartitionState, Reply, SharePartitionKey, StateError, StateWrite,
};
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::{Controller, CreateTopic};
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::{Clock, sleep, within};
use ottla_system::sys::watch;
use ottla_types::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tracing::warn;

pub use self::remote::StateEntry;
use crate::OtherBrokers;
use crate::other_brokers::while_leading;

/// No attempt starts later than this after the first. Kafka's five attempts take as long.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause after the first failure. It doubles each time.
const MIN_BACKOFF: Duration = Duration::from_millis(5);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// Maximum number of operations of one [`Persister::execute_all`] that are in progress.
const MAX_CONCURRENT_OPERATIONS: usize = 1000;

/// Reads and changes the state of share partitions, wherever it is.
#[derive(Debug)]
pub struct Persister {
    /// The shards of this broker.
    pub coordinator: ShareCoordinator,
    other_brokers: Arc<OtherBrokers>,
    controller: Controller,
    config: RuntimeConfig,
    image: watch::Receiver<Arc<ClusterImage>>,
    clock: Arc<dyn Clock>,
    /// Held while the topic is being created.
    creation: Mutex<()>,
    /// All operations succeed without effect.
    pub stores_nothing: bool,
}

impl Persister {
    /// `image` has the metadata that this broker has applied.
    pub fn new(
        config: RuntimeConfig,
        controller: Controller,
        image: watch::Receiver<Arc<ClusterImage>>,
        other_brokers: Arc<OtherBrokers>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let current = config.current();
        let (local, settings) = (BrokerId(current.node().id), ShareStateConfig::of(&current));
        let coordinator = ShareCoordinator::of_share_partitions(
            local,
            settings,
            controller.watch(),
            clock.clone(),
        );
        let creation = Mutex::new(());
        let class = keys::GROUP_SHARE_PERSISTER_CLASS_NAME;
        let stores_nothing = PERSISTERS[1..].contains(&current.get(class).as_str());
        if stores_nothing {
            warn!("{} names no persister: share groups do not store their progress", class.name);
        }
        Self {
            coordinator,
            other_brokers,
            controller,
            config,
            image,
            clock,
            creation,
            stores_nothing,
        }
    }

    /// Reads the state for the leader of the partition, which fences its predecessors.
    pub async fn read(
        &self,
        key: &SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<PartitionState, StateError> {
        let read = Operation::Read(leader_epoch);
        let Reply { summary, batches } = self.execute(key, &read, self.deadline()).await?;
        let (state_epoch, start_offset) = (summary.state_epoch, summary.start_offset);
        Ok(PartitionState { state_epoch, start_offset, batches })
    }

    /// The last epoch in which a leader has read the state, or an operator has set it.
    pub async fn leader_epoch(&self, key: &SharePartitionKey) -> Result<LeaderEpoch, StateError> {
        let reply = self.execute(key, &Operation::ReadSummary, self.deadline()).await?;
        Ok(reply.summary.leader_epoch)
    }

    /// Returns when the change is committed. After an error it may still be.
    pub async fn write(
        &self,
        key: &SharePartitionKey,
        write: StateWrite,
    ) -> Result<(), StateError> {
        self.execute(key, &Operation::Write(write), self.deadline()).await.map(drop)
    }

    /// Replaces the state by a start offset, which no write can lower.
    pub async fn initialize(
        &self,
        key: &SharePartitionKey,
        state_epoch: i32,
        start_offset: Offset,
    ) -> Result<(), StateError> {
        let initialize = Operation::Initialize { state_epoch, start_offset };
        self.execute(key, &initialize, self.deadline()).await.map(drop)
    }

    /// Executes operations concurrently, and returns their results in the same order.
    pub async fn execute_all(
        self: &Arc<Self>,
        operations: Vec<(SharePartitionKey, Operation)>,
    ) -> Vec<Outcome> {
        if self.stores_nothing {
            return vec![Ok(Reply::default()); operations.len()];
        }
        let mut outcomes = vec![Err(ErrorCode::CoordinatorNotAvailable.into()); operations.len()];
        if operations.is_empty() || self.image_with_topic().await.is_err() {
            return outcomes;
        }
        let deadline = self.deadline();
        let mut operations = operations.into_iter().enumerate();
        let mut running = JoinSet::new();
        loop {
            let free = MAX_CONCURRENT_OPERATIONS - running.len();
            for (index, (key, operation)) in operations.by_ref().take(free) {
                let this = Arc::clone(self);
                running
                    .spawn(async move { (index, this.execute(&key, &operation, deadline).await) });
            }
            let Some(Ok((index, outcome))) = running.join_next().await else { return outcomes };
            outcomes[index] = outcome;
        }
    }

    fn deadline(&self) -> Duration {
        self.clock.monotonic() + RETRY_TIMEOUT
    }

    async fn execute(
        &self,
        key: &SharePartitionKey,
        operation: &Operation,
        deadline: Duration,
    ) -> Outcome {
        if self.stores_nothing {
            return Ok(Reply::default());
        }
        let mut backoff = MIN_BACKOFF;
        loop {
            let image = self.image_with_topic().await?;
            match self.attempt(&image, key, operation.clone()).await {
                Err(error)
                    if self.is_retriable(key, error.code) && self.clock.monotonic() < deadline => {}
                outcome => return outcome,
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    async fn attempt(
        &self,
        image: &ClusterImage,
        key: &SharePartitionKey,
        operation: Operation,
    ) -> Outcome {
        let (others, key) = (&self.other_brokers, key.clone());
        let shard = shard_of_share_partition(image, &key);
        let Some((shard, leader)) = shard
            .and_then(|shard| Some((shard, others.other_leader(image, SHARE_STATE_TOPIC, shard)?)))
        else {
            return self.coordinator.execute(image, shard, key, operation).await;
        };
        let endpoint = others.endpoint(image, leader).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let name = TopicPartition::new(SHARE_STATE_TOPIC, shard);
        let entries = vec![StateEntry { shard: name, key, operation }];
        let sent = async { others.share_state.send(endpoint, entries).await.pop().flatten() };
        let outcome =
            while_leading(self.image.clone(), (SHARE_STATE_TOPIC, shard), leader, sent).await;
        outcome.ok_or(ErrorCode::NetworkException)?
    }

    fn is_retriable(&self, key: &SharePartitionKey, error: ErrorCode) -> bool {
        match error {
            ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator
            | ErrorCode::NetworkException => true,
            // The coordinator's metadata may be older than ours.
            ErrorCode::UnknownTopicOrPartition => {
                let image = self.controller.image();
                image
                    .topic_by_id(key.topic_id)
                    .is_some_and(|it| it.partition(key.partition).is_some())
            }
            _ => false,
        }
    }

    /// The applied metadata, once they have the coordinators' topic.
    async fn image_with_topic(&self) -> Result<Arc<ClusterImage>, ErrorCode> {
        if self.image.borrow().topic(SHARE_STATE_TOPIC).is_none() {
            // Boxed, because this future is part of every write.
            let created = Box::pin(within(RETRY_TIMEOUT, self.create_topic())).await;
            created.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))?;
        }
        Ok(self.image.borrow().clone())
    }

    async fn create_topic(&self) -> Result<(), ErrorCode> {
        let _creating = self.creation.lock().await;
        if self.controller.image().topic(SHARE_STATE_TOPIC).is_none() {
            let brokers = self.controller.image().unfenced_brokers().count();
            let topic = state_topic(&self.config.current(), brokers);
            if let Err(error) = self.controller.create_topic(topic).await
                && error.code != ErrorCode::TopicAlreadyExists
            {
                warn!("Cannot create topic {SHARE_STATE_TOPIC}: {error}");
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
        }
        let mut image = self.image.clone();
        let applied = image.wait_for(|image| image.topic(SHARE_STATE_TOPIC).is_some()).await;
        applied.map(drop).map_err(|_| ErrorCode::CoordinatorNotAvailable)
    }
}

/// `__share_group_state` as Kafka creates it. Only the coordinators remove its records.
pub fn state_topic(config: &Config, brokers: usize) -> CreateTopic {
    let segment_bytes = config.get(keys::SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES);
    let replicas =
        config.internal_replicas(keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR, brokers);
    let min_in_sync =
        config.internal_min_isr(keys::SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR, replicas);
    let settings = [
        ("cleanup.policy", "delete".to_owned()),
        ("compression.type", "producer".to_owned()),
        ("min.insync.replicas", min_in_sync.to_string()),
        ("retention.ms", "-1".to_owned()),
        ("segment.bytes", segment_bytes.to_string()),
    ];
    CreateTopic {
        name: SHARE_STATE_TOPIC.to_owned(),
        partitions: config.get(keys::SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS),
        replication_factor: replicas,
        settings: settings.map(|(key, value)| (key.to_owned(), Some(value))).into(),
        ..CreateTopic::default()
    }
}
