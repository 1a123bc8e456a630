//! Fetches the batches for a damaged range from the other replicas.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::broker::BrokerParts;
use crate::cluster::{ClusterImage, PartitionRegistration};
use crate::log::damage::Damage;
use crate::log::damage::rewrite::Rewrite;
use crate::log::damage::search::{Found, Search};
use crate::network::client::NodeClient;
use crate::node::lost_replicas::log_ends::{DEBUGGING_REPLICA, FETCH_VERSION, client};
use crate::partition::Partition;
use crate::protocol::ErrorCode;
use crate::protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use crate::protocol::messages::fetch_response::{FetchResponse, PartitionData};
use crate::records::batch::{BatchHeader, batches};
use crate::types::{BrokerId, LeaderEpoch, Offset, Sort as _, SortedMap, TopicPartition};

/// Maximum size of a response, unless its first batch is larger.
const FETCH_BYTES: i32 = 1 << 20;

/// The other brokers, for one round of repairs.
pub struct Sources<'a> {
    pub parts: &'a BrokerParts,
    image: Arc<ClusterImage>,
    /// `None` after a failure, so that a silent broker costs only one timeout.
    clients: SortedMap<BrokerId, Option<NodeClient>>,
}

impl<'a> Sources<'a> {
    /// Connects when a broker is first asked.
    pub fn new(parts: &'a BrokerParts) -> Self {
        Self { parts, image: parts.controller.image(), clients: SortedMap::new() }
    }

    pub fn registration(&self, partition: &Partition) -> Option<&PartitionRegistration> {
        let topic = self.image.topic_by_id(partition.topic_id_if_usable()?)?;
        topic.partition(partition.name().partition)
    }

    /// The other replicas on registered brokers, the best first.
    pub fn others(&self, partition: &Partition) -> Option<Vec<BrokerId>> {
        let state = self.registration(partition)?;
        let is_other =
            |id: &BrokerId| *id != self.parts.node_id && self.image.broker(*id).is_some();
        let mut others: Vec<_> = state.replicas.iter().copied().filter(is_other).collect();
        others.order_by_key(|id| (state.leader != Some(*id), !state.isr.contains(id)));
        Some(others)
    }

    /// Passes the batches for `damage` to `rewrite`, each from the first of `others` that has it.
    pub async fn fetch(
        &mut self,
        (partition, others): (&Partition, &[BrokerId]),
        damage: &Damage,
        rewrite: &mut Rewrite,
    ) -> io::Result<Found> {
        let mut search = Search::new(rewrite, damage)?;
        while search.is_open() {
            match self.best((partition, others), &search).await {
                Ok(records) => search.take(&records)?,
                Err(failure) => return search.finish(Some(failure)),
            }
        }
        search.finish(None)
    }

    /// The batch that each of `others` has at an offset, and whether all have responded.
    pub async fn headers(
        &mut self,
        (partition, others): (&Partition, &[BrokerId]),
        at: Offset,
    ) -> (Vec<BatchHeader>, bool) {
        let (mut headers, mut has_all) = (Vec::new(), true);
        for broker in others {
            let records = self.read(*broker, partition.name(), at, 1).await;
            has_all &= records.is_some();
            headers.extend(records.and_then(|records| first_header(&records)));
        }
        (headers, has_all)
    }

    /// The batches that continue a search best.
    async fn best(
        &mut self,
        (partition, others): (&Partition, &[BrokerId]),
        search: &Search<'_>,
    ) -> Result<Bytes, Found> {
        let (mut nearest, mut is_answered) = (None::<(Offset, Bytes)>, true);
        for broker in others {
            let Some(records) = self.usable(*broker, partition.name(), search).await else {
                is_answered = false;
                continue;
            };
            let Some(first) = first_header(&records).map(|header| header.base_offset) else {
                continue;
            };
            if first <= search.next {
                return Ok(records);
            }
            if nearest.as_ref().is_none_or(|(known, _)| first < *known) {
                nearest = Some((first, records));
            }
        }
        match nearest {
            Some((_, records)) if is_answered || search.expects_gaps() => Ok(records),
            _ if is_answered => Err(Found::Nowhere),
            _ => Err(Found::Unanswered),
        }
    }

    /// The next batches of a broker that belong to this log; `None` if it cannot say.
    async fn usable(
        &mut self,
        broker: BrokerId,
        name: &TopicPartition,
        search: &Search<'_>,
    ) -> Option<Bytes> {
        let records = self.read(broker, name, search.next, FETCH_BYTES).await?;
        let (known, all) = (search.usable(&records, false), search.usable(&records, true));
        if known.len() == all.len() {
            return Some(all);
        }
        // Compaction or a crash can have taken an epoch from this log. Two logs with the same batch
        // after the hole, or with the same epoch at its end, have the same ones in it.
        let end = search.anchor;
        if let Some(epoch) = search.last_epoch_of_whole() {
            let data = self.call(broker, name, (end, epoch), 1).await?;
            return Some(if data.error_code == 0 && data.diverging_epoch.end_offset < 0 {
                all
            } else {
                known
            });
        }
        let after = first_header(&self.read(broker, name, end, 1).await?);
        let mut is_same = after.is_some_and(|it| it.base_offset == end && search.has_epoch_of(&it));
        if !is_same {
            // So has one that reaches that batch's epoch. One that just ends there would lead instead.
            let last = first_header(&self.read(broker, name, end + -1, 1).await?);
            is_same = last.filter(|last| last.next_offset() == end).is_some_and(|last| {
                after.is_none() && search.is_torn()
                    || search.epoch_at(end) == Some(last.leader_epoch)
            });
        }
        Some(if is_same { all } else { known })
    }

    /// Empty if the replica does not have the offset, or is damaged there itself.
    async fn read(
        &mut self,
        broker: BrokerId,
        name: &TopicPartition,
        from: Offset,
        max_bytes: i32,
    ) -> Option<Bytes> {
        let data = self.call(broker, name, (from, LeaderEpoch::NONE), max_bytes).await?;
        Some(data.records.and_then(|records| records.bytes().cloned()).unwrap_or_default())
    }

    /// A fetch at an offset, after a batch of an epoch.
    async fn call(
        &mut self,
        broker: BrokerId,
        name: &TopicPartition,
        (from, epoch): (Offset, LeaderEpoch),
        max_bytes: i32,
    ) -> Option<PartitionData> {
        let connect = || client(self.parts, &self.image, broker);
        let known = self.clients.entry(broker).or_insert_with(connect);
        let partitions = vec![FetchPartition {
            partition: name.partition,
            fetch_offset: from.0,
            last_fetched_epoch: epoch.0,
            partition_max_bytes: max_bytes,
            ..Default::default()
        }];
        let topic = FetchTopic { topic: (&name.topic).into(), partitions, ..Default::default() };
        let (replica_id, topics) = (DEBUGGING_REPLICA, vec![topic]);
        let request = FetchRequest { replica_id, topics, max_bytes, ..Default::default() };
        let response = known.as_mut()?.call(Some(FETCH_VERSION), &request).await;
        let response: FetchResponse = response.inspect_err(|_| *known = None).ok()?;
        let data = response.responses.into_iter().next()?.partitions.into_iter().next()?;
        let lacks = [ErrorCode::OffsetOutOfRange, ErrorCode::CorruptMessage].map(ErrorCode::code);
        (data.error_code == 0 || lacks.contains(&data.error_code)).then_some(data)
    }
}

fn first_header(records: &[u8]) -> Option<BatchHeader> {
    Some(*batches(records).next()?.ok()?.header())
}
