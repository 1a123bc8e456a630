//! Notices at once when the process of a broker has ended, so that others lead its partitions.
//!
//! A process that ends closes its sockets, and its port refuses new connections. That is certain,
//! unlike a missing heartbeat, for which `broker.session.timeout.ms` must pass. The active controller
//! has an idle connection to each broker. If it ends and the port refuses two new ones, the broker is
//! fenced. This is always safe: a broker that is alive is unfenced by its next heartbeat.
//!
//! A new controller has no connections yet. The last one was often a broker, too, and the metadata
//! quorum has noticed its end.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::AbortHandle;
use tracing::info;

use crate::cluster::{ClusterImage, Endpoint};
use crate::controller::Controller;
use crate::handlers::BrokerParts;
use crate::network::client::{Channel, Transport, is_absent};
use crate::sys::clock::{sleep, within};
use crate::types::BrokerId;

/// Pause between the two connections that must be refused. A listener that is restarted is back
/// after it.
const SECOND_LOOK: Duration = Duration::from_millis(20);

/// Pauses between attempts to connect while nothing is certain. A broker listens a moment after it
/// was unfenced. If it ended before this node has connected, that would not be noticed.
const RETRY: RangeInclusive<Duration> = Duration::from_millis(2)..=Duration::from_secs(1);

/// A watched broker: its epoch, and its task.
type Watched = BTreeMap<BrokerId, (i64, AbortHandle)>;

/// Watches all brokers while this node is the active controller.
pub async fn run(parts: Arc<BrokerParts>, transport: Arc<dyn Transport>) {
    let listener = parts.config.current().node().inter_broker_listener.clone();
    let (mut controller, local) = (parts.controller.clone(), parts.node_id);
    drop(parts);
    let mut images = controller.watch();
    let mut watched = Watched::new();
    loop {
        let image = images.borrow_and_update().clone();
        let wanted = match controller.is_active() {
            true => brokers(&image, local, &listener),
            false => BTreeMap::new(),
        };
        watched.retain(|id, (epoch, task)| {
            let stays = wanted.get(id).is_some_and(|(wanted, _)| wanted == epoch);
            if !stays {
                task.abort();
            }
            stays
        });
        for (id, (epoch, endpoint)) in wanted {
            watched.entry(id).or_insert_with(|| {
                let (transport, controller) = (Arc::clone(&transport), controller.clone());
                let has_ended = controller.raft().is_some_and(|raft| raft.has_ended(id));
                let watching = watch((id, epoch), endpoint, has_ended, transport, controller);
                (epoch, tokio::spawn(watching).abort_handle())
            });
        }
        let goes_on = tokio::select! {
            biased;
            changed = images.changed() => changed.is_ok(),
            () = controller.activity_changed() => true,
        };
        if !goes_on {
            watched.values().for_each(|(_, task)| task.abort());
            return;
        }
    }
}

/// The other brokers that serve clients, with their epochs and addresses.
fn brokers(
    image: &ClusterImage,
    local: BrokerId,
    listener: &str,
) -> BTreeMap<BrokerId, (i64, Endpoint)> {
    let others = image.unfenced_brokers().filter(|broker| broker.id != local);
    let with_address = others.filter_map(|broker| {
        // The settings of a mere controller need not name the listeners of brokers.
        let endpoint = broker.endpoint(listener).or_else(|| broker.endpoints.first())?;
        Some((broker.id, (broker.epoch, endpoint.clone())))
    });
    with_address.collect()
}

/// Fences a broker with this epoch when its process has ended, which may have been `has_ended`
/// before.
async fn watch(
    (id, epoch): (BrokerId, i64),
    endpoint: Endpoint,
    has_ended: bool,
    transport: Arc<dyn Transport>,
    controller: Controller,
) {
    ended(&*transport, &endpoint, has_ended).await;
    info!("The process of broker {id} has ended; fencing it");
    if let Err(error) = controller.fence_broker(id, epoch).await {
        info!("Broker {id} was not fenced: {error}");
    }
}

/// Waits until the process that listens there has ended. Refused connections count if it has
/// listened before, or was seen to end (`has_ended`).
async fn ended(transport: &dyn Transport, endpoint: &Endpoint, has_ended: bool) {
    let (mut has_listened, mut refusals, mut pause) = (has_ended, 0, *RETRY.start());
    loop {
        match transport.connect(endpoint.host.to_string(), endpoint.port).await {
            Ok(mut channel) => {
                // It also ends when it was idle for long. A process that ends can close it before
                // its listener, so the next connection can succeed, too.
                let mut closed = Channel::closed(&mut *channel);
                if within(SECOND_LOOK, &mut closed).await.is_none() {
                    drop(closed.await);
                    pause = *RETRY.start();
                } else {
                    // A proxy without its broker closes each connection at once.
                    pause = (pause * 2).min(*RETRY.end());
                }
                (has_listened, refusals) = (true, 0);
            }
            Err(error) if has_listened && is_absent(&error) => {
                refusals += 1;
                if refusals == 2 {
                    return;
                }
                sleep(SECOND_LOOK).await;
                continue;
            }
            Err(_) => pause = (pause * 2).min(*RETRY.end()),
        }
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use crate::sys::watch;
    use bytes::Bytes;

    use super::*;
    use crate::cluster::SecurityProtocol;
    use crate::network::client::Pending;

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Life {
        Starts,
        Listens,
        /// Connections are closed, but the port still accepts others.
        Ends,
        HasEnded,
    }

    #[derive(Clone, Debug)]
    struct Process(watch::Receiver<Life>);

    impl Transport for Process {
        fn connect(&self, _: String, _: u16) -> Pending<'static, Box<dyn Channel>> {
            let process = self.clone();
            Box::pin(async move {
                let now = *process.0.borrow();
                match now {
                    Life::Listens | Life::Ends => Ok(Box::new(process) as Box<dyn Channel>),
                    Life::Starts | Life::HasEnded => Err(ErrorKind::ConnectionRefused.into()),
                }
            })
        }
    }

    impl Channel for Process {
        fn exchange(&mut self, _: Bytes) -> Pending<'_, Bytes> {
            Box::pin(async { Err(ErrorKind::Unsupported.into()) })
        }

        fn closed(&mut self) -> Pending<'_, ()> {
            Box::pin(async {
                let _ = self.0.wait_for(|life| *life != Life::Listens).await;
                Ok(())
            })
        }
    }

    /// True if a process counts as ended within `millis`. Each change of its life follows a pause.
    async fn is_noticed(millis: u64, changes: &[(u64, Life)]) -> bool {
        let endpoint = Endpoint {
            listener: "PLAINTEXT".into(),
            host: "host".into(),
            port: 1,
            security_protocol: SecurityProtocol::Plaintext,
        };
        let (life, process) = watch::channel(Life::Starts);
        let process = Process(process);
        let lives = async {
            for &(millis, next) in changes {
                sleep(Duration::from_millis(millis)).await;
                life.send_replace(next);
            }
        };
        let noticed = within(Duration::from_millis(millis), ended(&process, &endpoint, false));
        tokio::join!(lives, noticed).1.is_some()
    }

    /// The controller sees that a broker is unfenced before the broker listens.
    #[tokio::test(start_paused = true)]
    async fn a_broker_that_ends_soon_after_its_start_is_noticed() {
        assert!(
            is_noticed(100, &[(20, Life::Listens), (40, Life::Ends), (5, Life::HasEnded)]).await
        );
    }

    #[tokio::test(start_paused = true)]
    async fn restarted_listeners_and_proxies_raise_no_alarm() {
        let restarts = [(0, Life::Listens), (100, Life::HasEnded), (15, Life::Listens)];
        assert!(!is_noticed(60_000, &restarts).await);
        let proxy_closes_connections = [(0, Life::Listens), (100, Life::Ends)];
        assert!(!is_noticed(60_000, &proxy_closes_connections).await);
        assert!(!is_noticed(60_000, &[]).await, "the controller never reaches this address");
    }
}
