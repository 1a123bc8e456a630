//! Groups: the list of them, those that read a topic, and the members and offsets of one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::topics::offsets;
use super::{Refusal, Source};
use crate::broker::authorizer::{Operation, ResourceType};
use crate::client::ClientError;
use crate::client::groups::{self, Committed, Group};
use crate::client::offsets::LATEST;
use crate::protocol::ErrorCode;
use crate::protocol::messages::list_groups_response::ListedGroup;
use crate::types::TopicPartition;

/// Maximum number of groups in a response. Each takes several requests to its coordinator.
const GROUPS: usize = 50;
/// After this time, no further group is asked whether it reads a topic.
const SEARCH_TIME: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
pub struct ListQuery {
    /// Part of the names.
    #[serde(default)]
    filter: String,
    /// Number of groups to leave out.
    #[serde(default)]
    skip: usize,
}

#[derive(Serialize)]
pub struct List {
    /// Number of groups that match.
    total: usize,
    groups: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    name: String,
    state: String,
    members: usize,
    topics: usize,
    /// Records that the group has not committed yet.
    lag: i64,
    /// Partitions whose end is unknown. `lag` leaves them out.
    unknown: usize,
}

/// A group with its offsets.
type Found = (ListedGroup, Group, BTreeMap<TopicPartition, Committed>);

/// The groups that the user may describe.
fn visible(source: &mut Source<'_>) -> Result<Vec<ListedGroup>, ClientError> {
    let mut listed = source.client.groups(&[], &[])?;
    listed.retain(|it| source.allows(Operation::Describe, ResourceType::Group, &it.group_id));
    Ok(listed)
}

/// A group with those of its members' partitions that the user may describe.
fn describe_group(source: &mut Source<'_>, name: &str) -> Result<Group, ClientError> {
    let mut group = groups::describe(&mut source.client, name)?;
    for member in &mut group.members {
        member.assigned.retain(|name| source.may_describe_topic(&name.topic));
    }
    Ok(group)
}

/// The offsets of a group in the topics that the user may describe.
pub fn committed(
    source: &mut Source<'_>,
    group: &str,
) -> Result<BTreeMap<TopicPartition, Committed>, ClientError> {
    let mut committed = groups::committed(&mut source.client, group)?;
    committed.retain(|name, _| source.may_describe_topic(&name.topic));
    Ok(committed)
}

/// Groups by name, a page at a time.
pub fn list(source: &mut Source<'_>, query: &ListQuery) -> Result<List, Refusal> {
    let filter = query.filter.to_lowercase();
    let mut listed = visible(source)?;
    listed.retain(|group| group.group_id.to_lowercase().contains(&filter));
    let total = listed.len();
    let shown = listed.into_iter().skip(query.skip).take(GROUPS);
    let found = shown.map(|group| look_up(source, group)).collect::<Result<Vec<_>, _>>()?;
    Ok(List { total, groups: rows(source, &found)? })
}

fn look_up(source: &mut Source<'_>, group: ListedGroup) -> Result<Found, Refusal> {
    // The group may have been deleted meanwhile, or may not be one of consumers.
    let described = describe_group(source, &group.group_id).unwrap_or_default();
    // An error here must not look like a group without lag.
    let committed = match committed(source, &group.group_id) {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
        committed => committed?,
    };
    Ok((group, described, committed))
}

#[derive(Serialize)]
pub struct Consumers {
    /// Members and lag are those of this topic.
    groups: Vec<Row>,
    /// Number of groups that were not looked at.
    unsearched: usize,
}

/// The groups that have offsets of a topic, or members that read it.
pub fn of_topic(source: &mut Source<'_>, query: &Query) -> Result<Consumers, Refusal> {
    let topic = source.topic(Operation::Describe, &query.name)?;
    let deadline = source.client.clock().monotonic() + SEARCH_TIME;
    let (mut listed, mut found) = (visible(source)?.into_iter(), Vec::new());
    for group in listed.by_ref() {
        let (group, mut described, mut committed) = look_up(source, group)?;
        committed.retain(|name, _| name.topic == topic.name);
        described.members.retain(|it| it.assigned.iter().any(|name| name.topic == topic.name));
        if !committed.is_empty() || !described.members.is_empty() {
            found.push((group, described, committed));
        }
        if found.len() == GROUPS || source.client.clock().monotonic() >= deadline {
            break;
        }
    }
    Ok(Consumers { groups: rows(source, &found)?, unsearched: listed.len() })
}

fn rows(source: &mut Source<'_>, found: &[Found]) -> Result<Vec<Row>, Refusal> {
    let names: BTreeSet<_> = found.iter().flat_map(|(.., committed)| committed.keys()).collect();
    let ends = offsets(source, &names.into_iter().cloned().collect::<Vec<_>>(), LATEST)?;
    let groups = found.iter().map(|(group, described, committed)| Row {
        name: group.group_id.to_string(),
        state: group.group_state.to_string(),
        members: described.members.len(),
        topics: committed.keys().map(|name| &name.topic).collect::<BTreeSet<_>>().len(),
        lag: committed.iter().filter_map(|(name, offset)| lag(&ends, name, Some(offset))).sum(),
        unknown: committed.keys().filter(|name| !ends.contains_key(name)).count(),
    });
    Ok(groups.collect())
}

fn lag(
    ends: &BTreeMap<TopicPartition, i64>,
    name: &TopicPartition,
    committed: Option<&Committed>,
) -> Option<i64> {
    Some(ends.get(name)?.saturating_sub(committed?.offset).max(0))
}

#[derive(Deserialize)]
pub struct Query {
    name: String,
}

#[derive(Serialize)]
pub struct Description {
    state: String,
    assignor: String,
    coordinator: i32,
    members: Vec<Member>,
    partitions: Vec<Partition>,
}

#[derive(Serialize)]
struct Member {
    id: String,
    /// `group.instance.id`, if it is static.
    instance: Option<String>,
    client: String,
    host: String,
    /// Number of its partitions.
    partitions: usize,
}

/// A partition that a member reads, or whose offset was committed.
#[derive(Serialize)]
struct Partition {
    topic: String,
    index: i32,
    committed: Option<i64>,
    end: Option<i64>,
    lag: Option<i64>,
    /// The id of the member that reads it.
    member: Option<String>,
}

/// The members of a group and the partitions that it reads.
pub fn describe(source: &mut Source<'_>, query: &Query) -> Result<Description, Refusal> {
    source.require(Operation::Describe, ResourceType::Group, &query.name)?;
    let Group { state, assignor, coordinator, members, .. } = describe_group(source, &query.name)?;
    let committed = committed(source, &query.name)?;
    let assigned = members.iter().flat_map(|one| one.assigned.iter().map(move |name| (name, one)));
    let assigned: BTreeMap<_, _> = assigned.collect();
    let names: BTreeSet<_> = committed.keys().chain(assigned.keys().copied()).cloned().collect();
    let ends = offsets(source, &names.iter().cloned().collect::<Vec<_>>(), LATEST)?;
    let partitions = names.iter().map(|name| Partition {
        topic: name.topic.to_string(),
        index: name.partition,
        committed: committed.get(name).map(|one| one.offset),
        end: ends.get(name).copied(),
        lag: lag(&ends, name, committed.get(name)),
        member: assigned.get(name).map(|member| member.id.clone()),
    });
    let partitions = partitions.collect();
    let members = members.iter().map(|member| Member {
        id: member.id.clone(),
        instance: member.instance_id.clone(),
        client: member.client_id.clone(),
        host: member.host.clone(),
        partitions: member.assigned.len(),
    });
    Ok(Description { state, assignor, coordinator, members: members.collect(), partitions })
}
