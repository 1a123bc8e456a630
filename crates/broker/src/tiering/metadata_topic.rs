//! Creates, reads and writes `__remote_log_metadata`.
//!
//! It is read on demand, and always up to what its leader has committed at that time. So a worker sees
//! its own writes, and all on which this broker has relied before a restart.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::partitioner::partition_of;
use ottla_config::{Config, tiering};
use ottla_metadata::controller::CreateTopic;
use ottla_protocol::ErrorCode;
use ottla_records::batch::{BatchView, batches};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_records::compression::stored_records;
use ottla_records::record::Records;
use ottla_system::sys::clock::within;
use ottla_tiering::record::{Change, Event, METADATA_TOPIC, PartitionId, RemoteSegment};
use ottla_tiering::table::SegmentTable;
use ottla_types::{LeaderEpoch, Offset, SortedMap, TopicId};
use parking_lot::Mutex;
use tracing::warn;

use super::TierError;
use super::leader_calls::Leader;
use super::shared_call::SharedCall;
use crate::BrokerParts;
use crate::own_produce::{Target, produce};

/// Kafka's defaults for the topic.
const PARTITIONS: i64 = 50;
const REPLICAS: i64 = 3;
const MIN_ISR: i64 = 2;
/// Maximum number of records in a batch.
const BATCH_RECORDS: usize = 500;
/// Maximum time until this broker's metadata have the topic after its creation.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

/// What a partition of the topic says, up to an offset.
#[derive(Debug, Default)]
struct Replayed {
    topic_id: TopicId,
    /// The next offset and the epoch before it; `None` before the first read.
    position: Option<(Offset, LeaderEpoch)>,
    tables: SortedMap<PartitionId, Arc<SegmentTable>>,
}

#[derive(Debug, Default)]
struct MetadataPartition {
    reading: SharedCall,
    replayed: Mutex<Replayed>,
}

#[derive(Debug)]
pub(super) struct MetadataTopic {
    /// The number of partitions over which the records are spread.
    count: i32,
    is_count_set: bool,
    creation: SharedCall,
    partitions: Mutex<SortedMap<i32, Arc<MetadataPartition>>>,
}

/// The topic as it is created in a cluster with so many brokers.
pub fn definition(config: &Config, brokers: usize) -> CreateTopic {
    let replicas = tiering::REPLICAS.get(config).unwrap_or_else(|| (brokers as i64).min(REPLICAS));
    let min_isr =
        tiering::MIN_ISR.get(config).unwrap_or(if replicas < REPLICAS { 1 } else { MIN_ISR });
    let settings = [
        ("cleanup.policy", "delete".to_owned()),
        ("retention.ms", tiering::RETENTION_MS.get(config).unwrap_or(-1).to_string()),
        ("remote.storage.enable", "false".to_owned()),
        ("min.insync.replicas", min_isr.to_string()),
        // Defaults of the broker must not cost the only list of the objects.
        ("retention.bytes", "-1".to_owned()),
        ("unclean.leader.election.enable", "false".to_owned()),
    ];
    CreateTopic {
        name: METADATA_TOPIC.to_owned(),
        partitions: tiering::PARTITIONS.get(config).unwrap_or(PARTITIONS) as i32,
        replication_factor: replicas as i16,
        assignments: Vec::new(),
        settings: settings.map(|(name, value)| (name.to_owned(), Some(value))).into(),
    }
}

impl MetadataTopic {
    pub(super) fn new(config: &Config) -> Self {
        let count = tiering::PARTITIONS.get(config);
        Self {
            count: count.unwrap_or(PARTITIONS) as i32,
            is_count_set: count.is_some(),
            creation: SharedCall::default(),
            partitions: Mutex::default(),
        }
    }

    fn index_of(&self, id: PartitionId) -> i32 {
        partition_of(&id.partitioning_key(), self.count.unsigned_abs()).cast_signed()
    }

    /// True if this broker leads the metadata partition of `id`.
    pub(super) fn is_led_here(&self, parts: &BrokerParts, id: PartitionId) -> bool {
        parts.partitions.get(METADATA_TOPIC, self.index_of(id)).is_ok_and(|it| it.is_leader())
    }

    /// The segments of a partition, as committed now. Creates the topic if needed.
    pub(super) async fn table(
        &self,
        parts: &BrokerParts,
        id: PartitionId,
    ) -> Result<Arc<SegmentTable>, TierError> {
        if parts.image.borrow().topic(METADATA_TOPIC).is_none() {
            self.creation.run(self.create(parts)).await?;
        }
        self.check_count(parts).await?;
        let partition = self.catch_up(parts, self.index_of(id)).await?;
        let table = partition.replayed.lock().tables.get(&id).cloned();
        Ok(table.unwrap_or_default())
    }

    /// The segments of a partition, as far as they have been read.
    pub(super) fn last_read(&self, id: PartitionId) -> Option<Arc<SegmentTable>> {
        self.partitions.lock().get(&self.index_of(id))?.replayed.lock().tables.get(&id).cloned()
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn tables(&self) -> Vec<Arc<SegmentTable>> {
        let mut tables = Vec::new();
        for partition in self.partitions.lock().values() {
            tables.extend(partition.replayed.lock().tables.values().cloned());
        }
        tables
    }

    /// The partitions that have segments, as far as their metadata can be read, and whether that is all.
    pub(super) async fn all_partitions(
        &self,
        parts: &BrokerParts,
    ) -> (Vec<(PartitionId, Arc<SegmentTable>)>, bool) {
        let (mut found, mut are_all) = (Vec::new(), true);
        for index in 0..self.topic_id(parts).map_or(0, |_| self.count) {
            let Ok(partition) = self.catch_up(parts, index).await else {
                are_all = false;
                continue;
            };
            let image = Arc::clone(&parts.image.borrow());
            partition.replayed.lock().tables.retain(|id, table| {
                found.extend((!table.is_empty()).then(|| (*id, Arc::clone(table))));
                !table.is_empty() || image.topic_by_id(id.topic_id).is_some()
            });
        }
        (found, are_all)
    }

    /// Commits a change of segments of one partition. After an error it may still be committed.
    pub(super) async fn write(
        &self,
        parts: &BrokerParts,
        segments: &[Arc<RemoteSegment>],
        change: Change,
    ) -> Result<(), TierError> {
        let (mut rest, mut count) = (segments, BATCH_RECORDS);
        while !rest.is_empty() {
            let (segments, later) = rest.split_at(count.min(rest.len()));
            let (mut batch, now) = (BatchBuilder::new(BatchOptions::default()), parts.clock.wall());
            for segment in segments {
                let value =
                    segment.record(change, parts.node_id, now).map_err(std::io::Error::other)?;
                batch.append(now, None, Some(&value));
            }
            let partition = self.index_of(segments[0].partition);
            let target =
                Target { topic: METADATA_TOPIC, topic_id: self.topic_id(parts)?, partition };
            let error =
                produce(parts, &target, batch.build().map_err(std::io::Error::other)?).await;
            if error == ErrorCode::MessageTooLarge && segments.len() > 1 {
                count = segments.len() / 2;
                continue;
            }
            rest = later;
            if error != ErrorCode::None {
                let reason =
                    format!("cannot write to {METADATA_TOPIC}-{partition}: {}", error.name());
                return Err(TierError::Cluster(reason));
            }
        }
        Ok(())
    }

    /// With a wrong number of partitions, the segments would be looked for in the wrong one. Only an
    /// explicit setting may differ, because partitions can be added by mistake, and not removed.
    fn topic_id(&self, parts: &BrokerParts) -> Result<TopicId, TierError> {
        let image = parts.image.borrow();
        let missing = || TierError::Cluster(format!("{METADATA_TOPIC} does not exist"));
        let topic = image.topic(METADATA_TOPIC).ok_or_else(missing)?;
        let (found, count) = (topic.partitions.len(), self.count as usize);
        if found == count || found > count && self.is_count_set {
            return Ok(topic.id);
        }
        Err(self.wrong_count(parts, found))
    }

    fn wrong_count(&self, parts: &BrokerParts, found: usize) -> TierError {
        let (key, count) = (tiering::PARTITIONS.name(&parts.config.current()), self.count);
        TierError::Failed(format!(
            "{METADATA_TOPIC} has {found} partitions, not {count}. Set {key} to the number that it was created with"
        ))
    }

    /// If the topic has more partitions than the setting says, all its records must agree with the setting.
    async fn check_count(&self, parts: &BrokerParts) -> Result<(), TierError> {
        let found = parts.image.borrow().topic(METADATA_TOPIC).map_or(0, |it| it.partitions.len());
        for index in (0..found as i32).filter(|_| found > self.count as usize) {
            let partition = self.catch_up(parts, index).await?;
            if partition.replayed.lock().tables.keys().any(|id| self.index_of(*id) != index) {
                return Err(self.wrong_count(parts, found));
            }
        }
        Ok(())
    }

    async fn create(&self, parts: &BrokerParts) -> Result<(), TierError> {
        let topic = definition(&parts.config.current(), parts.image.borrow().brokers.len());
        if let Err(error) = parts.controller.create_topic(topic).await
            && error.code != ErrorCode::TopicAlreadyExists
        {
            return Err(TierError::Cluster(format!("cannot create {METADATA_TOPIC}: {error}")));
        }
        let mut images = parts.image.subscribe();
        within(CREATION_TIMEOUT, images.wait_for(|image| image.topic(METADATA_TOPIC).is_some()))
            .await;
        Ok(())
    }

    async fn catch_up(
        &self,
        parts: &BrokerParts,
        index: i32,
    ) -> Result<Arc<MetadataPartition>, TierError> {
        let id = PartitionId { topic_id: self.topic_id(parts)?, partition: index };
        let partition = Arc::clone(self.partitions.lock().entry(index).or_default());
        partition.reading.run(Box::pin(partition.read(parts, id))).await?;
        Ok(partition)
    }
}

impl MetadataPartition {
    async fn read(&self, parts: &BrokerParts, id: PartitionId) -> Result<(), TierError> {
        let leader = Leader::of(parts, id)?;
        let end = leader.committed_end().await?;
        let known = {
            let replayed = self.replayed.lock();
            replayed.position.filter(|_| replayed.topic_id == id.topic_id)
        };
        let mut position = match known {
            // In another epoch, the same offset can follow other records.
            Some((next, epoch))
                if next == end && [leader.epoch, LeaderEpoch::NONE].contains(&epoch) =>
            {
                return Ok(());
            }
            Some(position) => position,
            None => {
                let start = (leader.log_start().await?, LeaderEpoch::NONE);
                *self.replayed.lock() = Replayed {
                    topic_id: id.topic_id,
                    position: Some(start),
                    tables: SortedMap::new(),
                };
                start
            }
        };
        loop {
            let from = position.0;
            let records = match leader.fetch(from, position.1).await {
                Ok(fetched) if fetched.diverging.is_none() => fetched.records,
                Ok(_) | Err(ErrorCode::OffsetOutOfRange) => {
                    warn!("{METADATA_TOPIC}-{} has lost records, and is read again", id.partition);
                    self.replayed.lock().position = None;
                    return Err(leader.error(ErrorCode::OffsetOutOfRange));
                }
                Err(error) => return Err(leader.error(error)),
            };
            let mut whole = batches(&records).map_while(Result::ok);
            let applied =
                whole.try_for_each(|batch| self.replayed.lock().apply(&batch, &mut position));
            if position.0 >= end && applied.is_ok() {
                return Ok(());
            }
            if applied.is_err() || position.0 == from {
                leader.report_damage(position.0).await;
                return Err(TierError::Failed(format!(
                    "cannot read offset {} of {METADATA_TOPIC}-{}: {}",
                    position.0,
                    id.partition,
                    applied.err().as_deref().unwrap_or("there is no valid batch")
                )));
            }
        }
    }
}

impl Replayed {
    fn apply(
        &mut self,
        batch: &BatchView<'_>,
        position: &mut (Offset, LeaderEpoch),
    ) -> Result<(), String> {
        let header = batch.header();
        batch.check_crc().map_err(|error| error.to_string())?;
        // Only the first batch can begin before the log start, and the topic is not compacted.
        if header.base_offset != position.0 && position.1 != LeaderEpoch::NONE {
            return Err(format!("the next batch has offset {}", header.base_offset));
        }
        let plain = stored_records(batch)?;
        for record in Records::new(header, &plain).filter(|_| !header.attributes.is_control()) {
            let value = record.map_err(|error| error.to_string())?.value.unwrap_or_default();
            if let Some(event) = Event::decode(value).map_err(|error| error.to_string())? {
                Arc::make_mut(self.tables.entry(event.partition()).or_default()).apply(event);
            }
        }
        *position = (header.next_offset(), header.leader_epoch);
        self.position = Some(*position);
        Ok(())
    }
}
