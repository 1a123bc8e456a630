//! Prevents the schema ids that records use from being assigned to other schemas.
//!
//! An export without a registry has records with schema ids, but not their schemas. If the seeded registry
//! gave such an id to another schema, deserializers would read wrong data without an error.

use std::path::Path;

use ottla_client::producer::NewRecord;
use ottla_registry::HighestIds;
use ottla_types::{SortedMap, SortedSet};

use super::{Folder, Result, SUBJECTS, SubjectCache, in_file, read_objects};
use crate::reader::JsonRecord;
use crate::schemas::{Part, SchemaId};

/// Ids are grouped in blocks of 2^20, which is more schemas than a registry has memory for.
const BLOCK_BITS: u32 = 20;

/// `[P]` The highest schema id that records use in each block of ids. It has at most 2,048 entries.
#[derive(Default)]
pub struct UsedIds(SortedMap<i32, i32>);

impl UsedIds {
    /// Notes the schema ids of a record's key and value.
    pub fn add(&mut self, record: &NewRecord<'_>) {
        for (_, id) in ids_of(record) {
            let highest = self.0.entry(id >> BLOCK_BITS).or_default();
            *highest = id.max(*highest);
        }
    }

    /// Returns the highest used id that a registry could reach by counting up from `from`. Ids beyond an
    /// empty block are ignored: any binary data can look like an id, and reserving those would only use up
    /// the registry's numbers.
    fn highest_within_reach(&self, from: i32) -> i32 {
        let mut highest = from;
        for (block, id) in &self.0 {
            if *block > (highest >> BLOCK_BITS) + 1 {
                break;
            }
            highest = highest.max(*id);
        }
        highest
    }
}

fn ids_of(record: &NewRecord<'_>) -> impl Iterator<Item = (Part, i32)> {
    Part::BOTH.into_iter().filter_map(|part| match part.split(record)? {
        (SchemaId::Number(id), _) => Some((part, id)),
        (SchemaId::Guid(_), _) => None,
    })
}

impl Folder {
    /// Makes the folder's registry skip the ids that [`Self::read_records`] has seen in records. Returns
    /// false if it would have skipped them anyway.
    pub fn reserve_used_ids(&self) -> bool {
        let before = self.subjects.registry.highest_id();
        let highest = self.used_ids.lock().highest_within_reach(before);
        self.subjects.registry.reserve_ids(highest);
        highest > before
    }

    /// Keeps the folder's registry from assigning the `retired` ids, which clients may have cached for other
    /// schemas. An id stays if the folder pins it: in `subjects.jsonl`, or because a record names it.
    pub fn avoid_schema_ids(&self, retired: &HighestIds) -> Result<()> {
        self.schema_checksums();
        let registry = &self.subjects.registry;
        if registry.reuses(retired) {
            let chosen = registry.chosen_numbers();
            let mut used = UsedIds::default();
            let mut named = SortedSet::new();
            for path in self.topics.values().filter_map(|topic| topic.records.as_deref()) {
                read_lines(path, &|_| true, &mut |json| {
                    let record = json.record();
                    used.add(&record);
                    let in_fields = json.schemas.iter().flatten().filter_map(|it| match it.id {
                        SchemaId::Number(id) => Some(id),
                        SchemaId::Guid(_) => None,
                    });
                    let all = ids_of(&record).map(|(_, id)| id).chain(in_fields);
                    named.extend(all.filter(|id| chosen.contains(id)));
                });
            }
            registry.renumber_above(retired, &named, &|id| used.highest_within_reach(id))?;
        }
        registry.reserve_retired(retired);
        Ok(())
    }

    /// Renumbers the schemas that were added to the folder without an id, if their ids clash with records.
    ///
    /// Such schemas get the next free ids. That is a clash if exported records use one of these ids, and
    /// none of them belongs to that schema's subject. The schemas are then registered again, with ids above
    /// all that exported records use.
    pub(super) fn move_added_schemas(&mut self, cache: &mut SubjectCache) -> Result<()> {
        let registry = &self.subjects.registry;
        let chosen = self.subjects.last_given_id.saturating_add(1)..=registry.highest_id();
        if chosen.is_empty() {
            return Ok(());
        }
        let mut used = UsedIds::default();
        // For each new id that records use: whether it belongs to their own subject, and one of their files.
        let mut users = SortedMap::<i32, (bool, &Path)>::new();
        for (name, topic) in &self.topics {
            let Some(path) = topic.records.as_deref() else { continue };
            let subjects = Part::BOTH.map(|part| format!("{name}-{}", part.name()));
            read_saved_records(path, &mut |record| {
                used.add(record);
                for (part, id) in ids_of(record).filter(|(_, id)| chosen.contains(id)) {
                    let (is_own, _) = users.entry(id).or_insert((false, path));
                    *is_own = *is_own || registry.has_id(&subjects[part as usize], id);
                }
            });
        }
        // A subject that is not named after a topic, as with RecordNameStrategy, may belong to any record.
        let is_misread = |id: i32| !self.subjects.loose.iter().any(|it| registry.has_id(it, id));
        let clash = users.iter().find(|(id, (is_own, _))| !is_own && is_misread(**id));
        let Some((id, (_, path))) = clash.or_else(|| users.iter().next()) else { return Ok(()) };
        let result = match clash {
            Some(_) => "no schema of the folder has, so they cannot be decoded",
            None => "a schema has got only by the order of the files",
        };
        self.warnings.push(in_file(
            path,
            format!("its records use the schema id {id}, which {result}. Give their schema this id in {SUBJECTS}"),
        ));
        if clash.is_some() {
            let reserved = used.highest_within_reach(self.subjects.last_given_id);
            // The first reading has already collected the same warnings.
            self.subjects = cache.read(&self.path, reserved, &mut Vec::new())?;
        }
        Ok(())
    }
}

/// Calls `take` for each record with an offset, which means that it was saved from a cluster. Handwritten
/// lines are skipped, since their author may mean the ids of the folder's own schemas.
fn read_saved_records(path: &Path, take: &mut dyn FnMut(&NewRecord<'_>)) {
    // Searching for `offset` or `Offset` is much faster than parsing the line.
    let may_be_saved = |text: &[u8]| memchr::memmem::find(text, b"ffset").is_some();
    read_lines(path, &may_be_saved, &mut |json| {
        if json.offset.is_some() {
            take(&json.record());
        }
    });
}

/// Calls `take` for each line of a record file whose text is wanted. Errors are ignored here, because the
/// load reports them.
fn read_lines(path: &Path, is_wanted: &dyn Fn(&[u8]) -> bool, take: &mut dyn FnMut(&JsonRecord)) {
    // A named pipe can be read only once, and the loader needs its contents.
    if !path.is_file() {
        return;
    }
    let _ = read_objects(path, &mut |text, line| {
        if is_wanted(text) {
            take(&JsonRecord::parse_in_folder(text, line)?);
        }
        Ok(())
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_that_a_registry_can_reach_are_reserved() {
        let highest = |ids: &[i32], from| {
            let mut used = UsedIds::default();
            for id in ids {
                let value = [[0].as_slice(), &id.to_be_bytes(), b"x"].concat();
                used.add(&NewRecord { key: None, value: Some(&value), headers: Vec::new() });
            }
            used.highest_within_reach(from)
        };
        assert_eq!(highest(&[], 4), 4);
        assert_eq!(highest(&[3, -1], 4), 4);
        assert_eq!(highest(&[100_007, 5, i32::MAX], 0), 100_007);
        assert_eq!(highest(&[3_000_000, 2_000_000, 9_000_000], 0), 3_000_000);
        assert_eq!(highest(&[i32::MAX], i32::MAX - 1), i32::MAX);
    }
}
