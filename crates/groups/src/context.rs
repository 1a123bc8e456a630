//! What a decision reads besides its group, and what it returns. `[P]`

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::Timestamp;

use crate::{Downgrade, Entry, Settings, Topics};

/// Maximum length of a string in a response.
const MAX_TEXT_BYTES: usize = i16::MAX as usize;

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
    /// Work to do on another thread, when the records are committed.
    pub jobs: Vec<Job>,
    /// The group becomes a classic one. Its tombstones are written instead of `records`.
    pub downgrade: Option<Downgrade>,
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

/// An error for a client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {}", message.as_deref().unwrap_or_default())]
pub struct Error {
    /// Kafka's code.
    pub code: ErrorCode,
    /// Kafka's text; `None` where the code says everything.
    pub message: Option<String>,
}

impl Error {
    /// An error with a text. One that quotes long ids is cut off, so that it can be encoded.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MAX_TEXT_BYTES));
        Self { code, message: Some(message) }
    }
}

impl From<ErrorCode> for Error {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        let error = Error::new(ErrorCode::GroupIdNotFound, "é".repeat(20_000));
        assert_eq!(error.message, Some("é".repeat(16_383)));
    }
}
