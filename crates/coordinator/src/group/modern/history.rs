//! Loads consumer, share and streams groups, and removes the orphans among their records. `[P]`
//!
//! Earlier versions of Ottla ignored these records. They let classic groups take such an id, and
//! deleted them, without tombstones for what was there before. Kafka skips those orphans at first,
//! because a classic record follows them. When compaction has removed that record, it mixes them
//! with later groups of the same id, and cannot load the partition.

use std::sync::Arc;
use std::time::Duration;

use ottla_groups::{Key, Kind, Part, Quoted};
use ottla_metadata::replicated::{Decision, Notice, Now};
use ottla_protocol::messages::group_metadata_value::GroupMetadataValue;
use ottla_types::{Offset, Sort as _, SortedMap, SortedSet};

use super::{Modern, tombstones};
use crate::group::classic::empty_record;
use crate::group::command::Listing;
use crate::group::kind::Group;
use crate::group::records::{EntryRecord, GroupRecord};
use crate::group::{GroupMachine, Out, Slot};

/// Pause before a repair that was refused or postponed is tried again.
const REPAIR_RETRY_DELAY: Duration = Duration::from_secs(10);

/// The history of each id with records of these kinds. After loading, only of those with orphans.
#[derive(Debug, Default)]
pub struct Histories {
    by_id: SortedMap<Arc<str>, History>,
    /// When to repair which id.
    repairs: SortedSet<(Duration, Arc<str>)>,
}

/// What is left of an id in the log after compaction, without its offsets.
#[derive(Debug, Default)]
struct History {
    /// The values of the present group, which are of one kind.
    live: SortedMap<Key, (Offset, Box<EntryRecord>)>,
    /// The keys of earlier groups that still have a value.
    orphans: SortedSet<Key>,
    /// The present group, if it is a classic one.
    classic: Option<GroupMetadataValue>,
    /// The group before its first uncommitted record.
    listing: Option<Listing>,
}

impl History {
    fn kind(&self) -> Option<Kind> {
        self.live.keys().next().map(|key| key.kind)
    }

    /// The present group has ended.
    fn end(&mut self) {
        self.orphans.extend(std::mem::take(&mut self.live).into_keys());
        (self.classic, self.listing) = (None, None);
    }

    fn replay_entry(&mut self, offset: Offset, record: &EntryRecord) {
        let key = record.entry.key();
        if record.entry.is_tombstone() {
            if key.part == Part::Group && self.kind() == Some(key.kind) {
                self.end();
            }
            self.live.remove(&key);
            self.orphans.remove(&key);
        } else {
            if self.kind() != Some(key.kind) {
                self.end();
            }
            self.orphans.remove(&key);
            self.live.insert(key, (offset, Box::new(record.clone())));
        }
    }

    /// The values in the order of the log.
    fn records(&self) -> impl Iterator<Item = &EntryRecord> {
        let mut records: Vec<_> = self.live.values().collect();
        records.order_by_key(|(offset, _)| *offset);
        records.into_iter().map(|(_, record)| &**record)
    }

    fn group(&self, id: &Arc<str>, incarnation: i64) -> Option<Modern> {
        let mut group = Modern::new(self.kind()?, id, incarnation);
        self.records().for_each(|record| group.replay(&record.entry));
        Some(group)
    }
}

impl Histories {
    pub fn replay(&mut self, offset: Offset, record: &GroupRecord, is_loading: bool) {
        let (id, history) = match record {
            GroupRecord::Entry(record) => {
                let id = &record.group;
                if is_loading && !self.by_id.contains_key(id) {
                    self.by_id.insert(id.clone(), History::default());
                }
                let Some(history) = self.by_id.get_mut(id) else { return };
                history.replay_entry(offset, record);
                (id, history)
            }
            GroupRecord::Group { group: id, value } => {
                let Some(history) = self.by_id.get_mut(id) else { return };
                history.end();
                history.classic.clone_from(value);
                (id, history)
            }
            _ => return,
        };
        if history.orphans.is_empty() && (history.live.is_empty() || !is_loading) {
            self.by_id.remove(id);
        }
    }

    /// The group that the records so far make. Its state is computed once.
    pub fn listing(&mut self, id: &Arc<str>) -> Option<Listing> {
        let history = self.by_id.get_mut(id).filter(|history| !history.live.is_empty())?;
        if history.listing.is_none() {
            let group = Group::Modern(history.group(id, 0)?);
            history.listing = Some(group.listing(id, Offset::NONE));
        }
        history.listing.clone()
    }

    /// When [`GroupMachine::repair`] must be called next.
    pub fn deadline(&self) -> Option<Duration> {
        self.repairs.first().map(|(at, _)| *at)
    }
}

impl GroupMachine {
    /// Creates the groups from their histories, in place of any classic group of the same id.
    pub fn load_modern_groups(&mut self, now: Now) {
        for (id, mut history) in std::mem::take(&mut self.histories.by_id) {
            // Kafka cannot load a share group whose offsets come before its records.
            if history.kind() == Some(Kind::Share) && self.offsets.has_any(&id) {
                history.end();
            }
            if let Some(mut group) = history.group(&id, now.next_offset.0 - 1) {
                group.rules.activate(&self.environment.metadata().context(now, &id));
                self.forget(&id);
                self.groups.insert(id.clone(), Slot::new(Group::Modern(group), now.next_offset));
                self.arm(&id);
            }
            if !history.orphans.is_empty() {
                self.histories.repairs.insert((now.monotonic, id.clone()));
                self.histories.by_id.insert(id, history);
            }
        }
    }

    /// Deletes the orphans of one id.
    ///
    /// Kafka only accepts their tombstones while the id has no group. So a classic tombstone, which
    /// removes a group of any kind, comes first, and the present group is written again at the end.
    pub fn repair(&mut self, now: Now) -> Out {
        let mut out = Decision::nothing();
        let Some((_, id)) = self.histories.repairs.pop_first() else { return out };
        let Some(history) = self.histories.by_id.get(&id) else { return out };
        self.histories.repairs.insert((now.monotonic + REPAIR_RETRY_DELAY, id.clone()));
        let mut records = vec![GroupRecord::Group { group: id.clone(), value: None }];
        records.extend(tombstones(&id, &history.orphans));
        if !history.live.is_empty() {
            records.extend(history.records().map(|it| GroupRecord::Entry(Box::new(it.clone()))));
        } else if history.classic.is_some() || self.offsets.has_group(&id) {
            // When compaction has removed the classic tombstone, earlier offsets make a group again.
            // Kafka lets the other kinds replace that one.
            if history.orphans.iter().any(|key| key.kind == Kind::Share) {
                if self.offsets.has_pending(&id) {
                    // A copy would take precedence over the offset of the open transaction.
                    return out;
                }
                records.extend(self.offsets.records(&id, self.config.omits_topic_ids));
            }
            records.push(match history.classic.clone() {
                None => empty_record(&id, now.wall),
                value => GroupRecord::Group { group: id.clone(), value },
            });
        }
        let (count, group) = (history.orphans.len(), Quoted(&id));
        out.notices.push(Notice::News(format!(
            "Deleted {count} records that earlier groups {group} had left"
        )));
        out.records.extend(records.into_iter().map(|it| GroupRecord::Repair(Box::new(it))));
        out
    }
}
