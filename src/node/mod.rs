//! A whole node: builds its parts, starts them, and stops them in order.
//!
//! Start: lock the log directories, bind the listeners, format and check the directories, read the metadata
//! log and take part in its quorum, register the broker, read metadata up to its own registration, load the logs,
//! unfence the broker, load a seed, serve clients. Stop: the controller moves leadership away, clients get their
//! last responses, logs are closed and marked as clean, the controller stops last.

mod aliases;
pub(crate) mod banner;
mod cargo_features;
mod faults;
mod gate;
mod http_listeners;
mod http_security;
pub mod kafka_lines;
pub mod local;
mod permissions;
mod placeholders;
#[cfg(feature = "program")]
pub(crate) mod port_owner;
pub mod registry;
pub mod sasl_ssl;
#[cfg_attr(not(feature = "seed"), path = "seed/absent.rs")]
mod seed;
pub(crate) mod services;
mod shared_listener;
pub mod test_broker;
#[cfg(test)]
mod tests;
mod topic_changes;
mod zookeeper;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::tls::Tls;
use ottla_config::listeners::Endpoint;
use ottla_config::{Config, keys};
use ottla_http::registry::BuiltIn;
use ottla_http::{Http, HttpSecurity, Started};
use ottla_network::{Admissions, Authenticator, BindError, Dispatcher, Listener, Serving};
use ottla_node::directory_watch::DirectoryWatch;
use ottla_node::threads::Threads;
pub use ottla_node::{StartError, StartFailure, transports};
use ottla_node::{
    authorizer, core, listeners, lock_directories, open_locked_storage, quorum, sasl, serve,
    storage, system_platform, tiering,
};
use ottla_protocol::apis::ListenerKind;
use ottla_system::sys::real_disk::RealDisk;
use ottla_system::sys::thread::Runtimes;
use ottla_system::sys::watch;
use tracing::{info, warn};

use self::core::{Core, Membership};
use self::listeners::with_ports;
use self::seed::Seeding;
pub(crate) use self::seed::has_begun_additions;
#[cfg(feature = "program")]
pub(crate) use self::seed::seed_digest;
use self::storage::Platform;
use self::transports::SecureTransports;
use self::zookeeper::ZooKeeper;

/// Maximum time that a stop waits for requests in progress.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(150);

/// A running broker and controller.
#[derive(Debug)]
pub struct Broker {
    core: Core,
    membership: Membership,
    clients: Vec<Serving>,
    controllers: Vec<Serving>,
    /// The addresses for clients, or those of a node that is only a controller.
    advertised: Vec<Endpoint>,
    http: Option<Http>,
    registry: Option<BuiltIn>,
    /// What the HTTP servers know of it. A test in this process reads records through it.
    started: Option<Arc<Started>>,
    /// For callers that show no log.
    pub(crate) seed_report: SeedReport,
    admissions: Arc<Admissions>,
    threads: Threads,
    zookeeper: ZooKeeper,
    _directory_watch: DirectoryWatch,
}

/// What a node has found when it compared its data with its seed folder, or loaded the folder.
#[derive(Debug, Default)]
pub(crate) struct SeedReport {
    /// The warnings that the node has logged.
    pub warnings: Vec<String>,
    /// The reasons why the data is not what the folder says. `ottla run` refuses to go on if there are any.
    #[cfg_attr(
        not(feature = "program"),
        allow(dead_code, reason = "only the command line reads it")
    )]
    pub mismatches: Vec<String>,
    /// The hash of the folder as it was at the start.
    pub digest: Option<String>,
}

impl Broker {
    /// Starts a node and waits until it serves clients.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_or_explain(config).await.map_err(|it| it.error)
    }

    pub(crate) async fn start_or_explain(config: Config) -> Result<Self, StartFailure> {
        for warning in config.warnings() {
            warn!("{warning}");
        }
        // Before anything is written or bound.
        cargo_features::check(&config)?;
        sasl_ssl::check(&config)?;
        authorizer::check_settings(&config)?;
        let remote_store = tiering::open_store(&config)?;
        if config.container().is_some() {
            placeholders::remove(&config.node().log_dirs, "/".as_ref());
        }
        let steps = keys::OTTLA_LOG_FLUSH_INTERVAL_BYTES;
        let wants_syncs = config.is_set(steps.name) && config.get(steps) > 0;
        let disk = if config.is_temporary() && !wants_syncs {
            RealDisk::temporary()
        } else {
            RealDisk::shared()
        };
        Self::start_on(config, &Platform { disk, remote_store, ..system_platform() }).await
    }

    async fn start_on(mut config: Config, platform: &Platform) -> Result<Self, StartFailure> {
        let seeding = Seeding::open(&config).await?;
        let mut zookeeper = ZooKeeper::prepare(&mut config, platform).await?;
        let explain = |failure| permissions::explain_failure(&config, failure);
        let locks = lock_directories(&config, platform).map_err(explain)?;
        let generated = sasl_ssl::prepare_keys(&config)?;
        let tls = Arc::new(Tls::default());
        let mut clients = listeners::bind(&config, ListenerKind::Broker, &tls)?;
        let controllers = listeners::bind(&config, ListenerKind::Controller, &tls)?;
        let secure = SecureTransports::new(&config, &tls, platform)?;
        let platform = &zookeeper.redirect(Platform { secure, ..platform.clone() });
        let registry = registry::bind(&config)?;
        let http = http_listeners::serve_http(&config, platform.descriptors)?;
        let of_users = if config.node().is_broker { &clients } else { &controllers };
        let security = http_security::configure(http.as_ref(), &config, &tls, of_users, platform)?;
        warn_of_exposure(&config, clients.iter().chain(&controllers), http.as_ref(), &security);
        let logins = sasl::authenticators(clients.iter().chain(&controllers));
        sasl::load_keys(&logins).await?;
        listen_if_alone(&config, clients.iter().chain(&controllers))?;
        let store = open_locked_storage(&config, platform, locks).map_err(explain)?;
        let watch = DirectoryWatch::start(Arc::clone(&store)).map_err(StartError::Thread)?;
        let node = config.node();
        let mut told_clients = with_ports(&node.advertised_listeners, &clients);
        let told_controllers = with_ports(&node.advertised_controller_listeners, &controllers);
        let advertised = if node.is_broker { &told_clients } else { &told_controllers }.clone();
        aliases::add(&config, &mut clients, &mut told_clients);
        sasl_ssl::write_client_files(&config, generated, &advertised, registry.as_ref())?;

        let threads = Runtimes::one_per_core("ottla", platform.descriptors)
            .and_then(Threads::start)
            .map_err(StartError::Thread)?;
        let core = Core::open(config, store, &told_controllers, platform, threads.for_core())?;
        let parts = &core.parts;
        parts.tls.get_or_init(|| tls);
        services::announce(parts, http.as_ref(), registry.as_ref());
        zookeeper.start(&core);
        let settings = parts.config.current();
        let admissions = Admissions::new(listeners::limits(&settings, platform.descriptors));
        let of_quorum = if settings.shares_listener() { &clients } else { &controllers };
        sasl::start(&logins, of_quorum, &core, &threads.for_core().control);
        let address = listeners::inter_broker_address(&settings, &clients);
        let bound = Bound { clients, controllers, endpoints: told_clients };
        let joined = bound.join(&core, &admissions, &threads, &zookeeper, &seeding, platform);
        let (controllers, membership, clients) = match watch.unless_lost(joined).await {
            Ok(joined) => joined,
            Err(error) => return Err(abort_start(error, core, http, threads).await.into()),
        };
        zookeeper.announce(&settings, &advertised);
        let broker = Self {
            core,
            membership,
            clients,
            controllers,
            advertised,
            http,
            registry: None,
            started: None,
            seed_report: SeedReport::default(),
            admissions,
            threads,
            zookeeper,
            _directory_watch: watch,
        };
        let started = for_http(&broker, address, security, logins, &platform.secure);
        let broker = broker.serve_http(started, seeding, registry, platform.descriptors).await?;
        kafka_lines::node_started(&settings, &broker.clients);
        Ok(broker)
    }

    /// Waits for a failure that this broker cannot recover from, such as that of the disk with the
    /// metadata log, and returns its description.
    pub async fn failed(&self) -> String {
        self.core.failure.happens().await
    }

    pub(crate) fn parts(&self) -> &Arc<BrokerParts> {
        &self.core.parts
    }

    /// `node.id`.
    pub(crate) fn node_id(&self) -> i32 {
        self.core.parts.node_id.0
    }

    /// Its state, connections and partitions in one line.
    pub(crate) fn summary(&self) -> String {
        let (parts, admissions) = (&self.core.parts, &self.admissions);
        let (online, offline) = parts.partitions.count();
        format!(
            "[KafkaServer id={}] state {}, {} connections, {online} partitions online, {offline} \
             partitions offline, metadata offset {}",
            parts.node_id,
            self.membership.state().name(),
            admissions.open(),
            parts.image.borrow().offset
        )
    }

    /// Addresses of the client listeners, in the order of `listeners`. If the configured port is 0,
    /// this is the port that the system has chosen. On Windows, a client needs `localhost` in place of
    /// an unspecified address.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.clients.iter().map(Serving::local_address).collect()
    }

    /// Addresses of the controller's listeners.
    #[cfg(test)]
    pub(crate) fn controller_addresses(&self) -> Vec<SocketAddr> {
        self.controllers.iter().map(Serving::local_address).collect()
    }

    /// The address of the HTTP server, if there is one.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(Http::address)
    }

    /// Stops the broker cleanly. This takes less than a second unless the disk is slow, or other
    /// nodes do not answer.
    pub async fn stop(self) {
        self.shut_down(false).await;
    }

    /// `removes_data` says that the caller then removes the temporary directory, and starts no node
    /// on it again.
    pub(crate) async fn shut_down(mut self, removes_data: bool) {
        let node = self.core.parts.node_id;
        self.stop_actions();
        self.zookeeper.leave().await;
        if let Some(registry) = self.registry {
            registry.stop().await;
        }
        self.membership.leave(&self.core.parts).await;
        for listener in self.clients {
            listener.stop(DRAIN_TIMEOUT).await;
        }
        if let Some(http) = &self.http {
            http.disconnect_page().await;
        }
        // Settings can put the data outside of that directory.
        if removes_data && self.core.parts.config.current().is_temporary() {
            self.core.abandon_logs(self.membership);
        } else {
            self.core.close_logs(self.membership);
        }
        // The next broker waits for the controller's port, but would move its web UI to another one.
        if let Some(http) = self.http {
            http.stop();
        }
        for listener in self.controllers {
            listener.stop(DRAIN_TIMEOUT).await;
        }
        self.core.close_controller();
        self.threads.stop();
        info!("[KafkaServer id={node}] shut down completed");
    }
}

/// The listeners of a node before they serve.
struct Bound {
    clients: Vec<Listener>,
    controllers: Vec<Listener>,
    /// What the broker registers.
    endpoints: Vec<Endpoint>,
}

impl Bound {
    /// Serves the controllers, joins the cluster, and then serves the clients.
    async fn join(
        self,
        core: &Core,
        admissions: &Arc<Admissions>,
        threads: &Threads,
        zookeeper: &ZooKeeper,
        seeding: &Seeding,
        platform: &Platform,
    ) -> Result<(Vec<Serving>, Membership, Vec<Serving>), StartError> {
        let Self { mut clients, controllers, endpoints } = self;
        let settings = core.parts.config.current();
        let started = watch::Sender::new(false);
        let mut answers = seeding.hold_clients(&core.parts, core.protect(dispatcher(&core.parts)));
        let position = shared_listener::position(&settings, &clients);
        if position.is_some() {
            answers = shared_listener::dispatcher(
                answers,
                &settings,
                started.subscribe(),
                zookeeper.has_company(),
            );
        }
        let shared =
            |runtimes| listeners::shared(&core.parts, admissions, answers.clone(), runtimes);
        let controllers = serve(controllers, &shared(threads.for_controllers()))?;
        let of_clients = shared(threads.for_brokers());
        let early =
            serve(position.map(|it| clients.remove(it)).into_iter().collect(), &of_clients)?;
        let membership = zookeeper
            .explain(Box::pin(core.join(&clients, &endpoints, admissions, platform)))
            .await?;
        zookeeper.gather(core).await;
        started.send_replace(true);
        match serve(clients, &of_clients) {
            Ok(mut clients) => {
                position.into_iter().zip(early).for_each(|(index, it)| clients.insert(index, it));
                Ok((controllers, membership, clients))
            }
            Err(error) => {
                core.close_logs(membership);
                Err(error)
            }
        }
    }
}

/// A node without others listens at once, since its clients cannot use another broker meanwhile. Only a socket
/// that listens is sure to keep its port.
fn listen_if_alone<'l>(
    config: &Config,
    bound: impl Iterator<Item = &'l Listener>,
) -> Result<(), BindError> {
    let is_alone = quorum::is_alone(config);
    bound.filter(|_| is_alone).try_for_each(Listener::listen)
}

fn warn_of_exposure<'l>(
    config: &Config,
    bound: impl Iterator<Item = &'l Listener>,
    http: Option<&Http>,
    security: &HttpSecurity,
) {
    if listeners::is_published_on_loopback(config) {
        return;
    }
    // The advice is a value for `listeners`, which must not name those that a flag has added.
    let given = config.get(keys::LISTENERS);
    let names =
        Vec::from_iter(given.iter().filter_map(|it| Some(it.split_once("://")?.0.to_uppercase())));
    let bound = bound.filter(|it| names.contains(&it.info().name));
    let open_http = http.filter(|_| !ottla_http::metrics_need_login(config, security));
    let exporter = open_http.and_then(Http::exporter_address);
    let http = open_http.map(Http::address);
    if let Some(line) = listeners::exposure_warning(config.has_host_flag(), bound, http, exporter) {
        warn!(name: ottla_logging::EXPOSURE, "{line}");
    }
}

/// Ends the threads of a start that has failed, and returns the cause. None may write after that is
/// reported, to the disk or to the log.
async fn abort_start(
    error: StartError,
    core: Core,
    http: Option<Http>,
    threads: Threads,
) -> StartError {
    let cause = core.cause(error).await;
    if let Some(http) = http {
        http.stop();
    }
    core.close_controller();
    threads.stop();
    cause
}

/// What health and metrics are made of.
fn for_http(
    broker: &Broker,
    address: Option<SocketAddr>,
    security: HttpSecurity,
    authenticators: Vec<Arc<Authenticator>>,
    secure: &SecureTransports,
) -> Started {
    let Broker { core: Core { parts, .. }, membership, admissions, threads, .. } = broker;
    let state = membership.watch();
    Started {
        parts: Arc::clone(parts),
        address,
        security,
        admissions: Arc::clone(admissions),
        authenticators,
        to_brokers: secure.brokers.clone(),
        to_controllers: secure.controllers.clone(),
        state: Box::new(move || state.borrow().name()),
        request_threads: threads.for_brokers(),
        #[cfg(feature = "schema-registry")]
        registry: Default::default(),
    }
}

fn dispatcher(parts: &Arc<BrokerParts>) -> Arc<Dispatcher> {
    let parts = parts.clone();
    Arc::new(move |connection, frame| ottla_handlers::handle(&parts, connection, frame))
}
