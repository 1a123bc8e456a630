//! A few lasting connections to each node, shared by concurrent requests.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::Message;
use ottla_system::sys::clock::within;
use ottla_types::SortedMap;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{CallError, NodeClient, Transport};

/// Sends requests to any nodes, several at a time. Requests that must not wait for each other need
/// pools of their own.
#[derive(Debug)]
pub struct NodeClients {
    transport: Arc<dyn Transport>,
    client_id: String,
    timeout: Duration,
    peers: Mutex<SortedMap<(String, u16), Arc<Peer>>>,
}

#[derive(Debug)]
struct Peer {
    /// One for each connection in use.
    permits: Semaphore,
    /// The last one used is at the end.
    idle: Mutex<Vec<NodeClient>>,
}

impl NodeClients {
    /// Maximum number of connections to one node. Further requests wait, in order.
    pub const MAX_CONNECTIONS: usize = 4;

    /// No connections yet. `timeout` limits each request, including its wait for a connection.
    pub fn new(transport: Arc<dyn Transport>, client_id: String, timeout: Duration) -> Self {
        Self { transport, client_id, timeout, peers: Mutex::default() }
    }

    /// Sends a request to the node at this address; see [`NodeClient::call`].
    pub async fn call<Q: Message, R: Message>(
        &self,
        (host, port): (&str, u16),
        request: &Q,
    ) -> Result<R, CallError> {
        let peer = self.peer((host.to_owned(), port));
        let call = async {
            let _permit = peer.permits.acquire().await;
            let mut client = peer.idle.lock().pop().unwrap_or_else(|| {
                let (transport, id) = (Arc::clone(&self.transport), self.client_id.clone());
                NodeClient::new(transport, id, host.to_owned(), port, self.timeout)
            });
            let response = client.call(None, request).await?;
            peer.idle.lock().push(client);
            Ok(response)
        };
        let response = within(self.timeout, call).await.unwrap_or(Err(CallError::TimedOut));
        if let Err(CallError::Lost(_) | CallError::TimedOut) = response {
            // The other connections to that node are probably broken, too.
            peer.idle.lock().clear();
        }
        response
    }

    fn peer(&self, address: (String, u16)) -> Arc<Peer> {
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get(&address) {
            return Arc::clone(peer);
        }
        // A new address often replaces one that will never be used again.
        peers.retain(|_, peer| {
            let mut idle = peer.idle.lock();
            idle.retain_mut(|it| it.open.as_mut().is_some_and(|open| !open.channel.is_closed()));
            !idle.is_empty() || Arc::strong_count(peer) > 1
        });
        let peer = Peer { permits: Semaphore::new(Self::MAX_CONNECTIONS), idle: Mutex::default() };
        Arc::clone(peers.entry(address).or_insert_with(|| Arc::new(peer)))
    }
}
