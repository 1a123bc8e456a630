//! The records of consumer, share and streams groups in `__consumer_offsets`. `[P]`
//!
//! Each key has the type of the record and the group id. Some also have a name: a member id or a
//! regular expression.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::messages::{
    consumer_group_current_member_assignment_value::ConsumerGroupCurrentMemberAssignmentValue,
    consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue,
    consumer_group_metadata_value::ConsumerGroupMetadataValue,
    consumer_group_partition_metadata_value::ConsumerGroupPartitionMetadataValue,
    consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue,
    consumer_group_target_assignment_member_value::ConsumerGroupTargetAssignmentMemberValue,
    consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue,
    share_group_current_member_assignment_value::ShareGroupCurrentMemberAssignmentValue,
    share_group_member_metadata_value::ShareGroupMemberMetadataValue,
    share_group_metadata_value::ShareGroupMetadataValue,
    share_group_state_partition_metadata_value::ShareGroupStatePartitionMetadataValue,
    share_group_target_assignment_member_value::ShareGroupTargetAssignmentMemberValue,
    share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue,
    streams_group_current_member_assignment_value::StreamsGroupCurrentMemberAssignmentValue,
    streams_group_member_metadata_value::StreamsGroupMemberMetadataValue,
    streams_group_metadata_value::StreamsGroupMetadataValue,
    streams_group_target_assignment_member_value::StreamsGroupTargetAssignmentMemberValue,
    streams_group_target_assignment_metadata_value::StreamsGroupTargetAssignmentMetadataValue,
    streams_group_topology_value::StreamsGroupTopologyValue,
};
use ottla_protocol::{DecodeError, EncodeError, Field, Message, Reader, Str, Writer};
use ottla_types::Timestamp;

use crate::Kind;

/// What a record is about. The order is that in which Kafka accepts the tombstones of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The current assignment of a member.
    Current,
    /// The target assignment of a member.
    Target,
    /// The epoch of the target assignment.
    TargetEpoch,
    /// A member.
    Member,
    /// The topics that match a regular expression.
    Regex,
    /// The topics of the group: their metadata, their share state, or the topology.
    Topics,
    /// The epoch of the group.
    Group,
}

/// The key of a record within its group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The kind of the group.
    pub kind: Kind,
    /// What the record is about.
    pub part: Part,
    /// The member id or regular expression, if the part has one.
    pub name: Option<Arc<str>>,
}

macro_rules! entries {
    ($($variant:ident($($name:ident,)? = $value:ident): $kind:ident $part:ident,)*) => {
        /// A record without its group id. A tombstone has no value.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Entry {
            $(
                #[doc = concat!("`", stringify!($value), "`")]
                $variant($(entries!(@type $name),)? Option<$value>),
            )*
        }

        impl Entry {
            /// Its key.
            pub fn key(&self) -> Key {
                match self {
                    $(Self::$variant($($name,)? _) => Key {
                        kind: Kind::$kind,
                        part: Part::$part,
                        name: entries!(@option $($name.clone())?),
                    },)*
                }
            }

            /// True without a value.
            pub fn is_tombstone(&self) -> bool {
                match self {
                    $(Self::$variant(.., value) => value.is_none(),)*
                }
            }

            /// The tombstone of a key; `None` if its kind has no such part.
            pub fn tombstone(key: &Key) -> Option<Self> {
                match (key.kind, key.part) {
                    $((Kind::$kind, Part::$part) => {
                        $(let $name = key.name.clone()?;)?
                        Some(Self::$variant($($name,)? None))
                    })*
                    _ => None,
                }
            }

            /// Key and value in the log.
            pub fn encode(&self, group: &Arc<str>) -> Result<(Bytes, Option<Bytes>), EncodeError> {
                match self {
                    $(Self::$variant($($name,)? value) => Ok((
                        encode_key($value::KEY, &[group $(, $name)?])?,
                        value.as_ref().map(encode_value).transpose()?,
                    )),)*
                }
            }

            /// The group id and the record; `None` for a record of another type.
            pub fn decode(
                key: Bytes,
                value: Option<Bytes>,
            ) -> Result<Option<(Arc<str>, Self)>, DecodeError> {
                let mut key = Reader::new(key);
                let record_type = Some(key.i16()?);
                $(if record_type == $value::KEY {
                    let group = decode_name(&mut key)?;
                    $(let $name = decode_name(&mut key)?;)?
                    let value = value.map(decode_value).transpose()?;
                    return Ok(Some((group, Self::$variant($($name,)? value))));
                })*
                Ok(None)
            }
        }
    };
    (@type $name:ident) => { Arc<str> };
    (@option) => { None };
    (@option $name:expr) => { Some($name) };
}

entries! {
    ConsumerGroup(= ConsumerGroupMetadataValue): Consumer Group,
    ConsumerPartitions(= ConsumerGroupPartitionMetadataValue): Consumer Topics,
    ConsumerMember(member, = ConsumerGroupMemberMetadataValue): Consumer Member,
    ConsumerTargetEpoch(= ConsumerGroupTargetAssignmentMetadataValue): Consumer TargetEpoch,
    ConsumerTarget(member, = ConsumerGroupTargetAssignmentMemberValue): Consumer Target,
    ConsumerCurrent(member, = ConsumerGroupCurrentMemberAssignmentValue): Consumer Current,
    ConsumerRegex(regex, = ConsumerGroupRegularExpressionValue): Consumer Regex,

    ShareGroup(= ShareGroupMetadataValue): Share Group,
    ShareMember(member, = ShareGroupMemberMetadataValue): Share Member,
    ShareTargetEpoch(= ShareGroupTargetAssignmentMetadataValue): Share TargetEpoch,
    ShareTarget(member, = ShareGroupTargetAssignmentMemberValue): Share Target,
    ShareCurrent(member, = ShareGroupCurrentMemberAssignmentValue): Share Current,
    SharePartitions(= ShareGroupStatePartitionMetadataValue): Share Topics,

    StreamsGroup(= StreamsGroupMetadataValue): Streams Group,
    StreamsMember(member, = StreamsGroupMemberMetadataValue): Streams Member,
    StreamsTargetEpoch(= StreamsGroupTargetAssignmentMetadataValue): Streams TargetEpoch,
    StreamsTarget(member, = StreamsGroupTargetAssignmentMemberValue): Streams Target,
    StreamsCurrent(member, = StreamsGroupCurrentMemberAssignmentValue): Streams Current,
    StreamsTopology(= StreamsGroupTopologyValue): Streams Topics,
}

impl Entry {
    /// The records that remove a member. Kafka cannot load them in another order.
    pub(crate) fn member_tombstones(kind: Kind, id: &Arc<str>) -> impl Iterator<Item = Self> {
        let parts = [Part::Current, Part::Target, Part::Member].into_iter();
        parts.filter_map(move |part| Self::tombstone(&Key { kind, part, name: Some(id.clone()) }))
    }

    pub(crate) fn target_epoch(kind: Kind, assignment_epoch: i32, timestamp: Timestamp) -> Self {
        let assignment_timestamp = timestamp.0.max(0);
        macro_rules! value {
            ($value:ident) => {
                Some($value { assignment_epoch, assignment_timestamp, ..Default::default() })
            };
        }
        match kind {
            Kind::Share => Self::ShareTargetEpoch(value!(ShareGroupTargetAssignmentMetadataValue)),
            Kind::Streams => {
                Self::StreamsTargetEpoch(value!(StreamsGroupTargetAssignmentMetadataValue))
            }
            Kind::Consumer | Kind::Classic => {
                Self::ConsumerTargetEpoch(value!(ConsumerGroupTargetAssignmentMetadataValue))
            }
        }
    }
}

fn encode_key(record_type: Option<i16>, names: &[&Arc<str>]) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.put(&record_type.unwrap_or_default().to_be_bytes());
    for name in names {
        Str::from(*name).write(&mut writer, 0, false)?;
    }
    Ok(writer.into_bytes())
}

fn decode_name(key: &mut Reader) -> Result<Arc<str>, DecodeError> {
    Ok(Arc::from(&Str::read(key, 0, false)?))
}

/// All values have the version 0.
fn encode_value<M: Message>(value: &M) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.put(&0_i16.to_be_bytes());
    value.encode(&mut writer, 0)?;
    Ok(writer.into_bytes())
}

fn decode_value<M: Message>(value: Bytes) -> Result<M, DecodeError> {
    let mut reader = Reader::new(value);
    let version = reader.i16()?;
    M::decode(&mut reader, version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_have_kafkas_layout() {
        let value = ConsumerGroupMetadataValue { epoch: 7, ..Default::default() };
        let cases = [
            (
                Entry::ConsumerGroup(Some(value)),
                &b"\0\x03\0\x01g"[..],
                Some(&b"\0\0\0\0\0\x07\0"[..]),
            ),
            (Entry::StreamsCurrent("m".into(), None), b"\0\x16\0\x01g\0\x01m", None),
        ];
        for (entry, key, value) in cases {
            let (key, value) = (Bytes::from_static(key), value.map(Bytes::from_static));
            assert_eq!(entry.encode(&"g".into()), Ok((key.clone(), value.clone())));
            assert_eq!(Entry::tombstone(&entry.key()).unwrap().key(), entry.key());
            assert_eq!(Entry::decode(key, value), Ok(Some(("g".into(), entry))));
        }
        assert_eq!(Entry::decode(Bytes::from_static(b"\0\x63"), None), Ok(None));
    }
}
