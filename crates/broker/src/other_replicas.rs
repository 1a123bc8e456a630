//! Asks the other replicas of a partition, whatever their role, with requests that Kafka serves too.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::offsets::EARLIEST;
use ottla_metadata::cluster::ClusterImage;
use ottla_network::client::NodeClient;
use ottla_partition::{Partition, Position};
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_storage::log::TimestampAndOffset;
use ottla_storage::log::epochs::Epochs;
use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedMap};

use super::BrokerParts;

/// The replica id with which followers can be read, too.
pub const DEBUGGING_REPLICA: i32 = -2;
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The tagged field of a partition in ListOffsets that asks for [`last_epochs`], and returns them as in
/// `leader-epoch-checkpoint`. Kafka ignores it.
pub const EPOCHS_TAG: u32 = 10_000;
/// Maximum number of these epochs.
const LAST_EPOCHS: usize = 16;
/// The tagged field of a partition in ListOffsets that asks for [`damage_ends`], and returns them.
pub const DAMAGE_TAG: u32 = 10_001;
/// The tagged field of a partition in ListOffsets that accepts [`end_before_torn`] for the end of a log.
pub const TORN_TAG: u32 = 10_002;
/// The tagged field of a partition in ListOffsets that asks whether the replica has kept its unsynced
/// records since it was last in sync. The response has the field only if that is certain.
pub const KEPT_TAG: u32 = 10_003;
/// The first version of Fetch with topic ids. By name, a deleted topic could be taken for its successor.
const FETCH_BY_ID: i16 = 13;
/// A broker that has not responded is left alone for so long.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// A client of a broker's listener for other brokers. It connects with its first request.
pub fn client(parts: &BrokerParts, image: &ClusterImage, broker: BrokerId) -> Option<NodeClient> {
    let endpoint = parts.other_brokers.endpoint(image, broker)?;
    Some(NodeClient::new(
        Arc::clone(parts.other_brokers.transport()),
        format!("broker-{}-recovery", parts.node_id),
        endpoint.host.to_string(),
        endpoint.port,
        REQUEST_TIMEOUT,
    ))
}

/// The newest leader epochs of a replica, for a comparison of logs.
pub fn last_epochs(partition: &Partition) -> Epochs {
    let mut epochs = partition.in_log(|log| log.epochs().clone());
    if let Some(first) = epochs.entries().iter().nth_back(LAST_EPOCHS - 1).copied() {
        epochs.truncate_from_start(first.start_offset);
    }
    epochs
}

/// Where a replica that a crash has torn would end if it were elected, and the epoch of its last record then.
pub fn end_before_torn(partition: &Partition) -> Option<TimestampAndOffset> {
    partition.in_log(|log| {
        log.check_online().ok()?;
        let end = log.first_torn()?.offsets.start;
        let epoch = log.epochs().epoch_for_offset(end + -1);
        Some(TimestampAndOffset::at(end, epoch.unwrap_or(LeaderEpoch::NONE)))
    })
}

/// The offset after each known damage of a replica, as 64-bit integers.
pub fn damage_ends(partition: &Partition) -> Bytes {
    partition.in_log(|log| log.damage().flat_map(|it| it.offsets.end.0.to_be_bytes()).collect())
}

/// The other brokers, for one round of compactions or repairs.
pub struct OtherReplicas<'a> {
    parts: &'a BrokerParts,
    /// By id and epoch. `None` after a failure, so that a silent broker costs only one timeout.
    clients: SortedMap<(BrokerId, i64), Option<NodeClient>>,
    renew_at: Duration,
}

impl<'a> OtherReplicas<'a> {
    /// Connects when a broker is first asked.
    pub fn new(parts: &'a BrokerParts) -> Self {
        let renew_at = parts.clock.monotonic() + RETRY_INTERVAL;
        Self { parts, clients: SortedMap::new(), renew_at }
    }

    /// Finds out whether all assigned replicas have the committed records of this one, and tells the
    /// partition. Its next compaction expires tombstones and markers only then.
    pub async fn confirm(&mut self, partition: &Partition) -> bool {
        let Some(query) = partition.query_replicas() else { return true };
        if self.parts.clock.monotonic() >= self.renew_at {
            *self = Self::new(self.parts);
        }
        let all_have_them = self.all_reach(partition, &query.position).await == Some(true);
        partition.replicas_responded(&query, all_have_them)
    }

    async fn all_reach(&mut self, partition: &Partition, position: &Position) -> Option<bool> {
        let (node, controller) = (self.parts.node_id, &self.parts.controller);
        // Outdated metadata can lack a replica.
        let raft = controller.raft()?;
        if raft.status().live_leader.is_none() || raft.log_end() < raft.leaders_high_watermark() {
            return None;
        }
        drop(raft);
        let image = controller.image();
        let (topic_id, number) = (partition.topic_id_if_usable()?, partition.name().partition);
        let state = image.topic_by_id(topic_id)?.partition(number)?;
        for &id in state.replicas.iter().filter(|id| **id != node) {
            // A replica that counts as lost can have holes before its end.
            image.broker(id).filter(|it| !it.fenced && !state.is_lost(id))?;
            if !reaches(&self.fetch(&image, id, partition, position, 0).await?, position) {
                return Some(false);
            }
        }
        Some(true)
    }

    /// A fetch that does not wait, and returns at least one batch if there is any.
    pub async fn fetch(
        &mut self,
        image: &ClusterImage,
        broker: BrokerId,
        partition: &Partition,
        position: &Position,
        max_bytes: i32,
    ) -> Option<PartitionData> {
        let partitions = vec![FetchPartition {
            partition: partition.name().partition,
            current_leader_epoch: position.current_leader_epoch.0,
            fetch_offset: position.fetch_offset.0,
            last_fetched_epoch: position.last_fetched_epoch.0,
            partition_max_bytes: max_bytes,
            ..Default::default()
        }];
        let topic_id = partition.topic_id_if_usable()?;
        let topics = vec![FetchTopic { topic_id, partitions, ..Default::default() }];
        let request =
            FetchRequest { replica_id: DEBUGGING_REPLICA, topics, max_bytes, ..Default::default() };
        let known = self.client(image, broker)?;
        let response = known.as_mut()?.call(Some(FETCH_BY_ID), &request).await;
        let response: FetchResponse = response.inspect_err(|_| *known = None).ok()?;
        response.responses.into_iter().next()?.partitions.into_iter().next()
    }

    /// Where reads of another replica begin to succeed: at its log start, and at its [`damage_ends`].
    /// Kafka and earlier releases report only the first.
    pub async fn readable_starts(
        &mut self,
        image: &ClusterImage,
        broker: BrokerId,
        partition: &Partition,
    ) -> Option<Vec<Offset>> {
        let partitions = vec![ListOffsetsPartition {
            partition_index: partition.name().partition,
            timestamp: EARLIEST,
            unknown_tagged_fields: vec![RawTaggedField { tag: DAMAGE_TAG, data: Bytes::new() }],
            ..Default::default()
        }];
        let name = (&partition.name().topic).into();
        let topics = vec![ListOffsetsTopic { name, partitions, ..Default::default() }];
        let request =
            ListOffsetsRequest { replica_id: DEBUGGING_REPLICA, topics, ..Default::default() };
        let known = self.client(image, broker)?;
        let response = known.as_mut()?.call(None, &request).await;
        let response: ListOffsetsResponse = response.inspect_err(|_| *known = None).ok()?;
        let listed = response.topics.first()?.partitions.first().filter(|it| it.error_code == 0)?;
        let field = listed.unknown_tagged_fields.iter().filter(|it| it.tag == DAMAGE_TAG);
        let ends = field.flat_map(|it| it.data.as_chunks().0);
        let mut starts = vec![Offset(listed.offset)];
        for end in ends {
            starts.push(Offset(i64::from_be_bytes(*end)));
        }
        Some(starts)
    }

    fn client(
        &mut self,
        image: &ClusterImage,
        broker: BrokerId,
    ) -> Option<&mut Option<NodeClient>> {
        let connect = || client(self.parts, image, broker);
        Some(self.clients.entry((broker, image.broker(broker)?.epoch)).or_insert_with(connect))
    }
}

/// True if a replica has the same records before `position`. The length of its log does not show
/// that, but the epoch of the last one does (KIP-101), or else its high watermark.
fn reaches(data: &PartitionData, position: &Position) -> bool {
    let is_same = match position.last_fetched_epoch {
        LeaderEpoch::NONE => data.high_watermark >= position.fetch_offset.0,
        _ => data.diverging_epoch.end_offset < 0,
    };
    data.error_code == 0 && is_same
}
