//! What the runs without faults teach about how a service works, and the waiting times that follow. `[P]`

use std::time::Duration;

use ottla_types::{SortedMap, SortedSet};

use crate::faults::Strike;
use crate::steps::{Idle, Step, has_worker};

/// A service may be silent for this long in its first run. Kafka Streams commits every 30 seconds.
pub const LONGEST_SILENCE: Duration = Duration::from_secs(40);
/// A process that lives is called stuck only after this time, because it may be waiting to retry.
pub const LONGEST_BACKOFF: Duration = Duration::from_secs(60);
/// A service whose commits take this long probably makes them on a timer.
const COMMIT_TIMER: Duration = Duration::from_millis(800);
/// The results must be still for at least this long before any is called lost.
const MIN_SETTLE: Duration = Duration::from_secs(4);
/// A poller may leave an event alone until the lease of a killed process has expired, often after 30 seconds.
const LEASE_SETTLE: Duration = Duration::from_secs(35);
/// A producer that does not wait for its writes has answered a request within this time.
const RESPONSE_WINDOW: Duration = Duration::from_secs(1);
/// Clients back off for up to 10 seconds, and may then have to join their group again.
const MIN_PATIENCE: Duration = Duration::from_secs(15);

/// A profile describes how a service works without faults.
#[derive(Clone, Debug, Default)]
pub struct Profile {
    /// False until the first run has ended.
    pub is_learned: bool,
    /// True if its input is the requests of `--send`.
    pub is_producer: bool,
    /// The groups that it joins.
    pub member_of: SortedSet<String>,
    /// The groups for which it commits offsets, each with a topic.
    pub committed: SortedSet<(String, String)>,
    /// True if those offsets reach the ends of the topics. Some services always stay one record behind.
    pub commits_to_end: bool,
    /// True if it writes in transactions.
    pub has_transactions: bool,
    /// True if its offsets are part of those transactions.
    pub commits_in_transactions: bool,
    /// True if it is a Kafka Streams application with internal topics.
    pub is_streams: bool,
    /// The topics whose writes get faults.
    pub written: Vec<String>,
    /// The topics that it writes only when it starts, whatever the input is.
    pub unrelated: Vec<String>,
    /// True if it exits when it has read all its input.
    pub exits_when_done: bool,
    /// The compared topics that it writes with `acks` below `all`, each with the lowest value.
    pub weak_acks: SortedMap<String, i64>,
    /// The input topics that it reads with `read_uncommitted`.
    pub read_uncommitted: SortedSet<String>,
    /// A group from which it has dropped out, and the `max.poll.interval.ms` that it has exceeded.
    pub late_poll: Option<(String, i64)>,
    /// The steps that its input takes through the proxies and stubs.
    pub steps: Vec<Step>,
    /// The number of its further steps, which are beyond the limit.
    pub excess_steps: usize,
    /// What it sends through them while it is idle.
    pub idle: Idle,
    /// The names of the calls among them that would otherwise be results.
    pub idle_calls: SortedSet<String>,
    /// True for the second attempt at a fault that found no write after the first wave.
    pub skips_warm_up: bool,
    /// The longest time from its start until it has fetched.
    pub startup: Duration,
    /// The longest time for which it had input and committed nothing.
    pub commit_delay: Duration,
    /// The longest silence before a result that came after it had caught up.
    pub lateness: Duration,
    /// The value of `--settle`.
    pub chosen_settle: Option<Duration>,
    /// True with `--exactly-once`.
    pub promises_exactly_once: bool,
}

impl Profile {
    /// Returns how long the results must be still before the service counts as done.
    pub fn settle(&self) -> Duration {
        self.chosen_settle.unwrap_or(MIN_SETTLE + 2 * self.lateness)
    }

    /// Returns how long the results must be still after a fault before one is called lost.
    pub fn settle_after_fault(&self) -> Duration {
        match self.chosen_settle {
            None if self.is_producer || self.idle.has_poller() => self.settle().max(LEASE_SETTLE),
            _ => self.settle(),
        }
    }

    /// Returns true if a duplicate can follow a strike so late that only a wait for it shows it.
    pub fn may_repeat_late(&self, strike: Strike) -> bool {
        !matches!(strike, Strike::Hold | Strike::Refuse) && has_worker(&self.steps, &self.idle)
    }

    /// Returns how long the service may make no progress before it counts as stuck.
    pub fn patience(&self) -> Duration {
        MIN_PATIENCE + self.settle() + 2 * (self.commit_delay + self.startup)
    }

    /// Returns how long a fault lasts, so that a service that commits too early has done so.
    pub fn commit_window(&self) -> Duration {
        if self.is_producer {
            return RESPONSE_WINDOW;
        } else if self.committed.is_empty() {
            return Duration::ZERO;
        }
        (self.commit_delay * 5 / 4 + Duration::from_millis(500)).min(LONGEST_SILENCE)
    }

    /// Returns true if a duplicate in a topic is a failure. No transaction covers both a table and a topic.
    pub fn is_exactly_once(&self) -> bool {
        self.promises_exactly_once || self.has_transactions && !self.is_producer
    }

    /// Returns true if its commits look like those of auto commit.
    pub fn may_auto_commit(&self) -> bool {
        self.commit_delay >= COMMIT_TIMER && !self.is_streams && !self.commits_in_transactions
    }

    /// Returns the APIs with which the service makes a commit final.
    pub fn commit_api(&self) -> &'static str {
        if self.commits_in_transactions { "EndTxn" } else { "OffsetCommit" }
    }

    /// Returns the groups that the service joins or commits for.
    pub fn groups(&self) -> SortedSet<&str> {
        let committing = self.committed.iter().map(|(group, _)| group);
        committing.chain(&self.member_of).map(String::as_str).collect()
    }
}
