//! Decodes primitive values from a frame. `[P]`

use bytes::Bytes;

use crate::codec::DecodeError;
use crate::values::RawTaggedField;

/// Maximum memory for the elements of a message besides the frame itself, because an element of one
/// byte can need a hundred bytes in memory. It suffices for a Fetch with 400,000 partitions.
const MOST_MEMORY: usize = 32 << 20;

/// A frame, and the position in it.
#[derive(Clone, Debug)]
pub struct Reader {
    bytes: Bytes,
    at: usize,
    memory_left: usize,
    copies: bool,
}

impl Reader {
    /// Begins at the first byte.
    pub fn new(bytes: Bytes) -> Self {
        Self { bytes, at: 0, memory_left: MOST_MEMORY, copies: false }
    }

    /// With `true`, strings and bytes are copied from now on, and unknown tagged fields are
    /// emptied, so that the message does not keep the frame in memory.
    pub fn set_copies(&mut self, copies: bool) {
        self.copies = copies;
    }

    /// Returns to a [`Self::position`]. Elements that are read from there on can use `memory`
    /// bytes, or the default limit for `None`.
    pub fn restart(&mut self, position: usize, memory: Option<usize>) {
        self.at = position.min(self.bytes.len());
        self.memory_left = memory.unwrap_or(MOST_MEMORY);
    }

    /// Adds `count` elements with `size` bytes each to the memory in use.
    pub fn charge(&mut self, count: usize, size: usize) -> Result<(), DecodeError> {
        let left = count.checked_mul(size).and_then(|memory| self.memory_left.checked_sub(memory));
        self.memory_left = left.ok_or(DecodeError::TooMuchMemory { count, size })?;
        Ok(())
    }

    /// Number of remaining bytes.
    pub fn remaining(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Number of bytes read.
    pub fn position(&self) -> usize {
        self.at
    }

    /// The next `len` bytes, as a slice of the frame, or as a copy after [`Self::set_copies`].
    pub fn take(&mut self, len: usize) -> Result<Bytes, DecodeError> {
        let taken = self.slice(len)?;
        Ok(if self.copies { Bytes::copy_from_slice(&taken) } else { taken })
    }

    fn slice(&mut self, len: usize) -> Result<Bytes, DecodeError> {
        if len > self.remaining() {
            return Err(DecodeError::Truncated);
        }
        let taken = self.bytes.slice(self.at..self.at + len);
        self.at += len;
        Ok(taken)
    }

    /// The next `N` bytes as an array.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let rest = self.bytes.get(self.at..).unwrap_or_default();
        let found = *rest.first_chunk::<N>().ok_or(DecodeError::Truncated)?;
        self.at += N;
        Ok(found)
    }

    /// One byte.
    pub fn u8(&mut self) -> Result<u8, DecodeError> {
        self.array::<1>().map(|[byte]| byte)
    }

    /// Big-endian 16 bits.
    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        self.array().map(i16::from_be_bytes)
    }

    /// Big-endian 32 bits.
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.array().map(i32::from_be_bytes)
    }

    /// Big-endian 64 bits.
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.array().map(i64::from_be_bytes)
    }

    /// An unsigned varint of at most 32 bits.
    pub fn unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0_u32;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.u8()?;
            if shift == 28 && byte > 0x0f {
                return Err(DecodeError::VarintTooLong);
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong)
    }

    /// A length or count; `None` for null, which is any negative number, as in Kafka. Compact
    /// lengths are unsigned and one higher.
    pub fn length(&mut self, flexible: bool, wide: bool) -> Result<Option<usize>, DecodeError> {
        let signed = if flexible {
            self.unsigned_varint()?.cast_signed().wrapping_sub(1)
        } else if wide {
            self.i32()?
        } else {
            i32::from(self.i16()?)
        };
        Ok(usize::try_from(signed).ok())
    }

    /// The tag buffer. Passes each field to `take`, with a reader for its value, which `take` must
    /// read completely.
    pub fn tagged_fields(
        &mut self,
        take: &mut dyn FnMut(u32, &mut Self) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        let count = self.unsigned_varint()?;
        for _ in 0..count {
            self.charge(1, size_of::<RawTaggedField>())?;
            let tag = self.unsigned_varint()?;
            let size =
                usize::try_from(self.unsigned_varint()?).map_err(|_| DecodeError::Truncated)?;
            let bytes = self.slice(size)?;
            let mut payload = Self { bytes, at: 0, ..*self };
            take(tag, &mut payload)?;
            self.memory_left = payload.memory_left;
            if payload.remaining() > 0 {
                return Err(DecodeError::TagSize { tag });
            }
        }
        Ok(())
    }

    /// The remaining bytes, as an unknown tagged field.
    pub fn raw_tagged_field(&mut self, tag: u32) -> RawTaggedField {
        let data = if self.copies { Bytes::new() } else { self.bytes.slice(self.at..) };
        self.at = self.bytes.len();
        RawTaggedField { tag, data }
    }

    /// Reads the tag buffer of a struct whose schema has no tagged fields.
    pub(crate) fn unknown_tagged_fields(
        &mut self,
        fields: &mut Vec<RawTaggedField>,
    ) -> Result<(), DecodeError> {
        self.tagged_fields(&mut |tag, payload| {
            fields.push(payload.raw_tagged_field(tag));
            Ok(())
        })
    }
}
