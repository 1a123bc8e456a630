//! Committed offsets of consumer groups, and their expiry. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_types::{Offset, ProducerId, SortedMap, SortedSet, Timestamp};
use uuid::Uuid;

use crate::group::records::{CommittedOffset, GroupRecord};
use crate::undo_log::UndoLog;

/// The committed offsets of the groups of one shard, as replayed from its records.
#[derive(Clone, Debug, Default)]
pub struct Offsets {
    /// All groups that have ever committed an offset, also in a transaction that was aborted: each
    /// exists until its own tombstone, as in Kafka.
    groups: SortedMap<Arc<str>, ByPartition>,
    /// Offsets committed in open transactions, by producer.
    pending: SortedMap<ProducerId, SortedMap<Arc<str>, ByPartition>>,
    /// What records above the high watermark have replaced in `groups`.
    undo: UndoLog<(Arc<str>, Arc<str>, i32), Recorded>,
}

/// Commits by topic and partition.
type ByPartition = SortedMap<(Arc<str>, i32), Recorded>;

/// A commit and its offset in the log. Of two commits the later record counts, even if it belongs
/// to a transaction that ends long after the other one.
#[derive(Clone, Debug)]
struct Recorded {
    at: Offset,
    is_transactional: bool,
    value: CommittedOffset,
}

impl Offsets {
    /// Replays a commit.
    pub fn commit(
        &mut self,
        group: &Arc<str>,
        topic: &Arc<str>,
        partition: i32,
        at: Offset,
        value: CommittedOffset,
    ) {
        let offsets = self.groups.entry(group.clone()).or_default();
        let recorded = Recorded { at, is_transactional: false, value };
        let before = offsets.insert((shared(offsets, topic), partition), recorded);
        self.undo.record(at, || (group.clone(), topic.clone(), partition), before);
    }

    /// Replays the deletion of a committed offset. Offsets that open transactions have committed
    /// for the partition are deleted, too.
    pub fn remove(&mut self, group: &Arc<str>, topic: &Arc<str>, partition: i32, at: Offset) {
        let key = (topic.clone(), partition);
        if let Some(offsets) = self.groups.get_mut(group) {
            let before = offsets.remove(&key);
            self.undo.record(at, || (group.clone(), topic.clone(), partition), before);
        }
        for groups in self.pending.values_mut() {
            if let Some(offsets) = groups.get_mut(group) {
                offsets.remove(&key);
                if offsets.is_empty() {
                    groups.remove(group);
                }
            }
        }
    }

    /// Replays the deletion of a group.
    pub fn remove_group(&mut self, group: &str) {
        if self.groups.get(group).is_some_and(SortedMap::is_empty) {
            self.groups.remove(group);
        }
    }

    /// Replays a commit within a transaction.
    pub fn commit_in_transaction(
        &mut self,
        producer: ProducerId,
        group: &Arc<str>,
        topic: &Arc<str>,
        partition: i32,
        at: Offset,
        value: CommittedOffset,
    ) {
        self.groups.entry(group.clone()).or_default();
        let groups = self.pending.entry(producer).or_default();
        let offsets = groups.entry(group.clone()).or_default();
        let recorded = Recorded { at, is_transactional: true, value };
        offsets.insert((shared(offsets, topic), partition), recorded);
    }

    /// Replays the end of a transaction. If it was committed, its offsets count from now on, unless
    /// something was committed after them.
    pub fn end_transaction(&mut self, producer: ProducerId, committed: bool, at: Offset) {
        let pending = self.pending.remove(&producer).filter(|_| committed);
        for (group, offsets) in pending.into_iter().flatten() {
            let known = self.groups.entry(group.clone()).or_default();
            for (key, recorded) in offsets {
                if known.get(&key).is_none_or(|other| other.at < recorded.at) {
                    let before = known.insert(key.clone(), recorded);
                    self.undo.record(at, || (group.clone(), key.0, key.1), before);
                }
            }
        }
    }

    /// Whether an open transaction has committed an offset for the partition.
    pub fn is_pending(&self, group: &str, topic: &Arc<str>, partition: i32) -> bool {
        let key = (topic.clone(), partition);
        let mut of_group = self.pending.values().filter_map(|groups| groups.get(group));
        of_group.any(|offsets| offsets.contains_key(&key))
    }

    /// Whether an open transaction has committed an offset for the group.
    pub fn has_pending(&self, group: &str) -> bool {
        self.pending.values().any(|groups| groups.contains_key(group))
    }

    /// Whether any offset of the group comes from a transaction, open or committed.
    pub fn has_transactional(&self, group: &str) -> bool {
        let mut offsets = self.groups.get(group).into_iter().flat_map(SortedMap::values);
        self.has_pending(group) || offsets.any(|recorded| recorded.is_transactional)
    }

    /// The offset that a group has committed for a partition.
    pub fn get(&self, group: &str, topic: &Arc<str>, partition: i32) -> Option<&CommittedOffset> {
        self.groups.get(group)?.get(&(topic.clone(), partition)).map(|recorded| &recorded.value)
    }

    /// All offsets of a group, by topic and partition.
    pub fn of_group(
        &self,
        group: &str,
    ) -> impl Iterator<Item = (&Arc<str>, i32, &CommittedOffset)> {
        let offsets = self.groups.get(group).into_iter().flatten();
        offsets.map(|((topic, partition), recorded)| (topic, *partition, &recorded.value))
    }

    /// All records before this offset are replicated.
    pub fn set_high_watermark(&mut self, high_watermark: Offset) {
        self.undo.commit(high_watermark);
    }

    /// As [`Self::get`], at the high watermark.
    pub fn get_replicated(
        &self,
        group: &Arc<str>,
        topic: &Arc<str>,
        partition: i32,
    ) -> Option<&CommittedOffset> {
        let latest = self.groups.get(group).and_then(|it| it.get(&(topic.clone(), partition)));
        let replicated = self.undo.committed(&(group.clone(), topic.clone(), partition), latest);
        replicated.map(|recorded| &recorded.value)
    }

    /// The partitions for which a group has an offset, or may have one at the high watermark.
    pub fn partitions_of(&self, group: &Arc<str>) -> SortedSet<(&Arc<str>, i32)> {
        let changed = self.undo.changed_from((group.clone(), Arc::default(), i32::MIN));
        let changed = changed.take_while(|((other, ..), _)| other == group);
        let changed = changed.map(|((_, topic, partition), _)| (topic, *partition));
        self.of_group(group)
            .map(|(topic, partition, _)| (topic, partition))
            .chain(changed)
            .collect()
    }

    /// The groups for which the open transaction of a producer has committed offsets.
    pub fn pending_groups(&self, producer: ProducerId) -> impl Iterator<Item = &Arc<str>> {
        self.pending.get(&producer).into_iter().flat_map(SortedMap::keys)
    }

    /// Whether the group is one of [`Self::groups`].
    pub fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// Whether the group has an offset now, also in an open transaction.
    pub fn has_any(&self, group: &str) -> bool {
        self.of_group(group).next().is_some() || self.has_pending(group)
    }

    /// Records that commit the offsets of a group again.
    pub fn records(
        &self,
        group: &Arc<str>,
        omits_topic_id: bool,
    ) -> impl Iterator<Item = GroupRecord> {
        self.of_group(group).map(move |(topic, partition, value)| GroupRecord::Offset {
            group: group.clone(),
            topic: topic.clone(),
            partition,
            value: Some(CommittedOffset { omits_topic_id, ..value.clone() }),
        })
    }

    /// Groups that have committed offsets.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.groups.keys()
    }

    /// Tombstones for all offsets of a group.
    pub fn forget_group(&self, group: &Arc<str>) -> Vec<GroupRecord> {
        let pending = self.pending.values().filter_map(|groups| groups.get(group)).flatten();
        let committed = self.groups.get(group).into_iter().flatten();
        let keys: SortedSet<_> = committed.chain(pending).map(|(key, _)| key).collect();
        keys.into_iter().map(|(topic, partition)| tombstone(group, topic, *partition)).collect()
    }

    /// The offsets of all groups, including those of open transactions.
    fn all(&self) -> impl Iterator<Item = (&Arc<str>, &ByPartition)> {
        self.groups.iter().chain(self.pending.values().flatten())
    }

    /// The topics that have offsets, also in open transactions. Old records have a nil id.
    pub fn topics(&self) -> Vec<(Arc<str>, Uuid)> {
        let mut topics = SortedSet::new();
        for ((topic, _), recorded) in self.all().flat_map(|(_, offsets)| offsets) {
            topics.insert((topic, recorded.value.topic_id));
        }
        topics.into_iter().map(|(topic, id)| (topic.clone(), id)).collect()
    }

    /// Tombstones for the offsets of deleted topics, also in open transactions. `is_of` tells them
    /// from those of a newer topic with the same name.
    pub fn delete_topics(
        &self,
        topics: &[(Arc<str>, Uuid)],
        is_of: impl Fn(&CommittedOffset, Uuid) -> bool,
    ) -> Vec<GroupRecord> {
        let mut ids: SortedMap<&Arc<str>, Vec<Uuid>> = SortedMap::new();
        for (name, id) in topics {
            ids.entry(name).or_default().push(*id);
        }
        // A tombstone deletes all offsets of its key, so none of them may be of the newer topic.
        let mut keys = SortedMap::new();
        for (group, offsets) in self.all() {
            for (&name, ids) in &ids {
                let first = (name.clone(), i32::MIN);
                let of_topic = offsets.range(first..).take_while(|((topic, _), _)| topic == name);
                for ((_, partition), recorded) in of_topic {
                    let is_gone = ids.iter().any(|id| is_of(&recorded.value, *id));
                    *keys.entry((group, name, *partition)).or_insert(true) &= is_gone;
                }
            }
        }
        keys.retain(|_, are_all_gone| *are_all_gone);
        keys.into_keys()
            .map(|(group, topic, partition)| tombstone(group, topic, partition))
            .collect()
    }

    /// Tombstones for a group's expired offsets, and whether no others are left. `since` returns
    /// when an offset's retention time began, or `None` if it does not expire.
    pub fn expired(
        &self,
        group: &Arc<str>,
        now: Timestamp,
        retention: Duration,
        since: impl Fn(&str, &CommittedOffset) -> Option<Timestamp>,
    ) -> (Vec<GroupRecord>, bool) {
        let retention = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
        let mut records = Vec::new();
        let mut all = !self.has_pending(group);
        for (topic, partition, offset) in self.of_group(group) {
            let is_expired =
                since(topic, offset).is_some_and(|since| match offset.expire_timestamp {
                    Some(expire) => now >= expire,
                    None => now.0.saturating_sub(since.0) >= retention,
                });
            if is_expired && !self.is_pending(group, topic, partition) {
                records.push(tombstone(group, topic, partition));
            } else {
                all = false;
            }
        }
        (records, all)
    }
}

/// The topic name as the offsets have it already, so that the partitions of a topic share it.
fn shared(offsets: &ByPartition, topic: &Arc<str>) -> Arc<str> {
    let known = offsets.range((topic.clone(), i32::MIN)..).next().map(|((known, _), _)| known);
    known.filter(|known| *known == topic).unwrap_or(topic).clone()
}

/// The tombstone for one offset.
pub fn tombstone(group: &Arc<str>, topic: &Arc<str>, partition: i32) -> GroupRecord {
    GroupRecord::Offset { group: group.clone(), topic: topic.clone(), partition, value: None }
}
