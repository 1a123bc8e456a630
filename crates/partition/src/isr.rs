//! Changes of the in-sync replicas, which a leader requests from the controller (KIP-497). `[P]`
//!
//! Only the controller changes the ISR. Until its answer arrives, the leader does not know which of
//! the two sets is in force: so the high watermark waits for the members of both, and there is only
//! one request at a time for each partition.

use std::time::Duration;

use ottla_types::{BrokerId, LeaderEpoch, Offset};

use super::replicas::{Follower, NO_BROKER_EPOCH, Replicas};

/// A requested change of the ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    /// The epoch of the leader that requests it.
    pub leader_epoch: LeaderEpoch,
    /// Version of the partition's registration that it changes.
    pub partition_epoch: i32,
    /// The new in-sync replicas, with the broker epochs in which the leader knows them, or
    /// [`NO_BROKER_EPOCH`] (KIP-903).
    pub isr: Vec<(BrokerId, i64)>,
}

/// The controller's answer to an [`IsrChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrAnswer {
    /// The registration as it is now.
    Changed {
        /// The leader's epoch.
        leader_epoch: LeaderEpoch,
        /// The version of the registration.
        partition_epoch: i32,
        /// The in-sync replicas.
        isr: Vec<BrokerId>,
    },
    /// A new member cannot join now. The ISR has not changed, and can be changed later.
    Refused,
    /// The controller knows a newer registration, which this broker will get with the metadata.
    Outdated,
}

impl Replicas {
    /// The ISR that should replace the present one, with broker epochs; `None` if it should stay,
    /// or if a change is requested already. From then on the change counts as requested.
    pub fn request_isr(
        &mut self,
        leader_end: Offset,
        now: Duration,
    ) -> Option<Vec<(BrokerId, i64)>> {
        if self.pending.is_some() {
            return None;
        }
        let lagging = self.lagging(leader_end, now);
        let joining = self.followers.iter().filter(|follower| self.may_join(follower, now));
        let joining = joining.map(|follower| follower.broker).collect::<Vec<_>>();
        if lagging.is_empty() && joining.is_empty() {
            return None;
        }
        let staying = self.isr.iter().filter(|broker| !lagging.contains(broker)).copied();
        let isr = staying.chain(joining).collect::<Vec<_>>();
        debug_assert!(!lagging.contains(&self.local), "a leader never asks to leave the ISR");
        debug_assert!(
            isr.iter().all(|broker| self.isr.contains(broker) || self.has_committed(*broker)),
            "a new member can be elected, so it has all committed records: {self:?}"
        );
        let with_epochs = isr.iter().map(|&broker| (broker, self.epoch_of(broker))).collect();
        self.pending = Some(isr);
        Some(with_epochs)
    }

    /// Applies the ISR that the controller has committed, or keeps the present one if it is `None`.
    /// Nothing is requested any more.
    pub fn isr_decided(&mut self, isr: Option<Vec<BrokerId>>) {
        self.pending = None;
        if let Some(isr) = isr {
            self.isr = isr;
        }
    }

    /// Size of the ISR if a requested growth is in force already, but not a requested reduction.
    pub fn most_in_sync(&self) -> usize {
        let is_new = |broker: &&BrokerId| !self.isr.contains(broker);
        self.isr.len() + self.pending.iter().flatten().filter(is_new).count()
    }

    /// True if a follower outside of the ISR can join it now.
    pub fn is_joining(&self, broker: BrokerId, now: Duration) -> bool {
        self.pending.is_none() && self.follower(broker).is_some_and(|it| self.may_join(it, now))
    }

    /// A follower can join when it has reached the high watermark and this leader's epoch, and would
    /// not be removed as lagging at once.
    fn may_join(&self, follower: &Follower, now: Duration) -> bool {
        let has_all = |end| end >= self.high_watermark() && end >= self.epoch_start();
        !self.isr.contains(&follower.broker)
            && follower.log_end.is_some_and(has_all)
            && self.is_caught_up(follower, now)
            && self.is_eligible(follower)
    }

    /// The controller would accept it as a member of the ISR: its broker is neither fenced nor
    /// shutting down (KIP-841), and has not restarted since its last fetch (KIP-903).
    pub(super) fn is_eligible(&self, follower: &Follower) -> bool {
        let known = follower.broker_epoch;
        let active = self.active.get(&follower.broker);
        active.is_some_and(|active| known == NO_BROKER_EPOCH || known == *active)
    }

    fn epoch_of(&self, broker: BrokerId) -> i64 {
        let own = (broker == self.local).then(|| self.active.get(&broker).copied()).flatten();
        own.or_else(|| self.follower(broker).map(|follower| follower.broker_epoch))
            .unwrap_or(NO_BROKER_EPOCH)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::replicas::{ActiveBrokers, Assignment, FollowerFetch};
    use super::*;

    const LAG: Duration = Duration::from_secs(30);

    fn brokers(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    fn active(ids: &[i32]) -> ActiveBrokers {
        Arc::new(brokers(ids).into_iter().map(|id| (id, 100)).collect())
    }

    /// Broker 1 leads from offset 8 on, with a high watermark of 5.
    fn leader(isr: &[i32]) -> Replicas {
        let (replicas, isr) = (brokers(&[1, 2, 3]), brokers(isr));
        let assignment = Assignment { replicas, isr, active: active(&[1, 2, 3]) };
        Replicas::new(BrokerId(1), &assignment, Offset(8), Offset(5), LAG, Duration::ZERO)
    }

    fn fetch(broker: i32, offset: i64, seconds: u64) -> FollowerFetch {
        FollowerFetch {
            broker: BrokerId(broker),
            broker_epoch: 100,
            fetch_offset: Offset(offset),
            log_start: Offset(0),
            leader_end: Offset(8),
            now: Duration::from_secs(seconds),
        }
    }

    fn request(replicas: &mut Replicas, seconds: u64) -> Option<Vec<(BrokerId, i64)>> {
        replicas.request_isr(Offset(8), Duration::from_secs(seconds))
    }

    fn with_epochs(isr: &[(i32, i64)]) -> Option<Vec<(BrokerId, i64)>> {
        Some(isr.iter().map(|(id, epoch)| (BrokerId(*id), *epoch)).collect())
    }

    #[test]
    fn a_follower_joins_when_it_has_reached_the_leaders_epoch() {
        let mut replicas = leader(&[1, 3]);
        replicas.fetched(fetch(2, 7, 1));
        let second = Duration::from_secs(1);
        assert!(
            !replicas.is_joining(BrokerId(2), second),
            "it has the high watermark, but not the epoch"
        );
        assert_eq!(request(&mut replicas, 1), None);
        replicas.fetched(fetch(2, 8, 1));
        assert!(replicas.is_joining(BrokerId(2), second));
        // The leader has not seen a fetch of broker 3, so its epoch is unknown.
        assert_eq!(request(&mut replicas, 1), with_epochs(&[(1, 100), (3, -1), (2, 100)]));
        assert!(!replicas.is_joining(BrokerId(2), second));
        assert_eq!(request(&mut replicas, 1), None, "one request at a time");
    }

    #[test]
    fn only_an_active_broker_joins_and_only_with_its_present_epoch() {
        let mut replicas = leader(&[1]);
        replicas.fetched(fetch(2, 8, 1));
        replicas.active = active(&[1, 3]);
        assert_eq!(request(&mut replicas, 1), None, "fenced or shutting down");
        replicas.active = active(&[1, 2, 3]);
        replicas.fetched(FollowerFetch { broker_epoch: 99, ..fetch(2, 8, 1) });
        assert_eq!(request(&mut replicas, 1), None, "the fetch was sent before its restart");
        assert!(replicas.is_outdated(BrokerId(2), 99));
        assert!(!replicas.is_outdated(BrokerId(2), NO_BROKER_EPOCH), "from an older version");
        assert!(!replicas.is_outdated(BrokerId(2), 101), "this broker's metadata are older");
    }

    #[test]
    fn a_lagging_follower_is_removed() {
        let mut replicas = leader(&[1, 2, 3]);
        replicas.fetched(fetch(3, 8, 1));
        assert_eq!(request(&mut replicas, 30), None);
        assert_eq!(request(&mut replicas, 31), with_epochs(&[(1, 100), (3, 100)]));
        assert_eq!((replicas.in_sync(), replicas.most_in_sync()), (3, 3));
        replicas.isr_decided(Some(brokers(&[1, 3])));
        assert_eq!((replicas.in_sync(), replicas.most_in_sync()), (2, 2));
    }

    #[test]
    fn a_removed_follower_joins_after_it_has_caught_up_again() {
        let mut replicas = leader(&[1, 2]);
        replicas.fetched(fetch(2, 8, 1));
        // Broker 2 has all that is committed, but fetches no more.
        let append = |replicas: &mut Replicas, end, seconds| {
            replicas.advance(Offset(end), 2, Duration::from_secs(seconds));
        };
        append(&mut replicas, 10, 2);
        let end = Offset(10);
        let request = |replicas: &mut Replicas, seconds| {
            replicas.request_isr(end, Duration::from_secs(seconds))
        };
        assert_eq!(request(&mut replicas, 33), with_epochs(&[(1, 100)]));
        replicas.isr_decided(Some(brokers(&[1])));
        assert_eq!(request(&mut replicas, 34), None);
        replicas.fetched(FollowerFetch { leader_end: end, ..fetch(2, 10, 35) });
        assert_eq!(request(&mut replicas, 35), with_epochs(&[(1, 100), (2, 100)]));
    }

    #[test]
    fn the_high_watermark_waits_for_both_sets_until_the_controller_answers() {
        let mut replicas = leader(&[1]);
        replicas.fetched(fetch(2, 8, 1));
        assert!(request(&mut replicas, 1).is_some());
        assert_eq!((replicas.in_sync(), replicas.most_in_sync()), (1, 2));
        // Long after the request, broker 2 is no longer close to the end.
        let later = Duration::from_secs(500);
        assert_eq!(replicas.advance(Offset(20), 1, later), Some(Offset(8)));
        let much_later = Duration::from_secs(1000);
        assert_eq!(replicas.advance(Offset(21), 1, much_later), None);
        replicas.isr_decided(None);
        assert_eq!(replicas.advance(Offset(21), 1, much_later), Some(Offset(21)));
    }
}
