//! HTTP requests to an OAuth provider, for its keys and for tokens.
//!
//! Redirects are not followed, because only the operator's list says which URLs may be used. Errors
//! quote nothing of a response.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Method, Request, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::security::sasl::{ClientLogin, Endpoint, LoginError, MAX_DOCUMENT_BYTES, TokenRequest};
use crate::security::tls::{self, ClientTls};
use crate::sys::clock::{wall_now, within};
use crate::sys::tasks::blocking;

/// The status and body of a response.
type Response = (u16, Bytes);

/// Asks the token endpoint, and gives the token to `login`.
pub(super) async fn fetch_token(
    login: &ClientLogin,
    request: TokenRequest,
) -> Result<(), LoginError> {
    let TokenRequest { endpoint, authorization, form, timeout, .. } = request;
    let head = Request::builder()
        .method(Method::POST)
        .header(AUTHORIZATION, authorization)
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    match request_within(&endpoint, head, form, timeout).await {
        Ok((status, body)) => login.token_received(status, &body, wall_now().0),
        Err(reason) => Err(LoginError(format!("cannot get a token from {endpoint}: {reason}"))),
    }
}

/// Sends a GET request.
pub(super) async fn get(endpoint: &Endpoint, timeout: Duration) -> Result<Response, String> {
    request_within(endpoint, Request::builder(), String::new(), timeout).await
}

async fn request_within(
    endpoint: &Endpoint,
    head: Builder,
    body: String,
    timeout: Duration,
) -> Result<Response, String> {
    let response = within(timeout, request(endpoint, head, body)).await;
    response.ok_or_else(|| format!("no response within {timeout:?}"))?
}

async fn request(endpoint: &Endpoint, head: Builder, body: String) -> Result<Response, String> {
    const MALFORMED: &str = "the URL is malformed";
    let url: Uri = endpoint.url().parse().map_err(|_| MALFORMED)?;
    let (host, is_plain) = (url.host().ok_or(MALFORMED)?, url.scheme_str() == Some("http"));
    let authority = url.port_u16().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    let head = head.uri(url.path_and_query().map_or("/", |path| path.as_str()));
    let head = head.header(HOST, authority).header(ACCEPT, "application/json");
    // Common web firewalls refuse requests without it.
    let head = head.header(USER_AGENT, concat!("ottla/", env!("CARGO_PKG_VERSION")));
    let request = head.body(Full::from(body)).map_err(|_| MALFORMED)?;
    let port = url.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
    let socket = TcpStream::connect((host.trim_matches(['[', ']']), port)).await;
    let socket = socket.map_err(|error| error.to_string())?;
    if is_plain {
        return send(socket, request).await;
    }
    let endpoint = endpoint.clone();
    let client = blocking(move || ClientTls::new(&|key| endpoint.tls_setting(key))).await;
    let client = client.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    let name = tls::server_name(host).map_err(|error| error.to_string())?;
    let stream = TlsConnector::from(client.config()).connect(name, socket).await;
    send(stream.map_err(|error| tls::explain_io(&error))?, request).await
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
) -> Result<Response, String> {
    let connected = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = connected.map_err(|error| error.to_string())?;
    let response = async {
        let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
        let status = response.status().as_u16();
        match Limited::new(response.into_body(), MAX_DOCUMENT_BYTES).collect().await {
            Ok(body) => Ok((status, body.to_bytes())),
            Err(_) => {
                Err(format!("the response is incomplete, or above {MAX_DOCUMENT_BYTES} bytes"))
            }
        }
    };
    let drive = async {
        // Its error also ends the response, which can still have bytes to read.
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        response = response => response,
        never = drive => never,
    }
}
