//! The broker's registration with the controller: registered, caught up, unfenced, and finally shut
//! down.
//!
//! ```text
//! STARTING ──caught up──▶ RECOVERY ──unfenced──▶ RUNNING
//!     │                      │                      │ stop is wanted
//!     └──────────┬───────────┘                      ▼
//!                │ stop is wanted      PENDING_CONTROLLED_SHUTDOWN
//!                ▼                                  │ the controller lets it go
//!          SHUTTING_DOWN ◀──────────────────────────┘
//! ```
//!
//! Heartbeats tell the controller that the broker is alive, and how much of the metadata log it has
//! applied. During the start the broker stays fenced, so that clients do not see it.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::{BrokerParts, advertised};
use ottla_config::listeners::Endpoint;
use ottla_config::{Config, keys};
use ottla_metadata::cluster;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::cluster::records::level;
use ottla_metadata::controller::{BrokerHeartbeat, Controller, HeartbeatReply, RegisterBroker};
use ottla_protocol::ErrorCode;
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::watch;
use ottla_types::{BrokerId, DirectoryId, Offset};
use tracing::{info, warn};

/// The states of a broker, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    /// Not registered yet, or its registration is not applied here yet.
    Starting,
    /// Logs are loaded and metadata is applied; still fenced.
    Recovery,
    /// Serves clients.
    Running,
    /// Other brokers take over its partitions.
    PendingControlledShutdown,
    /// The controller has allowed the broker to stop.
    ShuttingDown,
}

impl BrokerState {
    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Starting => "STARTING",
            Self::Recovery => "RECOVERY",
            Self::Running => "RUNNING",
            Self::PendingControlledShutdown => "PENDING_CONTROLLED_SHUTDOWN",
            Self::ShuttingDown => "SHUTTING_DOWN",
        }
    }
}

/// What the broker requests with its heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Stay fenced: the start is not complete.
    Fence,
    /// Serve clients.
    Serve,
    /// Stop, after its partitions have new leaders.
    Stop,
}

/// Interval between heartbeats while a change of state is expected.
const SHORT_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum time of a controlled shutdown. Container engines kill a process after twice as long.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// A controlled shutdown ends when no controller has answered for this time: the rest of the
/// cluster may have stopped, too.
const SHUTDOWN_SILENCE: Duration = Duration::from_secs(1);

/// Pauses between attempts to register. The longest is short, because after a restart of all nodes
/// brokers wait for each other's attempts.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// Interval of heartbeats, and how long registration may take.
#[derive(Clone, Copy, Debug)]
struct Intervals {
    /// `broker.heartbeat.interval.ms`
    heartbeat: Duration,
    /// `initial.broker.registration.timeout.ms`
    registration: Duration,
    /// `broker.session.timeout.ms`
    session: Duration,
}

impl Intervals {
    /// The intervals in the settings.
    fn of(config: &Config) -> Self {
        Self {
            heartbeat: config.millis(keys::BROKER_HEARTBEAT_INTERVAL_MS),
            registration: config.millis(keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS),
            session: config.millis(keys::BROKER_SESSION_TIMEOUT_MS),
        }
    }
}

/// Registers the broker and sends heartbeats until the controller allows it to stop.
pub struct Lifecycle {
    controller: Controller,
    store: Arc<LogStore>,
    node: BrokerId,
    config: Arc<Config>,
    registration: RegisterBroker,
    static_endpoints: Vec<Endpoint>,
    epoch: i64,
    intervals: Intervals,
    applied: watch::Receiver<Offset>,
    failed: watch::Receiver<Vec<DirectoryId>>,
    request: watch::Receiver<Request>,
    state: watch::Sender<BrokerState>,
}

/// Controls a [`Lifecycle`]. Dropping it ends the heartbeats at once.
#[derive(Debug)]
pub struct LifecycleHandle {
    request: watch::Sender<Request>,
    state: watch::Receiver<BrokerState>,
    /// The epoch of this registration.
    pub epoch: i64,
    timeout: Duration,
}

impl LifecycleHandle {
    /// Requests a state from the next heartbeat on.
    pub fn request(&self, request: Request) {
        self.request.send_replace(request);
    }

    /// Waits for a state for at most `timeout`; false when it was not reached.
    pub async fn reaches(&self, wanted: BrokerState, timeout: Duration) -> bool {
        let mut state = self.state.clone();
        let reached = state.wait_for(|state| *state == wanted);
        within(timeout, reached).await.is_some_and(|outcome| outcome.is_ok())
    }

    /// Requests the end of the broker, and waits until others lead its partitions; false if the
    /// controller has not confirmed that in time. It writes a record for each of the broker's
    /// `partitions` before it responds, so each 20,000 of them add the usual time.
    pub async fn shut_down(&self, partitions: usize) -> bool {
        let factor = u32::try_from(1 + partitions / 20_000).unwrap_or(u32::MAX);
        self.request(Request::Stop);
        let mut state = self.state.clone();
        let allowed = async {
            while *state.borrow_and_update() != BrokerState::ShuttingDown {
                within(SHUTDOWN_SILENCE * factor, state.changed()).await?.ok()?;
            }
            Some(())
        };
        within(SHUTDOWN_TIMEOUT * factor, allowed).await.flatten().is_some()
    }

    /// The current state.
    pub fn state(&self) -> BrokerState {
        *self.state.borrow()
    }

    /// A receiver of state changes.
    pub fn watch(&self) -> watch::Receiver<BrokerState> {
        self.state.clone()
    }

    /// Maximum time for a change of state during the start.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }
}

/// Registers the broker, and retries while there is no active controller, or the previous process
/// still has its session.
pub async fn register(
    parts: &BrokerParts,
    registration: RegisterBroker,
    static_endpoints: &[Endpoint],
) -> Result<Registered, String> {
    let controller = &parts.controller;
    let (intervals, clock) = (Intervals::of(&parts.config.current()), &parts.clock);
    let timeout = clock.monotonic() + intervals.registration;
    // If the active controller ended, its next process would wait for the same sessions again.
    let deadline = || if controller.is_active() { timeout + intervals.session } else { timeout };
    let node = registration.id;
    let (mut pause, mut images) = (FIRST_PAUSE, controller.watch());
    let (mut reported, mut stored_epoch) = (None, None);
    let epoch = loop {
        let image = controller.image();
        let unfenced = image.unfenced_brokers().count();
        // An attempt whose response was lost can have registered this process.
        let stored = image.broker(node).filter(|it| it.incarnation_id != parts.incarnation_id);
        stored_epoch = stored.map(|stored| stored.epoch).or(stored_epoch);
        match controller.submit(registration.clone()).await {
            Ok(epoch) => break epoch,
            Err(error) if clock.monotonic() >= deadline() => return Err(error.to_string()),
            Err(error) if reported.replace(error.code) == Some(error.code) => {}
            Err(error) => info!("Registration of broker {node} failed and is retried: {error}"),
        }
        let was_fenced = |image: &Arc<ClusterImage>| image.unfenced_brokers().count() < unfenced;
        if within(pause, async { images.wait_for(was_fenced).await.is_err() }).await == Some(true) {
            // The metadata log is closed.
            sleep(pause).await;
        }
        pause = (pause * 2).min(LONGEST_PAUSE);
    };
    info!("[BrokerLifecycleManager id={node}] Registered broker {node} with epoch {epoch}");
    let is_clean = stored_epoch == Some(registration.previous_epoch);
    let static_endpoints = static_endpoints.to_vec();
    Ok(Registered { registration, static_endpoints, epoch, intervals, is_clean })
}

/// A registration that the controller has accepted.
pub struct Registered {
    registration: RegisterBroker,
    static_endpoints: Vec<Endpoint>,
    epoch: i64,
    intervals: Intervals,
    /// The last registered process has closed these logs. An older copy of a volume can have the
    /// marker of a clean stop, too, but with an older epoch.
    pub is_clean: bool,
}

impl Registered {
    /// [`Lifecycle::run`] sends the heartbeats. `applied` is the last metadata record that took effect
    /// here, `failed` are the failed log directories.
    pub fn lifecycle(
        self,
        parts: &BrokerParts,
        applied: watch::Receiver<Offset>,
        failed: watch::Receiver<Vec<DirectoryId>>,
    ) -> (Lifecycle, LifecycleHandle) {
        let Self { registration, static_endpoints, epoch, intervals, .. } = self;
        let (controller, store) = (parts.controller.clone(), Arc::clone(&parts.log_store));
        let node = registration.id;
        let (wish_sender, request) = watch::channel(Request::Fence);
        let (state, state_receiver) = watch::channel(BrokerState::Starting);
        let lifecycle = Lifecycle {
            controller,
            store,
            node,
            config: parts.config.current(),
            registration,
            static_endpoints,
            epoch,
            intervals,
            applied,
            failed,
            request,
            state,
        };
        let timeout = intervals.registration;
        (lifecycle, LifecycleHandle { request: wish_sender, state: state_receiver, epoch, timeout })
    }
}

impl Lifecycle {
    /// Sends heartbeats until the controller allows the broker to stop, or the handle is dropped.
    pub async fn run(mut self) {
        let mut retry = SHORT_INTERVAL;
        // Each error code is logged once, since a broker that is stopping asks very often.
        let mut logged = None;
        loop {
            self.register_directories().await;
            let (request, leader) =
                (*self.request.borrow_and_update(), self.controller.leadership());
            let heartbeat = self.heartbeat(request);
            let offline = heartbeat.offline_directories.clone();
            let mut interval = self.intervals.heartbeat;
            match self.controller.submit(heartbeat).await {
                Ok(reply) => {
                    self.answered(request, reply);
                    self.register_endpoints(&offline).await;
                    retry = SHORT_INTERVAL;
                    if logged.take().is_some() {
                        info!("[BrokerLifecycleManager id={}] Heartbeats succeed again", self.node);
                    }
                }
                // A new leader becomes the active controller in a moment.
                Err(error) if error.code == ErrorCode::NotController && retry < interval => {
                    (interval, retry) = (retry, retry * 2);
                }
                Err(error) if logged.replace(error.code) == Some(error.code) => {}
                Err(error) => warn!(
                    "[BrokerLifecycleManager id={}] Heartbeats to the active controller fail: {error}",
                    self.node
                ),
            }
            if *self.state.borrow() == BrokerState::ShuttingDown {
                return;
            }
            let pause = if self.is_about_to_change(request) { SHORT_INTERVAL } else { interval };
            // Restarted brokers may have to wait until a new controller has heard from this one.
            let controller = self.controller.clone();
            tokio::select! {
                biased;
                goes_on = self.pause(pause) => if !goes_on { return },
                () = controller.new_leader(leader) => retry = SHORT_INTERVAL,
            }
        }
    }

    /// Repeats the registration when an upgrade of `metadata.version` has made room for its log
    /// directories (KIP-858). The epoch stays.
    async fn register_directories(&self) {
        let image = self.controller.image();
        let own = image.broker(self.node).filter(|own| own.epoch == self.epoch);
        if image.metadata_version() >= level::DIRECTORY_ASSIGNMENT
            && own.is_some_and(|own| own.directories.is_empty())
            && self.failed.borrow().is_empty()
            && let Err(error) = self.controller.submit(self.registration.clone()).await
        {
            info!("Registration of broker {} failed and is retried: {error}", self.node);
        }
    }

    /// Repeats the registration when `advertised.listeners` has changed. Only after an accepted
    /// heartbeat: that shows that the id is still this process's, and has reported `offline`.
    async fn register_endpoints(&mut self, offline: &[DirectoryId]) {
        let Some(endpoints) = self.changed_endpoints() else { return };
        self.registration.endpoints = endpoints;
        self.registration.directories.retain(|directory| !offline.contains(directory));
        match self.controller.submit(self.registration.clone()).await {
            Ok(_) => info!("Broker {} has registered its new advertised.listeners", self.node),
            Err(error) => {
                warn!("Registration of broker {} failed and is retried: {error}", self.node)
            }
        }
    }

    /// The addresses to register, if the registration has others.
    fn changed_endpoints(&self) -> Option<Vec<cluster::Endpoint>> {
        let image = self.controller.image();
        let own = image.broker(self.node).filter(|own| own.epoch == self.epoch)?;
        let wanted = advertised::wanted(self.config.node(), &self.static_endpoints, &image);
        // A registration would renew the session of a broker that stops.
        (wanted != own.endpoints && *self.request.borrow() != Request::Stop).then_some(wanted)
    }

    /// Waits until the next heartbeat is due, or must be sent earlier; false when the handle was
    /// dropped.
    async fn pause(&mut self, pause: Duration) -> bool {
        let reason = async {
            loop {
                tokio::select! {
                    biased;
                    request = self.request.changed() => return request.is_ok(),
                    Ok(()) = self.failed.changed() => return true,
                    applied = self.applied.changed() => {
                        if applied.is_err() || self.is_awaited() || self.changed_endpoints().is_some() {
                            return applied.is_ok();
                        }
                    }
                }
            }
        };
        within(pause, reason).await.unwrap_or(true)
    }

    /// True if the controller needs a heartbeat to go on: to unfence this broker, to know its
    /// cordoned directories, or to let another one stop, for which all must know the new leaders.
    fn is_awaited(&self) -> bool {
        let image = self.controller.image();
        let Some(own) = image.broker(self.node) else { return false };
        let reported = own.cordoned_directories.as_deref().unwrap_or_default();
        own.fenced
            || self.cordoned().is_some_and(|cordoned| cordoned != reported)
            || image.unfenced_brokers().any(|broker| broker.in_controlled_shutdown)
    }

    fn heartbeat(&mut self, request: Request) -> BrokerHeartbeat {
        let cordoned_directories = self.cordoned();
        BrokerHeartbeat {
            id: self.node,
            epoch: self.epoch,
            metadata_offset: *self.applied.borrow_and_update(),
            want_fence: request == Request::Fence,
            want_shut_down: request == Request::Stop,
            offline_directories: self.failed.borrow_and_update().clone(),
            cordoned_directories,
        }
    }

    /// The cordoned directories, once the dynamic settings are known and if the metadata can hold
    /// them.
    fn cordoned(&self) -> Option<Vec<DirectoryId>> {
        let is_known = *self.state.borrow() != BrokerState::Starting;
        let fits = self.controller.image().metadata_version() >= level::CORDONED_DIRECTORIES;
        (is_known && fits).then(|| self.store.cordoned())
    }

    fn answered(&self, request: Request, reply: HeartbeatReply) {
        use BrokerState::{PendingControlledShutdown, Recovery, Running, ShuttingDown, Starting};
        let state = *self.state.borrow();
        let next = match state {
            Starting | Recovery if request == Request::Stop => ShuttingDown,
            Starting if reply.is_caught_up => Recovery,
            Recovery if !reply.is_fenced => Running,
            Running if request == Request::Stop && reply.should_shut_down => ShuttingDown,
            Running if request == Request::Stop => PendingControlledShutdown,
            PendingControlledShutdown if reply.should_shut_down => ShuttingDown,
            same => same,
        };
        if next == state {
            // This shows that the controller answers.
            self.state.send_replace(state);
            return;
        }
        let (node, from, to) = (self.node, state.name(), next.name());
        let what = match next {
            Recovery => "The broker has caught up. ",
            Running => "The broker has been unfenced. ",
            ShuttingDown => "The broker may shut down now. ",
            _ => "",
        };
        info!("[BrokerLifecycleManager id={node}] {what}Transitioning from {from} to {to}.");
        self.state.send_replace(next);
    }

    /// True while the next heartbeat is likely to change the state.
    fn is_about_to_change(&self, request: Request) -> bool {
        match *self.state.borrow() {
            BrokerState::Starting | BrokerState::PendingControlledShutdown => true,
            BrokerState::Recovery => request == Request::Serve,
            BrokerState::Running => request == Request::Stop,
            BrokerState::ShuttingDown => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_broker_with_many_partitions_waits_longer_for_their_new_leaders() {
        for (partitions, is_controlled) in [(10_000, false), (100_000, true)] {
            let (request, _requests) = watch::channel(Request::Serve);
            let (states, state) = watch::channel(BrokerState::Running);
            let handle = LifecycleHandle { request, state, epoch: 0, timeout: Duration::ZERO };
            let controller = async {
                sleep(3 * SHUTDOWN_SILENCE).await;
                states.send_replace(BrokerState::ShuttingDown);
            };
            assert_eq!(tokio::join!(handle.shut_down(partitions), controller).0, is_controlled);
        }
    }
}
