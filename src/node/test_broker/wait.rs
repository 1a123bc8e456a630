//! What a test can wait for.

use std::fmt;
use std::time::Duration;

use ottla_diagnostics::report::records::{Mark, Records};
use ottla_diagnostics::report::{Condition, DEFAULT_TIMEOUT};

/// A condition for [`TestBroker::wait`](super::TestBroker::wait), with a timeout of 30 s.
#[derive(Clone, Debug)]
#[must_use]
pub struct Wait {
    condition: Condition,
    after: Option<String>,
    pub(super) timeout: Duration,
}

impl Wait {
    /// Until the group has at least so many members, and these have their partitions and know where
    /// they begin. They then get each record that is sent.
    pub fn for_assignment(group: &str, members: usize) -> Self {
        Self::new(Condition::Assigned { group: group.to_owned(), members, topic: None })
    }

    /// Until the group has committed all records of its topics.
    pub fn for_commit(group: &str) -> Self {
        Self::new(Condition::Committed { group: group.to_owned(), topic: None })
    }

    /// Until the topic has at least so many records that a consumer with `read_committed` gets. The wait
    /// fails if `count` is 0.
    pub fn for_records(topic: &str, count: u64) -> Self {
        Self::new(Condition::Records(Records { topic: topic.to_owned(), count, after: None }))
    }

    /// Looks at this topic, instead of those of the group.
    pub fn topic(mut self, name: &str) -> Self {
        match &mut self.condition {
            Condition::Assigned { topic, .. } | Condition::Committed { topic, .. } => {
                *topic = Some(name.to_owned());
            }
            Condition::Records(Records { topic, .. }) => name.clone_into(topic),
        }
        self
    }

    /// Counts only the records after a [mark](super::TestBroker::mark) of the topic. Other waits
    /// than [`Self::for_records`] fail with it.
    pub fn after(self, mark: &str) -> Self {
        Self { after: Some(mark.to_owned()), ..self }
    }

    /// Fails after this time.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(super) fn condition(&self) -> Result<Condition, String> {
        let mut condition = self.condition.clone();
        match (&mut condition, &self.after) {
            (_, None) => {}
            (Condition::Records(it), Some(mark)) => it.after = Some(Mark::parse(mark, &it.topic)?),
            _ => return Err("Only the wait for records takes a mark.".to_owned()),
        }
        Ok(condition)
    }

    fn new(condition: Condition) -> Self {
        Self { condition, after: None, timeout: DEFAULT_TIMEOUT }
    }
}

/// A wait has timed out, its count or mark is invalid, or no node runs. Its text has the reason and the broker's report.
#[derive(Clone, thiserror::Error)]
#[error("{0}")]
pub struct WaitError(pub(super) String);

/// With its line breaks, because `unwrap` and `?` in a test print this form.
impl fmt::Debug for WaitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
