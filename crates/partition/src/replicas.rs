//! The leader's state of a partition's replicas: their progress, the in-sync replicas and the high
//! watermark. `[P]`
//!
//! A follower acknowledges all records before the offset that it fetches. The high watermark is the
//! lowest log end of the in-sync replicas and those that are about to join them. It does not
//! decrease while a leader epoch lasts, and does not advance while fewer than `min.insync.replicas`
//! are in sync (KIP-966).
//!
//! `isr.rs` has the changes of the in-sync replicas.

use std::sync::Arc;
use std::time::Duration;

use ottla_types::{BrokerId, Offset, SortedMap};

/// The broker epoch of a follower that has not sent any.
pub const NO_BROKER_EPOCH: i64 = -1;

/// The brokers that are neither fenced nor shutting down, as far as this broker knows, with the
/// epochs of their registrations.
pub type ActiveBrokers = Arc<SortedMap<BrokerId, i64>>;

/// The progress of a follower, as its fetches show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Follower {
    /// Its broker id.
    pub broker: BrokerId,
    /// Its log start offset; `None` before its first fetch.
    pub log_start: Option<Offset>,
    /// The next offset that it fetches; `None` before its first fetch.
    pub log_end: Option<Offset>,
    /// Epoch of the registration with which it fetched last (KIP-903), or [`NO_BROKER_EPOCH`].
    pub broker_epoch: i64,
    /// The leader's log end when it fetched last.
    leader_end_at_fetch: Offset,
    /// Monotonic time of its last fetch.
    last_fetch: Duration,
    /// Last time at which it was known to have all records of the leader; `None` before the first.
    last_caught_up: Option<Duration>,
    /// The offset of the records that it got last, and how often in a row.
    sent: (Offset, u32),
}

/// A follower's fetch, as the leader saw it before it read its own log.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    /// The follower.
    pub broker: BrokerId,
    /// Epoch of its registration, or [`NO_BROKER_EPOCH`].
    pub broker_epoch: i64,
    /// First offset that it requests.
    pub fetch_offset: Offset,
    /// Its log start offset.
    pub log_start: Offset,
    /// The leader's log end at that time.
    pub leader_end: Offset,
    /// Monotonic time.
    pub now: Duration,
}

/// The replicas of a partition according to the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// All replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// Those that are in sync.
    pub isr: Vec<BrokerId>,
    /// The brokers that can join them.
    pub active: ActiveBrokers,
}

/// The replicas of one partition while this broker leads it.
#[derive(Debug)]
pub struct Replicas {
    pub(super) local: BrokerId,
    /// As committed by the controller.
    pub(super) isr: Vec<BrokerId>,
    /// The ISR that was requested from the controller.
    pub(super) pending: Option<Vec<BrokerId>>,
    pub(super) active: ActiveBrokers,
    assigned: usize,
    pub(super) followers: Vec<Follower>,
    epoch_start: Offset,
    high_watermark: Offset,
    /// The leader's log end at the last update.
    leader_end: Offset,
    max_lag: Duration,
}

impl Replicas {
    /// The state of a new leader whose log ends at `epoch_start`. The progress of followers is
    /// unknown. Members of the ISR count as caught up now, so that they are not removed at once.
    pub fn new(
        local: BrokerId,
        assignment: &Assignment,
        epoch_start: Offset,
        high_watermark: Offset,
        max_lag: Duration,
        now: Duration,
    ) -> Self {
        let mut replicas = Self {
            local,
            isr: Vec::new(),
            pending: None,
            active: ActiveBrokers::default(),
            assigned: 0,
            followers: Vec::new(),
            epoch_start,
            high_watermark,
            leader_end: epoch_start,
            max_lag,
        };
        replicas.assign(assignment, now);
        replicas
    }

    /// Changes assignment or ISR within the same leader epoch, and keeps the progress of the
    /// remaining followers.
    pub fn assign(&mut self, assignment: &Assignment, now: Duration) {
        self.assigned = assignment.replicas.len();
        self.isr.clone_from(&assignment.isr);
        self.active = Arc::clone(&assignment.active);
        self.followers.retain(|follower| assignment.replicas.contains(&follower.broker));
        for &broker in assignment.replicas.iter().filter(|&&broker| broker != self.local) {
            if self.follower(broker).is_none() {
                let in_sync = assignment.isr.contains(&broker);
                self.followers.push(Follower::unknown(broker, in_sync.then_some(now)));
            }
        }
    }

    /// The end of the committed records.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The first offset of this leader epoch.
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// Number of assigned replicas.
    pub fn assigned(&self) -> usize {
        self.assigned
    }

    /// Number of in-sync replicas, including this broker.
    pub fn in_sync(&self) -> usize {
        self.isr.len()
    }

    /// `min.insync.replicas`, but at most the number of replicas.
    pub fn effective_min_in_sync(&self, min_in_sync: usize) -> usize {
        min_in_sync.min(self.assigned)
    }

    /// True when the broker is an assigned replica other than the leader.
    pub fn is_follower(&self, broker: BrokerId) -> bool {
        self.follower(broker).is_some()
    }

    /// The progress of a follower.
    pub fn follower(&self, broker: BrokerId) -> Option<&Follower> {
        self.followers.iter().find(|follower| follower.broker == broker)
    }

    /// True if a fetch comes from a process that the broker has replaced by a later one. What that
    /// process had may be lost (KIP-903).
    pub fn is_outdated(&self, broker: BrokerId, broker_epoch: i64) -> bool {
        broker_epoch != NO_BROKER_EPOCH
            && self.active.get(&broker).is_some_and(|present| *present > broker_epoch)
    }

    /// Records a follower's fetch; true if its log end has changed, so that the high watermark may
    /// advance. Has no effect for a broker that is not a replica.
    pub fn fetched(&mut self, fetch: FollowerFetch) -> bool {
        let broker = fetch.broker;
        match self.followers.iter_mut().find(|follower| follower.broker == broker) {
            Some(follower) => follower.fetched(fetch),
            None => false,
        }
    }

    /// Notes that a follower gets the records at `from`. True, less and less often, if it has got
    /// them before: it may have refused them.
    pub fn sends_again(&mut self, broker: BrokerId, from: Offset) -> bool {
        let follower = self.followers.iter_mut().find(|follower| follower.broker == broker);
        let Some((offset, times)) = follower.map(|follower| &mut follower.sent) else {
            return false;
        };
        *times = if *offset == from { times.wrapping_add(1) } else { 1 };
        *offset = from;
        *times > 2 && times.is_power_of_two()
    }

    /// Advances the high watermark as far as the replicas allow, and returns it if it has changed.
    /// `leader_end` is this broker's log end.
    pub fn advance(
        &mut self,
        leader_end: Offset,
        min_in_sync: usize,
        now: Duration,
    ) -> Option<Offset> {
        self.note_end(leader_end, now);
        if self.in_sync() < self.effective_min_in_sync(min_in_sync) {
            return None;
        }
        let mut lowest = leader_end;
        for follower in &self.followers {
            if self.holds_back(follower, now) {
                // The log end of an in-sync replica is unknown until its first fetch from this
                // leader.
                lowest = lowest.min(follower.log_end?);
            }
        }
        if lowest <= self.high_watermark {
            return None;
        }
        self.high_watermark = lowest;
        debug_assert!(
            self.isr.iter().all(|broker| self.has_committed(*broker)),
            "all in-sync replicas have a record when it is committed: {self:?}"
        );
        debug_assert!(
            self.pending.iter().flatten().all(|broker| self.has_committed(*broker)),
            "a requested ISR may be in force already: {self:?}"
        );
        Some(lowest)
    }

    /// False for a follower that is not known to have all records before the high watermark.
    pub(super) fn has_committed(&self, broker: BrokerId) -> bool {
        self.follower(broker).is_none_or(|it| it.log_end >= Some(self.high_watermark))
    }

    /// The lowest log start offset of this broker, given here, and the replicas on active brokers.
    /// Records below it are deleted everywhere (KIP-107), or will be when the others return.
    pub fn low_watermark(&self, local_log_start: Offset) -> Offset {
        self.followers
            .iter()
            .filter(|follower| self.active.contains_key(&follower.broker))
            .map(|follower| follower.log_start.unwrap_or(Offset::NONE))
            .fold(local_log_start, Offset::min)
    }

    /// The follower from which a consumer near to it should read `offset` (KIP-392): the one that is
    /// most caught up of those in sync. `None` if the leader is as near, or no such follower has the
    /// offset.
    pub fn nearest(&self, offset: Offset, is_near: impl Fn(BrokerId) -> bool) -> Option<BrokerId> {
        if is_near(self.local) {
            return None;
        }
        let has_it = |follower: &&Follower| {
            let (start, end) = (follower.log_start, follower.log_end);
            start.zip(end).is_some_and(|(start, end)| (start..=end).contains(&offset))
        };
        let followers = self.followers.iter().filter(has_it);
        let followers = followers.filter(|follower| self.isr.contains(&follower.broker));
        let near = followers.filter(|follower| is_near(follower.broker));
        let nearest = near.max_by_key(|it| (it.log_end, it.last_caught_up, it.broker));
        nearest.map(|follower| follower.broker)
    }

    /// In-sync followers that have not caught up for longer than `replica.lag.time.max.ms` and must
    /// be removed from the ISR.
    pub fn lagging(&self, leader_end: Offset, now: Duration) -> Vec<BrokerId> {
        self.followers
            .iter()
            .filter(|follower| self.isr.contains(&follower.broker))
            .filter(|follower| follower.log_end != Some(leader_end))
            .filter(|follower| !self.is_caught_up(follower, now))
            .map(|follower| follower.broker)
            .collect()
    }

    /// It has all records, or had them at some time within `replica.lag.time.max.ms`.
    pub(super) fn is_caught_up(&self, follower: &Follower, now: Duration) -> bool {
        follower.log_end == Some(self.leader_end)
            || follower.was_caught_up_since(now.checked_sub(self.max_lag))
    }

    /// Followers that had all records until now were caught up until now, even if their last fetch
    /// was long ago: a fetch session sends nothing while nothing changes.
    fn note_end(&mut self, leader_end: Offset, now: Duration) {
        let before = std::mem::replace(&mut self.leader_end, leader_end);
        if leader_end > before {
            for follower in &mut self.followers {
                if follower.log_end == Some(before) {
                    follower.last_caught_up = Some(now);
                }
            }
        }
    }

    /// The high watermark waits for members of the ISR, for those that the controller may have
    /// added to it already, and for replicas that are close to the end, since they may become
    /// members before it advances.
    fn holds_back(&self, follower: &Follower, now: Duration) -> bool {
        let close_behind = || {
            follower.log_end.is_some()
                && follower.was_caught_up_since(now.checked_sub(self.max_lag))
                && self.is_eligible(follower)
        };
        let requested = self.pending.as_ref().is_some_and(|isr| isr.contains(&follower.broker));
        self.isr.contains(&follower.broker) || requested || close_behind()
    }
}

impl Follower {
    fn unknown(broker: BrokerId, caught_up: Option<Duration>) -> Self {
        Self {
            broker,
            log_start: None,
            log_end: None,
            broker_epoch: NO_BROKER_EPOCH,
            leader_end_at_fetch: Offset::ZERO,
            last_fetch: Duration::ZERO,
            last_caught_up: caught_up,
            sent: (Offset::NONE, 0),
        }
    }

    /// Whether it had all records that the leader had at `since` or later. `None` is a time before
    /// the clock started.
    fn was_caught_up_since(&self, since: Option<Duration>) -> bool {
        self.last_caught_up.is_some_and(|at| since.is_none_or(|since| at >= since))
    }

    fn fetched(&mut self, fetch: FollowerFetch) -> bool {
        if fetch.fetch_offset >= fetch.leader_end {
            self.last_caught_up = Some(fetch.now);
        } else if self.log_end.is_some() && fetch.fetch_offset >= self.leader_end_at_fetch {
            // It now has what the leader had at its previous fetch.
            self.last_caught_up = Some(self.last_fetch);
        }
        let moved = self.log_end != Some(fetch.fetch_offset);
        self.log_end = Some(fetch.fetch_offset);
        self.log_start = Some(fetch.log_start);
        self.broker_epoch = fetch.broker_epoch;
        self.leader_end_at_fetch = fetch.leader_end;
        self.last_fetch = fetch.now;
        moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Duration = Duration::from_secs(30);
    const ME: BrokerId = BrokerId(1);

    fn brokers(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    fn assignment(replicas: &[i32], isr: &[i32]) -> Assignment {
        Assignment { replicas: brokers(replicas), isr: brokers(isr), active: active() }
    }

    fn active() -> ActiveBrokers {
        Arc::new((1..=3).map(|id| (BrokerId(id), 100)).collect())
    }

    fn leader(replicas: &[i32], isr: &[i32]) -> Replicas {
        let zero = Offset::ZERO;
        Replicas::new(ME, &assignment(replicas, isr), zero, zero, LAG, Duration::ZERO)
    }

    fn fetch(broker: i32, offset: i64, leader_end: i64, seconds: u64) -> FollowerFetch {
        FollowerFetch {
            broker: BrokerId(broker),
            broker_epoch: 100,
            fetch_offset: Offset(offset),
            log_start: Offset(0),
            leader_end: Offset(leader_end),
            now: Duration::from_secs(seconds),
        }
    }

    #[test]
    fn a_single_replica_commits_each_append() {
        let mut replicas = leader(&[1], &[1]);
        assert_eq!(replicas.advance(Offset(7), 1, Duration::ZERO), Some(Offset(7)));
        assert_eq!(replicas.advance(Offset(7), 1, Duration::ZERO), None);
        // With one replica, a minimum of two in-sync replicas counts as one.
        assert_eq!(replicas.advance(Offset(9), 2, Duration::ZERO), Some(Offset(9)));
    }

    #[test]
    fn the_slowest_in_sync_replica_holds_the_high_watermark() {
        let mut replicas = leader(&[1, 2, 3], &[1, 2, 3]);
        let now = Duration::from_secs(1);
        assert_eq!(replicas.advance(Offset(10), 2, now), None, "nobody fetched yet");
        assert!(replicas.fetched(fetch(2, 8, 10, 1)));
        assert_eq!(replicas.advance(Offset(10), 2, now), None, "3 did not fetch yet");
        assert!(replicas.fetched(fetch(3, 5, 10, 1)));
        assert_eq!(replicas.advance(Offset(10), 2, now), Some(Offset(5)));
        assert!(!replicas.fetched(fetch(3, 5, 10, 1)), "asked again for the same offset");
        assert!(!replicas.fetched(fetch(9, 10, 10, 1)), "no replica of this partition");
        replicas.assign(&assignment(&[1, 2, 3], &[1, 2]), now);
        // Replica 3 has left the ISR and is far behind.
        let later = Duration::from_secs(40);
        assert_eq!(replicas.advance(Offset(10), 2, later), Some(Offset(8)));
    }

    #[test]
    fn too_few_in_sync_replicas_stop_the_high_watermark() {
        let mut replicas = leader(&[1, 2, 3], &[1]);
        let later = Duration::from_secs(60);
        assert_eq!(replicas.advance(Offset(4), 2, later), None);
        assert_eq!(replicas.advance(Offset(4), 1, later), Some(Offset(4)));
    }

    #[test]
    fn a_replica_that_has_caught_up_limits_the_high_watermark_before_it_joins() {
        let mut replicas = leader(&[1, 2], &[1]);
        replicas.fetched(fetch(2, 10, 10, 60));
        let now = Duration::from_secs(61);
        assert_eq!(replicas.advance(Offset(20), 1, now), Some(Offset(10)));
    }

    #[test]
    fn a_replica_that_cannot_join_does_not_limit_the_high_watermark() {
        let mut replicas = leader(&[1, 2], &[1]);
        replicas.fetched(fetch(2, 10, 10, 60));
        // The broker has stopped and is fenced.
        replicas.active = ActiveBrokers::default();
        let now = Duration::from_secs(61);
        assert_eq!(replicas.advance(Offset(20), 1, now), Some(Offset(20)));
    }

    #[test]
    fn a_replica_that_never_caught_up_does_not_limit_the_high_watermark() {
        let mut replicas = leader(&[1, 2], &[1]);
        replicas.advance(Offset(10), 1, Duration::ZERO);
        replicas.fetched(fetch(2, 0, 10, 1));
        // Also when the clock has just started, so that all times are close to zero.
        assert_eq!(replicas.advance(Offset(20), 1, Duration::from_secs(2)), Some(Offset(20)));
    }

    #[test]
    fn a_follower_was_caught_up_if_it_had_the_previous_end() {
        let mut replicas = leader(&[1, 2], &[1, 2]);
        replicas.fetched(fetch(2, 5, 10, 20));
        replicas.fetched(fetch(2, 10, 30, 45));
        // At 45 s it had the ten records of 20 s, so it was caught up at 20 s.
        assert!(replicas.lagging(Offset(30), Duration::from_secs(50)).is_empty());
        assert_eq!(replicas.lagging(Offset(30), Duration::from_secs(51)), brokers(&[2]));
        replicas.fetched(fetch(2, 30, 30, 51));
        assert!(replicas.lagging(Offset(30), Duration::from_secs(500)).is_empty());
    }

    #[test]
    fn an_idle_follower_stays_caught_up_until_the_next_append() {
        let mut replicas = leader(&[1, 2], &[1, 2]);
        replicas.advance(Offset(10), 1, Duration::ZERO);
        replicas.fetched(fetch(2, 10, 10, 1));
        replicas.advance(Offset(11), 1, Duration::from_secs(3600));
        assert!(replicas.lagging(Offset(11), Duration::from_secs(3630)).is_empty());
        assert_eq!(replicas.lagging(Offset(11), Duration::from_secs(3631)), brokers(&[2]));
    }

    #[test]
    fn consumers_read_from_the_most_caught_up_replica_near_them() {
        let mut replicas = leader(&[1, 2, 3], &[1, 2, 3]);
        replicas.fetched(fetch(2, 8, 10, 1));
        replicas.fetched(fetch(3, 10, 10, 1));
        let nearest = |replicas: &Replicas, offset, near: &[i32]| {
            let near = brokers(near);
            replicas.nearest(Offset(offset), |broker| near.contains(&broker)).map(|it| it.0)
        };
        assert_eq!(nearest(&replicas, 5, &[2, 3]), Some(3));
        assert_eq!(nearest(&replicas, 5, &[2]), Some(2));
        assert_eq!(nearest(&replicas, 9, &[2]), None, "it does not have the offset");
        assert_eq!(nearest(&replicas, 5, &[1, 2, 3]), None, "the leader is as near");
        replicas.assign(&assignment(&[1, 2, 3], &[1, 2]), Duration::ZERO);
        assert_eq!(nearest(&replicas, 5, &[3]), None, "not in sync");
    }

    #[test]
    fn low_watermark_waits_for_every_active_follower() {
        let mut replicas = leader(&[1, 2], &[1, 2]);
        assert_eq!(replicas.low_watermark(Offset(9)), Offset(-1));
        replicas.fetched(FollowerFetch { log_start: Offset(6), ..fetch(2, 8, 10, 1) });
        assert_eq!(replicas.low_watermark(Offset(9)), Offset(6));
        replicas.active = ActiveBrokers::default();
        assert_eq!(replicas.low_watermark(Offset(9)), Offset(9));
        assert_eq!(leader(&[1], &[1]).low_watermark(Offset(9)), Offset(9));
    }
}
