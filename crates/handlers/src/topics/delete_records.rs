//! DeleteRecords: advances the log start offset of a partition on all replicas (KIP-107).

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::error_code::partition_error;
use ottla_partition::Partition;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest,
};
use ottla_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use ottla_security::acl::Operation;
use ottla_system::sys::clock::within;
use ottla_system::sys::tasks::blocking;
use ottla_types::Offset;

use crate::RequestContext;
use crate::access::AuthorizedTopic;
use crate::duplicates::merge_topics;
use crate::produce::is_internal;

/// Stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

/// The deletion in one partition: done, failed, or waiting for replicas.
enum Deletion {
    Failed(ErrorCode),
    Begun(Arc<Partition>, Offset),
}

/// Answers a DeleteRecords.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = context.received + timeout;
    let named = merge_topics(
        request.topics,
        |topic| topic.name.clone(),
        |topic| &mut topic.partitions,
        |part| part.partition_index,
    );
    let mut begun = Vec::new();
    // A topic without partitions is left out of the response.
    for topic in named.iter().filter(|topic| !topic.partitions.is_empty()) {
        let authorized = context.authorize_topic(Operation::Delete, &topic.name);
        let parts = topic.partitions.iter().map(|part| {
            let deletion = authorized.and_then(|topic| begin(topic, part));
            (part.partition_index, deletion.unwrap_or_else(Deletion::Failed))
        });
        begun.push((topic.name.clone(), parts.collect::<Vec<_>>()));
    }
    drop(named);
    for (_, deletion) in begun.iter_mut().flat_map(|(_, parts)| parts) {
        store_start(deletion).await;
    }
    let partitions = begun.iter().map(|(_, parts)| parts.len()).sum();
    let deadline = if context.begin_wait(partitions) { deadline } else { Duration::ZERO };
    let mut topics = Vec::new();
    for (name, parts) in begun {
        let mut partitions = Vec::new();
        for (partition_index, deletion) in parts {
            let left = deadline.saturating_sub(context.broker.clock.monotonic());
            let (low_watermark, error) = match finish(deletion, left).await {
                Ok(low) => (low, ErrorCode::None),
                Err(error) => (Offset::NONE, error),
            };
            partitions.push(DeleteRecordsPartitionResult {
                partition_index,
                low_watermark: low_watermark.0,
                error_code: error.code(),
                ..Default::default()
            });
        }
        topics.push(DeleteRecordsTopicResult { name, partitions, ..Default::default() });
    }
    DeleteRecordsResponse { topics, ..Default::default() }
}

fn begin(topic: AuthorizedTopic<'_>, part: &DeleteRecordsPartition) -> Result<Deletion, ErrorCode> {
    let partition = topic.partition(part.partition_index)?;
    if is_internal(topic.name()) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let offset = (part.offset != HIGH_WATERMARK).then_some(Offset(part.offset));
    let target = partition.delete_records(offset).map_err(|error| partition_error(&error))?;
    Ok(Deletion::Begun(partition, target))
}

/// Kafka stores a new start offset up to a minute later, so that a crash brings deleted records back.
async fn store_start(deletion: &mut Deletion) {
    let Deletion::Begun(partition, _) = deletion else { return };
    let partition = Arc::clone(partition);
    if !matches!(blocking(move || partition.store_log_start()).await, Ok(Ok(()))) {
        *deletion = Deletion::Failed(ErrorCode::KafkaStorageError);
    }
}

async fn finish(deletion: Deletion, left: Duration) -> Result<Offset, ErrorCode> {
    match deletion {
        Deletion::Failed(error) => Err(error),
        Deletion::Begun(partition, target) => match within(left, partition.deleted(target)).await {
            Some(result) => result.map_err(|error| partition_error(&error)),
            None => Err(ErrorCode::RequestTimedOut),
        },
    }
}
