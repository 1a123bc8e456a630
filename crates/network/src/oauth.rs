//! HTTP requests to an OAuth provider, for its keys and for tokens.
//!
//! Redirects are not followed, because only the operator's list says which URLs may be used. Errors
//! quote nothing of a response.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::http::request::Builder;
use hyper::{Method, Request, Uri};
use ottla_security::sasl::{ClientLogin, Endpoint, LoginError, MAX_DOCUMENT_BYTES, TokenRequest};
use ottla_security::tls::ClientTls;
use ottla_system::sys::clock::{wall_now, within};
use ottla_system::sys::tasks::blocking;

use super::{HttpClient, HttpError};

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
    let port = url.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
    let tls = if is_plain { None } else { Some(load_tls(endpoint.clone()).await?) };
    let client = HttpClient { host, port, tls: tls.as_ref(), max_body_bytes: MAX_DOCUMENT_BYTES };
    match client.send(head, body.into()).await {
        Ok((status, body)) => Ok((status.as_u16(), body)),
        Err(HttpError::Request(_)) => Err(MALFORMED.to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

async fn load_tls(endpoint: Endpoint) -> Result<ClientTls, String> {
    let loaded = blocking(move || ClientTls::new(&|key| endpoint.tls_setting(key))).await;
    loaded.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
