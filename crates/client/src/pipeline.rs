//! Makes many calls in one round trip, by sending all requests before waiting for any response.

use std::time::Duration;

use ottla_network::exchange::Exchange;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_types::{SortedMap, SortedSet};

use super::all_brokers::Peer;
use super::link::{Encoded, Reply, decode, encode_up_to, version_of};
use super::{Client, ClientError, Connection, GROUP, coordinator_request, found_coordinator};

/// An `Encoder` encodes the request with the given index, for the connection that will carry it.
type Encoder<'e> = &'e dyn Fn(usize, &mut Exchange) -> Result<Encoded, ClientError>;

impl Client {
    /// Sends one request for each item of `peers`, and returns the replies in the same order. A peer
    /// may be listed several times, and then handles its requests in that order.
    pub(super) fn call_each(&mut self, peers: &[Peer], encode: Encoder<'_>) -> Vec<Reply> {
        let peers = Vec::from_iter(peers.iter().map(|peer| match *peer {
            Peer::Broker(id) if self.is_reached_by_first(id) => Peer::Bootstrap,
            other => other,
        }));
        let mut open = SortedMap::new();
        let mut errors = SortedMap::new();
        for peer in SortedSet::from_iter(peers.iter().copied()) {
            match self.connection_to(peer) {
                Ok(connection) => _ = open.insert(peer, connection),
                Err(error) => _ = errors.insert(peer, error),
            }
        }
        // Requests can be encoded only when the broker's versions are known.
        self.wait_for_peers(&mut open, &mut errors);
        let mut unsent = SortedMap::new();
        for (index, peer) in peers.iter().enumerate() {
            if let Some(connection) = open.get_mut(peer)
                && connection.is_open()
                && let Err(error) = connection.begin_call(&|exchange| encode(index, exchange))
            {
                unsent.insert(index, error);
            }
        }
        self.wait_for_peers(&mut open, &mut errors);
        let mut replies = Vec::new();
        for (index, peer) in peers.iter().enumerate() {
            let reply = if let Some(error) = unsent.remove(&index) {
                Err(error)
            } else if let Some(response) = open.get_mut(peer).and_then(Connection::take_response) {
                Ok(response)
            } else {
                Err(errors.get(peer).cloned().unwrap_or(ClientError::MissingResult))
            };
            replies.push(reply);
        }
        for (peer, connection) in open {
            if connection.is_open() {
                self.keep_connection(peer, connection);
            }
        }
        replies
    }

    fn connection_to(&mut self, peer: Peer) -> Result<Connection, ClientError> {
        match peer {
            Peer::Bootstrap => _ = self.any()?,
            Peer::Broker(id) if !self.brokers.contains_key(&id) => self.find_nodes()?,
            Peer::Broker(_) => {}
        }
        Ok(self.take_connection(peer).ok_or(ErrorCode::BrokerNotAvailable)?)
    }

    /// Waits until every connection is idle or has failed, and keeps the first error of each.
    fn wait_for_peers(
        &self,
        open: &mut SortedMap<Peer, Connection>,
        errors: &mut SortedMap<Peer, ClientError>,
    ) {
        // There is no overall deadline, because each connection times out when no bytes move on it.
        let results = Connection::wait_for_all(self, open.values_mut().collect(), Duration::MAX);
        for (peer, result) in open.keys().zip(results) {
            if let Err(error) = result {
                errors.entry(*peer).or_insert(error);
            }
        }
    }

    /// Sends a request to the coordinator of each group, and retries those that fail temporarily.
    /// `read` gets the index of the group, the id of its coordinator, and the reply.
    pub(super) fn ask_coordinators<T>(
        &mut self,
        groups: &[&str],
        encode: Encoder<'_>,
        read: &dyn Fn(usize, i32, Reply) -> Result<T, ClientError>,
    ) -> Vec<Result<T, ClientError>> {
        let mut results = Vec::from_iter(groups.iter().map(|_| None));
        let mut pending = Vec::from_iter(0..groups.len());
        let retried = self.retry(|client| {
            let names = Vec::from_iter(pending.iter().map(|index| groups[*index]));
            let mut asked = Vec::new();
            for (index, found) in pending.iter().zip(client.find_coordinators(&names)) {
                match found {
                    Ok(coordinator) => asked.push((*index, coordinator)),
                    Err(error) => results[*index] = Some(Err(error)),
                }
            }
            let peers = Vec::from_iter(asked.iter().map(|(_, id)| Peer::Broker(*id)));
            let replies = client.call_each(&peers, &|at, exchange| encode(asked[at].0, exchange));
            for ((index, coordinator), reply) in asked.into_iter().zip(replies) {
                results[index] = Some(read(index, coordinator, reply));
            }
            pending
                .retain(|index| matches!(&results[*index], Some(Err(error)) if error.may_pass()));
            let Some(Some(Err(error))) = pending.first().map(|index| &results[*index]) else {
                return Ok(());
            };
            client.coordinators.clear();
            Err(error.clone())
        });
        if let Err(error) = retried {
            for index in pending {
                results[index] = Some(Err(error.clone()));
            }
        }
        debug_assert!(results.iter().all(Option::is_some), "the first attempt covers every group");
        results.into_iter().flatten().collect()
    }

    /// Returns the coordinator of each group. It asks a broker unless all of them are cached.
    fn find_coordinators(&mut self, groups: &[&str]) -> Vec<Result<i32, ClientError>> {
        if groups.iter().all(|group| self.coordinators.contains_key(*group)) {
            return groups.iter().map(|group| Ok(self.coordinators[*group])).collect();
        }
        let replies = self.call_each(&vec![Peer::Bootstrap; groups.len()], &|index, exchange| {
            let version = version_of::<FindCoordinatorRequest>(exchange)?;
            encode_up_to(exchange, version, &coordinator_request(groups[index], GROUP, version))
        });
        self.coordinators.clear();
        let found = groups.iter().zip(replies).map(|(group, reply)| {
            let (id, _) = found_coordinator(decode(reply)?)?;
            self.coordinators.insert((*group).to_owned(), id);
            Ok(id)
        });
        found.collect()
    }
}
