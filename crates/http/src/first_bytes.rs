//! Closes a connection without a response if its first bytes cannot begin an HTTP request.
//!
//! A Kafka client reads the first four bytes of a response as its size. For the text "HTTP", the Java
//! client would allocate 1.2 GB.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use hyper::Method;
use ottla_broker::log_limit::LogLimit;
use ottla_diagnostics::Diagnostics;
use ottla_diagnostics::hints::{HttpPortMistake, WrongProtocol};
use ottla_security::tls::ServerTls;
use ottla_system::sys::clock::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use tokio::net::TcpStream;
use tracing::info;

use super::login::Peer;
use super::{Started, Stream, TLS_HANDSHAKE, open};

/// This is enough for the first request of a Kafka client. Closing a socket with unread bytes would
/// reset the connection, which clients report as a network failure.
const BUFFER_BYTES: usize = 512;

/// As [`open`], but returns `None` unless an HTTP request follows the TLS handshake, if there is one.
pub(super) async fn open_http(
    tls: Option<&Arc<ServerTls>>,
    stream: TcpStream,
    address: SocketAddr,
    broker: Option<&Arc<Started>>,
) -> Option<(Box<dyn Stream>, Option<Peer>)> {
    let port = stream.local_addr().ok()?.port();
    let (stream, peer) = open(tls, stream, address).await?;
    let stream = require_http(stream, address, port, broker.map(Arc::as_ref)).await?;
    Some((Box::new(stream), peer))
}

/// Waits for the first bytes that `client` sends to `port`, and returns the whole stream if they can
/// begin an HTTP request. A mistake that is recognized becomes a hint of `broker`.
pub async fn require_http<S: AsyncRead + Unpin>(
    stream: S,
    client: SocketAddr,
    port: u16,
    broker: Option<&Started>,
) -> Option<BufReader<S>> {
    let mut stream = BufReader::with_capacity(BUFFER_BYTES, stream);
    let first = stream.fill_buf().await.ok()?;
    if can_begin_request(*first.first()?) {
        return Some(stream);
    }
    let protocol = protocol_of(first)?;
    report(HttpPortMistake { address: client.ip().to_canonical(), port, protocol }, broker);
    None
}

/// A request begins with its method, which may follow empty lines.
fn can_begin_request(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n') || Method::from_bytes(&[byte]).is_ok()
}

fn protocol_of(first: &[u8]) -> Option<WrongProtocol> {
    match first {
        // The size of the frame, the API key and the API version are all small numbers.
        [0, _, _, _, 0, _, 0, _, ..] => Some(WrongProtocol::Kafka),
        [TLS_HANDSHAKE, 3, ..] => Some(WrongProtocol::Tls),
        _ => None,
    }
}

/// A process without a running broker has no hints, so it only logs the mistake.
fn report(mistake: HttpPortMistake, broker: Option<&Started>) {
    static LOG_LIMIT: LazyLock<(Mutex<LogLimit>, Arc<dyn Clock>)> =
        LazyLock::new(|| (Mutex::default(), SystemClock::shared()));
    if let Some(broker) = broker {
        if let Some(hints) = &Diagnostics::of(&broker.parts).hints {
            hints.explain_http_port(mistake);
        }
    } else if mistake.protocol == WrongProtocol::Kafka {
        let (limit, clock) = &*LOG_LIMIT;
        let line = mistake.to_string();
        let admitted = limit.lock().admit(&line, clock.monotonic());
        if let Some(omitted) = admitted {
            info!(target: "ottla::hints", "Hint: {line}{omitted}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_method_or_an_empty_line_begins_a_request() {
        assert!(b"GPg\r\n".iter().copied().all(can_begin_request));
        assert!(!b"\0\x16 {\xff".iter().copied().any(can_begin_request));
    }

    #[test]
    fn other_binary_protocols_are_not_taken_for_kafka() {
        assert_eq!(protocol_of(b"\0\0\0\x1c\0\x12\0\x04\0\0"), Some(WrongProtocol::Kafka));
        assert_eq!(protocol_of(b"\x16\x03\x01\x02\0"), Some(WrongProtocol::Tls));
        assert_eq!(protocol_of(b"\0\0\0\x08\x04\xd2\x16\x2f"), None, "this is PostgreSQL");
    }
}
