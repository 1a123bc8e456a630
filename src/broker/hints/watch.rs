//! Looks at what lasts without requests: the members of groups, and open transactions.

use std::any::Any;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::members::{self, Member};
use super::{Client, Event, Hints};
use crate::broker::BrokerParts;
use crate::client::consumer::{Subscription, decode_assignment};
use crate::coordinator::group::command::{Describe, DescribedMember};
use crate::coordinator::group::consumer::DescribeConsumerGroup;
use crate::protocol::messages::consumer_group_describe_response as modern;
use crate::sys::clock::{sleep, within};
use crate::types::{Offset, TopicPartition};

/// Time between two looks, and for the response of a coordinator.
const INTERVAL: Duration = Duration::from_millis(500);
/// Time for a group to become stable after a change.
const GROUP_SETTLES: Duration = Duration::from_secs(10);
/// Maximum number of groups and partitions that are watched.
const MAX_WATCHES: usize = 256;
/// Larger groups are not looked at.
const MAX_MEMBERS: usize = 100;
/// So are those whose subscriptions and assignments are larger, in bytes.
const MAX_GROUP_BYTES: usize = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Target {
    Group(Arc<str>),
    Partition(TopicPartition),
}

#[derive(Clone, Debug)]
pub(super) struct Watch {
    /// Monotonic time.
    since: Duration,
    blocked: Option<Blocked>,
}

/// A consumer that has read all that is stable.
#[derive(Clone, Debug)]
pub struct Blocked {
    pub client: Client,
    /// The last stable offset.
    pub offset: Offset,
    /// Ends with its connection.
    pub connection: Weak<dyn Any + Send + Sync>,
}

impl Hints {
    /// Call it when the group's assignment may have changed.
    pub fn watch_group(&self, group: &Arc<str>) {
        self.watch(Target::Group(Arc::clone(group)), None);
    }

    pub fn watch_transaction(&self, partition: &TopicPartition, blocked: Blocked) {
        self.watch(Target::Partition(partition.clone()), Some(blocked));
    }

    fn watch(&self, target: Target, blocked: Option<Blocked>) {
        let watches = &mut self.state.lock().watches;
        let waiting = watches.get(&target).and_then(|it| it.blocked.as_ref());
        let is_known = waiting.zip(blocked.as_ref()).is_some_and(|(a, b)| a.offset == b.offset);
        if !is_known && (watches.len() < MAX_WATCHES || watches.contains_key(&target)) {
            watches.insert(target, Watch { since: self.clock.monotonic(), blocked });
            self.has_watches.notify_one();
        }
    }
}

/// Runs as long as the node, and sleeps while nothing is watched.
pub async fn run(parts: Arc<BrokerParts>, hints: Arc<Hints>) {
    loop {
        if hints.state.lock().watches.is_empty() {
            hints.has_watches.notified().await;
        }
        sleep(INTERVAL).await;
        let watches = hints.state.lock().watches.clone();
        for (target, Watch { since, blocked }) in watches {
            let age = hints.clock.monotonic().saturating_sub(since);
            let events = match (&target, blocked) {
                (Target::Group(group), _) => of_group(&parts, group).await,
                (Target::Partition(name), blocked) => {
                    blocked.and_then(|it| held_back(&parts, name, it, age)).into_iter().collect()
                }
            };
            let may_change = matches!(target, Target::Group(_)) && age < GROUP_SETTLES;
            if events.is_empty() && !may_change {
                // It may have been renewed meanwhile.
                hints
                    .state
                    .lock()
                    .watches
                    .retain(|it, watch| (it, watch.since) != (&target, since));
            }
            events.into_iter().for_each(|event| hints.report(event));
        }
    }
}

fn held_back(
    parts: &BrokerParts,
    name: &TopicPartition,
    Blocked { client, offset, connection }: Blocked,
    waited: Duration,
) -> Option<Event> {
    connection.upgrade()?;
    let producers = parts.partitions.get(&name.topic, name.partition).ok()?.producers();
    let (producer, _) =
        producers.into_iter().find(|(_, it)| it.transaction_start == Some(offset))?;
    Some(Event::HeldBack { client, partition: name.clone(), offset, producer, waited })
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
