//! The consumer of all tools and of the web UI: reads partitions, alone or as a member of a group.
//!
//! It fetches from all leaders at once, and requests the next records before it returns the present
//! ones. The decisions are in `fetcher`, `member` and `assignor`; this file connects them to the
//! network.

mod assignor;
mod fetcher;
mod heartbeat_thread;
mod losses;
mod member;
mod open_transactions;
mod ranges;
mod tails;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_protocol::{ErrorCode, Message, Str};
use ottla_types::{Sort as _, SortedMap, SortedSet, TopicPartition};

pub use self::assignor::{Assignor, Subscription, decode_assignment};
use self::fetcher::Fetcher;
use self::heartbeat_thread::HeartbeatThread;
pub use self::losses::{CatchUp, Loss, Losses};
pub use self::member::Event;
use self::member::{Member, Request, Response};
pub use self::open_transactions::OpenTransactions;
pub use self::ranges::RangeReader;
pub use self::tails::TailSearch;
use super::fetch::Fetched;
use super::groups::{OFFSET_COMMIT, OFFSET_FETCH};
use super::lanes::{Call, Lane};
use super::link::{Reply, decode};
use super::session::Session;
use super::{Client, ClientError, GROUP, coordinator_request, found_coordinator, new_member_id};

/// The newest version that identifies topics by name, and the first with the last fetched epoch.
const FETCH: i16 = 12;
/// How long a commit may take, normally and after a request to stop.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_GRACE: Duration = Duration::from_secs(2);
/// After a long pause of the caller, [`Consumer::keep_alive`] waits this long for the coordinator.
const RESUME_TIMEOUT: Duration = Duration::from_secs(2);
/// A reader waits at most this long for a quota. Kafka never returns a batch that is larger than the quota
/// of a whole window, so the wait could otherwise be endless.
const MAX_THROTTLE_WAIT: Duration = Duration::from_secs(600);

/// Where to begin without an offset: `auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reset {
    /// At the first record.
    Earliest,
    /// At the end.
    Latest,
    /// At the first record of so many past milliseconds.
    ByDuration(i64),
    /// Return an error.
    None,
}

/// How partitions are read. The names are Kafka's.
#[derive(Clone, Debug)]
pub struct FetchSettings {
    /// `auto.offset.reset`
    pub reset: Reset,
    /// `isolation.level`
    pub read_committed: bool,
    /// `fetch.min.bytes`
    pub min_bytes: i32,
    /// `fetch.max.bytes`, here for the responses of all leaders together.
    pub max_bytes: i32,
    /// `max.partition.fetch.bytes`
    pub partition_max_bytes: i32,
    /// `fetch.max.wait.ms`
    pub max_wait: Duration,
    /// `metadata.max.age.ms`: how soon new topics and partitions are noticed.
    pub metadata_max_age: Duration,
    /// `allow.auto.create.topics`
    pub creates_topics: bool,
}

impl Default for FetchSettings {
    fn default() -> Self {
        Self {
            reset: Reset::Latest,
            read_committed: false,
            min_bytes: 1,
            max_bytes: 8 << 20,
            partition_max_bytes: 1 << 20,
            max_wait: Duration::from_millis(500),
            metadata_max_age: Duration::from_secs(2),
            creates_topics: true,
        }
    }
}

/// `group.protocol`
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupProtocol {
    /// The members assign the partitions.
    Classic,
    /// The coordinator does (KIP-848), with the assignor `group.remote.assignor` if one is named.
    /// It also sets the session timeout and the interval of heartbeats.
    Consumer(Option<String>),
}

/// How a consumer takes part in a group.
#[derive(Clone, Debug)]
pub struct GroupSettings {
    /// `group.id`
    pub id: String,
    /// `group.protocol`
    pub protocol: GroupProtocol,
    /// `group.instance.id`: a static member keeps its partitions while it is away.
    pub instance_id: Option<String>,
    /// `partition.assignment.strategy`, in the order of preference.
    pub assignors: Vec<Assignor>,
    /// `session.timeout.ms`
    pub session_timeout: Duration,
    /// `max.poll.interval.ms`
    pub rebalance_timeout: Duration,
    /// `heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `auto.commit.interval.ms`, if `enable.auto.commit` is set.
    pub auto_commit: Option<Duration>,
}

impl GroupSettings {
    /// Kafka's defaults.
    pub fn new(id: &str) -> Self {
        Self {
            id: id.to_owned(),
            protocol: GroupProtocol::Classic,
            instance_id: None,
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            session_timeout: Duration::from_secs(45),
            rebalance_timeout: Duration::from_secs(300),
            heartbeat_interval: Duration::from_secs(3),
            auto_commit: Some(Duration::from_secs(5)),
        }
    }
}

/// Tells whether a topic is wanted, given its name and whether it is internal.
pub type TopicFilter = Box<dyn Fn(&str, bool) -> bool>;

/// What a consumer reads.
pub enum Source {
    /// All partitions of a topic, also future ones.
    Topic(String),
    /// All partitions of the topics that match, also future ones.
    Matching(TopicFilter),
    /// One partition, from that offset, or else from where the reset says. Not for groups.
    Partition(TopicPartition, Result<i64, Reset>),
    /// What [`Consumer::seek`] asks for, of this topic.
    Ranges(String),
}

impl Source {
    fn topic(&self) -> Option<&str> {
        match self {
            Self::Topic(topic) | Self::Ranges(topic) => Some(topic),
            Self::Partition(name, _) => Some(&name.topic),
            Self::Matching(_) => None,
        }
    }
}

enum Key {
    Offsets(i32),
    Fetch(i32),
    Coordinator,
    Member(fn(Reply) -> Result<Response, ClientError>),
}

/// `WaitState` says what a reader with a timeout does next, while it gets no records.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitState {
    /// The timeout has not passed, so the reader keeps sending requests.
    KeepAsking,
    /// The timeout has passed, but on a slow link a single response can take that long. The reader waits
    /// for the requests in flight, which fail by themselves if no bytes arrive.
    AwaitResponses,
    /// Nothing has arrived, and nothing is on its way.
    GiveUp { is_throttled: bool },
}

/// A consumer. It works only within calls of its methods. That includes its heartbeats, unless
/// [`Self::send_heartbeats_in_background`] was called.
pub struct Consumer {
    session: Session<Key>,
    source: Source,
    fetcher: Fetcher,
    member: Option<Member>,
    heartbeat_thread: Option<HeartbeatThread>,
    metadata_version: u64,
    created: Duration,
    /// When the last delay by a quota ends.
    throttled_until: Duration,
    prints_losses: bool,
}

impl Consumer {
    /// A consumer that has not connected yet.
    pub fn new(
        client: Client,
        source: Source,
        settings: FetchSettings,
        group: Option<GroupSettings>,
    ) -> Result<Self, ClientError> {
        let topics = source.topic().map(|topic| vec![topic.to_owned()]);
        let session =
            Session::new(client, topics, settings.creates_topics, settings.metadata_max_age)?;
        Ok(Self {
            created: session.now(),
            session,
            source,
            fetcher: Fetcher::new(settings),
            member: group.map(|group| Member::new(group, &new_member_id())),
            heartbeat_thread: None,
            metadata_version: 0,
            throttled_until: Duration::ZERO,
            prints_losses: true,
        })
    }

    /// Begins with the leaders that the client has looked up last, which saves a round trip. Call it after
    /// any seeks.
    pub fn use_known_leaders(&mut self) -> Result<(), ClientError> {
        let metadata = std::mem::take(&mut self.session.client.leaders);
        if self.source.topic().is_some_and(|topic| metadata.partition_count(topic) > 0) {
            self.session.begin_with(metadata);
            self.follow_metadata()?;
        }
        Ok(())
    }

    /// Its client, for the clock and the request to stop.
    pub fn client(&self) -> &Client {
        &self.session.client
    }

    /// Reads a partition from that offset on. Not for groups.
    pub fn seek(&mut self, name: TopicPartition, offset: i64) {
        self.fetcher.seek(name, offset);
    }

    /// Leaves it to the caller to report [`Self::losses`], which the consumer otherwise prints. `starts`
    /// are the log start offsets at this time, and records that were deleted earlier do not count as lost.
    pub fn watch_for_losses(&mut self, starts: SortedMap<TopicPartition, i64>) {
        self.fetcher.starts = starts;
        self.prints_losses = false;
    }

    /// Reads nothing from `ends` on, and nothing of other partitions. Where compaction could hide keys, an
    /// end moves as far as its [`CatchUp`] allows.
    pub fn stop_at(
        &mut self,
        ends: SortedMap<TopicPartition, i64>,
        catch_ups: SortedMap<TopicPartition, CatchUp>,
    ) {
        self.fetcher.ends = Some(ends);
        self.fetcher.catch_ups = Some(catch_ups);
    }

    /// Keeps the consumer in its group however long the caller blocks, for example on a full pipe.
    pub fn send_heartbeats_in_background(&mut self) -> Result<(), ClientError> {
        if let Some(member) = &self.member {
            self.heartbeat_thread = Some(HeartbeatThread::start(self.client(), &member.settings)?);
        }
        Ok(())
    }

    /// The number of offsets before those of [`Self::stop_at`], once it knows its partitions.
    pub fn remaining(&self) -> Option<i64> {
        let is_settled = self.member.as_ref().is_none_or(Member::is_settled);
        self.fetcher.remaining().filter(|_| self.metadata_version > 0 && is_settled)
    }

    /// True if it has partitions, and knows where it reads each.
    pub fn is_positioned(&self) -> bool {
        self.fetcher.is_positioned()
    }

    /// Returns true if it reads as a member of a group.
    pub fn is_in_group(&self) -> bool {
        self.member.is_some()
    }

    /// True if it waits for the coordinator to give it partitions.
    pub fn is_joining(&self) -> bool {
        self.member.as_ref().is_some_and(Member::is_joining)
    }

    /// How many partitions it reads.
    #[cfg(any(test, feature = "testing"))]
    pub fn partition_count(&self) -> usize {
        self.fetcher.positions().len()
    }

    /// Takes the changes of its partitions in the group. The next poll drops them.
    pub fn events(&mut self) -> Vec<Event> {
        self.member.as_mut().map_or_default(|member| std::mem::take(&mut member.events))
    }

    /// Returns records, for which it waits at most that long; it may return earlier without any.
    /// They are returned again unless they are passed to [`Self::advance`].
    pub fn poll(&mut self, wait: Duration) -> Result<Vec<Fetched>, ClientError> {
        self.events();
        self.fetcher.rewind();
        self.send_fetches();
        let fetched = self.exchange(wait)?;
        if !fetched.is_empty() {
            self.send_fetches();
        }
        Ok(fetched)
    }

    /// Polls like [`Self::poll`], but returns `None` if no records have arrived for the client's API
    /// timeout since the monotonic time `waiting_since`, and none are on their way.
    pub fn poll_or_give_up(
        &mut self,
        waiting_since: Duration,
    ) -> Result<Option<Vec<Fetched>>, ClientError> {
        match self.wait_state(waiting_since, self.client().api_timeout()) {
            WaitState::KeepAsking => self.poll(Duration::MAX).map(Some),
            WaitState::AwaitResponses => {
                self.fetcher.rewind();
                self.exchange(Duration::MAX).map(Some)
            }
            WaitState::GiveUp { .. } => Ok(None),
        }
    }

    /// Applies a timeout to the wait for records. The timeout restarts when a quota's delay ends.
    fn wait_state(&self, waiting_since: Duration, timeout: Duration) -> WaitState {
        let latest_restart = waiting_since + MAX_THROTTLE_WAIT;
        let restart = self.throttled_until.clamp(waiting_since, latest_restart);
        if self.session.now() < restart.saturating_add(timeout) {
            WaitState::KeepAsking
        } else if self.fetcher.is_idle() {
            WaitState::GiveUp { is_throttled: restart == latest_restart }
        } else {
            WaitState::AwaitResponses
        }
    }

    /// Moves the position, which is what commits store, as far as the records were read.
    pub fn advance(&mut self, fetched: &Fetched) {
        self.fetcher.advance(fetched);
    }

    /// Keeps its place in the group while the caller takes long over the records of a poll. Returns
    /// false if a rebalance has begun; the rest of those records must then be dropped.
    pub fn keep_alive(&mut self) -> Result<bool, ClientError> {
        let now = self.session.now();
        if self.heartbeat_thread.as_ref().is_some_and(|thread| thread.has_taken_over(now)) {
            // The caller may block for long again, so it must learn of a rebalance now, and commit.
            self.wait_for_member(RESUME_TIMEOUT, |member| !member.is_stable() || member.is_idle())?;
        } else if self.member.is_some() {
            // Records that arrive meanwhile are fetched again later.
            self.exchange(Duration::ZERO)?;
            self.send_member_request()?;
        }
        Ok(self.may_read())
    }

    /// Commits the positions and waits for the result. Returns why they were not stored, if the
    /// consumer can go on all the same: the group has moved on, or its coordinator is away.
    pub fn commit(&mut self) -> Result<Option<ClientError>, ClientError> {
        let Some(member) = &mut self.member else { return Ok(None) };
        member.commit();
        if !self.wait_for_member(COMMIT_TIMEOUT, |member| !member.is_committing())? {
            return Ok(Some(ErrorCode::CoordinatorNotAvailable.into()));
        }
        Ok(self.member.as_mut().and_then(|member| member.commit_error.take()))
    }

    /// Commits if that is automatic, and leaves the group.
    pub fn close(&mut self) -> Result<(), ClientError> {
        if let Some(line) = self.commit_and_leave()? {
            self.session.client.report(&line);
        }
        Ok(())
    }

    /// As [`Self::close`], but returns the warning about a failed commit.
    pub fn commit_and_leave(&mut self) -> Result<Option<String>, ClientError> {
        let Some(member) = &self.member else { return Ok(None) };
        // A rebalance begins with a commit, and nothing is read during it.
        let is_due = member.settings.auto_commit.is_some()
            && (member.is_stable() || member.is_committing())
            && member.has_uncommitted(&self.fetcher);
        let committed = if is_due { self.commit() } else { Ok(None) };
        if self.member.as_ref().is_some_and(Member::waits_for_rebalance) {
            // The coordinator holds back the response to a join, and would all behind it.
            self.session.disconnect(Lane::Coordinator);
        }
        self.member.iter_mut().for_each(Member::leave);
        let left = self.wait_for_member(STOP_GRACE, Member::has_left);
        let error = committed?;
        left?;
        Ok(error
            .map(|it| format!("Offsets were not committed, so records may be read again: {it}")))
    }

    /// Returns the partitions in which records were deleted or replaced before it read them.
    pub fn losses(&self) -> &Losses {
        &self.fetcher.losses
    }

    /// Returns the losses since the last call, and forgets them.
    pub fn take_losses(&mut self) -> Losses {
        std::mem::take(&mut self.fetcher.losses)
    }

    /// Returns false if the time is up. Records that arrive meanwhile are fetched again later.
    fn wait_for_member(
        &mut self,
        timeout: Duration,
        is_done: impl Fn(&Member) -> bool,
    ) -> Result<bool, ClientError> {
        let start = self.session.now();
        loop {
            self.send_member_request()?;
            if self.member.as_ref().is_none_or(&is_done) {
                return Ok(true);
            }
            let timeout = if self.client().is_stopping() { STOP_GRACE } else { timeout };
            if self.session.now() >= start + timeout {
                return Ok(false);
            }
            self.exchange(Duration::MAX)?;
        }
    }

    fn may_read(&self) -> bool {
        self.member.as_ref().is_none_or(Member::is_stable)
    }

    /// Sends the member's request, waits, and handles all responses.
    fn exchange(&mut self, wait: Duration) -> Result<Vec<Fetched>, ClientError> {
        self.send_member_request()?;
        let mut replies = self.session.poll(wait)?;
        let time = (self.session.now(), self.client().clock().wall());
        // The group comes first, because it decides which records are still wanted.
        replies.order_by_key(|(key, _)| matches!(key, Key::Offsets(_) | Key::Fetch(_)));
        let mut fetched = Vec::new();
        for (key, reply) in replies {
            let response = match key {
                Key::Offsets(leader) => {
                    self.fetcher.handle_offsets(leader, decode(reply), time.0)?;
                    continue;
                }
                Key::Fetch(leader) => {
                    let response = decode::<FetchResponse>(reply);
                    let throttle = response.as_ref().map_or(0, |it| it.throttle_time_ms);
                    self.session.throttle(Lane::Leader(leader), throttle);
                    if let Ok(millis @ 1..) = u64::try_from(throttle) {
                        let end = time.0 + Duration::from_millis(millis);
                        self.throttled_until = self.throttled_until.max(end);
                    }
                    fetched.extend(self.fetcher.handle_fetch(leader, response, time)?);
                    continue;
                }
                Key::Coordinator => self.note_coordinator(reply),
                Key::Member(decode) => decode(reply),
            };
            if let Some(member) = &mut self.member {
                member.handle(response, &mut self.fetcher, time)?;
                self.fetcher.needs_metadata |= member.coordinator.is_none();
            }
        }
        self.follow_metadata()?;
        self.update_heartbeat_thread();
        for warning in std::mem::take(&mut self.fetcher.warnings) {
            if self.prints_losses {
                self.session.client.report(&warning);
            }
        }
        if !self.may_read() {
            fetched.clear();
        }
        Ok(fetched)
    }

    fn update_heartbeat_thread(&mut self) {
        if let (Some(thread), Some(member)) = (&self.heartbeat_thread, &mut self.member) {
            thread.update(member, self.session.now());
        }
    }

    fn note_coordinator(&mut self, reply: Reply) -> Result<Response, ClientError> {
        let (id, address) = found_coordinator(decode(reply)?)?;
        self.session.metadata.brokers.insert(id, address);
        Ok(Response::Coordinator(id))
    }

    /// Adds new partitions, or tells the member of them.
    fn follow_metadata(&mut self) -> Result<(), ClientError> {
        if std::mem::take(&mut self.fetcher.needs_metadata) {
            self.session.refresh_metadata();
        }
        let (metadata, client) = (&self.session.metadata, &self.session.client);
        if metadata.version == 0 {
            let waited = self.session.now().saturating_sub(self.created);
            let has_time = waited < client.settings.api_timeout;
            return has_time.ok_or(ClientError::NoBroker);
        }
        if std::mem::replace(&mut self.metadata_version, metadata.version) == metadata.version {
            return Ok(());
        }
        self.fetcher.note_first_metadata(metadata);
        let topic = self.source.topic();
        topic.and_then(|topic| metadata.permanent_error(topic)).map_or(Ok(()), Err)?;
        self.fetcher.needs_metadata |= topic.is_some_and(|it| metadata.partition_count(it) == 0);
        let wall = client.clock().wall();
        let topics: SortedSet<String> = match &self.source {
            Source::Topic(topic) => SortedSet::from([topic.clone()]),
            Source::Matching(is_wanted) => {
                let all = metadata.topics.iter();
                let wanted = all.filter(|(name, topic)| is_wanted(name, topic.is_internal));
                wanted.map(|(name, _)| name.to_string()).collect()
            }
            Source::Partition(name, start) if !self.fetcher.has(name) => {
                match start {
                    Ok(offset) => self.fetcher.seek(name.clone(), *offset),
                    Err(reset) => self.fetcher.reset(name.clone(), *reset, wall)?,
                }
                return Ok(());
            }
            Source::Partition(..) | Source::Ranges(_) => return Ok(()),
        };
        let Some(member) = &mut self.member else {
            for topic in &topics {
                let indexes = 0..metadata.partition_count(topic);
                for name in indexes.map(|index| TopicPartition::new(topic.as_str(), index)) {
                    if !self.fetcher.has(&name) {
                        self.fetcher.add(name, wall)?;
                    }
                }
            }
            return Ok(());
        };
        // The leader of a group watches the topics of all members.
        let watched = topic.map(|_| topics.iter().chain(member.assigned_counts.keys()).cloned());
        let watched = watched.map(|all| Vec::from_iter(all.collect::<SortedSet<_>>()));
        member.update(topics, metadata);
        self.session.set_topics(watched);
        Ok(())
    }

    fn send_fetches(&mut self) {
        if self.metadata_version == 0 || !self.may_read() {
            return;
        }
        let timeout = self.client().settings.request_timeout;
        let (now, max_wait) = (self.session.now(), self.fetcher.settings.max_wait);
        for (leader, request) in self.fetcher.requests(&self.session.metadata, now) {
            match request {
                fetcher::Request::Offsets(request) => {
                    let call = Call::new(Key::Offsets(leader), i16::MAX, timeout);
                    self.session.send(Lane::Leader(leader), leader, call, move |_| request);
                }
                fetcher::Request::Fetch(request) => {
                    let call = Call::new(Key::Fetch(leader), FETCH, timeout + max_wait);
                    let build = move |version| fetch_request(request, version);
                    self.session.send(Lane::Leader(leader), leader, call, build);
                }
            }
        }
    }

    fn send_member_request(&mut self) -> Result<(), ClientError> {
        self.update_heartbeat_thread();
        let Some(member) = self.member.as_mut().filter(|_| self.metadata_version > 0) else {
            return Ok(());
        };
        let Some(request) = member.next_request(&self.fetcher, self.session.now())? else {
            return Ok(());
        };
        let (group, settings) = (member.settings.id.clone(), &member.settings);
        let request_timeout = self.session.client.settings.request_timeout;
        // Another coordinator must be found before the session ends.
        let quick = request_timeout.min(settings.session_timeout / 2);
        let slow = settings.rebalance_timeout.saturating_add(request_timeout);
        let mut to = Coordinator { session: &mut self.session, id: member.coordinator };
        match request {
            Request::FindCoordinator => {
                let build = move |version| coordinator_request(&group, GROUP, version);
                to.session.send_to_any(Key::Coordinator, build);
            }
            Request::Join(it) => to.send(it, i16::MAX, slow, |it| decode(it).map(Response::Join)),
            Request::Sync(it) => to.send(it, i16::MAX, slow, |it| decode(it).map(Response::Sync)),
            Request::Metadata(it) => {
                to.send(it, i16::MAX, quick, |it| decode(it).map(Response::Metadata));
            }
            Request::Offsets(it) => {
                to.send(it, OFFSET_FETCH, quick, |it| decode(it).map(Response::Offsets));
            }
            Request::Heartbeat(it) => {
                to.send(it, i16::MAX, quick, |it| decode(it).map(Response::Heartbeat));
            }
            Request::GroupHeartbeat(it) => {
                to.send(it, i16::MAX, quick, |it| decode(it).map(Response::GroupHeartbeat));
            }
            Request::Commit(it) => {
                to.send(it, OFFSET_COMMIT, quick, |it| decode(it).map(Response::Commit));
            }
            Request::Leave(id) => {
                let call = Call::new(Key::Member(|_| Ok(Response::Leave)), i16::MAX, quick);
                let build = move |version| leave_request(&group, id, version);
                to.session.send(Lane::Coordinator, to.id.unwrap_or(-1), call, build);
            }
        }
        Ok(())
    }
}

/// The connection to a group's coordinator.
struct Coordinator<'s> {
    session: &'s mut Session<Key>,
    id: Option<i32>,
}

impl Coordinator<'_> {
    fn send<Q: Message + 'static>(
        &mut self,
        request: Q,
        max_version: i16,
        timeout: Duration,
        decode: fn(Reply) -> Result<Response, ClientError>,
    ) {
        let call = Call::new(Key::Member(decode), max_version, timeout);
        self.session.send(Lane::Coordinator, self.id.unwrap_or(-1), call, move |_| request);
    }
}

fn fetch_request(mut request: FetchRequest, version: i16) -> FetchRequest {
    if version < FETCH {
        let partitions = request.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| partition.last_fetched_epoch = -1);
    }
    request
}

fn leave_request(group: &str, member_id: Str, version: i16) -> LeaveGroupRequest {
    let (member_id, members) = match version {
        ..=2 => (member_id, Vec::new()),
        _ => (Str::default(), vec![MemberIdentity { member_id, ..Default::default() }]),
    };
    LeaveGroupRequest { group_id: group.into(), member_id, members, ..Default::default() }
}
