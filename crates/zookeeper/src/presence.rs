//! Keeps a running node in ZooKeeper, as long as there is one. The node does not depend on it.
//!
//! It also keeps Kafka from becoming a second cluster there, and completes a provisional import.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_config::Config;
use ottla_config::listeners::Endpoint;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::Amend;
use ottla_network::client::{Channel, Pending, Transport};
use ottla_system::sys::clock;
use ottla_system::sys::clock::within;
use ottla_system::sys::disk::DiskLock;
use ottla_system::sys::tasks::blocking;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tracing::{debug, warn};

use crate::client::{Ensemble, Error, Session};
use crate::metadata::{Completion, Provisional};
use crate::roster::{self, Roster, Standing};
use crate::{Environment, brokers, metadata, volume};

/// Less than the delay after which a broker with an empty volume founds a cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The first polls are quicker, because brokers usually start together.
const EARLY_POLL_INTERVAL: Duration = Duration::from_millis(100);
const EARLY_POLLS: u64 = 50;
/// The longest time by which ZooKeeper delays a start or a stop.
const LONGEST_DELAY: Duration = Duration::from_millis(500);
/// ZooKeeper's default for the longest timeout of a session.
const LONGEST_SESSION: Duration = Duration::from_secs(40);

/// What a node keeps of its preparation.
pub struct Presence {
    shared: Arc<Shared>,
    task: Option<JoinHandle<()>>,
    /// The brokers that are known to start with this one, itself included.
    pub expected_brokers: usize,
    /// They keep the old broker from starting on the same volume.
    pub(crate) locks: Vec<Box<dyn DiskLock>>,
}

struct Shared {
    env: Environment,
    config: Config,
    ensemble: Option<Ensemble>,
    /// `None` for a node that was formatted in another way.
    standing: Mutex<Option<Standing>>,
    /// Present until an import from the folders alone is completed.
    provisional: Mutex<Option<Provisional>>,
    /// Set when the broker serves clients.
    registration: OnceLock<String>,
    stop: Notify,
}

/// What has happened in one session.
struct Visit {
    session: Session,
    is_registered: bool,
    /// How often children of the nodes that Kafka's old tools write to have changed.
    changes: Option<i32>,
    kafka: Strangers,
    /// The completion of a provisional import was tried.
    is_imported: bool,
}

/// What was last seen of Kafka.
#[derive(Default)]
struct Strangers {
    brokers: Vec<i32>,
    has_controller_since: Option<Duration>,
}

/// The running node.
pub trait Node: Send + Sync {
    /// Its committed metadata.
    fn image(&self) -> Arc<ClusterImage>;
    /// False unless it has committed them, for which it must be the active controller.
    fn amend(&self, amendment: Amend) -> Pending<'_, bool>;
}

impl Presence {
    pub(crate) fn new(
        config: &Config,
        env: &Environment,
        ensemble: Option<Ensemble>,
        standing: Option<Standing>,
    ) -> Self {
        let shared = Shared {
            env: env.clone(),
            config: config.clone(),
            ensemble,
            standing: Mutex::new(standing),
            provisional: Mutex::new(volume::load_provisional(&*env.disk, &config.node().log_dirs)),
            registration: OnceLock::new(),
            stop: Notify::new(),
        };
        Self { shared: Arc::new(shared), task: None, expected_brokers: 0, locks: Vec::new() }
    }

    /// Fails if ZooKeeper answers at once, and has another cluster.
    pub(crate) async fn check(&self) -> Result<(), String> {
        let Some(ensemble) = &self.shared.ensemble else { return Ok(()) };
        let attempt = async {
            let mut session = ensemble.connect(&*self.shared.env.transport).await.ok()?;
            let mut rival =
                self.shared.keep_kafka_out(&mut session, &mut Strangers::default()).await.ok()?;
            if rival.is_none() {
                rival = self.shared.attend(&mut session, true, false).await.ok()?;
            }
            let _ = self.shared.warn_of_later_run(&mut session).await;
            session.close().await;
            rival
        };
        within(LONGEST_DELAY, attempt).await.flatten().map_or(Ok(()), Err)
    }

    /// Connections to controllers that also reach those whose address has changed. Containers can all
    /// get new host names at once, and then their metadata logs have only the old ones.
    pub fn redirect(&self, inner: Arc<dyn Transport>) -> Arc<dyn Transport> {
        Arc::new(Redirect { inner, shared: Arc::clone(&self.shared) })
    }

    /// Tells whether the cluster has other members by now.
    pub fn has_company(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        move || shared.standing.lock().as_ref().is_some_and(|it| !it.others.is_empty())
    }

    /// Starts the task. It calls `fail` if the node turns out to be a second cluster.
    pub fn start(&mut self, node: Box<dyn Node>, fail: Box<dyn FnOnce(String) + Send>) {
        let shared = Arc::clone(&self.shared);
        self.task = Some(tokio::spawn(async move {
            if let Some(reason) = shared.run(&*node).await {
                fail(reason);
            }
        }));
    }

    /// What to tell the operator of a node that waits long for its cluster; `None` for a single broker.
    pub fn advice(&self) -> Option<String> {
        let others: Vec<_> =
            self.shared.standing.lock().as_ref()?.others.iter().map(|it| it.id).collect();
        (!others.is_empty()).then(|| {
            format!(
                "This broker starts only with a majority of its cluster, which also has the brokers \
                 {others:?}. If they wait until this one is healthy (`depends_on` with `condition: \
                 service_healthy`), remove that chain, or make it `service_started`"
            )
        })
    }

    /// Lets tools find the broker.
    pub fn announce(&self, endpoints: &[Endpoint], rack: Option<&str>) {
        let registration = || brokers::registration(endpoints, rack, clock::wall_now());
        self.shared.registration.get_or_init(registration);
    }

    /// Ends the session, so that the old broker can start at once.
    pub async fn leave(&mut self) {
        self.shared.stop.notify_one();
        if let Some(mut task) = self.task.take() {
            within(LONGEST_DELAY, &mut task).await;
            task.abort();
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.task.iter().for_each(JoinHandle::abort);
    }
}

impl Shared {
    /// Returns why the node must stop, if it must.
    async fn run(&self, node: &dyn Node) -> Option<String> {
        let Some(ensemble) = &self.ensemble else {
            // A later start can have a ZooKeeper again.
            while self.provisional.lock().is_some()
                && within(POLL_INTERVAL, self.stop.notified()).await.is_none()
            {
                self.note_decisions(node).await;
            }
            return None;
        };
        let mut visit = None;
        let mut is_starting = true;
        let mut rival = None;
        for round in 0.. {
            // ZooKeeper can take long to fail.
            let noting = async {
                loop {
                    self.note_decisions(node).await;
                    clock::sleep(POLL_INTERVAL).await;
                }
            };
            let polled = tokio::select! {
                biased;
                never = noting => never,
                polled = self.poll(ensemble, &mut visit, is_starting, node) => polled,
            };
            match polled {
                Ok(found) => {
                    rival = found;
                    is_starting = false;
                }
                Err(error) => {
                    debug!("{ensemble} does not answer: {error}");
                    visit = None;
                }
            }
            let pause = if round < EARLY_POLLS { EARLY_POLL_INTERVAL } else { POLL_INTERVAL };
            if rival.is_some() || within(pause, self.stop.notified()).await.is_some() {
                break;
            }
        }
        if let Some(visit) = visit {
            visit.session.close().await;
        }
        rival
    }

    async fn poll(
        &self,
        ensemble: &Ensemble,
        visit: &mut Option<Visit>,
        is_starting: bool,
        node: &dyn Node,
    ) -> Result<Option<String>, Error> {
        let Visit { session, is_registered, changes, kafka, is_imported } = match visit {
            Some(visit) => visit,
            None => {
                let session = ensemble.connect(&*self.env.transport).await?;
                let kafka = Strangers::default();
                visit.insert(Visit {
                    session,
                    is_registered: false,
                    changes: None,
                    kafka,
                    is_imported: false,
                })
            }
        };
        if let Some(rival) = self.keep_kafka_out(session, kafka).await? {
            return Ok(Some(rival));
        }
        let has_quorum = node.image().metadata_version() > 0;
        if let Some(rival) = self.attend(session, is_starting, has_quorum).await? {
            return Ok(Some(rival));
        }
        if !*is_imported && self.registration.get().is_some() {
            self.complete_import(session, node).await?;
            *is_imported = true;
        }
        if let Some(registration) = self.registration.get().filter(|_| !*is_registered) {
            *is_registered =
                brokers::register(session, self.config.node().id, registration).await?;
        }
        let mut count = 0_i32;
        for path in metadata::WRITTEN_BY_TOOLS {
            count =
                count.wrapping_add(session.get(path).await?.map_or(0, |it| it.children_version));
        }
        if changes.replace(count).is_some_and(|before| before != count) {
            warn!(
                "A program has changed topics, settings or ACLs in {ensemble}, which has no effect. \
                 Use --bootstrap-server, or the tools of Ottla's image"
            );
        }
        Ok(None)
    }

    /// Returns why the node must stop, if one of Kafka's brokers has become the controller all the same.
    async fn keep_kafka_out(
        &self,
        session: &mut Session,
        known: &mut Strangers,
    ) -> Result<Option<String>, Error> {
        let Some(own) = self.standing.lock().clone() else { return Ok(None) };
        if let Some(id) = brokers::hold_controller(session, own.me.id).await? {
            // The session of a broker that was killed before the import lasts for a while.
            let now = self.env.clock.monotonic();
            let lasts = now - *known.has_controller_since.get_or_insert(now) > LONGEST_SESSION;
            let origin = metadata::origin(&session.read_trees(&metadata::ORIGIN).await?);
            let is_new = own
                .cluster
                .imported
                .is_some_and(|then| origin.as_ref().map(metadata::run_of) != Some(then));
            return Ok((is_new || lasts).then(|| {
                format!(
                    "Kafka's broker {id} is the controller in this ZooKeeper, and would be a second \
                     cluster. Stop all of Kafka's brokers; they cannot be replaced one by one"
                )
            }));
        }
        let all = brokers::list(session).await?.into_iter();
        let ids: Vec<_> =
            all.filter(|it| !it.is_ottla && it.id != own.me.id).map(|it| it.id).collect();
        if ids.iter().any(|id| !known.brokers.contains(id)) {
            warn!(
                "Kafka's brokers {ids:?} are registered in ZooKeeper. They serve nothing now. When \
                 ZooKeeper or a broker restarts, they can take over with their old data, and Ottla \
                 then stops. Change their image"
            );
        }
        *known = Strangers { brokers: ids, has_controller_since: None };
        Ok(None)
    }

    /// Remembers what the completion of a provisional import must leave alone.
    async fn note_decisions(&self, node: &dyn Node) {
        let changed = self
            .provisional
            .lock()
            .as_mut()
            .and_then(|note| note.observe(&node.image()).then(|| note.clone()));
        if let Some(note) = changed {
            self.store_provisional(Some(note).filter(|note| !note.is_too_large())).await;
        }
    }

    async fn store_provisional(&self, note: Option<Provisional>) {
        self.provisional.lock().clone_from(&note);
        let (disk, dirs) = (Arc::clone(&self.env.disk), self.config.node().log_dirs.clone());
        let store = move || match note {
            Some(note) => volume::store_provisional(&*disk, &dirs, &note),
            None => volume::end_provisional(&*disk, &dirs),
        };
        if let Ok(Err(error)) = blocking(store).await {
            warn!("{error}");
        }
    }

    /// Adds what an import from the folders lacks, if this is the ZooKeeper of its data.
    async fn complete_import(&self, session: &mut Session, node: &dyn Node) -> Result<(), Error> {
        let (own, note) = (self.standing.lock().clone(), self.provisional.lock().clone());
        let Some((own, note)) = own.zip(note) else { return Ok(()) };
        let origin = metadata::origin(&session.read_trees(&metadata::ORIGIN).await?);
        if origin.is_none_or(|(id, _)| id != own.cluster.id) {
            return Ok(());
        }
        let tree = session.read_trees(&metadata::ROOTS).await?;
        let import = metadata::check_all_known(&tree, &note.logs)
            .and_then(|()| metadata::from_zookeeper(&tree, None, &own, &self.config));
        let completion = match import {
            Ok(import) => {
                Arc::new(Completion(import, self.provisional.lock().clone().unwrap_or(note)))
            }
            Err(reason) => {
                warn!("ZooKeeper has answered, but the import stays incomplete: {reason}");
                return Ok(());
            }
        };
        let changed = completion.changed_topics(&node.image());
        if !node.amend(Amend(completion.clone())).await.unwrap_or(false) {
            warn!(
                "ZooKeeper has answered, but the controller has not completed the import. The next start tries again"
            );
            return Ok(());
        }
        completion.0.warnings.iter().for_each(|warning| warn!("{warning}"));
        warn!(
            "ZooKeeper has answered, so the import now has its settings, ACLs, quotas and users. What \
             was changed meanwhile stays, such as the settings of the topics {changed:?}"
        );
        self.store_provisional(None).await;
        Ok(())
    }

    async fn warn_of_later_run(&self, session: &mut Session) -> Result<(), Error> {
        let imported = self.standing.lock().as_ref().and_then(|it| it.cluster.imported.clone());
        let origin = metadata::origin(&session.read_trees(&metadata::ORIGIN).await?);
        if imported.zip(origin).is_some_and(|(then, now)| then != metadata::run_of(&now)) {
            warn!(
                "Kafka has run after the import. Its changes to topics, users and ACLs are not used"
            );
        }
        Ok(())
    }

    /// Brings the roster and this node's copy up to date. Returns why the node must stop, if it must.
    async fn attend(
        &self,
        session: &mut Session,
        is_starting: bool,
        admits: bool,
    ) -> Result<Option<String>, Error> {
        let Some(own) = self.standing.lock().clone() else { return Ok(None) };
        let mut change = |roster: &mut Roster| {
            roster.attend(&own, is_starting);
            // A founder first needs its election, in which it would wait for those that it knows.
            if admits || !own.others.is_empty() {
                roster.admit_all(&own.cluster);
            }
        };
        let roster = roster::update(session, &mut change).await?;
        let Some(new) = roster.standing(&own.me.attempt) else {
            let ids: Vec<_> = roster.admitted().map(|member| member.id).collect();
            return Ok(Some(format!(
                "the brokers {ids:?} of this ZooKeeper are another cluster than that of this \
                 broker's data. To join them, give this broker an empty volume. To keep it apart, \
                 remove zookeeper.connect"
            )));
        };
        if new != own {
            *self.standing.lock() = Some(new.clone());
            let disk = Arc::clone(&self.env.disk);
            let dirs = self.config.node().log_dirs.clone();
            if let Ok(Err(error)) = blocking(move || volume::store(&*disk, &dirs, &new)).await {
                warn!("{error}");
            }
        }
        Ok(None)
    }
}

struct Redirect {
    inner: Arc<dyn Transport>,
    shared: Arc<Shared>,
}

impl Transport for Redirect {
    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>> {
        let (host, port) = match &*self.shared.standing.lock() {
            Some(standing) => standing.current_address((host, port)),
            None => (host, port),
        };
        self.inner.connect(host, port)
    }

    fn local_addresses(&self, host: &str) -> Option<Vec<IpAddr>> {
        self.inner.local_addresses(host)
    }
}

impl std::fmt::Debug for Redirect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.inner.fmt(f)
    }
}

impl std::fmt::Debug for Presence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Presence").finish_non_exhaustive()
    }
}
