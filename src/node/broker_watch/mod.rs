//! Notices early when the process of a broker has ended, so that others lead its partitions before
//! `broker.session.timeout.ms` has passed.
//!
//! The active controller has idle connections to each broker; [`detector`] says what counts as its
//! end. Fencing is always safe, because a broker that is alive is unfenced by its next heartbeat. But
//! it moves leaders, so after a false alarm only the session timeout applies for a while.
//!
//! Nothing is sent on these connections, not even a handshake: a controller has no credentials for
//! the listeners of brokers, and a failed login must not look like the end of a process. A secured
//! listener closes them after a while, like any idle connection.

mod detector;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::AbortHandle;
use tracing::info;

use self::detector::Detector;
use crate::broker::{BrokerParts, LastHeartbeats};
use crate::cluster::{ClusterImage, Endpoint};
use crate::config::NodeConfig;
use crate::controller::Controller;
use crate::network::client::Transport;
use crate::sys::clock::{Clock, sleep};
use crate::types::{BrokerId, Timestamp};

/// How long a process is not watched after an alarm. It doubles with each one, and starts over when
/// there has been none for the longest of these times.
const BACKOFF: RangeInclusive<Duration> = Duration::from_secs(2)..=Duration::from_secs(600);

/// Watches all brokers while this node is the active controller.
pub async fn run(parts: Arc<BrokerParts>, transport: Arc<dyn Transport>) {
    let (mut controller, local) = (parts.controller.clone(), parts.node_id);
    let watcher = Arc::new(Watcher {
        node: parts.config.current().node().clone(),
        controller: controller.clone(),
        heartbeats: Arc::clone(&parts.last_heartbeats),
        clock: Arc::clone(&parts.clock),
        transport,
    });
    drop(parts);
    let mut images = controller.watch();
    // By id and epoch: a task lasts while its broker is fenced, to remember its alarms.
    let mut watched: BTreeMap<(BrokerId, i64), AbortHandle> = BTreeMap::new();
    let mut was_active = false;
    loop {
        let (image, is_active) = (images.borrow_and_update().clone(), controller.is_active());
        watched.retain(|(id, epoch), task| {
            let stays = is_active && image.broker(*id).is_some_and(|it| it.epoch == *epoch);
            if !stays {
                task.abort();
            }
            stays
        });
        for broker in image.unfenced_brokers().filter(|broker| is_active && broker.id != local) {
            let (id, epoch) = (broker.id, broker.epoch);
            watched.entry((id, epoch)).or_insert_with(|| {
                // A new controller has no connections yet. The last one was often a broker, too, and
                // the quorum has noticed its end. That says nothing about a process that comes later.
                let is_lost = !was_active && controller.raft().is_some_and(|it| it.has_ended(id));
                tokio::spawn(Arc::clone(&watcher).watch(id, epoch, is_lost)).abort_handle()
            });
        }
        was_active = is_active;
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

struct Watcher {
    node: NodeConfig,
    controller: Controller,
    heartbeats: Arc<LastHeartbeats>,
    clock: Arc<dyn Clock>,
    transport: Arc<dyn Transport>,
}

impl Watcher {
    /// Fences a broker with this epoch whenever its process seems to have ended.
    async fn watch(self: Arc<Self>, id: BrokerId, epoch: i64, mut is_lost: bool) {
        let is_unfenced = |image: &Arc<ClusterImage>| image.broker(id).is_some_and(|it| !it.fenced);
        let (mut images, mut backoff) = (self.controller.watch(), Duration::ZERO);
        while images.wait_for(is_unfenced).await.is_ok() {
            let Some(broker) = images.borrow().broker(id).cloned() else { return };
            let (since, watcher) = (self.clock.monotonic(), Arc::clone(&self));
            let detector = Detector::new(Arc::clone(&self.transport), move || watcher.silence(id));
            let endpoints = endpoints(&self.node, &broker.endpoints);
            let evidence = tokio::select! {
                biased;
                fenced = async { images.wait_for(|image| !is_unfenced(image)).await.is_ok() } => {
                    if fenced { continue } else { return }
                }
                evidence = detector.ended(endpoints, std::mem::take(&mut is_lost)) => evidence,
            };
            info!("The process of broker {id} has ended; fencing it: {evidence}");
            if let Err(error) = self.controller.fence_broker(id, epoch).await {
                info!("Broker {id} was not fenced: {error}");
            }
            backoff = next_backoff(backoff, self.clock.monotonic().saturating_sub(since));
            sleep(backoff).await;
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
        matches!(&*endpoint.host, "localhost" | "127.0.0.1" | "::1")
            && node.controller_listeners.iter().any(|own| own.port == endpoint.port)
    };
    all.iter().filter(|endpoint| !is_own(endpoint)).cloned().collect()
}
