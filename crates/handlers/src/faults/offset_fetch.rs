//! Errors in an OffsetFetch, which concern either partitions or their group. `[P]`

use ottla_broker::faults::rule::Part;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use ottla_types::SortedMap;

use super::by_partition::{Topic, TopicKey, merge, retain, topics};
use super::target::{Keep, Target};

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

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        if failed.error_code != 0 {
            *served = failed;
            return;
        }
        merge(&mut served.topics, failed.topics);
        let ids = served.groups.iter().map(|group| group.group_id.clone());
        let positions: SortedMap<_, _> = ids.zip(0..).collect();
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
