//! Calls to all brokers at once, in which one that cannot be reached fails nothing.
//!
//! The controller acknowledges a change before the brokers have applied it. Kafka's tools hide that
//! behind the start of the next JVM; ours wait until the brokers show the change.

use std::time::Duration;

use ottla_protocol::Request;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_types::SortedMap;

use super::link::{Encode, Reply, decode, encode_up_to};
use super::{Client, ClientError, Connection};

/// Limit of the wait for a change, which a later change can hide for good.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a broker may be silent during that wait.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const MIN_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_millis(50);

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// The next command is likely to ask it, and it may not be reachable at its advertised address.
    Bootstrap,
    Broker(i32),
}

impl Client {
    /// The API versions of each known node, from one attempt within the request timeout.
    pub fn versions_of_all(&mut self) -> SortedMap<i32, Result<ApiVersionsResponse, ClientError>> {
        let mut connections = Vec::new();
        for (id, advertised) in &self.brokers {
            let address = self.own_addresses.get(id).unwrap_or(advertised);
            connections.push(Connection::unopened(self, address));
        }
        let waiting = connections.iter_mut().collect();
        let results = Connection::wait_for_all(self, waiting, self.settings.request_timeout);
        let versions = results
            .into_iter()
            .zip(&connections)
            .map(|(result, connection)| result.map(|()| connection.versions().clone()));
        self.brokers.keys().copied().zip(versions).collect()
    }

    /// Repeats a request at each broker until its response shows a change that was acknowledged.
    ///
    /// It never fails, since the change has been made. `is_visible` must also accept a refusal, so
    /// that a user who may not see the change is not delayed.
    pub fn wait_until_visible<Q: Request + Clone + 'static>(
        &mut self,
        request: &Q,
        is_visible: &dyn Fn(&Q::Response) -> bool,
    ) {
        self.wait_until_visible_on(None, request, is_visible);
    }

    /// The same for one broker, or for all with `None`.
    pub fn wait_until_visible_on<Q: Request + Clone + 'static>(
        &mut self,
        broker: Option<i32>,
        request: &Q,
        is_visible: &dyn Fn(&Q::Response) -> bool,
    ) {
        let encoder = || -> Encode {
            let request = request.clone();
            Box::new(move |exchange| encode_up_to(exchange, i16::MAX, &request))
        };
        self.route.is_quiet.set(true);
        self.poll_peers(broker, &encoder, &|reply| Ok(is_visible(&decode(reply)?)));
        self.route.is_quiet.set(false);
    }

    /// Not generic, so that it is compiled once.
    fn poll_peers(
        &mut self,
        broker: Option<i32>,
        encoder: &dyn Fn() -> Encode,
        is_visible: &dyn Fn(Reply) -> Result<bool, ClientError>,
    ) {
        let mut pending = Vec::new();
        for peer in self.peers(broker) {
            pending.extend(self.take_connection(peer).map(|connection| (peer, connection)));
        }
        let deadline = self.clock.monotonic() + VISIBILITY_TIMEOUT;
        let mut backoff = MIN_BACKOFF;
        while !pending.is_empty() {
            let time_left = deadline.saturating_sub(self.clock.monotonic());
            let connections = pending.iter_mut().map(|(_, connection)| connection).collect();
            let replies =
                Connection::call_all(self, connections, encoder, time_left.min(RESPONSE_TIMEOUT));
            let may_retry = self.clock.monotonic() + backoff < deadline;
            for ((peer, connection), reply) in std::mem::take(&mut pending).into_iter().zip(replies)
            {
                match is_visible(reply) {
                    Ok(true) => self.keep_connection(peer, connection),
                    Ok(false) if may_retry => pending.push((peer, connection)),
                    Ok(false) | Err(_) => _ = self.skipped_peers.insert(peer),
                }
            }
            if !pending.is_empty() {
                self.pause(backoff);
                backoff = (2 * backoff).min(MAX_BACKOFF);
            }
        }
    }

    /// Those that are to show a change.
    fn peers(&mut self, broker: Option<i32>) -> Vec<Peer> {
        // A client of controllers knows no brokers, and reads from the active controller.
        if self.settings.controllers || self.brokers.is_empty() && self.find_nodes().is_err() {
            return Vec::new();
        }
        let mut peers = vec![broker.map_or(Peer::Bootstrap, Peer::Broker)];
        // A single broker is the bootstrap server, which saves a connection and a login.
        if broker.is_none() && self.brokers.len() > 1 {
            peers.extend(self.brokers.keys().copied().map(Peer::Broker));
        }
        peers.retain(|peer| !self.skipped_peers.contains(peer));
        peers
    }

    pub(super) fn take_connection(&mut self, peer: Peer) -> Option<Connection> {
        let Peer::Broker(id) = peer else {
            return self.first.take().filter(Connection::is_open);
        };
        let open = self.connections.remove(&id).filter(Connection::is_open);
        open.or_else(|| Some(Connection::unopened(self, self.address_of(id)?)))
    }

    pub(super) fn keep_connection(&mut self, peer: Peer, connection: Connection) {
        debug_assert!(connection.is_open(), "{peer:?} has responded");
        match peer {
            Peer::Bootstrap => self.first = Some(connection),
            Peer::Broker(id) => _ = self.connections.insert(id, connection),
        }
    }
}
