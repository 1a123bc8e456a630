//! Connections to a listener with TLS, SASL or both.
//!
//! A channel is handed out when it is authenticated, and counts as closed shortly before its session
//! expires, so that its client opens another one. After a failed handshake, the next ones with that
//! address wait, and the cause is logged once.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_security::sasl::ClientLogin;
use ottla_security::tls;
use ottla_security::tls::ClientTls;
use ottla_system::sys::clock::{Clock, sleep};
use ottla_types::{HostPort, SortedMap};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tracing::{info, warn};

use super::{CallError, Channel, Framed, Pending, Transport, connect, encrypt, handshake};
use crate::TokenRefresher;
use crate::exchange::{Exchange, Handshake};

/// Pauses after failed handshakes; the defaults of Kafka's `reconnect.backoff.ms` and its maximum.
const BACKOFF: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(1);
/// The failures of an address are forgotten when it has not been tried for so long.
const FAILURE_RETENTION: Duration = Duration::from_secs(600);

/// The cause of a handshake without a response.
const ENDED: &str = "the connection ended during the handshake; the node has stopped, or its \
                     listener has another security protocol";

/// What a client needs to connect to a listener. The default is PLAINTEXT.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// For SSL and SASL_SSL.
    pub tls: Option<Arc<ClientTls>>,
    /// For SASL_PLAINTEXT and SASL_SSL.
    pub login: Option<ClientLogin>,
    /// Renews the token of `login`.
    pub tokens: TokenRefresher,
}

/// The error of [`Transport::connect`] after the other side has accepted the connection.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct HandshakeFailure(pub String);

impl HandshakeFailure {
    /// False if the connection has only ended, as it does when the other node stops.
    pub fn is_refusal(&self) -> bool {
        self.0 != ENDED
    }
}

/// Opens authenticated connections over TCP.
#[derive(Clone, Debug)]
pub struct SecureTransport(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// For the log.
    listener: String,
    security: Result<Security, String>,
    clock: Arc<dyn Clock>,
    failures: Mutex<SortedMap<(String, u16), Failure>>,
}

#[derive(Debug, Default)]
struct Failure {
    cause: String,
    backoff: Duration,
    retry_at: Duration,
}

impl SecureTransport {
    /// A transport to the listeners with this name. If `security` is an error, each connection fails
    /// with it.
    pub fn new(listener: &str, security: Result<Security, String>, clock: Arc<dyn Clock>) -> Self {
        if let Ok(Security { login: Some(login), tokens, .. }) = &security {
            tokens.start(login);
        }
        let (listener, failures) = (listener.to_owned(), Mutex::default());
        Self(Arc::new(Shared { listener, security, clock, failures }))
    }

    /// The address and cause of the newest refusal, among the addresses whose last login has failed.
    pub fn last_refusal(&self) -> Option<String> {
        let failures = self.0.failures.lock();
        let refusals = failures.iter().filter(|(_, failure)| failure.cause != ENDED);
        let ((host, port), failure) = refusals.max_by_key(|(_, failure)| failure.retry_at)?;
        Some(format!("{}: {}", HostPort(host, *port), failure.cause))
    }

    /// Its credentials, if they can be used.
    pub fn security(&self) -> Option<&Security> {
        self.0.security.as_ref().ok()
    }
}

impl Transport for SecureTransport {
    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>> {
        let (shared, address) = (Arc::clone(&self.0), (host, port));
        Box::pin(async move {
            let retry_at = shared.failures.lock().get(&address).map(|failure| failure.retry_at);
            if let Some(retry_at) = retry_at {
                sleep(retry_at.saturating_sub(shared.clock.monotonic())).await;
            }
            let socket = connect(&address.0, port, Duration::MAX).await?;
            let result = shared.handshake(&address.0, socket).await;
            shared.record(address, result.as_ref().err());
            result.map_err(|cause| io::Error::other(HandshakeFailure(cause)))
        })
    }
}

impl Shared {
    async fn handshake(&self, host: &str, socket: TcpStream) -> Result<Box<dyn Channel>, String> {
        let Security { tls, login, tokens } = self.security.as_ref().map_err(Clone::clone)?;
        if let Some(login) = login {
            tokens.ready(login).await.map_err(|error| error.to_string())?;
        }
        let socket = encrypt(socket, host, tls.as_deref()).await;
        let mut channel = Box::new(Framed::new(socket.map_err(|error| explain(&error))?));
        // Also without SASL: in TLS 1.3, only a read shows that a certificate was refused.
        let (start, mut exchange) = (self.clock.monotonic(), Exchange::new("ottla".to_owned()));
        let started = Handshake::start(&mut exchange, login.clone());
        let now = || self.clock.wall();
        match handshake(&mut *channel, &mut exchange, started, Duration::MAX, &now).await {
            Ok(()) => {}
            Err(CallError::Lost(error)) => return Err(explain(&error)),
            Err(CallError::Handshake(failure)) => return Err(failure.0),
            Err(error) => return Err(error.to_string()),
        }
        let Some(usable_for) = exchange.usable_for() else { return Ok(channel) };
        let (ends, clock) = (start.saturating_add(usable_for), Arc::clone(&self.clock));
        Ok(Box::new(Session { channel, ends, clock }))
    }

    fn record(&self, address: (String, u16), cause: Option<&String>) {
        let (mut failures, now) = (self.failures.lock(), self.clock.monotonic());
        let (before, listener, peer) =
            (failures.remove(&address), &self.listener, HostPort(&address.0, address.1));
        let Some(cause) = cause else {
            if before.is_some() {
                info!("Authentication with listener {listener} at {peer} succeeds now");
            }
            return;
        };
        let before = before.unwrap_or_default();
        if before.cause != *cause {
            warn!("Authentication with listener {listener} at {peer} failed: {cause}");
        }
        let backoff = (before.backoff * 2).clamp(*BACKOFF.start(), *BACKOFF.end());
        failures.retain(|_, failure| now < failure.retry_at + FAILURE_RETENTION);
        failures
            .insert(address, Failure { cause: cause.clone(), backoff, retry_at: now + backoff });
    }
}

fn explain(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::InvalidData => tls::explain_io(error),
        _ => ENDED.to_owned(),
    }
}

/// A channel whose login expires.
struct Session {
    channel: Box<dyn Channel>,
    ends: Duration,
    clock: Arc<dyn Clock>,
}

impl Channel for Session {
    fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes> {
        self.channel.exchange(frame)
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        self.channel.closed()
    }

    fn is_closed(&mut self) -> bool {
        self.clock.monotonic() >= self.ends || self.channel.is_closed()
    }
}
