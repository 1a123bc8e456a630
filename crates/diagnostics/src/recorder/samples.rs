//! The rates and lags of the last minutes, for charts.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_system::sys::hash::HashSet;
use ottla_types::{SortedMap, SortedSet};
use serde::{Deserialize, Serialize};

use super::Recorder;
use super::budget::{Keep, Weigh};

/// The time between two points of a series, and their number.
pub const STEP: Duration = Duration::from_secs(5);
pub const STEPS: u32 = 120;
pub const WINDOW: Duration = STEP.saturating_mul(STEPS);

/// All are per second, except for the lag.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Measure {
    RecordsIn,
    BytesIn,
    BytesOut,
    Requests,
    /// Records that a client writes to a topic.
    Writes,
    /// Offsets by which a group's commits advance in a topic.
    Reads,
    Lag,
}

/// A measure, its topic, and its client or group. Names that do not apply are empty.
pub type Key = (Measure, Arc<str>, Arc<str>);

#[derive(Debug, Default)]
pub struct Sample {
    /// It covers the monotonic time from `start` to `end`.
    pub start: Duration,
    pub end: Duration,
    /// NaN is unknown. A missing rate is 0.
    pub values: Vec<(Key, f64)>,
    /// So many values at the end are of groups that are not in use. Only the newest sample keeps them.
    pub dormant: usize,
    /// The lags that are only upper bounds. Only the newest sample keeps them.
    pub bounds: SortedSet<Key>,
    /// The part of each lag that was deleted unread. Only the newest sample keeps it.
    pub gone: SortedMap<Key, i64>,
}

#[derive(Debug, Default)]
pub(super) struct Samples {
    /// The newest first.
    list: VecDeque<Sample>,
    /// When someone has last asked for the lags of all groups.
    all_wanted: Option<Duration>,
}

/// The name of the topic is that in the metadata.
fn value_bytes((key, _): &(Key, f64)) -> usize {
    size_of::<(Key, f64)>() + key.2.len()
}

impl Weigh for Sample {
    fn weigh(&self) -> usize {
        let values: usize = self.values.iter().map(value_bytes).sum();
        let gone = self.gone.len() * size_of::<(Key, i64)>();
        size_of::<Self>() + values + self.bounds.len() * size_of::<Key>() + gone
    }
}

impl Sample {
    /// Removes what only the newest sample needs.
    fn age(&mut self) {
        self.values.truncate(self.values.len() - std::mem::take(&mut self.dormant));
        // For a chart, one lag of 0 is enough to say that a group is known here.
        let mut known = HashSet::default();
        self.values.retain(|(key, value)| *value != 0.0 || known.insert(Arc::clone(&key.2)));
        self.values.shrink_to_fit();
        self.bounds = SortedSet::default();
        self.gone = SortedMap::default();
    }

    /// A sample goes as a whole, so one that exceeds the budget would leave nothing.
    fn cut_to(&mut self, room: usize) {
        let mut bytes = 0;
        let fits = |value: &&(Key, f64)| {
            bytes += value_bytes(value);
            bytes <= room
        };
        let count = self.values.iter().take_while(fits).count();
        self.dormant = self.dormant.saturating_sub(self.values.len() - count);
        self.values.truncate(count);
        self.values.shrink_to_fit();
    }
}

impl Samples {
    pub fn retain(&mut self, keep: Keep<'_>) {
        self.list.retain(|it| keep(it.end, it.weigh()));
    }
}

impl Recorder {
    pub fn add_sample(&self, mut sample: Sample) {
        sample.cut_to(self.budget.after_sweep() / 2);
        let mut samples = self.samples.lock();
        if let Some(previous) = samples.list.front_mut() {
            let before = previous.weigh();
            previous.age();
            self.budget.charge(before, previous.weigh());
        }
        while let Some(oldest) = samples.list.pop_back_if(|it| it.end + WINDOW <= sample.end) {
            self.budget.charge(oldest.weigh(), 0);
        }
        self.budget.charge(0, sample.weigh());
        samples.list.push_front(sample);
        drop(samples);
        self.make_room();
    }

    /// They have the newest first.
    pub fn with_samples<R>(&self, read: impl FnOnce(&VecDeque<Sample>) -> R) -> R {
        read(&self.samples.lock().list)
    }

    pub fn look_at_all_groups(&self) {
        self.samples.lock().all_wanted = Some(self.clock.monotonic());
    }

    pub fn last_look_at_all_groups(&self) -> Option<Duration> {
        self.samples.lock().all_wanted
    }
}
