//! TLS on accepted connections: the handshake, and the stream after it.
//!
//! Records are encrypted and decrypted in two buffers of the thread, several for each system call.
//! A connection keeps only the bytes that are left over, so an idle one has no buffer.

mod handshake;
mod session;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::fmt;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, BufMut, BytesMut};
use ottla_system::sys::clock::within;
use ottla_system::sys::os;
use tokio::io::{AsyncRead as _, Interest, ReadBuf};
use tokio::net::TcpStream;

pub use self::handshake::TlsAcceptor;
use self::session::Session;

/// Maximum number of plain bytes for one system call. They and their records fit in the
/// processor's cache.
const BATCH_BYTES: usize = 128 * 1024;

/// Maximum size of a record.
const RECORD_BYTES: usize = 16 * 1024 + 256 + 5;

/// Maximum number of bytes that a read lets the socket gather. None is decrypted meanwhile.
const GATHERED_BYTES: usize = 512 * 1024;

/// Maximum time for that.
const GATHER_TIMEOUT: Duration = Duration::from_millis(4);

/// Maximum number of bytes between two attempts to gather.
const MAX_BACKOFF_BYTES: usize = 64 << 20;

thread_local! {
    static BUFFERS: RefCell<Buffers> = RefCell::new(Buffers {
        plain: vec![0; BATCH_BYTES],
        records: vec![0; BATCH_BYTES + RECORD_BYTES],
    });
}

struct Buffers {
    plain: Vec<u8>,
    records: Vec<u8>,
}

/// A connection after its handshake. All its futures can be cancelled without losing bytes.
pub struct TlsStream {
    socket: TcpStream,
    session: Session,
    /// Number of plain bytes that are read before [`Self::gather`] waits again.
    backoff_left: usize,
    /// Its value after the next wait that does not pay.
    next_backoff: usize,
}

impl TlsStream {
    fn new(socket: TcpStream, session: Session) -> Self {
        Self { socket, session, backoff_left: 0, next_backoff: GATHERED_BYTES }
    }

    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// At least the number of plain bytes that were taken from the socket and not read yet.
    pub fn buffered(&self) -> usize {
        self.session.plain.len() + self.session.incoming.len()
    }

    /// True after the client's `close_notify`: it sends nothing more, but may still read.
    pub fn is_read_closed(&self) -> bool {
        self.session.is_read_closed
    }

    /// Ready when [`Self::poll_read`] may find bytes.
    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.session.plain.is_empty() && !self.is_read_closed() {
            return self.socket.poll_read_ready(cx);
        }
        Poll::Ready(Ok(()))
    }

    /// Waits briefly for the next `expected` plain bytes, which the client must be about to send.
    /// Clients write each record by itself, and waking for it costs more than decrypting it.
    ///
    /// Backs off if little has come. A client with a small buffer may be waiting for an
    /// acknowledgement, which the kernel delays until the socket is read.
    pub async fn gather(&mut self, expected: usize) -> io::Result<()> {
        // Records are larger than their plain bytes, so at least this many are still to come.
        let missing = expected.saturating_sub(self.buffered()).min(GATHERED_BYTES);
        let is_ready = poll_fn(|cx| Poll::Ready(self.poll_read_ready(cx).is_ready()));
        if self.backoff_left > 0 || missing <= RECORD_BYTES || is_ready.await {
            return Ok(());
        }
        let is_in_time = self.wait_for(missing).await?;
        if os::unread_bytes(&self.socket)? >= BATCH_BYTES as u64 {
            // Its buffer is large, so a later timeout is likely just a pause of a busy client.
            self.next_backoff = RECORD_BYTES;
        } else if !is_in_time {
            self.backoff_left = self.next_backoff;
            self.next_backoff = (self.next_backoff * 4).min(MAX_BACKOFF_BYTES);
        } else if self.next_backoff > GATHERED_BYTES {
            self.next_backoff /= 2;
        }
        Ok(())
    }

    /// False if the `missing` bytes have not come in time.
    async fn wait_for(&self, missing: usize) -> io::Result<bool> {
        let Some(_mark) = LowWaterMark::set(&self.socket, missing) else { return Ok(false) };
        let ready = within(GATHER_TIMEOUT, poll_fn(|cx| self.poll_read_ready(cx))).await;
        Ok(ready.transpose()?.is_some())
    }

    /// Reads plain bytes and returns their number; 0 at the end of the stream. An end without
    /// `close_notify` is no error, because frames have sizes.
    pub fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        let wanted = into.remaining_mut();
        let len = wanted.min(self.session.plain.len());
        into.put_slice(&self.session.plain[..len]);
        consume(&mut self.session.plain, len);
        while wanted > 0 && into.remaining_mut() == wanted && !self.is_read_closed() {
            ready!(self.socket.poll_read_ready(cx))?;
            if ready!(BUFFERS.with_borrow_mut(|it| self.poll_records(cx, &mut it.records, into)))? {
                break;
            }
        }
        let read = wanted - into.remaining_mut();
        self.backoff_left = self.backoff_left.saturating_sub(read);
        Poll::Ready(Ok(read))
    }

    /// Reads from the socket once and decrypts all complete records; true at its end.
    fn poll_records(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
        into: &mut impl BufMut,
    ) -> Poll<io::Result<bool>> {
        // What does not fit into `into` stays with the connection: at most two records.
        let kept = self.session.incoming.len();
        let end = buffer.len().min(into.remaining_mut().saturating_add(kept + RECORD_BYTES));
        let mut unfilled = ReadBuf::new(&mut buffer[kept..end]);
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut unfilled))?;
        let read = unfilled.filled().len();
        buffer[..kept].copy_from_slice(&self.session.incoming);
        self.session.receive(&mut buffer[..kept + read], into).map_err(invalid)?;
        Poll::Ready(Ok(read == 0))
    }

    /// Encrypts the bytes that `fill` writes and counts, and sends what fits without waiting.
    /// [`Self::flush`] sends the rest. `remaining` is the number of bytes that the caller has.
    pub fn write_with(
        &mut self,
        remaining: usize,
        fill: impl FnOnce(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        BUFFERS.with_borrow_mut(|Buffers { plain, records }| {
            let len = fill(plain)?;
            if len == 0 {
                return Ok(0);
            }
            let encrypted = self.session.encrypt(&plain[..len], records)?;
            let records = &records[..encrypted];
            let more = len < remaining;
            let sent = if self.is_flushed() { try_send(&self.socket, records, more)? } else { 0 };
            self.session.unsent.extend_from_slice(&records[sent..]);
            Ok(len)
        })
    }

    pub fn is_flushed(&self) -> bool {
        self.session.unsent.is_empty()
    }

    /// Sends the records that did not fit. Fails if the client reads nothing for `timeout`.
    pub async fn flush(&mut self, timeout: Duration) -> io::Result<()> {
        flush(&self.socket, &mut self.session.unsent, timeout).await
    }
}

/// Sends `close_notify` if that needs no waiting: OpenSSL reports an end without it as an error.
impl Drop for TlsStream {
    fn drop(&mut self) {
        let mut record = [0; 128];
        if self.is_flushed()
            && let Some(len) = self.session.close(&mut record)
        {
            let _ = os::send(&self.socket, &[IoSlice::new(&record[..len])], false);
        }
    }
}

impl fmt::Debug for TlsStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsStream").field("socket", &self.socket).finish_non_exhaustive()
    }
}

/// While it exists, a socket is readable only with enough bytes.
struct LowWaterMark<'a>(&'a TcpStream);

impl<'a> LowWaterMark<'a> {
    fn set(socket: &'a TcpStream, bytes: usize) -> Option<Self> {
        os::set_low_water_mark(socket, bytes).then(|| Self(socket))
    }
}

impl Drop for LowWaterMark<'_> {
    fn drop(&mut self) {
        os::set_low_water_mark(self.0, 1);
    }
}

async fn flush(socket: &TcpStream, unsent: &mut BytesMut, timeout: Duration) -> io::Result<()> {
    while !unsent.is_empty() {
        match try_send(socket, unsent, false)? {
            0 => within(timeout, socket.writable()).await.ok_or(io::ErrorKind::TimedOut)??,
            sent => consume(unsent, sent),
        }
    }
    Ok(())
}

/// 0 if the socket is full.
fn try_send(socket: &TcpStream, bytes: &[u8], more: bool) -> io::Result<usize> {
    let send = || os::send(socket, &[IoSlice::new(bytes)], more);
    match socket.try_io(Interest::WRITABLE, send) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
        Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(0),
        sent => sent,
    }
}

/// Removes the first bytes of a buffer, and frees it with the last ones.
fn consume(buffer: &mut BytesMut, len: usize) {
    if len < buffer.len() {
        buffer.advance(len);
    } else {
        *buffer = BytesMut::new();
    }
}

fn invalid(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
