//! The response to a Fetch.

use std::io;
use std::sync::Arc;

use ottla_broker::fetch_sessions::session::{PartitionKey, PartitionStatus, TopicKey};
use ottla_broker::reset::gaps::gap_batch;
use ottla_partition::waiters::Isolation;
use ottla_partition::{LogOffsetSnapshot, Readable};
use ottla_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use ottla_protocol::{ErrorCode, Records, Region, RegionFile, Str};
use ottla_storage::log::files::Lease;
use ottla_storage::log::{FileSlice, LeasedSlice};
use ottla_system::sys::page_cache;
use ottla_types::BrokerId;

use crate::RequestContext;
use crate::leader_hint::{leader_of, nodes};

/// First version that knows KAFKA_STORAGE_ERROR.
const KNOWS_STORAGE_ERROR: i16 = 6;
/// First version with the current leader (KIP-951).
const TELLS_LEADER: i16 = 16;

/// The response for one partition.
#[derive(Debug)]
pub struct PartitionAnswer {
    key: PartitionKey,
    data: PartitionData,
}

/// The response for a partition that cannot be read.
pub fn failed(key: &PartitionKey, error: ErrorCode) -> PartitionAnswer {
    let mut answer = unknown(key, error);
    answer.data.aborted_transactions = None;
    answer
}

/// The response for a partition that the cluster does not have. Its list of transactions is empty,
/// whereas Kafka returns null with other errors.
pub fn unknown(key: &PartitionKey, error: ErrorCode) -> PartitionAnswer {
    let data = PartitionData {
        partition_index: key.partition,
        error_code: error.code(),
        high_watermark: -1,
        records: Some(Records::default()),
        ..Default::default()
    };
    PartitionAnswer { key: key.clone(), data }
}

/// The response for a partition that was read, and what a session needs to know about it.
pub fn read(
    key: &PartitionKey,
    readable: Readable,
    isolation: Isolation,
) -> (PartitionStatus, PartitionAnswer) {
    let Readable { offsets, slice, aborted, diverging, undrained, .. } = readable;
    let bytes = slice.as_ref().map_or(0, |slice| slice.len());
    // As in Kafka, there is no list of transactions if the first batch did not fit.
    let has_transactions = isolation == Isolation::LastStable
        && diverging.is_none()
        && !(slice.is_some() && bytes == 0);
    let regions = slice.map_or_default(|slice| {
        slice.regions.into_iter().map(FileSlice::into_lease).map(region).collect()
    });
    let found = PartitionStatus {
        bytes,
        undrained,
        high_watermark: offsets.high_watermark,
        log_start: offsets.log_start,
        error: false,
        redirects: diverging.is_some(),
    };
    let aborted = aborted.into_iter().map(|aborted| AbortedTransaction {
        producer_id: aborted.producer_id.0,
        first_offset: aborted.first_offset.0,
        ..Default::default()
    });
    let data = PartitionData {
        partition_index: key.partition,
        high_watermark: offsets.high_watermark.0,
        last_stable_offset: offsets.last_stable.0,
        log_start_offset: offsets.log_start.0,
        aborted_transactions: has_transactions.then(|| aborted.collect()),
        diverging_epoch: diverging.map_or_else(EpochEndOffset::default, |(epoch, end)| {
            EpochEndOffset { epoch: epoch.0, end_offset: end.0, ..Default::default() }
        }),
        records: Some(Records::Regions(regions)),
        ..Default::default()
    };
    (found, PartitionAnswer { key: key.clone(), data })
}

/// Makes a response without records move its consumer past what a reset has deleted.
#[cold]
pub fn gap(
    found: PartitionStatus,
    mut answer: PartitionAnswer,
) -> (PartitionStatus, PartitionAnswer) {
    let batch = gap_batch(found.log_start);
    let found = PartitionStatus { bytes: batch.len(), ..found };
    answer.data.records = Some(Records::Bytes(batch));
    (found, answer)
}

/// The response to a consumer that should read another replica (KIP-392).
pub fn elsewhere(
    key: &PartitionKey,
    offsets: &LogOffsetSnapshot,
    replica: BrokerId,
) -> (PartitionStatus, PartitionAnswer) {
    let found = PartitionStatus {
        high_watermark: offsets.high_watermark,
        log_start: offsets.log_start,
        redirects: true,
        ..PartitionStatus::default()
    };
    let data = PartitionData {
        partition_index: key.partition,
        high_watermark: offsets.high_watermark.0,
        last_stable_offset: offsets.last_stable.0,
        log_start_offset: offsets.log_start.0,
        preferred_read_replica: replica.0,
        records: Some(Records::default()),
        ..Default::default()
    };
    (found, PartitionAnswer { key: key.clone(), data })
}

/// The whole response. Partitions keep their order; neighbours of the same topic are grouped.
pub fn response(
    context: &RequestContext<'_>,
    session_id: i32,
    answers: Vec<PartitionAnswer>,
) -> FetchResponse {
    let mut response = FetchResponse { session_id, ..Default::default() };
    let mut leaders = Vec::new();
    let mut last: Option<TopicKey> = None;
    for PartitionAnswer { key, mut data } in answers {
        if data.error_code != 0 {
            explain(context, &key, &mut data, &mut leaders);
        }
        if last.as_ref() != Some(&key.topic) {
            response.responses.push(topic_answer(&key.topic));
        }
        if let Some(topic) = response.responses.last_mut() {
            topic.partitions.push(data);
        }
        last = Some(key.topic);
    }
    if !leaders.is_empty() {
        let image = context.image();
        response.node_endpoints = nodes(&image, &context.connection.listener.name, leaders)
            .map(|node| NodeEndpoint {
                node_id: node.id.0,
                host: node.host.into(),
                port: i32::from(node.port),
                rack: node.rack.map(Str::from),
                ..Default::default()
            })
            .collect();
    }
    response
}

fn topic_answer(topic: &TopicKey) -> FetchableTopicResponse {
    // The first push would make room for four, which is too large for the allocator's quick lists.
    let empty = FetchableTopicResponse { partitions: Vec::with_capacity(1), ..Default::default() };
    match topic {
        TopicKey::Id(id) => FetchableTopicResponse { topic_id: *id, ..empty },
        TopicKey::Name(name) => FetchableTopicResponse { topic: name.into(), ..empty },
    }
}

/// Replaces an error code that the client's version does not know, and adds the current leader.
fn explain(
    context: &RequestContext<'_>,
    key: &PartitionKey,
    data: &mut PartitionData,
    leaders: &mut Vec<BrokerId>,
) {
    let error = ErrorCode::from_code(data.error_code);
    if error == Some(ErrorCode::KafkaStorageError) && context.api_version < KNOWS_STORAGE_ERROR {
        data.error_code = ErrorCode::NotLeaderOrFollower.code();
    }
    let moved =
        matches!(error, Some(ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch));
    if !moved || context.api_version < TELLS_LEADER {
        return;
    }
    let image = context.image();
    let name = match &key.topic {
        TopicKey::Id(id) => image.topic_by_id(*id).map(|topic| Arc::clone(&topic.name)),
        TopicKey::Name(name) => Some(Arc::clone(name)),
    };
    let Some(name) = name else { return };
    let hint = leader_of(&image, &name, key.partition);
    data.current_leader = LeaderIdAndEpoch {
        leader_id: hint.leader.0,
        leader_epoch: hint.epoch.0,
        ..Default::default()
    };
    leaders.push(hint.leader);
}

/// A log file, as codec and network layer use it. A response can wait for its client for long, so it
/// keeps no file open. If a segment is deleted meanwhile, the connection ends, as in Kafka.
#[derive(Debug)]
struct LogFile(Lease);

impl RegionFile for LogFile {
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.open()?.read_at(into, position)
    }

    fn try_read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.open()?.try_read_at(into, position)
    }

    fn is_in_memory(&self, position: u64, len: usize) -> bool {
        self.0.open().is_ok_and(|file| page_cache::is_in_memory(&*file, position, len))
    }

    fn load(&self, position: u64, len: usize) -> io::Result<()> {
        page_cache::load(&*self.0.open()?, position, len)
    }

    fn with_descriptor(
        &self,
        send: &dyn Fn(&std::fs::File) -> io::Result<usize>,
    ) -> Option<io::Result<usize>> {
        self.0.open().and_then(|file| file.descriptor().map(send).transpose()).transpose()
    }
}

/// A range of a log file, for a response.
pub fn region(slice: LeasedSlice) -> Region {
    Region { position: slice.position, len: slice.len, file: Arc::new(LogFile(slice.file)) }
}
