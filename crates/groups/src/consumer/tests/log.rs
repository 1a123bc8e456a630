//! Compaction, and what a coordinator requires of a log. `[P]`

use std::fmt::Debug;

use crate::consumer::ConsumerGroup;
use crate::consumer::member::Current;
use crate::counts::Counts;
use crate::member::LEFT;
use crate::{Entry, ModernGroup as _};
use ottla_types::{SortedMap, SortedSet};

/// The log with only the last record of each key before `end`.
pub fn compacted(log: &[Entry], end: usize, keeps_tombstones: bool) -> Vec<Entry> {
    let last: SortedMap<_, _> = log[..end].iter().map(Entry::key).zip(0_usize..).collect();
    let stays = |(at, entry): &(usize, &Entry)| {
        *at >= end || last[&entry.key()] == *at && (keeps_tombstones || !entry.is_tombstone())
    };
    log.iter().enumerate().filter(stays).map(|(_, entry)| entry.clone()).collect()
}

pub fn replayed(log: &[Entry]) -> ConsumerGroup {
    let mut group = ConsumerGroup::new("g".into());
    log.iter().for_each(|entry| group.replay(entry));
    group
}

/// All that replay determines, in an order that does not depend on that of the records.
pub fn state(group: &ConsumerGroup) -> String {
    fn sorted<K: Debug + Eq + std::hash::Hash + Ord>(counts: &Counts<K>) -> String {
        format!("{:?}", SortedMap::from_iter(counts.iter()))
    }
    let matches = group.members.values().map(|it| group.subscriptions.matches(&it.metadata.regex));
    let subscribed = ["a", "b", "c", "d"].map(|topic| group.is_subscribed_to(topic));
    let parts: [&dyn Debug; 8] = [
        &(group.epoch, group.metadata_hash, group.target.epoch, group.target.timestamp),
        &(group.state_name(), group.classic_members, group.members.bytes, subscribed),
        &SortedMap::from_iter(group.members.iter()),
        &SortedMap::from_iter(&group.target.targets),
        &SortedMap::from_iter(&group.members.static_members),
        &SortedSet::from_iter(matches),
        &(sorted(&group.owned), sorted(&group.members.stable_epochs)),
        &(sorted(&group.assignor_votes), sorted(&group.classic_protocols)),
    ];
    format!("{parts:?}")
}

/// Kafka stops loading a partition if a member is removed before its assignments, or if a member
/// gets a partition that another one has. It accepts the latter from a later epoch; we do not.
pub fn assert_kafka_can_load(log: &[Entry]) {
    let mut members = SortedMap::new();
    let mut targets = SortedSet::new();
    for entry in log {
        match entry {
            Entry::ConsumerMember(id, Some(_)) => {
                _ = members.entry(id).or_insert_with(Current::default)
            }
            Entry::ConsumerMember(id, None) => {
                assert!(
                    members.remove(id).is_none_or(|it| it.epoch == LEFT && !targets.contains(id))
                );
            }
            Entry::ConsumerTarget(id, Some(_)) => _ = targets.insert(id),
            Entry::ConsumerTarget(id, None) => _ = targets.remove(id),
            Entry::ConsumerCurrent(id, Some(value)) => {
                members.insert(id, Current::read(value));
                let mut seen = SortedSet::new();
                assert!(members.values().flat_map(Current::partitions).all(|it| seen.insert(it)));
            }
            Entry::ConsumerCurrent(id, None) => {
                members
                    .entry(id)
                    .and_modify(|it| *it = Current { epoch: LEFT, ..Current::default() });
            }
            _ => {}
        }
    }
    // Or else the tombstones of the group would not remove them.
    assert!(targets.iter().all(|id| members.contains_key(id)));
}
