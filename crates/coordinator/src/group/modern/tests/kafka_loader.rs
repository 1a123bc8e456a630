//! A model of which records of one group id Kafka refuses to load, and of compaction.

use std::sync::Arc;

use ottla_groups::{Key, Kind, Part};
use ottla_types::{SortedMap, SortedSet};

use crate::ShardRecord as _;
use crate::group::records::GroupRecord;

enum Loaded {
    Classic { is_simple: bool },
    Modern(Modern),
}

struct Modern {
    kind: Kind,
    /// Whether the current assignment of each member was deleted.
    members: SortedMap<Option<Arc<str>>, bool>,
    targets: SortedSet<Option<Arc<str>>>,
    is_target_epoch_deleted: bool,
}

/// The kind of group that Kafka has after these records, or why it fails.
pub fn load(records: &[GroupRecord]) -> Result<Option<Kind>, String> {
    let mut group = None;
    for record in records {
        match record {
            GroupRecord::Offset { value: Some(_), .. } => {
                group.get_or_insert(Loaded::Classic { is_simple: true });
            }
            GroupRecord::Group { value, .. } => {
                group = value
                    .as_ref()
                    .map(|it| Loaded::Classic { is_simple: it.protocol_type.is_empty() });
            }
            GroupRecord::Entry(record) => {
                let (key, is_tombstone) = (record.entry.key(), record.entry.is_tombstone());
                let mut modern = match group.take() {
                    None if is_tombstone => continue,
                    Some(Loaded::Modern(modern)) if modern.kind == key.kind => modern,
                    None => Modern::new(key.kind),
                    Some(Loaded::Classic { is_simple: true }) if key.kind != Kind::Share => {
                        Modern::new(key.kind)
                    }
                    Some(_) => return Err(format!("{key:?} belongs to another kind of group")),
                };
                if !is_tombstone {
                    modern.set(&key);
                } else if !modern.delete(&key) {
                    return Err(format!("{key:?} is deleted before what depends on it"));
                } else if key.part == Part::Group {
                    continue;
                }
                group = Some(Loaded::Modern(modern));
            }
            _ => {}
        }
    }
    Ok(group.map(|group| match group {
        Loaded::Classic { .. } => Kind::Classic,
        Loaded::Modern(modern) => modern.kind,
    }))
}

impl Modern {
    fn new(kind: Kind) -> Self {
        let (members, targets) = Default::default();
        Self { kind, members, targets, is_target_epoch_deleted: false }
    }

    fn set(&mut self, key: &Key) {
        match key.part {
            Part::Current => _ = self.members.insert(key.name.clone(), false),
            Part::Member => _ = self.members.entry(key.name.clone()).or_default(),
            Part::Target => _ = self.targets.insert(key.name.clone()),
            Part::TargetEpoch => self.is_target_epoch_deleted = false,
            _ => {}
        }
    }

    /// False if Kafka refuses the tombstone.
    fn delete(&mut self, key: &Key) -> bool {
        let name = &key.name;
        match key.part {
            Part::Current => _ = self.members.entry(name.clone()).and_modify(|it| *it = true),
            Part::Target => _ = self.targets.remove(name),
            Part::Member => {
                let member = self.members.remove(name);
                return member.is_none_or(|is_deleted| is_deleted && !self.targets.contains(name));
            }
            Part::TargetEpoch => {
                self.is_target_epoch_deleted = true;
                return self.targets.is_empty();
            }
            Part::Group => return self.members.is_empty() && self.is_target_epoch_deleted,
            Part::Regex | Part::Topics => {}
        }
        true
    }
}

/// The log after compaction of the first `cleaned` batches, of which the first `expired` have lost
/// their tombstones, too.
pub fn compact(batches: &[Vec<GroupRecord>], cleaned: usize, expired: usize) -> Vec<GroupRecord> {
    let mut seen = SortedSet::new();
    let mut records = Vec::new();
    for (index, batch) in batches.iter().enumerate().rev() {
        for record in batch.iter().rev() {
            let (key, value) = record.encode().unwrap().unwrap();
            if index >= cleaned || seen.insert(key) && (value.is_some() || index >= expired) {
                records.push(record.clone());
            }
        }
    }
    records.reverse();
    records
}
