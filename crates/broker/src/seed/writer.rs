//! Sends the orders of the loading node to the brokers.

use std::sync::Arc;

use bytes::Bytes;
use ottla_config::keys;
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_metadata::cluster::ClusterImage;
use ottla_network::client::NodeClients;
use ottla_protocol::RawTaggedField;
use ottla_types::{BrokerId, SortedMap, TopicPartition};
use serde_json::Value;

use super::loaded::ClusterReport;
use super::orders::{GroupOffset, Order, SEED_TAG, Step, TIMEOUT, carry_out, failed};
use crate::BrokerParts;
use crate::steps::{self, StepError, StepResult, applied, keeps_leaders};

/// An upper bound for what a committed offset takes in the offsets topic besides its group, topic
/// and metadata. It includes the header of a batch.
const COMMIT_OVERHEAD_BYTES: usize = 160;

/// Writes a seed to the cluster, in one attempt. After [`StepError::Retry`] it is unknown what was
/// stored, so the caller must empty the topics and start over with a new writer.
pub struct SeedWriter<'p> {
    parts: &'p BrokerParts,
    /// The metadata at the start of the attempt.
    pub image: Arc<ClusterImage>,
    clients: NodeClients,
}

impl<'p> SeedWriter<'p> {
    /// Creates a writer for the topics that exist now.
    pub async fn new(parts: &'p BrokerParts) -> Self {
        let image = parts.controller.image();
        applied(parts, image.offset).await;
        let transport = Arc::clone(parts.other_brokers.transport());
        let clients = NodeClients::new(transport, format!("broker-{}", parts.node_id), TIMEOUT);
        Self { parts, image, clients }
    }

    /// Fails if any broker already serves clients. If the cluster has the mark of a load, it also
    /// waits until all brokers have freed the disk space of deleted topics.
    pub async fn begin(&self) -> StepResult {
        self.send_to_all(Step::Begin).await
    }

    /// Appends batches to a partition. Returns the offset of the first record, or the log end
    /// offset if there are no batches.
    pub async fn append(&self, name: &TopicPartition, batches: Bytes) -> StepResult<i64> {
        let step = Step::Append(name.topic.to_string(), name.partition);
        let first = self.send(self.leader(&name.topic, name.partition)?, step, batches).await?;
        serde_json::from_value(first).map_err(failed)
    }

    /// Commits offsets for a group. A group that has members keeps its current offsets.
    pub async fn commit(&self, group: &str, offsets: Vec<GroupOffset>) -> StepResult {
        let shards = self.image.topic(GROUP_TOPIC).map_or(0, |it| it.partitions.len());
        let leader = self.leader(GROUP_TOPIC, shard_of(group, shards).ok_or(StepError::Retry)?)?;
        // The coordinator writes each commit as one batch, so a large one has to be split.
        let limit = self.parts.config.current().get(keys::MESSAGE_MAX_BYTES);
        let limit = usize::try_from(limit).unwrap_or(0);
        let size = |GroupOffset(topic, _, _, metadata): &GroupOffset| {
            group.len() + topic.len() + metadata.len() + COMMIT_OVERHEAD_BYTES
        };
        let largest = offsets.iter().map(size).max().unwrap_or(1);
        for chunk in offsets.chunks((limit / largest).max(1)) {
            self.send(leader, Step::Commit(group.to_owned(), chunk.to_vec()), Bytes::new()).await?;
        }
        Ok(())
    }

    /// Waits until consumers can read all appended records, and every replica has them on disk.
    /// `ends` gives the offset at which the seed ends in each partition.
    pub async fn finish(&self, ends: &SortedMap<TopicPartition, i64>) -> StepResult {
        let ends = ends.iter().map(|(name, end)| (name.topic.to_string(), name.partition, *end));
        self.send_to_all(Step::Replicate(ends.collect())).await?;
        self.send_to_all(Step::Sync).await?;
        // A new leader can lack records that the old leader had not replicated yet.
        if !keeps_leaders(&self.image, &self.parts.controller.image()) {
            return Err(StepError::Retry);
        }
        Ok(())
    }

    /// Asks all brokers for the state of these topics. With `with_groups`, a topic also counts as
    /// read if a group with members has committed an offset in it.
    pub async fn cluster_report(
        &self,
        topics: Vec<String>,
        with_groups: bool,
    ) -> StepResult<ClusterReport> {
        let step = Step::Report { topics, with_groups };
        let mut reports = Vec::new();
        for broker in self.brokers() {
            let report = self.send(broker, step.clone(), Bytes::new()).await?;
            reports.extend(serde_json::from_value::<Vec<_>>(report).map_err(failed)?);
        }
        let report = ClusterReport::new(self.parts.controller.image(), reports);
        if report.has_same_brokers(&self.image) { Ok(report) } else { Err(StepError::Retry) }
    }

    fn brokers(&self) -> Vec<BrokerId> {
        self.image.unfenced_brokers().map(|it| it.id).collect()
    }

    fn leader(&self, topic: &str, partition: i32) -> StepResult<BrokerId> {
        self.image.partition(topic, partition).and_then(|it| it.leader).ok_or(StepError::Retry)
    }

    async fn send_to_all(&self, step: Step) -> StepResult {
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
        let field =
            RawTaggedField { tag: SEED_TAG, data: [&line[..], b"\n", &batches].concat().into() };
        let result = steps::call(self.parts, &self.clients, broker, field).await?;
        result.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_else(|| {
            Err(failed(format!(
                "node {broker} refuses it; all brokers need the same ottla.seed.dir"
            )))
        })
    }
}
