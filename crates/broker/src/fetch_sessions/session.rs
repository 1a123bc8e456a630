//! Fetch sessions: the broker remembers the partitions that a client fetches, and responses contain
//! only those that changed (KIP-227). `[P]`
//!
//! ```text
//! session id 0, epoch -1   full fetch, no session
//! session id 0, epoch 0    full fetch, opens a session; its id is in the answer
//! session id x, epoch n    incremental: n goes 1, 2, … 2^31-1, 1, …
//! session id x, epoch -1   full fetch, closes x      (epoch 0: closes x, opens another)
//! ```
//!
//! A session does not read all of its partitions for each request. Those to read are *pending*: new
//! and changed ones, those that had data, an error or a diverging epoch last time, and those that
//! were marked. A partition is removed from the queue when there was nothing to return; from then
//! on the owner of the session must [`mark`](Session::mark) it when it changes. Full fetches are
//! sessions that are not stored.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_system::sys::hash::HashMap;
use ottla_types::{LeaderEpoch, Offset, SortedSet, TopicId};

/// "No session" on the wire.
pub const NO_SESSION: i32 = 0;
/// Epoch of a full fetch that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// Epoch of a full fetch that opens none.
pub const FINAL_EPOCH: i32 = -1;
/// Larger sessions can replace a session after this time, and any session can replace it after this
/// time without use.
pub const EVICTION_AGE: Duration = Duration::from_secs(120);
/// Maximum number of partitions in all sessions together; each takes about 200 bytes.
pub const MOST_PARTITIONS: usize = 1_000_000;

/// How a session identifies a topic: by id since Fetch 13, before by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicKey {
    /// By id; the name is looked up for each read.
    Id(TopicId),
    /// By name.
    Name(Arc<str>),
}

/// A partition of a fetch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionKey {
    /// Its topic.
    pub topic: TopicKey,
    /// Its index.
    pub partition: i32,
}

/// What the client requests of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// First offset to read.
    pub fetch_offset: Offset,
    /// The follower's log start; -1 from consumers.
    pub log_start: Offset,
    /// Maximum number of bytes of this partition.
    pub max_bytes: i32,
    /// The leader epoch that the client knows; -1 for none.
    pub current_leader_epoch: LeaderEpoch,
    /// Epoch of the last record that the follower has; -1 for none.
    pub last_fetched_epoch: LeaderEpoch,
}

/// What a read of a partition returned, as far as sessions are concerned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionStatus {
    /// Bytes of records in the response.
    pub bytes: usize,
    /// There is more to read than the response has room for.
    pub undrained: bool,
    /// High watermark in the response; -1 with an error.
    pub high_watermark: Offset,
    /// Log start offset in the response; -1 with an error.
    pub log_start: Offset,
    /// The response has an error code.
    pub error: bool,
    /// The response has a preferred read replica or a diverging epoch.
    pub redirects: bool,
}

/// One partition of a session. `P` is the type of what the owner stores with it.
#[derive(Debug)]
pub struct Entry<P> {
    /// Which partition.
    pub key: PartitionKey,
    /// What the client requests of it.
    pub wanted: FetchPosition,
    /// What the owner of the session stores with it.
    pub state: P,
    reported: Option<(Offset, Offset)>,
    pending: bool,
}

/// Why an incremental fetch fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionError {
    /// The epoch is not the next one.
    InvalidEpoch,
    /// The session uses topic names and the request ids, or the other way round.
    TopicIds,
}

/// The partitions of one fetch session, or of one full fetch.
#[derive(Debug)]
pub struct Session<P> {
    epoch: i32,
    uses_topic_ids: bool,
    slots: Vec<Option<Entry<P>>>,
    free: Vec<u32>,
    index: HashMap<PartitionKey, u32>,
    pending: VecDeque<u32>,
}

impl<P> Session<P> {
    /// A session without partitions; the next request must carry epoch 1.
    pub fn new(uses_topic_ids: bool) -> Self {
        Self {
            epoch: next_epoch(INITIAL_EPOCH),
            uses_topic_ids,
            slots: Vec::new(),
            free: Vec::new(),
            index: HashMap::default(),
            pending: VecDeque::new(),
        }
    }

    /// Number of partitions.
    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// The epoch that the next request must carry.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Checks an incremental request against the session.
    pub fn check(&self, epoch: i32, uses_topic_ids: bool) -> Result<(), SessionError> {
        if self.epoch != epoch {
            return Err(SessionError::InvalidEpoch);
        }
        if self.uses_topic_ids != uses_topic_ids {
            return Err(SessionError::TopicIds);
        }
        Ok(())
    }

    /// Advances the expected epoch.
    pub fn next_request(&mut self) {
        self.epoch = next_epoch(self.epoch);
    }

    /// Adds a partition or changes what is requested of it. It becomes pending.
    pub fn include(&mut self, key: PartitionKey, wanted: FetchPosition, state: impl FnOnce() -> P) {
        if let Some(&slot) = self.index.get(&key) {
            if let Some(entry) = self.slots.get_mut(slot as usize).and_then(Option::as_mut) {
                // A follower discards a response of the previous leader epoch, and its offsets.
                let is_follower = wanted.log_start >= Offset::ZERO;
                if is_follower && wanted.current_leader_epoch != entry.wanted.current_leader_epoch {
                    entry.reported = None;
                }
                entry.wanted = wanted;
            }
            self.mark(slot);
            return;
        }
        let entry =
            Entry { key: key.clone(), wanted, state: state(), reported: None, pending: false };
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            // A request of 2^32 partitions does not fit into a frame.
            u32::try_from(self.slots.len() - 1).unwrap_or(u32::MAX)
        });
        self.slots[slot as usize] = Some(entry);
        self.index.insert(key, slot);
        self.mark(slot);
    }

    /// Removes a partition, and returns what its owner stored with it. Call [`Self::remove_forgotten`]
    /// afterwards.
    pub fn forget(&mut self, key: &PartitionKey) -> Option<(u32, P)> {
        let slot = self.index.remove(key)?;
        let entry = self.slots.get_mut(slot as usize)?.take()?;
        self.free.push(slot);
        Some((slot, entry.state))
    }

    /// Removes forgotten partitions from the queue. Must be called before their slots are reused.
    pub fn remove_forgotten(&mut self) {
        let slots = &self.slots;
        self.pending.retain(|&slot| slots.get(slot as usize).is_some_and(Option::is_some));
    }

    /// Makes a partition pending, because it changed or is requested again.
    pub fn mark(&mut self, slot: u32) {
        if let Some(entry) = self.slots.get_mut(slot as usize).and_then(Option::as_mut)
            && !std::mem::replace(&mut entry.pending, true)
        {
            self.pending.push_back(slot);
        }
    }

    /// The slots to read, in the order in which they share the limits.
    pub fn pending(&self) -> Vec<u32> {
        self.pending.iter().copied().collect()
    }

    /// The partition in a slot.
    pub fn entry(&self, slot: u32) -> Option<&Entry<P>> {
        self.slots.get(slot as usize)?.as_ref()
    }

    /// The partition in a slot, mutable.
    pub fn entry_mut(&mut self, slot: u32) -> Option<&mut Entry<P>> {
        self.slots.get_mut(slot as usize)?.as_mut()
    }

    /// All slots in use.
    pub fn slots(&self) -> impl Iterator<Item = (u32, &Entry<P>)> {
        (0u32..).zip(&self.slots).filter_map(|(slot, entry)| Some((slot, entry.as_ref()?)))
    }

    /// What the owner stores with each partition.
    pub fn states_mut(&mut self) -> impl Iterator<Item = &mut P> {
        self.slots.iter_mut().flatten().map(|entry| &mut entry.state)
    }

    /// Decides what an incremental response contains: true for partitions that have something to
    /// return. A partition with data moves to the end of the queue, so that others have priority
    /// next time; one without is removed from the queue.
    /// The fetch that opens a session keeps the order of the request, as in Kafka.
    pub fn settle(&mut self, found: &[(u32, PartitionStatus)], opens: bool) -> Vec<bool> {
        let mut included = Vec::with_capacity(found.len());
        for &(slot, found) in found {
            included.push(self.entry_mut(slot).is_some_and(|entry| {
                entry.pending = false;
                entry.report(found)
            }));
        }
        // Partitions that were marked meanwhile have not been read and keep their place.
        let slots = &self.slots;
        self.pending.retain(|&slot| slots[slot as usize].as_ref().is_some_and(Entry::is_pending));
        let goes_last = |found: &PartitionStatus| found.bytes > 0 && !opens;
        for &(slot, found) in found.iter().rev().filter(|(_, found)| !goes_last(found)) {
            let stays = found.bytes > 0 || found.error || found.undrained || found.redirects;
            if let Some(entry) = self.entry_mut(slot).filter(|_| stays) {
                entry.pending = true;
                self.pending.push_front(slot);
            }
        }
        found.iter().filter(|(_, found)| goes_last(found)).for_each(|(slot, _)| self.mark(*slot));
        included
    }
}

impl<P> Entry<P> {
    /// True while the partition must be read.
    pub fn is_pending(&self) -> bool {
        self.pending
    }

    /// Stores what the client is told; true when that has changed.
    fn report(&mut self, found: PartitionStatus) -> bool {
        let now = (found.high_watermark, found.log_start);
        let changed = self.reported != Some(now);
        // After an error the client needs all values again.
        self.reported = (!found.error).then_some(now);
        changed || found.bytes > 0 || found.error || found.redirects
    }
}

/// The epoch after `epoch`: 1 follows 2^31 - 1.
fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        i32::MIN..=-1 => FINAL_EPOCH,
        i32::MAX => 1,
        _ => epoch + 1,
    }
}

/// The stored sessions of a broker; their number is limited by
/// `max.incremental.fetch.session.cache.slots`.
///
/// When all slots are in use, a new session replaces one that was not used for two minutes.
/// Otherwise, a follower's session replaces the smallest one of a consumer. Otherwise it replaces
/// the smallest session that is smaller and at least two minutes old. Otherwise it is not stored.
///
/// When all sessions together would have too many partitions, a new one replaces those that were not
/// used for two minutes, and a follower's replaces the least recently used ones. Followers abandon
/// large sessions when they restart, so any new session ends those that they have not used for two
/// minutes.
#[derive(Debug)]
pub struct SessionCache<S> {
    slots: usize,
    /// Number of partitions in all sessions.
    partitions: usize,
    sessions: HashMap<i32, CachedSession<S>>,
    by_use: SortedSet<(Duration, i32)>,
    by_priority: SortedSet<Priority>,
}

/// The priority of a session: followers before consumers, large before small.
type Priority = (bool, usize, i32);

#[derive(Debug)]
struct CachedSession<S> {
    session: S,
    privileged: bool,
    size: usize,
    created: Duration,
    used: Duration,
}

impl<S> CachedSession<S> {
    fn priority(&self, id: i32) -> Priority {
        (self.privileged, self.size, id)
    }
}

impl<S> SessionCache<S> {
    /// A cache for at most `slots` sessions.
    pub fn new(slots: usize) -> Self {
        Self {
            slots,
            partitions: 0,
            sessions: HashMap::default(),
            by_use: SortedSet::new(),
            by_priority: SortedSet::new(),
        }
    }

    /// All sessions, in any order.
    pub fn all(&self) -> impl Iterator<Item = &S> {
        self.sessions.values().map(|cached| &cached.session)
    }

    /// The session of that id.
    pub fn get(&self, id: i32) -> Option<&S> {
        self.sessions.get(&id).map(|cached| &cached.session)
    }

    /// True when there is room for so many more partitions.
    pub fn has_room_for(&self, partitions: usize) -> bool {
        self.partitions.saturating_add(partitions) <= MOST_PARTITIONS
    }

    /// Removes a session.
    pub fn remove(&mut self, id: i32) -> Option<S> {
        let cached = self.sessions.remove(&id)?;
        self.partitions -= cached.size;
        self.by_use.remove(&(cached.used, id));
        self.by_priority.remove(&cached.priority(id));
        Some(cached.session)
    }

    /// Notes that a session is used at `now` and has `size` partitions.
    pub fn touch(&mut self, id: i32, size: usize, now: Duration) {
        let Some(cached) = self.sessions.get_mut(&id) else { return };
        self.by_use.remove(&(cached.used, id));
        self.by_priority.remove(&cached.priority(id));
        cached.used = now;
        self.partitions = self.partitions - cached.size + size;
        cached.size = size;
        self.by_use.insert((now, id));
        self.by_priority.insert(cached.priority(id));
    }

    /// As [`Self::touch`], but keeps the limit of partitions: others give way as for a new session, or
    /// else this one ends. Returns whether it is still stored, and the removed sessions.
    pub fn resize(&mut self, id: i32, size: usize, now: Duration) -> (bool, Vec<S>) {
        self.touch(id, size, now);
        if self.has_room_for(0) {
            return (true, Vec::new());
        }
        let privileged = self.sessions.get(&id).is_some_and(|cached| cached.privileged);
        let mut removed = self.make_room(privileged && size <= MOST_PARTITIONS, 0, now);
        if !self.has_room_for(0) {
            removed.extend(self.remove(id));
        }
        (self.sessions.contains_key(&id), removed)
    }

    /// Removes and returns abandoned sessions, and others that must give way to one of `size`
    /// partitions.
    pub fn make_room(&mut self, privileged: bool, size: usize, now: Duration) -> Vec<S> {
        let mut excess = self.partitions.saturating_add(size).saturating_sub(MOST_PARTITIONS);
        let may_displace = privileged && size <= MOST_PARTITIONS;
        let mut ids = Vec::new();
        for (used, id) in &self.by_use {
            let is_stale = now.saturating_sub(*used) > EVICTION_AGE;
            if !(is_stale || may_displace && excess > 0) {
                break;
            }
            if let Some(cached) = self.sessions.get(id).filter(|it| it.privileged || excess > 0) {
                excess = excess.saturating_sub(cached.size);
                ids.push(*id);
            }
        }
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }

    /// Frees a slot for a session of `size` partitions, and returns the session that was removed.
    /// `Err` when all others have a higher priority, or too many partitions.
    pub fn evict_for(
        &mut self,
        privileged: bool,
        size: usize,
        now: Duration,
    ) -> Result<Option<S>, Full> {
        if !self.has_room_for(size) {
            return Err(Full);
        }
        if self.sessions.len() < self.slots {
            return Ok(None);
        }
        let id = self.evictable((privileged, size, 0), now).ok_or(Full)?;
        Ok(self.remove(id))
    }

    /// Stores a session under a random id that is positive and unused. There must be a free slot.
    pub fn insert(
        &mut self,
        session: S,
        privileged: bool,
        size: usize,
        now: Duration,
        mut random: impl FnMut() -> u64,
    ) -> i32 {
        let id = loop {
            // 31 random bits, so that the id is not negative.
            let id = (random() & 0x7fff_ffff) as i32;
            if id != NO_SESSION && !self.sessions.contains_key(&id) {
                break id;
            }
        };
        let cached = CachedSession { session, privileged, size, created: now, used: now };
        self.partitions += size;
        self.by_use.insert((now, id));
        self.by_priority.insert(cached.priority(id));
        self.sessions.insert(id, cached);
        id
    }

    fn evictable(&self, newcomer: Priority, now: Duration) -> Option<i32> {
        let &(used, stale) = self.by_use.first()?;
        if now.saturating_sub(used) > EVICTION_AGE {
            return Some(stale);
        }
        // Recent sessions are replaced by followers, but not by equal ones.
        let cheapest = self.by_priority.iter().find(|(privileged, _, id)| {
            let grown_up = self
                .sessions
                .get(id)
                .is_some_and(|cached| now.saturating_sub(cached.created) > EVICTION_AGE);
            grown_up || (newcomer.0 && !privileged)
        })?;
        (newcomer >= *cheapest).then_some(cheapest.2)
    }
}

/// No slot is free and all sessions have a higher priority than the new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

#[cfg(test)]
mod tests {
    use super::*;

    fn key(topic: &str, partition: i32) -> PartitionKey {
        PartitionKey { topic: TopicKey::Name(topic.into()), partition }
    }

    fn from(offset: i64) -> FetchPosition {
        FetchPosition {
            fetch_offset: Offset(offset),
            log_start: Offset::NONE,
            max_bytes: 1 << 20,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
        }
    }

    fn found(bytes: usize, high_watermark: i64) -> PartitionStatus {
        PartitionStatus {
            bytes,
            high_watermark: Offset(high_watermark),
            ..PartitionStatus::default()
        }
    }

    fn session(partitions: i32) -> Session<()> {
        let mut session = Session::new(false);
        for partition in 0..partitions {
            session.include(key("t", partition), from(0), || ());
        }
        session
    }

    /// All pending slots are read with the same result.
    fn settle_all(session: &mut Session<()>, found: PartitionStatus) -> Vec<bool> {
        let all: Vec<_> = session.pending().into_iter().map(|slot| (slot, found)).collect();
        session.settle(&all, false)
    }

    #[test]
    fn only_changed_partitions_are_read_and_returned() {
        let mut session = session(3);
        assert_eq!(settle_all(&mut session, found(0, 5)), [true; 3], "all is new");
        assert!(session.pending().is_empty());
        session.mark(1);
        session.mark(1);
        assert_eq!(session.pending(), [1]);
        assert_eq!(settle_all(&mut session, found(0, 5)), [false]);
        session.mark(1);
        assert_eq!(settle_all(&mut session, found(0, 6)), [true], "high watermark moved");
        session.include(key("t", 2), from(7), || ());
        assert_eq!(session.pending(), [2], "asked for anew");
    }

    #[test]
    fn partitions_with_data_move_to_the_end_of_the_session() {
        let mut session = session(3);
        let unread = PartitionStatus { undrained: true, ..found(0, 9) };
        let told = session.settle(&[(0, found(100, 9)), (1, unread), (2, found(0, 0))], false);
        assert_eq!(told, [true, true, true]);
        assert_eq!(session.pending(), [1, 0]);
        // Data is returned again until the client requests a later offset.
        assert_eq!(session.settle(&[(1, unread), (0, found(100, 9))], false), [false, true]);
        assert_eq!(session.pending(), [1, 0]);
    }

    #[test]
    fn errors_are_returned_until_they_end_and_then_all_fields() {
        let mut session = session(1);
        let error = PartitionStatus { error: true, ..found(0, -1) };
        assert_eq!(settle_all(&mut session, found(0, 5)), [true]);
        session.mark(0);
        assert_eq!(settle_all(&mut session, error), [true]);
        assert_eq!(settle_all(&mut session, error), [true]);
        assert_eq!(settle_all(&mut session, found(0, 5)), [true], "as before the error");
        assert!(session.pending().is_empty());
    }

    #[test]
    fn a_follower_gets_the_high_watermark_again_in_a_new_leader_epoch() {
        let mut session = session(0);
        let mut is_returned = |epoch| {
            let (log_start, current_leader_epoch) = (Offset::ZERO, LeaderEpoch(epoch));
            let wanted = FetchPosition { log_start, current_leader_epoch, ..from(5) };
            session.include(key("t", 0), wanted, || ());
            settle_all(&mut session, found(0, 5))[0]
        };
        assert_eq!([0, 0, 1, 1].map(&mut is_returned), [true, false, true, false]);
    }

    #[test]
    fn a_diverging_epoch_is_always_returned() {
        let mut session = session(1);
        settle_all(&mut session, found(0, 5));
        session.mark(0);
        let diverging = PartitionStatus { redirects: true, ..found(0, 5) };
        assert_eq!(settle_all(&mut session, diverging), [true]);
        assert_eq!(settle_all(&mut session, diverging), [true], "not asked for anew");
    }

    #[test]
    fn only_the_first_fetch_keeps_the_order() {
        let mut session = session(3);
        let unread = PartitionStatus { undrained: true, ..found(0, 9) };
        let read = [(0, found(100, 9)), (1, unread), (2, unread)];
        session.settle(&read, true);
        assert_eq!(session.pending(), [0, 1, 2]);
        session.settle(&read, false);
        assert_eq!(session.pending(), [1, 2, 0]);
    }

    #[test]
    fn changes_during_a_read_are_pending_afterwards() {
        let mut session = session(2);
        settle_all(&mut session, found(0, 5));
        session.mark(0);
        let looked_at = session.pending();
        session.mark(1);
        assert_eq!(looked_at, [0]);
        session.settle(&[(0, found(0, 6))], false);
        assert_eq!(session.pending(), [1]);
    }

    #[test]
    fn slots_of_forgotten_partitions_are_reused() {
        let mut session = session(2);
        assert_eq!(session.forget(&key("t", 0)), Some((0, ())));
        assert_eq!(session.forget(&key("t", 0)), None);
        session.remove_forgotten();
        assert_eq!((session.len(), session.pending()), (1, vec![1]));
        session.include(key("u", 0), from(0), || ());
        assert_eq!(session.slots().map(|(slot, _)| slot).collect::<Vec<_>>(), [0, 1]);
        assert_eq!(session.entry(0).map(|entry| entry.key.clone()), Some(key("u", 0)));
        assert!(session.entry_mut(7).is_none());
    }

    #[test]
    fn the_partitions_of_all_sessions_are_limited() {
        let mut cache = SessionCache::new(10);
        assert!(cache.evict_for(false, MOST_PARTITIONS + 1, seconds(1)).is_err());
        let mut ids = 1..;
        let id = cache.insert((), false, 10, seconds(1), || ids.next().unwrap_or(0));
        assert!(
            cache.has_room_for(MOST_PARTITIONS - 10) && !cache.has_room_for(MOST_PARTITIONS - 9)
        );
        cache.touch(id, 3, seconds(2));
        assert_eq!(cache.partitions, 3);
        assert!(cache.evict_for(false, MOST_PARTITIONS - 2, seconds(3)).is_err());
        cache.remove(id);
        assert_eq!(cache.partitions, 0);
    }

    #[test]
    fn in_a_full_cache_only_growth_ends_a_session() {
        let rest = MOST_PARTITIONS - 30;
        let mut cache = cache(&[(false, rest, 0), (false, 10, 1), (true, 20, 2)]);
        assert_eq!(cache.resize(3, 20, seconds(3)), (true, vec![]));
        assert_eq!(cache.resize(2, 11, seconds(4)), (false, vec![10]));
        assert_eq!(cache.resize(3, 31, seconds(5)), (true, vec![rest]));
        assert_eq!(cache.partitions, 31);
    }

    #[test]
    fn session_epochs_wrap_to_one() {
        let mut session = session(1);
        assert_eq!(session.check(1, false), Ok(()));
        assert_eq!(session.check(2, false), Err(SessionError::InvalidEpoch));
        assert_eq!(session.check(1, true), Err(SessionError::TopicIds));
        session.next_request();
        assert_eq!(session.check(2, false), Ok(()));
        assert_eq!(next_epoch(i32::MAX), 1);
        assert_eq!(next_epoch(FINAL_EPOCH), FINAL_EPOCH);
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn cache(sessions: &[(bool, usize, u64)]) -> SessionCache<usize> {
        let mut cache = SessionCache::new(sessions.len());
        for (id, &(privileged, size, created)) in (1u64..).zip(sessions) {
            cache.insert(size, privileged, size, seconds(created), || id);
        }
        cache
    }

    #[test]
    fn a_stale_session_is_evicted_for_any_other() {
        let mut cache = cache(&[(true, 9, 0), (false, 1, 10)]);
        assert_eq!(cache.evict_for(false, 1, seconds(120)), Err(Full));
        assert_eq!(cache.evict_for(false, 1, seconds(121)), Ok(Some(9)));
        assert_eq!(cache.sessions.len(), 1);
        assert_eq!(cache.evict_for(false, 1, seconds(121)), Ok(None), "there is room");
    }

    #[test]
    fn abandoned_sessions_do_not_use_up_the_partitions() {
        let (third, none) = (MOST_PARTITIONS / 3, [0_usize; 0]);
        let full = || cache(&[(false, third, 0), (false, third - 1, 1), (true, third - 2, 2)]);
        assert_eq!(full().make_room(false, third, seconds(100)), none, "all are in use");
        assert_eq!(full().make_room(false, third, seconds(122)), [third]);
        assert_eq!(full().make_room(true, 2 * third, seconds(3)), [third, third - 1]);
        assert_eq!(full().make_room(true, MOST_PARTITIONS + 1, seconds(3)), none);
        assert_eq!(full().make_room(true, 1, seconds(3)), none);
        assert_eq!(full().make_room(false, 1, seconds(123)), [third - 2], "its follower is gone");
    }

    #[test]
    fn sessions_of_followers_evict_those_of_consumers() {
        let mut cache = cache(&[(true, 1, 0), (false, 9, 0)]);
        assert_eq!(cache.evict_for(false, 100, seconds(1)), Err(Full), "all are young");
        assert_eq!(cache.evict_for(true, 1, seconds(1)), Ok(Some(9)));
        cache.insert(5, true, 5, seconds(1), || 7);
        assert_eq!(cache.evict_for(true, 100, seconds(2)), Err(Full), "young followers");
    }

    #[test]
    fn a_larger_session_evicts_an_old_smaller_one() {
        let mut cache = cache(&[(false, 5, 0), (false, 3, 0), (false, 1, 100)]);
        for id in 1..=3 {
            let size = *cache.get(id).unwrap();
            cache.touch(id, size, seconds(115));
        }
        assert_eq!(cache.partitions, 9);
        assert_eq!(cache.evict_for(false, 2, seconds(130)), Err(Full));
        assert_eq!(cache.evict_for(false, 4, seconds(130)), Ok(Some(3)));
        assert!(cache.get(2).is_none());
    }

    #[test]
    fn ids_are_positive_and_unused() {
        let mut cache = cache(&[(false, 1, 0)]);
        let mut throws = [0, 1 << 31, 1, (1 << 31) + 2].into_iter();
        assert_eq!(cache.insert(1, false, 1, seconds(0), || throws.next().unwrap()), 2);
        assert_eq!(cache.remove(2), Some(1));
        assert_eq!(cache.remove(2), None);
        assert_eq!(cache.by_use.len(), 1);
    }
}
