//! Requests to other nodes.
//!
//! [`NodeClient`] sends one request at a time over one connection, which it opens when it is needed,
//! and again after an error. Sockets are behind [`Transport`], so that a simulation can connect
//! nodes without a network. TLS and SASL are part of it: see [`SecureTransport`].
//!
//! The other node closes a connection that is idle for long, and loses all when it restarts. A
//! connection that is known to be closed is replaced before a request is sent. For one whose end has
//! not arrived yet, see `Recovery`.
//!
//! The tools and the web UI connect by the same steps: [`connect`], [`encrypt`] and [`handshake`].
//! They keep several requests in flight on a [`Framed`].

mod framed;
mod login_status;
#[cfg(any(test, feature = "testing"))]
pub mod mock;
mod pool;
mod secure;
mod socket;
mod tcp;
#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::{DecodeError, EncodeError, Message};
use ottla_system::sys::clock::within;
use ottla_types::Timestamp;

pub use self::framed::{Framed, FramingError};
pub use self::login_status::{LoginStatus, try_login};
pub use self::pool::NodeClients;
pub use self::secure::{HandshakeFailure, SecureTransport, Security};
pub use self::socket::{Socket, connect, encrypt};
pub use self::tcp::Tcp;
use crate::exchange::{Exchange, Handshake, HandshakeError, ResponseError};

/// An input or output of a connection in progress.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// Opens connections to other nodes.
pub trait Transport: Debug + Send + Sync + 'static {
    /// Connects to a host and port. A failed name lookup is [`io::ErrorKind::NotFound`].
    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>>;

    /// The addresses of a host, if all of them belong to this computer. Blocks for the name lookup.
    fn local_addresses(&self, _host: &str) -> Option<Vec<std::net::IpAddr>> {
        None
    }

    /// True if `host` names the computer from which `peer` has connected.
    fn leads_to(&self, _host: String, _peer: std::net::IpAddr) -> Pending<'static, bool> {
        Box::pin(async { Ok(false) })
    }
}

/// A connection that sends frames and returns their responses.
pub trait Channel: Send + Sync {
    /// Sends a frame with its length field, and returns the response without it. After an error,
    /// or when the future was dropped, the connection cannot be used any more.
    fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes>;

    /// Waits until the other side closes the connection, on which nothing was sent.
    fn closed(&mut self) -> Pending<'_, ()>;

    /// True if it is already known that the other side has closed this idle connection.
    fn is_closed(&mut self) -> bool {
        self.closed().as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }
}

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The node cannot be reached.
    #[error("cannot connect: {0}")]
    Unreachable(io::Error),
    /// TLS or the login has failed. That says nothing about the node's process.
    #[error("authentication failed: {0}")]
    Handshake(HandshakeFailure),
    /// The connection was lost. The node may have processed the request.
    #[error("the connection was lost: {0}")]
    Lost(io::Error),
    /// There was no response in time. The node may have processed the request.
    #[error("the request timed out")]
    TimedOut,
    /// The node does not support the request.
    #[error("the node does not support {0}")]
    Unsupported(&'static str),
    /// The request cannot be encoded in the node's version.
    #[error("Cannot encode the request: {0}")]
    Request(#[from] EncodeError),
    /// The response is invalid.
    #[error(transparent)]
    Response(#[from] ResponseError),
}

impl From<DecodeError> for CallError {
    fn from(error: DecodeError) -> Self {
        Self::Response(error.into())
    }
}

impl From<HandshakeError> for CallError {
    fn from(error: HandshakeError) -> Self {
        match error {
            HandshakeError::Request(error) => Self::Request(error),
            HandshakeError::Response(error) => Self::Response(error),
            HandshakeError::Login(cause) => Self::Handshake(HandshakeFailure(cause)),
        }
    }
}

/// How a request gets past a kept connection that has ended unnoticed, as when the other computer has
/// restarted. Once a request is sent, it is unknown whether the node has processed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recovery {
    /// The request is idempotent: it is sent once more, on a new connection.
    Resend,
    /// An ApiVersions tests the connection first, and the request is sent only once.
    Probe,
    /// The request is too frequent for a probe, and its sender retries by its own rules.
    ByCaller,
}

impl Recovery {
    fn of<Q: Message>() -> Self {
        match Q::KEY.and_then(Api::from_key) {
            Some(
                Api::AddPartitionsToTxn
                | Api::BeginQuorumEpoch
                | Api::BrokerHeartbeat
                | Api::DescribeQuorum
                | Api::EndQuorumEpoch
                | Api::FetchSnapshot
                | Api::ListOffsets
                | Api::ReadShareGroupState
                | Api::ReadShareGroupStateSummary
                | Api::Vote
                | Api::WriteShareGroupState,
            ) => Self::Resend,
            Some(Api::Fetch | Api::WriteTxnMarkers) => Self::ByCaller,
            _ => Self::Probe,
        }
    }
}

/// Sends requests to one node, one after another.
#[derive(Debug)]
pub struct NodeClient {
    transport: Arc<dyn Transport>,
    client_id: String,
    host: String,
    port: u16,
    timeout: Duration,
    open: Option<Open>,
    connections: u64,
}

struct Open {
    channel: Box<dyn Channel>,
    exchange: Exchange,
}

impl Debug for Open {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Open").field("exchange", &self.exchange).finish_non_exhaustive()
    }
}

impl Open {
    async fn call<Q: Message, R: Message>(
        &mut self,
        newest: Option<i16>,
        request: &Q,
    ) -> Result<R, CallError> {
        let unsupported = || CallError::Unsupported(name::<Q>());
        let version = self.exchange.version::<Q>().ok_or_else(unsupported)?;
        let version = newest.map_or(version, |newest| newest.min(version));
        let frame = self.exchange.request(version, request)?;
        let frame = self.channel.exchange(frame).await.map_err(CallError::Lost)?;
        let mut body = self.exchange.response::<Q>(version, frame)?;
        Ok(R::decode(&mut body, version)?)
    }

    /// Whether a kept connection can be used for a request.
    async fn is_usable(&mut self, recovery: Recovery) -> bool {
        !self.channel.is_closed() && (recovery != Recovery::Probe || self.probe().await.is_ok())
    }

    async fn probe(&mut self) -> Result<(), CallError> {
        let version = self.exchange.version::<ApiVersionsRequest>().unwrap_or(0);
        let request = self.exchange.ask_versions(version)?;
        let response = self.channel.exchange(request).await.map_err(CallError::Lost)?;
        self.exchange.response::<ApiVersionsRequest>(version, response)?;
        Ok(())
    }
}

impl NodeClient {
    /// A client that connects with its first request. `timeout` limits each request, including the
    /// time to connect.
    pub fn new(
        transport: Arc<dyn Transport>,
        client_id: String,
        host: String,
        port: u16,
        timeout: Duration,
    ) -> Self {
        Self { transport, client_id, host, port, timeout, open: None, connections: 0 }
    }

    /// The number of connections so far. Two responses come from the same process if it has not
    /// changed between them.
    pub fn connections(&self) -> u64 {
        self.connections
    }

    /// The version that a request would have on the open connection.
    pub fn version<Q: Message>(&self) -> Option<i16> {
        self.open.as_ref()?.exchange.version::<Q>()
    }

    /// Sends a request in the newest version that both sides support, but at most `newest`, and
    /// returns the response. The next request after an error opens a new connection.
    pub async fn call<Q: Message, R: Message>(
        &mut self,
        newest: Option<i16>,
        request: &Q,
    ) -> Result<R, CallError> {
        // The connection is put back only after success: a late response must not be taken for that
        // of the next request.
        let (kept, recovery) = (self.open.take(), Recovery::of::<Q>());
        let exchanged = within(self.timeout, async {
            let was_connected = kept.is_some();
            if let Some(mut open) = kept
                && open.is_usable(recovery).await
            {
                match open.call(newest, request).await {
                    Err(CallError::Lost(_)) if recovery == Recovery::Resend => {}
                    result => return result.map(|response| (response, open)),
                }
            }
            let mut open = self.connect().await.map_err(|error| match error {
                CallError::Unreachable(error) if was_connected => CallError::Lost(error),
                error => error,
            })?;
            Ok((open.call(newest, request).await?, open))
        });
        let (response, open) = exchanged.await.unwrap_or(Err(CallError::TimedOut))?;
        self.open = Some(open);
        Ok(response)
    }

    /// Connects again, and returns what the node supports.
    pub async fn versions(&mut self) -> Result<&ApiVersionsResponse, CallError> {
        let connected = within(self.timeout, self.connect()).await;
        let open = self.open.insert(connected.unwrap_or(Err(CallError::TimedOut))?);
        Ok(open.exchange.versions())
    }

    async fn connect(&mut self) -> Result<Open, CallError> {
        let connecting = self.transport.connect(self.host.clone(), self.port);
        let mut channel = connecting.await.map_err(|error| {
            error.downcast().map_or_else(CallError::Unreachable, CallError::Handshake)
        })?;
        let mut exchange = Exchange::new(self.client_id.clone());
        let started = Handshake::start(&mut exchange, None);
        // The transport has logged in, so the time does not matter.
        handshake(&mut *channel, &mut exchange, started, Duration::MAX, &|| Timestamp::NONE)
            .await?;
        self.connections += 1;
        Ok(Open { channel, exchange })
    }
}

/// Runs a handshake to its end. `timeout` limits each of its requests; `now` is the wall clock.
pub async fn handshake(
    channel: &mut dyn Channel,
    exchange: &mut Exchange,
    started: Result<(Handshake, Bytes), HandshakeError>,
    timeout: Duration,
    now: &(dyn Fn() -> Timestamp + Sync),
) -> Result<(), CallError> {
    let (mut handshake, first) = started?;
    let mut next = Some(first);
    while let Some(request) = next {
        let response = within(timeout, channel.exchange(request)).await;
        let response = response.ok_or(CallError::TimedOut)?.map_err(CallError::Lost)?;
        next = handshake.advance(exchange, response, now())?;
    }
    Ok(())
}

fn name<Q: Message>() -> &'static str {
    Q::KEY.and_then(Api::from_key).map_or(Q::NAME, Api::name)
}
