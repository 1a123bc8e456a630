//! The orders that the loading node sends to brokers, and how a broker carries them out.
//!
//! The loader does not use Produce requests. Quotas, injected failures, and a topic's limits on the
//! size and age of records would keep the copy from being exact.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_coordinator::group::command::{Commit, Identity, PartitionCommit};
use ottla_partition::PartitionError;
use ottla_protocol::{ErrorCode, RawTaggedField};
use ottla_records::batch::batches;
use ottla_records::validate::{FORMAT_2_FROM, ProducedBatch};
use ottla_system::sys::clock::within;
use ottla_system::sys::tasks::blocking;
use ottla_types::{LeaderEpoch, Offset, TopicPartition};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{is_loading, report};
use crate::BrokerParts;
use crate::error_code::partition_error;
use crate::steps::{StepError, StepResult, applied, committed, keeps_leaders};

/// The tagged field of DescribeCluster that carries an `Order`. In a request it holds one line of
/// JSON followed by record batches. In the response it holds the result as JSON.
pub const SEED_TAG: u32 = 10_011;

/// The time limit for one order. It is long enough to sync gigabytes to disk.
pub(super) const TIMEOUT: Duration = Duration::from_secs(300);
/// The number of threads that sync logs. A file system combines syncs that wait at the same time.
const SYNC_THREADS: usize = 16;
/// The version of the OffsetCommit request whose rules apply to the seed's offsets.
const COMMIT_VERSION: i16 = 9;

/// A committed offset: the topic, the partition, the offset and its metadata. Nodes exchange it as
/// a JSON list, from which they may leave out empty metadata.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct GroupOffset(pub String, pub i32, pub i64, #[serde(default)] pub String);

/// The work that an order asks for. Nodes exchange the names as JSON, so they must not change.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) enum Step {
    /// Checks that the broker does not serve clients yet, so that it refuses before anything is
    /// written. During a load, it also frees the disk space of the topics that the load has
    /// deleted.
    Begin,
    /// Appends the order's batches to this topic and partition.
    Append(String, i32),
    /// Commits these offsets for this group.
    Commit(String, Vec<GroupOffset>),
    /// Waits until the followers have all records. The list gives the topic, partition and offset
    /// at which the seed ends.
    Replicate(Vec<(String, i32, i64)>),
    /// Flushes all logs to disk.
    Sync,
    /// Changes nothing, and returns the result of [`report::report`].
    Report { topics: Vec<String>, with_groups: bool },
}

/// A request to one broker to carry out a step.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Order {
    pub(super) step: Step,
    /// The broker first applies the metadata up to this offset. Otherwise it could miss a topic, or
    /// write to a deleted topic of the same name.
    pub(super) metadata_offset: i64,
}

/// Builds the error for a failure that another attempt would not fix.
pub(super) fn failed(reason: impl ToString) -> StepError {
    StepError::Failed(reason.to_string())
}

/// Carries out an order from another node. Returns `None` if this broker accepts no orders now, or
/// the order cannot be parsed. The caller must check the ClusterAction permission.
pub async fn respond(parts: &BrokerParts, field: &RawTaggedField) -> Option<RawTaggedField> {
    // Once the broker serves clients, only a reset has a reason to send orders.
    if !parts.seed.get()?.is_waiting() && parts.resets.is_none() {
        return None;
    }
    let end = field.data.iter().position(|byte| *byte == b'\n')?;
    let order = serde_json::from_slice(&field.data[..end]).ok()?;
    let result = carry_out(parts, order, field.data.slice(end + 1..)).await;
    Some(RawTaggedField { tag: SEED_TAG, data: serde_json::to_vec(&result).ok()?.into() })
}

/// Carries out an order on this broker. Only `Append` and `Report` have a result.
pub(super) async fn carry_out(
    parts: &BrokerParts,
    order: Order,
    batches: Bytes,
) -> StepResult<Value> {
    let work = async {
        applied(parts, Offset(order.metadata_offset)).await;
        match order.step {
            Step::Begin => begin(parts).await?,
            Step::Append(topic, partition) => {
                return append(parts, &topic, partition, &batches).map(Value::from);
            }
            Step::Commit(group, offsets) => commit(parts, group.into(), offsets).await?,
            Step::Replicate(ends) => replicate(parts, &ends).await?,
            Step::Sync => sync(parts).await?,
            Step::Report { topics, with_groups } => {
                let report = report::report(parts, topics, with_groups).await?;
                return serde_json::to_value(report).map_err(failed);
            }
        }
        Ok(Value::Null)
    };
    within(TIMEOUT, Box::pin(work)).await.unwrap_or(Err(StepError::Retry))
}

async fn begin(parts: &BrokerParts) -> StepResult {
    if !parts.seed.get().is_some_and(|seed| seed.is_waiting()) {
        return Err(failed(format!("node {} serves clients already", parts.node_id)));
    }
    // Deleted logs normally stay for `file.delete.delay.ms`, so a reload would need disk space for
    // two copies. This only removes logs whose deletion is already committed in the metadata.
    if is_loading(&parts.image.borrow()) {
        let store = Arc::clone(&parts.log_store);
        blocking(move || store.remove_deleted_now()).await.map_err(failed)?;
    }
    Ok(())
}

fn append(parts: &BrokerParts, topic: &str, partition: i32, bytes: &Bytes) -> StepResult<i64> {
    let log = parts.partitions.get(topic, partition).map_err(|_| StepError::Retry)?;
    let mut first = None;
    for batch in batches(bytes) {
        let batch = bytes.slice_ref(batch.map_err(failed)?.bytes());
        let batch = ProducedBatch::parse(&batch, FORMAT_2_FROM).map_err(failed)?;
        let appended =
            log.append_copy(&batch).map_err(|error| partition_failure(log.name(), &error))?;
        first.get_or_insert(appended.info.first_offset);
    }
    Ok(first.unwrap_or_else(|| log.offsets().log_end).0)
}

fn partition_failure(name: &TopicPartition, error: &PartitionError) -> StepError {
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
    // A group with members answers UnknownMemberId, and keeps its offsets.
    let is_failure = |it: &ErrorCode| !matches!(it, ErrorCode::None | ErrorCode::UnknownMemberId);
    match errors.into_iter().find(is_failure) {
        Some(error) => Err(failed(format!("group {group:?}: {error:?}"))),
        None => Ok(()),
    }
}

async fn replicate(parts: &BrokerParts, ends: &[(String, i32, i64)]) -> StepResult {
    let before = Arc::clone(&parts.image.borrow());
    if parts.resets.is_some() {
        let by_id = ends.iter().filter_map(|(topic, index, end)| {
            Some(((before.topic(topic)?.id, *index), Offset(*end)))
        });
        *parts.seeded.ends.lock() = by_id.collect();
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
            share.iter().try_for_each(|it| {
                it.sync_now().map_err(|error| partition_failure(it.name(), &error))
            })
        }));
    }
    for thread in threads {
        thread.await.map_err(failed)??;
    }
    Ok(())
}
