//! The bytes of an accepted connection.
//!
//! Only this file asks a socket whether it is readable or how much it holds. Under encryption,
//! neither says anything about the bytes of requests.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::pin::pin;
use std::task::ready;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, Interest};
use tokio::net::TcpStream;

use crate::sys::clock::sleep;
use crate::sys::os;

/// Interval between checks of a connection that is not read.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The transport of a connection. All its futures can be cancelled without losing bytes.
#[derive(Debug)]
pub enum Stream {
    /// TCP without encryption.
    Plaintext(TcpStream),
}

impl Stream {
    /// Takes an accepted, non-blocking socket. Call it on the runtime that will serve it.
    pub fn plaintext(socket: std::net::TcpStream) -> io::Result<Self> {
        os::prepare_socket(socket.as_fd())?;
        TcpStream::from_std(socket).map(Self::Plaintext)
    }

    /// Waits for bytes and returns their number; 0 at the end of the stream.
    pub async fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Self::Plaintext(socket) = self;
        loop {
            socket.readable().await?;
            match socket.try_read(into) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
        }
    }

    /// As [`Self::read`], but appends to `buffer`. Calls `reserve` only when bytes have arrived, so
    /// that an idle connection needs no buffer.
    pub fn read_buf(
        &mut self,
        buffer: &mut BytesMut,
        reserve: impl Fn(&mut BytesMut),
    ) -> impl Future<Output = io::Result<usize>> {
        let Self::Plaintext(socket) = self;
        poll_fn(move |cx| {
            ready!(socket.poll_read_ready(cx))?;
            reserve(buffer);
            let read = pin!(socket.read_buf(buffer)).poll(cx);
            // The socket was not readable after all.
            if read.is_pending() && buffer.is_empty() {
                *buffer = BytesMut::new();
            }
            read
        })
    }

    /// Ends when the client has closed the connection, or its sending half, with fewer than
    /// `missing` unread bytes. It reads nothing and checks periodically, because a socket with
    /// unread bytes is always readable.
    pub async fn closed_before(&self, missing: usize) -> io::Result<()> {
        let Self::Plaintext(socket) = self;
        loop {
            sleep(CHECK_INTERVAL).await;
            let ready = socket.ready(Interest::READABLE).await?;
            let unread = rustix::io::ioctl_fionread(socket).unwrap_or(u64::MAX);
            if ready.is_read_closed() && unread < missing as u64 {
                return Ok(());
            }
        }
    }

    /// Waits until a write that returned `WouldBlock` is worth repeating.
    pub fn writable(&mut self) -> impl Future<Output = io::Result<()>> {
        let Self::Plaintext(socket) = self;
        socket.writable()
    }

    /// Writes what fits without waiting. With `more`, the bytes may be held back for the next write.
    pub fn try_write_vectored(&mut self, slices: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
        let Self::Plaintext(socket) = self;
        socket.try_io(Interest::WRITABLE, || os::send(socket.as_fd(), slices, more))
    }

    /// False if the caller must read files and write their bytes.
    pub fn can_send_file(&self) -> bool {
        match self {
            Self::Plaintext(_) => os::can_send_file(),
        }
    }

    /// Sends what fits of a file range without copying it, if [`Self::can_send_file`].
    pub fn try_send_file(
        &mut self,
        file: BorrowedFd<'_>,
        position: u64,
        len: usize,
    ) -> io::Result<usize> {
        let Self::Plaintext(socket) = self;
        socket.try_io(Interest::WRITABLE, || os::send_file(socket.as_fd(), file, position, len))
    }
}
