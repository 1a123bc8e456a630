//! Looks at the members of groups after a change, when they have settled.

use std::sync::Arc;
use std::time::Duration;

use super::members::{self, Member};
use super::{Event, Hints, dead_member};
use crate::BrokerParts;
use crate::cluster::{ClusterImage, ConfigResource, ResourceType};
use crate::config::keys;
use crate::report::groups::describe;
use crate::report::state::Group;
use crate::sys::clock::{sleep, within};

/// Time between two looks, and for the response of a coordinator.
const INTERVAL: Duration = Duration::from_millis(500);
/// Time for a group to become stable after a change.
const GROUP_SETTLES: Duration = Duration::from_secs(10);
/// Maximum number of groups that are watched.
const MAX_WATCHED: usize = 256;
/// Larger groups are not looked at.
const MAX_MEMBERS: usize = 100;
/// So are those whose subscriptions and assignments are larger, in bytes.
const MAX_GROUP_BYTES: usize = 64 << 10;

impl Hints {
    /// Call it when the group's assignment may have changed.
    pub fn watch_group(&self, group: &Arc<str>) {
        let watched = &mut self.state.lock().watched;
        if watched.len() < MAX_WATCHED || watched.contains_key(group) {
            watched.insert(Arc::clone(group), self.clock.monotonic());
            self.has_watches.notify_one();
        }
    }
}

/// Runs as long as the node, and sleeps while nothing is watched. A group is watched as long as it
/// gives events, so that a later test sees their hints, too.
pub async fn run(parts: Arc<BrokerParts>, hints: Arc<Hints>) {
    loop {
        if hints.state.lock().watched.is_empty() {
            hints.has_watches.notified().await;
        }
        sleep(INTERVAL).await;
        let watched = hints.state.lock().watched.clone();
        for (group, since) in watched {
            let has_findings = look_at(&parts, &hints, &group).await;
            if !has_findings && hints.clock.monotonic() >= since + GROUP_SETTLES {
                // It may have been renewed meanwhile.
                hints.state.lock().watched.retain(|it, changed| (it, *changed) != (&group, since));
            }
        }
    }
}

/// True if the group gives a hint.
async fn look_at(parts: &BrokerParts, hints: &Hints, name: &Arc<str>) -> bool {
    let image = parts.image.borrow().clone();
    let described = within(INTERVAL, describe(parts, &image, name, MAX_GROUP_BYTES)).await;
    let group = described.and_then(Result::ok).flatten();
    let Some(group) = group.filter(|it| it.members.len() <= MAX_MEMBERS) else { return false };
    if let Some(hint) = dead_member::hint(&group, session_timeout_ms(parts, &image, &group)) {
        hints.add(hint);
        return true;
    }
    let events = of_members(&image, &group);
    let has_events = !events.is_empty();
    events.into_iter().for_each(|event| hints.report(event));
    has_events
}

/// Nothing unless it is a stable group of consumers that all run.
fn of_members(image: &ClusterImage, group: &Group) -> Vec<Event> {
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
    members::events(&group.name, &Vec::from_iter(members), &partitions_of)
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
