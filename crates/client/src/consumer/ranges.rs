//! Reads ranges of offsets from many partitions together, with one Fetch in flight for each leader.
//!
//! The records of one partition arrive in order. Each leader serves its ranges in the order in which they
//! were added, as far as the limit for one partition allows.
//! `fetch.max.bytes` limits the memory. An error in one partition ends only that partition's range.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, TopicPartition};

use super::{Consumer, FetchSettings, Losses, Source, WaitState};
use crate::fetch::Fetched;
use crate::{Client, ClientError};

/// The reader fetches at most this many partitions at a time, because every request and response
/// lists each of them until its range ends.
const MAX_ACTIVE_PARTITIONS: usize = 4096;
/// While a quota throttles the reader, it asks for smaller responses, down to this size.
const MIN_FETCH_BYTES: i32 = 32 << 10;
/// A Fetch request lists one partition for each so many bytes that its response may have.
const FETCH_BYTES_PER_PARTITION: i32 = 1 << 10;
/// After a quota has throttled the reader, it asks for at most this size.
const MAX_THROTTLED_FETCH_BYTES: i32 = 4 << 20;
/// Metadata can be this old, since the reader ignores new partitions and learns of a new leader
/// from an error.
const METADATA_MAX_AGE: Duration = Duration::from_secs(30);

/// The reader returns this for a partition: its next batches, or the error that ends its range.
pub type RangeData = (TopicPartition, Result<Fetched, ClientError>);

/// A `RangeReader` reads one range of offsets from each of many partitions. It has no thread of its
/// own, so it makes progress only while one of its methods runs.
pub struct RangeReader {
    consumer: Consumer,
    /// These ranges have not been given to the fetcher yet.
    waiting: VecDeque<(TopicPartition, Range<i64>)>,
    /// These are the offsets that have yet to arrive, for each range that is being fetched.
    active: SortedMap<TopicPartition, Range<i64>>,
    /// This data has arrived, and [`Self::next`] has not returned it yet.
    arrived: VecDeque<RangeData>,
    /// This is the configured `fetch.max.bytes`. Under a quota, the reader asks for less.
    max_fetch_bytes: i32,
}

impl RangeReader {
    /// Creates a reader for these topics, without creating the topics. The reader takes over the
    /// client's connections, and the leaders that the client looked up last.
    pub fn new(
        client: &mut Client,
        topics: Vec<String>,
        settings: FetchSettings,
    ) -> Result<Self, ClientError> {
        let mut own = client.lend();
        let leaders = std::mem::take(&mut own.leaders);
        let max_fetch_bytes = settings.max_bytes;
        let settings =
            FetchSettings { creates_topics: false, metadata_max_age: METADATA_MAX_AGE, ..settings };
        let no_topics = Source::Matching(Box::new(|_, _| false));
        let mut consumer = Consumer::new(own, no_topics, settings, None)?;
        consumer.fetcher.failures = Some(Vec::new());
        consumer.prints_losses = false;
        let knows_leaders = topics.iter().all(|topic| leaders.partition_count(topic) > 0);
        consumer.session.set_topics(Some(topics));
        if knows_leaders {
            consumer.session.begin_with(leaders);
            consumer.follow_metadata()?;
        }
        Ok(Self {
            consumer,
            waiting: VecDeque::new(),
            active: SortedMap::new(),
            arrived: VecDeque::new(),
            max_fetch_bytes,
        })
    }

    /// Returns the connections to the client, so that it need not connect and authenticate again.
    pub fn close(self, client: &mut Client) {
        self.consumer.session.return_connections(client);
    }

    /// Returns the partitions in which records of a range were deleted before they were read.
    pub fn losses(&self) -> &Losses {
        self.consumer.losses()
    }

    /// Changes the isolation level for the ranges that are added next.
    pub fn set_read_committed(&mut self, read_committed: bool) {
        debug_assert!(self.active.is_empty() && self.waiting.is_empty());
        self.consumer.fetcher.settings.read_committed = read_committed;
    }

    /// Adds a range to read. Any earlier range of the same partition must have ended.
    pub fn add(&mut self, name: TopicPartition, range: Range<i64>) {
        if !range.is_empty() {
            self.waiting.push_back((name, range));
        }
    }

    /// Stops reading a partition for which [`Self::next`] has returned data.
    pub fn cancel(&mut self, name: &TopicPartition) {
        self.active.remove(name);
        self.consumer.fetcher.remove(name);
    }

    /// Stops or resumes the fetching of a partition. A response that is on its way is still returned.
    pub fn set_paused(&mut self, name: &TopicPartition, is_paused: bool) {
        let paused = &mut self.consumer.fetcher.paused;
        if is_paused && self.active.contains_key(name) {
            paused.insert(name.clone());
        } else {
            paused.remove(name);
        }
    }

    /// Returns true if [`Self::next`] may still return data of this partition.
    pub fn is_reading(&self, name: &TopicPartition) -> bool {
        self.active.contains_key(name)
            || self.arrived.iter().any(|(other, _)| other == name)
            || self.waiting.iter().any(|(other, _)| other == name)
    }

    /// Returns the next data of any range, or `None` when all ranges have ended. The ranges fail if
    /// nothing arrives within the client's API timeout. That timeout restarts when a quota's delay ends.
    ///
    /// # Errors
    /// Fails if the whole cluster is affected, or with `Stopped` after a request to stop.
    pub fn next(&mut self) -> Result<Option<RangeData>, ClientError> {
        let start = self.consumer.session.now();
        while self.arrived.is_empty() && !(self.active.is_empty() && self.waiting.is_empty()) {
            if self.consumer.client().is_stopping() {
                return Err(ClientError::Stopped);
            }
            match self.consumer.wait_state(start, self.timeout()) {
                WaitState::KeepAsking => self.send(),
                WaitState::AwaitResponses => {}
                WaitState::GiveUp { is_throttled } => {
                    self.give_up(is_throttled)?;
                    break;
                }
            }
            self.receive()?;
            if !self.arrived.is_empty() {
                // The brokers prepare the next responses while the caller processes this one.
                self.send();
            }
        }
        Ok(self.arrived.pop_front())
    }

    /// Returns the batches that one response has from `offset` on, for a caller that cannot wait long.
    ///
    /// # Errors
    /// Fails with `RequestTimedOut` if no batch arrives within the request timeout.
    pub fn fetch_once(
        &mut self,
        name: &TopicPartition,
        offset: i64,
        read_committed: bool,
    ) -> Result<Fetched, ClientError> {
        self.set_read_committed(read_committed);
        let timeout = self.consumer.client().settings.request_timeout;
        let deadline = self.consumer.session.now().saturating_add(timeout);
        self.add(name.clone(), offset..i64::MAX);
        let mut received = Ok(());
        while received.is_ok() && self.arrived.is_empty() && self.consumer.session.now() < deadline
        {
            self.send();
            received = self.receive();
        }
        self.cancel(name);
        received?;
        match self.arrived.pop_front() {
            Some((_, fetched)) => fetched,
            None => Err(timed_out(name, offset, "")),
        }
    }

    /// Returns how long to wait for data: long enough for a broker to restart, but less if all the
    /// topics have been deleted.
    fn timeout(&self) -> Duration {
        let client = self.consumer.client();
        let errors = &self.consumer.session.metadata.errors;
        let is_gone = |name: &TopicPartition| {
            errors.get(&name.topic) == Some(&ErrorCode::UnknownTopicOrPartition)
        };
        match !self.active.is_empty() && self.active.keys().all(is_gone) {
            true => client.settings.request_timeout.min(client.api_timeout()),
            false => client.api_timeout(),
        }
    }

    fn send(&mut self) {
        let fetcher = &mut self.consumer.fetcher;
        while self.active.len() < MAX_ACTIVE_PARTITIONS + fetcher.paused.len()
            && let Some((name, range)) = self.waiting.pop_front()
        {
            debug_assert!(!fetcher.has(&name), "{name} has two ranges");
            fetcher.seek_in_turn(name.clone(), range.start);
            fetcher.ends.get_or_insert_default().insert(name.clone(), range.end);
            self.active.insert(name, range);
        }
        self.consumer.send_fetches();
    }

    fn receive(&mut self) -> Result<(), ClientError> {
        let throttled_until = self.consumer.throttled_until;
        let fetched = self.consumer.exchange(Duration::MAX)?;
        let fetch_bytes = self.consumer.fetcher.settings.max_bytes;
        // Kafka empties a response that would exceed the quota, so a smaller one gets through sooner.
        if self.consumer.throttled_until > throttled_until {
            self.set_fetch_bytes((fetch_bytes / 2).min(MAX_THROTTLED_FETCH_BYTES));
        } else if !fetched.is_empty() {
            self.set_fetch_bytes(fetch_bytes.saturating_add(fetch_bytes / 4));
        }
        let Self { consumer: Consumer { fetcher, .. }, active, arrived, .. } = self;
        arrived.extend(fetched.into_iter().map(|it| (it.name.clone(), Ok(it))));
        for (name, error) in fetcher.failures.replace(Vec::new()).unwrap_or_default() {
            fetcher.remove(&name);
            if active.remove(&name).is_some() {
                arrived.push_back((name, Err(error)));
            }
        }
        active.retain(|name, rest| {
            // Retention can also move a position, even past the end of its range.
            let Some(offset) = fetcher.pass_fetched(name) else { return true };
            let has_gone_back = offset < rest.start;
            rest.start = offset;
            if has_gone_back {
                let text = format!("{name} has lost its end meanwhile.");
                let error = ClientError::refused(ErrorCode::OffsetOutOfRange, text);
                arrived.push_back((name.clone(), Err(error)));
            }
            let is_unfinished = !has_gone_back && offset < rest.end;
            if !is_unfinished {
                fetcher.remove(name);
            }
            is_unfinished
        });
        Ok(())
    }

    fn set_fetch_bytes(&mut self, bytes: i32) {
        let bytes = bytes.max(MIN_FETCH_BYTES);
        let fetcher = &mut self.consumer.fetcher;
        fetcher.settings.max_bytes = bytes.min(self.max_fetch_bytes);
        fetcher.max_partitions = (bytes / FETCH_BYTES_PER_PARTITION).unsigned_abs() as usize;
    }

    /// Fails all active ranges with a timeout.
    fn give_up(&mut self, is_throttled: bool) -> Result<(), ClientError> {
        // If no broker responds at all, report that instead of blaming these partitions.
        self.consumer.session.client.find_nodes()?;
        let cause = if is_throttled { " The quota may be too low for its next batch." } else { "" };
        for (name, rest) in std::mem::take(&mut self.active) {
            self.consumer.fetcher.remove(&name);
            let error = timed_out(&name, rest.start, cause);
            self.arrived.push_back((name, Err(error)));
        }
        Ok(())
    }
}

fn timed_out(name: &TopicPartition, offset: i64, cause: &str) -> ClientError {
    let text = format!("The leader of {name} returned nothing from offset {offset}.{cause}");
    ClientError::refused(ErrorCode::RequestTimedOut, text)
}
