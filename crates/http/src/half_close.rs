//! Serves one request on a connection, and tells a client that has left from one that has only closed
//! its side, as `nc` does.
//!
//! Both look the same until the server writes. All responses begin with the same bytes, so while a
//! response is not ready, these are sent one by one. A client that has left resets the connection at the
//! first byte, and the next write fails. That cancels its request.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::{Body as _, Bytes, Incoming};
use hyper::http::request;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use ottla_system::sys::clock::sleep;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::oneshot;

use super::Answer;

const RESPONSE_START: &[u8; 7] = b"HTTP/1.";
/// These are the pauses before the bytes of [`RESPONSE_START`], in milliseconds. Most responses are
/// ready before the first has passed.
const PAUSES_MS: [u64; 7] = [100, 50, 500, 2_000, 10_000, 30_000, 60_000];
/// So much input after the request is read and discarded. The rest stays unread.
const MAX_EXTRA_BYTES: u64 = 1 << 20;

/// A `RequestBody` is the body of a request. Once it is read or dropped, all further input is discarded.
#[derive(Debug)]
pub struct RequestBody {
    body: Incoming,
    _unread: Option<oneshot::Sender<()>>,
}

impl RequestBody {
    /// Returns the length that the request declares.
    pub fn declared_len(&self) -> Option<u64> {
        self.body.size_hint().exact()
    }

    /// Reads the whole body.
    ///
    /// # Errors
    ///
    /// Returns a status and a reason if the body is longer than `limit` bytes, or is incomplete.
    pub async fn read(self, limit: usize) -> Result<Bytes, (StatusCode, String)> {
        let Self { body, _unread } = self;
        match Limited::new(body, limit).collect().await {
            Ok(all) => Ok(all.to_bytes()),
            Err(error) if error.is::<LengthLimitError>() => Err((
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("The body can have at most {limit} bytes."),
            )),
            Err(_) => Err((StatusCode::BAD_REQUEST, "The body is incomplete.".to_owned())),
        }
    }
}

/// Answers one request with `respond`, or cancels that if the client leaves. Errors only concern the client.
pub async fn serve_request<F: Future<Output = Answer>>(
    mut server: http1::Builder,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    respond: impl Fn(request::Parts, RequestBody) -> F,
) {
    let connection = Arc::new(Mutex::new(Connection { stream, sent: 0 }));
    let [served, watched] =
        [Arc::clone(&connection), connection].map(|connection| Handle { connection, position: 0 });
    let (unread, is_read) = oneshot::channel();
    let unread = Mutex::new(Some(unread));
    let service = service_fn(move |request: Request<Incoming>| {
        let (head, body) = request.into_parts();
        let _unread = unread.lock().take().filter(|_| !body.is_end_stream());
        let answer = respond(head, RequestBody { body, _unread });
        async { Ok::<_, !>(answer.await) }
    });
    server.keep_alive(false).half_close(true);
    let departure = async {
        let _ = is_read.await;
        until_gone(watched).await;
    };
    tokio::select! {
        biased;
        _ = server.serve_connection(TokioIo::new(served), service) => {}
        () = departure => {}
    }
}

/// Returns when the client is known to have left.
async fn until_gone(mut stream: Handle<impl AsyncRead + AsyncWrite + Unpin>) {
    let mut extra = (&mut stream).take(MAX_EXTRA_BYTES);
    // A TLS client can close its side without a `close_notify`.
    let discarded = tokio::io::copy(&mut extra, &mut tokio::io::sink()).await;
    if discarded.is_err_and(|error| error.kind() != io::ErrorKind::UnexpectedEof) {
        return;
    }
    for (byte, pause) in RESPONSE_START.iter().zip(PAUSES_MS) {
        sleep(Duration::from_millis(pause)).await;
        if stream.write_all(&[*byte]).await.is_err() || stream.flush().await.is_err() {
            return;
        }
    }
    std::future::pending().await
}

struct Connection<S> {
    stream: S,
    /// This many bytes have been written to the stream.
    sent: usize,
}

/// A `Handle` is one of two users of a connection. Both write the response from its beginning, and each
/// skips what the other has sent already.
struct Handle<S> {
    connection: Arc<Mutex<Connection<S>>>,
    position: usize,
}

impl<S: AsyncRead + Unpin> AsyncRead for Handle<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection.lock().stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Handle<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { connection, position } = self.get_mut();
        let Connection { stream, sent } = &mut *connection.lock();
        let written = match *sent - *position {
            0 => ready!(Pin::new(stream).poll_write_vectored(cx, slices))?,
            skipped => skipped.min(slices.iter().map(|slice| slice.len()).sum()),
        };
        *position += written;
        *sent = (*sent).max(*position);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection.lock().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection.lock().stream).poll_shutdown(cx)
    }
}
