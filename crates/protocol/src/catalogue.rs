//! The list of all messages, for tests and tools. `[P]`

use bytes::Bytes;

use crate::codec::{DecodeError, EncodeError, Message, Reader, Writer};
use crate::json::{self, Json};

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A request.
    Request,
    /// A response.
    Response,
    /// The header of requests or responses.
    Header,
    /// Data inside of other messages.
    Data,
    /// A record of the metadata log.
    Metadata,
    /// The key of a record in a coordinator's log.
    CoordinatorKey,
    /// The value of a record in a coordinator's log.
    CoordinatorValue,
}

/// Decodes a message in a version and returns it as JSON.
pub type ToJson = fn(&mut Reader, i16) -> Result<String, DecodeError>;

/// A message.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// Kafka's name.
    pub name: &'static str,
    /// Its kind.
    pub kind: Kind,
    /// API key or record type.
    pub key: Option<i16>,
    /// First and last version in the schema.
    pub versions: (i16, i16),
    /// True if the last version is not stable in Kafka 4.4.
    pub newest_unstable: bool,
    /// True for versions with compact lengths and tag buffers.
    pub is_flexible: fn(i16) -> bool,
    /// Decodes a message and encodes it again; also returns the number of remaining bytes.
    pub reencode: fn(Bytes, i16) -> Result<(Bytes, usize), ReencodeError>,
    /// Encodes the message with default values.
    pub encode_default: fn(i16) -> Result<Bytes, EncodeError>,
}

/// Why a message cannot be decoded and encoded again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReencodeError {
    /// Decoding failed.
    Decode(DecodeError),
    /// Encoding failed.
    Encode(EncodeError),
}

impl Entry {
    /// The entry for message `M`.
    pub const fn of<M: Message>(kind: Kind) -> Self {
        Self {
            name: M::NAME,
            kind,
            key: M::KEY,
            versions: (*M::VERSIONS.start(), *M::VERSIONS.end()),
            newest_unstable: M::NEWEST_UNSTABLE,
            is_flexible: M::is_flexible,
            reencode: reencode::<M>,
            encode_default: |version| encode(&M::default(), version),
        }
    }
}

/// A message that is stored in logs. Unlike [`Entry`], it does not link the codecs of all messages
/// into the program.
#[derive(Clone, Copy, Debug)]
pub struct RecordType {
    pub name: &'static str,
    pub kind: Kind,
    /// The number that identifies it among those of its kind.
    pub key: Option<i16>,
    pub json: ToJson,
}

impl RecordType {
    pub(crate) const fn of<M: Message + Json>(kind: Kind) -> Self {
        Self { name: M::NAME, kind, key: M::KEY, json: json::decode::<M> }
    }
}

fn encode<M: Message>(message: &M, version: i16) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    message.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

fn reencode<M: Message>(bytes: Bytes, version: i16) -> Result<(Bytes, usize), ReencodeError> {
    let mut reader = Reader::new(bytes);
    let message = M::decode(&mut reader, version).map_err(ReencodeError::Decode)?;
    let again = encode(&message, version).map_err(ReencodeError::Encode)?;
    Ok((again, reader.remaining()))
}
