//! Fetches the batches for a damaged range from the other replicas.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::with_log;
use crate::broker::BrokerParts;
use crate::cluster::{ClusterImage, PartitionRegistration};
use crate::log::damage::repair::Rewrite;
use crate::log::damage::{Damage, DamageKind};
use crate::log::epochs::Epochs;
use crate::network::client::NodeClient;
use crate::node::lost_replicas::log_ends::{DEBUGGING_REPLICA, FETCH_VERSION, client};
use crate::partition::Partition;
use crate::protocol::ErrorCode;
use crate::protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use crate::protocol::messages::fetch_response::FetchResponse;
use crate::records::batch::{BatchHeader, BatchView, MAGIC_V2, batches};
use crate::types::{BrokerId, Offset, Sort as _, SortedMap, TopicPartition};

/// Maximum size of a response, unless its first batch is larger.
const FETCH_BYTES: i32 = 1 << 20;

/// Damage up to this size is recognized in another replica.
const COMPARED_BYTES: usize = 16 << 20;

/// The result of a search for a range of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Search {
    /// All of it was found.
    Complete,
    /// Every replica has responded, and some batch is on none.
    Nowhere,
    /// The same, but the first batches were found.
    Partly,
    /// The others have compacted this range differently, so that their batches do not fit in: they
    /// could lack a tombstone or a marker, or bring back what one has removed.
    Different,
    /// A replica that may have it is not available.
    Unanswered,
}

/// The other brokers, for one round of repairs.
pub struct Sources<'a> {
    parts: &'a BrokerParts,
    image: Arc<ClusterImage>,
    /// `None` after a failure, so that a silent broker costs only one timeout.
    clients: SortedMap<BrokerId, Option<NodeClient>>,
}

/// What is searched, and what counts as found.
struct Wanted<'a> {
    name: &'a TopicPartition,
    damage: &'a Damage,
    /// The offset of the first sound batch after it.
    anchor: Offset,
    /// The first of the damaged bytes.
    damaged: &'a [u8],
    epochs: &'a Epochs,
    /// Any replica may lack offsets that others have.
    is_compacted: bool,
    /// All replicas have the same history of these offsets.
    is_committed: bool,
}

impl<'a> Sources<'a> {
    /// Connects when a broker is first asked.
    pub fn new(parts: &'a BrokerParts) -> Self {
        Self { parts, image: parts.controller.image(), clients: SortedMap::new() }
    }

    fn registration(&self, partition: &Partition) -> Option<&PartitionRegistration> {
        let topic = self.image.topic_by_id(partition.topic_id_if_usable()?)?;
        topic.partition(partition.name().partition)
    }

    /// False if the partition has no leader.
    pub fn has_leader(&self, partition: &Partition) -> bool {
        self.registration(partition).is_none_or(|state| state.leader.is_some())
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
    ) -> io::Result<Search> {
        let of_log = with_log(partition, |log| {
            (log.log_start_offset(), log.may_be_compacted(), log.compacted_before())
        });
        let Some((log_start, is_compacted, compacted_before)) = of_log else {
            return Ok(Search::Unanswered);
        };
        let (epochs, damaged) =
            (rewrite.epochs.clone(), rewrite.damaged_bytes(damage, COMPARED_BYTES)?);
        let own = BatchHeader::parse(&damaged).ok();
        let is_committed =
            rewrite.is_whole && damage.offsets.end <= partition.offsets().high_watermark;
        let wanted = Wanted {
            name: partition.name(),
            damage,
            anchor: rewrite.anchor(damage),
            damaged: &damaged,
            epochs: &epochs,
            is_compacted,
            is_committed,
        };
        let (end, size) = (damage.offsets.end, damage.bytes.end - damage.bytes.start);
        let (mut next, mut bytes, mut has_gaps) = (damage.offsets.start.max(log_start), 0, false);
        while next < end {
            let records = match self.best(others, &wanted, next).await {
                Ok(records) => records,
                Err(Search::Nowhere)
                    if bytes > 0
                        && !has_gaps
                        && !is_compacted
                        && matches!(damage.kind, DamageKind::Corrupt | DamageKind::Gap) =>
                {
                    return Ok(Search::Partly);
                }
                Err(search) => return Ok(search),
            };
            for batch in batches(&records).flatten() {
                let (header, len) = (batch.header(), batch.header().total_len as u64);
                has_gaps |= header.base_offset > next
                    || header.record_count <= header.last_offset_delta && header.magic == MAGIC_V2;
                next = header.next_offset();
                if header.base_offset >= end {
                    break;
                }
                // The range also has the gaps around the damaged batch, which the source may not have.
                let is_own = |own: BatchHeader| {
                    own.base_offset == header.base_offset || own.crc == header.crc
                };
                if is_compacted && len == size && own.is_some_and(is_own) {
                    rewrite.undo_patch()?;
                    return rewrite.patch(damage, &batch).map(|()| Search::Complete);
                }
                rewrite.patch(damage, &batch)?;
                bytes += len;
            }
        }
        if bytes == 0 && matches!(damage.kind, DamageKind::Gap | DamageKind::Epoch) {
            return Ok(Search::Nowhere);
        }
        // What a crash has taken was not compacted here.
        let was_whole = damage.kind == DamageKind::Torn
            || damage.kind == DamageKind::Gap && compacted_before <= damage.offsets.start;
        let is_same = bytes == size || was_whole && !has_gaps;
        if is_compacted && !is_same && !rewrite.is_whole {
            return Ok(Search::Different);
        }
        if has_gaps && !is_compacted {
            rewrite.set_aside(damage)?;
        }
        Ok(Search::Complete)
    }

    /// The batches that continue best at `from`.
    async fn best(
        &mut self,
        others: &[BrokerId],
        wanted: &Wanted<'_>,
        from: Offset,
    ) -> Result<Bytes, Search> {
        let (mut nearest, mut is_answered) = (None::<(Offset, Bytes)>, true);
        for broker in others {
            let Some(records) = self.usable(*broker, wanted, from).await else {
                is_answered = false;
                continue;
            };
            let Some(first) = first_header(&records).map(|header| header.base_offset) else {
                continue;
            };
            if first <= from {
                return Ok(records);
            }
            if nearest.as_ref().is_none_or(|(known, _)| first < *known) {
                nearest = Some((first, records));
            }
        }
        match nearest {
            Some((_, records))
                if is_answered || wanted.is_compacted && wanted.damage.kind != DamageKind::Gap =>
            {
                Ok(records)
            }
            _ if is_answered => Err(Search::Nowhere),
            _ => Err(Search::Unanswered),
        }
    }

    /// The batches of a broker from `from` on that belong to this log; `None` if it cannot say.
    async fn usable(
        &mut self,
        broker: BrokerId,
        wanted: &Wanted<'_>,
        from: Offset,
    ) -> Option<Bytes> {
        let records = self.read(broker, wanted.name, from, FETCH_BYTES).await?;
        let known = wanted.usable(&records, from, false);
        let all = wanted.usable(&records, from, true);
        if known.len() == all.len() {
            return Some(known);
        }
        if wanted.damage.kind == DamageKind::Epoch {
            let is_original = first_header(&all).is_some_and(|it| wanted.is_original(&it));
            return Some(if is_original { all } else { known });
        }
        if wanted.is_committed {
            return Some(all);
        }
        // A crash can also have taken the start of an epoch from the file. Two logs with the same
        // batch after the hole have the same ones in it.
        let end = wanted.anchor;
        let after = first_header(&self.read(broker, wanted.name, end, 1).await?);
        let mut is_same = after.is_some_and(|it| it.base_offset == end && wanted.has_epoch_of(&it));
        if !is_same {
            // So has one that reaches that batch's epoch. One that just ends there would lead instead.
            let last = first_header(&self.read(broker, wanted.name, end + -1, 1).await?);
            is_same = last.filter(|last| last.next_offset() == end).is_some_and(|last| {
                after.is_none() || wanted.epochs.epoch_for_offset(end) == Some(last.leader_epoch)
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
        let connect = || client(self.parts, &self.image, broker);
        let known = self.clients.entry(broker).or_insert_with(connect);
        let partitions = vec![FetchPartition {
            partition: name.partition,
            fetch_offset: from.0,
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
        let records = data.records.and_then(|records| records.bytes().cloned());
        (data.error_code == 0 || lacks.contains(&data.error_code))
            .then(|| records.unwrap_or_default())
    }
}

fn first_header(records: &[u8]) -> Option<BatchHeader> {
    Some(*batches(records).next()?.ok()?.header())
}

impl Wanted<'_> {
    /// The first batches of a response that can stand in the hole, and possibly one after it, which
    /// shows that no more are missing.
    fn usable(&self, records: &Bytes, from: Offset, trusts_epochs: bool) -> Bytes {
        let (offsets, mut next, mut len) = (&self.damage.offsets, from, 0);
        // A wrong epoch may have been copied from the very replica that is asked.
        let is_sound =
            |batch: &BatchView<'_>| batch.check_crc().is_ok() && batch.bytes() != self.damaged;
        for batch in batches(records).map_while(|batch| batch.ok().filter(is_sound)) {
            let header = batch.header();
            let first = header.base_offset;
            let is_in_order = match len {
                // The log can start within its first batch.
                0 => first >= offsets.start && header.last_offset() >= from,
                _ => first == next || first > next && self.is_compacted,
            };
            let fits = header.next_offset() <= offsets.end || first >= offsets.end;
            let has_epoch =
                self.has_epoch_of(header) || trusts_epochs && self.has_possible_epoch(header);
            if next >= offsets.end || !(is_in_order && fits && has_epoch) {
                break;
            }
            (next, len) = (header.next_offset(), len + header.total_len);
        }
        records.slice(..len)
    }

    /// True if the epoch of a batch, which no checksum covers, lies between those around the hole.
    fn has_possible_epoch(&self, header: &BatchHeader) -> bool {
        let [before, after] = [self.damage.offsets.start + -1, self.anchor];
        let epoch = Some(header.leader_epoch);
        self.epochs.epoch_for_offset(before) <= epoch
            && epoch <= self.epochs.epoch_for_offset(after)
    }

    /// True if the damaged batch is this one with an impossible epoch. A recovery that has met it has
    /// lost the right one from the log's epochs, too.
    fn is_original(&self, header: &BatchHeader) -> bool {
        BatchHeader::parse(self.damaged).is_ok_and(|own| {
            (own.base_offset, own.crc) == (header.base_offset, header.crc)
                && !self.has_possible_epoch(&own)
        })
    }

    /// Batches with the same offset and epoch are the same (KIP-101).
    fn has_epoch_of(&self, header: &BatchHeader) -> bool {
        header.magic < MAGIC_V2
            || self.epochs.epoch_for_offset(header.base_offset) == Some(header.leader_epoch)
    }
}
