//! Groups: the list of them, those that read a topic, the members and offsets of one, and its deletion.

use std::cmp::Reverse;
use std::time::Duration;

use ottla_client::groups::{Group, GroupMember, GroupType};
use ottla_client::leaders::by_topic;
use ottla_client::streams_groups::Tasks;
use ottla_client::{ClientError, groups, streams_groups};
use ottla_diagnostics::Diagnostics;
use ottla_metadata::cluster::ClusterImage;
use ottla_operations::groups::progress::{self, Lag, Positions, Progress};
use ottla_operations::groups::{Selection, delete};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_security::acl::{Operation, ResourceType};
use ottla_types::{Sort as _, SortedMap, SortedSet, TopicPartition};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::list::{ListQuery, too_many_to_sort};
use super::topics::{Ends, partitions};
use super::{Refusal, Source};

/// Maximum number of groups in a response. Each takes several requests to its coordinator.
const GROUPS: usize = 50;
/// The same to sort the list.
const SORTED_GROUPS: usize = 2000;
/// After this time, no further group is asked whether it reads a topic.
const SEARCH_TIME: Duration = Duration::from_secs(2);

#[derive(Serialize)]
struct Row {
    name: String,
    #[serde(rename = "type")]
    kind: &'static str,
    state: String,
    /// `None` if the group cannot be described.
    members: Option<usize>,
    /// Without any, nothing is known of its lag.
    topics: usize,
    /// Records that the group has not committed yet, or a share group is not done with.
    lag: i64,
    /// Partitions whose lag is unknown. `lag` leaves them out.
    unknown: usize,
    /// Partitions with records and without an offset. `lag` has all their records.
    uncommitted: usize,
    /// Partitions whose committed offset is beyond their end.
    beyond: usize,
    /// The part of `lag` that was deleted before the group came to it.
    gone: i64,
}

fn lag(name: &TopicPartition, progress: &Positions, ends: &Ends) -> Option<Lag> {
    let log = ends.start(name).zip(ends.end(name)).map(|(start, end)| start..end);
    Lag::of(progress.get(name).copied(), log)
}

impl<'a> Source<'a> {
    /// Returns a test for the topics that the user may describe, which a plan can use beside the client.
    pub(super) fn visible_topics(&self) -> impl Fn(&str) -> bool + use<'a> {
        let (parts, user) = (&self.broker.parts, self.user.clone());
        move |topic| {
            let address = user.address.ip();
            parts.allows(user.principal(), address, Operation::Describe, ResourceType::Topic, topic)
        }
    }
}

struct Found {
    listed: ListedGroup,
    /// `None` if the group cannot be described.
    members: Option<Vec<GroupMember>>,
    progress: Positions,
}

impl Found {
    /// The partitions that it has an offset in, or that a member reads.
    fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.progress.keys().chain(self.members.iter().flatten().flat_map(|it| &it.assigned))
    }
}

/// All partitions of these partitions' topics: a member that has stopped before its first commit in one leaves no
/// trace there. A classic member's assignment can also name partitions that have been deleted.
fn whole_topics(
    image: &ClusterImage,
    names: SortedSet<TopicPartition>,
) -> SortedSet<TopicPartition> {
    let topics = SortedSet::from_iter(names.into_iter().map(|name| name.topic));
    topics.iter().filter_map(|name| image.topic(name)).flat_map(|topic| partitions(topic)).collect()
}

/// The groups that the user may describe.
fn visible(source: &mut Source<'_>) -> Result<Vec<ListedGroup>, ClientError> {
    let mut listed = source.client.groups(&[], &[])?;
    listed.retain(|it| source.allows(Operation::Describe, ResourceType::Group, &it.group_id));
    Ok(listed)
}

/// Takes the partitions that the user may not describe from the members of a classic group. Others are
/// refused, as their coordinator would do if it knew the user.
fn hide_topics(
    source: &mut Source<'_>,
    name: &str,
    mut group: Group,
) -> Result<Group, ClientError> {
    let is_allowed = match group.kind {
        GroupType::Classic => true,
        GroupType::Consumer | GroupType::Share => {
            let mut all = group.members.iter().flat_map(|it| it.assigned.iter().chain(&it.target));
            all.all(|partition| source.may_describe_topic(&partition.topic))
        }
        GroupType::Streams => {
            let group = streams_groups::describe(&mut source.client, name, false)?;
            let sinks = group.subtopologies.iter().flat_map(|it| &it.repartition_sink_topics);
            let others = group.input_topics().into_iter().chain(group.internal_topics());
            others.chain(sinks.map(|it| it.as_str())).all(|topic| source.may_describe_topic(topic))
        }
    };
    if !is_allowed {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    for member in &mut group.members {
        member.assigned.retain(|name| source.may_describe_topic(&name.topic));
        member.target.retain(|name| source.may_describe_topic(&name.topic));
    }
    Ok(group)
}

/// The offsets of a group in the topics that the user may describe.
fn progress(
    source: &mut Source<'_>,
    group: &str,
    kind: GroupType,
) -> Result<Positions, ClientError> {
    let mut all = progress::of_group(&mut source.client, group, kind)?;
    all.retain(|name, _| source.may_describe_topic(&name.topic));
    Ok(all)
}

fn type_of(group: &ListedGroup) -> GroupType {
    GroupType::parse(&group.group_type).unwrap_or_default()
}

/// Groups, a page at a time.
pub fn list(source: &mut Source<'_>, query: &ListQuery) -> Result<Value, Refusal> {
    let mut listed = visible(source)?;
    listed.retain(|group| query.is_part_of(&group.group_id));
    let list = query.cut(listed, GROUPS, |groups| {
        if groups.len() > SORTED_GROUPS {
            return Err(too_many_to_sort(SORTED_GROUPS, "groups"));
        }
        let found = groups.into_iter().map(|group| look_up(source, group));
        let found = found.collect::<Result<Vec<_>, _>>()?;
        rows(source, &found)
    })?;
    Ok(json!({ "total": list.total, "groups": list.rows }))
}

fn look_up(source: &mut Source<'_>, group: ListedGroup) -> Result<Found, Refusal> {
    let (name, kind) = (&group.group_id, type_of(&group));
    let described = groups::describe_as(&mut source.client, name, kind);
    let members = match described.and_then(|it| hide_topics(source, name, it)) {
        Ok(group) => Some(group.members),
        // Without its members, the group would seem not to read their topics.
        Err(error) if error.may_pass() || matches!(error, ClientError::TimedOut(_)) => {
            return Err(error.into());
        }
        // The group may have been deleted meanwhile, or may not be one of consumers.
        Err(_) => None,
    };
    // An error here must not look like a group without lag.
    let progress = progress(source, name, kind)?;
    Ok(Found { listed: group, members, progress })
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
    let recorder = &Diagnostics::of(&source.broker.parts).recorder;
    // The search can end early. It begins with live groups, and then those that this node has seen last.
    let ranked = visible(source)?.into_iter().map(|it| {
        let has_ended = matches!(&*it.group_state, "Empty" | "Dead");
        (has_ended.then(|| Reverse(recorder.last_request_of(&it.group_id))), it)
    });
    let mut ranked = Vec::from_iter(ranked);
    ranked.order_by_key(|it| it.0);
    let (mut listed, mut found) = (ranked.into_iter().map(|it| it.1), Vec::new());
    for group in listed.by_ref() {
        let mut group = look_up(source, group)?;
        group.progress.retain(|name, _| name.topic == topic.name);
        if let Some(members) = &mut group.members {
            members.iter_mut().for_each(|it| it.assigned.retain(|name| name.topic == topic.name));
            members.retain(|it| !it.assigned.is_empty());
        }
        if group.partitions().next().is_some() {
            found.push(group);
        }
        if found.len() == GROUPS || source.client.clock().monotonic() >= deadline {
            break;
        }
    }
    Ok(Consumers { groups: rows(source, &found)?, unsearched: listed.len() })
}

fn rows(source: &mut Source<'_>, found: &[Found]) -> Result<Vec<Row>, Refusal> {
    let names =
        whole_topics(&source.image, found.iter().flat_map(Found::partitions).cloned().collect());
    let ends = Ends::of(source, names.into_iter())?;
    Ok(found.iter().map(|group| row(&source.image, group, &ends)).collect())
}

fn row(image: &ClusterImage, group: &Found, ends: &Ends) -> Row {
    let Found { listed, members, progress } = group;
    let names = whole_topics(image, group.partitions().cloned().collect());
    let lags = Vec::from_iter(names.iter().map(|it| lag(it, progress, ends)));
    Row {
        name: listed.group_id.to_string(),
        kind: type_of(listed).name(),
        state: listed.group_state.to_string(),
        members: members.as_ref().map(Vec::len),
        topics: names.iter().map(|name| &name.topic).collect::<SortedSet<_>>().len(),
        lag: lags.iter().flatten().map(|lag| lag.offsets).sum(),
        gone: lags.iter().flatten().map(|lag| lag.gone).sum(),
        unknown: lags.iter().filter(|lag| lag.is_none()).count(),
        uncommitted: lags.iter().flatten().filter(|lag| !lag.is_exact).count(),
        beyond: (progress.iter())
            .filter(|(name, it)| ends.end(name).is_some_and(|end| it.offset() > Some(end)))
            .count(),
    }
}

#[derive(Deserialize)]
pub struct Query {
    name: String,
}

#[derive(Serialize)]
pub struct Description {
    #[serde(rename = "type")]
    kind: &'static str,
    state: String,
    assignor: String,
    coordinator: i32,
    /// Of the group and of its target assignment. Classic groups have none.
    epochs: Option<(i32, i32)>,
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
    epoch: Option<i32>,
    /// It speaks the classic protocol in a group of another type.
    classic: bool,
    /// Its process in a streams group.
    process: Option<String>,
    /// Number of its partitions.
    partitions: usize,
    /// Its partitions, or in a streams group its tasks: a line for each topic or role.
    assignment: Vec<String>,
    /// The assignment that it is changing to, if that differs.
    target: Option<Vec<String>>,
}

/// A partition that a member reads, or in which the group has an offset or may have a lag.
#[derive(Serialize)]
struct Partition {
    topic: String,
    index: i32,
    /// In a share group, the start offset.
    committed: Option<i64>,
    end: Option<i64>,
    lag: Option<i64>,
    /// The part of `lag` that was deleted before the group came to it.
    gone: i64,
    /// There is a lag, but nobody tells it.
    unknown: bool,
    /// Without an offset: the number of its records, which the lag cannot exceed.
    uncommitted: Option<i64>,
    /// The id of the member that reads it; in a share group, of the first one.
    member: Option<String>,
    /// Number of members that read it.
    readers: usize,
}

/// The members of a group and the partitions that it reads.
pub fn describe(source: &mut Source<'_>, query: &Query) -> Result<Description, Refusal> {
    source.require(Operation::Describe, ResourceType::Group, &query.name)?;
    let group = groups::describe_any(&mut source.client, &query.name)?;
    let Group { kind, state, assignor, coordinator, members, epochs } =
        hide_topics(source, &query.name, group)?;
    let progress = progress(source, &query.name, kind)?;
    let mut readers = SortedMap::<_, Vec<_>>::new();
    for member in &members {
        member.assigned.iter().for_each(|name| readers.entry(name).or_default().push(&member.id));
    }
    let own: SortedSet<_> = progress.keys().chain(readers.keys().copied()).cloned().collect();
    let mut names = whole_topics(&source.image, own.clone());
    let ends = Ends::of(source, names.iter().cloned())?;
    names.retain(|name| own.contains(name) || ends.count(name) != Some(0));
    let partitions = names.iter().map(|name| {
        let lag = lag(name, &progress, &ends);
        let committed = progress.get(name).copied().and_then(Progress::offset);
        let readers = readers.get(name).map_or_default(Vec::as_slice);
        Partition {
            topic: name.topic.to_string(),
            index: name.partition,
            committed,
            end: ends.end(name),
            lag: lag.map(|it| it.offsets).filter(|_| committed.is_some()),
            gone: lag.map_or(0, |it| it.gone),
            unknown: lag.is_none(),
            uncommitted: lag.map(|it| it.offsets).filter(|_| committed.is_none()),
            member: readers.first().map(|id| (*id).clone()),
            readers: readers.len(),
        }
    });
    let partitions = partitions.collect();
    let members = members.iter().map(|it| member(it, kind)).collect();
    Ok(Description { kind: kind.name(), state, assignor, coordinator, epochs, members, partitions })
}

#[derive(Deserialize)]
pub struct Deletion {
    name: String,
    /// The number of partitions with offsets that the preview has shown.
    partitions: Option<usize>,
    /// True for a preview, which changes nothing.
    #[serde(default)]
    check: bool,
}

/// Deletes a group, and returns the steps.
pub fn delete(source: &mut Source<'_>, form: &Deletion) -> Result<Value, Refusal> {
    source.require(Operation::Delete, ResourceType::Group, &form.name)?;
    let deletion = delete::Deletion {
        groups: &Selection::Named(vec![form.name.clone()]),
        kind: GroupType::Consumer,
        if_exists: false,
        with_internal_topics: false,
        as_in_kafka: false,
        will_run: !form.check,
        is_visible: &source.visible_topics(),
    };
    let mut plan = delete::Plan::new(&mut source.client, &deletion)?;
    let partitions = plan.groups.first().and_then(|it| it.partitions);
    if form.partitions.is_some_and(|shown| partitions > Some(shown)) {
        return Err(Refusal::stale("The group's offsets"));
    }
    // The offsets in topics that the user cannot see are deleted too, so their number would mislead.
    if !source.image.topics.values().all(|it| source.may_describe_topic(&it.name)) {
        plan.groups.iter_mut().for_each(|it| it.partitions = None);
    }
    let response = json!({ "steps": plan.steps(), "partitions": partitions });
    let mut kept = if form.check { plan.kept } else { plan.run(&mut source.client).kept };
    match kept.pop() {
        None => Ok(response),
        Some((_, error)) => Err(error.into()),
    }
}

fn member(member: &GroupMember, kind: GroupType) -> Member {
    let (assignment, target) = match kind {
        GroupType::Streams => (task_lines(&member.tasks), Some(task_lines(&member.target_tasks))),
        GroupType::Consumer => (topic_lines(&member.assigned), Some(topic_lines(&member.target))),
        GroupType::Classic | GroupType::Share => (topic_lines(&member.assigned), None),
    };
    Member {
        id: member.id.clone(),
        instance: member.instance_id.clone(),
        client: member.client_id.clone(),
        host: member.host.clone(),
        epoch: member.epoch,
        classic: member.is_upgraded == Some(false),
        process: member.process.clone(),
        partitions: member.assigned.len(),
        target: target.filter(|target| *target != assignment),
        assignment,
    }
}

/// `orders: 0, 1`
fn topic_lines(partitions: &SortedSet<TopicPartition>) -> Vec<String> {
    let lines = by_topic(partitions).into_iter().map(|(topic, indexes)| {
        format!("{topic}: {}", Vec::from_iter(indexes.iter().map(i32::to_string)).join(", "))
    });
    lines.collect()
}

/// `active: 0_1, 1_1`, with the ids that Kafka Streams gives its tasks.
fn task_lines(all: &[Tasks]) -> Vec<String> {
    let mut by_role = SortedMap::<_, SortedSet<_>>::new();
    for tasks in all {
        for index in &tasks.partitions {
            by_role.entry(tasks.role).or_default().insert((&tasks.subtopology, index));
        }
    }
    let lines = by_role.into_iter().map(|(role, ids)| {
        let ids = ids.iter().map(|(subtopology, index)| format!("{subtopology}_{index}"));
        format!("{role}: {}", Vec::from_iter(ids).join(", "))
    });
    lines.collect()
}
