//! Message sets: the formats 0 and 1, which clients before Kafka 0.11 use. `[P]`
//!
//! ```text
//! i64   offset
//! i32   length of what follows
//! u32   CRC-32 of all that follows
//! i8    magic: 0 or 1
//! i8    attributes: bits 0-2 codec; in format 1, bit 3 append time
//! i64   timestamp, only in format 1
//! i32   key length, -1 for null; key
//! i32   value length, -1 for null; value
//! ```
//!
//! A message with a codec is a *wrapper*: its value is a compressed message set, and its offset is
//! that of the last inner message. Inner offsets are absolute in format 0 and relative in format 1.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::borrow::Cow;
use std::io::Read as _;

use ottla_types::{Offset, Timestamp};

use super::append_plan::{BatchProblem, ValidateError};
use super::batch::{Attributes, BatchError, BatchHeader, BatchView, LOG_OVERHEAD, TimestampType};
use super::compression::{Codec, Compression, CompressionError, compress};
use super::decoder::Decoder;
use super::lz4::{self, HeaderChecksum};
use super::record::RecordError;

/// Maximum size after decompression of a wrapper, and of a record that becomes a message. Unlike
/// the records of format 2, they must be in memory as a whole.
pub const MAX_DECOMPRESSED_BYTES: usize = 64 << 20;

const CRC_LEN: usize = 4;

/// A message whose bytes belong to its set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// Its offset field.
    pub offset: Offset,
    /// Its timestamp; -1 in format 0.
    pub timestamp: Timestamp,
    /// The origin of the timestamp.
    pub timestamp_type: TimestampType,
    /// The key; `None` for null.
    pub key: Option<&'a [u8]>,
    /// The value; `None` for null.
    pub value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Checks the checksum and finds the fields. As in Kafka, bytes after the value are ignored.
    fn parse(view: &BatchView<'a>) -> Result<Self, ValidateError> {
        view.check_crc()?;
        let header = view.header();
        let mut rest = view.bytes().get(fields_start(header.magic)..).unwrap_or_default();
        Ok(Self {
            offset: header.base_offset,
            timestamp: header.max_timestamp,
            timestamp_type: match header.magic {
                0 => TimestampType::CreateTime,
                _ => header.attributes.timestamp_type(),
            },
            key: take_nullable(&mut rest)?,
            value: take_nullable(&mut rest)?,
        })
    }

    /// Number of bytes that [`Self::write`] appends.
    pub fn encoded_len(&self, magic: i8) -> usize {
        let field_len = |field: Option<&[u8]>| size_of::<i32>() + field.map_or(0, <[u8]>::len);
        fields_start(magic) + field_len(self.key) + field_len(self.value)
    }

    /// Appends the message in format `magic`. With a codec, its value must come from
    /// [`compress_set`].
    pub fn write(&self, magic: i8, codec: Codec, into: &mut Vec<u8>) {
        let length = |len: usize| i32::try_from(len).unwrap_or(i32::MAX);
        into.extend_from_slice(&self.offset.0.to_be_bytes());
        into.extend_from_slice(&length(self.encoded_len(magic) - LOG_OVERHEAD).to_be_bytes());
        let crc_at = into.len();
        into.extend_from_slice(&[0; CRC_LEN]);
        let kind = if magic == 0 { TimestampType::CreateTime } else { self.timestamp_type };
        let [_, attributes] = Attributes::new(codec, kind, false, false).0.to_be_bytes();
        into.extend_from_slice(&[magic.cast_unsigned(), attributes]);
        if magic > 0 {
            into.extend_from_slice(&self.timestamp.0.to_be_bytes());
        }
        for field in [self.key, self.value] {
            into.extend_from_slice(&field.map_or(-1, |bytes| length(bytes.len())).to_be_bytes());
            into.extend_from_slice(field.unwrap_or_default());
        }
        let written = into.get_mut(crc_at..).and_then(<[u8]>::split_first_chunk_mut::<CRC_LEN>);
        if let Some((stored, covered)) = written {
            let mut crc = flate2::Crc::new();
            crc.update(covered);
            *stored = crc.sum().to_be_bytes();
        }
    }
}

/// Position of the key's length.
fn fields_start(magic: i8) -> usize {
    LOG_OVERHEAD + CRC_LEN + 2 + if magic > 0 { size_of::<i64>() } else { 0 }
}

fn take_nullable<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, RecordError> {
    let (length, after) = rest.split_first_chunk().ok_or(RecordError::Truncated)?;
    *rest = after;
    let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else { return Ok(None) };
    rest.split_off(..length).map(Some).ok_or(RecordError::Truncated)
}

/// Compresses a message set into the value of a wrapper.
pub fn compress_set(magic: i8, codec: Codec, set: &[u8]) -> Result<Vec<u8>, CompressionError> {
    let mut value = compress(Compression::of(codec), set)?;
    if (magic, codec) == (0, Codec::Lz4) {
        lz4::set_header_checksum(&mut value, HeaderChecksum::WithMagic);
    }
    Ok(value)
}

/// Limits for the contents of a wrapper.
#[derive(Clone, Copy, Debug)]
pub struct WrapperLimits {
    /// Maximum size of all inner messages together.
    pub max_set_bytes: usize,
    /// Maximum size of one of them.
    pub max_message_bytes: usize,
}

/// Visits a message of format 0 or 1, or the inner messages if it is a wrapper, with the offsets
/// that they are encoded with. Only one inner message is in memory at a time.
///
/// Stricter than Kafka, which drops it silently, an incomplete inner message is an error.
pub fn for_each_message(
    outer: &BatchView<'_>,
    limits: WrapperLimits,
    mut visit: impl FnMut(Message<'_>) -> Result<(), ValidateError>,
) -> Result<(), ValidateError> {
    let wrapper = Message::parse(outer)?;
    let codec = match outer.header().codec().ok_or(ValidateError::UnknownCodec)? {
        Codec::None => return visit(wrapper),
        Codec::Zstd => return Err(BatchProblem::Wrapper("zstd needs format 2").into()),
        codec => codec,
    };
    let mut value = Cow::Borrowed(wrapper.value.ok_or(BatchProblem::Wrapper("no value"))?);
    if (outer.header().magic, codec) == (0, Codec::Lz4) {
        // Clients send either checksum, so Kafka ignores it.
        lz4::set_header_checksum(value.to_mut(), HeaderChecksum::Standard);
    }
    let mut decoder = Decoder::new(codec, &value, limits.max_set_bytes)?;
    let mut buffer = Vec::new();
    let mut is_empty = true;
    while read_inner(&mut decoder, limits.max_message_bytes, &mut buffer)? {
        let inner = BatchView::parse(&buffer)?;
        check_inner(outer.header(), inner.header())?;
        let message = Message::parse(&inner)?;
        let timestamp = match wrapper.timestamp_type {
            TimestampType::CreateTime => message.timestamp,
            TimestampType::LogAppendTime => wrapper.timestamp,
        };
        visit(Message { timestamp, timestamp_type: wrapper.timestamp_type, ..message })?;
        is_empty = false;
    }
    if is_empty { Err(BatchProblem::Wrapper("no inner message").into()) } else { Ok(()) }
}

fn check_inner(outer: &BatchHeader, inner: &BatchHeader) -> Result<(), BatchProblem> {
    if inner.magic != outer.magic {
        return Err(BatchProblem::Wrapper("an inner message has another magic"));
    }
    if inner.codec() != Some(Codec::None) {
        return Err(BatchProblem::Wrapper("an inner message is compressed"));
    }
    Ok(())
}

/// Replaces `buffer` by the next message, or by what is present of it; false at the end.
fn read_inner(
    decoder: &mut Decoder<'_>,
    limit: usize,
    buffer: &mut Vec<u8>,
) -> Result<bool, ValidateError> {
    let mut read = |len: usize, buffer: &mut Vec<u8>| {
        let count = decoder.by_ref().take(len as u64).read_to_end(buffer);
        count.map_err(|error| decoder.explain(&error))
    };
    buffer.clear();
    if read(LOG_OVERHEAD, buffer)? == LOG_OVERHEAD {
        let length = buffer.last_chunk().map_or(0, |bytes| i32::from_be_bytes(*bytes));
        let length = usize::try_from(length).map_err(|_| BatchError::BadLength(length))?;
        if length > limit {
            return Err(RecordError::TooLong { length, limit }.into());
        }
        read(length, buffer)?;
    }
    Ok(!buffer.is_empty())
}
