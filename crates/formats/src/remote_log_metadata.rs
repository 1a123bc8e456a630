//! Records of `__remote_log_metadata` as Kafka's classes print them. `[P]`

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_protocol::Message as _;
use ottla_protocol::messages::remote_log_segment_metadata_record::RemoteLogSegmentMetadataRecord as Segment;
use ottla_protocol::messages::remote_log_segment_metadata_snapshot_record::RemoteLogSegmentMetadataSnapshotRecord as Snapshot;
use ottla_protocol::messages::remote_log_segment_metadata_update_record::RemoteLogSegmentMetadataUpdateRecord as Update;
use ottla_protocol::messages::remote_partition_delete_metadata_record::RemotePartitionDeleteMetadataRecord as Deletion;
use ottla_types::SortedMap;

use super::internal_records::unframe;

const SEGMENT_STATES: &[&str] = &[
    "COPY_SEGMENT_STARTED",
    "COPY_SEGMENT_FINISHED",
    "DELETE_SEGMENT_STARTED",
    "DELETE_SEGMENT_FINISHED",
];
const PARTITION_STATES: &[&str] =
    &["DELETE_PARTITION_MARKED", "DELETE_PARTITION_STARTED", "DELETE_PARTITION_FINISHED"];

/// The text for a record's value.
pub fn describe(value: &[u8]) -> Result<String, String> {
    let (kind, version, mut data) = unframe(value)?;
    let version = i16::try_from(version).unwrap_or(-1);
    let text = match kind {
        0 => Segment::decode(&mut data, version).map(|record| segment(&record)),
        1 => Update::decode(&mut data, version).map(|record| update(&record)),
        2 => Deletion::decode(&mut data, version).map(|record| deletion(&record)),
        3 => Snapshot::decode(&mut data, version).map(|record| snapshot(&record)),
        _ => return Err(format!("Unknown metadata id {kind}")),
    };
    text.map_err(|error| error.to_string())
}

/// Each record has types of its own for the same fields.
macro_rules! partition {
    ($entry:expr) => {
        format!("{}:{}-{}", URL_SAFE_NO_PAD.encode($entry.id), $entry.name, $entry.partition)
    };
}

macro_rules! segment_id {
    ($entry:expr) => {{
        let partition = partition!($entry.topic_id_partition);
        format!(
            "RemoteLogSegmentId{{topicIdPartition={partition}, id={}}}",
            URL_SAFE_NO_PAD.encode($entry.id)
        )
    }};
}

fn segment(record: &Segment) -> String {
    format!(
        "RemoteLogSegmentMetadata{{remoteLogSegmentId={}, startOffset={}, endOffset={}, \
         brokerId={}, maxTimestampMs={}, eventTimestampMs={}, segmentLeaderEpochs={{{}}}, \
         segmentSizeInBytes={}, customMetadata={}, state={}, txnIdxEmpty={}}}",
        segment_id!(record.remote_log_segment_id),
        record.start_offset,
        record.end_offset,
        record.broker_id,
        record.max_timestamp_ms,
        record.event_timestamp_ms,
        epochs(record.segment_leader_epochs.iter().map(|it| (it.leader_epoch, it.offset))),
        record.segment_size_in_bytes,
        custom(record.custom_metadata.as_deref()),
        state(SEGMENT_STATES, record.remote_log_segment_state),
        record.txn_index_empty,
    )
}

fn update(record: &Update) -> String {
    format!(
        "RemoteLogSegmentMetadataUpdate{{remoteLogSegmentId={}, customMetadata={}, state={}, \
         eventTimestampMs={}, brokerId={}}}",
        segment_id!(record.remote_log_segment_id),
        custom(record.custom_metadata.as_deref()),
        state(SEGMENT_STATES, record.remote_log_segment_state),
        record.event_timestamp_ms,
        record.broker_id,
    )
}

fn deletion(record: &Deletion) -> String {
    format!(
        "RemotePartitionDeleteMetadata{{topicPartition={}, state={}, eventTimestampMs={}, \
         brokerId={}}}",
        partition!(record.topic_id_partition),
        state(PARTITION_STATES, record.remote_partition_delete_state),
        record.event_timestamp_ms,
        record.broker_id,
    )
}

fn snapshot(record: &Snapshot) -> String {
    format!(
        "RemoteLogSegmentMetadataSnapshot{{segmentId={}, startOffset={}, endOffset={}, \
         maxTimestampMs={}, segmentLeaderEpochs={{{}}}, segmentSizeInBytes={}, customMetadata={}, \
         state={}, txnIdxEmpty={}}}",
        URL_SAFE_NO_PAD.encode(record.segment_id),
        record.start_offset,
        record.end_offset,
        record.max_timestamp_ms,
        epochs(record.segment_leader_epochs.iter().map(|it| (it.leader_epoch, it.offset))),
        record.segment_size_in_bytes,
        custom(record.custom_metadata.as_deref()),
        state(SEGMENT_STATES, record.remote_log_segment_state),
        record.txn_index_empty,
    )
}

fn epochs(starts: impl Iterator<Item = (i32, i64)>) -> String {
    let sorted: SortedMap<_, _> = starts.collect();
    let entries: Vec<_> = sorted.iter().map(|(epoch, start)| format!("{epoch}={start}")).collect();
    entries.join(", ")
}

fn custom(metadata: Option<&[u8]>) -> String {
    match metadata {
        Some(bytes) => format!("Optional[CustomMetadata{{{} bytes}}]", bytes.len()),
        None => "Optional.empty".to_owned(),
    }
}

fn state(names: &[&'static str], code: i8) -> &'static str {
    usize::try_from(code).ok().and_then(|code| names.get(code)).unwrap_or(&"null")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_printed_only_if_it_is_whole() {
        let value = [&[1, 1, 0, 2, b't'][..], &[0; 49], &[7, 3, 9, 9, 2, 0]].concat();
        assert_eq!(
            describe(&value).unwrap(),
            "RemoteLogSegmentMetadataUpdate{remoteLogSegmentId=RemoteLogSegmentId{topicIdPartition=\
             AAAAAAAAAAAAAAAAAAAAAA:t-0, id=AAAAAAAAAAAAAAAAAAAAAA}, customMetadata=Optional[\
             CustomMetadata{2 bytes}], state=DELETE_SEGMENT_STARTED, eventTimestampMs=7, brokerId=0}"
        );
        assert!((0..value.len()).all(|length| describe(&value[..length]).is_err()));
        assert_eq!(describe(&[1, 4, 0]).unwrap_err(), "Unknown metadata id 4");
    }
}
