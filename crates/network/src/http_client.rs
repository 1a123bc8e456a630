//! A single HTTP request on a connection of its own, as for a health check; `http_pool` is for many.
//! Redirects are not followed, and the caller limits the time.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{HeaderValue, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use ottla_security::tls::{ClientTls, explain_io};
use tokio::net::TcpStream;

use super::client::{connect, encrypt};

/// Common web firewalls refuse requests without a `User-Agent`.
pub(super) const AGENT: HeaderValue =
    HeaderValue::from_static(concat!("ottla/", env!("CARGO_PKG_VERSION")));

/// Why there is no complete response. The texts quote nothing of it.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The path or a header is invalid.
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    /// Nothing was sent, because the connection or TLS has failed.
    #[error("{}", explain_io(.0))]
    Unreachable(#[from] io::Error),
    /// The connection has ended, or the response is malformed.
    #[error(transparent)]
    Lost(#[from] hyper::Error),
    /// The body exceeds the limit. This is the status, and the body up to the limit.
    #[error("the response is above {} bytes", .1.len())]
    TooLong(StatusCode, Bytes),
}

/// A client of one server.
#[derive(Clone, Copy, Debug)]
pub struct HttpClient<'a> {
    /// A name or an address; one of IPv6 may be in brackets.
    pub host: &'a str,
    /// The server's port.
    pub port: u16,
    /// For HTTPS.
    pub tls: Option<&'a ClientTls>,
    /// The limit for the body of a response.
    pub max_body_bytes: usize,
}

impl HttpClient<'_> {
    /// Sends a request, whose `head` has the path and `Host`. Returns the status and the body.
    pub async fn send(self, head: Builder, body: Bytes) -> Result<(StatusCode, Bytes), HttpError> {
        let request = head.header(USER_AGENT, AGENT).body(body)?;
        let socket = connect(self.host.trim_matches(['[', ']']), self.port, Duration::MAX).await?;
        let response = self.exchange(socket, request).await?;
        Ok((response.status(), response.into_body()))
    }

    /// Sends a request as it is, on a new connection to the server.
    pub async fn exchange(
        self,
        socket: TcpStream,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, HttpError> {
        let request = request.map(Full::new);
        let socket = encrypt(socket, self.host, self.tls).await?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await?;
        let response =
            async { read_response(sender.send_request(request).await?, self.max_body_bytes).await };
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
}

/// Reads the whole body of a response.
pub async fn read_response(
    response: Response<Incoming>,
    max_body_bytes: usize,
) -> Result<Response<Bytes>, HttpError> {
    let (head, mut incoming) = response.into_parts();
    let mut body = Vec::new();
    while let Some(frame) = incoming.frame().await {
        body.extend_from_slice(&frame?.into_data().unwrap_or_default());
        if body.len() > max_body_bytes {
            body.truncate(max_body_bytes);
            return Err(HttpError::TooLong(head.status, body.into()));
        }
    }
    Ok(Response::from_parts(head, body.into()))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    async fn get(response: &str) -> Result<(StatusCode, Bytes), HttpError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let serve = async {
            let (mut socket, mut head) = (listener.accept().await.unwrap().0, Vec::new());
            while !head.ends_with(b"\r\n\r\n") {
                head.push(socket.read_u8().await.unwrap());
            }
            socket.write_all(response.as_bytes()).await.unwrap();
        };
        let client = HttpClient { host: "127.0.0.1", port, tls: None, max_body_bytes: 4 };
        tokio::join!(client.send(Builder::new(), Bytes::new()), serve).0
    }

    #[tokio::test]
    async fn only_a_whole_body_within_the_limit_is_a_response() {
        let (status, body) = get("HTTP/1.1 302 Found\r\nlocation: /a\r\n\r\n1234").await.unwrap();
        assert_eq!((status, &*body), (StatusCode::FOUND, &b"1234"[..]));
        let long = get("HTTP/1.1 200 OK\r\n\r\n12345").await;
        assert_matches!(long, Err(HttpError::TooLong(StatusCode::OK, start)) if start == "1234");
        let cut = get("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\n12").await;
        assert_matches!(cut, Err(HttpError::Lost(_)), "{cut:?}");
    }
}
