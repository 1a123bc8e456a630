//! The producer of all tools and of the web UI: idempotent, with several requests in flight.
//!
//! Every record gets exactly one [`Outcome`]. Temporary errors are retried until the delivery
//! timeout, and a record that the broker refuses does not take others with it. The decisions are in
//! `sender` and `queue`; this file connects them to the network.

mod batch;
mod growth;
mod queue;
mod sender;
#[cfg(test)]
mod tests;
mod topic_sample;

use std::rc::Rc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_records::compression::Compression;
use ottla_system::sys::random::Random;
use ottla_types::{ProducerEpoch, ProducerId, SortedMap, SortedSet, Timestamp};

pub use self::batch::{Batch, Sequence, max_size};
use self::growth::BatchGrowth;
pub use self::growth::configs_request;
pub use self::sender::too_large;
use self::sender::{InFlight, Sender};
pub use self::topic_sample::{SampleGaps, SampleSize};
use super::lanes::{Call, Lane, Waker};
use super::link::{Reply, decode};
use super::partitioner::KeyHash;
use super::session::Session;
use super::transactions::Transaction;
use super::{BACKOFF, Client, ClientError, check, read_only};

/// The newest version that identifies topics by name and does not begin transactions by itself.
const PRODUCE: i16 = 11;
/// Brokers remember so many batches of a producer.
pub const MAX_IDEMPOTENT_IN_FLIGHT: usize = 5;
/// Added to the broker's timeout, so that its response to a timeout arrives.
const RESPONSE_GRACE: Duration = Duration::from_secs(2);
/// While records are added, the network is served about so often.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Reading the clock costs as much as adding a record, so that interval is checked after this many records.
const RECORDS_PER_CHECK: u32 = 32;
/// After a request to stop, records are still delivered for so long.
const STOP_GRACE: Duration = Duration::from_secs(2);
/// A wait for brokers is reported when it has lasted so long without any outcome.
const REPORT_DELAY: Duration = Duration::from_secs(5);

/// A record to produce. `None` is null.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord<'r> {
    /// The key.
    pub key: Option<&'r [u8]>,
    /// The value.
    pub value: Option<&'r [u8]>,
    /// Headers in order.
    pub headers: Vec<(&'r [u8], Option<&'r [u8]>)>,
}

/// How records are spread. Those that are not placed by a key go to partitions with a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partitioner {
    /// By the hash of the key; without a key, a batch to each partition in turn.
    Default,
    /// The same with any hash, as librdkafka's partitioners whose names end in `_random`.
    Hashed(KeyHash),
    /// By the hash of the key, for which a missing key counts as an empty one.
    AlwaysHashed(KeyHash),
    /// A batch to each partition in turn.
    IgnoreKeys,
    /// A record to each partition in turn.
    RoundRobin,
}

impl Partitioner {
    /// Returns the partitioner that has this name in librdkafka, or the default of a client with this name.
    pub fn named(name: &str) -> Option<Self> {
        let hash = |name: &str| KeyHash::ALL.into_iter().find(|hash| hash.name() == name);
        let of_client = KeyHash::ALL.into_iter().find(|it| it.client().eq_ignore_ascii_case(name));
        match name.strip_suffix("_random") {
            Some(name) => hash(name).map(Self::Hashed),
            None if name == "random" => Some(Self::IgnoreKeys),
            None => of_client.map(Self::Hashed).or_else(|| hash(name).map(Self::AlwaysHashed)),
        }
    }

    /// Returns the hash function by which it places keys, if it has one.
    pub fn hash(self) -> Option<KeyHash> {
        match self {
            Self::Default => Some(KeyHash::Murmur2),
            Self::Hashed(hash) | Self::AlwaysHashed(hash) => Some(hash),
            Self::IgnoreKeys | Self::RoundRobin => None,
        }
    }

    /// Returns the hash that decides the partition of a record, or `None` if any partition will do.
    fn hash_of(self, key: Option<&[u8]>) -> Option<u32> {
        let key = match (self, key) {
            (Self::AlwaysHashed(_), None) => &[][..],
            // Only `consistent_random` treats an empty key like a missing one.
            (Self::Hashed(KeyHash::Crc32), Some([])) => return None,
            (_, key) => key?,
        };
        Some(self.hash()?.of(key))
    }
}

/// Settings of a producer. Meanings and defaults are Kafka's.
#[derive(Clone, Debug)]
pub struct ProducerSettings {
    /// `acks`
    pub acks: i16,
    /// `enable.idempotence`; needs `acks=-1` and at most [`MAX_IDEMPOTENT_IN_FLIGHT`] requests.
    pub is_idempotent: bool,
    /// `transactional.id`; needs idempotence.
    pub transactional_id: Option<String>,
    /// `transaction.timeout.ms`
    pub transaction_timeout: Duration,
    /// `partitioner.class` and `partitioner.ignore.keys`
    pub partitioner: Partitioner,
    /// `compression.type`
    pub compression: Compression,
    /// `batch.size`
    pub batch_size: usize,
    /// `linger.ms`
    pub linger: Duration,
    /// `buffer.memory`
    pub buffer_memory: usize,
    /// `max.request.size`
    pub max_request_size: usize,
    /// `max.in.flight.requests.per.connection`
    pub max_in_flight: usize,
    /// `retries`
    pub retries: u32,
    /// `retry.backoff.ms`
    pub retry_backoff: Duration,
    /// `request.timeout.ms`
    pub request_timeout: Duration,
    /// `delivery.timeout.ms`, counted from the partition's last success if that is later.
    pub delivery_timeout: Duration,
    /// `max.block.ms`: how long the topic is waited for.
    pub max_block: Duration,
    /// `metadata.max.age.ms`
    pub metadata_max_age: Duration,
}

impl Default for ProducerSettings {
    fn default() -> Self {
        Self {
            acks: -1,
            is_idempotent: true,
            transactional_id: None,
            transaction_timeout: Duration::from_secs(60),
            partitioner: Partitioner::Default,
            compression: Compression::NONE,
            batch_size: 16_384,
            linger: Duration::from_millis(5),
            buffer_memory: 32 << 20,
            max_request_size: 1 << 20,
            max_in_flight: MAX_IDEMPOTENT_IN_FLIGHT,
            retries: u32::MAX,
            retry_backoff: BACKOFF,
            request_timeout: Duration::from_secs(30),
            delivery_timeout: Duration::from_secs(120),
            max_block: Duration::from_secs(60),
            metadata_max_age: Duration::from_secs(300),
        }
    }
}

/// What happened to records that were sent together.
#[derive(Debug)]
pub struct Outcome<T> {
    /// What the caller passed with each record.
    pub tags: Vec<T>,
    /// The partition; -1 if none was chosen.
    pub partition: i32,
    /// The offset of the first record, -1 if the broker did not tell it.
    pub offset: Result<i64, ClientError>,
    /// If `offset` is an error, the broker may have the records all the same.
    pub may_be_stored: bool,
}

impl<T> Outcome<T> {
    /// Returns the outcome of a record that no broker has.
    fn refused(tag: T, partition: i32, error: ClientError) -> Self {
        Self { tags: vec![tag], partition, offset: Err(error), may_be_stored: false }
    }
}

enum Key {
    Limits,
    ProducerId,
    Produce(InFlight),
    /// A request of [`Producer::recent_records`] or [`Producer::topic_configs`], with its position among them.
    Sample(usize),
}

/// A producer of one topic. It works only within calls of its methods.
pub struct Producer<T> {
    topic: String,
    session: Session<Key>,
    sender: Sender<T>,
    metadata_version: u64,
    /// When a producer id may be requested; `None` while a request is in flight.
    request_id_at: Option<Duration>,
    last_poll: Duration,
    /// This is the last reading of the wall clock.
    wall: Timestamp,
    /// This many records have been added since the interval was checked.
    unchecked_records: u32,
    growth: BatchGrowth,
    /// The producer has begun to connect to these leaders while it waited for its id.
    early_connections: SortedSet<i32>,
    transaction: Option<Transaction>,
    /// The partitions of the open transaction.
    added: SortedSet<i32>,
    /// The first error of a record in the open transaction.
    failure: Option<ClientError>,
    /// The replies to the requests for a sample, by the position of their requests.
    sample_replies: SortedMap<usize, Reply>,
}

impl<T> Producer<T> {
    /// A producer that has not connected yet.
    pub fn new(
        client: Client,
        topic: &str,
        settings: ProducerSettings,
    ) -> Result<Self, ClientError> {
        let topics = Some(vec![topic.to_owned()]);
        let start = usize::try_from(Random::from_system().below(1 << 30)).unwrap_or(0);
        Ok(Self {
            topic: topic.to_owned(),
            wall: client.clock().wall(),
            session: Session::new(client, topics, true, settings.metadata_max_age)?,
            sender: Sender::new(topic, settings, start),
            metadata_version: 0,
            request_id_at: Some(Duration::ZERO),
            last_poll: Duration::ZERO,
            unchecked_records: 0,
            growth: BatchGrowth::Decided,
            early_connections: SortedSet::new(),
            transaction: None,
            added: SortedSet::new(),
            failure: None,
            sample_replies: SortedMap::new(),
        })
    }

    /// Lets the batches of a long input exceed `batch.size`, as far as the topic allows. Records
    /// without a key still change their partition after `batch.size`.
    pub fn allow_larger_batches(&mut self) {
        self.growth = BatchGrowth::Allowed;
    }

    /// Begins with the leaders of [`Client::remember_leaders`], which saves a round trip. The caller must
    /// have looked up the topic just now.
    pub fn use_known_leaders(&mut self) {
        let metadata = std::mem::take(&mut self.session.client.leaders);
        if metadata.partition_count(&self.topic) > 0 {
            self.sender.update(&metadata);
            self.session.begin_with(metadata);
        }
    }

    /// Its client, for the clock and the request to stop.
    pub fn client(&self) -> &Client {
        &self.session.client
    }

    /// Returns the time for a new record. While records keep coming, it can be a millisecond old, which
    /// saves reading the clock for each of them.
    pub fn time(&mut self) -> Timestamp {
        if self.sender.is_empty() {
            self.wall = self.client().clock().wall();
        }
        self.wall
    }

    /// Returns the connections to the client that has [lent](Client::lend) them.
    pub fn close(self, client: &mut Client) {
        self.session.return_connections(client);
    }

    /// Returns the settings with which it works.
    pub fn settings(&self) -> &ProducerSettings {
        self.sender.settings()
    }

    /// Returns for each partition how many records may have been stored twice since the last call.
    /// That happens only without idempotence.
    pub fn take_possible_duplicates(&mut self) -> SortedMap<i32, usize> {
        self.sender.take_possible_duplicates()
    }

    /// A handle with which other threads end the wait of [`Self::poll`].
    pub fn waker(&self) -> Waker {
        self.session.waker()
    }

    /// Waits up to `max.block.ms` for a connection to any broker. This creates no topic.
    pub fn await_broker(&mut self) -> Result<(), ClientError> {
        let max_block = self.sender.settings().max_block;
        let client = &mut self.session.client;
        let usual =
            std::mem::replace(&mut Rc::make_mut(&mut client.settings).api_timeout, max_block);
        let connected = client.retry(|client| client.any().map(drop));
        Rc::make_mut(&mut client.settings).api_timeout = usual;
        connected
    }

    /// Waits until the partitions of the topic are known. The broker may create the topic.
    pub fn connect(&mut self) -> Result<(), ClientError> {
        let settings = self.sender.settings().clone();
        let start = self.session.now();
        while !self.sender.has_partitions() {
            let waited = self.session.now().saturating_sub(start);
            if self.client().is_stopping() && waited >= STOP_GRACE {
                return Err(ClientError::Stopped);
            }
            if self.client().is_read_only() && !self.session.metadata.errors.is_empty() {
                return Err(ClientError::ReadOnly(read_only::change_of(Api::CreateTopics)));
            }
            if waited >= settings.max_block.max(BACKOFF) {
                let (topic, millis) = (&self.topic, settings.max_block.as_millis());
                let text = format!("Topic {topic} not present in metadata after {millis} ms.");
                return Err(ClientError::refused(ErrorCode::UnknownTopicOrPartition, text));
            }
            self.advance(Duration::MAX, false)?;
        }
        if let (Some(id), None) = (&settings.transactional_id, &self.transaction) {
            let client = &mut self.session.client;
            let transaction = Transaction::init(client, id, settings.transaction_timeout)?;
            self.sender.set_producer_id(transaction.producer());
            self.transaction = Some(transaction);
        }
        Ok(())
    }

    /// Adds a record. Waits while `buffer.memory` is used up.
    pub fn send(
        &mut self,
        record: &NewRecord<'_>,
        timestamp: Timestamp,
        tag: T,
    ) -> Result<(), ClientError> {
        self.send_to(None, record, timestamp, tag)
    }

    /// The number of partitions; 0 before [`Self::connect`].
    pub fn partition_count(&self) -> i32 {
        self.sender.partition_count()
    }

    /// As [`Self::send`], to that partition if one is given.
    pub fn send_to(
        &mut self,
        partition: Option<i32>,
        record: &NewRecord<'_>,
        timestamp: Timestamp,
        tag: T,
    ) -> Result<(), ClientError> {
        let needs_transaction = self.sender.settings().transactional_id.is_some();
        if !self.sender.has_partitions() || needs_transaction && self.transaction.is_none() {
            self.connect()?;
        }
        let now = || self.session.now();
        let Some(appended) = self.sender.append(partition, record, timestamp, tag, &now) else {
            return Ok(());
        };
        if let Some(transaction) = &self.transaction
            && self.added.insert(appended.partition)
        {
            transaction.add(&mut self.session.client, &self.topic, appended.partition)?;
        }
        if appended.closed_batch && self.growth == BatchGrowth::Allowed {
            self.growth = BatchGrowth::AwaitingLimits;
            let request = configs_request(&self.topic, Some(&growth::LIMIT_CONFIGS));
            self.session.send_to_any(Key::Limits, move |_| request);
            // Otherwise the buffer would fill with small batches meanwhile.
            self.wait_until(|it| it.growth == BatchGrowth::Decided || it.is_stopping())?;
        }
        self.unchecked_records = (self.unchecked_records + 1) % RECORDS_PER_CHECK;
        let is_checked = appended.opened_batch || self.unchecked_records == 0;
        if appended.closed_batch
            || is_checked && self.session.now() >= self.last_poll + POLL_INTERVAL
        {
            self.advance(Duration::ZERO, false)?;
        }
        if self.sender.is_full() {
            self.wait_until(|producer| !producer.sender.is_full() || producer.is_stopping())?;
        }
        Ok(())
    }

    fn is_stopping(&self) -> bool {
        self.client().is_stopping()
    }

    /// Sends what is due and handles responses. Waits at most that long, and may return earlier.
    pub fn poll(&mut self, wait: Duration) -> Result<(), ClientError> {
        self.advance(wait, false)
    }

    /// Takes the outcomes so far. They are kept until then.
    pub fn outcomes(&mut self) -> Vec<Outcome<T>> {
        self.note_failure();
        std::mem::take(self.sender.outcomes())
    }

    fn note_failure(&mut self) {
        if self.transaction.is_some() && self.failure.is_none() {
            let mut outcomes = self.sender.outcomes().iter();
            self.failure = outcomes.find_map(|outcome| outcome.offset.as_ref().err().cloned());
        }
    }

    /// Waits until every record has an outcome. Soon after a request to stop, the rest fails.
    pub fn flush(&mut self) -> Result<(), ClientError> {
        self.wait_until(|producer| producer.sender.is_empty() || producer.is_stopping())?;
        let deadline = self.session.now() + STOP_GRACE;
        self.wait_until(|it| it.sender.is_empty() || it.session.now() >= deadline)?;
        self.sender.abandon(&ClientError::Stopped);
        Ok(())
    }

    /// Flushes, and commits the open transaction if there is one.
    ///
    /// # Errors
    /// If one of its records has failed, the transaction is aborted, and the producer is of no
    /// further use.
    pub fn commit(&mut self) -> Result<(), ClientError> {
        self.flush()?;
        self.note_failure();
        if let Some(transaction) = &self.transaction
            && !std::mem::take(&mut self.added).is_empty()
        {
            transaction.end(&mut self.session.client, self.failure.is_none())?;
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), ClientError> {
        let mut report_at = Some(self.session.now() + REPORT_DELAY);
        while !is_done(self) {
            let outcomes = self.sender.outcomes().len();
            self.advance(Duration::MAX, true)?;
            if self.sender.outcomes().len() > outcomes {
                report_at = report_at.map(|_| self.last_poll + REPORT_DELAY);
            }
            if report_at.take_if(|at| *at <= self.last_poll).is_some()
                && let Some((partition, reason)) = self.sender.obstacle()
            {
                let line = format!("Waiting to write to {}-{partition}: {reason}", self.topic);
                self.session.client.report(&line);
            }
        }
        Ok(())
    }

    fn advance(&mut self, wait: Duration, is_flushing: bool) -> Result<(), ClientError> {
        let now = self.session.now();
        self.send_requests(now, is_flushing)?;
        let due = self.sender.next_due(is_flushing).map_or(wait, |due| due.saturating_sub(now));
        let replies = self.session.poll(wait.min(due))?;
        let now = self.session.now();
        (self.last_poll, self.wall) = (now, self.client().clock().wall());
        for (key, reply) in replies {
            match key {
                Key::Limits => {
                    self.growth = BatchGrowth::Decided;
                    // The user may lack the right to see them.
                    let limits = decode(reply).unwrap_or_default();
                    if self.sender.settings().is_idempotent {
                        self.sender.set_batch_limit(growth::batch_limit(&limits));
                    }
                }
                Key::Sample(index) => _ = self.sample_replies.insert(index, reply),
                Key::ProducerId => self.set_producer_id(reply, now)?,
                Key::Produce(request) if self.sender.settings().acks == 0 => {
                    self.sender.complete(&request, &reply.map(|_| None), now);
                }
                Key::Produce(request) => {
                    let response = decode::<ProduceResponse>(reply);
                    let throttle = response.as_ref().map_or(0, |it| it.throttle_time_ms);
                    self.session.throttle(Lane::Leader(request.leader), throttle);
                    self.sender.complete(&request, &response.map(Some), now);
                }
            }
        }
        let metadata = &self.session.metadata;
        if std::mem::replace(&mut self.metadata_version, metadata.version) != metadata.version {
            metadata.permanent_error(&self.topic).map_or(Ok(()), Err)?;
            self.sender.update(metadata);
        }
        if self.sender.take_needs_metadata() {
            self.session.refresh_metadata();
        }
        self.sender.expire(now);
        Ok(())
    }

    fn send_requests(&mut self, now: Duration, is_flushing: bool) -> Result<(), ClientError> {
        let settings = self.sender.settings();
        let has_response = settings.acks != 0;
        let mut timeout = settings.request_timeout.saturating_add(RESPONSE_GRACE);
        if !settings.is_idempotent {
            // Each request that is given up too early doubles records.
            timeout = timeout.max(self.client().settings.request_timeout);
        }
        if self.sender.needs_producer_id()
            && self.sender.has_partitions()
            && settings.transactional_id.is_none()
            && self.request_id_at.take_if(|at| *at <= now).is_some()
        {
            self.session.send_to_any(Key::ProducerId, |_| InitProducerIdRequest {
                transactional_id: None,
                transaction_timeout_ms: i32::MAX,
                ..Default::default()
            });
        }
        if self.sender.needs_producer_id() {
            for leader in self.sender.leaders_with_records() {
                if self.early_connections.insert(leader) {
                    self.session.connect_to_leader(leader, timeout);
                }
            }
        }
        while let Some((sent, request)) = self.sender.next_request(now, is_flushing)? {
            let leader = sent.leader;
            let longest = timeout.max(self.sender.settings().delivery_timeout);
            let timeout = timeout.saturating_mul(sent.patience).min(longest);
            let call = Call { has_response, ..Call::new(Key::Produce(sent), PRODUCE, timeout) };
            self.session.send(Lane::Leader(leader), leader, call, move |_| request);
        }
        Ok(())
    }

    fn set_producer_id(&mut self, reply: Reply, now: Duration) -> Result<(), ClientError> {
        self.request_id_at = Some(now + BACKOFF);
        let id = decode::<InitProducerIdResponse>(reply).and_then(|response| {
            check(response.error_code, None)?;
            Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)))
        });
        match id {
            Ok(id) => self.sender.set_producer_id(id),
            Err(error) if error.may_pass() || error.code() == Some(ErrorCode::RequestTimedOut) => {
                self.session.refresh_metadata();
            }
            Err(error @ (ClientError::Refused(_) | ClientError::Unserved(_))) => {
                return Err(ClientError::NoIdempotence(Box::new(error)));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
