//! The bytes of an accepted connection.
//!
//! Only this file and `tls/` ask a socket whether it is readable or how much it holds. Under
//! encryption, neither says anything about the bytes of requests.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use ottla_system::sys::clock::sleep;
use ottla_system::sys::os;
use tokio::io::{AsyncReadExt as _, Interest};
use tokio::net::TcpStream;

use super::frame::UNCOUNTED_BYTES;
use super::tls::TlsStream;

/// Interval between checks of a connection that is not read.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Size of the buffer for the first bytes after an idle time.
pub const READ_ROOM: usize = 16 * 1024;

/// The sizes of buffers that are used again. The larger one takes a request with a few of Java's batches
/// in one read.
const SPARE_SIZES: [usize; 2] = [READ_ROOM, UNCOUNTED_BYTES];

thread_local! {
    /// An empty buffer of each size, for the next connection of this thread that has something to read.
    static SPARES: [Cell<Option<BytesMut>>; 2] = const { [Cell::new(None), Cell::new(None)] };
}

/// The transport of a connection. All its futures can be cancelled without losing bytes.
/// `outgoing.rs` writes to it.
#[derive(Debug)]
pub enum Stream {
    /// TCP without encryption.
    Plaintext(TcpStream),
    /// TLS after its handshake.
    Tls(Box<TlsStream>),
}

/// Takes an accepted, non-blocking socket. Call it on the runtime that will serve it.
pub fn register(socket: std::net::TcpStream) -> io::Result<TcpStream> {
    os::prepare_socket(&socket)?;
    TcpStream::from_std(socket)
}

impl Stream {
    /// A stream without encryption; see [`register`].
    pub fn plaintext(socket: std::net::TcpStream) -> io::Result<Self> {
        register(socket).map(Self::Plaintext)
    }

    /// Waits for bytes and returns their number; 0 at the end of the stream.
    pub async fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let socket = match self {
            Self::Plaintext(socket) => socket,
            Self::Tls(tls) => return poll_fn(|cx| tls.poll_read(cx, &mut &mut *into)).await,
        };
        loop {
            socket.readable().await?;
            match socket.try_read(into) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
        }
    }

    /// As [`Self::read`], if the client is about to send enough to fill `into`. Bytes may stay in
    /// the socket for a moment.
    pub async fn read_expected(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if let Self::Tls(tls) = self {
            tls.gather(into.len()).await?;
        }
        self.read(into).await
    }

    /// As [`Self::read`], but appends to `buffer`. Makes `room` bytes in all only when some have
    /// arrived, and leaves an empty buffer to other connections meanwhile, so that an idle one has none.
    pub fn poll_read_buf(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut BytesMut,
        room: usize,
    ) -> Poll<io::Result<usize>> {
        release_if_empty(buffer);
        ready!(match self {
            Self::Plaintext(socket) => socket.poll_read_ready(cx),
            Self::Tls(tls) => tls.poll_read_ready(cx),
        })?;
        if buffer.is_empty() {
            *buffer =
                SPARES.with(|it| it[usize::from(room > READ_ROOM)].take()).unwrap_or_default();
        }
        reserve(buffer, room);
        let read = match self {
            Self::Plaintext(socket) => pin!(socket.read_buf(buffer)).poll(cx),
            Self::Tls(tls) => poll_decrypted(tls, cx, buffer),
        };
        release_if_empty(buffer);
        read
    }

    /// The future for [`Self::poll_read_buf`].
    pub fn read_buf(
        &mut self,
        buffer: &mut BytesMut,
        room: usize,
    ) -> impl Future<Output = io::Result<usize>> {
        poll_fn(move |cx| self.poll_read_buf(cx, buffer, room))
    }

    /// Ends when the client has closed the connection, or its sending half, with fewer than
    /// `missing` unread bytes. It reads nothing and checks periodically, because a socket with
    /// unread bytes is always readable. Records of TLS count with their whole size.
    pub async fn closed_before(&self, mut missing: usize) -> io::Result<()> {
        if let Self::Tls(tls) = self {
            missing = missing.saturating_sub(tls.buffered());
            if tls.is_read_closed() && missing > 0 {
                return Ok(());
            }
        }
        loop {
            sleep(CHECK_INTERVAL).await;
            let ready = self.socket().ready(Interest::READABLE).await?;
            let unread = os::unread_bytes(self.socket()).unwrap_or(u64::MAX);
            if ready.is_read_closed() && unread < missing as u64 {
                return Ok(());
            }
        }
    }

    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plaintext(socket) => socket,
            Self::Tls(tls) => tls.socket(),
        }
    }
}

/// Prepares a buffer for a read, up to `room` bytes in total.
fn reserve(buffer: &mut BytesMut, room: usize) {
    if buffer.capacity() - buffer.len() < READ_ROOM.min(room.saturating_sub(buffer.len())).max(1) {
        buffer.reserve(room.saturating_sub(buffer.len()).max(1));
    }
}

/// Makes it the thread's spare buffer, unless a request still has a slice of it. One that has grown is
/// freed, or the next connection could hold all of it for a few bytes.
fn release_if_empty(buffer: &mut BytesMut) {
    if buffer.is_empty() {
        let mut released = std::mem::take(buffer);
        // Whatever is left of it, asking for all takes it back to its start.
        let size = SPARE_SIZES.iter().rposition(|size| released.try_reclaim(*size));
        if let Some(at) = size.filter(|at| released.capacity() == SPARE_SIZES[*at]) {
            SPARES.with(|it| it[at].set(Some(released)));
        }
    }
}

/// Fills at most the buffer's capacity.
fn poll_decrypted(
    tls: &mut TlsStream,
    cx: &mut Context<'_>,
    buffer: &mut BytesMut,
) -> Poll<io::Result<usize>> {
    let room = (buffer.capacity() - buffer.len()).max(1);
    tls.poll_read(cx, &mut buffer.limit(room))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a buffer of that size becomes the spare one after a request was read from it.
    fn is_kept(capacity: usize, is_in_use: bool) -> bool {
        let mut buffer = BytesMut::with_capacity(capacity);
        buffer.put_bytes(7, 2000);
        let _request = is_in_use.then_some(buffer.split_to(2000));
        release_if_empty(&mut buffer);
        assert_eq!(buffer.capacity(), 0);
        SPARES.with(|it| it.iter().find_map(Cell::take)).is_some_and(|it| it.capacity() == capacity)
    }

    #[test]
    fn only_an_unused_buffer_of_a_usual_size_is_kept() {
        assert!(is_kept(READ_ROOM, false));
        assert!(!is_kept(READ_ROOM, true));
        assert!(is_kept(UNCOUNTED_BYTES, false));
        assert!(!is_kept(2 * READ_ROOM, false));
        assert!(!is_kept(2 * UNCOUNTED_BYTES, false));
    }
}
