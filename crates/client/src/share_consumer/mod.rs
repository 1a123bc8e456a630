//! The consumer of `console-share-consumer`: reads a topic as a member of a share group (KIP-932).
//!
//! It fetches only when the caller has no records left, because others cannot get those that it
//! holds. The decisions are in `member`, `sessions` and `delivery`; this file connects them to the
//! network.

mod delivery;
mod member;
mod sessions;

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::share_fetch_response::ShareFetchResponse;

pub use self::delivery::{Acknowledgement, Delivery};
use self::member::Member;
use self::sessions::{Purpose, Sessions};
use super::lanes::{Call, Lane};
use super::link::decode;
use super::session::Session;
use super::{Client, ClientError, GROUP, coordinator_request, found_coordinator, new_member_id};

/// How long the last acknowledgements may take, normally and after a request to stop.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_GRACE: Duration = Duration::from_secs(2);
/// Another coordinator must be found well before the session ends, by default after 45 s.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(15);

/// How a share consumer reads. The names are Kafka's.
#[derive(Clone, Debug)]
pub struct ShareSettings {
    /// `group.id`
    pub group: String,
    /// `max.poll.records`
    pub max_records: i32,
    /// `share.acquire.mode=record_limit`: otherwise, a fetch acquires whole batches.
    pub limits_records: bool,
    /// `fetch.min.bytes`
    pub min_bytes: i32,
    /// `fetch.max.bytes`, here for the responses of all leaders together.
    pub max_bytes: i32,
    /// `fetch.max.wait.ms`
    pub max_wait: Duration,
    /// `metadata.max.age.ms`
    pub metadata_max_age: Duration,
    /// `allow.auto.create.topics`
    pub creates_topics: bool,
}

impl ShareSettings {
    /// The defaults, which are those of the other consumer.
    pub fn new(group: &str) -> Self {
        let usual = super::consumer::FetchSettings::default();
        Self {
            group: group.to_owned(),
            max_records: 500,
            limits_records: false,
            min_bytes: usual.min_bytes,
            max_bytes: usual.max_bytes,
            max_wait: usual.max_wait,
            metadata_max_age: usual.metadata_max_age,
            creates_topics: usual.creates_topics,
        }
    }
}

enum Key {
    Coordinator,
    Heartbeat,
    Fetch(i32),
    Acknowledge(i32),
}

/// A share consumer. It works only within calls of its methods, which includes its heartbeats.
pub struct ShareConsumer {
    session: Session<Key>,
    settings: ShareSettings,
    topic: String,
    member: Member,
    sessions: Sessions,
    /// Records that have arrived, and that the caller has not got yet.
    deliveries: Vec<Delivery>,
    metadata_version: u64,
    created: Duration,
}

impl ShareConsumer {
    /// A consumer that has not connected yet.
    pub fn new(client: Client, topic: &str, settings: ShareSettings) -> Result<Self, ClientError> {
        let (topics, id) = (Some(vec![topic.to_owned()]), new_member_id());
        let session =
            Session::new(client, topics, settings.creates_topics, settings.metadata_max_age)?;
        Ok(Self {
            created: session.now(),
            session,
            topic: topic.to_owned(),
            member: Member::new(&settings.group, &id, topic),
            sessions: Sessions::new(settings.clone(), &id),
            settings,
            deliveries: Vec::new(),
            metadata_version: 0,
        })
    }

    /// Its client, for the clock and the request to stop.
    pub fn client(&self) -> &Client {
        &self.session.client
    }

    /// True if it waits for the coordinator to give it partitions.
    pub fn is_joining(&self) -> bool {
        self.metadata_version > 0 && self.member.target.is_empty()
    }

    /// Returns records, for which it waits at most that long; it may return earlier without any.
    /// Those that are never acknowledged are delivered again when their locks expire, or after
    /// [`Self::close`].
    pub fn poll(&mut self, wait: Duration) -> Result<Vec<Delivery>, ClientError> {
        if self.deliveries.is_empty() {
            let (names, now) = (self.member.target.named(), self.session.now());
            let purpose = Purpose::Fetch(&names, &self.session.metadata);
            let requests = self.sessions.requests(purpose, now);
            self.exchange(requests, wait)?;
        }
        Ok(std::mem::take(&mut self.deliveries))
    }

    /// Takes the verdicts on the records that were read. The next request sends them.
    pub fn acknowledge(&mut self, delivery: &mut Delivery) {
        self.sessions.acknowledge(delivery);
    }

    /// Sends acknowledgements and heartbeats while the caller takes long over the records of a poll.
    pub fn keep_alive(&mut self) -> Result<(), ClientError> {
        let requests = self.sessions.requests(Purpose::Acknowledge, self.session.now());
        self.exchange(requests, Duration::ZERO)
    }

    /// Sends the last acknowledgements, gives back the other records, and leaves the group.
    pub fn close(&mut self) -> Result<(), ClientError> {
        // A broker may release the records of a member that has left, so the sessions come first.
        let timeout = match self.sessions.have_acknowledgements() {
            true => CLOSE_TIMEOUT,
            false => STOP_GRACE,
        };
        let closed = self.close_until(timeout, |it| it.sessions.are_closed());
        if self.sessions.have_acknowledgements() {
            self.sessions.failure = Some(ErrorCode::RequestTimedOut.into());
        }
        self.report_failure();
        self.member.leave();
        let left = self.close_until(STOP_GRACE, |it| it.member.has_left());
        closed.and(left)
    }

    fn close_until(
        &mut self,
        timeout: Duration,
        is_done: fn(&Self) -> bool,
    ) -> Result<(), ClientError> {
        let start = self.session.now();
        loop {
            let timeout = if self.client().is_stopping() { STOP_GRACE } else { timeout };
            if is_done(self) || self.session.now() >= start + timeout {
                return Ok(());
            }
            let requests = self.sessions.requests(Purpose::Close, self.session.now());
            self.exchange(requests, Duration::MAX)?;
        }
    }

    /// Sends these requests and the member's, waits, and handles all responses.
    fn exchange(
        &mut self,
        requests: Vec<(i32, sessions::Request)>,
        wait: Duration,
    ) -> Result<(), ClientError> {
        self.send(requests);
        // After an error, the other responses still end their requests, so that it can close.
        let mut result = Ok(());
        for (key, reply) in self.session.poll(wait)? {
            let now = self.session.now();
            let handled = match key {
                Key::Coordinator => {
                    let found = decode(reply).and_then(found_coordinator).map(|(id, address)| {
                        self.session.metadata.brokers.insert(id, address);
                        id
                    });
                    self.sessions.needs_metadata |= found.is_err();
                    self.member.handle_coordinator(found, now)
                }
                Key::Heartbeat => self.member.handle_heartbeat(decode(reply), now),
                Key::Fetch(leader) => {
                    let response = decode::<ShareFetchResponse>(reply);
                    let throttle = response.as_ref().map_or(0, |it| it.throttle_time_ms);
                    self.session.throttle(Lane::Leader(leader), throttle);
                    let deliveries = self.sessions.handle_fetch(leader, response, now);
                    deliveries.map(|all| self.deliveries.extend(all))
                }
                Key::Acknowledge(leader) => {
                    self.sessions.handle_acknowledge(leader, decode(reply), now)
                }
            };
            result = result.and(handled);
        }
        self.report_failure();
        result.and_then(|()| self.follow_metadata())
    }

    fn send(&mut self, requests: Vec<(i32, sessions::Request)>) {
        let timeout = self.client().settings.request_timeout;
        for (leader, request) in requests {
            let lane = Lane::Leader(leader);
            match request {
                sessions::Request::Fetch(request) => {
                    let timeout = timeout.saturating_add(self.settings.max_wait);
                    let call = Call::new(Key::Fetch(leader), i16::MAX, timeout);
                    self.session.send(lane, leader, call, move |_| request);
                }
                sessions::Request::Acknowledge(request) => {
                    let call = Call::new(Key::Acknowledge(leader), i16::MAX, timeout);
                    self.session.send(lane, leader, call, move |_| request);
                }
            }
        }
        if self.metadata_version == 0 {
            return;
        }
        match self.member.next_request(self.session.now()) {
            Some(member::Request::FindCoordinator) => {
                let group = self.settings.group.clone();
                let build = move |version| coordinator_request(&group, GROUP, version);
                self.session.send_to_any(Key::Coordinator, build);
            }
            Some(member::Request::Heartbeat(coordinator, request)) => {
                let call = Call::new(Key::Heartbeat, i16::MAX, timeout.min(HEARTBEAT_TIMEOUT));
                self.session.send(Lane::Coordinator, coordinator, call, move |_| request);
            }
            None => {}
        }
    }

    fn follow_metadata(&mut self) -> Result<(), ClientError> {
        if std::mem::take(&mut self.sessions.needs_metadata) || self.member.target.lacks_names() {
            self.session.refresh_metadata();
        }
        let metadata = &self.session.metadata;
        if metadata.version == 0 {
            let waited = self.session.now().saturating_sub(self.created);
            let has_time = waited < self.client().settings.api_timeout;
            return has_time.ok_or(ClientError::NoBroker);
        }
        if std::mem::replace(&mut self.metadata_version, metadata.version) == metadata.version {
            return Ok(());
        }
        self.member.target.update_names(metadata);
        metadata.permanent_error(&self.topic).map_or(Ok(()), Err)
    }

    fn report_failure(&mut self) {
        if let Some(error) = self.sessions.failure.take() {
            let line = format!("Records were not acknowledged, so they may be read again: {error}");
            self.session.client.report(&line);
        }
    }
}
