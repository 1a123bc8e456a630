//! Many calls in one round trip: all requests are sent before the first response is awaited.

use std::time::Duration;

use ottla_network::exchange::Exchange;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_types::{SortedMap, SortedSet};

use super::all_brokers::Peer;
use super::link::{Encoded, Reply, decode, encode_up_to, version_of};
use super::{Client, ClientError, Connection, GROUP, coordinator_request, found_coordinator};

/// Encodes the request with that index.
type Encoder<'e> = &'e dyn Fn(usize, &mut Exchange) -> Result<Encoded, ClientError>;

impl Client {
    /// Sends a request for each item of `peers`, and returns the replies in that order. A broker
    /// handles its requests in that order, too.
    pub(super) fn call_each(&mut self, peers: &[Peer], encode: Encoder<'_>) -> Vec<Reply> {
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
        let mut refused = SortedMap::new();
        for (index, peer) in peers.iter().enumerate() {
            if let Some(connection) = open.get_mut(peer).filter(|it| it.is_open())
                && let Err(error) = connection.begin_call(&|exchange| encode(index, exchange))
            {
                refused.insert(index, error);
            }
        }
        self.wait_for_peers(&mut open, &mut errors);
        let replies = Vec::from_iter(peers.iter().enumerate().map(|(index, peer)| {
            refused.remove(&index).map_or(Ok(()), Err)?;
            let response = open.get_mut(peer).and_then(Connection::take_response);
            response.ok_or_else(|| errors.get(peer).cloned().unwrap_or(ClientError::MissingResult))
        }));
        for (peer, connection) in open.into_iter().filter(|(_, it)| it.is_open()) {
            self.keep_connection(peer, connection);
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

    /// Notes the first error of each connection.
    fn wait_for_peers(
        &self,
        open: &mut SortedMap<Peer, Connection>,
        errors: &mut SortedMap<Peer, ClientError>,
    ) {
        // A connection times out when it stands still, however long all its responses take.
        let results = Connection::wait_for_all(self, open.values_mut().collect(), Duration::MAX);
        for (peer, result) in open.keys().zip(results) {
            if let Err(error) = result {
                errors.entry(*peer).or_insert(error);
            }
        }
    }

    /// Sends a request to the coordinator of each group, and repeats those with temporary errors.
    /// `read` gets the index of the group, its coordinator and the reply.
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
            pending.into_iter().for_each(|index| results[index] = Some(Err(error.clone())));
        }
        debug_assert!(results.iter().all(Option::is_some), "the first attempt covers every group");
        results.into_iter().flatten().collect()
    }

    fn find_coordinators(&mut self, groups: &[&str]) -> Vec<Result<i32, ClientError>> {
        let known = groups.iter().map(|group| self.coordinators.get(*group).copied().map(Ok));
        if let Some(known) = known.collect() {
            return known;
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
