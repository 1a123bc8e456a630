//! Collects the schema ids that the exported records use, so that the export can check that it has their
//! schemas. `[P]`
//!
//! Any binary data that begins with a zero byte looks like a record with a schema id. So this also notes
//! how likely the ids are to be real.

use ottla_client::producer::NewRecord;
use ottla_formats::schemas::{Part, SchemaId};
use ottla_types::SortedSet;

/// The largest number of ids that are collected from the keys, or from the values, of one topic.
pub const MAX_IDS: usize = 10_000;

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
    /// The id of the previous record, which most records repeat.
    last: Option<SchemaId>,
}

impl TopicSchemaIds {
    /// Notes the ids of a record's key and value.
    pub fn add(&mut self, record: &NewRecord<'_>) {
        self.keys.add(Part::Key, record);
        self.values.add(Part::Value, record);
    }
}

impl SchemaIds {
    fn add(&mut self, part: Part, record: &NewRecord<'_>) {
        let Some((id, _)) = part.split(record) else { return };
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
