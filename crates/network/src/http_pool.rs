//! HTTP requests on connections that stay open: hyper-util's pool, on our own sockets and TLS.
//! Redirects are not followed, and the caller limits the time.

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

/// The read buffer of a connection.
const BUFFER_BYTES: usize = 256 << 10;
/// S3 closes connections that are idle for 20 s.
const MAX_IDLE: Duration = Duration::from_secs(15);
/// With proxy and TLS. The pool goes on opening a connection for which no request waits any more.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// A socket takes this much of a request even if the server does not read.
const SMALL_BODY_BYTES: u64 = 16 << 10;

type BoxError = Box<dyn Error + Send + Sync>;
type LoadTls = Box<dyn FnOnce() -> Result<ClientTls, String> + Send>;

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum HttpPoolError {
    /// Nothing was sent, because the connection, the proxy or TLS has failed.
    #[error("{0}")]
    Unreachable(String),
    /// The connection has ended, or the response is malformed.
    #[error("{0}")]
    Lost(String),
}

/// An HTTP proxy. HTTPS passes through it in a tunnel.
#[derive(Clone, Debug)]
pub struct HttpProxy {
    /// `http://HOST:PORT`, without a login.
    pub url: Uri,
    /// The header `Proxy-Authorization`.
    pub authorization: Option<HeaderValue>,
}

/// How a pool opens and keeps connections.
pub struct HttpPoolSettings {
    /// Called for the first HTTPS connection.
    pub load_tls: LoadTls,
    /// For all requests.
    pub proxy: Option<HttpProxy>,
    /// For the name lookup, and for each address.
    pub connect_timeout: Duration,
    /// For each server.
    pub max_idle_connections: usize,
}

/// Its clones share the connections, which are tasks of the runtime that has sent their first request.
#[derive(Clone, Debug)]
pub struct HttpPool {
    client: Client<Connector, UnsyncBoxBody<Bytes, BoxError>>,
    proxy_authorization: Option<HeaderValue>,
}

impl HttpPool {
    /// Opens no connection yet.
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

    /// Sends a request with a whole URL. Keep the head of the response until its body is read.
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
        // Within a tunnel, the header would reach the server.
        if let Some(login) = self.proxy_authorization.as_ref().filter(|_| is_plain(request.uri())) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login.clone());
        }
        // Lets the last request's connection return to the pool, and closed ones leave it.
        tokio::task::yield_now().await;
        let is_large = request.body().size_hint().lower() > SMALL_BODY_BYTES;
        let mut guard = CloseOnDrop { connection: Some(capture_connection(&mut request)) };
        let mut response =
            self.client.request(request).await.map_err(|error| match error.is_connect() {
                true => HttpPoolError::Unreachable(root_cause(&error)),
                false => HttpPoolError::Lost(root_cause(&error)),
            })?;
        // A server can refuse a request before it has read all of it. And after a server's error, a
        // load balancer may lead a new connection to another server.
        if is_large && !response.status().is_success() || response.status().is_server_error() {
            guard.remove_from_pool();
            response.extensions_mut().insert(Arc::new(guard));
        } else {
            guard.connection = None;
        }
        Ok(response)
    }
}

fn is_plain(url: &Uri) -> bool {
    url.scheme_str() == Some("http")
}

fn root_cause(error: &(dyn Error + 'static)) -> String {
    let cause = iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error);
    cause.downcast_ref().map_or_else(|| cause.to_string(), explain_io)
}

/// A request that was given up must neither go on nor keep its bytes. hyper alone would wait until
/// the server has read what is queued.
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
            let port = url.port_u16().unwrap_or_else(|| if is_plain(&url) { 80 } else { 443 });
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
        let tls = (!is_plain(&url)).then(|| LazyLock::force(&self.tls).as_ref()).transpose();
        let tls = tls.map_err(|reason| io::Error::other(reason.clone()))?;
        let socket = match &self.proxy {
            None => self.tcp.call(url.clone()).await?,
            Some(proxy) if tls.is_none() => self.tcp.call(proxy.url.clone()).await?,
            Some(proxy) => {
                let mut tunnel = Tunnel::new(proxy.url.clone(), self.tcp);
                if let Some(login) = &proxy.authorization {
                    tunnel = tunnel.with_auth(login.clone());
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
    /// A proxy reads the requests, so they need the whole URL.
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
