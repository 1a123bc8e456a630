//! Reads the partitions of a fetch session, and selects those for the response.

use std::sync::Arc;

use ottla_broker::error_code::{missing_error, partition_error};
use ottla_broker::events::Event;
use ottla_broker::fetch_sessions::session::{
    FetchPosition, PartitionKey, PartitionStatus, TopicKey,
};
use ottla_broker::fetch_sessions::{FetchContext, Kind, SessionPartition};
use ottla_broker::reset::gaps::{GAP_BATCH_FROM, gap_end};
use ottla_partition::waiters::Isolation;
use ottla_partition::{Limits, LogOffsetSnapshot, Partition, PartitionError, Position, Readable};
use ottla_protocol::ErrorCode;
use ottla_security::acl::Operation;
use ottla_system::sys::page_cache::CacheMisses;
use ottla_tiering::read::{Download, RemoteError};
use ottla_types::{BrokerId, LeaderEpoch, Offset};

use super::answer::PartitionAnswer;
use super::throttling::Throttling;
use super::{Params, answer};
use crate::RequestContext;
use crate::access::AuthorizedFetch;

/// The result of reading the partitions once.
#[derive(Debug, Default)]
pub struct ReadResult {
    /// Partitions that exist, followed by those that do not.
    parts: Vec<(u32, PartitionStatus, PartitionAnswer)>,
    /// Bytes of records in all.
    pub bytes: usize,
    /// The response must be sent at once.
    urgent: bool,
    /// No partition of the fetch exists.
    nothing_known: bool,
    /// The effect of the rate limit for followers.
    pub throttling: Throttling,
    /// Remote records of a partition are on their way.
    pub download: Option<Download>,
}

impl ReadResult {
    /// True when the response can be sent.
    pub fn is_enough(&self, params: &Params) -> bool {
        // A throttled replica would not get more by waiting.
        self.urgent
            || self.throttling.bytes.lagging > 0
            || self.nothing_known
            || self.bytes >= params.min_bytes.max(self.download.is_some().into())
    }
}

/// Reads all partitions that are pending or have changed. If `misses` is not empty afterwards,
/// load them and call this again.
pub fn read_pending(
    fetch: &mut FetchContext,
    context: &RequestContext<'_>,
    params: &Params,
    first: bool,
    misses: &mut CacheMisses,
) -> ReadResult {
    fetch.mark_dirty();
    if context.has_authorizer() && first {
        mark_denied(fetch, context, params);
    }
    let pending = fetch.session.pending();
    let mut result = ReadResult { parts: Vec::with_capacity(pending.len()), ..Default::default() };
    let mut unknown = Vec::new();
    for slot in pending {
        match read_partition(fetch, context, params, slot, &mut result, first, misses) {
            // This partition will fill the response, so the others need not be loaded.
            Ok(PartitionRead::Missed(max_bytes)) => result.bytes += max_bytes,
            Ok(PartitionRead::Answer(found, answer)) => {
                result.bytes += found.bytes;
                result.urgent |= found.error || found.redirects;
                result.parts.push((slot, found, answer));
            }
            Ok(PartitionRead::Delayed(found, answer)) => result.parts.push((slot, found, answer)),
            Err(error) => {
                let Some(entry) = fetch.session.entry(slot) else { continue };
                unknown.push((slot, ERROR, answer::unknown(&entry.key, error)));
            }
        }
    }
    result.nothing_known = result.parts.is_empty() && unknown.len() == fetch.session.len();
    result.parts.append(&mut unknown);
    result
}

/// Makes the idle partitions pending that the client may not read, so that it gets their errors.
fn mark_denied(fetch: &mut FetchContext, context: &RequestContext<'_>, params: &Params) {
    let is_follower = params.is_of_broker;
    // A follower has one right for all of its partitions, which can be very many.
    if is_follower && context.is_allowed_cluster_wide(Operation::ClusterAction) {
        return;
    }
    let denied = fetch.session.slots().filter(|(_, entry)| {
        !entry.is_pending()
            && context.authorize_fetch(is_follower, &entry.key, &entry.state).is_err()
    });
    let denied: Vec<_> = denied.map(|(slot, _)| slot).collect();
    for slot in denied {
        fetch.session.mark(slot);
    }
}

/// Reads one partition; `Err` when the client may not, or the cluster does not have it.
fn read_partition(
    fetch: &mut FetchContext,
    context: &RequestContext<'_>,
    params: &Params,
    slot: u32,
    so_far: &mut ReadResult,
    first: bool,
    misses: &mut CacheMisses,
) -> Result<PartitionRead, ErrorCode> {
    let entry = fetch.session.entry_mut(slot).ok_or(ErrorCode::UnknownServerError)?;
    let authorized = context.authorize_fetch(params.is_of_broker, &entry.key, &entry.state)?;
    entry.state.remote_error.take_if(|_| first);
    let wanted = entry.wanted;
    let limits = limits(params, &wanted, so_far.bytes);
    let mut position = position(params, &wanted);
    for _ in 0..2 {
        let partition = match &entry.state.partition {
            Some(partition) => Arc::clone(partition),
            None => match find(context, authorized, &mut entry.state.topic)? {
                Ok(partition) => partition,
                Err(error) => return Ok(failed(&entry.key, error)),
            },
        };
        match nearer_replica(context, params, &partition, &position) {
            Ok(Some((replica, offsets))) => {
                entry.state.partition = Some(partition);
                let (found, answer) = answer::elsewhere(&entry.key, &offsets, replica);
                return Ok(PartitionRead::Answer(found, answer));
            }
            Ok(None) => {}
            Err(error) => return Ok(failed(&entry.key, partition_error(&error))),
        }
        let lags = Throttling::lags(context, params, &partition);
        let limits = match lags {
            Some(true) => so_far.throttling.limit(context, limits),
            _ => limits,
        };
        match read_past_gap(context, params, &partition, &mut position, limits, misses) {
            Ok(None) => return Ok(PartitionRead::Missed(limits.max_bytes)),
            Ok(Some(readable)) => {
                let offsets = readable.offsets;
                so_far.urgent |= readable.is_remote;
                let novelty = (first, entry.state.seen.is_none());
                if let Err(error) = note(context, params, &partition, &position, &readable, novelty)
                {
                    return Ok(failed(&entry.key, partition_error(&error)));
                }
                entry.state.partition = Some(partition);
                entry.state.seen = Some(offsets);
                let (found, answer) = answer::read(&entry.key, readable, params.reader.isolation);
                if let Some(lags) = lags {
                    so_far.throttling.bytes.add(found.bytes, lags);
                }
                let ends_in_gap = position.fetch_offset != wanted.fetch_offset && !found.undrained;
                if ends_in_gap && context.api_version >= GAP_BATCH_FROM {
                    let (found, answer) = answer::gap(found, answer);
                    return Ok(PartitionRead::Delayed(found, answer));
                }
                return Ok(PartitionRead::Answer(found, answer));
            }
            // The topic was deleted, and may have been created again: look it up once more.
            Err(PartitionError::Gone) => {
                entry.state.unwatch(&fetch.waiter, slot);
                let topic = Some(Arc::clone(&partition.name().topic));
                entry.state = SessionPartition { topic, ..SessionPartition::default() };
            }
            Err(PartitionError::Remote(error)) if !params.reader.is_debugger() => {
                let offsets = partition.offsets();
                (entry.state.partition, entry.state.seen) = (Some(partition), Some(offsets));
                let failure = &mut entry.state.remote_error;
                return Ok(without_remote(&entry.key, offsets, (error, failure), params, so_far));
            }
            Err(error) => {
                explain(context, &error, &partition, &position);
                (entry.state.partition, entry.state.seen) = (Some(partition), None);
                return Ok(failed(&entry.key, read_error(&error)));
            }
        }
    }
    Err(unknown(&entry.key))
}

/// Reads at the position. That of a consumer first moves past the records that a reset has deleted.
#[inline]
fn read_past_gap(
    context: &RequestContext<'_>,
    params: &Params,
    partition: &Partition,
    position: &mut Position,
    limits: Limits,
    misses: &mut CacheMisses,
) -> Result<Option<Readable>, PartitionError> {
    loop {
        let read = partition.read_cached(&params.reader, position, limits, misses);
        if matches!(read, Err(PartitionError::OffsetOutOfRange))
            && params.reader.isolation != Isolation::LogEnd
            && let Some(end) = gap_end(context.broker, partition, position.fetch_offset)
        {
            (position.fetch_offset, position.last_fetched_epoch) = (end, LeaderEpoch::NONE);
        } else {
            return read;
        }
    }
}

/// Notes how far a follower or a consumer has come. `is_unseen` if its session has not read the
/// partition yet.
#[inline]
fn note(
    context: &RequestContext<'_>,
    params: &Params,
    partition: &Arc<Partition>,
    position: &Position,
    readable: &Readable,
    (first, is_unseen): (bool, bool),
) -> Result<(), PartitionError> {
    let (offsets, isolation) = (&readable.offsets, params.reader.isolation);
    // While the request waited, this broker may have learned that it leads.
    if let (true, None, Some(follower)) =
        (first || is_unseen, readable.diverging, params.reader.follower)
        && partition.follower_fetched(follower, position, offsets)?
    {
        context.broker.isr_requests.add([Arc::clone(partition)]);
    }
    if isolation != Isolation::LogEnd {
        let offset = position.fetch_offset;
        context.emit(|| Event::Read { partition: partition.name(), offset, readable });
    }
    Ok(())
}

/// For a partition in a response that has `bytes` already.
fn limits(params: &Params, wanted: &FetchPosition, bytes: usize) -> Limits {
    let own = usize::try_from(wanted.max_bytes).unwrap_or(0);
    Limits { max_bytes: params.max_bytes.saturating_sub(bytes).min(own), at_least_one: bytes == 0 }
}

#[cold]
fn explain(
    context: &RequestContext<'_>,
    error: &PartitionError,
    partition: &Partition,
    at: &Position,
) {
    let PartitionError::OffsetOutOfRange = error else {
        return context.explain(read_error(error), error);
    };
    let LogOffsetSnapshot { log_start, log_end, .. } = partition.offsets();
    let reason =
        format_args!("offset {} is not between {log_start} and {log_end}", at.fetch_offset);
    context.explain(ErrorCode::OffsetOutOfRange, &reason);
}

fn read_error(error: &PartitionError) -> ErrorCode {
    match error {
        // A repair must not wait for these records: the election of a leader can wait for it.
        PartitionError::Remote(RemoteError::Deleted(_)) => ErrorCode::OffsetOutOfRange,
        _ => partition_error(error),
    }
}

/// The result for a partition whose remote records are not in memory. It delays no other partition.
/// A `failure` stands while the download is repeated, or a client that waits long would never see it.
#[cold]
fn without_remote(
    key: &PartitionKey,
    offsets: LogOffsetSnapshot,
    (error, failure): (RemoteError, &mut Option<ErrorCode>),
    params: &Params,
    so_far: &mut ReadResult,
) -> PartitionRead {
    let RemoteError::Pending(download) = error else {
        let error = *failure.insert(partition_error(&error.into()));
        return PartitionRead::Delayed(ERROR, answer::failed(key, error));
    };
    let error = download.awaits_metadata().then_some(ErrorCode::ReplicaNotAvailable).or(*failure);
    so_far.download.get_or_insert(download);
    if let Some(error) = error {
        return PartitionRead::Delayed(ERROR, answer::failed(key, error));
    }
    let nothing = Readable { undrained: true, ..Readable::nothing(offsets) };
    let (found, answer) = answer::read(key, nothing, params.reader.isolation);
    PartitionRead::Delayed(found, answer)
}

/// The partitions for the response, after which the session knows what the client has seen.
pub fn settle(
    fetch: &mut FetchContext,
    kind: Kind,
    result: ReadResult,
    isolation: Isolation,
) -> Result<Vec<PartitionAnswer>, ErrorCode> {
    if let Kind::Incremental { next_epoch, .. } = kind
        && fetch.session.epoch() != next_epoch
    {
        return Err(ErrorCode::InvalidFetchSessionEpoch);
    }
    let to_consumer = |found: &PartitionStatus| found.bytes > 0 && isolation != Isolation::LogEnd;
    for (slot, found, _) in result.parts.iter().filter(|(_, found, _)| to_consumer(found)) {
        let entry = fetch.session.entry(*slot);
        if let Some(partition) = entry.and_then(|entry| entry.state.partition.as_ref()) {
            partition.sent(found.bytes);
        }
    }
    if kind == Kind::Full {
        return Ok(result.parts.into_iter().map(|(_, _, answer)| answer).collect());
    }
    let found: Vec<_> = result.parts.iter().map(|(slot, found, _)| (*slot, *found)).collect();
    let told = fetch.session.settle(&found, kind == Kind::Opening);
    for &(slot, _) in &found {
        // A partition that is not read any more must report its changes.
        if fetch.session.entry(slot).is_some_and(|entry| !entry.is_pending()) {
            fetch.watch(slot, isolation);
        }
    }
    let all = kind == Kind::Opening;
    let parts = result.parts.into_iter().zip(told);
    Ok(parts.filter(|(_, told)| *told || all).map(|((_, _, answer), _)| answer).collect())
}

/// A partition that is answered with an error code.
const ERROR: PartitionStatus = PartitionStatus {
    bytes: 0,
    undrained: false,
    high_watermark: Offset::NONE,
    log_start: Offset::NONE,
    error: true,
    redirects: false,
};

/// The result of reading one partition.
#[derive(Debug)]
enum PartitionRead {
    Answer(PartitionStatus, PartitionAnswer),
    /// No reason to respond early, even with an error: the client would return at once.
    Delayed(PartitionStatus, PartitionAnswer),
    /// Something must be loaded from the disk first; the response could then have so many bytes.
    Missed(usize),
}

fn failed(key: &PartitionKey, error: ErrorCode) -> PartitionRead {
    PartitionRead::Answer(ERROR, answer::failed(key, error))
}

fn position(params: &Params, wanted: &FetchPosition) -> Position {
    Position {
        fetch_offset: wanted.fetch_offset,
        current_leader_epoch: wanted.current_leader_epoch,
        // A session can continue with an older version than it began with.
        last_fetched_epoch: match params.knows_divergence {
            true => wanted.last_fetched_epoch,
            false => LeaderEpoch::NONE,
        },
        log_start: wanted.log_start,
    }
}

/// The replica in the consumer's rack that it should read instead.
fn nearer_replica(
    context: &RequestContext<'_>,
    params: &Params,
    partition: &Partition,
    position: &Position,
) -> Result<Option<(BrokerId, LogOffsetSnapshot)>, PartitionError> {
    let Some(rack) = &params.rack else { return Ok(None) };
    let image = context.image();
    let is_near = |broker| {
        let broker = image.broker(broker).filter(|broker| !broker.fenced);
        broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
    };
    partition.nearest_replica(position, is_near)
}

fn unknown(key: &PartitionKey) -> ErrorCode {
    match key.topic {
        TopicKey::Id(_) => ErrorCode::UnknownTopicId,
        TopicKey::Name(_) => ErrorCode::UnknownTopicOrPartition,
    }
}

/// The partition on this broker. The outer error is for partitions that the cluster does not have,
/// the inner one for those that this broker cannot serve. `known_as` is the former name of the
/// topic, which the session remembers in case the id becomes unknown.
fn find(
    context: &RequestContext<'_>,
    authorized: AuthorizedFetch<'_>,
    known_as: &mut Option<Arc<str>>,
) -> Result<Result<Arc<Partition>, ErrorCode>, ErrorCode> {
    let key = authorized.key();
    let missing = match authorized.hosted() {
        Ok(partition) => return Ok(Ok(partition)),
        Err(missing) => missing,
    };
    let image = context.image();
    let topic = match &key.topic {
        TopicKey::Id(id) => image.topic_by_id(*id),
        TopicKey::Name(name) => image.topic(name),
    };
    if let (None, Some(name)) = (topic, &known_as) {
        image.partition(name, key.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        return Ok(Err(ErrorCode::InconsistentTopicId));
    }
    let topic = topic.ok_or_else(|| unknown(key))?;
    *known_as = Some(Arc::clone(&topic.name));
    topic.partition(key.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(Err(missing_error(missing, true)))
}
