//! Which topics and groups a report shows first. `[P]`
//!
//! A broker that tests share has thousands that are finished, and the failure is among the latest.

use std::cmp::Reverse;

use ottla_types::{Sort as _, SortedMap};

use super::state::{Group, PartitionName, State};

/// Maximum number of topics with a line of their own.
const MAX_TOPICS: usize = 10;
/// Of those, so many can be deleted ones: a test may delete its topics before it gets its report.
const MAX_DELETED: usize = 3;
/// More topics that were only read share a line.
const MAX_ONLY_READ: usize = 2;

/// Both lists have the newest first, and deleted topics last.
pub struct Topics<'a> {
    /// They get a line each, that of the wait first.
    pub shown: Vec<&'a str>,
    pub omitted: usize,
    pub only_read: Vec<&'a str>,
}

pub fn topics<'a>(
    state: &'a State,
    awaited: Option<&'a str>,
    exists: &dyn Fn(&str) -> bool,
) -> Topics<'a> {
    // A consumer that polls is always busy, so its topic is as new as its begin.
    let reads = state.reads.iter().filter(|it| it.fetched.is_some());
    let reads = reads.map(|it| (&*it.partition.0, it.positioned, false));
    let writes = state.writes.iter().map(|it| (&*it.topic, it.last, true));
    let mut uses = SortedMap::<&str, (i64, bool)>::new();
    for (name, time, is_write) in writes.chain(reads).filter(|it| Some(it.0) != awaited) {
        let (latest, is_written) = uses.entry(name).or_default();
        *latest = time.max(*latest);
        *is_written |= is_write;
    }
    let shares_line = uses.values().filter(|it| !it.1).count() > MAX_ONLY_READ;
    let ranks = uses
        .into_iter()
        .map(|(name, (time, is_written))| (!exists(name), Reverse(time), name, is_written));
    let mut ranks = Vec::from_iter(ranks);
    ranks.order();

    let mut topics = Topics { shown: Vec::from_iter(awaited), omitted: 0, only_read: Vec::new() };
    let mut deleted = 0;
    for (is_deleted, _, name, is_written) in ranks {
        if shares_line && !is_written {
            topics.only_read.push(name);
        } else if topics.shown.len() < MAX_TOPICS && deleted < MAX_DELETED {
            topics.shown.push(name);
            deleted += usize::from(is_deleted);
        } else {
            topics.omitted += 1;
        }
    }
    topics
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Awaited,
    LiveAndBehind,
    /// The last one that has ended before it was done, as when a consumer crashes. Healthy groups must
    /// not hide it.
    LastUnfinished,
    Live,
    Ended,
}

/// The records that a group has not read, for each partition; `None` if that is unknown.
pub type Lags = Vec<(PartitionName, Option<i64>)>;

pub fn sort_groups(groups: &mut [(&Group, Lags)], awaited: Option<&str>) {
    let is_done = |lags: &Lags| !lags.is_empty() && lags.iter().all(|it| it.1 == Some(0));
    let ended = groups.iter().filter(|it| it.0.members.is_empty() && !it.0.client_ids.is_empty());
    let unfinished = ended.filter(|it| !is_done(&it.1)).map(|it| it.0);
    let last_unfinished = unfinished.max_by_key(|it| it.last_request).map(|it| &it.name);
    groups.order_by_key(|(group, lags)| {
        let is_live = !group.members.is_empty();
        let rank = match is_live {
            _ if Some(&*group.name) == awaited => Rank::Awaited,
            true if is_done(lags) => Rank::Live,
            true => Rank::LiveAndBehind,
            false if Some(&group.name) == last_unfinished => Rank::LastUnfinished,
            false => Rank::Ended,
        };
        // Heartbeats make all live groups equally recent, also those that earlier tests have left open.
        let joins = group.members.iter().filter_map(|it| Some(it.contact?.first_request));
        let time = joins.max().unwrap_or(group.last_request);
        let has_lost_all = group.members.iter().all(|it| it.closed().is_some());
        (rank, has_lost_all, is_done(lags), Reverse(time), &group.name)
    });
}
