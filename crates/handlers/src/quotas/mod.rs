//! Holds requests to the quotas of their clients (KIP-13, KIP-124, KIP-219).
//!
//! While any quota exists, each request has a [`Meter`]. A client above its quota gets its response
//! at once, with the throttle time in it, and its connection is muted for that time.
//!
//! What only nodes send is exempt. On a controller's listener only mutations count: those of clients,
//! and those in an Envelope, whose throttle time the forwarding broker applies.

mod encoded;
pub mod mutations;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_network::{ConnectionInfo, FollowUp, PendingReply, Reply};
use ottla_protocol::Str;
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_protocol::request::RequestHeader;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_security::quota::{Client, QuotaKind};
use parking_lot::Mutex;

use super::RequestContext;
use super::transactions::add_partitions_to_txn::FROM_BROKERS;

/// First version of ApiVersions that names the software, by which a repeated one is recognized.
const NAMES_SOFTWARE: i16 = 3;
/// The software of nodes in ApiVersions.
const OWN_SOFTWARE: &str = "ottla";
/// Maximum random addition to the throttle time of a fetch. The quota accrues meanwhile.
const MAX_SPREAD: Duration = Duration::from_millis(200);

/// False for requests that no quota applies to.
pub fn is_metered(parts: &BrokerParts, connection: &ConnectionInfo, api: Api) -> bool {
    connection.listener.kind == ListenerKind::Broker
        || (matches!(api, Api::CreateTopics | Api::CreatePartitions | Api::DeleteTopics)
            && !can_be_node(parts, connection))
}

fn can_be_node(parts: &BrokerParts, connection: &ConnectionInfo) -> bool {
    let (operation, cluster) = (Operation::ClusterAction, ResourceType::Cluster);
    parts.allows(&connection.principal, connection.peer.ip(), operation, cluster, CLUSTER_NAME)
}

/// What one request has used, and how long its client must wait for that.
#[derive(Debug)]
pub struct Meter {
    parts: Arc<BrokerParts>,
    connection: Arc<ConnectionInfo>,
    client_id: Str,
    api: Api,
    api_version: i16,
    state: Mutex<MeterState>,
}

#[derive(Debug, Default)]
struct MeterState {
    /// False if the request's time does not count.
    is_timed: bool,
    /// Time spent on the request that has not been recorded.
    busy: Duration,
    /// When the current poll began. Between polls the request waits, which is free.
    running_since: Option<Duration>,
    /// Time that passes before the response counts towards this wait.
    throttled_until: Duration,
    /// The throttle time that the response must state at least.
    min_throttle: Duration,
    /// The quota has admitted this fetch.
    has_fetched: bool,
    /// The throttle time in the response, once that is encoded.
    settled: Option<Duration>,
}

impl Meter {
    /// The meter of a request in an Envelope, if there are quotas.
    pub fn of_forwarded(
        parts: &Arc<BrokerParts>,
        connection: &Arc<ConnectionInfo>,
        header: &RequestHeader,
    ) -> Option<Arc<Self>> {
        parts.quotas.has_any().then(|| Self::new(parts, connection, header))
    }

    /// The meter of a request of `size` bytes that a client has sent to this broker.
    pub fn start(
        parts: &Arc<BrokerParts>,
        connection: &Arc<ConnectionInfo>,
        header: &RequestHeader,
        size: usize,
    ) -> Arc<Self> {
        let meter = Self::new(parts, connection, header);
        // The first request of a connection can be a node's, and precedes the login.
        let is_handshake = header.api == Api::ApiVersions
            && header.api_version >= NAMES_SOFTWARE
            && connection.software.get().is_none();
        meter.state.lock().is_timed = !is_handshake;
        // A node asks again after its login.
        let is_own_software =
            || connection.software.get().is_some_and(|it| it.name == OWN_SOFTWARE);
        let is_of_nodes = header.api == Api::WriteTxnMarkers
            || (header.api == Api::ApiVersions && is_own_software())
            || (header.api == Api::AddPartitionsToTxn && header.api_version >= FROM_BROKERS);
        if is_of_nodes {
            meter.exempt_node();
        } else if header.api == Api::Produce {
            // Now and not with the response, which a client need not wait for.
            meter.record(QuotaKind::Produce, size as f64);
        }
        meter
    }

    fn new(
        parts: &Arc<BrokerParts>,
        connection: &Arc<ConnectionInfo>,
        header: &RequestHeader,
    ) -> Arc<Self> {
        Arc::new(Self {
            parts: Arc::clone(parts),
            connection: Arc::clone(connection),
            client_id: header.client_id.clone().unwrap_or_default(),
            api: header.api,
            api_version: header.api_version,
            state: Mutex::default(),
        })
    }

    /// Measures the time that a request works, and mutes its connection after the response.
    pub fn enforce(self: Arc<Self>, mut pending: PendingReply) -> PendingReply {
        Box::pin(async move {
            let timed = poll_fn(|cx| {
                self.state.lock().running_since = Some(self.now());
                let polled = pending.as_mut().poll(cx);
                let mut state = self.state.lock();
                let since = state.running_since.take();
                state.busy +=
                    since.map_or(Duration::ZERO, |since| self.now().saturating_sub(since));
                polled
            });
            let reply = timed.await;
            self.mute_after(reply)
        })
    }

    /// Does not count the time if the principal can be a node's, and returns whether it can.
    fn exempt_node(&self) -> bool {
        let is_node = can_be_node(&self.parts, &self.connection);
        self.state.lock().is_timed &= !is_node;
        is_node
    }

    /// Records the time of the request so far, and returns the throttle time for its response.
    pub fn throttle_time_ms(&self) -> i32 {
        millis(self.settle())
    }

    fn settle(&self) -> Duration {
        let (now, mut state) = (self.now(), self.state.lock());
        let mut throttle = state.min_throttle.max(state.throttled_until.saturating_sub(now));
        if state.is_timed
            && let Some(mut quota) = self.parts.quotas.of(QuotaKind::Request)
        {
            let running = state
                .running_since
                .as_mut()
                .map(|since| now.saturating_sub(std::mem::replace(since, now)));
            let busy = std::mem::take(&mut state.busy) + running.unwrap_or_default();
            throttle = throttle.max(quota.record(self.client(), percent(busy), now));
        }
        state.settled = Some(throttle);
        throttle
    }

    fn mute_after(&self, reply: Reply) -> Reply {
        let settled = self.state.lock().settled;
        let (chunks, throttle) = match (reply, settled) {
            (Reply::Answer(chunks), Some(throttle)) => (chunks, throttle),
            // The response comes from a cache, or from the controller.
            (Reply::Answer(chunks), None) => {
                encoded::raise_throttle_time(self.api, self.api_version, chunks, self.settle())
            }
            // As in Kafka, only the bytes of a Produce with acks=0 count.
            (Reply::Silence, _) => {
                self.state.lock().is_timed = false;
                (Vec::new(), self.settle())
            }
            (other, _) => return other,
        };
        match (throttle.is_zero(), chunks.is_empty()) {
            (true, true) => Reply::Silence,
            (true, false) => Reply::Answer(chunks),
            (false, _) => Reply::AnswerThen(chunks, Box::new(FollowUp::Mute(throttle))),
        }
    }

    fn record(&self, kind: QuotaKind, amount: f64) {
        let now = self.now();
        let quota = self.parts.quotas.of(kind);
        if let Some(wait) = quota.map(|mut quota| quota.record(self.client(), amount, now)) {
            self.throttle_until(now + wait);
        }
    }

    /// Fails with the time to wait if the client is in debt.
    fn try_record(&self, kind: QuotaKind, amount: f64) -> Result<(), Duration> {
        let quota = self.parts.quotas.of(kind);
        quota.map_or(Ok(()), |mut quota| quota.try_record(self.client(), amount, self.now()))
    }

    fn record_late(&self, kind: QuotaKind, amount: f64) {
        if let Some(mut quota) = self.parts.quotas.of(kind) {
            quota.record_late(self.client(), amount, self.now());
        }
    }

    fn burst(&self, kind: QuotaKind) -> Option<f64> {
        self.parts.quotas.of(kind)?.burst(self.client())
    }

    fn throttle_until(&self, time: Duration) {
        let mut state = self.state.lock();
        state.throttled_until = state.throttled_until.max(time);
    }

    /// The most bytes of records that a consumer's response should have.
    pub fn max_fetch_bytes(&self) -> i32 {
        // The cast saturates.
        self.burst(QuotaKind::Fetch).map_or(i32::MAX, |bytes| bytes as i32)
    }

    /// Counts the records for a consumer. False if it is in debt: then its response must be empty.
    pub fn admit_fetch(&self, bytes: usize) -> bool {
        // A fetch in an old format reads on until it finds a message, or it would never get past
        // the batches that it skips.
        if self.state.lock().has_fetched {
            self.record_late(QuotaKind::Fetch, bytes as f64);
            return true;
        }
        let Err(wait) = self.try_record(QuotaKind::Fetch, bytes as f64) else {
            self.state.lock().has_fetched = true;
            return true;
        };
        // Consumers that share a quota would return together, and the nearest would always win.
        let spread = self.parts.random.below(wait.min(MAX_SPREAD).as_millis() as u64);
        self.state.lock().min_throttle = wait + Duration::from_millis(spread);
        false
    }

    fn client(&self) -> Client<'_> {
        Client { user: &self.connection.principal.name, client_id: &self.client_id }
    }

    fn now(&self) -> Duration {
        self.parts.clock.monotonic()
    }
}

/// Records the time for encoding the response, or that of a request without one.
impl Drop for Meter {
    fn drop(&mut self) {
        let MeterState { is_timed, busy, .. } = *self.state.get_mut();
        if is_timed {
            self.record_late(QuotaKind::Request, percent(busy));
        }
    }
}

impl RequestContext<'_> {
    /// For a request in the form that only nodes send: its time does not count if its principal can
    /// be a node's. Returns false if quotas still apply.
    pub fn exempt_node(&self) -> bool {
        self.meter.is_none_or(Meter::exempt_node)
    }
}

/// The use of `request_percentage`: 100 for a second.
fn percent(busy: Duration) -> f64 {
    busy.as_secs_f64() * 100.0
}

/// Rounded up, so that a client that waits is told so.
fn millis(time: Duration) -> i32 {
    i32::try_from(time.as_micros().div_ceil(1000)).unwrap_or(i32::MAX)
}
