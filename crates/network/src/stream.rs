//! The bytes of an accepted connection.
//!
//! Only this file and `tls/` ask a socket whether it is readable or how much it holds. Under
//! encryption, neither says anything about the bytes of requests.

use std::future::poll_fn;
use std::io;
use std::os::fd::AsFd as _;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use tokio::io::{AsyncReadExt as _, Interest};
use tokio::net::TcpStream;

use super::tls::TlsStream;
use crate::sys::clock::sleep;
use crate::sys::os;

/// Interval between checks of a connection that is not read.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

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
    os::prepare_socket(socket.as_fd())?;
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

    /// As [`Self::read`], but appends to `buffer`. Calls `reserve` only when bytes have arrived, so
    /// that an idle connection needs no buffer.
    pub fn read_buf(
        &mut self,
        buffer: &mut BytesMut,
        reserve: impl Fn(&mut BytesMut),
    ) -> impl Future<Output = io::Result<usize>> {
        poll_fn(move |cx| {
            let read = match self {
                Self::Plaintext(socket) => {
                    ready!(socket.poll_read_ready(cx))?;
                    reserve(buffer);
                    pin!(socket.read_buf(buffer)).poll(cx)
                }
                Self::Tls(tls) => {
                    ready!(tls.poll_read_ready(cx))?;
                    reserve(buffer);
                    poll_decrypted(tls, cx, buffer)
                }
            };
            // The socket was not readable after all.
            if read.is_pending() && buffer.is_empty() {
                *buffer = BytesMut::new();
            }
            read
        })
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
            let unread = rustix::io::ioctl_fionread(self.socket()).unwrap_or(u64::MAX);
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

/// Fills at most the buffer's capacity.
fn poll_decrypted(
    tls: &mut TlsStream,
    cx: &mut Context<'_>,
    buffer: &mut BytesMut,
) -> Poll<io::Result<usize>> {
    let room = (buffer.capacity() - buffer.len()).max(1);
    tls.poll_read(cx, &mut buffer.limit(room))
}
