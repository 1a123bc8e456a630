//! The formatters for internal topics that Kafka 4 has removed. `[P]`
//!
//! Their successors print JSON, so a script that names an old class needs the old text: the key, `::`,
//! and the value as Scala prints it. Members and partitions keep their stored order, not that of
//! Scala's hashes.

use std::fmt::Display;

use ottla_formats::internal_records::{reader, transaction_state};
use ottla_protocol::messages::group_metadata_key::GroupMetadataKey;
use ottla_protocol::messages::group_metadata_value::{GroupMetadataValue, MemberMetadata};
use ottla_protocol::messages::offset_commit_key::OffsetCommitKey;
use ottla_protocol::messages::offset_commit_value::OffsetCommitValue;
use ottla_protocol::messages::transaction_log_key::TransactionLogKey;
use ottla_protocol::messages::transaction_log_value::TransactionLogValue;
use ottla_protocol::{DecodeError, Message};
use ottla_records::record::Record;

#[derive(Clone, Copy, Debug)]
pub enum Kafka3Formatter {
    Offsets,
    Groups,
    Transactions,
}

impl Kafka3Formatter {
    /// By the name of a class without its package.
    pub fn named(class: &str) -> Option<Self> {
        match class {
            "GroupMetadataManager$OffsetsMessageFormatter" => Some(Self::Offsets),
            "GroupMetadataManager$GroupMetadataMessageFormatter" => Some(Self::Groups),
            "TransactionLog$TransactionLogMessageFormatter" => Some(Self::Transactions),
            _ => None,
        }
    }

    /// The record's line; empty if it is of a type that this formatter leaves out.
    pub fn line(self, record: &Record<'_>) -> Result<String, DecodeError> {
        let Some(mut key) = record.key.map(reader) else { return Ok(String::new()) };
        match (self, key.i16()?) {
            (Self::Offsets, 0 | 1) => {
                let key = OffsetCommitKey::decode(&mut key, 0)?;
                let name = format!("[{},{},{}]", &*key.group, &*key.topic, key.partition);
                line(&name, record, offset)
            }
            (Self::Groups, 2) => {
                let id = GroupMetadataKey::decode(&mut key, 0)?.group;
                line(&id, record, |value| group(&id, value))
            }
            (Self::Transactions, 0) => {
                let id = TransactionLogKey::decode(&mut key, 0)?.transactional_id;
                line(&id, record, |value| transaction(&id, value))
            }
            (Self::Transactions, kind) => Ok(format!("unknown::version={kind}\n")),
            _ => Ok(String::new()),
        }
    }
}

fn line<M: Message>(
    key: &str,
    record: &Record<'_>,
    describe: impl Fn(&M) -> String,
) -> Result<String, DecodeError> {
    let Some(mut value) = record.value.map(reader) else { return Ok(format!("{key}::NULL\n")) };
    let version = value.i16()?;
    Ok(format!("{key}::{}\n", describe(&M::decode(&mut value, version)?)))
}

fn scala_option(value: Option<impl Display>) -> String {
    value.map_or_else(|| "None".to_owned(), |value| format!("Some({value})"))
}

fn offset(value: &OffsetCommitValue) -> String {
    let epoch = match value.leader_epoch {
        -1 => "Optional.empty".to_owned(),
        epoch => format!("Optional[{epoch}]"),
    };
    format!(
        "OffsetAndMetadata(offset={}, leaderEpoch={epoch}, metadata={}, commitTimestamp={}, \
         expireTimestamp={})",
        value.offset,
        &*value.metadata,
        value.commit_timestamp,
        scala_option(Some(value.expire_timestamp).filter(|time| *time != -1)),
    )
}

fn group(id: &str, value: &GroupMetadataValue) -> String {
    let protocol = value.protocol.as_deref().unwrap_or("null");
    let members: Vec<_> = value.members.iter().map(|it| member(it, protocol)).collect();
    format!(
        "GroupMetadata(groupId={id}, generation={}, protocolType={}, currentState={}, \
         members=HashMap({}))",
        value.generation,
        scala_option(Some(&*value.protocol_type).filter(|name| !name.is_empty())),
        if members.is_empty() { "Empty" } else { "Stable" },
        members.join(", "),
    )
}

fn member(member: &MemberMetadata, protocol: &str) -> String {
    let id = &*member.member_id;
    // Version 0 has only one timeout.
    let rebalance_timeout = match member.rebalance_timeout {
        -1 => member.session_timeout,
        timeout => timeout,
    };
    format!(
        "{id} -> MemberMetadata(memberId={id}, groupInstanceId={}, clientId={}, clientHost={}, \
         sessionTimeoutMs={}, rebalanceTimeoutMs={rebalance_timeout}, \
         supportedProtocols=List({protocol}))",
        scala_option(member.group_instance_id.as_deref()),
        &*member.client_id,
        &*member.client_host,
        member.session_timeout,
    )
}

fn transaction(id: &str, value: &TransactionLogValue) -> String {
    let mut partitions = Vec::new();
    for topic in value.transaction_partitions.iter().flatten() {
        let name = &*topic.topic;
        partitions.extend(topic.partition_ids.iter().map(|index| format!("{name}-{index}")));
    }
    format!(
        "TransactionMetadata(transactionalId={id}, producerId={}, producerEpoch={}, \
         txnTimeoutMs={}, state={}, pendingState=None, topicPartitions=HashSet({}), \
         txnStartTimestamp={}, txnLastUpdateTimestamp={})",
        value.producer_id,
        value.producer_epoch,
        value.transaction_timeout_ms,
        transaction_state(value.transaction_status),
        partitions.join(", "),
        value.transaction_start_timestamp_ms,
        value.transaction_last_update_timestamp_ms,
    )
}
