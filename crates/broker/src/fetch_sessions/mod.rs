//! Fetch sessions on this broker: stores them, updates them from requests, and registers their
//! partitions for changes.

pub mod session;

use std::future::Future;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ottla_partition::waiters::{FetchWaiter, Isolation};
use ottla_partition::{LogOffsetSnapshot, Partition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_system::sys::clock::Clock;
use ottla_system::sys::random::Random;
use ottla_types::{LeaderEpoch, Offset};
use parking_lot::Mutex;

use self::session::{
    FINAL_EPOCH, FetchPosition, INITIAL_EPOCH, MOST_PARTITIONS, NO_SESSION, PartitionKey, Session,
    SessionCache, SessionError, TopicKey,
};

/// Maximum length of a topic name.
const LONGEST_NAME: usize = 249;

/// A session that keeps its size tells the cache of its use at most this often, because all sessions
/// share that lock.
const TOUCH_INTERVAL: Duration = Duration::from_millis(100);

/// The fetch sessions of this broker.
#[derive(Debug)]
pub struct FetchSessions {
    cache: Mutex<SessionCache<Shared>>,
    /// Number of partitions of all large fetches that wait without a stored session.
    waiting: AtomicUsize,
    /// The same with one. It exceeds what is stored only if sessions end while their fetches wait.
    waiting_in_sessions: AtomicUsize,
    random: Random,
}

/// Fetches with at most this many partitions can always wait.
const SMALL_FETCH: usize = 100;

/// Maximum number of partitions of all larger fetches that wait without a stored session.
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
    pub session: Session<SessionPartition>,
    pub waiter: Arc<FetchWaiter>,
    /// Number of requests so far. Each counts as a fetch of all partitions, as in Kafka. They are
    /// told only when metrics are read or they leave, so that an idle partition costs nothing.
    fetches: u64,
    /// Its size when it last told the cache of its use, and that time.
    touched: (usize, Duration),
}

/// What a session stores with each partition.
#[derive(Debug, Default)]
pub struct SessionPartition {
    pub partition: Option<Arc<Partition>>,
    pub watched: Option<Isolation>,
    /// The offsets at the last read.
    pub seen: Option<LogOffsetSnapshot>,
    /// Why a remote read has failed during the present request.
    pub remote_error: Option<ErrorCode>,
    /// The name that the topic had when its id was last known.
    pub topic: Option<Arc<str>>,
    /// The number of the first request that the partition's metrics do not include yet; `None` for
    /// the latest one.
    pub uncounted_from: Option<NonZeroU64>,
}

impl FetchSessions {
    /// No sessions, and room for `slots`.
    pub fn new(slots: usize, random: Random) -> Self {
        let (waiting, waiting_in_sessions) = (AtomicUsize::new(0), AtomicUsize::new(0));
        Self { cache: Mutex::new(SessionCache::new(slots)), waiting, waiting_in_sessions, random }
    }

    /// Permits a fetch with so many partitions to wait; `None` when those that wait already use too
    /// much memory. It is then answered at once.
    pub fn permit_wait(&self, kind: Kind, partitions: usize) -> Option<WaitPermit<'_>> {
        let (waiting, limit) = match kind {
            Kind::Incremental { .. } => (&self.waiting_in_sessions, MOST_PARTITIONS),
            Kind::Full | Kind::Opening => (&self.waiting, MOST_WAITING),
        };
        let partitions = if partitions > SMALL_FETCH { partitions } else { 0 };
        let permit = WaitPermit { waiting, partitions };
        if partitions == 0 {
            return Some(permit);
        }
        let before = waiting.fetch_add(partitions, Ordering::Relaxed);
        (before.saturating_add(partitions) <= limit).then_some(permit)
    }

    /// The session for a request, updated with the partitions in it.
    pub fn open(
        &self,
        clock: &dyn Clock,
        request: &FetchRequest,
        by_topic_id: bool,
    ) -> Result<(Shared, Kind), ErrorCode> {
        if request.topics.iter().any(|topic| topic.topic.len() > LONGEST_NAME) {
            // The session would store names that no topic can have.
            return Err(ErrorCode::InvalidTopicException);
        }
        let id = request.session_id;
        if !matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            return self.resume(clock, request, by_topic_id);
        }
        if id != NO_SESSION {
            self.close(id);
        }
        let kind = match request.session_epoch {
            FINAL_EPOCH => Kind::Full,
            _ => Kind::Opening,
        };
        Ok((FetchContext::full(request, by_topic_id), kind))
    }

    fn resume(
        &self,
        clock: &dyn Clock,
        request: &FetchRequest,
        by_topic_id: bool,
    ) -> Result<(Shared, Kind), ErrorCode> {
        let id = request.session_id;
        let known = self.cache.lock().get(id).map(Arc::clone);
        let shared = known.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let now = clock.monotonic();
        let (size, next_epoch) = {
            let mut fetch = shared.lock();
            fetch.session.check(request.session_epoch, by_topic_id).map_err(
                |error| match error {
                    SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
                    SessionError::TopicIds => ErrorCode::FetchSessionTopicIdError,
                },
            )?;
            fetch.fetches += 1;
            fetch.include(request, by_topic_id);
            fetch.forget(request, by_topic_id);
            fetch.session.next_request();
            let (size, next_epoch) = (fetch.session.len(), fetch.session.epoch());
            if size > 0 && size == fetch.touched.0 && now < fetch.touched.1 + TOUCH_INTERVAL {
                drop(fetch);
                return Ok((shared, Kind::Incremental { id, next_epoch }));
            }
            fetch.touched = (size, now);
            (size, next_epoch)
        };
        if size == 0 {
            // Without partitions there is no session; the request is answered as a full fetch.
            self.close(id);
            return Ok((FetchContext::full(request, by_topic_id), Kind::Full));
        }
        let (is_kept, evicted) = self.cache.lock().resize(id, size, now);
        drop(evicted);
        if !is_kept {
            // The client starts over with a full fetch, which gets no session.
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        Ok((shared, Kind::Incremental { id, next_epoch }))
    }

    /// Stores a session if there is room, and returns its id; otherwise [`NO_SESSION`].
    pub fn keep(&self, fetch: Shared, follower: bool, now: Duration) -> i32 {
        let size = fetch.lock().session.len();
        let mut cache = self.cache.lock();
        let mut evicted = cache.make_room(follower, size, now);
        let id = cache.evict_for(follower, size, now).map_or(NO_SESSION, |replaced| {
            evicted.extend(replaced);
            cache.insert(Arc::clone(&fetch), follower, size, now, || self.random.next_u64())
        });
        drop(cache);
        // Removes their registrations, which needs no lock.
        drop(evicted);
        id
    }

    /// Adds the fetches of all stored sessions to the metrics of their partitions.
    pub fn count_fetches(&self) {
        let sessions: Vec<_> = self.cache.lock().all().map(Arc::clone).collect();
        for session in sessions {
            session.lock().count_fetches();
        }
    }

    /// The partitions of a stored session.
    pub fn partitions(&self, id: i32) -> Option<Vec<PartitionKey>> {
        let shared = self.cache.lock().get(id).map(Arc::clone)?;
        Some(shared.lock().session.slots().map(|(_, entry)| entry.key.clone()).collect())
    }

    fn close(&self, id: i32) {
        let closed = self.cache.lock().remove(id);
        drop(closed);
    }
}

impl FetchContext {
    /// A fetch of the partitions in the request.
    fn full(request: &FetchRequest, by_topic_id: bool) -> Shared {
        let session = Session::new(by_topic_id);
        let mut fetch =
            Self { session, waiter: Arc::default(), fetches: 1, touched: Default::default() };
        fetch.include(request, by_topic_id);
        Arc::new(Mutex::new(fetch))
    }

    /// Number of partitions.
    pub fn len(&self) -> usize {
        self.session.len()
    }

    /// Adds the partitions of the request. Partitions that changed meanwhile come before new ones,
    /// so that the response has room for them.
    fn include(&mut self, request: &FetchRequest, by_topic_id: bool) {
        self.mark_dirty();
        let uncounted_from = NonZeroU64::new(self.fetches);
        for topic in &request.topics {
            let named = topic_key(by_topic_id, &topic.topic, topic.topic_id);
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
                let state = || SessionPartition { uncounted_from, ..SessionPartition::default() };
                self.session.include(key, wanted, state);
            }
        }
    }

    /// Removes the partitions that the request no longer wants.
    fn forget(&mut self, request: &FetchRequest, by_topic_id: bool) {
        for topic in &request.forgotten_topics_data {
            let named = topic_key(by_topic_id, &topic.topic, topic.topic_id);
            for &partition in &topic.partitions {
                let key = PartitionKey { topic: named.clone(), partition };
                if let Some((slot, mut state)) = self.session.forget(&key) {
                    state.count_fetches(self.fetches - 1);
                    state.unwatch(&self.waiter, slot);
                }
            }
        }
        if !request.forgotten_topics_data.is_empty() {
            self.session.remove_forgotten();
        }
    }

    fn count_fetches(&mut self) {
        for state in self.session.states_mut() {
            state.count_fetches(self.fetches);
        }
    }

    /// Makes the partitions pending that have changed.
    pub fn mark_dirty(&mut self) {
        for slot in self.waiter.take_dirty() {
            self.session.mark(slot);
        }
    }

    /// Registers with all pending partitions that are not watched yet.
    pub fn watch_pending(&mut self, isolation: Isolation) {
        for slot in self.session.pending() {
            self.watch(slot, isolation);
        }
    }

    /// Registers with one partition.
    pub fn watch(&mut self, slot: u32, isolation: Isolation) {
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
}

impl Drop for FetchContext {
    fn drop(&mut self) {
        self.count_fetches();
        for (slot, entry) in self.session.slots() {
            entry.state.unwatch(&self.waiter, slot);
        }
    }
}

impl SessionPartition {
    /// Counts the requests of the session up to the one with this number.
    fn count_fetches(&mut self, last: u64) {
        let Some(partition) = &self.partition else { return };
        let first = self.uncounted_from.map_or(last, NonZeroU64::get);
        partition.fetched((last + 1).saturating_sub(first));
        self.uncounted_from = NonZeroU64::new(last + 1);
    }

    /// Removes the registration with the partition, if there is one.
    pub fn unwatch(&self, waiter: &Arc<FetchWaiter>, slot: u32) {
        if let (Some(partition), Some(_)) = (&self.partition, self.watched) {
            partition.unwatch(waiter, slot);
        }
    }
}

fn topic_key(by_id: bool, name: &str, id: uuid::Uuid) -> TopicKey {
    if by_id { TopicKey::Id(id) } else { TopicKey::Name(name.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_stored_sessions_can_wait_beside_other_fetches() {
        let sessions = FetchSessions::new(1000, Random::from_seed(1));
        let incremental = Kind::Incremental { id: 1, next_epoch: 1 };
        let permits = [(incremental, MOST_PARTITIONS), (Kind::Full, MOST_WAITING)]
            .map(|(kind, partitions)| sessions.permit_wait(kind, partitions));
        assert!(permits.iter().all(Option::is_some));
        for kind in [incremental, Kind::Opening] {
            assert!(sessions.permit_wait(kind, SMALL_FETCH + 1).is_none());
        }
    }
}
