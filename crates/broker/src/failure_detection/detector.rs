//! Decides from connections to a broker's listeners whether its process has ended.
//!
//! A process that ends closes its sockets. So does one that finds them idle, so there must be more
//! [`Evidence`] right afterwards. A listener that was never reached proves nothing, and neither does
//! a failed name lookup: the name may have gone with its container, or DNS may be down.
//!
//! A proxy that restarts, or a firewall, also closes connections and refuses new ones. But only the
//! end of the process also ends the connections that the broker has opened itself, so no evidence
//! counts without that: see [`Contact`].
//!
//! After a restart of the whole cluster there was no connection to lose. In its place, a process
//! that has a broker's log directories shows that their lock was free. They could be a copy, so it
//! must also have the broker's listeners and connect from their computer: it has bound these ports,
//! which two processes cannot. Containers can share an address, so the ports must refuse connections,
//! too. That alone would not do, because a firewall can refuse them for a broker that runs.

use std::future::pending;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ottla_metadata::cluster::Endpoint;
use ottla_network::client::{Channel, Transport};
use ottla_system::sys::clock::{sleep, within};
use tokio::task::JoinSet;

/// Pause between the two connections that must be refused. A listener that is restarted is back
/// after it.
const RECHECK_DELAY: Duration = Duration::from_millis(20);

/// Number of refusals in a row that count. They last long enough for a broker whose own connections
/// were reset to fetch again, after the 20 ms of `controller.quorum.retry.backoff.ms`.
const REFUSALS: u32 = 4;

/// Pauses between attempts to connect while nothing is certain. A broker listens a moment after it
/// was unfenced. If it ended before this node has connected, that would not be noticed.
const RETRY: RangeInclusive<Duration> = Duration::from_millis(2)..=Duration::from_secs(1);

/// Twice the time for which a fetch of the metadata log waits at the leader, also in Kafka.
const MAX_SILENCE: Duration = Duration::from_secs(1);

/// Time to connect again, and for a broker to find a new controller, before silence counts.
const GRACE: Duration = Duration::from_millis(250);

/// A broker that has not fallen silent so long after a connection was lost has outlived it.
const SUSPICION: Duration = Duration::from_secs(2);

/// What shows, after a lost connection, that the process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Evidence {
    #[error("its connections were closed, and its port refuses new ones")]
    Refused,
    #[error("its connection was closed, it cannot be reached, and it sends no requests")]
    Silent,
}

/// The state of the connections that a broker has opened to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contact {
    /// One is open, so its process runs.
    Connected,
    /// None is open, and it has sent no request for this time.
    Ended { silence: Duration },
    /// Those of all other nodes have ended, too. The cause is probably on this node's side.
    Isolated,
}

/// True as soon as one of these listeners accepts a connection. Each is tried once.
pub async fn any_accepts(transport: &dyn Transport, endpoints: &[Endpoint]) -> bool {
    let connect = |endpoint: &Endpoint| transport.connect(endpoint.host.to_string(), endpoint.port);
    let mut attempts: JoinSet<_> = endpoints.iter().map(connect).collect();
    while let Some(attempt) = attempts.join_next().await {
        if matches!(attempt, Ok(Ok(_))) {
            return true;
        }
    }
    false
}

/// True if all of these listeners are on the computer from which `peer` has connected.
pub async fn lead_to(transport: &dyn Transport, endpoints: &[Endpoint], peer: IpAddr) -> bool {
    for endpoint in endpoints {
        let found = within(SUSPICION, transport.leads_to(endpoint.host.to_string(), peer)).await;
        if !matches!(found, Some(Ok(true))) {
            return false;
        }
    }
    true
}

/// True if all of these listeners refuse connections, twice in a row.
pub async fn refuse(transport: &dyn Transport, endpoints: &[Endpoint]) -> bool {
    let refuse_once = || async {
        for endpoint in endpoints {
            let connected = transport.connect(endpoint.host.to_string(), endpoint.port).await;
            if !connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
                return false;
            }
        }
        true
    };
    let twice = async {
        refuse_once().await && {
            sleep(RECHECK_DELAY).await;
            refuse_once().await
        }
    };
    !endpoints.is_empty() && within(SUSPICION, twice).await == Some(true)
}

/// Watches one broker.
pub struct Detector {
    transport: Arc<dyn Transport>,
    contact: Box<dyn Fn() -> Contact + Send + Sync>,
    /// Number of listeners with an open connection.
    connected: AtomicUsize,
}

impl Detector {
    /// `contact` returns the present state of the broker's own connections.
    pub fn new(
        transport: Arc<dyn Transport>,
        contact: impl Fn() -> Contact + Send + Sync + 'static,
    ) -> Self {
        Self { transport, contact: Box::new(contact), connected: AtomicUsize::new(0) }
    }

    /// Waits until the process has ended. `is_lost` if another connection to it was just lost.
    pub async fn ended(self, endpoints: Vec<Endpoint>, is_lost: bool) -> Evidence {
        let (detector, is_only) = (Arc::new(self), endpoints.len() == 1);
        let watch = |endpoint| Arc::clone(&detector).watch(endpoint, is_lost, is_only);
        match endpoints.into_iter().map(watch).collect::<JoinSet<_>>().join_next().await {
            Some(Ok(evidence)) => evidence,
            _ => pending().await,
        }
    }

    /// `is_reachable` if the address is known to lead to the broker, so that refusals count.
    async fn watch(
        self: Arc<Self>,
        endpoint: Endpoint,
        mut is_lost: bool,
        mut is_reachable: bool,
    ) -> Evidence {
        let mut pause = *RETRY.start();
        loop {
            let channel = if is_lost {
                let verdict = async {
                    tokio::select! {
                        biased;
                        reconnected = self.reconnect(&endpoint, is_reachable) => reconnected,
                        () = self.falls_silent() => Err(Evidence::Silent),
                    }
                };
                match within(SUSPICION, verdict).await.unwrap_or(Ok(None)) {
                    Ok(channel) => channel,
                    Err(evidence) => return evidence,
                }
            } else {
                self.transport.connect(endpoint.host.to_string(), endpoint.port).await.ok()
            };
            (is_lost, pause) = (channel.is_some(), longer(pause));
            if let Some(mut channel) = channel {
                is_reachable = true;
                self.connected.fetch_add(1, Ordering::Relaxed);
                // A proxy without its broker closes each connection at once. So can a process that
                // ends, if it closes its listener last.
                let mut closed = channel.closed();
                if within(RECHECK_DELAY, &mut closed).await.is_none() {
                    drop(closed.await);
                    pause = *RETRY.start();
                }
                self.connected.fetch_sub(1, Ordering::Relaxed);
            }
            sleep(pause).await;
        }
    }

    /// Gives up when this node is isolated: afterwards, brokers return one after another.
    async fn reconnect(
        &self,
        endpoint: &Endpoint,
        is_reachable: bool,
    ) -> Result<Option<Box<dyn Channel>>, Evidence> {
        let (mut refusals, mut pause) = (0, RECHECK_DELAY);
        loop {
            let error = match self.transport.connect(endpoint.host.to_string(), endpoint.port).await
            {
                Ok(channel) => return Ok(Some(channel)),
                Err(error) => error,
            };
            // While another listener is connected, only a proxy may have ended.
            let is_refused = is_reachable
                && error.kind() == ErrorKind::ConnectionRefused
                && self.connected.load(Ordering::Relaxed) == 0;
            refusals = match (self.contact)() {
                Contact::Isolated => return Ok(None),
                Contact::Ended { .. } if is_refused => refusals + 1,
                Contact::Ended { .. } | Contact::Connected => 0,
            };
            if refusals == REFUSALS {
                return Err(Evidence::Refused);
            }
            sleep(if is_refused { RECHECK_DELAY } else { pause }).await;
            pause = longer(pause);
        }
    }

    async fn falls_silent(&self) {
        let mut left = GRACE;
        while !left.is_zero() {
            sleep(left).await;
            left = match (self.contact)() {
                Contact::Ended { silence } => MAX_SILENCE.saturating_sub(silence),
                Contact::Connected => GRACE,
                Contact::Isolated => pending().await,
            };
        }
    }
}

fn longer(pause: Duration) -> Duration {
    (pause * 2).min(*RETRY.end())
}
