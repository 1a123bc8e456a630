//! Encodes primitive values into chunks: memory, and ranges of files. `[P]`

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::codec::EncodeError;
use crate::region::Region;
use crate::values::{RawTaggedField, Records};

/// Longer byte strings become chunks of their own and are not copied.
const COPY_BELOW: usize = 1024;

/// A part of an encoded message.
#[derive(Clone, Debug)]
pub enum Chunk {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A range of a file.
    Region(Region),
}

impl Chunk {
    /// Number of bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Region(region) => region.len,
        }
    }

    /// True if it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A message while it is encoded.
#[derive(Debug, Default)]
pub struct Writer {
    buffer: BytesMut,
    chunks: Vec<Chunk>,
    framed: bool,
}

impl Writer {
    /// An empty message.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty message that can take so many bytes before it allocates again.
    pub fn with_capacity(bytes: usize) -> Self {
        Self { buffer: BytesMut::with_capacity(bytes), ..Self::default() }
    }

    /// A message that begins with its own length in four bytes, which [`Self::finish`] sets.
    pub fn framed() -> Self {
        let mut writer =
            Self { buffer: BytesMut::with_capacity(256), chunks: Vec::new(), framed: true };
        writer.buffer.put_i32(0);
        writer
    }

    /// Number of bytes so far.
    pub fn len(&self) -> usize {
        self.chunks.iter().map(Chunk::len).sum::<usize>() + self.buffer.len()
    }

    /// True if there are no bytes yet.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends bytes.
    pub fn put(&mut self, bytes: &[u8]) {
        self.buffer.put_slice(bytes);
    }

    /// Appends one byte.
    pub fn put_u8(&mut self, value: u8) {
        self.buffer.put_u8(value);
    }

    /// Appends an unsigned varint.
    pub fn put_unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.buffer.put_u8((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.buffer.put_u8(value as u8);
    }

    /// Appends a length or count, or null.
    pub fn put_length(
        &mut self,
        length: Option<usize>,
        flexible: bool,
        wide: bool,
    ) -> Result<(), EncodeError> {
        let limit = if wide { i32::MAX as usize } else { i16::MAX as usize };
        if length.is_some_and(|length| length > limit) {
            return Err(EncodeError::TooLong);
        }
        match (flexible, wide, length) {
            (true, _, None) => self.put_u8(0),
            (true, _, Some(length)) => self.put_unsigned_varint(length as u32 + 1),
            (false, true, length) => self.buffer.put_i32(length.map_or(-1, |length| length as i32)),
            (false, false, length) => {
                self.buffer.put_i16(length.map_or(-1, |length| length as i16))
            }
        }
        Ok(())
    }

    /// Appends bytes, without copying long ones.
    pub fn put_shared(&mut self, bytes: &Bytes) {
        if bytes.len() < COPY_BELOW {
            self.put(bytes);
        } else {
            self.close_buffer();
            self.chunks.push(Chunk::Bytes(bytes.clone()));
        }
    }

    /// Appends a record set without its length. Large ones are not copied.
    pub fn put_records(&mut self, records: &Records) {
        match records {
            Records::Bytes(bytes) => self.put_shared(bytes),
            Records::Regions(regions) => {
                for region in regions.iter().filter(|region| region.len > 0) {
                    self.close_buffer();
                    self.chunks.push(Chunk::Region(region.clone()));
                }
            }
        }
    }

    /// Appends a tag buffer with encoded fields.
    pub fn raw_tagged_fields(&mut self, fields: &[RawTaggedField]) {
        self.put_unsigned_varint(fields.len() as u32);
        for field in fields {
            self.put_unsigned_varint(field.tag);
            self.put_unsigned_varint(field.data.len() as u32);
            self.put(&field.data);
        }
    }

    /// The message as chunks. Sets the length of a framed one.
    pub fn finish(mut self) -> Vec<Chunk> {
        if self.framed {
            let length = i32::try_from(self.len() - 4).unwrap_or(i32::MAX).to_be_bytes();
            match self.chunks.first_mut() {
                None => self.buffer[..4].copy_from_slice(&length),
                Some(first) => {
                    // The first chunk of a framed message is always memory that is not shared.
                    if let Chunk::Bytes(bytes) = first {
                        let mut head = BytesMut::from(std::mem::take(bytes));
                        head[..4].copy_from_slice(&length);
                        *bytes = head.freeze();
                    }
                }
            }
        }
        self.close_buffer();
        self.chunks
    }

    /// The message as one byte string. A message with ranges of files must use [`Self::finish`].
    pub fn into_bytes(self) -> Bytes {
        if self.chunks.is_empty() && !self.framed {
            return self.buffer.freeze();
        }
        let mut pieces = self.into_pieces();
        if pieces.len() == 1 { pieces.remove(0) } else { pieces.concat().into() }
    }

    /// Returns the message without copying its long fields. It must have no ranges of files.
    pub fn into_pieces(self) -> Vec<Bytes> {
        let pieces = self.finish().into_iter().filter_map(|chunk| match chunk {
            Chunk::Bytes(bytes) => Some(bytes),
            Chunk::Region(_) => None,
        });
        pieces.collect()
    }

    fn close_buffer(&mut self) {
        if !self.buffer.is_empty() {
            self.chunks.push(Chunk::Bytes(self.buffer.split().freeze()));
        }
    }
}
