//! What has happened on this node in the last minutes, for the web UI.
//!
//! ```text
//! Produce ──▶ writes ──┐ every 5 s                              ┌─ this node's page
//! counters, offsets ───┴──────────▶ samples ─┬─▶ Report ◀─ Query ┤
//! coordinators ───────────────────▶ notices ─┘                   └─ another's, in a tagged field
//! ```
//!
//! A node knows only the partitions that it leads and the groups that it coordinates. So the page adds
//! up the reports of all brokers.

use std::collections::VecDeque;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::BrokerParts;
use super::authorizer::ResourceType;
use super::faults::recent::cut;
use super::hints::Finding;
use crate::config::{Config, keys};
use crate::sys::hash::{HashMap, HashSet};
use crate::types::{Sort as _, SortedMap, SortedSet, Timestamp};

/// The tagged field of DescribeCluster with a [`Query`] or a [`Report`] as JSON. Kafka ignores it.
pub const TAG: u32 = 10_000;
/// The time between two points of a series, and their number.
pub const STEP: Duration = Duration::from_secs(5);
const STEPS: u32 = 120;
/// With more values than these, the oldest samples go. A long name counts as several.
const MAX_VALUES: usize = 100_000;
/// The rate of a flow is the average of this time.
const RATE_WINDOW: Duration = Duration::from_secs(30);
/// Most flows in a report; the busiest stay.
const MAX_FLOWS: usize = 5000;
/// Most notices of all groups, and of one in a report.
const MAX_NOTICES: usize = 2000;
const REPORTED_NOTICES: usize = 100;
/// Connections count their writes in one of so many tables, so that they rarely wait for each other.
const TABLES: usize = 16;
/// Most pairs of a client and a topic in a table between two samples.
const MAX_WRITERS: usize = 1000;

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

#[derive(Debug)]
pub struct Sample {
    /// It covers the monotonic time from `start` to `end`.
    pub start: Duration,
    pub end: Duration,
    /// NaN is unknown. A missing rate is 0.
    pub values: Vec<(Key, f64)>,
    /// The lags that are only upper bounds. Only the newest sample keeps them.
    pub bounds: SortedSet<Key>,
}

/// Without a topic or a group, all count.
#[derive(Default, Deserialize, Serialize)]
pub struct Query {
    pub topic: Option<String>,
    pub group: Option<String>,
    #[serde(default)]
    pub flows: bool,
}

/// A client that writes a topic, or the rate or the lag with which a group reads it.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub struct Flow {
    pub measure: Measure,
    pub topic: String,
    pub name: String,
    pub value: Option<f64>,
    /// The true value can be lower.
    #[serde(default)]
    pub is_bound: bool,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Report {
    /// False for a node without a web UI, which has only hints.
    pub has_history: bool,
    /// The newest point first. The lag means something only for a group.
    pub series: HashMap<Measure, Vec<Option<f64>>>,
    /// The newest lag is only an upper bound.
    pub is_lag_bound: bool,
    /// Several nodes can have a part of the same flow.
    pub flows: Vec<Flow>,
    pub omitted_flows: usize,
    /// The time and the line of the log, for the group of the query.
    pub notices: Vec<(i64, String)>,
    pub hints: Vec<serde_json::Value>,
}

#[derive(Debug, Default)]
pub struct History {
    /// By the hash of topic and client.
    writes: [Mutex<HashMap<u64, (Key, f64)>>; TABLES],
    /// Both have the newest first.
    samples: Mutex<VecDeque<Sample>>,
    notices: Mutex<VecDeque<(Timestamp, Arc<str>, String)>>,
}

impl History {
    /// `None` without a web UI.
    pub fn of(config: &Config) -> Option<Arc<Self>> {
        let listens = config.get(keys::OTTLA_HTTP_LISTENER).is_some_and(|it| !it.is_empty());
        (listens && config.get(keys::OTTLA_HTTP_VIEW_ENABLE)).then(Arc::default)
    }

    /// `port` is that of the client's connection.
    pub fn count_write(&self, port: u16, topic: &Arc<str>, client: &str, records: i32) {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((topic, client));
        // Linux gives out even ports first.
        let mut table = self.writes[usize::from(port / 2) % TABLES].lock();
        if let Some((_, count)) = table.get_mut(&hash) {
            *count += f64::from(records);
        } else if table.len() < MAX_WRITERS {
            let key = (Measure::Writes, Arc::clone(topic), cut(client).into());
            table.insert(hash, (key, records.into()));
        }
    }

    /// The records that clients have written since the last call.
    pub fn take_writes(&self) -> impl Iterator<Item = (Key, f64)> {
        self.writes.iter().flat_map(|table| std::mem::take(&mut *table.lock()).into_values())
    }

    pub fn add_notice(&self, time: Timestamp, group: &str, text: String) {
        let mut notices = self.notices.lock();
        notices.push_front((time, cut(group).into(), text));
        notices.truncate(MAX_NOTICES);
    }

    pub fn add_sample(&self, mut sample: Sample) {
        let mut samples = self.samples.lock();
        // For a chart, one lag of 0 is enough to say that a group is known here.
        if let Some(previous) = samples.front_mut() {
            let mut known = HashSet::default();
            previous
                .values
                .retain(|(key, value)| *value != 0.0 || known.insert(Arc::clone(&key.2)));
            previous.values.shrink_to_fit();
            previous.bounds = SortedSet::default();
        }
        sample.values.truncate(MAX_VALUES);
        let (oldest, mut values) = (sample.end.saturating_sub(STEP * STEPS), 0);
        samples.push_front(sample);
        samples.retain(|it| {
            let is_newest = values == 0;
            values += it.values.iter().map(|(key, _)| 1 + key.2.len() / 256).sum::<usize>();
            it.end > oldest && (is_newest || values <= MAX_VALUES)
        });
    }

    fn report(&self, query: &Query) -> Report {
        let group = query.group.as_deref();
        let is_wanted = |((measure, topic, name), _): &&(Key, f64)| {
            query.topic.as_ref().is_none_or(|it| it == &**topic)
                && group.is_none_or(|it| it == &**name && *measure >= Measure::Reads)
        };
        let notices = self.notices.lock();
        let of_group =
            notices.iter().filter(|it| group.map(cut) == Some(&*it.1)).take(REPORTED_NOTICES);
        let of_group = of_group.map(|(time, _, text)| (time.0, text.clone())).collect();
        drop(notices);
        let mut report = Report { has_history: true, notices: of_group, ..Report::default() };
        let samples = self.samples.lock();
        let now = samples.front().map_or(Duration::ZERO, |it| it.end);
        let is_recent = |sample: &Sample| now.saturating_sub(sample.end) < RATE_WINDOW;
        let seconds = |sample: &Sample| sample.end.saturating_sub(sample.start).as_secs_f64();
        let window: f64 = samples.iter().filter(|it| is_recent(it)).map(seconds).sum();
        let (mut flows, mut points) = (SortedMap::<&Key, f64>::new(), 0);
        for sample in samples.iter() {
            let mut sums = MEASURES.map(|it| (it != Measure::Lag).then_some(0.0));
            for (key, value) in sample.values.iter().filter(is_wanted) {
                *sums[key.0 as usize].get_or_insert(0.0) += value;
                report.is_lag_bound |= sample.bounds.contains(key);
                let share = match key.0 {
                    _ if !query.flows => continue,
                    Measure::Lag if sample.end == now => 1.0,
                    Measure::Writes | Measure::Reads if is_recent(sample) => {
                        seconds(sample) / window
                    }
                    Measure::Writes => 0.0,
                    _ => continue,
                };
                *flows.entry(key).or_insert(0.0) += value * share;
            }
            // A sample that came late stands for several points, but its lag only for the last.
            while points < STEPS && now.saturating_sub(sample.start) > STEP * points + STEP / 2 {
                for (measure, sum) in MEASURES.into_iter().zip(sums) {
                    report.series.entry(measure).or_default().push(sum.and_then(known));
                }
                sums[Measure::Lag as usize] = None;
                points += 1;
            }
        }
        let mut flows = Vec::from_iter(flows);
        flows.order_by(|a, b| b.1.total_cmp(&a.1));
        report.omitted_flows = flows.len().saturating_sub(MAX_FLOWS);
        for (key @ (measure, topic, name), value) in flows.into_iter().take(MAX_FLOWS) {
            let is_bound = samples.front().is_some_and(|it| it.bounds.contains(key));
            let (topic, name) = (topic.to_string(), name.to_string());
            report.flows.push(Flow {
                measure: *measure,
                topic,
                name,
                value: known(value),
                is_bound,
            });
        }
        report
    }
}

const MEASURES: [Measure; 7] = {
    use Measure::{BytesIn, BytesOut, Lag, Reads, RecordsIn, Requests, Writes};
    [RecordsIn, BytesIn, BytesOut, Requests, Writes, Reads, Lag]
};

fn known(value: f64) -> Option<f64> {
    value.is_finite().then(|| (value * 1000.0).round() / 1000.0)
}

impl Report {
    /// That of this node. The caller checks the rights.
    pub fn of(parts: &BrokerParts, query: &Query) -> Self {
        let names = [(ResourceType::Topic, &query.topic), (ResourceType::Group, &query.group)];
        let is_wanted = |hint: &&Finding| {
            // To open the page of a topic or a group is to ask about it.
            let is_requested = names.iter().any(|(_, name)| name.is_some());
            (is_requested || !hint.is_only_on_request)
                && names.iter().all(|(kind, name)| {
                    let has =
                        |name: &str| hint.resources.iter().any(|it| it == &(*kind, name.into()));
                    name.as_deref().map(cut).is_none_or(has)
                })
        };
        let hints = parts.hints.as_ref().map(|it| it.since(Timestamp(0)).0).unwrap_or_default();
        Self {
            hints: hints.iter().filter(is_wanted).map(Finding::to_json).collect(),
            ..parts.history.as_ref().map(|it| it.report(query)).unwrap_or_default()
        }
    }

    /// Adds that of another node.
    pub fn add(&mut self, other: Self) {
        for (measure, points) in other.series {
            let sums = self.series.entry(measure).or_default();
            sums.resize(sums.len().max(points.len()), None);
            for (sum, point) in sums.iter_mut().zip(points) {
                // While a group moves, two coordinators can tell its lag.
                let both = |a: f64, b| if measure == Measure::Lag { a.max(b) } else { a + b };
                *sum = sum.iter().copied().chain(point).reduce(both);
            }
        }
        self.is_lag_bound |= other.is_lag_bound;
        self.flows.extend(other.flows);
        self.omitted_flows += other.omitted_flows;
        self.notices.extend(other.notices);
        self.hints.extend(other.hints);
    }
}

#[cfg(test)]
mod tests {
    use super::Measure::{Lag, RecordsIn, Writes};
    use super::*;

    fn add(history: &History, seconds: [u64; 2], values: &[(Measure, &str, &str, f64)]) {
        let [start, end] = seconds.map(Duration::from_secs);
        let values = values.iter().map(|it| ((it.0, it.1.into(), it.2.into()), it.3)).collect();
        history.add_sample(Sample { start, end, values, bounds: SortedSet::default() });
    }

    #[test]
    fn series_have_a_point_for_each_step_and_add_up() {
        let history = History::default();
        add(&history, [0, 5], &[(RecordsIn, "a", "", 1.0), (Lag, "a", "g", 0.0)]);
        let late = [(RecordsIn, "a", "", 2.0), (RecordsIn, "b", "", 4.0), (Lag, "a", "g", 9.0)];
        add(&history, [5, 16], &late);
        let mut all = history.report(&Query::default());
        all.add(history.report(&Query { topic: Some("a".into()), ..Query::default() }));
        assert_eq!(all.series[&RecordsIn], [8.0, 8.0, 2.0].map(Some));
        assert_eq!(all.series[&Lag], [Some(9.0), None, Some(0.0)]);
    }

    #[test]
    fn flows_have_recent_rates_and_the_newest_lag() {
        let history = History::default();
        add(&history, [0, 5], &[(Writes, "a", "idle", 9.0), (Lag, "a", "deleted", 5.0)]);
        add(&history, [5, 35], &[(Writes, "a", "busy", 7.0), (Lag, "a", "g", 3.0)]);
        add(&history, [35, 40], &[(Lag, "a", "g", 0.0)]);
        let flows = history.report(&Query { flows: true, ..Query::default() }).flows;
        let flows = Vec::from_iter(flows.iter().map(|it| (&*it.name, it.value.unwrap())));
        assert_eq!(flows, [("busy", 6.0), ("idle", 0.0), ("g", 0.0)]);
    }

    #[test]
    fn all_that_clients_can_add_is_limited() {
        let history = History::default();
        for number in 0..MAX_NOTICES + 1 {
            history.count_write(1, &"t".into(), &number.to_string(), 1);
            history.add_notice(Timestamp(0), "g", String::new());
        }
        assert_eq!(history.take_writes().count(), MAX_WRITERS);
        assert_eq!(history.notices.lock().len(), MAX_NOTICES);
        (0..200).for_each(|step| add(&history, [step * 5, step * 5 + 5], &[]));
        assert_eq!(history.samples.lock().len(), STEPS as usize);
        for seconds in [[1000, 1005], [1005, 1010]] {
            add(&history, seconds, &vec![(Lag, "t", "g", 1.0); MAX_VALUES / 2 + 1]);
        }
        assert_eq!(history.samples.lock().len(), 1);
    }
}
