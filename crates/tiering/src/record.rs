//! The records of `__remote_log_metadata`. `[P]`
//!
//! They have no key. The value has three unsigned varints (frame version, type, version) and a body.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::messages::{
    remote_log_segment_metadata_record as added,
    remote_log_segment_metadata_update_record as updated,
};
use ottla_protocol::{EncodeError, Message as _, Reader, Writer};
use ottla_storage::log::epochs::Epochs;
use ottla_system::sys::removal::{Finding, Order};
use ottla_types::{BrokerId, LeaderEpoch, Offset, Sort as _, Timestamp, TopicId, uuid_text};
use uuid::Uuid;

/// The name of the topic.
pub const METADATA_TOPIC: &str = "__remote_log_metadata";

const FRAME_VERSION: u8 = 1;
const ADDED: u8 = 0;
const UPDATED: u8 = 1;
/// Kafka defines these types, and writes none of them to the topic.
const UNUSED_TYPES: Range<u8> = 2..4;
/// The author of a record that sets segments aside. It repeats "copy finished" for the last of them,
/// which has no effect in Kafka.
const SETS_ASIDE: BrokerId = BrokerId(-1);

/// A tiered partition, which is not that of an earlier topic with its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionId {
    pub topic_id: TopicId,
    pub partition: i32,
}

impl PartitionId {
    /// The key by which a producer would choose the partition with its records.
    pub fn partitioning_key(self) -> [u8; 4] {
        let (high, low) = self.topic_id.as_u64_pair();
        let fold = |half: u64| (half ^ (half >> 32)) as i32;
        let parts = [fold(low), fold(high), self.partition];
        parts.iter().fold(1_i32, |hash, it| hash.wrapping_mul(31).wrapping_add(*it)).to_be_bytes()
    }
}

/// The state of a remote segment, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SegmentState {
    CopyStarted = 0,
    CopyFinished = 1,
    DeletionStarted = 2,
    DeletionFinished = 3,
}

/// What a record does to a segment.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    StartCopy,
    FinishCopy,
    /// Also to all others that its partition has at that time.
    SetAside(Finding),
    StartDeletion(Order),
    FinishDeletion,
}

/// A copy of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    pub id: Uuid,
    pub topic: Arc<str>,
    pub partition: PartitionId,
    pub start: Offset,
    /// The offset after its last one.
    pub end: Offset,
    pub largest_timestamp: Timestamp,
    pub size: u64,
    /// They begin after `start` if the log did.
    pub epochs: Epochs,
    /// False if it is known to have no index of aborted transactions.
    pub may_have_aborts: bool,
    /// Who has begun the copy, and when.
    pub broker: BrokerId,
    pub created: Timestamp,
}

impl fmt::Display for RemoteSegment {
    /// The key of its objects, without their suffix.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PartitionId { topic_id, partition } = self.partition;
        let (topic_id, id) = (uuid_text(topic_id), uuid_text(self.id));
        write!(f, "{}-{topic_id}/{partition}/{:020}-{id}", self.topic, self.start)
    }
}

impl RemoteSegment {
    /// The value of the record by which `broker` changes it.
    pub fn record(
        &self,
        change: Change,
        broker: BrokerId,
        now: Timestamp,
    ) -> Result<Bytes, EncodeError> {
        match change {
            Change::StartCopy => self.encode(SegmentState::CopyStarted, broker, now),
            Change::FinishCopy => self.encode(SegmentState::CopyFinished, broker, now),
            Change::SetAside(_) => self.encode(SegmentState::CopyFinished, SETS_ASIDE, now),
            Change::StartDeletion(_) => self.encode(SegmentState::DeletionStarted, broker, now),
            Change::FinishDeletion => self.encode(SegmentState::DeletionFinished, broker, now),
        }
    }

    pub(crate) fn encode(
        &self,
        state: SegmentState,
        broker: BrokerId,
        now: Timestamp,
    ) -> Result<Bytes, EncodeError> {
        let mut writer = Writer::new();
        let kind = if state == SegmentState::CopyStarted { ADDED } else { UPDATED };
        [FRAME_VERSION, kind, 0].into_iter().for_each(|it| writer.put_unsigned_varint(it.into()));
        if kind == ADDED {
            self.to_record().encode(&mut writer, 0)?;
            return Ok(writer.into_bytes());
        }
        let mut record = updated::RemoteLogSegmentMetadataUpdateRecord {
            broker_id: broker.0,
            event_timestamp_ms: now.0,
            remote_log_segment_state: state as i8,
            ..Default::default()
        };
        let id = &mut record.remote_log_segment_id;
        id.id = self.id;
        id.topic_id_partition.name = (&self.topic).into();
        id.topic_id_partition.id = self.partition.topic_id;
        id.topic_id_partition.partition = self.partition.partition;
        record.encode(&mut writer, 0)?;
        Ok(writer.into_bytes())
    }

    fn to_record(&self) -> added::RemoteLogSegmentMetadataRecord {
        let epochs = self.epochs.entries().iter().map(|entry| added::SegmentLeaderEpochEntry {
            leader_epoch: entry.epoch.0,
            offset: entry.start_offset.0,
            ..Default::default()
        });
        let mut record = added::RemoteLogSegmentMetadataRecord {
            start_offset: self.start.0,
            end_offset: self.end.0 - 1,
            broker_id: self.broker.0,
            max_timestamp_ms: self.largest_timestamp.0,
            event_timestamp_ms: self.created.0,
            segment_leader_epochs: epochs.collect(),
            segment_size_in_bytes: i32::try_from(self.size).unwrap_or(i32::MAX),
            txn_index_empty: !self.may_have_aborts,
            ..Default::default()
        };
        let id = &mut record.remote_log_segment_id;
        id.id = self.id;
        id.topic_id_partition.name = (&self.topic).into();
        id.topic_id_partition.id = self.partition.topic_id;
        id.topic_id_partition.partition = self.partition.partition;
        record
    }

    fn from_record(mut record: added::RemoteLogSegmentMetadataRecord) -> Option<Self> {
        let offsets = record.start_offset..record.end_offset.checked_add(1)?;
        let mut epochs = Epochs::default();
        record.segment_leader_epochs.order_by_key(|entry| entry.leader_epoch);
        for entry in record.segment_leader_epochs.iter().filter(|it| it.offset < offsets.end) {
            epochs.assign(LeaderEpoch(entry.leader_epoch), Offset(entry.offset.max(offsets.start)));
        }
        let name = &record.remote_log_segment_id.topic_id_partition;
        // The name becomes a part of keys and paths.
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let segment = Self {
            id: record.remote_log_segment_id.id,
            topic: Arc::from(&*name.name),
            partition: PartitionId { topic_id: name.id, partition: name.partition },
            start: Offset(offsets.start),
            end: Offset(offsets.end),
            largest_timestamp: Timestamp(record.max_timestamp_ms),
            size: u64::try_from(record.segment_size_in_bytes).ok()?,
            epochs,
            may_have_aborts: !record.txn_index_empty,
            broker: BrokerId(record.broker_id),
            created: Timestamp(record.event_timestamp_ms),
        };
        let is_valid = offsets.start >= 0 && !offsets.is_empty() && name.name.chars().all(is_legal);
        is_valid.then_some(segment)
    }
}

/// What a record says.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    Added(RemoteSegment),
    Updated { partition: PartitionId, id: Uuid, state: SegmentState },
    SetAside { partition: PartitionId, id: Uuid },
}

/// A record that a broker may have written. It could delete a segment, so it cannot be skipped.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is malformed, or from a newer Kafka")]
pub struct UnreadableRecord;

impl Event {
    /// `None` for a value that says nothing about segments, such as text of a stray producer.
    pub fn decode(value: &[u8]) -> Result<Option<Self>, UnreadableRecord> {
        let [FRAME_VERSION, kind, version, body @ ..] = value else { return Ok(None) };
        let reader = &mut Reader::new(Bytes::copy_from_slice(body));
        let event = match (*kind, *version) {
            (ADDED, 0) => added::RemoteLogSegmentMetadataRecord::decode(reader, 0)
                .ok()
                .and_then(RemoteSegment::from_record)
                .map(Self::Added),
            (UPDATED, 0) => Self::decode_update(reader),
            (kind, _) if UNUSED_TYPES.contains(&kind) => return Ok(None),
            _ => None,
        };
        event.map(Some).ok_or(UnreadableRecord)
    }

    fn decode_update(reader: &mut Reader) -> Option<Self> {
        use SegmentState::{CopyFinished, DeletionFinished, DeletionStarted};
        let record = updated::RemoteLogSegmentMetadataUpdateRecord::decode(reader, 0).ok()?;
        let mut states = [CopyFinished, DeletionStarted, DeletionFinished].into_iter();
        let state = states.find(|state| *state as i8 == record.remote_log_segment_state)?;
        let name = &record.remote_log_segment_id.topic_id_partition;
        let partition = PartitionId { topic_id: name.id, partition: name.partition };
        let id = record.remote_log_segment_id.id;
        Some(match state {
            CopyFinished if record.broker_id == SETS_ASIDE.0 => Self::SetAside { partition, id },
            _ => Self::Updated { partition, id, state },
        })
    }

    pub fn partition(&self) -> PartitionId {
        match self {
            Self::Added(segment) => segment.partition,
            Self::Updated { partition, .. } | Self::SetAside { partition, .. } => *partition,
        }
    }
}
