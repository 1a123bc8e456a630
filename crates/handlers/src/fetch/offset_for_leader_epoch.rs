//! OffsetForLeaderEpoch: the end offset of an epoch in the leader's log (KIP-101).

use ottla_broker::error_code::partition_error;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition,
};
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use ottla_security::acl::Operation;
use ottla_types::{LeaderEpoch, Offset};

use crate::RequestContext;

/// Answers an OffsetForLeaderEpoch.
pub async fn handle(
    context: &RequestContext<'_>,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    if request.replica_id >= 0 {
        context.exempt_node();
    }
    let topics = request
        .topics
        .iter()
        .map(|topic| OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: topic
                .partitions
                .iter()
                .map(|part| answer(context, &topic.topic, part))
                .collect(),
            ..Default::default()
        })
        .collect();
    OffsetForLeaderEpochResponse { topics, ..Default::default() }
}

fn answer(
    context: &RequestContext<'_>,
    topic: &str,
    part: &OffsetForLeaderPartition,
) -> EpochEndOffset {
    let mut answer = EpochEndOffset { partition: part.partition, ..Default::default() };
    match end_of_epoch(context, topic, part) {
        Ok(Some((epoch, end))) => {
            answer.leader_epoch = epoch.0;
            answer.end_offset = end.0;
        }
        Ok(None) => {}
        Err(error) => answer.error_code = error.code(),
    }
    answer
}

fn end_of_epoch(
    context: &RequestContext<'_>,
    topic: &str,
    part: &OffsetForLeaderPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let topic = context.authorize_broker_or_topic(Operation::Describe, topic)?;
    let partition = topic.partition(part.partition)?;
    let claimed = LeaderEpoch(part.current_leader_epoch);
    partition
        .end_of_epoch(claimed, LeaderEpoch(part.leader_epoch))
        .map_err(|error| partition_error(&error))
}
