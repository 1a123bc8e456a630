//! Keeps the schema ids that records use from going to other schemas.
//!
//! An export without a registry has records with ids, but not their schemas. Had such an id another
//! meaning in the copy, deserializers would read wrong data without an error.

use std::fs;
use std::path::Path;

use super::{Folder, MANIFEST, Result, Subjects, read_objects};
use crate::client::producer::NewRecord;
use crate::reader::JsonRecord;
use crate::schemas::{Part, SchemaId};
use crate::types::SortedMap;

/// A block has more ids than a registry has memory for.
const BLOCK_BITS: u32 = 20;

/// `[P]` The highest id in each block, so at most 2,048.
#[derive(Default)]
pub struct UsedIds(SortedMap<i32, i32>);

impl UsedIds {
    pub fn add(&mut self, record: &NewRecord<'_>) {
        for (_, id) in ids_of(record) {
            let highest = self.0.entry(id >> BLOCK_BITS).or_default();
            *highest = id.max(*highest);
        }
    }

    /// The id after which a registry can count on, if it is at `from`. Any binary data can look like an
    /// id, and those beyond an empty block would only use up the registry's numbers.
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
    /// After [`Self::read_records`], the folder's registry then gives out only other ids. Returns false
    /// if it has done so before.
    pub fn reserve_used_ids(&self) -> bool {
        let before = self.subjects.registry.highest_id();
        let highest = self.used_ids.lock().highest_within_reach(before);
        self.subjects.registry.reserve_ids(highest);
        highest > before
    }

    /// Schemas that were added to an export by hand have got the next ids. If the exported records of
    /// another subject use one of those, the schemas are registered again, after all such ids.
    pub(super) fn move_added_schemas(&mut self) -> Result<()> {
        let (first, last) = (self.subjects.last_given_id, self.subjects.registry.highest_id());
        if first == last {
            return Ok(());
        }
        // The ids in other files are their author's, who can mean these very schemas.
        let manifest = fs::read_to_string(self.path.join(MANIFEST)).unwrap_or_default();
        let exported = Vec::from_iter(manifest.lines().map(Path::new));
        let mut used = UsedIds::default();
        let mut has_clash = false;
        for (name, topic) in &self.topics {
            let Some(path) = &topic.records else { continue };
            if !path.strip_prefix(&self.path).is_ok_and(|it| exported.contains(&it)) {
                continue;
            }
            read_objects(path, &mut |text, line| {
                let json = JsonRecord::parse_in_folder(text, line)?;
                let record = json.record();
                used.add(&record);
                has_clash |= ids_of(&record).any(|(part, id)| {
                    let subject = || format!("{name}-{}", part.name());
                    first < id && id <= last && !self.subjects.registry.has_id(&subject(), id)
                });
                Ok(())
            })?;
        }
        if has_clash {
            let reserved = used.highest_within_reach(first);
            // The warnings are the same again.
            self.subjects = Subjects::read(&self.path, reserved, &mut Vec::new())?;
        }
        Ok(())
    }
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
