//! Consumer, share and streams groups in their shard. `[P]`
//!
//! Their rules are in the crate `ottla-groups`, behind [`ModernGroup`]. This file has what the shard
//! keeps for each of them; `shard.rs` runs their decisions, and `history.rs` loads and repairs them.

mod history;
mod shard;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ottla_groups::consumer::ConsumerGroup;
use ottla_groups::share::ShareGroup;
use ottla_groups::streams::StreamsGroup;
use ottla_groups::{Entry, Key, Kind, ModernGroup, Part};
use ottla_types::SortedSet;

pub use self::history::Histories;
pub use self::shard::Access;
use super::records::GroupRecord;

/// The rules of one kind.
pub trait OfKind: ModernGroup {
    const KIND: Kind;
}

impl OfKind for ConsumerGroup {
    const KIND: Kind = Kind::Consumer;
}

impl OfKind for ShareGroup {
    const KIND: Kind = Kind::Share;
}

impl OfKind for StreamsGroup {
    const KIND: Kind = Kind::Streams;
}

/// A consumer, share or streams group.
#[derive(Debug)]
pub struct Modern {
    pub kind: Kind,
    pub rules: Box<dyn ModernGroup>,
    /// The keys that have a value in the log. The group exists as long as there is one.
    keys: SortedSet<Key>,
    /// The number of those that are members.
    members: usize,
    /// The offset at which it was created or loaded, which tells it from others with its id.
    incarnation: i64,
    running_jobs: usize,
}

impl Modern {
    /// A group without records.
    fn new(kind: Kind, id: &Arc<str>, incarnation: i64) -> Self {
        let rules: Box<dyn ModernGroup> = match kind {
            Kind::Share => Box::new(ShareGroup::new(id.clone())),
            Kind::Streams => Box::new(StreamsGroup::new(id.clone())),
            Kind::Consumer | Kind::Classic => Box::new(ConsumerGroup::new(id.clone())),
        };
        Self { kind, rules, keys: SortedSet::new(), members: 0, incarnation, running_jobs: 0 }
    }

    fn replay(&mut self, entry: &Entry) {
        let key = entry.key();
        let is_member = key.part == Part::Member;
        if entry.is_tombstone() {
            self.members -= usize::from(self.keys.remove(&key) && is_member);
        } else {
            self.members += usize::from(self.keys.insert(key) && is_member);
        }
        self.rules.replay(entry);
    }

    pub fn member_count(&self) -> usize {
        self.members
    }

    pub fn tombstones(&self, id: &Arc<str>) -> Vec<GroupRecord> {
        tombstones(id, &self.keys)
    }
}

/// The tombstones of these keys, and the others that Kafka expects before it removes a member or a
/// group, in the order that it expects.
fn tombstones(id: &Arc<str>, keys: &SortedSet<Key>) -> Vec<GroupRecord> {
    const OF_MEMBER: [Part; 3] = [Part::Current, Part::Target, Part::Member];
    let mut all = keys.clone();
    for key in keys {
        if OF_MEMBER.contains(&key.part) {
            all.extend(OF_MEMBER.map(|part| Key { part, ..key.clone() }));
        }
        all.extend([Part::TargetEpoch, Part::Group].map(|part| Key {
            kind: key.kind,
            part,
            name: None,
        }));
    }
    all.iter().filter_map(Entry::tombstone).map(|entry| GroupRecord::entry(id, entry)).collect()
}
