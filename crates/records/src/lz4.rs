//! LZ4 frames as Java's clients write and read them. `[P]`
//!
//! ```text
//! 04 22 4d 18      magic
//! flags            bits 6-7 version 1, 5 independent blocks (must be set),
//!                  4 block checksums, 3 content size, 2 content checksum, 0-1 zero
//! descriptor       bits 4-6 largest block: 4 (64 KiB) to 7 (4 MiB); others zero
//! [u64]            content size
//! checksum         of flags to content size
//! then per block: u32 length (top bit: stored plain), data, [u32 checksum]
//! u32 0            end, [u32 content checksum]
//! ```
//!
//! Numbers are little-endian. A frame without its end mark could be decoded, but Java's consumers
//! fail on it, so it is invalid.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::io::{self, Write};

use lz4::liblz4::BlockChecksum;
use lz4::{BlockMode, BlockSize, ContentChecksum, EncoderBuilder};
use twox_hash::XxHash32;

use super::decoder::room;

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
const FIXED_BITS: u8 = 0b1110_0011;
const FIXED_BITS_SET: u8 = 0b0110_0000;
const BLOCK_CHECKSUM: u8 = 1 << 4;
const CONTENT_SIZE: u8 = 1 << 3;
const CONTENT_CHECKSUM: u8 = 1 << 2;
const STORED_PLAIN: u32 = 1 << 31;
const CHECKSUM_LEN: usize = 4;
/// A byte of LZ4 data represents at most this many bytes, because lengths are coded in steps of
/// 255.
const MOST_PER_BYTE: usize = 255;

/// The level at which Java's clients use the fast algorithm. At all others they use the one that
/// compresses better.
const DEFAULT_LEVEL: i32 = 9;
/// The library uses the fast algorithm at levels below this one.
const LEAST_THOROUGH_LEVEL: u32 = 3;

/// Compresses `data` into a frame of independent 64 KiB blocks.
pub(super) fn write(level: Option<i32>, data: &[u8]) -> io::Result<Vec<u8>> {
    let level = level
        .filter(|level| *level != DEFAULT_LEVEL)
        .and_then(|level| u32::try_from(level).ok())
        .map_or(0, |level| level.max(LEAST_THOROUGH_LEVEL));
    let mut encoder = EncoderBuilder::new()
        .block_size(BlockSize::Max64KB)
        .block_mode(BlockMode::Independent)
        .block_checksum(BlockChecksum::NoBlockChecksum)
        .checksum(ContentChecksum::NoChecksum)
        .level(level)
        .build(Vec::new())?;
    encoder.write_all(data)?;
    let (frame, finished) = encoder.finish();
    finished.map(|()| frame)
}

/// What the checksum of a frame's header covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeaderChecksum {
    /// The bytes after the magic.
    Standard,
    /// The magic, too: a bug that became part of message format 0 (KIP-57).
    WithMagic,
}

/// Replaces the checksum of a frame's header, if the frame is long enough to have one.
pub(super) fn set_header_checksum(frame: &mut [u8], kind: HeaderChecksum) {
    let has_size = frame.get(MAGIC.len()).is_some_and(|flags| flags & CONTENT_SIZE != 0);
    let header_len = MAGIC.len() + 2 + if has_size { size_of::<u64>() } else { 0 };
    if let Some((header, [checksum, ..])) = frame.split_at_mut_checked(header_len) {
        let start = if kind == HeaderChecksum::Standard { MAGIC.len() } else { 0 };
        *checksum = (XxHash32::oneshot(0, header.get(start..).unwrap_or_default()) >> 8) as u8;
    }
}

/// The blocks of the frame at the start of some data. As in Java's reader, data after the frame is
/// ignored.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    flags: u8,
    /// Maximum size of a decompressed block.
    block_len: usize,
    ended: bool,
}

impl<'a> Blocks<'a> {
    /// # Errors
    /// The data does not begin with a frame header that Java's clients support.
    pub(super) fn new(data: &'a [u8]) -> io::Result<Self> {
        let mut rest = data;
        if take(&mut rest)? != MAGIC {
            return Err(io::Error::other("no LZ4 frame"));
        }
        let described = rest;
        let [flags, descriptor] = take(&mut rest)?;
        let block_size = descriptor >> 4;
        if flags & FIXED_BITS != FIXED_BITS_SET || descriptor & 0x8f != 0 || block_size < 4 {
            return Err(io::Error::other("LZ4 frame of a kind that Kafka does not read"));
        }
        if flags & CONTENT_SIZE != 0 {
            take::<8>(&mut rest)?;
        }
        let described = described.get(..described.len() - rest.len()).unwrap_or_default();
        let [checksum] = take(&mut rest)?;
        if checksum != (XxHash32::oneshot(0, described) >> 8) as u8 {
            return Err(io::Error::other("LZ4 frame with a wrong header checksum"));
        }
        // 64 KiB, 256 KiB, 1 MiB, 4 MiB.
        let block_len = 1 << (8 + 2 * u32::from(block_size));
        Ok(Self { rest, flags, block_len, ended: false })
    }

    /// Decompresses the next block into `into` and returns its length; `None` after the last.
    pub(super) fn next_block(&mut self, into: &mut Vec<u8>) -> io::Result<Option<usize>> {
        if self.ended {
            return Ok(None);
        }
        let length = from_little_endian(take(&mut self.rest)?);
        let packed_len = (length & !STORED_PLAIN) as usize;
        if packed_len == 0 {
            self.ended = true;
            if self.flags & CONTENT_CHECKSUM != 0 {
                // Not checked, as in Java's reader, because the batch has a checksum.
                take::<CHECKSUM_LEN>(&mut self.rest)?;
            }
            return Ok(None);
        }
        if packed_len > self.block_len {
            return Err(io::Error::other("LZ4 block is longer than its frame allows"));
        }
        let (block, rest) =
            self.rest.split_at_checked(packed_len).ok_or(io::ErrorKind::UnexpectedEof)?;
        self.rest = rest;
        if self.flags & BLOCK_CHECKSUM != 0
            && from_little_endian(take(&mut self.rest)?) != XxHash32::oneshot(0, block)
        {
            return Err(io::Error::other("LZ4 block with a wrong checksum"));
        }
        if length & STORED_PLAIN != 0 {
            room(into, packed_len).copy_from_slice(block);
            return Ok(Some(packed_len));
        }
        let most = self.block_len.min(packed_len.saturating_mul(MOST_PER_BYTE));
        let size = i32::try_from(most).unwrap_or(i32::MAX);
        lz4::block::decompress_to_buffer(block, Some(size), room(into, most)).map(Some)
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> io::Result<[u8; N]> {
    let (taken, left) = rest.split_first_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
    *rest = left;
    Ok(*taken)
}

/// Converts four little-endian bytes to a number.
#[expect(clippy::little_endian_bytes, reason = "the formats are little-endian")]
pub(super) fn from_little_endian(bytes: [u8; 4]) -> u32 {
    u32::from_le_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn frames_equal_those_of_java() {
        let packed = write(None, b"hello hello hello").unwrap();
        // Magic, version 1 with independent blocks, 64 KiB, checksum of the header.
        assert_eq!(packed[..7], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82]);
        assert_eq!(packed[packed.len() - 4..], [0; 4]);
    }

    #[test]
    fn all_levels_but_the_default_compress_better() {
        let data = (0..20_000_u32).map(|number| ((number * number) >> 7) as u8).collect::<Vec<_>>();
        let len = |level| write(level, &data).unwrap().len();
        assert_eq!(len(Some(9)), len(None));
        for level in [1, 8, 17] {
            assert!(len(Some(level)) < len(None), "{level}: {} of {}", len(Some(level)), len(None));
        }
    }

    fn unpack(data: &[u8]) -> io::Result<Vec<u8>> {
        let mut blocks = Blocks::new(data)?;
        let (mut out, mut block) = (Vec::new(), Vec::new());
        while let Some(count) = blocks.next_block(&mut block)? {
            out.extend_from_slice(&block[..count]);
        }
        assert!(block.len() <= data.len() * MOST_PER_BYTE, "{} bytes reserved", block.len());
        Ok(out)
    }

    #[test]
    fn a_frame_ends_where_it_says() {
        let frame = write(None, &[7; 200_000]).unwrap();
        let longer = [&frame[..], b"what follows"].concat();
        assert_eq!(unpack(&longer).unwrap(), [7; 200_000]);
        for len in 0..frame.len() {
            assert!(unpack(&frame[..len]).is_err(), "{len} bytes of {}", frame.len());
        }
    }

    /// A frame with this header and these bytes.
    fn frame(header: &[u8], rest: &[u8]) -> Vec<u8> {
        let checksum = (XxHash32::oneshot(0, header) >> 8) as u8;
        [&MAGIC[..], header, &[checksum], rest].concat()
    }

    #[test]
    fn frames_that_java_cannot_read_are_refused() {
        let good = write(None, b"contents").unwrap();
        assert_eq!(unpack(&frame(&[0x60, 0x40], &good[7..])).unwrap(), b"contents");
        let cases = [
            ("dependent blocks", [0x40, 0x40]),
            ("version", [0xa0, 0x40]),
            ("dictionary", [0x61, 0x40]),
            ("block size", [0x60, 0x30]),
            ("descriptor bits", [0x60, 0xc0]),
        ];
        for (name, header) in cases {
            assert!(unpack(&frame(&header, &good[7..])).is_err(), "{name}");
        }
        for (name, at) in [("magic", 0), ("header checksum", 6)] {
            let mut wrong = good.clone();
            wrong[at] ^= 1;
            assert!(unpack(&wrong).is_err(), "{name}");
        }
        let too_long = [&[1, 0, 1, 0x80][..], &[9; (64 << 10) + 1], &[0; 4]].concat();
        assert!(unpack(&frame(&[0x60, 0x40], &too_long)).is_err());
        assert!(unpack(&frame(&[0x60, 0x50], &too_long)).is_ok());
    }

    #[test]
    fn optional_sizes_and_checksums_are_supported() {
        let checksum = |byte: u8| {
            let mut bytes = XxHash32::oneshot(0, &[byte]).to_be_bytes();
            bytes.reverse();
            bytes
        };
        let rest = |byte| [&[1, 0, 0, 0x80, 9][..], &checksum(byte), &[0; 4], &[0; 4]].concat();
        let header = [&[0x7c, 0x40][..], &[0; 8]].concat();
        assert_eq!(unpack(&frame(&header, &rest(9))).unwrap(), [9]);
        assert!(unpack(&frame(&header, &rest(8))).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            let _ = unpack(&frame(&[0x60, 0x70], &bytes));
        }
    }
}
