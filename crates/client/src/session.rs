//! What producer and consumer share: connections, and metadata that is kept up to date.

use std::time::Duration;

use ottla_protocol::Message;
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_types::SortedMap;

use super::lanes::{Call, Lane, Lanes, Waker};
use super::link::{Link, Reply, decode};
use super::metadata::Metadata;
use super::{Address, BACKOFF, Client, ClientError, Connection, metadata_request};

/// Longest pause between requests for metadata while it is out of date.
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// After this time, a request that any broker can serve goes to another one.
const ANY_TIMEOUT: Duration = Duration::from_secs(5);
/// An address is reported once, when it has been unreachable for so long.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// Connections to one cluster. `K` identifies the caller's requests.
pub struct Session<K> {
    /// Settings and clock, and calls that may block.
    pub client: Client,
    /// The metadata so far.
    pub metadata: Metadata,
    /// The key `None` is a request for metadata.
    lanes: Lanes<Option<K>>,
    /// The topics of interest; `None` for all.
    topics: Option<Vec<String>>,
    creates_topics: bool,
    max_age: Duration,
    refresh: Refresh,
    /// The broker that serves [`Lane::Any`], as an index of [`Self::addresses`].
    any: usize,
    changes_any: bool,
    /// Since when addresses are unreachable; `None` after the report.
    unreachable: SortedMap<Address, Option<Duration>>,
    /// A failed authentication, a connection to the wrong cluster or broker, or a change that a read-only
    /// client has refused. It ends the session.
    failure: Option<ClientError>,
}

#[derive(Default)]
struct Refresh {
    is_in_flight: bool,
    is_urgent: bool,
    /// When the last one ended.
    last: Duration,
    backoff: Duration,
}

impl<K> Session<K> {
    /// A session that requests metadata for these topics, or for all, with its first poll.
    pub fn new(
        mut client: Client,
        topics: Option<Vec<String>>,
        creates_topics: bool,
        max_age: Duration,
    ) -> Result<Self, ClientError> {
        if client.settings.bootstrap_servers.is_empty() {
            return Err(ClientError::NoServers);
        }
        // With TLS and SASL, a new connection takes six round trips.
        let mut lanes = Lanes::new();
        let mut any = client.first_server;
        if let Some(link) = client.first.take().and_then(Connection::into_link) {
            let servers = &client.settings.bootstrap_servers;
            any = servers.iter().position(|it| it == link.address()).unwrap_or(0);
            lanes.adopt(Lane::Any, link);
        }
        for (id, connection) in std::mem::take(&mut client.connections) {
            if let Some(link) = connection.into_link() {
                lanes.adopt(Lane::Leader(id), link);
            }
        }
        Ok(Self {
            lanes,
            creates_topics: creates_topics && !client.is_read_only(),
            client,
            metadata: Metadata::default(),
            topics,
            max_age,
            refresh: Refresh { is_urgent: true, ..Refresh::default() },
            any,
            changes_any: false,
            unreachable: SortedMap::new(),
            failure: None,
        })
    }

    /// Takes recent metadata in place of its first request.
    pub fn begin_with(&mut self, metadata: Metadata) {
        self.metadata = metadata;
        self.refresh = Refresh { last: self.now(), ..Refresh::default() };
    }

    /// Gives its idle connections and its leaders to the client of which its own is a fork.
    pub fn return_connections(self, client: &mut Client) {
        client.leaders = self.metadata;
        for (lane, link) in self.lanes.into_idle() {
            let is_bootstrap = client.settings.bootstrap_servers.contains(link.address());
            let connection = Connection::with_link(client, link);
            match lane {
                Lane::Leader(_) if is_bootstrap && client.first.is_none() => {
                    client.first = Some(connection);
                }
                Lane::Any => client.first = Some(connection),
                Lane::Leader(id) => _ = client.connections.insert(id, connection),
                Lane::Coordinator => {}
            }
        }
    }

    /// The monotonic time.
    pub fn now(&self) -> Duration {
        self.client.clock().monotonic()
    }

    /// A handle with which other threads end the wait of [`Self::poll`].
    pub fn waker(&self) -> Waker {
        self.lanes.waker()
    }

    /// Changes the topics of interest.
    pub fn set_topics(&mut self, topics: Option<Vec<String>>) {
        self.refresh.is_urgent |= topics != self.topics;
        self.topics = topics;
    }

    /// Requests metadata soon, and from another broker: this one may be the cause of the error.
    pub fn refresh_metadata(&mut self) {
        if self.metadata.version > 0 && !self.refresh.is_in_flight {
            (self.refresh.is_urgent, self.changes_any) = (true, true);
        }
    }

    /// Sends a request that any broker can serve.
    pub fn send_to_any<Q: Message + 'static>(
        &mut self,
        key: K,
        build: impl FnOnce(i16) -> Q + 'static,
    ) {
        self.send_any(Some(key), build);
    }

    fn send_any<Q: Message + 'static>(
        &mut self,
        key: Option<K>,
        build: impl FnOnce(i16) -> Q + 'static,
    ) {
        let addresses = self.addresses();
        if self.changes_any && self.lanes.is_idle(Lane::Any) {
            (self.any, self.changes_any) = ((self.any + 1) % addresses.len().max(1), false);
        }
        let address = addresses.get(self.any).cloned().unwrap_or_default();
        let timeout = self.client.settings.request_timeout.min(ANY_TIMEOUT);
        // Before the first response, nothing says which of the bootstrap servers is up.
        if self.metadata.version == 0
            && let Ok(link) = Link::to_bootstrap_server(&self.client, self.any, timeout)
        {
            self.lanes.open(Lane::Any, link);
        }
        let call = Call::new(key, i16::MAX, timeout);
        self.lanes.send(&self.client, Lane::Any, &address, call, build);
    }

    /// The bootstrap servers, then the other brokers.
    fn addresses(&self) -> Vec<Address> {
        let bootstrap = &self.client.settings.bootstrap_servers;
        if self.client.settings.local.is_some() {
            return bootstrap.clone();
        }
        let brokers = self.metadata.brokers.keys().map(|id| self.address(*id));
        let others = brokers.filter(|address| !bootstrap.contains(address));
        bootstrap.iter().cloned().chain(others).collect()
    }

    fn address(&self, broker: i32) -> Address {
        let own = self.client.own_addresses.get(&broker);
        own.or_else(|| self.metadata.brokers.get(&broker)).cloned().unwrap_or_default()
    }

    /// Begins to connect to a leader, so that the handshake shares its round trips with other requests.
    pub fn connect_to_leader(&mut self, leader: i32, timeout: Duration) {
        let link = Link::new(&self.client, &self.address(leader), timeout);
        self.lanes.open(Lane::Leader(leader), link);
    }

    /// Returns the lane on which a request reaches this leader soonest: the first connection of the
    /// client, if that leads to the same broker.
    pub fn nearest_lane(&self, leader: i32) -> Lane {
        match self.lanes.address(Lane::Any) == Some(&self.address(leader)) {
            true => Lane::Any,
            false => Lane::Leader(leader),
        }
    }

    /// Sends a request to a broker that the metadata has.
    pub fn send<Q: Message + 'static>(
        &mut self,
        lane: Lane,
        broker: i32,
        call: Call<K>,
        build: impl FnOnce(i16) -> Q + 'static,
    ) {
        let Call { key, max_version, timeout, has_response } = call;
        let call = Call { key: Some(key), max_version, timeout, has_response };
        let address = self.address(broker);
        // This request has more need of the first connection than the next one for metadata.
        if self.lanes.address(Lane::Any) == Some(&address) && self.client.needs_no_check(&address) {
            self.lanes.hand_over(Lane::Any, lane);
        }
        self.lanes.send(&self.client, lane, &address, call, build);
    }

    /// Holds back the requests of a lane for the throttle time of its last response (KIP-219).
    pub fn throttle(&mut self, lane: Lane, throttle_time_ms: i32) {
        if let Ok(millis @ 1..) = u64::try_from(throttle_time_ms) {
            self.lanes.throttle(lane, Duration::from_millis(millis));
        }
    }

    /// Closes a connection. Its requests fail.
    pub fn disconnect(&mut self, lane: Lane) {
        self.lanes.disconnect(lane);
    }

    /// Returns the replies to the caller's requests, for which it waits at most that long. It may
    /// return earlier without any.
    pub fn poll(&mut self, wait: Duration) -> Result<Vec<(K, Reply)>, ClientError> {
        self.failure.clone().map_or(Ok(()), Err)?;
        self.request_metadata();
        let mut replies = Vec::new();
        for (key, reply) in self.lanes.poll(&self.client, wait)? {
            if let Err(error) = &reply {
                self.report(error);
            }
            match key {
                Some(key) => replies.push((key, reply)),
                None => self.update_metadata(reply)?,
            }
        }
        Ok(replies)
    }

    fn request_metadata(&mut self) {
        let (age, refresh) = (self.now().saturating_sub(self.refresh.last), &mut self.refresh);
        if refresh.is_in_flight || age < refresh.backoff || !refresh.is_urgent && age < self.max_age
        {
            return;
        }
        refresh.backoff = match refresh.is_urgent && age < 2 * MAX_BACKOFF {
            true => (refresh.backoff * 2).clamp(BACKOFF / 4, MAX_BACKOFF),
            false => BACKOFF / 4,
        };
        (refresh.is_in_flight, refresh.is_urgent) = (true, false);
        let topics = self.topics.as_ref().map(|all| Vec::from_iter(all.iter().map(String::as_str)));
        let request = metadata_request(topics.as_deref(), self.creates_topics);
        self.send_any(None, move |_| request);
    }

    fn update_metadata(&mut self, reply: Reply) -> Result<(), ClientError> {
        (self.refresh.is_in_flight, self.refresh.last) = (false, self.now());
        match decode::<MetadataResponse>(reply) {
            Ok(response) if !response.brokers.is_empty() => {
                self.client.route.note_metadata(&response);
                self.metadata.update(&response);
                // Another bootstrap server than the first one may have responded.
                let responder = self.lanes.address(Lane::Any);
                if let Some(index) = self.addresses().iter().position(|it| Some(it) == responder) {
                    self.any = index;
                }
            }
            Err(error) if !error.may_pass() && self.metadata.version == 0 => return Err(error),
            _ => (self.refresh.is_urgent, self.changes_any) = (true, true),
        }
        Ok(())
    }

    fn report(&mut self, error: &ClientError) {
        if let ClientError::Authentication(_)
        | ClientError::OtherCluster(_)
        | ClientError::WrongBroker(_)
        | ClientError::ReadOnly(_) = error
        {
            self.failure = Some(error.clone());
        }
        let ClientError::Unreachable { host, port, .. } = error else { return };
        let now = self.now();
        let since = self.unreachable.entry((host.clone(), *port)).or_insert(Some(now));
        if since.take_if(|since| now >= *since + REPORT_DELAY).is_some() {
            self.client.report_unreachable(error, None);
        }
    }
}
