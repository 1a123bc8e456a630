//! Fetches the batches for a damaged range from the other replicas.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use ottla_broker::other_replicas::OtherReplicas;
use ottla_metadata::cluster::{ClusterImage, PartitionRegistration};
use ottla_partition::follower::until_gap;
use ottla_partition::{Partition, Position};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_records::batch::{BatchHeader, batches};
use ottla_storage::log::damage::rewrite::Rewrite;
use ottla_storage::log::damage::search::{Found, Search};
use ottla_storage::log::damage::{Damage, DamageKind};
use ottla_types::{BrokerId, LeaderEpoch, Offset, Sort as _};

use super::decision::InGap;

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
    pub async fn probe(&mut self, gap: &Range<Offset>, log_start: Offset) -> InGap {
        for broker in self.brokers.clone() {
            let found = self.probe_one(broker, gap, log_start).await.unwrap_or(InGap::Unknown);
            if found != InGap::Nothing {
                return found;
            }
        }
        InGap::Nothing
    }

    /// Reads at the start of a gap, and after each part of it that the broker lacks too.
    async fn probe_one(
        &mut self,
        broker: BrokerId,
        gap: &Range<Offset>,
        log_start: Offset,
    ) -> Option<InGap> {
        let wanted = gap.start.max(log_start)..gap.end;
        let starts = self.others.readable_starts(self.image, broker, self.partition).await?;
        for &at in std::iter::once(&wanted.start).chain(&starts).filter(|at| wanted.contains(at)) {
            // Its epoch does not matter: this log may have lost its own epochs with the gap.
            let first = first_header(&self.read(broker, at, 1).await?);
            if let Some(first) = first.filter(|it| gap.contains(&it.base_offset)) {
                return Some(InGap::Records(broker, first.base_offset.max(at)));
            }
        }
        // These reads can have met a hole that the broker did not know before, or a new log start.
        let after = self.others.readable_starts(self.image, broker, self.partition).await?;
        (after == starts).then_some(InGap::Nothing)
    }

    /// The batch that each broker has at an offset, and whether all have responded.
    pub async fn headers(&mut self, at: Offset) -> (Vec<BatchHeader>, bool) {
        let mut headers = Vec::new();
        let mut has_all = true;
        for broker in self.brokers.clone() {
            let records = self.read(broker, at, 1).await;
            has_all &= records.is_some();
            headers.extend(records.and_then(|records| first_header(&records)));
        }
        (headers, has_all)
    }

    /// The batches that continue a search best.
    async fn best(&mut self, search: &Search<'_>) -> Result<Bytes, Found> {
        // If all brokers skip the next offset, the one that skips the least loses no record.
        let mut nearest: Option<(Offset, Bytes)> = None;
        let mut is_answered = true;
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
        let with_known_epochs = search.usable(&records, false);
        let all = search.usable(&records, true);
        // Compaction or a crash can have taken an epoch from this log.
        let takes_all =
            with_known_epochs.len() == all.len() || self.has_same_history(broker, search).await?;
        Some(if takes_all { all } else { with_known_epochs })
    }

    /// True if a broker's log has not diverged from this one before the end of the hole. Two logs with the
    /// same epoch at an offset have the same records up to there.
    async fn has_same_history(&mut self, broker: BrokerId, search: &Search<'_>) -> Option<bool> {
        let end = search.anchor;
        // Its list of epochs shows that even if it has compacted the batch after the hole away.
        if let Some(epoch) = search.epoch_at(end)
            && self.reaches(broker, end + 1, epoch).await == Some(true)
        {
            return Some(true);
        }
        // No batch need follow compacted ones, so their last offset counts.
        if let Some(epoch) = search.last_replaced_epoch()
            && self.reaches(broker, end, epoch).await?
        {
            return Some(true);
        }
        // Otherwise its batches must show it: the one after the hole, or the last one in it.
        let after = first_header(&self.read(broker, end, 1).await?);
        if after.is_some_and(|it| it.base_offset == end && search.has_epoch_of(&it)) {
            return Some(true);
        }
        let last = first_header(&self.read(broker, end + -1, 1).await?);
        let Some(last) = last.filter(|last| last.next_offset() == end) else { return Some(false) };
        // If this log were cut at a torn hole, one that ends just after the hole would lead anyway.
        let would_lead = after.is_none() && search.damage.kind == DamageKind::Torn;
        Some(would_lead || search.epoch_at(end) == Some(last.leader_epoch))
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
        let position = Position {
            fetch_offset,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch,
            log_start: Offset::NONE,
        };
        let data =
            self.others.fetch(self.image, broker, self.partition, &position, max_bytes).await?;
        let lacks = [ErrorCode::OffsetOutOfRange, ErrorCode::CorruptMessage].map(ErrorCode::code);
        (data.error_code == 0 || lacks.contains(&data.error_code)).then_some(data)
    }
}

fn first_header(records: &[u8]) -> Option<BatchHeader> {
    Some(*batches(records).next()?.ok()?.header())
}
