//! Sessions of brokers: when each sent its last heartbeat. `[P]`
//!
//! Only the active controller has them, in memory. A new controller starts a session for every
//! unfenced broker, because it does not know when it sent its last heartbeat.
//!
//! After a restart of the whole cluster all of these sessions belong to processes that have ended.
//! They end in the order of [`Successor`], so that a broker that has stopped cleanly leaves the ISR last
//! and leads without the others. One that stays away leaves it first, or its partitions would wait for
//! it as their last leader.

use std::time::Duration;

use ottla_types::{BrokerId, Offset, SortedMap};

/// What is known of the next process of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Successor {
    /// None has tried to register. The broker may be alive.
    Missing,
    /// It may have lost records.
    AfterCrash,
    AfterCleanStop,
}

/// One broker's session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    /// Broker epoch of the registration that it belongs to.
    pub epoch: i64,
    /// Time of the last heartbeat.
    pub heard: Duration,
    /// The last metadata record that the broker has applied.
    pub metadata_offset: Offset,
    /// Set when the broker has begun to shut down. It can stop when all other brokers have applied
    /// the record at this offset.
    pub shutting_down_at: Option<Offset>,
    /// Set while this controller has not heard from the registered process.
    pub successor: Option<Successor>,
}

/// All sessions.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    timeout: Duration,
    by_broker: SortedMap<BrokerId, Session>,
}

impl Sessions {
    /// No sessions. Each expires `timeout` after the last heartbeat.
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, by_broker: SortedMap::new() }
    }

    /// The session of a broker with this epoch.
    pub fn get(&self, broker: BrokerId, epoch: i64) -> Option<&Session> {
        self.by_broker.get(&broker).filter(|session| session.epoch == epoch)
    }

    /// True if the session of a broker with this epoch has not expired.
    pub fn is_valid(&self, broker: BrokerId, epoch: i64, now: Duration) -> bool {
        self.get(broker, epoch).is_some_and(|session| now < session.heard + self.timeout)
    }

    /// Records a heartbeat.
    pub fn touch(&mut self, broker: BrokerId, epoch: i64, metadata_offset: Offset, now: Duration) {
        let shutting_down_at = self.get(broker, epoch).and_then(|session| session.shutting_down_at);
        let session =
            Session { epoch, heard: now, metadata_offset, shutting_down_at, successor: None };
        self.by_broker.insert(broker, session);
    }

    /// Starts the session of a broker that has registered with an earlier controller.
    pub fn inherit(&mut self, broker: BrokerId, epoch: i64, now: Duration) {
        let (metadata_offset, successor) = (Offset::NONE, Some(Successor::Missing));
        let session =
            Session { epoch, heard: now, metadata_offset, shutting_down_at: None, successor };
        self.by_broker.insert(broker, session);
    }

    /// Records that another process wants a broker's id. Of several, the best one counts.
    pub fn note_successor(&mut self, broker: BrokerId, found: Successor) {
        if let Some(Session { successor: Some(known), .. }) = self.by_broker.get_mut(&broker) {
            *known = found.max(*known);
        }
    }

    /// True if another session must end before this broker's. That takes no longer than the timeout.
    pub fn waits_for_others(&self, broker: BrokerId) -> bool {
        let own = self.by_broker.get(&broker).and_then(|session| session.successor);
        let mut all = self.by_broker.values().filter_map(|session| session.successor);
        own.is_some_and(|own| all.any(|other| other < own))
    }

    /// Records that the broker has begun to shut down, with the records before `offset`.
    pub fn shut_down_at(&mut self, broker: BrokerId, offset: Offset) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.shutting_down_at.get_or_insert(offset);
        }
    }

    /// Removes a session.
    pub fn remove(&mut self, broker: BrokerId) {
        self.by_broker.remove(&broker);
    }

    /// The broker whose session expired first.
    pub fn expired(&self, now: Duration) -> Option<BrokerId> {
        let expired = self.by_broker.iter().filter(|(_, it)| now >= it.heard + self.timeout);
        expired.min_by_key(|(_, it)| (it.heard, it.successor)).map(|(broker, _)| *broker)
    }

    /// When the next session expires.
    pub fn deadline(&self) -> Option<Duration> {
        self.by_broker.values().map(|session| session.heard + self.timeout).min()
    }

    /// The lowest metadata offset of the brokers that count; `None` if there are none.
    pub fn lowest_offset(&self, counts: impl Fn(BrokerId) -> bool) -> Option<Offset> {
        let counted = self.by_broker.iter().filter(|(broker, _)| counts(**broker));
        counted.map(|(_, session)| session.metadata_offset).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_expires_without_heartbeats() {
        let second = Duration::from_secs;
        let mut sessions = Sessions::new(second(9));
        sessions.touch(BrokerId(1), 5, Offset(3), second(0));
        sessions.touch(BrokerId(2), 6, Offset(4), second(4));
        assert_eq!(sessions.deadline(), Some(second(9)));
        assert_eq!(sessions.expired(second(8)), None);
        assert_eq!(sessions.expired(second(9)), Some(BrokerId(1)));
        sessions.touch(BrokerId(1), 5, Offset(7), second(8));
        assert_eq!(sessions.expired(second(9)), None);
        assert!(sessions.is_valid(BrokerId(1), 5, second(16)));
        assert!(!sessions.is_valid(BrokerId(1), 4, second(16)));
        assert_eq!(sessions.lowest_offset(|_| true), Some(Offset(4)));
        sessions.shut_down_at(BrokerId(2), Offset(20));
        sessions.shut_down_at(BrokerId(2), Offset(30));
        assert_eq!(sessions.get(BrokerId(2), 6).unwrap().shutting_down_at, Some(Offset(20)));
        assert_eq!(sessions.lowest_offset(|id| id == BrokerId(1)), Some(Offset(7)));
    }
}
