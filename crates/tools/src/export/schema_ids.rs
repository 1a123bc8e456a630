//! Collects the schema ids that the exported records use, so that the export can check that it has their
//! schemas. `[P]`
//!
//! Any binary data that begins with a zero byte looks like a record with a schema id. So this also notes
//! how likely the ids are to be real.

use ottla_client::producer::NewRecord;
use ottla_formats::schemas::{Part, SchemaId};
use ottla_types::SortedSet;

use super::applications::is_named_like_state;

/// The largest number of ids that are collected from the keys, or from the values, of one topic.
pub const MAX_IDS: usize = 10_000;
/// Registries count from 1 or from 100,001. One in a million random values seems to have a lower id than this.
const UNLIKELY_ID: i32 = 1_000_000;

/// The schema ids in the records of one topic.
#[derive(Default)]
pub struct TopicSchemaIds {
    /// The ids in the keys.
    pub keys: SchemaIds,
    /// The ids in the values.
    pub values: SchemaIds,
}

/// The schema ids in the keys, or in the values, of one topic.
#[derive(Default)]
pub struct SchemaIds {
    /// The ids that are numbers.
    pub numbers: SortedSet<i32>,
    /// The ids that are GUIDs.
    pub guids: SortedSet<SchemaId>,
    /// True if there were more than [`MAX_IDS`] different ids.
    pub is_truncated: bool,
    /// True if an id was in a header, where it cannot be an accident.
    pub is_in_header: bool,
    /// True if an id was found in data that cannot be a 64-bit number.
    pub is_plausible: bool,
    /// True if there was data without an id too.
    has_other_data: bool,
    /// The id of the previous record, which most records repeat.
    last: Option<SchemaId>,
}

impl TopicSchemaIds {
    /// Notes the ids of a record's key and value.
    pub fn add(&mut self, record: &NewRecord<'_>) {
        self.keys.add(Part::Key, record);
        self.values.add(Part::Value, record);
    }

    /// Returns true if the topic's records probably need schemas. `has_registry` says whether the cluster
    /// is known to have a registry, so that eight bytes may be a short record instead of a number.
    pub fn seem_real(&self, topic: &str, has_registry: bool) -> bool {
        let is_short_record = |ids: &SchemaIds| has_registry && ids.has_likely_id();
        self.values.seem_real(Part::Value)
            || is_short_record(&self.values) && !self.values.has_other_data
            || self.keys.is_in_header
            || self.keys.seem_real(Part::Key) && !is_named_like_state(topic)
    }
}

impl SchemaIds {
    /// Returns true if the ids are unlikely to be an accident of binary data. Many keys are binary, so
    /// all of them must have an id.
    pub fn seem_real(&self, part: Part) -> bool {
        let is_consistent = match part {
            Part::Key => !self.has_other_data && self.has_likely_id(),
            Part::Value => !self.has_other_data || self.has_likely_id(),
        };
        self.is_in_header || self.is_plausible && is_consistent
    }

    fn has_likely_id(&self) -> bool {
        self.numbers.iter().any(|id| (1..UNLIKELY_ID).contains(id))
    }

    fn add(&mut self, part: Part, record: &NewRecord<'_>) {
        let Some((id, _)) = part.split(record) else {
            self.has_other_data |= part.of(record).is_some();
            return;
        };
        self.is_in_header = self.is_in_header || part.id_header(record).is_some();
        self.is_plausible =
            self.is_plausible || part.of(record).is_some_and(|it| it.len() != size_of::<i64>());
        if self.is_truncated || self.last.replace(id) == Some(id) {
            return;
        }
        match id {
            SchemaId::Number(number) => self.numbers.insert(number),
            SchemaId::Guid(_) => self.guids.insert(id),
        };
        self.is_truncated = self.numbers.len() + self.guids.len() > MAX_IDS;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_data_is_not_mistaken_for_records_with_schemas() {
        let avro = &b"\0\0\0\0\x07\x08Oslo"[..];
        let short = &b"\0\0\0\0\x07\x04No"[..];
        let random = &b"\0\x5a\x13\x77\x01abcdefghijk"[..];
        // The columns are: as values, as values in a cluster with a registry, and as keys.
        for (data, expected) in [
            (&[avro][..], [true; 3]),
            (&[avro, b"text"], [true, true, false]),
            (&[short], [false, true, false]),
            (&[&7_i64.to_be_bytes()[..]], [false; 3]),
            (&[random, b"\x81abcdefghijklmno"], [false; 3]),
        ] {
            let [mut values, mut keys]: [TopicSchemaIds; 2] = Default::default();
            for bytes in data {
                values.add(&NewRecord { key: None, value: Some(bytes), headers: Vec::new() });
                keys.add(&NewRecord { key: Some(bytes), value: None, headers: Vec::new() });
            }
            let cases = [(&values, false), (&values, true), (&keys, false)];
            let found = cases.map(|(ids, has_registry)| ids.seem_real("t", has_registry));
            assert_eq!(found, expected, "{data:?}");
        }
    }
}
