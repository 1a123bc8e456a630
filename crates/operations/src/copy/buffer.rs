//! Keeps records after their batch is gone, without an allocation for each of them. `[P]`

use std::ops::Range;

use ottla_client::producer::NewRecord;
use ottla_types::Timestamp;

use crate::write::RecordPlace;

/// A `CopiedRecord` is a record of the source, with its place there.
pub struct CopiedRecord<'r> {
    pub place: RecordPlace,
    pub timestamp: Timestamp,
    pub record: NewRecord<'r>,
}

#[derive(Default)]
pub struct RecordBuffer {
    bytes: Vec<u8>,
    /// Each record has its key, its value, and then the name and the value of each header. `None` is null.
    fields: Vec<Option<Range<usize>>>,
    records: Vec<(RecordPlace, Timestamp, Range<usize>)>,
}

impl RecordBuffer {
    pub fn push<'r>(
        &mut self,
        place: RecordPlace,
        timestamp: Timestamp,
        key_and_value: [Option<&[u8]>; 2],
        headers: impl Iterator<Item = (&'r [u8], Option<&'r [u8]>)>,
    ) {
        let first = self.fields.len();
        self.push_fields(key_and_value);
        headers.for_each(|(name, value)| self.push_fields([Some(name), value]));
        self.records.push((place, timestamp, first..self.fields.len()));
    }

    fn push_fields(&mut self, fields: [Option<&[u8]>; 2]) {
        for field in fields {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(field.unwrap_or_default());
            self.fields.push(field.map(|_| start..self.bytes.len()));
        }
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
        self.fields.clear();
        self.records.clear();
    }

    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns the memory that the records take.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.fields) + size_of_val(&*self.records)
    }

    pub fn offset(&self, index: usize) -> Option<i64> {
        self.records.get(index).map(|(place, ..)| place.offset)
    }

    pub fn timestamp(&self, index: usize) -> Option<Timestamp> {
        self.records.get(index).map(|(_, timestamp, _)| *timestamp)
    }

    pub fn get(&self, index: usize) -> CopiedRecord<'_> {
        let (place, timestamp, fields) = self.records[index].clone();
        let field = |at: usize| self.fields[at].clone().map(|range| &self.bytes[range]);
        let mut headers = Vec::new();
        for pair in 1..fields.len() / 2 {
            let at = fields.start + 2 * pair;
            headers.push((field(at).unwrap_or_default(), field(at + 1)));
        }
        let record =
            NewRecord { key: field(fields.start), value: field(fields.start + 1), headers };
        CopiedRecord { place, timestamp, record }
    }

    pub fn iter(&self) -> impl Iterator<Item = CopiedRecord<'_>> {
        (0..self.len()).map(|index| self.get(index))
    }
}
