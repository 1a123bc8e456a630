//! Groups and their committed offsets.

use ottla_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use ottla_protocol::messages::consumer_group_describe_response::{
    Assignment, ConsumerGroupDescribeResponse,
};
use ottla_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use ottla_protocol::messages::delete_groups_response::DeleteGroupsResponse;
use ottla_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use ottla_protocol::messages::describe_groups_response::{
    DescribeGroupsResponse, DescribedGroupMember,
};
use ottla_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_protocol::messages::leave_group_response::LeaveGroupResponse;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::offset_delete_response::OffsetDeleteResponse;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequest;
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::consumer::decode_assignment;
use super::leaders::by_topic;
use super::link::{decode, encode_up_to};
use super::streams_groups::Tasks;
use super::{Client, ClientError, check, share_groups, streams_groups};

/// The newest version that identifies topics by name and has a single group.
pub(super) const OFFSET_FETCH: i16 = 7;
/// The newest version that identifies topics by name.
pub(super) const OFFSET_COMMIT: i16 = 9;

/// An offset that a group has committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Offset of the next record to read.
    pub offset: i64,
    /// Epoch of the leader of the previous record, if known.
    pub leader_epoch: Option<i32>,
}

/// All committed offsets of a group; empty if it does not exist.
pub fn committed(
    client: &mut Client,
    group: &str,
) -> Result<SortedMap<TopicPartition, Committed>, ClientError> {
    only(committed_by_each(client, &[group]))
}

/// The result for each group of a call, in their order.
pub type GroupResults<T> = Vec<Result<T, ClientError>>;

fn only<T>(mut results: GroupResults<T>) -> Result<T, ClientError> {
    debug_assert_eq!(results.len(), 1);
    results.pop().unwrap_or(Err(ClientError::MissingResult))
}

/// [`committed`] for many groups at once.
pub fn committed_by_each(
    client: &mut Client,
    groups: &[&str],
) -> GroupResults<SortedMap<TopicPartition, Committed>> {
    let request = |group: &str| OffsetFetchRequest {
        group_id: group.into(),
        topics: None,
        ..Default::default()
    };
    client.ask_coordinators(
        groups,
        &|index, exchange| encode_up_to(exchange, OFFSET_FETCH, &request(groups[index])),
        &|_, _, reply| committed_offsets(&decode(reply)?),
    )
}

pub(super) fn committed_offsets(
    answer: &OffsetFetchResponse,
) -> Result<SortedMap<TopicPartition, Committed>, ClientError> {
    check(answer.error_code, None)?;
    let mut committed = SortedMap::new();
    for topic in &answer.topics {
        for partition in &topic.partitions {
            if partition.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                continue;
            }
            check(partition.error_code, None)?;
            let leader_epoch = Some(partition.committed_leader_epoch).filter(|epoch| *epoch >= 0);
            let offset = Committed { offset: partition.committed_offset, leader_epoch };
            if offset.offset >= 0 {
                committed
                    .insert(TopicPartition::new(&*topic.name, partition.partition_index), offset);
            }
        }
    }
    Ok(committed)
}

/// Commits offsets for a group without members.
pub fn commit(
    client: &mut Client,
    group: &str,
    offsets: &SortedMap<TopicPartition, i64>,
) -> Result<(), ClientError> {
    only(commit_each(client, &[(group, offsets)]))
}

/// [`commit`] for many groups at once.
pub fn commit_each(
    client: &mut Client,
    commits: &[(&str, &SortedMap<TopicPartition, i64>)],
) -> GroupResults<()> {
    client.ask_coordinators(
        &Vec::from_iter(commits.iter().map(|(group, _)| *group)),
        &|index, exchange| {
            let (group, offsets) = commits[index];
            encode_up_to(exchange, OFFSET_COMMIT, &commit_request(group, offsets))
        },
        &|_, _, reply| check_commit(&decode(reply)?, false),
    )
}

/// A commit by no member.
pub(super) fn commit_request(
    group: &str,
    offsets: &SortedMap<TopicPartition, i64>,
) -> OffsetCommitRequest {
    let topics = by_topic(offsets.keys()).into_iter().map(|(name, indexes)| {
        let partitions = indexes.into_iter().filter_map(|partition_index| {
            Some(OffsetCommitRequestPartition {
                partition_index,
                committed_offset: *offsets.get(&TopicPartition::new(name, partition_index))?,
                committed_metadata: Some(Str::default()),
                ..Default::default()
            })
        });
        let partitions = partitions.collect();
        OffsetCommitRequestTopic { name: name.into(), partitions, ..Default::default() }
    });
    OffsetCommitRequest { group_id: group.into(), topics: topics.collect(), ..Default::default() }
}

/// The first error of a commit. A member goes on with its other topics if one was deleted.
pub(super) fn check_commit(
    response: &OffsetCommitResponse,
    ignores_deleted: bool,
) -> Result<(), ClientError> {
    let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
    let deleted = ErrorCode::UnknownTopicOrPartition.code();
    codes.filter(|code| !ignores_deleted || *code != deleted).try_for_each(|code| check(code, None))
}

/// The protocol of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupType {
    /// JoinGroup and SyncGroup, or no members at all.
    #[default]
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl GroupType {
    /// The type with that name, in any case.
    pub fn parse(text: &str) -> Option<Self> {
        let all = [Self::Classic, Self::Consumer, Self::Share, Self::Streams];
        all.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(text))
    }

    /// The name that tools print. Brokers write it in small letters.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "Classic",
            Self::Consumer => "Consumer",
            Self::Share => "Share",
            Self::Streams => "Streams",
        }
    }
}

/// The description of a group.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// Its protocol.
    pub kind: GroupType,
    /// Kafka's name of its state: `Stable`, `Empty`, …
    pub state: String,
    /// The assignor of the group.
    pub assignor: String,
    /// Id of its coordinator.
    pub coordinator: i32,
    /// Its members.
    pub members: Vec<GroupMember>,
    /// Epochs of the group and of its assignment; `None` with the classic protocol.
    pub epochs: Option<(i32, i32)>,
}

/// A member of a described group.
#[derive(Clone, Debug, Default)]
pub struct GroupMember {
    /// Its id.
    pub id: String,
    /// `group.instance.id`, if it is static.
    pub instance_id: Option<String>,
    /// Its client id.
    pub client_id: String,
    /// The address that it connects from.
    pub host: String,
    /// Its partitions. In a streams group, those that its active tasks read.
    pub assigned: SortedSet<TopicPartition>,
    /// The partitions that it will have; empty in classic and share groups.
    pub target: SortedSet<TopicPartition>,
    /// Its epoch; `None` with the classic protocol.
    pub epoch: Option<i32>,
    /// Whether it uses the protocol of its consumer or streams group, and not the classic one.
    pub is_upgraded: Option<bool>,
    /// The process that it runs in, in a streams group.
    pub process: Option<String>,
    /// Its tasks, in a streams group.
    pub tasks: Vec<Tasks>,
    /// The tasks that it will have.
    pub target_tasks: Vec<Tasks>,
}

/// Describes a classic or consumer group.
///
/// # Errors
/// `GroupIdNotFound` if it does not exist, or is of another type.
pub fn describe(client: &mut Client, group: &str) -> Result<Group, ClientError> {
    only(describe_each(client, &[group]))
}

/// [`describe`] for many groups at once.
pub fn describe_each(client: &mut Client, groups: &[&str]) -> GroupResults<Group> {
    let request = |group: &str| ConsumerGroupDescribeRequest {
        group_ids: vec![group.into()],
        ..Default::default()
    };
    let mut results = client.ask_coordinators(
        groups,
        &|index, exchange| encode_up_to(exchange, i16::MAX, &request(groups[index])),
        &|_, coordinator, reply| consumer_group(decode(reply)?, coordinator),
    );
    let all = groups.iter().copied().zip(&mut results);
    let (others, firsts): (Vec<_>, Vec<_>) = all
        .filter(|(_, result)| matches!(result, Err(error) if may_be_of_another_type(error)))
        .unzip();
    let request =
        |group: &str| DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
    let seconds = client.ask_coordinators(
        &others,
        &|index, exchange| encode_up_to(exchange, i16::MAX, &request(others[index])),
        &|index, coordinator, reply| classic_group(decode(reply)?, coordinator, others[index]),
    );
    let is_missing = |result: &Result<Group, ClientError>| {
        result.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::GroupIdNotFound))
    };
    for (first, second) in firsts.into_iter().zip(seconds) {
        // The newer API has the better message.
        if !(is_missing(first) && is_missing(&second)) {
            *first = second;
        }
    }
    results
}

/// Describes a group of any type.
///
/// # Errors
/// `GroupIdNotFound` if it does not exist.
pub fn describe_any(client: &mut Client, group: &str) -> Result<Group, ClientError> {
    let mut described = describe(client, group);
    for kind in [GroupType::Share, GroupType::Streams] {
        if described.as_ref().is_err_and(may_be_of_another_type) {
            match describe_as(client, group, kind) {
                Err(error) if may_be_of_another_type(&error) => {}
                other => described = other,
            }
        }
    }
    described
}

/// Describes a group whose type is known.
pub fn describe_as(
    client: &mut Client,
    group: &str,
    kind: GroupType,
) -> Result<Group, ClientError> {
    match kind {
        GroupType::Classic | GroupType::Consumer => describe(client, group),
        GroupType::Share => share_groups::describe(client, group),
        GroupType::Streams => streams_groups::describe(client, group, false).map(|it| it.group),
    }
}

/// A broker advertises the API of a type also while the cluster has not enabled its feature.
fn may_be_of_another_type(error: &ClientError) -> bool {
    matches!(error, ClientError::Unserved(_))
        || matches!(error.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion))
}

fn consumer_group(
    mut answer: ConsumerGroupDescribeResponse,
    coordinator: i32,
) -> Result<Group, ClientError> {
    let group = answer.groups.pop().ok_or(ErrorCode::GroupIdNotFound)?;
    check(group.error_code, group.error_message.as_ref())?;
    let partitions = |assignment: &Assignment| {
        let topics = assignment.topic_partitions.iter();
        let all = topics.flat_map(|topic| {
            topic.partitions.iter().map(|index| TopicPartition::new(&*topic.topic_name, *index))
        });
        all.collect()
    };
    let members = group.members.iter().map(|member| GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_ref().map(ToString::to_string),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assigned: partitions(&member.assignment),
        target: partitions(&member.target_assignment),
        epoch: Some(member.member_epoch),
        is_upgraded: (member.member_type >= 0).then_some(member.member_type == 1),
        ..Default::default()
    });
    Ok(Group {
        kind: GroupType::Consumer,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        coordinator,
        members: members.collect(),
        epochs: Some((group.group_epoch, group.assignment_epoch)),
    })
}

fn classic_group(
    mut answer: DescribeGroupsResponse,
    coordinator: i32,
    group: &str,
) -> Result<Group, ClientError> {
    let described = answer.groups.pop().ok_or(ErrorCode::GroupIdNotFound)?;
    check(described.error_code, described.error_message.as_ref())?;
    if &*described.group_state == "Dead" {
        // Brokers before Kafka 4.0 return a description for groups that do not exist.
        let text = format!("Group {group} not found.");
        return Err(ClientError::refused(ErrorCode::GroupIdNotFound, text));
    }
    let member = |member: &DescribedGroupMember| {
        Ok(GroupMember {
            id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_ref().map(ToString::to_string),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assigned: decode_assignment(member.member_assignment.clone())?,
            ..Default::default()
        })
    };
    Ok(Group {
        kind: GroupType::Classic,
        state: described.group_state.to_string(),
        assignor: described.protocol_data.to_string(),
        coordinator,
        members: described.members.iter().map(member).collect::<Result<_, ClientError>>()?,
        epochs: None,
    })
}

/// Removes members from a classic or consumer group, without waiting for their sessions to expire.
/// It is no error if one of them has already left.
pub fn remove_members(
    client: &mut Client,
    group: &str,
    members: &[GroupMember],
) -> Result<(), ClientError> {
    let identity = |member: &GroupMember| MemberIdentity {
        // A static member is identified by its instance id alone.
        member_id: if member.instance_id.is_some() { "" } else { &*member.id }.into(),
        group_instance_id: member.instance_id.as_deref().map(Str::from),
        ..Default::default()
    };
    let members = members.iter().map(identity).collect();
    let request = LeaveGroupRequest { group_id: group.into(), members, ..Default::default() };
    only(client.ask_coordinators(
        &[group],
        &|_, exchange| encode_up_to(exchange, i16::MAX, &request),
        &|_, _, reply| {
            let response: LeaveGroupResponse = decode(reply)?;
            check(response.error_code, None)?;
            let codes = response.members.iter().map(|member| member.error_code);
            let mut codes = codes.filter(|code| *code != ErrorCode::UnknownMemberId.code());
            codes.try_for_each(|code| check(code, None))
        },
    ))
}

/// Deletes a group.
pub fn delete(client: &mut Client, group: &str) -> Result<(), ClientError> {
    only(delete_each(client, &[group]))
}

/// [`delete`] for many groups at once.
pub fn delete_each(client: &mut Client, groups: &[&str]) -> GroupResults<()> {
    let request = |group: &str| DeleteGroupsRequest {
        groups_names: vec![group.into()],
        ..Default::default()
    };
    client.ask_coordinators(
        groups,
        &|index, exchange| encode_up_to(exchange, i16::MAX, &request(groups[index])),
        &|_, _, reply| {
            let answer: DeleteGroupsResponse = decode(reply)?;
            let mut results = answer.results.iter();
            results.try_for_each(|result| check(result.error_code, result.error_message.as_ref()))
        },
    )
}

/// Deletes committed offsets; returns the result for each.
pub fn delete_offsets(
    client: &mut Client,
    group: &str,
    partitions: &SortedSet<TopicPartition>,
) -> Result<SortedMap<TopicPartition, Result<(), ClientError>>, ClientError> {
    let mut topics = Vec::<OffsetDeleteRequestTopic>::new();
    for name in partitions {
        if topics.last().is_none_or(|topic| *topic.name != *name.topic) {
            topics.push(OffsetDeleteRequestTopic {
                name: (&name.topic).into(),
                ..Default::default()
            });
        }
        if let Some(topic) = topics.last_mut() {
            let partition_index = name.partition;
            topic.partitions.push(OffsetDeleteRequestPartition { partition_index });
        }
    }
    let request = OffsetDeleteRequest { group_id: group.into(), topics };
    let answer = client.retry(|client| {
        let coordinator = client.coordinator(group)?;
        let answer: OffsetDeleteResponse = client.call_broker(coordinator, &request)?;
        check(answer.error_code, None)?;
        Ok(answer)
    })?;
    let results = answer.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let name = TopicPartition::new(&*topic.name, partition.partition_index);
            (name, check(partition.error_code, None))
        })
    });
    Ok(results.collect())
}
