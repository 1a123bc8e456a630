//! The response to a Produce.

use std::sync::Arc;

use ottla_partition::{Acks, Appended, LeaderOffset, Partition, Syncing};
use ottla_protocol::apis::Api;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    ProduceResponse, TopicProduceResponse,
};
use ottla_protocol::{ApiError, EncodeError, ErrorCode, Field as _, Str, Writer};
use ottla_records::append_plan::{RecordProblem, RecordProblemKind, RefusedRecords};
use ottla_records::compression::Codec;
use ottla_records::record::RecordOutline;
use ottla_types::{BrokerId, Offset, Timestamp, TopicId, TopicPartition, uuid_text};

use super::BY_TOPIC_ID;
use crate::RequestContext;
use crate::leader_hint::{leader_of, nodes};

/// First version with the log start offset.
const TELLS_LOG_START: i16 = 5;
/// First version that explains errors (KIP-467).
const TELLS_REASONS: i16 = 8;
/// First version with the current leader (KIP-951).
const TELLS_LEADER: i16 = 10;

/// The partitions of one topic, as named in the request.
#[derive(Debug)]
pub struct TopicOutcomes {
    topic: TopicProduceData,
    resolved: Option<Arc<str>>,
    /// In the order of the request.
    pub partitions: Vec<PartOutcome>,
}

/// The result of one partition's batch.
#[derive(Debug)]
pub struct PartOutcome {
    /// The partition's index.
    pub partition: i32,
    /// `None` if the append succeeded.
    pub error: ErrorCode,
    /// The partition's log start offset; -1 if the client does not need it.
    pub log_start: Offset,
    /// What a produce with acks=all still waits for.
    pub pending: Option<(Arc<Partition>, LeaderOffset)>,
    /// A sync that the response waits for.
    pub syncing: Option<Syncing>,
    base_offset: Offset,
    log_append_time: Timestamp,
    record_errors: Vec<BatchIndexAndErrorMessage>,
    message: Option<Str>,
}

impl TopicOutcomes {
    /// The results of one topic. `resolved` is its name, if known.
    pub fn new(
        topic: &TopicProduceData,
        resolved: Option<Arc<str>>,
        partitions: Vec<PartOutcome>,
    ) -> Self {
        // Only its name is kept, not the records.
        let named = TopicProduceData {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            ..Default::default()
        };
        Self { topic: named, resolved, partitions }
    }

    /// Copies what refers to the request's frame, so that the frame can be freed.
    pub fn detach(&mut self) {
        self.topic.name = self.topic.name.as_str().into();
    }

    /// The topic's name or id for log lines.
    pub fn shown(&self) -> String {
        match &self.resolved {
            Some(name) => name.to_string(),
            None if self.topic.topic_id == TopicId::nil() => self.topic.name.to_string(),
            None => uuid_text(self.topic.topic_id),
        }
    }
}

impl PartOutcome {
    /// A result without an append.
    pub fn failed(part: &PartitionProduceData, error: ErrorCode) -> Self {
        Self::of(part.index, error)
    }

    fn of(partition: i32, error: ErrorCode) -> Self {
        Self {
            partition,
            error,
            log_start: Offset::NONE,
            pending: None,
            syncing: None,
            base_offset: Offset::NONE,
            log_append_time: Timestamp::NONE,
            record_errors: Vec::new(),
            message: None,
        }
    }

    /// Changes the result to an error, because the records may be lost.
    pub fn fail(&mut self, error: ErrorCode) {
        *self = Self::of(self.partition, error);
    }

    /// True while the response must wait for this partition.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some() || self.syncing.is_some()
    }

    /// The result of an append, or of a duplicate. With [`Acks::All`], the response waits until the
    /// batch is committed.
    pub fn appended(
        part: &PartitionProduceData,
        partition: &Arc<Partition>,
        appended: Appended,
        acks: Acks,
    ) -> Self {
        let info = &appended.info;
        let waits = acks == Acks::All && !appended.committed;
        Self {
            log_start: info.log_start_offset,
            base_offset: info.first_offset,
            log_append_time: info.log_append_time,
            pending: waits.then(|| (Arc::clone(partition), appended.required)),
            syncing: appended.syncing,
            ..Self::failed(part, ErrorCode::None)
        }
    }

    /// The result if the whole request is refused, or the batch's transaction may not write to the
    /// partition.
    pub fn refused(part: &PartitionProduceData, error: &ApiError) -> Self {
        Self { message: error.message.as_deref().map(Str::from), ..Self::failed(part, error.code) }
    }

    /// What is wrong with the first invalid record.
    pub fn first_problem(&self) -> Option<&str> {
        self.record_errors.first()?.batch_index_error_message.as_deref()
    }

    /// Adds the invalid records and Kafka's error messages.
    pub fn explain(&mut self, refused: &RefusedRecords, partition: &TopicPartition, codec: Codec) {
        let texts = refused.first.iter().map(|problem| problem_text(problem, partition, codec));
        let texts = texts.collect::<Vec<_>>();
        let message = if refused.about_time {
            "One or more records have been rejected due to invalid timestamp".to_owned()
        } else {
            let first = refused.first.iter().zip(&texts).take(3).map(|(problem, text)| {
                format!("RecordError(batchIndex={}, message='{text}')", problem.batch_index)
            });
            format!(
                "One or more records have been rejected due to {} record errors in total, and only \
                 showing the first three errors at most: [{}]",
                refused.count,
                first.collect::<Vec<_>>().join(", ")
            )
        };
        self.message = Some(message.into());
        self.record_errors = refused
            .first
            .iter()
            .zip(texts)
            .map(|(problem, text)| BatchIndexAndErrorMessage {
                batch_index: problem.batch_index,
                batch_index_error_message: Some(text.into()),
                ..Default::default()
            })
            .collect();
    }
}

fn problem_text(problem: &RecordProblem, partition: &TopicPartition, codec: Codec) -> String {
    let RecordOutline { offset_delta, timestamp, key_len, value_len } = problem.record;
    match problem.kind {
        RecordProblemKind::MissingKey => format!(
            "Compacted topic cannot accept message without key in topic partition {partition}"
        ),
        RecordProblemKind::TimestampOutOfRange { earliest, latest } => format!(
            "Timestamp {timestamp} of message with offset {offset_delta} is out of range. \
             The timestamp should be within [{earliest}, {latest}]"
        ),
        RecordProblemKind::AppendTimeFromProducer => {
            // Kafka's classes for records with and without their fields.
            let (class, null_len) = match codec {
                Codec::None => ("DefaultRecord", 0),
                _ => ("PartialDefaultRecord", -1),
            };
            let (key_len, value_len) = (key_len.max(null_len), value_len.max(null_len));
            format!(
                "Invalid timestamp type in message {class}(offset={offset_delta}, \
                 timestamp={timestamp}, key={key_len} bytes, value={value_len} bytes). \
                 Producer should not set timestamp type to LogAppendTime."
            )
        }
    }
}

/// The response to acks 1 and -1.
pub fn response(context: &RequestContext<'_>, topics: Vec<TopicOutcomes>) -> ProduceResponse {
    let mut leaders = Vec::new();
    let responses = topics
        .into_iter()
        .map(|topic| TopicProduceResponse {
            name: topic.topic.name.clone(),
            topic_id: topic.topic.topic_id,
            partition_responses: topic
                .partitions
                .into_iter()
                .map(|part| part_answer(context, topic.resolved.as_deref(), part, &mut leaders))
                .collect(),
            ..Default::default()
        })
        .collect();
    let node_endpoints = if leaders.is_empty() {
        Vec::new()
    } else {
        let image = context.image();
        nodes(&image, &context.connection.listener.name, leaders)
            .map(|node| NodeEndpoint {
                node_id: node.id.0,
                host: node.host.into(),
                port: i32::from(node.port),
                rack: node.rack.map(Str::from),
                ..Default::default()
            })
            .collect()
    };
    ProduceResponse { responses, node_endpoints, ..Default::default() }
}

/// Encodes what [`response`] would return for one partition without an error, and no throttle time.
pub fn put_success(
    writer: &mut Writer,
    version: i16,
    topic: &TopicProduceData,
    part: &PartOutcome,
) -> Result<(), EncodeError> {
    let flexible = Api::Produce.is_flexible(version);
    let no_tags: &[u8] = if flexible { &[0] } else { &[] };
    writer.put_length(Some(1), flexible, true)?;
    match version {
        BY_TOPIC_ID.. => topic.topic_id.write(writer, version, flexible)?,
        _ => topic.name.write(writer, version, flexible)?,
    }
    writer.put_length(Some(1), flexible, true)?;
    writer.put(&part.partition.to_be_bytes());
    writer.put(&part.error.code().to_be_bytes());
    writer.put(&part.base_offset.0.to_be_bytes());
    writer.put(&part.log_append_time.0.to_be_bytes());
    if version >= TELLS_LOG_START {
        writer.put(&part.log_start.0.to_be_bytes());
    }
    if version >= TELLS_REASONS {
        writer.put_length(Some(0), flexible, true)?;
        writer.put_length(None, flexible, false)?;
    }
    let throttle_time = &0_i32.to_be_bytes();
    [no_tags, no_tags, throttle_time, no_tags].into_iter().for_each(|bytes| writer.put(bytes));
    Ok(())
}

fn part_answer(
    context: &RequestContext<'_>,
    topic: Option<&str>,
    part: PartOutcome,
    leaders: &mut Vec<BrokerId>,
) -> PartitionProduceResponse {
    let mut current_leader = LeaderIdAndEpoch::default();
    if part.error == ErrorCode::NotLeaderOrFollower
        && context.api_version >= TELLS_LEADER
        && let Some(topic) = topic
    {
        let hint = leader_of(&context.image(), topic, part.partition);
        current_leader.leader_id = hint.leader.0;
        current_leader.leader_epoch = hint.epoch.0;
        leaders.push(hint.leader);
    }
    PartitionProduceResponse {
        index: part.partition,
        error_code: part.error.code(),
        base_offset: part.base_offset.0,
        log_append_time_ms: part.log_append_time.0,
        log_start_offset: part.log_start.0,
        record_errors: part.record_errors,
        error_message: part.message,
        current_leader,
        ..Default::default()
    }
}
