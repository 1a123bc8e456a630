//! What has become of each record of the share group, and what must hold because of it.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_types::{BrokerId, LeaderEpoch};

use super::model::{Check, Partition};
use crate::excuses::Excuse;

/// A partition and an offset.
pub type Place = (Partition, i64);
/// The slot of a member, and the broker that it fetches from.
pub type SessionKey = (usize, BrokerId);

/// A lock as its holder sees it. It also ends with its session and its leader epoch.
#[derive(Clone, Copy, Debug)]
pub struct Lock {
    pub session: SessionKey,
    pub leader_epoch: LeaderEpoch,
    pub end: Duration,
}

#[derive(Debug, Default)]
struct Record {
    /// The highest that any broker has sent, whether or not the response arrived.
    delivery_count: i16,
    /// How often it was accepted or rejected, unless that was refused.
    acceptances: u32,
    confirmed_at: Option<Duration>,
    /// Only its last delivery was accepted.
    is_accepted_late: bool,
    lock: Option<Lock>,
}

#[derive(Debug, Default)]
pub struct Deliveries {
    records: BTreeMap<Place, Record>,
    /// The offset after the last record that was acknowledged to the producer.
    ends: BTreeMap<Partition, i64>,
    /// Records that others got while a session held them. That is wrong if the session still exists.
    taken: BTreeMap<SessionKey, String>,
    /// The producer has written its last records.
    pub is_complete: bool,
}

impl Deliveries {
    pub fn produced(&mut self, partition: Partition, end: i64) {
        let known = self.ends.entry(partition).or_default();
        *known = end.max(*known);
    }

    /// A broker has sent a record.
    pub fn sent(&mut self, place: Place, delivery_count: i16, limit: i16) -> Check {
        let record = self.records.entry(place).or_default();
        record.delivery_count = record.delivery_count.max(delivery_count);
        if (1..=limit).contains(&delivery_count) {
            return Ok(());
        }
        Err(format!("{place:?} has the delivery count {delivery_count}, of {limit}"))
    }

    /// The present leader has delivered a record to a fetch that began at `asked_at`.
    pub fn delivered(
        &mut self,
        place: Place,
        lock: Lock,
        asked_at: Duration,
        now: Duration,
    ) -> Check {
        let record = self.records.entry(place).or_default();
        if let Some(at) = record.confirmed_at.filter(|at| *at <= asked_at)
            && !Excuse::AcceptedAfterLastDelivery.applies_if(record.is_accepted_late)
        {
            return Err(format!("{place:?} is delivered after its acceptance at {at:?}"));
        }
        if now < lock.end
            && let Some(other) = record.lock.replace(lock)
            && now < other.end
            && !Excuse::LockOfEarlierLeader.applies_if(other.leader_epoch != lock.leader_epoch)
        {
            self.taken
                .insert(other.session, format!("{place:?} is held twice: {other:?}, {lock:?}"));
        }
        Ok(())
    }

    /// What is wrong if the next request of this session succeeds.
    pub fn suspicion(&self, session: SessionKey) -> Option<String> {
        self.taken.get(&session).cloned()
    }

    pub fn renewed(&mut self, place: Place, session: SessionKey, end: Duration) {
        let lock = self.records.entry(place).or_default().lock.as_mut();
        lock.filter(|lock| lock.session == session).into_iter().for_each(|lock| lock.end = end);
    }

    pub fn unlock(&mut self, place: Place, session: SessionKey) {
        self.records.entry(place).or_default().lock.take_if(|lock| lock.session == session);
    }

    pub fn end_session(&mut self, session: SessionKey, held: impl Iterator<Item = Place>) {
        self.taken.remove(&session);
        held.for_each(|place| self.unlock(place, session));
    }

    pub fn begin_acceptance(&mut self, place: Place) {
        self.records.entry(place).or_default().acceptances += 1;
    }

    pub fn acceptance_refused(&mut self, place: Place) {
        self.records.entry(place).or_default().acceptances -= 1;
    }

    /// As in Kafka, a late acceptance succeeds for a record that was archived after its last delivery,
    /// even if that is not stored yet.
    pub fn accepted(&mut self, place: Place, now: Duration, limit: i16) {
        let record = self.records.entry(place).or_default();
        if record.confirmed_at.is_none() {
            record.confirmed_at = Some(now);
            record.is_accepted_late = record.delivery_count >= limit;
        }
    }

    /// The first record before `end` that the broker must still deliver.
    fn first_open(&self, partition: Partition, end: i64, limit: i16) -> Option<Place> {
        let is_done = |it: &Record| it.acceptances > 0 || it.delivery_count >= limit;
        (0..end).map(|at| (partition, at)).find(|at| !self.records.get(at).is_some_and(is_done))
    }

    pub fn check_start_offset(&self, partition: Partition, start: i64, limit: i16) -> Check {
        self.first_open(partition, start, limit).map_or(Ok(()), |place| {
            Err(format!("{place:?} is lost before {start}: {:?}", self.records.get(&place)))
        })
    }

    pub fn count_last_deliveries(&self, limit: i16) -> usize {
        self.records.values().filter(|record| record.delivery_count >= limit).count()
    }

    /// All records were accepted or rejected, or have reached the delivery limit.
    pub fn check_progress(&self, limit: i16) -> Check {
        if !self.is_complete {
            return Err("the producer is stuck".to_owned());
        }
        let open = self.ends.iter().find_map(|(at, end)| self.first_open(*at, *end, limit));
        open.map_or(Ok(()), |at| {
            Err(format!("{at:?} is not delivered: {:?}", self.records.get(&at)))
        })
    }
}
