//! Questions to the leader of a partition, on this broker or another.

use std::sync::Arc;

use ottla_partition::follower::Fetched;
use ottla_partition::replication::fetched;
use ottla_partition::waiters::Isolation;
use ottla_partition::{Limits, Partition, Position, Reader};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::{ErrorCode, Request};
use ottla_system::sys::page_cache::run_blocking;
use ottla_tiering::record::PartitionId;
use ottla_types::{BrokerId, LeaderEpoch, Offset, TopicPartition};

use super::TierError;
use crate::BrokerParts;
use crate::error_code::partition_error;
use crate::other_brokers::while_leading;

/// Special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
pub(super) const EARLIEST_LOCAL: i64 = -4;
/// The replica id of a reader that sees only committed records.
const CONSUMER: i32 = -1;
const FETCH_BYTES: i32 = 1 << 20;

/// A leader in one epoch, according to this broker's metadata.
pub(super) struct Leader<'p> {
    parts: &'p BrokerParts,
    id: PartitionId,
    name: TopicPartition,
    broker: BrokerId,
    pub epoch: LeaderEpoch,
}

impl<'p> Leader<'p> {
    pub(super) fn of(parts: &'p BrokerParts, id: PartitionId) -> Result<Self, TierError> {
        let image = parts.image.borrow();
        let topic = image.topic_by_id(id.topic_id).ok_or(TierError::Outdated)?;
        let name = TopicPartition::new(Arc::clone(&topic.name), id.partition);
        let led = topic.partition(id.partition).and_then(|it| Some((it.leader?, it.leader_epoch)));
        let (broker, epoch) =
            led.ok_or_else(|| TierError::Cluster(format!("{name} has no leader")))?;
        Ok(Self { parts, id, name, broker, epoch })
    }

    fn local(&self) -> Option<Arc<Partition>> {
        let replica = self.parts.partitions.get_by_id(self.id.topic_id, self.id.partition);
        replica.ok().filter(|_| self.broker == self.parts.node_id)
    }

    pub(super) fn error(&self, error: ErrorCode) -> TierError {
        TierError::Cluster(format!(
            "{} from broker {}, the leader of {}",
            error.name(),
            self.broker,
            self.name
        ))
    }

    /// The value in the response for the partition, given with its error code.
    fn checked<T>(&self, found: Option<(i16, T)>) -> Result<T, TierError> {
        match found {
            Some((0, value)) => Ok(value),
            _ => {
                let error = found.and_then(|(code, _)| ErrorCode::from_code(code));
                Err(self.error(error.unwrap_or(ErrorCode::UnknownServerError)))
            }
        }
    }

    async fn call<Q: Request>(&self, request: &Q) -> Result<Q::Response, TierError> {
        let image = Arc::clone(&self.parts.image.borrow());
        let call = self.parts.other_brokers.call(&image, self.broker, request);
        let name = (&*self.name.topic, self.name.partition);
        let response = while_leading(self.parts.image.subscribe(), name, self.broker, call).await;
        response.ok_or_else(|| self.error(ErrorCode::NetworkException))
    }

    /// The end of all that this leader and earlier ones have committed.
    pub(super) async fn committed_end(&self) -> Result<Offset, TierError> {
        let Some(local) = self.local() else { return self.offset(LATEST).await };
        local.figures().committed_end.ok_or_else(|| self.error(ErrorCode::OffsetNotAvailable))
    }

    pub(super) async fn log_start(&self) -> Result<Offset, TierError> {
        let Some(local) = self.local() else { return self.offset(EARLIEST).await };
        Ok(local.offsets().log_start)
    }

    /// Asks another broker for a special offset.
    pub(super) async fn offset(&self, timestamp: i64) -> Result<Offset, TierError> {
        let partitions = vec![ListOffsetsPartition {
            partition_index: self.id.partition,
            current_leader_epoch: self.epoch.0,
            timestamp,
            ..Default::default()
        }];
        let topic =
            ListOffsetsTopic { name: (&self.name.topic).into(), partitions, ..Default::default() };
        let replica_id = if timestamp == LATEST { CONSUMER } else { self.parts.node_id.0 };
        let request = ListOffsetsRequest { replica_id, topics: vec![topic], ..Default::default() };
        let response = self.call(&request).await?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        self.checked(found.map(|it| (it.error_code, Offset(it.offset))))
    }

    /// Asks another broker where an epoch ends; `None` if its log does not have it.
    pub(super) async fn end_of_epoch(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, TierError> {
        let partitions = vec![OffsetForLeaderPartition {
            partition: self.id.partition,
            current_leader_epoch: self.epoch.0,
            leader_epoch: epoch.0,
            ..Default::default()
        }];
        let topic = OffsetForLeaderTopic {
            topic: (&self.name.topic).into(),
            partitions,
            ..Default::default()
        };
        let request = OffsetForLeaderEpochRequest {
            replica_id: self.parts.node_id.0,
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.call(&request).await?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        let found = self.checked(found.map(|it| (it.error_code, it)))?;
        Ok((found.leader_epoch == epoch.0).then_some(Offset(found.end_offset)))
    }

    /// Reads committed batches from `offset` on, which follows a batch of `last_epoch`.
    pub(super) async fn fetch(
        &self,
        offset: Offset,
        last_epoch: LeaderEpoch,
    ) -> Result<Fetched, ErrorCode> {
        if let Some(local) = self.local() {
            let position = Position {
                fetch_offset: offset,
                current_leader_epoch: self.epoch,
                last_fetched_epoch: last_epoch,
                log_start: Offset::NONE,
            };
            let read = run_blocking(move || Ok(read_local(&local, &position))).await;
            return read.unwrap_or(Err(ErrorCode::KafkaStorageError));
        }
        let partitions = vec![FetchPartition {
            partition: self.id.partition,
            current_leader_epoch: self.epoch.0,
            fetch_offset: offset.0,
            last_fetched_epoch: last_epoch.0,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        }];
        let topic = FetchTopic { topic_id: self.id.topic_id, partitions, ..Default::default() };
        let request = FetchRequest { topics: vec![topic], ..Default::default() };
        let response = self.call(&request).await.map_err(|_| ErrorCode::NetworkException)?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        fetched(data.ok_or(ErrorCode::ThrottlingQuotaExceeded)?)
    }

    /// Has a leader on this broker look for the damage that its reader has met.
    pub(super) async fn report_damage(&self, offset: Offset) {
        if let Some(local) = self.local() {
            drop(run_blocking(move || Ok(local.check_around(offset))).await);
        }
    }
}

fn read_local(partition: &Partition, position: &Position) -> Result<Fetched, ErrorCode> {
    let reader = Reader { isolation: Isolation::HighWatermark, leader_only: true, follower: None };
    let limits = Limits { max_bytes: FETCH_BYTES as usize, at_least_one: true };
    let read = partition.read(&reader, position, limits).map_err(|it| partition_error(&it))?;
    let records = read.slice.map(|slice| slice.read()).transpose();
    Ok(Fetched {
        high_watermark: read.offsets.high_watermark,
        log_start: read.offsets.log_start,
        diverging: read.diverging,
        records: records.map_err(|_| ErrorCode::KafkaStorageError)?.unwrap_or_default(),
    })
}
