//! Takes the samples for the charts.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::ends::ends;
use ottla_broker::{Broadcast, BrokerParts};
use ottla_client::offsets::EARLIEST;
use ottla_system::sys::clock::sleep;
use ottla_system::sys::hash::HashMap;
use ottla_types::{SortedMap, SortedSet};

use super::{findings, uncommitted};
use crate::Diagnostics;
use crate::lag::{Groups, Listed};
use crate::recorder::samples::{Key, Measure, STEP, Sample};

/// The pause after a sample is at least so many times as long as it took. That matters only with
/// many thousands of groups, or a leader that does not respond.
const PAUSE_FACTOR: u32 = 10;
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// So many groups cost nothing. Of more, only those in use are sampled, unless someone has asked for all
/// within [`LOOK_LASTS`].
const FEW_GROUPS: usize = 100;
const LOOK_LASTS: Duration = Duration::from_secs(30);

/// Counts that only grow, with the partition if they are a group's offsets.
type Totals = HashMap<(Key, i32), u64>;

/// Runs until it is dropped.
pub async fn run(parts: &BrokerParts, leaders: &Broadcast) {
    let Diagnostics { recorder, has_charts: true, .. } = Diagnostics::of(parts) else { return };
    let mut has_many_groups = false;
    let (mut before, mut start, mut pause) = (Totals::default(), parts.clock.monotonic(), STEP);
    loop {
        sleep(pause).await;
        let (end, mut totals) = (parts.clock.monotonic(), totals(parts));
        let mut values = SortedMap::<Key, f64>::new();
        let seconds = end.saturating_sub(start).as_secs_f64();
        let mut add = |key, value| *values.entry(key).or_insert(0.0) += value;
        for (key, records) in recorder.take_writes(start) {
            add(key, records as f64 / seconds);
        }
        let image = Arc::clone(&parts.image.borrow());
        let active = recorder.active_groups();
        let wants_all = recorder.last_look_at_all_groups().is_some_and(|it| end < it + LOOK_LASTS);
        let mut listed = Listed::default();
        if wants_all || !has_many_groups {
            listed = Listed::all(parts, &image).await;
            has_many_groups = listed.len() > FEW_GROUPS;
        }
        if has_many_groups && !wants_all {
            listed = Listed::named(parts, &image, &active).await;
        }
        let groups = Groups::of(parts, &image, leaders, listed).await;
        let mut bounds = SortedSet::default();
        for (key, lag) in uncommitted::lags(parts, &image, leaders, &groups).await {
            if lag > 0.0 {
                bounds.insert(key.clone());
            }
            add(key, lag);
        }
        let offsets = groups.offsets.iter().map(|it| {
            // A group that is beyond the end has not caught up. Its consumers will be reset.
            let lag = it.end.map(|end| end.0.saturating_sub(it.committed.0)).filter(|it| *it >= 0);
            (&it.group, &it.partition, it.committed, lag)
        });
        let shares = groups.shares.iter();
        let shares = shares.map(|it| (&it.group, &it.partition, it.state.start_offset, it.lag()));
        let positions = Vec::from_iter(offsets.chain(shares));
        let lagging = positions.iter().filter(|(.., lag)| *lag > Some(0)).map(|it| it.1).collect();
        let starts = ends(leaders, parts, &image, lagging, EARLIEST).await;
        let mut gone = SortedMap::<Key, i64>::new();
        for (group, partition, offset, lag) in positions {
            let key = |measure| (measure, Arc::clone(&partition.topic), Arc::clone(group));
            add(key(Measure::Lag), lag.map_or(f64::NAN, |lag| lag as f64));
            totals.insert((key(Measure::Reads), partition.partition), offset.0.unsigned_abs());
            let deleted = starts.get(partition).map_or(0, |first| first.0.saturating_sub(offset.0));
            if let deleted @ 1.. = deleted.min(lag.unwrap_or(0)) {
                *gone.entry(key(Measure::Lag)).or_default() += deleted;
            }
        }
        // The counters of a topic or a group that was created again begin anew.
        before.retain(|(key, _), _| !recorder.is_deleted_since(key, start));
        for (key, growth) in growths(&before, &totals) {
            add(key.clone(), growth as f64 / seconds);
        }
        let (mut values, of_dormant): (Vec<_>, Vec<_>) =
            values.into_iter().partition(|(key, _)| {
                !has_many_groups || key.0 != Measure::Lag || active.contains(&key.2)
            });
        let dormant = of_dormant.len();
        values.extend(of_dormant);
        recorder.add_sample(Sample { start, end, values, dormant, bounds, gone });
        findings::check_hints(parts).await;
        let took = parts.clock.monotonic().saturating_sub(end);
        pause = STEP.saturating_sub(took).max(took * PAUSE_FACTOR).min(MAX_PAUSE);
        (before, start) = (totals, end);
    }
}

/// Returns the counters that have grown, and by how much.
fn growths<'t>(before: &Totals, now: &'t Totals) -> impl Iterator<Item = (&'t Key, u64)> {
    now.iter().filter_map(move |(counter @ (key, _), total)| {
        // Counters begin at 0, but a group can begin anywhere.
        let first = if key.0 == Measure::Reads { *total } else { 0 };
        let growth = total.saturating_sub(before.get(counter).copied().unwrap_or(first));
        (growth > 0).then_some((key, growth))
    })
}

fn totals(parts: &BrokerParts) -> Totals {
    let none = Arc::<str>::from("");
    let requests = parts.requests.all().values().map(|it| it.started).sum();
    let topics = parts.partitions.traffic().1.into_iter().flat_map(|(topic, traffic)| {
        [
            (Measure::RecordsIn, Arc::clone(&topic), traffic.records_in),
            (Measure::BytesIn, Arc::clone(&topic), traffic.bytes_in),
            (Measure::BytesOut, topic, traffic.bytes_out),
        ]
    });
    let all = topics.chain([(Measure::Requests, Arc::clone(&none), requests)]);
    let used = all.filter(|(.., total)| *total > 0);
    used.map(|(measure, topic, total)| (((measure, topic, Arc::clone(&none)), 0), total)).collect()
}
