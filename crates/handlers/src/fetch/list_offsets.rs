//! ListOffsets: the offset for a timestamp, or for a special value such as the end of the log.

use std::time::Duration;

use bytes::Bytes;
use ottla_broker::error_code::partition_error;
use ottla_broker::events::Event;
use ottla_broker::other_replicas::{
    DAMAGE_TAG, EPOCHS_TAG, KEPT_TAG, TORN_TAG, damage_ends, end_before_torn, last_epochs,
};
use ottla_config::keys;
use ottla_partition::waiters::Isolation;
use ottla_partition::{LookupError, OffsetQuestion};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest};
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::{ErrorCode, RawTaggedField};
use ottla_security::acl::Operation;
use ottla_storage::log::OffsetSpec;
use ottla_system::sys::clock::within;
use ottla_types::LeaderEpoch;

use super::legacy::segment_offsets::offsets_before;
use crate::RequestContext;
use crate::access::AuthorizedTopic;
use crate::duplicates::{Named, merge_topics};

/// Replica id of consumers.
const CONSUMER: i32 = -1;
/// Replica id of tools that can ask any replica.
pub const DEBUGGER: i32 = -2;
/// First version that searches records instead of listing segments (KIP-79).
const BY_RECORD_TIME: i16 = 1;
/// First version with OFFSET_NOT_AVAILABLE (KIP-207).
const KNOWS_NOT_AVAILABLE: i16 = 5;
/// First version with the leader epoch of the offset.
const TELLS_EPOCH: i16 = 4;

/// Answers a ListOffsets.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    if request.replica_id != CONSUMER {
        context.exempt_node();
    }
    let named = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|part| (topic.name.clone(), part.partition_index))
    });
    let named: Named<_> = named.collect();
    let isolation = (request.replica_id == CONSUMER).then_some(match request.isolation_level {
        1 => Isolation::LastStable,
        _ => Isolation::HighWatermark,
    });
    let leader_only = request.replica_id != DEBUGGER;
    let asked = merge_topics(
        request.topics,
        |topic| topic.name.clone(),
        |topic| &mut topic.partitions,
        |part| part.partition_index,
    );
    let mut topics = Vec::with_capacity(asked.len());
    // A topic without partitions is left out of the response.
    for topic in asked.iter().filter(|topic| !topic.partitions.is_empty()) {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let authorized = match request.replica_id {
            DEBUGGER => context.authorize_broker_or_topic(Operation::Describe, &topic.name),
            _ => context.authorize_topic(Operation::Describe, &topic.name),
        };
        for part in &topic.partitions {
            let is_repeated = named.is_repeated(&(topic.name.clone(), part.partition_index));
            let found = match authorized {
                Err(error) => Err(error),
                Ok(_) if is_repeated => Err(ErrorCode::InvalidRequest),
                Ok(topic) => {
                    look_up(context, topic, part, isolation, leader_only, request.timeout_ms).await
                }
            };
            partitions.push(found.unwrap_or_else(|error| ListOffsetsPartitionResponse {
                partition_index: part.partition_index,
                error_code: error.code(),
                ..Default::default()
            }));
        }
        let name = topic.name.clone();
        topics.push(ListOffsetsTopicResponse { name, partitions, ..Default::default() });
    }
    ListOffsetsResponse { topics, ..Default::default() }
}

async fn look_up(
    context: &RequestContext<'_>,
    topic: AuthorizedTopic<'_>,
    part: &ListOffsetsPartition,
    isolation: Option<Isolation>,
    leader_only: bool,
    timeout_ms: i32,
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    let spec = spec(part.timestamp, context.api_version)?;
    let current_leader_epoch = LeaderEpoch(part.current_leader_epoch);
    let question = OffsetQuestion { spec, isolation, current_leader_epoch, leader_only };
    let partition = topic.partition(part.partition_index)?;
    let mut answer = ListOffsetsPartitionResponse {
        partition_index: part.partition_index,
        ..Default::default()
    };
    if context.api_version < BY_RECORD_TIME {
        let (max_count, now) = (part.max_num_offsets, context.broker.clock.wall());
        let offsets = Box::pin(offsets_before(partition, question, max_count, now)).await;
        answer.old_style_offsets =
            offsets.map_err(|error| lookup_error(&error, context.api_version))?;
        return Ok(answer);
    }
    let found = partition.offset_for(&question);
    let found = match partition.log_config().tiering {
        None => found.await,
        Some(_) => within(remote_time_left(context, timeout_ms), found)
            .await
            .ok_or(ErrorCode::RequestTimedOut)?,
    };
    let asks_for = |tag| !leader_only && part.unknown_tagged_fields.iter().any(|it| it.tag == tag);
    let found = found.or_else(|error| match error {
        LookupError::OffsetNotAvailable if asks_for(TORN_TAG) => {
            end_before_torn(&partition).map(Some).ok_or(error)
        }
        _ => Err(error),
    });
    let found = found.map_err(|error| lookup_error(&error, context.api_version))?;
    context.emit(|| Event::OffsetListed {
        partition: partition.name(),
        spec,
        offset: found.map(|it| it.offset),
    });
    if let Some(found) = found {
        answer.timestamp = found.timestamp.0;
        answer.offset = found.offset.0;
        if context.api_version >= TELLS_EPOCH {
            answer.leader_epoch = found.leader_epoch.unwrap_or(LeaderEpoch::NONE).0;
        }
    }
    if asks_for(EPOCHS_TAG) {
        let data = last_epochs(&partition).encode().into();
        answer.unknown_tagged_fields.push(RawTaggedField { tag: EPOCHS_TAG, data });
    }
    if asks_for(DAMAGE_TAG) {
        let data = damage_ends(&partition);
        answer.unknown_tagged_fields.push(RawTaggedField { tag: DAMAGE_TAG, data });
    }
    if asks_for(KEPT_TAG) && context.broker.log_store.has_kept_unsynced_records(partition.name()) {
        answer.unknown_tagged_fields.push(RawTaggedField { tag: KEPT_TAG, data: Bytes::new() });
    }
    Ok(answer)
}

/// The time for lookups in remote storage, which all partitions of a request share (KIP-1075).
fn remote_time_left(context: &RequestContext<'_>, timeout_ms: i32) -> Duration {
    let timeout = match u64::try_from(timeout_ms) {
        Ok(millis @ 1..) => Duration::from_millis(millis),
        _ => context.broker.config.current().millis(keys::REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS),
    };
    timeout.saturating_sub(context.broker.clock.monotonic().saturating_sub(context.received))
}

fn lookup_error(error: &LookupError, version: i16) -> ErrorCode {
    match error {
        LookupError::Partition(error) => partition_error(error),
        LookupError::OffsetNotAvailable if version >= KNOWS_NOT_AVAILABLE => {
            ErrorCode::OffsetNotAvailable
        }
        LookupError::OffsetNotAvailable => ErrorCode::LeaderNotAvailable,
        LookupError::Interrupted(_) => {
            tracing::error!(%error, "lookup of an offset by time failed");
            ErrorCode::UnknownServerError
        }
    }
}

/// The offset that a timestamp stands for. Special values are valid from their version on; other
/// negative ones are reserved.
fn spec(timestamp: i64, version: i16) -> Result<OffsetSpec, ErrorCode> {
    let since = match timestamp {
        -3 => 7,
        -4 => 8,
        -5 => 9,
        -6 => 11,
        _ => 0,
    };
    if version < since {
        return Err(ErrorCode::UnsupportedVersion);
    }
    OffsetSpec::from_timestamp(timestamp).ok_or(ErrorCode::UnsupportedVersion)
}

#[cfg(test)]
mod tests {
    use ottla_types::Timestamp;

    use super::*;

    #[test]
    fn special_timestamps_have_a_minimum_version() {
        for (timestamp, version) in [(-1, 1), (-2, 1), (-3, 7), (-4, 8), (-5, 9), (-6, 11)] {
            let known = OffsetSpec::from_timestamp(timestamp).unwrap();
            assert_eq!(spec(timestamp, version), Ok(known));
            if version > 1 {
                assert_eq!(spec(timestamp, version - 1), Err(ErrorCode::UnsupportedVersion));
            }
        }
        assert_eq!(spec(5, 1), Ok(OffsetSpec::Timestamp(Timestamp(5))));
        assert_eq!(spec(-9, 11), Err(ErrorCode::UnsupportedVersion));
    }
}
