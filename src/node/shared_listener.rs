//! The inter-broker listener of a node whose controller has no listener of its own.
//!
//! It opens early, because the controllers must elect a leader before a broker can start. Their
//! requests are known by the client id. That only chooses the APIs: logins and ACLs apply as on a
//! controller's own listener. Other requests wait until the broker has started.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::Config;
use ottla_network::client::Pending;
use ottla_network::{ConnectionInfo, Dispatcher, Listener, ListenerInfo, Reply, SocketSettings};
use ottla_protocol::apis::ListenerKind;
use ottla_system::sys::clock::within;
use ottla_system::sys::watch;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

use super::gate;

/// A node sends its first request at once; idle connections must not hold up the next one.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_millis(100);

/// Its index among the broker's listeners, if the node has one.
pub fn position(config: &Config, listeners: &[Listener]) -> Option<usize> {
    let name = &config.node().inter_broker_listener;
    listeners.iter().position(|it| config.shares_listener() && it.info().name == *name)
}

/// `started` becomes true when clients may be served.
pub fn dispatcher(
    inner: Arc<Dispatcher>,
    config: &Config,
    started: watch::Receiver<bool>,
    has_company: impl Fn() -> bool + Send + Sync + 'static,
) -> Arc<Dispatcher> {
    let name = config.node().controller_listener_names.first().cloned().unwrap_or_default();
    let listener = Arc::new(ListenerInfo { name, kind: ListenerKind::Controller });
    let shared = config.node().inter_broker_listener.clone();
    // Aliases of a listener are named `NAME@HOST`.
    let is_shared = move |name: &str| name.split('@').next() == Some(&shared);
    Arc::new(move |connection, frame| {
        if is_for_controller(&frame) && is_shared(&connection.listener.name) {
            // A single broker offers its controller to nobody.
            if !has_company() {
                return Box::pin(std::future::ready(Reply::Close));
            }
            let listener = Arc::clone(&listener);
            let session = Arc::new(ConnectionInfo { listener, ..(*connection).clone() });
            let reply = inner(Arc::clone(&session), frame);
            return Box::pin(async move {
                let reply = reply.await;
                // By this hook, failure detection knows that the connection is still open.
                if let Some(hook) = session.on_close.get() {
                    connection.on_close.get_or_init(|| Arc::clone(hook));
                }
                reply
            });
        }
        gate::pass_when_open(&inner, &started, connection, frame)
    })
}

fn is_for_controller(frame: &[u8]) -> bool {
    let node = || {
        let id = gate::client_id(frame)?;
        let of_broker = || id.strip_circumfix(b"broker-", b"-to-controller");
        id.strip_prefix(b"raft-client-").or_else(of_broker)
    };
    node().is_some_and(|node| !node.is_empty() && node.iter().all(u8::is_ascii_digit))
}

/// Listens until a controller calls, which shows a broker with an empty volume that it has a cluster.
/// Calls over TLS or SASL are not recognised.
pub fn call_of_controller(config: &Config) -> Pending<'static, ()> {
    let node = config.node();
    let own = node.listeners.iter().find(|it| it.listener == node.inter_broker_listener).cloned();
    let private = config.advice_if_private(&node.inter_broker_listener);
    Box::pin(async move {
        let own = own.ok_or(io::ErrorKind::NotFound)?;
        let info = ListenerInfo { name: own.listener, kind: ListenerKind::Broker };
        let settings =
            SocketSettings { backlog: 50, is_optional: true, private, ..SocketSettings::default() };
        let bound = Listener::bind(info, &own.host.unwrap_or_default(), own.port, settings);
        let bound = bound.and_then(|it| it.listen().map(|()| it)).map_err(io::Error::other)?;
        let mut listener = bound.into_acceptor()?;
        loop {
            let (socket, _) = listener.accept().await?;
            if within(FIRST_REQUEST_TIMEOUT, is_controller(socket)).await == Some(true) {
                return Ok(());
            }
        }
    })
}

async fn is_controller(mut socket: TcpStream) -> bool {
    let mut start = [0; 64];
    socket.read(&mut start).await.is_ok() && is_for_controller(&start[4..])
}
