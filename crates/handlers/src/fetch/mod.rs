//! Fetch: reads partitions and waits for `min.bytes` or the deadline. The response refers to ranges
//! of log files. For followers, a fetch also acknowledges the records before it.
//!
//! Every fetch uses a session; that of a full fetch is stored only if the client asked for it. A
//! fetch reads the partitions that are pending. If they have too few bytes, it waits until all of
//! its partitions together have enough, and reads those that changed.

mod answer;
pub mod deadline;
mod legacy;
pub mod list_offsets;
pub mod offset_for_leader_epoch;
mod read;
mod throttling;

use std::time::Duration;

use ottla_broker::events::Event;
use ottla_broker::fetch_sessions::session::{FINAL_EPOCH, NO_SESSION};
use ottla_broker::fetch_sessions::{Kind, Shared};
use ottla_broker::metrics::Fetcher;
use ottla_config::ignored::RACK_AWARE;
use ottla_config::keys;
use ottla_partition::replicas::NO_BROKER_EPOCH;
use ottla_partition::waiters::Isolation;
use ottla_partition::{FetchingReplica, Reader, until_cached};
use ottla_protocol::apis::ListenerKind;
use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_security::acl::Operation;
use ottla_system::sys::clock::within;
use ottla_tiering::read::or_downloaded;
use ottla_types::BrokerId;

pub use self::answer::region;
use self::list_offsets::DEBUGGER;
use super::RequestContext;
use super::fetch::read::{ReadResult, read_pending, settle};
use super::quorum::fetch_metadata;
use super::quotas::Meter;

/// First version that followers can serve (KIP-392).
const FROM_FOLLOWER: i16 = 11;
/// First version whose requests contain the epoch of the last fetched record (KIP-595).
const KNOWS_DIVERGENCE: i16 = 12;
/// First version that names topics by id (KIP-516).
pub const BY_TOPIC_ID: i16 = 13;
/// Replica id of consumers.
const CONSUMER: i32 = -1;

/// The parameters of the request.
#[derive(Clone, Debug)]
pub struct Params {
    /// The right of brokers counts instead of the right to read: for a follower, and for a broker that
    /// compares or repairs replicas.
    is_of_broker: bool,
    /// Who reads, and up to which offset.
    pub reader: Reader,
    /// Maximum number of bytes of records in the response.
    pub max_bytes: usize,
    /// Number of bytes of records to wait for.
    pub min_bytes: usize,
    /// Monotonic time at which the response is sent in any case.
    pub deadline: Duration,
    /// The consumer's rack, if it should read from replicas there.
    pub rack: Option<String>,
    /// Topics are named by id.
    pub by_topic_id: bool,
    /// The response can contain the offset at which the logs diverge.
    pub knows_divergence: bool,
    /// `consumer_byte_rate` may apply.
    pub is_metered: bool,
}

/// Answers a Fetch.
pub async fn handle(context: &RequestContext<'_>, request: FetchRequest) -> FetchResponse {
    if context.connection.listener.kind == ListenerKind::Controller {
        count(context, Fetcher::Quorum);
        return fetch_metadata::handle(context, request).await;
    }
    if context.api_version < legacy::FORMAT_2_FROM {
        return legacy::handle(context, request).await;
    }
    let mut params = Params::of(context, &request);
    count(context, params.reader.follower.map_or(Fetcher::Consumer, |_| Fetcher::Follower));
    let sessions = &context.broker.fetch_sessions;
    let (fetch, kind) = match sessions.open(&*context.broker.clock, &request, params.by_topic_id) {
        Ok(opened) => opened,
        Err(error) => return FetchResponse { error_code: error.code(), ..Default::default() },
    };
    // Nothing of the frame is kept while the fetch waits.
    drop(request);
    let mut out_of_time = params.time_left(context).is_zero();
    let mut first = true;
    let mut permit = None;
    let result = loop {
        let read =
            |misses: &mut _| read_pending(&mut fetch.lock(), context, &params, first, misses);
        let mut result = until_cached(read).await;
        if first && result.download.is_some() {
            params.wait_for_remote(context);
            out_of_time = false;
        }
        if out_of_time || result.is_enough(&params) {
            break result;
        }
        let waiter = {
            let mut fetch = fetch.lock();
            permit = permit.or_else(|| {
                let permit = sessions.permit_wait(kind, fetch.len());
                permit.filter(|_| context.begin_wait(fetch.len()))
            });
            if permit.is_none() {
                break result;
            }
            fetch.watch_pending(params.reader.isolation);
            fetch.waiter((params.min_bytes - result.bytes).max(1))
        };
        let time_left = params.time_left(context);
        let wait = result.throttling.retry_after.map_or(time_left, |retry| retry.min(time_left));
        let waiter = or_downloaded(waiter, result.download.take());
        drop(result);
        first = false;
        out_of_time =
            within(wait, waiter).await.is_none() && wait == time_left || time_left.is_zero();
    };
    if params.is_metered && context.meter.is_some_and(|meter| !meter.admit_fetch(result.bytes)) {
        return held_back(kind);
    }
    result.throttling.sent(context);
    finish(context, &params, fetch, kind, result)
}

/// The response to a consumer above its quota. Nothing is settled, so the partitions of a session stay
/// pending for its next request. A new session is not stored, as in Kafka.
#[cold]
fn held_back(kind: Kind) -> FetchResponse {
    let session_id = match kind {
        Kind::Incremental { id, .. } => id,
        Kind::Full | Kind::Opening => NO_SESSION,
    };
    FetchResponse { session_id, ..Default::default() }
}

/// Counts the request for its sender. Its time is added when it ends.
fn count(context: &RequestContext<'_>, fetcher: Fetcher) {
    if context.fetcher.set(fetcher).is_ok() {
        context.broker.requests.started(fetcher);
    }
}

fn finish(
    context: &RequestContext<'_>,
    params: &Params,
    fetch: Shared,
    kind: Kind,
    result: ReadResult,
) -> FetchResponse {
    if context.broker.members.needs_fetches() {
        context.broker.members.note_fetch(context.connection, context.client_id);
    }
    context.emit(|| Event::Fetched { fetch: &fetch, isolation: params.reader.isolation });
    let answers = match settle(&mut fetch.lock(), kind, result, params.reader.isolation) {
        Ok(answers) => answers,
        Err(error) => return FetchResponse { error_code: error.code(), ..Default::default() },
    };
    let session_id = match kind {
        Kind::Full => NO_SESSION,
        Kind::Incremental { id, .. } => id,
        Kind::Opening => {
            let follower = params.reader.follower.is_some();
            context.broker.fetch_sessions.keep(fetch, follower, context.broker.clock.monotonic())
        }
    };
    answer::response(context, session_id, answers)
}

impl Params {
    fn of(context: &RequestContext<'_>, request: &FetchRequest) -> Self {
        // Since version 15, ReplicaState replaces ReplicaId.
        let (replica, broker_epoch) = match context.api_version {
            ..15 => (request.replica_id, NO_BROKER_EPOCH),
            _ => (request.replica_state.replica_id, request.replica_state.replica_epoch),
        };
        let follower = FetchingReplica { broker: BrokerId(replica), broker_epoch };
        let follower = (replica >= 0).then_some(follower);
        let isolation = match (replica, request.isolation_level) {
            (CONSUMER, 1) => Isolation::LastStable,
            (CONSUMER, _) => Isolation::HighWatermark,
            _ => Isolation::LogEnd,
        };
        let old_consumer = replica == CONSUMER && context.api_version < FROM_FOLLOWER;
        let broker_max = context.broker.config.fetch_max_bytes();
        let meter = context.meter.filter(|_| {
            let is_of_nodes =
                follower.is_some() || (replica != CONSUMER && recovers(context, request));
            !(is_of_nodes && context.exempt_node())
        });
        let quota_max = meter.map_or(i32::MAX, Meter::max_fetch_bytes);
        let max_bytes = request.max_bytes.min(broker_max).min(quota_max).max(0);
        let is_of_broker = follower.is_some()
            || replica == DEBUGGER && context.is_allowed_cluster_wide(Operation::ClusterAction);
        Self {
            is_of_broker,
            reader: Reader { isolation, leader_only: follower.is_some() || old_consumer, follower },
            max_bytes: usize::try_from(max_bytes).unwrap_or(0),
            min_bytes: usize::try_from(request.min_bytes.min(max_bytes)).unwrap_or(0),
            deadline: deadline::of(context, request.max_wait_ms, replica == CONSUMER),
            rack: rack(context, request).filter(|_| replica == CONSUMER),
            by_topic_id: context.api_version >= BY_TOPIC_ID,
            knows_divergence: context.api_version >= KNOWS_DIVERGENCE,
            is_metered: meter.is_some(),
        }
    }

    /// As in Kafka, remote records get `remote.fetch.max.wait.ms` even if the client would not wait.
    #[cold]
    fn wait_for_remote(&mut self, context: &RequestContext<'_>) {
        let wait = context.broker.config.current().millis(keys::REMOTE_FETCH_MAX_WAIT_MS);
        self.deadline = self.deadline.max(context.received + wait);
    }

    fn time_left(&self, context: &RequestContext<'_>) -> Duration {
        self.deadline.saturating_sub(context.broker.clock.monotonic())
    }
}

/// True if only partitions without a leader are read, as by a node that compares their replicas.
fn recovers(context: &RequestContext<'_>, request: &FetchRequest) -> bool {
    let image = context.image();
    request.session_epoch == FINAL_EPOCH
        && request.topics.iter().all(|topic| {
            let known = image.topic_by_id(topic.topic_id).or_else(|| image.topic(&topic.topic));
            let mut named = topic.partitions.iter().map(|it| known?.partition(it.partition));
            named.all(|partition| partition.is_some_and(|partition| partition.leader.is_none()))
        })
}

/// The rack in the request, if it matters (KIP-392).
fn rack(context: &RequestContext<'_>, request: &FetchRequest) -> Option<String> {
    if request.rack_id.is_empty() {
        return None;
    }
    let selector = context.broker.config.current().get(keys::REPLICA_SELECTOR_CLASS);
    (selector.as_deref() == Some(RACK_AWARE)).then(|| request.rack_id.to_string())
}
