//! The connections to a store, on the broker's own HTTP and TLS.
//!
//! A request ends when it stalls, and a response has a maximum size. Of an error only its code is passed
//! on, because servers repeat keys and signatures in the rest.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{HOST, HeaderValue, RANGE, USER_AGENT};
use hyper::{Method, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use crate::network::client::{connect, encrypt};
use crate::progress::{Progress, WatchedBody};
use crate::security::tls::{ClientTls, explain_io};
use crate::sys::clock::{Clock, SystemClock, within};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response that is not a range of an object.
const MAX_DOCUMENT_BYTES: usize = 1 << 20;
/// How much of an error is searched for its code.
const MAX_ERROR_BYTES: usize = 16 << 10;
/// The read buffer of a connection.
const BUFFER_BYTES: usize = 256 << 10;
const MAX_IDLE_CONNECTIONS: usize = 16;
/// S3 closes connections that are idle for 20 s.
const MAX_IDLE: Duration = Duration::from_secs(15);

#[derive(Debug)]
struct Connection {
    /// Scheme, host and port.
    origin: String,
    sender: SendRequest<WatchedBody>,
    task: AbortHandle,
    idle_since: Duration,
}

impl Drop for Connection {
    /// A request that was given up must neither go on nor keep its bytes.
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Clone, Debug)]
pub struct Connections {
    checks_certificate: bool,
    timeout: Option<Duration>,
    clock: Arc<dyn Clock>,
    tls: Arc<OnceLock<Result<ClientTls, String>>>,
    idle: Arc<Mutex<Vec<Connection>>>,
}

pub fn failure(kind: HttpErrorKind, reason: impl ToString) -> HttpError {
    HttpError::new_boxed(kind, reason.to_string().into())
}

/// The texts of the XML elements with this name.
pub fn elements<'x>(xml: &'x str, name: &str) -> Vec<&'x str> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(&open).skip(1).filter_map(|rest| Some(rest.split_once(&close)?.0)).collect()
}

fn range_len(request: &HttpRequest) -> Option<usize> {
    let range = request.headers().get(RANGE)?.to_str().ok()?.strip_prefix("bytes=")?;
    let (first, last) = range.split_once('-')?;
    (last.parse::<usize>().ok()? + 1).checked_sub(first.parse().ok()?)
}

impl Connections {
    pub fn new(checks_certificate: bool, timeout: Option<Duration>) -> Self {
        Self {
            checks_certificate,
            timeout,
            clock: SystemClock::shared(),
            tls: Arc::default(),
            idle: Arc::default(),
        }
    }

    pub async fn send(&self, request: HttpRequest) -> Result<Response<Bytes>, HttpError> {
        let may_fail_late = request.method() == Method::POST;
        let progress = Progress::default();
        let exchange = progress.watch(self.exchange(request, &progress));
        let response = within(self.timeout.unwrap_or(Duration::MAX), exchange).await.flatten();
        let response = response.ok_or_else(|| failure(HttpErrorKind::Timeout, "timed out"))??;
        let status = response.status();
        if status.is_success() && !may_fail_late {
            return Ok(response);
        }
        let text = String::from_utf8_lossy(response.body());
        // The status of CompleteMultipartUpload is sent before its result is known.
        if status.is_success() && !text.contains("<Error") {
            return Ok(response);
        }
        // Unlike keys and signatures, codes are words.
        let is_code = |code: &&str| {
            let small = code.bytes().filter(u8::is_ascii_lowercase).count();
            code.len() < 64
                && 2 * small >= code.len()
                && code.bytes().all(|it| it.is_ascii_alphanumeric())
        };
        let code = elements(&text, "Code").into_iter().find(is_code).unwrap_or_default().to_owned();
        if status.is_success() {
            return Err(failure(
                HttpErrorKind::Interrupted,
                format!("the store has failed: {code}"),
            ));
        }
        // For a missing bucket, or from another server, a deletion must not count as done.
        if status == StatusCode::NOT_FOUND
            && !["NoSuchKey", "NoSuchUpload", "BlobNotFound"].contains(&&*code)
        {
            return Err(failure(HttpErrorKind::Unknown, format!("{status} {code}")));
        }
        Ok(response.map(|_| code.into()))
    }

    async fn exchange(
        &self,
        mut request: HttpRequest,
        progress: &Progress,
    ) -> Result<Response<Bytes>, HttpError> {
        let wanted = range_len(&request).unwrap_or(MAX_DOCUMENT_BYTES);
        let uri = std::mem::take(request.uri_mut());
        let host = uri.authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok());
        let host =
            host.ok_or_else(|| failure(HttpErrorKind::InvalidRequest, "the URL has no host"))?;
        *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        request.headers_mut().entry(HOST).or_insert(host);
        let agent = HeaderValue::from_static(concat!("ottla/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().entry(USER_AGENT).or_insert(agent);
        let mut connection =
            self.connection(&uri).await.map_err(|it| failure(HttpErrorKind::Connect, it))?;
        let response = connection.sender.send_request(request.map(|body| progress.of(body))).await;
        let (head, mut incoming) =
            response.map_err(|it| failure(HttpErrorKind::Request, it))?.into_parts();
        let max_bytes = if head.status.is_success() { wanted } else { MAX_ERROR_BYTES };
        let announced = hyper::body::Body::size_hint(&incoming).exact().unwrap_or(u64::MAX);
        let mut body = Vec::with_capacity(announced.min(max_bytes as u64) as usize);
        while let Some(frame) = incoming.frame().await {
            let frame = frame.map_err(|error| failure(HttpErrorKind::Interrupted, error))?;
            let data = frame.into_data().unwrap_or_default();
            progress.report();
            if body.len() + data.len() > max_bytes {
                if !head.status.is_success() {
                    body.extend_from_slice(&data[..max_bytes - body.len()]);
                    break;
                }
                return Err(failure(
                    HttpErrorKind::Decode,
                    "the response is longer than requested",
                ));
            }
            body.extend_from_slice(&data);
        }
        let mut idle = self.idle.lock();
        // A server can refuse a request before it has read all of it.
        if idle.len() < MAX_IDLE_CONNECTIONS && head.status.is_success() {
            connection.idle_since = self.clock.monotonic();
            idle.push(connection);
        }
        Ok(Response::from_parts(head, body.into()))
    }

    async fn connection(&self, uri: &Uri) -> Result<Connection, String> {
        let (host, is_secure) = (uri.host().unwrap_or_default(), uri.scheme_str() != Some("http"));
        let port = uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let origin = format!("{}://{host}:{port}", uri.scheme_str().unwrap_or_default());
        while let Some(mut connection) = self.take_idle(&origin) {
            if connection.sender.ready().await.is_ok() {
                return Ok(connection);
            }
        }
        let tls = is_secure.then(|| self.tls()).transpose()?;
        let socket = async {
            encrypt(connect(host.trim_matches(['[', ']']), port, CONNECT_TIMEOUT).await?, host, tls)
                .await
        };
        let socket = TokioIo::new(socket.await.map_err(|error| explain_io(&error))?);
        let opened = http1::Builder::new().max_buf_size(BUFFER_BYTES).handshake(socket).await;
        let (sender, driver) = opened.map_err(|error| error.to_string())?;
        Ok(Connection {
            origin,
            sender,
            task: tokio::spawn(driver).abort_handle(),
            idle_since: Duration::ZERO,
        })
    }

    fn take_idle(&self, origin: &str) -> Option<Connection> {
        let (mut idle, now) = (self.idle.lock(), self.clock.monotonic());
        idle.retain(|connection| now < connection.idle_since + MAX_IDLE);
        let newest = idle.iter().rposition(|connection| connection.origin == origin)?;
        Some(idle.remove(newest))
    }

    /// Trusts the system's CAs, which are read at the first use.
    fn tls(&self) -> Result<&ClientTls, &String> {
        let load = || {
            let tls = ClientTls::new(&|_| None).map_err(|error| error.to_string())?;
            Ok(if self.checks_certificate { tls } else { tls.without_verification() })
        };
        self.tls.get_or_init(load).as_ref()
    }
}

impl HttpService for Connections {
    fn call<'s, 'f>(
        &'s self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'f>>
    where
        's: 'f,
    {
        Box::pin(async move { Ok(self.send(request).await?.map(Into::into)) })
    }
}

impl HttpConnector for Connections {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
