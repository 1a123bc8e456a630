//! The connections to a store, on the broker's own HTTP and TLS.
//!
//! A request ends when it stalls, and a response has a maximum size. Of an error only its code is passed
//! on, because servers repeat keys and signatures in the rest.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::header::{HOST, HeaderValue, RANGE};
use hyper::{Method, Response, StatusCode};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use ottla_network::{HttpPool, HttpPoolError, HttpPoolSettings};
use ottla_security::tls::ClientTls;
use ottla_system::sys::clock::within;

use crate::progress::Progress;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response that is not a range of an object.
const MAX_DOCUMENT_BYTES: usize = 1 << 20;
/// How much of an error is searched for its code.
const MAX_ERROR_BYTES: usize = 16 << 10;
const MAX_IDLE_CONNECTIONS: usize = 16;

#[derive(Clone, Debug)]
pub struct Connections {
    pool: HttpPool,
    timeout: Option<Duration>,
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
        // It trusts the system's CAs.
        let load_tls = Box::new(move || {
            let tls = ClientTls::new(&|_| None).map_err(|error| error.to_string())?;
            Ok(if checks_certificate { tls } else { tls.without_verification() })
        });
        let pool = HttpPool::new(HttpPoolSettings {
            load_tls,
            proxy: None,
            connect_timeout: CONNECT_TIMEOUT,
            max_idle_connections: MAX_IDLE_CONNECTIONS,
        });
        Self { pool, timeout }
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
        let host = request.uri().authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok());
        let host =
            host.ok_or_else(|| failure(HttpErrorKind::InvalidRequest, "the URL has no host"))?;
        request.headers_mut().entry(HOST).or_insert(host);
        let response = self.pool.send(request.map(|body| progress.of(body))).await;
        let response = response.map_err(|error| match error {
            HttpPoolError::Unreachable(reason) => failure(HttpErrorKind::Connect, reason),
            HttpPoolError::Lost(reason) => failure(HttpErrorKind::Request, reason),
        });
        let (head, mut incoming) = response?.into_parts();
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
        Ok(Response::from_parts(head, body.into()))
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
