//! How far share groups have come, and where their partitions end.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::share::ListSharePartitions;
use ottla_groups::share::state::{Operation, SharePartitionKey, StateSummary};
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_system::sys::clock::within;
use ottla_types::{BrokerId, Offset, SortedMap, TopicPartition};
use tokio::task::JoinSet;

use crate::BrokerParts;

/// The replica id and the timestamp that get the high watermark.
const CONSUMER: i32 = -1;
const LATEST: i64 = -1;
/// How long a leader may take to tell its ends. The others' are returned without them.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The existing partitions that have state, topic by topic; none if there is no such share group.
pub async fn initialized_partitions(
    broker: &BrokerParts,
    image: &ClusterImage,
    group: &Arc<str>,
) -> Result<Vec<TopicPartition>, ErrorCode> {
    let list = ListSharePartitions { group: group.clone() };
    let mut partitions = Vec::new();
    for (id, indexes) in broker.groups.submit(image, group, list).await?.unwrap_or_default() {
        let Some(topic) = image.topic_by_id(id) else { continue };
        partitions
            .extend(indexes.into_iter().map(|at| TopicPartition::new(topic.name.clone(), at)));
    }
    Ok(partitions)
}

/// The summaries of those partitions that exist and can be read.
pub async fn summaries_of(
    broker: &BrokerParts,
    image: &ClusterImage,
    group: &Arc<str>,
    partitions: &[TopicPartition],
) -> SortedMap<TopicPartition, StateSummary> {
    let (mut names, mut operations) = (Vec::new(), Vec::new());
    for name in partitions {
        let partition = name.partition;
        if let Some(topic) = image.topic(&name.topic).filter(|it| it.partition(partition).is_some())
        {
            let key = SharePartitionKey { group_id: group.clone(), topic_id: topic.id, partition };
            operations.push((key, Operation::ReadSummary));
            names.push(name.clone());
        }
    }
    let outcomes = broker.share_state.execute_all(operations).await;
    names
        .into_iter()
        .zip(outcomes)
        .filter_map(|(name, it)| Some((name, it.ok()?.summary)))
        .collect()
}

/// The high watermarks of partitions, from their leaders. `partitions` are sorted.
pub async fn ends(
    broker: &BrokerParts,
    image: &Arc<ClusterImage>,
    partitions: Vec<TopicPartition>,
) -> SortedMap<TopicPartition, Result<Offset, ErrorCode>> {
    let mut ends = SortedMap::new();
    let mut questions = SortedMap::<BrokerId, Vec<ListOffsetsTopic>>::new();
    for name in partitions {
        let Some(leader) = broker.other_brokers.other_leader(image, &name.topic, name.partition)
        else {
            let local = broker.partitions.get(&name.topic, name.partition).ok();
            let end = local.and_then(|partition| partition.figures().committed_end);
            ends.insert(name, end.ok_or(ErrorCode::LeaderNotAvailable));
            continue;
        };
        let question = ListOffsetsPartition {
            partition_index: name.partition,
            timestamp: LATEST,
            ..Default::default()
        };
        let topics = questions.entry(leader).or_default();
        match topics.last_mut().filter(|topic| *topic.name == *name.topic) {
            Some(topic) => topic.partitions.push(question),
            None => topics.push(ListOffsetsTopic {
                name: (&name.topic).into(),
                partitions: vec![question],
                ..Default::default()
            }),
        }
        ends.insert(name, Err(ErrorCode::NetworkException));
    }
    let mut calls = JoinSet::new();
    for (leader, topics) in questions {
        let (others, image) = (Arc::clone(&broker.other_brokers), Arc::clone(image));
        let request = ListOffsetsRequest { replica_id: CONSUMER, topics, ..Default::default() };
        calls.spawn(
            async move { within(LEADER_TIMEOUT, others.call(&image, leader, &request)).await? },
        );
    }
    while let Some(called) = calls.join_next().await {
        for topic in called.ok().flatten().map_or_default(|it| it.topics) {
            for listed in topic.partitions {
                let end = match ErrorCode::from_code(listed.error_code) {
                    Some(ErrorCode::None) => Ok(Offset(listed.offset)),
                    error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
                };
                ends.insert(TopicPartition::new(&*topic.name, listed.partition_index), end);
            }
        }
    }
    ends
}
