//! Keys and values of `__share_group_state`, as Kafka writes them. `[P]`

use bytes::Bytes;
use ottla_protocol::messages::share_snapshot_key::ShareSnapshotKey;
use ottla_protocol::messages::share_snapshot_value::{self, ShareSnapshotValue};
use ottla_protocol::messages::share_update_value::{self, ShareUpdateValue};
use ottla_protocol::{DecodeError, EncodeError, Message, Reader, Writer};
use ottla_types::{LeaderEpoch, Offset, Timestamp};

use super::{SharePartitionKey, StateBatch};

/// Record types, the first two bytes of a key. The rest of the key is the same for both.
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;

/// A record of the share coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateRecord {
    /// The whole state of a share partition, or its deletion.
    Snapshot(SharePartitionKey, Option<Snapshot>),
    /// A change since its last snapshot.
    Update(SharePartitionKey, Update),
    /// A record of a type that is ignored and never written.
    Other(i16),
}

/// What a snapshot has in common with an update.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// Counts the snapshots of the share partition.
    pub snapshot_epoch: i32,
    /// Leaders of earlier epochs are fenced.
    pub leader_epoch: LeaderEpoch,
    /// All records before it are done with.
    pub start_offset: Offset,
    /// Number of acknowledged and archived records after the start offset; -1 if unknown.
    pub delivery_complete_count: i32,
    /// The states of records after the start offset.
    pub batches: Vec<StateBatch>,
}

/// The whole state of a share partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// Writers that have read an earlier one are fenced.
    pub state_epoch: i32,
    /// When a change has caused the snapshot.
    pub created: Timestamp,
    /// Later than `created` if it was written again only so that the log can be pruned.
    pub written: Timestamp,
    /// The fields that updates change.
    pub content: Update,
}

impl StateRecord {
    /// Approximate size in the log.
    pub fn estimated_size(&self) -> usize {
        const FIXED_BYTES: usize = 90;
        const BATCH_BYTES: usize = 20;
        let (key, batches) = match self {
            Self::Snapshot(key, it) => (key, it.as_ref().map_or(0, |it| it.content.batches.len())),
            Self::Update(key, update) => (key, update.batches.len()),
            Self::Other(_) => return 0,
        };
        FIXED_BYTES + key.group_id.len() + batches * BATCH_BYTES
    }

    /// Key and value; `None` for a record that is never written.
    pub fn encode(&self) -> Result<Option<(Bytes, Option<Bytes>)>, EncodeError> {
        let (kind, key, value) = match self {
            Self::Snapshot(key, it) => (SNAPSHOT, key, it.as_ref().map(encode_snapshot)),
            Self::Update(key, update) => (UPDATE, key, Some(encode_update(update))),
            Self::Other(_) => return Ok(None),
        };
        let key = ShareSnapshotKey {
            group_id: (&key.group_id).into(),
            topic_id: key.topic_id,
            partition: key.partition,
        };
        Ok(Some((prefixed(kind, &key)?, value.transpose()?)))
    }

    /// Decodes a record that Kafka or Ottla has written.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        let mut key = Reader::new(Bytes::copy_from_slice(key));
        let kind = key.i16()?;
        if kind != SNAPSHOT && kind != UPDATE {
            return Ok(Self::Other(kind));
        }
        let ShareSnapshotKey { group_id, topic_id, partition } =
            ShareSnapshotKey::decode(&mut key, 0)?;
        let key = SharePartitionKey { group_id: (&group_id).into(), topic_id, partition };
        Ok(match (kind, value) {
            (SNAPSHOT, value) => Self::Snapshot(key, value.map(decode_snapshot).transpose()?),
            (_, Some(value)) => Self::Update(key, decode_update(value)?),
            (_, None) => Self::Other(kind),
        })
    }
}

fn prefixed(prefix: i16, message: &impl Message) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.put(&prefix.to_be_bytes());
    message.encode(&mut writer, 0)?;
    Ok(writer.into_bytes())
}

fn versioned<M: Message>(value: &[u8]) -> Result<M, DecodeError> {
    let mut reader = Reader::new(Bytes::copy_from_slice(value));
    let version = reader.i16()?;
    M::decode(&mut reader, version)
}

fn encode_snapshot(snapshot: &Snapshot) -> Result<Bytes, EncodeError> {
    let content = &snapshot.content;
    let value = ShareSnapshotValue {
        snapshot_epoch: content.snapshot_epoch,
        state_epoch: snapshot.state_epoch,
        leader_epoch: content.leader_epoch.0,
        start_offset: content.start_offset.0,
        delivery_complete_count: content.delivery_complete_count,
        create_timestamp: snapshot.created.0,
        write_timestamp: snapshot.written.0,
        state_batches: content.batches.iter().map(share_snapshot_value::StateBatch::from).collect(),
        ..Default::default()
    };
    prefixed(0, &value)
}

fn decode_snapshot(value: &[u8]) -> Result<Snapshot, DecodeError> {
    let value: ShareSnapshotValue = versioned(value)?;
    Ok(Snapshot {
        state_epoch: value.state_epoch,
        created: Timestamp(value.create_timestamp),
        written: Timestamp(value.write_timestamp),
        content: Update {
            snapshot_epoch: value.snapshot_epoch,
            leader_epoch: LeaderEpoch(value.leader_epoch),
            start_offset: Offset(value.start_offset),
            delivery_complete_count: value.delivery_complete_count,
            batches: value.state_batches.iter().map(StateBatch::from).collect(),
        },
    })
}

fn encode_update(update: &Update) -> Result<Bytes, EncodeError> {
    let value = ShareUpdateValue {
        snapshot_epoch: update.snapshot_epoch,
        leader_epoch: update.leader_epoch.0,
        start_offset: update.start_offset.0,
        delivery_complete_count: update.delivery_complete_count,
        state_batches: update.batches.iter().map(share_update_value::StateBatch::from).collect(),
        ..Default::default()
    };
    prefixed(0, &value)
}

fn decode_update(value: &[u8]) -> Result<Update, DecodeError> {
    let value: ShareUpdateValue = versioned(value)?;
    Ok(Update {
        snapshot_epoch: value.snapshot_epoch,
        leader_epoch: LeaderEpoch(value.leader_epoch),
        start_offset: Offset(value.start_offset),
        delivery_complete_count: value.delivery_complete_count,
        batches: value.state_batches.iter().map(StateBatch::from).collect(),
    })
}
