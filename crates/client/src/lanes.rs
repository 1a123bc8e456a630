//! Requests to several brokers at once, on one thread. A broker that hangs delays only its own.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::Message;
use ottla_types::SortedMap;
use tokio::sync::Notify;

use super::link::{Encode, Expectation, Link, Reply, encode, version_of};
use super::{Address, Client, ClientError};

/// The purpose of a connection. Brokers respond in order, so requests that they hold back, such as
/// Fetch and JoinGroup, must not share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Requests that any broker can serve.
    Any,
    /// Requests to the leader with this id.
    Leader(i32),
    /// Requests to the coordinator of a group.
    Coordinator,
}

/// How a request is sent.
#[derive(Debug)]
pub struct Call<K> {
    /// Returned with the response.
    pub key: K,
    /// The newest version that the caller can fill in.
    pub max_version: i16,
    /// How long the connection may stand still.
    pub timeout: Duration,
    /// False for Produce with `acks=0`, which is complete when it is written.
    pub has_response: bool,
}

impl<K> Call<K> {
    /// A request with a response.
    pub fn new(key: K, max_version: i16, timeout: Duration) -> Self {
        Self { key, max_version, timeout, has_response: true }
    }
}

/// Ends the wait of `Lanes::poll` from another thread.
#[derive(Clone, Debug, Default)]
pub struct Waker(Arc<Notify>);

impl Waker {
    /// Ends the present wait, or the next one.
    pub fn wake(&self) {
        self.0.notify_one();
    }
}

/// Connections with requests in flight. `K` identifies requests for the caller.
pub struct Lanes<K> {
    /// Each with the keys of its requests, in order.
    links: SortedMap<Lane, (Link, VecDeque<K>)>,
    complete: Vec<(K, Reply)>,
    waker: Waker,
}

impl<K> Lanes<K> {
    /// No connections yet.
    pub fn new() -> Self {
        Self { links: SortedMap::new(), complete: Vec::new(), waker: Waker::default() }
    }

    /// Uses a connection that is open already.
    pub fn adopt(&mut self, lane: Lane, link: Link) {
        debug_assert!(link.is_idle() && link.responses.is_empty());
        self.links.insert(lane, (link, VecDeque::new()));
    }

    /// Gives the lane a link that begins to connect with the next poll, unless the lane has one.
    pub fn open(&mut self, lane: Lane, link: Link) {
        self.links.entry(lane).or_insert_with(|| (link, VecDeque::new()));
    }

    /// Moves an idle connection to a lane that has none.
    pub fn hand_over(&mut self, from: Lane, to: Lane) {
        if !self.links.contains_key(&to)
            && self.links.get(&from).is_some_and(|(link, _)| link.is_idle())
            && let Some(link) = self.links.remove(&from)
        {
            self.links.insert(to, link);
        }
    }

    /// Returns the address that the lane is connected to, if it has a link.
    pub fn address(&self, lane: Lane) -> Option<&Address> {
        self.links.get(&lane).map(|(link, _)| link.address())
    }

    /// The open connections without a request in flight.
    pub fn into_idle(self) -> impl Iterator<Item = (Lane, Link)> {
        let links = self.links.into_iter().map(|(lane, (link, _))| (lane, link));
        links.filter(|(_, link)| link.is_idle())
    }

    /// A handle for other threads.
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// True if the lane has no request in flight.
    pub fn is_idle(&self, lane: Lane) -> bool {
        self.links.get(&lane).is_none_or(|(_, keys)| keys.is_empty())
    }

    /// Sends the request that `build` makes for the negotiated version. [`Self::poll`] returns
    /// exactly one reply for it; the replies of a lane are in the order of its requests.
    pub fn send<Q: Message + 'static>(
        &mut self,
        client: &Client,
        lane: Lane,
        address: &Address,
        call: Call<K>,
        build: impl FnOnce(i16) -> Q + 'static,
    ) {
        let max_version = call.max_version;
        let encode: Encode = Box::new(move |exchange| {
            let version = version_of::<Q>(exchange)?.min(max_version);
            encode(exchange, version, &build(version))
        });
        self.enqueue(client, lane, address, call, encode);
    }

    fn enqueue(
        &mut self,
        client: &Client,
        lane: Lane,
        address: &Address,
        call: Call<K>,
        encode: Encode,
    ) {
        if self.links.get(&lane).is_some_and(|(link, _)| link.address() != address) {
            self.disconnect(lane);
        }
        let Call { key, timeout, has_response, .. } = call;
        let open = || (Link::new(client, address, timeout), VecDeque::new());
        let (link, keys) = self.links.entry(lane).or_insert_with(open);
        keys.push_back(key);
        let result = link.send(Expectation { timeout, has_response }, encode);
        if !collect(link, keys, result, &mut self.complete) {
            self.links.remove(&lane);
        }
    }

    /// Holds back the requests of a lane for that time, for which the broker does not read them.
    pub fn throttle(&mut self, lane: Lane, time: Duration) {
        if let Some((link, _)) = self.links.get_mut(&lane) {
            link.throttle(time);
        }
    }

    /// Closes a connection. Its requests fail.
    pub fn disconnect(&mut self, lane: Lane) {
        if let Some((mut link, mut keys)) = self.links.remove(&lane) {
            let error = ClientError::Io(io::ErrorKind::ConnectionAborted.into());
            collect(&mut link, &mut keys, Err(error), &mut self.complete);
        }
    }

    /// Waits at most that long for a reply or a wake-up, and returns the replies so far.
    pub fn poll(&mut self, client: &Client, wait: Duration) -> io::Result<Vec<(K, Reply)>> {
        let Self { links, complete, waker } = self;
        let throttles = links.values().filter_map(|(link, _)| link.throttle_left());
        let mut woken = pin!(waker.0.notified());
        client.runtime.run(throttles.fold(wait, Duration::min), &mut |cx| {
            links.retain(|_, (link, keys)| {
                let result = link.poll(cx);
                collect(link, keys, result, complete)
            });
            !complete.is_empty() || woken.as_mut().poll(cx).is_ready()
        })?;
        // With one step of a login for each poll of a slow caller, its heartbeat would be too late.
        if let Some((link, keys)) = links.get_mut(&Lane::Coordinator).filter(|_| wait.is_zero())
            && link.is_renewing()
        {
            let mut result = Ok(());
            client.runtime.run(Duration::MAX, &mut |cx| {
                result = link.poll(cx);
                result.is_err() || !link.is_renewing()
            })?;
            if !collect(link, keys, result, complete) {
                links.remove(&Lane::Coordinator);
            }
        }
        Ok(std::mem::take(complete))
    }
}

/// Takes the responses of a link. After an error, fails its other requests and returns false.
fn collect<K>(
    link: &mut Link,
    keys: &mut VecDeque<K>,
    result: Result<(), ClientError>,
    complete: &mut Vec<(K, Reply)>,
) -> bool {
    while let Some(body) = link.responses.pop_front() {
        complete.extend(keys.pop_front().map(|key| (key, Ok(body))));
    }
    let Err(error) = result else { return true };
    complete.extend(keys.drain(..).map(|key| (key, Err(error.clone()))));
    false
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use ottla_protocol::apis::Api;
    use ottla_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
    use ottla_protocol::messages::metadata_request::MetadataRequest;
    use ottla_protocol::messages::metadata_response::MetadataResponse;
    use ottla_protocol::request::RequestHeader;
    use ottla_protocol::{Chunk, Reader, response};

    use super::*;
    use crate::link::decode;

    const LONG: Duration = Duration::from_secs(60);
    const SHORT: Duration = Duration::from_millis(50);

    /// A client, and a broker whose part the test plays.
    struct Rig {
        listener: TcpListener,
        client: Client,
        lanes: Lanes<i32>,
    }

    impl Rig {
        fn new() -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let client = Client::of(listener.local_addr().unwrap());
            Self { listener, client, lanes: Lanes::new() }
        }

        fn send(&mut self, lane: Lane, key: i32, timeout: Duration) {
            let address = &self.client.settings.bootstrap_servers[0];
            let call = Call::new(key, i16::MAX, timeout);
            self.lanes.send(&self.client, lane, address, call, |_| MetadataRequest::default());
        }

        /// The next replies, each with the controller's id or the error.
        fn replies(&mut self, count: usize) -> Vec<String> {
            let mut replies = Vec::new();
            while replies.len() < count {
                replies.extend(self.lanes.poll(&self.client, LONG).unwrap());
            }
            let text = |(key, reply)| match decode::<MetadataResponse>(reply) {
                Ok(response) => format!("{key}: {}", response.controller_id),
                Err(error) => format!("{key}: {error}"),
            };
            replies.into_iter().map(text).collect()
        }

        /// Opens a lane with three requests, and responds only when all have arrived.
        fn connect(&mut self, lane: Lane) -> TcpStream {
            (1..=3).for_each(|key| self.send(lane, key, LONG));
            let listener = self.listener.try_clone().unwrap();
            std::thread::scope(|scope| {
                let broker = scope.spawn(move || {
                    let mut socket = listener.accept().unwrap().0;
                    socket.set_nodelay(true).unwrap();
                    let api_key = Api::Metadata.key();
                    let api_keys =
                        vec![ApiVersion { api_key, max_version: 9, ..Default::default() }];
                    let versions = ApiVersionsResponse { api_keys, ..Default::default() };
                    let first = frame(&receive(&mut socket), &versions);
                    socket.write_all(&first).unwrap();
                    let all = [10, 20, 30].map(|id| metadata(&mut socket, id));
                    socket.write_all(&all.concat()).unwrap();
                    socket
                });
                assert_eq!(self.replies(3), ["1: 10", "2: 20", "3: 30"]);
                broker.join().unwrap()
            })
        }
    }

    fn receive(socket: &mut TcpStream) -> RequestHeader {
        let mut size = [0; 4];
        socket.read_exact(&mut size).unwrap();
        let mut request = vec![0; u32::from_be_bytes(size) as usize];
        socket.read_exact(&mut request).unwrap();
        RequestHeader::decode(&mut Reader::new(request.into())).unwrap()
    }

    fn frame(header: &RequestHeader, body: &dyn response::AnyResponse) -> Vec<u8> {
        let chunks = response::encode(header.api, header.api_version, header.correlation_id, body);
        let [Chunk::Bytes(frame)] = &chunks.unwrap()[..] else { unreachable!() };
        frame.to_vec()
    }

    /// Reads a request, and returns its response.
    fn metadata(socket: &mut TcpStream, controller_id: i32) -> Vec<u8> {
        frame(&receive(socket), &MetadataResponse { controller_id, ..Default::default() })
    }

    #[test]
    fn a_response_that_waits_for_a_busy_caller_is_no_timeout() {
        let mut rig = Rig::new();
        let mut socket = rig.connect(Lane::Any);
        rig.send(Lane::Any, 4, SHORT);
        // The request has left without a poll.
        let response = metadata(&mut socket, 40);
        socket.write_all(&response).unwrap();
        rig.client.pause(2 * SHORT);
        assert_eq!(rig.replies(1), ["4: 40"]);
    }

    #[test]
    fn a_response_that_arrives_while_the_process_is_suspended_is_no_timeout() {
        let mut rig = Rig::new();
        let mut socket = rig.connect(Lane::Any);
        rig.send(Lane::Any, 4, SHORT);
        let response = metadata(&mut socket, 40);
        let (link, _) = rig.lanes.links.get_mut(&Lane::Any).unwrap();
        let suspended = rig.client.runtime.run(Duration::ZERO, &mut |cx| {
            socket.write_all(&response).unwrap();
            std::thread::park_timeout(2 * SHORT);
            link.poll(cx).unwrap();
            true
        });
        suspended.unwrap();
        assert_eq!(rig.replies(1), ["4: 40"]);
    }

    #[test]
    fn a_broker_that_hangs_fails_only_its_own_requests() {
        let mut rig = Rig::new();
        let (mut working, _hanging) = (rig.connect(Lane::Leader(1)), rig.connect(Lane::Leader(2)));
        rig.send(Lane::Leader(1), 4, LONG);
        rig.send(Lane::Leader(2), 5, SHORT);
        assert_eq!(rig.replies(1), ["5: The connection to the broker failed: timed out"]);
        rig.send(Lane::Leader(2), 6, SHORT);
        assert!(rig.replies(1)[0].ends_with("could not be established: timed out"));
        let response = metadata(&mut working, 40);
        working.write_all(&response).unwrap();
        assert_eq!(rig.replies(1), ["4: 40"]);
    }

    #[test]
    fn a_response_counts_although_the_connection_ends_behind_it() {
        let mut rig = Rig::new();
        let mut socket = rig.connect(Lane::Any);
        (4..=5).for_each(|key| rig.send(Lane::Any, key, LONG));
        let [response, _] = [40, 50].map(|id| metadata(&mut socket, id));
        socket.write_all(&response).unwrap();
        drop(socket);
        let lost = "5: The connection to the broker failed: unexpected end of file";
        assert_eq!(rig.replies(2), ["4: 40", lost]);
    }

    #[test]
    fn a_throttled_request_waits_without_a_timeout() {
        let mut rig = Rig::new();
        let _socket = rig.connect(Lane::Any);
        let start = rig.client.clock().monotonic();
        rig.lanes.throttle(Lane::Any, 4 * SHORT);
        rig.send(Lane::Any, 4, SHORT);
        assert!(rig.replies(1)[0].ends_with("timed out"));
        assert!(rig.client.clock().monotonic() >= start + 5 * SHORT);
    }

    #[test]
    fn a_web_server_is_no_broker() {
        let mut rig = Rig::new();
        let mut socket = rig.connect(Lane::Any);
        rig.send(Lane::Any, 4, LONG);
        socket.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
        assert_eq!(rig.replies(1), ["4: The server does not speak the Kafka protocol"]);
    }
}
