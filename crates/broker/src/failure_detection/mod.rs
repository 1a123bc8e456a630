//! Notices early when the process of a broker has ended, so that others lead its partitions before
//! `broker.session.timeout.ms` has passed.
//!
//! Each controller has idle connections to each broker; `detector` says what counts as its end.
//! A broker that is alive is unfenced by its next heartbeat. But a false alarm moves leaders, which
//! loses records of `acks=1`, so after one only the session timeout applies for a while.
//!
//! Handlers add what the broker's own requests show: its heartbeats and fetches of the metadata log
//! ([`LastHeartbeats`]), and attempts of another process to register in its place ([`Successors`]).
//!
//! Only the active controller fences. The others watch because it can end together with a broker,
//! and a successor that had no connection could not tell that broker from one that it cannot reach.
//!
//! Nothing is sent on these connections, not even a handshake: a controller has no credentials for
//! the listeners of brokers, and a failed login must not look like the end of a process. A secured
//! listener closes them after a while, like any idle connection.

mod detector;
mod last_heartbeats;
mod successors;
#[cfg(test)]
mod tests;

use std::future::pending;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::NodeConfig;
use ottla_metadata::cluster::{ClusterImage, Endpoint};
use ottla_metadata::controller::{Controller, FenceBroker, FenceReplacedBroker};
use ottla_network::client::Transport;
use ottla_system::sys::clock::{Clock, sleep, within};
use ottla_system::sys::watch;
use ottla_types::{BrokerId, SortedMap, Timestamp};
use tokio::task::AbortHandle;
use tracing::info;

use self::detector::{Contact, Detector, Evidence, any_accepts, lead_to, refuse};
pub use self::last_heartbeats::LastHeartbeats;
pub use self::successors::Successors;
use super::BrokerParts;

/// How long a process is not watched after an alarm. It doubles with each one, and starts over when
/// there has been none for the longest of these times.
const BACKOFF: RangeInclusive<Duration> = Duration::from_secs(2)..=Duration::from_secs(600);

/// For how long a standby remembers an alarm: an election after a timeout is over by then.
const TAKEOVER: Duration = Duration::from_secs(5);

/// The time that brokers get to find a new active controller, before their absence counts.
const SEARCH: Duration = Duration::from_millis(150);

/// Watches all brokers, and fences them while this node is the active controller.
pub async fn run(parts: Arc<BrokerParts>, transport: Arc<dyn Transport>) {
    let (mut controller, local) = (parts.controller.clone(), parts.node_id);
    let watcher = Arc::new(Watcher {
        node: parts.config.current().node().clone(),
        controller: controller.clone(),
        active_since: watch::Sender::new(None),
        heartbeats: Arc::clone(&parts.last_heartbeats),
        successors: Arc::clone(&parts.successors),
        clock: Arc::clone(&parts.clock),
        transport,
    });
    drop(parts);
    let mut images = controller.watch();
    // By id and epoch: a task lasts while its broker is fenced, to remember its alarms.
    let mut watched: SortedMap<(BrokerId, i64), AbortHandle> = SortedMap::new();
    loop {
        let (image, is_active) = (images.borrow_and_update().clone(), controller.is_active());
        watched.retain(|(id, epoch), task| {
            let stays = image.broker(*id).is_some_and(|it| it.epoch == *epoch);
            if !stays {
                task.abort();
            }
            stays
        });
        for broker in image.unfenced_brokers().filter(|broker| broker.id != local) {
            let (id, epoch) = (broker.id, broker.epoch);
            watched.entry((id, epoch)).or_insert_with(|| {
                let activity = watcher.active_since.subscribe();
                tokio::spawn(Arc::clone(&watcher).watch(id, epoch, activity)).abort_handle()
            });
        }
        if is_active != watcher.active_since.borrow().is_some() {
            watcher.active_since.send_replace(is_active.then(|| watcher.clock.monotonic()));
        }
        let goes_on = tokio::select! {
            biased;
            changed = images.changed() => changed.is_ok(),
            () = controller.activity_changed() => true,
        };
        if !goes_on {
            watched.values().for_each(AbortHandle::abort);
            return;
        }
    }
}

/// Since when this node is the active controller.
type Activity = watch::Receiver<Option<Duration>>;

struct Watcher {
    node: NodeConfig,
    controller: Controller,
    active_since: watch::Sender<Option<Duration>>,
    heartbeats: Arc<LastHeartbeats>,
    successors: Arc<Successors>,
    clock: Arc<dyn Clock>,
    transport: Arc<dyn Transport>,
}

impl Watcher {
    /// Fences a broker with this epoch whenever its process seems to have ended.
    async fn watch(self: Arc<Self>, id: BrokerId, epoch: i64, mut activity: Activity) {
        let is_unfenced = |image: &Arc<ClusterImage>| image.broker(id).is_some_and(|it| !it.fenced);
        let (mut images, mut backoff) = (self.controller.watch(), Duration::ZERO);
        while images.wait_for(is_unfenced).await.is_ok() {
            let Some(broker) = images.borrow().broker(id).cloned() else { return };
            let (since, endpoints) =
                (self.clock.monotonic(), endpoints(&self.node, &broker.endpoints));
            let alarm = async {
                let evidence = tokio::select! {
                    biased;
                    evidence = self.ended(id, epoch, &endpoints) => evidence,
                    evidence = self.ended_as_controller(id, epoch, &endpoints, &mut activity) => {
                        evidence
                    }
                };
                let active = async { drop(activity.wait_for(Option::is_some).await) };
                within(TAKEOVER, active).await?;
                self.is_confirmed(id, epoch, &endpoints).await.then_some(evidence)
            };
            // The old addresses of a broker say nothing about it.
            let has_changed = |image: &Arc<ClusterImage>| {
                image.broker(id).is_none_or(|it| it.fenced || it.endpoints != broker.endpoints)
            };
            let alarm = tokio::select! {
                biased;
                () = self.fence_when_replaced(id, epoch, &endpoints) => None,
                changed = async { images.wait_for(has_changed).await.is_ok() } => {
                    if changed { None } else { return }
                }
                alarm = alarm => Some(alarm),
            };
            if let Some(alarm) = alarm {
                if let Some(evidence) = alarm {
                    self.fence(id, epoch, evidence).await;
                }
                backoff = next_backoff(backoff, self.clock.monotonic().saturating_sub(since));
                sleep(backoff).await;
            }
            // What the quorum has noticed until now says nothing about later times.
            drop(activity.borrow_and_update());
        }
    }

    async fn fence(&self, id: BrokerId, epoch: i64, evidence: Evidence) {
        info!("The process of broker {id} has ended; fencing it: {evidence}");
        if let Err(error) = self.controller.submit(FenceBroker { broker: id, epoch }).await {
            info!("Broker {id} was not fenced: {error}");
        }
    }

    async fn ended(self: &Arc<Self>, id: BrokerId, epoch: i64, endpoints: &[Endpoint]) -> Evidence {
        let watcher = Arc::clone(self);
        // Brokers send their requests to the active controller, so only that one can miss them.
        let contact = move || watcher.contact(id, epoch, watcher.active_for().unwrap_or_default());
        Detector::new(Arc::clone(&self.transport), contact).ended(endpoints.to_vec(), false).await
    }

    /// A standby has no connections of the broker that could end, so its alarm may be about a proxy.
    /// It holds if the broker neither connects nor listens after the takeover. The last active
    /// controller gets no time to connect if the quorum has noticed its end, too.
    async fn is_confirmed(&self, id: BrokerId, epoch: i64, endpoints: &[Endpoint]) -> bool {
        let search = SEARCH.saturating_sub(self.active_for().unwrap_or_default());
        let is_alive = async {
            any_accepts(&*self.transport, endpoints).await
                || !self.has_left_quorum(id) && pending().await
        };
        if !search.is_zero() && within(search, is_alive).await == Some(true) {
            return false;
        }
        matches!(self.contact(id, epoch, Duration::ZERO), Contact::Ended { .. })
    }

    /// For how long this node has been the active controller.
    fn active_for(&self) -> Option<Duration> {
        self.active_since.borrow().map(|since| self.clock.monotonic().saturating_sub(since))
    }

    fn has_left_quorum(&self, id: BrokerId) -> bool {
        self.controller.raft().is_some_and(|raft| raft.has_ended(id))
    }

    /// The state of a broker's own connections. Its silence counts up to `max_silence`.
    fn contact(&self, id: BrokerId, epoch: i64, max_silence: Duration) -> Contact {
        let heartbeats = &self.heartbeats;
        // The connection for the metadata log may be that of the next process.
        let is_fetching =
            heartbeats.is_fetch_connected(id) && !self.successors.is_contested(id, epoch);
        if is_fetching || heartbeats.is_heartbeat_connected(id) {
            Contact::Connected
        } else if !heartbeats.is_any_connected() && self.expects_others(id) {
            Contact::Isolated
        } else {
            Contact::Ended { silence: self.silence(id).min(max_silence) }
        }
    }

    /// True if this node leads the quorum, and nodes other than `id` should be connected to it.
    fn expects_others(&self, id: BrokerId) -> bool {
        let (image, Some(quorum)) = (self.controller.image(), self.controller.quorum()) else {
            return false;
        };
        let voters = quorum.voters.iter().map(|(_, voter)| voter.key.id);
        let mut nodes = voters.chain(image.unfenced_brokers().map(|broker| broker.id));
        self.active_for().is_some() && nodes.any(|node| node != id && node != quorum.leader)
    }

    /// The last active controller was often a broker, too, and the quorum has noticed its end. That
    /// counts as a lost connection when this node takes over, even if it had none of its own.
    async fn ended_as_controller(
        self: &Arc<Self>,
        id: BrokerId,
        epoch: i64,
        endpoints: &[Endpoint],
        activity: &mut Activity,
    ) -> Evidence {
        while activity.changed().await.is_ok() {
            if activity.borrow().is_some() && self.has_left_quorum(id) {
                let watcher = Arc::clone(self);
                let contact = move || watcher.contact(id, epoch, Duration::MAX);
                let detector = Detector::new(Arc::clone(&self.transport), contact);
                if let Some(evidence) =
                    within(TAKEOVER, detector.ended(endpoints.to_vec(), true)).await
                {
                    return evidence;
                }
            }
        }
        pending().await
    }

    /// Fences a broker if a successor runs on its computer, its listeners are closed, and the
    /// controller agrees.
    async fn fence_when_replaced(&self, id: BrokerId, epoch: i64, endpoints: &[Endpoint]) {
        loop {
            let peer = self.successors.next(id, epoch).await.peer;
            // On another computer, `localhost` refuses connections whatever the broker does.
            let is_local = peer.to_canonical().is_loopback();
            let telling = endpoints.iter().filter(|it| is_local || !is_loopback(&it.host));
            let telling: Vec<_> = telling.cloned().collect();
            let transport = &*self.transport;
            if lead_to(transport, &telling, peer).await
                && refuse(transport, &telling).await
                && self.fence_replaced(id, epoch).await
            {
                return info!(
                    "Fenced broker {id}: another process has its directories and address"
                );
            }
        }
    }

    /// A broker that has sent heartbeats here must have closed their connection. For the others, the
    /// controller chooses the order.
    async fn fence_replaced(&self, id: BrokerId, epoch: i64) -> bool {
        let since = *self.active_since.borrow();
        let was_heard = self.heartbeats.get(id).zip(since).is_some_and(|(at, since)| at >= since);
        if self.heartbeats.is_heartbeat_connected(id) {
            false
        } else if was_heard {
            self.controller.submit(FenceBroker { broker: id, epoch }).await.is_ok()
        } else {
            self.controller.submit(FenceReplacedBroker { broker: id, epoch }).await.is_ok()
        }
    }

    /// The time since a broker's last heartbeat or fetch of the metadata log.
    fn silence(&self, id: BrokerId) -> Duration {
        let fetched = self.controller.quorum().and_then(|quorum| {
            let replicas = quorum.voters.iter().map(|(_, it)| it).chain(&quorum.observers);
            let times = replicas.filter(|it| it.key.id == id).map(|it| it.last_fetch);
            let last = times.max().filter(|last| *last != Timestamp::NONE)?;
            Some(Duration::from_millis(u64::try_from(self.clock.wall().0 - last.0).unwrap_or(0)))
        });
        let beaten = self.heartbeats.get(id).map(|at| self.clock.monotonic().saturating_sub(at));
        fetched.into_iter().chain(beaten).min().unwrap_or(Duration::MAX)
    }
}

/// `quiet` is the time for which the broker was watched without an alarm.
fn next_backoff(last: Duration, quiet: Duration) -> Duration {
    let (first, longest) = BACKOFF.into_inner();
    if quiet >= longest { first } else { (last * 2).clamp(first, longest) }
}

/// The listeners of a broker to watch. A mere controller does not know which ones it can reach.
fn endpoints(node: &NodeConfig, all: &[Endpoint]) -> Vec<Endpoint> {
    if node.is_broker
        && let Some(endpoint) = all.iter().find(|it| *it.listener == *node.inter_broker_listener)
    {
        return vec![endpoint.clone()];
    }
    // In a container, an address that is meant for clients on the host can be this node's own.
    let is_own = |endpoint: &&Endpoint| {
        is_loopback(&endpoint.host)
            && node.controller_listeners.iter().any(|own| own.port == endpoint.port)
    };
    all.iter().filter(|endpoint| !is_own(endpoint)).cloned().collect()
}

fn is_loopback(host: &str) -> bool {
    matches!(host, "localhost" | "127.0.0.1" | "::1")
}
