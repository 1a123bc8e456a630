//! The step of dispatch that applies rules and lists requests, with `ottla.faults.enable`.
//!
//! It wraps normal dispatch and parses request and response a second time, so handlers know nothing
//! of it. If a rule fails only some parts of a request, the rest is encoded as a request of its own,
//! and the errors are merged into its response.
//!
//! Only the node that a client addresses applies rules: what it forwards arrives on a controller's
//! listener, which has none.

mod by_name;
mod by_partition;
mod fetch;
mod metadata;
mod offset_fetch;
mod share_fetch;
mod target;
#[cfg(test)]
mod tests;
mod whole;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use ottla_broker::client_ids::{is_client_id_of_nodes, is_key_sample};
use ottla_broker::events::Event;
use ottla_broker::faults::FaultState;
use ottla_broker::faults::recent::{EndedRequest, Summary, cut};
use ottla_broker::faults::rule::{Effect, Part};
use ottla_broker::faults::rule_set::{Candidate, Hit};
use ottla_broker::reset::readers::note_request;
use ottla_metadata::cluster::ClusterImage;
use ottla_network::{PendingReply, Reply};
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_protocol::request::RequestError;
use ottla_protocol::{Chunk, DecodeError, ErrorCode, Reader, response};
use ottla_system::sys::clock::sleep;
use ottla_system::sys::page_cache::run_blocking;
use ottla_types::Timestamp;
use tracing::{debug, error};

use self::target::{Codec, Failure, Parsed};
use super::emit::Emitter;
use super::transactions::add_partitions_to_txn::FROM_BROKERS;
use super::{Call, FREE_MEMORY, serve};

/// The client id with which a node asks for versions before it logs in.
const HANDSHAKE_CLIENT_ID: &str = "ottla";

/// True if the request needs this step. Tests send most of all Produce requests while no rule can fire, and
/// parsing those twice would cost a third more. So their handler fills in the summary.
#[inline]
pub(super) fn prepare(call: &mut Call) -> bool {
    let is_needed = !matches!(call.header.api, Api::Produce)
        || call.parts.faults.as_ref().is_some_and(|it| it.is_armed());
    if !is_needed {
        call.notes.summary = Some(Box::default());
    }
    is_needed
}

/// Serves a request, or makes it fail.
#[cold]
#[inline(never)]
pub(super) fn intercept(call: Call, body: Reader, is_large: bool) -> PendingReply {
    match (call.parts.faults.clone(), target::codec(call.header.api)) {
        (Some(state), Some(codec)) if !is_of_nodes(&call) => {
            Box::pin(run(state, codec, call, body, is_large))
        }
        _ => serve(call, body, is_large),
    }
}

fn is_of_nodes(call: &Call) -> bool {
    let (api, client_id) = (call.header.api, call.context().client_id);
    call.connection.listener.kind == ListenerKind::Controller
        || is_client_id_of_nodes(client_id)
        || is_key_sample(api, client_id)
        || (api == Api::ApiVersions && client_id == HANDSHAKE_CLIENT_ID)
        || (api == Api::AddPartitionsToTxn && call.header.api_version >= FROM_BROKERS)
}

/// What to do with a request.
enum Plan {
    /// Serve it, and then apply the effect, if there is one.
    Serve(Option<Effect>),
    Fail(Failure),
    /// Serve all of it, and then report the failure.
    FailAfter(Failure),
    /// Decide again when the rule with this id has been removed.
    Hold(u64),
}

async fn run(
    state: Arc<FaultState>,
    codec: Codec,
    call: Call,
    mut body: Reader,
    is_large: bool,
) -> Reply {
    let mut listed = None;
    let (plan, mut entry) = loop {
        // As in `Call::admit`, a request that needs much memory waits for its turn.
        let (mut parsed, mut turn) = (parse(codec, &call, &body, Some(FREE_MEMORY)), None);
        if matches!(parsed, Err(RequestError::Malformed(DecodeError::TooMuchMemory { .. }))) {
            turn = call.parts.large_requests.turn().await;
            parsed = parse(codec, &call, &body, None);
        }
        if parsed.as_ref().is_ok_and(|request| request.is_of_follower()) {
            drop((parsed, turn));
            return serve(call, body, is_large).await;
        }
        let new = || Entry { emitter: call.emitter(), summary: Summary::default(), pending: None };
        let mut entry = listed.take().unwrap_or_else(new);
        // Normal dispatch refuses what cannot be parsed.
        let plan =
            parsed.map_or(Plan::Serve(None), |request| decide(&state, &mut entry, &call, request));
        drop(turn);
        match plan {
            Plan::Hold(rule) if state.wait_for_removal(rule).await => listed = Some(entry),
            plan => break (plan, entry),
        }
    };
    let header = Header::of(&call);
    let reply = match plan {
        // The node is stopping.
        Plan::Hold(_) => Reply::Close,
        Plan::Fail(Failure::Whole(reply)) => reply,
        Plan::Fail(Failure::Partial { rest, failed, afterwards }) => {
            body = with_body(body, &rest);
            drop(rest);
            let served = serve(call, body, is_large).await;
            afterwards.into_iter().for_each(|run| run(&entry.emitter.broker));
            merge(codec, header, served, failed).await
        }
        Plan::FailAfter(failure) => match (serve(call, body, is_large).await, failure) {
            (_, Failure::Whole(reply)) => reply,
            (served, Failure::Partial { failed, .. }) => merge(codec, header, served, failed).await,
        },
        Plan::Serve(effect) => {
            let reply = serve(call, body, is_large).await;
            if let Reply::Answer(chunks) = &reply {
                entry.summary.error = first_error(codec, header, chunks);
            }
            if let Some(Effect::Delay(delay)) = effect {
                sleep(delay).await;
            }
            // A later response on an open connection would be taken for that of this request.
            if effect == Some(Effect::LoseResponse) { Reply::Close } else { reply }
        }
    };
    entry.summary.responded = matches!(reply, Reply::Answer(_));
    reply
}

fn parse(
    codec: Codec,
    call: &Call,
    body: &Reader,
    memory: Option<usize>,
) -> Result<Box<dyn Parsed>, RequestError> {
    let mut body = body.clone();
    body.set_copies(false);
    body.restart(body.position(), memory);
    (codec.parse)(call, &mut body)
}

/// Notes what the request concerns, and lets the rules decide.
fn decide(
    state: &FaultState,
    entry: &mut Entry,
    call: &Call,
    mut request: Box<dyn Parsed>,
) -> Plan {
    let context = call.context();
    let image = context.image();
    request.for_each_part(&mut |part| {
        let part = named(&image, part);
        entry.summary.note(part);
        note_request(&call.parts, context.api, part.topic);
    });
    request.note_settings(&mut entry.summary);
    if !state.is_armed() {
        return Plan::Serve(None);
    }
    let (api, client_id, has_response) = (context.api, context.client_id, request.has_response());
    let candidate = Candidate { api, client_id, node: call.parts.node_id.0, has_response };
    let hit = state.with_rules(|rules| {
        rules.fire(candidate, &mut |rule| {
            let mut is_found = false;
            request.for_each_part(&mut |part| is_found |= named(&image, part).is_matched_by(rule));
            is_found
        })
    });
    let Some(Hit { id, rule, effect, error }) = hit else { return Plan::Serve(None) };
    debug!("Rule {id} fires on {api} from {} (client id {client_id:?})", call.connection);
    (entry.summary.rule, entry.summary.error) = (Some(id), error);
    entry.list_as_pending(state, call);
    match error {
        // Only this response has another version than its request.
        Some(ErrorCode::UnsupportedVersion) if api == Api::ApiVersions => {
            Plan::Fail(Failure::Whole(call.unknown_api_versions()))
        }
        Some(error) => {
            context.explain(error, &format_args!("injected by fault rule {id}"));
            let is_served = matches!(effect, Effect::ErrorAfter(_));
            let fails = |part: Part<'_>| named(&image, part).is_matched_by(&rule);
            let failure = request.fail(call, error, is_served, &fails);
            if is_served { Plan::FailAfter(failure) } else { Plan::Fail(failure) }
        }
        None if effect == Effect::Disconnect => Plan::Fail(Failure::Whole(Reply::Close)),
        None if effect == Effect::Hold => Plan::Hold(id),
        None => Plan::Serve(Some(effect)),
    }
}

/// The part with the name of its topic, if the request has only the id.
fn named<'a>(image: &'a ClusterImage, part: Part<'a>) -> Part<'a> {
    let by_id = || image.topic_names.get(&part.topic_id).map(|name| &**name);
    Part { topic: part.topic.filter(|name| !name.is_empty()).or_else(by_id), ..part }
}

/// The frame with another body behind its header, which forwarding needs.
fn with_body(mut frame: Reader, body: &[u8]) -> Reader {
    let start = frame.position();
    frame.restart(0, None);
    let header = frame.take(start).unwrap_or_default();
    let mut frame = Reader::new([&header[..], body].concat().into());
    frame.restart(start, None);
    frame
}

/// A request in progress. It is listed when it ends, also if its client disconnects.
struct Entry {
    emitter: Emitter,
    summary: Summary,
    /// Its id among the pending requests, once a rule has fired.
    pending: Option<u64>,
}

impl Entry {
    fn list_as_pending(&mut self, state: &FaultState, call: &Call) {
        let (context, clock) = (call.context(), &call.parts.clock);
        let duration = clock.monotonic().saturating_sub(self.emitter.received);
        let request = EndedRequest {
            id: 0,
            time: Timestamp(clock.wall().0 - duration.as_millis() as i64),
            client_id: cut(context.client_id).into(),
            address: call.connection.peer,
            api: context.api,
            version: context.api_version,
            duration,
            summary: self.summary.clone(),
        };
        // After one rule has held it, another can fire.
        if let Some(earlier) = self.pending.replace(state.add_pending(request.to_recent())) {
            state.end_pending(earlier);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Self { emitter, summary, pending } = self;
        if summary.rule.is_some() {
            let members = &emitter.broker.members;
            if !summary.responded {
                members.note_cut_off(&emitter.connection);
            } else if let Some(error) = summary.error {
                members.note_error(&emitter.connection, error);
            }
        }
        let took = emitter.broker.clock.monotonic().saturating_sub(emitter.received);
        emitter.emit(|| Event::Ended { summary: std::mem::take(summary), took });
        if let Some((state, id)) = emitter.broker.faults.as_ref().zip(*pending) {
            state.end_pending(id);
        }
    }
}

/// What the header of a response depends on.
#[derive(Clone, Copy)]
struct Header {
    api: Api,
    version: i16,
    correlation_id: i32,
}

impl Header {
    fn of(call: &Call) -> Self {
        let header = &call.header;
        Self { api: header.api, version: header.api_version, correlation_id: header.correlation_id }
    }

    /// A reader at the body of a response. Ranges of files are zeros unless they are to be `read`.
    fn body(self, chunks: &[Chunk], read: bool) -> io::Result<Reader> {
        let (mut frame, mut at) = (vec![0; chunks.iter().map(Chunk::len).sum()], 0);
        for chunk in chunks {
            let room = &mut frame[at..at + chunk.len()];
            at += room.len();
            match chunk {
                Chunk::Bytes(bytes) => room.copy_from_slice(bytes),
                Chunk::Region(region) => {
                    if read && region.file.read_at(room, region.position)? < region.len {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
            }
        }
        let mut body = Reader::new(frame.into());
        body.restart(response::begin(self.api, self.version, self.correlation_id).len(), None);
        Ok(body)
    }
}

fn first_error(codec: Codec, header: Header, chunks: &[Chunk]) -> Option<ErrorCode> {
    let mut body = header.body(chunks, false).ok()?;
    let code = match header.api {
        // The response to an unknown version has version 0. In all, the code comes first.
        Api::ApiVersions => body.i16().ok().filter(|code| *code != 0),
        _ => (codec.first_error)(&mut body, header.version),
    };
    ErrorCode::from_code(code?)
}

/// Adds the errors of the failed parts to the response for the others.
async fn merge(codec: Codec, header: Header, served: Reply, failed: Bytes) -> Reply {
    // With acks=0, a broker reports an error by closing the connection.
    let Reply::Answer(chunks) = served else { return Reply::Close };
    let served = match chunks.iter().any(|chunk| matches!(chunk, Chunk::Region(_))) {
        true => run_blocking(move || header.body(&chunks, true)).await,
        false => header.body(&chunks, false),
    };
    let merged = served.and_then(|served| (codec.merge)(header, served, Reader::new(failed)));
    merged.map_or_else(|error| cannot_inject(header.api, &error), Reply::Answer)
}

fn cannot_inject(api: Api, error: &io::Error) -> Reply {
    error!("Closing a connection: cannot inject an error into a response to {api}: {error}");
    Reply::Close
}
