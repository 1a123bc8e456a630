//! What must hold inside of the nodes at any time, and between their replicas in the end. What
//! clients may see is in `../model.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_metadata::cluster::{
    ChangedPartition, ClusterDelta, ClusterImage, ConfigResource, PartitionRegistration,
};
use ottla_partition::waiters::Isolation;
use ottla_partition::{Limits, Partition, PartitionError, Position, Reader};
use ottla_records::batch::{LOG_OVERHEAD, batches};
use ottla_storage::log::Log;
use ottla_storage::log_manager::LogHolder as _;
use ottla_types::{BrokerId, LeaderEpoch, Offset, TopicId};

use super::copies::sound_batches;
use crate::excuses::Excuse;
use crate::model::{Kind, Model};

/// What the nodes have shown so far.
#[derive(Debug, Default)]
pub struct History {
    /// The metadata at each offset at which a node was seen.
    images: BTreeMap<Offset, Arc<ClusterImage>>,
    /// The offset at which each node was seen last.
    offsets: BTreeMap<BrokerId, Offset>,
    /// The highest high watermark that any replica has had.
    committed: BTreeMap<(TopicId, i32), Offset>,
    /// The highest log start that any replica has had.
    expired: BTreeMap<(TopicId, i32), Offset>,
    replicas: BTreeMap<(BrokerId, TopicId, i32), Replica>,
    /// `min.insync.replicas`
    min_isr: usize,
    /// Logs whose leader epochs were damaged.
    pub wrong_epochs: BTreeSet<String>,
    /// Those in which a replica has kept a wrong one.
    pub adopted_epochs: BTreeSet<String>,
    /// Logs whose followers may truncate a batch with a damaged header.
    pub forged: BTreeSet<String>,
    /// How often a broker was fenced.
    pub fencings: usize,
}

/// What a replica had when it was seen last.
#[derive(Debug, Default)]
struct Replica {
    /// The metadata offset from which it was assigned without a break.
    assigned_at: Offset,
    /// It must not discard records before this offset.
    high_watermark: Offset,
    /// A later high watermark that does not bind it, and why.
    excused: Option<(Offset, Excuse)>,
    log_end: Offset,
}

impl History {
    pub fn new(min_isr: usize) -> Self {
        Self { min_isr, ..Self::default() }
    }

    /// A node has lost its power, a disk or a directory.
    pub fn may_have_lost_records(&mut self, id: i32) {
        for (_, replica) in self.replicas.iter_mut().filter(|(key, _)| key.0 == BrokerId(id)) {
            let had = replica.high_watermark.max(replica.excused.map_or(Offset::ZERO, |it| it.0));
            let excused = Some((had, Excuse::DataDestroyed));
            *replica = Replica { assigned_at: replica.assigned_at, excused, ..Replica::default() };
        }
    }

    /// Checks a change of the committed metadata, and notes which replicas it assigns and removes.
    pub fn check_change(
        &mut self,
        before: &ClusterImage,
        after: &ClusterImage,
        delta: &ClusterDelta,
    ) {
        check_change(before, after, delta, self.min_isr);
        let is_fenced = |id| after.broker(id).is_none_or(|broker| broker.fenced);
        self.fencings += before.unfenced_brokers().filter(|it| is_fenced(it.id)).count();
        for change in &delta.changed_partitions {
            let key =
                |id: &BrokerId| (*id, after.topic(&change.topic).unwrap().id, change.partition);
            let old = change.before.as_ref().map_or(&[][..], |old| &old.replicas);
            for id in old.iter().filter(|id| !change.after.replicas.contains(id)) {
                self.replicas.remove(&key(id));
            }
            for id in change.after.replicas.iter().filter(|id| !old.contains(id)) {
                let replica = Replica { assigned_at: after.offset, ..Replica::default() };
                self.replicas.insert(key(id), replica);
            }
        }
    }

    /// All nodes have the same metadata at the same offset, whether they decide, follow, or have
    /// loaded a snapshot. So none has applied records that were replaced later.
    pub fn check_metadata(&mut self, node: &BrokerParts) {
        let (id, image) = (node.node_id, node.controller.image());
        if self.offsets.insert(id, image.offset) == Some(image.offset) {
            return;
        }
        assert!(!image.in_transaction(), "{id} shows a part of a transaction");
        let known = self.images.entry(image.offset).or_insert_with(|| image.clone());
        assert_eq!(image, *known, "the metadata of {id} differ");
    }

    /// Each replica that can be elected has all committed records, none discards any while it is
    /// assigned, and offsets are in their order. Tells the model which records a replica never had.
    pub fn check_replicas(&mut self, node: &BrokerParts, newest: &ClusterImage, model: &mut Model) {
        let (id, applied) = (node.node_id, node.image.borrow().offset);
        for topic in newest.topics.values() {
            for (number, partition) in (0..).zip(&topic.partitions) {
                let Ok(replica) = node.partitions.get_by_id(topic.id, number) else { continue };
                let (name, it) = (replica.name(), replica.offsets());
                let order = [it.log_start, it.last_stable, it.high_watermark, it.log_end];
                assert!(order.is_sorted(), "{name} on {id}: {it:?}");
                // A log with a hole takes its high watermark from a checkpoint, and may yet be cut.
                let is_forged = !self.forged.is_empty() && self.forged.contains(&name.to_string());
                let excuse = (is_damaged(&replica).then_some(Excuse::KnownDamage))
                    .or_else(|| is_forged.then_some(Excuse::ForgedHeader));
                let is_excused = || excuse.map(Excuse::applies).is_some();
                let committed = self.committed.entry((topic.id, number)).or_default();
                if excuse.is_none() {
                    *committed = it.high_watermark.max(*committed);
                }
                let is_candidate = candidates(partition).any(|candidate| *candidate == id);
                assert!(
                    !is_candidate || it.log_end >= *committed || is_excused(),
                    "{name} on {id} lacks records before {committed}: {it:?} {partition:?}"
                );
                let expired = self.expired.entry((topic.id, number)).or_default();
                *expired = it.log_start.max(*expired);
                let seen = self.replicas.get_mut(&(id, topic.id, number));
                let Some(seen) = seen.filter(|seen| seen.assigned_at <= applied) else { continue };
                // A follower deletes a log that has wholly expired, and can end in the middle of that.
                assert!(
                    it.log_end >= seen.high_watermark
                        || Excuse::ExpiredElsewhere.applies_if(*expired >= seen.high_watermark)
                        || is_excused(),
                    "{name} on {id} had {seen:?}: {it:?}"
                );
                if it.log_start > seen.log_end && *topic.name == *Kind::Expiring.topic() {
                    model.may_forget_producers((Kind::Expiring, number), it.log_start.0);
                }
                // Recovery cuts a last batch after a gap, unless the replica had caught up with it.
                let is_catching_up = !replica.has_matched_leader() || it.log_end < *committed;
                let may_end_after_gap =
                    !is_candidate && is_catching_up && super::copies::is_compacted(&topic.name);
                // A lost replica can have a missing segment that nobody has noticed yet.
                let excuse = excuse
                    .or_else(|| partition.is_lost(id).then_some(Excuse::LostReplica))
                    .or_else(|| may_end_after_gap.then_some(Excuse::LastBatchAfterGap));
                if let Some((had, excuse)) = seen.excused {
                    excuse.applies_if(it.log_end < had);
                }
                seen.excused = excuse.map(|excuse| (it.high_watermark, excuse));
                if excuse.is_none() {
                    seen.high_watermark = seen.high_watermark.max(it.high_watermark);
                }
                seen.log_end = it.log_end;
            }
        }
    }
}

/// True if the replica knows of damage in its log.
pub fn is_damaged(replica: &Partition) -> bool {
    let mut is_damaged = replica.needs_repair();
    if is_damaged {
        replica.with_log(&mut |log| is_damaged = log.marks().is_damaged());
    }
    is_damaged
}

/// What holds for the log of a replica whenever nobody has its lock.
pub fn check_structure(node: BrokerId, replica: &Partition) {
    let (name, it) = (replica.name(), replica.offsets());
    replica.with_log(&mut |log| {
        // An operation that fails takes the directory offline, and can leave anything.
        if let (Ok(()), Err(rule)) = (log.check_online(), check_log(log)) {
            panic!("{name} on {node}: {rule}: {it:?}, {:?}, {:?}", log.marks(), log.epochs());
        }
    });
}

/// Returns the rule that a log breaks.
fn check_log(log: &Log) -> Result<(), &'static str> {
    let require = |holds: bool, rule| holds.ok_or(rule);
    let (marks, end) = (log.marks(), log.log_end_offset());
    let bases = log.segments().map(|segment| segment.base());
    require(bases.is_sorted_by(|a, b| a < b), "segments are in order")?;
    require(marks.active_base() <= end, "no segment begins after the end")?;
    require(log.recovery_point() <= end, "only records of the log count as synced")?;
    let size: u64 = log.segments().map(|segment| segment.size()).sum();
    let published = (marks.log_start(), marks.log_end(), marks.size());
    require(published == (log.log_start_offset(), end, size), "the marks are up to date")?;
    require(marks.is_damaged() || log.damage().next().is_none(), "damage is marked")?;
    let epochs = log.epochs().entries();
    let grow = epochs.is_sorted_by(|a, b| a.epoch < b.epoch && a.start_offset <= b.start_offset);
    require(grow, "leader epochs grow with their offsets")
}

fn candidates(partition: &PartitionRegistration) -> impl Iterator<Item = &BrokerId> {
    partition.isr.iter().chain(&partition.elr).filter(|id| !partition.is_lost(**id))
}

/// The rules for a change of the committed metadata.
fn check_change(before: &ClusterImage, after: &ClusterImage, delta: &ClusterDelta, min_isr: usize) {
    assert!(after.next_producer_id >= before.next_producer_id, "producer ids are used twice");
    let mut restarted = Vec::new();
    for (id, new) in &delta.brokers {
        let Some((old, new)) = before.broker(*id).zip(new.as_ref()) else { continue };
        let is_other = old.incarnation_id != new.incarnation_id;
        assert!(new.epoch >= old.epoch && is_other == (new.epoch > old.epoch), "{old:?} {new:?}");
        restarted.extend(is_other.then_some(*id));
    }
    for change in &delta.changed_partitions {
        let ChangedPartition { before: old, after: new, .. } = change;
        let expect = |holds: bool, rule| assert!(holds, "{rule}: {change:?}");
        expect(candidates(new).all(|id| new.replicas.contains(id)), "candidates are replicas");
        expect(new.isr.iter().all(|id| !new.elr.contains(id)), "ISR and ELR are disjoint");
        expect(new.leader.is_none_or(|id| new.isr.contains(&id)), "the leader is in sync");
        let Some(old) = old else { continue };
        expect(new.partition_epoch > old.partition_epoch, "each change has a new epoch");
        let least = old.leader_epoch.0 + i32::from(new.leader != old.leader);
        expect(new.leader_epoch.0 >= least, "each leader has a new epoch");
        let mut added = new.isr.iter().filter(|id| !old.isr.contains(id));
        expect(added.all(|id| after.broker(*id).unwrap().is_active()), "only active brokers join");
        let settings = after.settings(&ConfigResource::topic(&*change.topic));
        let own = settings.and_then(|it| it.get("min.insync.replicas")?.parse().ok());
        // As in Kafka, the replicas of the first partition limit the minimum of the whole topic.
        let first =
            |image: &ClusterImage| image.partition(&change.topic, 0).unwrap().replicas.len();
        let minimum: usize = own.unwrap_or(min_isr).min(first(before)).min(first(after));
        let is_enough = candidates(new).count() >= candidates(old).count().min(minimum);
        let has_moved = old.replicas != new.replicas;
        let has_lost = candidates(old).any(|id| new.is_lost(*id));
        let has_restarted = candidates(old).any(|id| restarted.contains(id));
        let gone = candidates(old).filter(|id| new.is_lost(**id) || restarted.contains(id)).count();
        let explains = candidates(new).count() + gone >= candidates(old).count().min(minimum);
        let holds = is_enough
            || Excuse::CandidateRestarted.applies_if(has_restarted && explains)
            || Excuse::CandidateReassigned.applies_if(has_moved)
            || Excuse::CandidateLost.applies_if(has_lost && explains);
        expect(holds, "enough candidates remain");
        let wanted = candidates(old).count().min(own.unwrap_or(min_isr)).min(new.replicas.len());
        Excuse::MinimumOfFirstPartition.applies_if(is_enough && candidates(new).count() < wanted);
    }
}

/// True if a replica has records above its high watermark.
pub fn has_uncommitted_records(nodes: &[Arc<BrokerParts>]) -> bool {
    let mut replicas = nodes.iter().flat_map(|node| node.partitions.online());
    replicas.any(|replica| replica.offsets().high_watermark < replica.offsets().log_end)
}

/// When nothing happens any more, the assigned brokers have equal replicas, and others have none.
/// `wait` lets time pass for a download.
pub fn compare_replicas(
    nodes: &[Arc<BrokerParts>],
    image: &ClusterImage,
    [wrong_epochs, adopted_epochs]: &[BTreeSet<String>; 2],
    wait: &mut dyn FnMut(String),
) {
    for (name, topic) in image.topics.iter() {
        for (number, partition) in (0..).zip(&topic.partitions) {
            let mut all = Vec::new();
            for node in nodes {
                let (id, replica) = (node.node_id, node.partitions.get(name, number));
                assert_eq!(
                    replica.is_ok(),
                    partition.replicas.contains(&id),
                    "{name}-{number} on {id}"
                );
                let Ok(replica) = replica else { continue };
                let offsets = replica.offsets();
                assert_eq!(offsets.last_stable, offsets.log_end, "{name}-{number} on {id} hangs");
                // Each replica deletes and compacts for itself.
                let is_whole = [Kind::Kept.topic(), Kind::Recreated.topic()].contains(&&**name);
                let has_wrong_epochs = wrong_epochs.contains(&replica.name().to_string());
                let mut whole =
                    is_whole.then(|| (log(&replica, has_wrong_epochs, wait), producers(&replica)));
                if let Some((bytes, _)) = &mut whole
                    && adopted_epochs.contains(&replica.name().to_string())
                {
                    for (_, at) in sound_batches(bytes, false) {
                        bytes[at][LOG_OVERHEAD..LOG_OVERHEAD + size_of::<i32>()].fill(0);
                    }
                }
                all.push((offsets.log_end, whole));
            }
            assert!(all.iter().all(|it| *it == all[0]), "{name}-{number} differs: {all:?}");
        }
    }
}

/// All bytes of a log. Checks that its leader epochs agree with its batches. After damage the first
/// epochs can be missing, which looks like the work of retention.
fn log(replica: &Partition, has_wrong_epochs: bool, wait: &mut dyn FnMut(String)) -> Vec<u8> {
    let reader = Reader { isolation: Isolation::LogEnd, leader_only: false, follower: None };
    let limits = Limits { max_bytes: 1 << 24, at_least_one: true };
    let mut position = Position {
        fetch_offset: Offset::ZERO,
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::NONE,
    };
    let mut all = Vec::new();
    while position.fetch_offset < replica.offsets().log_end {
        let read = replica.read(&reader, &position, limits);
        if let Err(PartitionError::Remote(error)) = read {
            wait(format!("{}: {error}", replica.name()));
            continue;
        }
        let bytes = read.unwrap().slice.unwrap().read().unwrap();
        for batch in batches(&bytes).map(Result::unwrap) {
            let (name, header) = (replica.name(), batch.header());
            replica.with_log(&mut |log| {
                let known = log.epochs().epoch_for_offset(header.base_offset);
                if !Excuse::FirstEpochsMissing.applies_if(known.is_none() && has_wrong_epochs) {
                    assert_eq!(
                        known,
                        Some(header.leader_epoch),
                        "{name} at {}",
                        header.base_offset
                    );
                }
            });
            position.fetch_offset = header.next_offset();
        }
        all.extend_from_slice(&bytes);
    }
    all
}

/// The epoch and the last sequence number of each producer.
fn producers(replica: &Partition) -> BTreeMap<i64, (i16, i32)> {
    let all = replica.producers().into_iter();
    all.map(|(id, entry)| (id.0, (entry.epoch.0, entry.last_sequence()))).collect()
}
