//! Batches that a leader has checked and will write: unchanged, with new headers, or recompressed;
//! and the errors of the check. `[P]`

use bytes::Bytes;
use ottla_types::{LeaderEpoch, Offset, Timestamp};

use super::batch::{
    BatchError, BatchHeader, BatchView, HEADER_LEN, STAMP_LEN, TimestampType, stamp,
};
use super::compression::CompressionError;
use super::control::EndTransactionMarker;
use super::record::{RecordError, RecordOutline};

/// Who appends, which determines the checks (Kafka's AppendOrigin).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer: everything is checked.
    Client,
    /// The group or transaction coordinator of this broker: no sequence numbers.
    Coordinator,
    /// The leader of the metadata log: offsets and epoch are already set.
    RaftLeader,
    /// A follower: the leader has checked the batches.
    Replication,
}

/// The header of a batch, and its transaction marker if it has one. The log updates its other state
/// with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchFacts {
    /// The header as stored.
    pub header: BatchHeader,
    /// The transaction marker, and the timestamp of its record.
    pub marker: Option<(EndTransactionMarker, Timestamp)>,
}

impl BatchFacts {
    /// The facts about a batch in memory.
    pub fn of(batch: &BatchView<'_>) -> Self {
        Self { header: *batch.header(), marker: EndTransactionMarker::from_batch(batch) }
    }
}

/// A batch to write: its first bytes, which have been replaced, and the others, which are shared
/// with the request.
#[derive(Clone, Debug)]
pub struct PlannedBatch {
    facts: BatchFacts,
    front: [u8; HEADER_LEN],
    front_len: usize,
    rest: Bytes,
}

impl PlannedBatch {
    /// A batch of which only offset and epoch change.
    pub(super) fn kept(facts: BatchFacts, whole: &Bytes) -> Self {
        let mut front = [0; HEADER_LEN];
        let stamped =
            stamp(facts.header.total_len, facts.header.base_offset, facts.header.leader_epoch);
        front[..STAMP_LEN].copy_from_slice(&stamped);
        Self { facts, front, front_len: STAMP_LEN, rest: whole.slice(STAMP_LEN..) }
    }

    /// A batch with other timestamps, whose whole header is replaced, including the checksum.
    pub(super) fn restamped(
        batch: &BatchView<'_>,
        whole: &Bytes,
        timestamp_type: TimestampType,
        max_timestamp: Timestamp,
    ) -> Self {
        let front = batch.restamp_time(timestamp_type, max_timestamp);
        let mut facts = BatchFacts::of(batch);
        // The new header is always valid.
        facts.header = BatchHeader::parse(&front).unwrap_or(facts.header);
        Self { facts, front, front_len: HEADER_LEN, rest: whole.slice(HEADER_LEN..) }
    }

    /// Header and marker.
    pub fn facts(&self) -> &BatchFacts {
        &self.facts
    }

    /// The header.
    pub fn header(&self) -> &BatchHeader {
        &self.facts.header
    }

    /// The first bytes.
    pub fn front(&self) -> &[u8] {
        self.front.get(..self.front_len).unwrap_or(&self.front)
    }

    /// The bytes after [`Self::front`].
    pub fn rest(&self) -> &Bytes {
        &self.rest
    }

    /// Sets offset and epoch.
    pub fn stamp(&mut self, base_offset: Offset, leader_epoch: LeaderEpoch) {
        self.facts.header.base_offset = base_offset;
        self.facts.header.leader_epoch = leader_epoch;
        let stamped = stamp(self.facts.header.total_len, base_offset, leader_epoch);
        self.front[..STAMP_LEN].copy_from_slice(&stamped);
    }

    /// Copies the batch into one buffer.
    pub fn to_bytes(&self) -> Bytes {
        Bytes::from([self.front(), &self.rest].concat())
    }
}

/// Batches that have been checked and get their offsets next.
///
/// Only [`Self::stamp`] and the write need the log's lock.
#[derive(Clone, Debug)]
pub struct AppendPlan {
    /// The batches in order.
    pub batches: Vec<PlannedBatch>,
    /// Number of offsets that they need.
    pub offset_count: i64,
    /// Largest timestamp of all records, -1 for none.
    pub max_timestamp: Timestamp,
    /// The leader's time, if the topic uses LogAppendTime.
    pub log_append_time: Option<Timestamp>,
}

impl AppendPlan {
    /// Assigns offsets from `first` on.
    pub fn stamp(&mut self, first: Offset, leader_epoch: LeaderEpoch) {
        let mut next = first;
        for batch in &mut self.batches {
            batch.stamp(next, leader_epoch);
            next = batch.header().next_offset();
        }
    }

    /// Replaces the leader's time in all batches of a topic that uses LogAppendTime. This computes
    /// their checksums again.
    #[cold]
    pub fn set_log_append_time(&mut self, time: Timestamp) {
        debug_assert!(self.log_append_time.is_some(), "the producer's timestamps must stay");
        for batch in &mut self.batches {
            let whole = batch.to_bytes();
            let view = BatchView::of(*batch.header(), &whole);
            *batch = PlannedBatch::restamped(&view, &whole, TimestampType::LogAppendTime, time);
        }
        self.max_timestamp = time;
        self.log_append_time = Some(time);
    }

    /// Adds the batches of a plan that was made later, so that one write stores both.
    pub fn extend(&mut self, mut later: Self) {
        self.batches.append(&mut later.batches);
        self.offset_count += later.offset_count;
        self.max_timestamp = self.max_timestamp.max(later.max_timestamp);
        self.log_append_time = later.log_append_time;
    }

    /// Number of bytes to write.
    pub fn total_len(&self) -> usize {
        self.batches.iter().map(|batch| batch.header().total_len).sum()
    }

    /// The bytes to write, in pieces.
    pub fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        self.batches.iter().flat_map(|batch| [batch.front(), &batch.rest[..]])
    }
}

/// Batches that have offsets: those of a leader, or of the metadata log.
#[derive(Clone, Debug)]
pub struct GivenBatches {
    /// Headers and markers in order; at least one.
    pub facts: Vec<BatchFacts>,
    /// The batches, without an incomplete one at the end and without those of a later leader epoch.
    pub bytes: Bytes,
    /// Largest timestamp, -1 for none.
    pub max_timestamp: Timestamp,
}

impl GivenBatches {
    /// Offset of the first record. For old formats, which do not contain it, the last offset of the
    /// first batch.
    pub fn first_offset(&self) -> Offset {
        self.facts.first().map_or(Offset::NONE, |facts| facts.header.base_offset)
    }

    /// Offset of the last record.
    pub fn last_offset(&self) -> Offset {
        self.facts.last().map_or(Offset::NONE, |facts| facts.header.last_offset())
    }
}

/// An invalid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordProblem {
    /// Its index in the batch.
    pub batch_index: i32,
    /// The record.
    pub record: RecordOutline,
    /// The problem.
    pub kind: RecordProblemKind,
}

/// Why a well-formed record is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordProblemKind {
    /// It has no key, and the topic is compacted.
    MissingKey,
    /// Its timestamp differs too much from the leader's time.
    TimestampOutOfRange {
        /// The smallest valid timestamp.
        earliest: Timestamp,
        /// The largest valid timestamp.
        latest: Timestamp,
    },
    /// A producer has used LogAppendTime, which only the leader can set.
    AppendTimeFromProducer,
}

/// The invalid records of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RefusedRecords {
    /// Their number.
    pub count: usize,
    /// At least one has an invalid timestamp.
    pub about_time: bool,
    /// The first of them.
    pub first: Vec<RecordProblem>,
}

/// Why a batch is invalid as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchProblem {
    /// There is no batch.
    #[error("no record batch")]
    Missing,
    /// There is more than one batch.
    #[error("more than one record batch")]
    TooMany,
    /// Its magic does not fit the version of the request, or the message before it.
    #[error("magic {0} is not allowed here")]
    Magic(i8),
    /// A compressed message of format 0 or 1 is malformed.
    #[error("invalid compressed message: {0}")]
    Wrapper(&'static str),
    /// The base offset of a producer's batch must be 0.
    #[error("base offset is {0}, not 0")]
    BaseOffset(Offset),
    /// Last offset delta and record count contradict each other.
    #[error(
        "a record count of {record_count} does not match the last offset delta {last_offset_delta}"
    )]
    Count {
        /// The record count.
        record_count: i32,
        /// The last offset delta.
        last_offset_delta: i32,
    },
    /// Clients cannot write control records.
    #[error("clients may not write control records")]
    Control,
    /// A batch with a producer id has no sequence number.
    #[error("sequence {0} is invalid for a batch with a producer id")]
    Sequence(i32),
    /// The offset deltas of compressed records must be 0, 1, 2, …
    #[error("record {batch_index} has offset delta {offset_delta}")]
    OffsetDelta {
        /// Index of the record.
        batch_index: i32,
        /// Its offset delta.
        offset_delta: i32,
    },
    /// The leader epoch is not that of the writer.
    #[error("the batch has leader epoch {0}")]
    LeaderEpoch(LeaderEpoch),
}

/// Kafka's error code for an invalid batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// CORRUPT_MESSAGE
    CorruptMessage,
    /// MESSAGE_TOO_LARGE
    MessageTooLarge,
    /// INVALID_TIMESTAMP
    InvalidTimestamp,
    /// UNSUPPORTED_COMPRESSION_TYPE
    UnsupportedCompressionType,
    /// INVALID_RECORD
    InvalidRecord,
    /// UNKNOWN_SERVER_ERROR: errors without a code in Kafka, such as records that do not
    /// decompress, or offsets that a broker never sends.
    Unexpected,
}

/// Why batches are not appended.
#[derive(Debug, thiserror::Error)]
pub enum ValidateError {
    /// The bytes are damaged.
    #[error("corrupt batch: {0}")]
    Corrupt(#[from] BatchError),
    /// The batch is too large, either as sent or as stored.
    #[error("a batch of {size} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// Its size.
        size: usize,
        /// `max.message.bytes`.
        limit: usize,
    },
    /// The codec is not supported in this version of the request.
    #[error("compression type is not supported in this version of the request")]
    UnsupportedCodec,
    /// The codec is unknown.
    #[error("compression type is unknown")]
    UnknownCodec,
    /// The batch is invalid as a whole.
    #[error(transparent)]
    Batch(#[from] BatchProblem),
    /// The records are malformed.
    #[error("unreadable records: {0}")]
    Records(#[from] RecordError),
    /// The records cannot be decompressed or compressed.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// Some records are invalid, so the whole batch is.
    #[error("{} records of the batch are invalid", .0.count)]
    Refused(RefusedRecords),
    /// The offsets do not increase from batch to batch.
    #[error("offset {next} follows offset {last}")]
    OffsetsOutOfOrder {
        /// Last offset of a batch.
        last: Offset,
        /// Last offset of the next batch.
        next: Offset,
    },
}

impl ValidateError {
    /// The error code for the client.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Corrupt(_) => ErrorKind::CorruptMessage,
            Self::TooLarge { .. } | Self::Compression(CompressionError::TooLarge { .. }) => {
                ErrorKind::MessageTooLarge
            }
            Self::UnsupportedCodec => ErrorKind::UnsupportedCompressionType,
            Self::Refused(refused) if refused.about_time => ErrorKind::InvalidTimestamp,
            Self::UnknownCodec
            | Self::Compression(CompressionError::Corrupt { .. })
            | Self::Batch(BatchProblem::OffsetDelta { .. })
            | Self::OffsetsOutOfOrder { .. } => ErrorKind::Unexpected,
            Self::Batch(_) | Self::Records(_) | Self::Refused(_) => ErrorKind::InvalidRecord,
        }
    }
}

impl RecordProblemKind {
    pub(super) fn is_about_time(self) -> bool {
        !matches!(self, Self::MissingKey)
    }
}
