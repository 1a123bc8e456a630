//! Asks the leaders of partitions where these begin or end.

use std::sync::Arc;

use ottla_client::offsets::LATEST;
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_types::{BrokerId, Offset, SortedMap, SortedSet, TopicPartition};

use crate::{Broadcast, BrokerParts};

/// The replica id that gets the high watermark instead of the end of the log.
const CONSUMER: i32 = -1;

/// The ends of those partitions whose leaders tell them in time: `LATEST` for the upper ones,
/// or else `EARLIEST`.
pub async fn ends(
    leaders: &Broadcast,
    parts: &BrokerParts,
    image: &ClusterImage,
    wanted: SortedSet<&TopicPartition>,
    timestamp: i64,
) -> SortedMap<TopicPartition, Offset> {
    let mut ends = SortedMap::new();
    let mut questions = SortedMap::<BrokerId, Vec<ListOffsetsTopic>>::new();
    for name in wanted {
        let Some(partition) = image.partition(&name.topic, name.partition) else { continue };
        let Some(leader) = partition.leader else { continue };
        if leader == parts.node_id {
            ends.extend(own_end(parts, name, timestamp).map(|end| (name.clone(), end)));
            continue;
        }
        let question = ListOffsetsPartition {
            partition_index: name.partition,
            // A leader that has been replaced without knowing it must refuse.
            current_leader_epoch: partition.leader_epoch.0,
            timestamp,
            ..Default::default()
        };
        let topics = questions.entry(leader).or_default();
        match topics.last_mut().filter(|topic| topic.name.as_str() == &*name.topic) {
            Some(topic) => topic.partitions.push(question),
            None => topics.push(ListOffsetsTopic {
                name: (&name.topic).into(),
                partitions: vec![question],
                ..Default::default()
            }),
        }
    }
    let requests = questions.into_iter().map(|(leader, topics)| {
        (leader, ListOffsetsRequest { replica_id: CONSUMER, topics, ..Default::default() })
    });
    for (_, response) in leaders.call(parts, image, requests.collect()).await {
        add_ends(&response, &mut ends);
    }
    ends
}

fn own_end(parts: &BrokerParts, name: &TopicPartition, timestamp: i64) -> Option<Offset> {
    let figures = parts.partitions.get(&name.topic, name.partition).ok()?.figures();
    let end = figures.committed_end.filter(|_| figures.is_online)?;
    Some(if timestamp == LATEST { end } else { figures.offsets.log_start })
}

fn add_ends(response: &ListOffsetsResponse, ends: &mut SortedMap<TopicPartition, Offset>) {
    for topic in &response.topics {
        let name = Arc::<str>::from(topic.name.as_str());
        for listed in topic.partitions.iter().filter(|it| it.error_code == 0 && it.offset >= 0) {
            let partition = TopicPartition::new(Arc::clone(&name), listed.partition_index);
            ends.insert(partition, Offset(listed.offset));
        }
    }
}
