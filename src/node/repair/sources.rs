//! Fetches the batches for a damaged range from the other replicas.

use std::io;

use bytes::Bytes;

use crate::broker::other_replicas::OtherReplicas;
use crate::cluster::{ClusterImage, PartitionRegistration};
use crate::log::damage::rewrite::Rewrite;
use crate::log::damage::search::{Found, Search};
use crate::log::damage::{Damage, DamageKind};
use crate::partition::follower::until_gap;
use crate::partition::{Partition, Position};
use crate::protocol::ErrorCode;
use crate::protocol::messages::fetch_response::PartitionData;
use crate::records::batch::{BatchHeader, batches};
use crate::types::{BrokerId, LeaderEpoch, Offset, Sort as _};

/// Maximum size of a response, unless its first batch is larger.
const FETCH_BYTES: i32 = 1 << 20;

/// The other replicas of a partition.
pub struct Sources<'a, 'b> {
    pub partition: &'a Partition,
    /// Those that are asked, the best first.
    pub brokers: Vec<BrokerId>,
    pub image: &'a ClusterImage,
    pub others: &'a mut OtherReplicas<'b>,
}

/// What the other replicas have in a gap.
#[derive(Clone, Copy)]
pub enum InGap {
    Nothing,
    /// At least this broker has records there, from this offset.
    Records(BrokerId, Offset),
    Unknown,
}

pub fn registration<'a>(
    image: &'a ClusterImage,
    of: &Partition,
) -> Option<&'a PartitionRegistration> {
    image.topic_by_id(of.topic_id_if_usable()?)?.partition(of.name().partition)
}

/// The registered brokers with a replica other than `own`, the best first.
pub fn ranked(image: &ClusterImage, state: &PartitionRegistration, own: BrokerId) -> Vec<BrokerId> {
    let mut others = state.replicas.to_vec();
    others.retain(|id| *id != own && image.broker(*id).is_some());
    others.order_by_key(|id| (state.leader != Some(*id), !state.isr.contains(id)));
    others
}

impl Sources<'_, '_> {
    /// Passes the batches for `damage` to `rewrite`, each from the first broker that has it.
    pub async fn fetch(&mut self, damage: &Damage, rewrite: &mut Rewrite) -> io::Result<Found> {
        let mut search = Search::new(rewrite, damage)?;
        while search.is_open() {
            match self.best(&search).await {
                Ok(records) => search.take(&records)?,
                Err(failure) => return search.finish(Some(failure)),
            }
        }
        search.finish(None)
    }

    /// Asks the brokers for a batch anywhere in a gap. A search does not show that there is none, since it
    /// ends at the first offset that all of them lack.
    pub async fn probe(&mut self, gap: &Damage, rewrite: &mut Rewrite) -> io::Result<InGap> {
        let search = Search::new(rewrite, gap)?;
        for broker in self.brokers.clone() {
            match self.probe_one(broker, &search).await {
                Some(InGap::Nothing) => {}
                found => return Ok(found.unwrap_or(InGap::Unknown)),
            }
        }
        Ok(InGap::Nothing)
    }

    /// Reads at the start of a gap, and after each part of it that the broker lacks too.
    async fn probe_one(&mut self, broker: BrokerId, search: &Search<'_>) -> Option<InGap> {
        let (gap, from) = (&search.damage.offsets, search.next);
        let starts = self.others.readable_starts(self.image, broker, self.partition).await?;
        for &at in std::iter::once(&from).chain(&starts).filter(|at| (from..gap.end).contains(at)) {
            let first = first_header(&self.read(broker, at, 1).await?);
            let Some(first) = first.filter(|it| gap.contains(&it.base_offset)) else { continue };
            // Only an older epoch shows that it has diverged. A newer one can have been lost with the gap.
            let is_newer = Some(first.leader_epoch) > search.epoch_at(first.base_offset);
            if is_newer || search.has_epoch_of(&first) {
                return Some(InGap::Records(broker, first.base_offset.max(at)));
            }
        }
        // These reads can have met a hole that the broker did not know before, or a new log start.
        let after = self.others.readable_starts(self.image, broker, self.partition).await?;
        (after == starts).then_some(InGap::Nothing)
    }

    /// The batch that each broker has at an offset, and whether all have responded.
    pub async fn headers(&mut self, at: Offset) -> (Vec<BatchHeader>, bool) {
        let (mut headers, mut has_all) = (Vec::new(), true);
        for broker in self.brokers.clone() {
            let records = self.read(broker, at, 1).await;
            has_all &= records.is_some();
            headers.extend(records.and_then(|records| first_header(&records)));
        }
        (headers, has_all)
    }

    /// The batches that continue a search best.
    async fn best(&mut self, search: &Search<'_>) -> Result<Bytes, Found> {
        let (mut nearest, mut is_answered) = (None::<(Offset, Bytes)>, true);
        for broker in self.brokers.clone() {
            let Some(records) = self.usable(broker, search).await else {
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
    async fn usable(&mut self, broker: BrokerId, search: &Search<'_>) -> Option<Bytes> {
        let records = self.read(broker, search.next, FETCH_BYTES).await?;
        let (known, all) = (search.usable(&records, false), search.usable(&records, true));
        if known.len() == all.len() {
            return Some(all);
        }
        // Compaction or a crash can have taken an epoch from this log. Two logs with the same batch
        // after the hole, or with the same epoch at its end, have the same ones in it.
        let end = search.anchor;
        // The epoch shows that even if the other one has compacted that batch away.
        if let Some(epoch) = search.epoch_at(end)
            && self.reaches(broker, end + 1, epoch).await == Some(true)
        {
            return Some(all);
        }
        if let Some(epoch) = search.last_replaced_epoch()
            && self.reaches(broker, end, epoch).await?
        {
            return Some(all);
        }
        let after = first_header(&self.read(broker, end, 1).await?);
        let mut is_same = after.is_some_and(|it| it.base_offset == end && search.has_epoch_of(&it));
        if !is_same {
            // So has one that reaches that batch's epoch. One that just ends there would lead instead.
            let last = first_header(&self.read(broker, end + -1, 1).await?);
            is_same = last.filter(|last| last.next_offset() == end).is_some_and(|last| {
                after.is_none() && search.damage.kind == DamageKind::Torn
                    || search.epoch_at(end) == Some(last.leader_epoch)
            });
        }
        Some(if is_same { all } else { known })
    }

    /// True if a replica's records of `epoch` go on to `end`.
    async fn reaches(&mut self, broker: BrokerId, end: Offset, epoch: LeaderEpoch) -> Option<bool> {
        let data = self.call(broker, end, epoch, 1).await?;
        Some(data.error_code == 0 && data.diverging_epoch.end_offset < 0)
    }

    /// Empty if the replica does not have the offset, or is damaged there itself.
    async fn read(&mut self, broker: BrokerId, from: Offset, max_bytes: i32) -> Option<Bytes> {
        let data = self.call(broker, from, LeaderEpoch::NONE, max_bytes).await?;
        let records = data.records.and_then(|records| records.bytes().cloned()).unwrap_or_default();
        // A wrong offset would look like a gap, and the records behind it like compacted ones.
        let (len, is_in_order) = until_gap(&records, from);
        Some(if is_in_order { records.slice(..len) } else { Bytes::new() })
    }

    /// A fetch at an offset, after a batch of an epoch.
    async fn call(
        &mut self,
        broker: BrokerId,
        fetch_offset: Offset,
        last_fetched_epoch: LeaderEpoch,
        max_bytes: i32,
    ) -> Option<PartitionData> {
        let (current_leader_epoch, log_start) = (LeaderEpoch::NONE, Offset::NONE);
        let position =
            Position { fetch_offset, current_leader_epoch, last_fetched_epoch, log_start };
        let data =
            self.others.fetch(self.image, broker, self.partition, &position, max_bytes).await?;
        let lacks = [ErrorCode::OffsetOutOfRange, ErrorCode::CorruptMessage].map(ErrorCode::code);
        (data.error_code == 0 || lacks.contains(&data.error_code)).then_some(data)
    }
}

fn first_header(records: &[u8]) -> Option<BatchHeader> {
    Some(*batches(records).next()?.ok()?.header())
}
