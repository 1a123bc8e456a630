//! What a decision reads besides its group, and what it returns. `[P]`

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_types::Timestamp;

use crate::{Downgrade, Entry, Settings, Topics};

/// The world outside of a group at the time of a decision.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The wall clock, for timestamps in records.
    pub wall: Timestamp,
    /// The monotonic clock, for deadlines.
    pub now: Duration,
    /// The topics of the cluster.
    pub topics: &'a Arc<Topics>,
    /// The effective settings of this group.
    pub settings: &'a Settings,
}

/// The sender of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// Its client id.
    pub id: Arc<str>,
    /// Its address, as `/1.2.3.4`.
    pub host: Arc<str>,
}

/// The results of a decision besides its response. A decision that fails has none.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Records of this group. They are one batch if they fit into one. Otherwise a failure can
    /// leave any prefix of them in the log.
    pub records: Vec<Entry>,
    /// Lines for the broker's log output.
    pub notices: Vec<String>,
    /// The same for usual steps that lead to those.
    pub steps: Vec<String>,
    /// Members that come and go, for hints.
    pub changes: Vec<MemberChange>,
    /// Work to do on another thread, when the records are committed.
    pub jobs: Vec<Job>,
    /// The group becomes a classic one. Its tombstones are written instead of `records`.
    pub downgrade: Option<Downgrade>,
}

/// What a member has done, or failed to do, that makes its group rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberChange {
    /// Its member id.
    pub member: Arc<str>,
    /// For a static member of a classic group, its instance id.
    pub client_id: Arc<str>,
    /// What it is.
    pub cause: ChangeCause,
    /// The group has other members, which it disturbs.
    pub has_others: bool,
}

/// See [`MemberChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeCause {
    /// It is a new member.
    Joined,
    /// It has left without a reason that the broker knows.
    Left,
    /// It has not polled in time: it says so, or it has missed its part in a rebalance.
    TooSlow,
    /// Its heartbeats have stopped.
    SessionExpired,
}

/// A computation that would delay other groups. It owns its input.
pub struct Job {
    work: Box<dyn FnOnce() -> JobResult + Send>,
    is_matching: bool,
}

impl Job {
    /// A job whose result goes to [`ModernGroup::job_done`](crate::ModernGroup::job_done).
    pub fn new<T: Any + Send + Sync>(work: impl FnOnce() -> T + Send + 'static) -> Self {
        Self { work: Box::new(|| JobResult(Arc::new(work()))), is_matching: false }
    }

    /// A job that matches a client's regular expression.
    pub fn matching<T: Any + Send + Sync>(work: impl FnOnce() -> T + Send + 'static) -> Self {
        Self { is_matching: true, ..Self::new(work) }
    }

    /// True for a job of [`Self::matching`].
    pub fn is_matching(&self) -> bool {
        self.is_matching
    }

    /// Does the work on this thread.
    pub fn run(self) -> JobResult {
        (self.work)()
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Job")
    }
}

/// What a [`Job`] has returned.
#[derive(Clone, Debug)]
pub struct JobResult(Arc<dyn Any + Send + Sync>);

impl JobResult {
    /// The result, if the job has returned a `T`.
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.0.downcast_ref()
    }
}
