//! Chooses the partition of each record, and the batches of each request. `[P]`

use std::time::Duration;

use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, ProduceResponse};
use ottla_protocol::{ErrorCode, Records, Str};
use ottla_records::batch::HEADER_LEN;
use ottla_types::{ProducerEpoch, ProducerId, SortedMap, Timestamp};

use super::batch::{Sequence, max_size};
use super::queue::{Queue, Shared};
use super::{NewRecord, Outcome, Partitioner, ProducerSettings};
use crate::ClientError;
use crate::metadata::Metadata;

/// A request takes no further batch beyond this size, unless `max.request.size` was raised. Azure Event
/// Hubs rejects requests above 1,046,528 bytes, which is less than the default of that config.
const USUAL_REQUEST_BYTES: usize = 1_000_000;
/// A request needs at most this many bytes for each partition, in addition to its batch.
const PARTITION_OVERHEAD: usize = 16;

/// A request without a response.
#[derive(Debug)]
pub struct InFlight {
    id: u64,
    pub leader: i32,
    partitions: Vec<i32>,
    /// It gets so many times the request timeout.
    pub patience: u32,
}

/// Where a record went.
#[derive(Clone, Copy, Debug)]
pub struct Appended {
    pub partition: i32,
    /// A batch is now full.
    pub closed_batch: bool,
    /// The record is the first of its batch.
    pub opened_batch: bool,
}

/// The records of one topic that have no outcome yet.
#[derive(Debug)]
pub struct Sender<T> {
    topic: Str,
    shared: Shared<T>,
    /// By partition.
    queues: Vec<Queue<T>>,
    /// Number of requests in flight, by leader.
    in_flight: SortedMap<i32, usize>,
    last_request: u64,
    /// The partition of the next record that is not placed by its key.
    cursor: usize,
    /// The bytes that this partition has got since its turn began.
    cursor_bytes: usize,
    /// The queue that is served first, so that none waits for room in requests for ever.
    first_queue: usize,
}

impl<T> Sender<T> {
    /// `start` chooses the first partition for records without a key.
    pub fn new(topic: &str, settings: ProducerSettings, start: usize) -> Self {
        let cursor = if settings.partitioner == Partitioner::RoundRobin { 0 } else { start };
        let shared = Shared {
            batch_limit: settings.batch_size.min(settings.max_request_size),
            batch_share: settings.batch_size,
            spare_buffers: Vec::new(),
            settings,
            first_sequence: None,
            memory: 0,
            outcomes: Vec::new(),
            possible_duplicates: SortedMap::new(),
            needs_metadata: false,
        };
        let (topic, queues, in_flight) = (topic.into(), Vec::new(), SortedMap::new());
        Self {
            topic,
            shared,
            queues,
            in_flight,
            last_request: 0,
            cursor,
            cursor_bytes: 0,
            first_queue: 0,
        }
    }

    pub fn settings(&self) -> &ProducerSettings {
        &self.shared.settings
    }

    pub fn set_batch_limit(&mut self, bytes: usize) {
        self.shared.batch_limit = bytes.min(self.shared.settings.max_request_size);
    }

    /// Takes over the partitions and their leaders.
    pub fn update(&mut self, metadata: &Metadata) {
        let known = self.partition_count();
        self.queues.extend((known..metadata.partition_count(&self.topic)).map(Queue::new));
        let ProducerSettings { batch_size, buffer_memory, .. } = self.shared.settings;
        self.shared.batch_share = batch_size.max(buffer_memory / 4 / self.queues.len().max(1));
        for (partition, queue) in (0..).zip(&mut self.queues) {
            queue.leader = metadata.leader(&self.topic, partition).map(|leader| leader.id);
        }
    }

    /// True if the partitions are known, which [`Self::append`] needs.
    pub fn has_partitions(&self) -> bool {
        !self.queues.is_empty()
    }

    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.queues.len()).unwrap_or(i32::MAX)
    }

    pub fn needs_producer_id(&self) -> bool {
        self.shared.settings.is_idempotent && self.shared.first_sequence.is_none()
    }

    pub fn set_producer_id(&mut self, (producer_id, epoch): (ProducerId, ProducerEpoch)) {
        self.shared.settings.is_idempotent = true;
        self.shared.first_sequence = Some(Sequence { producer_id, epoch, number: 0 });
    }

    /// True if a leader is missing, or an error since the last call has cast doubt on one.
    pub fn take_needs_metadata(&mut self) -> bool {
        let waits = |queue: &Queue<T>| queue.leader.is_none() && !queue.is_empty();
        std::mem::take(&mut self.shared.needs_metadata)
            || self.queues.is_empty()
            || self.queues.iter().any(waits)
    }

    /// Returns for each partition how many records may have been stored twice since the last call.
    pub fn take_possible_duplicates(&mut self) -> SortedMap<i32, usize> {
        std::mem::take(&mut self.shared.possible_duplicates)
    }

    /// Returns the leader of each partition that has records waiting.
    pub fn leaders_with_records(&self) -> impl Iterator<Item = i32> {
        self.queues.iter().filter(|queue| !queue.is_empty()).filter_map(|queue| queue.leader)
    }

    /// True if the batches exceed `buffer.memory`.
    pub fn is_full(&self) -> bool {
        self.shared.memory > self.shared.settings.buffer_memory
    }

    /// True if every record has an outcome.
    pub fn is_empty(&self) -> bool {
        self.shared.memory == 0
    }

    /// The first partition with records that wait, and why they do.
    pub fn obstacle(&self) -> Option<(usize, ClientError)> {
        let (partition, queue) = self.queues.iter().enumerate().find(|(_, it)| !it.is_empty())?;
        Some((partition, queue.obstacle()))
    }

    pub fn outcomes(&mut self) -> &mut Vec<Outcome<T>> {
        &mut self.shared.outcomes
    }

    /// Adds a record to a batch. One that no request has room for fails at once.
    pub fn append(
        &mut self,
        partition: Option<i32>,
        record: &NewRecord<'_>,
        timestamp: Timestamp,
        tag: T,
        now: &dyn Fn() -> Duration,
    ) -> Option<Appended> {
        let (size, limit) = (max_size(record), self.shared.settings.max_request_size);
        if HEADER_LEN + size > limit {
            let error = too_large(HEADER_LEN + size, limit);
            self.shared.outcomes.push(Outcome::refused(tag, -1, error));
            return None;
        }
        let (index, closed_batch) = match partition {
            None => self.choose(record.key, size),
            Some(partition) => {
                let index = usize::try_from(partition).unwrap_or(usize::MAX);
                let Some(queue) = self.queues.get_mut(index) else {
                    let error = ErrorCode::UnknownTopicOrPartition.into();
                    self.shared.outcomes.push(Outcome::refused(tag, partition, error));
                    return None;
                };
                (index, queue.close_if_full(size, self.shared.batch_limit))
            }
        };
        let queue = self.queues.get_mut(index)?;
        let opened_batch = queue.open_batch(size, now, &mut self.shared);
        let bytes = queue.push((record, size), timestamp, tag, &mut self.shared);
        if index == self.cursor {
            self.cursor_bytes = self.cursor_bytes.saturating_add(bytes);
        }
        Some(Appended { partition: i32::try_from(index).ok()?, closed_batch, opened_batch })
    }

    /// The partition of a record, and whether a batch had no room for it.
    fn choose(&mut self, key: Option<&[u8]>, size: usize) -> (usize, bool) {
        let (count, partitioner) = (self.queues.len().max(1), self.shared.settings.partitioner);
        let hash = partitioner.hash_of(key);
        let index = match hash {
            Some(hash) => hash as usize % count,
            None => self.next_with_leader(self.cursor),
        };
        let (queue, limit) = (self.queues.get_mut(index), self.shared.batch_limit);
        let is_full = queue.is_some_and(|queue| queue.close_if_full(size, limit));
        if hash.is_some() {
            return (index, is_full);
        }
        if partitioner == Partitioner::RoundRobin {
            self.cursor = index + 1;
            return (index, is_full);
        }
        // Records stay with a partition until they fill a batch, or would have if they came faster.
        self.cursor = index;
        if is_full || self.cursor_bytes >= limit.min(self.shared.settings.batch_size) {
            (self.cursor, self.cursor_bytes) = (self.next_with_leader(index + 1), 0);
        }
        (self.cursor, is_full)
    }

    fn next_with_leader(&self, from: usize) -> usize {
        // This is asked for each record, and divisions are slow.
        if self.queues.get(from).is_some_and(|it| it.leader.is_some()) {
            return from;
        }
        let count = self.queues.len().max(1);
        let mut all = (0..count).map(|step| (from % count + step) % count);
        let has_leader = |at: &usize| self.queues.get(*at).is_some_and(|it| it.leader.is_some());
        all.find(has_leader).unwrap_or(from % count)
    }

    /// When the next batch of a queue can be sent, and to which broker.
    fn due(&self, queue: &Queue<T>, is_flushing: bool) -> Option<(Duration, i32)> {
        let ProducerSettings { linger, max_in_flight, .. } = self.shared.settings;
        let linger = if is_flushing || self.is_full() { Duration::ZERO } else { linger };
        let (due, leader) = (queue.due(linger, max_in_flight)?, queue.leader?);
        let has_room = self.in_flight.get(&leader).is_none_or(|count| *count < max_in_flight);
        (has_room && !self.needs_producer_id()).then_some((due, leader))
    }

    /// When [`Self::next_request`] has one, unless a response or metadata must arrive first.
    pub fn next_due(&self, is_flushing: bool) -> Option<Duration> {
        self.queues.iter().filter_map(|queue| Some(self.due(queue, is_flushing)?.0)).min()
    }

    /// A request for one leader, with one batch of each of its partitions that has one due.
    pub fn next_request(
        &mut self,
        now: Duration,
        is_flushing: bool,
    ) -> Result<Option<(InFlight, ProduceRequest)>, ClientError> {
        let settings = &self.shared.settings;
        let (compression, is_transactional) =
            (settings.compression, settings.transactional_id.is_some());
        let id = self.last_request + 1;
        // The first batch may use all of `max.request.size`, since it can be a single large record.
        let mut room = settings.max_request_size;
        let is_raised = room > ProducerSettings::default().max_request_size;
        let mut usual_room = if is_raised { room } else { room.min(USUAL_REQUEST_BYTES) };
        let (mut leader, mut partition_data) = (None, Vec::new());
        let batch_size = settings.batch_size;
        let mut patience = 1;
        let count = self.queues.len();
        for index in (self.first_queue..count).chain(0..self.first_queue) {
            let due = self.queues.get(index).and_then(|queue| self.due(queue, is_flushing));
            let Some((_, to)) = due.filter(|(due, _)| *due <= now) else { continue };
            let queue = self.queues.get_mut(index).filter(|_| leader.is_none_or(|it| it == to));
            let batch = queue.and_then(|queue| queue.send(id, room, now, &mut self.shared));
            let Some(batch) = batch else { continue };
            let records = batch.encode(compression, is_transactional).map_err(|error| {
                ClientError::refused(ErrorCode::CorruptMessage, error.to_string())
            })?;
            // A batch that has grown cannot be split once it was sent, and the link may have slowed down.
            if batch.size() > batch_size && batch.tags.len() > 1 {
                patience = patience.max(1 << batch.failures.min(3));
            }
            usual_room = usual_room.saturating_sub(batch.size() + PARTITION_OVERHEAD);
            (leader, room) = (Some(to), usual_room);
            partition_data.push(PartitionProduceData {
                index: i32::try_from(index).unwrap_or(i32::MAX),
                records: Some(Records::Bytes(records)),
                ..Default::default()
            });
            self.first_queue = (index + 1) % count;
        }
        let Some(leader) = leader else { return Ok(None) };
        self.last_request = id;
        *self.in_flight.entry(leader).or_default() += 1;
        let partitions = partition_data.iter().map(|data| data.index).collect();
        Ok(Some((InFlight { id, leader, partitions, patience }, self.request(partition_data))))
    }

    fn request(&self, partition_data: Vec<PartitionProduceData>) -> ProduceRequest {
        let (name, settings) = (self.topic.clone(), &self.shared.settings);
        ProduceRequest {
            transactional_id: settings.transactional_id.as_deref().map(Into::into),
            acks: settings.acks,
            timeout_ms: i32::try_from(settings.request_timeout.as_millis()).unwrap_or(i32::MAX),
            topic_data: vec![TopicProduceData { name, partition_data, ..Default::default() }],
            ..Default::default()
        }
    }

    /// Handles a response; `None` stands for a request with `acks=0` that was written.
    pub fn complete(
        &mut self,
        request: &InFlight,
        response: &Result<Option<ProduceResponse>, ClientError>,
        now: Duration,
    ) {
        self.in_flight.entry(request.leader).and_modify(|count| *count -= 1);
        let topics = response.iter().flatten().flat_map(|response| &response.responses);
        let results = topics.flat_map(|topic| &topic.partition_responses);
        let results: SortedMap<_, _> = results.map(|result| (result.index, result)).collect();
        let written = PartitionProduceResponse { base_offset: -1, ..Default::default() };
        for partition in &request.partitions {
            let result = match (response, results.get(partition)) {
                (Err(error), _) => Err(error.clone()),
                (Ok(None), _) => Ok(&written),
                (Ok(_), Some(result)) => Ok(*result),
                (Ok(_), None) => Err(ErrorCode::UnknownServerError.into()),
            };
            if let Some(queue) = self.queues.get_mut(partition.unsigned_abs() as usize) {
                queue.complete(request.id, result, now, &mut self.shared);
            }
        }
    }

    /// Fails the batches whose delivery timeout has passed.
    pub fn expire(&mut self, now: Duration) {
        self.queues.iter_mut().for_each(|queue| queue.expire(now, &mut self.shared));
    }

    /// Fails all batches.
    pub fn abandon(&mut self, error: &ClientError) {
        self.queues.iter_mut().for_each(|queue| queue.abandon(error, &mut self.shared));
    }
}

/// The error of a record that exceeds `max.request.size`.
pub fn too_large(size: usize, limit: usize) -> ClientError {
    let text = format!("The record takes {size} bytes, and max.request.size is {limit}.");
    ClientError::refused(ErrorCode::MessageTooLarge, text)
}
