//! A record on its way to a topic, with what its input says about it. `[P]`

use ottla_client::producer::NewRecord;
use ottla_formats::reader::{Form, JsonRecord};
use ottla_formats::schemas::{Part, is_encodable};
use ottla_types::Timestamp;

/// A `RecordPlace` says where a record is in its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordPlace {
    /// This is its partition, or 0 in a file.
    pub partition: i32,
    /// This is its offset, or its number in a file.
    pub offset: i64,
}

impl RecordPlace {
    /// Returns the place of the line or item with this number.
    #[inline]
    pub fn of_number(number: usize) -> Self {
        Self { partition: 0, offset: number as i64 }
    }
}

/// A record that is to be written.
#[derive(Clone)]
pub struct InputRecord<'r> {
    /// This has the text or the bytes of the input.
    pub record: NewRecord<'r>,
    /// The input names this partition.
    pub partition: Option<i32>,
    /// The input has this timestamp.
    pub timestamp: Option<Timestamp>,
    /// The partition is that of another topic, and nobody has chosen it for this one.
    pub is_copy: bool,
    pub(super) parts: [InputPart<'r>; 2],
    pub(super) json: Option<&'r JsonRecord>,
    is_file: bool,
}

/// What is known about a key or a value.
#[derive(Clone, Copy, Default)]
pub(super) struct InputPart<'r> {
    pub form: Form,
    /// It was read from a topic, and not decoded.
    pub is_exact: bool,
    pub type_name: Option<&'r str>,
    pub schema_hash: Option<&'r str>,
}

impl InputPart<'_> {
    const TYPED: Self =
        Self { form: Form::Text, is_exact: false, type_name: None, schema_hash: None };
}

impl<'r> InputRecord<'r> {
    /// Returns a record whose key and value a person has typed.
    pub fn typed(record: NewRecord<'r>) -> Self {
        Self {
            record,
            partition: None,
            timestamp: None,
            is_copy: false,
            parts: [InputPart::TYPED; 2],
            json: None,
            is_file: false,
        }
    }

    /// Returns a record whose value is a whole file.
    pub fn of_file(value: &'r [u8]) -> Self {
        let record = NewRecord { value: Some(value), ..NewRecord::default() };
        Self { is_file: true, ..Self::typed(record) }
    }

    /// Returns the record that a line of JSON describes.
    pub fn of_json(json: &'r JsonRecord) -> Self {
        let is_decoded = json.doubts.iter().any(|it| super::DECODING_DOUBTS.contains(it));
        let parts = [0, 1].map(|index| InputPart {
            form: json.forms[index],
            is_exact: json.is_copy() && json.types[index].is_none() && !is_decoded,
            type_name: json.types[index].as_deref(),
            schema_hash: json.schema_hashes[index].as_deref(),
        });
        Self {
            partition: json.partition,
            timestamp: json.timestamp.map(Timestamp),
            is_copy: json.is_copy(),
            parts,
            json: Some(json),
            ..Self::typed(json.record())
        }
    }

    /// Returns a record that was read from this partition of a topic. It is never encoded.
    pub fn copied(record: NewRecord<'r>, partition: i32, timestamp: Timestamp) -> Self {
        Self {
            partition: Some(partition),
            timestamp: Some(timestamp),
            is_copy: true,
            parts: [InputPart { is_exact: true, ..InputPart::default() }; 2],
            ..Self::typed(record)
        }
    }

    /// Replaces the key by one that a person has typed.
    pub fn set_key(&mut self, key: &'r [u8]) {
        self.record.key = Some(key);
        self.parts[Part::Key as usize] = InputPart::TYPED;
    }

    /// Returns the topic that the input names as the record's source.
    pub fn source_topic(&self) -> Option<&'r str> {
        self.json?.topic.as_deref()
    }

    pub(super) fn is_encodable(&self, part: Part) -> bool {
        let InputPart { form, is_exact, .. } = self.parts[part as usize];
        is_encodable(part, &self.record, form, is_exact)
    }

    /// Returns true if the value was typed as `null`, which other tools take for a tombstone.
    pub(super) fn may_mean_null(&self) -> bool {
        !self.is_file
            && !self.parts[Part::Value as usize].is_exact
            && self.record.value.is_some_and(|value| value.trim_ascii() == b"null")
    }
}
