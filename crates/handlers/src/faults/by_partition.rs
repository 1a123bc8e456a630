//! Requests with partitions of topics, each of which can fail alone.

use ottla_broker::faults::recent::Summary;
use ottla_broker::faults::rule::Part;
use ottla_protocol::messages::{
    add_partitions_to_txn_request as add_request, add_partitions_to_txn_response as add_response,
    delete_records_request, delete_records_response, describe_producers_request,
    describe_producers_response, list_offsets_request, list_offsets_response,
    offset_commit_request, offset_commit_response,
    offset_for_leader_epoch_request as epoch_request,
    offset_for_leader_epoch_response as epoch_response, produce_request, produce_response,
    requests, share_acknowledge_request, share_acknowledge_response,
    txn_offset_commit_request as txn_request, txn_offset_commit_response as txn_response,
};
use ottla_protocol::{ErrorCode, ErrorResponse as _, Str};
use ottla_types::{SortedMap, SortedSet};
use uuid::Uuid;

use super::target::{Keep, Target};
use crate::{RequestContext, produce};

/// The name and id of a topic. A version has one of them, and the other is empty.
pub type TopicKey = (Str, Uuid);

/// A topic with its partitions, in a request or response.
pub trait Topic {
    type Partition;

    fn new(key: TopicKey, partitions: Vec<Self::Partition>) -> Self;
    fn key(&self) -> TopicKey;
    fn partitions(&self) -> &[Self::Partition];
    fn partitions_mut(&mut self) -> &mut Vec<Self::Partition>;
    fn index(partition: &Self::Partition) -> i32;
}

/// The type, its fields for name and id, its list of partitions, and their type and index.
macro_rules! topics {
    ($(
        $topic:ty { $(name: $name:ident,)? $(id: $id:ident,)? partitions: $list:ident }
        of $partition:ty => |$element:ident| $index:expr;
    )+) => {
        $(impl Topic for $topic {
            type Partition = $partition;

            fn new(key: TopicKey, partitions: Vec<$partition>) -> Self {
                Self { $($name: key.0,)? $($id: key.1,)? $list: partitions, ..Default::default() }
            }

            fn key(&self) -> TopicKey {
                let mut key = TopicKey::default();
                $(key.0 = self.$name.clone();)?
                $(key.1 = self.$id;)?
                key
            }

            fn partitions(&self) -> &[$partition] {
                &self.$list
            }

            fn partitions_mut(&mut self) -> &mut Vec<$partition> {
                &mut self.$list
            }

            fn index($element: &$partition) -> i32 {
                $index
            }
        })+
    };
}
pub(super) use topics;

/// Removes partitions, and the topics that have none then. `common` is what all of them belong to.
pub fn retain<T: Topic>(topics: &mut Vec<T>, common: Part<'_>, keep: Keep<'_>) -> bool {
    topics.retain_mut(|topic| {
        let (name, topic_id) = topic.key();
        let part = Part { topic: Some(&name), topic_id, ..common };
        topic.partitions_mut().retain(|it| keep(Part { partition: Some(T::index(it)), ..part }));
        !topic.partitions().is_empty()
    });
    !topics.is_empty()
}

/// The topics of a response, with a result for the index of each partition in the request.
pub fn results<T: Topic, R: Topic>(topics: &[T], result: impl Fn(i32) -> R::Partition) -> Vec<R> {
    let partitions = |topic: &T| topic.partitions().iter().map(T::index).map(&result).collect();
    topics.iter().map(|topic| R::new(topic.key(), partitions(topic))).collect()
}

/// Adds the failed partitions to their topics, in place of any other results for them.
pub fn merge<R: Topic>(served: &mut Vec<R>, failed: Vec<R>) {
    let mut replaced = SortedMap::<TopicKey, SortedSet<i32>>::new();
    for topic in &failed {
        replaced.entry(topic.key()).or_default().extend(topic.partitions().iter().map(R::index));
    }
    let mut positions = SortedMap::new();
    for (position, topic) in served.iter_mut().enumerate() {
        if let Some(indexes) = replaced.get(&topic.key()) {
            topic.partitions_mut().retain(|it| !indexes.contains(&R::index(it)));
            positions.insert(topic.key(), position);
        }
    }
    for mut topic in failed {
        let position = *positions.entry(topic.key()).or_insert(served.len());
        match served.get_mut(position) {
            Some(known) => known.partitions_mut().append(topic.partitions_mut()),
            None => served.push(topic),
        }
    }
    served.retain(|topic| !topic.partitions().is_empty());
}

topics! {
    produce_request::TopicProduceData { name: name, id: topic_id, partitions: partition_data }
    of produce_request::PartitionProduceData => |it| it.index;
    produce_response::TopicProduceResponse {
        name: name, id: topic_id, partitions: partition_responses
    } of produce_response::PartitionProduceResponse => |it| it.index;
    list_offsets_request::ListOffsetsTopic { name: name, partitions: partitions }
    of list_offsets_request::ListOffsetsPartition => |it| it.partition_index;
    list_offsets_response::ListOffsetsTopicResponse { name: name, partitions: partitions }
    of list_offsets_response::ListOffsetsPartitionResponse => |it| it.partition_index;
    epoch_request::OffsetForLeaderTopic { name: topic, partitions: partitions }
    of epoch_request::OffsetForLeaderPartition => |it| it.partition;
    epoch_response::OffsetForLeaderTopicResult { name: topic, partitions: partitions }
    of epoch_response::EpochEndOffset => |it| it.partition;
    delete_records_request::DeleteRecordsTopic { name: name, partitions: partitions }
    of delete_records_request::DeleteRecordsPartition => |it| it.partition_index;
    delete_records_response::DeleteRecordsTopicResult { name: name, partitions: partitions }
    of delete_records_response::DeleteRecordsPartitionResult => |it| it.partition_index;
    describe_producers_request::TopicRequest { name: name, partitions: partition_indexes }
    of i32 => |index| *index;
    describe_producers_response::TopicResponse { name: name, partitions: partitions }
    of describe_producers_response::PartitionResponse => |it| it.partition_index;
    offset_commit_request::OffsetCommitRequestTopic {
        name: name, id: topic_id, partitions: partitions
    } of offset_commit_request::OffsetCommitRequestPartition => |it| it.partition_index;
    offset_commit_response::OffsetCommitResponseTopic {
        name: name, id: topic_id, partitions: partitions
    } of offset_commit_response::OffsetCommitResponsePartition => |it| it.partition_index;
    txn_request::TxnOffsetCommitRequestTopic { name: name, id: topic_id, partitions: partitions }
    of txn_request::TxnOffsetCommitRequestPartition => |it| it.partition_index;
    txn_response::TxnOffsetCommitResponseTopic { name: name, id: topic_id, partitions: partitions }
    of txn_response::TxnOffsetCommitResponsePartition => |it| it.partition_index;
    add_request::AddPartitionsToTxnTopic { name: name, partitions: partitions }
    of i32 => |index| *index;
    add_response::AddPartitionsToTxnTopicResult { name: name, partitions: results_by_partition }
    of add_response::AddPartitionsToTxnPartitionResult => |it| it.partition_index;
    share_acknowledge_request::AcknowledgeTopic { id: topic_id, partitions: partitions }
    of share_acknowledge_request::AcknowledgePartition => |it| it.partition_index;
    share_acknowledge_response::ShareAcknowledgeTopicResponse { id: topic_id, partitions: partitions }
    of share_acknowledge_response::PartitionData => |it| it.partition_index;
}

impl Target for requests::Produce {
    fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
        let common = Part { transactional_id: self.transactional_id.as_deref(), ..Part::default() };
        retain(&mut self.topic_data, common, keep)
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        merge(&mut served.responses, failed.responses);
    }

    fn note_refusal(&self, context: &RequestContext<'_>) {
        produce::remember_first_batches(context, &self.topic_data);
    }

    fn note_settings(&self, summary: &mut Summary) {
        summary.acks = Some(self.acks);
    }

    fn has_response(&self) -> bool {
        self.acks != 0
    }
}

/// The lists in request and response, and what all partitions belong to.
macro_rules! by_partition {
    ($($api:ident.$list:ident => $results:ident $(, $field:ident: $source:ident)*;)+) => {
        $(impl Target for requests::$api {
            fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
                let common = Part { $($field: Some(&self.$source),)* ..Part::default() };
                retain(&mut self.$list, common, keep)
            }

            fn merge(served: &mut Self::Response, failed: Self::Response) {
                merge(&mut served.$results, failed.$results);
            }
        })+
    };
}

by_partition! {
    ListOffsets.topics => topics;
    OffsetForLeaderEpoch.topics => topics;
    DescribeProducers.topics => topics;
    DeleteRecords.topics => topics;
    OffsetCommit.topics => topics, group: group_id;
    TxnOffsetCommit.topics => topics, group: group_id, transactional_id: transactional_id;
    AddPartitionsToTxn.v3_and_below_topics => results_by_topic_v3_and_below,
        transactional_id: v3_and_below_transactional_id;
}

/// True for the errors that a ShareFetch or ShareAcknowledge has only as a whole.
pub fn is_of_share_session(error: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        error,
        E::ShareSessionNotFound | E::InvalidShareSessionEpoch | E::GroupAuthorizationFailed
    )
}

impl Target for requests::ShareAcknowledge {
    fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
        retain(&mut self.topics, Part { group: self.group_id.as_deref(), ..Part::default() }, keep)
    }

    fn failed(&self, version: i16, error: ErrorCode) -> Self::Response {
        if is_of_share_session(error) {
            return self.refused(version, error);
        }
        let result = |partition_index| share_acknowledge_response::PartitionData {
            partition_index,
            error_code: error.code(),
            current_leader: share_acknowledge_response::LeaderIdAndEpoch {
                leader_id: -1,
                leader_epoch: -1,
                ..Default::default()
            },
            ..Default::default()
        };
        Self::Response { responses: results(&self.topics, result), ..Default::default() }
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        if served.error_code == 0 {
            merge(&mut served.responses, failed.responses);
        }
    }

    /// Also without partitions, the request advances the epoch of its session.
    fn rest(mut self, version: i16, error: ErrorCode, keep: Keep<'_>) -> Option<Self> {
        self.retain(version, keep);
        (!is_of_share_session(error)).then_some(self)
    }
}
