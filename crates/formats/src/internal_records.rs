//! Records of internal topics as JSON, for `kafka-dump-log` and `kafka-console-consumer`. `[P]`

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_protocol::catalogue::{Kind, RecordType};
use ottla_protocol::json::decode;
use ottla_protocol::messages::RECORD_TYPES;
use ottla_protocol::messages::consumer_protocol_assignment::ConsumerProtocolAssignment;
use ottla_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_protocol::messages::group_metadata_value::GroupMetadataValue;
use ottla_protocol::messages::k_raft_version_record::KRaftVersionRecord;
use ottla_protocol::messages::leader_change_message::LeaderChangeMessage;
use ottla_protocol::messages::snapshot_footer_record::SnapshotFooterRecord;
use ottla_protocol::messages::snapshot_header_record::SnapshotHeaderRecord;
use ottla_protocol::messages::transaction_log_value::TransactionLogValue;
use ottla_protocol::messages::voters_record::VotersRecord;
use ottla_protocol::{DecodeError, Message, Reader};
use ottla_records::control::{ControlType, EndTransactionMarker};
use ottla_records::record::Record;

use super::remote_log_metadata;

/// How keys and values are decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoder {
    /// Text or numbers, for keys and values.
    Plain(Plain, Plain),
    /// Records of `__consumer_offsets`.
    Groups,
    /// Records of `__transaction_state`.
    Transactions,
    /// Records of `__share_group_state`.
    ShareState,
    /// Records of the metadata log.
    Metadata,
    /// Records of `__remote_log_metadata`.
    RemoteLogMetadata,
}

/// The type of a plain key or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plain {
    Text,
    Number,
}

/// Names of the states of a transaction by number.
const TRANSACTION_STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

impl Plain {
    fn new(class: &str) -> Result<Self, String> {
        match class.rsplit('.').next().unwrap_or_default() {
            "" | "StringDecoder" => Ok(Self::Text),
            "IntegerDecoder" | "LongDecoder" => Ok(Self::Number),
            _ => Err(class.to_owned()),
        }
    }

    fn decode(self, bytes: &[u8]) -> Vec<u8> {
        let number = match (self, bytes) {
            (Self::Number, [a, b, c, d]) => i64::from(i32::from_be_bytes([*a, *b, *c, *d])),
            (Self::Number, bytes) if let Ok(bytes) = bytes.try_into() => i64::from_be_bytes(bytes),
            _ => return bytes.to_vec(),
        };
        number.to_string().into_bytes()
    }
}

impl Decoder {
    /// The decoder for Java classes by name; an empty name stands for text.
    ///
    /// # Errors
    /// The name of a class that is not supported.
    pub fn plain(key: &str, value: &str) -> Result<Self, String> {
        Ok(Self::Plain(Plain::new(key)?, Plain::new(value)?))
    }

    /// Key and value of a record as they are printed.
    pub fn decode(self, record: &Record<'_>) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
        let offset = record.offset.0;
        match self {
            Self::Plain(key, value) => (
                record.key.map(|bytes| key.decode(bytes)),
                record.value.map(|bytes| value.decode(bytes)),
            ),
            Self::Metadata => {
                let text = metadata(record.value.unwrap_or_default())
                    .unwrap_or_else(|error| format!("Error at {offset}, skipping. {error}"));
                (None, Some(text.into_bytes()))
            }
            Self::RemoteLogMetadata => {
                let text = remote_log_metadata::describe(record.value.unwrap_or_default())
                    .unwrap_or_else(|error| format!("Error at offset {offset}, skipping. {error}"));
                (None, Some(text.into_bytes()))
            }
            Self::Groups | Self::Transactions | Self::ShareState => match self.dumped(record) {
                Ok(Some((key, value))) => (Some(key.into_bytes()), Some(value.into_bytes())),
                Ok(None) => {
                    let kind = record.key.and_then(|key| key.first_chunk());
                    let kind = kind.map_or(-1, |kind| i16::from_be_bytes(*kind));
                    let text = format!("Unknown record type {kind} at offset {offset}, skipping.");
                    (Some(text.into_bytes()), None)
                }
                Err(error) => {
                    let text = format!("Error at offset {offset}, skipping. {error}");
                    (Some(text.into_bytes()), None)
                }
            },
        }
    }

    /// True for the records of this decoder's topic. Different topics use the same types.
    fn has(self, name: &str) -> bool {
        let is_share_state = name.starts_with("ShareSnapshot") || name.starts_with("ShareUpdate");
        match self {
            Self::Transactions => name.starts_with("TransactionLog"),
            Self::ShareState => is_share_state,
            _ => !name.starts_with("TransactionLog") && !is_share_state,
        }
    }

    /// Key and value as `kafka-dump-log` prints them; `None` if the type is unknown.
    fn dumped(self, record: &Record<'_>) -> Result<Option<(String, String)>, DecodeError> {
        let Some(found) = self.coordinator_record(record)? else { return Ok(None) };
        let CoordinatorRecord { kind, key, value } = found;
        let value = match value {
            None => "<DELETE>".to_owned(),
            Some((version, mut data)) => {
                if self == Self::Groups && kind == 2 {
                    let mut value = reader(record.value.unwrap_or_default());
                    value.i16()?;
                    data = with_members(data, value, version)?;
                }
                format!("{{\"version\":\"{version}\",\"data\":{data}}}")
            }
        };
        Ok(Some((format!("{{\"type\":\"{kind}\",\"data\":{key}}}"), value)))
    }

    /// The record as `kafka-console-consumer` prints it; `None` if its type is not one of these.
    pub fn formatted(
        self,
        record: &Record<'_>,
        types: &[i16],
    ) -> Result<Option<String>, DecodeError> {
        let Some(found) = self.coordinator_record(record)? else { return Ok(None) };
        let CoordinatorRecord { kind, key, value } = found;
        let value = value.map_or_else(
            || "null".to_owned(),
            |(version, data)| format!("{{\"version\":{version},\"data\":{data}}}"),
        );
        let text = format!("{{\"key\":{{\"type\":{kind},\"data\":{key}}},\"value\":{value}}}");
        Ok((types.is_empty() || types.contains(&kind)).then_some(text))
    }

    /// Decodes a record of a coordinator; `None` if its type is unknown.
    fn coordinator_record(
        self,
        record: &Record<'_>,
    ) -> Result<Option<CoordinatorRecord>, DecodeError> {
        let find = |kind: Kind, key: i16| {
            let mut all = RECORD_TYPES.iter();
            let fits = |entry: &&RecordType| entry.kind == kind && entry.key == Some(key);
            all.find(|entry| fits(entry) && self.has(entry.name)).map(|entry| entry.json)
        };
        let mut key = reader(record.key.unwrap_or_default());
        let kind = key.i16()?;
        let (Some(key_json), Some(value_json)) =
            (find(Kind::CoordinatorKey, kind), find(Kind::CoordinatorValue, kind))
        else {
            return Ok(None);
        };
        let key = key_json(&mut key, 0)?;
        let value = match record.value {
            None => None,
            Some(value) => {
                let mut value = reader(value);
                let version = value.i16()?;
                let copy = value.clone();
                let data = value_json(&mut value, version)?;
                let is_transaction = self == Self::Transactions && kind == 0;
                let data = if is_transaction { with_state(&data, copy, version)? } else { data };
                Some((version, data))
            }
        };
        Ok(Some(CoordinatorRecord { kind, key, value }))
    }
}

/// A record of a coordinator: its type, its key as JSON, and the version of the value with its JSON.
struct CoordinatorRecord {
    kind: i16,
    key: String,
    value: Option<(i16, String)>,
}

pub fn reader(bytes: &[u8]) -> Reader {
    Reader::new(Bytes::copy_from_slice(bytes))
}

/// Replaces the subscriptions and assignments of consumers by their contents.
fn with_members(mut json: String, mut value: Reader, version: i16) -> Result<String, DecodeError> {
    let group = GroupMetadataValue::decode(&mut value, version)?;
    if &*group.protocol_type != "consumer" {
        return Ok(json);
    }
    let versioned = |bytes: &Bytes| {
        let mut reader = Reader::new(bytes.clone());
        reader.i16().map(|version| (reader, version))
    };
    for member in &group.members {
        let subscription = versioned(&member.subscription).and_then(|(mut reader, version)| {
            decode::<ConsumerProtocolSubscription>(&mut reader, version)
        });
        let assignment = versioned(&member.assignment).and_then(|(mut reader, version)| {
            decode::<ConsumerProtocolAssignment>(&mut reader, version)
        });
        for (name, bytes, contents) in [
            ("subscription", &member.subscription, subscription),
            ("assignment", &member.assignment, assignment),
        ] {
            // What cannot be decoded stays as it is.
            if let Ok(contents) = contents {
                let encoded = format!("\"{name}\":\"{}\"", STANDARD.encode(bytes));
                json = json.replacen(&encoded, &format!("\"{name}\":{contents}"), 1);
            }
        }
    }
    Ok(json)
}

pub fn transaction_state(state: i8) -> String {
    let name = usize::try_from(state).ok().and_then(|state| TRANSACTION_STATES.get(state));
    name.map_or_else(|| state.to_string(), |name| (*name).to_owned())
}

/// Replaces the number of a transaction's state by its name.
fn with_state(json: &str, mut value: Reader, version: i16) -> Result<String, DecodeError> {
    let state = TransactionLogValue::decode(&mut value, version)?.transaction_status;
    let name = transaction_state(state);
    let number = format!("\"transactionStatus\":{state}");
    Ok(json.replacen(&number, &format!("\"transactionStatus\":\"{name}\""), 1))
}

/// Returns the type, version and data of a metadata record, which follow a frame version.
pub(super) fn unframe(value: &[u8]) -> Result<(u32, u32, Reader), String> {
    let mut reader = reader(value);
    let mut number = || reader.unsigned_varint().map_err(|error| error.to_string());
    let (frame, kind, version) = (number()?, number()?, number()?);
    if frame != 1 {
        return Err(format!("Could not deserialize metadata record with frame version {frame}."));
    }
    Ok((kind, version, reader))
}

/// A record of the metadata log.
fn metadata(value: &[u8]) -> Result<String, String> {
    let (kind, version, mut reader) = unframe(value)?;
    let entry = RECORD_TYPES.iter().find(|entry| {
        entry.kind == Kind::Metadata
            && entry.key.map(i64::from) == Some(kind.into())
            && !entry.name.starts_with("Remote")
    });
    let json = entry.map(|entry| (entry.name, entry.json));
    let (name, json) = json.ok_or_else(|| format!("Unknown metadata id {kind}"))?;
    let data = json(&mut reader, i16::try_from(version).unwrap_or(-1));
    let data = data.map_err(|error| error.to_string())?;
    Ok(format!("{{\"type\":\"{}\",\"version\":{version},\"data\":{data}}}", constant(name)))
}

/// `PartitionRecord` to `PARTITION_RECORD`.
fn constant(name: &str) -> String {
    let mut constant = String::new();
    for c in name.chars() {
        if c.is_uppercase() && !constant.is_empty() {
            constant.push('_');
        }
        constant.push(c.to_ascii_uppercase());
    }
    constant
}

/// The contents of a control record.
pub fn control_record(record: &Record<'_>) -> String {
    let kind = record.key.and_then(ControlType::from_key);
    match kind {
        Some(ControlType::Commit | ControlType::Abort) => {
            let marker = EndTransactionMarker::from_record(record);
            let epoch = marker.map_or(-1, |marker| marker.coordinator_epoch);
            let name =
                if marker.is_some_and(|marker| marker.committed) { "COMMIT" } else { "ABORT" };
            format!("endTxnMarker: {name} coordinatorEpoch: {epoch}")
        }
        Some(ControlType::LeaderChange) => {
            described::<LeaderChangeMessage>("LeaderChange:", record)
        }
        Some(ControlType::SnapshotHeader) => {
            described::<SnapshotHeaderRecord>("SnapshotHeader", record)
        }
        Some(ControlType::SnapshotFooter) => {
            described::<SnapshotFooterRecord>("SnapshotFooter", record)
        }
        Some(ControlType::KRaftVersion) => described::<KRaftVersionRecord>("KRaftVersion", record),
        Some(ControlType::KRaftVoters) => described::<VotersRecord>("KRaftVoters", record),
        Some(ControlType::Unknown(id)) => format!("controlType: UNKNOWN({id})"),
        None => "controlType: UNKNOWN(-1)".to_owned(),
    }
}

/// A control record as JSON. Its first field is its version.
fn described<M: Message + ottla_protocol::json::Json>(name: &str, record: &Record<'_>) -> String {
    let bytes = record.value.unwrap_or_default();
    let version = bytes.first_chunk().map_or(0, |version| i16::from_be_bytes(*version));
    match decode::<M>(&mut reader(bytes), version.clamp(*M::VERSIONS.start(), *M::VERSIONS.end())) {
        Ok(json) => format!("{name} {json}"),
        Err(error) => format!("{name} {error}"),
    }
}
