//! A whole node: builds its parts, starts them, and stops them in order.
//!
//! Start: lock and check the log directories, bind the listeners, read the metadata log and take part
//! in its quorum, register the broker, read metadata up to its own registration, load the logs,
//! unfence the broker, serve clients. Stop: the controller moves leadership away, clients get their
//! last responses, logs are closed and marked as clean, the controller stops last.

mod added_directories;
mod aliases;
mod authorizer;
pub mod background;
pub(crate) mod banner;
mod cargo_features;
mod cleaner;
pub mod core;
mod directories;
mod failure;
mod faults;
mod follower;
mod http_security;
mod ignored_metadata;
pub mod kafka_lines;
mod lifecycle;
mod listeners;
pub mod local;
mod lost_replicas;
mod permissions;
mod placeholders;
pub mod quorum;
mod quorum_servers;
pub mod registry;
mod repair;
pub mod replication;
mod sasl;
mod shared_listener;
mod start_error;
pub mod storage;
pub mod test_broker;
#[cfg(test)]
mod tests;
mod tiering;
mod topic_changes;
mod topics_at_start;
pub mod transports;
mod unsupported;
mod zookeeper;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::sys::watch;
use tokio::runtime::Handle;
use tracing::{info, warn};
use uuid::Uuid;

use self::core::{Core, Membership};
use self::failure::Failure;
use self::follower::{Follower, apply_settings};
use self::ignored_metadata::IgnoredMetadata;
use self::lifecycle::Registered;
pub use self::start_error::StartError;
use self::storage::Platform;
use self::transports::SecureTransports;
use self::zookeeper::ZooKeeper;
use crate::broker::faults::FaultState;
use crate::broker::hints::Hints;
use crate::broker::history::History;
use crate::broker::share::persister::Persister;
use crate::broker::tiering::Tiering;
use crate::broker::tls::Tls;
use crate::broker::{
    BrokerParts, FetchSessions, LargeRequests, MarkerWriter, MetadataAnswers, OtherBrokers,
    ProducerIds, Quotas, RefusedFirstBatches, advertised,
};
use crate::cluster::{ClusterDelta, ClusterImage, ConfigResource, features};
use crate::config::listeners::Endpoint;
use crate::config::{Config, RuntimeConfig, keys};
use crate::controller::{Controller, RegisterBroker};
use crate::coordinator::group::GroupConfig;
use crate::coordinator::group::command::GroupEvent;
use crate::coordinator::transaction::{TransactionConfig, TransactionMachine};
use crate::coordinator::{GroupCoordinator, GroupEnvironment, TransactionCoordinator};
use crate::handlers;
use crate::http::registry::BuiltIn;
use crate::http::{Http, HttpSecurity, Started};
use crate::log_manager::LogStore;
use crate::metrics::RequestMetrics;
use crate::network::client::Tcp;
use crate::network::{Admissions, Authenticator, Dispatcher, Listener, Serving, Shared};
use crate::partition::moves::{MoveLimits, Moves};
use crate::partition::replication::isr_requests::IsrRequests;
use crate::partition::table::{PartitionTable, Surroundings};
use crate::protocol::apis::ListenerKind;
use crate::sys::clock::SystemClock;
use crate::sys::descriptors;
use crate::sys::random::Random;
use crate::sys::real_disk::RealDisk;
use crate::sys::thread::Runtimes;
use crate::types::{BrokerId, TopicPartition};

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
    admissions: Arc<Admissions>,
    runtimes: Runtimes,
    control: Runtimes,
    zookeeper: ZooKeeper,
}

impl Broker {
    /// Starts a node and waits until it serves clients.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        for warning in config.warnings() {
            warn!("{warning}");
        }
        // Before anything is written or bound.
        cargo_features::check(&config)?;
        authorizer::check_settings(&config)?;
        let remote_store = tiering::open_store(&config)?;
        let steps = keys::OTTLA_LOG_FLUSH_INTERVAL_BYTES;
        let wants_syncs = config.is_set(steps.name) && config.get(steps) > 0;
        let disk = if config.is_temporary() && !wants_syncs {
            RealDisk::temporary()
        } else {
            RealDisk::shared()
        };
        Self::start_on(config, &Platform { disk, remote_store, ..system_platform() }).await
    }

    async fn start_on(mut config: Config, platform: &Platform) -> Result<Self, StartError> {
        if config.container().is_some() {
            placeholders::remove(&config.node().log_dirs, "/".as_ref());
        }
        let mut zookeeper = ZooKeeper::prepare(&mut config, platform).await?;
        let store = open_storage(&config, platform);
        let store = store.map_err(|error| permissions::explain(&config, error))?;
        let tls = Arc::new(Tls::default());
        let mut clients = listeners::bind(&config, ListenerKind::Broker, &tls)?;
        let controllers = listeners::bind(&config, ListenerKind::Controller, &tls)?;
        let secure = SecureTransports::new(&config, &tls, platform)?;
        let platform = &zookeeper.redirect(Platform { secure, ..platform.clone() });
        let registry = registry::bind(&config)?;
        let http = listeners::serve_http(&config, platform.descriptors)?;
        let of_users = if config.node().is_broker { &clients } else { &controllers };
        let security = http_security::configure(http.as_ref(), &config, &tls, of_users, platform)?;
        warn_of_exposure(&config, clients.iter().chain(&controllers), http.as_ref());
        let logins = sasl::authenticators(clients.iter().chain(&controllers));
        sasl::load_keys(&logins).await?;
        if quorum::is_alone(&config) {
            // Clients cannot use another broker meanwhile.
            clients.iter().try_for_each(Listener::listen)?;
        }
        let node = config.node();
        let mut told_clients = with_ports(&node.advertised_listeners, &clients);
        let told_controllers = with_ports(&node.advertised_controller_listeners, &controllers);
        let advertised = if node.is_broker { &told_clients } else { &told_controllers }.clone();
        aliases::add(&config, &mut clients, &mut told_clients);

        let runtimes =
            Runtimes::one_per_core("ottla", platform.descriptors).map_err(StartError::Thread)?;
        // Clients that keep all threads busy delay neither heartbeats nor rebalances.
        let control = Runtimes::start("control", 1).map_err(StartError::Thread)?;
        let core = Core::open(config, store, &told_controllers, platform, control.first())?;
        let parts = &core.parts;
        parts.tls.get_or_init(|| tls);
        zookeeper.start(&core);
        let settings = parts.config.current();
        let admissions = Admissions::new(listeners::limits(&settings, platform.descriptors));
        let of_quorum = if settings.shares_listener() { &clients } else { &controllers };
        sasl::start(&logins, of_quorum, &core, &control.first());
        let address = listeners::inter_broker_address(&settings, &clients);
        let bound = Bound { clients, controllers, endpoints: told_clients };
        let joined = bound.join(&core, &admissions, &runtimes, &zookeeper, platform);
        let (controllers, membership, clients) = match joined.await {
            Ok(joined) => joined,
            Err(error) => return Err(abort_start(error, core, http, [runtimes, control]).await),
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
            admissions,
            runtimes,
            control,
            zookeeper,
        };
        let started = for_http(&broker, address, security, logins, &platform.secure);
        let broker = broker.serve_http(started, registry, platform.descriptors).await;
        broker.inspect(|it| kafka_lines::node_started(&settings, &it.clients))
    }

    /// Waits for a failure that this broker cannot recover from, such as that of the disk with the
    /// metadata log, and returns its description.
    pub async fn failed(&self) -> String {
        self.core.failure.happens().await
    }

    #[cfg(test)]
    pub(crate) fn parts(&self) -> &Arc<BrokerParts> {
        &self.core.parts
    }

    /// `node.id`.
    pub fn node_id(&self) -> i32 {
        self.core.parts.node_id.0
    }

    /// Its state, connections and partitions in one line.
    pub fn summary(&self) -> String {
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
    pub fn controller_addresses(&self) -> Vec<SocketAddr> {
        self.controllers.iter().map(Serving::local_address).collect()
    }

    /// The address of the HTTP server, if there is one.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(Http::address)
    }

    /// Stops the broker cleanly. This takes less than a second unless the disk is slow, or other
    /// nodes do not answer.
    pub async fn stop(mut self) {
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
        self.core.close_logs(self.membership);
        for listener in self.controllers {
            listener.stop(DRAIN_TIMEOUT).await;
        }
        if let Some(http) = self.http {
            http.stop();
        }
        self.core.close_controller();
        self.runtimes.stop();
        self.control.stop();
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
        runtimes: &Runtimes,
        zookeeper: &ZooKeeper,
        platform: &Platform,
    ) -> Result<(Vec<Serving>, Membership, Vec<Serving>), StartError> {
        let Self { mut clients, controllers, endpoints } = self;
        let settings = core.parts.config.current();
        let started = watch::Sender::new(false);
        let mut answers = core.protect(dispatcher(&core.parts));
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
            || listeners::shared(&core.parts, admissions, answers.clone(), runtimes.handles());
        let controllers = serve(controllers, &shared())?;
        let of_clients = shared();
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

fn warn_of_exposure<'l>(
    config: &Config,
    bound: impl Iterator<Item = &'l Listener>,
    http: Option<&Http>,
) {
    let open_http = http.filter(|_| !config.get(keys::OTTLA_HTTP_METRICS_LOGIN_ENABLE));
    let exporter = open_http.and_then(Http::exporter_address);
    if let Some(line) = listeners::exposure_warning(bound, open_http.map(Http::address), exporter) {
        warn!("{line}");
    }
}

/// The real disk, clock and network.
fn system_platform() -> Platform {
    Platform {
        disk: RealDisk::shared(),
        clock: SystemClock::shared(),
        random: Random::from_system(),
        descriptors: descriptors::raise_limit_if_low(),
        transport: Arc::new(Tcp),
        secure: SecureTransports::default(),
        remote_store: None,
    }
}

/// Ends the threads of a start that has failed, and returns the cause. None may write after that is
/// reported, to the disk or to the log.
async fn abort_start(
    error: StartError,
    core: Core,
    http: Option<Http>,
    runtimes: [Runtimes; 2],
) -> StartError {
    let cause = core.cause(error).await;
    if let Some(http) = http {
        http.stop();
    }
    core.close_controller();
    runtimes.into_iter().for_each(Runtimes::stop);
    cause
}

/// Formats new directories if the node may, and opens all of them, unless that would damage them.
pub fn open_storage(config: &Config, platform: &Platform) -> Result<Arc<LogStore>, StartError> {
    unsupported::check_stored(config, &*platform.disk)?;
    let (mut added, mut formatted) = (Vec::new(), Ok(()));
    if config.formats_itself() {
        added = added_directories::find(config.node(), &*platform.disk);
        formatted = quorum::format_if_new(config, platform);
    }
    let store = formatted.and_then(|()| Ok(storage::open(config, platform)?));
    added_directories::make_provisional(added, &*platform.disk)?;
    store
}

/// Advertised endpoints, with the port that the system has chosen in place of port 0.
fn with_ports(advertised: &[Endpoint], bound: &[Listener]) -> Vec<Endpoint> {
    let with_port = |endpoint: &Endpoint| {
        let listener = bound.iter().find(|listener| listener.info().name == endpoint.listener);
        match listener {
            Some(listener) if endpoint.port == 0 => {
                Endpoint { port: listener.local_address().port(), ..endpoint.clone() }
            }
            _ => endpoint.clone(),
        }
    };
    advertised.iter().map(with_port).collect()
}

fn parts(
    settings: &RuntimeConfig,
    store: &Arc<LogStore>,
    controller: &Controller,
    moves: Arc<Moves>,
    incarnation_id: Uuid,
    platform: &Platform,
) -> BrokerParts {
    let config = settings.current();
    let node_id = BrokerId(config.node().id);
    let sessions = config.get(keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS);
    let applied = watch::Sender::new(Arc::new(ClusterImage::empty(store.cluster_id())));
    let partitions = partitions(node_id, settings, store, platform);
    let hints = Hints::of(settings, &platform.clock);
    let history = History::of(&config);
    let groups = groups(node_id, settings, controller.watch(), (&hints, &history), platform);
    let producer_ids = Arc::new(ProducerIds::new(node_id, controller.clone(), applied.subscribe()));
    let timeout = config.millis(keys::REQUEST_TIMEOUT_MS);
    let listener = config.node().inter_broker_listener.clone();
    let other_brokers =
        Arc::new(OtherBrokers::new(node_id, listener, platform.to_brokers(), timeout));
    let markers = Arc::new(MarkerWriter {
        other_brokers: other_brokers.clone(),
        partitions: partitions.clone(),
        groups: groups.clone(),
        image: applied.subscribe(),
        timeout,
        clock: platform.clock.clone(),
    });
    let share_state = Arc::new(Persister::new(
        settings.clone(),
        controller.clone(),
        applied.subscribe(),
        other_brokers.clone(),
        platform.clock.clone(),
    ));
    BrokerParts {
        node_id,
        cluster_id: store.cluster_id().into(),
        config: settings.clone(),
        image: applied,
        controller: controller.clone(),
        authorizer: Default::default(),
        tls: Default::default(),
        partitions,
        replica_fetchers: replication::fetchers(&config, platform),
        incarnation_id,
        isr_requests: IsrRequests::default(),
        log_store: store.clone(),
        moves,
        tiering: platform
            .remote_store
            .clone()
            .map(|it| Tiering::new(it, settings, &platform.clock)),
        fetch_sessions: FetchSessions::new(sessions.max(0) as usize, platform.random.clone()),
        groups,
        transactions: transactions(node_id, &config, &producer_ids, &markers, platform),
        share_state,
        markers,
        other_brokers,
        last_heartbeats: Arc::default(),
        successors: Arc::default(),
        producer_ids,
        refused_first_batches: RefusedFirstBatches::default(),
        large_requests: LargeRequests::default(),
        shares: Arc::default(),
        down_conversions: Default::default(),
        quotas: Quotas::new(&config),
        telemetry: Default::default(),
        faults: FaultState::of(&config),
        hints,
        history,
        refusal_log: Default::default(),
        requests: RequestMetrics::default(),
        metadata_answers: MetadataAnswers::default(),
        clock: platform.clock.clone(),
        random: platform.random.clone(),
    }
}

fn partitions(
    node_id: BrokerId,
    settings: &RuntimeConfig,
    store: &Arc<LogStore>,
    platform: &Platform,
) -> Arc<PartitionTable> {
    let of_topics = settings.clone();
    Arc::new(PartitionTable::new(Surroundings {
        local: node_id,
        store: store.clone(),
        log_configs: Box::new(move |image, topic| {
            storage::log_config(&of_topics.current(), image, topic)
        }),
        max_lag: settings.current().millis(keys::REPLICA_LAG_TIME_MAX_MS),
        clock: platform.clock.clone(),
    }))
}

fn groups(
    node_id: BrokerId,
    settings: &RuntimeConfig,
    images: watch::Receiver<Arc<ClusterImage>>,
    (hints, history): (&Option<Arc<Hints>>, &Option<Arc<History>>),
    platform: &Platform,
) -> GroupCoordinator {
    let (hints, history, clock) = (hints.clone(), history.clone(), Arc::clone(&platform.clock));
    let observer = Box::new(move |group: Arc<str>, event| match (event, &hints, &history) {
        (GroupEvent::Member(change), Some(hints), _) => hints.member_changed(&group, change),
        (GroupEvent::Notice(text), _, Some(all)) => all.add_notice(clock.wall(), &group, text),
        _ => {}
    });
    let (config, newest) = (GroupConfig::of(&settings.current()), images.clone());
    let environment =
        GroupEnvironment::new(move || newest.borrow().clone(), settings.clone(), observer);
    let topic_id = move |name: &str| images.borrow().topic(name).map(|topic| topic.id);
    GroupCoordinator::of_groups(node_id, config, environment, topic_id, platform.clock.clone())
}

/// What health and metrics are made of.
fn for_http(
    broker: &Broker,
    address: Option<SocketAddr>,
    security: HttpSecurity,
    authenticators: Vec<Arc<Authenticator>>,
    secure: &SecureTransports,
) -> Started {
    let Broker { core: Core { parts, .. }, membership, admissions, runtimes, .. } = broker;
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
        request_threads: runtimes.handles(),
        #[cfg(feature = "schema-registry")]
        registry: Default::default(),
    }
}

fn transactions(
    node: BrokerId,
    config: &Config,
    producer_ids: &Arc<ProducerIds>,
    markers: &Arc<MarkerWriter>,
    platform: &Platform,
) -> TransactionCoordinator {
    let (config, cluster) = (TransactionConfig::of(config), producer_ids.clone());
    let new_machine = move || TransactionMachine::new(config.clone(), cluster.clone());
    let markers = markers.clone();
    TransactionCoordinator::new(
        node,
        Box::new(new_machine),
        Box::new(move |due, epoch, shard| {
            let markers = markers.clone();
            Box::pin(async move { markers.finish(due, epoch, shard).await })
        }),
        platform.clock.clone(),
    )
}

fn moves(
    settings: &RuntimeConfig,
    platform: &Platform,
    store: &Arc<LogStore>,
    controller: &Controller,
    control: &Handle,
) -> Arc<Moves> {
    let config = settings.current();
    let threads = config.get(keys::NUM_REPLICA_ALTER_LOG_DIRS_THREADS);
    let threads = threads.and_then(|threads| usize::try_from(threads).ok());
    let limits = MoveLimits {
        threads: threads.unwrap_or_else(|| store.directories().len()),
        piece: usize::try_from(config.get(keys::REPLICA_FETCH_MAX_BYTES)).unwrap_or(1).max(1),
        // Without a pause, a move that waits for a repair would spin.
        backoff: config.millis(keys::REPLICA_FETCH_BACKOFF_MS).max(Duration::from_millis(1)),
    };
    let node = BrokerId(config.node().id);
    let tell = directories::reporter(controller.clone(), node, control.clone());
    let settings = settings.clone();
    let per_second = Box::new(move || {
        settings.current().get(keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND)
    });
    Moves::new(store.clone(), limits, per_second, platform.clock.clone(), tell)
}

fn dispatcher(parts: &Arc<BrokerParts>) -> Arc<Dispatcher> {
    let parts = parts.clone();
    Arc::new(move |connection, frame| handlers::handle(&parts, connection, frame))
}

fn serve(listeners: Vec<Listener>, shared: &Arc<Shared>) -> Result<Vec<Serving>, StartError> {
    let serve = |listener: Listener| {
        let name = listener.info().name.clone();
        info!("Awaiting socket connections on {name} at {}", listener.local_address());
        // Two processes can bind one port. The second to listen fails.
        listener.listen()?;
        listener.serve(shared.clone()).map_err(StartError::Thread)
    };
    listeners.into_iter().map(serve).collect()
}

fn follow(
    parts: &Arc<BrokerParts>,
    ready: Option<tokio::sync::oneshot::Receiver<()>>,
    platform: &Platform,
    admissions: &Arc<Admissions>,
    failure: &Failure,
    control: &Handle,
) -> Result<Follower, StartError> {
    let (following, runtime) = (parts.clone(), control.clone());
    let (admissions, failure) = (admissions.clone(), failure.clone());
    let (node, process) = (parts.node_id, parts.incarnation_id);
    let is_broker = parts.config.current().node().is_broker;
    let is_registered = move |image: &ClusterImage| {
        let registration = image.broker(node);
        !is_broker || registration.is_some_and(|broker| broker.incarnation_id == process)
    };
    let cordon = |parts: &BrokerParts| {
        parts.log_store.cordon(&parts.config.current().get(keys::CORDONED_LOG_DIRS));
    };
    cordon(parts);
    let mut ignored = IgnoredMetadata::default();
    let mut guard = unsupported::Guard::new(failure.clone(), &parts.config.current());
    let descriptors = platform.descriptors;
    let apply = move |delta: &ClusterDelta, image: &ClusterImage| {
        if image.broker(node).is_some() && !is_registered(image) {
            // This process would lead and acknowledge records in the name of the other one.
            return failure.report(format!("another process has registered with node.id={node}"));
        }
        if !guard.admits(delta, image) {
            return;
        }
        let _tasks_go_there = runtime.enter();
        if apply_settings(&following.config, following.node_id, delta, image) {
            admissions.set_limits(listeners::limits(&following.config.current(), descriptors));
            cordon(&following);
        }
        following.quotas.apply(&following.config.current(), delta, image, &admissions);
        following.telemetry.apply(delta, image);
        if let Some(tls) = following.tls.get() {
            tls.follow(&following.config.current(), image.settings(&ConfigResource::broker(node)));
        }
        for warning in ignored.warnings(&following.config.current(), delta, image) {
            warn!("{warning}");
        }
        following.partitions.apply(delta, image);
        replication::apply(&following, delta, image);
        for change in &delta.changed_partitions {
            let name = TopicPartition::new(change.topic.clone(), change.partition);
            following.moves.resume(&following.partitions, &name);
        }
        let misplaced =
            directories::misplaced(delta, image, following.node_id, &following.log_store);
        if !misplaced.is_empty() {
            runtime.spawn(directories::assign(
                following.controller.clone(),
                following.node_id,
                misplaced,
            ));
        }
        following.groups.apply(image, &following.partitions);
        following.transactions.apply(image, &following.partitions);
        following.share_state.coordinator.apply(image, &following.partitions);
        delete_group_state(&following, delta, &runtime);
        following.image.send_replace(Arc::new(image.clone()));
    };
    let partitions = parts.partitions.clone();
    let next_retry = move |image| partitions.clone().next_retry(image);
    Follower::start(parts.controller.watch(), ready, is_registered, next_retry, Box::new(apply))
        .map_err(StartError::Thread)
}

/// Removes the offsets and the share state of deleted topics.
fn delete_group_state(parts: &BrokerParts, delta: &ClusterDelta, runtime: &Handle) {
    if !delta.deleted_topics.is_empty() {
        let ids = delta.deleted_topics.iter().map(|topic| topic.id).collect();
        let share_state = parts.share_state.coordinator.clone();
        runtime.spawn(async move { share_state.topics_deleted(ids).await });
        let deleted = delta.deleted_topics.iter();
        let deleted = deleted.map(|topic| (topic.name.clone(), topic.id)).collect();
        let groups = parts.groups.clone();
        runtime.spawn(async move { groups.topics_deleted(deleted).await });
    }
}

/// Registers the broker, which is fenced until its heartbeats ask for more.
async fn register(parts: &BrokerParts, endpoints: &[Endpoint]) -> Result<Registered, StartError> {
    let config = parts.config.current();
    let registration = RegisterBroker {
        id: parts.node_id,
        cluster_id: parts.cluster_id.clone(),
        incarnation_id: parts.incarnation_id,
        endpoints: advertised::wanted(config.node(), endpoints, &parts.controller.image()),
        features: features::supported(),
        rack: config.node().rack.as_deref().map(Into::into),
        directories: parts.log_store.online().map(|directory| directory.id()).collect(),
        previous_epoch: parts.log_store.previous_broker_epoch(),
    };
    lifecycle::register(parts, registration, endpoints).await.map_err(StartError::Unregistered)
}
