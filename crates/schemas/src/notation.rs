//! The ways to write a record as JSON, and what an encoder doubts about one. `[P]`

use std::fmt;

/// How a record is written as JSON. A format that a notation is not about takes it for `Plain`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Notation {
    /// As people write it: Avro's unions are plain values, and its decimals numbers.
    #[default]
    Plain,
    /// The same, with the fields that Protobuf leaves out when they are zero.
    WithDefaults,
    /// As `WithDefaults`, with the names of the `.proto` file in place of camel case.
    ProtoNames,
    /// The JSON encoding of Avro's specification: unions name their branch, and a logical type is
    /// written as its underlying type, so a decimal as bytes. Protobuf is as in `WithDefaults`.
    Avro,
    /// As `Plain`, but Avro's longs and decimals are strings where a double would change them.
    Editable,
}

/// A record that was made of JSON.
#[derive(Debug, Default)]
pub struct Encoded {
    pub bytes: Vec<u8>,
    /// The first of each kind.
    pub doubts: Vec<Doubt>,
}

impl From<Vec<u8>> for Encoded {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, doubts: Vec::new() }
    }
}

/// A value that was encoded, but may not be what its author meant.
#[derive(Debug)]
pub struct Doubt {
    pub kind: DoubtKind,
    /// The start of the value, in quotes.
    pub value: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DoubtKind {
    /// Text was taken for the bytes of a decimal, but the schema has no room for that number.
    DecimalAsBytes,
    InvalidUuid,
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problem = match self.kind {
            DoubtKind::DecimalAsBytes => {
                "is read as the bytes of a decimal, which then does not fit its precision. If it \
                 is a number, leave out the quotes"
            }
            DoubtKind::InvalidUuid => "is no UUID, so consumers may fail",
        };
        write!(f, "{} {problem}", self.value)
    }
}
