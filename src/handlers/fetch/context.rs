//! Fetch sessions on this broker: looks up their partitions, reads them, and registers for changes.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::answer::PartitionAnswer;
use super::session::{
    FINAL_EPOCH, FetchPosition, INITIAL_EPOCH, NO_SESSION, PartitionKey, PartitionStatus, Session,
    SessionCache, SessionError, TopicKey,
};
use super::throttling::Throttling;
use super::{Params, answer};
use crate::handlers::RequestContext;
use crate::handlers::error_code::{missing_error, partition_error};
use crate::partition::waiters::{FetchWaiter, Isolation};
use crate::partition::{
    CacheMisses, Limits, LogOffsetSnapshot, Partition, PartitionError, Position,
};
use crate::protocol::ErrorCode;
use crate::protocol::messages::fetch_request::FetchRequest;
use crate::sys::random::Random;
use crate::types::{BrokerId, LeaderEpoch, Offset};

/// Maximum length of a topic name.
const LONGEST_NAME: usize = 249;

/// The fetch sessions of this broker.
#[derive(Debug)]
pub struct FetchSessions {
    cache: Mutex<SessionCache<Shared>>,
    /// Number of partitions of all large fetches that wait.
    waiting: AtomicUsize,
    random: Random,
}

/// Fetches with at most this many partitions can always wait.
const SMALL_FETCH: usize = 100;

/// Maximum number of partitions of all larger fetches that wait.
const MOST_WAITING: usize = 500_000;

/// Permission of one fetch to wait, until it is dropped.
#[derive(Debug)]
pub struct WaitPermit<'a> {
    waiting: &'a AtomicUsize,
    partitions: usize,
}

impl Drop for WaitPermit<'_> {
    fn drop(&mut self) {
        if self.partitions > 0 {
            self.waiting.fetch_sub(self.partitions, Ordering::Relaxed);
        }
    }
}

/// A session, shared between the cache and the request that uses it.
pub type Shared = Arc<Mutex<FetchContext>>;

/// What happens to the session after the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The response has all partitions, and there is no session.
    Full,
    /// The response has all partitions, and the session is kept if there is room.
    Opening,
    /// The response has only the partitions that changed.
    Incremental {
        /// The session's id.
        id: i32,
        /// The epoch that it expects next, unless another request came in between.
        next_epoch: i32,
    },
}

/// A session with its partitions on this broker.
#[derive(Debug)]
pub struct FetchContext {
    session: Session<SessionPartition>,
    waiter: Arc<FetchWaiter>,
}

/// What a session stores with each partition.
#[derive(Debug, Default)]
struct SessionPartition {
    partition: Option<Arc<Partition>>,
    watched: Option<Isolation>,
    /// The offsets at the last read.
    seen: Option<LogOffsetSnapshot>,
    /// The name that the topic had when its id was last known.
    topic: Option<Arc<str>>,
}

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
}

impl ReadResult {
    /// True when the response can be sent.
    pub fn is_enough(&self, params: &Params) -> bool {
        // A throttled replica would not get more by waiting.
        self.urgent
            || self.throttling.bytes.lagging > 0
            || self.nothing_known
            || self.bytes >= params.min_bytes
    }
}

impl FetchSessions {
    /// No sessions, and room for `slots`.
    pub fn new(slots: usize, random: Random) -> Self {
        Self { cache: Mutex::new(SessionCache::new(slots)), waiting: AtomicUsize::new(0), random }
    }

    /// Permits a fetch with so many partitions to wait; `None` when those that wait already use too
    /// much memory. It is then answered at once.
    pub fn permit_wait(&self, partitions: usize) -> Option<WaitPermit<'_>> {
        let partitions = if partitions > SMALL_FETCH { partitions } else { 0 };
        let permit = WaitPermit { waiting: &self.waiting, partitions };
        if partitions == 0 {
            return Some(permit);
        }
        let before = self.waiting.fetch_add(partitions, Ordering::Relaxed);
        (before.saturating_add(partitions) <= MOST_WAITING).then_some(permit)
    }

    /// The session for a request, updated with the partitions in it.
    pub fn open(
        &self,
        context: &RequestContext<'_>,
        request: &FetchRequest,
        params: &Params,
    ) -> Result<(Shared, Kind), ErrorCode> {
        if request.topics.iter().any(|topic| topic.topic.len() > LONGEST_NAME) {
            // The session would store names that no topic can have.
            return Err(ErrorCode::InvalidTopicException);
        }
        let id = request.session_id;
        if !matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            return self.resume(context, request, params);
        }
        if id != NO_SESSION {
            self.close(id);
        }
        let kind = match request.session_epoch {
            FINAL_EPOCH => Kind::Full,
            _ => Kind::Opening,
        };
        Ok((FetchContext::full(request, params), kind))
    }

    fn resume(
        &self,
        context: &RequestContext<'_>,
        request: &FetchRequest,
        params: &Params,
    ) -> Result<(Shared, Kind), ErrorCode> {
        let id = request.session_id;
        let more = request.topics.iter().map(|topic| topic.partitions.len()).sum();
        let (known, has_room) = {
            let cache = self.cache.lock();
            (cache.get(id).map(Arc::clone), cache.has_room_for(more))
        };
        let shared = known.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if !has_room {
            // The client starts over with a full fetch, which gets no session.
            self.close(id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        let (size, next_epoch) = {
            let mut fetch = shared.lock();
            fetch.session.check(request.session_epoch, params.by_topic_id).map_err(|error| {
                match error {
                    SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
                    SessionError::TopicIds => ErrorCode::FetchSessionTopicIdError,
                }
            })?;
            fetch.include(request, params);
            fetch.forget(request, params);
            fetch.session.next_request();
            (fetch.session.len(), fetch.session.epoch())
        };
        if size == 0 {
            // Without partitions there is no session; the request is answered as a full fetch.
            self.close(id);
            return Ok((FetchContext::full(request, params), Kind::Full));
        }
        self.cache.lock().touch(id, size, context.broker.clock.monotonic());
        Ok((shared, Kind::Incremental { id, next_epoch }))
    }

    /// Stores a session if there is room, and returns its id; otherwise [`NO_SESSION`].
    pub fn keep(&self, fetch: Shared, follower: bool, now: Duration) -> i32 {
        let size = fetch.lock().session.len();
        let mut cache = self.cache.lock();
        let Ok(evicted) = cache.evict_for(follower, size, now) else { return NO_SESSION };
        let id = cache.insert(fetch, follower, size, now, || self.random.next_u64());
        drop(cache);
        // Removes its registrations, which needs no lock.
        drop(evicted);
        id
    }

    fn close(&self, id: i32) {
        let closed = self.cache.lock().remove(id);
        drop(closed);
    }
}

impl FetchContext {
    /// A fetch of the partitions in the request.
    fn full(request: &FetchRequest, params: &Params) -> Shared {
        let session = Session::new(params.by_topic_id);
        let mut fetch = Self { session, waiter: Arc::default() };
        fetch.include(request, params);
        Arc::new(Mutex::new(fetch))
    }

    /// Number of partitions.
    pub fn len(&self) -> usize {
        self.session.len()
    }

    /// Adds the partitions of the request. Partitions that changed meanwhile come before new ones,
    /// so that the response has room for them.
    fn include(&mut self, request: &FetchRequest, params: &Params) {
        self.mark_dirty();
        for topic in &request.topics {
            let named = topic_key(params.by_topic_id, &topic.topic, topic.topic_id);
            for part in &topic.partitions {
                let wanted = FetchPosition {
                    fetch_offset: Offset(part.fetch_offset),
                    log_start: Offset(part.log_start_offset),
                    max_bytes: part.partition_max_bytes,
                    // All negative values mean none.
                    current_leader_epoch: LeaderEpoch(part.current_leader_epoch.max(-1)),
                    last_fetched_epoch: LeaderEpoch(part.last_fetched_epoch.max(-1)),
                };
                let key = PartitionKey { topic: named.clone(), partition: part.partition };
                self.session.include(key, wanted, SessionPartition::default);
            }
        }
    }

    /// Removes the partitions that the request no longer wants.
    fn forget(&mut self, request: &FetchRequest, params: &Params) {
        for topic in &request.forgotten_topics_data {
            let named = topic_key(params.by_topic_id, &topic.topic, topic.topic_id);
            for &partition in &topic.partitions {
                let key = PartitionKey { topic: named.clone(), partition };
                if let Some((slot, state)) = self.session.forget(&key) {
                    state.unwatch(&self.waiter, slot);
                }
            }
        }
        if !request.forgotten_topics_data.is_empty() {
            self.session.remove_forgotten();
        }
    }

    fn mark_dirty(&mut self) {
        for slot in self.waiter.take_dirty() {
            self.session.mark(slot);
        }
    }

    /// Reads all partitions that are pending or have changed. If `misses` is not empty afterwards,
    /// load them and call this again.
    pub fn read(
        &mut self,
        context: &RequestContext<'_>,
        params: &Params,
        first: bool,
        misses: &mut CacheMisses,
    ) -> ReadResult {
        self.mark_dirty();
        let mut result = ReadResult::default();
        let mut unknown = Vec::new();
        for slot in self.session.pending() {
            match self.read_partition(context, params, slot, &mut result, first, misses) {
                // This partition will fill the response, so the others need not be loaded.
                Ok(PartitionRead::Missed(max_bytes)) => result.bytes += max_bytes,
                Ok(PartitionRead::Answer(found, answer)) => {
                    result.bytes += found.bytes;
                    result.urgent |= found.error || found.redirects;
                    result.parts.push((slot, found, answer));
                }
                Err(error) => {
                    let Some(entry) = self.session.entry(slot) else { continue };
                    unknown.push((slot, ERROR, answer::unknown(&entry.key, error)));
                }
            }
        }
        result.nothing_known = result.parts.is_empty() && unknown.len() == self.session.len();
        result.parts.append(&mut unknown);
        result
    }

    /// Reads one partition; `Err` when the cluster does not have it.
    fn read_partition(
        &mut self,
        context: &RequestContext<'_>,
        params: &Params,
        slot: u32,
        so_far: &mut ReadResult,
        first: bool,
        misses: &mut CacheMisses,
    ) -> Result<PartitionRead, ErrorCode> {
        let entry = self.session.entry_mut(slot).ok_or(ErrorCode::UnknownServerError)?;
        let wanted = entry.wanted;
        let own = usize::try_from(wanted.max_bytes).unwrap_or(0);
        let max_bytes = params.max_bytes.saturating_sub(so_far.bytes).min(own);
        let limits = Limits { max_bytes, at_least_one: so_far.bytes == 0 };
        let position = position(params, &wanted);
        for _ in 0..2 {
            let partition = match &entry.state.partition {
                Some(partition) => Arc::clone(partition),
                None => match find(context, &entry.key, &mut entry.state.topic)? {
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
            match partition.read_cached(&params.reader, &position, limits, misses) {
                Ok(None) => return Ok(PartitionRead::Missed(limits.max_bytes)),
                Ok(Some(readable)) => {
                    let offsets = readable.offsets;
                    // While the request waited, this broker may have learned that it leads.
                    let is_new = first || entry.state.seen.is_none();
                    if let (true, None, Some(follower)) =
                        (is_new, readable.diverging, params.reader.follower)
                    {
                        match partition.follower_fetched(follower, &position, &offsets) {
                            Ok(true) => context.broker.isr_requests.add([Arc::clone(&partition)]),
                            Ok(false) => {}
                            Err(error) => return Ok(failed(&entry.key, partition_error(&error))),
                        }
                    }
                    entry.state.partition = Some(partition);
                    entry.state.seen = Some(offsets);
                    let isolation = params.reader.isolation;
                    let (found, answer) = answer::read(&entry.key, readable, isolation);
                    if let Some(lags) = lags {
                        so_far.throttling.bytes.add(found.bytes, lags);
                    }
                    return Ok(PartitionRead::Answer(found, answer));
                }
                // The topic was deleted, and may have been created again: look it up once more.
                Err(PartitionError::Gone) => {
                    entry.state.unwatch(&self.waiter, slot);
                    let topic = Some(Arc::clone(&partition.name().topic));
                    entry.state = SessionPartition { topic, ..SessionPartition::default() };
                }
                Err(error) => {
                    entry.state.partition = Some(partition);
                    entry.state.seen = None;
                    return Ok(failed(&entry.key, partition_error(&error)));
                }
            }
        }
        Err(unknown(&entry.key))
    }

    /// Registers with all pending partitions that are not watched yet.
    pub fn watch_pending(&mut self, isolation: Isolation) {
        for slot in self.session.pending() {
            self.watch(slot, isolation);
        }
    }

    fn watch(&mut self, slot: u32, isolation: Isolation) {
        let Some(entry) = self.session.entry_mut(slot) else { return };
        let Some(partition) = entry.state.partition.as_ref().map(Arc::clone) else { return };
        if entry.state.watched == Some(isolation) {
            return;
        }
        entry.state.unwatch(&self.waiter, slot);
        partition.watch(&self.waiter, slot, isolation, entry.state.seen);
        entry.state.watched = Some(isolation);
    }

    /// Waits until the watched partitions have grown by `bytes`.
    pub fn waiter(&self, bytes: usize) -> impl Future<Output = ()> + Send + use<> {
        let waiter = Arc::clone(&self.waiter);
        async move { waiter.enough(bytes as u64).await }
    }

    /// The partitions for the response, after which the session knows what the client has seen.
    pub fn settle(
        &mut self,
        kind: Kind,
        result: ReadResult,
        isolation: Isolation,
    ) -> Result<Vec<PartitionAnswer>, ErrorCode> {
        if let Kind::Incremental { next_epoch, .. } = kind
            && self.session.epoch() != next_epoch
        {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        let to_consumer =
            |found: &PartitionStatus| found.bytes > 0 && isolation != Isolation::LogEnd;
        for (slot, found, _) in result.parts.iter().filter(|(_, found, _)| to_consumer(found)) {
            let entry = self.session.entry(*slot);
            if let Some(partition) = entry.and_then(|entry| entry.state.partition.as_ref()) {
                partition.sent(found.bytes);
            }
        }
        if kind == Kind::Full {
            return Ok(result.parts.into_iter().map(|(_, _, answer)| answer).collect());
        }
        let found: Vec<_> = result.parts.iter().map(|(slot, found, _)| (*slot, *found)).collect();
        let told = self.session.settle(&found, kind == Kind::Opening);
        for &(slot, _) in &found {
            // A partition that is not read any more must report its changes.
            if self.session.entry(slot).is_some_and(|entry| !entry.is_pending()) {
                self.watch(slot, isolation);
            }
        }
        let all = kind == Kind::Opening;
        let parts = result.parts.into_iter().zip(told);
        Ok(parts.filter(|(_, told)| *told || all).map(|((_, _, answer), _)| answer).collect())
    }
}

impl Drop for FetchContext {
    fn drop(&mut self) {
        for (slot, entry) in self.session.slots() {
            entry.state.unwatch(&self.waiter, slot);
        }
    }
}

impl SessionPartition {
    fn unwatch(&self, waiter: &Arc<FetchWaiter>, slot: u32) {
        if let (Some(partition), Some(_)) = (&self.partition, self.watched) {
            partition.unwatch(waiter, slot);
        }
    }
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
#[expect(
    clippy::large_enum_variant,
    reason = "passed on at once; a box would be one for each read"
)]
enum PartitionRead {
    Answer(PartitionStatus, PartitionAnswer),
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

fn topic_key(by_id: bool, name: &str, id: uuid::Uuid) -> TopicKey {
    if by_id { TopicKey::Id(id) } else { TopicKey::Name(name.into()) }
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
    key: &PartitionKey,
    known_as: &mut Option<Arc<str>>,
) -> Result<Result<Arc<Partition>, ErrorCode>, ErrorCode> {
    let table = &context.broker.partitions;
    let hosted = match &key.topic {
        TopicKey::Id(id) => table.get_by_id(*id, key.partition),
        TopicKey::Name(name) => table.get(name, key.partition),
    };
    let missing = match hosted {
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
