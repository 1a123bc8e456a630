//! Decompresses the records of a batch in pieces. `[P]`
//!
//! Memory is limited to one piece, whatever the batch contains. Each thread keeps its buffers and
//! codec state, because creating them for each batch takes as long as decompressing a small one.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::cell::Cell;
use std::io::{self, BufRead, Read};

use zstd::zstd_safe::{self, DCtx, InBuffer, OutBuffer, ResetDirective};

use super::compression::{Codec, CompressionError};
use super::{lz4, snappy};

/// Size of a piece, if the format has no blocks of its own.
const PIECE_LEN: usize = 64 << 10;
/// Records of at most this size are decompressed at once, which takes less than half the time with
/// gzip, and spares zstd a copy.
const WHOLE_LEN: usize = 2 << 20;
/// Maximum number of bytes that one byte of gzip data can represent.
const MOST_PER_GZIP_BYTE: usize = 1032;
/// In the fifth byte of a zstd frame: it has no window, and the sixth is something else.
const ZSTD_SINGLE_SEGMENT: u8 = 1 << 5;
/// Exponent of the largest window, 128 MiB, in the upper bits of the sixth byte.
const ZSTD_MOST_WINDOW: u8 = 17;
/// The first bytes of every gzip member.
const GZIP_MEMBER: [u8; 3] = [0x1f, 0x8b, 8];
/// Maximum size of the buffer, and of zstd's state, that a thread keeps.
const KEPT_LEN: usize = 4 << 20;

/// Buffers and codec state of a thread.
#[derive(Default)]
struct Workspace {
    /// Begins with the last decompressed piece.
    buffer: Vec<u8>,
    deflate: Option<libdeflater::Decompressor>,
    zstd: Option<DCtx<'static>>,
}

thread_local! {
    static WORKSPACE: Cell<Workspace> =
        const { Cell::new(Workspace { buffer: Vec::new(), deflate: None, zstd: None }) };
}

/// A reader of decompressed records, with a limit.
pub struct Decoder<'a> {
    codec: Codec,
    stream: Stream<'a>,
    workspace: Workspace,
    /// Start of the unread part of the piece.
    start: usize,
    end: usize,
    limit: usize,
    left: usize,
}

enum Stream<'a> {
    Plain(&'a [u8]),
    Gzip(Box<flate2::bufread::MultiGzDecoder<&'a [u8]>>),
    Snappy(snappy::Blocks<'a>),
    Lz4(lz4::Blocks<'a>),
    Zstd { rest: &'a [u8], in_frame: bool },
}

impl<'a> Stream<'a> {
    fn new(codec: Codec, data: &'a [u8]) -> io::Result<Self> {
        Ok(match codec {
            Codec::None => Self::Plain(data),
            Codec::Gzip => Self::Gzip(Box::new(flate2::bufread::MultiGzDecoder::new(data))),
            Codec::Snappy => Self::Snappy(snappy::Blocks::new(data)?),
            Codec::Lz4 => Self::Lz4(lz4::Blocks::new(data)?),
            Codec::Zstd => Self::Zstd { rest: data, in_frame: false },
        })
    }

    /// Decompresses the next piece into the buffer and returns its length, which can be 0; `None`
    /// at the end. At most `left` bytes are allowed.
    fn next_piece(&mut self, work: &mut Workspace, left: usize) -> io::Result<Option<usize>> {
        let count = match self {
            Self::Snappy(blocks) => return blocks.next_block(&mut work.buffer, left),
            Self::Lz4(blocks) => return blocks.next_block(&mut work.buffer),
            Self::Zstd { rest, in_frame } => return zstd_piece(rest, in_frame, work),
            Self::Plain(data) => data.read(room(&mut work.buffer, PIECE_LEN))?,
            Self::Gzip(decoder) => decoder.read(room(&mut work.buffer, PIECE_LEN))?,
        };
        Ok((count > 0).then_some(count))
    }
}

/// The first `len` bytes of a buffer, which grows if needed.
pub(super) fn room(buffer: &mut Vec<u8>, len: usize) -> &mut [u8] {
    if buffer.len() < len {
        buffer.resize(len, 0);
    }
    buffer.get_mut(..len).unwrap_or_default()
}

/// Decompresses gzip data at once; `None` if it is too long, has several members, or is invalid.
/// Reading it in pieces then finds the error.
fn whole_gzip(data: &[u8], work: &mut Workspace, limit: usize) -> Option<usize> {
    let declared = lz4::from_little_endian(*data.last_chunk()?) as usize;
    let most = WHOLE_LEN.min(limit).min(data.len().saturating_mul(MOST_PER_GZIP_BYTE));
    if declared > most || memchr::memmem::find(data.get(1..)?, &GZIP_MEMBER).is_some() {
        return None;
    }
    let deflate = work.deflate.get_or_insert_with(libdeflater::Decompressor::new);
    deflate.gzip_decompress(data, room(&mut work.buffer, declared)).ok()
}

/// Decompresses zstd data at once; `None` if it may be too long, has several frames, or is invalid.
fn whole_zstd(data: &[u8], work: &mut Workspace, limit: usize) -> Option<usize> {
    let most = usize::try_from(zstd_safe::decompress_bound(data).ok()?).ok()?;
    let [descriptor, window] = *data.get(4..6)?.first_chunk()?;
    // Readers in pieces refuse a larger window, if the frame has one at all.
    let is_readable = descriptor & ZSTD_SINGLE_SEGMENT != 0 || window >> 3 <= ZSTD_MOST_WINDOW;
    if most > WHOLE_LEN
        || !is_readable
        || zstd_safe::find_frame_compressed_size(data).ok()? != data.len()
    {
        return None;
    }
    let context = work.zstd.get_or_insert_with(DCtx::create);
    let count = context.decompress(room(&mut work.buffer, most), data).ok()?;
    (count <= limit).then_some(count)
}

fn zstd_piece(
    rest: &mut &[u8],
    in_frame: &mut bool,
    work: &mut Workspace,
) -> io::Result<Option<usize>> {
    if rest.is_empty() && !*in_frame {
        return Ok(None);
    }
    let context = work.zstd.get_or_insert_with(DCtx::create);
    if !*in_frame {
        // Removes the state of an incomplete earlier batch.
        context.reset(ResetDirective::SessionOnly).map_err(zstd_error)?;
    }
    let mut input = InBuffer::around(rest);
    let mut output = OutBuffer::around(room(&mut work.buffer, PIECE_LEN));
    let more = context.decompress_stream(&mut output, &mut input).map_err(zstd_error)?;
    let (used, count) = (input.pos(), output.pos());
    if used == 0 && count == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    *rest = rest.get(used..).unwrap_or_default();
    *in_frame = more > 0;
    Ok(Some(count))
}

fn zstd_error(code: usize) -> io::Error {
    io::Error::other(zstd_safe::get_error_name(code))
}

impl<'a> Decoder<'a> {
    /// Decompresses `data`, to at most `limit` bytes.
    pub fn new(codec: Codec, data: &'a [u8], limit: usize) -> Result<Self, CompressionError> {
        let mut workspace = WORKSPACE.take();
        let whole = match codec {
            Codec::Gzip => whole_gzip(data, &mut workspace, limit),
            Codec::Zstd => whole_zstd(data, &mut workspace, limit),
            _ => None,
        };
        let stream = match whole {
            Some(_) => Ok(Stream::Plain(&[])),
            None => Stream::new(codec, data),
        };
        let stream = stream
            .map_err(|error| CompressionError::Corrupt { codec, reason: error.to_string() })?;
        let end = whole.unwrap_or(0);
        Ok(Self { codec, stream, workspace, start: 0, end, limit, left: limit - end })
    }

    /// Number of bytes that have been decompressed so far.
    pub fn decompressed_len(&self) -> usize {
        self.limit - self.left
    }

    /// Converts an error of a read to its cause.
    pub fn explain(&self, error: &io::Error) -> CompressionError {
        if error.kind() == io::ErrorKind::FileTooLarge {
            CompressionError::TooLarge { limit: self.limit }
        } else {
            CompressionError::Corrupt { codec: self.codec, reason: error.to_string() }
        }
    }
}

impl Drop for Decoder<'_> {
    fn drop(&mut self) {
        let mut workspace = std::mem::take(&mut self.workspace);
        if workspace.buffer.len() > KEPT_LEN {
            workspace.buffer = Vec::new();
        }
        workspace.zstd = workspace.zstd.filter(|context| context.sizeof() <= KEPT_LEN);
        WORKSPACE.set(workspace);
    }
}

impl BufRead for Decoder<'_> {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.start == self.end {
            let Some(count) = self.stream.next_piece(&mut self.workspace, self.left)? else {
                return Ok(&[]);
            };
            self.left = self.left.checked_sub(count).ok_or(io::ErrorKind::FileTooLarge)?;
            (self.start, self.end) = (0, count);
        }
        Ok(self.workspace.buffer.get(self.start..self.end).unwrap_or_default())
    }

    #[inline]
    fn consume(&mut self, count: usize) {
        self.start = self.end.min(self.start + count);
    }
}

impl Read for Decoder<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(into)?;
        self.consume(count);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::io::Write as _;

    use super::super::compression::{Compression, compress, decompress};
    use super::*;

    fn gzip(data: &[u8]) -> Vec<u8> {
        compress(Compression::of(Codec::Gzip), data).unwrap()
    }

    #[test]
    fn all_members_of_gzip_data_are_read() {
        let (one, other) = (gzip(b"one "), gzip(b"two "));
        for (data, plain) in [
            ([&one[..], &other].concat(), &b"one two "[..]),
            // The last length, and the checksum before it, are valid in both cases.
            ([&one[..], &one].concat(), b"one one "),
            ([&one[..], &gzip(b"")].concat(), b"one "),
        ] {
            assert_eq!(decompress(Codec::Gzip, &data, 100).unwrap(), plain);
        }
    }

    #[test]
    fn gzip_data_can_be_read_in_parts() {
        for len in [0, 1, PIECE_LEN, WHOLE_LEN, WHOLE_LEN + 1] {
            let plain = (0..len).map(|at| (at / 100) as u8).collect::<Vec<_>>();
            let packed = gzip(&plain);
            assert!(decompress(Codec::Gzip, &packed, len).unwrap() == plain, "{len}");
            for at in [0, packed.len() / 2, packed.len() - 6, packed.len() - 2] {
                let mut damaged = packed.clone();
                damaged[at] ^= 0x41;
                let error = decompress(Codec::Gzip, &damaged, usize::MAX).unwrap_err();
                assert_matches!(error, CompressionError::Corrupt { .. }, "{len} {at} {error}");
            }
        }
    }

    #[test]
    fn zstd_data_can_be_read_in_parts() {
        for len in [1, 128 << 10, WHOLE_LEN, WHOLE_LEN + 1] {
            let plain = (0..len).map(|at| (at / 100) as u8).collect::<Vec<_>>();
            let packed = zstd::stream::encode_all(&plain[..], 1).unwrap();
            assert!(decompress(Codec::Zstd, &packed, len).unwrap() == plain, "{len}");
            let error = decompress(Codec::Zstd, &packed, len - 1).unwrap_err();
            assert_matches!(error, CompressionError::TooLarge { .. }, "{len} {error}");
        }
    }

    #[test]
    fn a_zstd_window_that_consumers_refuse_is_an_error() {
        for (window_log, is_readable) in [(27, true), (28, false)] {
            let mut encoder = zstd::stream::Encoder::new(Vec::new(), 1).unwrap();
            encoder.window_log(window_log).unwrap();
            encoder.write_all(b"abc").unwrap();
            let packed = encoder.finish().unwrap();
            assert_eq!(decompress(Codec::Zstd, &packed, 3).is_ok(), is_readable, "{window_log}");
        }
    }

    #[test]
    fn all_zstd_frames_are_read_and_a_damaged_one_is_an_error() {
        let frame = |plain: &[u8]| zstd::stream::encode_all(plain, 1).unwrap();
        let both = [frame(b"one "), frame(b"two")].concat();
        for cut in 1..both.len() {
            let half = decompress(Codec::Zstd, &both[..cut], 100);
            assert_eq!(half.is_ok(), cut == frame(b"one ").len(), "{cut}");
            assert_eq!(decompress(Codec::Zstd, &both, 100).unwrap(), b"one two");
        }
    }

    /// Number of bytes that the thread keeps.
    fn kept() -> usize {
        let workspace = WORKSPACE.take();
        let len = workspace.buffer.len() + workspace.zstd.as_ref().map_or(0, DCtx::sizeof);
        WORKSPACE.set(workspace);
        len
    }

    #[test]
    fn announced_sizes_do_not_reserve_memory() {
        let claims_gzip = [&gzip(b"x")[..17], &[0xff, 0xff, 0x1f, 0]].concat();
        let claims_snappy = [0xff, 0xff, 0xff, 0xff, 0x07, 0];
        let claims_lz4 =
            [&[0x04, 0x22, 0x4d, 0x18, 0x60, 0x70, 0x73][..], &[0, 0, 0x40, 0]].concat();
        for (codec, data) in [
            (Codec::Gzip, &claims_gzip[..]),
            (Codec::Snappy, &claims_snappy),
            (Codec::Lz4, &claims_lz4),
        ] {
            assert!(decompress(codec, data, usize::MAX).is_err(), "{codec:?}");
            assert!(kept() <= PIECE_LEN, "{codec:?}: {}", kept());
        }
        // A window of 128 MiB for three bytes.
        let mut encoder = zstd::stream::Encoder::new(Vec::new(), 1).unwrap();
        encoder.window_log(27).unwrap();
        encoder.write_all(b"abc").unwrap();
        let claims_zstd = encoder.finish().unwrap();
        assert_eq!(decompress(Codec::Zstd, &claims_zstd, 3).unwrap(), b"abc");
        // One block of zstd, and the state of the codec.
        assert!(kept() <= 4 * PIECE_LEN, "{}", kept());
    }
}
