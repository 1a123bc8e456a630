//! Administration of share groups: their members and start offsets.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use ottla_protocol::messages::delete_share_group_offsets_request::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponse;
use ottla_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use ottla_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
use ottla_protocol::messages::share_group_describe_request::ShareGroupDescribeRequest;
use ottla_protocol::messages::share_group_describe_response::{Member, ShareGroupDescribeResponse};
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::groups::{Group, GroupMember, GroupType};
use super::leaders::{Results, by_topic};
use super::{Client, ClientError, check};

/// Describes a share group.
///
/// # Errors
/// `GroupIdNotFound` if it does not exist, or is of another type.
pub fn describe(client: &mut Client, group: &str) -> Result<Group, ClientError> {
    let request = ShareGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    client.retry(|client| {
        let coordinator = client.coordinator(group)?;
        let mut response: ShareGroupDescribeResponse = client.call_broker(coordinator, &request)?;
        let group = response.groups.pop().ok_or(ErrorCode::GroupIdNotFound)?;
        check(group.error_code, group.error_message.as_ref())?;
        Ok(Group {
            kind: GroupType::Share,
            state: group.group_state.to_string(),
            assignor: group.assignor_name.to_string(),
            coordinator,
            members: group.members.iter().map(member).collect(),
            epochs: Some((group.group_epoch, group.assignment_epoch)),
        })
    })
}

fn member(member: &Member) -> GroupMember {
    let assigned = member.assignment.topic_partitions.iter().flat_map(|topic| {
        topic.partitions.iter().map(|index| TopicPartition::new(&*topic.topic_name, *index))
    });
    GroupMember {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assigned: assigned.collect(),
        epoch: Some(member.member_epoch),
        ..Default::default()
    }
}

/// How far a share group has come in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartOffset {
    /// The group is done with all records before this offset.
    pub offset: i64,
    /// The last leader epoch in which the state was stored, if known.
    pub leader_epoch: Option<i32>,
    /// Records from the offset on that the group is not done with, if known.
    pub lag: Option<i64>,
}

/// The start offset in each partition of a group; `None` where no member has fetched yet.
pub fn start_offsets(
    client: &mut Client,
    group: &str,
) -> Result<Results<Option<StartOffset>>, ClientError> {
    let groups = vec![DescribeShareGroupOffsetsRequestGroup {
        group_id: group.into(),
        topics: None,
        ..Default::default()
    }];
    let request = DescribeShareGroupOffsetsRequest { groups, ..Default::default() };
    let described = client.retry(|client| {
        let coordinator = client.coordinator(group)?;
        let mut response: DescribeShareGroupOffsetsResponse =
            client.call_broker(coordinator, &request)?;
        let described = response.groups.pop().ok_or(ErrorCode::GroupIdNotFound)?;
        check(described.error_code, described.error_message.as_ref()).map(|()| described)
    })?;
    let results = described.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            let start = (it.start_offset >= 0).then_some(StartOffset {
                offset: it.start_offset,
                leader_epoch: (it.leader_epoch >= 0).then_some(it.leader_epoch),
                lag: (it.lag >= 0).then_some(it.lag),
            });
            let name = TopicPartition::new(&*topic.topic_name, it.partition_index);
            (name, check(it.error_code, it.error_message.as_ref()).map(|()| start))
        })
    });
    Ok(results.collect())
}

/// Sets start offsets of a group without members. The group forgets what it has delivered there.
pub fn alter_offsets(
    client: &mut Client,
    group: &str,
    offsets: &SortedMap<TopicPartition, i64>,
) -> Result<(), ClientError> {
    let topics = by_topic(offsets.keys()).into_iter().map(|(name, indexes)| {
        let partitions = indexes.into_iter().filter_map(|partition_index| {
            Some(AlterShareGroupOffsetsRequestPartition {
                partition_index,
                start_offset: *offsets.get(&TopicPartition::new(name, partition_index))?,
                ..Default::default()
            })
        });
        AlterShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    let request = AlterShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics.collect(),
        ..Default::default()
    };
    client.retry(|client| {
        let coordinator = client.coordinator(group)?;
        let response: AlterShareGroupOffsetsResponse = client.call_broker(coordinator, &request)?;
        check(response.error_code, response.error_message.as_ref())?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    })
}

/// Deletes what a group without members knows of these topics; returns the result for each.
pub fn delete_offsets(
    client: &mut Client,
    group: &str,
    topics: &SortedSet<&str>,
) -> Result<SortedMap<String, Result<(), ClientError>>, ClientError> {
    let topics = topics.iter().map(|name| DeleteShareGroupOffsetsRequestTopic {
        topic_name: (*name).into(),
        ..Default::default()
    });
    let request = DeleteShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics.collect(),
        ..Default::default()
    };
    client.retry(|client| {
        let coordinator = client.coordinator(group)?;
        let response: DeleteShareGroupOffsetsResponse =
            client.call_broker(coordinator, &request)?;
        check(response.error_code, response.error_message.as_ref())?;
        let results = response.responses.iter().map(|topic| {
            (topic.topic_name.to_string(), check(topic.error_code, topic.error_message.as_ref()))
        });
        Ok(results.collect())
    })
}
