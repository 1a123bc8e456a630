//! Deals with records that the cluster removes while an export reads them.
//!
//! Deleted records are a gap. If compaction may have removed a value whose replacement lies beyond the
//! planned end, the export reads on until it has the replacement. It cannot do that for the state of a Kafka
//! Streams application, which must match the application's offsets. There, such a doubt is a gap too.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use ottla_client::consumer::{CatchUp, Loss, Losses, RangeReader};
use ottla_client::fetch::Fetched;
use ottla_types::TopicPartition;

use super::Export;
use super::copy::{Copies, PartitionCopy};
use super::snapshot::OffsetSnapshot;
use super::streams_state::first_needed;
use crate::Failure;

/// The search for a repeated key remembers this many keys of a partition.
const SAMPLED_KEYS: usize = 1024;

/// A `CompactionWatch` follows the records of one partition, to tell whether compaction can have hidden keys.
///
/// Almost every changelog has been compacted before and grows during an export, so that alone must not count
/// as a gap. But the cleaner leaves only one record for each key in the part of the log that it has passed.
/// If a key occurs twice after the last compacted offset, the cleaner has not reached the planned end.
#[derive(Default)]
pub struct CompactionWatch {
    /// This is true if the export must not read beyond the partition's planned end.
    pub has_fixed_end: bool,
    catch_up: CatchUp,
    /// Each slot has the lowest hash that fell into it. The list is empty unless a search is under way.
    sampled_keys: Vec<u64>,
    has_repeated_key: bool,
}

impl CompactionWatch {
    /// Looks at a response before its records are read. `end` is the partition's planned end.
    pub fn note_response(&mut self, fetched: &Fetched, end: i64) {
        let is_compacted = self.catch_up.note(fetched);
        if is_compacted && self.has_fixed_end && fetched.last_stable_offset > end {
            self.sampled_keys = vec![u64::MAX; SAMPLED_KEYS];
            self.has_repeated_key = false;
        }
    }

    /// Looks at the key of a committed record before the planned end.
    pub fn note_key(&mut self, key: &[u8]) {
        if self.sampled_keys.is_empty() {
            return;
        }
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
        let slot = &mut self.sampled_keys[hash as usize % SAMPLED_KEYS];
        if hash == *slot {
            self.has_repeated_key = true;
            self.sampled_keys = Vec::new();
        } else {
            *slot = hash.min(*slot);
        }
    }

    /// Returns the offset up to which the partition must be read, given that it has been read up to `end`.
    fn needed_end(&mut self, end: i64) -> Result<i64, Loss> {
        if !self.has_fixed_end {
            self.catch_up.extend(end)
        } else if self.catch_up.is_needed(end) && !self.has_repeated_key {
            Err(Loss::Compacted)
        } else {
            Ok(end)
        }
    }
}

impl Export<'_> {
    /// Reads beyond the planned ends where compaction may have hidden keys. Returns all losses of the export.
    pub(super) fn catch_up_with_compaction(
        &mut self,
        reader: &mut RangeReader,
        copies: &mut Copies,
    ) -> Result<Losses, Failure> {
        let mut doubts = Losses::new();
        loop {
            let mut has_more = false;
            for copy in copies.values_mut().filter(|copy| copy.failure.is_none()) {
                for PartitionCopy { plan, records, compaction, .. } in &mut copy.partitions {
                    // `--last` has its number of records, and does not promise every key.
                    if plan.count > 0 && plan.skips_records_from(0, *records) {
                        continue;
                    }
                    match compaction.needed_end(plan.range.end) {
                        Ok(end) if end > plan.range.end => {
                            reader.add(plan.name.clone(), plan.range.end..end);
                            plan.range.end = end;
                            plan.log.end = end;
                            has_more = true;
                        }
                        Ok(_) => {}
                        Err(loss) => loss.add_to(&mut doubts, &plan.name),
                    }
                }
            }
            if !has_more {
                break;
            }
            self.copy_ranges(reader, copies)?;
        }
        let mut losses = reader.losses().clone();
        for (name, loss) in doubts {
            loss.add_to(&mut losses, &name);
        }
        Ok(losses)
    }

    /// Reports each loss as a gap, unless it concerns only records that their application does not need.
    pub(super) fn report_losses(
        &mut self,
        mut losses: Losses,
        snapshot: &OffsetSnapshot,
        copies: &mut Copies,
    ) {
        for (group, state) in &snapshot.applications {
            let offsets = snapshot.offsets.get(group);
            let needed = |name: &TopicPartition| Some(first_needed(offsets, name));
            let is_cut_by_options = state.iter().any(|topic| copies[topic].skips_records(&needed));
            losses.retain(|name, loss| {
                if !state.iter().any(|topic| **topic == *name.topic) {
                    return true;
                }
                let counts = match loss {
                    // An application keeps deleting the repartitioned records that it has processed.
                    Loss::Deleted(deleted) => deleted.end > first_needed(offsets, name),
                    // The user is told anyway that the export does not have this state whole.
                    Loss::Compacted => !is_cut_by_options,
                    Loss::Truncated(_) | Loss::Recreated => true,
                };
                if counts && let Some(copy) = copies.get_mut(&*name.topic) {
                    copy.has_lost_state = true;
                }
                counts
            });
        }
        for (name, loss) in losses {
            self.gap(&format!("all records of {}", name.topic), &loss.describe(&name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_key_is_found_among_many_and_distinct_keys_are_not_mistaken_for_one() {
        let sampled_keys = vec![u64::MAX; SAMPLED_KEYS];
        let mut watch = CompactionWatch { sampled_keys, ..CompactionWatch::default() };
        (0..50_000_u32).for_each(|key| watch.note_key(&key.to_be_bytes()));
        assert!(!watch.has_repeated_key);
        (0..1000_u32).for_each(|key| watch.note_key(&key.to_be_bytes()));
        assert!(watch.has_repeated_key);
    }
}
