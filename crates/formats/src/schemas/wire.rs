//! How a record names its schema. `[P]`

use std::borrow::Cow;
use std::fmt;

use ottla_client::producer::NewRecord;
use ottla_records::record::Record;
use uuid::Uuid;

/// The first byte says which kind of id follows.
pub const MAGIC_ID: u8 = 0;
pub const MAGIC_GUID: u8 = 1;
/// Timestamps and other large 64-bit numbers begin like an id from this one on.
const MAX_LIKELY_ID: i32 = 10_000;

/// A part of a record that can have a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// In the order of their numbers.
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The header that can have its schema's id.
    pub fn header(self) -> &'static [u8] {
        match self {
            Self::Key => b"__key_schema_id",
            Self::Value => b"__value_schema_id",
        }
    }

    /// [`split`] for this part of a record.
    #[inline]
    pub fn split<'r>(self, record: &NewRecord<'r>) -> Option<(SchemaId, Cow<'r, [u8]>)> {
        split(self.of(record)?, self.id_header(record))
    }

    /// [`split`] for this part of a record that was read from a topic.
    pub fn split_stored<'r>(self, record: &Record<'r>) -> Option<(SchemaId, Cow<'r, [u8]>)> {
        let bytes = self.of_stored(record)?;
        let header = record.headers.iter().filter(|(name, _)| *name == self.header()).last();
        split(bytes, header.and_then(|(_, value)| value))
    }

    /// Returns this part of a record that was read from a topic.
    pub fn of_stored<'r>(self, record: &Record<'r>) -> Option<&'r [u8]> {
        if self == Self::Key { record.key } else { record.value }
    }

    #[inline]
    pub fn of<'r>(self, record: &NewRecord<'r>) -> Option<&'r [u8]> {
        if self == Self::Key { record.key } else { record.value }
    }

    /// Replaces this part of a record.
    pub fn set<'r>(self, record: &mut NewRecord<'r>, bytes: &'r [u8]) {
        *(if self == Self::Key { &mut record.key } else { &mut record.value }) = Some(bytes);
    }

    /// Returns the subject that this part has by default in a topic.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    /// Returns the id of this part, unless it is more likely the start of a 64-bit number.
    #[inline]
    pub fn likely_id<'r>(self, record: &NewRecord<'r>) -> Option<(SchemaId, Cow<'r, [u8]>)> {
        let is_long = self.of(record).is_some_and(|bytes| bytes.len() == size_of::<i64>());
        self.split(record)
            .filter(|(id, _)| !(is_long && matches!(id, SchemaId::Number(MAX_LIKELY_ID..))))
    }

    /// Replaces the schema id of this part, in its header or in front of it. `buffer` keeps the new bytes.
    pub fn replace_id<'r>(self, record: &mut NewRecord<'r>, id: SchemaId, buffer: &'r mut Vec<u8>) {
        let place = match record.headers.iter_mut().rfind(|it| it.0 == self.header()) {
            Some((_, header)) if header.and_then(take_id).is_some() => header,
            _ if self == Self::Key => &mut record.key,
            _ => &mut record.value,
        };
        let rest = place.and_then(take_id).map_or(&[][..], |(_, rest)| rest);
        *buffer = match id {
            SchemaId::Number(id) => [&[MAGIC_ID][..], &id.to_be_bytes(), rest].concat(),
            SchemaId::Guid(guid) => [&[MAGIC_GUID][..], guid.as_bytes(), rest].concat(),
        };
        *place = Some(buffer);
    }

    /// The value of its last [header](Self::header).
    #[inline]
    pub fn id_header<'r>(self, record: &NewRecord<'r>) -> Option<&'r [u8]> {
        record.headers.iter().rfind(|(name, _)| *name == self.header())?.1
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Number(i32),
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// The id of a key or value, and what its schema reads. `None` if it names no schema.
#[inline]
pub fn split<'b>(bytes: &'b [u8], header: Option<&[u8]>) -> Option<(SchemaId, Cow<'b, [u8]>)> {
    match header.and_then(take_id) {
        Some((id, [])) => Some((id, bytes.into())),
        // Protobuf's message indexes follow the id, wherever that is.
        Some((id, indexes)) => Some((id, [indexes, bytes].concat().into())),
        // Serializers put GUIDs only into headers.
        None if bytes.first() != Some(&MAGIC_ID) => None,
        None => take_id(bytes).map(|(id, payload)| (id, payload.into())),
    }
}

pub fn take_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes {
        [MAGIC_ID, rest @ ..] => {
            let (id, rest) = rest.split_first_chunk()?;
            let id = i32::from_be_bytes(*id);
            // Ids count from 1. Small numbers of eight bytes, which are common keys, look like id 0.
            (id > 0).then_some((SchemaId::Number(id), rest))
        }
        [MAGIC_GUID, rest @ ..] => {
            let (guid, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
        }
        _ => None,
    }
}
