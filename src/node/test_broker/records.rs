//! The call with which a test reads the records of a topic.

use std::time::Duration;

use ottla_diagnostics::report::DEFAULT_TIMEOUT;
use ottla_http::report::MatchQuery;

/// Selects records for [`TestBroker::records`](super::TestBroker::records). A record must pass all
/// filters, which are those of `ottla consume`.
#[derive(Clone, Debug)]
#[must_use]
pub struct RecordQuery {
    pub(super) query: MatchQuery,
    pub(super) timeout: Duration,
}

impl RecordQuery {
    /// Selects all records of a topic that a consumer with `read_committed` would get.
    pub fn topic(name: &str) -> Self {
        let query = MatchQuery { topic: name.to_owned(), ..MatchQuery::default() };
        Self { query, timeout: DEFAULT_TIMEOUT }
    }

    /// Selects the records with exactly this key.
    pub fn key(mut self, key: &str) -> Self {
        self.query.key = Some(key.to_owned());
        self
    }

    /// Selects records by a header, as in `trace`, `source=shop` or `retry>3`.
    pub fn header(mut self, condition: &str) -> Self {
        self.query.header = Some(condition.to_owned());
        self
    }

    /// Selects records by their JSON value, as `--where 'city=Oslo and total>100'` does.
    pub fn matching(mut self, condition: &str) -> Self {
        self.query.condition = Some(condition.to_owned());
        self
    }

    /// Selects the records that have this text in their key, value or headers, in any case.
    pub fn search(mut self, text: &str) -> Self {
        self.query.search = Some(text.to_owned());
        self
    }

    /// Reads only this partition.
    pub fn partition(mut self, index: i32) -> Self {
        self.query.partition = Some(index);
        self
    }

    /// Reads only the records after a [mark](super::TestBroker::mark) of the topic.
    pub fn after(mut self, mark: &str) -> Self {
        self.query.after = Some(mark.to_owned());
        self
    }

    /// Waits until at least so many records match.
    pub fn count(mut self, count: u64) -> Self {
        self.query.count = Some(count);
        self
    }

    /// Fails after this time instead of after 30 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }
}
