//! The brokers, topics and leaders that a producer or consumer knows. `[P]`
//!
//! Responses come from any broker, and one that is cut off from the others has old metadata. So a
//! leader is only replaced by one with at least its epoch.

use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseTopic};
use ottla_types::{SortedMap, TopicId};

use super::{Address, ClientError};

/// The leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The broker; -1 for none.
    pub id: i32,
    /// -1 if the broker does not tell it.
    pub epoch: i32,
}

/// A topic that exists.
#[derive(Debug)]
pub struct Topic {
    /// Nil if the broker does not tell it.
    pub id: TopicId,
    /// It is one of Kafka's own.
    pub is_internal: bool,
    /// By partition.
    pub leaders: Vec<Leader>,
}

/// What is known of a cluster.
#[derive(Debug, Default)]
pub struct Metadata {
    /// The last known address of each broker.
    pub brokers: SortedMap<i32, Address>,
    /// The topics of the last response.
    pub topics: SortedMap<Arc<str>, Topic>,
    /// Why the other topics of that response are not available.
    pub errors: SortedMap<Arc<str>, ErrorCode>,
    /// Number of responses so far.
    pub version: u64,
}

impl Metadata {
    /// Takes over a response.
    pub fn update(&mut self, response: &MetadataResponse) {
        self.version += 1;
        for broker in &response.brokers {
            let port = u16::try_from(broker.port).unwrap_or(0);
            self.brokers.insert(broker.node_id, (broker.host.to_string(), port));
        }
        let mut before = std::mem::take(&mut self.topics);
        self.errors.clear();
        for topic in &response.topics {
            let Some(name) = topic.name.as_ref().map(Arc::<str>::from) else { continue };
            match ErrorCode::from_code(topic.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => {
                    let merged = Topic::merged(before.remove(&name), topic);
                    self.topics.insert(name, merged);
                }
                code => drop(self.errors.insert(name, code)),
            }
        }
    }

    /// The leader of a partition, if it exists and has one.
    pub fn leader(&self, topic: &str, partition: i32) -> Option<Leader> {
        let leader = self.topics.get(topic)?.leaders.get(usize::try_from(partition).ok()?)?;
        self.brokers.contains_key(&leader.id).then_some(*leader)
    }

    /// Number of partitions; 0 if the topic is unknown.
    pub fn partition_count(&self, topic: &str) -> i32 {
        let count = self.topics.get(topic).map_or(0, |topic| topic.leaders.len());
        i32::try_from(count).unwrap_or(i32::MAX)
    }

    /// The error of a topic, if waiting for the topic is of no use.
    pub fn permanent_error(&self, topic: &str) -> Option<ClientError> {
        match *self.errors.get(topic)? {
            code @ ErrorCode::InvalidTopicException => Some(code.into()),
            code @ ErrorCode::TopicAuthorizationFailed => {
                let text = format!("Not authorized to access topics: [{topic}]");
                Some(ClientError::refused(code, text))
            }
            _ => None,
        }
    }
}

impl Topic {
    fn merged(before: Option<Self>, topic: &MetadataResponseTopic) -> Self {
        // Without an id, lower epochs can be those of a new topic with the same name.
        let before = before.filter(|before| before.id == topic.topic_id && !before.id.is_nil());
        let mut leaders = before.map_or_default(|before| before.leaders);
        leaders.resize(leaders.len().max(topic.partitions.len()), Leader { id: -1, epoch: -1 });
        for partition in &topic.partitions {
            let index = usize::try_from(partition.partition_index).unwrap_or(usize::MAX);
            if let Some(leader) = leaders.get_mut(index)
                && partition.leader_epoch >= leader.epoch
            {
                *leader = Leader { id: partition.leader_id, epoch: partition.leader_epoch };
            }
        }
        Self { id: topic.topic_id, is_internal: topic.is_internal, leaders }
    }
}

#[cfg(test)]
pub mod tests {
    use ottla_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition,
    };

    use super::*;

    /// A response with three brokers and the topic `t`, whose partitions have these leaders.
    pub fn response(id: u128, epoch: i32, leaders: &[i32]) -> MetadataResponse {
        let broker = |node_id| MetadataResponseBroker { node_id, ..Default::default() };
        let partition = |(partition_index, leader): (i32, &i32)| MetadataResponsePartition {
            partition_index,
            leader_id: *leader,
            leader_epoch: epoch,
            ..Default::default()
        };
        let topic = MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: TopicId::from_u128(id),
            partitions: (0..).zip(leaders).map(partition).collect(),
            ..Default::default()
        };
        let brokers = (1..=3).map(broker).collect();
        MetadataResponse { brokers, topics: vec![topic], ..Default::default() }
    }

    #[test]
    fn old_metadata_does_not_replace_newer() {
        let mut metadata = Metadata::default();
        metadata.update(&response(7, 5, &[2, -1]));
        metadata.update(&response(7, 4, &[1]));
        assert_eq!(metadata.leader("t", 0), Some(Leader { id: 2, epoch: 5 }));
        assert_eq!((metadata.leader("t", 1), metadata.partition_count("t")), (None, 2));
        metadata.update(&response(8, 0, &[3]));
        assert_eq!(metadata.leader("t", 0), Some(Leader { id: 3, epoch: 0 }));
    }
}
