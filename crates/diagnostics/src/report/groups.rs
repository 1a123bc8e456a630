//! Describes a group of any type that this node coordinates.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::faults::recent::cut;
use ottla_broker::share::persister::offsets::{initialized_partitions, summaries_of};
use ottla_broker::{BrokerParts, members};
use ottla_client::consumer::{Subscription, decode_assignment};
use ottla_coordinator::group::command::{Describe, Description, FetchOffsets, FetchedOffset};
use ottla_coordinator::group::consumer::DescribeConsumerGroup;
use ottla_coordinator::group::share::DescribeShareGroup;
use ottla_coordinator::group::streams::DescribeStreamsGroup;
use ottla_groups::ChangeCause;
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::messages::{
    consumer_group_describe_response as consumer, share_group_describe_response as share,
    streams_group_describe_response as streams,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{Offset, Sort as _};

use super::state::{Commit, Contact, Departure, Exit, Group, Member, PartitionName};
use crate::Diagnostics;

/// The group without its commits; `None` if it does not exist. The members of a classic group have no
/// topics and partitions if these take more than `max_bytes`.
pub async fn describe(
    parts: &BrokerParts,
    image: &ClusterImage,
    name: &Arc<str>,
    max_bytes: usize,
) -> Result<Option<Group>, ErrorCode> {
    let groups = &parts.groups;
    let id = || Arc::clone(name);
    let mut group = if let Ok(it) =
        groups.submit(image, name, DescribeConsumerGroup { group: id() }).await?
    {
        of_consumers(&it)
    } else if let Ok(it) = groups.submit(image, name, DescribeShareGroup { group: id() }).await? {
        of_shares(&it)
    } else if let Ok(it) = groups.submit(image, name, DescribeStreamsGroup { group: id() }).await? {
        of_streams(&it)
    } else if let Some(it) = groups.submit(image, name, Describe(id())).await? {
        of_classic(it, max_bytes)
    } else {
        return Ok(None);
    };
    let recorder = &Diagnostics::of(parts).recorder;
    group.name = name.to_string();
    group.last_request = recorder.last_request_of(name).map_or(0, |it| it.0);
    for member in &mut group.members {
        member.assigned.retain(|it| image.partition(&it.0, it.1).is_some());
        let known = parts.members.status(name, &member.id);
        member.contact = known.map(contact);
        member.is_awaited |= group.state == "PreparingRebalance"
            && known.is_some_and(|it| !it.membership.is_joining);
    }
    group.departure = recorder.departure(name).map(|it| Departure {
        client_id: it.client_id.to_string(),
        exit: match it.cause {
            ChangeCause::TooSlow => Exit::TooSlow,
            ChangeCause::SessionExpired => Exit::SessionExpired,
            ChangeCause::Joined | ChangeCause::Left => Exit::Left,
        },
        time: it.time.0,
        contact: match it.cause {
            // What matters is whether it has disconnected since.
            ChangeCause::Left => parts.members.status(name, &it.member).map(contact),
            _ => it.contact.map(contact),
        },
    });
    group.now = parts.clock.wall().0;
    Ok(Some(group))
}

fn contact(known: members::MemberStatus) -> Contact {
    let member = known.membership;
    let millis = |time: Duration| time.as_millis().try_into().ok();
    Contact {
        first_request: member.first_request.0,
        last_request: member.last_request.0,
        first_assigned: member.first_assigned.map(|it| it.0),
        assigned: member.last_assigned.0,
        rebalance_timeout_ms: member.rebalance_timeout.and_then(millis),
        session_timeout_ms: member.session_timeout.and_then(millis),
        is_stopped: member.is_stopped,
        closed: known.closed.map(|it| it.0),
    }
}

fn group(kind: &str, state: &str, members: Vec<Member>) -> Group {
    Group { kind: kind.to_owned(), state: state.to_owned(), members, ..Group::default() }
}

fn member(id: &str, client_id: &str, topics: Option<&[Str]>) -> Member {
    Member {
        id: id.to_owned(),
        client_id: cut(client_id).to_owned(),
        topics: topics.map(|names| names.iter().map(|it| cut(it).to_owned()).collect()),
        ..Member::default()
    }
}

fn assign(member: &mut Member, topic: &str, partitions: &[i32]) {
    member.assigned.extend(partitions.iter().map(|it| PartitionName(cut(topic).to_owned(), *it)));
}

fn of_consumers(described: &consumer::DescribedGroup) -> Group {
    let members = described.members.iter().map(|it| {
        let has_pattern = it.subscribed_topic_regex.as_ref().is_some_and(|it| !it.is_empty());
        let topics = (!has_pattern).then_some(&it.subscribed_topic_names[..]);
        let mut member = member(&it.member_id, &it.client_id, topics);
        member.is_static = it.instance_id.is_some();
        member.is_awaited = (0..described.assignment_epoch).contains(&it.member_epoch);
        for topic in &it.assignment.topic_partitions {
            assign(&mut member, &topic.topic_name, &topic.partitions);
        }
        member
    });
    group("consumer", &described.group_state, members.collect())
}

fn of_shares(described: &share::DescribedGroup) -> Group {
    let members = described.members.iter().map(|it| {
        let mut member = member(&it.member_id, &it.client_id, Some(&it.subscribed_topic_names));
        for topic in &it.assignment.topic_partitions {
            assign(&mut member, &topic.topic_name, &topic.partitions);
        }
        member
    });
    group("share", &described.group_state, members.collect())
}

fn of_streams(described: &streams::DescribedGroup) -> Group {
    let subtopologies = described.topology.as_ref().and_then(|it| it.subtopologies.as_deref());
    let subtopologies = subtopologies.unwrap_or_default();
    let members = described.members.iter().map(|it| {
        let mut member = member(&it.member_id, &it.client_id, None);
        member.is_awaited = (0..described.assignment_epoch).contains(&it.member_epoch);
        for tasks in &it.assignment.active_tasks {
            let found = subtopologies.iter().find(|it| it.subtopology_id == tasks.subtopology_id);
            let Some(subtopology) = found else { continue };
            let repartitioned = subtopology.repartition_source_topics.iter().map(|it| &it.name);
            for topic in subtopology.source_topics.iter().chain(repartitioned) {
                assign(&mut member, topic, &tasks.partitions);
            }
        }
        member
    });
    group("streams", &described.group_state, members.collect())
}

fn of_classic(described: Description, max_bytes: usize) -> Group {
    let sizes = described.members.iter().map(|it| it.metadata.len() + it.assignment.len());
    let is_readable = &*described.protocol_type == "consumer" && sizes.sum::<usize>() <= max_bytes;
    let members = described.members.into_iter().map(|it| {
        let mut member = member(&it.member, &it.client_id, None);
        member.is_static = it.instance.is_some();
        if is_readable && let Ok(assigned) = decode_assignment(it.assignment) {
            member.topics =
                Subscription::decode(it.metadata).ok().map(|it| Vec::from_iter(it.topics));
            for name in &assigned {
                assign(&mut member, &name.topic, &[name.partition]);
            }
        }
        member
    });
    let assignor = cut(&described.protocol).to_owned();
    Group { assignor, ..group("classic", described.state, members.collect()) }
}

/// Adds the committed offsets, or the start offsets of a share group.
pub async fn add_commits(
    parts: &BrokerParts,
    image: &ClusterImage,
    group: &mut Group,
) -> Result<(), ErrorCode> {
    let name = Arc::from(&*group.name);
    let mut add = |topic: &str, index, offset: Offset, completed| {
        let partition = PartitionName(topic.to_owned(), index);
        group.commits.push(Commit { partition, offset: offset.0, completed });
    };
    if group.kind == "share" {
        let partitions = initialized_partitions(parts, image, &name).await?;
        for (name, state) in summaries_of(parts, image, &name, &partitions).await {
            if state.start_offset >= Offset::ZERO {
                let completed = state.delivery_complete_count.max(0).into();
                add(&name.topic, name.partition, state.start_offset, completed);
            }
        }
    } else {
        let command = FetchOffsets { group: Arc::clone(&name), partitions: None };
        for it in parts.groups.submit(image, &name, command).await?? {
            if is_valid_commit(&it, image) {
                add(&it.topic, it.partition, it.offset, 0);
            }
        }
    }
    group.commits.order_by(|a, b| a.partition.cmp(&b.partition));
    Ok(())
}

/// False for -1, with which clients commit "no offset", and for offsets of a deleted topic that the
/// coordinator has not removed yet.
pub fn is_valid_commit(offset: &FetchedOffset, image: &ClusterImage) -> bool {
    let Some(topic) = image.topic(&offset.topic) else { return false };
    offset.offset >= Offset::ZERO
        && (offset.topic_id.is_nil() || offset.topic_id == topic.id)
        && topic.partition(offset.partition).is_some()
}
