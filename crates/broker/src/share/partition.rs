//! A share partition at its leader: the pure state behind a lock, and whom its changes wake.

use std::sync::Arc;
use std::time::Duration;

use ottla_groups::DeliverySettings;
use ottla_groups::share::partition::{
    Acknowledged, Acknowledgement, DeliveryRules, RecordCounts, SharePartition,
};
use ottla_groups::share::state::{SharePartitionKey, StateError, StateWrite};
use ottla_partition::Partition;
use ottla_partition::fetch_queue::FetchQueue;
use ottla_partition::waiters::Isolation;
use ottla_protocol::ErrorCode;
use ottla_types::LeaderEpoch;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::ShareFigures;
use crate::error_code::partition_error;

/// After so long without a fetch, the group may have been empty, and then reset or deleted.
const MAX_PAUSE: Duration = Duration::from_secs(1);

pub(super) type Committer = oneshot::Sender<Result<(), StateError>>;

/// An acknowledgement that has been applied. Dropping this does not undo it.
#[derive(Debug)]
pub struct Commit(Option<oneshot::Receiver<Result<(), StateError>>>);

impl Commit {
    /// Waits until the share coordinator has committed it.
    pub async fn stored(self) -> Result<(), StateError> {
        let Some(result) = self.0 else { return Ok(()) };
        result.await.unwrap_or_else(|_| Err(refusal(ErrorCode::NotLeaderOrFollower)))
    }
}

/// One group's view of a partition that this broker leads.
#[derive(Debug)]
pub struct LedPartition {
    pub(super) key: SharePartitionKey,
    pub(super) log: Arc<Partition>,
    /// The epoch in which it was loaded. It stays valid while no other broker leads.
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) queue: Arc<FetchQueue>,
    /// These wake the parts of its task.
    pub(super) wake_writer: Notify,
    pub(super) wake_timer: Notify,
    pub(super) wake_dead_letters: Notify,
    pub(super) figures: Arc<Mutex<ShareFigures>>,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    stage: Stage,
    settings: Arc<DeliverySettings>,
    /// Acknowledgements that wait for the next write.
    committers: Vec<Committer>,
    /// When the timer wakes.
    timer: Option<Duration>,
    /// The group may have no session any more.
    is_abandoned: bool,
    /// The last time at which it was fetched from, loaded or verified.
    used_at: Duration,
    /// Nothing is acquired until the state has been verified.
    is_unverified: bool,
    /// Asks the task to verify the state. It is dropped when that has ended.
    verification: Option<oneshot::Sender<()>>,
}

impl Inner {
    fn needs_verification(&self, now: Duration) -> bool {
        self.is_unverified || now >= self.used_at + MAX_PAUSE
    }
}

#[derive(Debug)]
enum Stage {
    Loading,
    Active(SharePartition),
    /// With the error for requests that still refer to it.
    Closed(ErrorCode),
}

impl LedPartition {
    pub(super) fn new(
        key: SharePartitionKey,
        log: Arc<Partition>,
        settings: Arc<DeliverySettings>,
        figures: Arc<Mutex<ShareFigures>>,
    ) -> Result<Arc<Self>, ErrorCode> {
        let queue = Arc::default();
        let leader_epoch = log.add_queue(&queue).map_err(|error| partition_error(&error))?;
        let (stage, committers) = (Stage::Loading, Vec::new());
        Ok(Arc::new(Self {
            key,
            log,
            leader_epoch,
            queue,
            wake_writer: Notify::new(),
            wake_timer: Notify::new(),
            wake_dead_letters: Notify::new(),
            figures,
            inner: Mutex::new(Inner {
                stage,
                settings,
                committers,
                timer: None,
                is_abandoned: false,
                used_at: Duration::ZERO,
                is_unverified: false,
                verification: None,
            }),
        }))
    }

    /// Applies the current settings of the group.
    pub fn configure(&self, settings: &Arc<DeliverySettings>) {
        let mut inner = self.inner.lock();
        if !Arc::ptr_eq(&inner.settings, settings) {
            inner.settings = Arc::clone(settings);
            if let Stage::Active(state) = &mut inner.stage {
                state.set_rules(rules(settings));
            }
            self.settle(&mut inner);
            self.offer(&mut inner);
        }
    }

    /// Before a fetch: begins to verify the state, after a pause or for a reader that is new. The
    /// result ends when that does.
    pub fn begin_verification(&self, is_new: bool, now: Duration) -> Option<oneshot::Receiver<()>> {
        let mut inner = self.inner.lock();
        let may_begin = matches!(inner.stage, Stage::Active(_)) && inner.verification.is_none();
        (may_begin && (is_new || inner.needs_verification(now))).then(|| {
            let (verification, ended) = oneshot::channel();
            (inner.is_unverified, inner.verification) = (true, Some(verification));
            self.wake_writer.notify_one();
            ended
        })
    }

    /// True if a fetch has asked for a verification, or a write must not go without one.
    pub(super) fn is_verification_due(&self, has_write: bool, now: Duration) -> bool {
        let inner = self.inner.lock();
        inner.verification.is_some() || (has_write && inner.needs_verification(now))
    }

    /// After a failure, the next fetch or write tries again.
    pub(super) fn end_verification(&self, has_succeeded: bool, now: Duration) {
        let mut inner = self.inner.lock();
        inner.verification = None;
        if has_succeeded {
            inner.used_at = now;
            if std::mem::take(&mut inner.is_unverified) {
                self.offer(&mut inner);
            }
        }
    }

    /// Applies all of a member's acknowledgement, or nothing.
    pub fn acknowledge(
        &self,
        member: &str,
        acknowledgement: &Acknowledgement,
        now: Duration,
    ) -> Result<Commit, StateError> {
        let mut inner = self.inner.lock();
        // Locks do not outlast the state that they belonged to.
        let state = self.active(&mut inner).and_then(|it| it.ok_or(ErrorCode::InvalidRecordState));
        let state = state.map_err(refusal)?;
        let has_expired = state.deadline().is_some_and(|deadline| deadline <= now);
        let commit = state.acknowledge(member, acknowledgement, now).map(|acknowledged| {
            Commit((acknowledged == Acknowledged::AfterWrite).then(|| {
                let (committer, result) = oneshot::channel();
                inner.committers.push(committer);
                result
            }))
        });
        self.settle(&mut inner);
        if has_expired {
            self.offer(&mut inner);
        }
        commit
    }

    pub(super) fn settings(&self) -> Arc<DeliverySettings> {
        Arc::clone(&self.inner.lock().settings)
    }

    /// Lets a fetch use the state, and wakes no other fetch. `None` while it is loading or
    /// unverified.
    pub(super) fn read<T>(
        &self,
        now: Duration,
        read: impl FnOnce(&mut SharePartition, Isolation) -> T,
    ) -> Result<Option<T>, ErrorCode> {
        let mut inner = self.inner.lock();
        let isolation = isolation(&inner.settings);
        let is_verified = !inner.is_unverified;
        inner.used_at = inner.used_at.max(now);
        let state = self.active(&mut inner)?.filter(|_| is_verified);
        let result = state.map(|state| read(state, isolation));
        self.settle(&mut inner);
        Ok(result)
    }

    /// Changes the state if it is loaded, and wakes a fetch if records can be acquired.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut SharePartition) -> T) -> Option<T> {
        let mut inner = self.inner.lock();
        let Stage::Active(state) = &mut inner.stage else { return None };
        let result = change(state);
        self.settle(&mut inner);
        self.offer(&mut inner);
        Some(result)
    }

    /// For a fetch that was woken and ends: wakes the next one if records are left.
    pub(super) fn pass_turn(&self) {
        if !self.queue.is_empty() {
            self.offer(&mut self.inner.lock());
        }
    }

    /// Begins to serve the state that `recover` makes for the current rules.
    pub(super) fn activate(
        &self,
        now: Duration,
        recover: impl FnOnce(DeliveryRules) -> SharePartition,
    ) {
        let mut inner = self.inner.lock();
        inner.used_at = now;
        inner.stage = Stage::Active(recover(rules(&inner.settings)));
        self.settle(&mut inner);
        self.queue.wake_all();
    }

    /// The next write, and the acknowledgements that depend on it.
    pub(super) fn take_write(&self) -> Option<(StateWrite, Vec<Committer>)> {
        let inner = &mut *self.inner.lock();
        let Stage::Active(state) = &mut inner.stage else { return None };
        Some((state.take_write()?, std::mem::take(&mut inner.committers)))
    }

    /// The time at which the timer must wake. It is woken if that becomes earlier.
    pub(super) fn set_timer(&self) -> Option<Duration> {
        let inner = &mut *self.inner.lock();
        let Stage::Active(state) = &inner.stage else { return None };
        inner.timer = state.deadline();
        inner.timer
    }

    /// Makes its task find out whether the group still needs it.
    pub(super) fn abandon(&self) {
        self.inner.lock().is_abandoned = true;
        self.wake_writer.notify_one();
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.inner.lock().is_abandoned
    }

    /// Closes it unless it is needed or has work left. The caller holds the lock of the registry.
    pub(super) fn retire(&self, has_sessions: bool) -> bool {
        let inner = &mut *self.inner.lock();
        if let Stage::Active(state) = &inner.stage {
            inner.is_abandoned = !has_sessions;
            if !inner.is_abandoned || state.needs_write() || state.may_have_dead_letters() {
                return false;
            }
        }
        inner.stage = Stage::Closed(ErrorCode::NotLeaderOrFollower);
        true
    }

    /// Fails all requests that wait, and those that still come.
    pub(super) fn close(&self, error: ErrorCode) {
        let mut inner = self.inner.lock();
        inner.stage = Stage::Closed(error);
        inner.verification = None;
        for committer in inner.committers.drain(..) {
            let _ = committer.send(Err(refusal(error)));
        }
        self.log.remove_queue(&self.queue);
        self.queue.wake_all();
    }

    /// `None` while it is loading.
    fn active<'a>(
        &self,
        inner: &'a mut Inner,
    ) -> Result<Option<&'a mut SharePartition>, ErrorCode> {
        match &mut inner.stage {
            Stage::Closed(error) => Err(*error),
            _ if self.queue.is_closed() => Err(ErrorCode::NotLeaderOrFollower),
            Stage::Loading => Ok(None),
            Stage::Active(state) => Ok(Some(state)),
        }
    }

    /// Starts the work that a change has left.
    fn settle(&self, inner: &mut Inner) {
        let Stage::Active(state) = &mut inner.stage else { return };
        self.queue.set_paused(state.next_offset().is_none());
        if state.needs_write() || inner.is_abandoned {
            self.wake_writer.notify_one();
        }
        if state.may_have_dead_letters() {
            self.wake_dead_letters.notify_one();
        }
        if state.deadline().is_some_and(|at| inner.timer.is_none_or(|timer| at < timer)) {
            inner.timer = state.deadline();
            self.wake_timer.notify_one();
        }
        let counts = state.take_counts();
        if counts != RecordCounts::default() {
            self.figures.lock().records += counts;
        }
    }

    /// Wakes a fetch if records can be acquired.
    fn offer(&self, inner: &mut Inner) {
        let Stage::Active(state) = &mut inner.stage else { return };
        let end = || self.log.offsets().end_for(isolation(&inner.settings));
        if !self.queue.is_empty() && state.next_offset().is_some_and(|next| next < end()) {
            self.queue.wake_next();
        }
    }
}

fn isolation(settings: &DeliverySettings) -> Isolation {
    if settings.read_committed { Isolation::LastStable } else { Isolation::HighWatermark }
}

fn rules(settings: &DeliverySettings) -> DeliveryRules {
    DeliveryRules {
        lock_duration: settings.record_lock_duration,
        delivery_limit: settings.delivery_count_limit,
        max_in_flight: i64::try_from(settings.max_record_locks).unwrap_or(i64::MAX),
        allows_renewal: settings.allows_renew,
        has_dead_letters: settings.dead_letter_topic.is_some(),
    }
}

fn refusal(code: ErrorCode) -> StateError {
    match code {
        ErrorCode::NotLeaderOrFollower => {
            StateError::new(code, "This broker does not lead the share partition any more.")
        }
        ErrorCode::InvalidRecordState => StateError::new(
            code,
            "Batch record not found. The request batch offsets are not found in the cache.",
        ),
        _ => code.into(),
    }
}
