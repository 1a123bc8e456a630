//! The part of a group's lag that its offsets do not show: partitions without a commit.
//!
//! All their records count, as in the web UI's tables and in reports.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::ends::ends;
use ottla_broker::{Broadcast, BrokerParts};
use ottla_client::offsets::{EARLIEST, LATEST};
use ottla_metadata::cluster::ClusterImage;
use ottla_system::sys::clock::within;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use crate::lag::Groups;
use crate::recorder::samples::{Key, Measure};
use crate::report::groups::describe;

/// Time to find the topics of all members. After it, and in a group that is larger than the next two
/// limits, only topics with a commit are known.
const DESCRIBE_TIME: Duration = Duration::from_secs(1);
const MAX_MEMBERS: usize = 100;
const MAX_GROUP_BYTES: usize = 64 << 10;
/// Maximum number of partitions without a commit, in all groups. Further lags are unknown.
const MAX_PARTITIONS: usize = 50_000;

/// For the lag of each group in each of its topics, the partitions with an offset.
type Committed = SortedMap<Key, SortedSet<i32>>;

fn key(topic: &Arc<str>, group: &Arc<str>) -> Key {
    (Measure::Lag, Arc::clone(topic), Arc::clone(group))
}

/// What is to be added to the lags in `groups`. NaN is unknown.
pub async fn lags(
    parts: &BrokerParts,
    image: &ClusterImage,
    leaders: &Broadcast,
    groups: &Groups,
) -> Vec<(Key, f64)> {
    let mut committed = Committed::new();
    let offsets = groups.offsets.iter().map(|it| (&it.group, &it.partition));
    for (group, name) in offsets.chain(groups.shares.iter().map(|it| (&it.group, &it.partition))) {
        committed.entry(key(&name.topic, group)).or_default().insert(name.partition);
    }
    within(DESCRIBE_TIME, add_assigned_topics(parts, image, groups, &mut committed)).await;
    let is_complete = groups.is_complete && groups.are_shares_complete;
    let mut lags = Vec::new();
    let mut missing = Vec::new();
    for (key, indexes) in &committed {
        let count = image.topic(&key.1).map_or(0, |topic| topic.partitions.len());
        let uncommitted = count.saturating_sub(indexes.len());
        // An offset that could not be read is not one that is missing.
        if uncommitted > 0 && !is_complete || missing.len() + uncommitted > MAX_PARTITIONS {
            lags.push((key.clone(), f64::NAN));
            continue;
        }
        for index in (0..).take(count).filter(|index| !indexes.contains(index)) {
            missing.push((key, TopicPartition::new(Arc::clone(&key.1), index)));
        }
    }
    let names = SortedSet::from_iter(missing.iter().map(|it| &it.1));
    let first = ends(leaders, parts, image, names.clone(), EARLIEST).await;
    let next = ends(leaders, parts, image, names, LATEST).await;
    for (key, name) in missing {
        let records = match (first.get(&name), next.get(&name)) {
            (Some(first), Some(next)) => next.0.saturating_sub(first.0).max(0) as f64,
            _ => f64::NAN,
        };
        lags.push((key.clone(), records));
    }
    lags
}

async fn add_assigned_topics(
    parts: &BrokerParts,
    image: &ClusterImage,
    groups: &Groups,
    into: &mut Committed,
) {
    let limit = into.len() + MAX_PARTITIONS;
    for listing in &groups.listed {
        if !(1..=MAX_MEMBERS).contains(&listing.members) || into.len() >= limit {
            continue;
        }
        let described = describe(parts, image, &listing.group, MAX_GROUP_BYTES).await;
        let Ok(Some(group)) = described else { continue };
        let assigned = group.members.iter().flat_map(|member| &member.assigned);
        for topic in assigned.filter_map(|partition| image.topic(&partition.0)) {
            into.entry(key(&topic.name, &listing.group)).or_default();
        }
    }
}
