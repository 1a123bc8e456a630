//! A listening socket and the connections that it accepts.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_security::Principal;
use ottla_system::sys::clock::within;
use ottla_system::sys::predecessor::once_free;
use ottla_system::sys::{os, watch};
use parking_lot::Mutex;
use socket2::SockRef;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tracing::{debug, error, info, warn};

use super::admission::{Activity, Admission, Admissions, Slot};
use super::aliases::Aliases;
use super::authenticator::Authenticator;
use super::binding::{self, ANY_IPV4, Acceptor, Bound};
use super::budget::Budget;
use super::connection::{Connection, ConnectionSettings};
use super::stream::{self, Stream};
use super::tls::TlsAcceptor;
use super::{ConnectionInfo, Dispatcher, ListenerInfo, stopped};

/// Pause after the first failed attempt to accept while descriptors or memory are exhausted.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Settings of listening sockets and their connections.
#[derive(Clone, Debug, Default)]
pub struct SocketSettings {
    /// `socket.listen.backlog.size`
    pub backlog: i32,
    /// `socket.send.buffer.bytes`; `None` leaves it to the kernel.
    pub send_buffer: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` leaves it to the kernel.
    pub receive_buffer: Option<usize>,
    /// `0.0.0.0` does not include IPv6, because another listener has the same port there.
    pub ipv4_only: bool,
    /// The node can do without it, and does not wait for a port that is in use.
    pub is_optional: bool,
    /// A private listener serves only this computer and its containers, and gives this advice when it
    /// refuses another host. Where containers arrive on loopback, it binds only that in place of all
    /// addresses.
    pub private: Option<&'static str>,
    /// A listener on one address also binds `127.0.0.1` and `::1`.
    pub adds_loopback: bool,
    /// A listener that has all addresses only for the sake of containers binds this host instead if another
    /// program has the port on one of them.
    pub fallback_host: Option<String>,
}

/// A listener's address cannot be bound.
#[derive(Debug, Error)]
#[error("Listener {name} failed to bind to {host}:{port}: {reason}")]
pub struct BindError {
    name: String,
    host: String,
    port: u16,
    reason: io::Error,
}

impl BindError {
    /// Returns the port if the reason is that another socket has it.
    pub fn port_in_use(&self) -> Option<u16> {
        (self.reason.kind() == io::ErrorKind::AddrInUse).then_some(self.port)
    }
}

/// What the connections of the broker's listeners share, or those of the controller's.
pub struct Shared {
    /// Processes frames.
    pub dispatcher: Arc<Dispatcher>,
    /// Settings of each connection.
    pub settings: Arc<ConnectionSettings>,
    /// Connection limits.
    pub admissions: Arc<Admissions>,
    /// Memory for large requests.
    pub budget: Arc<Budget>,
    /// Runtimes over which connections are distributed. Each connection stays on its runtime.
    pub runtimes: Vec<Handle>,
    /// The id of the next connection.
    pub next_id: AtomicU64,
}

/// A bound socket. Clients can connect after [`Listener::listen`], and wait in the backlog until
/// [`Listener::serve`].
#[derive(Debug)]
pub struct Listener {
    /// The list is empty while the port is released: see [`Listener::bind`].
    sockets: Mutex<Vec<std::net::TcpListener>>,
    /// The host as it was given, for binding a released port again.
    host: String,
    address: SocketAddr,
    info: Arc<ListenerInfo>,
    authenticator: Option<Arc<Authenticator>>,
    settings: SocketSettings,
    aliases: Option<Aliases>,
    tls: Option<Arc<TlsAcceptor>>,
}

impl Listener {
    /// Binds to `host:port`. Without a host, or with `0.0.0.0` as in Java, it listens on all
    /// addresses, also those of IPv6 if it can. With port 0 the system chooses one.
    ///
    /// Some systems drop a connection to a port that is bound but does not listen, so that a script
    /// which polls the port waits for its own timeout. There, a fixed port is released once it has
    /// been found free, and [`Self::listen`] binds it again. As on Linux, `listen` fails if another
    /// program has taken the port in the meantime.
    pub fn bind(
        info: ListenerInfo,
        host: &str,
        port: u16,
        settings: SocketSettings,
    ) -> Result<Self, BindError> {
        let failed = |reason| {
            let (name, host) = (info.name.clone(), host.to_owned());
            BindError { name, host, port, reason }
        };
        let bind = || binding::bind(host, port, &settings);
        let Bound { mut address, mut sockets, is_ipv6_taken, has_fallen_back } =
            if settings.is_optional { bind() } else { once_free(bind) }.map_err(failed)?;
        if has_fallen_back {
            warn!(
                "Containers cannot reach listener {} at {address}, because another program has \
                 that port on another address",
                info.name
            );
        }
        if is_ipv6_taken {
            let name = &info.name;
            let port = address.port();
            warn!(
                "Listener {name} has only IPv4, because [::1]:{port} is in use. Clients of \
                 localhost:{port} may reach another program"
            );
        }
        if host == ANY_IPV4 {
            // Callers connect to this address, also where loopback has no IPv6.
            address.set_ip(Ipv4Addr::UNSPECIFIED.into());
        }
        // A port that the system has chosen stays reserved, since nobody knows it yet.
        if port != 0 && !os::refuses_connections_before_listen() {
            sockets.clear();
        }
        let info = Arc::new(info);
        let (sockets, host, authenticator) = (Mutex::new(sockets), host.to_owned(), None);
        Ok(Self { sockets, host, address, info, authenticator, settings, aliases: None, tls: None })
    }

    /// Lets connections belong to an alias of this listener. Its limits still apply to all of them.
    pub fn set_aliases(&mut self, aliases: Aliases) {
        self.aliases = Some(aliases);
    }

    /// Begins each connection with a TLS handshake.
    pub fn set_tls(&mut self, tls: TlsAcceptor) {
        self.tls = Some(Arc::new(tls));
    }

    /// False if anybody who can connect is served.
    pub fn authenticates(&self) -> bool {
        self.authenticator.is_some()
            || self.tls.as_ref().is_some_and(|tls| tls.requires_certificate())
    }

    /// Returns true if other hosts can connect.
    pub fn is_open(&self) -> bool {
        self.settings.private.is_none() && !self.address.ip().to_canonical().is_loopback()
    }

    /// The bound address, with the real port.
    pub fn local_address(&self) -> SocketAddr {
        self.address
    }

    /// Makes each connection log in with SASL.
    pub fn set_authenticator(&mut self, authenticator: Arc<Authenticator>) {
        self.authenticator = Some(authenticator);
    }

    /// The SASL side of this listener, if it has one.
    pub fn authenticator(&self) -> Option<&Arc<Authenticator>> {
        self.authenticator.as_ref()
    }

    /// The listener's name and role.
    pub fn info(&self) -> &ListenerInfo {
        &self.info
    }

    /// Lets clients connect. Until then their connections are refused, and they try other brokers.
    pub fn listen(&self) -> Result<(), BindError> {
        let (name, address) = (&self.info.name, self.address);
        let failed = |reason| {
            let (name, host) = (name.clone(), address.ip().to_string());
            BindError { name, host, port: address.port(), reason }
        };
        let mut sockets = self.sockets.lock();
        if sockets.is_empty() {
            let bind = || binding::bind(&self.host, address.port(), &self.settings);
            *sockets = once_free(bind).map_err(failed)?.sockets;
        }
        let backlog = self.settings.backlog.max(1);
        sockets.iter().try_for_each(|it| SockRef::from(it).listen(backlog)).map_err(failed)
    }

    /// For a protocol other than Kafka's. Call it after [`Self::listen`], within the runtime that
    /// will accept.
    pub fn into_acceptor(self) -> io::Result<Acceptor> {
        let sockets = self.sockets.into_inner();
        debug_assert!(!sockets.is_empty(), "the port is still released");
        Acceptor::new(sockets, &self.settings)
    }

    /// Accepts connections until stopped.
    pub fn serve(self, shared: Arc<Shared>) -> io::Result<Serving> {
        self.listen().map_err(|error| error.reason)?;
        let (stop, stopping) = watch::channel(false);
        let runtime = shared.runtimes.first().cloned().unwrap_or_else(Handle::current);
        let _inside = runtime.enter();
        let socket = Acceptor::new(self.sockets.into_inner(), &self.settings)?
            .with_observer(shared.settings.observer.clone());
        let accepting = Accepting {
            socket,
            info: self.info,
            authenticator: self.authenticator,
            settings: self.settings,
            aliases: self.aliases,
            tls: self.tls,
            shared,
            stopping,
            connections: JoinSet::new(),
            accepted: None,
            pause: FIRST_PAUSE,
        };
        let task = runtime.spawn(accepting.run());
        Ok(Serving { stop, task, address: self.address })
    }
}

/// A listener that accepts connections.
#[derive(Debug)]
pub struct Serving {
    stop: watch::Sender<bool>,
    task: JoinHandle<JoinSet<()>>,
    address: SocketAddr,
}

impl Serving {
    /// The bound address.
    pub fn local_address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting, closes idle connections, and waits up to `grace` for requests in progress.
    pub async fn stop(self, grace: Duration) {
        self.stop.send_replace(true);
        let Ok(mut connections) = self.task.await else { return };
        let all_ended = async { while connections.join_next().await.is_some() {} };
        if within(grace, all_ended).await.is_none() {
            connections.shutdown().await;
        }
    }
}

struct Accepting {
    socket: Acceptor,
    info: Arc<ListenerInfo>,
    authenticator: Option<Arc<Authenticator>>,
    settings: SocketSettings,
    aliases: Option<Aliases>,
    tls: Option<Arc<TlsAcceptor>>,
    shared: Arc<Shared>,
    stopping: watch::Receiver<bool>,
    connections: JoinSet<()>,
    /// A connection that waits for the limit of the broker; the next ones stay in the backlog.
    accepted: Option<(TcpStream, SocketAddr)>,
    pause: Duration,
}

/// What the accepting loop waits for.
enum Next {
    Accepted(io::Result<(TcpStream, SocketAddr)>),
    FrameBuffer(Slot),
}

impl Accepting {
    async fn run(mut self) -> JoinSet<()> {
        loop {
            let next = async {
                match self.accepted {
                    None => Next::Accepted(self.socket.accept().await),
                    Some(_) => Next::FrameBuffer(self.shared.admissions.slot(&self.info).await),
                }
            };
            tokio::select! {
                biased;
                () = stopped(&mut self.stopping) => return self.connections,
                Some(ended) = self.connections.join_next() => log_panic(&self.info, ended),
                next = next => match next {
                    Next::Accepted(Ok(connection)) => self.accepted = Some(connection),
                    Next::Accepted(Err(error)) => self.accept_failed(&error).await,
                    Next::FrameBuffer(slot) => {
                        if let Some((stream, peer)) = self.accepted.take() {
                            self.admit(stream, peer, slot);
                        }
                    }
                },
            }
        }
    }

    fn admit(&mut self, stream: TcpStream, peer: SocketAddr, slot: Slot) {
        self.pause = FIRST_PAUSE;
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        if let Some(delay) = self.shared.admissions.throttle(peer.ip(), &slot) {
            self.connections.spawn(async move {
                delay.await;
                drop(stream);
            });
            return;
        }
        let Some(admission) = self.shared.admissions.admit(peer.ip(), slot) else {
            let limit = self.shared.admissions.limit_for(peer.ip());
            info!("Rejected connection from {peer}: its address already has {limit} connections");
            return;
        };
        if let Err(error) = self.begin(stream, peer, admission) {
            debug!("Connection from {peer} failed: {error}");
        }
    }

    fn begin(
        &mut self,
        stream: TcpStream,
        peer: SocketAddr,
        admission: Admission,
    ) -> io::Result<()> {
        self.configure(&stream)?;
        let id = self.shared.next_id.fetch_add(1, Ordering::Relaxed);
        let alias = match &mut self.aliases {
            Some(aliases) => aliases.choose(peer.ip(), stream.local_addr()?.ip().to_canonical()),
            None => None,
        };
        let listener = alias.unwrap_or_else(|| Arc::clone(&self.info));
        let principal = Principal::ANONYMOUS;
        let mut info = Arc::new(ConnectionInfo::new(listener, principal, peer));
        // Removed from the poller of this runtime, because the runtime that serves the connection
        // has its own.
        let stream = stream.into_std()?;
        let shared = self.shared.clone();
        let (tls, mut stopping) = (self.tls.clone(), self.stopping.clone());
        let activity = admission.activity.clone();
        let dispatcher = noting_use(shared.dispatcher.clone(), activity.clone());
        let authenticator = self.authenticator.clone();
        let runtimes = &self.shared.runtimes;
        let thread = usize::try_from(id % runtimes.len().max(1) as u64).unwrap_or(0);
        let serve = async move {
            let _admission = admission;
            let mut connection = {
                let stream = match tls {
                    None => Stream::plaintext(stream).ok(),
                    // Boxed, so that connections without TLS do not grow.
                    Some(tls) => {
                        let info = Arc::make_mut(&mut info);
                        let observer = shared.settings.observer.as_deref();
                        Box::pin(handshake(tls, stream, info, observer, &mut stopping)).await
                    }
                };
                let Some(stream) = stream else { return };
                let (settings, budget) = (shared.settings.clone(), shared.budget.clone());
                Connection::new(stream, info, settings, dispatcher, budget, stopping)
                    .with_authenticator(authenticator)
            };
            connection.run().await;
        };
        let runtime = runtimes.get(thread).cloned().unwrap_or_else(Handle::current);
        let task = self.connections.spawn_on(serve, &runtime);
        if let Some(activity) = activity {
            activity.task.get_or_init(|| task);
        }
        Ok(())
    }

    fn configure(&self, stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let socket = SockRef::from(stream);
        socket.set_keepalive(true)?;
        if let Some(bytes) = self.settings.send_buffer {
            os::set_buffer_size(bytes, |bytes| socket.set_send_buffer_size(bytes))?;
        }
        Ok(())
    }

    /// Ignores connections that failed before they were accepted. When descriptors are exhausted,
    /// connections must wait in the backlog.
    async fn accept_failed(&mut self, error: &io::Error) {
        if !os::is_out_of_sockets(error) {
            debug!("A connection to listener {} failed: {error}", self.info.name);
            return;
        }
        if self.pause == FIRST_PAUSE {
            error!("Listener {} cannot accept connections and will retry: {error}", self.info.name);
        }
        within(self.pause, stopped(&mut self.stopping)).await;
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
    }
}

async fn handshake(
    tls: Arc<TlsAcceptor>,
    socket: std::net::TcpStream,
    info: &mut ConnectionInfo,
    observer: Option<&dyn super::MismatchObserver>,
    stopping: &mut watch::Receiver<bool>,
) -> Option<Stream> {
    let socket = stream::register(socket).ok()?;
    tokio::select! {
        biased;
        () = stopped(stopping) => None,
        stream = tls.accept(socket, info, observer) => Some(Stream::Tls(Box::new(stream?))),
    }
}

/// A dispatcher that notes the time of each request, if that matters for the connection.
fn noting_use(inner: Arc<Dispatcher>, activity: Option<Arc<Activity>>) -> Arc<Dispatcher> {
    let Some(activity) = activity else { return inner };
    Arc::new(move |connection, frame| {
        activity.touch();
        inner(connection, frame)
    })
}

fn log_panic(info: &ListenerInfo, ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        warn!("A request on listener {} panicked; its connection was closed", info.name);
    }
}
