//! The role of a follower: fetches, truncates what the leader does not have, and confirms records.
//! `[P]`

use std::time::Duration;

use ottla_types::{BrokerId, Offset};

use super::{Fault, FetchRequest, Found, Node, Output, Request, Role, Turn};
use crate::raft::{ReplicaKey, SnapshotId};

/// The state of a follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Follower {
    /// When it considers the leader lost.
    pub(super) deadline: Duration,
    /// Its log is being changed. It confirms nothing until the change is durable.
    pub(super) is_writing: bool,
    has_fetched: bool,
    /// The high watermark in the leader's last response.
    leaders_high_watermark: Offset,
    /// The snapshot that is being copied, and the number of bytes received.
    snapshot: Option<(SnapshotId, u64)>,
}

impl Follower {
    pub(super) fn new(deadline: Duration) -> Self {
        Self {
            deadline,
            is_writing: false,
            has_fetched: false,
            leaders_high_watermark: Offset::NONE,
            snapshot: None,
        }
    }

    /// True if this leader has responded.
    pub fn has_fetched(&self) -> bool {
        self.has_fetched
    }
}

impl Node {
    /// Requests the next records, or the next part of a snapshot.
    pub(super) fn next_fetch(&self, log: &dyn super::LogView) -> Request {
        debug_assert!(
            !matches!(self.role, Role::Follower(Follower { is_writing: true, .. })),
            "a fetch confirms the log, so that is durable first"
        );
        if let Role::Follower(Follower { snapshot: Some((id, position)), .. }) = self.role {
            return Request::FetchSnapshot { replica: self.me, epoch: self.epoch, id, position };
        }
        Request::Fetch(FetchRequest {
            replica: self.me,
            epoch: self.epoch,
            offset: log.end(),
            last_epoch: log.last_epoch(),
            high_watermark: self.high_watermark,
            max_wait: self.timeouts.fetch_wait,
        })
    }

    pub(super) fn fetched(&mut self, high_watermark: Offset, found: Found, turn: &mut Turn<'_>) {
        let (deadline, committed) = (turn.now + self.timeouts.fetch, self.high_watermark);
        let Role::Follower(follower) = &mut self.role else { return };
        (follower.deadline, follower.has_fetched) = (deadline, true);
        self.leaders_high_watermark = self.leaders_high_watermark.max(high_watermark);
        // While the logs differ, the leader's offsets do not apply to this log.
        let is_same_log = matches!(found, Found::Nothing | Found::Records(_));
        follower.leaders_high_watermark = if is_same_log { high_watermark } else { Offset::NONE };
        // While they differ, it may also count records that this node has confirmed and lost.
        if let Some(repair) = self.repair.as_mut().filter(|_| is_same_log) {
            repair.target = repair.target.max(high_watermark);
        }
        match found {
            Found::Nothing => self.follow_high_watermark(turn),
            Found::Records(_) => {
                follower.is_writing = true;
                turn.out.push(Output::Append);
            }
            Found::Diverging { epoch, end } => {
                let (own_epoch, own_end) = turn.log.end_of(epoch);
                // If this log does not have that epoch, the next fetch sends an earlier one.
                let end = if own_epoch == epoch { own_end.min(end) } else { own_end };
                if end < committed {
                    return turn
                        .out
                        .push(Output::Fail(Fault::CommittedTruncated { end, committed }));
                }
                follower.is_writing = true;
                turn.out.push(Output::Truncate(end));
            }
            Found::Snapshot(id) => follower.snapshot = Some((id, 0)),
        }
    }

    /// Adds a part of the snapshot: its position, its length, and the size of the snapshot.
    pub(super) fn fetched_snapshot(
        &mut self,
        id: SnapshotId,
        (position, len, size): (u64, u64, u64),
        turn: &mut Turn<'_>,
    ) {
        let deadline = turn.now + self.timeouts.fetch;
        let Role::Follower(follower) = &mut self.role else { return };
        follower.deadline = deadline;
        let Some((wanted, had)) = &mut follower.snapshot else { return };
        if *wanted != id || *had != position || len == 0 {
            // Restart with a fetch, whose response has the id of the snapshot to copy.
            follower.snapshot = None;
            return;
        }
        *had += len;
        turn.out.push(Output::AppendSnapshot(id, position));
        if *had >= size {
            (follower.snapshot, follower.is_writing) = (None, true);
            follower.leaders_high_watermark = id.end_offset;
            turn.out.push(Output::InstallSnapshot(id));
        }
    }

    /// The leader no longer has the snapshot. The response to the next fetch has the id of another.
    pub(super) fn forget_snapshot(&mut self) {
        if let Role::Follower(follower) = &mut self.role {
            follower.snapshot = None;
        }
    }

    /// The copy of the snapshot is damaged. The next fetch leads to another one.
    pub(super) fn snapshot_refused(&mut self) {
        if let Role::Follower(follower) = &mut self.role {
            follower.is_writing = false;
            follower.leaders_high_watermark = Offset::NONE;
        }
    }

    /// The follower's log is durable in its current state.
    pub(super) fn follower_synced(&mut self, turn: &mut Turn<'_>) {
        if let Role::Follower(follower) = &mut self.role {
            follower.is_writing = false;
            self.follow_high_watermark(turn);
        }
    }

    fn follow_high_watermark(&mut self, turn: &mut Turn<'_>) {
        let Role::Follower(follower) = &self.role else { return };
        let committed = follower.leaders_high_watermark.min(turn.log.end());
        if (Offset::ZERO..=committed).contains(&self.leaders_high_watermark)
            && self.recovery.take().is_some()
        {
            self.persist(turn);
        }
        self.repair.take_if(|repair| (Offset::ZERO..=committed).contains(&repair.target));
        self.commit(committed, turn);
    }

    pub(super) fn commit(&mut self, offset: Offset, turn: &mut Turn<'_>) {
        debug_assert!(offset <= turn.log.end(), "a node commits only what it has, not {offset}");
        if offset > self.high_watermark {
            self.high_watermark = offset;
            turn.out.push(Output::Committed(offset));
        }
    }

    /// The process of the leader has ended. The followers, which notice that at the same time, become
    /// candidates one after another, and do not wait for the leader's return before they vote.
    pub(super) fn leader_lost(&mut self, node: BrokerId, turn: &Turn<'_>) {
        if let Role::Follower(follower) = &mut self.role
            && self.leader == Some(node)
        {
            follower.has_fetched = false;
            let others = turn.log.voters().iter().map(|voter| voter.key.id);
            let before = others.filter(|id| *id != node && *id < self.me.id).count();
            // The first one waits a moment, too, so that the others have noticed it.
            let turns = u32::try_from(1 + 4 * before).unwrap_or(u32::MAX);
            let wait = self.timeouts.election / 100 * turns;
            follower.deadline = follower.deadline.min(turn.now + wait);
        }
    }

    /// The leader stops. The successors become candidates one after another. The first, which has
    /// the longest log, does so immediately.
    pub(super) fn leader_ended(&mut self, successors: &[ReplicaKey], turn: &mut Turn<'_>) {
        let longest = self.timeouts.election_backoff;
        let position = successors.iter().position(|successor| successor.id == self.me.id);
        let wait = match position {
            Some(0) => Duration::ZERO,
            Some(position) => {
                let after = u32::try_from(successors.len() - position).unwrap_or(u32::MAX);
                longest / (1 << after.min(16))
            }
            None => longest,
        };
        if let Role::Follower(follower) = &mut self.role {
            (follower.deadline, follower.has_fetched) = (turn.now + wait, false);
        }
    }
}
