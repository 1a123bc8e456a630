//! WriteTxnMarkers (27): ends transactions in partitions that this broker leads. Sent by
//! transaction coordinators, and by administrators to end a transaction that hangs.

use ottla_broker::entries::MarkerEntry;
use ottla_broker::markers::Marker;
use ottla_coordinator::transaction::state::ProducerIdAndEpoch;
use ottla_partition::WriteBudget;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WriteTxnMarkersRequest,
};
use ottla_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
};
use ottla_records::control::EndTransactionMarker;
use ottla_types::{ProducerEpoch, ProducerId, TopicPartition};
use tokio::sync::Mutex;

use super::gather::gather;
use crate::RequestContext;

/// Handles WriteTxnMarkers.
pub async fn handle(
    context: &RequestContext<'_>,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    // The entries wait for their replicas concurrently, but they take turns to append. Otherwise a slow
    // disk would reorder them, and they would occupy all threads that other clients' appends need.
    let budget = Mutex::default();
    let errors = gather(entries(&request), |entry| write(context, entry, &budget)).await;
    response(&request, errors)
}

async fn write(
    context: &RequestContext<'_>,
    entry: MarkerEntry,
    budget: &Mutex<WriteBudget>,
) -> ErrorCode {
    let MarkerEntry { marker, partition } = entry;
    if marker.producer.id < ProducerId(0) || marker.producer.epoch < ProducerEpoch(0) {
        // No valid marker has these values.
        let known = context.broker.partitions.get(&partition.topic, partition.partition);
        return known.map_or(ErrorCode::UnknownTopicOrPartition, |_| ErrorCode::UnknownServerError);
    }
    let mut errors =
        context.broker.markers.write(&context.image(), &marker, &[partition], budget).await;
    errors.pop().unwrap_or(ErrorCode::UnknownServerError)
}

/// Each marker with each of its partitions.
pub(super) fn entries(request: &WriteTxnMarkersRequest) -> Vec<MarkerEntry> {
    request.markers.iter().flat_map(entries_of).collect()
}

fn entries_of(asked: &WritableTxnMarker) -> impl Iterator<Item = MarkerEntry> {
    let marker = Marker {
        producer: ProducerIdAndEpoch {
            id: ProducerId(asked.producer_id),
            epoch: ProducerEpoch(asked.producer_epoch),
        },
        end: EndTransactionMarker {
            committed: asked.transaction_result,
            coordinator_epoch: asked.coordinator_epoch,
        },
        transaction_version: i16::from(asked.transaction_version),
    };
    let partitions = asked.topics.iter().flat_map(|topic| {
        let name = std::sync::Arc::<str>::from(&topic.name);
        topic.partition_indexes.iter().map(move |it| TopicPartition::new(name.clone(), *it))
    });
    partitions.map(move |partition| MarkerEntry { marker, partition })
}

/// `errors` are in the order of [`entries`]; `None` for a marker that is not committed yet.
pub fn response(
    request: &WriteTxnMarkersRequest,
    errors: impl IntoIterator<Item = Option<ErrorCode>>,
) -> WriteTxnMarkersResponse {
    let mut errors = errors.into_iter().map(|error| error.unwrap_or(ErrorCode::RequestTimedOut));
    let markers = request.markers.iter().map(|asked| result(asked, &mut errors)).collect();
    WriteTxnMarkersResponse { markers, ..Default::default() }
}

fn result(
    asked: &WritableTxnMarker,
    mut errors: impl Iterator<Item = ErrorCode>,
) -> WritableTxnMarkerResult {
    let topics = asked.topics.iter().map(|topic| WritableTxnMarkerTopicResult {
        name: topic.name.clone(),
        partitions: topic
            .partition_indexes
            .iter()
            .zip(&mut errors)
            .map(|(partition_index, error)| WritableTxnMarkerPartitionResult {
                partition_index: *partition_index,
                error_code: error.code(),
                ..WritableTxnMarkerPartitionResult::default()
            })
            .collect(),
        ..WritableTxnMarkerTopicResult::default()
    });
    WritableTxnMarkerResult {
        producer_id: asked.producer_id,
        topics: topics.collect(),
        ..WritableTxnMarkerResult::default()
    }
}
