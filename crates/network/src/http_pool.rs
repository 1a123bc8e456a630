//! Sends HTTP requests over connections that stay open, using hyper-util's pool with our own sockets and
//! TLS. The pool does not follow redirects, and the caller must set a timeout for each request.

use std::error::Error;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Incoming};
use hyper::header::{HeaderValue, PROXY_AUTHORIZATION, USER_AGENT};
use hyper::http::Extensions;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper::{Request, Response, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{
    CaptureConnection, Connected, Connection, capture_connection,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use ottla_security::tls::{ClientTls, explain_io};
use ottla_system::sys::clock::within;
use tokio::net::TcpStream;
use tower_service::Service;

use super::client::{Pending, Socket, connect, encrypt};
use super::http_client::AGENT;

/// A connection's read buffer grows to at most this size.
const BUFFER_BYTES: usize = 256 << 10;
/// The pool drops a connection that is idle for this long, before S3 closes it after 20 s.
const MAX_IDLE: Duration = Duration::from_secs(15);
/// This limits the time to open a connection, including the proxy and TLS. The caller's timeout is not
/// enough, because the pool keeps opening a connection after its request has been dropped.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// A body up to this size fits into the socket's buffer, even if the server does not read it.
const SMALL_BODY_BYTES: u64 = 16 << 10;

type BoxError = Box<dyn Error + Send + Sync>;
type LoadTls = Box<dyn FnOnce() -> Result<ClientTls, String> + Send>;

/// An `HttpPoolError` says why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum HttpPoolError {
    /// Nothing was sent, because the connection, the proxy or TLS has failed.
    #[error("{0}")]
    Unreachable(String),
    /// The connection has ended, or the response is malformed.
    #[error("{0}")]
    Lost(String),
}

/// An `HttpProxy` forwards the requests of a pool. HTTPS requests pass through it in a CONNECT tunnel.
#[derive(Clone, Debug)]
pub struct HttpProxy {
    /// The URL has the form `http://HOST:PORT`, without credentials.
    pub url: Uri,
    /// This value is sent to the proxy in the `Proxy-Authorization` header.
    pub authorization: Option<HeaderValue>,
}

/// These settings say how a pool opens and keeps its connections.
pub struct HttpPoolSettings {
    /// The pool calls this function once, when it opens its first HTTPS connection.
    pub load_tls: LoadTls,
    /// If a proxy is set, all requests go through it.
    pub proxy: Option<HttpProxy>,
    /// This timeout applies to the DNS lookup, and again to each address that is tried.
    pub connect_timeout: Duration,
    /// The pool keeps at most this many idle connections to each server.
    pub max_idle_connections: usize,
}

/// An `HttpPool` sends HTTP requests and reuses their connections. Its clones share the connections. Each
/// connection runs as a task on the runtime that sent its first request.
#[derive(Clone, Debug)]
pub struct HttpPool {
    client: Client<Connector, UnsyncBoxBody<Bytes, BoxError>>,
    proxy_authorization: Option<HeaderValue>,
}

impl HttpPool {
    /// Creates an empty pool. Connections are opened when requests need them.
    pub fn new(settings: HttpPoolSettings) -> Self {
        let HttpPoolSettings { load_tls, proxy, connect_timeout, max_idle_connections } = settings;
        let proxy_authorization = proxy.as_ref().and_then(|proxy| proxy.authorization.clone());
        let tcp = TcpConnector { timeout: connect_timeout };
        let client = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(MAX_IDLE)
            .pool_max_idle_per_host(max_idle_connections)
            .http1_max_buf_size(BUFFER_BYTES)
            .build(Connector { tcp, proxy, tls: Arc::new(LazyLock::new(load_tls)) });
        Self { client, proxy_authorization }
    }

    /// Sends a request, which must have an absolute URL. Keep the response's head until you have read its
    /// body, because dropping the head can close the connection.
    pub fn send(
        &self,
        request: Request<impl Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static>,
    ) -> Pin<Box<dyn Future<Output = Result<Response<Incoming>, HttpPoolError>> + Send + '_>> {
        Box::pin(self.exchange(request.map(|body| body.map_err(Into::into).boxed_unsync())))
    }

    async fn exchange(
        &self,
        mut request: Request<UnsyncBoxBody<Bytes, BoxError>>,
    ) -> Result<Response<Incoming>, HttpPoolError> {
        request.headers_mut().entry(USER_AGENT).or_insert(AGENT);
        // With HTTPS, the header would pass through the tunnel and give the credentials to the server.
        if is_plain_http(request.uri())
            && let Some(credentials) = &self.proxy_authorization
        {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
        // Yielding lets the previous request's connection return to the pool, and closed ones leave it.
        tokio::task::yield_now().await;
        let is_large = request.body().size_hint().lower() > SMALL_BODY_BYTES;
        let mut guard = CloseOnDrop { connection: Some(capture_connection(&mut request)) };
        let mut response =
            self.client.request(request).await.map_err(|error| match error.is_connect() {
                true => HttpPoolError::Unreachable(root_cause(&error)),
                false => HttpPoolError::Lost(root_cause(&error)),
            })?;
        // The connection is not reused in two cases. A server can reject a large request before it has
        // read all of it. And after a 5xx status, a load balancer may give a new connection a better server.
        let may_be_unread = is_large && !response.status().is_success();
        if may_be_unread || response.status().is_server_error() {
            guard.remove_from_pool();
            response.extensions_mut().insert(Arc::new(guard));
        } else {
            guard.connection = None;
        }
        Ok(response)
    }
}

fn is_plain_http(url: &Uri) -> bool {
    url.scheme_str() == Some("http")
}

fn root_cause(error: &(dyn Error + 'static)) -> String {
    let cause = iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error);
    cause.downcast_ref().map_or_else(|| cause.to_string(), explain_io)
}

/// This guard closes the connection of an abandoned request, which stops the upload and frees its body.
/// Without it, hyper would wait until the server has read everything that is queued.
struct CloseOnDrop {
    connection: Option<CaptureConnection>,
}

impl CloseOnDrop {
    fn remove_from_pool(&self) -> Option<Arc<Cancellation>> {
        let metadata = self.connection.as_ref()?.connection_metadata();
        let connected = metadata.as_ref()?;
        connected.poison();
        let mut extras = Extensions::new();
        connected.get_extras(&mut extras);
        extras.remove()
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        if let Some(cancellation) = self.remove_from_pool() {
            cancellation.is_cancelled.store(true, Ordering::Release);
            cancellation.writer.wake();
        }
    }
}

/// [`CloseOnDrop`] sets this flag to make the next write to a [`PooledSocket`] fail.
#[derive(Default)]
struct Cancellation {
    is_cancelled: AtomicBool,
    writer: AtomicWaker,
}

#[derive(Clone, Copy)]
struct TcpConnector {
    timeout: Duration,
}

impl Service<Uri> for TcpConnector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = Pending<'static, Self::Response>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let timeout = self.timeout;
        Box::pin(async move {
            let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
            let port = url.port_u16().unwrap_or_else(|| if is_plain_http(&url) { 80 } else { 443 });
            connect(host, port, timeout).await.map(TokioIo::new)
        })
    }
}

#[derive(Clone)]
struct Connector {
    tcp: TcpConnector,
    proxy: Option<HttpProxy>,
    tls: Arc<LazyLock<Result<ClientTls, String>, LoadTls>>,
}

impl Connector {
    async fn open(mut self, url: Uri) -> io::Result<PooledSocket> {
        let tls = if is_plain_http(&url) {
            None
        } else {
            let loaded = LazyLock::force(&self.tls).as_ref();
            Some(loaded.map_err(|reason| io::Error::other(reason.clone()))?)
        };
        let socket = match &self.proxy {
            None => self.tcp.call(url.clone()).await?,
            Some(proxy) if tls.is_none() => self.tcp.call(proxy.url.clone()).await?,
            Some(proxy) => {
                let mut tunnel = Tunnel::new(proxy.url.clone(), self.tcp);
                if let Some(credentials) = &proxy.authorization {
                    tunnel = tunnel.with_auth(credentials.clone());
                }
                tunnel.call(url.clone()).await.map_err(io::Error::other)?
            }
        };
        let socket = encrypt(socket.into_inner(), url.host().unwrap_or_default(), tls).await?;
        Ok(PooledSocket {
            socket: TokioIo::new(socket),
            is_proxied: self.proxy.is_some() && tls.is_none(),
            cancellation: Arc::default(),
        })
    }
}

impl Service<Uri> for Connector {
    type Response = PooledSocket;
    type Error = io::Error;
    type Future = Pending<'static, PooledSocket>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let opening = within(OPEN_TIMEOUT, self.clone().open(url));
        Box::pin(async { opening.await.ok_or(io::ErrorKind::TimedOut)? })
    }
}

struct PooledSocket {
    socket: TokioIo<Box<dyn Socket>>,
    /// This is true if a proxy reads the requests, which then need an absolute URL.
    is_proxied: bool,
    cancellation: Arc<Cancellation>,
}

impl PooledSocket {
    fn writer(&mut self, cx: &Context<'_>) -> io::Result<Pin<&mut TokioIo<Box<dyn Socket>>>> {
        self.cancellation.writer.register(cx.waker());
        match self.cancellation.is_cancelled.load(Ordering::Acquire) {
            true => Err(io::ErrorKind::ConnectionAborted.into()),
            false => Ok(Pin::new(&mut self.socket)),
        }
    }
}

impl Connection for PooledSocket {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied).extra(Arc::clone(&self.cancellation))
    }
}

impl Read for PooledSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl Write for PooledSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer(cx)?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer(cx)?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer(cx)?.poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;
    use ottla_system::sys::clock::sleep;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn an_upload_that_the_server_does_not_read_frees_its_bytes() {
        for is_refused in [false, true] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let pool = HttpPool::new(HttpPoolSettings {
                load_tls: Box::new(|| unreachable!()),
                proxy: None,
                connect_timeout: OPEN_TIMEOUT,
                max_idle_connections: 1,
            });
            let bytes = Bytes::from(vec![0; 64 << 20]);
            let request = Request::put(format!("http://{}/", listener.local_addr().unwrap()));
            let mut upload = pool.send(request.body(Full::new(bytes.clone())).unwrap());
            let accept = async {
                let mut socket = listener.accept().await.unwrap().0;
                socket.read_u8().await.unwrap();
                socket
            };
            let mut socket = tokio::select! {
                biased;
                response = &mut upload => panic!("{response:?}"),
                socket = accept => socket,
            };
            if is_refused {
                socket.write_all(b"HTTP/1.1 403 No\r\ncontent-length: 0\r\n\r\n").await.unwrap();
                assert_eq!(upload.as_mut().await.unwrap().status(), 403);
            }
            drop(upload);
            let freed = async {
                while !bytes.is_unique() {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            assert!(within(OPEN_TIMEOUT, freed).await.is_some(), "{is_refused}");
        }
    }
}
