//! Sends a frame and reads its response, on a socket with or without TLS.
//!
//! A follower receives all records this way. So a response is read with one system call if it has
//! arrived, into the memory of the one before it.

use std::io;
use std::mem::MaybeUninit;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use super::{Channel, Pending};
use crate::exchange::{USES_TLS, is_tls_alert};
use crate::frame::{COPIED, SIZE_BYTES, room_for};
use crate::sys::clock::{Clock, SystemClock};

/// Maximum size of a response.
const MAX_RESPONSE_BYTES: u32 = 1 << 30;

/// Memory reserved for a response before it arrives, if recent ones were small.
const MIN_BUFFER_BYTES: usize = 4 << 10;

/// Larger buffers are not reused. `replica.fetch.response.max.bytes` is 10 MiB by default.
const MAX_BUFFER_BYTES: usize = 16 << 20;

/// A buffer is freed when it is so many times larger than recent responses.
const MAX_EXCESS: usize = 4;

/// For so long after a response, a connection counts as open without a system call.
const RECENT: Duration = Duration::from_millis(1);

/// A stream on a socket.
pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Sync {
    fn socket(&mut self) -> &mut TcpStream;
}

impl Socket for TcpStream {
    fn socket(&mut self) -> &mut TcpStream {
        self
    }
}

impl Socket for TlsStream<TcpStream> {
    fn socket(&mut self) -> &mut TcpStream {
        self.get_mut().0
    }
}

/// A [`Channel`] on a socket.
pub(super) struct Framed<S> {
    stream: S,
    responses: ResponseReader,
    clock: Arc<dyn Clock>,
    last_response: Option<Duration>,
}

impl<S: Socket> Framed<S> {
    pub(super) fn new(stream: S) -> Self {
        let (responses, clock) = (ResponseReader::default(), SystemClock::shared());
        Self { stream, responses, clock, last_response: None }
    }
}

impl<S: Socket> Channel for Framed<S> {
    fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes> {
        Box::pin(async move {
            self.stream.write_all(&frame).await?;
            self.stream.flush().await?;
            let response = self.responses.read(&mut self.stream).await?;
            self.last_response = Some(self.clock.monotonic());
            Ok(response)
        })
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        Box::pin(async move { self.stream.socket().read_u8().await.map(|_| ()) })
    }

    /// With TLS, what arrives on an idle connection is the alert that closes it.
    fn is_closed(&mut self) -> bool {
        if self.last_response.is_some_and(|time| self.clock.monotonic() < time + RECENT) {
            return false;
        }
        // Ask the system: the runtime that owns the socket may not have seen the event yet.
        let socket = socket2::SockRef::from(&*self.stream.socket());
        let peeked = socket.peek(&mut [MaybeUninit::uninit()]);
        !peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}

/// Reads responses, of which only one is under way at a time.
#[derive(Debug, Default)]
struct ResponseReader {
    /// The buffer of the last response. It is reused if its receiver has dropped all slices.
    last: Bytes,
    /// The size of recent responses. It follows smaller ones slowly.
    expected: usize,
}

impl ResponseReader {
    /// The next response without its size field.
    async fn read(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
        let mut buffer = self.take_buffer();
        let mut size = None;
        loop {
            let read = stream.read_buf(&mut buffer).await;
            if !matches!(read, Ok(1..)) {
                return Err(incomplete(size, read.err()));
            }
            size = buffer.first_chunk().copied().map(u32::from_be_bytes);
            let Some(size) = size else { continue };
            if size > MAX_RESPONSE_BYTES {
                return Err(invalid(format!("a response of {size} bytes is too long")));
            }
            let needed = SIZE_BYTES + size as usize;
            if buffer.len() == needed {
                return Ok(self.finish(buffer));
            }
            if buffer.len() > needed {
                return Err(invalid("the node has sent more than the response".to_owned()));
            }
            // The buffer grows as bytes arrive, independent of the announced size. A read that
            // leaves a byte free shows that the socket is empty, which saves the next one.
            let room = room_for(needed, buffer.len(), self.expected) + 1;
            buffer.reserve(room - buffer.len());
        }
    }

    fn take_buffer(&mut self) -> BytesMut {
        let room = MIN_BUFFER_BYTES.max(self.expected);
        match std::mem::take(&mut self.last).try_into_mut() {
            Ok(mut buffer)
                if (MIN_BUFFER_BYTES..=MAX_EXCESS * room).contains(&buffer.capacity()) =>
            {
                buffer.clear();
                buffer
            }
            _ => BytesMut::with_capacity(MIN_BUFFER_BYTES),
        }
    }

    fn finish(&mut self, buffer: BytesMut) -> Bytes {
        self.expected = buffer.len().max(self.expected - self.expected / 8).min(MAX_BUFFER_BYTES);
        let is_kept = buffer.capacity() <= MAX_BUFFER_BYTES;
        let frame = buffer.freeze();
        let response = match frame.len() {
            ..=COPIED => Bytes::copy_from_slice(&frame[SIZE_BYTES..]),
            _ => frame.slice(SIZE_BYTES..),
        };
        if is_kept {
            self.last = frame;
        }
        response
    }
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Why a response of this size has ended early.
fn incomplete(size: Option<u32>, error: Option<io::Error>) -> io::Error {
    if size.is_some_and(is_tls_alert) {
        return invalid(USES_TLS.to_owned());
    }
    // A process that ends sends no TLS alert. rustls describes that as an error of the programmer.
    let error = error.filter(|error| error.kind() != io::ErrorKind::UnexpectedEof);
    error.unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::random::Random;

    fn framed(body: &[u8]) -> Vec<u8> {
        [&(body.len() as u32).to_be_bytes(), body].concat()
    }

    async fn read(reader: &mut ResponseReader, body: &[u8]) -> Bytes {
        reader.read(&mut &*framed(body)).await.unwrap()
    }

    #[tokio::test]
    async fn responses_of_any_size_arrive_in_any_pieces() {
        let random = Random::from_seed(26);
        let (mut reader, mut kept) = (ResponseReader::default(), Vec::new());
        for round in 0..200 {
            let len = random.below(1 << (1 + random.below(18))) as usize;
            let body: Vec<_> = (round..round + len).map(|at| (at % 251) as u8).collect();
            let frame = framed(&body);
            let (first, rest) = frame.split_at(random.below(8).min(len as u64) as usize);
            let (second, third) = rest.split_at(random.below(rest.len() as u64) as usize);
            let response = reader.read(&mut first.chain(second).chain(third)).await.unwrap();
            assert_eq!(response, body);
            if random.below(3) == 0 {
                kept.push((response, body));
            }
        }
        assert!(kept.iter().all(|(response, body)| response == body));
    }

    #[tokio::test]
    async fn a_large_buffer_is_reused_until_responses_are_small() {
        let mut reader = ResponseReader::default();
        let first = read(&mut reader, &[1; 200_000]).await.as_ptr();
        read(&mut reader, &[2; 10]).await;
        assert_eq!(read(&mut reader, &[3; 150_000]).await.as_ptr(), first);
        for _ in 0..50 {
            read(&mut reader, &[4; 10]).await;
        }
        assert_eq!(reader.take_buffer().capacity(), MIN_BUFFER_BYTES);
    }

    #[tokio::test]
    async fn invalid_responses_are_explained() {
        for (bytes, expected) in [
            (&[][..], "unexpected end of file"),
            (&[0, 0], "unexpected end of file"),
            (&[0x3f, 0xff, 0xff, 0xff, 1], "unexpected end of file"),
            (b"HTTP/1.1 400", "a response of 1213486160 bytes is too long"),
            (&[0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x0a], USES_TLS),
            (&[0, 0, 0, 1, 7, 7], "the node has sent more than the response"),
        ] {
            let error = ResponseReader::default().read(&mut &*bytes).await.unwrap_err();
            assert_eq!(error.to_string(), expected);
        }
    }
}
