//! Reading from a partition: records for consumers and followers, offsets for timestamps, ends of
//! epochs.

use std::io;
use std::sync::Arc;

use ottla_storage::log::producers::ProducerEntry;
use ottla_storage::log::{
    AbortSearch, AbortedTransaction, LogSlice, OffsetFor, OffsetSpec, TimeSearch,
    TimestampAndOffset,
};
use ottla_system::sys::page_cache::{CacheMisses, OnMiss, run_blocking};
use ottla_types::{BrokerId, LeaderEpoch, Offset, ProducerId, SortedSet};

use super::replicas::FollowerFetch;
use super::role::{PartitionState, Role, min_in_sync};
use super::waiters::{FetchWaiter, Isolation};
use super::{Partition, PartitionError};

/// Number of loads during a lookup by time; usually there is one for each segment.
const LOOKUP_RETRIES: usize = 10_000;

/// Repeats a read of one or more partitions until nothing that it needs is missing from the page
/// cache. What is missing is loaded on a thread that may block.
pub async fn until_cached<T>(mut read: impl FnMut(&mut CacheMisses) -> T) -> T {
    let mut misses = CacheMisses::default();
    loop {
        let result = read(&mut misses);
        if misses.is_empty() {
            return result;
        }
        misses.load_elsewhere().await;
    }
}

/// A reader, and what it can see.
#[derive(Clone, Copy, Debug)]
pub struct Reader {
    /// Determines up to which offset it can read.
    pub isolation: Isolation,
    /// Followers and old consumers can only read from the leader; newer consumers can read from
    /// followers (KIP-392).
    pub leader_only: bool,
    /// The replica that fetches; `None` for consumers.
    pub follower: Option<FetchingReplica>,
}

impl Reader {
    /// True for a broker that compares or repairs replicas, or a tool in its manner.
    pub fn is_debugger(&self) -> bool {
        self.isolation == Isolation::LogEnd && !self.leader_only
    }
}

/// A replica on another broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchingReplica {
    /// The broker.
    pub broker: BrokerId,
    /// Epoch of the broker's registration; -1 if the version of the request has none.
    pub broker_epoch: i64,
}

/// A reader's position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// First offset to read.
    pub fetch_offset: Offset,
    /// The leader epoch that the reader knows; -1 for none.
    pub current_leader_epoch: LeaderEpoch,
    /// Epoch of its last record; -1 for none (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    /// Its log start offset, for followers.
    pub log_start: Offset,
}

/// Limits of a read.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of bytes.
    pub max_bytes: usize,
    /// The first batch is returned even if it is larger than that.
    pub at_least_one: bool,
}

/// The offsets of a partition at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOffsetSnapshot {
    /// First offset that can be read.
    pub log_start: Offset,
    /// End of what READ_COMMITTED can read.
    pub last_stable: Offset,
    /// End of the committed records.
    pub high_watermark: Offset,
    /// The offset of the next record.
    pub log_end: Offset,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
}

/// The result of a read.
#[derive(Debug)]
pub struct Readable {
    /// The offsets just before the read.
    pub offsets: LogOffsetSnapshot,
    /// Whole batches; `None` if there is nothing to read.
    pub slice: Option<LogSlice>,
    /// Aborted transactions that a READ_COMMITTED reader must skip; empty for others.
    pub aborted: Vec<AbortedTransaction>,
    /// The follower's log diverges from this one: the newest epoch that both can share, and its
    /// end. Nothing was read.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// There is more to read.
    pub undrained: bool,
    /// The batches are from remote storage, so a wait would not add to them.
    pub is_remote: bool,
}

impl Readable {
    /// No batches, and none to come.
    pub fn nothing(offsets: LogOffsetSnapshot) -> Self {
        Self {
            offsets,
            slice: None,
            aborted: Vec::new(),
            diverging: None,
            undrained: false,
            is_remote: false,
        }
    }
}

/// A lookup of an offset.
#[derive(Clone, Copy, Debug)]
pub struct OffsetQuestion {
    /// The offset.
    pub spec: OffsetSpec,
    /// What the client can see; `None` for a replica or a debugger, which sees everything.
    pub isolation: Option<Isolation>,
    /// The leader epoch that the reader knows; -1 for none.
    pub current_leader_epoch: LeaderEpoch,
    /// Only the leader may answer.
    pub leader_only: bool,
}

/// Why a lookup fails.
#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    /// An error that other reads have, too.
    #[error(transparent)]
    Partition(#[from] PartitionError),
    /// A new leader does not yet know how far its predecessors committed.
    #[error("the high watermark has not reached this leader's epoch yet")]
    OffsetNotAvailable,
    /// The broker stopped, or the search ended without a result.
    #[error("the search was interrupted: {0}")]
    Interrupted(io::Error),
}

impl LogOffsetSnapshot {
    /// End of what a reader with this isolation can see.
    pub fn end_for(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::LogEnd => self.log_end,
            Isolation::HighWatermark => self.high_watermark,
            Isolation::LastStable => self.last_stable,
        }
    }
}

impl PartitionState {
    pub(super) fn offsets(&self) -> LogOffsetSnapshot {
        LogOffsetSnapshot {
            log_start: self.log.log_start_offset(),
            last_stable: self.last_stable(),
            high_watermark: self.high_watermark,
            log_end: self.log.log_end_offset(),
            leader_epoch: self.leader_epoch,
        }
    }

    pub(super) fn committed_end(&self) -> Option<Offset> {
        (self.leader().ok()?.epoch_start() <= self.high_watermark).then_some(self.high_watermark)
    }

    pub(super) fn check_readable(
        &self,
        epoch: LeaderEpoch,
        leader_only: bool,
    ) -> Result<(), PartitionError> {
        self.check_epoch(epoch)?;
        match self.role {
            Role::Leader(_) => Ok(()),
            Role::Follower if !leader_only => Ok(()),
            _ => Err(PartitionError::NotLeaderOrFollower),
        }
    }

    /// The end of what the client can see, and whether a new leader does not know yet if its
    /// predecessors committed more.
    fn end_for(&self, question: &OffsetQuestion) -> (Offset, bool) {
        let offsets = self.offsets();
        let lags = match &self.role {
            Role::Leader(replicas) => {
                question.isolation.is_some() && replicas.epoch_start() > offsets.high_watermark
            }
            _ => false,
        };
        (offsets.end_for(question.isolation.unwrap_or(Isolation::LogEnd)), lags)
    }

    /// A record that was found, if the client can see it.
    pub(super) fn if_visible(
        &self,
        question: &OffsetQuestion,
        found: Option<TimestampAndOffset>,
    ) -> Result<Option<TimestampAndOffset>, LookupError> {
        let (end, lags) = self.end_for(question);
        match found {
            Some(found) if found.offset < end => Ok(Some(found)),
            _ if lags => Err(LookupError::OffsetNotAvailable),
            _ => Ok(None),
        }
    }

    /// Where the follower's log diverges from this one (KIP-595).
    fn divergence(
        &self,
        position: &Position,
        log_start: Offset,
    ) -> Result<Option<(LeaderEpoch, Offset)>, PartitionError> {
        if position.last_fetched_epoch == LeaderEpoch::NONE {
            return Ok(None);
        }
        let (epoch, end) = self
            .log
            .end_offset_for_epoch(position.last_fetched_epoch)
            .ok_or(PartitionError::OffsetOutOfRange)?;
        if position.fetch_offset < log_start {
            return Err(PartitionError::OffsetOutOfRange);
        }
        let parts = epoch < position.last_fetched_epoch || end < position.fetch_offset;
        Ok(parts.then_some((epoch, end)))
    }
}

impl Partition {
    /// The present offsets.
    pub fn offsets(&self) -> LogOffsetSnapshot {
        self.state.lock().offsets()
    }

    /// The same, if this broker leads and knows how far its predecessors have committed.
    pub fn leader_offsets(&self) -> Option<LogOffsetSnapshot> {
        let state = self.state.lock();
        state.committed_end().map(|_| state.offsets())
    }

    /// The producers with state in this partition, by id.
    pub fn producers(&self) -> Vec<(ProducerId, ProducerEntry)> {
        let state = self.state.lock();
        let entries = state.log.producers().iter().map(|(id, entry)| (id, *entry));
        let mut producers: Vec<_> = entries.collect();
        drop(state);
        producers.sort_unstable_by_key(|(id, _)| *id);
        producers
    }

    /// The replicas of which one leads after this broker's `epoch`, unless the election is unclean.
    /// `None` with too few in sync: then only the controller knows which are eligible.
    ///
    /// # Errors
    /// This broker does not lead in that epoch.
    pub fn possible_successors(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<SortedSet<BrokerId>>, PartitionError> {
        let state = self.state.lock();
        let replicas = state.leader_in(epoch)?;
        let minimum = replicas.effective_min_in_sync(min_in_sync(&state.log));
        let all = replicas.isr.iter().chain(replicas.pending.iter().flatten());
        let others = all.copied().filter(|replica| *replica != self.local);
        Ok((replicas.in_sync() >= minimum).then(|| others.collect()))
    }

    /// `min.insync.replicas`.
    pub fn min_in_sync(&self) -> usize {
        min_in_sync(&self.state.lock().log)
    }

    /// True if the log has the sequence numbers of this producer.
    pub fn knows_producer(&self, id: ProducerId) -> bool {
        self.state.lock().log.producers().get(id).is_some()
    }

    /// True while this broker leads and the other one is in sync.
    pub fn is_in_sync(&self, broker: BrokerId) -> bool {
        self.state.lock().leader().is_ok_and(|replicas| replicas.isr.contains(&broker))
    }

    /// True while this broker leads.
    pub fn is_leader(&self) -> bool {
        self.state.lock().leader().is_ok()
    }

    /// Finds whole batches from a position on, up to the end of what the reader may see.
    /// Their bytes stay in the file.
    ///
    /// Waits for the disk if necessary, usually without holding the partition's lock.
    pub fn read(
        &self,
        reader: &Reader,
        position: &Position,
        limits: Limits,
    ) -> Result<Readable, PartitionError> {
        self.read_with(reader, position, limits, AbortSearch::Full)
    }

    /// As [`Self::read`], for one that only counts records.
    pub fn read_with(
        &self,
        reader: &Reader,
        position: &Position,
        limits: Limits,
        search: AbortSearch,
    ) -> Result<Readable, PartitionError> {
        let mut misses = CacheMisses::default();
        loop {
            match self.try_read(reader, position, limits, search, &mut misses)? {
                Some(readable) => return Ok(readable),
                None => misses.load(),
            }
        }
    }

    /// As [`Self::read`], for threads that serve other connections, too: `None` when something
    /// must be loaded from the disk first, which is added to `misses`.
    pub fn read_cached(
        &self,
        reader: &Reader,
        position: &Position,
        limits: Limits,
        misses: &mut CacheMisses,
    ) -> Result<Option<Readable>, PartitionError> {
        self.try_read(reader, position, limits, AbortSearch::Full, misses)
    }

    fn try_read(
        &self,
        reader: &Reader,
        position: &Position,
        limits: Limits,
        search: AbortSearch,
        misses: &mut CacheMisses,
    ) -> Result<Option<Readable>, PartitionError> {
        let mut state = self.state.lock();
        state.check_readable(position.current_leader_epoch, reader.leader_only)?;
        if let Some(replica) = reader.follower
            && !state.leader()?.is_follower(replica.broker)
        {
            // The metadata of this broker does not contain the replica yet; the follower must
            // retry.
            return Err(match position.current_leader_epoch {
                LeaderEpoch::NONE => PartitionError::NotLeaderOrFollower,
                _ => PartitionError::UnknownLeaderEpoch,
            });
        }
        let offsets = state.offsets();
        let nothing = Readable::nothing(offsets);
        let (from, diverging) =
            (position.fetch_offset, state.divergence(position, offsets.log_start)?);
        // A wrong epoch can also hide that the logs diverge. A follower that keeps up is not affected.
        let is_behind = from < offsets.log_end
            && (LeaderEpoch(0)..offsets.leader_epoch).contains(&position.last_fetched_epoch);
        if let Some(end) = diverging.map(|(_, end)| end).or_else(|| is_behind.then_some(from))
            && let Err(miss) = state.confirm_epochs(&[end + -1, end], misses.on_miss())?
        {
            misses.add(miss);
            return Ok(None);
        }
        if let Some((epoch, end)) = diverging {
            // No batch confirms the epoch of a hole, and the follower may have the last copy of it.
            // An epoch that this log does not know can have been in a hole before `end`.
            let before = if epoch == position.last_fetched_epoch { end } else { end + -1 };
            for at in (before.0..=end.0).map(Offset) {
                let is_local =
                    (offsets.log_start..offsets.log_end).contains(&at) && !state.is_remote(at);
                if reader.follower.is_some()
                    && is_local
                    && self
                        .find_batches(&state, (at, offsets.log_end), (1, true), misses)?
                        .is_none()
                {
                    return Ok(None);
                }
            }
            return Ok(Some(Readable { diverging, ..nothing }));
        }
        if from < offsets.log_start || from > offsets.log_end {
            return Err(PartitionError::OffsetOutOfRange);
        }
        if reader.follower.is_some() && state.can_skip_from(from) {
            return Err(PartitionError::MovedToRemote);
        }
        let end = offsets.end_for(reader.isolation);
        if from >= end {
            return Ok(Some(nothing));
        }
        if limits.max_bytes == 0 && !limits.at_least_one {
            return Ok(Some(Readable { undrained: true, ..nothing }));
        }
        let limits = (limits.max_bytes, limits.at_least_one);
        let slice = match self.find_batches(&state, (from, end), limits, misses) {
            // A replica that repairs itself must learn that this one has no copy, and not wait for it.
            Err(PartitionError::UnderRepair(error)) if reader.is_debugger() => Err(error.into()),
            found => found,
        };
        let Some(slice) = slice? else { return Ok(None) };
        let aborted = match reader.isolation {
            Isolation::LastStable => {
                self.find_aborted(&state, (from, slice.end_offset), search, misses)?
            }
            _ => Some(Vec::new()),
        };
        let Some(aborted) = aborted else { return Ok(None) };
        if let Some(replica) = reader.follower.filter(|_| !slice.regions.is_empty()) {
            state.sent_to(replica.broker, from);
        }
        let is_remote = state.is_remote(from);
        Ok(Some(Readable { slice: Some(slice), aborted, undrained: true, is_remote, ..nothing }))
    }

    /// Records a fetch of a follower, which acknowledges all records before its position. `seen`
    /// are the offsets in the response to it; if the leader epoch has changed since, this has no
    /// effect. Returns true if the follower can join the ISR now: see [`Self::request_isr`].
    ///
    /// # Errors
    /// [`PartitionError::NotLeaderOrFollower`] if the broker has restarted since the fetch.
    pub fn follower_fetched(
        &self,
        replica: FetchingReplica,
        position: &Position,
        seen: &LogOffsetSnapshot,
    ) -> Result<bool, PartitionError> {
        let now = self.clock.monotonic();
        let FetchingReplica { broker, broker_epoch } = replica;
        let mut state = self.state.lock();
        if state.leader_epoch != seen.leader_epoch {
            return Ok(false);
        }
        let stable = state.last_stable();
        let Role::Leader(replicas) = &mut state.role else { return Ok(false) };
        if replicas.is_outdated(broker, broker_epoch) {
            return Err(PartitionError::NotLeaderOrFollower);
        }
        let before = replicas.follower(broker).and_then(|follower| follower.log_start);
        let moved = replicas.fetched(FollowerFetch {
            broker,
            broker_epoch,
            fetch_offset: position.fetch_offset,
            log_start: position.log_start,
            leader_end: seen.log_end,
            now,
        });
        let joins = replicas.is_joining(broker, now);
        if moved {
            state.advance(None, stable, now);
        }
        if before != Some(position.log_start) {
            state.low_watermark_moved();
        }
        Ok(joins)
    }

    /// The replica that a consumer should read instead of this one, which leads, and the present
    /// offsets: see [`Replicas::nearest`](super::replicas::Replicas::nearest).
    pub fn nearest_replica(
        &self,
        position: &Position,
        is_near: impl Fn(BrokerId) -> bool,
    ) -> Result<Option<(BrokerId, LogOffsetSnapshot)>, PartitionError> {
        let state = self.state.lock();
        let Role::Leader(replicas) = &state.role else { return Ok(None) };
        let Some(nearest) = replicas.nearest(position.fetch_offset, is_near) else {
            return Ok(None);
        };
        state.check_epoch(position.current_leader_epoch)?;
        Ok(Some((nearest, state.offsets())))
    }

    /// Registers a fetch for changes since `seen`, which it has read; `None` if it has not read. If
    /// there was a change already, the fetch is notified at once.
    pub fn watch(
        &self,
        waiter: &Arc<FetchWaiter>,
        slot: u32,
        isolation: Isolation,
        seen: Option<LogOffsetSnapshot>,
    ) {
        let mut state = self.state.lock();
        let now = state.offsets();
        state.watchers.add(Arc::clone(waiter), slot, isolation);
        match seen {
            Some(seen) if seen == now && !matches!(state.role, Role::Gone) => {}
            Some(seen) if seen.leader_epoch == now.leader_epoch => {
                // The number of bytes is no longer known, so the fetch must read again.
                let bytes = now.end_for(isolation) - seen.end_for(isolation);
                let bytes = if bytes > 0 { u64::MAX } else { 0 };
                waiter.touch(slot, bytes);
            }
            _ => waiter.interrupt(slot),
        }
    }

    /// Ends the registration of [`Self::watch`].
    pub fn unwatch(&self, waiter: &Arc<FetchWaiter>, slot: u32) {
        self.state.lock().watchers.remove(waiter, slot);
    }

    /// The offset that a ListOffsets timestamp names; `None` when no record fits. Reads the disk
    /// on another thread and without the partition's lock.
    pub async fn offset_for(
        &self,
        question: &OffsetQuestion,
    ) -> Result<Option<TimestampAndOffset>, LookupError> {
        if self.config.load().tiering.is_some() {
            return Box::pin(self.offset_in_tiers(question)).await;
        }
        self.offset_on_disk(question).await
    }

    pub(super) async fn offset_on_disk(
        &self,
        question: &OffsetQuestion,
    ) -> Result<Option<TimestampAndOffset>, LookupError> {
        let mut misses = CacheMisses::with_retries(LOOKUP_RETRIES);
        loop {
            match self.locate(question, misses.on_miss())? {
                OffsetFor::Known(found) => return Ok(found),
                OffsetFor::Missing(miss) => {
                    misses.add(miss);
                    misses.load_elsewhere().await;
                }
                OffsetFor::Search(search) => {
                    let run = run_blocking(move || {
                        let found = search.run();
                        Ok((search, found))
                    });
                    let (search, found) = run.await.map_err(LookupError::Interrupted)?;
                    if let Some(found) = self.check_found(question, &search, found)? {
                        return Ok(found);
                    }
                }
            }
        }
    }

    /// The end of the log and its epoch, as another broker gets them that compares logs in `epoch`.
    pub fn compared_end(&self, epoch: LeaderEpoch) -> Option<TimestampAndOffset> {
        let question = OffsetQuestion {
            spec: OffsetSpec::Latest,
            isolation: None,
            current_leader_epoch: epoch,
            leader_only: false,
        };
        match self.locate(&question, OnMiss::Fail) {
            Ok(OffsetFor::Known(end)) => end,
            _ => None,
        }
    }

    /// The offset, or what is left to do before it is known: a load from the disk and then the
    /// same again, or a search and then [`Self::check_found`].
    pub(super) fn locate(
        &self,
        question: &OffsetQuestion,
        on_miss: OnMiss,
    ) -> Result<OffsetFor, LookupError> {
        let state = self.state.lock();
        state.check_readable(question.current_leader_epoch, question.leader_only)?;
        if question.spec == OffsetSpec::Latest {
            // The log may yet end at a hole, so it cannot be compared with others.
            if state.log.marks().is_damaged()
                && state.log.first_torn().is_some()
                && state.leader().is_err()
            {
                return Err(LookupError::OffsetNotAvailable);
            }
            let (end, lags) = state.end_for(question);
            let epoch = match state.role {
                // Only a debugger gets here. Brokers compare logs by this: `node/lost_replicas/`.
                Role::Follower => {
                    let last_record = state.log.log_end_offset() + -1;
                    state.log.epochs().epoch_for_offset(last_record).unwrap_or(LeaderEpoch::NONE)
                }
                _ => state.leader_epoch,
            };
            return match lags {
                true => Err(LookupError::OffsetNotAvailable),
                false => Ok(OffsetFor::Known(Some(TimestampAndOffset::at(end, epoch)))),
            };
        }
        match state.log.offset_for(question.spec, on_miss).map_err(PartitionError::from)? {
            OffsetFor::Known(found) if !question.spec.is_earliest() => {
                state.if_visible(question, found).map(OffsetFor::Known)
            }
            other => Ok(other),
        }
    }

    /// Checks the result of a search against the present state. The outer `None` means that the
    /// log was truncated meanwhile, so that the lookup must start over.
    pub(super) fn check_found(
        &self,
        question: &OffsetQuestion,
        search: &TimeSearch,
        found: io::Result<Option<TimestampAndOffset>>,
    ) -> Result<Option<Option<TimestampAndOffset>>, LookupError> {
        let state = self.state.lock();
        state.check_readable(question.current_leader_epoch, question.leader_only)?;
        state.log.check_online().map_err(PartitionError::from)?;
        if state.log.was_truncated_since(search) {
            return Ok(None);
        }
        let explain = |error| PartitionError::from(state.log.search_failed(error));
        state.if_visible(question, found.map_err(explain)?).map(Some)
    }

    /// The newest epoch with records here that is not above `epoch`, and its end (KIP-101,
    /// KIP-279); `None` if unknown.
    pub fn end_of_epoch(
        &self,
        current_leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, PartitionError> {
        let state = self.state.lock();
        state.check_readable(current_leader_epoch, true)?;
        Ok(state.log.end_offset_for_epoch(epoch))
    }
}
