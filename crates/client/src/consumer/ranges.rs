//! Reads ranges of offsets from many partitions together, with one Fetch in flight for each leader.
//!
//! The records of a partition arrive in order, and those of different partitions in any. Memory is
//! limited by `fetch.max.bytes`. An error of one partition ends only its range.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, TopicPartition};

use super::{Consumer, FetchSettings, Source};
use crate::fetch::Fetched;
use crate::{Client, ClientError};

/// Partitions that are read at a time. Each is part of every request and response until it ends.
const MAX_ACTIVE: usize = 4096;
/// Under a quota, responses shrink to this size, and have a partition for so many bytes of it.
const MIN_BUDGET: i32 = 32 << 10;
const BUDGET_PER_PARTITION: i32 = 1 << 10;
/// Kafka never returns a batch that exceeds the quota of a whole window, so even this wait ends.
const MAX_THROTTLED: Duration = Duration::from_secs(600);
/// New partitions are of no interest, and errors show that a leader has changed.
const METADATA_MAX_AGE: Duration = Duration::from_secs(30);

/// The next batches of a partition, or why its range ends early.
pub type Piece = (TopicPartition, Result<Fetched, ClientError>);

/// A reader of ranges. It works only within calls of its methods.
pub struct RangeReader {
    consumer: Consumer,
    waiting: VecDeque<(TopicPartition, Range<i64>)>,
    /// What has not arrived of the ranges that the fetcher has.
    active: SortedMap<TopicPartition, Range<i64>>,
    arrived: VecDeque<Piece>,
    /// `fetch.max.bytes`
    max_budget: i32,
}

impl RangeReader {
    /// A reader for these topics, which it does not create. It takes over the client's connections,
    /// and the leaders that the client has last looked up.
    pub fn new(
        client: &mut Client,
        topics: Vec<String>,
        settings: FetchSettings,
    ) -> Result<Self, ClientError> {
        let mut own = client.fork();
        own.first = client.first.take();
        own.connections = std::mem::take(&mut client.connections);
        let max_budget = settings.max_bytes;
        let settings =
            FetchSettings { creates_topics: false, metadata_max_age: METADATA_MAX_AGE, ..settings };
        let nothing = Source::Matching(Box::new(|_, _| false));
        let mut consumer = Consumer::new(own, nothing, settings, None)?;
        consumer.fetcher.failures = Some(Vec::new());
        let knows_leaders = topics.iter().all(|it| client.leaders.partition_count(it) > 0);
        consumer.session.set_topics(Some(topics));
        if knows_leaders {
            consumer.session.begin_with(std::mem::take(&mut client.leaders));
            consumer.follow_metadata()?;
        }
        Ok(Self {
            consumer,
            waiting: VecDeque::new(),
            active: SortedMap::new(),
            arrived: VecDeque::new(),
            max_budget,
        })
    }

    /// Gives its connections to the client, which then needs no new logins.
    pub fn close(self, client: &mut Client) {
        self.consumer.session.return_connections(client);
    }

    /// True if records of a range were deleted before they were read.
    pub fn has_gap(&self) -> bool {
        self.consumer.fetcher.has_gap
    }

    /// Changes the isolation level for the ranges that are added next.
    pub fn set_read_committed(&mut self, read_committed: bool) {
        debug_assert!(self.active.is_empty() && self.waiting.is_empty());
        self.consumer.fetcher.settings.read_committed = read_committed;
    }

    /// Adds a range. The partition must have no other that is unfinished.
    pub fn add(&mut self, name: TopicPartition, range: Range<i64>) {
        if !range.is_empty() {
            self.waiting.push_back((name, range));
        }
    }

    /// Drops the rest of a range of which a piece was returned.
    pub fn cancel(&mut self, name: &TopicPartition) {
        self.active.remove(name);
        self.consumer.fetcher.remove(name);
    }

    /// The next piece of any range; `None` when all have ended. Ranges fail if nothing arrives for
    /// the client's API timeout, which begins anew when a quota's delay ends.
    ///
    /// # Errors
    /// Those that concern the whole cluster, and `Stopped`.
    pub fn next(&mut self) -> Result<Option<Piece>, ClientError> {
        let start = self.consumer.session.now();
        while self.arrived.is_empty() && !(self.active.is_empty() && self.waiting.is_empty()) {
            if self.consumer.client().is_stopping() {
                return Err(ClientError::Stopped);
            }
            let since = self.consumer.throttled_until.clamp(start, start + MAX_THROTTLED);
            let deadline = since.saturating_add(self.timeout());
            if self.consumer.session.now() < deadline {
                self.send();
            } else if self.consumer.fetcher.is_idle() {
                // Not earlier: on a slow link, one response can take longer than the timeout.
                self.give_up(since == start + MAX_THROTTLED)?;
                break;
            }
            self.receive()?;
            if !self.arrived.is_empty() {
                // The brokers work while the caller does.
                self.send();
            }
        }
        Ok(self.arrived.pop_front())
    }

    /// The batches from an offset on that one response has, for a caller that must not wait long.
    ///
    /// # Errors
    /// `RequestTimedOut` if there are none within the request timeout.
    pub fn sample(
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
        self.arrived.pop_front().map_or_else(|| Err(timed_out(name, offset, "")), |piece| piece.1)
    }

    /// A broker that restarts is worth a long wait, and topics that the cluster no longer has are not.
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
        while self.active.len() < MAX_ACTIVE
            && let Some((name, range)) = self.waiting.pop_front()
        {
            debug_assert!(!fetcher.has(&name), "{name} has two ranges");
            fetcher.seek(name.clone(), range.start);
            fetcher.ends.get_or_insert_default().insert(name.clone(), range.end);
            self.active.insert(name, range);
        }
        self.consumer.send_fetches();
    }

    fn receive(&mut self) -> Result<(), ClientError> {
        let throttled_until = self.consumer.throttled_until;
        let fetched = self.consumer.exchange(Duration::MAX)?;
        let budget = self.consumer.fetcher.settings.max_bytes;
        // Kafka empties a response that would exceed the quota, so a smaller one gets through sooner.
        if self.consumer.throttled_until > throttled_until {
            self.set_budget(budget / 2);
        } else if !fetched.is_empty() {
            self.set_budget(budget.saturating_add(budget / 4));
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
            let has_gone_back = offset < std::mem::replace(&mut rest.start, offset);
            if has_gone_back {
                let text = format!("{name} has lost its end meanwhile.");
                let error = ClientError::refused(ErrorCode::OffsetOutOfRange, text);
                arrived.push_back((name.clone(), Err(error)));
            }
            let goes_on = !has_gone_back && offset < rest.end;
            if !goes_on {
                fetcher.remove(name);
            }
            goes_on
        });
        Ok(())
    }

    fn set_budget(&mut self, bytes: i32) {
        let bytes = bytes.max(MIN_BUDGET);
        let fetcher = &mut self.consumer.fetcher;
        fetcher.settings.max_bytes = bytes.min(self.max_budget);
        fetcher.max_partitions = (bytes / BUDGET_PER_PARTITION).unsigned_abs() as usize;
    }

    fn give_up(&mut self, is_throttled: bool) -> Result<(), ClientError> {
        // If no broker responds, the fault is not that of these partitions.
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
