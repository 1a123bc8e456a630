//! Writes the records and offsets of a seed, on whichever broker they belong.
//!
//! One node reads the folder, and gives orders to the others. It is no producer: quotas, rules for
//! failures, and a topic's limits for size and age would keep a copy from being exact.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_config::Config;
use ottla_config::seed::{LOADING, SUSPENDED_RETENTION, folder};
use ottla_coordinator::group::command::{Commit, Identity, PartitionCommit};
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_network::client::NodeClients;
use ottla_partition::PartitionError;
use ottla_protocol::{ErrorCode, RawTaggedField};
use ottla_records::batch::batches;
use ottla_records::validate::{FORMAT_2_FROM, ProducedBatch};
use ottla_system::sys::clock::within;
use ottla_system::sys::tasks::blocking;
pub use ottla_tiering::record::METADATA_TOPIC as REMOTE_METADATA_TOPIC;
use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedMap, TopicPartition};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::BrokerParts;
use crate::error_code::partition_error;
use crate::faults::actions::{ResetKind, topics};
use crate::faults::loaded::Survey;
use crate::faults::{FaultError, readers};
use crate::steps::{self, StepError, StepResult, applied, committed, keeps_leaders};

/// The tagged field with an `Order` as a line of JSON and then its batches, or with its result.
pub const TAG: u32 = 10_011;

/// Of one order. It is long enough to sync gigabytes.
const TIMEOUT: Duration = Duration::from_secs(300);
/// A file system joins syncs that wait at the same time.
const SYNC_THREADS: usize = 16;
/// Of OffsetCommit.
const COMMIT_VERSION: i16 = 9;

pub type PendingReset<'a> = Pin<Box<dyn Future<Output = Result<(), FaultError>> + Send + 'a>>;

/// The part of a node that knows the folder.
pub trait Seed: fmt::Debug + Send + Sync {
    /// True until the node serves clients.
    fn is_waiting(&self) -> bool;

    /// Resets the cluster, and loads the folder again.
    fn reset<'a>(&'a self, parts: &'a Arc<BrokerParts>, kind: ResetKind) -> PendingReset<'a>;
}

/// True from the beginning of a load to its end, also after a kill.
pub fn is_loading(image: &ClusterImage) -> bool {
    has_mark(image, LOADING)
}

pub fn has_mark(image: &ClusterImage, key: &str) -> bool {
    image.settings(&ConfigResource::all_brokers()).is_some_and(|it| it.contains_key(key))
}

/// True for a node that is only a controller, if it can tell that its brokers have a seed.
pub(crate) fn is_seeded_controller(parts: &BrokerParts) -> bool {
    let config = parts.config.current();
    let has_records =
        || parts.controller.image().configs.values().any(|it| it.contains_key(SUSPENDED_RETENTION));
    !config.node().is_broker && (folder(&config).is_some() || has_records())
}

/// The offset after the records that the last load or reset has written to a partition.
pub fn end_of_seed(
    parts: &BrokerParts,
    image: &ClusterImage,
    topic: &str,
    partition: i32,
) -> Option<Offset> {
    let key = (image.topic(topic)?.id, partition);
    parts.faults.as_ref()?.seed_ends.lock().get(&key).copied()
}

/// True for the topics that a reset does not simply empty, and a seed therefore cannot have.
pub fn is_internal(config: &Config, topic: &str) -> bool {
    topics::is_internal(topic) || topics::survives_reset(config, topic)
}

/// A topic, a partition, an offset and its metadata. Earlier releases read a list of the first three.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct GroupOffset(
    pub String,
    pub i32,
    pub i64,
    #[serde(default, skip_serializing_if = "String::is_empty")] pub String,
);

#[derive(Clone, Debug, Deserialize, Serialize)]
enum Step {
    /// Changes nothing, so that a broker which serves clients refuses in time.
    Begin,
    /// To a topic and partition.
    Append(String, i32),
    /// A group, and topics with partitions and offsets.
    Commit(String, Vec<GroupOffset>),
    /// With the topics, partitions and offsets at which the seed ends.
    Replicate(Vec<(String, i32, i64)>),
    Sync,
    /// Changes nothing; see [`readers::report`].
    Report {
        topics: Vec<String>,
        with_groups: bool,
    },
}

#[derive(Debug, Deserialize, Serialize)]
struct Order {
    step: Step,
    /// The broker must know these metadata, or it could miss a topic or have an older one.
    metadata_offset: i64,
}

/// One attempt to write. After [`StepError::Retry`] nobody knows what is stored, so all begins again.
pub struct SeedWriter<'p> {
    parts: &'p BrokerParts,
    pub image: Arc<ClusterImage>,
    clients: NodeClients,
}

impl<'p> SeedWriter<'p> {
    /// For the topics that exist now.
    pub async fn new(parts: &'p BrokerParts) -> Self {
        let image = parts.controller.image();
        applied(parts, image.offset).await;
        let transport = Arc::clone(parts.other_brokers.transport());
        let clients = NodeClients::new(transport, format!("broker-{}", parts.node_id), TIMEOUT);
        Self { parts, image, clients }
    }

    /// Fails unless all brokers hold their clients back.
    pub async fn begin(&self) -> StepResult {
        self.everywhere(Step::Begin).await
    }

    /// Returns the offset of the first record, or without batches the end of the log.
    pub async fn append(&self, name: &TopicPartition, batches: Bytes) -> StepResult<i64> {
        let step = Step::Append(name.topic.to_string(), name.partition);
        let first = self.send(self.leader(&name.topic, name.partition)?, step, batches).await?;
        serde_json::from_value(first).map_err(failed)
    }

    /// A group with members keeps its offsets.
    pub async fn commit(&self, group: &str, offsets: Vec<GroupOffset>) -> StepResult {
        let shards = self.image.topic(GROUP_TOPIC).map_or(0, |it| it.partitions.len());
        let leader = self.leader(GROUP_TOPIC, shard_of(group, shards).ok_or(StepError::Retry)?)?;
        self.send(leader, Step::Commit(group.to_owned(), offsets), Bytes::new()).await.map(drop)
    }

    /// Waits until consumers can read all that was appended, and it is on each replica's disk.
    pub async fn finish(&self, ends: &SortedMap<TopicPartition, i64>) -> StepResult {
        let ends = ends.iter().map(|(name, end)| (name.topic.to_string(), name.partition, *end));
        self.everywhere(Step::Replicate(ends.collect())).await?;
        self.everywhere(Step::Sync).await?;
        // A new leader can lack what its predecessor had not committed.
        keeps_leaders(&self.image, &self.parts.controller.image())
            .then_some(())
            .ok_or(StepError::Retry)
    }

    /// The state of these topics on all brokers. `with_groups` also asks where live groups have commits.
    pub async fn survey(&self, topics: Vec<String>, with_groups: bool) -> StepResult<Survey> {
        let step = Step::Report { topics, with_groups };
        let mut reports = Vec::new();
        for broker in self.brokers() {
            let report = self.send(broker, step.clone(), Bytes::new()).await?;
            reports.extend(serde_json::from_value::<Vec<_>>(report).map_err(failed)?);
        }
        let survey = Survey::new(self.parts.controller.image(), reports);
        survey.has_brokers_of(&self.image).then_some(survey).ok_or(StepError::Retry)
    }

    fn brokers(&self) -> Vec<BrokerId> {
        self.image.unfenced_brokers().map(|it| it.id).collect()
    }

    fn leader(&self, topic: &str, partition: i32) -> StepResult<BrokerId> {
        self.image.partition(topic, partition).and_then(|it| it.leader).ok_or(StepError::Retry)
    }

    async fn everywhere(&self, step: Step) -> StepResult {
        for broker in self.brokers() {
            self.send(broker, step.clone(), Bytes::new()).await?;
        }
        Ok(())
    }

    async fn send(&self, broker: BrokerId, step: Step, batches: Bytes) -> StepResult<Value> {
        let order = Order { step, metadata_offset: self.image.offset.0 };
        if broker == self.parts.node_id {
            return carry_out(self.parts, order, batches).await;
        }
        let line = serde_json::to_vec(&order).map_err(failed)?;
        let field = RawTaggedField { tag: TAG, data: [&line[..], b"\n", &batches].concat().into() };
        let result = steps::call(self.parts, &self.clients, broker, field).await?;
        result.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_else(|| {
            Err(failed(format!(
                "node {broker} refuses it; all brokers need the same ottla.seed.dir"
            )))
        })
    }
}

fn failed(reason: impl ToString) -> StepError {
    StepError::Failed(reason.to_string())
}

/// Carries out an order of another node. The caller checks that it has the right of brokers.
pub async fn respond(parts: &BrokerParts, field: &RawTaggedField) -> Option<RawTaggedField> {
    // Later orders belong to resets.
    (parts.seed.get()?.is_waiting() || parts.faults.is_some()).then_some(())?;
    let end = field.data.iter().position(|byte| *byte == b'\n')?;
    let order = serde_json::from_slice(&field.data[..end]).ok()?;
    let result = carry_out(parts, order, field.data.slice(end + 1..)).await;
    Some(RawTaggedField { tag: TAG, data: serde_json::to_vec(&result).ok()?.into() })
}

/// Only an append and a report have a result. Earlier releases expect a number from the others.
async fn carry_out(parts: &BrokerParts, order: Order, batches: Bytes) -> StepResult<Value> {
    let work = async {
        applied(parts, Offset(order.metadata_offset)).await;
        match order.step {
            Step::Begin if parts.seed.get().is_some_and(|it| it.is_waiting()) => {}
            Step::Begin => {
                return Err(failed(format!("node {} serves clients already", parts.node_id)));
            }
            Step::Append(topic, partition) => {
                return append(parts, &topic, partition, &batches).map(Value::from);
            }
            Step::Commit(group, offsets) => commit(parts, group.into(), offsets).await?,
            Step::Replicate(ends) => replicate(parts, &ends).await?,
            Step::Sync => sync(parts).await?,
            Step::Report { topics, with_groups } => {
                let report = readers::report(parts, topics, with_groups).await?;
                return serde_json::to_value(report).map_err(failed);
            }
        }
        Ok(0.into())
    };
    within(TIMEOUT, Box::pin(work)).await.unwrap_or(Err(StepError::Retry))
}

fn append(parts: &BrokerParts, topic: &str, partition: i32, bytes: &Bytes) -> StepResult<i64> {
    let log = parts.partitions.get(topic, partition).map_err(|_| StepError::Retry)?;
    let mut first = None;
    for batch in batches(bytes) {
        let batch = bytes.slice_ref(batch.map_err(failed)?.bytes());
        let batch = ProducedBatch::parse(&batch, FORMAT_2_FROM).map_err(failed)?;
        let appended = log.append_copy(&batch).map_err(|error| of_partition(log.name(), &error))?;
        first.get_or_insert(appended.info.first_offset);
    }
    Ok(first.unwrap_or_else(|| log.offsets().log_end).0)
}

fn of_partition(name: &TopicPartition, error: &PartitionError) -> StepError {
    match partition_error(error) {
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::UnknownTopicOrPartition => StepError::Retry,
        _ => failed(format!("{name}: {error}")),
    }
}

async fn commit(parts: &BrokerParts, group: Arc<str>, all: Vec<GroupOffset>) -> StepResult {
    let image = Arc::clone(&parts.image.borrow());
    let mut offsets = Vec::new();
    for GroupOffset(topic, partition, offset, metadata) in all {
        let topic = image.topic(&topic).ok_or(StepError::Retry)?;
        offsets.push(PartitionCommit {
            topic: topic.name.clone(),
            topic_id: topic.id,
            partition,
            offset: Offset(offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: metadata.into(),
        });
    }
    let identity =
        Identity { group: group.clone(), member: Arc::default(), instance: None, generation: -1 };
    let command = Commit { identity, offsets, retention: None, version: COMMIT_VERSION };
    let _ = parts.groups.loaded(&image, &group).await;
    let errors = parts.groups.submit(&image, &group, command).await?.partitions;
    let is_failure = |it: &ErrorCode| !matches!(it, ErrorCode::None | ErrorCode::UnknownMemberId);
    errors
        .into_iter()
        .find(is_failure)
        .map_or(Ok(()), |it| Err(failed(format!("group {group:?}: {it:?}"))))
}

async fn replicate(parts: &BrokerParts, ends: &[(String, i32, i64)]) -> StepResult {
    let before = Arc::clone(&parts.image.borrow());
    if let Some(faults) = &parts.faults {
        let by_id = ends.iter().filter_map(|(topic, index, end)| {
            Some(((before.topic(topic)?.id, *index), Offset(*end)))
        });
        *faults.seed_ends.lock() = by_id.collect();
    }
    let mut images = parts.image.subscribe();
    let mut led = parts.partitions.online();
    led.retain(|replica| replica.is_leader());
    tokio::select! {
        biased;
        () = committed(&led) => Ok(()),
        () = async { drop(images.wait_for(|now| !keeps_leaders(&before, now)).await) } => Err(StepError::Retry),
    }
}

async fn sync(parts: &BrokerParts) -> StepResult {
    let mut written = parts.partitions.online();
    written.retain(|replica| replica.offsets().log_end > replica.offsets().log_start);
    let mut threads = Vec::new();
    for share in written.chunks(written.len().div_ceil(SYNC_THREADS).max(1)) {
        let share = share.to_vec();
        threads.push(blocking(move || {
            share
                .iter()
                .try_for_each(|it| it.sync_now().map_err(|error| of_partition(it.name(), &error)))
        }));
    }
    for thread in threads {
        thread.await.map_err(failed)??;
    }
    Ok(())
}
