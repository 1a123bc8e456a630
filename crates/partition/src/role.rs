//! The role of a replica, and its changes.
//!
//! ```text
//!            become_leader              become_follower
//!   idle ───────────────► leader ◄──────────────────► follower
//!     └──────────────────────┬────────────────────────────┘
//!                         retire ──► gone
//! ```
//! A change that ends leadership fails all waiting requests, so that their clients look for the new
//! leader at once.

use std::sync::Arc;
use std::time::Duration;

use ottla_storage::log::{Log, LogError};
use ottla_types::{BrokerId, LeaderEpoch, Offset, Timestamp};

use super::byte_marks::ByteMarks;
use super::isr::{IsrAnswer, IsrChange};
use super::remote::Tier;
use super::replicas::{ActiveBrokers, Assignment, Replicas};
use super::replicated_end::ReplicatedEnd;
use super::waiters::{Growth, OffsetWaiters, Watchers};
use super::{Partition, PartitionError};

/// The leadership of a partition according to the metadata log.
#[derive(Clone, Debug)]
pub struct Leadership {
    /// The leader; `None` when the partition has none.
    pub leader: Option<BrokerId>,
    /// Its epoch.
    pub leader_epoch: LeaderEpoch,
    /// Version of the registration. Older ones are ignored.
    pub partition_epoch: i32,
    /// Replicas and ISR.
    pub assignment: Assignment,
    /// `replica.lag.time.max.ms`.
    pub max_lag: Duration,
    /// The leader was elected uncleanly, so committed records may be lost.
    pub is_unclean: bool,
    /// Some leader was elected uncleanly since this replica was last in sync.
    pub missed_unclean_election: bool,
}

/// The state behind a partition's lock.
#[derive(Debug)]
pub(super) struct PartitionState {
    pub(super) log: Log,
    pub(super) role: Role,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) partition_epoch: i32,
    /// The last epoch since this broker's start that is known to have begun with an unclean election.
    pub(super) unclean_epoch: LeaderEpoch,
    /// See [`Leadership::missed_unclean_election`].
    pub(super) missed_unclean_election: bool,
    /// The end of the committed records, as far as this replica knows.
    pub(super) high_watermark: Offset,
    /// It has reached the high watermark of a leader at some time since the start.
    pub(super) has_caught_up: bool,
    /// [`Log::epoch_ahead`] when it last began to lead. A lower epoch would displace that one.
    pub(super) epoch_ahead: Option<LeaderEpoch>,
    /// Its log cannot be compacted before a repair for which the disk is too full, so it must not grow.
    pub(super) waits_for_space: bool,
    /// The time of the last batch that this replica has stamped with LogAppendTime.
    pub(super) last_append_time: Timestamp,
    pub(super) replicated_end: ReplicatedEnd,
    pub(super) tier: Option<Box<Tier>>,
    pub(super) marks: ByteMarks,
    pub(super) watchers: Watchers,
    /// Producers and coordinators that wait for the high watermark.
    pub(super) committed: OffsetWaiters,
    /// DeleteRecords that wait for the low watermark.
    pub(super) deleted: OffsetWaiters,
}

/// The role of this replica.
#[derive(Debug)]
pub(super) enum Role {
    /// Opened; the role is not known yet.
    Idle,
    /// Accepts appends.
    Leader(Replicas),
    /// Fetches from the leader, or waits for one to be elected.
    Follower,
    /// Deleted or moved away; all requests fail.
    Gone,
}

impl PartitionState {
    pub(super) fn new(log: Log) -> Self {
        // From the checkpoint, so that a new leader does not start at 0.
        let high_watermark = log.marks().high_watermark();
        Self {
            log,
            role: Role::Idle,
            leader_epoch: LeaderEpoch::NONE,
            partition_epoch: -1,
            unclean_epoch: LeaderEpoch::NONE,
            missed_unclean_election: false,
            high_watermark,
            has_caught_up: false,
            epoch_ahead: None,
            last_append_time: Timestamp::NONE,
            waits_for_space: false,
            replicated_end: ReplicatedEnd::default(),
            tier: None,
            marks: ByteMarks::default(),
            watchers: Watchers::default(),
            committed: OffsetWaiters::default(),
            deleted: OffsetWaiters::default(),
        }
    }

    /// The leader's state, or an error if this broker is not the leader.
    pub(super) fn leader(&self) -> Result<&Replicas, PartitionError> {
        match &self.role {
            Role::Leader(replicas) => Ok(replicas),
            Role::Gone => Err(PartitionError::Gone),
            Role::Idle | Role::Follower => Err(PartitionError::NotLeaderOrFollower),
        }
    }

    /// The leader's state if it is still the leader of `epoch`.
    pub(super) fn leader_in(&self, epoch: LeaderEpoch) -> Result<&Replicas, PartitionError> {
        let replicas = self.leader()?;
        if self.leader_epoch == epoch {
            Ok(replicas)
        } else {
            Err(PartitionError::NotLeaderOrFollower)
        }
    }

    /// Checks the leader epoch that a client has sent; -1 is always accepted.
    pub(super) fn check_epoch(&self, claimed: LeaderEpoch) -> Result<(), PartitionError> {
        if matches!(self.role, Role::Gone) {
            Err(PartitionError::Gone)
        } else if claimed == LeaderEpoch::NONE || claimed == self.leader_epoch {
            Ok(())
        } else if claimed < self.leader_epoch {
            Err(PartitionError::FencedLeaderEpoch)
        } else {
            Err(PartitionError::UnknownLeaderEpoch)
        }
    }

    /// The last stable offset, which ends what READ_COMMITTED can read. If the first records of an
    /// open transaction have been deleted, it is the log start offset.
    pub(super) fn last_stable(&self) -> Offset {
        match self.log.producers().first_unstable_offset() {
            Some(unstable) => unstable.max(self.log.log_start_offset()).min(self.high_watermark),
            None => self.high_watermark,
        }
    }

    /// Advances the high watermark as far as possible and notifies waiting requests. Call it after
    /// an append (of `appended` bytes) or a follower's progress, with the last stable offset from
    /// before.
    pub(super) fn advance(
        &mut self,
        appended: Option<usize>,
        stable_before: Offset,
        now: Duration,
    ) {
        let end = self.log.log_end_offset();
        if let Some(bytes) = appended {
            self.marks.appended(end, bytes);
        }
        let Role::Leader(replicas) = &mut self.role else { return };
        let before = self.high_watermark;
        let min_in_sync = min_in_sync(&self.log);
        // Records that must be synced first do not count before.
        let held = self.log.acknowledgeable_end().max(before);
        if let Some(high_watermark) = replicas.advance(held, min_in_sync, now) {
            self.high_watermark = high_watermark;
            self.log.high_watermark_advanced(high_watermark);
            self.committed.reached(high_watermark);
        }
        self.wake_waiters(appended, before, stable_before);
    }

    pub(super) fn wake_waiters(
        &mut self,
        appended: Option<usize>,
        high_before: Offset,
        stable_before: Offset,
    ) {
        let stable = self.last_stable();
        let high = self.high_watermark;
        if !self.watchers.is_empty() {
            let between = |from, to| self.marks.up_to(to).saturating_sub(self.marks.up_to(from));
            let moved = high != high_before;
            let growth = Growth {
                log_end: appended.map(|bytes| bytes as u64).or_else(|| moved.then_some(0)),
                high_watermark: moved.then(|| between(high_before, high)),
                // READ_COMMITTED readers also get the high watermark, although they cannot read up
                // to it.
                last_stable: (moved || stable != stable_before)
                    .then(|| between(stable_before, stable)),
            };
            self.watchers.grew(growth);
        }
        self.marks.passed(stable);
    }

    /// High and low watermark may advance because they wait for other replicas than before.
    fn replicas_changed(&mut self, now: Duration) {
        let stable = self.last_stable();
        self.advance(None, stable, now);
        self.low_watermark_moved();
    }

    fn awaits(&self, change: &IsrChange) -> bool {
        matches!(&self.role, Role::Leader(replicas) if replicas.pending.is_some())
            && self.leader_epoch == change.leader_epoch
            && self.partition_epoch == change.partition_epoch
    }

    /// Notifies readers that the log start offset has changed.
    pub(super) fn log_start_moved(&mut self) {
        self.watchers.grew(Growth {
            log_end: Some(0),
            high_watermark: Some(0),
            last_stable: Some(0),
        });
        self.low_watermark_moved();
    }

    /// Notifies DeleteRecords requests that the low watermark may have changed.
    pub(super) fn low_watermark_moved(&mut self) {
        let low = match &self.role {
            Role::Leader(replicas) => replicas.low_watermark(self.log.log_start_offset()),
            _ => return,
        };
        self.deleted.reached(low);
    }

    pub(super) fn fail_waiters(&mut self) {
        self.watchers.interrupt();
        self.committed.fail();
        self.deleted.fail();
        self.marks.clear();
    }
}

/// `min.insync.replicas` of a log's topic.
pub(super) fn min_in_sync(log: &Log) -> usize {
    usize::try_from(log.config().min_insync_replicas).unwrap_or(1)
}

impl Partition {
    /// Applies the role that the metadata log assigns, as leader or follower. An older registration
    /// than the known one has no effect.
    ///
    /// # Errors
    /// The new epoch cannot be written.
    pub fn lead_or_follow(&self, leadership: &Leadership) -> Result<(), LogError> {
        let now = self.clock.monotonic();
        let mut state = self.state.lock();
        if leadership.partition_epoch < state.partition_epoch || matches!(state.role, Role::Gone) {
            return Ok(());
        }
        state.log.set_leader_epoch(leadership.leader_epoch);
        let leads = leadership.leader == Some(self.local);
        let new_epoch = leadership.leader_epoch > state.leader_epoch;
        let is_newer = leadership.partition_epoch > state.partition_epoch;
        // Share groups keep their locks into the next epoch, unless another broker can have led.
        if !leads || leadership.leader_epoch.0 > state.leader_epoch.0.saturating_add(1) {
            state.watchers.close_queues();
        }
        match &mut state.role {
            Role::Leader(replicas) if leads && !new_epoch => {
                if is_newer {
                    // A requested ISR is part of it, or was refused.
                    replicas.isr_decided(None);
                }
                replicas.assign(&leadership.assignment, now)
            }
            _ if leads => state.start_leading(self.local, leadership, now)?,
            _ => state.follow(new_epoch),
        }
        if new_epoch {
            // Tiering can have been off meanwhile, so the copies must be confirmed again.
            state.log.forget_tiered_end();
            state.wake_tiering();
        }
        if leadership.is_unclean {
            state.unclean_epoch = leadership.leader_epoch;
        }
        state.missed_unclean_election = leadership.missed_unclean_election;
        state.leader_epoch = leadership.leader_epoch;
        state.partition_epoch = leadership.partition_epoch;
        state.replicas_changed(now);
        let needs_sync = leads && state.log.needs_sync();
        drop(state);
        if needs_sync {
            // Records that have survived a crash are seen once they are durable. If this
            // fails, the log is offline, and whoever wants them is told so.
            let _ = self.sync(leadership.leader_epoch);
        }
        Ok(())
    }

    /// Applies which brokers can join the ISR. The watermarks no longer wait for the others.
    pub fn set_active_brokers(&self, active: &ActiveBrokers) {
        let mut state = self.state.lock();
        let Role::Leader(replicas) = &mut state.role else { return };
        replicas.active = Arc::clone(active);
        state.replicas_changed(self.clock.monotonic());
    }

    /// The ISR that this leader wants instead of the present one; `None` if it should stay or a
    /// change was requested already. The answer goes to [`Self::isr_answered`].
    pub fn request_isr(&self) -> Option<IsrChange> {
        let now = self.clock.monotonic();
        let mut state = self.state.lock();
        let (end, leader_epoch) = (state.log.log_end_offset(), state.leader_epoch);
        let partition_epoch = state.partition_epoch;
        let Role::Leader(replicas) = &mut state.role else { return None };
        let isr = replicas.request_isr(end, now)?;
        Some(IsrChange { leader_epoch, partition_epoch, isr })
    }

    /// True while the controller's answer to `change` matters.
    pub fn awaits_isr(&self, change: &IsrChange) -> bool {
        self.state.lock().awaits(change)
    }

    /// Applies the controller's answer to a change of the ISR, unless newer metadata have arrived
    /// meanwhile.
    pub fn isr_answered(&self, change: &IsrChange, answer: IsrAnswer) {
        let mut state = self.state.lock();
        if !state.awaits(change) {
            return;
        }
        let decided = match answer {
            IsrAnswer::Outdated => return,
            IsrAnswer::Refused => None,
            IsrAnswer::Changed { leader_epoch, partition_epoch, isr } => {
                if leader_epoch != state.leader_epoch || partition_epoch < state.partition_epoch {
                    return;
                }
                state.partition_epoch = partition_epoch;
                Some(isr)
            }
        };
        let Role::Leader(replicas) = &mut state.role else { return };
        replicas.isr_decided(decided);
        state.replicas_changed(self.clock.monotonic());
    }

    /// Ends the replica: all requests fail from now on, and the log is no longer written.
    pub fn retire(&self) {
        let mut state = self.state.lock();
        state.role = Role::Gone;
        state.log.retire();
        state.forget_remote();
        state.watchers.close_queues();
        state.fail_waiters();
    }
}

impl PartitionState {
    fn start_leading(
        &mut self,
        local: BrokerId,
        leadership: &Leadership,
        now: Duration,
    ) -> Result<(), LogError> {
        // It was elected without a comparison of the logs.
        self.cut_at_torn()?;
        let end = self.log.log_end_offset();
        self.epoch_ahead = self.log.epoch_ahead();
        match self.epoch_ahead {
            Some(ahead) => tracing::error!(
                "{} has records of leader epoch {ahead}, but the cluster's metadata say {}: they are older \
                 than the log. See \"Older metadata\" in docs/operate/disks.md",
                self.log.dir().display(),
                leadership.leader_epoch
            ),
            // Written even if no record follows, because a later leader must find the start of this
            // epoch (KIP-101).
            None => self.log.assign_epoch(leadership.leader_epoch, end)?,
        }
        let high = self.high_watermark;
        let replicas =
            Replicas::new(local, &leadership.assignment, end, high, leadership.max_lag, now);
        self.role = Role::Leader(replicas);
        self.fail_waiters();
        Ok(())
    }

    /// True while this replica serves requests in `epoch`, as leader or follower.
    pub(super) fn serves_in(&self, epoch: LeaderEpoch) -> Result<(), PartitionError> {
        match self.role {
            Role::Leader(_) | Role::Follower if self.leader_epoch == epoch => Ok(()),
            Role::Gone => Err(PartitionError::Gone),
            _ => Err(PartitionError::NotLeaderOrFollower),
        }
    }

    fn follow(&mut self, new_epoch: bool) {
        let led = matches!(self.role, Role::Leader(_));
        self.role = Role::Follower;
        if led || new_epoch {
            self.fail_waiters();
        }
    }
}
