//! Looks for what takes time to show: the members of groups after a change, and retries that do not come.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::faults::recent::cut;
use ottla_config::keys;
use ottla_metadata::cluster::{ClusterImage, ConfigResource, ResourceType};
use ottla_system::sys::clock::{sleep, within};
use ottla_types::{SortedSet, TopicPartition};

use super::members::{self, Member};
use super::{Hints, Observation, crash_loop, dead_member, kafka3};
use crate::Diagnostics;
use crate::recorder::Finding;
use crate::recorder::observations::Start;
use crate::report::groups::describe;
use crate::report::local;
use crate::report::state::{Count, Group, PartitionName, Query};

/// Time between two looks, and for the response of a coordinator.
const INTERVAL: Duration = Duration::from_millis(500);
/// Time for a group to become stable after a change.
const GROUP_SETTLES: Duration = Duration::from_secs(10);
/// So many groups are looked at, those with the latest changes.
const MAX_WATCHED: usize = 256;
/// Larger groups are not looked at.
const MAX_MEMBERS: usize = 100;
/// So are those whose subscriptions and assignments are larger, in bytes.
const MAX_GROUP_BYTES: usize = 64 << 10;

/// Runs as long as the node, and sleeps while nothing is watched. A group is watched as long as it gives
/// hints, so that a later test sees them, too.
pub async fn run(parts: Arc<BrokerParts>) {
    let Some(hints @ Hints { recorder, .. }) = &Diagnostics::of(&parts).hints else { return };
    loop {
        if recorder.changed_groups().is_empty() && !recorder.awaits_retries() {
            hints.has_watches.notified().await;
        }
        sleep(INTERVAL).await;
        kafka3::report_missing_retries(hints, &parts);
        let settled = parts.clock.monotonic().saturating_sub(GROUP_SETTLES);
        let mut remarkable = SortedSet::new();
        for (group, _) in recorder.changed_groups().into_iter().take(MAX_WATCHED) {
            if look_at(&parts, hints, &group).await {
                remarkable.insert(group);
            }
        }
        recorder.settle_groups(settled, &remarkable);
    }
}

/// True if the group gives a hint.
async fn look_at(parts: &BrokerParts, hints: &Hints, name: &Arc<str>) -> bool {
    let image = parts.image.borrow().clone();
    let described = within(INTERVAL, describe(parts, &image, name, MAX_GROUP_BYTES)).await;
    let group = described.and_then(Result::ok).flatten();
    let Some(group) = group.filter(|it| it.members.len() <= MAX_MEMBERS) else { return false };
    if let Some(hint) = look_for_crash_loop(parts, hints, name).await {
        hints.add(hint);
    }
    let removes_dead = parts.members.removes_dead();
    let timeout = session_timeout_ms(parts, &image, &group);
    if let Some(hint) = dead_member::hint(&group, timeout, removes_dead) {
        // Otherwise the node is about to remove the member.
        if !parts.members.is_watching(name) {
            hints.add(hint);
        }
        return true;
    }
    let observations = of_members(&image, &group);
    let has_observations = !observations.is_empty();
    observations.into_iter().for_each(|observation| hints.report(observation));
    has_observations
}

async fn look_for_crash_loop(
    parts: &BrokerParts,
    hints: &Hints,
    name: &Arc<str>,
) -> Option<Finding> {
    let found =
        hints.recorder.look_back(|history, _| crash_loop::find(history, &cut(name).into()))?;
    let ask = |query| Box::pin(local::respond(parts, query));
    let group = ask(Query::Group(name.to_string())).await.groups.pop()?;
    let starts = found.starts.iter().map(|Start { partition, offset, .. }| {
        (PartitionName(partition.topic.to_string(), partition.partition), offset.0)
    });
    let stuck =
        starts.filter(|(name, offset)| group.commit(name).is_none_or(|it| it.offset == *offset));
    // A healthy consumer does not commit either if it gets only transaction markers and aborted records.
    let counts = ask(Query::Counts(stuck.collect())).await.counts;
    let first_record = |name: &TopicPartition| {
        let is_same =
            |it: &&Count| it.partition.0 == *name.topic && it.partition.1 == name.partition;
        counts.iter().find(is_same)?.first_record
    };
    let records =
        found.starts.iter().filter_map(|it| Some((&it.partition, first_record(&it.partition)?)));
    crash_loop::hint(name, &found, &Vec::from_iter(records))
}

/// Nothing unless it is a stable group of consumers that all run.
fn of_members(image: &ClusterImage, group: &Group) -> Vec<Observation> {
    // Kafka Streams keeps members without tasks on purpose.
    let has_consumers =
        matches!(&*group.kind, "classic" | "consumer") && group.assignor != "stream";
    let all_run = group.members.iter().all(|it| it.contact.is_some() && it.closed().is_none());
    if !(has_consumers && all_run && group.state == "Stable") {
        return Vec::new();
    }
    let members = group.members.iter().map(|it| Member {
        client_id: Arc::from(&*it.client_id),
        topics: it.topics.as_ref().map(|topics| topics.iter().cloned().collect()),
        assigned: it.assigned.iter().map(|partition| (partition.0.clone(), 1)).collect(),
    });
    let partitions_of = |name: &str| image.topic(name).map_or(0, |topic| topic.partitions.len());
    members::observations(&group.name, &Vec::from_iter(members), &partitions_of)
}

/// `None` for a classic group, whose members name their own.
fn session_timeout_ms(parts: &BrokerParts, image: &ClusterImage, group: &Group) -> Option<i64> {
    let key = match &*group.kind {
        "consumer" => keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS,
        "share" => keys::GROUP_SHARE_SESSION_TIMEOUT_MS,
        "streams" => keys::GROUP_STREAMS_SESSION_TIMEOUT_MS,
        _ => return None,
    };
    let settings = image.settings(&ConfigResource::new(ResourceType::Group, &*group.name));
    let own = settings.and_then(|it| it.get(key.name.strip_prefix("group.")?)?.trim().parse().ok());
    own.or_else(|| Some(parts.config.current().get(key).into()))
}
