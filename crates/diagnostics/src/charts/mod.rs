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

mod findings;
mod sampler;
mod uncommitted;

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::faults::recent::cut;
use ottla_security::Principal;
use ottla_security::acl::{Operation, ResourceType};
use ottla_system::sys::hash::HashMap;
use ottla_types::{Sort as _, SortedMap, Timestamp};
use serde::{Deserialize, Serialize};

pub use self::findings::Remark;
use self::findings::each_once;
pub use self::sampler::run;
use crate::Diagnostics;
use crate::recorder::Finding;
use crate::recorder::samples::{Key, STEPS, Sample};
pub use crate::recorder::samples::{Measure, STEP};

/// The tagged field of DescribeCluster with a [`Query`] or a [`Report`] as JSON. Kafka ignores it.
pub const TAG: u32 = 10_000;
/// The rate of a flow is the average of this time.
const RATE_WINDOW: Duration = Duration::from_secs(30);
/// Most flows in a report; the busiest stay.
const MAX_FLOWS: usize = 5000;

/// Without a topic or a group, all count.
#[derive(Default, Deserialize, Serialize)]
pub struct Query {
    pub topic: Option<String>,
    pub group: Option<String>,
    #[serde(default)]
    pub flows: bool,
    /// Only the topics that this user may describe count.
    pub viewer: Option<Viewer>,
}

/// A `Viewer` is the user for whom a report is made.
#[derive(Deserialize, Serialize)]
pub struct Viewer {
    /// The name of the user's principal.
    pub user: String,
    /// The address of the user's browser.
    pub address: IpAddr,
}

/// A client that writes a topic, or the rate or the lag with which a group reads it.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub struct Flow {
    pub measure: Measure,
    pub topic: String,
    pub name: String,
    pub value: Option<f64>,
    /// The true value can be lower.
    pub is_bound: bool,
    /// This part of a lag was deleted before the group came to it.
    #[serde(default)]
    pub gone: i64,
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
    /// The newest first. Those of a topic or a group include its refused requests.
    pub hints: Vec<Remark>,
    /// When a group with the name in the query was last deleted. Only its coordinator learns that.
    pub deleted_ms: Option<i64>,
}

impl Query {
    /// The series and flows in these samples, which have the newest first.
    fn apply(
        &self,
        samples: &VecDeque<Sample>,
        is_visible: impl Fn(&str) -> bool,
        is_deleted_since: impl Fn(&Key, Duration) -> bool,
    ) -> Report {
        let group = self.group.as_deref();
        // The traffic of a deleted topic or group counts only for the whole cluster.
        let is_about_names = self.flows || self.topic.is_some() || group.is_some();
        let mut visible = HashMap::default();
        let mut is_wanted = |((measure, topic, name), _): &&(Key, f64)| {
            self.topic.as_ref().is_none_or(|it| it == &**topic)
                && group.is_none_or(|it| it == &**name && *measure >= Measure::Reads)
                && (topic.is_empty()
                    || *visible.entry(Arc::clone(topic)).or_insert_with(|| is_visible(topic)))
        };
        let mut report = Report { has_history: true, ..Report::default() };
        let now = samples.front().map_or(Duration::ZERO, |it| it.end);
        let is_recent = |sample: &Sample| now.saturating_sub(sample.end) < RATE_WINDOW;
        let seconds = |sample: &Sample| sample.end.saturating_sub(sample.start).as_secs_f64();
        let window: f64 = samples.iter().filter(|it| is_recent(it)).map(seconds).sum();
        let (mut flows, mut points) = (SortedMap::<&Key, f64>::new(), 0);
        for sample in samples.iter() {
            let mut sums = MEASURES.map(|it| (it != Measure::Lag).then_some(0.0));
            for (key, value) in sample.values.iter().filter(&mut is_wanted) {
                if is_about_names && is_deleted_since(key, sample.end) {
                    continue;
                }
                *sums[key.0 as usize].get_or_insert(0.0) += value;
                report.is_lag_bound |= sample.bounds.contains(key);
                let share = match key.0 {
                    _ if !self.flows => continue,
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
            let gone = samples.front().and_then(|it| it.gone.get(key)).copied().unwrap_or(0);
            let (topic, name) = (topic.to_string(), name.to_string());
            report.flows.push(Flow {
                measure: *measure,
                topic,
                name,
                value: known(value),
                is_bound,
                gone,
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
    /// That of this node. The caller checks the rights, except for the topics in the series and the
    /// names in the hints.
    pub async fn of(parts: &BrokerParts, query: &Query) -> Self {
        let viewer =
            query.viewer.as_ref().map(|it| (Principal::user(it.user.as_str()), it.address));
        let may_describe = |kind, name: &str| {
            viewer.as_ref().is_none_or(|(user, address)| {
                parts.allows(user, *address, Operation::Describe, kind, name)
            })
        };
        let names = [(ResourceType::Topic, &query.topic), (ResourceType::Group, &query.group)];
        // To open the page of a topic or a group is to ask about it.
        let is_requested = names.iter().any(|(_, name)| name.is_some());
        let is_wanted = |finding: &Finding, is_refusal| {
            (is_requested || !(is_refusal || finding.is_only_on_request))
                && names.iter().all(|(kind, name)| {
                    let has = |name: &str| finding.names(*kind).any(|it| **it == *name);
                    name.as_deref().map(cut).is_none_or(has)
                })
                && finding.resources.iter().all(|(kind, name)| may_describe(*kind, name))
        };
        let Diagnostics { recorder, has_charts, .. } = Diagnostics::of(parts);
        let mut hints = Vec::new();
        let lists =
            [(recorder.hints(Timestamp(0)), false), (recorder.refusals(Timestamp(0)), true)];
        for (findings, is_refusal) in lists {
            for finding in findings {
                if is_wanted(&finding, is_refusal) {
                    hints.extend(Remark::of(parts, finding, is_refusal).await);
                }
            }
        }
        let hints = each_once(hints);
        if !has_charts {
            return Self { hints, ..Self::default() };
        }
        if query.flows {
            recorder.look_at_all_groups();
        }
        let notices = query.group.as_ref().map_or_default(|it| recorder.look_at_group(it));
        let is_visible = |topic: &str| may_describe(ResourceType::Topic, topic);
        let is_deleted = |key: &Key, time| recorder.is_deleted_since(key, time);
        let report = recorder.with_samples(|samples| query.apply(samples, is_visible, is_deleted));
        let deleted = query.group.as_ref().and_then(|it| recorder.group_deleted_at(it));
        let mut report = Self { hints, notices, deleted_ms: deleted.map(|it| it.0), ..report };
        report.drop_predecessor();
        report
    }

    /// Removes what has happened to an earlier group with the same name.
    fn drop_predecessor(&mut self) {
        self.notices.retain(|(time, _)| Some(*time) > self.deleted_ms);
        self.hints.retain(|it| Some(it.time_ms) > self.deleted_ms);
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
        self.deleted_ms = self.deleted_ms.max(other.deleted_ms);
        self.drop_predecessor();
        self.hints = each_once(std::mem::take(&mut self.hints));
    }
}

#[cfg(test)]
mod tests {
    use super::Measure::{Lag, RecordsIn, Writes};
    use super::*;

    fn add(
        history: &mut VecDeque<Sample>,
        seconds: [u64; 2],
        values: &[(Measure, &str, &str, f64)],
    ) {
        let [start, end] = seconds.map(Duration::from_secs);
        let values = values.iter().map(|it| ((it.0, it.1.into(), it.2.into()), it.3)).collect();
        history.push_front(Sample { start, end, values, ..Sample::default() });
    }

    #[test]
    fn series_have_a_point_for_each_step_and_add_up() {
        let mut history = VecDeque::new();
        add(&mut history, [0, 5], &[(RecordsIn, "a", "", 1.0), (Lag, "a", "g", 0.0)]);
        let late = [(RecordsIn, "a", "", 2.0), (RecordsIn, "b", "", 4.0), (Lag, "a", "g", 9.0)];
        add(&mut history, [5, 16], &late);
        let mut all = Query::default().apply(&history, |_| true, |_, _| false);
        all.add(Query { topic: Some("a".into()), ..Query::default() }.apply(
            &history,
            |_| true,
            |_, _| false,
        ));
        assert_eq!(all.series[&RecordsIn], [8.0, 8.0, 2.0].map(Some));
        assert_eq!(all.series[&Lag], [Some(9.0), None, Some(0.0)]);
        let only_b = Query::default().apply(&history, |topic| topic == "b", |_, _| false);
        assert_eq!(only_b.series[&RecordsIn], [4.0, 4.0, 0.0].map(Some));
        assert_eq!(only_b.series[&Lag], [None; 3]);
    }

    #[test]
    fn a_deleted_topic_counts_only_for_the_cluster() {
        let mut history = VecDeque::new();
        add(&mut history, [0, 5], &[(RecordsIn, "a", "", 1.0), (Writes, "a", "old", 1.0)]);
        add(&mut history, [5, 10], &[(RecordsIn, "a", "", 2.0)]);
        let of = |query: Query| query.apply(&history, |_| true, |_, time| time.as_secs() <= 7);
        assert_eq!(of(Query::default()).series[&RecordsIn], [2.0, 1.0].map(Some));
        let topic = of(Query { topic: Some("a".into()), ..Query::default() });
        assert_eq!(topic.series[&RecordsIn], [2.0, 0.0].map(Some));
        assert_eq!(of(Query { flows: true, ..Query::default() }).flows, []);
    }

    #[test]
    fn a_former_coordinator_adds_no_notices_of_a_deleted_group() {
        let notices = |time| vec![(time, String::new())];
        let mut report = Report { notices: notices(1), ..Report::default() };
        report.add(Report { notices: notices(3), deleted_ms: Some(2), ..Report::default() });
        assert_eq!(report.notices, notices(3));
    }

    #[test]
    fn flows_have_recent_rates_and_the_newest_lag() {
        let mut history = VecDeque::new();
        add(&mut history, [0, 5], &[(Writes, "a", "idle", 9.0), (Lag, "a", "deleted", 5.0)]);
        add(&mut history, [5, 35], &[(Writes, "a", "busy", 7.0), (Lag, "a", "g", 3.0)]);
        add(&mut history, [35, 40], &[(Lag, "a", "g", 0.0)]);
        let flows =
            Query { flows: true, ..Query::default() }.apply(&history, |_| true, |_, _| false).flows;
        let flows = Vec::from_iter(flows.iter().map(|it| (&*it.name, it.value.unwrap())));
        assert_eq!(flows, [("busy", 6.0), ("idle", 0.0), ("g", 0.0)]);
    }
}
