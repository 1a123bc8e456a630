//! Splits a buffer into length-prefixed frames. `[P]`
//!
//! ```text
//! size: i32, big-endian, not counting itself | header and body: size bytes
//! ```
//!
//! The size comes from the client and is not trusted. It is checked against a limit, and memory is
//! allocated according to what has arrived and what the connection has delivered before.

use bytes::{Buf as _, Bytes, BytesMut};
use thiserror::Error;

/// Length of the size field in front of each frame.
pub const SIZE_BYTES: usize = 4;

/// Memory that every connection can use at any time.
pub const UNCOUNTED_BYTES: usize = 64 * 1024;

/// Frames up to this size are copied; larger ones are slices of the buffer. Otherwise a small
/// request that waits for long would keep a whole buffer in memory.
pub const COPIED: usize = 1024;

/// Factor by which the buffer may be larger than the bytes that have arrived.
const GROWTH: usize = 4;

/// The first frame in a buffer.
#[derive(Debug, PartialEq, Eq)]
pub enum Front {
    /// A complete frame without its size field, removed from the buffer.
    Frame(Bytes),
    /// An incomplete frame; the buffer must contain so many bytes.
    Partial(usize),
}

/// Why a connection cannot continue.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum FrameError {
    /// The frame is smaller than a request header.
    #[error("a request of {0} bytes is too small for its header")]
    TooSmall(i32),
    /// The frame exceeds `socket.request.max.bytes`.
    #[error("a request of {size} bytes exceeds socket.request.max.bytes = {max}")]
    TooLarge {
        /// The size field.
        size: i32,
        /// The limit.
        max: usize,
    },
    /// The bytes belong to another protocol.
    #[error("the client uses {0}")]
    OtherProtocol(&'static str),
    /// They begin a TLS handshake.
    #[error(
        "the client uses TLS, but this listener is plaintext; check the client's security.protocol"
    )]
    Tls,
}

/// Removes the first frame from `buffer` if it is complete.
pub fn take_front(buffer: &mut BytesMut, max: usize) -> Result<Front, FrameError> {
    take(buffer, SHORTEST, max)
}

/// As [`take_front`], for a frame without a header: a SASL message after SaslHandshake v0.
pub fn take_raw_front(buffer: &mut BytesMut, max: usize) -> Result<Front, FrameError> {
    take(buffer, 0, max)
}

#[inline]
fn take(buffer: &mut BytesMut, min: i32, max: usize) -> Result<Front, FrameError> {
    let Some(size) = buffer.first_chunk::<SIZE_BYTES>() else {
        return Ok(Front::Partial(SIZE_BYTES));
    };
    let len = frame_len(*size, min, max)?;
    if buffer.len() - SIZE_BYTES < len {
        return Ok(Front::Partial(SIZE_BYTES.saturating_add(len)));
    }
    buffer.advance(SIZE_BYTES);
    if len <= COPIED {
        let frame = Bytes::copy_from_slice(buffer.get(..len).unwrap_or_default());
        buffer.advance(len);
        return Ok(Front::Frame(frame));
    }
    Ok(Front::Frame(buffer.split_to(len).freeze()))
}

/// Length of the shortest header: API key, version and correlation id.
const SHORTEST: i32 = 8;

fn frame_len(size: [u8; SIZE_BYTES], min: i32, max: usize) -> Result<usize, FrameError> {
    let announced = i32::from_be_bytes(size);
    match usize::try_from(announced) {
        // A handshake record of TLS 1.0 to 1.3, which all begin with a version 3.x.
        Ok(len) if len > max && matches!(size, [0x16, 0x03, 0x00..=0x04, _]) => {
            Err(FrameError::Tls)
        }
        Ok(len) if len > max => Err(other_protocol(size)
            .map_or(FrameError::TooLarge { size: announced, max }, FrameError::OtherProtocol)),
        Ok(len) if announced >= min => Ok(len),
        _ => Err(FrameError::TooSmall(announced)),
    }
}

/// The name of the protocol whose first message begins with these bytes.
fn other_protocol(start: [u8; SIZE_BYTES]) -> Option<&'static str> {
    match &start {
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"DELE" | b"OPTI" | b"PATC" | b"CONN" | b"TRAC" => {
            Some("HTTP; this port serves the Kafka protocol only")
        }
        b"PRI " => Some("HTTP/2; this port serves the Kafka protocol only"),
        b"SSH-" => Some("SSH; this port serves the Kafka protocol only"),
        _ => None,
    }
}

/// Size of the buffer for a frame that needs `needed` bytes, of which `arrived` are there, on a
/// connection that has delivered frames of up to `proven` bytes before.
pub fn room_for(needed: usize, arrived: usize, proven: usize) -> usize {
    let trusted = UNCOUNTED_BYTES.max(proven);
    let mut room = trusted;
    while room <= arrived {
        room = room.saturating_mul(GROWTH);
    }
    room.min(needed)
}

/// The size up to which a connection has delivered frames recently.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProvenSize(usize);

impl ProvenSize {
    /// Counts a complete frame. The size halves only after about 20 smaller ones, because producers
    /// mix full batches with others, and a frame above the size gets new pages.
    pub fn add(&mut self, frame_bytes: usize) {
        self.0 = frame_bytes.next_power_of_two().max(self.0 - self.0 / 32);
    }

    /// The value for [`room_for`].
    pub fn bytes(self) -> usize {
        self.0.next_power_of_two()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 1000;

    fn buffer(bytes: &[u8]) -> BytesMut {
        BytesMut::from(bytes)
    }

    #[test]
    fn a_frame_is_returned_when_it_is_complete() {
        let mut bytes = buffer(&[0, 0, 0, 8, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(take_front(&mut bytes, MAX), Ok(Front::Partial(12)));
        bytes.extend_from_slice(&[8, 0]);
        let frame = Bytes::from_static(&[1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(take_front(&mut bytes, MAX), Ok(Front::Frame(frame)));
        assert_eq!(&bytes[..], &[0], "the next frame's first byte stays");
        assert_eq!(take_front(&mut bytes, MAX), Ok(Front::Partial(4)));
    }

    #[test]
    fn sizes_that_hold_no_header_or_exceed_the_limit_are_refused() {
        for size in [0, 7, -1, i32::MIN] {
            let refused = take_front(&mut buffer(&size.to_be_bytes()), MAX);
            assert_eq!(refused, Err(FrameError::TooSmall(size)));
        }
        for size in [1001, i32::MAX] {
            let refused = take_front(&mut buffer(&size.to_be_bytes()), MAX);
            assert_eq!(refused, Err(FrameError::TooLarge { size, max: MAX }));
        }
        assert_eq!(take_front(&mut buffer(&1000_i32.to_be_bytes()), MAX), Ok(Front::Partial(1004)));
    }

    #[test]
    fn other_protocols_are_recognized_in_errors() {
        for (hello, name) in [
            (&b"GET / HTTP/1.1\r\n"[..], "HTTP"),
            (&[0x16, 0x03, 0x01, 0x02, 0x00, 0x01][..], "TLS"),
            (&b"SSH-2.0-OpenSSH"[..], "SSH"),
        ] {
            let error = take_front(&mut buffer(hello), 100 << 20).expect_err("not a frame");
            assert!(error.to_string().contains(name), "{error}");
        }
    }

    #[test]
    fn buffers_grow_with_the_received_bytes_not_with_the_announced_size() {
        let promised = 90_000_000;
        assert_eq!(room_for(promised, 1000, 0), UNCOUNTED_BYTES);
        assert_eq!(room_for(promised, UNCOUNTED_BYTES, 0), 4 * UNCOUNTED_BYTES);
        assert_eq!(room_for(promised, 80_000_000, 0), promised);
        assert_eq!(room_for(300, 10, 0), 300);
    }

    #[test]
    fn after_a_large_frame_a_connection_gets_a_large_buffer() {
        assert_eq!(room_for(1_000_000, 10, 1_000_000), 1_000_000);
        assert_eq!(room_for(3_000_000, 10, 1_000_000), 1_000_000);
    }

    #[test]
    fn a_proven_size_outlasts_a_few_small_frames_but_not_many() {
        let mut proven = ProvenSize::default();
        proven.add(1_000_000);
        (0..10).for_each(|_| proven.add(100));
        assert_eq!(proven.bytes(), 1 << 20);
        (0..100).for_each(|_| proven.add(100));
        assert!(proven.bytes() <= UNCOUNTED_BYTES);
    }

    /// Any bytes in any pieces: frames contain the bytes between their sizes, and the buffer is no
    /// larger than the received bytes justify.
    #[test]
    fn damaged_streams() {
        let frame = |len: i32| [&len.to_be_bytes()[..], &vec![7; len as usize]].concat();
        let corpus = [frame(8), frame(40), frame(900), [frame(9), frame(10)].concat()];
        let mut seed = 0;
        ottla_system::testing::fuzz::fuzz(3000, &corpus, |bytes| {
            seed += 1;
            let random = ottla_system::sys::random::Random::from_seed(seed);
            let (mut buffer, mut rest, mut taken) = (BytesMut::new(), bytes, 0);
            loop {
                match take_front(&mut buffer, MAX) {
                    Err(_) => break,
                    Ok(Front::Frame(frame)) => {
                        assert_eq!(frame, bytes[taken + SIZE_BYTES..][..frame.len()]);
                        taken += SIZE_BYTES + frame.len();
                    }
                    Ok(Front::Partial(needed)) => {
                        assert!(needed > buffer.len() && needed <= SIZE_BYTES + MAX);
                        assert!(room_for(needed, buffer.len(), 0) > buffer.len());
                        if rest.is_empty() {
                            break;
                        }
                        let piece = 1 + random.below(rest.len() as u64) as usize;
                        buffer.extend_from_slice(&rest[..piece]);
                        rest = &rest[piece..];
                    }
                }
            }
        });
    }
}
