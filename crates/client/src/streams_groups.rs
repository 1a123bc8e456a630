//! The description of streams groups. Their offsets are committed as those of consumers are.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use ottla_protocol::messages::streams_group_describe_response::{
    Assignment, Member, StreamsGroupDescribeResponse, Subtopology, TopologyDescription,
};
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::groups::{Group, GroupMember, GroupType};
use super::{Client, ClientError, check};

/// Tasks of one subtopology that a member has in the same role.
#[derive(Clone, Debug)]
pub struct Tasks {
    /// `active`, `standby` or `warmup`.
    pub role: &'static str,
    /// The id of the subtopology.
    pub subtopology: String,
    /// A task for each.
    pub partitions: Vec<i32>,
}

/// A streams group with its topology.
#[derive(Debug)]
pub struct StreamsGroup {
    /// What all types of group have.
    pub group: Group,
    /// `None` if the group has no topology.
    pub topology_epoch: Option<i32>,
    /// The topics of the topology.
    pub subtopologies: Vec<Subtopology>,
    /// The processors of the topology, or the status that says why they are missing.
    pub processors: Result<TopologyDescription, i8>,
}

impl StreamsGroup {
    /// The topics that the application reads, and others write.
    pub fn input_topics(&self) -> SortedSet<&str> {
        self.subtopologies.iter().flat_map(|it| &it.source_topics).map(|it| it.as_str()).collect()
    }

    /// The repartition and changelog topics. An input topic that serves as a changelog is not one.
    pub fn internal_topics(&self) -> SortedSet<&str> {
        let topics = self.subtopologies.iter().flat_map(|subtopology| {
            subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
        });
        &topics.map(|topic| topic.name.as_str()).collect::<SortedSet<_>>() - &self.input_topics()
    }
}

fn source_topics(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let repartition = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartition).map(|name| name.as_str())
}

/// Describes a streams group.
///
/// # Errors
/// `GroupIdNotFound` if it does not exist, or is of another type.
pub fn describe(
    client: &mut Client,
    group: &str,
    with_processors: bool,
) -> Result<StreamsGroup, ClientError> {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![group.into()],
        include_topology_description: with_processors,
        ..Default::default()
    };
    let (coordinator, group) = client.retry(|client| {
        let coordinator = client.coordinator(group)?;
        let mut response: StreamsGroupDescribeResponse =
            client.call_broker(coordinator, &request)?;
        let group = response.groups.pop().ok_or(ErrorCode::GroupIdNotFound)?;
        check(group.error_code, group.error_message.as_ref()).map(|()| (coordinator, group))
    })?;
    let topology_epoch = group.topology.as_ref().map(|topology| topology.epoch);
    let subtopologies = group.topology.and_then(|it| it.subtopologies).unwrap_or_default();
    let inputs = inputs(client, &subtopologies)?;
    let members = group.members.iter().map(|it| member(it, &inputs)).collect();
    Ok(StreamsGroup {
        group: Group {
            kind: GroupType::Streams,
            state: group.group_state.to_string(),
            assignor: group.assignor_name.map_or_default(String::from),
            coordinator,
            members,
            epochs: Some((group.group_epoch, group.assignment_epoch)),
        },
        topology_epoch,
        subtopologies,
        processors: group.topology_description.ok_or(group.topology_description_status),
    })
}

fn member(member: &Member, inputs: &Inputs<'_>) -> GroupMember {
    GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_ref().map(ToString::to_string),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assigned: partitions(&member.assignment, inputs),
        target: partitions(&member.target_assignment, inputs),
        epoch: Some(member.member_epoch),
        is_upgraded: Some(!member.is_classic),
        process: Some(member.process_id.to_string()),
        tasks: tasks(&member.assignment),
        target_tasks: tasks(&member.target_assignment),
    }
}

/// For each subtopology, the topics that it reads, with their numbers of partitions.
type Inputs<'a> = SortedMap<&'a str, SortedMap<&'a str, i32>>;

/// A subtopology has as many tasks as its largest input has partitions, so a task need not have a
/// partition of each. Where there is only one input, the number does not matter.
fn inputs<'a>(
    client: &mut Client,
    subtopologies: &'a [Subtopology],
) -> Result<Inputs<'a>, ClientError> {
    let merging = subtopologies.iter().filter(|it| source_topics(it).count() > 1);
    let names = Vec::from_iter(merging.flat_map(source_topics).collect::<SortedSet<_>>());
    let topics = match names.is_empty() {
        true => Vec::new(),
        false => client.retry(|client| client.metadata(Some(&names)))?.topics,
    };
    let counts = topics.iter().filter(|topic| topic.error_code == 0).filter_map(|topic| {
        Some((topic.name.as_deref()?, i32::try_from(topic.partitions.len()).ok()?))
    });
    let counts: SortedMap<&str, i32> = counts.collect();
    let counted = |name: &'a str| (name, counts.get(name).copied().unwrap_or(i32::MAX));
    let inputs = subtopologies
        .iter()
        .map(|it| (it.subtopology_id.as_str(), source_topics(it).map(counted).collect()));
    Ok(inputs.collect())
}

/// The partitions that the active tasks read.
fn partitions(assignment: &Assignment, inputs: &Inputs<'_>) -> SortedSet<TopicPartition> {
    let mut names = SortedSet::new();
    for tasks in &assignment.active_tasks {
        for (topic, count) in inputs.get(tasks.subtopology_id.as_str()).into_iter().flatten() {
            let indexes = tasks.partitions.iter().filter(|index| *index < count);
            names.extend(indexes.map(|index| TopicPartition::new(*topic, *index)));
        }
    }
    names
}

fn tasks(assignment: &Assignment) -> Vec<Tasks> {
    let roles = [
        ("active", &assignment.active_tasks),
        ("standby", &assignment.standby_tasks),
        ("warmup", &assignment.warmup_tasks),
    ];
    let all = roles.into_iter().flat_map(|(role, all)| {
        all.iter().map(move |tasks| Tasks {
            role,
            subtopology: tasks.subtopology_id.to_string(),
            partitions: tasks.partitions.clone(),
        })
    });
    all.collect()
}
