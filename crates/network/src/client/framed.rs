//! Sends frames and reads their responses, on a socket with or without TLS.
//!
//! A follower receives all records this way. So a response is read with one system call if it has
//! arrived, into the memory of the one before it.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_system::sys::clock::{Clock, SystemClock};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite as _};

use super::{Channel, Pending, Socket};
use crate::exchange::{USES_TLS, is_tls_alert};
use crate::frame::{COPIED, SIZE_BYTES, room_for};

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

/// The cause of an `InvalidData` error, if the other side does not speak Kafka's protocol.
#[derive(Debug, thiserror::Error)]
pub enum FramingError {
    /// The size field exceeds the limit.
    #[error("a response of {0} bytes is too long")]
    TooLong(u32),
    /// Bytes follow the response to the only request.
    #[error("the node has sent more than the response")]
    Excess,
}

impl From<FramingError> for io::Error {
    fn from(error: FramingError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// A [`Channel`] on a socket. With [`Self::poll_send`] and [`Self::poll_receive`], it has several
/// requests in flight; their responses arrive in the same order.
pub struct Framed {
    socket: Box<dyn Socket>,
    responses: ResponseReader,
    clock: Arc<dyn Clock>,
    last_response: Option<Duration>,
    has_progressed: bool,
}

impl Framed {
    /// A channel on which nothing was sent yet.
    pub fn new(socket: Box<dyn Socket>) -> Self {
        let (responses, clock) = (ResponseReader::default(), SystemClock::shared());
        Self { socket, responses, clock, last_response: None, has_progressed: false }
    }

    /// Sends the pieces of a frame with its length field, and removes what the socket takes. The next frame
    /// must wait until this is ready.
    pub fn poll_send(&mut self, cx: &mut Context<'_>, frame: &mut [Bytes]) -> Poll<io::Result<()>> {
        while let Some(first) = frame.iter().position(|piece| !piece.is_empty()) {
            let socket = Pin::new(&mut self.socket);
            let mut count = ready!(match &frame[first..] {
                [only] => socket.poll_write(cx, only),
                pieces => {
                    let slices = Vec::from_iter(pieces.iter().map(|it| io::IoSlice::new(it)));
                    socket.poll_write_vectored(cx, &slices)
                }
            })?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            for piece in &mut frame[first..] {
                let sent = count.min(piece.len());
                bytes::Buf::advance(piece, sent);
                count -= sent;
            }
            self.has_progressed = true;
        }
        // TLS accepts bytes before the socket does.
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    /// The next response without its length field.
    pub fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let before = self.responses.buffer.len();
        let response = self.responses.poll_read(cx, &mut self.socket);
        self.has_progressed |= response.is_ready() || self.responses.buffer.len() > before;
        response
    }

    /// True if bytes were sent or received since the last call.
    pub fn take_progress(&mut self) -> bool {
        std::mem::take(&mut self.has_progressed)
    }
}

impl Channel for Framed {
    fn exchange(&mut self, mut frame: Bytes) -> Pending<'_, Bytes> {
        Box::pin(async move {
            let sent = poll_fn(|cx| self.poll_send(cx, std::slice::from_mut(&mut frame))).await;
            let response = poll_fn(|cx| self.responses.poll_only(cx, &mut self.socket)).await;
            // If the other side has closed the connection with an alert, only the read says why.
            if !response.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
                sent?;
            }
            self.last_response = response.is_ok().then(|| self.clock.monotonic());
            response
        })
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        match self.socket.tcp() {
            Some(tcp) => Box::pin(async move { tcp.read_u8().await.map(|_| ()) }),
            None => Box::pin(std::future::pending()),
        }
    }

    /// With TLS, what arrives on an idle connection is the alert that closes it.
    fn is_closed(&mut self) -> bool {
        if self.last_response.is_some_and(|time| self.clock.monotonic() < time + RECENT) {
            return false;
        }
        // Ask the system: the runtime that owns the socket may not have seen the event yet.
        let Some(tcp) = self.socket.tcp() else { return false };
        let peeked = socket2::SockRef::from(&*tcp).peek(&mut [MaybeUninit::uninit()]);
        !peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}

#[derive(Debug, Default)]
struct ResponseReader {
    /// What has arrived of the next responses.
    buffer: BytesMut,
    /// The buffer of the last response. It is reused if its receiver has dropped all slices.
    last: Bytes,
    /// The size of recent responses. It follows smaller ones slowly.
    expected: usize,
}

impl ResponseReader {
    /// The next response without its size field.
    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> Poll<io::Result<Bytes>> {
        if self.buffer.capacity() == 0 {
            self.buffer = self.take_buffer();
        }
        loop {
            let size = self.buffer.first_chunk().copied().map(u32::from_be_bytes);
            if let Some(size) = size {
                if size > MAX_RESPONSE_BYTES {
                    return Poll::Ready(Err(FramingError::TooLong(size).into()));
                }
                let (needed, arrived) = (SIZE_BYTES + size as usize, self.buffer.len());
                if arrived >= needed {
                    return Poll::Ready(Ok(self.finish(needed)));
                }
                // The buffer grows as bytes arrive, independent of the announced size. A read that
                // leaves a byte free shows that the socket is empty, which saves the next one.
                self.buffer.reserve(room_for(needed, arrived, self.expected) + 1 - arrived);
            }
            let read = ready!(pin!(stream.read_buf(&mut self.buffer)).poll(cx));
            if !matches!(read, Ok(1..)) {
                return Poll::Ready(Err(incomplete(size, read.err())));
            }
        }
    }

    /// The response to the only request in flight.
    fn poll_only(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> Poll<io::Result<Bytes>> {
        let response = ready!(self.poll_read(cx, stream))?;
        Poll::Ready(if self.buffer.is_empty() {
            Ok(response)
        } else {
            Err(FramingError::Excess.into())
        })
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

    /// Removes the first response, which has `len` bytes with its size field.
    fn finish(&mut self, len: usize) -> Bytes {
        let mut buffer = std::mem::take(&mut self.buffer);
        // A copy, because a slice would keep the buffer from being reused.
        self.buffer.extend_from_slice(&buffer[len..]);
        buffer.truncate(len);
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

/// Why a response of this size has ended early.
fn incomplete(size: Option<u32>, error: Option<io::Error>) -> io::Error {
    if size.is_some_and(is_tls_alert) {
        return io::Error::new(io::ErrorKind::InvalidData, USES_TLS);
    }
    // A process that ends sends no TLS alert. rustls describes that as an error of the programmer.
    let error = error.filter(|error| error.kind() != io::ErrorKind::UnexpectedEof);
    error.unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    fn framed(body: &[u8]) -> Vec<u8> {
        [&(body.len() as u32).to_be_bytes(), body].concat()
    }

    impl ResponseReader {
        async fn read(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
            poll_fn(|cx| self.poll_only(cx, stream)).await
        }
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
    async fn responses_to_requests_in_flight_are_separated() {
        let random = Random::from_seed(36);
        let body = |at| vec![at as u8; random.below(1 << (1 + random.below(15))) as usize];
        let bodies: Vec<_> = (0..200).map(body).collect();
        let all: Vec<_> = bodies.iter().flat_map(|body| framed(body)).collect();
        for piece in [3, 100, 5000, all.len()] {
            let (near, mut far) = tokio::io::duplex(piece);
            let mut channel = Framed::new(Box::new(near));
            let receive = async {
                for body in &bodies {
                    assert_eq!(poll_fn(|cx| channel.poll_receive(cx)).await.unwrap(), body);
                }
            };
            tokio::join!(far.write_all(&all), receive).0.unwrap();
        }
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
