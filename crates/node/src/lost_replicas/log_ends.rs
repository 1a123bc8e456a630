//! Asks the replicas of partitions without a leader where their logs end.

use std::sync::Arc;

use bytes::Bytes;
use ottla_broker::other_replicas::{DEBUGGING_REPLICA, EPOCHS_TAG, KEPT_TAG, TORN_TAG};
use ottla_broker::{BrokerParts, other_replicas};
use ottla_network::client::{CallError, NodeClient};
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_records::batch::batches;
use ottla_storage::log::epochs::Epochs;
use ottla_types::{LeaderEpoch, Offset, SortedMap, TopicPartition};

use super::ranking::LogEnd;

/// The timestamp that stands for the end of a log.
const LATEST: i64 = -1;
/// The last version of Fetch with topic names.
const FETCH_VERSION: i16 = 12;
/// Maximum size of a response with last batches, unless the first one is larger.
const FETCH_BYTES: i32 = 4 << 20;
/// Maximum number of partitions in one request.
const AT_ONCE: usize = 2_000;

/// Asks for the end of one log.
pub struct Question {
    pub name: TopicPartition,
    /// The leader epoch, which has no leader. A replica that knows this epoch no longer changes its log,
    /// and others respond with an error.
    pub epoch: LeaderEpoch,
    /// A log with a torn hole is to tell where that begins.
    pub accepts_torn: bool,
}

/// What a replica responds.
pub struct Answer {
    pub end: LogEnd,
    /// No power failure can have taken records since it was last in sync. Kafka and older versions of
    /// Ottla never say so. It is no part of `end`, because it must not rank logs.
    pub has_kept_unsynced: bool,
}

pub type LogEnds = SortedMap<TopicPartition, Answer>;

/// The ends of one broker's logs, without those for which it has no answer now.
pub async fn ask(mut client: NodeClient, questions: Vec<Question>) -> LogEnds {
    let mut all = LogEnds::new();
    for some in questions.chunks(AT_ONCE) {
        let Ok(ends) = ask_some(&mut client, some).await else { break };
        all.extend(ends);
    }
    all
}

/// The same for this broker.
pub fn own(parts: &BrokerParts, questions: Vec<Question>) -> LogEnds {
    let end = |Question { name, epoch: current, accepts_torn }| {
        let partition = parts.partitions.get(&name.topic, name.partition).ok()?;
        let before_hole = || other_replicas::end_before_torn(&partition).filter(|_| accepts_torn);
        let found = partition.compared_end(current).or_else(before_hole)?;
        let epoch = found.leader_epoch.filter(|epoch| (0..current.0).contains(&epoch.0));
        let last = other_replicas::last_epochs(&partition);
        let has_kept_unsynced = parts.log_store.has_kept_unsynced_records(&name);
        Some((
            name,
            Answer { end: LogEnd { offset: found.offset, epoch, last }, has_kept_unsynced },
        ))
    };
    questions.into_iter().filter_map(end).collect()
}

async fn ask_some(client: &mut NodeClient, questions: &[Question]) -> Result<LogEnds, CallError> {
    let mut ends = list_offsets(client, questions).await?;
    // Kafka and older versions of Ottla return the partition's epoch instead of that of the log.
    let is_untold = |Question { name, epoch, .. }: &&Question| {
        ends.get(name).is_some_and(|Answer { end, .. }| {
            end.epoch == Some(*epoch) && end.offset > Offset::ZERO
        })
    };
    let mut untold: Vec<_> = questions.iter().filter(is_untold).collect();
    while !untold.is_empty() {
        let epochs = last_epochs(client, &untold, &ends).await?;
        if epochs.is_empty() {
            break;
        }
        // The others may not have fitted into the response.
        untold.retain(|question| !epochs.contains_key(&question.name));
        for (name, epoch) in epochs {
            ends.entry(name).and_modify(|answer| answer.end.epoch = Some(epoch));
        }
    }
    for Question { name, epoch: current, .. } in questions {
        if let Some(Answer { end, .. }) = ends.get_mut(name) {
            // No checksum covers the epoch of a batch, and nobody has led in the current one.
            end.epoch = end.epoch.filter(|epoch| (0..current.0).contains(&epoch.0));
        }
    }
    Ok(ends)
}

async fn list_offsets(
    client: &mut NodeClient,
    questions: &[Question],
) -> Result<LogEnds, CallError> {
    let field = |tag| RawTaggedField { tag, data: Bytes::new() };
    let partition = |Question { name, epoch, accepts_torn }: &Question| ListOffsetsPartition {
        partition_index: name.partition,
        current_leader_epoch: epoch.0,
        timestamp: LATEST,
        unknown_tagged_fields: match accepts_torn {
            true => vec![field(EPOCHS_TAG), field(TORN_TAG), field(KEPT_TAG)],
            false => vec![field(EPOCHS_TAG), field(KEPT_TAG)],
        },
        ..Default::default()
    };
    let topics =
        questions.chunk_by(|a, b| a.name.topic == b.name.topic).map(|same| ListOffsetsTopic {
            name: (&same[0].name.topic).into(),
            partitions: same.iter().map(partition).collect(),
            ..Default::default()
        });
    let (replica_id, topics) = (DEBUGGING_REPLICA, topics.collect());
    let request = ListOffsetsRequest { replica_id, topics, ..Default::default() };
    let response: ListOffsetsResponse = client.call(None, &request).await?;
    let mut ends = LogEnds::new();
    for topic in &response.topics {
        let name: Arc<str> = Arc::from(&topic.name);
        for listed in topic.partitions.iter().filter(|listed| listed.error_code == 0) {
            let (offset, epoch) = (Offset(listed.offset), Some(LeaderEpoch(listed.leader_epoch)));
            let name = TopicPartition::new(Arc::clone(&name), listed.partition_index);
            let field = listed.unknown_tagged_fields.iter().find(|it| it.tag == EPOCHS_TAG);
            let last = field.and_then(|it| Epochs::decode(str::from_utf8(&it.data).ok()?).ok());
            let end = LogEnd { offset, epoch, last: last.unwrap_or_default() };
            let has_kept_unsynced =
                listed.unknown_tagged_fields.iter().any(|it| it.tag == KEPT_TAG);
            ends.insert(name, Answer { end, has_kept_unsynced });
        }
    }
    Ok(ends)
}

/// The epochs of the last batches that one response has. A batch can be deleted or damaged, and
/// Kafka returns none above its high watermark.
async fn last_epochs(
    client: &mut NodeClient,
    questions: &[&Question],
    ends: &LogEnds,
) -> Result<SortedMap<TopicPartition, LeaderEpoch>, CallError> {
    let partition = |Question { name, epoch, .. }: &&Question| FetchPartition {
        partition: name.partition,
        current_leader_epoch: epoch.0,
        fetch_offset: ends.get(name).map_or(0, |answer| answer.end.offset.0 - 1),
        partition_max_bytes: FETCH_BYTES,
        ..Default::default()
    };
    let topics = questions.chunk_by(|a, b| a.name.topic == b.name.topic).map(|same| FetchTopic {
        topic: (&same[0].name.topic).into(),
        partitions: same.iter().map(partition).collect(),
        ..Default::default()
    });
    let (replica_id, topics) = (DEBUGGING_REPLICA, topics.collect());
    let request = FetchRequest { replica_id, topics, max_bytes: FETCH_BYTES, ..Default::default() };
    let response: FetchResponse = client.call(Some(FETCH_VERSION), &request).await?;
    let mut epochs = SortedMap::new();
    for topic in &response.responses {
        for fetched in &topic.partitions {
            let name = TopicPartition::new(Arc::<str>::from(&topic.topic), fetched.partition_index);
            let records = fetched.records.as_ref().and_then(|records| records.bytes());
            if let Some(last) = records.and_then(|records| batches(records).next()?.ok())
                && questions.iter().any(|asked| asked.name == name)
            {
                epochs.insert(name, last.header().leader_epoch);
            }
        }
    }
    Ok(epochs)
}
