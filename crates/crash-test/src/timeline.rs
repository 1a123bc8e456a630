//! What each instance has done during a run, in the order of time. `[P]`

use std::collections::VecDeque;

/// This many events before the fault are kept.
const MAX_BEFORE: usize = 500;
/// Events beyond this number are dropped.
const MAX_EVENTS: usize = 5000;

/// An activity is a kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// A fetch has returned input.
    Fetch,
    /// The instance has sent a Produce request.
    Write,
    /// It has committed offsets or ended a transaction.
    Commit,
    /// It has joined or left a group, or learned of a rebalance.
    Group,
}

/// A lane has the events of one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// The crash test has done something to the service, or has seen it exit.
    Note,
    /// It has fed records.
    Input,
    /// The instance with this index has sent a request.
    Instance(usize, Activity),
    /// A committed offset has changed.
    Offsets,
}

/// An event is one entry in a timeline.
#[derive(Clone, Debug)]
pub struct Event {
    /// Its lane.
    pub lane: Lane,
    /// Its start, in milliseconds since 1970.
    pub time_ms: i64,
    /// How long the broker has held the request.
    pub duration_ms: i64,
    /// What has happened.
    pub text: String,
    /// True for a request that has failed or got no response.
    pub has_failed: bool,
}

/// A timeline has the events around a fault.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// The events, in the order in which they were noticed.
    pub events: VecDeque<Event>,
    /// True if earlier or later events have been dropped.
    pub is_cut: bool,
    /// True once the fault has begun.
    pub has_begun: bool,
}

impl Event {
    /// Returns an event that takes no time and has not failed.
    pub fn at(time_ms: i64, lane: Lane, text: String) -> Self {
        Self { lane, time_ms, duration_ms: 0, text, has_failed: false }
    }
}

impl Timeline {
    /// Adds an event, within the limits.
    pub fn add(&mut self, event: Event) {
        let is_full = self.events.len() >= if self.has_begun { MAX_EVENTS } else { MAX_BEFORE };
        self.is_cut |= is_full;
        if is_full && !self.has_begun {
            self.events.pop_front();
        }
        if !is_full || !self.has_begun {
            self.events.push_back(event);
        }
    }
}
