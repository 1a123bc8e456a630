//! What each instance has done during a run, in the order of time. `[P]`

use std::collections::VecDeque;

/// This many events before the fault are kept.
const MAX_BEFORE: usize = 500;
/// Beyond this number, the events that are farthest from any note are dropped.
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
    /// It has fed records or sent a request.
    Input,
    /// The instance with this index has sent a request.
    Instance(usize, Activity),
    /// A statement has passed a proxy or reached a stub.
    Steps,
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
    /// True if events have been dropped.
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
        self.events.push_back(event);
        if !self.has_begun && self.events.len() > MAX_BEFORE {
            self.events.pop_front();
            self.is_cut = true;
        } else if self.events.len() > MAX_EVENTS {
            self.thin_out();
            self.is_cut = true;
        }
    }

    /// Returns true if the service's latest write has come after its latest commit.
    pub fn has_write_after_commit(&self) -> bool {
        let latest = |activity| {
            self.events
                .iter()
                .filter(|it| it.lane == Lane::Instance(0, activity))
                .map(|it| it.time_ms)
                .max()
        };
        latest(Activity::Write) > latest(Activity::Commit)
    }

    /// Drops the middle of the longest stretch without a note, because the notes mark the faults.
    fn thin_out(&mut self) {
        let notes =
            self.events.iter().enumerate().filter(|it| it.1.lane == Lane::Note).map(|it| it.0);
        let bounds = Vec::from_iter([0].into_iter().chain(notes).chain([self.events.len()]));
        let longest = bounds
            .array_windows()
            .map(|[start, end]| *start..*end)
            .max_by_key(ExactSizeIterator::len);
        // A crash loop has hardly anything but notes.
        let stretch =
            longest.filter(|it| it.len() > MAX_BEFORE / 10).unwrap_or(0..self.events.len());
        let kept = stretch.len() / 4;
        self.events.drain(stretch.start + kept..stretch.end - kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_run_keeps_the_events_around_each_note_and_at_its_end() {
        let mut timeline = Timeline { has_begun: true, ..Timeline::default() };
        for time in 0..60_000 {
            let lane = if time % 20_000 == 10_000 { Lane::Note } else { Lane::Input };
            timeline.add(Event::at(time, lane, String::new()));
        }
        assert!(timeline.is_cut && timeline.events.len() <= MAX_EVENTS);
        for near in [10_000, 30_000, 50_000, 59_900] {
            let kept =
                timeline.events.iter().filter(|it| (near - 100..near + 100).contains(&it.time_ms));
            assert_eq!(kept.count(), 200);
        }
    }
}
