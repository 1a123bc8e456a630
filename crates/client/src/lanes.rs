//! Requests to several brokers at once, on one thread. A broker that hangs delays only its own.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::link::{Encode, Expectation, Link, Reply, encode, version_of};
use super::{Address, Client, ClientError};
use crate::protocol::Message;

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

/// Ends the wait of [`Lanes::poll`] from another thread.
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
    links: BTreeMap<Lane, (Link, VecDeque<K>)>,
    complete: Vec<(K, Reply)>,
    waker: Waker,
}

impl<K> Lanes<K> {
    /// No connections yet.
    pub fn new() -> Self {
        Self { links: BTreeMap::new(), complete: Vec::new(), waker: Waker::default() }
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
