//! Looks at the members of groups after a change, when they have settled.

use std::sync::Arc;
use std::time::Duration;

use super::members::{self, Member};
use super::{Event, Hints};
use crate::broker::BrokerParts;
use crate::client::consumer::{Subscription, decode_assignment};
use crate::coordinator::group::command::{Describe, DescribedMember};
use crate::coordinator::group::consumer::DescribeConsumerGroup;
use crate::protocol::messages::consumer_group_describe_response as modern;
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
            let events = of_group(&parts, &group).await;
            if events.is_empty() && hints.clock.monotonic() >= since + GROUP_SETTLES {
                // It may have been renewed meanwhile.
                hints.state.lock().watched.retain(|it, changed| (it, *changed) != (&group, since));
            }
            events.into_iter().for_each(|event| hints.report(event));
        }
    }
}

async fn of_group(parts: &BrokerParts, group: &Arc<str>) -> Vec<Event> {
    let members = within(INTERVAL, stable_members(parts, group)).await.flatten();
    let image = parts.image.borrow().clone();
    let partitions_of = |name: &str| image.topic(name).map_or(0, |topic| topic.partitions.len());
    members::events(group, &members.unwrap_or_default(), &partitions_of)
}

/// `None` unless it is a stable group of consumers.
async fn stable_members(parts: &BrokerParts, group: &Arc<str>) -> Option<Vec<Member>> {
    let image = parts.image.borrow().clone();
    let command = DescribeConsumerGroup { group: Arc::clone(group) };
    if let Ok(it) = parts.groups.submit(&image, group, command).await.ok()? {
        let is_wanted = it.group_state == "Stable" && it.members.len() <= MAX_MEMBERS;
        return is_wanted.then(|| it.members.iter().map(modern_member).collect());
    }
    let it = parts.groups.submit(&image, group, Describe(Arc::clone(group))).await.ok()??;
    let bytes: usize = it.members.iter().map(|it| it.metadata.len() + it.assignment.len()).sum();
    // Kafka Streams keeps members without tasks on purpose.
    let is_wanted =
        (it.state, &*it.protocol_type) == ("Stable", "consumer") && &*it.protocol != "stream";
    (is_wanted && it.members.len() <= MAX_MEMBERS && bytes <= MAX_GROUP_BYTES).then_some(())?;
    it.members.into_iter().map(classic_member).collect()
}

fn modern_member(member: &modern::Member) -> Member {
    let has_pattern = member.subscribed_topic_regex.as_ref().is_some_and(|it| !it.is_empty());
    let topics = member.subscribed_topic_names.iter().map(ToString::to_string);
    let assigned = member.target_assignment.topic_partitions.iter();
    Member {
        client_id: Arc::from(&member.client_id),
        topics: (!has_pattern).then(|| topics.collect()),
        assigned: assigned.map(|it| (it.topic_name.to_string(), it.partitions.len())).collect(),
    }
}

fn classic_member(member: DescribedMember) -> Option<Member> {
    let assigned = decode_assignment(member.assignment).ok()?;
    Some(Member {
        client_id: member.client_id,
        topics: Some(Subscription::decode(member.metadata).ok()?.topics),
        assigned: assigned.iter().map(|it| (it.topic.to_string(), 1)).collect(),
    })
}
