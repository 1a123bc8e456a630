//! The batches of one partition: their order, their sequence numbers, and what follows from the
//! broker's response to each. `[P]`
//!
//! Three rules keep records from being lost, doubled or reordered:
//!
//! - Several batches are in flight only after the first of the queue has succeeded. A broker that
//!   does not know the producer accepts any sequence number, so a second batch could overtake.
//! - After an error, nothing is sent until all responses are in, and each batch that is sent again
//!   goes alone. Brokers recognise only the last five, and later ones may have succeeded already.
//! - A batch keeps its sequence number until the broker says that the number of the first batch is
//!   out of order. All batches then begin again in a new epoch. The broker normally has none of them,
//!   but one that has restarted remembers only the producer's last batch. So a batch whose
//!   acknowledgement was lost fails instead, because the broker could not recognize it in the new epoch.
//!
//! As with Kafka's producer, the last rule assumes that no broker reads a request from a closed
//! connection after its delivery timeout has passed.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::produce_response::PartitionProduceResponse;
use ottla_types::{ProducerEpoch, SortedMap, Timestamp};

use super::batch::{Batch, Sequence};
use super::growth::size_for_link;
use super::{NewRecord, Outcome, ProducerSettings};
use crate::{ClientError, check};

/// At most this many buffers of finished batches are kept for the next ones.
const MAX_SPARE_BUFFERS: usize = 8;

/// What the queues of a producer share.
#[derive(Debug)]
pub struct Shared<T> {
    pub settings: ProducerSettings,
    /// Where a partition begins that has no sequence yet; `None` until a broker has given an id.
    pub first_sequence: Option<Sequence>,
    /// `batch.size` or what the topic allows, and less if a broker has found that too large.
    pub batch_limit: usize,
    /// A batch can reserve this many bytes without crowding out those of other partitions.
    pub batch_share: usize,
    /// Finished batches have left these buffers. New pages from the system would cost more than filling them.
    pub spare_buffers: Vec<Vec<u8>>,
    /// The memory of all batches.
    pub memory: usize,
    pub outcomes: Vec<Outcome<T>>,
    /// This many records of each partition were sent again without idempotence, although the broker
    /// may have them.
    pub possible_duplicates: SortedMap<i32, usize>,
    /// An error suggests that a leader has changed.
    pub needs_metadata: bool,
}

/// The batches of a partition that have no outcome yet, oldest first.
#[derive(Debug)]
pub struct Queue<T> {
    partition: i32,
    batches: VecDeque<Batch<T>>,
    /// The leader according to the metadata.
    pub leader: Option<i32>,
    /// The broker that the batches in flight were sent to.
    sent_to: i32,
    in_flight: usize,
    /// The batches in flight are the first ones, and more may follow them.
    is_pipelined: bool,
    next_sequence: Option<Sequence>,
    needs_new_epoch: bool,
    /// A batch beyond `batch.size` is sent only up to this size, which follows the last response.
    size_for_link: usize,
    retry_at: Duration,
    last_success: Duration,
    last_error: Option<ClientError>,
}

impl<T> Queue<T> {
    pub fn new(partition: i32) -> Self {
        Self {
            partition,
            batches: VecDeque::new(),
            leader: None,
            sent_to: -1,
            in_flight: 0,
            is_pipelined: false,
            next_sequence: None,
            needs_new_epoch: false,
            size_for_link: 0,
            retry_at: Duration::ZERO,
            last_success: Duration::ZERO,
            last_error: None,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Closes the last batch if it has no room for so many bytes; returns true if it did.
    pub fn close_if_full(&mut self, size: usize, limit: usize) -> bool {
        let full = self.batches.back_mut().filter(|it| !it.is_closed && it.size() + size > limit);
        full.map(|batch| batch.is_closed = true).is_some()
    }

    /// Begins a batch unless the last one has room for so many bytes; returns true if it did.
    pub fn open_batch(
        &mut self,
        size: usize,
        now: &dyn Fn() -> Duration,
        shared: &mut Shared<T>,
    ) -> bool {
        self.close_if_full(size, shared.batch_limit);
        let is_needed = self.batches.back().is_none_or(|batch| batch.is_closed);
        if is_needed {
            let buffer = shared.spare_buffers.pop().unwrap_or_default();
            self.insert(self.batches.len(), Batch::in_buffer(buffer, now()), shared);
        }
        is_needed
    }

    /// Adds a record of at most `size` bytes to the open batch, and returns the bytes that it takes.
    pub fn push(
        &mut self,
        (record, size): (&NewRecord<'_>, usize),
        timestamp: Timestamp,
        tag: T,
        shared: &mut Shared<T>,
    ) -> usize {
        let Some(batch) = self.batches.back_mut() else { return 0 };
        let before = batch.size();
        shared.memory -= batch.memory();
        // Unused room counts against `buffer.memory`, so beyond its share a buffer only doubles.
        batch.reserve(size, shared.batch_limit.min(shared.batch_share.max(2 * (before + size))));
        batch.push(record, timestamp, tag);
        shared.memory += batch.memory();
        batch.size() - before
    }

    fn insert(&mut self, index: usize, batch: Batch<T>, shared: &mut Shared<T>) {
        shared.memory += batch.memory();
        self.batches.insert(index, batch);
    }

    fn remove(&mut self, index: usize, shared: &mut Shared<T>) -> Option<Batch<T>> {
        self.batches.remove(index).inspect(|batch| shared.memory -= batch.memory())
    }

    fn finish(&mut self, index: usize, offset: Result<i64, ClientError>, shared: &mut Shared<T>) {
        let Some(batch) = self.remove(index, shared) else { return };
        let may_be_stored = batch.was_in_doubt || batch.request.is_some();
        let (tags, buffer) = batch.into_parts();
        // A buffer that is mostly empty would take up `buffer.memory` for nothing.
        let is_useful = |it: &Vec<u8>| it.capacity() <= shared.batch_share.min(4 * it.len());
        let has_room = shared.spare_buffers.len() < MAX_SPARE_BUFFERS;
        shared.spare_buffers.extend(buffer.filter(|it| has_room && is_useful(it)));
        shared.outcomes.push(Outcome { tags, partition: self.partition, offset, may_be_stored });
    }

    fn halve(&mut self, index: usize, shared: &mut Shared<T>) {
        let Some(batch) = self.remove(index, shared) else { return };
        let half = batch.tags.len() / 2;
        let (first, second) = batch.split(|index| index >= half);
        self.insert(index, second, shared);
        self.insert(index, first, shared);
    }

    /// When the next batch can be sent; `None` if that depends on something other than time.
    pub fn due(&self, linger: Duration, max_in_flight: usize) -> Option<Duration> {
        let is_retry = self.batches.front()?.failures > 0;
        let may_follow = self.is_pipelined && !is_retry && self.leader == Some(self.sent_to);
        if self.leader.is_none() || self.in_flight >= if may_follow { max_in_flight } else { 1 } {
            return None;
        }
        let batch = self.batches.get(self.in_flight)?;
        let lingers = if batch.is_closed { Duration::ZERO } else { linger };
        Some(self.retry_at.max(batch.created.saturating_add(lingers)))
    }

    /// Puts the batch that is due into a request, if it takes at most `room` bytes.
    pub fn send(
        &mut self,
        request: u64,
        room: usize,
        now: Duration,
        shared: &mut Shared<T>,
    ) -> Option<&mut Batch<T>> {
        debug_assert!(!self.needs_new_epoch);
        let index = self.in_flight;
        let limit = shared.batch_limit.min(self.size_for_link.max(shared.settings.batch_size));
        while self
            .batches
            .get(index)
            .is_some_and(|batch| !batch.was_sent && batch.tags.len() > 1 && batch.size() > limit)
        {
            self.halve(index, shared);
        }
        let batch = self.batches.get_mut(index).filter(|batch| batch.size() <= room)?;
        let is_recognizable = batch.sequence.is_some();
        if shared.settings.is_idempotent && batch.sequence.is_none() {
            let sequence = self.next_sequence.or(shared.first_sequence)?;
            batch.sequence = Some(sequence);
            self.next_sequence = Some(sequence.after(batch.tags.len()));
        }
        if batch.may_be_stored && !is_recognizable {
            debug_assert!(!shared.settings.is_idempotent);
            *shared.possible_duplicates.entry(self.partition).or_default() += batch.tags.len();
            batch.may_be_stored = false;
        }
        (batch.request, batch.is_closed, batch.was_sent) = (Some(request), true, true);
        batch.last_sent = now;
        (self.sent_to, self.in_flight) = (self.leader.unwrap_or(-1), self.in_flight + 1);
        Some(batch)
    }

    /// Brokers keep an epoch for each partition, and an idempotent producer may raise it (KIP-360).
    fn begin_epoch(&mut self, shared: &mut Shared<T>) {
        while let Some(index) = self.batches.iter().position(|batch| batch.may_be_stored) {
            let text = format!(
                "The acknowledgement was lost, so partition {} may or may not have the records. They \
                 are not sent again, because the broker can no longer recognize them as duplicates.",
                self.partition
            );
            let error = ClientError::refused(ErrorCode::OutOfOrderSequenceNumber, text);
            self.finish(index, Err(error), shared);
        }
        self.batches.iter_mut().for_each(|batch| batch.sequence = None);
        let Some(last) = self.next_sequence.take() else { return };
        if last.epoch.0 < i16::MAX - 1 {
            let epoch = ProducerEpoch(last.epoch.0 + 1);
            self.next_sequence = Some(Sequence { epoch, number: 0, ..last });
        } else {
            shared.first_sequence.take_if(|first| first.producer_id == last.producer_id);
        }
    }

    /// Handles the response for the batch in that request.
    pub fn complete(
        &mut self,
        request: u64,
        response: Result<&PartitionProduceResponse, ClientError>,
        now: Duration,
        shared: &mut Shared<T>,
    ) {
        self.apply_response(request, response, now, shared);
        if self.in_flight == 0 && std::mem::take(&mut self.needs_new_epoch) {
            self.begin_epoch(shared);
        }
    }

    fn apply_response(
        &mut self,
        request: u64,
        response: Result<&PartitionProduceResponse, ClientError>,
        now: Duration,
        shared: &mut Shared<T>,
    ) {
        let is_in_it = |batch: &Batch<T>| batch.request == Some(request);
        let Some(index) = self.batches.iter().position(is_in_it) else { return };
        let Some(batch) = self.batches.get_mut(index) else { return };
        batch.request = None;
        batch.may_be_stored |= leaves_outcome_open(&response, shared.settings.acks);
        batch.was_in_doubt |= batch.may_be_stored;
        let (count, size) = (batch.tags.len(), batch.size());
        let took = now.saturating_sub(batch.last_sent);
        self.in_flight -= 1;
        let invalid = response.as_ref().map_or_default(|it| invalid_records(it));
        let error = match response.and_then(offset) {
            Ok(offset) => {
                (self.last_success, self.last_error) = (now, None);
                self.size_for_link = size_for_link(size, took, shared.settings.request_timeout);
                self.is_pipelined = index == 0;
                return self.finish(index, Ok(offset), shared);
            }
            Err(error) => error,
        };
        self.is_pipelined = false;
        self.size_for_link = 0;
        let is_transactional = shared.settings.transactional_id.is_some();
        match error.code() {
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) if count > 1 => {
                shared.batch_limit = shared.batch_limit.min(size / 2);
                self.halve(index, shared);
            }
            // It is only the result of an earlier batch's error.
            Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
                if index > 0 => {}
            Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
                if !is_transactional =>
            {
                self.needs_new_epoch = true;
            }
            // These come from brokers that hand out producer ids, but do not accept their batches.
            Some(
                ErrorCode::ClusterAuthorizationFailed | ErrorCode::UnsupportedForMessageFormat,
            ) if shared.settings.is_idempotent => {
                self.finish(index, Err(ClientError::NoIdempotence(Box::new(error))), shared);
            }
            _ if !invalid.is_empty() => self.remove_invalid(index, &invalid, error, shared),
            _ if is_retriable(&error) => self.retry(index, error, now, shared),
            _ => self.finish(index, Err(error), shared),
        }
    }

    fn retry(&mut self, index: usize, error: ClientError, now: Duration, shared: &mut Shared<T>) {
        shared.needs_metadata = true;
        self.retry_at = now.saturating_add(shared.settings.retry_backoff);
        let Some(batch) = self.batches.get_mut(index) else { return };
        batch.failures = batch.failures.saturating_add(1);
        match batch.failures > shared.settings.retries {
            true => self.finish(index, Err(error), shared),
            false => self.last_error = Some(error),
        }
    }

    /// Fails the records that the broker has named, and keeps their neighbours.
    fn remove_invalid(
        &mut self,
        index: usize,
        invalid: &SortedMap<usize, ClientError>,
        error: ClientError,
        shared: &mut Shared<T>,
    ) {
        let Some(batch) = self.batches.get(index) else { return };
        if invalid.keys().any(|record| *record >= batch.tags.len()) {
            return self.finish(index, Err(error), shared);
        }
        let Some(batch) = self.remove(index, shared) else { return };
        let (valid, refused) = batch.split(|record| invalid.contains_key(&record));
        for (tag, error) in refused.tags.into_iter().zip(invalid.values()) {
            let outcome = Outcome::refused(tag, self.partition, error.clone());
            shared.outcomes.push(Outcome { may_be_stored: refused.was_in_doubt, ..outcome });
        }
        if !valid.tags.is_empty() {
            self.insert(index, valid, shared);
        }
    }

    /// Fails the batches that have waited for the delivery timeout while none succeeded.
    pub fn expire(&mut self, now: Duration, shared: &mut Shared<T>) {
        let timeout = shared.settings.delivery_timeout;
        while self.in_flight == 0
            && let Some(first) = self.batches.front()
            && now >= first.created.max(self.last_success).saturating_add(timeout)
        {
            self.is_pipelined = false;
            self.finish(0, Err(ClientError::TimedOut(Box::new(self.obstacle()))), shared);
        }
    }

    /// Why batches wait.
    pub fn obstacle(&self) -> ClientError {
        match (self.leader, &self.last_error) {
            (None, _) => ErrorCode::LeaderNotAvailable.into(),
            (_, Some(error)) => error.clone(),
            (_, None) => ErrorCode::RequestTimedOut.into(),
        }
    }

    /// Fails all batches. Responses to those in flight are ignored.
    pub fn abandon(&mut self, error: &ClientError, shared: &mut Shared<T>) {
        while !self.batches.is_empty() {
            self.finish(0, Err(error.clone()), shared);
        }
        (self.in_flight, self.is_pipelined) = (0, false);
        if std::mem::take(&mut self.needs_new_epoch) {
            self.begin_epoch(shared);
        }
    }
}

fn offset(response: &PartitionProduceResponse) -> Result<i64, ClientError> {
    // The broker has the batch, but no longer knows where.
    if response.error_code == ErrorCode::DuplicateSequenceNumber.code() {
        return Ok(-1);
    }
    check(response.error_code, response.error_message.as_ref()).map(|()| response.base_offset)
}

/// Returns true if the broker may have stored the batch although the attempt has failed.
fn leaves_outcome_open(
    response: &Result<&PartitionProduceResponse, ClientError>,
    acks: i16,
) -> bool {
    let response = match response {
        Ok(response) => response,
        Err(error) => return matches!(error, ClientError::Io(_) | ClientError::Answer(_)),
    };
    match ErrorCode::from_code(response.error_code) {
        Some(
            ErrorCode::RequestTimedOut
            | ErrorCode::NetworkException
            | ErrorCode::NotEnoughReplicasAfterAppend,
        ) => true,
        // A leader can lose its role while it waits for the followers.
        Some(ErrorCode::NotLeaderOrFollower) => acks == -1,
        _ => false,
    }
}

/// The errors of single records, by their index in the batch.
fn invalid_records(response: &PartitionProduceResponse) -> SortedMap<usize, ClientError> {
    let errors = response.record_errors.iter().filter_map(|record| {
        let message = record.batch_index_error_message.as_ref();
        let error = check(response.error_code, message).err()?;
        Some((usize::try_from(record.batch_index).ok()?, error))
    });
    errors.collect()
}

fn is_retriable(error: &ClientError) -> bool {
    error.may_pass()
        || matches!(
            error.code(),
            Some(
                // The leader of a new topic can know less than the broker that named it.
                ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::RequestTimedOut
                    | ErrorCode::NetworkException
                    | ErrorCode::CorruptMessage
                    | ErrorCode::ReplicaNotAvailable
                    | ErrorCode::NotEnoughReplicas
                    | ErrorCode::NotEnoughReplicasAfterAppend
                    | ErrorCode::ConcurrentTransactions
            )
        )
}
