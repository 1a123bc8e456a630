//! A client for Kafka brokers, which the command line tools and the page of `http` use.
//!
//! [`Client`] is for administration: each call sends a request and waits for its response. It knows
//! the brokers of a cluster, finds coordinators, and retries after temporary errors. [`Connection`]
//! communicates with one broker, with the newest version of each API that both sides support.
//!
//! [`producer`], [`consumer`] and [`share_consumer`] move records. They have requests to several
//! brokers in flight, so that no broker and no partition holds up the others.
//!
//! A cluster can be far away, so round trips must not grow with the number of topics, partitions or
//! groups. [`offsets`], [`groups`] and [`consumer::RangeReader`] take all of them in one call.
//!
//! All of them block, and use the channels of `ottla_network::client`: a `link` has the requests to one
//! broker, and `runtime` runs links on the caller's thread while it waits.

mod all_brokers;
mod connection;
mod connector;
pub mod consumer;
mod error;
pub mod fetch;
pub mod groups;
mod lanes;
pub mod leaders;
mod link;
mod metadata;
pub mod offsets;
pub mod partitioner;
mod pipeline;
pub mod producer;
mod read_only;
mod route;
mod runtime;
pub mod sample;
pub mod services;
mod session;
pub mod share_consumer;
pub mod share_groups;
pub mod sizes;
pub mod streams_groups;
mod target;
pub mod transactions;

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fmt, io};

use ottla_network::client::Security;
use ottla_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use ottla_protocol::messages::describe_cluster_response::{
    DescribeClusterBroker, DescribeClusterResponse,
};
use ottla_protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_protocol::messages::list_groups_request::ListGroupsRequest;
use ottla_protocol::messages::list_groups_response::{ListGroupsResponse, ListedGroup};
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponseTopic,
};
use ottla_protocol::{ErrorCode, Request, Str};
use ottla_system::sys::clock::Clock;
use ottla_types::{Sort as _, SortedMap, SortedSet, uuid_text};
use tokio::io::DuplexStream;

use self::all_brokers::Peer;
pub use self::connection::Connection;
pub use self::error::{ClientError, check};
pub use self::lanes::Waker;
use self::link::{decode, encode_up_to};
use self::metadata::Metadata;
pub use self::read_only::READ_ONLY_SETTING;
pub use self::route::is_loopback_host;
use self::route::{Route, SEPARATE_TUNNELS};
use self::runtime::Runtime;

/// Pause between retries; Kafka's `retry.backoff.ms`.
const BACKOFF: Duration = Duration::from_millis(100);

/// Two brokers count as the same one once they have listed the same groups this many times.
const MAX_EQUAL_LISTS: u32 = 20;

/// Kinds of nodes in DescribeCluster.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// Kinds of keys in FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// Servers, credentials, client id and timeouts.
#[derive(Clone, Debug)]
pub struct ClientSettings {
    /// Hosts and ports of some brokers.
    pub bootstrap_servers: Vec<(String, u16)>,
    /// Where to connect in place of an address. TLS still checks the original host.
    pub address_map: SortedMap<Address, Address>,
    /// The bootstrap servers are controllers, and so are all nodes that the client finds.
    pub controllers: bool,
    /// The client id in requests.
    pub client_id: String,
    /// Timeout of a response.
    pub request_timeout: Duration,
    /// Timeout of a call with all its retries.
    pub api_timeout: Duration,
    /// TLS and SASL.
    pub security: Security,
    /// The broker of this process, if the client runs in one.
    pub local: Option<LocalBroker>,
    /// If this is true, every request that could change the cluster fails before it is sent.
    pub is_read_only: bool,
}

/// A broker that is reached without the network and without [`ClientSettings::security`]. It gets
/// all requests that any broker can serve.
#[derive(Clone)]
pub struct LocalBroker {
    /// What stands for it among the bootstrap servers and in [`Client::set_address`].
    pub address: Address,
    /// Opens a connection.
    pub connect: Arc<dyn Fn() -> io::Result<DuplexStream> + Send + Sync>,
}

impl fmt::Debug for LocalBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalBroker").finish_non_exhaustive()
    }
}

/// A broker's host and port.
pub type Address = (String, u16);

/// A client of one cluster.
pub struct Client {
    settings: Rc<ClientSettings>,
    clock: Arc<dyn Clock>,
    runtime: Rc<Runtime>,
    brokers: SortedMap<i32, Address>,
    /// Addresses that replace those in the metadata.
    own_addresses: SortedMap<i32, Address>,
    controller: i32,
    /// The leaders and the coordinators of groups that were last looked up.
    leaders: Metadata,
    /// The next call to leaders may use those without asking for metadata first.
    has_fresh_leaders: bool,
    coordinators: SortedMap<String, i32>,
    connections: SortedMap<i32, Connection>,
    /// A connection to any bootstrap server.
    first: Option<Connection>,
    /// The index of the bootstrap server that is tried first.
    first_server: usize,
    /// Those that have not shown a change in time. A tool with many changes loses that time once.
    skipped_peers: SortedSet<Peer>,
    route: Rc<Route>,
    /// A fork does not repeat that a broker cannot be reached.
    is_fork: bool,
    /// What the user can do if no bootstrap server can be reached. It is reported at most once.
    no_broker_advice: Option<&'static str>,
    /// Not 0 after a request to stop.
    stop: Arc<AtomicUsize>,
}

impl Client {
    /// A client that connects with its first call. `report` is called with a message if no broker
    /// can be reached.
    pub fn new(
        settings: ClientSettings,
        clock: Arc<dyn Clock>,
        report: Box<dyn FnMut(&str)>,
    ) -> Self {
        Self {
            route: Rc::new(Route::new(&settings, report)),
            settings: Rc::new(settings),
            clock,
            runtime: Rc::default(),
            brokers: SortedMap::new(),
            own_addresses: SortedMap::new(),
            controller: -1,
            leaders: Metadata::default(),
            has_fresh_leaders: false,
            coordinators: SortedMap::new(),
            connections: SortedMap::new(),
            first: None,
            first_server: 0,
            skipped_peers: SortedSet::new(),
            is_fork: false,
            no_broker_advice: None,
            stop: Arc::default(),
        }
    }

    /// A client of the broker at that address.
    #[cfg(any(test, feature = "testing"))]
    pub fn of(address: std::net::SocketAddr) -> Self {
        let settings = ClientSettings {
            bootstrap_servers: vec![(address.ip().to_string(), address.port())],
            address_map: SortedMap::new(),
            controllers: false,
            client_id: "test".to_owned(),
            request_timeout: Duration::from_secs(60),
            api_timeout: Duration::from_secs(60),
            security: Security::default(),
            local: None,
            is_read_only: false,
        };
        Self::new(settings, ottla_system::sys::clock::SystemClock::shared(), Box::new(|_| {}))
    }

    /// Another client of the same cluster, with connections of its own and without warnings.
    pub fn fork(&self) -> Self {
        Self {
            runtime: Rc::clone(&self.runtime),
            own_addresses: self.own_addresses.clone(),
            stop: self.stop_flag(),
            route: Rc::clone(&self.route),
            first_server: self.first_server,
            is_fork: true,
            ..Self::new((*self.settings).clone(), Arc::clone(&self.clock), Box::new(|_| {}))
        }
    }

    /// Returns a [fork](Self::fork) that takes over the connections, and the leaders that were looked up last.
    pub fn lend(&mut self) -> Self {
        Self {
            first: self.first.take(),
            connections: std::mem::take(&mut self.connections),
            leaders: std::mem::take(&mut self.leaders),
            ..self.fork()
        }
    }

    /// Returns a [fork](Self::fork) that gives up after `timeout`, for facts that the caller can do
    /// without.
    pub fn fork_with_timeout(&self, timeout: Duration) -> Self {
        let mut fork = self.fork();
        let settings = Rc::make_mut(&mut fork.settings);
        settings.request_timeout = settings.request_timeout.min(timeout);
        settings.api_timeout = settings.api_timeout.min(timeout);
        fork.brokers = self.brokers.clone();
        fork
    }

    /// Any value but 0 in this flag, such as the number of a signal, ends retries and waits soon.
    pub fn stop_flag(&self) -> Arc<AtomicUsize> {
        Arc::clone(&self.stop)
    }

    /// True after a request to stop.
    pub fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Relaxed) != 0
    }

    fn report(&mut self, warning: &str) {
        if !self.is_fork {
            self.route.report(warning);
        }
    }

    /// Sets the advice that is reported when the client starts to retry because it has never reached
    /// the cluster.
    pub fn with_no_broker_advice(self, advice: &'static str) -> Self {
        Self { no_broker_advice: Some(advice), ..self }
    }

    /// Sets a note that is reported once, if the first connection to the cluster fails.
    pub fn set_failure_note(&self, note: Option<String>) {
        self.route.failure_note.replace(note);
    }

    /// Reports that a broker cannot be reached. The client will retry for `patience`, if it is known.
    fn report_unreachable(&mut self, error: &ClientError, patience: Option<Duration>) {
        self.report(&error.to_string());
        let has_reached_cluster =
            !self.brokers.is_empty() || self.route.cluster_id.borrow().is_some();
        if !has_reached_cluster
            && !self.settings.controllers
            && let Some(advice) = self.no_broker_advice.take()
        {
            let limit = patience.map(|time| format!(" for up to {} s", time.as_secs_f64()));
            self.report(&format!("Retrying{}. {advice}", limit.unwrap_or_default()));
        }
    }

    /// Connects to a broker at this address instead of the one that the cluster advertises.
    pub fn set_address(&mut self, broker: i32, address: Address) {
        self.own_addresses.insert(broker, address);
    }

    /// True if the client's nodes are controllers.
    pub fn uses_controllers(&self) -> bool {
        self.settings.controllers
    }

    /// Returns true if the client refuses to change the cluster.
    pub fn is_read_only(&self) -> bool {
        self.settings.is_read_only
    }

    /// The brokers by id, according to the last metadata.
    pub fn brokers(&self) -> &SortedMap<i32, Address> {
        &self.brokers
    }

    /// Sends a request to any broker, or to the active controller: other controllers do not forward.
    pub fn call<Q: Request>(&mut self, request: &Q) -> Result<Q::Response, ClientError> {
        match self.settings.controllers {
            true => self.call_controller(request),
            false => self.any()?.call(request),
        }
    }

    /// Sends a request to the broker with that id.
    pub fn call_broker<Q: Request>(
        &mut self,
        broker: i32,
        request: &Q,
    ) -> Result<Q::Response, ClientError> {
        self.broker(broker)?.call(request)
    }

    /// Sends a request to the controller, or to a broker that forwards it.
    pub fn call_controller<Q: Request>(&mut self, request: &Q) -> Result<Q::Response, ClientError> {
        self.controller_connection()?.call(request)
    }

    fn controller_connection(&mut self) -> Result<&mut Connection, ClientError> {
        if self.brokers.is_empty() {
            self.find_nodes()?;
        }
        // With KRaft all brokers forward, and the metadata name a random one, which this client may
        // not reach. Brokers with ZooKeeper have no quorum to describe.
        // The local broker must get the request in any case, because only it knows the user.
        let forwards = self.settings.local.is_some()
            || !self.settings.controllers && self.any()?.version::<DescribeQuorumRequest>().is_ok();
        match !forwards && self.brokers.contains_key(&self.controller) {
            true => self.broker(self.controller),
            false => self.any(),
        }
    }

    /// The connection to a bootstrap server.
    pub fn any(&mut self) -> Result<&mut Connection, ClientError> {
        let first = match self.first.take().filter(Connection::is_open) {
            Some(first) => first,
            None => self.connect_to_any()?,
        };
        Ok(self.first.insert(first))
    }

    fn connect_to_any(&mut self) -> Result<Connection, ClientError> {
        let connection = Connection::open_any(self)?;
        // Later connections begin with the server that has responded.
        let mut servers = self.settings.bootstrap_servers.iter();
        self.first_server = servers.position(|server| server == connection.address()).unwrap_or(0);
        Ok(connection)
    }

    /// A new connection to the broker with that id.
    pub fn connect(&mut self, id: i32) -> Result<Connection, ClientError> {
        if !self.brokers.contains_key(&id) {
            self.find_nodes()?;
        }
        Connection::open(self, self.address_of(id).ok_or(ErrorCode::BrokerNotAvailable)?)
    }

    fn address_of(&self, id: i32) -> Option<&Address> {
        self.own_addresses.get(&id).or_else(|| self.brokers.get(&id))
    }

    /// The connection to the broker with that id.
    pub fn broker(&mut self, id: i32) -> Result<&mut Connection, ClientError> {
        if self.is_reached_by_first(id) {
            return self.any();
        }
        let open = self.connections.remove(&id).filter(Connection::is_open);
        let connection = match open {
            Some(connection) => connection,
            None => self.connect(id)?,
        };
        Ok(self.connections.entry(id).or_insert(connection))
    }

    /// Returns true if the connection to a bootstrap server can stand in for a new one to this broker.
    fn is_reached_by_first(&self, id: i32) -> bool {
        let first = self.first.as_ref().filter(|it| it.is_open()).map(Connection::address);
        !self.connections.contains_key(&id)
            && first.is_some_and(|it| self.address_of(id) == Some(it) && self.needs_no_check(it))
    }

    /// Returns false if a new connection to this address would first make sure which broker it has reached.
    fn needs_no_check(&self, address: &Address) -> bool {
        self.route.expected_broker(address, &self.settings).is_none()
    }

    /// Requests the brokers, or the controllers if the client is connected to them.
    pub fn find_nodes(&mut self) -> Result<(), ClientError> {
        match self.settings.controllers {
            true => self.cluster(false).map(drop),
            false => self.metadata(Some(&[])).map(drop),
        }
    }

    /// Requests the cluster's id and its brokers, or its controllers if the client is connected to
    /// them. Fenced brokers can be included.
    pub fn cluster(
        &mut self,
        include_fenced_brokers: bool,
    ) -> Result<DescribeClusterResponse, ClientError> {
        let endpoint_type = if self.settings.controllers { CONTROLLERS } else { BROKERS };
        let request =
            DescribeClusterRequest { endpoint_type, include_fenced_brokers, ..Default::default() };
        let cluster = self.any()?.call(&request)?;
        check(cluster.error_code, cluster.error_message.as_ref())?;
        let nodes = cluster.brokers.iter().filter(|node| !node.is_fenced);
        let address = |node: &DescribeClusterBroker| {
            (node.broker_id, (node.host.to_string(), u16::try_from(node.port).unwrap_or(0)))
        };
        self.brokers = nodes.map(address).collect();
        self.route.note_brokers(self.brokers.clone());
        self.controller = cluster.controller_id;
        Ok(cluster)
    }

    /// Requests brokers and topics: the given ones, or all with `None`. Does not create topics.
    pub fn metadata(&mut self, topics: Option<&[&str]>) -> Result<MetadataResponse, ClientError> {
        let metadata = self.call(&metadata_request(topics, false))?;
        let address = |broker: &MetadataResponseBroker| {
            (broker.node_id, (broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0)))
        };
        self.brokers = metadata.brokers.iter().map(address).collect();
        self.controller = metadata.controller_id;
        self.route.note_metadata(&metadata);
        Ok(metadata)
    }

    /// Keeps the leaders in a response that has just arrived, so that the next call to them need not ask again.
    pub fn remember_leaders(&mut self, metadata: &MetadataResponse) {
        self.leaders.update(metadata);
        self.has_fresh_leaders = true;
    }

    /// All topics by name.
    pub fn topics(&mut self) -> Result<Vec<MetadataResponseTopic>, ClientError> {
        let mut topics = self.retry(|client| client.metadata(None))?.topics;
        topics.order_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// These topics.
    ///
    /// # Errors
    /// The error of the first topic that has one, such as `UnknownTopicOrPartition`.
    pub fn describe_topics(
        &mut self,
        names: &[&str],
    ) -> Result<Vec<MetadataResponseTopic>, ClientError> {
        let topics = self.retry(|client| client.metadata(Some(names)))?.topics;
        topics.iter().try_for_each(|topic| check(topic.error_code, None))?;
        Ok(topics)
    }

    /// The broker that coordinates a group.
    pub fn coordinator(&mut self, group: &str) -> Result<i32, ClientError> {
        self.find_coordinator(group, GROUP)
    }

    /// The broker that coordinates the transactions of a producer.
    pub fn transaction_coordinator(&mut self, id: &str) -> Result<i32, ClientError> {
        self.find_coordinator(id, TRANSACTION)
    }

    fn find_coordinator(&mut self, key: &str, key_type: i8) -> Result<i32, ClientError> {
        let version = self.any()?.version::<FindCoordinatorRequest>()?;
        let found = self.call(&coordinator_request(key, key_type, version))?;
        found_coordinator(found).map(|(id, _)| id)
    }

    /// The groups of all brokers by name, optionally only those in certain states or of certain
    /// types.
    pub fn groups(
        &mut self,
        states: &[&str],
        types: &[&str],
    ) -> Result<Vec<ListedGroup>, ClientError> {
        let request = ListGroupsRequest {
            states_filter: states.iter().map(|state| (*state).into()).collect(),
            types_filter: types.iter().map(|kind| (*kind).into()).collect(),
            ..Default::default()
        };
        let mut equal_lists = 0;
        // If a broker ends, its groups move to others, so all are asked again.
        let mut groups = self.retry(|client| {
            client.metadata(Some(&[]))?;
            client.route.check_separate_tunnels(&client.settings)?;
            let ids = Vec::from_iter(client.brokers.keys().copied());
            let peers = Vec::from_iter(ids.iter().copied().map(Peer::Broker));
            let replies = client.call_each(&peers, &|_, to| encode_up_to(to, i16::MAX, &request));
            let mut lists = Vec::new();
            for (id, reply) in ids.into_iter().zip(replies) {
                let answer: ListGroupsResponse = decode(reply)?;
                check(answer.error_code, None)?;
                lists.push((id, answer.groups));
            }
            if let Err(error) = client.check_distinct_lists(&lists) {
                equal_lists += 1;
                // While groups move to another coordinator, two brokers can list them for a moment.
                let is_lasting = equal_lists >= MAX_EQUAL_LISTS;
                return Err(if is_lasting { error } else { ErrorCode::NotCoordinator.into() });
            }
            Ok(Vec::from_iter(lists.into_iter().flat_map(|(_, groups)| groups)))
        })?;
        groups.order_by(|a, b| a.group_id.cmp(&b.group_id));
        Ok(groups)
    }

    /// Fails if two brokers behind tunnels list the same groups. A group has only one coordinator, so both
    /// tunnels then lead to the same broker.
    fn check_distinct_lists(&self, lists: &[(i32, Vec<ListedGroup>)]) -> Result<(), ClientError> {
        let mut seen: Vec<(i32, SortedSet<&str>)> = Vec::new();
        for (id, groups) in lists {
            if groups.is_empty() || !self.route.may_use_tunnel(*id, &self.settings) {
                continue;
            }
            let names = SortedSet::from_iter(groups.iter().map(|group| &*group.group_id));
            if let Some((other, _)) = seen.iter().find(|(_, others)| *others == names) {
                return Err(ClientError::WrongBroker(format!(
                    "Brokers {other} and {id} list the same groups, so their addresses lead to the same \
                     broker. {SEPARATE_TUNNELS}"
                )));
            }
            seen.push((*id, names));
        }
        Ok(())
    }

    /// Repeats a call after temporary errors, as Kafka's clients do.
    pub fn retry<T>(
        &mut self,
        mut call: impl FnMut(&mut Self) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let deadline = self.clock.monotonic() + self.settings.api_timeout;
        let mut reported = false;
        loop {
            let error = match call(self) {
                Err(error) if error.may_pass() => error,
                done => return done,
            };
            self.prepare_retry(error, deadline, &mut reported)?;
        }
    }

    /// Waits for the next attempt, or fails if there is none. Not generic, so that it is compiled once.
    fn prepare_retry(
        &mut self,
        error: ClientError,
        deadline: Duration,
        reported: &mut bool,
    ) -> Result<(), ClientError> {
        if self.is_stopping() {
            return Err(ClientError::Stopped);
        }
        if self.clock.monotonic() + BACKOFF >= deadline {
            return Err(match error {
                // It was reported.
                ClientError::Unreachable { .. } if *reported => ClientError::NoBroker,
                error => ClientError::TimedOut(Box::new(error)),
            });
        }
        if !*reported && matches!(error, ClientError::Unreachable { .. }) {
            *reported = true;
            self.report_unreachable(&error, Some(self.settings.api_timeout));
        }
        self.pause(BACKOFF);
        let may_have_moved = matches!(error, ClientError::Unreachable { .. })
            || error.code() == Some(ErrorCode::NotController);
        if self.settings.controllers {
            // The controller that was asked may be cut off, and never learn of the new leader.
            self.use_next_server();
            self.brokers.clear();
        } else if may_have_moved && !self.brokers.is_empty() {
            // If this fails, too, the next call reports it.
            let _ = self.find_nodes();
        }
        Ok(())
    }

    /// Sends the next request for any broker to another bootstrap server.
    pub fn use_next_server(&mut self) {
        let servers = self.settings.bootstrap_servers.len().max(1);
        (self.first, self.first_server) = (None, (self.first_server + 1) % servers);
    }

    /// Adds the known brokers to the bootstrap servers, for a client that must outlive those.
    pub fn remember_brokers(&mut self) {
        for address in self.brokers.values() {
            if !self.settings.bootstrap_servers.contains(address) {
                Rc::make_mut(&mut self.settings).bootstrap_servers.push(address.clone());
            }
        }
    }

    /// Sleeps for that time.
    pub fn pause(&self, time: Duration) {
        let end = self.clock.monotonic() + time;
        while let Some(rest) =
            end.checked_sub(self.clock.monotonic()).filter(|rest| !rest.is_zero())
        {
            std::thread::park_timeout(rest);
        }
    }

    /// How long a call may take with all its retries.
    pub fn api_timeout(&self) -> Duration {
        self.settings.api_timeout
    }

    /// Returns how long the client waits for one response.
    pub fn request_timeout(&self) -> Duration {
        self.settings.request_timeout
    }

    /// The clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }
}

/// A request for these topics, or for all.
pub fn metadata_request(topics: Option<&[&str]>, creates_topics: bool) -> MetadataRequest {
    let named =
        |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
    MetadataRequest {
        topics: topics.map(|topics| topics.iter().map(named).collect()),
        allow_auto_topic_creation: creates_topics,
        ..Default::default()
    }
}

/// Members of consumer and share groups choose their own ids.
fn new_member_id() -> String {
    uuid_text(uuid::Uuid::new_v4())
}

fn coordinator_request(key: &str, key_type: i8, version: i16) -> FindCoordinatorRequest {
    // Since version 4 the request can contain several groups.
    let (key, coordinator_keys) = match version {
        ..=3 => (key.into(), Vec::new()),
        _ => (Str::default(), vec![key.into()]),
    };
    FindCoordinatorRequest { key, key_type, coordinator_keys, ..Default::default() }
}

fn found_coordinator(mut found: FindCoordinatorResponse) -> Result<(i32, Address), ClientError> {
    let (code, message, id, host, port) = match found.coordinators.pop() {
        Some(it) => (it.error_code, it.error_message, it.node_id, it.host, it.port),
        None => (found.error_code, found.error_message, found.node_id, found.host, found.port),
    };
    check(code, message.as_ref())?;
    Ok((id, (host.to_string(), u16::try_from(port).unwrap_or(0))))
}
