//! Dispatches requests: one file for each API, and the table of them.
//!
//! [`handle`] parses the header, finds the API and runs its handler on the task that read the
//! frame. For an API without a handler, an unsupported version or an invalid body it logs a warning
//! and closes the connection, as Kafka does. Only ApiVersions has a response for unknown versions.
//!
//! To add an API, add a file here and a row to `table.rs`; ApiVersions then advertises it. A
//! handler is dropped when its client disconnects, so its state must be valid at each `await`. A
//! handler that waits for other clients or brokers drops its request first, and calls
//! [`RequestContext::begin_wait`]. It tells what has happened with [`RequestContext::emit`].

mod access;
mod answer_limit;
mod cluster;
mod configs;
mod controller_call;
mod duplicates;
mod emit;
mod failover;
mod faults;
mod fetch;
mod forwarding;
mod groups;
mod leader_hint;
mod produce;
mod quorum;
mod quotas;
mod refusals;
mod security;
mod share;
mod streams;
mod table;
mod telemetry;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod topics;
mod transactions;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::BrokerParts;
use ottla_broker::events::Event;
use ottla_broker::metrics::Fetcher;
use ottla_config::keys;
use ottla_metadata::cluster::ClusterImage;
use ottla_network::{ConnectionInfo, PendingReply, Reply, UNCOUNTED_BYTES};
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_protocol::request::{RequestError, RequestHeader};
use ottla_protocol::response::AnyResponse;
use ottla_protocol::{DecodeError, ErrorCode, Reader, Request, Response, response};
use ottla_system::sys::clock::within;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tracing::{error, warn};

use self::access::rules::Rule;
pub use self::configs::alteration::is_store;
use self::quotas::Meter;
use self::refusals::Notes;
use self::table::{Forwarding, Row};
pub use self::topics::auto_creation::topic as automatic_topic;

/// How long the controller delays a response until the broker in its own process has applied the change.
/// That broker creates and deletes logs, so it stands still while its disk hangs. Administrators must
/// still get their responses then, for example to move partitions away from it.
const LOCAL_BROKER_TIMEOUT: Duration = Duration::from_secs(2);

/// One request with its connection and the broker that processes it.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext<'a> {
    /// The broker's parts.
    pub broker: &'a Arc<BrokerParts>,
    /// The session of the client: its principal, address and listener.
    pub connection: &'a ConnectionInfo,
    /// The client id; empty if it is null.
    pub client_id: &'a str,
    /// The API of the request.
    pub api: Api,
    /// Version of the request, one of those in [`ottla_protocol::apis`].
    pub api_version: i16,
    /// Monotonic time of arrival, from which deadlines are counted.
    pub received: Duration,
    /// True if a broker has checked the request, and sent it here in an Envelope.
    pub is_forwarded: bool,
    /// What a large request has of [`BrokerParts::large_requests`].
    turn: &'a Turn,
    /// The handler of Fetch sets this, for the metrics.
    fetcher: &'a OnceLock<Fetcher>,
    /// `None` if no quota can apply.
    meter: Option<&'a Meter>,
    notes: &'a Notes,
}

impl RequestContext<'_> {
    /// Lets other large requests run while this one waits with so many partitions in memory. False
    /// if those that wait already need too much: then it must be answered at once.
    pub fn begin_wait(&self, partitions: usize) -> bool {
        let mut turn = self.turn.lock();
        if turn.is_none() {
            return true;
        }
        let Some(permits) = self.broker.large_requests.permit_wait(partitions) else {
            return false;
        };
        *turn = Some(permits);
        true
    }

    /// The cluster metadata for responses. It has been applied here, so that a partition that it
    /// assigns to this broker can be written to at once. Call it once per request.
    pub fn image(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.broker.image.borrow())
    }

    /// True if another broker has received and checked the request, or the client addresses the
    /// controller itself.
    pub fn is_for_controller(&self) -> bool {
        self.connection.listener.kind == ListenerKind::Controller
    }

    /// Waits until all metadata that is committed now has been applied here. On a controller's listener
    /// it waits for at most `LOCAL_BROKER_TIMEOUT`.
    pub async fn caught_up(&self) {
        let committed = self.broker.controller.image().offset;
        let mut image = self.broker.image.subscribe();
        // The sender lives as long as the broker.
        let applied = async { drop(image.wait_for(|image| image.offset >= committed).await) };
        if self.is_for_controller() {
            within(LOCAL_BROKER_TIMEOUT, applied).await;
        } else {
            applied.await;
        }
    }
}

/// The result of a handler that does not always respond. The others return their response.
#[derive(Debug)]
pub enum Outcome<R> {
    /// Send this response.
    Answer(R),
    /// Send this response, whose body is already encoded.
    Encoded(Bytes),
    /// Send nothing and keep the connection open.
    Silence,
    /// Send nothing and close the connection, for this reason.
    Close(String),
    /// Send nothing and close the connection without a warning: the client has made no mistake.
    Disconnect,
}

/// What the handler of an API with the response `R` can return.
trait IntoReply<R> {
    fn into_reply(self, call: &Call) -> Reply;
}

impl<R: Response> IntoReply<R> for R {
    fn into_reply(mut self, call: &Call) -> Reply {
        call.reply(&mut self)
    }
}

impl<R: Response> IntoReply<R> for Outcome<R> {
    fn into_reply(mut self, call: &Call) -> Reply {
        match &mut self {
            Self::Answer(response) => call.reply(response),
            Self::Encoded(body) => call.reply_encoded(body),
            Self::Silence => Reply::Silence,
            Self::Close(reason) => call.close(reason),
            Self::Disconnect => Reply::Close,
        }
    }
}

/// Processes one frame. Listeners call this.
pub fn handle(
    parts: &Arc<BrokerParts>,
    connection: Arc<ConnectionInfo>,
    frame: Bytes,
) -> PendingReply {
    let received = parts.clock.monotonic();
    let size = frame.len();
    let is_large = size > UNCOUNTED_BYTES;
    let mut body = Reader::new(frame);
    body.set_copies(is_large);
    let header = match RequestHeader::decode(&mut body) {
        Ok(header) => header,
        Err(error) => {
            warn!("Closing connection from {connection}: {error}");
            return Box::pin(std::future::ready(Reply::Close));
        }
    };
    let mut call = Call::new(Arc::clone(parts), connection, header, received);
    if parts.is_observed {
        call.context().emit(|| Event::Received { correlation_id: call.header.correlation_id });
    }
    let is_intercepted = parts.faults.is_some() && faults::prepare(&mut call);
    if call.parts.quotas.has_any()
        && quotas::is_metered(&call.parts, &call.connection, call.header.api)
    {
        let meter = Meter::start(&call.parts, &call.connection, &call.header, size);
        call.meter = Some(Arc::clone(&meter));
        return meter.enforce(dispatch(call, body, is_large, is_intercepted));
    }
    if !is_intercepted && let Some(attempt) = produce::single::attempt(&call.context(), &mut body) {
        return attempt.reply(call);
    }
    dispatch(call, body, is_large, is_intercepted)
}

#[inline]
fn dispatch(call: Call, body: Reader, is_large: bool, is_intercepted: bool) -> PendingReply {
    if is_intercepted {
        return faults::intercept(call, body, is_large);
    }
    serve(call, body, is_large)
}

#[inline]
fn serve(call: Call, mut body: Reader, is_large: bool) -> PendingReply {
    let Some(row) = call.row() else { return Box::pin(std::future::ready(call.unserved())) };
    if row.flags.negotiates_version && !call.has_served_version() {
        return Box::pin(std::future::ready(call.unknown_api_versions()));
    }
    if call.is_for_another_controller(row) {
        return Box::pin(forwarding::forward(row, call, body));
    }
    body.set_copies(is_large && !row.flags.shares_frame);
    (row.run)(call, body)
}

/// True if requests of the API are accepted on listeners of that kind.
pub fn is_served(api: Api, on: ListenerKind) -> bool {
    table::served(api, on).is_some()
}

/// Maximum memory for the elements of a request that need no permit.
const FREE_MEMORY: usize = 1 << 20;

/// The permits of a large request.
type Turn = Mutex<Option<OwnedSemaphorePermit>>;

/// A request whose header has been parsed.
struct Call {
    parts: Arc<BrokerParts>,
    connection: Arc<ConnectionInfo>,
    header: RequestHeader,
    received: Duration,
    is_forwarded: bool,
    turn: Turn,
    /// True once it has waited for its turn, so that its elements may use more than
    /// [`FREE_MEMORY`].
    has_had_turn: bool,
    fetcher: OnceLock<Fetcher>,
    meter: Option<Arc<Meter>>,
    notes: Notes,
}

/// Why a request does not reach its handler now.
enum NotAdmitted {
    Refused(Reply),
    /// Its elements need more than [`FREE_MEMORY`]. The reader is at the start of the body.
    Large(Reader),
}

/// A request ends with its response, or when the connection drops it.
impl Drop for Call {
    fn drop(&mut self) {
        let took = self.parts.clock.monotonic().saturating_sub(self.received);
        self.parts.requests.finished(self.header.api, took);
        if let Some(fetcher) = self.fetcher.get() {
            self.parts.requests.finished(*fetcher, took);
        }
        if let Some(summary) = self.notes.summary.take() {
            self.context().emit(|| Event::Ended { summary: summary.into_inner(), took });
        }
    }
}

impl Call {
    fn new(
        parts: Arc<BrokerParts>,
        connection: Arc<ConnectionInfo>,
        header: RequestHeader,
        received: Duration,
    ) -> Self {
        parts.requests.started(header.api);
        Self {
            parts,
            connection,
            header,
            received,
            is_forwarded: false,
            turn: Turn::default(),
            has_had_turn: false,
            fetcher: OnceLock::new(),
            meter: None,
            notes: Notes::default(),
        }
    }

    fn context(&self) -> RequestContext<'_> {
        RequestContext {
            broker: &self.parts,
            connection: &self.connection,
            client_id: self.header.client_id.as_deref().unwrap_or_default(),
            api: self.header.api,
            api_version: self.header.api_version,
            received: self.received,
            is_forwarded: self.is_forwarded,
            turn: &self.turn,
            fetcher: &self.fetcher,
            meter: self.meter.as_deref(),
            notes: &self.notes,
        }
    }

    fn row(&self) -> Option<&'static Row> {
        table::served(self.header.api, self.connection.listener.kind)
    }

    /// Parses the body and checks the access rule. It is compiled for each API, so all that does
    /// not depend on the request's type is elsewhere.
    fn admit<Q: Request>(&self, mut body: Reader, rule: impl Rule<Q>) -> Result<Q, NotAdmitted> {
        let start = body.position();
        body.restart(start, (!self.has_had_turn).then_some(FREE_MEMORY));
        let request: Q = match self.header.body(&mut body, || self.allows_unstable_versions()) {
            Ok(request) => request,
            Err(error) => return Err(self.not_parsed(&error, body, start)),
        };
        if let Some(subject) = request.subject() {
            self.notes.set_subject(subject);
        }
        if self.parts.authorizer.get().is_some()
            && let Some(mut response) = rule.refusal(&self.context(), &request)
        {
            return Err(NotAdmitted::Refused(self.reply(&mut response)));
        }
        if self.has_had_turn {
            self.end_turn_if_it_waits();
        }
        Ok(request)
    }

    fn allows_unstable_versions(&self) -> bool {
        self.parts.config.current().get(keys::UNSTABLE_API_VERSIONS_ENABLE)
    }

    #[cold]
    fn not_parsed(&self, error: &RequestError, mut body: Reader, start: usize) -> NotAdmitted {
        match error {
            RequestError::Malformed(DecodeError::TooMuchMemory { .. }) if !self.has_had_turn => {
                body.restart(start, None);
                NotAdmitted::Large(body)
            }
            _ => NotAdmitted::Refused(self.refuse(error)),
        }
    }

    /// Replies to a refused request. A large one waits for its turn, which lasts until its end or
    /// [`RequestContext::begin_wait`], and is then passed to `run` again.
    #[cold]
    fn not_admitted(
        mut self,
        why: NotAdmitted,
        run: fn(Self, Reader) -> PendingReply,
    ) -> PendingReply {
        match why {
            NotAdmitted::Refused(reply) => Box::pin(std::future::ready(reply)),
            NotAdmitted::Large(body) => Box::pin(async move {
                *self.turn.get_mut() = self.parts.large_requests.turn().await;
                self.has_had_turn = true;
                run(self, body).await
            }),
        }
    }

    #[cold]
    fn end_turn_if_it_waits(&self) {
        if self.row().is_some_and(|row| row.flags.waits_for_members) {
            *self.turn.lock() = None;
        }
    }

    /// True if only the active controller can answer, and that is another node.
    fn is_for_another_controller(&self, row: &Row) -> bool {
        row.forwarding == Forwarding::Forwarded
            && self.connection.listener.kind == ListenerKind::Broker
            && !self.parts.controller.is_active()
    }

    fn has_served_version(&self) -> bool {
        self.header.api.versions().contains(&self.header.api_version)
    }

    fn reply(&self, response: &mut dyn AnyResponse) -> Reply {
        if let Some(error) = response.error(refusals::is_refusal) {
            self.context().report_refusal(&error);
        }
        self.notes.summarize(|summary| {
            summary.error = response.error(|_| true).and_then(|it| ErrorCode::from_code(it.code));
            summary.responded = true;
        });
        self.reply_in(self.header.api_version, response)
    }

    fn reply_in(&self, version: i16, response: &mut dyn AnyResponse) -> Reply {
        if let Some(meter) = &self.meter {
            response.throttle(meter.throttle_time_ms());
        }
        match response::encode(self.header.api, version, self.header.correlation_id, response) {
            Ok(chunks) => Reply::Answer(chunks),
            Err(error) => {
                error!(
                    "Cannot encode the response to {} version {version}: {error}",
                    self.header.api
                );
                Reply::Close
            }
        }
    }

    fn reply_encoded(&self, body: &Bytes) -> Reply {
        let header = &self.header;
        let mut writer = response::begin(header.api, header.api_version, header.correlation_id);
        writer.put_shared(body);
        Reply::Answer(writer.finish())
    }

    /// KIP-511: the client may not know any of our versions. Every client can read this response.
    fn unknown_api_versions(&self) -> Reply {
        self.reply_in(0, &mut cluster::api_versions::unsupported_version())
    }

    fn unserved(&self) -> Reply {
        let api = self.header.api;
        self.close(&format!("{api} is not served on this listener"))
    }

    fn refuse(&self, error: &RequestError) -> Reply {
        match error {
            RequestError::Malformed(reason) => {
                let RequestHeader { api, api_version, .. } = self.header;
                self.close(&format!("malformed {api} request of version {api_version}: {reason}"))
            }
            _ => self.close(&error.to_string()),
        }
    }

    fn close(&self, reason: &str) -> Reply {
        let client = self.header.client_id.as_deref().unwrap_or_default();
        warn!("Closing connection from {} (client id {client:?}): {reason}", self.connection);
        Reply::Close
    }
}
