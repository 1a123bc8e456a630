//! Keys and values of the records in `__consumer_offsets`, in Kafka's format. `[P]`

use std::sync::Arc;

use bytes::Bytes;
use ottla_groups::Entry;
use ottla_protocol::messages::group_metadata_key::GroupMetadataKey;
use ottla_protocol::messages::group_metadata_value::{GroupMetadataValue, MemberMetadata};
use ottla_protocol::messages::legacy_offset_commit_value::LegacyOffsetCommitValue;
use ottla_protocol::messages::offset_commit_key::OffsetCommitKey;
use ottla_protocol::messages::offset_commit_value::OffsetCommitValue;
use ottla_protocol::{DecodeError, EncodeError, Message, Reader, Str, Writer};
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch_builder::BatchOptions;
use ottla_records::control::EndTransactionMarker;
use ottla_storage::log::{ProducerContext, VerificationGuard};
use ottla_types::{LeaderEpoch, Offset, Timestamp};
use uuid::Uuid;

use super::command::Transaction;
use crate::{KeyValue, Producer, ShardRecord};

/// Record types, which are the first two bytes of a key.
const LEGACY_OFFSET_COMMIT: i16 = 0;
const OFFSET_COMMIT: i16 = 1;
const GROUP_METADATA: i16 = 2;

/// Versions of values that Kafka 4.4 writes. Only version 1 has an explicit expiry time.
const OFFSET_COMMIT_VERSION: i16 = 4;
const OFFSET_COMMIT_WITH_EXPIRY: i16 = 1;
const GROUP_METADATA_VERSION: i16 = 3;
/// The version of a commit's value that Kafka 3.9 writes.
const OFFSET_COMMIT_WITHOUT_TOPIC_ID: i16 = 3;

/// A record about groups.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupRecord {
    /// An offset is committed, or deleted if there is no value.
    Offset {
        /// The group.
        group: Arc<str>,
        /// The topic.
        topic: Arc<str>,
        /// The partition.
        partition: i32,
        /// The committed offset.
        value: Option<CommittedOffset>,
    },
    /// An offset is committed within a transaction.
    TransactionalOffset {
        /// The producer of the transaction.
        producer: Producer,
        /// The result of verifying the transaction; not stored in the log.
        guard: VerificationGuard,
        /// The group.
        group: Arc<str>,
        /// The topic.
        topic: Arc<str>,
        /// The partition.
        partition: i32,
        /// The committed offset.
        value: CommittedOffset,
    },
    /// A transaction has ended.
    TransactionEnd {
        /// The producer of the transaction.
        producer: Producer,
        /// Whether it was committed.
        marker: EndTransactionMarker,
        /// `transaction.version`, which determines how the epoch is checked; not stored in the log.
        transaction_version: i16,
    },
    /// The state of a group, or its deletion if there is no value.
    Group {
        /// The group.
        group: Arc<str>,
        /// The state.
        value: Option<GroupMetadataValue>,
    },
    /// A record of a consumer, share or streams group.
    Entry(Box<EntryRecord>),
    /// A record that changes the log and no group, because it deletes an orphan or repeats a value.
    /// In the log it is like any other.
    Repair(Box<Self>),
    /// A record of another type, which is ignored and never written.
    Other(i16),
}

/// A record of a consumer, share or streams group.
#[derive(Clone, Debug, PartialEq)]
pub struct EntryRecord {
    pub group: Arc<str>,
    pub entry: Entry,
    /// It is encoded at once, because its size decides about its batch.
    encoded: Result<KeyValue, EncodeError>,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq)]
pub struct CommittedOffset {
    /// The next offset to read.
    pub offset: Offset,
    /// Leader epoch of the last record read; -1 when unknown.
    pub leader_epoch: LeaderEpoch,
    /// Any text of the client.
    pub metadata: Arc<str>,
    /// When it was committed.
    pub commit_timestamp: Timestamp,
    /// When it expires, if the client sent that.
    pub expire_timestamp: Option<Timestamp>,
    /// The topic's id; nil when unknown.
    pub topic_id: Uuid,
    /// True if the record has the format of Kafka 3.9. The topic's id is then known only until the
    /// coordinator loads the record again.
    pub omits_topic_id: bool,
}

impl CommittedOffset {
    /// True unless the offset is known to belong to a topic with another id.
    pub fn is_of(&self, topic_id: Uuid) -> bool {
        self.topic_id.is_nil() || topic_id.is_nil() || self.topic_id == topic_id
    }
}

impl GroupRecord {
    pub fn entry(group: &Arc<str>, entry: Entry) -> Self {
        let encoded = entry.encode(group);
        Self::Entry(Box::new(EntryRecord { group: group.clone(), entry, encoded }))
    }

    /// The record for a commit, which may be part of a transaction.
    pub fn within(self, transaction: Option<Transaction>) -> Self {
        match (self, transaction) {
            (Self::Offset { group, topic, partition, value: Some(value) }, Some(transaction)) => {
                let Transaction { producer, guard } = transaction;
                Self::TransactionalOffset { producer, guard, group, topic, partition, value }
            }
            (record, _) => record,
        }
    }

    /// The group of the record.
    pub fn group(&self) -> Option<&Arc<str>> {
        match self {
            Self::Offset { group, .. }
            | Self::TransactionalOffset { group, .. }
            | Self::Group { group, .. } => Some(group),
            Self::Entry(record) => Some(&record.group),
            Self::Repair(record) => record.group(),
            Self::TransactionEnd { .. } | Self::Other(_) => None,
        }
    }
}

impl ShardRecord for GroupRecord {
    type Unreadable = DecodeError;

    fn encode(&self) -> Result<Option<KeyValue>, EncodeError> {
        match self {
            Self::Other(_) => Ok(None),
            Self::Entry(record) => record.encoded.clone().map(Some),
            Self::Repair(record) => record.encode(),
            Self::Offset { group, topic, partition, value } => {
                let key = offset_key(group, topic, *partition)?;
                Ok(Some((key, value.as_ref().map(encode_offset).transpose()?)))
            }
            Self::TransactionalOffset { group, topic, partition, value, .. } => {
                Ok(Some((offset_key(group, topic, *partition)?, Some(encode_offset(value)?))))
            }
            Self::TransactionEnd { marker, .. } => {
                let (key, value) = marker.key_and_value();
                Ok(Some((Bytes::copy_from_slice(&key), Some(Bytes::copy_from_slice(&value)))))
            }
            Self::Group { group, value } => {
                let key =
                    prefixed(GROUP_METADATA, &GroupMetadataKey { group: Str::from(group) }, 0)?;
                let version = GROUP_METADATA_VERSION;
                let value =
                    value.as_ref().map(|value| prefixed(version, value, version)).transpose()?;
                Ok(Some((key, value)))
            }
        }
    }

    fn batch_options(&self) -> BatchOptions {
        let (producer, control) = match self {
            Self::TransactionalOffset { producer, .. } => (producer, false),
            Self::TransactionEnd { producer, .. } => (producer, true),
            _ => return BatchOptions::default(),
        };
        BatchOptions {
            producer_id: producer.0,
            producer_epoch: producer.1,
            // As in Kafka; it is not checked.
            base_sequence: if control { -1 } else { 0 },
            transactional: true,
            control,
            ..BatchOptions::default()
        }
    }

    fn producer_context(&self) -> ProducerContext {
        let context = ProducerContext::of(AppendOrigin::Coordinator);
        match *self {
            Self::TransactionalOffset { guard, .. } => ProducerContext { guard, ..context },
            Self::TransactionEnd { transaction_version, .. } => {
                ProducerContext { transaction_version, ..context }
            }
            _ => context,
        }
    }

    fn about_len(&self) -> usize {
        /// Approximate size of a record without names and numbers.
        const FRAME: usize = 64;
        match self {
            Self::Other(_) => 0,
            Self::Entry(record) => match &record.encoded {
                Ok((key, value)) => FRAME / 4 + key.len() + value.as_ref().map_or(0, Bytes::len),
                // It fits into no batch.
                Err(_) => i32::MAX as usize,
            },
            Self::Repair(record) => record.about_len(),
            Self::TransactionEnd { .. } => FRAME,
            Self::TransactionalOffset { group, topic, value, .. } => {
                FRAME + group.len() + topic.len() + value.metadata.len()
            }
            Self::Offset { group, topic, value, .. } => {
                let note = value.as_ref().map_or(0, |value| value.metadata.len());
                FRAME + group.len() + topic.len() + note
            }
            Self::Group { group, value } => {
                let members = value.iter().flat_map(|value| &value.members);
                let bytes = members.map(|member| {
                    FRAME
                        + member.member_id.len()
                        + member.subscription.len()
                        + member.assignment.len()
                });
                FRAME + group.len() + bytes.sum::<usize>()
            }
        }
    }

    fn ignored_type(&self) -> Option<i16> {
        match self {
            Self::Other(kind) => Some(*kind),
            _ => None,
        }
    }

    fn end_of_transaction(producer: Producer, marker: EndTransactionMarker) -> Option<Self> {
        Some(Self::TransactionEnd { producer, marker, transaction_version: 0 })
    }

    fn decode(
        key: &[u8],
        value: Option<&[u8]>,
        transaction: Option<Producer>,
    ) -> Result<Self, DecodeError> {
        let whole_key = Bytes::copy_from_slice(key);
        let mut key = Reader::new(whole_key.clone());
        let value = value.map(Bytes::copy_from_slice);
        match key.i16()? {
            kind @ (LEGACY_OFFSET_COMMIT | OFFSET_COMMIT) => {
                let key = OffsetCommitKey::decode(&mut key, 0)?;
                let value = value.map(|value| decode_offset(kind, value)).transpose()?;
                let (group, topic) = (Arc::from(&key.group), Arc::from(&key.topic));
                let commit = Self::Offset { group, topic, partition: key.partition, value };
                let guard = VerificationGuard::NONE;
                Ok(commit.within(transaction.map(|producer| Transaction { producer, guard })))
            }
            GROUP_METADATA => {
                let key = GroupMetadataKey::decode(&mut key, 0)?;
                let value = value.map(decode_group).transpose()?;
                Ok(Self::Group { group: Arc::from(&key.group), value })
            }
            kind => Ok(match Entry::decode(whole_key.clone(), value.clone())? {
                Some((group, entry)) => Self::Entry(Box::new(EntryRecord {
                    group,
                    entry,
                    encoded: Ok((whole_key, value)),
                })),
                None => Self::Other(kind),
            }),
        }
    }
}

/// A message after its type or version, as in keys and values of coordinators.
pub fn prefixed<M: Message>(prefix: i16, message: &M, version: i16) -> Result<Bytes, EncodeError> {
    // Enough for most committed offsets.
    let mut writer = Writer::with_capacity(96);
    writer.put(&prefix.to_be_bytes());
    message.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

fn offset_key(group: &Arc<str>, topic: &Arc<str>, partition: i32) -> Result<Bytes, EncodeError> {
    let key = OffsetCommitKey { group: Str::from(group), topic: Str::from(topic), partition };
    prefixed(OFFSET_COMMIT, &key, 0)
}

fn encode_offset(value: &CommittedOffset) -> Result<Bytes, EncodeError> {
    let version = if value.expire_timestamp.is_some() {
        OFFSET_COMMIT_WITH_EXPIRY
    } else if value.omits_topic_id {
        OFFSET_COMMIT_WITHOUT_TOPIC_ID
    } else {
        OFFSET_COMMIT_VERSION
    };
    let message = OffsetCommitValue {
        offset: value.offset.0,
        leader_epoch: value.leader_epoch.0,
        metadata: Str::from(&value.metadata),
        commit_timestamp: value.commit_timestamp.0,
        expire_timestamp: value.expire_timestamp.unwrap_or(Timestamp::NONE).0,
        topic_id: value.topic_id,
        ..OffsetCommitValue::default()
    };
    prefixed(version, &message, version)
}

fn decode_offset(kind: i16, value: Bytes) -> Result<CommittedOffset, DecodeError> {
    let mut reader = Reader::new(value);
    let version = reader.i16()?;
    if kind == LEGACY_OFFSET_COMMIT {
        let legacy = LegacyOffsetCommitValue::decode(&mut reader, version)?;
        return Ok(CommittedOffset {
            offset: Offset(legacy.offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: noted(&legacy.metadata),
            commit_timestamp: Timestamp(legacy.commit_timestamp),
            expire_timestamp: None,
            topic_id: Uuid::nil(),
            omits_topic_id: false,
        });
    }
    let value = OffsetCommitValue::decode(&mut reader, version)?;
    Ok(CommittedOffset {
        offset: Offset(value.offset),
        leader_epoch: LeaderEpoch(value.leader_epoch),
        metadata: noted(&value.metadata),
        commit_timestamp: Timestamp(value.commit_timestamp),
        expire_timestamp: (value.expire_timestamp >= 0)
            .then_some(Timestamp(value.expire_timestamp)),
        topic_id: value.topic_id,
        omits_topic_id: version == OFFSET_COMMIT_WITHOUT_TOPIC_ID,
    })
}

/// Most texts are empty, and share one allocation.
fn noted(metadata: &Str) -> Arc<str> {
    if metadata.is_empty() { Arc::default() } else { Arc::from(metadata) }
}

fn decode_group(value: Bytes) -> Result<GroupMetadataValue, DecodeError> {
    let mut reader = Reader::new(value);
    let version = reader.i16()?;
    let mut value = GroupMetadataValue::decode(&mut reader, version)?;
    detach(&mut value.members);
    Ok(value)
}

/// Copies data that lives as long as the group, so that the batch can be freed.
fn detach(members: &mut [MemberMetadata]) {
    for member in members {
        member.subscription = Bytes::copy_from_slice(&member.subscription);
        member.assignment = Bytes::copy_from_slice(&member.assignment);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_commit_equals_kafkas_byte_for_byte() {
        let record = GroupRecord::Offset {
            group: "g".into(),
            topic: "t".into(),
            partition: 2,
            value: Some(CommittedOffset {
                offset: Offset(5),
                leader_epoch: LeaderEpoch(1),
                metadata: "m".into(),
                commit_timestamp: Timestamp(7),
                expire_timestamp: None,
                topic_id: Uuid::nil(),
                omits_topic_id: false,
            }),
        };
        let (key, value) = record.encode().unwrap().unwrap();
        assert_eq!(key, &b"\0\x01\0\x01g\0\x01t\0\0\0\x02"[..]);
        assert_eq!(
            value.clone().unwrap(),
            &b"\0\x04\0\0\0\0\0\0\0\x05\0\0\0\x01\x02m\0\0\0\0\0\0\0\x07\0"[..]
        );
        assert_eq!(GroupRecord::decode(&key, value.as_deref(), None).unwrap(), record);
    }

    #[test]
    fn records_of_unknown_types_are_ignored() {
        let key = b"\0\x63\0\x01g\0\x01m";
        assert_eq!(GroupRecord::decode(key, None, None), Ok(GroupRecord::Other(99)));
    }
}
