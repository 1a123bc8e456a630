//! Lets a client get its response although it has closed its side of the connection, as `nc` does.
//!
//! hyper cancels a request when it reads the end of the stream. That is right for a request that waits,
//! because its client has probably given up. But a request that can be answered at once must not be
//! cancelled on its way to the worker's thread.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Stream;

/// A connection that does not report the end of its input while `is_end_hidden` is true. Whoever clears
/// that flag must wake the task that reads.
pub(super) struct HiddenEnd<'a> {
    pub stream: Box<dyn Stream>,
    pub is_end_hidden: &'a AtomicBool,
}

impl AsyncRead for HiddenEnd<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
        let has_ended = match &read {
            Ok(()) => buffer.filled().len() == filled,
            // A TLS client has closed its socket without a `close_notify`.
            Err(error) => error.kind() == io::ErrorKind::UnexpectedEof,
        };
        if has_ended && self.is_end_hidden.load(Ordering::Relaxed) {
            return Poll::Pending;
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for HiddenEnd<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
