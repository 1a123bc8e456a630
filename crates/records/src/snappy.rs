//! Snappy with the framing of Java's clients: a stream of blocks in the format of the xerial
//! library. `[P]`
//!
//! ```text
//! 82 53 4e 41 50 50 59 00   magic
//! i32 version 1, i32 lowest compatible version 1
//! then per block: i32 length, raw snappy block (of at most 32 KiB plain)
//! ```
//!
//! Some producers send a raw snappy block without header, which is accepted, too.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::io;

use super::decoder::room;

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const HEADER_LEN: usize = 16;
/// Size of the blocks that are written, as in the Java library.
const BLOCK_LEN: usize = 32 * 1024;
/// Three compressed bytes represent at most 64 bytes. A block that claims more is invalid, and
/// nothing is allocated for it.
const MOST_PER_BYTE: usize = 22;

/// Compresses `data` into a stream with header.
pub(super) fn write(data: &[u8]) -> io::Result<Vec<u8>> {
    let mut out = Vec::with_capacity(HEADER_LEN + data.len() / 2);
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&1i32.to_be_bytes());
    out.extend_from_slice(&1i32.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for block in data.chunks(BLOCK_LEN) {
        let packed = encoder.compress_vec(block)?;
        let length = i32::try_from(packed.len()).map_err(io::Error::other)?;
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&packed);
    }
    Ok(out)
}

/// Iterates over the blocks of a stream.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    framed: bool,
}

impl<'a> Blocks<'a> {
    /// # Errors
    /// There is no data, or the header has an unknown version.
    pub(super) fn new(data: &'a [u8]) -> io::Result<Self> {
        if data.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut blocks = Self { rest: data, framed: data.starts_with(&MAGIC) };
        if blocks.framed {
            blocks.skip_header()?;
        }
        Ok(blocks)
    }

    /// Decompresses the next block into `into` and returns its length; `None` after the last. A
    /// block of more than `left` bytes is the error [`io::ErrorKind::FileTooLarge`], and is not
    /// decompressed.
    pub(super) fn next_block(
        &mut self,
        into: &mut Vec<u8>,
        left: usize,
    ) -> io::Result<Option<usize>> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let packed =
            if self.framed { self.framed_block()? } else { std::mem::take(&mut self.rest) };
        let length = snap::raw::decompress_len(packed)?;
        if length > left {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        if length > packed.len().saturating_mul(MOST_PER_BYTE) + 64 {
            return Err(io::Error::other("block declares more than snappy can pack"));
        }
        Ok(Some(snap::raw::Decoder::new().decompress(packed, room(into, length))?))
    }

    fn skip_header(&mut self) -> io::Result<()> {
        let (header, rest) =
            self.rest.split_at_checked(HEADER_LEN).ok_or(io::ErrorKind::UnexpectedEof)?;
        // As in Java's reader, only the version is checked, and not the compatible version.
        let version = header.get(8..).and_then(|rest| rest.first_chunk());
        if version.map_or(0, |bytes| i32::from_be_bytes(*bytes)) < 1 {
            return Err(io::Error::other("stream of an unknown version"));
        }
        self.rest = rest;
        Ok(())
    }

    fn framed_block(&mut self) -> io::Result<&'a [u8]> {
        // Streams can be concatenated; then a header is in the place of a length.
        while self.rest.starts_with(&MAGIC) {
            self.skip_header()?;
        }
        let (length, rest) = self.rest.split_first_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
        let length = usize::try_from(i32::from_be_bytes(*length)).map_err(io::Error::other)?;
        let (block, rest) = rest.split_at_checked(length).ok_or(io::ErrorKind::UnexpectedEof)?;
        self.rest = rest;
        Ok(block)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unpack(data: &[u8], limit: usize) -> io::Result<Vec<u8>> {
        let mut blocks = Blocks::new(data)?;
        let (mut out, mut block) = (Vec::new(), Vec::new());
        while let Some(count) = blocks.next_block(&mut block, limit - out.len())? {
            out.extend_from_slice(&block[..count]);
        }
        Ok(out)
    }

    #[test]
    fn the_header_is_that_of_xerial() {
        let packed = write(b"abc").unwrap();
        assert_eq!(packed[..16], *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01");
        assert_eq!(packed[16..20], 5i32.to_be_bytes());
        assert_eq!(write(b"").unwrap().len(), 16);
    }

    #[test]
    fn raw_blocks_and_concatenated_streams_are_read() {
        let bare = snap::raw::Encoder::new().compress_vec(b"bare").unwrap();
        assert_eq!(unpack(&bare, 100).unwrap(), b"bare");
        let joined = [write(b"one ").unwrap(), write(b"two").unwrap()].concat();
        assert_eq!(unpack(&joined, 100).unwrap(), b"one two");
    }

    #[test]
    fn wrong_lengths_are_refused() {
        let header = write(b"").unwrap();
        let cases: [(&str, &[u8]); 4] = [
            ("negative block length", &[0xff, 0xff, 0xff, 0xff, 1]),
            ("block cut short", &[0, 0, 0, 9, 1]),
            ("length cut short", &[0, 0]),
            // A varint for 2^32-1 bytes, in six compressed ones.
            ("plain length", &[0, 0, 0, 6, 0xff, 0xff, 0xff, 0xff, 0x0f, 0]),
        ];
        for (name, tail) in cases {
            let data = [&header[..], tail].concat();
            assert!(unpack(&data, usize::MAX).is_err(), "{name}");
        }
        let mut unknown = header.clone();
        unknown[11] = 0;
        assert!(unpack(&unknown, 10).is_err());
        let mut compatible = header;
        compatible[15] = 0;
        assert_eq!(unpack(&compatible, 10).unwrap(), b"");
    }
}
