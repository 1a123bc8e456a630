//! Share sessions: the partitions that each member fetches from one broker. `[P]`
//!
//! A ShareFetch with epoch 0 opens a session, or replaces it. Each later request has the next epoch,
//! and names only the partitions that change. A session ends with epoch -1, or with the connection
//! that opened it.

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, TopicId};

/// The epoch that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch that closes a session.
pub const FINAL_EPOCH: i32 = -1;

/// Maximum number of partitions in one session. They need not exist.
const MAX_SESSION_PARTITIONS: usize = 50_000;
/// Maximum number of partitions in all sessions together.
const MAX_PARTITIONS: usize = 1_000_000;

/// A topic and the index of one of its partitions.
pub type PartitionId = (TopicId, i32);

/// Identifies a connection among those of one broker.
pub type ConnectionId = u64;

/// Whose session it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    /// The share group.
    pub group_id: Arc<str>,
    /// As the request names it. The group coordinator is not asked.
    pub member_id: Arc<str>,
}

/// The session of one member.
#[derive(Debug)]
pub struct Session {
    /// Of the next request.
    epoch: i32,
    connection: ConnectionId,
    /// True for a partition that is in the next response even without records.
    partitions: IndexMap<PartitionId, bool>,
}

impl Session {
    /// The partitions in the order for the request with `epoch`. Each comes first in turn, so that
    /// one with many records does not starve the others.
    pub fn partitions(&self, epoch: i32) -> Vec<PartitionId> {
        let mut partitions: Vec<_> = self.partitions.keys().copied().collect();
        let turn = usize::try_from(epoch).unwrap_or(0).checked_rem(partitions.len());
        partitions.rotate_left(turn.unwrap_or(0));
        partitions
    }

    /// True if the member fetches from this partition.
    pub fn has(&self, partition: &PartitionId) -> bool {
        self.partitions.contains_key(partition)
    }

    /// True if a partition belongs into a response after the first: with records or an error, when
    /// it was added, and when its error has gone.
    pub fn report(&mut self, partition: PartitionId, has_records: bool, has_error: bool) -> bool {
        let is_due = self.partitions.get_mut(&partition).map(|it| std::mem::replace(it, has_error));
        has_records || has_error || is_due.unwrap_or(true)
    }
}

/// The sessions of one broker.
#[derive(Debug, Default)]
pub struct Sessions {
    sessions: SortedMap<SessionKey, Session>,
    /// Number of partitions in all of them.
    partitions: usize,
}

impl Sessions {
    /// Number of sessions.
    pub fn count(&self) -> usize {
        self.sessions.len()
    }

    /// The session of a member.
    pub fn get_mut(&mut self, key: &SessionKey) -> Option<&mut Session> {
        self.sessions.get_mut(key)
    }

    /// True if any member of the group has a session.
    pub fn has_group(&self, group_id: &Arc<str>) -> bool {
        let first = SessionKey { group_id: Arc::clone(group_id), member_id: Arc::default() };
        self.sessions.range(first..).next().is_some_and(|(key, _)| key.group_id == *group_id)
    }

    /// Opens a session in place of the member's previous one, whose records stay locked.
    ///
    /// # Errors
    /// There are `max_sessions` already, or too many partitions.
    pub fn open(
        &mut self,
        key: &SessionKey,
        connection: ConnectionId,
        partitions: &[PartitionId],
        max_sessions: usize,
    ) -> Result<&Session, ErrorCode> {
        let previous = self.sessions.get(key).map(|session| session.partitions.len());
        let others = self.partitions - previous.unwrap_or(0);
        if (previous.is_none() && self.sessions.len() >= max_sessions)
            || !fits(partitions.len(), others)
        {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let partitions: IndexMap<_, _> = partitions.iter().map(|it| (*it, false)).collect();
        self.partitions = others + partitions.len();
        let session = Session { epoch: next_epoch(INITIAL_EPOCH), connection, partitions };
        Ok(self.sessions.entry(key.clone()).set(session))
    }

    /// Checks the epoch of a request that does not open a session, and changes the partitions. With
    /// [`FINAL_EPOCH`] nothing changes, and [`Self::close`] follows.
    ///
    /// # Errors
    /// The session does not exist, has another epoch, or would have too many partitions.
    pub fn advance(
        &mut self,
        key: &SessionKey,
        epoch: i32,
        added: &[PartitionId],
        forgotten: &[PartitionId],
    ) -> Result<&Session, ErrorCode> {
        if epoch == INITIAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        if epoch == FINAL_EPOCH {
            return self.sessions.get(key).ok_or(ErrorCode::ShareSessionNotFound);
        }
        if self.sessions.get(key).is_some_and(|session| session.epoch != epoch) {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let session = self.change(key, added, forgotten)?;
        session.epoch = next_epoch(epoch);
        Ok(session)
    }

    /// Changes the partitions of a session, but not its epoch.
    ///
    /// # Errors
    /// The session does not exist, or would have too many partitions.
    pub fn change(
        &mut self,
        key: &SessionKey,
        added: &[PartitionId],
        forgotten: &[PartitionId],
    ) -> Result<&mut Session, ErrorCode> {
        let session = self.sessions.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        let others = self.partitions - session.partitions.len();
        let new = added.iter().filter(|it| !session.partitions.contains_key(*it)).count();
        if !fits(session.partitions.len() + new, others) {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        for partition in added {
            session.partitions.entry(*partition).or_insert(true);
        }
        for partition in forgotten {
            session.partitions.swap_remove(partition);
        }
        if !forgotten.is_empty() {
            session.partitions.shrink_to_fit();
        }
        self.partitions = others + session.partitions.len();
        Ok(session)
    }

    /// Ends a session, and returns the connection that opened it.
    pub fn close(&mut self, key: &SessionKey) -> Option<ConnectionId> {
        let session = self.sessions.remove(key)?;
        self.partitions -= session.partitions.len();
        Some(session.connection)
    }

    /// The sessions that a connection has opened.
    pub fn of_connection(&self, connection: ConnectionId) -> Vec<SessionKey> {
        let opened = self.sessions.iter().filter(|(_, session)| session.connection == connection);
        opened.map(|(key, _)| key.clone()).collect()
    }
}

fn fits(own: usize, others: usize) -> bool {
    own <= MAX_SESSION_PARTITIONS && own + others <= MAX_PARTITIONS
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use ErrorCode::{InvalidShareSessionEpoch, ShareSessionLimitReached, ShareSessionNotFound};

    use super::*;

    fn key(group: &str, member: &str) -> SessionKey {
        SessionKey { group_id: group.into(), member_id: member.into() }
    }

    fn ids(indexes: impl IntoIterator<Item = i32>) -> Vec<PartitionId> {
        indexes.into_iter().map(|index| (TopicId::nil(), index)).collect()
    }

    #[test]
    fn epochs_count_up_and_partitions_take_turns() {
        let (mut sessions, a) = (Sessions::default(), key("g", "a"));
        assert_eq!(sessions.advance(&a, 1, &[], &[]).unwrap_err(), ShareSessionNotFound);
        assert_eq!(sessions.advance(&a, FINAL_EPOCH, &[], &[]).unwrap_err(), ShareSessionNotFound);
        assert_eq!(sessions.open(&a, 7, &ids([0, 1]), 1).unwrap().partitions(0), ids([0, 1]));
        for wrong in [0, 2, -2] {
            let refused = sessions.advance(&a, wrong, &[], &[]).unwrap_err();
            assert_eq!(refused, InvalidShareSessionEpoch);
        }
        let session = sessions.advance(&a, 1, &ids([2]), &[]).unwrap();
        assert_eq!(session.partitions(1), ids([1, 2, 0]));
        let session = sessions.advance(&a, 2, &[], &ids([0, 1, 9])).unwrap();
        assert_eq!(session.partitions(2), ids([2]));
        assert_eq!(next_epoch(i32::MAX), 1);
        assert_eq!((sessions.close(&a), sessions.partitions), (Some(7), 0));
    }

    #[test]
    fn idle_partitions_are_reported_when_added_and_after_an_error() {
        let (mut sessions, a) = (Sessions::default(), key("g", "a"));
        sessions.open(&a, 7, &ids([0]), 1).unwrap();
        sessions.advance(&a, 1, &ids([0, 1]), &[]).unwrap();
        let session = sessions.get_mut(&a).unwrap();
        let mut report =
            |index, records, error| session.report((TopicId::nil(), index), records, error);
        assert!(!report(0, false, false) && report(0, true, false));
        assert!(report(1, false, false) && !report(1, false, false));
        assert!(report(1, false, true) && report(1, false, false) && !report(1, false, false));
    }

    #[test]
    fn sessions_and_their_partitions_are_limited() {
        let (mut sessions, a, b) = (Sessions::default(), key("g", "a"), key("h", "b"));
        sessions.open(&a, 1, &ids(0..50_000), 1).unwrap();
        assert_eq!(sessions.advance(&a, 1, &ids([-1]), &[]).unwrap_err(), ShareSessionLimitReached);
        assert_eq!(sessions.open(&b, 2, &[], 1).unwrap_err(), ShareSessionLimitReached);
        // The member's own session is replaced, and no longer ends with the old connection.
        sessions.open(&a, 3, &[], 1).unwrap();
        assert_eq!(
            (sessions.of_connection(1), sessions.of_connection(3)),
            (vec![], vec![a.clone()])
        );
        assert!(sessions.has_group(&a.group_id) && !sessions.has_group(&"f".into()));
        assert_eq!(sessions.partitions, 0);
    }
}
