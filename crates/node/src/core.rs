//! A node without its sockets: the controller, the logs, the broker's parts, and its
//! standing in the cluster.
//!
//! [`Core::open`] takes part in the metadata quorum. [`Core::join`] registers the broker, loads the
//! logs and waits until the broker is unfenced. In between, the controller's listeners must be
//! opened, because other nodes are needed to elect a leader.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::seed::is_loading;
use ottla_broker::{BrokerParts, advertised, failure_detection, members};
use ottla_config::listeners::Endpoint;
use ottla_config::{Config, RuntimeConfig, keys, seed};
use ottla_diagnostics::hints;
use ottla_metadata::cluster::{ClusterImage, features};
use ottla_metadata::controller::{ControllerCloser, RegisterBroker};
use ottla_network::{Admissions, Dispatcher, Listener};
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::clock::within;
use ottla_system::sys::watch;
use ottla_types::Offset;
use tokio::task::JoinHandle;
use tracing::warn;

use super::authorizer::{self, StandardAuthorizer};
use super::background::{Background, Job};
use super::cleaner::LogCleaner;
use super::failure::Failure;
use super::follower::Follower;
use super::lifecycle::{BrokerState, LifecycleHandle, Registered, Request};
use super::metadata_changes::follow;
use super::parts::{moves, parts};
use super::storage::{self, Platform};
use super::threads::CoreRuntimes;
use super::{
    StartError, added_directories, lifecycle, lost_replicas, lost_transactions, quorum,
    replication, topics_at_start, unsupported,
};

/// How long a new cluster waits for brokers that have started together with this one.
pub const GATHERING_TIMEOUT: Duration = Duration::from_secs(8);

/// Maximum time until a failure of the controller is reported that others have noticed.
const FAILURE_PATIENCE: Duration = Duration::from_millis(200);

/// The broker epoch of a node that is no broker.
const NO_BROKER_EPOCH: i64 = -1;

/// What a broker runs in the background once it is unfenced.
type ActiveTasks =
    (LifecycleHandle, Background, Option<LogCleaner>, Option<Background>, Option<Background>);

/// A node that follows the metadata log, or leads it.
#[derive(Debug)]
pub struct Core {
    pub parts: Arc<BrokerParts>,
    pub failure: Failure,
    controlling: JoinHandle<()>,
    quorum: ControllerCloser,
    runtimes: CoreRuntimes,
    authorizer: Option<Arc<StandardAuthorizer>>,
}

impl Core {
    /// Takes part in the metadata quorum. `endpoints` are the controller's.
    pub fn open(
        config: Config,
        store: Arc<LogStore>,
        endpoints: &[Endpoint],
        platform: &Platform,
        runtimes: CoreRuntimes,
    ) -> Result<Self, StartError> {
        let authorizer = authorizer::check_settings(&config)?;
        let settings = RuntimeConfig::new(config);
        let process = platform.random.uuid();
        let (controller, serving, quorum) = quorum::start(
            &settings,
            &store,
            endpoints,
            process,
            platform,
            runtimes.quorum.clone(),
        )?;
        let failure = Failure::new();
        let controlling = runtimes.quorum.spawn({
            let failure = failure.clone();
            async move {
                if let Err(reason) = serving.await {
                    failure.report(format!("the controller has failed: {reason}"));
                }
            }
        });
        failure.watch(&store);
        let moves = moves(&settings, platform, &store, &controller, &runtimes.control);
        let parts = Arc::new(parts(&settings, &store, &controller, moves, process, platform));
        let authorizer = authorizer.map(|settings| StandardAuthorizer::install(settings, &parts));
        if let Some(authorizer) =
            authorizer.as_ref().filter(|_| settings.current().shares_listener())
            && let Ok(image) = quorum.local_image()
            && image.brokers.len() > 1
        {
            authorizer.elect_with(image.security.acl_index);
        }
        Ok(Self { parts, failure, controlling, quorum, runtimes, authorizer })
    }

    /// Keeps a dispatcher from serving clients before the authorizer has the ACLs.
    pub fn protect(&self, dispatcher: Arc<Dispatcher>) -> Arc<Dispatcher> {
        match &self.authorizer {
            Some(authorizer) => authorizer.protect(dispatcher),
            None => dispatcher,
        }
    }

    /// A mere controller counts as started before there is a quorum.
    fn load_acls_later(&self) {
        let Some(authorizer) = self.authorizer.clone() else { return };
        let (quorum, controller) = (self.quorum.clone(), self.parts.controller.clone());
        self.runtimes.quorum.spawn(async move {
            if quorum.caught_up(&controller).await.is_ok() {
                authorizer.complete_initial_load();
            }
        });
    }

    /// Registers the broker with its endpoints, loads the logs, follows the metadata, and waits until
    /// clients may be let in. Changed settings of connections go to `admissions`. A node that is only
    /// a controller just follows the metadata. `clients` are opened before the broker is unfenced.
    pub async fn join(
        &self,
        clients: &[Listener],
        endpoints: &[Endpoint],
        admissions: &Arc<Admissions>,
        platform: &Platform,
    ) -> Result<Membership, StartError> {
        let Self { parts, failure, runtimes: CoreRuntimes { control, quorum }, .. } = self;
        let store = &parts.log_store;
        let wanted = parts.config.current();
        self.quorum.check_sole_voter().await.map_err(StartError::Storage)?;
        quorum.spawn(self.quorum.report_missing_leader());
        if wanted.node().is_controller && wanted.get(keys::OTTLA_FAILURE_DETECTION_ENABLE) {
            quorum.spawn(failure_detection::run(parts.clone(), platform.transport.clone()));
        }
        if !wanted.node().is_broker {
            self.load_acls_later();
            let start = |job| Background::start(vec![job], platform.clock.clone());
            let background = reload_of_stores(parts).map(start).transpose();
            let background = background.map_err(StartError::Thread)?;
            let follower = follow(parts, None, platform, admissions, failure, control)?;
            return Ok(Membership {
                lifecycle: None,
                follower,
                background,
                cleaner: None,
                repairs: None,
                tiering: None,
            });
        }
        let timeout = wanted.millis(keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS);
        self.quorum.find_leader(timeout).await.map_err(StartError::Unregistered)?;
        let image = self.quorum.caught_up(&parts.controller).await?;
        // Before the registration, so that this broker gets no replicas.
        unsupported::check_image(&image, unsupported::allows_tiering(&wanted))?;
        self.authorizer.iter().for_each(|authorizer| authorizer.complete_initial_load());
        // Whoever sees three brokers expects that one of them may fail.
        if wanted.shares_listener()
            && wanted.get(keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE)
            && within(GATHERING_TIMEOUT, self.quorum.become_voter()).await.is_none()
        {
            warn!(
                "This node is not a voter yet. The others must reach its inter-broker listener, and \
                 with an authorizer its principal needs Alter on the cluster"
            );
        }
        added_directories::confirm(
            store,
            parts.node_id,
            &parts.controller.image(),
            &*platform.disk,
        )?;
        let joined = parts.clock.monotonic();
        let registered = register(parts, endpoints).await?;
        let image = within(timeout, self.image_with_registration()).await;
        let image = image.ok_or(StartError::StaysFenced)??;
        check_seed(&wanted, &image)?;
        unsupported::check_cluster(&wanted, &image, &*platform.disk)?;
        storage::load(store, &wanted, &image)?;
        if !registered.is_clean {
            lost_transactions::end(store, parts.node_id, &image, parts.clock.wall());
        }
        lost_replicas::boots::start(parts, &image, platform.boot_id, registered.is_clean, control);
        let marked = lost_replicas::start(parts, registered.is_clean, joined, control);
        let follower = follow(parts, Some(marked), platform, admissions, failure, control)?;
        match self.become_active(registered, &wanted, &follower.applied, clients, platform).await {
            Ok((lifecycle, background, cleaner, repairs, tiering)) => {
                let (lifecycle, background) = (Some(lifecycle), Some(background));
                Ok(Membership { lifecycle, follower, background, cleaner, repairs, tiering })
            }
            Err(error) => {
                self.stop_replication(follower);
                Err(error)
            }
        }
    }

    /// Has a registered broker unfenced, and starts its work in the background.
    async fn become_active(
        &self,
        registered: Registered,
        wanted: &Config,
        applied: &watch::Receiver<Offset>,
        clients: &[Listener],
        platform: &Platform,
    ) -> Result<ActiveTasks, StartError> {
        let Self { parts, failure, runtimes: CoreRuntimes { control, quorum }, .. } = self;
        let store = &parts.log_store;
        control.spawn(replication::serve_isr_requests(parts.clone()));
        control.spawn(parts.producer_ids.clone().replenish_on_demand());
        if parts.is_observed {
            control.spawn(hints::run(parts.clone()));
        }
        control.spawn(members::remove_dead_members(parts.clone()));
        control.spawn(members::forget_former_members(parts.clone()));
        let (heartbeats, lifecycle) =
            registered.lifecycle(parts, applied.clone(), failure.directories());
        quorum.spawn(heartbeats.run());
        if !lifecycle.reaches(BrokerState::Recovery, lifecycle.timeout()).await {
            return Err(StartError::StaysFenced);
        }
        control.spawn(failure.clone().require_known_directories(parts.controller.clone()));
        clients.iter().try_for_each(Listener::listen)?;
        lifecycle.request(Request::Serve);
        if !lifecycle.reaches(BrokerState::Running, lifecycle.timeout()).await {
            return Err(StartError::StaysFenced);
        }
        // The first client must find this broker in the cluster: some remember for minutes that
        // there was none. The heartbeat's answer can arrive before the record.
        let mut images = parts.controller.watch();
        let is_listed =
            |image: &Arc<ClusterImage>| image.broker(parts.node_id).is_some_and(|own| !own.fenced);
        let listed = async { images.wait_for(is_listed).await.is_ok() };
        if within(lifecycle.timeout(), listed).await != Some(true) {
            return Err(StartError::StaysFenced);
        }
        // Only a cluster without topics loads a seed, so they come after that.
        if seed::folder(wanted).is_none() {
            topics_at_start::create(&parts.controller, wanted, wanted.topics_at_start()).await?;
        }
        let running = parts.controller.image().offset;
        let _ = applied.clone().wait_for(|applied| *applied >= running).await;
        let mut jobs = storage::jobs(&parts.config, store);
        jobs.extend(reload_of_stores(parts));
        let background =
            Background::start(jobs, platform.clock.clone()).map_err(StartError::Thread)?;
        let cleaner = LogCleaner::start(parts.clone()).map_err(StartError::Thread)?;
        let repairs = super::repair::start(parts.clone()).map_err(StartError::Thread)?;
        let tiering = super::tiering::start(parts).map_err(StartError::Thread)?;
        Ok((lifecycle, background, cleaner, Some(repairs), tiering))
    }

    /// Ends the threads that follow the metadata and copy records.
    fn stop_replication(&self, follower: Follower) {
        follower.stop();
        self.parts.replica_fetchers.stop();
        self.parts.moves.stop();
    }

    /// See [`ControllerCloser::local_image`].
    pub fn local_image(&self) -> Result<ClusterImage, String> {
        self.quorum.local_image()
    }

    /// Waits for metadata in which this process is registered. Only they are certain to be newer than
    /// every log on the disk, so no earlier ones may decide that a log is stray.
    async fn image_with_registration(&self) -> Result<Arc<ClusterImage>, StartError> {
        let (node, process) = (self.parts.node_id, self.parts.incarnation_id);
        let mut images = self.parts.controller.watch();
        let image = images
            .wait_for(|image| image.broker(node).is_some_and(|own| own.incarnation_id == process));
        let image = image.await.map(|image| Arc::clone(&image));
        image.map_err(|_| StartError::Controller("the metadata log is closed".to_owned()))
    }

    /// The reason for an error of [`Self::join`]: a controller that has failed does not respond.
    pub async fn cause(&self, error: StartError) -> StartError {
        if !matches!(error, StartError::Controller(_)) {
            return error;
        }
        let failed = within(FAILURE_PATIENCE, self.failure.happens()).await;
        failed.map_or(error, StartError::Storage)
    }

    /// Ends the work in the background and closes the logs, after clients were shut out.
    pub fn close_logs(&self, membership: Membership) {
        let epoch = self.stop_work(membership);
        self.quorum.shorten_next_start(&self.parts.controller);
        self.parts.log_store.close_clean(epoch);
    }

    /// The same for logs that are deleted next, so that no start needs their files.
    pub fn abandon_logs(&self, membership: Membership) {
        self.stop_work(membership);
        self.parts.log_store.abandon();
    }

    /// Returns the broker's epoch.
    fn stop_work(&self, membership: Membership) -> i64 {
        let Membership { lifecycle, follower, background, cleaner, repairs, tiering } = membership;
        self.parts.log_store.prepare_close();
        if let Some(tiering) = tiering {
            tiering.stop();
        }
        if let Some(repairs) = repairs {
            repairs.stop();
        }
        if let Some(background) = background {
            background.stop();
        }
        if let Some(cleaner) = cleaner {
            cleaner.stop();
        }
        self.stop_replication(follower);
        lifecycle.map_or(NO_BROKER_EPOCH, |lifecycle| lifecycle.epoch)
    }

    /// Ends the controller, after everybody else.
    pub fn close_controller(self) {
        self.controlling.abort();
        self.quorum.close();
    }
}

/// Half of a seed must not be served as if it were whole. Earlier releases have also taken the mark
/// from administrators, so the topics may be somebody's only copy.
fn check_seed(config: &Config, image: &ClusterImage) -> Result<(), StartError> {
    let keep = keys::OTTLA_SEED_PARTIAL_ENABLE;
    if is_loading(image) && seed::folder(config).is_none() && !config.get(keep) {
        return Err(StartError::Storage(format!(
            "the load of a seed folder has not finished. To keep the cluster's topics as they are, \
             start once with {}=true. To delete all topics ({}) and load the folder again, start \
             with --seed FOLDER or ottla.seed.dir",
            keep.name,
            seed::listed(&Vec::from_iter(image.topics.keys().map(|name| &**name)))
        )));
    }
    Ok(())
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

/// The job that looks for changed files of TLS. A node without any is not woken for it.
fn reload_of_stores(parts: &BrokerParts) -> Option<Job> {
    let settings = parts.config.clone();
    let every = settings.current().millis(keys::OTTLA_SSL_RELOAD_INTERVAL_MS);
    let tls = parts.tls.get().filter(|tls| !every.is_zero() && tls.has_files())?.clone();
    Some(Job::new(every, move || tls.reload_changed(&settings)))
}

/// A node that follows the metadata, and usually is a broker that serves clients.
#[derive(Debug)]
pub struct Membership {
    /// `None` if the node is only a controller.
    pub lifecycle: Option<LifecycleHandle>,
    pub follower: Follower,
    background: Option<Background>,
    cleaner: Option<LogCleaner>,
    repairs: Option<Background>,
    tiering: Option<Background>,
}

impl Membership {
    /// The state of the broker; that of a mere controller is always the same.
    pub fn state(&self) -> BrokerState {
        self.lifecycle.as_ref().map_or(BrokerState::Running, LifecycleHandle::state)
    }

    /// A receiver of changes of that state.
    pub fn watch(&self) -> watch::Receiver<BrokerState> {
        let constant = || watch::channel(BrokerState::Running).1;
        self.lifecycle.as_ref().map_or_else(constant, LifecycleHandle::watch)
    }

    /// Moves the leadership of partitions to other brokers (controlled shutdown).
    pub async fn leave(&self, parts: &BrokerParts) {
        let Some(lifecycle) = &self.lifecycle else { return };
        let is_controlled = parts.config.current().get(keys::CONTROLLED_SHUTDOWN_ENABLE);
        if is_controlled && !lifecycle.shut_down(parts.partitions.count().0).await {
            let node = parts.node_id;
            warn!("[KafkaServer id={node}] controlled shutdown timed out");
        }
    }
}
