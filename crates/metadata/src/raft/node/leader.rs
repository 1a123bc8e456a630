//! The role of a leader: tracks the offsets of other replicas, advances the high watermark, and
//! checks that a majority is connected. `[P]`

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::{BrokerId, LeaderEpoch, Offset, Sort as _, SortedMap};

use super::{Body, FetchRequest, Found, LogView, Node, Request, Role, Ticket, Timeouts, Turn};
use crate::raft::quorum::majority_end;
use crate::raft::{ReplicaKey, SnapshotId, Voter};

/// Maximum number of replicas that a leader tracks; more than any cluster has.
const MOST_REPLICAS: usize = 10_000;

/// After this time without a fetch, a replica that is no voter is forgotten.
const OBSERVER_TIMEOUT: Duration = Duration::from_secs(300);

/// The state of a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// End of the log when the epoch began.
    epoch_start: Offset,
    since: Duration,
    /// Time of the last periodic check.
    looked: Duration,
    /// End of the durable part of its log.
    synced: Offset,
    /// All records before it are committed; `None` until a record of this epoch is.
    high_watermark: Option<Offset>,
    replicas: SortedMap<ReplicaKey, Progress>,
    /// When each voter was last informed about this leader.
    told: SortedMap<BrokerId, Duration>,
    /// Fetches that wait for new records.
    waiting: SortedMap<ReplicaKey, Waiting>,
}

/// The progress of another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// End of the durable part of its log.
    pub log_end: Offset,
    /// Time of its last fetch.
    pub fetched: Duration,
    /// The last time at which it had all records of the leader.
    pub caught_up: Option<Duration>,
    /// End of the leader's log at its last fetch.
    leader_end: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Waiting {
    ticket: Ticket,
    request: FetchRequest,
    deadline: Duration,
}

impl Leader {
    /// Begins to lead; the log ends at `epoch_start` and is durable.
    pub(super) fn new(epoch_start: Offset, since: Duration) -> Self {
        let (replicas, told, waiting) = <_>::default();
        let synced = epoch_start;
        let looked = since;
        Self { epoch_start, since, looked, synced, high_watermark: None, replicas, told, waiting }
    }

    pub(super) fn into_waiting(self) -> impl Iterator<Item = Ticket> {
        self.waiting.into_values().map(|waiting| waiting.ticket)
    }

    pub(super) fn next_tick(&self, timeouts: &Timeouts) -> Duration {
        let waiting = self.waiting.values().map(|waiting| waiting.deadline);
        waiting.fold(self.looked + timeouts.fetch / 4, Duration::min)
    }

    /// End of the durable part of its log.
    pub fn synced(&self) -> Offset {
        self.synced
    }

    /// The progress of a voter. A replica with another directory id than the voter is another
    /// replica, because it has lost its log.
    pub fn progress(&self, voter: &Voter) -> Option<Progress> {
        let of_id = self.replicas.iter().filter(|(key, _)| key.id == voter.key.id);
        let directory = voter.key.directory;
        let same = of_id.filter(|(key, _)| directory.is_none() || key.directory == directory);
        same.map(|(_, progress)| *progress).max_by_key(|progress| progress.fetched)
    }

    /// The offset up to which a majority of the voters has the log durably.
    fn majority_end(&self, me: ReplicaKey, log: &dyn LogView) -> Option<Offset> {
        let end = |voter: &Voter| match voter.key.id == me.id {
            true => self.synced,
            false => self.progress(voter).map_or(Offset::NONE, |progress| progress.log_end),
        };
        majority_end(log.voters().iter().map(end).collect())
    }

    /// Time since which no majority has fetched.
    fn last_contact(&self, me: ReplicaKey, now: Duration, log: &dyn LogView) -> Duration {
        let fetched = |voter: &Voter| match voter.key.id == me.id {
            true => now,
            false => self.progress(voter).map_or(self.since, |progress| progress.fetched),
        };
        let mut times: Vec<_> = log.voters().iter().map(fetched).collect();
        times.order_by(|a, b| b.cmp(a));
        times.get(times.len() / 2).copied().unwrap_or(now)
    }

    /// The replicas that fetch from this leader.
    pub fn replicas(&self) -> impl Iterator<Item = (ReplicaKey, Progress)> {
        self.replicas.iter().map(|(key, progress)| (*key, *progress))
    }

    fn note(
        &mut self,
        replica: ReplicaKey,
        log_end: Option<Offset>,
        leader_end: Offset,
        now: Duration,
    ) {
        let known = self.replicas.get(&replica).copied();
        if replica.id.0 < 0 || (known.is_none() && self.replicas.len() >= MOST_REPLICAS) {
            return;
        }
        // The end can decrease: a follower that crashed may have lost its last records.
        let log_end = log_end.or_else(|| known.map(|known| known.log_end)).unwrap_or(Offset::NONE);
        let before = known.and_then(|known| known.caught_up);
        let caught_up = match known {
            _ if log_end >= leader_end => Some(now),
            // It has what the leader had at its previous fetch.
            Some(known) if log_end >= known.leader_end => before.max(Some(known.fetched)),
            _ => before,
        };
        self.replicas.insert(replica, Progress { log_end, fetched: now, caught_up, leader_end });
    }
}

impl Node {
    /// Performs the periodic work of a leader.
    pub(super) fn lead_on(&mut self, turn: &mut Turn<'_>) {
        let Role::Leader(leader) = &mut self.role else { return };
        leader.looked = turn.now;
        leader.replicas.retain(|key, progress| {
            turn.now < progress.fetched + OBSERVER_TIMEOUT || turn.log.voters().contains(*key)
        });
        let is_over = |waiting: &Waiting| turn.now >= waiting.deadline;
        let over = leader.waiting.take_where(|_, waiting| is_over(waiting));
        let last_contact = leader.last_contact(self.me, turn.now, turn.log);
        for (_, waiting) in over {
            self.respond_fetch(waiting.ticket, Found::Nothing, turn);
        }
        if turn.now >= last_contact + self.timeouts.check_quorum() {
            self.step_down(turn);
        }
    }

    /// Ends leadership and sends the successors to the voters.
    pub(super) fn resign(&mut self, turn: &mut Turn<'_>) {
        let Role::Leader(leader) = &self.role else { return };
        let voters = turn.log.voters().iter().filter(|voter| voter.key.id != self.me.id);
        let end = |voter: &&Voter| leader.progress(voter).map(|progress| progress.log_end);
        let mut voters: Vec<_> = voters.collect();
        voters.order_by_key(|voter| std::cmp::Reverse(end(voter)));
        let successors: Vec<_> = voters.iter().map(|voter| voter.key).collect();
        let (me, epoch) = (self.me.id, self.epoch);
        self.step_down(turn);
        for successor in &successors {
            let successors = successors.clone();
            self.send(successor.id, Request::EndEpoch { leader: me, epoch, successors }, turn);
        }
    }

    fn step_down(&mut self, turn: &mut Turn<'_>) {
        let deadline = turn.election_deadline(&self.timeouts);
        self.enter(Role::Resigned { deadline }, turn);
    }

    /// Informs voters that do not fetch about this leader, because they may have missed its first
    /// message.
    pub(super) fn send_begin_epochs(&mut self, turn: &mut Turn<'_>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let patience = self.timeouts.fetch / 2;
        let mut silent = Vec::new();
        for voter in turn.log.voters().iter().filter(|voter| voter.key.id != self.me.id) {
            let fetched = leader.progress(voter).map(|progress| progress.fetched);
            let heard = fetched.max(leader.told.get(&voter.key.id).copied());
            if heard.is_none_or(|heard| turn.now >= heard + patience) {
                leader.told.insert(voter.key.id, turn.now);
                silent.push(voter.key);
            }
        }
        for voter in silent {
            let request = Request::BeginEpoch { leader: self.me.id, epoch: self.epoch, voter };
            self.send(voter.id, request, turn);
        }
    }

    // ── fetches of others ───────────────────────────────────────────────────

    /// Answers a Fetch, or keeps it until there are new records.
    pub(super) fn fetch_requested(
        &mut self,
        ticket: Ticket,
        request: FetchRequest,
        turn: &mut Turn<'_>,
    ) -> Option<Result<Body, ErrorCode>> {
        let FetchRequest { replica, offset, last_epoch, .. } = request;
        if offset.0 < 0 || last_epoch.0 < 0 || last_epoch > request.epoch {
            return Some(Err(ErrorCode::InvalidRequest));
        }
        if let Err(error) = self.check_leading(request.epoch) {
            return Some(Err(error));
        }
        let found = find(turn.log, offset, last_epoch);
        let Role::Leader(leader) = &mut self.role else { return None };
        let is_valid = matches!(found, Found::Nothing | Found::Records(_));
        leader.note(replica, is_valid.then_some(offset), turn.log.end(), turn.now);
        let superseded = leader.waiting.remove(&replica);
        if let Some(superseded) = superseded {
            self.respond_fetch(superseded.ticket, Found::Nothing, turn);
        }
        self.advance(turn);
        let Role::Leader(leader) = &mut self.role else {
            return Some(Err(ErrorCode::NotLeaderOrFollower));
        };
        let is_news = leader.high_watermark.is_some_and(|known| known > request.high_watermark);
        if found != Found::Nothing || is_news || request.max_wait.is_zero() {
            self.respond_fetch(ticket, found, turn);
        } else {
            let deadline = turn.now + request.max_wait;
            leader.waiting.insert(replica, Waiting { ticket, request, deadline });
        }
        None
    }

    /// Answers a FetchSnapshot. The caller adds the bytes and their number.
    pub(super) fn snapshot_requested(
        &mut self,
        replica: ReplicaKey,
        epoch: LeaderEpoch,
        id: SnapshotId,
        position: u64,
        turn: &mut Turn<'_>,
    ) -> Result<Body, ErrorCode> {
        self.check_leading(epoch)?;
        let Role::Leader(leader) = &mut self.role else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        leader.note(replica, None, turn.log.end(), turn.now);
        if turn.log.snapshot() != Some(id) {
            return Err(ErrorCode::SnapshotNotFound);
        }
        Ok(Body::Snapshot { id, position, len: 0, size: 0 })
    }

    fn check_leading(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        if epoch < self.epoch {
            Err(ErrorCode::FencedLeaderEpoch)
        } else if epoch > self.epoch {
            Err(ErrorCode::UnknownLeaderEpoch)
        } else if !matches!(self.role, Role::Leader(_)) {
            Err(ErrorCode::NotLeaderOrFollower)
        } else {
            Ok(())
        }
    }

    fn respond_fetch(&self, ticket: Ticket, found: Found, turn: &mut Turn<'_>) {
        let high_watermark = match &self.role {
            Role::Leader(leader) => leader.high_watermark.unwrap_or(Offset::NONE),
            _ => Offset::NONE,
        };
        self.respond(ticket, Ok(Body::Fetch { high_watermark, found }), turn);
    }

    // ── what is committed ───────────────────────────────────────────────────

    /// The log has grown: answers waiting fetches.
    pub(super) fn appended(&mut self, turn: &mut Turn<'_>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let end = turn.log.end();
        let is_behind = |waiting: &Waiting| waiting.request.offset < end;
        let behind = leader.waiting.take_where(|_, waiting| is_behind(waiting));
        for (_, Waiting { ticket, request, .. }) in behind {
            self.respond_fetch(ticket, Found::Records(request.offset), turn);
        }
    }

    pub(super) fn synced(&mut self, end: Offset, turn: &mut Turn<'_>) {
        match &mut self.role {
            Role::Leader(leader) => {
                leader.synced = leader.synced.max(end);
                self.advance(turn);
            }
            _ => self.follower_synced(turn),
        }
    }

    /// Advances the high watermark to the offset that a majority has. Records of earlier epochs are
    /// committed only together with a record of this epoch (figure 8 of the Raft paper). The high
    /// watermark never decreases.
    fn advance(&mut self, turn: &mut Turn<'_>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(majority) = leader.majority_end(self.me, turn.log) else { return };
        let is_higher = leader.high_watermark.is_none_or(|known| majority > known);
        if majority <= leader.epoch_start || !is_higher {
            return;
        }
        leader.high_watermark = Some(majority);
        let waiting = std::mem::take(&mut leader.waiting);
        self.commit(majority, turn);
        for Waiting { ticket, request, .. } in waiting.into_values() {
            let found = find(turn.log, request.offset, request.last_epoch);
            self.respond_fetch(ticket, found, turn);
        }
        if !self.is_voter(turn.log) && majority > turn.log.voters_offset() {
            // The leader was removed from the voters, and the removal is committed.
            self.resign(turn);
        }
    }

    /// Checks whether the voters can change: one change at a time, and only after a record of this
    /// epoch is committed.
    pub fn check_may_change_voters(&self, log: &dyn LogView) -> Result<(), VotersFixed> {
        let Role::Leader(leader) = &self.role else { return Err(VotersFixed::NotLeader) };
        let high_watermark = leader.high_watermark.ok_or(VotersFixed::NothingCommitted)?;
        let changed_at = log.voters_offset();
        if high_watermark > changed_at {
            return Ok(());
        }
        Err(VotersFixed::Changing { changed_at, high_watermark })
    }
}

/// Why the voters cannot change now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VotersFixed {
    /// This node does not lead.
    #[error("This node does not lead the metadata quorum")]
    NotLeader,
    /// No record of the leader's epoch is committed, so an earlier change may still become void.
    #[error(
        "Request timed out waiting for leader to establish HWM and fence previous voter changes"
    )]
    NothingCommitted,
    /// The last change is not committed.
    #[error(
        "Request timed out waiting for voters to commit the latest voter change at \
         Optional[{changed_at}] with HWM {high_watermark}"
    )]
    Changing {
        /// Its offset.
        changed_at: Offset,
        /// The high watermark.
        high_watermark: Offset,
    },
}

/// The result for a follower whose log ends at `offset` with a record of `last_epoch`.
fn find(log: &dyn LogView, offset: Offset, last_epoch: LeaderEpoch) -> Found {
    if let Some(snapshot) = log.snapshot() {
        let (start, start_epoch) = (log.start(), log.end_of(LeaderEpoch(-1)).0);
        let lacks_start = offset < start || (offset == start && last_epoch != start_epoch);
        if offset == Offset::ZERO
            || (start > Offset::ZERO && (lacks_start || last_epoch < start_epoch))
        {
            return Found::Snapshot(snapshot);
        }
    }
    if offset > Offset::ZERO {
        let (epoch, end) = log.end_of(last_epoch);
        if epoch != last_epoch || end < offset {
            return Found::Diverging { epoch, end };
        }
    }
    if offset < log.end() { Found::Records(offset) } else { Found::Nothing }
}
