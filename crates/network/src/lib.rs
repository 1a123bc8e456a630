//! Sockets: accepts connections, splits their bytes into frames, passes each frame to the
//! dispatcher, and sends the responses in the order of the requests.
//!
//! A request runs on the task that read it, because passing it to another thread takes longer than
//! most requests. While a request waits, for records or followers, the next one of the same
//! connection is not started; Kafka also guarantees that requests of one connection take effect in
//! order. This limits memory: a connection has one frame and its response in memory, a client that
//! does not read its responses is not read from, and large frames share a [`Budget`]: one for the
//! broker, and one for the controller.
//!
//! The server does not know what requests mean: the dispatcher is a function that it is given.
//! [`client`] sends requests to other nodes.
//! Read [`Listener`] first, then `connection.rs`.

mod admission;
mod aliases;
mod authenticator;
mod binding;
mod budget;
pub mod client;
mod connection;
mod connection_rates;
pub mod exchange;
mod frame;
mod frame_buffers;
mod http_client;
pub mod http_limits;
mod http_pool;
mod jwks;
mod listener;
mod local;
mod login;
mod oauth;
mod outgoing;
mod peer_gate;
mod routes;
mod stream;
#[cfg(any(test, feature = "testing"))]
pub mod test_client;
#[cfg(test)]
mod tests;
mod tls;
mod tokens;
mod turns;
mod uninterrupted;

use std::any::Any;
use std::fmt;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::Chunk;
use ottla_protocol::apis::ListenerKind;
use ottla_security::Principal;
use ottla_system::sys::watch;

pub use self::admission::{Admissions, ConnectionLimits};
pub use self::aliases::{Aliases, Placement};
pub use self::authenticator::{Authenticator, LoginCounts, LoginSettings, StoredUsers};
pub use self::binding::{Acceptor, is_port_taken};
pub use self::budget::Budget;
pub use self::connection::ConnectionSettings;
pub use self::connection_rates::RateLimits;
pub use self::frame::UNCOUNTED_BYTES;
pub use self::http_client::{HttpClient, HttpError, read_response};
pub use self::http_pool::{HttpPool, HttpPoolError, HttpPoolSettings, HttpProxy};
pub use self::listener::{BindError, Listener, Serving, Shared, SocketSettings};
pub use self::peer_gate::{RefusedPeer, is_container_bridge, is_local_client};
pub use self::tls::TlsAcceptor;
pub use self::tokens::TokenRefresher;
pub use self::uninterrupted::uninterrupted;

/// The listener that accepted a connection.
#[derive(Debug)]
pub struct ListenerInfo {
    /// Its name in `listeners`, in capitals, such as `PLAINTEXT`.
    pub name: String,
    /// The APIs that it serves.
    pub kind: ListenerKind,
}

impl ListenerInfo {
    /// The name in the settings, also if this is an alias `NAME@HOST`.
    pub fn configured_name(&self) -> &str {
        self.name.split_once('@').map_or(&self.name, |(name, _)| name)
    }
}

/// The client library, as reported in ApiVersions (KIP-511).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSoftware {
    /// Such as `apache-kafka-java`.
    pub name: String,
    /// Such as `4.4.0`.
    pub version: String,
}

/// The session of a client: who it is, and where it is connected. Each request refers to it.
///
/// A request that another broker has forwarded has a session of its own, with the principal and
/// address of the original client. A request sees one principal from start to end: a SASL login
/// gives later requests a new session.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    /// The listener that accepted the connection.
    pub listener: Arc<ListenerInfo>,
    /// Who the client is.
    pub principal: Principal,
    /// The client's address and port.
    pub peer: SocketAddr,
    /// Set by the connection's first ApiVersions from version 3 on.
    pub software: OnceLock<ClientSoftware>,
    /// Set by a request that leaves state behind which ends with the connection.
    pub on_close: OnceLock<Arc<CloseHook>>,
    /// What the dispatcher remembers of earlier requests, if anything.
    pub history: OnceLock<Arc<dyn Any + Send + Sync>>,
    /// What tells the members of groups that use the connection of its end.
    pub members: OnceLock<Arc<dyn Any + Send + Sync>>,
    /// True while the client owes a request on another connection. If it stays true and this connection
    /// is idle for a few seconds, the connection is closed, which makes the client act.
    pub owes_request: OnceLock<Arc<AtomicBool>>,
}

impl ConnectionInfo {
    /// A session without requests so far.
    pub fn new(listener: Arc<ListenerInfo>, principal: Principal, peer: SocketAddr) -> Self {
        let (software, on_close, history, members, owes_request) = Default::default();
        Self { listener, principal, peer, software, on_close, history, members, owes_request }
    }

    /// Returns true while the client owes a request on another connection.
    pub fn owes_request(&self) -> bool {
        self.owes_request.get().is_some_and(|it| it.load(Ordering::Relaxed))
    }

    /// Returns true if the client is librdkafka, or one of its bindings, which report their own names.
    pub fn is_librdkafka(&self) -> bool {
        self.software.get().is_some_and(|it| {
            it.name.starts_with("confluent-kafka")
                || it.name.contains("rdkafka")
                || it.version.contains("rdkafka")
        })
    }
}

/// Why a connection of a Kafka client was refused before the dispatcher saw its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// The client uses TLS, and the listener does not.
    UnexpectedTls,
    /// The other way round.
    MissingTls,
    /// The client has sent a request instead of logging in.
    MissingSasl,
    /// The request exceeds `socket.request.max.bytes`.
    TooLarge {
        /// Its size in bytes.
        size: usize,
        /// The limit.
        max: usize,
    },
}

/// Is told of each [`Mismatch`] and [`RefusedPeer`].
pub trait MismatchObserver: fmt::Debug + Send + Sync {
    /// Must not block.
    fn refused(&self, connection: &ConnectionInfo, mismatch: Mismatch);

    /// Is called when a private listener has closed the connection of another host. It must not block.
    fn refused_peer(&self, peer: RefusedPeer);
}

/// Runs when the connection and its last request have ended. It must not block.
pub struct CloseHook {
    /// The number by which the owner of the hook knows the connection.
    pub id: u64,
    run: Box<dyn Fn() + Send + Sync>,
}

impl CloseHook {
    /// For [`ConnectionInfo::on_close`].
    pub fn new(id: u64, run: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { id, run: Box::new(run) })
    }
}

impl Drop for CloseHook {
    fn drop(&mut self) {
        (self.run)();
    }
}

impl fmt::Debug for CloseHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CloseHook").field("id", &self.id).finish_non_exhaustive()
    }
}

impl fmt::Display for ConnectionInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on listener {}", self.peer, self.listener.name)
    }
}

/// The result of a request.
#[derive(Debug)]
pub enum Reply {
    /// Send this frame, which includes its size.
    Answer(Vec<Chunk>),
    /// Send nothing: Produce with acks=0.
    Silence,
    /// Close the connection without a response. The dispatcher has logged why.
    Close,
    /// Send this frame, if it is not empty, and then change the connection.
    AnswerThen(Vec<Chunk>, Box<FollowUp>),
}

/// What happens to a connection between a response and the next request, even if that request has
/// arrived already.
#[derive(Debug)]
pub enum FollowUp {
    /// Read nothing for this time, as Kafka does with a client that exceeds its quota.
    Mute(Duration),
}

/// A request in progress. It is dropped when the broker stops, or when its client disconnects while it
/// is not in [`uninterrupted()`], so its state must be valid at each `await`. A frame above
/// [`UNCOUNTED_BYTES`] uses the [`Budget`] until its last slice is dropped, so a request that waits for
/// others must drop it first.
pub type PendingReply = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// Processes one frame (without its size).
pub type Dispatcher = dyn Fn(Arc<ConnectionInfo>, Bytes) -> PendingReply + Send + Sync;

/// Ends when the listener stops.
async fn stopped(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stopping| *stopping).await;
}
