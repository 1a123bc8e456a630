//! Health, metrics and a page for people over HTTP, on `ottla.http.listener`.
//!
//! `/health` succeeds when the process runs, `/ready` when the broker serves clients, and `/in-sync`
//! when it also has all its records: see `readiness`. `/metrics` returns the text format of
//! Prometheus, and `/` is the page of `view`. `/faults/` has the API of [`faults`]. The server has
//! two threads of its own. One serves the connections and answers `/health`, and never waits for a disk.
//! The `worker` answers all other requests, so a scrape of thousands of partitions delays no clients.
//!
//! On a secured broker the page needs a `login`, and so can the metrics. With TLS, the port still
//! answers the three probes in plain text, so that they need no certificates.
//!
//! Requests for metrics and for data of the page can need much time and memory. They move to
//! `Slots` of their own, so that they and the probes of a supervisor cannot displace each other.
#![cfg_attr(
    not(feature = "view"),
    allow(dead_code, unused_imports, reason = "the full build finds what nothing uses")
)]

mod access;
mod client_security;
mod clients;
mod exporter;
mod exposition;
mod families;
pub mod faults;
mod figures;
mod first_bytes;
mod groups;
mod half_close;
mod hints;
mod local;
mod login;
mod rates;
mod readiness;
#[cfg_attr(not(feature = "schema-registry"), path = "no_registry.rs")]
pub mod registry;
pub mod report;
mod responses;
mod slots;
mod tiering;
#[cfg_attr(not(feature = "view"), path = "no_view.rs")]
mod view;
mod worker;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use hyper::http::request;
use hyper::server::conn::http1;
use hyper::{Method, Response, StatusCode};
use ottla_broker::{Broadcast, BrokerParts};
use ottla_config::{Config, keys};
use ottla_metadata::raft::QuorumStatus;
use ottla_network::client::SecureTransport;
use ottla_network::http_limits::MAX_DATA_REQUESTS;
use ottla_network::{Acceptor, Admissions, Authenticator, Listener, http_limits};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_security::tls::{ServerTls, explain_io};
use ottla_system::sys::clock::{SystemClock, sleep};
use ottla_system::sys::thread::Runtimes;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio_rustls::TlsAcceptor;
use tracing::{debug, info};

pub use self::access::needs_credentials;
use self::figures::Collector;
use self::first_bytes::open_http;
pub use self::first_bytes::require_http;
pub use self::half_close::{RequestBody, serve_request};
pub use self::login::HttpSecurity;
use self::login::{LoginFailure, Logins, Peer};
use self::readiness::BrokerLogin;
use self::responses::{Refusal, json_result};
use self::slots::{Slot, Slots};
use self::view::View;
#[cfg(feature = "view")]
pub use self::view::matches::{Matches, TopicHeader, TopicRecord, read_matches};
use self::worker::Worker;

/// Time for a client to send its request while others wait to be accepted.
const CONNECTION_GRACE: Duration = Duration::from_millis(100);
/// Time for a request for metrics or data and its response while others wait.
const DATA_GRACE: Duration = Duration::from_secs(2);
/// Maximum size of a request's header in bytes.
const HEAD: usize = 16 << 10;
/// Timeout of a request, from the connection to the end of the response.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Pause before accepting connections again when no descriptors are left.
const PAUSE: Duration = Duration::from_millis(200);

/// The first byte of a TLS handshake, with which no HTTP request begins.
const TLS_HANDSHAKE: u8 = 0x16;

/// A broker that has started.
pub struct Started {
    /// Its parts.
    pub parts: Arc<BrokerParts>,
    /// Where this process reaches the listener that brokers have for each other; `None` for a node
    /// that is only a controller.
    pub address: Option<SocketAddr>,
    /// How users log in, and how the page does at other brokers.
    pub security: HttpSecurity,
    /// Its open connections.
    pub admissions: Arc<Admissions>,
    /// The SASL sides of its listeners.
    pub authenticators: Vec<Arc<Authenticator>>,
    /// Its connections to other brokers, if they need TLS or a login.
    pub to_brokers: Option<SecureTransport>,
    /// The same for controllers.
    pub to_controllers: Option<SecureTransport>,
    /// Kafka's name of its state.
    pub state: Box<dyn Fn() -> &'static str + Send + Sync>,
    /// The runtimes that serve its connections, with one thread each.
    pub request_threads: Vec<Handle>,
    /// Its schema registry, if it has one.
    #[cfg(feature = "schema-registry")]
    pub registry: OnceLock<Arc<ottla_registry::Registry>>,
}

impl std::fmt::Debug for Started {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Started").finish_non_exhaustive()
    }
}

impl Started {
    /// `None` when the metadata log is closed.
    fn quorum(&self) -> Option<QuorumStatus> {
        Some(self.parts.controller.raft()?.status())
    }

    /// The active controller, while this node is in contact with it.
    fn active_controller(&self) -> Option<BrokerId> {
        self.quorum()?.live_leader
    }
}

/// The HTTP server of a node.
#[derive(Debug)]
pub struct Http {
    node: Arc<HttpState>,
    address: SocketAddr,
    exporter_address: Option<SocketAddr>,
    ports: Arc<Ports>,
    probes_thread: Runtimes,
    worker_thread: Runtimes,
}

/// The limits and the worker that all ports of the server share.
struct Ports {
    others: Arc<Slots>,
    for_data: Arc<Slots>,
    worker: Worker,
}

impl std::fmt::Debug for Ports {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ports").finish_non_exhaustive()
    }
}

/// What a port serves.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Routes {
    All,
    /// As the JMX exporter: metrics on every path but `/-/healthy`.
    Exporter,
}

/// The state that responses depend on.
#[derive(Default)]
struct HttpState {
    started: OnceLock<Arc<Started>>,
    tls: OnceLock<Arc<ServerTls>>,
    instance: OnceLock<String>,
    logins: Logins,
    broker_login: BrokerLogin,
    collector: Collector,
    view: View,
    for_reports: Broadcast,
}

impl std::fmt::Debug for HttpState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").finish_non_exhaustive()
    }
}

/// Maximum size of a form of the page, in bytes.
const FORM: usize = 256 << 10;
/// The same for forms with records or schema files. A byte of a record takes up to four.
const LARGE_FORM: usize = 5 << 20;
const LARGE_FORM_PATHS: [&str; 11] = [
    "/api/produce",
    "/api/upload",
    "/api/resend",
    "/api/records",
    "/api/record",
    "/api/count",
    "/api/export",
    "/api/sample",
    "/api/schema-types",
    "/api/check-schema",
    "/api/register-schema",
];

const PROBES: [&str; 3] = ["/health", "/ready", "/in-sync"];

const USE_HTTPS: &str = "use https; only /health, /ready and /in-sync do not\n";

const NO_PASSWORDS_WITHOUT_HTTPS: &str = "This broker requires TLS, so it takes no password from \
    another host over plain HTTP. Set ottla.http.ssl.enable=true, or set it to false if a proxy \
    encrypts the connection.\n";

const ROUTES: &str = "there are /, /health, /ready, /in-sync and /metrics\n";

const BASIC_CHALLENGE: &str = "Basic realm=\"ottla\", charset=\"UTF-8\"";

type Answer = Response<Full<Bytes>>;

impl Http {
    /// Begins to serve requests. Until [`Self::started`], the broker counts as starting.
    ///
    /// # Errors
    ///
    /// If a thread cannot be started.
    pub fn serve(listener: Listener, descriptors: usize) -> io::Result<Self> {
        let address = listener.local_address();
        let probes_thread = Runtimes::start("probes", 1)?;
        let worker_thread = Runtimes::start("http", 1)?;
        let clock = SystemClock::shared();
        let others = http_limits::of_node(descriptors) - MAX_DATA_REQUESTS;
        let ports = Arc::new(Ports {
            others: Slots::new(others, CONNECTION_GRACE, clock.clone()),
            for_data: Slots::new(MAX_DATA_REQUESTS, DATA_GRACE, clock),
            worker: Worker::new(worker_thread.first(), others + MAX_DATA_REQUESTS),
        });
        let node = Arc::default();
        let http =
            Self { node, address, exporter_address: None, ports, probes_thread, worker_thread };
        http.add_port(listener, Routes::All)?;
        info!("Serving health and metrics at http://{address}");
        Ok(http)
    }

    /// Also serves the metrics on the JMX exporter's port, with the same TLS and login.
    pub fn serve_as_exporter(&mut self, listener: Listener) -> io::Result<()> {
        let address = listener.local_address();
        info!(
            "Serving metrics at {address} in place of the JMX exporter, whose rules have no effect"
        );
        self.exporter_address = Some(address);
        self.add_port(listener, Routes::Exporter)
    }

    /// Where the JMX exporter's port is bound, if it is served.
    pub fn exporter_address(&self) -> Option<SocketAddr> {
        self.exporter_address
    }

    fn add_port(&self, listener: Listener, routes: Routes) -> io::Result<()> {
        let runtime = self.probes_thread.first();
        let _inside = runtime.enter();
        let listener = listener.into_acceptor()?;
        runtime.spawn(accept(listener, routes, Arc::clone(&self.node), Arc::clone(&self.ports)));
        Ok(())
    }

    /// Serves everything but the probes only with TLS. Call it before [`Self::started`].
    pub fn set_tls(&self, tls: Arc<ServerTls>) {
        let _ = self.node.tls.set(tls);
        info!("Metrics and the web UI require TLS: https://{}", self.address);
    }

    /// Sets the id by which commands recognize the server that the broker announces.
    pub fn set_instance(&self, instance: String) {
        let _ = self.node.instance.set(instance);
    }

    /// Ends the page's requests to this broker, before its logs are closed.
    pub async fn disconnect_page(&self) {
        self.node.view.disconnect().await;
    }

    /// Sets the broker, which serves clients now.
    pub fn started(&self, broker: Arc<Started>) {
        let node = Arc::clone(&self.node);
        node.collector.samples.take(&broker);
        let _ = node.started.set(Arc::clone(&broker));
        self.worker_thread.first().spawn(async move {
            let samples = node.collector.samples.keep_taking(&broker);
            let history = ottla_diagnostics::charts::run(&broker.parts, &node.view.others);
            tokio::join!(biased; samples, history, node.broker_login.keep_trying(&broker));
        });
    }

    /// The address of the listener.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Closes the listener and all connections.
    pub fn stop(self) {
        self.probes_thread.stop();
        self.worker_thread.stop();
    }
}

async fn accept(mut listener: Acceptor, routes: Routes, node: Arc<HttpState>, ports: Arc<Ports>) {
    loop {
        let Ok((stream, address)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        let close = Arc::new(Notify::new());
        let slot = ports.others.acquire(&close).await;
        let (node, ports) = (Arc::clone(&node), Arc::clone(&ports));
        tokio::spawn(async move {
            // Kept until the response is sent.
            let slot = &Arc::new(Mutex::new(slot));
            let timeout = async {
                sleep(TIMEOUT).await;
                let extra_time = slot.lock().extra_time();
                sleep(extra_time).await;
            };
            let serving = async {
                let (stream, peer) =
                    open_http(node.tls.get(), stream, address, node.started.get()).await?;
                serve(stream, routes, peer.as_ref(), &node, slot, &ports, &close).await;
                Some(())
            };
            tokio::select! {
                biased;
                _ = serving => {}
                () = timeout => {}
                () = close.notified() => {}
            }
        });
    }
}

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Serves one connection; without a `peer`, only the probes. Errors only concern the client.
async fn serve(
    stream: Box<dyn Stream>,
    routes: Routes,
    peer: Option<&Peer>,
    node: &Arc<HttpState>,
    slot: &Arc<Mutex<Slot>>,
    ports: &Ports,
    close: &Arc<Notify>,
) {
    let respond = move |mut request: request::Parts, body| async move {
        if routes == Routes::Exporter {
            let path = if request.uri.path() == "/-/healthy" { "/health" } else { "/metrics" };
            request.uri = hyper::Uri::from_static(path);
        }
        let path = request.uri.path();
        if matches!(path, "/metrics" | "/hints" | "/report")
            || path.starts_with("/api/")
            || faults::owns(path)
        {
            let moved = ports.for_data.acquire(close).await;
            *slot.lock() = moved;
        }
        let is_health = path == "/health";
        // The slot must be free as soon as the connection has ended, even if the worker is blocked.
        let (node, peer, slot) = (Arc::clone(node), peer.cloned(), Arc::downgrade(slot));
        let answering =
            Box::pin(async move { node.answer(request, body, peer.as_ref(), &slot).await });
        let answer =
            if is_health { Some(answering.await) } else { ports.worker.run(answering).await };
        let failed = || text(StatusCode::INTERNAL_SERVER_ERROR, "the request was not completed\n");
        answer.unwrap_or_else(failed)
    };
    let mut server = http1::Builder::new();
    server.max_buf_size(HEAD);
    serve_request(server, stream, respond).await;
}

/// Makes the TLS handshake, if there is one. Plain text on a port with TLS has no [`Peer`].
async fn open(
    tls: Option<&Arc<ServerTls>>,
    stream: TcpStream,
    address: SocketAddr,
) -> Option<(Box<dyn Stream>, Option<Peer>)> {
    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
    let own_ip = stream.local_addr().ok()?.ip().to_canonical();
    let is_on_this_host = ottla_network::is_local_client(address.ip(), own_ip);
    let mut first = [0];
    stream.peek(&mut first).await.ok()?;
    let Some(tls) = tls else {
        return Some((
            Box::new(stream),
            Some(Peer { address, is_on_this_host, certificate: None }),
        ));
    };
    if first != [TLS_HANDSHAKE] {
        return Some((Box::new(stream), None));
    }
    // Browsers fail handshakes as a matter of course, until a certificate is accepted.
    let failed = |cause: String| debug!("HTTPS handshake with {address} failed: {cause}");
    let stream = TlsAcceptor::from(tls.config()).accept(stream).await;
    let stream = stream.map_err(|error| failed(explain_io(&error))).ok()?;
    let chain = stream.get_ref().1.peer_certificates();
    let certificate = chain.map(|chain| tls.principal(Some(chain))).transpose();
    let certificate = certificate.map_err(|error| failed(error.to_string())).ok()?;
    Some((Box::new(stream), Some(Peer { address, is_on_this_host, certificate })))
}

impl HttpState {
    async fn answer(
        &self,
        request: request::Parts,
        body: RequestBody,
        peer: Option<&Peer>,
        slot: &Weak<Mutex<Slot>>,
    ) -> Answer {
        if peer.is_some_and(|peer| self.would_expose_password(peer, request.uri.path())) {
            return text(StatusCode::FORBIDDEN, NO_PASSWORDS_WITHOUT_HTTPS);
        }
        if faults::owns(request.uri.path()) {
            return match peer {
                Some(peer) => faults::answer(self, peer, &request, body).await,
                None => text(StatusCode::FORBIDDEN, USE_HTTPS),
            };
        }
        let mut form = None;
        if request.method == Method::POST && request.uri.path().starts_with("/api/") {
            let limit = match self.form_limit(peer, &request, &body).await {
                Ok(limit) => limit,
                Err(refusal) => return json_result(Err(refusal)),
            };
            match body.read(limit).await {
                Ok(body) => form = Some(String::from_utf8_lossy(&body).into_owned()),
                Err((status, reason)) => return text(status, reason + "\n"),
            }
        } else if matches!(request.method, Method::GET | Method::HEAD) {
            drop(body);
        } else {
            let mut answer =
                text(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are allowed\n");
            answer.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return answer;
        }
        match (request.uri.path(), peer) {
            // GET /health: Succeeds while the process is running.
            ("/health", _) => text(StatusCode::OK, format!("{}\n", self.state())),
            // GET /ready: Succeeds while the node is serving clients.
            ("/ready", _) => probed(self.ready().await.map(|_| "ready".to_owned())),
            // GET /in-sync: Succeeds while the node is ready and is an in-sync replica of all its partitions.
            ("/in-sync", _) => probed(self.in_sync(peer).await),
            // GET /instance: Returns a random id, by which commands confirm that this port belongs to their broker.
            ("/instance", _) if let Some(id) = self.instance.get() => {
                text(StatusCode::OK, id.clone())
            }
            (_, None) => text(StatusCode::FORBIDDEN, USE_HTTPS),
            // GET /metrics: Returns metrics in the Prometheus format.
            ("/metrics", Some(peer)) => self.metrics(peer, &request.headers).await,
            // GET /hints [since]: Lists hints and refused requests. Add `?since=MILLISECONDS` to get only newer entries.
            ("/hints", Some(peer)) => json_result(hints::respond(self, peer, &request).await),
            (path, Some(peer)) if report::owns(path) => {
                json_result(Box::pin(report::respond(self, peer, &request, slot)).await)
            }
            // GET /: Serves the web UI, which also loads `/view.css`, `/view.js` and other scripts.
            (_, Some(peer)) => match self.view.answer(self, peer, &request, form).await {
                Some(answer) => answer,
                None => text(StatusCode::NOT_FOUND, ROUTES),
            },
        }
    }

    /// Returns true if serving this path would make a user send a password over the network in clear
    /// text, although Kafka clients must use TLS. The page is refused too, so it cannot ask for one.
    fn would_expose_password(&self, peer: &Peer, path: &str) -> bool {
        let Some(broker) = self.started.get().filter(|_| !peer.is_on_this_host) else {
            return false;
        };
        let config = broker.parts.config.current();
        let takes_password = if path == "/metrics" {
            // A user who has set the key has decided how Prometheus logs in.
            !config.is_set(keys::OTTLA_HTTP_METRICS_LOGIN_ENABLE.name)
                && metrics_need_login(&config, &broker.security)
        } else {
            !PROBES.contains(&path)
        };
        takes_password
            && broker.security.users.is_some()
            && client_security::lacks_https(&config, &broker.security.open_listeners)
    }

    /// Only those who may use the page can make the node keep a large form in memory.
    async fn form_limit(
        &self,
        peer: Option<&Peer>,
        request: &request::Parts,
        body: &RequestBody,
    ) -> Result<usize, Refusal> {
        let is_small = body.declared_len().is_some_and(|len| len <= FORM as u64);
        match (self.started.get(), peer) {
            (Some(broker), Some(peer))
                if !is_small && LARGE_FORM_PATHS.contains(&request.uri.path()) =>
            {
                access::check(broker, &self.logins, peer, &request.headers).await?;
                Ok(LARGE_FORM)
            }
            _ => Ok(FORM),
        }
    }

    fn state(&self) -> &'static str {
        self.started.get().map_or("STARTING", |broker| (broker.state)())
    }

    /// The broker, if it is ready.
    async fn ready(&self) -> Result<&Started, String> {
        let state = self.state();
        let Some(broker) = self.started.get().filter(|_| state == "RUNNING") else {
            return Err(format!("the broker is in state {state}"));
        };
        readiness::ready(broker, &self.broker_login).await?;
        Ok(broker)
    }

    /// A probe has no login, so it gets the names of topics only where the metrics show them to it.
    async fn in_sync(&self, peer: Option<&Peer>) -> Result<String, String> {
        let broker = self.ready().await?;
        let config = broker.parts.config.current();
        let is_open = !metrics_need_login(&config, &broker.security) && !is_unasked(&config);
        readiness::in_sync(broker, peer.is_some() && is_open)
    }

    async fn metrics(&self, peer: &Peer, headers: &HeaderMap) -> Answer {
        let Some(broker) = self.started.get() else {
            return text(StatusCode::SERVICE_UNAVAILABLE, "the broker is starting\n");
        };
        let config = broker.parts.config.current();
        if config.get(keys::OTTLA_HTTP_HOST_CHECK_ENABLE)
            && let Err((status, reason)) = access::check_host(headers, Some(&broker.parts))
        {
            return text(status, reason);
        }
        if metrics_need_login(&config, &broker.security) {
            let principal = match self.logins.authenticate(broker, peer, headers).await {
                Ok(principal) => principal,
                Err(failure) => return challenge(failure),
            };
            // In Kafka's protocol, too, this right lists all groups and partitions.
            let (describe, cluster) = (Operation::Describe, ResourceType::Cluster);
            if !broker.parts.allows(&principal, peer.address.ip(), describe, cluster, CLUSTER_NAME)
            {
                return text(StatusCode::FORBIDDEN, "metrics need Describe on the cluster\n");
            }
        }
        let figures = self.collector.collect(broker).await;
        match exposition::text(figures) {
            Ok(metrics) => text(StatusCode::OK, metrics),
            Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        }
    }
}

/// True for the listener that a node without a file has by default. It must not show names to those
/// who could not see them without it: other web sites, and strangers at a secured broker.
fn is_unasked(config: &Config) -> bool {
    config.is_implied(keys::OTTLA_HTTP_LISTENER.name)
}

/// Returns true if `/metrics` requires credentials.
pub fn metrics_need_login(config: &Config, security: &HttpSecurity) -> bool {
    let key = keys::OTTLA_HTTP_METRICS_LOGIN_ENABLE;
    if config.is_set(key.name) {
        return config.get(key);
    }
    client_security::all_clients_authenticate(config, &security.open_listeners)
        || (is_unasked(config) && needs_credentials(config))
}

/// The response to a probe.
fn probed(result: Result<String, String>) -> Answer {
    match result {
        Ok(state) => text(StatusCode::OK, state + "\n"),
        Err(reason) => text(StatusCode::SERVICE_UNAVAILABLE, reason + "\n"),
    }
}

/// Asks a scraper or a browser for a password.
fn challenge(failure: LoginFailure) -> Answer {
    let advice = match failure {
        LoginFailure::Impossible => {
            " To serve metrics to anyone, set ottla.http.metrics.login.enable=false."
        }
        _ => "",
    };
    let mut answer = text(failure.status(), format!("{failure}{advice}\n"));
    let basic = HeaderValue::from_static(BASIC_CHALLENGE);
    answer.headers_mut().insert(WWW_AUTHENTICATE, basic);
    answer
}

/// A plain text response, with the content type that Prometheus expects.
fn text(status: StatusCode, body: impl Into<Bytes>) -> Answer {
    let mut answer = Response::new(Full::new(body.into()));
    *answer.status_mut() = status;
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    answer.headers_mut().insert(CONTENT_TYPE, kind);
    answer
}
