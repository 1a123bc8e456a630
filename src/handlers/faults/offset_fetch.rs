//! Errors in an OffsetFetch, which concern either partitions or their group. `[P]`

use std::collections::BTreeMap;

use super::by_partition::{Topic, TopicKey, merge, results, retain, topics};
use super::target::{Keep, Target};
use crate::broker::faults::rule::Part;
use crate::protocol::ErrorCode;
use crate::protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use crate::protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};

/// First version with an error code for the whole group.
const GROUP_ERROR_FROM: i16 = 2;
/// First version with a list of groups (KIP-709).
const BATCHED_FROM: i16 = 8;

topics! {
    OffsetFetchRequestTopic { name: name, partitions: partition_indexes } of i32 => |index| *index;
    OffsetFetchResponseTopic { name: name, partitions: partitions }
    of OffsetFetchResponsePartition => |it| it.partition_index;
    OffsetFetchRequestTopics { name: name, id: topic_id, partitions: partition_indexes }
    of i32 => |index| *index;
    OffsetFetchResponseTopics { name: name, id: topic_id, partitions: partitions }
    of OffsetFetchResponsePartitions => |it| it.partition_index;
}

/// True if the error goes to partitions. Clients expect all others for the group.
fn is_of_partitions(version: i16, error: ErrorCode) -> bool {
    use ErrorCode as E;
    version < GROUP_ERROR_FROM
        || matches!(
            error,
            E::UnstableOffsetCommit
                | E::UnknownTopicOrPartition
                | E::UnknownTopicId
                | E::TopicAuthorizationFailed
        )
}

/// A request for all offsets of a group, or for none, has the group as its only part.
fn retain_of_group<T: Topic>(group: &str, topics: &mut Option<Vec<T>>, keep: Keep<'_>) -> bool {
    let common = Part { group: Some(group), ..Part::default() };
    match topics {
        Some(topics) if !topics.is_empty() => retain(topics, common, keep),
        _ => keep(common),
    }
}

impl Target for OffsetFetchRequest {
    fn retain(&mut self, version: i16, keep: Keep<'_>) -> bool {
        if version < BATCHED_FROM {
            return retain_of_group(&self.group_id, &mut self.topics, keep);
        }
        self.groups.retain_mut(|group| retain_of_group(&group.group_id, &mut group.topics, keep));
        !self.groups.is_empty()
    }

    fn failed(&self, version: i16, error: ErrorCode) -> Self::Response {
        let (error_code, committed_offset) = (error.code(), -1);
        let of_partitions = is_of_partitions(version, error);
        if version < BATCHED_FROM {
            let Some(topics) = self.topics.as_ref().filter(|_| of_partitions) else {
                return Self::Response { error_code, ..Default::default() };
            };
            let result = |partition_index| OffsetFetchResponsePartition {
                partition_index,
                committed_offset,
                error_code,
                ..Default::default()
            };
            return Self::Response { topics: results(topics, result), ..Default::default() };
        }
        let result = |partition_index| OffsetFetchResponsePartitions {
            partition_index,
            committed_offset,
            error_code,
            ..Default::default()
        };
        let groups = self.groups.iter().map(|group| {
            let topics = group.topics.as_ref().filter(|_| of_partitions);
            OffsetFetchResponseGroup {
                group_id: group.group_id.clone(),
                topics: topics.map_or_else(Vec::new, |topics| results(topics, result)),
                error_code: if topics.is_some() { 0 } else { error_code },
                ..Default::default()
            }
        });
        Self::Response { groups: groups.collect(), ..Default::default() }
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        if failed.error_code != 0 {
            *served = failed;
            return;
        }
        merge(&mut served.topics, failed.topics);
        let ids = served.groups.iter().map(|group| group.group_id.clone());
        let positions: BTreeMap<_, _> = ids.zip(0..).collect();
        for group in failed.groups {
            let position: Option<&usize> = positions.get(&group.group_id);
            match position.and_then(|position| served.groups.get_mut(*position)) {
                Some(known) if group.error_code == 0 => merge(&mut known.topics, group.topics),
                Some(known) => *known = group,
                None => served.groups.push(group),
            }
        }
    }
}
