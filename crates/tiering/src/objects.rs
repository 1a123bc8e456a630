//! The objects of a segment, in the plain layout of Aiven's plugin for Kafka. `[P]`
//!
//! ```text
//!   TOPIC-TOPICID/PARTITION/BASEOFFSET-SEGMENTID.log            the segment, byte for byte
//!                                               .indexes        its other files, joined
//!                                               .rsm-manifest   JSON: where each of those is
//! ```

use std::ops::Range;

use ottla_records::crc::crc32c;
use ottla_types::uuid_text;
use serde_json::Value;
use uuid::Uuid;

use crate::record::RemoteSegment;

/// Maximum size of a manifest that is read.
pub const MAX_MANIFEST_BYTES: u64 = 1 << 20;

/// An object of a segment, in the order of upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object {
    Log,
    Indexes,
    Manifest,
}

impl Object {
    pub const ALL: [Self; 3] = [Self::Log, Self::Indexes, Self::Manifest];

    pub fn key(self, segment: &RemoteSegment) -> String {
        format!("{segment}.{}", ["log", "indexes", "rsm-manifest"][self as usize])
    }
}

/// A part of the object with the indexes, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Index {
    Offset,
    Timestamp,
    ProducerSnapshot,
    LeaderEpoch,
    Transaction,
}

const INDEX_NAMES: [&str; 5] =
    ["offset", "timestamp", "producerSnapshot", "leaderEpoch", "transaction"];

/// Checksums of the two indexes whose damage the batches would not show. The layout has no field for
/// them, so they are the last six bytes of the segment's id: a UUID of version 8, whereas Kafka draws
/// those of version 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexChecksums {
    pub times: u16,
    pub aborts: u32,
}

impl IndexChecksums {
    pub fn of(time_index: &[u8], transaction_index: &[u8]) -> Self {
        Self { times: crc32c(time_index) as u16, aborts: crc32c(transaction_index) }
    }

    /// An id with 74 bits of `random`.
    pub fn into_id(self, random: Uuid) -> Uuid {
        let bits =
            random.as_u128() >> 48 << 48 | u128::from(self.times) << 32 | u128::from(self.aborts);
        uuid::Builder::from_custom_bytes(bits.to_be_bytes()).into_uuid()
    }

    /// `None` for a segment of Kafka.
    pub fn in_id(id: Uuid) -> Option<Self> {
        let bits = id.as_u128();
        (id.get_version_num() == 8)
            .then_some(Self { times: (bits >> 32) as u16, aborts: bits as u32 })
    }
}

/// The text of a manifest. `sizes` are those of the indexes.
pub fn manifest(segment: &RemoteSegment, sizes: [usize; 5], chunk_size: u32) -> String {
    let mut end = 0;
    let indexes = INDEX_NAMES.iter().zip(sizes).map(|(name, size)| {
        end += size;
        match (*name, size) {
            ("transaction", 0) => format!(r#""{name}":null"#),
            _ => format!(r#""{name}":{{"position":{},"size":{size}}}"#, end - size),
        }
    });
    let epochs = segment.epochs.entries().iter();
    let epochs = epochs.map(|entry| format!(r#""{}":{}"#, entry.epoch, entry.start_offset));
    format!(
        concat!(
            r#"{{"version":"1","chunkIndex":{{"type":"fixed","originalChunkSize":{chunk},"#,
            r#""originalFileSize":{size},"transformedChunkSize":{chunk},"#,
            r#""finalTransformedChunkSize":{last_chunk}}},"segmentIndexes":{{{indexes}}},"#,
            r#""compression":false,"remoteLogSegmentMetadata":{{"remoteLogSegmentId":{{"#,
            r#""topicIdPartition":{{"topicId":"{topic_id}","topicPartition":{{"topic":"{topic}","#,
            r#""partition":{partition}}}}},"id":"{id}"}},"startOffset":{start},"endOffset":{last},"#,
            r#""maxTimestampMs":{largest},"brokerId":{broker},"eventTimestampMs":{created},"#,
            r#""segmentLeaderEpochs":{{{epochs}}},"txnIdxEmpty":{no_aborts}}}}}"#,
        ),
        chunk = chunk_size,
        size = segment.size,
        last_chunk = segment.size.checked_sub(1).map_or(0, |last| last % u64::from(chunk_size) + 1),
        indexes = indexes.collect::<Vec<_>>().join(","),
        topic_id = uuid_text(segment.partition.topic_id),
        topic = segment.topic,
        partition = segment.partition.partition,
        id = uuid_text(segment.id),
        start = segment.start,
        last = segment.end + -1,
        largest = segment.largest_timestamp,
        broker = segment.broker,
        created = segment.created,
        epochs = epochs.collect::<Vec<_>>().join(","),
        no_aborts = !segment.may_have_aborts,
    )
}

/// Where an index is, according to a manifest.
///
/// # Errors
/// The manifest is damaged, or names a form that cannot be read.
pub fn index_range(
    manifest: &[u8],
    segment: &RemoteSegment,
    index: Index,
) -> Result<Range<u64>, &'static str> {
    const DAMAGED: &str = "its manifest is damaged";
    let manifest: Value = serde_json::from_slice(manifest).map_err(|_| DAMAGED)?;
    if !manifest["encryption"].is_null() {
        return Err("it was written with encryption.enabled=true, which is not supported");
    }
    if manifest["compression"] == true {
        return Err("it was written with compression.enabled=true, which is not supported");
    }
    if manifest["version"] != "1" {
        return Err("its manifest has an unknown version");
    }
    if manifest["chunkIndex"]["originalFileSize"] != segment.size {
        return Err("its manifest is that of a segment with another size");
    }
    // Before Kafka 4.0, neither records nor manifests said whether there are aborted transactions.
    let has_aborts = manifest["remoteLogSegmentMetadata"]["txnIdxEmpty"] == false;
    let mut range = 0..0;
    for name in &INDEX_NAMES[..=index as usize] {
        let entry = &manifest["segmentIndexes"][name];
        if *name == "transaction" && entry.is_null() && !has_aborts {
            return Ok(0..0);
        }
        let size = entry["size"].as_u64().filter(|size| i32::try_from(*size).is_ok());
        let size = size.filter(|_| entry["position"] == range.end).ok_or(DAMAGED)?;
        range = range.end..range.end + size;
    }
    Ok(range)
}
