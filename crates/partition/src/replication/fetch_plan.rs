//! Which partitions a broker fetches from one leader, and what the next request contains. `[P]`
//!
//! Requests use a fetch session (KIP-227): after the first one they name only partitions whose
//! position has changed, so a request about one of ten thousand partitions is small. After an error
//! the next request names all partitions and replaces the session.
//!
//! A partition that fails is left out for a while, with a pause that doubles each time. Most errors
//! are due to metadata that have not reached the leader yet, and pass within milliseconds.
//!
//! A leader that does not know a topic yet says so only when the request's wait is over, as long as
//! it knows other partitions of the session. And a partition cannot be added while a request waits.
//! So requests wait only briefly when they retry a partition, and for a moment after one was added:
//! new partitions seldom come alone. Only the other requests are given up for a new partition, so
//! never two in a row: a slow response arrives, however often partitions come.

use std::time::Duration;

use ottla_types::{SortedMap, SortedSet, TopicId};

use crate::Position;

/// "No session" on the wire.
const NO_SESSION: i32 = 0;
/// The epoch of a request that opens a session, and closes the one whose id it has.
const OPENING: i32 = 0;
/// The first pause after an error.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
/// The wait of a request at the leader while partitions come.
const BRIEF_WAIT: Duration = Duration::from_millis(4);
/// For how long more partitions are expected after a new one.
const UNSETTLED: Duration = Duration::from_millis(100);

/// A partition, as requests name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's number.
    pub partition: i32,
}

/// The next request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchContents {
    /// Id of the session; 0 for none yet.
    pub session_id: i32,
    /// Epoch of the session; 0 to open one.
    pub session_epoch: i32,
    /// Partitions that the session does not know, or with another position.
    pub partitions: Vec<(PartitionId, Position)>,
    /// Partitions that the session must forget.
    pub forgotten: Vec<PartitionId>,
    /// The leader must respond within this time, if that is shorter than the configured one.
    pub max_wait: Duration,
}

impl FetchContents {
    /// True if the leader responds at once, so that a new connection would bring nothing sooner.
    pub fn is_brief(&self) -> bool {
        self.max_wait <= BRIEF_WAIT
    }
}

/// A partition of the plan.
#[derive(Debug)]
struct Followed {
    position: Position,
    status: Status,
    /// Errors since the last success.
    errors: u32,
    /// The session has it.
    is_known: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Active,
    /// Left out until then.
    Paused(Duration),
    /// Left out until it is followed again.
    Failed,
}

/// The partitions that are fetched from one leader.
#[derive(Debug)]
pub struct FetchPlan {
    partitions: SortedMap<PartitionId, Followed>,
    /// Paused partitions by the end of their pause.
    paused: SortedSet<(Duration, PartitionId)>,
    /// Active partitions whose position the session does not have.
    changed: SortedSet<PartitionId>,
    forgotten: SortedSet<PartitionId>,
    active: usize,
    session_id: i32,
    session_epoch: i32,
    longest_pause: Duration,
    /// A partition was added since the last request.
    has_grown: bool,
    unsettled_until: Duration,
}

impl FetchPlan {
    /// A plan without partitions. Pauses are at most `replica.fetch.backoff.ms`.
    pub fn new(longest_pause: Duration) -> Self {
        Self {
            partitions: SortedMap::new(),
            paused: SortedSet::new(),
            changed: SortedSet::new(),
            forgotten: SortedSet::new(),
            active: 0,
            session_id: NO_SESSION,
            session_epoch: OPENING,
            longest_pause,
            has_grown: false,
            unsettled_until: Duration::ZERO,
        }
    }

    /// Adds a partition, or continues elsewhere with one that may have failed.
    pub fn follow(&mut self, id: PartitionId, position: Position) {
        self.set_status(id, Status::Failed);
        let followed = self.partitions.entry(id).or_insert(Followed {
            position,
            status: Status::Failed,
            errors: 0,
            is_known: false,
        });
        (followed.position, followed.errors) = (position, 0);
        self.has_grown = true;
        self.set_status(id, Status::Active);
    }

    /// Removes a partition.
    pub fn leave(&mut self, id: PartitionId) {
        self.set_status(id, Status::Failed);
        self.partitions.remove(&id);
    }

    /// The position that the last request had for a partition; `None` if it is not fetched now.
    pub fn position(&self, id: PartitionId) -> Option<Position> {
        let followed = self.partitions.get(&id)?;
        (followed.status == Status::Active).then_some(followed.position)
    }

    /// A partition was fetched, and continues at `position`.
    pub fn advance(&mut self, id: PartitionId, position: Position) {
        let Some(followed) = self.partitions.get_mut(&id) else { return };
        followed.errors = 0;
        if followed.position != position {
            followed.position = position;
            if followed.status == Status::Active {
                self.changed.insert(id);
            }
        }
    }

    /// Leaves a partition out for a while after an error.
    pub fn pause(&mut self, id: PartitionId, now: Duration) {
        let Some(followed) = self.partitions.get_mut(&id) else { return };
        let pause = pause_after(followed.errors, self.longest_pause);
        followed.errors += 1;
        self.set_status(id, Status::Paused(now.saturating_add(pause)));
    }

    /// True if a partition has failed more often than late metadata explain.
    pub fn keeps_failing(&self, id: PartitionId) -> bool {
        let next_pause = |it: &Followed| pause_after(it.errors, Duration::MAX);
        self.partitions.get(&id).is_some_and(|it| next_pause(it) >= UNSETTLED)
    }

    /// Leaves a partition out at least until then, although it has no error.
    pub fn wait(&mut self, id: PartitionId, until: Duration) {
        match self.partitions.get(&id).map(|followed| followed.status) {
            Some(Status::Active) => self.set_status(id, Status::Paused(until)),
            Some(Status::Paused(end)) => self.set_status(id, Status::Paused(until.max(end))),
            Some(Status::Failed) | None => {}
        }
    }

    /// Leaves a partition out until it is followed again.
    pub fn fail(&mut self, id: PartitionId) {
        self.set_status(id, Status::Failed);
    }

    /// The request to send now; `None` if there is nothing to fetch before [`Self::next_retry`].
    /// Tell [`Self::answered`] or [`Self::lost`] what became of it.
    pub fn next_request(&mut self, now: Duration) -> Option<FetchContents> {
        let mut is_retry = false;
        while let Some(&(until, id)) = self.paused.first()
            && until <= now
        {
            self.set_status(id, Status::Active);
            is_retry |= self.partitions.get(&id).is_some_and(|followed| followed.errors > 0);
        }
        if self.active == 0 {
            return None;
        }
        if std::mem::take(&mut self.has_grown) {
            self.unsettled_until = now + UNSETTLED;
        }
        // A paused partition must not wait for idle ones when it is due.
        let mut max_wait = self.next_retry().map_or(Duration::MAX, |due| due.saturating_sub(now));
        if is_retry || now < self.unsettled_until {
            max_wait = max_wait.min(BRIEF_WAIT);
        }
        let changed = std::mem::take(&mut self.changed);
        let forgotten = std::mem::take(&mut self.forgotten);
        let mut partitions = Vec::new();
        if self.session_epoch == OPENING {
            for (id, followed) in &mut self.partitions {
                followed.is_known = followed.status == Status::Active;
                partitions.extend(followed.is_known.then_some((*id, followed.position)));
            }
        } else {
            for id in changed {
                let Some(followed) = self.partitions.get_mut(&id) else { continue };
                followed.is_known = true;
                partitions.push((id, followed.position));
            }
        }
        let forgotten =
            if self.session_epoch == OPENING { Vec::new() } else { Vec::from_iter(forgotten) };
        let Self { session_id, session_epoch, .. } = *self;
        Some(FetchContents { session_id, session_epoch, partitions, forgotten, max_wait })
    }

    /// When the next paused partition continues.
    pub fn next_retry(&self) -> Option<Duration> {
        self.paused.first().map(|(until, _)| *until)
    }

    /// The leader has answered the last request with this session id.
    pub fn answered(&mut self, session_id: i32) {
        if self.session_epoch == OPENING {
            self.session_id = session_id;
        } else if session_id != self.session_id {
            // The leader has closed the session.
            self.start_over();
            return;
        }
        self.session_epoch = match self.session_id {
            NO_SESSION => OPENING,
            _ => self.session_epoch.checked_add(1).unwrap_or(1),
        };
    }

    /// It is unknown what became of the last request, or its session no longer exists. The next one
    /// names all partitions.
    pub fn lost(&mut self) {
        self.session_epoch = OPENING;
    }

    /// Starts without a session, at a leader that does not know the present one.
    pub fn start_over(&mut self) {
        (self.session_id, self.session_epoch) = (NO_SESSION, OPENING);
    }

    fn set_status(&mut self, id: PartitionId, status: Status) {
        let Some(followed) = self.partitions.get_mut(&id) else { return };
        match std::mem::replace(&mut followed.status, status) {
            Status::Active => self.active -= 1,
            Status::Paused(until) => drop(self.paused.remove(&(until, id))),
            Status::Failed => {}
        }
        if status == Status::Active {
            self.active += 1;
            self.changed.insert(id);
            followed.is_known |= self.forgotten.remove(&id);
            return;
        }
        if let Status::Paused(until) = status {
            self.paused.insert((until, id));
        }
        self.changed.remove(&id);
        if std::mem::take(&mut followed.is_known) {
            self.forgotten.insert(id);
        }
    }
}

/// The pause after the error that follows `errors` others.
pub fn pause_after(errors: u32, longest: Duration) -> Duration {
    FIRST_PAUSE.saturating_mul(1 << errors.min(20)).min(longest)
}

#[cfg(test)]
mod tests {
    use ottla_types::{LeaderEpoch, Offset};

    use super::*;

    fn id(partition: i32) -> PartitionId {
        PartitionId { topic_id: TopicId::from_u128(7), partition }
    }

    fn at(offset: i64) -> Position {
        Position {
            fetch_offset: Offset(offset),
            current_leader_epoch: LeaderEpoch(1),
            last_fetched_epoch: LeaderEpoch(1),
            log_start: Offset(0),
        }
    }

    fn plan(partitions: i32) -> FetchPlan {
        let mut plan = FetchPlan::new(Duration::from_secs(1));
        (0..partitions).for_each(|partition| plan.follow(id(partition), at(0)));
        plan
    }

    /// Session, partitions with their offsets, and forgotten partitions of the next request.
    type Request = ((i32, i32), Vec<(i32, i64)>, Vec<i32>);

    fn next(plan: &mut FetchPlan, millis: u64) -> Option<Request> {
        let contents = plan.next_request(Duration::from_millis(millis))?;
        let partitions = contents.partitions.iter();
        let partitions = partitions.map(|(id, at)| (id.partition, at.fetch_offset.0)).collect();
        let forgotten = contents.forgotten.iter().map(|id| id.partition).collect();
        Some(((contents.session_id, contents.session_epoch), partitions, forgotten))
    }

    #[test]
    fn a_session_is_told_only_what_has_changed() {
        let mut plan = plan(3);
        assert_eq!(next(&mut plan, 0), Some(((0, 0), vec![(0, 0), (1, 0), (2, 0)], vec![])));
        plan.answered(55);
        plan.advance(id(1), at(8));
        plan.advance(id(2), at(0));
        assert_eq!(next(&mut plan, 0), Some(((55, 1), vec![(1, 8)], vec![])));
        plan.answered(55);
        plan.leave(id(0));
        plan.leave(id(1));
        plan.follow(id(1), at(9));
        assert_eq!(next(&mut plan, 0), Some(((55, 2), vec![(1, 9)], vec![0])));
        plan.answered(55);
        assert_eq!(next(&mut plan, 0), Some(((55, 3), vec![], vec![])));
    }

    #[test]
    fn a_lost_request_replaces_the_session() {
        let mut plan = plan(2);
        next(&mut plan, 0);
        plan.answered(55);
        plan.leave(id(0));
        next(&mut plan, 0);
        plan.lost();
        assert_eq!(next(&mut plan, 0), Some(((55, 0), vec![(1, 0)], vec![])));
        plan.answered(56);
        assert_eq!(next(&mut plan, 0), Some(((56, 1), vec![], vec![])));
        plan.answered(0);
        assert_eq!(next(&mut plan, 0), Some(((0, 0), vec![(1, 0)], vec![])));
    }

    #[test]
    fn without_a_session_each_request_has_all_partitions() {
        let mut plan = plan(2);
        for _ in 0..3 {
            assert_eq!(next(&mut plan, 0), Some(((0, 0), vec![(0, 0), (1, 0)], vec![])));
            plan.answered(0);
        }
    }

    #[test]
    fn a_partition_with_errors_pauses_longer_each_time() {
        let mut plan = plan(2);
        next(&mut plan, 0);
        plan.answered(55);
        plan.pause(id(0), Duration::ZERO);
        assert_eq!(plan.position(id(0)), None);
        assert_eq!(plan.next_retry(), Some(Duration::from_millis(2)));
        assert_eq!(next(&mut plan, 1), Some(((55, 1), vec![], vec![0])));
        assert_eq!(next(&mut plan, 2), Some(((55, 1), vec![(0, 0)], vec![])));
        plan.pause(id(0), Duration::ZERO);
        assert_eq!(plan.next_retry(), Some(Duration::from_millis(4)));
        plan.follow(id(0), at(3));
        assert_eq!((plan.next_retry(), plan.position(id(0))), (None, Some(at(3))));
        assert_eq!(pause_after(100, Duration::from_secs(1)), Duration::from_secs(1));
    }

    #[test]
    fn requests_wait_briefly_only_after_a_new_partition_and_for_a_retry() {
        let millis = Duration::from_millis;
        let mut plan = plan(2);
        let waits = |plan: &mut FetchPlan, times: [u64; 3]| {
            times.map(|now| plan.next_request(millis(now)).unwrap().max_wait)
        };
        assert_eq!(waits(&mut plan, [0, 99, 100]), [BRIEF_WAIT, BRIEF_WAIT, Duration::MAX]);
        plan.pause(id(0), millis(200));
        assert_eq!(waits(&mut plan, [201, 202, 203]), [millis(1), BRIEF_WAIT, Duration::MAX]);
        plan.wait(id(1), millis(400));
        assert_eq!(waits(&mut plan, [300, 400, 401]), [millis(100), Duration::MAX, Duration::MAX]);
        plan.follow(id(2), at(0));
        assert_eq!(waits(&mut plan, [500, 599, 600]), [BRIEF_WAIT, BRIEF_WAIT, Duration::MAX]);
    }

    #[test]
    fn a_failed_partition_waits_for_new_metadata() {
        let mut plan = plan(1);
        plan.fail(id(0));
        plan.advance(id(0), at(1));
        assert_eq!((next(&mut plan, 1 << 40), plan.next_retry()), (None, None));
        plan.follow(id(0), at(2));
        assert_eq!(next(&mut plan, 0), Some(((0, 0), vec![(0, 2)], vec![])));
    }
}
